//! The audit: finds and deletes *orphan* blobs, which lie on drives although no metadata references them.
//!
//! A PUT writes its shards first and commits its record afterwards. If the gateway dies in between, or a commit of unknown outcome never
//! applies, the blobs are in no record and in no garbage queue. To find them, the audit lists each sealed volume and asks the partitions.
//!
//! An unreferenced blob is only a *candidate*: its commit may still be on the way, and no timeout can rule that out. So the audit fences
//! the writer. A blob id is a writer id and a counter, and each partition keeps a *floor* per writer: it refuses to commit blobs whose
//! counter is at or below the floor.
//!
//! Always holds: a blob is deleted only after two steps. First its writer's floor is raised in every partition, so that no later commit can
//! reference it. Then every partition confirms that it has no reference. Late events do no harm:
//!
//! - A delayed commit is either before the floor in the log, and shows in the answer, or after it, and is refused.
//! - Parts of an unfinished upload count as referenced, and so do blobs in a garbage queue. A copy has blobs of its own.
//! - A live gateway's counter only rises, so the floor refuses only blobs older than one that was found `after` ago. An upload that takes
//!   longer than that fails, and its client is asked to retry.
//! - A partition that is down or being restored does not answer. One that was recovered or restored from a backup may have lost references
//!   and floors, so the audit deletes nothing until an operator confirms it. Nor does it while it finds [too much](crate::bulk_limit).
//! - A slot refuses a shard that arrives after its tombstone. A shard copied by a rebuild that began meanwhile is found in the next round.
//!
//! Each shard carries its blob's *home*: the bucket and key hash that it was written for. The search asks the home's partitions first,
//! which spares the others nearly all referenced blobs. Nothing is deleted on that answer.
//!
//! Each round asks about every blob anew. A split relies on that: it drops garbage without a key from the queues, and deletes no blob.
//!
//! The delay `after` protects slow writers; safety does not depend on it. Candidates are kept only in memory. The orphans of writers that
//! have ended need not wait for this audit: [another job](crate::cut_uploads) finds them sooner, and deletes them by the same steps.

use crate::bulk_limit::{BulkLimit, Excess, FoundOrphan, VolumeTally};
use crate::inventory::slots;
use crate::losses::Losses;
use crate::references::{by_home, check_founding, check_trusted, trust};
use crate::sources::{ListedBlob, Sources};
use control::CountedOrphans;
use control::trust::Purpose;
use futures::future::join_all;
use metadata::{Partitions, Walks};
use protocol::layout::SlotAddress;
use protocol::{BlobId, Lineages, NodeId, SlotIndex, Volume, VolumeId, VolumeState, WriterId};
use runtime::jobs::Job;
use runtime::task::{Task, spawn};
use runtime::time::{Instant, now, since, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long one request to a metadata group or a slot may wait for its reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// Blobs per page of a search, and per query for references before a deletion.
pub(crate) const QUERY_BLOBS_MAX: usize = 1000;
/// After each page the search pauses for this multiple of the time that the page took, to leave drives and partitions to clients.
pub(crate) const PAUSE_FACTOR: u32 = 4;
/// Most candidates over all volumes, a few MiB. The rest are found in a later round.
pub(crate) const CANDIDATES_MAX: usize = 250_000;
/// The longest interval between checks for due candidates, or for sealed volumes when there were none.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The longest pause between two volumes, so that a node that restarts often still reaches all of them.
const PAUSE_MAX: Duration = Duration::from_hours(1);
/// Attempts to delete the candidates of a volume. After that they are dropped, and a later round finds them again.
const DELETE_ATTEMPTS: u32 = 5;
/// No page of a slot's list comes after this blob. Asking for that empty page shows whether the slot answers.
const LAST_BLOB: BlobId = BlobId { writer: WriterId(u64::MAX), counter: u64::MAX };

/// Audits each volume whose first responding slot is on this node.
#[derive(Clone)]
pub struct Auditor {
    /// The node that it runs on.
    pub node: NodeId,
    /// Reads volumes and permissions from the root group.
    pub control: control::Client,
    /// Lists slots, and deletes shards.
    pub storage: storage::Client,
    /// Asks partitions for references, and raises their floors.
    pub walks: Walks,
    /// The founding partitions of the cluster.
    pub partitions: Lineages,
    /// The interval between two passes through all volumes. A pass begins sooner after volumes were retired.
    pub round: Duration,
    /// The delay between finding an orphan blob and deleting it.
    pub after: Duration,
}

/// Blobs of a volume that were unreferenced when found, each with the size of its shards.
struct OrphanCandidates {
    /// When they were found, or when their deletion last failed. They are due [`Auditor::after`] later.
    since: Instant,
    attempts_left: u32,
    blobs: Vec<(BlobId, u64)>,
}

/// How a deletion reaches the slots of its volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum VolumeAccess {
    /// The volume must be sealed, and its slots are fenced once more.
    Fenced,
    /// The volume may be open. A fence would stop its writers, so its slots are only asked whether they answer.
    Unfenced,
}

