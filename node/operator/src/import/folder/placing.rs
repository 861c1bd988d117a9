//! Finds a place for each exported version of a key among those that it has here. It does no I/O.
//!
//! Unlike another store, an export may come from this very bucket. Then clients' versions here are its own, and an id can name two writes:
//! one on each side of a metadata restore.
//!
//! Always holds: a copy replaces no version, and sorts below each one here that is not older.

use crate::import::plan::{Counterpart, DestinationVersion, RANK_STEP_MIN, content, foreign_id, order};
use metadata::alias_of;
use protocol::RankedId;
use remote::Entry;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum VersionPlace {
    Present(DestinationVersion),
    /// It is to be copied under this id.
    Free(RankedId),
    /// It is a null version, and a later write has replaced it.
    Outdated,
    /// It is a null version, and the key has an earlier one here.
    Occupied,
    /// It belongs below versions that leave no rank there.
    NoRank,
}

/// All three lists are newest first. `now_ms` caps the times of `exported`.
pub(super) fn places(exported: &[Entry], local: &[DestinationVersion], now_ms: u64) -> Vec<VersionPlace> {
    let (mut versions, mut others) = counterparts(exported, local, now_ms);
    order(&mut versions);
    others.sort_by_key(|held| held.modified_ms);
    let ranks = BTreeSet::from_iter(local.iter().map(|held| held.facts.id.rank));
    // The lowest id that must stay above the versions that follow.
    let mut ceiling = RankedId { rank: u64::MAX, name: 0 };
    let mut places = Vec::new();
    for (entry, counterpart) in versions.into_iter().rev() {
        while let Some(later) = others.pop_if(|held| held.modified_ms >= entry.modified_ms) {
            ceiling = ceiling.min(later.facts.id);
        }
        let replaces_it =
            |held: &DestinationVersion| held.modified_ms > entry.modified_ms && (held.is_null || held.content == content(&entry));
        places.push(match counterpart {
            Counterpart::Present(held) => {
                ceiling = ceiling.min(held.facts.id);
                VersionPlace::Present(held)
            }
            Counterpart::Superseded if local.iter().any(replaces_it) => VersionPlace::Outdated,
            Counterpart::Superseded => VersionPlace::Occupied,
            Counterpart::Missing(id) => {
                let id = id_below(ceiling, &entry, id, &ranks);
                ceiling = id.unwrap_or(ceiling);
                id.map_or(VersionPlace::NoRank, VersionPlace::Free)
            }
        });
    }
    places
}

/// Whether clients find a copy under the id that it has in the export.
pub(super) fn keeps_id(entry: &Entry, id: RankedId) -> bool {
    foreign_id(entry).is_none_or(|text| alias_of(text) == id.name || RankedId::parse(text) == Some(id))
}

/// The exported versions, oldest first, and the local ones that are none of them.
fn counterparts<'a>(
    exported: &[Entry],
    local: &'a [DestinationVersion],
    now_ms: u64,
) -> (Vec<(Entry, Counterpart)>, Vec<&'a DestinationVersion>) {
    let name_of = |held: &DestinationVersion| {
        (!held.is_null).then(|| if held.facts.has_alias { held.facts.id.name } else { alias_of(&held.facts.id.to_string()) })
    };
    let names = BTreeSet::from_iter(local.iter().map(name_of));
    let mut unmatched = BTreeMap::<_, Vec<&DestinationVersion>>::new();
    for held in local {
        unmatched.entry((held.modified_ms, held.content.clone())).or_default().push(held);
    }
    let mut versions = Vec::new();
    for entry in exported.iter().rev() {
        let name = foreign_id(entry).map(alias_of);
        let alike = unmatched.entry((entry.modified_ms, content(entry))).or_default();
        let is_renamed = |held: &&DestinationVersion| name.is_some() && held.is_imported() && !held.is_null && !held.facts.has_alias;
        let found = alike.iter().position(|held| name_of(held) == name).or_else(|| alike.iter().rposition(is_renamed));
        let is_taken = names.contains(&name);
        let counterpart = match found {
            Some(position) => Counterpart::Present(alike.remove(position).clone()),
            None if is_taken && name.is_none() => Counterpart::Superseded,
            None => {
                let new_name = || alias_of(&format!("{} {} {}", foreign_id(entry).unwrap_or("null"), entry.modified_ms, entry.etag));
                let name = name.filter(|_| !is_taken).unwrap_or_else(new_name);
                Counterpart::Missing(RankedId { name, rank: RankedId::rank_at(entry.modified_ms.min(now_ms).max(1)) })
            }
        };
        versions.push((entry.clone(), counterpart));
    }
    (versions, unmatched.into_values().flatten().collect())
}

