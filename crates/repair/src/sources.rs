//! Merges the blob lists of a sealed volume's slots in blob order. Only one page of each list is in memory. A fill takes them in
//! [the order of the files](file_order) instead.
//!
//! Always holds: a list counts only from a slot that is fenced at the volume's epoch, before its first page and after each.

mod file_order;
mod unasked;

pub(crate) use unasked::complete_holders;

use file_order::FileOrder;
use futures::future::join_all;
use protocol::layout::{ShardHeader, SlotAddress};
use protocol::{BlobId, DriveId, Epoch, Generation, SlotIndex, SlotPlace, Volume, VolumeId};
use runtime::time::now;
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Duration;
use storage::{ListedShard, Page};

/// The longest wait for a page from a slot that shows no progress, as that of an older build never does.
const PAGE_WAIT: Duration = Duration::from_secs(30);
/// What the header of a shard takes.
const SECTOR_BYTES: usize = 512;

/// The slots from which one is filled.
pub(crate) struct Sources {
    storage: storage::Client,
    volume: VolumeId,
    generation: Generation,
    epoch: Epoch,
    parity: usize,
    all: Vec<Source>,
    file_order: Option<FileOrder>,
}

struct Source {
    slot: SlotIndex,
    place: SlotPlace,
    /// It is a stray slot, and may lack later writes.
    is_former: bool,
    page: VecDeque<ListedShard>,
    /// In file order, the pages of its list are these, and `page` has the headers of one batch.
    positions: VecDeque<(BlobId, Range<u64>)>,
    after: Option<BlobId>,
    /// Its last page has come.
    at_end: bool,
    /// Nothing is known to be missing from its list.
    intact: bool,
    /// It was not asked for the headers of the present batch.
    is_unasked: bool,
    /// Why it gives no list, or no more of it.
    failed: Option<storage::Error>,
}

/// A blob of which some slots have shards.
#[derive(Clone, Debug)]
pub(crate) struct ListedBlob {
    pub blob: BlobId,
    pub holders: Vec<Holder>,
    /// Slots of the layout whose catalogs have it too, but that were [not asked](unasked) for its header yet.
    pub unasked: Vec<(SlotIndex, SlotPlace)>,
}

/// A slot that lists a shard, with the shard's header.
#[derive(Clone, Debug)]
pub(crate) struct Holder {
    pub slot: SlotIndex,
    pub place: SlotPlace,
    pub header: ShardHeader,
    /// It is a stray slot.
    pub is_former: bool,
}

impl Sources {
    /// Fence all reachable slots of `volume`.
    pub(crate) async fn open(storage: storage::Client, volume: &Volume) -> Sources {
        let mut sources = Sources::new(&storage, volume, Vec::new());
        sources.read_on().await;
        sources
    }

    fn new(storage: &storage::Client, volume: &Volume, mut left_behind: Vec<(SlotIndex, SlotPlace)>) -> Sources {
        let source = |slot, place, is_former| Source {
            slot,
            place,
            is_former,
            page: VecDeque::new(),
            positions: VecDeque::new(),
            after: None,
            at_end: false,
            intact: true,
            is_unasked: false,
            failed: None,
        };
        let layout = volume.slots.iter().zip(0..).map(|(place, index)| source(SlotIndex(index), *place, false));
        // The target of an in-place rebuild is already in the layout.
        left_behind.retain(|(slot, place)| volume.slots.get(usize::from(slot.0)).is_some_and(|present| present != place));
        left_behind.sort_by_key(|(slot, place)| (*slot, place.drive));
        left_behind.dedup();
        let all = layout.chain(left_behind.into_iter().map(|(slot, place)| source(slot, place, true))).collect();
        let Volume { id, generation, epoch, scheme, .. } = *volume;
        Sources { storage: storage.patient(), volume: id, generation, epoch, parity: scheme.parity(), all, file_order: None }
    }

    /// The number of slots that take no more shards: fenced in the layout or as a stray slot, or without a file in the layout.
    pub(crate) fn answered(&self) -> usize {
        let is_absent = |source: &Source| !source.is_former && matches!(source.failed, Some(storage::Error::NotFound));
        let answered = self.all.iter().filter(|source| source.failed.is_none() || is_absent(source));
        answered.map(|source| source.slot).collect::<BTreeSet<_>>().len()
    }

    /// Estimate the size of a slot from the source that lists the most bytes.
    pub(crate) async fn slot_bytes(&self, shard_bytes: impl Fn(&ShardHeader) -> usize) -> u64 {
        let listed = |source: &Source| {
            let by_headers = source.page.iter().map(|listed| (shard_bytes(&listed.header) + SECTOR_BYTES) as u64);
            by_headers.chain(source.positions.iter().map(|(_, record)| record.end.saturating_sub(record.start))).sum::<u64>()
        };
        let Some((source, bytes)) = self.all.iter().map(|source| (source, listed(source))).max_by_key(|(_, bytes)| *bytes) else {
            return 0;
        };
        if source.at_end || bytes == 0 {
            return bytes;
        }
        let at = self.address(source);
        if let Ok(size) = self.storage.size(source.place, at, now() + PAGE_WAIT).await {
            return size;
        }
        // An older build does not say. Extrapolate from the first page.
        let digest = self.storage.digest(source.place, at, now() + PAGE_WAIT).await;
        let shown = (source.page.len() + source.positions.len()) as u64;
        bytes / shown * digest.map_or(shown, |digest| digest.shards.max(shown))
    }

