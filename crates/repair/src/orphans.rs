//! Finds and decodes the blobs that no record references. After a loss of metadata they are all that is left of later writes.
//!
//! A root group that has lost commands may not know where those writes went. So the search begins with the slot files, not with its rows.
//!
//! Always holds: it only reads. A drive that fails joins `silent`, and is not asked again.

use crate::forgotten_volumes::{SlotCensus, layout};
use crate::inventory::{Inventory, REPLY_TIMEOUT, slots};
use bytes::Bytes;
use erasure::{Code, Stripes};
use futures::future::join_all;
use protocol::layout::ShardAddress;
use protocol::{BlobId, BlobRef, DriveId, Home, SlotPlace, Volume, VolumeId};
use runtime::time::now;
use std::collections::{BTreeMap, BTreeSet};
use storage::Error::{Corrupt, NotFound};
use storage::messages::SlotSummary;

/// Most orphans in one list: about 2 GB of memory.
const LISTED_MAX: usize = 10_000_000;

/// The result of [`Inventory::list_orphans`].
#[derive(Default)]
pub struct OrphanList {
    /// By the bucket and key hash that they were written for.
    pub by_home: BTreeMap<Home, Vec<BlobRef>>,
    /// Orphans that are left out: no shard could be read, or the list was full.
    pub unlisted: u64,
    /// Drives that did not answer.
    pub silent: BTreeSet<DriveId>,
    /// Volumes with shards that the root group has forgotten, and of which too few slots were found to decode anything.
    pub incomplete: Vec<VolumeId>,
    /// The known volumes, and the forgotten ones as they would be adopted.
    volumes: BTreeMap<VolumeId, Volume>,
    /// The layouts that those volumes would have with their stray slots.
    stray_layouts: Vec<Volume>,
}

impl Inventory {
    /// Up to ten million orphans, those of running uploads included. Fails if a group does not answer.
    #[runtime::boxed]
    pub async fn list_orphans(&self) -> Result<OrphanList, Box<dyn std::error::Error + Send + Sync>> {
        let mut list = self.fetch_layouts().await?;
        let mut room = LISTED_MAX;
        for volume in list.volumes.values() {
            let mut after = None;
            while let Some(orphans) = self.fetch_orphans(volume, &mut after, &mut list.silent).await? {
                for blob in orphans.into_keys() {
                    if room > 0
                        && let Some((home, found)) = self.fetch_header(volume, blob, &mut list.silent).await
                    {
                        list.by_home.entry(home).or_default().push(found);
                        room -= 1;
                    } else {
                        list.unlisted += 1;
                    }
                }
            }
        }
        Ok(list)
    }

    /// A list without orphans yet.
    async fn fetch_layouts(&self) -> Result<OrphanList, control::Error> {
        let SlotCensus { files, places, silent } = self.fetch_census(None).await?;
        // Read after the files, so that only what was forgotten is behind them.
        let volumes = self.fetch_volumes().await?;
        let mut list = OrphanList { volumes, silent: silent.into_iter().collect(), ..OrphanList::default() };
        for (id, files) in files.into_iter().filter(|(_, files)| files.iter().any(|(_, file)| file.shards > 0)) {
            if !list.volumes.contains_key(&id) && !self.control.is_removed(id, now() + REPLY_TIMEOUT).await {
                match layout(files.clone(), &places) {
                    Some(found) => _ = list.volumes.insert(id, found),
                    None => list.incomplete.push(id),
                }
            }
            list.stray_layouts.extend(list.volumes.get(&id).map(|volume| stray_layouts(volume, &files)).unwrap_or_default());
        }
        Ok(list)
    }

