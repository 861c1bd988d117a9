//! Finds the objects that lack some shards. If lost metadata undoes a deletion that has reached some slots, their tombstones stay, and no
//! rebuild brings those shards back.
//!
//! Only stores below level 10 need this. From then on the partitions record such [short](metadata::short) blobs, and the mover repairs them.

use crate::inventory::{Inventory, REPLY_TIMEOUT, slots};
use metadata::{StoredEntry, StoredPosition};
use protocol::{BlobId, DriveId, VolumeId};
use runtime::time::now;
use std::collections::{BTreeMap, BTreeSet};

/// Approximate blobs per page.
const BLOBS: u32 = 1000;

type Failure = Box<dyn std::error::Error + Send + Sync>;

impl Inventory {
    /// Calls `found` for each version or part with a blob that some intact slots lack, but no more than it has parity. Changes nothing.
    /// Returns the drives that did not answer. Fails if a group does not answer.
    pub async fn find_missing_shards(&self, mut found: impl FnMut(&StoredEntry)) -> Result<BTreeSet<DriveId>, Failure> {
        let (mut cover, mut silent) = (self.partitions().cover_in_turn(), BTreeSet::new());
        while let Some(visit) = cover.next_visit()? {
            let mut next = Some(StoredPosition::default());
            while let Some(from) = next {
                let page =
                    visit.walks.stored(visit.partition, from, runtime::shrinkable("record-page", BLOBS, 16), now() + REPLY_TIMEOUT).await?;
                let (mut volumes, mut short) = (BTreeMap::<VolumeId, Vec<BlobId>>::new(), BTreeSet::new());
                page.entries.iter().flat_map(|entry| &entry.blobs).for_each(|blob| volumes.entry(blob.volume).or_default().push(blob.blob));
                for (volume, blobs) in volumes {
                    short.extend(self.fetch_short(volume, &blobs, &mut silent).await?);
                }
                page.entries.iter().filter(|entry| entry.blobs.iter().any(|blob| short.contains(&blob.blob))).for_each(&mut found);
                next = page.next;
            }
        }
        Ok(silent)
    }

    /// A drive that fails joins `silent`, and is not asked again.
    async fn fetch_short(&self, id: VolumeId, blobs: &[BlobId], silent: &mut BTreeSet<DriveId>) -> Result<Vec<BlobId>, Failure> {
        let volume = match self.control.volume_and_work(id, now() + REPLY_TIMEOUT).await {
            Err(control::Error::NoSuchVolume) => return Ok(Vec::new()),
            answer => answer?.0,
        };
        let mut gaps = BTreeMap::<BlobId, usize>::new();
        for (at, place) in slots(&volume) {
            for blobs in blobs.chunks(storage::SOUGHT_MAX) {
                if silent.contains(&place.drive) {
                    break;
                }
                match self.storage.held(place, at, blobs.to_vec(), false, now() + REPLY_TIMEOUT).await {
                    Ok(held) if held.intact => held.absent.into_iter().for_each(|blob| *gaps.entry(blob).or_default() += 1),
                    Ok(_) | Err(storage::Error::NotFound | storage::Error::Corrupt { .. }) => {}
                    Err(_) => _ = silent.insert(place.drive),
                }
            }
        }
        Ok(gaps.into_iter().filter(|(_, gaps)| *gaps <= volume.scheme.parity()).map(|(blob, _)| blob).collect())
    }
}
