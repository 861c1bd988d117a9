//! Checks the blobs of which this node's gateway found too few shards, or the wrong bytes. One unknown loss suggests more, so it starts a search.
//!
//! Always holds: a failed read is only a hint. It starts a search only if the proof of a walk finds the blob lost, and the loss is not known
//! yet. That loss is then recorded, so a client that repeats its read starts no second one.

use super::{APART_HURRIED, CheckDepth, Prover, REPLY_TIMEOUT, REST, SlotRepairer};
use metadata::{BucketRef, Partitions, StoredEntry, StoredPosition, keys};
use protocol::{BlobRef, GroupId};
use runtime::task::{Task, spawn};
use runtime::time::{now, poll_pause, since, sleep};
use std::time::Duration;

/// How often failed reads are polled, and the longest rest after a check.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Most reads that are kept for another check. One is enough to keep the status from being well.
const UNDECIDED_MAX: usize = 8;
/// Approximate blobs per page of a key's versions. Most keys have one, and the rest of the page is of no use.
const PAGE_BLOBS: u32 = 64;

/// The bucket and the key that were read, and the blob that failed.
type FailedRead = (BucketRef, String, BlobRef);
type Failure = Box<dyn std::error::Error + Send + Sync>;

impl SlotRepairer {
    /// Check failed reads for lost objects, until the task is dropped. `take` returns the bucket, key and blob of those that have found too
    /// few shards since its last call.
    pub fn check_failed_reads(&self, take: impl Fn() -> Vec<FailedRead> + Send + Sync + 'static) -> Task<()> {
        let prover = Prover { losses: self.losses.clone(), ..self.inventory().prover() };
        spawn(async move { prover.control.job("check-records").keep(|| prover.follow_reads(&take)).await })
    }
}

impl Prover {
    async fn follow_reads(&self, take: &(dyn Fn() -> Vec<FailedRead> + Sync)) {
        let mut undecided: Vec<FailedRead> = Vec::new();
        // The undecided reads that have already started their search.
        let mut searched: Vec<FailedRead> = Vec::new();
        loop {
            let mut reads = take();
            undecided.retain(|read| !reads.contains(read));
            let pause = if reads.is_empty() && !undecided.is_empty() { APART_HURRIED } else { POLL_INTERVAL };
            reads.append(&mut undecided);
            poll_pause(pause).await;
            for read in reads {
                let begun = now();
                if let Err(error) = self.check_read(&read, &mut searched).await {
                    tracing::debug!(key = read.1, %error, "whether a failed read met a lost object is not known yet");
                    self.losses.note_undecided_reads(true);
                    undecided.push(read);
                }
                sleep((since(begun) * REST).min(POLL_INTERVAL)).await;
            }
            undecided.truncate(UNDECIDED_MAX);
            searched.retain(|read| undecided.contains(read));
            self.losses.note_undecided_reads(!undecided.is_empty());
        }
    }

    /// Start a search if the read has met an unknown loss. Fails if that cannot be decided now.
    async fn check_read(&self, read: &FailedRead, searched: &mut Vec<FailedRead>) -> Result<(), Failure> {
        let Some((partition, stored)) = self.find_entry(read).await? else { return Ok(()) };
        if self.is_known(partition, &stored.at).await? {
            return Ok(());
        }
        // Every slot may list the blob, and yet hold other bytes than the record names.
        let depth = CheckDepth::Reading;
        let mut is_unchecked = false;
        let seen = self.check_page(std::slice::from_ref(&stored), depth, &mut |_| is_unchecked = true).await?;
        if is_unchecked || !seen.away.is_empty() {
            return Err("some slots could not be checked".into());
        }
        // The record is read again behind the slots: a deletion or a move may have taken the shards meanwhile.
        if seen.lost.is_empty() || self.find_entry(read).await?.is_none() {
            return Ok(());
        }
        // A search reads few shards, so it may end without this object.
        self.losses.note_undecided_reads(true);
        if !searched.contains(read) {
            tracing::warn!(key = stored.key, %partition, "a read found too few shards of an object; searching all records for losses");
            self.losses.suspect(&self.control);
            searched.push(read.clone());
        }
        // A search may take hours to reach this object, so it is recorded here. Nodes that have just started must first have time to
        // report their stray slots.
        sleep(APART_HURRIED).await;
        if !self.is_known(partition, &stored.at).await? && !self.judge(&self.walks, partition, vec![stored], depth).await? {
            return Err("the loss cannot be proved now, as during a rebuild".into());
        }
        Ok(())
    }

    /// The version or part that references the read's blob now, without its other blobs, and its partition.
    async fn find_entry(&self, (bucket, key, blob): &FailedRead) -> Result<Option<(GroupId, StoredEntry)>, Failure> {
        let versions = keys::versions(bucket.id, key);
        let mut cover = Partitions::around_key(&self.walks, bucket, key)?.cover_in_turn();
        while let Some(visit) = cover.next_visit()? {
            let mut next = Some(StoredPosition { row: versions.start.clone(), part: 0 });
            while let Some(at) = next.filter(|at| at.row < versions.end) {
                let page = visit.walks.stored(visit.partition, at, PAGE_BLOBS, now() + REPLY_TIMEOUT).await?;
                if let Some(stored) = page.entries.into_iter().find(|stored| stored.blobs.contains(blob)) {
                    return Ok(Some((visit.partition, StoredEntry { blobs: vec![*blob], ..stored })));
                }
                next = page.next;
            }
        }
        Ok(None)
    }

    /// Whether the object at `at` is known to be lost, or so many are that no search could add its name.
    pub(super) async fn is_known(&self, partition: GroupId, at: &StoredPosition) -> Result<bool, Failure> {
        if self.losses.covers(partition, at) {
            return Ok(true);
        }
        let page = self.walks.losses(partition, metadata::losses::cursor_at(at), 1, now() + REPLY_TIMEOUT).await?;
        Ok(page.has_overflowed || page.entries.iter().any(|loss| loss.at.row == at.row))
    }
}
