//! Merges the versions that one key has at the source and here, and ranks the missing ones. It does no I/O.
//!
//! Always holds:
//! - Ranks follow the source's times, but its listing and `IsLatest` overrule them. No version gets a second rank.
//! - A copy never replaces what a client wrote here, and never hides a later write.

use metadata::{RankFacts, VersionSource, alias_of};
use protocol::RankedId;
use remote::Entry;
use remote::replica::ReplicaHeader;
use std::collections::BTreeMap;

/// Between the ranks of versions of one millisecond. It leaves room for those that a later listing shows between them.
const RANK_STEP: u64 = 256;
/// A version's rank plus one belongs to the marker that may expire it.
pub(super) const RANK_STEP_MIN: u64 = 2;

/// A version or marker in this store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct DestinationVersion {
    pub facts: RankFacts,
    pub is_null: bool,
    /// Size and ETag; `None` for a marker.
    pub content: Option<(u64, String)>,
    pub modified_ms: u64,
}

/// What this store has of a version of the source.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Counterpart {
    Present(DestinationVersion),
    /// It is to be copied under this id.
    Missing(RankedId),
    /// A client's write stands in its way.
    Superseded,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct KeyPlan {
    pub key: String,
    /// The source's, oldest first.
    pub versions: Vec<(Entry, Counterpart)>,
    /// Imported versions that the source no longer has, oldest first.
    pub gone: Vec<DestinationVersion>,
    /// The number of versions that no import wrote.
    pub own: u64,
    /// An imported version is current, and readers get something else than at the source.
    pub is_stale: bool,
    /// A client's version is current, unless the key is deleted on both sides or the source's latest is `Superseded`.
    pub is_overwritten: bool,
}

impl DestinationVersion {
    pub(super) fn is_imported(&self) -> bool {
        self.facts.source == VersionSource::Import
    }

    /// Names it in a change or removal.
    pub(super) fn header(&self) -> ReplicaHeader {
        let RankedId { rank, name } = self.facts.id;
        ReplicaHeader { name, rank, import: true, null: self.is_null, ..ReplicaHeader::default() }
    }
}

impl KeyPlan {
    /// `source` and `local` are in the order of their listings, newest first. `now_ms` caps the source's times: a rank from the future
    /// would raise those of all later writes.
    pub(super) fn new(key: String, mut source: Vec<Entry>, local: &[DestinationVersion], now_ms: u64) -> KeyPlan {
        source.sort_by_key(|entry| !entry.is_latest);
        let mut unmatched: BTreeMap<Option<u64>, &DestinationVersion> =
            local.iter().map(|version| ((!version.is_null).then_some(version.facts.id.name), version)).collect();
        let own: Vec<&DestinationVersion> = local.iter().filter(|version| !version.is_imported()).collect();
        let mut versions = Vec::new();
        for entry in source.into_iter().rev() {
            let name = foreign_id(&entry).map(alias_of);
            let is_same = |held: &DestinationVersion| {
                held.is_imported() && held.content == content(&entry) && (!held.is_null || held.modified_ms == entry.modified_ms)
            };
            let counterpart = match unmatched.remove(&name) {
                Some(held) if is_same(held) => Counterpart::Present(held.clone()),
                Some(held) if !held.is_imported() => Counterpart::Superseded,
                _ => {
                    let name = name.unwrap_or_else(|| alias_of(&format!("null {} {}", entry.modified_ms, entry.etag)));
                    Counterpart::Missing(RankedId { name, rank: RankedId::rank_at(entry.modified_ms.min(now_ms).max(1)) })
                }
            };
            versions.push((entry, counterpart));
        }
        order(&mut versions);
        for (entry, counterpart) in &mut versions {
            // A version from before its bucket was ranked sorts below all copies, whatever their times.
            if let (Counterpart::Missing(id), Some(newest)) = (&*counterpart, own.first())
                && *id > newest.facts.id
                && entry.modified_ms < newest.modified_ms
            {
                *counterpart = Counterpart::Superseded;
            }
        }
        let mut gone: Vec<DestinationVersion> = unmatched.into_values().filter(|version| version.is_imported()).cloned().collect();
        gone.sort_by_key(|version| version.facts.id);
        let is_stale = local.first().filter(|current| current.is_imported()).is_some_and(|current| match versions.last() {
            Some((latest, counterpart)) if !latest.is_marker => !matches!(counterpart, Counterpart::Present(held) if held == current),
            _ => current.content.is_some(),
        });
        let is_overwritten = local.first().filter(|current| !current.is_imported()).is_some_and(|current| match versions.last() {
            Some((_, Counterpart::Superseded)) => false,
            Some((latest, _)) if !latest.is_marker => true,
            _ => current.content.is_some(),
        });
        KeyPlan { key, versions, gone, own: own.len() as u64, is_stale, is_overwritten }
    }
}

/// The id of a version of the source; `None` for the null version.
pub(super) fn foreign_id(entry: &Entry) -> Option<&str> {
    entry.version_id.as_deref().filter(|id| *id != "null")
}

pub(super) fn content(entry: &Entry) -> Option<(u64, String)> {
    (!entry.is_marker).then(|| (entry.size, entry.etag.clone()))
}

