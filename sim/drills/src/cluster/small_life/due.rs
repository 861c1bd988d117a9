//! [`Due`]: by when a store that is mostly off must have done a piece of work. Pure.
//!
//! Dates alone cannot say that, because nothing happens while the machine is off. So work passes through *stages*. Each stage waits for
//! some calendar time, and ends with the first full run that begins after that. The work is overdue when its last stage has ended.

use super::life::DAY;
use node_local::settings::{AUDIT_AFTER, SCRUB_WITHIN};
use std::time::Duration;

/// A run of ten minutes or more, with a right clock and working drives.
pub(super) struct FullRun {
    pub began_ms: u64,
    pub ended_ms: u64,
    /// A fast clock has shown a later date than this run's. The store cannot tell which was right, and may count ages from the later one.
    pub follows_fast_clock: bool,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    After(Duration),
    /// The next run, unless it [follows a fast clock](FullRun::follows_fast_clock).
    AgeBegins,
}

#[derive(Clone, Debug)]
pub(super) struct Due {
    stages: Vec<Stage>,
    ended_stages: usize,
    /// When the present stage began.
    since_ms: u64,
}

const NEXT_RUN: Stage = Stage::After(Duration::ZERO);

impl Due {
    /// Work that is due at `date_ms`, and so within two full runs from then on.
    pub(super) fn at(date_ms: u64) -> Due {
        Due::new(date_ms, &[NEXT_RUN, NEXT_RUN])
    }

    /// The end of what a lifecycle rule keeps for so many days. S3 rounds that up to midnight.
    pub(super) fn after_days(now_ms: u64, days: u32) -> Due {
        Due::new(now_ms, &[Stage::AgeBegins, Stage::After(DAY * (days + 1)), NEXT_RUN])
    }

    /// The deletion of what a cut upload has left, on drives that have room.
    pub(super) fn of_orphans(now_ms: u64) -> Due {
        Due::new(now_ms, &[NEXT_RUN, Stage::After(AUDIT_AFTER), NEXT_RUN])
    }

    /// Catching up with `lag`. Each later stop closes as much as it has lasted, less what passes at 30 times real speed after its start.
    pub(super) fn of_lag(now_ms: u64, lag: Duration) -> Due {
        Due::new(now_ms, &[Stage::After(lag * 3 / 2)])
    }

    /// Finding rot takes two rounds of the scrub, as the first may just have passed the place.
    pub(super) fn of_rot(now_ms: u64) -> Due {
        Due::new(now_ms, &[Stage::After(SCRUB_WITHIN); 2])
    }

    fn new(since_ms: u64, stages: &[Stage]) -> Due {
        Due { stages: stages.to_vec(), ended_stages: 0, since_ms }
    }

    pub(super) fn note(&mut self, run: &FullRun) {
        let ends_stage = match self.stages.get(self.ended_stages) {
            Some(Stage::After(wait)) => run.began_ms >= self.since_ms + wait.as_millis() as u64,
            Some(Stage::AgeBegins) => run.began_ms >= self.since_ms && !run.follows_fast_clock,
            None => false,
        };
        if ends_stage {
            self.ended_stages += 1;
            self.since_ms = run.ended_ms;
        }
    }

    /// Goes back to the first stage. After a wrong clock, the store counts ages anew.
    pub(super) fn begin_again(&mut self, now_ms: u64) {
        self.ended_stages = 0;
        self.since_ms = self.since_ms.max(now_ms);
    }

    pub(super) fn is_overdue(&self) -> bool {
        self.ended_stages == self.stages.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = DAY.as_millis() as u64;

    /// The day on which `due` is overdue, if there is a full run on each day from the first.
    fn overdue_on(mut due: Due, follows_fast_clock: bool) -> Option<u64> {
        (1..100).find(|day| {
            due.note(&FullRun { began_ms: day * DAY_MS, ended_ms: day * DAY_MS + 600_000, follows_fast_clock });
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
    fn days_count_from_the_next_run_unless_a_clock_was_fast() {
        assert_eq!(overdue_on(Due::after_days(0, 1), false), Some(5));
        assert_eq!(overdue_on(Due::after_days(0, 1), true), None);
    }
}