impl Auditor {
    /// Audit until the task is dropped, and keep [`Losses::held_orphans`] current.
    pub fn run(self, losses: Arc<Losses>) -> Task<()> {
        spawn(async move {
            let job = self.control.job("audit-orphans");
            job.clone().keep(|| self.audit(&job, &losses)).await;
        })
    }

    /// Search this node's sealed volumes for candidates, round after round. Deletions happen in the pauses between the searches.
    async fn audit(&self, job: &Job, losses: &Losses) {
        let mut candidates = BTreeMap::new();
        let mut limit = BulkLimit::default();
        loop {
            let retirements = self.last_retirement().await;
            let listed = self.sealed_volumes().await;
            // Normally each volume's search reports to the job. Without a volume, the listing's outcome is all there is to report.
            if !listed.as_ref().is_ok_and(|volumes| !volumes.is_empty()) {
                job.note(listed.as_ref().map(drop));
            }
            let mut volumes = listed.unwrap_or_default();
            if volumes.is_empty() {
                self.wait_and_delete(self.round.min(POLL_INTERVAL_MAX), &mut candidates, &limit, losses).await;
                continue;
            }
            // A volume that is no longer listed counts toward the bulk limit for as long as its candidates may still be deleted.
            limit.0.retain(|id, _| candidates.contains_key(id) || volumes.binary_search(id).is_ok());
            // Start at random, or a node that restarts within each round would never reach the last volumes.
            let first = runtime::entropy::u64() % volumes.len() as u64;
            volumes.rotate_left(usize::try_from(first).expect("less than a length"));
            let until = now() + self.round;
            // Spread the searches over the round, as far as `PAUSE_MAX` allows.
            let pause = self.round / u32::try_from(volumes.len()).unwrap_or(u32::MAX);
            for id in volumes {
                self.wait_and_delete(pause.min(PAUSE_MAX), &mut candidates, &limit, losses).await;
                if losses.is_audit_blocked() {
                    // The bulk limit blocks deletion. Search anew: if the lost references are back, only a new tally shows it.
                    candidates.remove(&id);
                }
                let candidates_max = runtime::shrinkable("audit-candidates", CANDIDATES_MAX, 100);
                let room = candidates_max.saturating_sub(candidates.values().map(|found| found.blobs.len()).sum());
                // A volume with pending candidates is not searched again: that would restart their delay.
                if room == 0 || candidates.contains_key(&id) {
                    continue;
                }
                let mut tally = VolumeTally::default();
                let found = self.unreferenced(id, room, &mut tally).await.inspect(|_| _ = limit.0.insert(id, tally));
                job.note(found.as_ref().map(drop).map_err(|error| format!("volume {id}: {error}")));
                if let Some(blobs) = found.ok().filter(|blobs| !blobs.is_empty()) {
                    candidates.insert(id, OrphanCandidates { since: now(), attempts_left: DELETE_ATTEMPTS, blobs });
                }
            }
            // Wait out the round, unless more volumes are retired: an orphan keeps a retired volume from being removed.
            while now() < until && self.last_retirement().await <= retirements {
                self.wait_and_delete(until.saturating_duration_since(now()).min(PAUSE_MAX), &mut candidates, &limit, losses).await;
            }
        }
    }

    /// Rises when volumes are retired. `None` while none is known to be.
    async fn last_retirement(&self) -> Option<u64> {
        self.control.use_summary(now() + REPLY_TIMEOUT).await.ok().filter(|uses| uses.emptying > 0).map(|uses| uses.generation)
    }

