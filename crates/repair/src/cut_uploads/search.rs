//! Finds the orphan blobs of writers that have ended, in the volumes that this node audits.
//!
//! An open volume is listed without a fence, so its writers go on. Most of its unreferenced blobs belong to running uploads. A writer
//! counts as *ended* only if no node names it after the listing. A program can also run a gateway outside any node, so the search then
//! watches its open volumes for a minute, and spares a writer that adds a blob there. That cannot see every such gateway. If a writer is
//! wrongly taken for ended, a floor may refuse its commit, and its client repeats the upload.
//!
//! Always holds: [`Remains`] come only from a pass in which every slot of every volume has answered.

use super::NodeAccess;
use super::remains::{Remains, VolumeFindings};
use crate::auditing::{Auditor, CANDIDATES_MAX, PAUSE_FACTOR, QUERY_BLOBS_MAX};
use crate::bulk_limit::FoundOrphan;
use crate::inventory::{REPLY_TIMEOUT, slots};
use crate::losses::Losses;
use crate::references::trust;
use crate::sources::Sources;
use control::trust::Purpose;
use futures::future::join_all;
use protocol::layout::{ShardAddress, SlotAddress};
use protocol::{BlobId, BucketId, Home, SlotPlace, Volume, VolumeState, WriterId};
use runtime::time::{Instant, now, since, sleep, sleep_until};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use storage::Error::{Corrupt, NotFound};

/// How long a writer that no node names must add no blob.
const QUIET_TIME: Duration = Duration::from_secs(60);
/// A node with so few volumes searches all of them after a start. A cut upload may lie in sealed ones only.
const FEW_VOLUMES: usize = 64;

/// What a search covers at least. One that finds remains in an open volume always goes on to all volumes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Scope {
    OpenVolumes,
    /// The open volumes, or all if they are few.
    AfterStart,
    AllVolumes,
}

/// Why a search has no result.
pub(super) enum Obstacle {
    /// The metadata cannot be trusted, as for some seconds after each start. Nothing was listed.
    Distrust(String),
    /// A node or drive is away. Nothing could be deleted then.
    Outage(String),
    Failed(String),
}

/// A slot that has answered.
type Holder = (SlotAddress, SlotPlace);

/// The unreferenced blobs of a volume that was listed without a fence.
struct UnfencedListing {
    volume: Volume,
    holders: Vec<Holder>,
    ended_at: Instant,
    blobs: u64,
    /// Each with the slots that list it.
    unreferenced: BTreeMap<BlobId, Vec<Holder>>,
    /// The highest counter of each writer, among all its blobs.
    newest: BTreeMap<WriterId, u64>,
}

/// Searches the volumes of `scope`. `None` if it has searched only open volumes, and they have no remains. `known_ended` are writers that
/// an earlier search has found to have ended.
pub(super) async fn find_remains(
    auditor: &Auditor,
    node: &NodeAccess,
    losses: &Losses,
    scope: Scope,
    known_ended: &BTreeSet<WriterId>,
) -> Result<Option<Remains>, Obstacle> {
    let trusted = trust(&auditor.control, Purpose::Unreferenced, &auditor.partitions(), losses.held_orphans()).await;
    trusted.map_err(|why| Obstacle::Distrust(why.to_string()))?;
    let own = auditor.control.volumes_at(|place| place.node == auditor.node, REPLY_TIMEOUT).await.map_err(failed)?;
    let wants_all = scope == Scope::AllVolumes || (scope == Scope::AfterStart && own.len() <= FEW_VOLUMES);
    // A volume that is being built may be one that reopens, with all its blobs.
    let (sealed, unsealed): (Vec<Volume>, Vec<Volume>) = own.into_values().partition(|volume| volume.state == VolumeState::Sealed);

    let mut pass = Pass { auditor, node, room: CANDIDATES_MAX, unfenced: Vec::new(), fenced: Vec::new() };
    for volume in unsealed {
        pass.search_volume(volume).await?;
    }
    if !wants_all && pass.fetch_unnamed_writers().await?.is_empty() {
        return Ok(None);
    }
    for volume in sealed {
        pass.search_volume(volume).await?;
    }
    let mut ended = pass.fetch_unnamed_writers().await?;
    for writer in pass.fetch_active_writers(&ended.difference(known_ended).copied().collect()).await? {
        ended.remove(&writer);
    }
    pass.finish(&ended).await.map(Some)
}

