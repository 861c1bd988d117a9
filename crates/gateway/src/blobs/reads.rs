//! Tracks the object reads in progress. Their blobs must not be reclaimed, even if the object was deleted after the read began.
//!
//! It also keeps the reads that found too few shards, until the node checks them for lost objects.

use metadata::BucketRef;
use protocol::BlobRef;
use runtime::time::{Instant, now};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// Most failed reads that wait for their check. One lost object among them starts a search for all others.
const FAILED_MAX: usize = 16;

/// The reads in progress on one gateway.
#[derive(Default)]
pub struct Reads {
    starts: Mutex<ReadStarts>,
    failed: Mutex<Vec<(BucketRef, String, BlobRef)>>,
}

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

    /// Too many shards of `blob` are missing or damaged, not merely out of reach, or they decode to other bytes.
    pub(crate) fn note_failed(&self, bucket: &BucketRef, key: &str, blob: BlobRef) {
        let mut failed = self.failed.lock().expect("nothing panics under this lock");
        if failed.len() < runtime::shrinkable("scarce-failed-reads", FAILED_MAX, 1) && !failed.iter().any(|(.., known)| *known == blob) {
            failed.push((bucket.clone(), key.to_owned(), blob));
        }
    }

    /// The bucket, key and blob of the first reads that have found too few shards since the last call. That proves no loss: the blob may
    /// have been deleted or moved.
    pub fn take_failed(&self) -> Vec<(BucketRef, String, BlobRef)> {
        std::mem::take(&mut self.failed.lock().expect("nothing panics under this lock"))
    }

    fn begun(&self) -> MutexGuard<'_, ReadStarts> {
        self.starts.lock().expect("nothing panics under this lock")
    }
}

impl Drop for ActiveRead {
    fn drop(&mut self) {
        self.reads.begun().since.remove(&self.number);
    }
}