/// Moves the rank of each missing version above its predecessor's, and then below its successor's.
pub(super) fn order(versions: &mut [(Entry, Counterpart)]) {
    let mut below = 0;
    for (_, counterpart) in versions.iter_mut() {
        match counterpart {
            Counterpart::Present(held) => below = held.facts.id.rank,
            Counterpart::Missing(id) => {
                id.rank = id.rank.max(below + RANK_STEP);
                below = id.rank;
            }
            Counterpart::Superseded => {}
        }
    }
    let mut above = u64::MAX;
    for (_, counterpart) in versions.iter_mut().rev() {
        match counterpart {
            Counterpart::Present(held) => above = held.facts.id.rank,
            Counterpart::Missing(id) => {
                id.rank = id.rank.min(above.saturating_sub(RANK_STEP_MIN)).max(RankedId::rank_at(0));
                above = id.rank;
            }
            Counterpart::Superseded => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{BucketId, Revision};
    use quickcheck::quickcheck;
    use std::cmp::Reverse;

    const NOW_MS: u64 = 5;

    /// Version 3 is the null version, and every fifth a marker. Times repeat, go back, and lie ahead.
    fn entry(number: usize, time: u8) -> Entry {
        let (version_id, etag) = (Some(if number == 3 { "null".to_owned() } else { format!("v{number}") }), format!("e{number}"));
        let (is_marker, modified_ms) = (number % 5 == 4, u64::from(time % 8));
        Entry { key: "k".into(), version_id, is_latest: false, is_marker, modified_ms, etag, size: 1, storage_class: None }
    }

    fn stored(entry: &Entry, id: RankedId, source: VersionSource) -> DestinationVersion {
        let facts = RankFacts { id, source, has_alias: true, tags_rank: 0 };
        DestinationVersion { facts, is_null: foreign_id(entry).is_none(), content: content(entry), modified_ms: entry.modified_ms }
    }

    /// `source` is oldest first.
    fn plan(source: &[Entry], local: &[DestinationVersion]) -> KeyPlan {
        KeyPlan::new("k".into(), source.iter().rev().cloned().collect(), local, NOW_MS)
    }

    fn copy(source: &[Entry], local: &mut Vec<DestinationVersion>) {
        for (entry, counterpart) in plan(source, local).versions {
            if let Counterpart::Missing(id) = counterpart {
                local.retain(|held| !held.is_null || foreign_id(&entry).is_some());
                local.push(stored(&entry, id, VersionSource::Import));
            }
        }
        local.sort_by_key(|held| Reverse(held.facts.id));
    }

    quickcheck! {
        fn whatever_an_earlier_pass_saw_the_next_leaves_the_order_of_the_source(versions: Vec<(u8, bool, bool)>) -> bool {
            let listing = |is_late: bool| -> Vec<Entry> {
                let listed = versions.iter().enumerate().filter(|(_, (_, early, late))| if is_late { *late } else { *early });
                listed.map(|(number, (time, ..))| entry(number, *time)).collect()
            };
            let (source, mut local) = (listing(true), Vec::new());
            copy(&listing(false), &mut local);
            copy(&source, &mut local);
            let gone = plan(&source, &local).gone;
            local.retain(|held| !gone.contains(held));
            let after = plan(&source, &local);
            let expected = local.iter().rev().cloned().map(Counterpart::Present);
            !after.is_stale
                && after.versions.into_iter().map(|(_, counterpart)| counterpart).eq(expected)
                && local.iter().all(|held| held.facts.id.time_ms() <= NOW_MS && held.facts.id.rank % 2 == 0)
        }

        fn a_clients_write_stays_and_only_a_later_version_hides_it(times: Vec<u8>, written: u8, is_null: bool, is_old: bool) -> bool {
            let written = entry(if is_null { 3 } else { 1000 }, written);
            let ranked = RankedId { rank: RankedId::rank_at(written.modified_ms), name: u64::MAX };
            let own = stored(&written, if is_old { RankedId::of_revision(BucketId(1), Revision(9)) } else { ranked }, VersionSource::Client);
            let source: Vec<Entry> = times.iter().enumerate().map(|(number, time)| entry(number, *time)).collect();
            let mut local = vec![own.clone()];
            copy(&source, &mut local);
            local.contains(&own)
                && !plan(&[], &local).gone.contains(&own)
                && local.iter().take_while(|held| **held != own).all(|held| held.modified_ms >= own.modified_ms)
        }
    }

    #[test]
    fn the_latest_version_is_current_whatever_its_place_and_time() {
        let (source, mut local) = ([Entry { is_latest: true, ..entry(0, 1) }, entry(1, 4)], Vec::new());
        copy(&source, &mut local);
        assert_eq!(local[0].content, content(&source[0]));
    }

    #[test]
    fn a_key_is_stale_if_readers_would_get_something_else_than_at_the_source() {
        let (object, marker, mut local) = (entry(3, 1), entry(4, 2), Vec::new());
        copy(&[object.clone(), marker], &mut local);
        assert!(plan(&[object], &local).is_stale, "undeleted");
        assert!(!plan(&[], &local).is_stale, "deleted on both sides");
        assert!(plan(&[], &local[1..]).is_stale, "deleted");
        assert!(plan(&[entry(3, 2)], &local[1..]).is_stale, "overwritten with the same bytes");
    }
}