    /// The greatest epoch at which a slot was found.
    pub(crate) fn epoch_seen(&self) -> Epoch {
        let seen = |source: &Source| match source.failed {
            Some(storage::Error::StaleEpoch { slot } | storage::Error::Sealed { slot }) => Some(slot),
            _ => None,
        };
        self.all.iter().filter_map(seen).max().unwrap_or(Epoch(0))
    }

    /// Whether the lists covered every acknowledged blob. One intact list is enough. So are more lists than there is parity: any restorable
    /// blob is in one of them.
    pub(crate) fn are_complete(&self) -> bool {
        let whole: Vec<&Source> = self.layout().filter(|source| source.at_end).collect();
        // A volume sealed before it was built has no files, and no blob in it was ever acknowledged.
        let absent = self.layout().filter(|source| matches!(source.failed, Some(storage::Error::NotFound))).count();
        whole.iter().any(|source| source.intact) || whole.len() + absent > self.parity
    }

    /// Whether nothing more is to be had from the slots of the layout but `slot`: those that are silent are on drives `lost` for good.
    pub(crate) fn all_answered_but(&self, slot: SlotIndex, lost: &[DriveId]) -> bool {
        self.layout().all(|source| !source.is_silent() || source.slot == slot || lost.contains(&source.place.drive))
    }

    /// Whether the layout's file of `slot` gave all of its list, and knows of nothing missing.
    pub(crate) fn has_whole_list(&self, slot: SlotIndex) -> bool {
        self.layout().any(|source| source.slot == slot && source.at_end && source.intact)
    }

    /// Drives of the layout that did not give the whole list of their slot, and may give more later.
    pub(crate) fn silent_drives(&self) -> Vec<DriveId> {
        self.layout().filter(|source| source.is_silent()).map(|source| source.place.drive).collect()
    }

    /// Why slots gave no list, for people.
    pub(crate) fn failures(&self) -> String {
        let failed = self.layout().filter_map(|source| Some(format!("slot {}: {}", source.slot, source.failed.as_ref()?)));
        failed.collect::<Vec<_>>().join("; ")
    }

    /// The next blob of any list; `None` at the end of all.
    pub(crate) async fn next(&mut self) -> Option<ListedBlob> {
        if self.file_order.is_some() {
            self.read_batch().await;
        } else {
            // A page is empty if all its shards were just deleted, or are damaged.
            while self.all.iter().any(Source::lacks_page) {
                self.read_on().await;
            }
        }
        let blob = self.all.iter().filter_map(|source| source.page.front()).map(|listed| listed.blob).min()?;
        let mut holders = Vec::new();
        for source in &mut self.all {
            if let Some(ListedShard { header, .. }) = source.page.pop_front_if(|listed| listed.blob == blob) {
                holders.push(Holder { slot: source.slot, place: source.place, header, is_former: source.is_former });
            }
        }
        assert!(!holders.is_empty(), "the smallest blob id came from the front of some page");
        let unasked = self.all.iter().filter(|source| source.is_unasked).map(|source| (source.slot, source.place)).collect();
        Some(ListedBlob { blob, holders, unasked })
    }

    /// Fetch the next page of each list that has none at hand.
    async fn read_on(&mut self) {
        let Sources { storage, volume, generation, epoch, .. } = &*self;
        let pages = join_all(self.all.iter().map(async |source| {
            if !source.lacks_page() {
                return None;
            }
            let at = SlotAddress { volume: *volume, generation: *generation, slot: source.slot };
            Some(storage.fence_page(source.place, at, *epoch, source.after, now() + PAGE_WAIT).await)
        }))
        .await;
        for (source, page) in self.all.iter_mut().zip(pages) {
            match page {
                None => {}
                Some(Ok(page)) => source.take(page),
                Some(Err(error)) => source.failed = Some(error),
            }
        }
    }

    fn address(&self, source: &Source) -> SlotAddress {
        SlotAddress { volume: self.volume, generation: self.generation, slot: source.slot }
    }

    fn layout(&self) -> impl Iterator<Item = &Source> {
        self.all.iter().filter(|source| !source.is_former)
    }
}

impl Source {
    /// A slot with no usable file has answered.
    fn is_silent(&self) -> bool {
        !self.at_end && !matches!(self.failed, Some(storage::Error::NotFound | storage::Error::Corrupt { .. }))
    }

    fn lacks_page(&self) -> bool {
        self.page.is_empty() && !self.at_end && self.failed.is_none()
    }

    fn take(&mut self, Page { shards, intact, next }: Page) {
        assert!(self.page.is_empty(), "replacing an unread page would drop its blobs from the merged list");
        self.page = shards.into();
        self.advance(intact, next);
    }

    fn advance(&mut self, intact: bool, next: Option<BlobId>) {
        self.intact &= intact;
        // A page that does not go on would be asked for without end.
        let goes_on = next.filter(|next| Some(*next) > self.after);
        self.at_end = goes_on.is_none();
        self.after = goes_on;
    }
}
