//! Slows a burst of inline objects down as the drives fill up.
//!
//! A drive refuses a shard for which it has no room, but nothing can refuse a row that Raft has committed. The root leader admits inline
//! objects by heartbeats, and its answers are cached, so a burst goes on for some seconds after the drives are full. A fast one would take
//! the whole [margin](protocol::limits::takes_slots) in that time. So the leader names a rate in proportion to the room that is left.
//!
//! Always holds:
//! - On drives with some GiB of room the rate is above what they can take, and no write waits here.
//! - The leader is asked at most once a second, and by one write. If it does not answer, the last rate stays.

use super::{Error, Volumes};
use runtime::time::{Instant, now, sleep};
use std::time::Duration;

/// What an object's key and record add to its row, about.
const RECORD_BYTES: u64 = 512;
/// The lowest rate. It lets a store fill up in the end, and what it writes within seconds matters to no drive.
const BYTES_PER_S_MIN: u64 = 128 << 10;
/// A rate is used for at least this long. As many bytes as it allows in that time may come at once.
const RATE_LASTS: Duration = Duration::from_secs(1);
/// The longest that one write waits for the leader's answer.
const REPLY_TIMEOUT: Duration = Duration::from_millis(250);

/// What one gateway has spent of its rate.
#[derive(Default)]
pub(super) struct InlinePace {
    /// `None` before the first answer.
    bytes_per_s: Option<u64>,
    asked: Option<Instant>,
    bytes_since_asked: u64,
    /// When the rate will have allowed for all objects so far.
    paid_at: Option<Instant>,
}

impl InlinePace {
    /// Counts a row of `bytes`. True if its write is to ask for a new rate. A trickle of objects hardly ever asks.
    fn is_question_due(&mut self, bytes: u64, now: Instant) -> bool {
        self.bytes_since_asked += bytes;
        let is_due = self.bytes_since_asked >= BYTES_PER_S_MIN && self.asked.is_none_or(|asked| now >= asked + RATE_LASTS);
        if is_due {
            self.asked = Some(now);
            self.bytes_since_asked = 0;
        }
        is_due
    }

    /// How long a row of `bytes` must wait for its turn. `None`, and it gets no turn, if that would end after `deadline`.
    fn take_turn(&mut self, bytes: u64, now: Instant, deadline: Instant) -> Option<Duration> {
        let bytes_per_s = self.bytes_per_s.unwrap_or(u64::MAX).max(BYTES_PER_S_MIN);
        let paid_at = self.paid_at.unwrap_or(now).max(now) + Duration::from_nanos(bytes.saturating_mul(1_000_000_000) / bytes_per_s);
        let wait = paid_at.saturating_duration_since(now + RATE_LASTS);
        if wait > deadline.saturating_duration_since(now) {
            return None;
        }
        self.paid_at = Some(paid_at);
        Some(wait)
    }
}

impl Volumes {
    /// Returns when an inline object of `bytes` may be committed. Fails as overload if that would be after `deadline`.
    pub(super) async fn pace_inline(&self, bytes: u32, deadline: Instant) -> Result<(), Error> {
        let row_bytes = u64::from(bytes) + RECORD_BYTES;
        let is_question_due = self.state().inline_pace.is_question_due(row_bytes, now());
        if is_question_due && let Ok(bytes_per_s) = self.cluster.control.inline_rate(now() + REPLY_TIMEOUT).await {
            self.state().inline_pace.bytes_per_s = Some(bytes_per_s);
        }
        let wait = self.state().inline_pace.take_turn(row_bytes, now(), deadline).ok_or(control::Error::Busy)?;
        if !wait.is_zero() {
            sleep(wait).await;
        }
        Ok(())
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    #[test]
    fn rows_beyond_one_second_of_the_rate_wait_in_their_order_or_are_refused() {
        let start = now();
        let mut pace = InlinePace { bytes_per_s: Some(1 << 20), ..InlinePace::default() };
        let mut wait_ms = |at_s| pace.take_turn(1 << 19, start + RATE_LASTS * at_s, start + RATE_LASTS).map(|wait| wait.as_millis());
        assert_eq!([0, 0, 0, 0, 0, 9].map(&mut wait_ms), [Some(0), Some(0), Some(500), Some(1000), None, Some(0)]);
    }

    #[test]
    fn only_a_burst_asks_for_the_rate_and_once_a_second() {
        let start = now();
        let mut pace = InlinePace::default();
        let rows = [(1000, 0), (1000, 5), (1 << 20, 5), (1 << 20, 5), (1000, 6), (1000, 9)];
        let asks = rows.map(|(bytes, at_s)| pace.is_question_due(bytes, start + RATE_LASTS * at_s));
        assert_eq!(asks, [false, false, true, false, true, false]);
    }
}
