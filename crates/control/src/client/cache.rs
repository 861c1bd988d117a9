//! A bounded cache of the root group's answers. Stale entries are safe, because every action based on them is fenced.
//!
//! An entry is *covered* if the cache will receive every later change to it. While the watch is live, a covered entry is fresh at any age.

use runtime::time::Instant;
use std::collections::BTreeMap;
use std::time::Duration;

/// At most `max` entries; the one that was entered first makes room.
pub(crate) struct Cache<K, V> {
    entries: BTreeMap<K, Entry<V>>,
    /// Keys by the order in which they were entered.
    order: BTreeMap<u64, K>,
    entered: u64,
    max: usize,
    age_max: Duration,
}

struct Entry<V> {
    value: V,
    /// `None`: too old, whatever the time.
    since: Option<Instant>,
    /// The root revision at which the value was read; 0 if unknown.
    revision: u64,
    covered: bool,
    order: u64,
}

impl<V> Entry<V> {
    fn doubt(&mut self) {
        (self.since, self.covered) = (None, false);
    }
}

/// What the cache knows of a key.
pub(crate) enum CacheLookup<V> {
    Fresh(V),
    /// Older than the cache's age: good enough where the root cannot be asked.
    Stale(V),
    Absent,
}

impl<K: Ord + Clone, V: Clone> Cache<K, V> {
    pub(crate) fn new(max: usize, age_max: Duration) -> Cache<K, V> {
        Cache { entries: BTreeMap::new(), order: BTreeMap::new(), entered: 0, max, age_max }
    }

    /// `live`: the watch is live, so covered entries are fresh.
    pub(crate) fn get(&self, key: &K, now: Instant, live: bool) -> CacheLookup<V> {
        let Some(entry) = self.entries.get(key) else { return CacheLookup::Absent };
        let young = entry.since.is_some_and(|since| now.saturating_duration_since(since) < self.age_max);
        if young || (live && entry.covered) { CacheLookup::Fresh(entry.value.clone()) } else { CacheLookup::Stale(entry.value.clone()) }
    }

    /// The entry, however old.
    pub(crate) fn peek(&self, key: &K) -> Option<&V> {
        self.entries.get(key).map(|entry| &entry.value)
    }

    /// Insert a value read at `revision` (0 if unknown), unless the cached one is newer.
    pub(crate) fn put(&mut self, key: K, value: V, now: Instant, revision: u64, covered: bool) {
        if revision > 0 && self.entries.get(&key).is_some_and(|known| known.revision > revision) {
            return;
        }
        self.forget(&key);
        if self.entries.len() >= self.max
            && let Some((_, oldest)) = self.order.pop_first()
        {
            self.entries.remove(&oldest);
        }
        self.entered += 1;
        self.order.insert(self.entered, key.clone());
        self.entries.insert(key, Entry { value, since: Some(now), revision, covered, order: self.entered });
        assert_eq!(self.entries.len(), self.order.len(), "an entry without a place in the order would never be evicted");
        assert!(self.entries.len() <= self.max, "room was made for the new entry");
    }

    /// Apply a pushed change to an older cached entry, which becomes covered. An absent key stays absent.
    pub(crate) fn renew(&mut self, key: &K, value: V, now: Instant, revision: u64) {
        if let Some(entry) = self.entries.get_mut(key).filter(|entry| entry.revision < revision) {
            *entry = Entry { value, since: Some(now), revision, covered: true, order: entry.order };
        }
    }

    /// The entry counts as young again.
    pub(crate) fn touch(&mut self, key: &K, now: Instant) {
        if let Some(entry) = self.entries.get_mut(key) {
            entry.since = Some(now);
        }
    }

    /// Changes up to `revision` may have been missed: mark all older entries stale.
    pub(crate) fn doubt(&mut self, revision: u64) {
        self.entries.values_mut().filter(|entry| entry.revision < revision).for_each(Entry::doubt);
    }

