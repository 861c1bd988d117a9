//! A slot and its index: asking the catalog, writing the index when much has changed, and doing without one that is damaged.

use super::{SlotFile, WriteResult};
use crate::Refusal;
use crate::catalog::Catalog;
use crate::entry::{BlobState, Entry};
use crate::index::{Index, ROW_BYTES, Writer};
use crate::recovery;
use protocol::BlobId;
use runtime::disk;

/// Blobs behind the index from which on it is worth writing: fewer headers are read as quickly.
const BEHIND_MIN: u64 = 8;
/// And a share of those that it speaks of, as all of these are written again.
const BEHIND_SHARE: u64 = 16;
/// An index takes no greater share of the space that is left.
const SPACE_SHARE: u64 = 8;
/// Rows that are written at a time.
const ROWS_AT_ONCE: usize = 4096;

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

    /// Ask the catalog. An index that turns out to be damaged is done without.
    fn ask<T>(&self, question: impl Fn(&Catalog) -> disk::Result<T>) -> Result<T, Refusal> {
        match question(&self.catalog) {
            Err(error @ disk::Error::Io { .. }) => {
                self.do_without_index(&error)?;
                Ok(question(&self.catalog)?)
            }
            answer => Ok(answer?),
        }
    }

    /// Read the headers of all records that the index speaks of. A request that comes meanwhile is told to come again: the drive's threads are few.
    fn do_without_index(&self, error: &disk::Error) -> WriteResult {
        let Ok(_walking) = self.walking.try_lock() else {
            return Err(Refusal::NotReady { detail: format!("{}: its file is read again", self.name) });
        };
        // Somebody else may have done it just now, or the drive merely cannot open a file at present: the next answer tells.
        let Some(index) = self.catalog.failed_index() else { return Ok(()) };
        runtime::probe!("index of a slot found damaged while it was used");
        tracing::warn!(drive = self.disk.label(), slot = self.name, %error, "the index of a slot is damaged; its file is read again");
        let (walked, damage) = recovery::walk(&*self.file, &self.frame, index.end(), index.unreadable())?;
        self.state().damage.extend(damage);
        self.catalog.do_without_index(&index, walked);
        Ok(())
    }

    /// Whether so much is known from memory alone that the index is to be written anew.
    pub(crate) fn lacks_index(&self) -> bool {
        let (recent, indexed) = self.catalog.spread();
        recent >= BEHIND_MIN.max(indexed / BEHIND_SHARE) && self.may_be_indexed()
    }

    /// A slot with damage has none: it is made anew soon, and until then each start finds out what can be read of it. An index would make the next
    /// one claim that what was lost was never there.
    pub(super) fn may_be_indexed(&self) -> bool {
        let state = self.state();
        (state.damage.count == 0 || runtime::planted("index-forgets-damage")) && !state.holes_missing
    }

    /// Write all that is known into the index. Held by the writer: nothing changes meanwhile.
    pub(super) fn write_index(&self) -> WriteResult {
        let (recent, indexed) = self.catalog.spread();
        if recent + indexed == 0 || !self.may_be_indexed() {
            return Ok(());
        }
        // Also on a drive that is full for everything else, as long as enough is left for deletions.
        if self.disk.space()?.free / SPACE_SHARE < (recent + indexed) * ROW_BYTES as u64 {
            return Err(Refusal::Full);
        }
        // The bytes of the dead are given back durably: the next start does not do it again.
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
            let fates = self.fates(after, ROWS_AT_ONCE)?;
            for (blob, fate) in &fates {
                writer.add(*blob, *fate)?;
            }
            after = fates.last().filter(|_| fates.len() == ROWS_AT_ONCE).map(|(blob, _)| *blob);
            if after.is_none() {
                break;
            }
        }
        // Some of the blobs may come from a walk over a damaged file, which a reader had to do that met damage of the former index.
        if !self.may_be_indexed() {
            return Ok(None);
        }
        self.catalog.keep_index();
        Ok(Some(writer.finish(&*self.file, &self.frame, self.end())?))
    }
}
