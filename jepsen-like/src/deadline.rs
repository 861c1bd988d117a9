//! [`ProgressDeadline`]: when a wait for space, repair or a drain gives up.
//!
//! How long such work takes depends on how much of it a run has left behind, so a fixed limit sometimes fails a store that is only busy.
//! Instead, the caller counts what is left at each look. A lower count than at the look before is *progress*, and postpones the deadline.
//!
//! Always holds: the wait fails no sooner than its first deadline, and no later than [`EXTENSION_MAX`] after it. That total limit ends
//! work that goes round in circles.

use std::fmt;
use std::time::Duration;

use runtime::time::Instant;

/// After progress, the store has this long to make more.
const STALL_MAX: Duration = Duration::from_mins(3);
/// Progress postpones a deadline by this much at most.
pub const EXTENSION_MAX: Duration = Duration::from_mins(20);

/// A deadline that progress postpones. Its `Display` says why it has passed.
#[derive(Clone, Copy, Debug)]
pub struct ProgressDeadline {
    due: Instant,
    latest: Instant,
    is_fixed: bool,
    /// The count at the previous look.
    left: Option<usize>,
}

impl ProgressDeadline {
    /// Passes at `first`, unless there is progress.
    pub fn new(first: Instant) -> ProgressDeadline {
        ProgressDeadline { due: first, latest: first + EXTENSION_MAX, is_fixed: false, left: None }
    }

    /// Passes at `due` despite progress: for a time that a scenario claims.
    pub fn fixed(due: Instant) -> ProgressDeadline {
        ProgressDeadline { due, latest: due, is_fixed: true, left: None }
    }

    /// Records that `left` pieces of work remain at `now`. New work may raise the count.
    pub fn note(&mut self, left: usize, now: Instant) {
        if self.left.replace(left).is_some_and(|before| left < before) {
            self.due = self.due.max(now + STALL_MAX).min(self.latest);
        }
    }

    pub fn has_passed(&self, now: Instant) -> bool {
        now >= self.due
    }

    /// [`Self::note`], and then [`Self::has_passed`].
    pub fn has_passed_with(&mut self, left: usize, now: Instant) -> bool {
        self.note(left, now);
        self.has_passed(now)
    }
}

impl fmt::Display for ProgressDeadline {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_fixed {
            formatter.write_str("the time that the scenario gives is over")
        } else if self.due == self.latest {
            write!(formatter, "the work has not ended {} s after its usual time", EXTENSION_MAX.as_secs())
        } else {
            formatter.write_str("the time for it is over without further progress")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second at which a wait fails whose first deadline is at 300 s, if `left` gives the count at each second.
    fn fails_at(deadline: fn(Instant) -> ProgressDeadline, left: impl Fn(usize) -> usize) -> usize {
        let begun = runtime::time::now();
        let at = |second: usize| begun + Duration::from_secs(second as u64);
        let mut deadline = deadline(at(300));
        (0..10_000).find(|second| deadline.has_passed_with(left(*second), at(*second))).unwrap()
    }

    #[test]
    fn work_that_stands_or_grows_fails_at_the_first_deadline() {
        assert_eq!(fails_at(ProgressDeadline::new, |_| 5), 300);
        assert_eq!(fails_at(ProgressDeadline::new, |second| second), 300);
    }

    #[test]
    fn work_fails_three_minutes_after_its_last_progress_but_not_before_the_first_deadline() {
        assert_eq!(fails_at(ProgressDeadline::new, |second| 1000 - second.min(700)), 880);
        assert_eq!(fails_at(ProgressDeadline::new, |second| 1000 - second.min(10)), 300);
    }

    #[test]
    fn progress_on_work_that_came_later_counts() {
        assert_eq!(fails_at(ProgressDeadline::new, |second| [1, 50, 40][(second / 100).min(2)]), 380);
    }

    #[test]
    fn work_that_goes_round_in_circles_fails_at_the_total_limit() {
        assert_eq!(fails_at(ProgressDeadline::new, |second| 1 + second % 2), 1500);
    }

    #[test]
    fn progress_does_not_postpone_a_fixed_deadline() {
        assert_eq!(fails_at(ProgressDeadline::fixed, |second| 10_000 - second), 300);
    }
}
