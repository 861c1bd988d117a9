//! A cache for what permissions are decided by. Nothing fences a stale permission, so each entry knows when it was last true.
//!
//! Always holds: an entry matched the root group at its `true_at` or later. One that is not in doubt also matched it when the watch last
//! caught up. Both are times at which a request was *sent*: an answer may sit in a buffer while the process is paused.

use super::AGE_MAX;
use super::roster::IDENTITY_AGE_MAX;
use runtime::time::Instant;
use std::collections::BTreeMap;
use std::time::Duration;

/// After a failed fetch, lookups of that entry skip the root for this long.
const EXCUSED: Duration = Duration::from_secs(2);
/// Most bytes of all entries. Those that were read first make room.
const BYTES_MAX: usize = 32 << 20;

pub(super) struct DatedCache<V> {
    entries: BTreeMap<String, Entry<V>>,
    bytes: usize,
    /// An answer from before this revision may have been overtaken by a change on its way here.
    floor: u64,
    caught_up: Option<Instant>,
}

struct Entry<V> {
    value: V,
    bytes: usize,
    revision: u64,
    true_at: Instant,
    in_doubt: bool,
    excused: Option<Instant>,
}

/// A cached value, and what it is good for.
pub(super) struct Dated<V> {
    pub value: V,
    /// The root is to be asked before the value is used.
    pub is_due: bool,
    /// It is [`IDENTITY_AGE_MAX`] old, and grants nothing any more.
    pub is_expired: bool,
}

impl<V: Clone> DatedCache<V> {
    pub(super) fn new() -> DatedCache<V> {
        DatedCache { entries: BTreeMap::new(), bytes: 0, floor: 0, caught_up: None }
    }

    /// `live`: the watch is live.
    pub(super) fn get(&self, name: &str, now: Instant, live: bool) -> Option<Dated<V>> {
        let entry = self.entries.get(name)?;
        let age = now.saturating_duration_since(entry.true_at(self.caught_up));
        let is_expired = age >= IDENTITY_AGE_MAX;
        let is_fresh = !entry.in_doubt && !is_expired && (live || age < AGE_MAX);
        let is_excused = entry.excused.is_some_and(|at| now.saturating_duration_since(at) < EXCUSED);
        Some(Dated { value: entry.value.clone(), is_due: !is_fresh && !is_excused, is_expired })
    }

    /// Keep what the root had at `revision`, when it was asked at `asked`, unless something newer is cached.
    pub(super) fn keep(&mut self, name: &str, value: V, bytes: usize, revision: u64, asked: Instant) {
        if self.entries.get(name).is_some_and(|known| known.revision > revision) {
            return;
        }
        self.forget(name);
        while self.bytes + bytes > runtime::shrinkable("view-cache", BYTES_MAX, 6 << 10)
            && let Some(oldest) = self.entries.iter().min_by_key(|(_, entry)| entry.true_at).map(|(name, _)| name.clone())
        {
            self.forget(&oldest);
        }
        self.bytes += bytes;
        let entry = Entry { value, bytes, revision, true_at: asked, in_doubt: revision < self.floor, excused: None };
        self.entries.insert(name.to_owned(), entry);
        // Counting again is cheap while there are few.
        if self.entries.len() <= 16 {
            assert_eq!(self.bytes, self.entries.values().map(|entry| entry.bytes).sum::<usize>(), "each entry is counted once");
        }
    }

    /// Something changed at `revision`, so answers that are on their way may be outdated.
    pub(super) fn raise_floor(&mut self, revision: u64) {
        self.floor = self.floor.max(revision);
    }

    /// The entry changed at `revision`.
    pub(super) fn changed(&mut self, name: &str, revision: u64) {
        self.raise_floor(revision);
        if self.entries.get(name).is_some_and(|entry| entry.revision < revision) {
            self.doubt(name);
        }
    }

    /// Any entry may have changed up to `revision`.
    pub(super) fn all_changed(&mut self, revision: u64) {
        self.raise_floor(revision);
        self.entries.values_mut().filter(|entry| entry.revision < revision).for_each(|entry| entry.doubt(self.caught_up));
    }