/// What a search has listed so far.
struct Pass<'a> {
    auditor: &'a Auditor,
    node: &'a NodeAccess,
    /// How many more unreferenced blobs it can hold.
    room: usize,
    unfenced: Vec<UnfencedListing>,
    fenced: Vec<VolumeFindings>,
}

impl Pass<'_> {
    /// Lists the volume, unless another node audits it.
    async fn search_volume(&mut self, volume: Volume) -> Result<(), Obstacle> {
        let id = volume.id;
        let mut holders = Vec::new();
        for (holder, answer) in slots(&volume).zip(self.auditor.probe(&volume).await) {
            match answer {
                Ok(()) => holders.push(holder),
                // It has no list to give, and the other slots have its blobs too.
                Err(NotFound | Corrupt { .. }) => {}
                Err(error) => return Err(Obstacle::Outage(format!("volume {id}: {error}"))),
            }
        }
        // As in the audit, the first slot that responds elects the node.
        if holders.first().is_none_or(|(_, place)| place.node != self.auditor.node) {
            return Ok(());
        }
        self.list_volume(volume, holders).await.map_err(|error| failed(format!("volume {id}: {error}")))
    }

    async fn list_volume(&mut self, volume: Volume, holders: Vec<Holder>) -> Result<(), String> {
        // A fence gives the blobs' homes, which spares most partitions the question. Only a sealed volume without work can be fenced.
        if volume.state == VolumeState::Sealed
            && let Ok(volume) = self.auditor.stable_volume(volume.id).await
        {
            let mut sources = Sources::open(self.auditor.storage.clone(), &volume).await;
            let (blobs, orphans) = self.auditor.unreferenced_among(&volume, &mut sources, self.room).await?;
            self.take_room(orphans.len())?;
            if !sources.silent_drives().is_empty() {
                return Err(sources.failures());
            }
            self.fenced.push(VolumeFindings { volume, blobs, orphans });
        } else {
            let listing = self.list_unfenced(volume, holders).await?;
            self.unfenced.push(listing);
        }
        Ok(())
    }

    async fn list_unfenced(&mut self, volume: Volume, holders: Vec<Holder>) -> Result<UnfencedListing, String> {
        let mut listing =
            UnfencedListing { volume, holders, ended_at: now(), blobs: 0, unreferenced: BTreeMap::new(), newest: BTreeMap::new() };
        let mut after = None;
        loop {
            let begun = now();
            let pages = self.fetch_pages(&listing.holders, after).await?;
            // Up to the end of the shortest page, all lists are complete.
            after = pages.iter().filter_map(|page| page.last().copied()).min();
            if after.is_none() {
                return Ok(UnfencedListing { ended_at: now(), ..listing });
            }
            let mut listed: BTreeMap<BlobId, Vec<Holder>> = BTreeMap::new();
            for (holder, page) in listing.holders.iter().zip(pages) {
                page.into_iter().filter(|blob| Some(*blob) <= after).for_each(|blob| listed.entry(blob).or_default().push(*holder));
            }
            let blobs: Vec<BlobId> = listed.keys().copied().collect();
            listing.blobs += blobs.len() as u64;
            // Ids rise, so the last one of a writer stays.
            listing.newest.extend(blobs.iter().map(|blob| (blob.writer, blob.counter)));
            for batch in blobs.chunks(QUERY_BLOBS_MAX) {
                self.auditor.referenced(batch.to_vec()).await?.iter().for_each(|blob| _ = listed.remove(blob));
            }
            self.take_room(listed.len())?;
            listing.unreferenced.append(&mut listed);
            sleep(since(begun) * PAUSE_FACTOR).await;
        }
    }

    /// The page of ids behind `after`, of each of these slots.
    async fn fetch_pages(&self, holders: &[Holder], after: Option<BlobId>) -> Result<Vec<Vec<BlobId>>, String> {
        let pages = join_all(holders.iter().map(|(at, place)| self.auditor.storage.ids(*place, *at, after, now() + REPLY_TIMEOUT))).await;
        pages.into_iter().collect::<Result<_, _>>().map_err(|error| error.to_string())
    }

    fn take_room(&mut self, blobs: usize) -> Result<(), String> {
        // A list that fills the room may have been cut off.
        self.room = self.room.saturating_sub(blobs);
        if self.room == 0 {
            return Err(format!("over {CANDIDATES_MAX} blobs are unreferenced: run `keepstone metadata-group confirm`"));
        }
        Ok(())
    }

    /// The writers of the unreferenced blobs that no node names. It asks the nodes only if there are such blobs.
    async fn fetch_unnamed_writers(&self) -> Result<BTreeSet<WriterId>, Obstacle> {
        let fenced = self.fenced.iter().flat_map(|findings| &findings.orphans).map(|orphan| orphan.blob.writer);
        let unfenced = self.unfenced.iter().flat_map(|listing| listing.unreferenced.keys()).map(|blob| blob.writer);
        let writers: BTreeSet<WriterId> = fenced.chain(unfenced).collect();
        if writers.is_empty() {
            return Ok(writers);
        }
        let roll = (self.node.call_roll)().await.map_err(Obstacle::Outage)?;
        Ok(&writers - &roll.writers)
    }

    /// Those of `writers` that add a blob to one of the listed open volumes within [`QUIET_TIME`] of its listing.
    async fn fetch_active_writers(&self, writers: &BTreeSet<WriterId>) -> Result<BTreeSet<WriterId>, Obstacle> {
        let mut active = BTreeSet::new();
        for listing in &self.unfenced {
            for &writer in writers {
                sleep_until(listing.ended_at + QUIET_TIME.min(self.auditor.after)).await;
                let newest = BlobId { writer, counter: listing.newest.get(&writer).copied().unwrap_or(0) };
                let pages = self.fetch_pages(&listing.holders, Some(newest)).await.map_err(Obstacle::Failed)?;
                if pages.iter().filter_map(|page| page.first()).any(|next| next.writer == writer) {
                    active.insert(writer);
                }
            }
        }
        Ok(active)
    }

    /// Keeps the blobs of the `ended` writers. Those of the others may belong to running uploads, however large.
    async fn finish(mut self, ended: &BTreeSet<WriterId>) -> Result<Remains, Obstacle> {
        let mut found = std::mem::take(&mut self.fenced);
        found.iter_mut().for_each(|findings| findings.orphans.retain(|orphan| ended.contains(&orphan.blob.writer)));
        for UnfencedListing { volume, blobs, unreferenced, .. } in std::mem::take(&mut self.unfenced) {
            let mut orphans = Vec::new();
            for (blob, holders) in unreferenced.into_iter().filter(|(blob, _)| ended.contains(&blob.writer)) {
                let Some((home, blob_bytes)) = self.fetch_home(blob, &holders).await? else { continue };
                orphans.push(FoundOrphan { blob, bytes: blob_bytes * holders.len() as u64 / volume.scheme.data() as u64, home });
            }
            found.push(VolumeFindings { volume, blobs, orphans });
        }
        Ok(Remains::new(found, &*self.auditor.counted_orphans().await))
    }

    /// The home and the size of a blob, from the header of a shard. `None` if the blob was deleted since it was listed.
    async fn fetch_home(&self, blob: BlobId, holders: &[Holder]) -> Result<Option<(Home, u64)>, Obstacle> {
        let mut found = None;
        for &(at, place) in holders {
            match self.auditor.storage.read_to_repair(place, ShardAddress { at, blob }, 0, 1, now() + REPLY_TIMEOUT).await {
                Ok(read) => return Ok(Some((read.header.home, read.header.blob_bytes.into()))),
                Err(NotFound) => {}
                // Its key is unknown, so for the bulk limit it counts as a key of its own.
                Err(Corrupt { .. }) => found = Some((Home { bucket: BucketId(0), key_hash: blob.counter }, 0)),
                Err(error) => return Err(failed(error)),
            }
        }
        Ok(found)
    }
}

fn failed(error: impl std::fmt::Display) -> Obstacle {
    Obstacle::Failed(error.to_string())
}
