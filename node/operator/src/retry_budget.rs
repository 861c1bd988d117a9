//! How often a command repeats a request to its own store.
//!
//! A store that answers `SlowDown` is working, but has no room for the request yet. With a rate limit or slow disks that lasts until the
//! command's other transfers have ended, which can take many minutes. So such answers are limited by time, and other failures by number.

use runtime::time::Backoff;
use std::time::Duration;

/// The pauses after `SlowDown` may add up to this.
const SLOW_DOWN_WAIT_MAX: Duration = Duration::from_hours(1);

/// The retries that one request has left.
pub(crate) struct RetryBudget {
    backoff: Backoff,
    retries_left: u32,
    slow_down_wait: Duration,
}

impl RetryBudget {
    pub(crate) fn new(backoff: Backoff, retries_max: u32) -> RetryBudget {
        RetryBudget { backoff, retries_left: retries_max, slow_down_wait: Duration::ZERO }
    }

    /// The pause before the next try, or `None` to give up. `code` is that of the store's refusal, if it sent one.
    pub(crate) fn next_pause(&mut self, code: Option<&str>) -> Option<Duration> {
        let pause = self.backoff.next_pause();
        if code == Some("SlowDown") && self.slow_down_wait < SLOW_DOWN_WAIT_MAX {
            self.slow_down_wait += pause;
        } else {
            self.retries_left = self.retries_left.checked_sub(1)?;
        }
        Some(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_store_gets_an_hour_and_a_failing_one_a_few_tries() {
        let retries = |code| {
            let mut budget = RetryBudget::new(Backoff::new(Duration::from_secs(10), Duration::from_secs(10)), 3);
            std::iter::from_fn(|| budget.next_pause(code)).count()
        };
        assert_eq!([None, Some("InternalError"), Some("SlowDown")].map(retries), [3, 3, 363]);
    }
}
