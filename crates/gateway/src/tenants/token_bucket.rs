//! A token bucket that holds the tokens of one second, and lends: a blob may cost more than that.

use runtime::time::Instant;
use std::time::Duration;

const BURST: Duration = Duration::from_secs(1);

/// Unlimited by default.
#[derive(Default)]
pub(crate) struct TokenBucket {
    per_s: Option<u64>,
    /// When all that was taken is refilled.
    full_at: Option<Instant>,
}

impl TokenBucket {
    pub(crate) fn rate(&self) -> Option<u64> {
        self.per_s
    }

    /// A new rate begins with a full bucket.
    pub(crate) fn set_rate(&mut self, per_s: Option<u64>) {
        if per_s != self.per_s {
            *self = TokenBucket { per_s, full_at: None };
        }
    }

    /// Go on at another rate, without filling the bucket.
    pub(crate) fn adjust_rate(&mut self, per_s: u64) {
        self.per_s = Some(per_s);
    }

    /// Take `tokens`, and return how long to wait before using them. `None`, and nothing is taken: earlier debts last beyond `wait_max`.
    pub(crate) fn take(&mut self, tokens: u32, wait_max: Duration, now: Instant) -> Option<Duration> {
        let Some(per_s) = self.per_s else { return Some(Duration::ZERO) };
        let taken = self.full_at.map_or(Duration::ZERO, |full_at| full_at.saturating_duration_since(now));
        if taken.saturating_sub(BURST) >= wait_max {
            return None;
        }
        let taken = taken + Duration::from_nanos(u64::from(tokens) * 1_000_000_000 / per_s.max(1));
        self.full_at = Some(now + taken);
        Some(taken.saturating_sub(BURST))
    }
}