    /// Sealed volumes that have a slot on this node, in order.
    async fn sealed_volumes(&self) -> Result<Vec<VolumeId>, String> {
        let own = self.control.volumes_at(|place| place.node == self.node, REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
        Ok(own.values().filter(|volume| volume.state == VolumeState::Sealed).map(|volume| volume.id).collect())
    }

    /// Wait for `time`, and meanwhile delete the candidates that become due.
    async fn wait_and_delete(
        &self,
        time: Duration,
        candidates: &mut BTreeMap<VolumeId, OrphanCandidates>,
        limit: &BulkLimit,
        losses: &Losses,
    ) {
        let until = now() + time;
        loop {
            // Very many orphans suggest lost metadata rather than failed uploads. Only then is the root group asked for an operator's
            // permission, and no answer counts as no permission.
            let mut excess = limit.exceeded(&CountedOrphans::default(), 0);
            if excess.is_some() {
                let counted = self.counted_orphans().await;
                excess = limit.exceeded(&counted, self.permitted_orphans().await.unwrap_or(0));
            }
            losses.hold_orphans(if let Some(Excess::Blobs(blobs)) = excess { blobs } else { 0 });
            losses.keep_orphan_bytes(if let Some(Excess::Bytes(bytes)) = excess { bytes } else { 0 });
            // Open volumes may hold the rest of a large loss. If the sealed ones were emptied first, that rest would pass the limit too.
            let may_delete = excess.is_none() && !losses.keeps_remains();
            let due: Vec<VolumeId> =
                candidates.iter().filter(|(_, found)| may_delete && since(found.since) >= self.after).map(|(id, _)| *id).collect();
            for id in due {
                let Some(OrphanCandidates { attempts_left, blobs, .. }) = candidates.remove(&id) else { continue };
                if let Err(error) = self.delete_shards(id, &blobs, VolumeAccess::Fenced).await {
                    tracing::debug!(volume = %id, error, "orphan blobs could not be deleted yet");
                    if attempts_left > 1 {
                        candidates.insert(id, OrphanCandidates { since: now(), attempts_left: attempts_left - 1, blobs });
                    }
                }
            }
            let left = until.saturating_duration_since(now());
            if left.is_zero() {
                return;
            }
            sleep(left.min(self.after / 2).clamp(Duration::from_millis(100), POLL_INTERVAL_MAX)).await;
        }
    }

    /// The cached row will do: the doubt that voids it also stops the deletion.
    pub(crate) async fn counted_orphans(&self) -> Arc<CountedOrphans> {
        self.control.directory(now() + REPLY_TIMEOUT).await.map(|directory| CountedOrphans::of(&directory)).unwrap_or_default()
    }

    /// How many orphans a confirmation has given up without naming them, as an earlier release did. 0 once that permission has expired.
    async fn permitted_orphans(&self) -> Result<u64, control::Error> {
        let confirmed = self.control.confirmed_recoveries(now() + REPLY_TIMEOUT).await?;
        // While the root group doubts the clocks, cluster time stands still and the permission would never expire, so it does not count.
        if confirmed.orphans > 0 && self.control.clock_status(now() + REPLY_TIMEOUT).await?.doubt.is_some() {
            return Ok(0);
        }
        let age = Duration::from_millis(self.control.cluster_time_ms(now() + REPLY_TIMEOUT).await?.saturating_sub(confirmed.at_ms));
        // The permission must last until each volume has had its turn, which may come late in the next round.
        Ok(if age <= 2 * (self.round + self.after) + POLL_INTERVAL_MAX { confirmed.orphans } else { 0 })
    }

    /// Up to `room` unreferenced blobs of a volume, with the size of their shards. Empty if another node audits the volume.
    async fn unreferenced(&self, id: VolumeId, room: usize, tally: &mut VolumeTally) -> Result<Vec<(BlobId, u64)>, String> {
        let volume = self.stable_volume(id).await?;
        let answers = self.fence(&volume).await;
        // Every node with a slot of this volume gets here. The first slot that responds elects one of them, without coordination. If two
        // nodes disagree and both audit, they only repeat work: floors and tombstones are idempotent.
        let first = answers.iter().zip(&volume.slots).find(|(answer, _)| answer.is_ok());
        if first.is_none_or(|(_, place)| place.node != self.node) {
            return Ok(Vec::new());
        }
        let mut sources = Sources::open(self.storage.clone(), &volume).await;
        let (listed, orphans) = self.unreferenced_among(&volume, &mut sources, room).await?;
        *tally = VolumeTally::of(listed, &orphans, &*self.counted_orphans().await);
        Ok(orphans.iter().take(room).map(|orphan| (orphan.blob, orphan.bytes)).collect())
    }

    /// The number of blobs that the `sources` of a volume list, and the unreferenced ones. It ends early once those fill `room`.
    pub(crate) async fn unreferenced_among(
        &self,
        volume: &Volume,
        sources: &mut Sources,
        room: usize,
    ) -> Result<(u64, Vec<FoundOrphan>), String> {
        let mut blobs = 0;
        let page_max = runtime::shrinkable("audit-page", QUERY_BLOBS_MAX, 16);
        let mut unreferenced = Vec::new();
        let mut not_at_home = BTreeMap::new();
        let mut is_last_page = false;
        while unreferenced.len() < room && !is_last_page {
            let begun = now();
            let mut listed = BTreeMap::new();
            while listed.len() < page_max
                && let Some(found) = sources.next().await
            {
                listed.insert(found.blob, (shard_bytes(volume, &found), found.holders[0].header.home));
            }
            is_last_page = listed.len() < page_max;
            blobs += listed.len() as u64;
            // A reference at home settles that a blob is no orphan. Its absence proves nothing, so the rest are put to all partitions.
            let homes = by_home(&self.walks, listed.iter().map(|(blob, (_, home))| (*blob, *home)), &self.partitions);
            for (owners, batch) in homes {
                let referenced = owners.references(&batch, REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
                referenced.iter().for_each(|blob| _ = listed.remove(blob));
            }
            not_at_home.append(&mut listed);
            // The last query is sent even if it is empty. A partition that is rolled back later can be detected only by comparing its
            // revision with that of an earlier answer.
            if not_at_home.len() >= page_max || (is_last_page && blobs > 0) {
                let referenced = self.referenced(not_at_home.keys().copied().collect()).await?;
                for (blob, (bytes, home)) in std::mem::take(&mut not_at_home).into_iter().filter(|(blob, _)| !referenced.contains(blob)) {
                    unreferenced.push(FoundOrphan { blob, bytes, home });
                }
            }
            sleep(since(begun) * PAUSE_FACTOR).await;
        }
        Ok((blobs, unreferenced))
    }

    /// Delete the candidates that are not referenced and never can be. The error says why that is uncertain or incomplete.
    pub(crate) async fn delete_shards(&self, id: VolumeId, candidates: &[(BlobId, u64)], access: VolumeAccess) -> Result<(), String> {
        let volume = self.volume_for(id, access).await?;
        if access == VolumeAccess::Unfenced {
            // Its caller tries again without end. A slot that stays silent must not cost new floors each time.
            self.probe(&volume).await.into_iter().collect::<Result<(), _>>().map_err(|error| error.to_string())?;
        }
        // If this node's list lacked a partition, all blobs referenced there would pass for orphans.
        check_founding(&self.control, &self.partitions, now() + REPLY_TIMEOUT).await?;
        // A floor would keep a recovered partition from taking back the copies that it has forgotten.
        check_trusted(&self.control, &self.partitions()).await?;
        // Compared again below: the floors and the answers must come from the same history of each group.
        let recoveries = self.partitions().recoveries();

        // Step 1: fence the writers. One floor at a writer's highest counter covers all its candidates. Every partition must take it, since
        // a blob's home is only a hint.
        let mut floors: BTreeMap<WriterId, u64> = BTreeMap::new();
        for (blob, _) in candidates {
            let floor = floors.entry(blob.writer).or_default();
            *floor = (*floor).max(blob.counter);
        }
        for (writer, up_to) in floors {
            let mut cover = self.partitions().cover_in_turn();
            while let Some(visit) = cover.next_visit().map_err(|error| error.to_string())? {
                visit.walks.raise_floor(visit.partition, writer, up_to, now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
            }
        }

        // Step 2: ask again, because a commit may have applied between the search and the floor. From here on an unreferenced blob stays
        // unreferenced.
        let mut orphans = candidates.to_vec();
        for batch in candidates.chunks(runtime::shrinkable("orphan-batch", QUERY_BLOBS_MAX, 2)) {
            let referenced = self.referenced(batch.iter().map(|(blob, _)| *blob).collect()).await?;
            orphans.retain(|(blob, _)| !referenced.contains(blob));
        }
        if self.partitions().recoveries() != recoveries {
            return Err("a group was recovered meanwhile, and may have lost the floors".to_owned());
        }
        if orphans.is_empty() {
            return Ok(());
        }

        // Step 3: delete, but begin only if all slots of the current layout respond. Otherwise the deletion would stay incomplete.
        let volume = self.volume_for(id, access).await?;
        let answers = if access == VolumeAccess::Fenced { self.fence(&volume).await } else { self.probe(&volume).await };
        if let Some(error) = answers.into_iter().find_map(Result::err) {
            return Err(error.to_string());
        }
        let trust = trust(&self.control, Purpose::Unreferenced, &self.partitions(), 0).await.map_err(|why| why.to_string())?;
        let (blobs, bytes): (Vec<BlobId>, Vec<u64>) = orphans.into_iter().unzip();
        tracing::info!(volume = %id, blobs = blobs.len(), bytes = bytes.iter().sum::<u64>(), "deleting orphan blobs");
        self.storage
            .patient()
            .delete_everywhere(trust.token(), &volume, &blobs, REPLY_TIMEOUT)
            .await
            .map_err(|(slot, error)| format!("slot {slot}: {error}"))?;
        runtime::probe!("repair: blobs that no record named were deleted");
        Ok(())
    }

    /// Which of these blobs some partition references. Fails if a partition does not answer, or may have lost references.
    pub(crate) async fn referenced(&self, batch: Vec<BlobId>) -> Result<BTreeSet<BlobId>, String> {
        let referenced = self.partitions().references(&batch, REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
        // This check comes second, because only the answers reveal that a group was recovered or rolled back.
        check_trusted(&self.control, &self.partitions()).await?;
        Ok(referenced)
    }

    pub(crate) fn partitions(&self) -> Partitions {
        Partitions::new(&self.walks, &self.partitions)
    }

    /// The volume's current layout. Fails unless the volume is sealed, and none of its slots is being rebuilt or moved.
    pub(crate) async fn stable_volume(&self, id: VolumeId) -> Result<Volume, String> {
        self.volume_for(id, VolumeAccess::Fenced).await
    }

    /// The volume's current layout. Fails if one of its slots is being rebuilt or moved, or if it is to be fenced and is not sealed.
    async fn volume_for(&self, id: VolumeId, access: VolumeAccess) -> Result<Volume, String> {
        let (volume, work) = self.control.volume_and_work(id, now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
        let is_stable = work.is_none() && (volume.state == VolumeState::Sealed || access == VolumeAccess::Unfenced);
        is_stable.then_some(volume).ok_or_else(|| "its layout changes, or it takes blobs again".to_owned())
    }

    /// Fence all slots once more: whether each of them answers, and is at the epoch of its volume.
    async fn fence(&self, volume: &Volume) -> Vec<Result<(), storage::Error>> {
        let fenced = volume.slots.iter().zip(0..).map(async |(place, slot)| {
            let at = SlotAddress { volume: volume.id, generation: volume.generation, slot: SlotIndex(slot) };
            self.storage.fence_page(*place, at, volume.epoch, Some(LAST_BLOB), now() + REPLY_TIMEOUT).await.map(|_| ())
        });
        join_all(fenced).await
    }

    /// Whether each slot answers. This changes nothing, so the volume may be open.
    pub(crate) async fn probe(&self, volume: &Volume) -> Vec<Result<(), storage::Error>> {
        let pages = join_all(slots(volume).map(|(at, place)| self.storage.ids(place, at, Some(LAST_BLOB), now() + REPLY_TIMEOUT))).await;
        pages.into_iter().map(|page| page.map(drop)).collect()
    }
}

/// The total size of a blob's listed shards.
fn shard_bytes(volume: &Volume, found: &ListedBlob) -> u64 {
    let blob = found.holders.first().map_or(0, |holder| u64::from(holder.header.blob_bytes));
    blob * found.holders.len() as u64 / volume.scheme.data() as u64
}
