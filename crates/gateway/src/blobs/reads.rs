//! Tracks the object reads in progress. Their blobs must not be reclaimed, even if the object was deleted after the read began.
//! A read that knows its key holds only the garbage of that key. Until then it holds all garbage.
//!
//! It also keeps the reads that found too few shards, until the node checks them for lost objects.

use control::messages::garbage_holds::{KEYS_OF_NODE_MAX, ReadAges, ReadReport};
use metadata::BucketRef;
use protocol::{BlobRef, Home};
use runtime::counter::{Registered, locked};
use runtime::time::{Instant, now, since};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

/// Most failed reads that wait for their check. One lost object among them starts a search for all others.
const FAILED_MAX: usize = 16;

/// The reads in progress on one gateway.
pub struct Reads {
    created: Instant,
    starts: Registered<Mutex<ReadStarts>>,
    failed: Mutex<Vec<(BucketRef, String, BlobRef)>>,
}

#[derive(Default)]
struct ReadStarts {
    /// In the order in which they began: the key of each, once it is known, and its beginning.
    since: BTreeMap<u64, (Option<Home>, Instant)>,
    last: u64,
}

/// One read. It ends when this is dropped.
pub(crate) struct ActiveRead {
    reads: Arc<Reads>,
    number: u64,
}

impl Default for Reads {
    fn default() -> Reads {
        let starts =
            Registered::new("reads that hold garbage back", Mutex::new(ReadStarts::default()), |starts| locked(starts).since.len());
        Reads { created: now(), starts, failed: Mutex::default() }
    }
}

impl Reads {
    pub(crate) fn begin(self: &Arc<Reads>) -> Arc<ActiveRead> {
        let mut begun = self.begun();
        begun.last += 1;
        let number = begun.last;
        begun.since.insert(number, (None, now()));
        Arc::new(ActiveRead { reads: self.clone(), number })
    }

    pub fn report(&self) -> ReadReport {
        let starts = Vec::from_iter(self.begun().since.values().copied());
        let ages = starts.into_iter().map(|(home, began)| (home, since(began)));
        ReadReport { reads: ReadAges::new(ages, KEYS_OF_NODE_MAX), gateway_age: since(self.created) }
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

impl ActiveRead {
    /// From now on it uses only blobs of this key.
    pub(crate) fn name(&self, home: Home) {
        self.reads.begun().since.entry(self.number).and_modify(|(named, _)| *named = Some(home));
    }
}

impl Drop for ActiveRead {
    fn drop(&mut self) {
        self.reads.begun().since.remove(&self.number);
    }
}
