//! Finds and decodes the blobs that no record references. After a loss of metadata they are all that is left of later writes.
//!
//! Always holds: it only reads. A drive that fails joins `silent`, and is not asked again.

use crate::inventory::{Inventory, REPLY_TIMEOUT, slots};
use crate::loss_survey::uses_short_rows;
use bytes::Bytes;
use erasure::{Code, Stripes};
use futures::future::join_all;
use protocol::layout::ShardAddress;
use protocol::{BlobId, BlobRef, DriveId, Home, Volume, VolumeId};
use runtime::time::now;
use std::collections::{BTreeMap, BTreeSet};
use storage::Error::{Corrupt, NotFound};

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
    volumes: BTreeMap<VolumeId, Volume>,
}

impl Inventory {
    /// Up to ten million orphans, those of running uploads included. Fails if a group does not answer.
    #[runtime::boxed]
    pub async fn list_orphans(&self) -> Result<OrphanList, Box<dyn std::error::Error + Send + Sync>> {
        let (mut list, mut room) = (OrphanList { volumes: self.fetch_volumes().await?, ..OrphanList::default() }, LISTED_MAX);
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

    /// Adds to `list` the former contents of the keys at `homes`: their blobs that wait in a garbage queue, and can still be decoded.
    /// Returns those blobs; none below level 10. Fails if a partition does not answer.
    #[runtime::boxed]
    pub async fn add_former_contents(&self, list: &mut OrphanList, homes: &BTreeSet<Home>) -> Result<BTreeSet<BlobId>, metadata::Error> {
        // By id, because both parts of a split may list an entry.
        let mut queued = BTreeMap::new();
        if !homes.is_empty() && uses_short_rows(&self.placement) {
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
        self.fetch_blob(list.volumes.get(&blob.volume)?, blob, &mut list.silent.clone()).await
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
