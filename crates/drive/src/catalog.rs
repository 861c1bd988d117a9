//! The catalog of a slot: of which blobs its file has shards, and where, and which blobs are deleted. What its index says lies on the drive and
//! is read when it is asked for; in memory lies what came after.
//! Invariants: every entry's record was durable before the entry was made, or was verified by recovery; the lock is held for moments, never
//! during I/O. Only the slot's writer changes a catalog, so that what it looked up holds until then.

use crate::entry::{BlobState, Entry, Totals};
use crate::index::Index;
use protocol::BlobId;
use runtime::disk;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard};

#[derive(Default)]
pub(crate) struct Catalog(Mutex<CatalogState>);

#[derive(Default)]
struct CatalogState {
    index: Option<Arc<Index>>,
    /// What the index does not say yet.
    recent: BTreeMap<BlobId, BlobState>,
    totals: Totals,
}

impl Catalog {
    /// What `index` says, if there is one, and nothing else yet.
    pub(crate) fn over(index: Option<Arc<Index>>) -> Catalog {
        let totals = index.as_ref().map_or_else(Totals::default, |index| index.totals());
        Catalog(Mutex::new(CatalogState { index, recent: BTreeMap::new(), totals }))
    }

    /// What is known of the blob. Reads the drive, and fails with its error, as all that returns a result here.
    pub(crate) fn find(&self, blob: &BlobId) -> disk::Result<Option<BlobState>> {
        let index = {
            let known = self.known();
            if let Some(fate) = known.recent.get(blob) {
                return Ok(Some(*fate));
            }
            known.index.clone()
        };
        index.map_or(Ok(None), |index| index.find(blob))
    }

    /// Where the blob's shard lies, if it is there.
    pub(crate) fn get(&self, blob: &BlobId) -> disk::Result<Option<Entry>> {
        Ok(match self.find(blob)? {
            Some(BlobState::Living(entry)) => Some(entry),
            Some(BlobState::Dead) | None => None,
        })
    }

    /// Enter a shard that is not there yet.
    pub(crate) fn insert(&self, blob: BlobId, entry: Entry) {
        let mut known = self.known();
        known.totals.add(blob, &entry);
        let former = known.recent.insert(blob, BlobState::Living(entry));
        assert!(former.is_none(), "{blob:?} is appended once");
    }

    /// The blob is deleted. `entry` is what [`get`](Self::get) says of it.
    pub(crate) fn bury(&self, blob: BlobId, entry: Option<Entry>) {
        let mut known = self.known();
        if let Some(entry) = entry {
            known.totals.remove(blob, &entry);
        }
        known.recent.insert(blob, BlobState::Dead);
    }

    /// Forget a shard that was entered since the index was written.
    pub(crate) fn remove(&self, blob: &BlobId) {
        let mut known = self.known();
        if let Some(BlobState::Living(entry)) = known.recent.remove(blob) {
            known.totals.remove(*blob, &entry);
        }
    }

    pub(crate) fn totals(&self) -> Totals {
        self.known().totals
    }

    /// At most `limit` shards after `after`, in order.
    pub(crate) fn page(&self, after: Option<BlobId>, limit: usize) -> disk::Result<Vec<(BlobId, Entry)>> {
        let (mut page, mut after) = (Vec::new(), after);
        loop {
            let fates = self.fates(after, limit)?;
            after = fates.last().filter(|_| fates.len() == limit).map(|(blob, _)| *blob);
            page.extend(fates.into_iter().filter_map(|(blob, fate)| match fate {
                BlobState::Living(entry) => Some((blob, entry)),
                BlobState::Dead => None,
            }));
            if page.len() >= limit || after.is_none() || runtime::planted("page-with-deleted-blobs-taken-for-the-last") {
                page.truncate(limit);
                return Ok(page);
            }
        }
    }

    /// What is known of at most `limit` blobs after `after`, the deleted ones too, in order.
    pub(crate) fn fates(&self, after: Option<BlobId>, limit: usize) -> disk::Result<Vec<(BlobId, BlobState)>> {
        loop {
            let index = self.known().index.clone();
            let indexed = index.as_ref().map_or(Ok(Vec::new()), |index| index.page(after, limit))?;
            let known = self.known();
            if known.index.as_ref().map(Arc::as_ptr) != index.as_ref().map(Arc::as_ptr) {
                // It was written anew meanwhile: what was recent then is no more.
                continue;
            }
            // Behind the last of a full page there may be more in the index.
            let last = indexed.last().filter(|_| indexed.len() == limit).map_or(Bound::Unbounded, |(blob, _)| Bound::Included(*blob));
            let mut fates: BTreeMap<BlobId, BlobState> = indexed.into_iter().collect();
            let first = after.map_or(Bound::Unbounded, Bound::Excluded);
            fates.extend(known.recent.range((first, last)).take(limit));
            return Ok(fates.into_iter().take(limit).collect());
        }
    }

    /// Shards whose records lie at or beyond `offset`, where no index speaks of any.
    pub(crate) fn beyond(&self, offset: u64) -> Vec<(BlobId, Entry)> {
        let living = |(blob, fate): (&BlobId, &BlobState)| match fate {
            BlobState::Living(entry) if entry.offset >= offset => Some((*blob, *entry)),
            BlobState::Living(_) | BlobState::Dead => None,
        };
        self.known().recent.iter().filter_map(living).collect()
    }

    /// How many blobs are known from memory, and how many from the index.
    pub(crate) fn spread(&self) -> (u64, u64) {
        let known = self.known();
        (known.recent.len() as u64, known.index.as_ref().map_or(0, |index| index.blobs()))
    }

    /// Where what the index says ends in the slot's file, if there is one.
    pub(crate) fn index_end(&self) -> Option<u64> {
        self.known().index.as_ref().map(|index| index.end())
    }

    /// Another index is about to take the name of the present one, which others may be reading.
    pub(crate) fn keep_index(&self) {
        let index = self.known().index.clone();
        index.iter().for_each(|index| index.keep());
    }

    /// The index, if it could not be read at some time.
    pub(crate) fn failed_index(&self) -> Option<Arc<Index>> {
        self.known().index.clone().filter(|index| index.has_failed())
    }

    /// From now on `index` says what this catalog says: the writer changed nothing while it was written.
    pub(crate) fn rest_on(&self, index: Index) {
        let index = Arc::new(index);
        let former = {
            let mut known = self.known();
            if known.totals != index.totals() {
                // The former one was found damaged meanwhile, and more than that.
                return;
            }
            known.index = Some(index);
            std::mem::take(&mut known.recent)
        };
        // Not under the lock: there may be many.
        drop(former);
    }

    /// Do without `index`: `walked` says what it said. Nothing is changed if another one has taken its place since: that one says more.
    pub(crate) fn do_without_index(&self, index: &Arc<Index>, walked: Catalog) {
        let CatalogState { mut recent, mut totals, .. } = walked.0.into_inner().expect("nothing panics under this lock");
        let mut known = self.known();
        if !known.index.as_ref().is_some_and(|present| Arc::ptr_eq(present, index)) {
            return;
        }
        for (blob, fate) in std::mem::take(&mut known.recent) {
            if let Some(BlobState::Living(entry)) = recent.insert(blob, fate) {
                totals.remove(blob, &entry);
            }
            if let BlobState::Living(entry) = fate {
                totals.add(blob, &entry);
            }
        }
        *known = CatalogState { index: None, recent, totals };
    }

    fn known(&self) -> MutexGuard<'_, CatalogState> {
        self.0.lock().expect("nothing panics under this lock")
    }
}
