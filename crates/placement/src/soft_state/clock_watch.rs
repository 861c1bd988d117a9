//! Tells a jump of the clocks from downtime: no downtime passes within one process.
//!
//! Every root voter hears all heartbeats and keeps this watch, so a change of leader hides no jump.

use crate::clock::JUMP_MS_MAX;
use runtime::time::Instant;

/// Compares the median of the voters' clocks with this process's monotonic clock.
#[derive(Default)]
pub(crate) struct ClockWatch {
    /// The reading that was furthest behind the monotonic clock, and when it was seen. So several small jumps add up.
    baseline: Option<(u64, Instant)>,
    last_ms: u64,
}

impl ClockWatch {
    /// Take in a reading. If the clocks have jumped ahead by over [`JUMP_MS_MAX`], returns what they would show otherwise.
    pub fn observe(&mut self, shown_ms: u64, now: Instant) -> Option<u64> {
        let expected_ms = self.baseline.map(|(ms, at)| ms.saturating_add(now.saturating_duration_since(at).as_millis() as u64));
        // A leader that was paused still has its last readings. The next ones are no jump.
        let is_fresh = std::mem::replace(&mut self.last_ms, shown_ms) != shown_ms;
        if is_fresh && expected_ms.is_none_or(|expected_ms| shown_ms < expected_ms) {
            self.baseline = Some((shown_ms, now));
        }
        expected_ms.filter(|expected_ms| shown_ms.saturating_sub(*expected_ms) > JUMP_MS_MAX)
    }

    /// The jump to `shown_ms` is stored: watch for the next one.
    pub fn restart(&mut self, shown_ms: u64, now: Instant) {
        self.baseline = Some((shown_ms, now));
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn jumps_add_up_and_the_return_of_silent_nodes_is_none() {
        const DAY: u64 = JUMP_MS_MAX;
        let start = runtime::time::now();
        let mut watch = ClockWatch::default();
        let mut observe = |shown_ms, elapsed_ms| watch.observe(shown_ms, start + Duration::from_millis(elapsed_ms));
        assert_eq!([observe(DAY, 0), observe(DAY, 3 * DAY), observe(4 * DAY, 3 * DAY)], [None; 3]);
        assert_eq!([observe(5 * DAY, 3 * DAY), observe(5 * DAY + 1, 3 * DAY)], [None, Some(4 * DAY)]);
    }
}