fn id_below(ceiling: RankedId, entry: &Entry, wanted: RankedId, taken_ranks: &BTreeSet<u64>) -> Option<RankedId> {
    if !ceiling.is_old() {
        let rank = wanted.rank.min(ceiling.rank.saturating_sub(RANK_STEP_MIN));
        return (rank >= RankedId::rank_at(0)).then_some(RankedId { rank, ..wanted });
    }
    // A version from before its bucket was ranked sorts below every time. Only an id of the same kind and name fits under it.
    let own = foreign_id(entry).and_then(RankedId::parse).filter(|id| id.name == ceiling.name && (1..ceiling.rank).contains(&id.rank));
    let mut candidates = own.map(|id| id.rank).into_iter().chain((1..ceiling.rank).rev());
    candidates.find(|rank| !taken_ranks.contains(rank)).map(|rank| RankedId { rank, ..ceiling })
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::{RankFacts, VersionSource};
    use std::cmp::Reverse;

    fn written(rank: u64, modified_ms: u64, etag: &str) -> DestinationVersion {
        let facts = RankFacts { id: RankedId { rank, name: 7 }, source: VersionSource::Client, has_alias: false, tags_rank: 0 };
        DestinationVersion { facts, is_null: false, content: Some((1, etag.to_owned())), modified_ms }
    }

    fn exported(held: &DestinationVersion) -> Entry {
        let version_id = Some(held.header().version_id());
        let (size, etag) = held.content.clone().unwrap();
        Entry {
            key: "k".into(),
            version_id,
            is_latest: false,
            is_marker: false,
            modified_ms: held.modified_ms,
            etag,
            size,
            storage_class: None,
        }
    }

    #[test]
    fn a_null_version_never_takes_the_place_of_another() {
        let null = |modified_ms, etag| DestinationVersion { is_null: true, ..written(5, modified_ms, etag) };
        let place = |held| places(&[exported(&null(2, "a"))], &[held], 9).remove(0);
        assert_eq!(place(null(2, "a")), VersionPlace::Present(null(2, "a")));
        assert_eq!(place(null(3, "b")), VersionPlace::Outdated);
        assert_eq!(place(null(1, "b")), VersionPlace::Occupied);
    }

    #[test]
    fn a_lost_version_keeps_its_id_below_a_later_one_of_its_bucket() {
        let lost = written(5, 1, "a");
        assert_eq!(places(&[exported(&lost)], &[written(9, 2, "b")], 9), [VersionPlace::Free(lost.facts.id)]);
        assert_eq!(places(&[exported(&lost)], &[written(1, 2, "b")], 9), [VersionPlace::NoRank]);
    }

    quickcheck::quickcheck! {
        fn two_branches_of_a_key_merge_once_and_no_copy_hides_a_later_write(writes: Vec<(bool, bool)>, is_ranked: bool) -> bool {
            let mut lost = Vec::new();
            let mut local = Vec::new();
            for ((is_lost, is_here), time) in writes.into_iter().take(30).zip(1u64..) {
                // Both branches count their revisions from the same number.
                let write = |before: usize, etag| written(if is_ranked { RankedId::rank_at(time) } else { 100 + before as u64 }, time, etag);
                if is_lost {
                    lost.insert(0, exported(&write(lost.len(), "lost")));
                }
                if is_here {
                    local.insert(0, write(local.len(), "here"));
                }
            }
            let own = local.clone();
            for (entry, place) in lost.iter().zip(places(&lost, &own, 99)) {
                let VersionPlace::Free(id) = place else { return false };
                if own.iter().any(|held| held.facts.id == id || (held.facts.id < id && held.modified_ms >= entry.modified_ms)) {
                    return false;
                }
                let has_alias = foreign_id(entry).map(alias_of) == Some(id.name);
                let facts = RankFacts { id, source: VersionSource::Import, has_alias, tags_rank: 0 };
                local.push(DestinationVersion { facts, ..written(0, entry.modified_ms, "lost") });
            }
            local.sort_by_key(|held| Reverse(held.facts.id));
            places(&lost, &local, 99).iter().all(|place| matches!(place, VersionPlace::Present(_)))
        }
    }
}
