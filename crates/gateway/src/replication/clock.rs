//! Keeps wrong clocks out of ranked buckets. A rank follows from a time, and every later version of the key must outrank it, in all
//! linked clusters. So one write dated next year would hide concurrent writes of its key until then.
//!
//! Always holds: a time is refused only by a fresh reading of the root voters' clocks. An old reading still admits, so writes go on while
//! the root group is away.

use runtime::time::{Instant, now};
use s3s::{S3Result, s3_error};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// How far this node's clock may be ahead of most root voters', in milliseconds.
pub(crate) const OWN_LEAD_MS_MAX: u64 = 15 * 60 * 1000;
/// Pause between two readings while the root leader has not heard most voters.
const PAUSE: Duration = Duration::from_millis(200);

/// The last reading, in milliseconds since 1970, and when it arrived.
#[derive(Default)]
pub(crate) struct MajorityClock(Mutex<Option<(u64, Instant)>>);

impl MajorityClock {
    /// Whether the clocks of most root voters have reached `time_ms`. 503 if that is not known by `deadline`.
    pub(crate) async fn has_reached(&self, time_ms: u64, control: &control::Client, deadline: Instant) -> S3Result<bool> {
        let last = *self.reading();
        if last.is_some_and(|(read_ms, at)| Duration::from_millis(time_ms.saturating_sub(read_ms)) <= runtime::time::since(at)) {
            return Ok(true);
        }
        // Boxed, to keep the future of every write small.
        let read_ms = Box::pin(fetch_ms(control, deadline)).await?;
        *self.reading() = Some((read_ms, now()));
        Ok(time_ms <= read_ms)
    }

    fn reading(&self) -> MutexGuard<'_, Option<(u64, Instant)>> {
        self.0.lock().expect("no holder panics")
    }
}

async fn fetch_ms(control: &control::Client, deadline: Instant) -> S3Result<u64> {
    loop {
        match control.majority_clock_ms(deadline).await {
            Ok(0) if now() + PAUSE < deadline => runtime::time::sleep(PAUSE).await,
            Ok(0) | Err(_) => {
                return Err(s3_error!(ServiceUnavailable, "The cluster's clocks cannot be read; nothing was changed. Please try again."));
            }
            Ok(read_ms) => return Ok(read_ms),
        }
    }
}