    /// Fetch the entry at its next use.
    pub(super) fn doubt(&mut self, name: &str) {
        self.entries.get_mut(name).into_iter().for_each(|entry| entry.doubt(self.caught_up));
    }

    /// The answer to a watch request sent at `asked` was applied in full.
    pub(super) fn catch_up(&mut self, asked: Instant) {
        self.caught_up = Some(asked);
    }

    /// The root cannot be asked at `now`.
    pub(super) fn excuse(&mut self, name: &str, now: Instant) {
        self.entries.get_mut(name).into_iter().for_each(|entry| entry.excused = Some(now));
    }

    /// The entry ended at `revision`. One that was read since stays.
    pub(super) fn ended(&mut self, name: &str, revision: u64) {
        self.raise_floor(revision);
        if self.entries.get(name).is_some_and(|entry| entry.revision < revision) {
            self.forget(name);
        }
    }

    pub(super) fn forget(&mut self, name: &str) {
        self.bytes -= self.entries.remove(name).map_or(0, |entry| entry.bytes);
    }
}

impl<V> Entry<V> {
    fn true_at(&self, caught_up: Option<Instant>) -> Instant {
        caught_up.filter(|_| !self.in_doubt).map_or(self.true_at, |caught_up| caught_up.max(self.true_at))
    }

    fn doubt(&mut self, caught_up: Option<Instant>) {
        (self.true_at, self.in_doubt, self.excused) = (self.true_at(caught_up), true, None);
    }
}

// Not under the simulator: unit tests have no simulated machine, and so no clock.
#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    const FRESH: (bool, bool) = (false, false);
    const DUE: (bool, bool) = (true, false);
    const EXPIRED: (bool, bool) = (true, true);

    /// A cache with the entry `a` of revision 10, and the times in seconds since that was asked for.
    fn cache() -> (DatedCache<u8>, impl Fn(u64) -> Instant) {
        let (mut cache, start) = (DatedCache::new(), runtime::time::now());
        cache.keep("a", 1, 1, 10, start);
        (cache, move |seconds| start + Duration::from_secs(seconds))
    }

    fn state(cache: &DatedCache<u8>, now: Instant, live: bool) -> (bool, bool) {
        cache.get("a", now, live).map(|found| (found.is_due, found.is_expired)).unwrap()
    }

    #[test]
    fn without_a_watch_an_entry_is_fresh_for_5_s_and_no_excuse_carries_it_beyond_30() {
        let (mut cache, at) = cache();
        assert_eq!([4, 5, 29, 30].map(|seconds| state(&cache, at(seconds), false)), [FRESH, DUE, DUE, EXPIRED]);
        cache.excuse("a", at(29));
        assert_eq!([29, 30, 31].map(|seconds| state(&cache, at(seconds), false)), [FRESH, (false, true), EXPIRED]);
    }

    #[test]
    fn the_watch_vouches_for_an_entry_until_it_changes() {
        let (mut cache, at) = cache();
        cache.changed("a", 10);
        cache.changed("other", 11);
        cache.catch_up(at(100));
        assert_eq!([120, 130].map(|seconds| state(&cache, at(seconds), true)), [FRESH, EXPIRED]);
        cache.all_changed(12);
        cache.catch_up(at(120));
        assert_eq!([120, 130].map(|seconds| state(&cache, at(seconds), true)), [DUE, EXPIRED]);
    }

    #[test]
    fn an_answer_that_a_change_overtook_is_not_fresh_and_replaces_no_newer_one() {
        let (mut cache, at) = cache();
        cache.changed("a", 12);
        cache.keep("a", 2, 1, 11, at(1));
        assert_eq!(state(&cache, at(1), true), DUE);
        cache.keep("a", 3, 1, 12, at(1));
        cache.keep("a", 2, 1, 11, at(1));
        assert_eq!((state(&cache, at(1), true), cache.get("a", at(1), true).unwrap().value), (FRESH, 3));
    }

    #[test]
    fn the_entry_that_was_read_first_makes_room() {
        let (mut cache, at) = cache();
        cache.keep("b", 2, BYTES_MAX - 1, 10, at(1));
        cache.keep("c", 3, 1, 10, at(2));
        assert_eq!(["a", "b", "c"].map(|name| cache.get(name, at(2), true).is_some()), [false, true, true]);
    }
}
