//! Orphan blobs of this gateway: from bodies that broke off, writes that lost to a hedge, and refused commits. They are deleted in the
//! background. If the queue is full or a slot does not answer, they are left to the audit in `repair`.
//!
//! Always holds: a blob is deleted here only if it is certain that no record references it or ever will. That certainty ends before its
//! commit is sent. Only a refusal of that same command restores it: after a lost reply or a dropped task, the commit may have been applied.
//!
//! Every partition must also confirm that it does not reference the blob. A machine restored to an earlier state reuses blob ids that
//! records already hold, under other keys. So asking the blob's home is not enough.

use crate::Cluster;
use control::trust::{Basis, Purpose};
use metadata::{Error, Partitions};
use protocol::{BlobId, VolumeId};
use runtime::sync::{Notify, Receiver, Sender, channel};
use runtime::task::Task;
use runtime::time::{Instant, now, sleep, timeout};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Blobs that wait to be deleted: some hundreds of KiB.
const WAITING_MAX: usize = 10_000;
/// How long to collect a batch. A batch costs each slot one record and one sync.
const GATHER: Duration = Duration::from_secs(1);
/// It also costs each partition a query. With many partitions it is collected for longer, so a gateway sends ten queries a second at most.
const GATHER_PER_PARTITION: Duration = Duration::from_millis(100);
/// The longest wait for a reply from a partition, the root group or a slot.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a node that stops looks whether the queue is worked off.
const DELETED_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The queue of orphan blobs to delete.
#[derive(Clone)]
pub struct OrphanQueue(Sender<(VolumeId, BlobId)>);

/// Tells a node that stops, or a write that needs the space, when the gateway has deleted the blobs of its failed writes.
#[derive(Clone)]
pub struct FailedWrites {
    queue: OrphanQueue,
    batch: Arc<BatchState>,
}

#[derive(Default)]
struct BatchState {
    /// A batch has left the queue, and is not deleted yet.
    is_deleting: AtomicBool,
    /// Ends the gathering of a batch early.
    hurry: Notify,
}

impl FailedWrites {
    /// Waits until every blob that was queued is deleted, or left to the audit. The caller bounds the wait.
    pub async fn deleted(&self) {
        while self.queue.0.capacity() < self.queue.0.max_capacity() || self.batch.is_deleting.load(Ordering::Relaxed) {
            self.batch.hurry.notify_one();
            sleep(DELETED_POLL_INTERVAL).await;
        }
    }
}

impl OrphanQueue {
    /// Also returns the task that deletes them, and a view of its progress. Dropping the task stops it.
    pub fn new(cluster: Cluster) -> (OrphanQueue, Task<()>, FailedWrites) {
        let (sender, waiting) = channel(runtime::shrinkable("scarce-failed-writes", WAITING_MAX, 1));
        let job = cluster.control.job("delete-failed-writes");
        let progress = FailedWrites { queue: OrphanQueue(sender.clone()), batch: Arc::default() };
        (OrphanQueue(sender), job.spawn_vital(delete_orphans(cluster, waiting, progress.batch.clone())), progress)
    }

    /// Queue a blob that no record references or ever will.
    pub fn add(&self, volume: VolumeId, blob: BlobId) {
        if self.0.try_send((volume, blob)).is_err() {
            runtime::probe!("gateway: a blob that no record will name is left to the audit");
        }
    }

    /// For the blobs of one more body.
    pub fn body(&self) -> Arc<WrittenBlobs> {
        Arc::new(WrittenBlobs { orphans: self.clone(), state: Mutex::default() })
    }
}

/// The durable blobs of one body. They are queued for deletion on drop, unless a record may reference them.
pub struct WrittenBlobs {
    orphans: OrphanQueue,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    blobs: Vec<(VolumeId, BlobId)>,
    /// A commit was sent, and its answer did not refuse it for good.
    may_be_named: bool,
}

impl WrittenBlobs {
    /// One more blob is safe.
    pub fn add(&self, volume: VolumeId, blob: BlobId) {
        self.state().blobs.push((volume, blob));
    }

    /// Whether no blob is safe yet.
    pub(super) fn is_empty(&self) -> bool {
        self.state().blobs.is_empty()
    }

    /// How many blobs are safe.
    pub(super) fn count(&self) -> usize {
        self.state().blobs.len()
    }

    /// Send a command that references the blobs. `refusal` extracts the error from its outcome.
    pub async fn send<T>(&self, command: impl Future<Output = T>, refusal: impl FnOnce(&T) -> Option<&Error>) -> T {
        self.state().may_be_named = true;
        let outcome = command.await;
        if refusal(&outcome).is_some_and(is_definite_failure) {
            self.state().may_be_named = false;
        }
        outcome
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }
}

impl Drop for WrittenBlobs {
    fn drop(&mut self) {
        let state = self.state.get_mut().unwrap_or_else(PoisonError::into_inner);
        if !state.may_be_named {
            state.blobs.drain(..).for_each(|(volume, blob)| self.orphans.add(volume, blob));
        }
    }
}

/// What is left to do for a body that is safe.
#[derive(Clone)]
pub struct Commit {
    /// By when its record must be committed.
    pub deadline: Instant,
    pub written: Arc<WrittenBlobs>,
}

/// Whether the partition itself refused the command, so that it will never be applied. `Malformed` does not count: the blobs may already
/// have a home.
fn is_definite_failure(error: &Error) -> bool {
    matches!(
        error,
        Error::NotOpen
            | Error::Closed
            | Error::Precondition
            | Error::NoSuchKey
            | Error::NoSuchUpload
            | Error::Settled
            | Error::NeedsOrigin
            | Error::Changed
            | Error::LockNotEnabled
            | Error::NeedsTime
            | Error::TimeInDoubt
            | Error::MustEncrypt
            | Error::OlderRelease
    )
}