    /// Mark one entry stale. It is kept, because the root may be unreachable for a long time.
    pub(crate) fn doubt_one<Q: Ord + ?Sized>(&mut self, key: &Q)
    where
        K: std::borrow::Borrow<Q>,
    {
        self.entries.get_mut(key).into_iter().for_each(Entry::doubt);
    }

    /// All values, however old.
    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.entries.values().map(|entry| &entry.value)
    }

    /// What is covered.
    pub(crate) fn covered(&self) -> impl Iterator<Item = &V> {
        self.entries.values().filter(|entry| entry.covered).map(|entry| &entry.value)
    }

    /// Forget the entry, unless it was read at `revision` or later.
    pub(crate) fn forget_before(&mut self, key: &K, revision: u64) {
        if self.entries.get(key).is_some_and(|entry| entry.revision < revision) {
            self.forget(key);
        }
    }

    pub(crate) fn forget<Q: Ord + ?Sized>(&mut self, key: &Q)
    where
        K: std::borrow::Borrow<Q>,
    {
        if let Some(entry) = self.entries.remove(key) {
            self.order.remove(&entry.order);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_entered_makes_room_and_age_makes_stale() {
        let now = runtime::time::now();
        let mut cache = Cache::new(2, Duration::from_secs(5));
        cache.put(1, "one", now, 0, false);
        cache.put(2, "two", now, 0, false);
        cache.put(1, "uno", now, 0, false);
        cache.put(3, "three", now, 0, false);
        assert!(matches!(cache.get(&2, now, true), CacheLookup::Absent));
        assert!(matches!(cache.get(&1, now, true), CacheLookup::Fresh("uno")));
        assert!(matches!(cache.get(&3, now + Duration::from_secs(5), true), CacheLookup::Stale("three")));
        cache.forget(&3);
        assert!(matches!(cache.get(&3, now, true), CacheLookup::Absent));
        assert_eq!((cache.entries.len(), cache.order.len()), (1, 1));
    }

    #[test]
    fn what_is_covered_is_fresh_while_changes_are_heard_of_and_no_longer() {
        let now = runtime::time::now();
        let late = now + Duration::from_secs(60);
        let mut cache = Cache::new(9, Duration::from_secs(5));
        cache.put(1, "one", now, 7, true);
        cache.put(2, "two", now, 7, false);
        assert!(matches!(cache.get(&1, late, true), CacheLookup::Fresh("one")));
        assert!(matches!(cache.get(&1, late, false), CacheLookup::Stale("one")));
        assert!(matches!(cache.get(&2, late, true), CacheLookup::Stale("two")));
        cache.touch(&2, late);
        assert!(matches!(cache.get(&2, late, false), CacheLookup::Fresh("two")));
        // A late answer does not overwrite a newer pushed change.
        cache.renew(&2, "zwei", now, 9);
        cache.put(2, "two", late, 8, false);
        assert!(matches!(cache.get(&2, late, true), CacheLookup::Fresh("zwei")));
        cache.renew(&2, "two", late, 9);
        cache.renew(&3, "three", late, 9);
        assert_eq!((cache.peek(&2), cache.peek(&3)), (Some(&"zwei"), None));
        cache.doubt(8);
        assert!(matches!(cache.get(&1, now, true), CacheLookup::Stale("one")));
        assert!(matches!(cache.get(&2, late, true), CacheLookup::Fresh("zwei")));
        assert_eq!(cache.covered().collect::<Vec<_>>(), [&"zwei"]);
        cache.doubt_one(&2);
        cache.doubt_one(&3);
        assert!(matches!(cache.get(&2, late, true), CacheLookup::Stale("zwei")));
        assert_eq!(cache.covered().count(), 0);
        // An answer of the same moment settles it, an older one does not.
        cache.put(2, "two", late, 8, true);
        assert!(matches!(cache.get(&2, late, true), CacheLookup::Stale("zwei")));
        cache.put(2, "zwei", late, 9, true);
        assert!(matches!(cache.get(&2, late, true), CacheLookup::Fresh("zwei")));
    }
}
