//! Blobs that clients read again and again, kept in memory as they are stored. Blobs never change and records are not cached, so nothing
//! here goes stale.
//!
//! A hit says nothing about the drives. So only a client's GET uses the cache, and not if it asks for the shards.
//!
//! Always holds:
//! - A blob enters only if its copy matches the checksum in its record, and bytes leave only right after their blocks were checked again.
//! - A blob counts against the budget until the last slice of it is dropped, also after it has left the cache.
//! - A blob is served for at most [`AGE_MAX`]. Then its shards are read again, so that readers still notice rot and losses.

use crate::metrics::CacheFigures;
use bytes::Bytes;
use erasure::{BLOCK_BYTES, BlockChecksums};
use protocol::{BlobId, BlobRef, VolumeId};
use runtime::counter::{Registered, locked};
use runtime::time::{Instant, now};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

const AGE_MAX: Duration = Duration::from_mins(5);
/// What a blob costs beside its bytes: its checksums and its place in the maps.
const OVERHEAD_BYTES: usize = 2 << 10;
/// A blob that was read once counts as at least so large, which bounds the number of those that are remembered.
const SEEN_BYTES_MIN: usize = 32 << 10;

/// All of a [`BlobRef`].
type Key = (VolumeId, BlobId, u32, u64);

/// The cache of one gateway.
pub(crate) struct BlobCache {
    bytes_max: usize,
    figures: CacheFigures,
    state: Registered<Mutex<State>>,
}

#[derive(Default)]
struct State {
    blobs: RecencyMap<Arc<CachedBlob>>,
    /// Blobs that were read once, with their weights. They weigh no more than the budget, so a pass over more than fits copies nothing.
    seen: RecencyMap<usize>,
    seen_bytes: usize,
}

struct CachedBlob {
    bytes: Vec<u8>,
    checksums: BlockChecksums,
    expires: Instant,
    is_damaged: AtomicBool,
    figures: CacheFigures,
}

/// What is left to send of a range of a cached blob.
pub(crate) struct CachedRange {
    blob: Arc<CachedBlob>,
    range: Range<usize>,
}

/// The owner of the slices that connections have.
struct LentBlob(Arc<CachedBlob>);

impl BlobCache {
    /// With 0 it takes nothing.
    pub(crate) fn new(bytes_max: usize) -> BlobCache {
        let figures = CacheFigures::default();
        let held_bytes = figures.held_bytes.clone();
        let state = Registered::recounted("bytes of the blob cache", Mutex::new(State::default()), move |state| {
            (held_bytes.get() as usize, locked(state).unlent_bytes())
        });
        let state = state.and_recounted("bytes of blobs that the cache has seen once", |state| {
            let state = locked(state);
            (state.seen_bytes, state.seen.values().sum())
        });
        BlobCache { bytes_max, figures, state }
    }

    pub(crate) fn figures(&self) -> &CacheFigures {
        &self.figures
    }

    /// `range` of `blob`, if that is cached.
    pub(crate) fn get(&self, blob: &BlobRef, range: Range<usize>) -> Option<CachedRange> {
        self.get_at(blob, range, now())
    }

    fn get_at(&self, blob: &BlobRef, range: Range<usize>, now: Instant) -> Option<CachedRange> {
        let mut state = self.lock_for(blob)?;
        let cached = state.blobs.remove(key(blob))?;
        if now >= cached.expires || cached.is_damaged.load(Ordering::Relaxed) {
            state.remember(blob, self.bytes_max);
            return None;
        }
        state.blobs.insert(key(blob), cached.clone());
        Some(CachedRange { blob: cached, range })
    }

    /// Whether `blob` would enter if it were now read whole.
    pub(crate) fn wants(&self, blob: &BlobRef) -> bool {
        self.lock_for(blob).is_some_and(|state| state.seen.contains(key(blob)))
    }

