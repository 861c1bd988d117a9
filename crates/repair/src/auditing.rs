//! The audit of sealed volumes: gives back the space of blobs that no record names. Gateways that died leave such behind, and commits whose outcome nobody learned.
//!
//! Always holds: a blob is deleted only after every partition refuses for good whatever would name it, as the floor of its writer was raised there, and after every
//! partition then said that it does not name it. Whatever is late does not matter:
//! - A commit that was sent long ago, and arrives now, is in its partition's log before the floor, and the answer tells of it; or behind it, and is refused.
//! - Parts of an upload under way are named however long it takes, and so is what waits in a queue to be given back. A copy has blobs of its own.
//! - A gateway that lives on is refused nothing but what it wrote before a blob that was found `after` ago: its counter only rises. So a floor costs a body that takes
//!   longer than that to arrive, and its client is told to try again.
//! - A partition that is away, or is being restored, does not answer. One that was founded anew, or put back from a backup, may have lost the commands that named
//!   blobs, and floors: from then on nothing is deleted from here.
//! - A shard that arrives after the deletion is refused by its slot. One that comes to a slot with work on the volume, which began meanwhile, is found in the next round.
//!
//! That blobs are noted first, and only deleted when they are still not named `after` later, is for the writers' sake. What is noted is forgotten with the process.

