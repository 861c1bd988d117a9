//! [`Due`]: by when a store that is mostly off must have done a piece of work. Pure.
//!
//! Dates alone cannot say that, because nothing happens while the machine is off. So work passes through *stages*. Each stage waits for
//! some calendar time, and ends with the first full run that begins after that. The work is overdue when its last stage has ended.

use super::life::DAY;
use node::settings::{AUDIT_AFTER, SCRUB_WITHIN};
use std::time::Duration;

/// A run of ten minutes or more, with a right clock and working drives.
pub struct FullRun {
    pub began_ms: u64,
    pub ended_ms: u64,
    /// The stop before it was so short that cluster time must reach the present in this run.
    pub has_current_time: bool,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    After(Duration),
    /// Ages begin only in a run with current cluster time.
    AgeBegins,
}

#[derive(Clone, Debug)]
pub struct Due {
    stages: Vec<Stage>,
    ended_stages: usize,
    /// When the present stage began.
    since_ms: u64,
}

const NEXT_RUN: Stage = Stage::After(Duration::ZERO);

impl Due {
    /// Work that is due at `date_ms`, and so within two full runs from then on.
    pub fn at(date_ms: u64) -> Due {
        Due::new(date_ms, &[NEXT_RUN, NEXT_RUN])
    }

    /// The end of what a lifecycle rule keeps for so many days. S3 rounds that up to midnight.
    pub fn after_days(now_ms: u64, days: u32) -> Due {
        Due::new(now_ms, &[Stage::AgeBegins, Stage::After(DAY * (days + 1)), NEXT_RUN])
    }

    /// The deletion of what a cut upload has left, on drives that have room.
    pub fn of_orphans(now_ms: u64) -> Due {
        Due::new(now_ms, &[Stage::AgeBegins, Stage::After(AUDIT_AFTER), NEXT_RUN])
    }

    /// Finding rot takes two rounds of the scrub, as the first may just have passed the place.
    pub fn of_rot(now_ms: u64) -> Due {
        Due::new(now_ms, &[Stage::After(SCRUB_WITHIN); 2])
    }

    fn new(since_ms: u64, stages: &[Stage]) -> Due {
        Due { stages: stages.to_vec(), ended_stages: 0, since_ms }
    }

    pub fn note(&mut self, run: &FullRun) {
        let ends_stage = match self.stages.get(self.ended_stages) {
            Some(Stage::After(wait)) => run.began_ms >= self.since_ms + wait.as_millis() as u64,
            Some(Stage::AgeBegins) => run.began_ms >= self.since_ms && run.has_current_time,
            None => false,
        };
        if ends_stage {
            self.ended_stages += 1;
            self.since_ms = run.ended_ms;
        }
    }

    /// Goes back to the first stage. After a wrong clock, the store counts ages anew.
    pub fn begin_again(&mut self, now_ms: u64) {
        self.ended_stages = 0;
        self.since_ms = self.since_ms.max(now_ms);
    }

    pub fn is_overdue(&self) -> bool {
        self.ended_stages == self.stages.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = DAY.as_millis() as u64;

    /// The day on which `due` is overdue, if there is a full run on each day from the first.
    fn overdue_on(mut due: Due, has_current_time: bool) -> Option<u64> {
        (1..100).find(|day| {
            due.note(&FullRun { began_ms: day * DAY_MS, ended_ms: day * DAY_MS + 600_000, has_current_time });
            due.is_overdue()
        })
    }

    #[test]
    fn work_is_overdue_after_two_full_runs_from_its_date() {
        assert_eq!(overdue_on(Due::at(0), false), Some(2));
        assert_eq!(overdue_on(Due::at(5 * DAY_MS + 1), false), Some(7));
        assert_eq!(overdue_on(Due::of_rot(0), false), Some(29));
    }

    #[test]
    fn days_count_only_from_a_run_with_current_time() {
        assert_eq!(overdue_on(Due::after_days(0, 1), true), Some(5));
        assert_eq!(overdue_on(Due::after_days(0, 1), false), None);
    }
}
