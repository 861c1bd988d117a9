//! Lists the blobs of a volume in the order in which they lie in its files. That order is nearly the same in all slots, so a fill reads
//! each source once from front to back. The order of ids would pass over it once for each writer.
//!
//! The slots first list their catalogs. The merged ids are sorted by position, and their headers are fetched in batches. A slot that will
//! be asked for the shards of a batch reads them along with the headers, while the batch before is rebuilt. Slots that are not needed
//! stay [unasked](super::unasked) if the others agree on the whole batch.
//!
//! Always holds: a slot's list counts as ended only if the slot gave all of its catalog, and answered for every batch that it was asked for.

use super::{PAGE_WAIT, Source, Sources};
use crate::drive_loads::{DriveLoads, FillLoad};
use futures::future::join_all;
use protocol::{BlobId, SlotIndex, SlotPlace, Volume};
use runtime::task::{Task, spawn};
use runtime::time::{now, sleep};
use std::collections::VecDeque;
use std::time::Duration;
use storage::{Error, Page, SOUGHT_MAX};

/// Blobs that are sorted at a time, of 32 bytes each. Only a slot of very small shards has more.
const WINDOW_BLOBS: usize = protocol::limits::LARGE_SLOT_BLOBS_MAX as usize;
/// Bytes of a batch in one slot. A source's page cache should hold two for each fill.
const BATCH_BYTES: u64 = 8 << 20;
/// Tries for a batch, and the pause between them. A slot that misses one is of no use for the rest of the fill.
const TRIES: usize = 3;
const PAUSE: Duration = Duration::from_secs(2);

pub(super) struct FileOrder {
    /// The slot that is filled, and the number of others from which it can be computed.
    slot: SlotIndex,
    data: usize,
    /// So many more bytes are probably left from an interrupted fill, and will not be read.
    reused_bytes: u64,
    window: VecDeque<Position>,
    ahead: Option<Task<BatchPages>>,
}

/// A batch's page from each source; `None` from one that had failed before, or was not needed.
type BatchPages = Vec<Option<Result<Page, Error>>>;

/// Where a blob lies in the first source that has it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    source: u16,
    offset: u64,
    bytes: u32,
    blob: BlobId,
    /// The catalogs of all sources that answer have it.
    is_everywhere: bool,
}

impl Sources {
    /// As [`open`](Self::open), for a fill of `slot`, and with the possible stray slots `left_behind`. The blobs come in file order.
    pub(crate) async fn open_to_fill(
        storage: storage::Client,
        volume: &Volume,
        slot: SlotIndex,
        left_behind: Vec<(SlotIndex, SlotPlace)>,
    ) -> Sources {
        let mut sources = Sources::new(&storage, volume, left_behind);
        sources.read_positions().await;
        sources.file_order = Some(FileOrder { slot, data: volume.scheme.data(), reused_bytes: 0, window: VecDeque::new(), ahead: None });
        sources
    }

