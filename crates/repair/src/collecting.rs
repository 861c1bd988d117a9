//! Garbage collection: the leader of each partition reclaims the space of deleted and replaced objects.
//!
//! A GET may still be reading a deleted object, so its blobs wait in a *garbage queue*.
//! Entries carry revisions, not times. The leader therefore *samples* its revision against
//! its own clock, and collects up to the newest sample that [precedes every running read](crate::grace_period) of an entry's key.
//!
//! To collect an entry is to write a *tombstone* for each of its blobs on every slot of the blob's volume, and then to dequeue the entry.
//! Both can be repeated, so after a crash the next leader simply starts over. An entry for a large multipart object is collected in
//! several *steps*, some parts at a time.
//!
//! Always holds:
//! - The blobs of an object stay until the reads that began before its deletion have ended.
//! - Unless writes are refused, garbage from before a start stays until the [check of the records](crate::record_check) has passed, and
//!   then for as long as its key has a lost object. It may be all that is left of that key, whatever has caused the loss.
//! - While a blob's volume exists, its entry leaves the queue only after two things. First the blob gets tombstones on all slots. Then the
//!   root group confirms, in one answer, that the epoch is unchanged and no rebuild or move is in progress. So a later rebuild does not
//!   copy the blob, and an earlier one is detected.

use crate::grace_period::{GracePeriod, RevisionSample, RevisionSamples};
use crate::loss_survey::fetch_recorded_losses;
use crate::record_check::RecordCheck;
use control::settings::{Behaviour, LiveSettings};
use control::trust::{Basis, Distrust, Purpose, Trust};
use futures::StreamExt;
use futures::stream::iter;
use metadata::{Garbage, GarbageId, Walks};
use protocol::{BlobId, GroupId, Home, Revision, VolumeId};
use runtime::jobs::JobPace;
use runtime::probe;
use runtime::task::{Task, spawn};
use runtime::time::{Backoff, Instant, now, since};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const JOB: &str = "collect-garbage";
/// How long one request to a metadata group or a slot may wait for its reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest interval between two rounds.
const ROUND_INTERVAL_MAX: Duration = Duration::from_secs(15);
/// The least number of rounds within the shortest grace period, so that garbage does not wait much longer than it must.
const ROUNDS_PER_GRACE_PERIOD: u32 = 4;
/// Most queue entries that one query fetches.
const PAGE_ENTRIES: u32 = 256;
/// Most volumes in which shards are deleted concurrently.
const VOLUMES_AT_ONCE: usize = 4;
/// Most entries that are dequeued concurrently.
const ENTRIES_AT_ONCE: usize = 8;
/// Within a round, one answer of the root leader serves all partitions for this long. It may name thousands of keys.
const HOLDS_LAST: Duration = Duration::from_secs(2);
/// Most pages of one queue per round, so that a long queue does not starve the node's other partitions.
const PAGES_PER_ROUND: usize = 64;
/// How long a volume is left alone after deletion failed in it.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_mins(10));

/// The garbage collector.
pub struct Collector {
    pub control: control::Client,
    pub storage: storage::Client,
    pub walks: Walks,
    /// Its `collect_after` is the shortest grace period, which applies even without reads.
    pub live: LiveSettings,
    /// The node's check of the records.
    pub check: Arc<RecordCheck>,
}

/// The collector's state for a partition that this node leads, or has led. It is only in memory: losing it merely delays collection.
#[derive(Default)]
struct LedPartition {
    samples: RevisionSamples,
    /// The partition's recovery number when the samples were taken.
    recovery_number: Option<u64>,
    /// The entry after which the current pass over the queue continues. `None`: at the head.
    cursor: Option<GarbageId>,
    /// Volumes in which deletion failed: the end of the present pause, and the pauses to come.
    pauses: BTreeMap<VolumeId, (Instant, Backoff)>,
    /// Whether a node deferred deletions in the last round. `None` if this node did not lead the partition then.
    was_deferred: Option<bool>,
}

/// The keys of a partition that have lost objects.
enum LostKeys {
    Listed(BTreeSet<Home>),
    /// More objects are lost than the partition can record.
    Any,
}

impl LedPartition {
    /// Drops the samples if the partition, which is now at `revision`, may use their revisions again. They would make new garbage look old.
    fn forget_former_life(&mut self, revision: Revision, recovery_number: Option<u64>) {
        if recovery_number != self.recovery_number || self.samples.are_ahead_of(revision) {
            *self = LedPartition { recovery_number, ..LedPartition::default() };
        }
    }

    fn note_failure(&mut self, volume: VolumeId) {
        let (until, backoff) = self.pauses.entry(volume).or_insert((now(), BACKOFF));
        *until = now() + backoff.next_pause();
    }
}

