//! Repeats the Rebinds that a partition has lost. Its records then reference deleted blobs, and their copies look like orphans.
//!
//! Always holds:
//! - A record gets an orphan only if that has the home, length and checksum of its blob, and decodes to that checksum.
//! - A readable blob is given up only for a more complete copy, and only while an unconfirmed recovery keeps orphans from being deleted.
//! - It deletes nothing, and may be interrupted and repeated.

use crate::inventory::{Inventory, REPLY_TIMEOUT, slots};
use crate::references::is_unconfirmed;
use metadata::{Rebind, StoredPosition, Visit};
use protocol::{BlobId, BlobRef, ClassName, DriveId, GroupId, Home, Volume, VolumeId};
use runtime::time::now;
use std::collections::{BTreeMap, BTreeSet};
use storage::Error::{Corrupt, NotFound};

/// Approximate blobs per page, and most blobs that one search of all volumes serves.
const BLOBS: u32 = 1000;
const SOUGHT_MAX: usize = 200_000;
/// The gaps of a blob with fewer than k shards.
const UNREADABLE: usize = usize::MAX;

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// The result of [`Inventory::reattach`].
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Reattachment {
    /// Referenced blobs for which a copy was found among the orphans.
    pub blobs: u64,
    /// Drives that did not answer and are not declared lost. They may hold more copies.
    pub silent_drives: BTreeSet<DriveId>,
}

/// A referenced blob that lacks shards, or its best copy so far.
struct SoughtBlob {
    partition: GroupId,
    at: StoredPosition,
    class: ClassName,
    blob: BlobRef,
    /// Slots that answer and lack it, or [`UNREADABLE`].
    gaps: usize,
    is_found: bool,
}

struct CopySearch<'a> {
    inventory: &'a Inventory,
    apply: bool,
    /// By home, length and checksum.
    sought: BTreeMap<(Home, u32, u64), Vec<SoughtBlob>>,
    /// Drives that are declared lost.
    lost: Vec<DriveId>,
    result: Reattachment,
}

impl Inventory {
    /// Finds the copies of missing blobs, and with `apply` gives them to their records. Call it after a [review](Self::review), which
    /// adopts forgotten volumes. After an error, nothing may be confirmed.
    #[runtime::boxed]
    pub async fn reattach(&self, apply: bool) -> Result<Reattachment, Failure> {
        let lost = self.control.lost_drives(now() + REPLY_TIMEOUT).await?;
        let mut search = CopySearch { inventory: self, apply, sought: BTreeMap::new(), lost, result: Reattachment::default() };
        let mut cover = self.partitions().cover_in_turn();
        while let Some(visit) = cover.next_visit()? {
            let mut next = Some(StoredPosition::default());
            while let Some(from) = next {
                next = search.note_page(&visit, from).await?;
                if search.sought.len() >= runtime::shrinkable("reattached-blobs", SOUGHT_MAX, 3) {
                    search.search_volumes().await?;
                }
            }
        }
        search.search_volumes().await?;
        search.result.silent_drives.retain(|drive| !search.lost.contains(drive));
        Ok(search.result)
    }
}