    /// `pieces` are `range` of `blob`, fresh from its shards. A read that reaches its end counts, and the next whole one lets it enter.
    pub(crate) fn offer(&self, blob: &BlobRef, range: Range<usize>, pieces: &[Bytes]) {
        let Some(mut state) = self.lock_for(blob) else { return };
        if range.end < blob.bytes as usize || state.blobs.contains(key(blob)) {
            return;
        }
        // Of several readers at once, only the one that takes the mark makes a copy.
        if range.start > 0 || !state.take_seen(key(blob)) {
            return state.remember(blob, self.bytes_max);
        }
        let bytes = pieces.iter().map(Bytes::len).sum();
        while self.figures.held_bytes.get() + cost(bytes) > self.bytes_max as i64 {
            // To evict a blob that a response has would free nothing.
            let Some(oldest) = state.blobs.oldest(|cached| Arc::strong_count(cached) == 1) else { return };
            state.blobs.remove(oldest);
        }
        self.figures.held_bytes.inc_by(cost(bytes));
        drop(state);
        // The pieces would keep whole shards and frames alive, whose size is not known here.
        let bytes = pieces.concat();
        let checksums = BlockChecksums::of(&bytes);
        let figures = self.figures.clone();
        let cached = CachedBlob { bytes, checksums, expires: now() + AGE_MAX, is_damaged: AtomicBool::new(false), figures };
        if cached.bytes.len() == blob.bytes as usize
            && cached.checksums.blob() == blob.checksum
            && let Some(mut state) = self.lock_for(blob)
        {
            state.blobs.insert(key(blob), Arc::new(cached));
        }
    }

    /// The shards of `blob` are lost or damaged. From now on every reader is to find that out.
    pub(crate) fn forget(&self, blob: &BlobRef) {
        if let Some(mut state) = self.lock_for(blob) {
            state.blobs.remove(key(blob));
        }
    }

    /// `None` if `blob` is too large to be cached.
    fn lock_for(&self, blob: &BlobRef) -> Option<MutexGuard<'_, State>> {
        (blob.bytes as usize + OVERHEAD_BYTES <= self.bytes_max / 2).then(|| self.state.lock().expect("nothing panics under this lock"))
    }
}

fn key(blob: &BlobRef) -> Key {
    (blob.volume, blob.blob, blob.bytes, blob.checksum)
}

fn cost(bytes: usize) -> i64 {
    (bytes + OVERHEAD_BYTES) as i64
}

impl State {
    /// The cost of the blobs that no response has a slice of. At rest that is all that the cache holds.
    fn unlent_bytes(&self) -> usize {
        let unlent = self.blobs.values().filter(|cached| Arc::strong_count(cached) == 1);
        unlent.map(|cached| cost(cached.bytes.len()) as usize).sum()
    }

    fn remember(&mut self, blob: &BlobRef, bytes_max: usize) {
        let weight = (blob.bytes as usize + OVERHEAD_BYTES).max(SEEN_BYTES_MIN);
        self.take_seen(key(blob));
        self.seen.insert(key(blob), weight);
        self.seen_bytes += weight;
        while self.seen_bytes > bytes_max
            && let Some(oldest) = self.seen.oldest(|_| true)
        {
            self.take_seen(oldest);
        }
    }

    fn take_seen(&mut self, key: Key) -> bool {
        let Some(weight) = self.seen.remove(key) else { return false };
        self.seen_bytes -= weight;
        true
    }
}

impl CachedRange {
    pub(crate) fn bytes(&self) -> usize {
        self.range.len()
    }

    /// Check and remove the next bytes: all, or whole blocks of up to `bytes_max`, which is at least a block. `None` if they have changed
    /// in memory. The cache then serves this blob no more.
    pub(crate) fn take(&mut self, bytes_max: usize) -> Option<Bytes> {
        let Range { start, end } = self.range;
        let end = if end - start <= bytes_max { end } else { (start + bytes_max) / BLOCK_BYTES * BLOCK_BYTES };
        let blob = &self.blob;
        if !blob.checksums.matches(&blob.bytes, start..end) {
            tracing::error!("a cached blob has changed in memory, and is read from its shards again; test this machine's memory");
            blob.figures.mismatches.inc();
            blob.is_damaged.store(true, Ordering::Relaxed);
            return None;
        }
        blob.figures.served_bytes.inc_by((end - start) as u64);
        if end == self.range.end {
            runtime::probe!("blob-served-from-the-cache");
            blob.figures.hits.inc();
        }
        self.range.start = end;
        Some(Bytes::from_owner(LentBlob(blob.clone())).slice(start..end))
    }
}

impl AsRef<[u8]> for LentBlob {
    fn as_ref(&self) -> &[u8] {
        &self.0.bytes
    }
}

impl Drop for CachedBlob {
    fn drop(&mut self) {
        self.figures.held_bytes.dec_by(cost(self.bytes.len()));
    }
}

/// A map that knows in which order its keys were last inserted.
struct RecencyMap<V> {
    turns: BTreeMap<Key, u64>,
    entries: BTreeMap<u64, (Key, V)>,
}

impl<V> Default for RecencyMap<V> {
    fn default() -> RecencyMap<V> {
        RecencyMap { turns: BTreeMap::new(), entries: BTreeMap::new() }
    }
}

impl<V> RecencyMap<V> {
    fn contains(&self, key: Key) -> bool {
        self.turns.contains_key(&key)
    }