fn round_interval(behaviour: &Behaviour) -> Duration {
    (behaviour.collect_after / ROUNDS_PER_GRACE_PERIOD).min(ROUND_INTERVAL_MAX)
}

impl Collector {
    /// Collect in the partitions that `led_partitions` returns, until the task is dropped. Those that `recovered_groups` returns are
    /// skipped. After a loss that is not confirmed, only blobs that were written since are collected.
    pub fn run(
        self,
        led_partitions: impl Fn() -> Vec<GroupId> + Send + Sync + 'static,
        recovered_groups: impl Fn() -> BTreeSet<GroupId> + Send + Sync + 'static,
    ) -> Task<()> {
        let collector = Arc::new(self);
        let partitions = Arc::new(move || collectable(&recovered_groups(), led_partitions()));
        spawn(async move {
            // The node's own file may have a shorter grace period than the cluster.
            collector.live.until_loaded().await;
            loop {
                let interval = round_interval(&collector.live.behaviour());
                let _rounds = collector.clone().run_rounds(interval, partitions.clone());
                collector.live.until(move |settings| round_interval(&settings.behaviour) != interval).await;
            }
        })
    }

    fn run_rounds(self: Arc<Self>, interval: Duration, partitions: Arc<impl Fn() -> Vec<GroupId> + Send + Sync + 'static>) -> Task<()> {
        let job = self.control.job(JOB);
        spawn(job.repeat(JobPace::every(interval), async move |states: &mut BTreeMap<GroupId, LedPartition>| {
            let partitions = partitions();
            let mut outcome = Ok(());
            // A sample stays true under another leader, and a partition whose leaders change faster than the grace period passes needs it.
            states.iter_mut().filter(|(partition, _)| !partitions.contains(partition)).for_each(|(_, led)| led.was_deferred = None);
            let mut grace = None;
            for partition in partitions {
                // A partition that fails must not hold up the others. The job reports the last failure.
                if let Err(error) = self.round(partition, states.entry(partition).or_default(), &mut grace).await {
                    outcome = Err(format!("partition {partition}: {error}").into());
                }
            }
            outcome
        }))
    }