    /// Read from the slots of the layout whose drives have the fewest fills, and count this fill on them. Call it before the first blob.
    pub(crate) fn prefer_idle<'a>(&mut self, loads: &'a DriveLoads, slot: SlotIndex, data: usize) -> FillLoad<'a> {
        let has_asked = self.file_order.as_ref().is_some_and(|order| order.ahead.is_some());
        assert!(!has_asked, "the pages of a batch are matched to their sources by position");
        // Stray slots stay behind the layout.
        let in_layout = self.layout().count();
        loads.sort(&mut self.all[..in_layout], |source| source.place.drive);
        loads.add(self.likely_read(slot, data).into_iter().map(|nth| self.all[nth].place.drive).collect())
    }

    /// Have no shards prefetched for the first `bytes` of the slot.
    pub(crate) fn expect_reuse(&mut self, bytes: u64) {
        if let Some(order) = &mut self.file_order {
            order.reused_bytes = bytes;
        }
    }

    /// Once the sources' pages are used up, give them those of the next batch. They stay empty at the end.
    pub(super) async fn read_batch(&mut self) {
        while self.all.iter().all(|source| source.page.is_empty()) {
            if self.order().ahead.is_none() {
                self.ask_ahead().await;
            }
            let Some(pages) = self.order().ahead.take() else { return };
            for (page, source) in pages.await.into_iter().zip(&mut self.all) {
                source.is_unasked = page.is_none() && source.failed.is_none();
                match page {
                    None => {}
                    Some(Ok(page)) => (source.page, source.intact) = (page.shards.into(), source.intact && page.intact),
                    Some(Err(error)) => (source.failed, source.at_end) = (Some(error), false),
                }
            }
            self.ask_ahead().await;
        }
    }

    /// Begin to fetch the next batch, if there is one.
    async fn ask_ahead(&mut self) {
        if self.order().window.is_empty() {
            let window = self.next_window().await;
            self.order().window = window;
        }
        let (order, mut blobs, mut bytes) = (self.order(), Vec::new(), 0);
        let mut are_everywhere = true;
        while blobs.len() < runtime::shrinkable("header-batch", SOUGHT_MAX, 5)
            && bytes < BATCH_BYTES
            && let Some(position) = order.window.pop_front()
        {
            blobs.push(position.blob);
            are_everywhere &= position.is_everywhere;
            bytes += u64::from(position.bytes);
        }
        if blobs.is_empty() {
            return;
        }
        let (slot, data, is_reused) = (order.slot, order.data, order.reused_bytes >= bytes);
        order.reused_bytes = order.reused_bytes.saturating_sub(bytes);
        let read = if is_reused { Vec::new() } else { self.likely_read(slot, data) };
        // An unasked source must be known to have had each blob. Only then does a later answer without it show a deletion.
        let needed = if are_everywhere { self.needed(slot, data) } else { self.all.len() };
        let mut first_calls = Vec::new();
        let mut further_calls = Vec::new();
        for (nth, source) in self.all.iter().enumerate().filter(|(_, source)| source.failed.is_none()) {
            let (storage, blobs, prefetch) = (self.storage.clone(), blobs.clone(), read.contains(&nth));
            let (place, at, epoch) = (source.place, self.address(source), self.epoch);
            let calls = if first_calls.len() < needed { &mut first_calls } else { &mut further_calls };
            calls.push(async move {
                (nth, retried(TRIES, || storage.headers(place, at, epoch, blobs.clone(), prefetch, now() + PAGE_WAIT)).await)
            });
        }
        let mut pages: BatchPages = self.all.iter().map(|_| None).collect();
        self.order().ahead = Some(spawn(async move {
            let mut answers = join_all(first_calls).await;
            if !further_calls.is_empty() && !agree_on_all(&answers, blobs.len()) {
                answers.extend(join_all(further_calls).await);
            }
            for (nth, page) in answers {
                pages[nth] = Some(page);
            }
            pages
        }));
    }

    /// How many of the sources that answer are asked for the headers of blobs that all of them have.
    fn needed(&self, slot: SlotIndex, data: usize) -> usize {
        let answering = || self.all.iter().filter(|source| source.failed.is_none());
        // What a fill may leave out depends on which files of its own slot, and which stray slots, list a blob.
        if answering().any(|source| source.slot == slot || source.is_former) {
            return answering().count();
        }
        // A majority, so that the unasked slots cannot outvote the header on which these agree.
        data.max(answering().count() / 2 + 1)
    }

    /// The sources from which most shards will be read: a file of `slot` itself, or else the first `data` others.
    fn likely_read(&self, slot: SlotIndex, data: usize) -> Vec<usize> {
        let answering = (0..self.all.len()).filter(|nth| self.all[*nth].failed.is_none());
        let (own, others): (Vec<usize>, Vec<usize>) = answering.partition(|nth| self.all[*nth].slot == slot);
        own.first().map_or_else(|| others.into_iter().take(data).collect(), |own| vec![*own])
    }

    /// The next blobs of all catalogs, sorted by position.
    async fn next_window(&mut self) -> VecDeque<Position> {
        let mut window = Vec::new();
        while window.len() < runtime::shrinkable("fill-window", WINDOW_BLOBS, 12) {
            while self.all.iter().any(Source::lacks_positions) {
                self.read_positions().await;
            }
            let Some(blob) = self.all.iter().filter_map(|source| source.positions.front()).map(|(blob, _)| *blob).min() else { break };
            let has_it = |source: &Source| source.positions.front().is_some_and(|(listed, _)| *listed == blob);
            let is_everywhere = self.all.iter().filter(|source| source.failed.is_none()).all(has_it);
            let positions = self.all.iter_mut().zip(0..).filter_map(|(holder, source)| {
                let (_, record) = holder.positions.pop_front_if(|(listed, _)| *listed == blob)?;
                let bytes = u32::try_from(record.end.saturating_sub(record.start)).unwrap_or(u32::MAX);
                Some(Position { source, offset: record.start, bytes, blob, is_everywhere })
            });
            window.extend(positions.min());
        }
        window.sort();
        window.into()
    }

    /// Fetch the next page of each catalog that has none at hand.
    async fn read_positions(&mut self) {
        let (mut asked, mut calls) = (Vec::new(), Vec::new());
        for (nth, source) in self.all.iter().enumerate().filter(|(_, source)| source.lacks_positions()) {
            asked.push(nth);
            let (storage, place, at, epoch, after) = (&self.storage, source.place, self.address(source), self.epoch, source.after);
            // The drive that is being replaced fails the first page.
            let tries = if after.is_some() { TRIES } else { 1 };
            calls.push(retried(tries, move || storage.positions(place, at, epoch, after, now() + PAGE_WAIT)));
        }
        for (page, nth) in join_all(calls).await.into_iter().zip(asked) {
            let source = &mut self.all[nth];
            match page {
                Ok(page) => {
                    source.positions = page.records.into();
                    source.advance(page.intact, page.next);
                }
                Err(error) => source.failed = Some(error),
            }
        }
    }

    fn order(&mut self) -> &mut FileOrder {
        self.file_order.as_mut().expect("only sources in file order have batches")
    }
}

impl Source {
    fn lacks_positions(&self) -> bool {
        self.positions.is_empty() && !self.at_end && self.failed.is_none()
    }
}

/// Whether all `answers` are intact pages with the same `blobs` headers.
fn agree_on_all(answers: &[(usize, Result<Page, Error>)], blobs: usize) -> bool {
    let Some((_, Ok(first))) = answers.first() else { return false };
    let agrees = |page: &Page| page.intact && page.shards == first.shards;
    first.shards.len() == blobs && answers.iter().all(|(_, page)| page.as_ref().is_ok_and(agrees))
}

async fn retried<T, F: Future<Output = Result<T, Error>>>(tries: usize, call: impl Fn() -> F) -> Result<T, Error> {
    for _ in 1..tries {
        match call().await {
            Err(Error::Busy | Error::NotReady { .. } | Error::Unreachable { .. } | Error::Unknown { .. }) => sleep(PAUSE).await,
            answer => return answer,
        }
    }
    call().await
}
