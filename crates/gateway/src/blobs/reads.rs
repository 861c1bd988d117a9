//! Tracks the object reads in progress. Their blobs must not be reclaimed, even if the object was deleted after the read began.

use runtime::time::{Instant, now};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// The reads in progress on one gateway.
#[derive(Default)]
pub struct Reads(Mutex<ReadStarts>);

#[derive(Default)]
struct ReadStarts {
    /// In the order in which they began.
    since: BTreeMap<u64, Instant>,
    last: u64,
}

/// One read. It ends when this is dropped.
pub(crate) struct ActiveRead {
    reads: Arc<Reads>,
    number: u64,
}

impl Reads {
    pub(crate) fn begin(self: &Arc<Reads>) -> Arc<ActiveRead> {
        let mut begun = self.begun();
        begun.last += 1;
        let number = begun.last;
        begun.since.insert(number, now());
        Arc::new(ActiveRead { reads: self.clone(), number })
    }

    /// The age of the oldest read.
    pub fn oldest(&self) -> Duration {
        self.begun().since.values().next().map_or(Duration::ZERO, |since| now().saturating_duration_since(*since))
    }

    fn begun(&self) -> MutexGuard<'_, ReadStarts> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

impl Drop for ActiveRead {
    fn drop(&mut self) {
        self.reads.begun().since.remove(&self.number);
    }
}
