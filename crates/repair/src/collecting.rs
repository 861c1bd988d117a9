//! Garbage collection: the leader of each partition reclaims the blobs in its garbage queue.
//!
//! Always holds: an entry leaves the queue only after two steps. First its blobs get tombstones on all slots. Then the root group confirms,
//! in one answer, that the epoch is unchanged and no work is in progress. So a later rebuild does not copy the blobs, and an earlier one is
//! detected.
//!
//! The blobs of an object stay until the reads that began before its deletion have ended.

use futures::StreamExt;
use futures::stream::iter;
use metadata::{Garbage, GarbageId, Walks};
use protocol::{BlobId, GroupId, Revision, VolumeId, WriterId};
use runtime::jobs::JobPace;
use runtime::probe;
use runtime::task::{Task, spawn};
use runtime::time::{Backoff, Instant, now};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// How long one request to a metadata group or a slot may wait for its reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest interval between rounds, and the least number of rounds per grace period.
const ROUND_MAX: Duration = Duration::from_secs(15);
const ROUNDS_OF_WAIT: u32 = 4;
/// Entries per page, and how many volumes and entries are handled concurrently.
const ENTRIES: u32 = 256;
const VOLUMES_AT_ONCE: usize = 4;
const ENTRIES_AT_ONCE: usize = 8;
/// Most revisions that are noted per grace period.
const NOTES_MAX: u32 = 256;
/// Pages of the queue that one round looks at.
const PAGES: usize = 64;
/// How long a volume is left alone after deletion failed in it.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(600));

/// The garbage collector.
pub struct Collector {
    pub placement: placement::Client,
    pub storage: storage::Client,
    pub walks: Walks,
    /// The shortest grace period, which applies even without reads.
    pub after: Duration,
}

/// What this node knows of a partition that it leads.
#[derive(Default)]
struct LedPartition {
    /// The partition's latest revision at several moments of this node's monotonic clock.
    notes: VecDeque<(Revision, Instant)>,
    /// Where the next round goes on in the queue, if the last one did not come to its end.
    after: Option<GarbageId>,
    /// Volumes in which deletion failed: the end of the present pause, and the pauses to come.
    pauses: BTreeMap<VolumeId, (Instant, Backoff)>,
}

impl LedPartition {
    fn note_failure(&mut self, volume: VolumeId) {
        let (until, backoff) = self.pauses.entry(volume).or_insert((now(), BACKOFF));
        *until = now() + backoff.next_pause();
    }
}

impl Collector {
    /// Collect in the partitions that `led` returns, until the task is dropped. Those that `refounded` returns are skipped.
    /// Of a partition whose recovery is not confirmed, only blobs that were written since are collected.
    pub fn run(
        self,
        led: impl Fn() -> Vec<GroupId> + Send + Sync + 'static,
        refounded: impl Fn() -> BTreeSet<GroupId> + Send + Sync + 'static,
    ) -> Task<()> {
        let (job, pace) = (self.placement.job("collect-garbage"), JobPace::every((self.after / ROUNDS_OF_WAIT).min(ROUND_MAX)));
        spawn(job.repeat(pace, async move |all: &mut BTreeMap<GroupId, LedPartition>| {
            let (partitions, mut outcome) = (collectable(&refounded(), led()), Ok(()));
            // Drop the notes when leadership is lost: they say nothing about the time until it returns.
            all.retain(|partition, _| partitions.contains(partition));
            for partition in partitions {
                if let Err(error) = self.round(partition, all.entry(partition).or_default()).await {
                    outcome = Err(format!("partition {partition}: {error}").into());
                }
            }
            outcome
        }))
    }

