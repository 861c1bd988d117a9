//! How a slot uses its index: catalog lookups, rewriting the index after many changes, and the fallback for a damaged index.

use super::{SlotFile, WriteResult};
use crate::Refusal;
use crate::catalog::Catalog;
use crate::entry::{BlobState, Entry};
use crate::index::{Index, ROW_BYTES, Writer};
use crate::recovery;
use protocol::BlobId;
use runtime::disk;

/// Fewest unindexed blobs that justify a new index. Fewer headers are just as quick to scan.
const BEHIND_MIN: u64 = 8;
/// They must also be one in this many of the indexed blobs, because all rows are rewritten.
const BEHIND_SHARE: u64 = 16;
/// An index may take at most one part in this many of the free space.
const SPACE_SHARE: u64 = 8;
/// Rows that are written at a time.
const ROWS_AT_ONCE: usize = 4096;
/// Even a busy slot is indexed each time it has grown by this much. A hard disk scans that in two seconds.
const TAIL_BYTES: u64 = 256 << 20;
/// Or by so many times the size of its index, if that is more: appends wait while all of it is rewritten.
const TAIL_FACTOR: u64 = 64;

impl SlotFile {
    /// What is known of a blob.
    pub(super) fn find(&self, blob: &BlobId) -> Result<Option<BlobState>, Refusal> {
        self.ask(|catalog| catalog.find(blob))
    }

    /// Where the blob's shard lies, if it is there.
    pub(super) fn get(&self, blob: &BlobId) -> Result<Option<Entry>, Refusal> {
        self.ask(|catalog| catalog.get(blob))
    }

    /// At most `limit` shards after `after`, in order.
    pub(super) fn page(&self, after: Option<BlobId>, limit: usize) -> Result<Vec<(BlobId, Entry)>, Refusal> {
        self.ask(|catalog| catalog.page(after, limit))
    }

    /// At most `limit` blobs after `after` of which something is known, in order.
    pub(super) fn fates(&self, after: Option<BlobId>, limit: usize) -> Result<Vec<(BlobId, BlobState)>, Refusal> {
        self.ask(|catalog| catalog.fates(after, limit))
    }

    /// Query the catalog. If the index proves damaged, scan the slot file and try again.
    fn ask<T>(&self, question: impl Fn(&Catalog) -> disk::Result<T>) -> Result<T, Refusal> {
        match question(&self.catalog) {
            Err(error @ disk::Error::Io { .. }) => {
                self.do_without_index(&error)?;
                Ok(question(&self.catalog)?)
            }
            answer => Ok(answer?),
        }
    }

    /// Scan the records that the damaged index covers. Concurrent requests get `NotReady`, so that they do not block the drive's few
    /// threads.
    fn do_without_index(&self, error: &disk::Error) -> WriteResult {
        let Ok(_walking) = self.walking.try_lock() else {
            return Err(Refusal::NotReady { detail: format!("{}: its file is read again", self.name) });
        };
        // Another thread may just have done this, or the file merely cannot be opened now. The caller's retry will show.
        let Some(index) = self.catalog.failed_index() else { return Ok(()) };
        runtime::probe!("index of a slot found damaged while it was used");
        tracing::warn!(drive = self.disk.label(), slot = self.name, %error, "slot index is damaged; scanning the slot file instead");
        let (walked, damage) = recovery::walk(&*self.file, &self.frame, index.end(), index.unreadable())?;
        self.state().damage.extend(damage);
        self.catalog.do_without_index(&index, walked);
        Ok(())
    }

    /// Whether enough entries are only in memory to justify a new index.
    pub(crate) fn lacks_index(&self) -> bool {
        let (recent, indexed) = self.catalog.spread();
        (recent >= BEHIND_MIN.max(indexed / BEHIND_SHARE) || self.has_long_tail()) && self.may_be_indexed()
    }

    /// Whether a start would scan so much that an index is due even while the slot takes shards.
    pub(crate) fn has_long_tail(&self) -> bool {
        self.tail_bytes() > self.tail_bytes_max()
    }

    /// Whether growing from `former_end` made an index due. One that fails is thus not tried again after every batch.
    pub(crate) fn has_outgrown_index(&self, former_end: u64) -> bool {
        let tails = |end: u64| end.saturating_sub(self.catalog.index_end().unwrap_or(0)) / self.tail_bytes_max();
        tails(self.end()) > tails(former_end)
    }

    /// The bytes that an index would spare the next start, if it is worth writing at a stop.
    pub(crate) fn avoidable_scan(&self) -> Option<u64> {
        let (recent, indexed) = self.catalog.spread();
        Some(self.tail_bytes()).filter(|bytes| recent >= BEHIND_MIN && *bytes > indexed * ROW_BYTES as u64)
    }

    fn tail_bytes_max(&self) -> u64 {
        runtime::shrinkable("index-tail", TAIL_BYTES, 1 << 20).max(TAIL_FACTOR * self.catalog.spread().1 * ROW_BYTES as u64)
    }

    fn tail_bytes(&self) -> u64 {
        self.end().saturating_sub(self.catalog.index_end().unwrap_or(0))
    }

    /// A damaged slot gets no index. With one, the next start would not see the damage, and would report lost shards as never stored. Until
    /// the slot is rebuilt, every start scans what is readable.
    pub(super) fn may_be_indexed(&self) -> bool {
        let state = self.state();
        state.damage.count == 0 && !state.holes_missing
    }

    /// Write the whole catalog to a new index. The caller holds the write lock.
    pub(super) fn write_index(&self) -> WriteResult {
        let (recent, indexed) = self.catalog.spread();
        if recent + indexed == 0 || !self.may_be_indexed() {
            return Ok(());
        }
        // Also on a drive that is full for everything else, as long as enough is left for deletions.
        if self.disk.space()?.free / SPACE_SHARE < (recent + indexed) * ROW_BYTES as u64 {
            return Err(Refusal::Full);
        }
        // Make punched holes durable: the next start does not repeat those that the index covers.
        self.file.sync().map_err(Refusal::of_closing)?;
        if let Some(index) = self.written_index()? {
            self.catalog.rest_on(index);
        }
        Ok(())
    }

    /// `None` if damage was found on the way.
    fn written_index(&self) -> Result<Option<Index>, Refusal> {
        let mut writer = Writer::begin(&self.disk, &self.name)?;
        let mut after = None;
        loop {
            let page_max = runtime::shrinkable("index-page", ROWS_AT_ONCE, 7);
            let fates = self.fates(after, page_max)?;
            for (blob, fate) in &fates {
                writer.add(*blob, *fate)?;
            }
            after = fates.last().filter(|_| fates.len() == page_max).map(|(blob, _)| *blob);
            if after.is_none() {
                break;
            }
        }
        // Meanwhile a reader may have found the old index damaged, scanned the slot file, and found damage there too.
        if !self.may_be_indexed() {
            return Ok(None);
        }
        self.catalog.keep_index();
        Ok(Some(writer.finish(&*self.file, &self.frame, self.end())?))
    }
}
