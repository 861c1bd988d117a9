//! Finds out, while a replaced drive is rebuilt, whether any volume or metadata group has no spare left.
//!
//! Always holds: a count asks all nodes, so it runs only on demand, with pauses, and no caller waits for it.

use futures::future::BoxFuture;
use runtime::sync::Notify;
use runtime::time::{Instant, now, since, sleep};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// The time limit for one count.
const COUNT_WAIT: Duration = Duration::from_secs(10);
/// The pause after a count is this many times as long as the count took, within the bounds below.
const PAUSE_FACTOR: u32 = 20;
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// An older warning may stem from an earlier rebuild. This is longer than a count and its pause.
const WARNING_AGE_MAX: Duration = Duration::from_secs(45);

/// A count under way. It yields a warning if spares are missing.
type Count = BoxFuture<'static, Result<Option<String>, control::Error>>;

/// The latest warning about missing spares, and the loop that renews it.
pub struct SpareWatch {
    /// Starts a count with a deadline.
    count: Box<dyn Fn(Instant) -> Count + Send + Sync>,
    wanted: Notify,
    latest: Mutex<Option<(Instant, String)>>,
}

impl SpareWatch {
    pub fn new(count: impl Fn(Instant) -> Count + Send + Sync + 'static) -> SpareWatch {
        SpareWatch { count: Box::new(count), wanted: Notify::new(), latest: Mutex::default() }
    }

    /// Counts whenever [`warning`](Self::warning) was called since the last count. It never returns.
    pub async fn run(&self) {
        loop {
            self.wanted.notified().await;
            let began = now();
            // A failed count leaves the last warning in place.
            if let Ok(warning) = (self.count)(began + COUNT_WAIT).await {
                *self.latest() = warning.map(|warning| (now(), warning));
            }
            sleep((since(began) * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        }
    }

    /// The warning of the last count, as one line. Also asks for the next count.
    pub fn warning(&self) -> Option<String> {
        self.wanted.notify_one();
        self.latest().clone().filter(|(counted, _)| since(*counted) < WARNING_AGE_MAX).map(|(_, warning)| warning)
    }

    fn latest(&self) -> MutexGuard<'_, Option<(Instant, String)>> {
        self.latest.lock().expect("nothing panics under this lock")
    }
}