    async fn round(&self, partition: GroupId, led: &mut LedPartition) -> Result<(), String> {
        let (_, last) = self.walks.lifecycles(partition, None, now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
        let reading = self.placement.reading(now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
        let Some(reading) = reading else { return Ok(()) };
        // A read that began before a deletion also began before that deletion's revision was noted.
        let wait = reading + self.after;
        let apart = wait / NOTES_MAX;
        if led.notes.back().is_none_or(|(_, noted)| now().saturating_duration_since(*noted) >= apart) {
            led.notes.push_back((last, now()));
        }
        // The last note that is old enough stays, for the rounds until the next one is.
        let is_old = |(_, noted): &(Revision, Instant)| now().saturating_duration_since(*noted) >= wait;
        while led.notes.get(1).is_some_and(is_old) {
            led.notes.pop_front();
        }
        match led.notes.front() {
            Some(note) if is_old(note) => self.collect(partition, note.0, led).await,
            _ => Ok(()),
        }
    }

    /// Collect entries up to this revision, some pages of them. A large object takes one step in each pass over the queue.
    async fn collect(&self, partition: GroupId, due: Revision, led: &mut LedPartition) -> Result<(), String> {
        let mut has_more_steps = false;
        for _ in 0..PAGES {
            let mut entries = match self
                .walks
                .garbage(partition, led.after, runtime::shrinkable("garbage-page", ENTRIES, 16), now() + REPLY_TIMEOUT)
                .await
            {
                Err(error) if error.awaits_split() => return Ok(()),
                listed => listed.map_err(|error| error.to_string())?,
            };
            // A paused mirror may yet go on from its absent drive, which may lack these deletions, and a tombstone is final. This is asked
            // after the listing, because a failover may have come in between.
            if self.placement.are_writes_paused() {
                return Ok(());
            }
            let last = entries.last().map(|last| last.id);
            led.after = last.filter(|last| last.revision <= due);
            entries.retain(|entry| entry.id.revision <= due);
            if !entries.is_empty()
                && let Some(last) = self.last_held_writer(partition).await?
            {
                entries.retain(|entry| entry.blobs.iter().all(|reference| reference.blob.writer > last));
            }
            has_more_steps |= self.collect_together(partition, &entries, led).await;
            if led.after.is_none() && !std::mem::take(&mut has_more_steps) {
                break;
            }
        }
        Ok(())
    }

    /// While the recovery of `partition` is not confirmed: the last writer whose blobs stay. A lost command may have locked their objects.
    async fn last_held_writer(&self, partition: GroupId) -> Result<Option<WriterId>, String> {
        if self.placement.diverged_groups(now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?.contains(&partition) {
            // Nothing says which writers came after the fork.
            return Ok(Some(WriterId(u64::MAX)));
        }
        let Some(number) = self.walks.recoveries(&[partition]).remove(&partition) else { return Ok(None) };
        if self.placement.are_confirmed([(partition, number)].into(), now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())? {
            return Ok(None);
        }
        let last = self.walks.last_writer_before(partition, number, now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
        Ok(Some(last.unwrap_or(WriterId(u64::MAX))))
    }

    /// Whether a confirmed recovery of the root group has lost the volume. If a search still adopts it, the audit deletes its orphans.
    async fn is_forgotten(&self, id: VolumeId) -> bool {
        let of_root = self.walks.recoveries(&[]);
        !of_root.is_empty()
            && self.placement.volume_and_work(id, now() + REPLY_TIMEOUT).await == Err(placement::Error::NoSuchVolume)
            && self.placement.are_confirmed(of_root, now() + REPLY_TIMEOUT).await == Ok(true)
    }

    /// Returns whether an entry has made a step that was not its last.
    async fn collect_together(&self, partition: GroupId, entries: &[Garbage], led: &mut LedPartition) -> bool {
        let mut volumes: BTreeMap<VolumeId, Vec<BlobId>> = BTreeMap::new();
        for blob in entries.iter().flat_map(|entry| &entry.blobs) {
            volumes.entry(blob.volume).or_default().push(blob.blob);
        }
        volumes.retain(|volume, _| led.pauses.get(volume).is_none_or(|(until, _)| now() >= *until));
        let outcomes: Vec<(VolumeId, Result<(), String>)> = iter(volumes)
            .map(async |(volume, blobs)| (volume, self.delete_shards(volume, &blobs).await))
            .buffer_unordered(VOLUMES_AT_ONCE)
            .collect()
            .await;
        let mut buried = BTreeSet::new();
        for (volume, outcome) in outcomes {
            match outcome {
                Ok(()) => {
                    led.pauses.remove(&volume);
                    buried.insert(volume);
                }
                Err(_) if self.placement.is_removed(volume, now() + REPLY_TIMEOUT).await || self.is_forgotten(volume).await => {
                    led.pauses.remove(&volume);
                    buried.insert(volume);
                }
                Err(reason) => {
                    tracing::debug!(%volume, reason, "deleted shards stay for now");
                    led.note_failure(volume);
                }
            }
        }
        let done = entries.iter().filter(|entry| entry.blobs.iter().all(|blob| buried.contains(&blob.volume)));
        let commands: Vec<_> = done.map(|entry| self.forget(partition, entry)).collect();
        iter(commands).buffer_unordered(ENTRIES_AT_ONCE).collect::<Vec<bool>>().await.contains(&true)
    }

    /// Remove a step whose blobs are deleted from the queue. Returns whether the next step can follow.
    async fn forget(&self, partition: GroupId, entry: &Garbage) -> bool {
        let is_finished = self.walks.collect(partition, entry.id, entry.through, now() + REPLY_TIMEOUT).await;
        match &is_finished {
            Ok(_) => probe!("repair: deleted bytes were given back"),
            Err(error) => tracing::debug!(%partition, %error, "an entry of the queue stays for now"),
        }
        is_finished == Ok(false)
    }

    /// Delete the shards of these blobs on all slots of their volume, for good. The error says why that is not certain.
    async fn delete_shards(&self, id: VolumeId, blobs: &[BlobId]) -> Result<(), String> {
        let (volume, _) = self.placement.volume_and_work(id, now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
        self.storage
            .patient()
            .delete_everywhere(&volume, blobs, REPLY_TIMEOUT)
            .await
            .map_err(|(slot, error)| format!("slot {slot}: {error}"))?;
        let (then, work) = self.placement.volume_and_work(id, now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
        if then.epoch != volume.epoch || work.is_some() {
            probe!("repair: deleted shards wait for work on their volume");
            return Err("its layout changes".to_owned());
        }
        Ok(())
    }
}

/// The partitions among `led` whose garbage may be collected.
fn collectable(recovered: &BTreeSet<GroupId>, led: Vec<GroupId>) -> Vec<GroupId> {
    led.into_iter().filter(|partition| !recovered.contains(partition)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_that_the_caller_excludes_is_not_collected() {
        assert_eq!(collectable(&BTreeSet::from([GroupId(2)]), vec![GroupId(1), GroupId(2)]), [GroupId(1)]);
    }
}
