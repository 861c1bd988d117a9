//! Tells whether a job gets its work done. Pure.
//!
//! A job that fails says so. But a job can also do nothing without any error, and is then *stalled*. There are three ways:
//! - A round hangs. A long round is fine as long as it reports each page.
//! - Round after round skips its work, because it waits for something that does not come.
//! - Work that is due by a stored date is far overdue.
//!
//! Always holds: a job counts as stalled only after [`STALL_MIN`] of this process's running time. Pauses between rounds, a suspension and
//! the time in which the machine was off never count toward that.

use crate::time::Instant;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Longer than a start needs to elect leaders, compare drives and catch up with the clocks.
const STALL_MIN: Duration = Duration::from_mins(15);
/// Fewer skipped rounds in a row are no stall, however long the pauses between them are.
const SKIPS_MIN: u64 = 3;

/// The progress of one job.
#[derive(Default)]
pub(super) struct JobProgress {
    /// When each running round began. A round that is dropped leaves by itself.
    rounds: Vec<Weak<Instant>>,
    last_page: Option<Instant>,
    /// Why the running round has skipped work.
    skipped: Option<String>,
    /// The rounds that have skipped work since the last success.
    skips: Option<SkippedRounds>,
    overdue: Vec<Weak<(Instant, String)>>,
}

struct SkippedRounds {
    first_at: Instant,
    count: u64,
    last_reason: String,
}

/// While it is held, a job has [overdue work](super::Job::note_overdue).
#[must_use]
pub struct OverdueWork {
    _noted: Arc<(Instant, String)>,
}

impl JobProgress {
    /// The round runs until the result is dropped.
    pub(super) fn begin_round(&mut self, now: Instant) -> Arc<Instant> {
        enter(&mut self.rounds, now)
    }

    pub(super) fn note_page(&mut self, now: Instant) {
        self.last_page = Some(now);
    }

    pub(super) fn note_skipped(&mut self, reason: String) {
        self.skipped = Some(reason);
    }

    pub(super) fn note_overdue(&mut self, reason: String, now: Instant) -> OverdueWork {
        OverdueWork { _noted: enter(&mut self.overdue, (now, reason)) }
    }

    /// Returns whether the round has succeeded: it `is_ok`, and has skipped nothing.
    pub(super) fn end_round(&mut self, is_ok: bool, now: Instant) -> bool {
        let Some(last_reason) = self.skipped.take() else {
            self.skips.take_if(|_| is_ok);
            return is_ok;
        };
        let (first_at, count) = self.skips.as_ref().map_or((now, 0), |skips| (skips.first_at, skips.count));
        self.skips = Some(SkippedRounds { first_at, count: count + 1, last_reason });
        false
    }

    /// The longest stall, and its reason.
    pub(super) fn stall(&self, now: Instant) -> Option<(Duration, String)> {
        let hung = self.rounds.iter().filter_map(Weak::upgrade).map(|begun| self.last_page.map_or(*begun, |page| page.max(*begun)));
        let hung = hung.map(|since| (since, "its current round does not advance".to_owned()));
        let skips = self.skips.iter().filter(|skips| skips.count >= SKIPS_MIN).map(|skips| (skips.first_at, skips.last_reason.clone()));
        let overdue = self.overdue.iter().filter_map(Weak::upgrade).map(|noted| (noted.0, noted.1.clone()));
        let (since, reason) = hung.chain(skips).chain(overdue).min()?;
        Some((now.saturating_duration_since(since), reason)).filter(|(lasted, _)| *lasted >= STALL_MIN)
    }
}

/// Lists `value` until the result is dropped.
fn enter<T>(list: &mut Vec<Weak<T>>, value: T) -> Arc<T> {
    let held = Arc::new(value);
    list.retain(|listed| listed.strong_count() > 0);
    list.push(Arc::downgrade(&held));
    held
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    /// The instant that is some minutes after a start.
    fn minutes() -> impl Fn(u64) -> Instant {
        let start = crate::time::now();
        move |minutes| start + Duration::from_secs(minutes * 60)
    }

    #[test]
    fn a_round_stalls_fifteen_minutes_after_its_last_page_and_a_pause_never_does() {
        let (mut progress, at) = (JobProgress::default(), minutes());
        progress.note_page(at(0));
        let round = progress.begin_round(at(100));
        assert_eq!([114, 115].map(|minute| progress.stall(at(minute)).is_some()), [false, true]);
        progress.note_page(at(120));
        assert_eq!([134, 135].map(|minute| progress.stall(at(minute)).is_some()), [false, true]);
        drop(round);
        assert_eq!(progress.stall(at(9999)), None);
    }

    #[test]
    fn three_skipped_rounds_stall_a_job_until_one_succeeds() {
        let (mut progress, at) = (JobProgress::default(), minutes());
        for (minute, is_stalled) in [(1, false), (60, false), (120, true)] {
            progress.note_skipped(format!("waits at {minute}"));
            // Pages in one partition do not hide that another is skipped.
            progress.note_page(at(minute));
            assert!(!progress.end_round(true, at(minute)));
            assert_eq!(progress.stall(at(minute)).is_some(), is_stalled);
        }
        assert!(!progress.end_round(false, at(121)));
        assert_eq!(progress.stall(at(121)), Some((Duration::from_hours(2), "waits at 120".to_owned())));
        assert!(progress.end_round(true, at(122)));
        assert_eq!(progress.stall(at(122)), None);
    }

    #[test]
    fn overdue_work_gets_fifteen_running_minutes_to_catch_up() {
        let (mut progress, at) = (JobProgress::default(), minutes());
        let overdue = progress.note_overdue("late".to_owned(), at(0));
        assert!(progress.end_round(true, at(10)));
        assert_eq!([14, 15].map(|minute| progress.stall(at(minute)).is_some()), [false, true]);
        drop(overdue);
        assert_eq!(progress.stall(at(15)), None);
    }
}