impl CopySearch<'_> {
    /// Note the blobs of one page that lack shards. Returns where the next page begins.
    async fn note_page(&mut self, visit: &Visit, from: StoredPosition) -> Result<Option<StoredPosition>, Failure> {
        let partition = visit.partition;
        let page = visit.walks.classed(partition, from, runtime::shrinkable("record-page", BLOBS, 16), now() + REPLY_TIMEOUT).await?;
        let mut volumes: BTreeMap<VolumeId, Vec<BlobId>> = BTreeMap::new();
        page.entries.iter().flat_map(|(entry, _)| &entry.blobs).for_each(|blob| volumes.entry(blob.volume).or_default().push(blob.blob));
        let mut all = BTreeMap::new();
        for (volume, blobs) in volumes {
            for blobs in blobs.chunks(runtime::shrinkable("lookup-batch", storage::SOUGHT_MAX, 5)) {
                all.extend(blobs.iter().copied().zip(self.fetch_gaps(volume, blobs).await?));
            }
        }
        let is_held = is_unconfirmed(&self.inventory.control, &self.inventory.walks, partition).await?;
        for (entry, class) in page.entries {
            for (blob, gaps) in entry.blobs.iter().map(|blob| (*blob, all[&blob.blob])) {
                if gaps == UNREADABLE || (gaps > 0 && is_held) {
                    let sought = SoughtBlob { partition, at: entry.at.clone(), class, blob, gaps, is_found: false };
                    self.sought.entry((Home::of(entry.bucket, &entry.key), blob.bytes, blob.checksum)).or_default().push(sought);
                }
            }
        }
        Ok(page.next)
    }

    /// The gaps of each blob. A drive that was declared lost is one, unless it answers.
    async fn fetch_gaps(&mut self, id: VolumeId, blobs: &[BlobId]) -> Result<Vec<usize>, Failure> {
        let volume = match self.inventory.control.volume_and_work(id, now() + REPLY_TIMEOUT).await {
            Err(control::Error::NoSuchVolume) => return Ok(vec![UNREADABLE; blobs.len()]),
            answer => answer?.0,
        };
        let (silent, mut lists) = (&mut self.result.silent_drives, Vec::new());
        for (at, place) in slots(&volume) {
            if !silent.contains(&place.drive) {
                match self.inventory.storage.held(place, at, blobs.to_vec(), false, now() + REPLY_TIMEOUT).await {
                    Ok(held) => lists.push(BTreeSet::from_iter(held.absent)),
                    Err(NotFound | Corrupt { .. }) => {}
                    Err(_) => _ = silent.insert(place.drive),
                }
            }
            lists.extend((silent.contains(&place.drive) && !self.lost.contains(&place.drive)).then(BTreeSet::new));
        }
        let gaps = blobs.iter().map(|blob| volume.slots.len() - lists.iter().filter(|absent| !absent.contains(blob)).count());
        Ok(gaps.map(|gaps| if gaps > volume.scheme.parity() { UNREADABLE } else { gaps }).collect())
    }

    async fn search_volumes(&mut self) -> Result<(), Failure> {
        if self.sought.is_empty() {
            return Ok(());
        }
        for volume in self.inventory.fetch_volumes().await?.values() {
            let mut after = None;
            while let Some(orphans) = self.inventory.fetch_orphans(volume, &mut after, &mut self.result.silent_drives).await? {
                for blob in orphans.into_keys() {
                    self.offer(volume, blob).await?;
                }
            }
        }
        self.sought.clear();
        Ok(())
    }

    /// Give an orphan to the record that gains most from it, if any does.
    async fn offer(&mut self, volume: &Volume, blob: BlobId) -> Result<(), Failure> {
        let silent = &mut self.result.silent_drives;
        let Some((home, copy)) = self.inventory.fetch_header(volume, blob, silent).await else { return Ok(()) };
        let content = (home, copy.bytes, copy.checksum);
        if !self.sought.contains_key(&content) || self.inventory.fetch_blob(volume, &copy, silent).await.is_none() {
            return Ok(());
        }
        let gaps = self.fetch_gaps(volume.id, &[blob]).await?[0];
        let takers = self.sought.get_mut(&content).into_iter().flatten().filter(|sought| sought.gaps > gaps);
        if let Some(sought) = takers.max_by_key(|sought| sought.gaps) {
            let rebind = Rebind { at: sought.at.clone(), class: sought.class, swaps: vec![(sought.blob, copy)] };
            match if self.apply { self.inventory.walks.rebind(sought.partition, rebind, now() + REPLY_TIMEOUT).await } else { Ok(()) } {
                Ok(()) => {
                    self.result.blobs += u64::from(!sought.is_found);
                    (sought.blob, sought.gaps, sought.is_found) = (copy, gaps, true);
                }
                Err(metadata::Error::Settled) if sought.gaps != UNREADABLE => {}
                // Also if the row has changed: it may still need the copy, as a completed upload does.
                Err(error) => {
                    let key = metadata::keys::split(&sought.at.row).map(|(key, _)| key).unwrap_or_default();
                    return Err(format!("the moved data of {key:?} was found, but not reattached: {error}").into());
                }
            }
        }
        Ok(())
    }
}
