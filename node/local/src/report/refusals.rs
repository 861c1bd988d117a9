//! Tells a store that keeps refusing writes from one that lets a write wait for a moment. Pure.
//!
//! Only the first is a reason to give up data that is kept for safety. A waiting write asks for space every few seconds, and each of
//! those questions is noted here.

use runtime::time::Instant;
use std::time::Duration;

/// Writes must have waited this long. One write gives up after 30 s, and its client's next attempts should find the space.
const WAITED_MIN: Duration = Duration::from_secs(25);
/// Two questions that are further apart do not show that a write has waited between them.
const GAP_MAX: Duration = Duration::from_secs(15);
/// The streak ends after this time without a question. Clients pause between their attempts.
const QUIET_MAX: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct RefusalStreak {
    last: Option<Instant>,
    waited: Duration,
}

impl RefusalStreak {
    pub(super) fn note(&mut self, now: Instant) {
        match self.last.replace(now).map(|last| now.saturating_duration_since(last)) {
            Some(gap) if gap <= GAP_MAX => self.waited += gap,
            Some(gap) if gap < QUIET_MAX => {}
            _ => self.waited = Duration::ZERO,
        }
    }

    pub(super) fn is_lasting(&self, now: Instant) -> bool {
        self.waited >= WAITED_MIN && self.last.is_some_and(|last| now.saturating_duration_since(last) < QUIET_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_writes_that_have_waited_long_and_lately_count() {
        let start = runtime::time::now();
        let is_lasting = |seconds: &[u64], asked: u64| {
            let mut streak = RefusalStreak::default();
            seconds.iter().for_each(|second| streak.note(start + Duration::from_secs(*second)));
            streak.is_lasting(start + Duration::from_secs(asked))
        };
        assert!(is_lasting(&[0, 10, 20, 28], 30) && is_lasting(&[0, 10, 20, 50, 55], 60));
        assert!(!is_lasting(&[0, 1, 30, 31, 60, 61], 62), "each write has found room soon");
        assert!(!is_lasting(&[0, 10, 20, 28], 90) && !is_lasting(&[0, 10, 20, 28, 90], 91));
    }
}