/// Which of these blobs a record references.
async fn named(cluster: &Cluster, walks: &metadata::Walks, blobs: Vec<BlobId>) -> Result<BTreeSet<BlobId>, String> {
    Partitions::new(walks, &cluster.partitions).references(&blobs, REPLY_TIMEOUT).await.map_err(|error| error.to_string())
}

/// Delete what comes, volume after volume.
async fn delete_orphans(mut cluster: Cluster, mut waiting: Receiver<(VolumeId, BlobId)>, batch: Arc<BatchState>) {
    let (walks, mut knows_partitions) = (cluster.metadata.walks(), false);
    loop {
        batch.is_deleting.store(!waiting.is_empty(), Ordering::Relaxed);
        let Some((volume, blob)) = waiting.recv().await else { return };
        batch.is_deleting.store(true, Ordering::Relaxed);
        let asked = Partitions::new(&walks, &cluster.partitions).known().len();
        let _ = timeout(GATHER.max(GATHER_PER_PARTITION * u32::try_from(asked).unwrap_or(u32::MAX)), batch.hurry.notified()).await;
        let mut volumes = BTreeMap::from([(volume, vec![blob])]);
        // Those that come meanwhile are for the next time.
        for _ in 0..waiting.len().min(WAITING_MAX - 1) {
            let Ok((volume, blob)) = waiting.try_recv() else { break };
            volumes.entry(volume).or_default().push(blob);
        }
        if !knows_partitions {
            // The caller's list is not trusted with deletions. The root group's never changes, and comes with the whole first map.
            let Ok(founding) = cluster.control.founding(now() + REPLY_TIMEOUT).await else { continue };
            (cluster, knows_partitions) = (Cluster { partitions: founding.partitions, ..cluster }, true);
        }
        match named(&cluster, &walks, volumes.values().flatten().copied().collect()).await {
            Ok(named) if named.is_empty() => {}
            Ok(named) => {
                let first = named.first();
                tracing::error!(
                    ?first,
                    "records reference blobs of failed writes: was this machine cloned or restored to an earlier state? Restart the node"
                );
                continue;
            }
            Err(error) => {
                tracing::debug!(error, "blobs that no record will name are left to the audit");
                continue;
            }
        }
        let answered = Partitions::new(&walks, &cluster.partitions);
        let mut basis = Basis::new(answered.recoveries());
        basis.has_gone_back = answered.has_gone_back();
        // A partition may have forgotten what it referenced. The blobs are then left to the audit.
        let Ok(trust) = cluster.control.trust(Purpose::FailedWrites(cluster.writer), basis, now() + REPLY_TIMEOUT).await else {
            continue;
        };
        for (id, blobs) in volumes {
            let Ok(volume) = cluster.control.volume(id, now() + REPLY_TIMEOUT).await else { continue };
            match cluster.storage.delete_everywhere(trust.token(), &volume, &blobs, REPLY_TIMEOUT).await {
                Ok(()) => runtime::probe!("gateway: blobs that no record will name were deleted"),
                Err((slot, error)) => tracing::debug!(volume = %id, %slot, %error, "blobs that no record will name are left to the audit"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use protocol::WriterId;
    use std::future::{pending, ready};

    /// How many blobs are deleted of a body that has one, when this was done with it.
    fn deleted(what: impl FnOnce(&WrittenBlobs)) -> usize {
        let (sender, waiting) = channel(8);
        let written = OrphanQueue(sender).body();
        written.add(VolumeId(1), BlobId { writer: WriterId(1), counter: 1 });
        what(&written);
        drop(written);
        waiting.len()
    }

    fn deleted_after(outcomes: &[Result<(), Error>]) -> usize {
        deleted(|written| {
            for outcome in outcomes {
                let sent = written.send(ready(outcome.clone()), |outcome| outcome.as_ref().err()).now_or_never();
                assert_eq!(sent.as_ref(), Some(outcome));
            }
        })
    }

    #[test]
    fn blobs_go_that_no_commit_names_and_stay_where_one_may_have() {
        assert_eq!(deleted(|_| {}), 1, "no commit was sent");
        assert_eq!(deleted_after(&[Err(Error::Precondition)]), 1);
        assert_eq!(deleted_after(&[Ok(())]), 0);
        assert_eq!(deleted_after(&[Err(Error::Busy)]) + deleted_after(&[Err(Error::Unavailable("stalled".into()))]), 0);
        assert_eq!(deleted_after(&[Err(Error::Unknown("no answer".into()))]), 0);
        assert_eq!(deleted_after(&[Err(Error::Malformed("a blob already has a home".into()))]), 0);
        let cut_off = |written: &WrittenBlobs| {
            assert!(written.send(pending::<Result<(), Error>>(), |put| put.as_ref().err()).now_or_never().is_none())
        };
        assert_eq!(deleted(cut_off), 0, "the task went while the commit was under way");
    }

    #[test]
    fn the_last_commit_decides() {
        assert_eq!(deleted_after(&[Err(Error::NotOpen), Ok(())]), 0);
        assert_eq!(deleted_after(&[Err(Error::NotOpen), Err(Error::Unknown("no answer".into()))]), 0);
        assert_eq!(deleted_after(&[Err(Error::NotOpen), Err(Error::Closed)]), 1);
    }
}