    /// Sample the partition's revision, and collect the entries whose grace period has passed. `grace` is fetched if it is old.
    async fn round(&self, partition: GroupId, led: &mut LedPartition, grace: &mut Option<GracePeriod>) -> Result<(), String> {
        // Only the revision in this reply is of interest.
        let (_, revision) = self.walks.lifecycles(partition, None, now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
        led.forget_former_life(revision, self.walks.recoveries(&[partition]).remove(&partition));
        // The clock is read after the revision, so every deletion up to that revision happened before the sample's time.
        let sample = RevisionSample { revision, at: now() };
        let recent = match grace.take().filter(|last| since(last.asked) < HOLDS_LAST) {
            Some(last) => last,
            None => self.fetch_grace_period().await?,
        };
        let grace = &*grace.insert(recent);
        // Every node defers deletions after its start, and in a large store for longer than a round. Its slots may have been set back,
        // and it goes on checking only the partitions that it leads. A new leader cannot know what the former one still owed.
        let is_deferred = grace.holds.is_deferred;
        if led.was_deferred.replace(is_deferred).is_none_or(|was_deferred| is_deferred && !was_deferred) {
            self.check.owe_walk(partition, revision);
        }
        // Without a bound on the age of reads, any queued blob may still be in use.
        if is_deferred {
            self.control.job(JOB).note_skipped("a node does not report its reads to the root leader, or still compares its drives");
            return Ok(());
        }
        led.samples.add(sample, grace);
        led.samples.start = self.check.start_sample(partition, revision, led.recovery_number);
        self.collect(partition, grace, led).await
    }

    async fn fetch_grace_period(&self) -> Result<GracePeriod, String> {
        let asked = now();
        let holds = self.control.garbage_holds(asked + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
        Ok(GracePeriod { holds, asked, margin: self.live.behaviour().collect_after })
    }

    /// Collect the entries that are due, at most [`PAGES_PER_ROUND`] pages. Each pass over the queue takes one step of each entry.
    async fn collect(&self, partition: GroupId, grace: &GracePeriod, led: &mut LedPartition) -> Result<(), String> {
        let Some(due) = led.samples.due(grace) else { return Ok(()) };
        let mut has_more_steps = false;
        let mut lost_keys = None;
        for _ in 0..PAGES_PER_ROUND {
            self.control.job(JOB).note_page();
            let page_max = runtime::shrinkable("garbage-page", PAGE_ENTRIES, 16);
            let mut entries = match self.walks.garbage(partition, led.cursor, page_max, now() + REPLY_TIMEOUT).await {
                // A split blocks the queue only for a while, which is no failure of this job.
                Err(error) if error.awaits_split() => return Ok(()),
                listed => listed.map_err(|error| error.to_string())?,
            };
            let last = entries.last().map(|last| last.id);
            // The queue is in revision order, so the pass ends at an empty page or at the first entry that is not due. The cursor also
            // moves past entries that stay queued: they must not block those behind them.
            led.cursor = last.filter(|last| last.revision <= due);
            entries.retain(|entry| Some(entry.id.revision) <= led.samples.due_for(entry.home, grace));
            self.spare_old_garbage(partition, &mut entries, &mut lost_keys).await.map_err(|error| error.to_string())?;
            if !entries.is_empty() {
                // After reading the page: this client may have learned of a recovery only through that read.
                let verdict = fetch_trust(&self.control, &self.walks, partition).await?;
                let Ok(trust) = verdict.inspect_err(|distrust| self.control.job(JOB).note_skipped(distrust)) else {
                    led.cursor = None;
                    return Ok(());
                };
                entries.retain(|entry| entry.blobs.iter().all(|reference| trust.covers(reference.blob.writer)));
                has_more_steps |= self.collect_page(&trust, partition, &entries, led).await;
            }
            // At the end of a pass, begin another only if some entry has advanced and has steps left.
            if led.cursor.is_none() && !std::mem::take(&mut has_more_steps) {
                break;
            }
        }
        Ok(())
    }

    /// Takes out of `entries` what waits for the check of the records, or for a lost object. `lost_keys` are fetched once, if needed.
    async fn spare_old_garbage(
        &self,
        partition: GroupId,
        entries: &mut Vec<Garbage>,
        lost_keys: &mut Option<(Revision, LostKeys)>,
    ) -> Result<(), metadata::Error> {
        let Some(old) = self.check.old_garbage(partition) else { return Ok(()) };
        // A walk records its losses before it ends, so keys from before its end may lack some.
        if lost_keys.as_ref().is_none_or(|(checked, _)| *checked != old.checked)
            && entries.iter().any(|entry| entry.id.revision <= old.checked)
        {
            *lost_keys = Some((old.checked, self.fetch_lost_keys(partition).await?));
        }
        let must_wait = |entry: &Garbage| match &*lost_keys {
            Some((_, LostKeys::Listed(keys))) if entry.id.revision <= old.checked => keys.contains(&entry.home),
            _ => entry.id.revision <= old.last,
        };
        if entries.iter().any(must_wait) && !self.check.must_yield() {
            entries.retain(|entry| !must_wait(entry));
        }
        Ok(())
    }

    async fn fetch_lost_keys(&self, partition: GroupId) -> Result<LostKeys, metadata::Error> {
        let summary = self.walks.losses(partition, Vec::new(), 0, now() + REPLY_TIMEOUT).await?;
        if summary.has_overflowed {
            return Ok(LostKeys::Any);
        }
        let lost =
            if summary.objects > 0 { fetch_recorded_losses(&self.walks, partition, || now() + REPLY_TIMEOUT).await? } else { Vec::new() };
        Ok(LostKeys::Listed(lost.iter().map(|loss| Home::of(loss.bucket, &loss.key)).collect()))
    }

    /// Whether a confirmed recovery of the root group has lost the volume. If a search still adopts it, the audit deletes its orphans.
    async fn is_lost_in_recovery(&self, id: VolumeId) -> bool {
        let root_recovery = self.walks.recoveries(&[]);
        !root_recovery.is_empty()
            && self.control.volume_and_work(id, now() + REPLY_TIMEOUT).await == Err(control::Error::NoSuchVolume)
            && self.control.are_confirmed(root_recovery, now() + REPLY_TIMEOUT).await == Ok(true)
    }

    /// Delete the blobs of `entries`, and dequeue the steps whose blobs are all gone. Returns whether one of those has a further step.
    async fn collect_page(&self, trust: &Trust, partition: GroupId, entries: &[Garbage], led: &mut LedPartition) -> bool {
        // Group by volume, so that one batch of tombstones and one check of the layout serve many entries.
        let mut volumes: BTreeMap<VolumeId, Vec<BlobId>> = BTreeMap::new();
        for blob in entries.iter().flat_map(|entry| &entry.blobs) {
            volumes.entry(blob.volume).or_default().push(blob.blob);
        }
        // Skip volumes that failed lately. Otherwise one silent drive could cost a timeout on every page.
        volumes.retain(|volume, _| led.pauses.get(volume).is_none_or(|(until, _)| now() >= *until));
        let outcomes: Vec<(VolumeId, Result<(), String>)> = iter(volumes)
            .map(async |(volume, blobs)| (volume, self.delete_shards(trust, volume, &blobs).await))
            .buffer_unordered(VOLUMES_AT_ONCE)
            .collect()
            .await;
        let mut cleared_volumes = BTreeSet::new();
        for (volume, outcome) in outcomes {
            match outcome {
                Ok(()) => {
                    led.pauses.remove(&volume);
                    cleared_volumes.insert(volume);
                }
                // The root group no longer has the volume, so every retry would fail and its entries would stay queued forever.
                Err(_) if self.control.is_removed(volume, now() + REPLY_TIMEOUT).await || self.is_lost_in_recovery(volume).await => {
                    led.pauses.remove(&volume);
                    cleared_volumes.insert(volume);
                }
                Err(reason) => {
                    tracing::debug!(%volume, reason, "deleted shards stay for now");
                    led.note_failure(volume);
                }
            }
        }
        // A step's blobs may lie in several volumes. If one of them failed or was skipped, the whole step stays and is repeated.
        let done = entries.iter().filter(|entry| entry.blobs.iter().all(|blob| cleared_volumes.contains(&blob.volume)));
        let commands: Vec<_> = done.map(|entry| self.dequeue(partition, entry)).collect();
        iter(commands).buffer_unordered(ENTRIES_AT_ONCE).collect::<Vec<bool>>().await.contains(&true)
    }

    /// Remove a step whose blobs are deleted from the queue. Returns whether the next step can follow.
    async fn dequeue(&self, partition: GroupId, entry: &Garbage) -> bool {
        let is_finished = self.walks.collect(partition, entry.id, entry.through, now() + REPLY_TIMEOUT).await;
        match &is_finished {
            Ok(_) => probe!("repair: deleted bytes were given back"),
            Err(error) => tracing::debug!(%partition, %error, "an entry of the queue stays for now"),
        }
        is_finished == Ok(false)
    }

    /// Delete the shards of these blobs on all slots of their volume, for good. The error says why that is not certain.
    async fn delete_shards(&self, trust: &Trust, id: VolumeId, blobs: &[BlobId]) -> Result<(), String> {
        // One page may span hundreds of volumes, and a silent drive costs a timeout in each.
        self.control.job(JOB).note_page();
        let (volume, _) = self.control.volume_and_work(id, now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
        self.storage
            .patient()
            .delete_everywhere(trust.token(), &volume, blobs, REPLY_TIMEOUT)
            .await
            .map_err(|(slot, error)| format!("slot {slot}: {error}"))?;
        // A rebuild or move may have copied the shards, before their tombstones, to a drive that `volume` does not list. While it runs it
        // shows as `work`, and once it has finished as a new epoch. Both come from one read, so it cannot slip between two.
        let (current, work) = self.control.volume_and_work(id, now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
        if current.epoch != volume.epoch || work.is_some() {
            probe!("repair: deleted shards wait for work on their volume");
            return Err("its layout changes".to_owned());
        }
        Ok(())
    }
}

/// The inner error says why all garbage must stay. After a loss it may be the last readable content of its key, or a lost command may have locked it.
pub(crate) async fn fetch_trust(control: &control::Client, walks: &Walks, partition: GroupId) -> Result<Result<Trust, Distrust>, String> {
    let mut basis = Basis::new(walks.recoveries(&[partition]));
    let mut trust = control.trust(Purpose::Garbage(partition), basis.clone(), now() + REPLY_TIMEOUT).await;
    if matches!(trust, Err(Distrust::Recovered))
        && let Some(&number) = basis.recoveries.get(&partition)
    {
        // Only the partition knows which writers came after its recovery.
        let last_writer = walks.last_writer_before(partition, number, now() + REPLY_TIMEOUT).await;
        basis.last_writer = last_writer.map_err(|error| error.to_string())?;
        trust = control.trust(Purpose::Garbage(partition), basis, now() + REPLY_TIMEOUT).await;
    }
    match trust {
        Err(Distrust::Unknown(error)) => Err(error.to_string()),
        trust => Ok(trust),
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

    #[test]
    fn samples_are_dropped_when_the_partition_is_recovered_or_its_revision_falls() {
        let kept = |revision, recovery_number| {
            let grace = GracePeriod { holds: Default::default(), asked: now(), margin: Duration::from_secs(60) };
            let mut led = LedPartition::default();
            led.samples.add(RevisionSample { revision: Revision(7), at: now() }, &grace);
            led.forget_former_life(Revision(revision), recovery_number);
            led.samples.are_ahead_of(Revision(0))
        };
        assert_eq!([kept(7, None), kept(900, None), kept(6, None), kept(900, Some(1))], [true, true, false, false]);
    }
}
