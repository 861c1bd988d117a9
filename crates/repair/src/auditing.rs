//! Audits sealed volumes and reclaims orphan blobs. Dead gateways and commits of unknown outcome leave them behind.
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
//! The search asks a blob's home first, which spares the other partitions all referenced blobs. Nothing is deleted on that answer.
//!
//! Each round asks about every blob anew. A split relies on that: it drops garbage without a key from the queues, and deletes no blob.
//!
//! The delay `after` protects slow writers; safety does not depend on it. Candidates are kept only in memory.

use crate::bulk_limit::{BulkLimit, VolumeTally};
use crate::losses::Losses;
use crate::references::{by_home, check_founding, check_trusted};
use crate::sources::{ListedBlob, Sources};
use futures::future::join_all;
use metadata::{Partitions, Walks};
use placement::feature;
use protocol::layout::SlotAddress;
use protocol::{BlobId, GroupId, NodeId, SlotIndex, Volume, VolumeId, VolumeState, WriterId};
use runtime::jobs::Job;
use runtime::task::{Task, spawn};
use runtime::time::{Instant, now, since, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long one request to a metadata group or a slot may wait for its reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// Blobs per query for references.
const ASKED_AT_ONCE: usize = 1000;
/// After each query the audit rests for this multiple of its duration.
const REST: u32 = 4;
/// Most candidates over all volumes, a few MiB. The rest are found in a later round.
const NOTED_MAX: usize = 250_000;
/// The longest interval between checks for due candidates, or for sealed volumes when there were none.
const LOOK_MAX: Duration = Duration::from_secs(60);
/// The longest pause between two volumes, so that a node that restarts often still reaches all of them.
const PAUSE_MAX: Duration = Duration::from_secs(3600);
/// Attempts to delete the candidates of a volume.
const TRIES: u32 = 5;

/// Audits each volume whose first responding slot is on this node.
pub struct Auditor {
    pub node: NodeId,
    pub placement: placement::Client,
    pub storage: storage::Client,
    pub walks: Walks,
    /// The founding partitions of the cluster.
    pub partitions: Vec<GroupId>,
    /// Each volume is looked at once in this time.
    pub round: Duration,
    /// The delay between finding an orphan blob and deleting it.
    pub after: Duration,
}

/// Blobs of a volume that were unreferenced when found, each with the size of its shards.
struct OrphanCandidates {
    since: Instant,
    tries: u32,
    blobs: Vec<(BlobId, u64)>,
}

impl Auditor {
    /// Audit until the task is dropped, and keep [`Losses::held_orphans`] current.
    pub fn run_and_report(self, losses: Arc<Losses>) -> Task<()> {
        spawn(async move {
            let job = self.placement.job("audit-orphans");
            job.clone().keep(|| self.audit(&job, &losses)).await;
        })
    }

    async fn audit(&self, job: &Job, losses: &Losses) {
        let (mut noted, mut limit) = (BTreeMap::new(), BulkLimit::default());
        loop {
            let retirements = self.last_retirement().await;
            let listed = self.sealed_volumes().await;
            if !listed.as_ref().is_ok_and(|volumes| !volumes.is_empty()) {
                job.note(listed.as_ref().map(drop));
            }
            let mut volumes = listed.unwrap_or_default();
            if volumes.is_empty() {
                self.rest(self.round.min(LOOK_MAX), &mut noted, &limit, losses).await;
                continue;
            }
            limit.0.retain(|id, _| noted.contains_key(id) || volumes.binary_search(id).is_ok());
            // Start at random, or a node that restarts within each round would never reach the last volumes.
            let first = runtime::entropy::u64() % volumes.len() as u64;
            volumes.rotate_left(usize::try_from(first).expect("less than a length"));
            let (until, pause) = (now() + self.round, self.round / u32::try_from(volumes.len()).unwrap_or(u32::MAX));
            for id in volumes {
                self.rest(pause.min(PAUSE_MAX), &mut noted, &limit, losses).await;
                if losses.held_orphans() > 0 {
                    // Look again: the references may be back.
                    noted.remove(&id);
                }
                let noted_max = runtime::shrinkable("audit-candidates", NOTED_MAX, 100);
                let room = noted_max.saturating_sub(noted.values().map(|noted| noted.blobs.len()).sum());
                if room == 0 || noted.contains_key(&id) {
                    continue;
                }
                let mut tally = VolumeTally::default();
                let found = self.unreferenced(id, room, &mut tally).await.inspect(|_| _ = limit.0.insert(id, tally));
                job.note(found.as_ref().map(drop).map_err(|error| format!("volume {id}: {error}")));
                if let Some(blobs) = found.ok().filter(|blobs| !blobs.is_empty()) {
                    noted.insert(id, OrphanCandidates { since: now(), tries: TRIES, blobs });
                }
            }
            // An orphan keeps a retired volume from being removed, so the next round need not wait.
            while now() < until && self.last_retirement().await <= retirements {
                self.rest(until.saturating_duration_since(now()).min(PAUSE_MAX), &mut noted, &limit, losses).await;
            }
        }
    }

    /// Rises when volumes are retired. `None` while none is known to be.
    async fn last_retirement(&self) -> Option<u64> {
        if self.placement.level() < feature::REENCODING {
            return None;
        }
        self.placement.use_summary(now() + REPLY_TIMEOUT).await.ok().filter(|uses| uses.emptying > 0).map(|uses| uses.generation)
    }

    /// Sealed volumes that have a slot on this node, in order.
    async fn sealed_volumes(&self) -> Result<Vec<VolumeId>, String> {
        let own = self.placement.volumes_at(|place| place.node == self.node, REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
        Ok(own.values().filter(|volume| volume.state == VolumeState::Sealed).map(|volume| volume.id).collect())
    }

    /// Wait for `time`, and meanwhile delete the candidates that become due.
    async fn rest(&self, time: Duration, noted: &mut BTreeMap<VolumeId, OrphanCandidates>, limit: &BulkLimit, losses: &Losses) {
        let until = now() + time;
        loop {
            let is_bulk = limit.exceeded(0).is_some();
            let held = if is_bulk { limit.exceeded(self.permitted().await.unwrap_or(0)) } else { None };
            losses.hold_orphans(held.unwrap_or(0));
            let due: Vec<VolumeId> =
                noted.iter().filter(|(_, noted)| held.is_none() && since(noted.since) >= self.after).map(|(id, _)| *id).collect();
            for id in due {
                let Some(OrphanCandidates { tries, blobs, .. }) = noted.remove(&id) else { continue };
                if let Err(error) = self.delete_shards(id, &blobs).await {
                    tracing::debug!(volume = %id, error, "orphan blobs could not be deleted yet");
                    if tries > 1 {
                        noted.insert(id, OrphanCandidates { since: now(), tries: tries - 1, blobs });
                    }
                }
            }
            let left = until.saturating_duration_since(now());
            if left.is_zero() {
                return;
            }
            sleep(left.min(self.after / 2).clamp(Duration::from_millis(100), LOOK_MAX)).await;
        }
    }

    /// How many orphans an operator has given up. That lasts until each volume has had its turn, which may come late in the next round.
    async fn permitted(&self) -> Result<u64, placement::Error> {
        let confirmed = self.placement.confirmed_recoveries(now() + REPLY_TIMEOUT).await?;
        // In doubt cluster time stands still, and the permission would never lapse. An older release has no doubts.
        if confirmed.orphans > 0 {
            match self.placement.clock_status(now() + REPLY_TIMEOUT).await.map(|status| status.doubt) {
                Ok(None) | Err(placement::Error::Malformed(_)) => {}
                doubt => return doubt.map(|_| 0),
            }
        }
        let age = Duration::from_millis(self.placement.cluster_time_ms(now() + REPLY_TIMEOUT).await?.saturating_sub(confirmed.at_ms));
        Ok(if age <= 2 * (self.round + self.after) + LOOK_MAX { confirmed.orphans } else { 0 })
    }

    /// Up to `room` unreferenced blobs of a volume, with the size of their shards. Empty if another node audits the volume.
    async fn unreferenced(&self, id: VolumeId, room: usize, tally: &mut VolumeTally) -> Result<Vec<(BlobId, u64)>, String> {
        let volume = self.at_rest(id).await?;
        let answers = self.fence(&volume).await;
        let first = answers.iter().zip(&volume.slots).find(|(answer, _)| answer.is_ok());
        if first.is_none_or(|(_, place)| place.node != self.node) {
            return Ok(Vec::new());
        }
        let mut sources = Sources::open(self.storage.clone(), &volume, Vec::new()).await;
        let page_max = runtime::shrinkable("audit-page", ASKED_AT_ONCE, 16);
        let (mut unreferenced, mut not_at_home, mut is_last) = (Vec::new(), BTreeMap::new(), false);
        while unreferenced.len() < room && !is_last {
            let begun = now();
            let mut listed = BTreeMap::new();
            while listed.len() < page_max
                && let Some(found) = sources.next().await
            {
                listed.insert(found.blob, (bytes(&volume, &found), found.holders[0].header.home));
            }
            is_last = listed.len() < page_max;
            tally.blobs += listed.len() as u64;
            let homes = by_home(&self.walks, listed.iter().map(|(blob, (_, home))| (*blob, *home)), &self.partitions);
            for (owners, asked) in homes {
                let referenced = owners.references(&asked, REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
                referenced.iter().for_each(|blob| _ = listed.remove(blob));
            }
            not_at_home.append(&mut listed);
            // Even about no blob: only an earlier answer of a partition can show later that it has gone back.
            if not_at_home.len() >= page_max || (is_last && tally.blobs > 0) {
                let referenced = self.referenced(not_at_home.keys().copied().collect()).await?;
                for (blob, (bytes, home)) in std::mem::take(&mut not_at_home).into_iter().filter(|(blob, _)| !referenced.contains(blob)) {
                    tally.add_orphan(home);
                    unreferenced.push((blob, bytes));
                }
            }
            sleep(since(begun) * REST).await;
        }
        unreferenced.truncate(room);
        Ok(unreferenced)
    }

    /// Delete the candidates that are not referenced and never can be. The error says why that is uncertain or incomplete.
    async fn delete_shards(&self, id: VolumeId, noted: &[(BlobId, u64)]) -> Result<(), String> {
        self.at_rest(id).await?;
        check_founding(&self.placement, &self.partitions, now() + REPLY_TIMEOUT).await?;
        // A floor would keep a recovered partition from taking back the copies that it has forgotten.
        check_trusted(&self.placement, &self.partitions()).await?;
        let recoveries = self.partitions().recoveries();
        let mut floors: BTreeMap<WriterId, u64> = BTreeMap::new();
        for (blob, _) in noted {
            let floor = floors.entry(blob.writer).or_default();
            *floor = (*floor).max(blob.counter);
        }
        for (writer, up_to) in floors {
            let mut cover = self.partitions().cover_in_turn();
            while let Some(visit) = cover.next_visit().map_err(|error| error.to_string())? {
                visit.walks.raise_floor(visit.partition, writer, up_to, now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
            }
        }
        // From here on an unreferenced blob stays unreferenced.
        let mut left = noted.to_vec();
        for asked in noted.chunks(runtime::shrinkable("orphan-batch", ASKED_AT_ONCE, 2)) {
            let referenced = self.referenced(asked.iter().map(|(blob, _)| *blob).collect()).await?;
            left.retain(|(blob, _)| !referenced.contains(blob));
        }
        if self.partitions().recoveries() != recoveries {
            return Err("a group was recovered meanwhile, and may have lost the floors".to_owned());
        }
        if left.is_empty() {
            return Ok(());
        }
        let volume = self.at_rest(id).await?;
        if let Some(error) = self.fence(&volume).await.into_iter().find_map(Result::err) {
            return Err(error.to_string());
        }
        let (blobs, bytes): (Vec<BlobId>, Vec<u64>) = left.into_iter().unzip();
        tracing::info!(volume = %id, blobs = blobs.len(), bytes = bytes.iter().sum::<u64>(), "deleting orphan blobs");
        self.storage
            .patient()
            .delete_everywhere(&volume, &blobs, REPLY_TIMEOUT)
            .await
            .map_err(|(slot, error)| format!("slot {slot}: {error}"))?;
        runtime::probe!("repair: blobs that no record named were deleted");
        Ok(())
    }

    /// Which of these blobs some partition references.
    async fn referenced(&self, asked: Vec<BlobId>) -> Result<BTreeSet<BlobId>, String> {
        let referenced = self.partitions().references(&asked, REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
        check_trusted(&self.placement, &self.partitions()).await?;
        Ok(referenced)
    }

    fn partitions(&self) -> Partitions {
        Partitions::new(&self.walks, &self.partitions)
    }

    /// The volume, if it is sealed and there is no work on it.
    async fn at_rest(&self, id: VolumeId) -> Result<Volume, String> {
        let (volume, work) = self.placement.volume_and_work(id, now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
        let is_at_rest = volume.state == VolumeState::Sealed && work.is_none();
        is_at_rest.then_some(volume).ok_or_else(|| "its layout changes, or it takes blobs again".to_owned())
    }

    /// Fence all slots once more: whether each of them answers, and is at the epoch of its volume.
    async fn fence(&self, volume: &Volume) -> Vec<Result<(), storage::Error>> {
        // No page comes after the last blob that there can be.
        let last = BlobId { writer: WriterId(u64::MAX), counter: u64::MAX };
        let fenced = volume.slots.iter().zip(0..).map(async |(place, slot)| {
            let at = SlotAddress { volume: volume.id, generation: volume.generation, slot: SlotIndex(slot) };
            self.storage.fence_page(*place, at, volume.epoch, Some(last), now() + REPLY_TIMEOUT).await.map(|_| ())
        });
        join_all(fenced).await
    }
}

/// The total size of a blob's listed shards.
fn bytes(volume: &Volume, found: &ListedBlob) -> u64 {
    let blob = found.holders.first().map_or(0, |holder| u64::from(holder.header.blob_bytes));
    blob * found.holders.len() as u64 / volume.scheme.data() as u64
}