use crate::sources::{ListedBlob, Sources};
use futures::future::join_all;
use metadata::Walks;
use protocol::layout::SlotAddress;
use protocol::{BlobId, GroupId, NodeId, SlotIndex, Volume, VolumeId, VolumeState, WriterId};
use runtime::task::{Task, spawn};
use runtime::time::{Instant, now, since, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The longest wait for one answer.
const WAIT: Duration = Duration::from_secs(10);
/// Blobs that are asked after in one question.
const ASKED_AT_ONCE: usize = 1000;
/// After each such question the walk rests so many times as long as it took.
const REST: u32 = 4;
/// Blobs that are noted at a time, for all volumes: some MiB. What finds no room is found in a later round.
const NOTED_MAX: usize = 250_000;
/// The longest time between two looks at what was noted, or for sealed volumes where there were none.
const LOOK_MAX: Duration = Duration::from_secs(60);
/// The longest pause between two volumes: where there are few of them, a node that starts often still comes to all.
const PAUSE_MAX: Duration = Duration::from_secs(3600);
/// How often it is tried to delete what was noted in a volume.
const TRIES: u32 = 5;

/// Audits the volumes of which this node has the first slot that answers.
pub struct Auditor {
    pub node: NodeId,
    pub placement: placement::Client,
    pub storage: storage::Client,
    pub walks: Walks,
    /// All of the cluster.
    pub partitions: Vec<GroupId>,
    /// Each volume is looked at once in this time.
    pub round: Duration,
    /// What is not named must still not be so long after it was found.
    pub after: Duration,
}

/// Blobs of a volume that nobody named when they were found, each with the bytes of its shards.
struct OrphanCandidates {
    since: Instant,
    tries: u32,
    blobs: Vec<(BlobId, u64)>,
}

impl Auditor {
    /// Audit until the task is dropped.
    pub fn run(self) -> Task<()> {
        spawn(async move {
            let mut noted = BTreeMap::new();
            loop {
                let mut volumes = self.sealed_volumes().await.unwrap_or_else(|error| {
                    tracing::debug!(error, "volumes are audited another time");
                    Vec::new()
                });
                if volumes.is_empty() {
                    self.rest(self.round.min(LOOK_MAX), &mut noted).await;
                    continue;
                }
                // A node that starts more often than once in a round would never come to the last ones.
                let first = runtime::entropy::u64() % volumes.len() as u64;
                volumes.rotate_left(usize::try_from(first).expect("less than a length"));
                let (until, pause) = (now() + self.round, self.round / u32::try_from(volumes.len()).unwrap_or(u32::MAX));
                for id in volumes {
                    self.rest(pause.min(PAUSE_MAX), &mut noted).await;
                    let room = NOTED_MAX.saturating_sub(noted.values().map(|noted| noted.blobs.len()).sum());
                    if room == 0 || noted.contains_key(&id) {
                        continue;
                    }
                    match self.unnamed(id, room).await {
                        Ok(blobs) if blobs.is_empty() => {}
                        Ok(blobs) => _ = noted.insert(id, OrphanCandidates { since: now(), tries: TRIES, blobs }),
                        Err(error) => tracing::debug!(volume = %id, error, "a volume is audited another time"),
                    }
                }
                self.rest(until.saturating_duration_since(now()), &mut noted).await;
            }
        })
    }

    /// Sealed volumes that have a slot on this node.
    async fn sealed_volumes(&self) -> Result<Vec<VolumeId>, String> {
        let (mut own, mut after) = (Vec::new(), VolumeId(0));
        loop {
            let page = self.placement.volumes(after, soon()).await.map_err(|error| error.to_string())?;
            let Some(last) = page.last() else { return Ok(own) };
            after = last.id;
            let is_own = |volume: &&Volume| volume.slots.iter().any(|place| place.node == self.node);
            own.extend(page.iter().filter(|volume| volume.state == VolumeState::Sealed).filter(is_own).map(|volume| volume.id));
        }
    }

    /// Let this time pass, and delete meanwhile what was noted long enough ago.
    async fn rest(&self, time: Duration, noted: &mut BTreeMap<VolumeId, OrphanCandidates>) {
        let until = now() + time;
        loop {
            let due: Vec<VolumeId> = noted.iter().filter(|(_, noted)| since(noted.since) >= self.after).map(|(id, _)| *id).collect();
            for id in due {
                let Some(OrphanCandidates { tries, blobs, .. }) = noted.remove(&id) else { continue };
                if let Err(error) = self.bury(id, &blobs).await {
                    tracing::debug!(volume = %id, error, "blobs that no record names stay for now");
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

    /// Blobs in the slots of a volume that no partition names now, `room` at most, with the bytes of their shards. None of one that another node looks at.
    async fn unnamed(&self, id: VolumeId, room: usize) -> Result<Vec<(BlobId, u64)>, String> {
        let volume = self.at_rest(id).await?;
        let answers = self.fence(&volume).await;
        let first = answers.iter().zip(&volume.slots).find(|(answer, _)| answer.is_ok());
        if first.is_none_or(|(_, place)| place.node != self.node) {
            return Ok(Vec::new());
        }
        let mut sources = Sources::open(self.storage.clone(), &volume, Vec::new()).await;
        let mut unnamed = Vec::new();
        while unnamed.len() < room {
            let begun = now();
            let mut listed = BTreeMap::new();
            while listed.len() < ASKED_AT_ONCE
                && let Some(found) = sources.next().await
            {
                listed.insert(found.blob, bytes(&volume, &found));
            }
            if listed.is_empty() {
                break;
            }
            let named = self.named(listed.keys().copied().collect()).await?;
            unnamed.extend(listed.into_iter().filter(|(blob, _)| !named.contains(blob)));
            sleep(since(begun) * REST).await;
        }
        unnamed.truncate(room);
        Ok(unnamed)
    }

    /// Delete those of these blobs that no record names, and none ever will. The error says why that is not certain, or not done everywhere.
    async fn bury(&self, id: VolumeId, noted: &[(BlobId, u64)]) -> Result<(), String> {
        self.at_rest(id).await?;
        let founding = self.placement.founding(soon()).await.map_err(|error| error.to_string())?;
        if founding.partitions != self.partitions {
            return Err("this node knows other partitions than the cluster has: start it again".to_owned());
        }
        let mut floors: BTreeMap<WriterId, u64> = BTreeMap::new();
        for (blob, _) in noted {
            let floor = floors.entry(blob.writer).or_default();
            *floor = (*floor).max(blob.counter);
        }
        if runtime::planted("orphans-deleted-above-the-floor") {
            floors.clear();
        }
        for (writer, up_to) in floors {
            for partition in &self.partitions {
                self.walks.raise_floor(*partition, writer, up_to, soon()).await.map_err(|error| error.to_string())?;
            }
        }
        // From here on a blob that is not named never will be.
        let mut left = noted.to_vec();
        for asked in noted.chunks(ASKED_AT_ONCE) {
            let named = self.named(asked.iter().map(|(blob, _)| *blob).collect()).await?;
            left.retain(|(blob, _)| !named.contains(blob));
        }
        if left.is_empty() {
            return Ok(());
        }
        let volume = self.at_rest(id).await?;
        if let Some(error) = self.fence(&volume).await.into_iter().find_map(Result::err) {
            return Err(error.to_string());
        }
        let (blobs, bytes): (Vec<BlobId>, Vec<u64>) = left.into_iter().unzip();
        tracing::info!(volume = %id, blobs = blobs.len(), bytes = bytes.iter().sum::<u64>(), "blobs that no record names are deleted");
        self.storage.bury_everywhere(&volume, &blobs, WAIT).await.map_err(|(slot, error)| format!("slot {slot}: {error}"))?;
        runtime::probe!("repair: blobs that no record named were deleted");
        Ok(())
    }

    /// Which of these blobs some partition names.
    async fn named(&self, asked: Vec<BlobId>) -> Result<BTreeSet<BlobId>, String> {
        let mut named = BTreeSet::new();
        for partition in &self.partitions {
            if !named.is_empty() && runtime::planted("audit-stops-at-the-first-partition-that-names-some") {
                break;
            }
            named.extend(self.walks.named(*partition, asked.clone(), soon()).await.map_err(|error| error.to_string())?);
            if !self.walks.is_as_founded(*partition) {
                return Err(format!("partition {partition} was founded anew, and may have forgotten what it named"));
            }
        }
        Ok(named)
    }

    /// The volume, if it is sealed and there is no work on it.
    async fn at_rest(&self, id: VolumeId) -> Result<Volume, String> {
        let (volume, work) = self.placement.volume_and_work(id, soon()).await.map_err(|error| error.to_string())?;
        let is_at_rest = volume.state == VolumeState::Sealed && work.is_none();
        is_at_rest.then_some(volume).ok_or_else(|| "its layout changes, or it takes blobs again".to_owned())
    }

    /// Fence all slots once more: whether each of them answers, and is at the epoch of its volume.
    async fn fence(&self, volume: &Volume) -> Vec<Result<(), storage::Error>> {
        // No page comes after the last blob that there can be.
        let last = BlobId { writer: WriterId(u64::MAX), counter: u64::MAX };
        let fenced = volume.slots.iter().zip(0..).map(async |(place, slot)| {
            let at = SlotAddress { volume: volume.id, generation: volume.generation, slot: SlotIndex(slot) };
            self.storage.fence_page(*place, at, volume.epoch, Some(last), soon()).await.map(|_| ())
        });
        join_all(fenced).await
    }
}

/// What the shards take that were found of a blob.
fn bytes(volume: &Volume, found: &ListedBlob) -> u64 {
    let blob = found.holders.first().map_or(0, |holder| u64::from(holder.header.blob_bytes));
    blob * found.holders.len() as u64 / volume.scheme.data() as u64
}

fn soon() -> Instant {
    now() + WAIT
}