    /// Adds to `list` the orphans that can be decoded only with stray slots, as after a move that the root group has forgotten. A stray
    /// slot gets no tombstones, so some of them may belong to deleted objects. Fails if a partition does not answer.
    #[runtime::boxed]
    pub async fn add_stray_orphans(&self, list: &mut OrphanList) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let mut listed: BTreeSet<BlobId> = list.by_home.values().flatten().map(|found| found.blob).collect();
        for volume in &list.stray_layouts {
            let mut after = None;
            while let Some(orphans) = self.fetch_orphans(volume, &mut after, &mut list.silent).await? {
                for blob in orphans.into_keys() {
                    if listed.len() >= LISTED_MAX {
                        list.unlisted += 1;
                    } else if !listed.contains(&blob)
                        && let Some((home, found)) = self.fetch_header(volume, blob, &mut list.silent).await
                        // Most were deleted, and the other slots have given up their shards.
                        && self.fetch_blob(volume, &found, &mut list.silent).await.is_some()
                    {
                        list.by_home.entry(home).or_default().push(found);
                        listed.insert(blob);
                    }
                }
            }
        }
        Ok(())
    }

    /// Adds to `list` the former contents of the keys at `homes`: their blobs that wait in a garbage queue, and can still be decoded.
    /// Returns those blobs. Fails if a partition does not answer.
    #[runtime::boxed]
    pub async fn add_former_contents(&self, list: &mut OrphanList, homes: &BTreeSet<Home>) -> Result<BTreeSet<BlobId>, metadata::Error> {
        // By id, because both parts of a split may list an entry.
        let mut queued = BTreeMap::new();
        if !homes.is_empty() {
            self.walk_garbage(|page| {
                queued.extend(page.into_iter().filter(|(home, _)| homes.contains(home)).map(|(home, blob)| (blob.blob, (home, blob))));
                true
            })
            .await?;
        }
        let mut added = BTreeSet::new();
        for (home, blob) in queued.into_values() {
            if let Some(volume) = list.volumes.get(&blob.volume)
                && self.fetch_blob(volume, &blob, &mut list.silent).await.is_some()
            {
                list.by_home.entry(home).or_default().push(blob);
                added.insert(blob.blob);
            }
        }
        Ok(added)
    }

    /// The bytes of a blob of `list`, in pieces. `None` unless they decode to its checksum.
    #[runtime::boxed]
    pub async fn fetch_orphan(&self, list: &OrphanList, blob: &BlobRef) -> Option<Vec<Bytes>> {
        let with_strays = list.stray_layouts.iter().filter(|volume| volume.id == blob.volume);
        let layouts = Vec::from_iter(list.volumes.get(&blob.volume).into_iter().chain(with_strays));
        for volume in layouts {
            if let Some(pieces) = self.fetch_blob(volume, blob, &mut list.silent.clone()).await {
                return Some(pieces);
            }
        }
        None
    }

    pub(crate) async fn fetch_header(&self, volume: &Volume, blob: BlobId, silent: &mut BTreeSet<DriveId>) -> Option<(Home, BlobRef)> {
        let header = self.fetch_blocks(volume, blob, 0, silent).await.into_iter().flatten().next()?.header;
        Some((header.home, BlobRef { volume: volume.id, blob, bytes: header.blob_bytes, checksum: header.blob_checksum }))
    }

    /// Stripe by stripe, because a slot refuses all blocks for one that is rotten.
    pub(crate) async fn fetch_blob(&self, volume: &Volume, blob: &BlobRef, silent: &mut BTreeSet<DriveId>) -> Option<Vec<Bytes>> {
        let (code, bytes) = (Code { data: volume.scheme.data(), parity: volume.scheme.parity() }, blob.bytes as usize);
        let mut pieces = Vec::new();
        for first in 0..Stripes::all(code, bytes).count {
            let blocks: Vec<_> =
                self.fetch_blocks(volume, blob.blob, first, silent).await.into_iter().map(|read| Some(read?.bytes)).collect();
            pieces.extend(erasure::decode_pieces(code, bytes, Stripes { first, count: 1 }, &blocks).ok()?);
        }
        erasure::verify(&pieces, blob.checksum).is_ok().then_some(pieces)
    }

    /// One block of each slot that gives it.
    async fn fetch_blocks(
        &self,
        volume: &Volume,
        blob: BlobId,
        block: u32,
        silent: &mut BTreeSet<DriveId>,
    ) -> Vec<Option<storage::client::Blocks>> {
        let skipped = &*silent;
        let reads = slots(volume).map(|(at, place)| async move {
            if skipped.contains(&place.drive) {
                Err(NotFound)
            } else {
                self.storage.read(place, ShardAddress { at, blob }, block, 1, now() + REPLY_TIMEOUT).await
            }
        });
        let reads = join_all(reads).await;
        let failed = volume.slots.iter().zip(&reads).filter(|(_, read)| !matches!(read, Ok(_) | Err(NotFound | Corrupt { .. })));
        silent.extend(failed.map(|(place, _)| place.drive));
        reads.into_iter().map(Result::ok).collect()
    }
}

/// Layouts of `volume` that together use each of the `files` with shards that it does not have. The first has the newest stray of each slot.
fn stray_layouts(volume: &Volume, files: &[(SlotPlace, SlotSummary)]) -> Vec<Volume> {
    let mut files = Vec::from_iter(files.iter().filter(|(_, file)| file.shards > 0));
    files.retain(|(_, file)| (file.scheme, file.at.generation) == (volume.scheme, volume.generation));
    files.sort_by_key(|(_, file)| std::cmp::Reverse(file.epoch));
    let mut layouts: Vec<Volume> = Vec::new();
    for (place, file) in files {
        let index = usize::from(file.at.slot.0);
        let Some(placed) = volume.slots.get(index).filter(|placed| *placed != place) else { continue };
        let free = layouts.iter().position(|other| other.slots[index] == *placed).unwrap_or(layouts.len());
        if free == layouts.len() {
            layouts.push(volume.clone());
        }
        layouts[free].slots[index] = *place;
    }
    layouts
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::layout::SlotAddress;
    use protocol::{Epoch, Generation, NodeId, Scheme, SlotIndex, VolumeState};

    #[test]
    fn each_stray_slot_with_shards_is_in_a_layout_and_the_newest_are_together() {
        let (id, generation, scheme) = (VolumeId(9), Generation(0), Scheme::ReedSolomon { k: 2, m: 1 });
        let place = |drive| SlotPlace { node: NodeId(1), drive: DriveId(drive) };
        let file = |drive, slot, epoch, shards| {
            let at = SlotAddress { volume: id, generation, slot: SlotIndex(slot) };
            (place(drive), SlotSummary { at, scheme, epoch: Epoch(epoch), shards })
        };
        let slots = [1, 2, 3].map(place).to_vec();
        let known = Volume { id, scheme, epoch: Epoch(2), generation, state: VolumeState::Sealed, slots, at_risk: false };
        let files = [file(1, 0, 2, 1), file(4, 0, 1, 1), file(5, 0, 6, 1), file(6, 1, 6, 1), file(7, 2, 6, 0)];
        let found = Vec::from_iter(stray_layouts(&known, &files).into_iter().map(|volume| volume.slots));
        assert_eq!(found, [[5, 6, 3].map(place), [4, 2, 3].map(place)]);
    }
}