    fn insert(&mut self, key: Key, value: V) {
        self.remove(key);
        let turn = self.entries.last_key_value().map_or(0, |(last, _)| last + 1);
        self.turns.insert(key, turn);
        self.entries.insert(turn, (key, value));
    }

    fn remove(&mut self, key: Key) -> Option<V> {
        self.entries.remove(&self.turns.remove(&key)?).map(|(_, value)| value)
    }

    fn values(&self) -> impl Iterator<Item = &V> {
        self.entries.values().map(|(_, value)| value)
    }

    fn oldest(&self, is_eligible: impl Fn(&V) -> bool) -> Option<Key> {
        self.entries.values().find(|(_, value)| is_eligible(value)).map(|(key, _)| *key)
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
pub(super) mod tests {
    use super::*;
    use protocol::WriterId;

    pub(crate) const BYTES: usize = (1 << 20) + 100;
    /// Two blobs fit.
    pub(crate) const BUDGET_BYTES: usize = 3 << 20;

    pub(crate) fn blob(counter: u64) -> (BlobRef, Bytes) {
        let bytes: Bytes = (0..=250).cycle().skip(counter as usize).take(BYTES).collect();
        let blob = BlobId { writer: WriterId(1), counter };
        (BlobRef { volume: VolumeId(1), blob, bytes: BYTES as u32, checksum: erasure::checksum(&bytes) }, bytes)
    }

    pub(crate) fn read_twice(cache: &BlobCache, counter: u64) -> BlobRef {
        let (blob, bytes) = blob(counter);
        (0..2).for_each(|_| cache.offer(&blob, 0..BYTES, std::slice::from_ref(&bytes)));
        blob
    }

    /// Flip a bit of the only cached blob.
    pub(crate) fn damage(cache: &BlobCache, at: usize) {
        let mut state = cache.state.lock().unwrap();
        let (_, cached) = state.blobs.entries.values_mut().next().unwrap();
        Arc::get_mut(cached).unwrap().bytes[at] ^= 1;
    }

    fn has(cache: &BlobCache, blob: &BlobRef) -> bool {
        cache.get(blob, 0..1).is_some()
    }

    #[test]
    fn a_blob_enters_at_its_second_read_if_that_is_whole_and_matches_its_record() {
        let (cache, (blob, bytes)) = (BlobCache::new(BUDGET_BYTES), blob(1));
        let offer = |range: Range<usize>, bytes: &Bytes| {
            cache.offer(&blob, range.clone(), &[bytes.slice(range)]);
            has(&cache, &blob)
        };
        assert!(!offer(0..BYTES, &bytes) && !offer(1..BYTES, &bytes) && !offer(0..9, &bytes));
        assert!(!offer(0..BYTES, &Bytes::from(vec![0; BYTES])) && cache.figures.held_bytes.get() == 0);
        assert!(!offer(0..BYTES, &bytes) && offer(0..BYTES, &bytes));
        assert_eq!(cache.get(&blob, 70_000..BYTES).unwrap().take(usize::MAX).unwrap(), bytes.slice(70_000..));
        assert!(!has(&cache, &BlobRef { checksum: 0, ..blob }));
        assert!(cache.get_at(&blob, 0..1, now() + AGE_MAX).is_none() && cache.wants(&blob));
    }

    #[test]
    fn passes_over_more_than_fits_copy_nothing() {
        let cache = BlobCache::new(BUDGET_BYTES);
        for (blob, bytes) in [1, 2, 3, 1, 2, 3].map(blob) {
            cache.offer(&blob, 0..BYTES, &[bytes]);
        }
        assert_eq!(cache.figures.held_bytes.get(), 0);
    }

    #[test]
    fn lent_bytes_count_until_they_are_dropped_and_the_least_recent_blob_gives_way() {
        let cache = BlobCache::new(BUDGET_BYTES);
        let blobs = [1, 2].map(|counter| read_twice(&cache, counter));
        let lent = blobs.map(|blob| cache.get(&blob, 0..1).unwrap().take(usize::MAX).unwrap());
        cache.forget(&blobs[0]);
        assert!(!has(&cache, &read_twice(&cache, 3)));
        assert_eq!(cache.figures.held_bytes.get(), 2 * cost(BYTES));
        drop(lent);
        let third = read_twice(&cache, 3);
        assert!(has(&cache, &third) && has(&cache, &blobs[1]));
        let fourth = read_twice(&cache, 4);
        assert_eq!([blobs[1], third, fourth].map(|blob| has(&cache, &blob)), [true, false, true]);
    }
}
