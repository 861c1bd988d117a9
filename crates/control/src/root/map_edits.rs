//! The commands that change the [live map](crate::live_map), with the checks that need other rows.
//!
//! Always holds: a drive that is not lost is removed only while no volume, work or group names it. It takes nothing by then, so no late
//! command can name it again.

use super::map_rows::{Scan, excerpt, head, limits, load, not_seeded, query_delta, query_head, store, stored, update};
use super::volumes::{self, index, uses, works};
use super::{Counters, SKIPPED, Verdict, decode_row, drives, groups, map, rule_levels, tables};
use crate::Error;
use crate::commands::Reply;
use crate::live_map::{DriveFacts, LiveMap, MapDrive, MapEdit, MapHead, Membership, Resizing};
use consensus::{Rows, RowsMut};
use protocol::NodeId;

/// Store the map that follows from the bootstrap. Repeating it changes nothing.
pub(super) fn seed(rows: &mut RowsMut<'_>, counters: &Counters, mark: u128) -> Result<Verdict, Error> {
    if let Ok(map) = stored(rows) {
        return Ok(Verdict::Unchanged(Reply::Map(Box::new(map))));
    }
    if tables::standing(rows).level < rule_levels::LIVE_MAP {
        return Err(not_seeded());
    }
    let scan: Scan = &|from, to, visit| rows.scan(from, to, visit);
    let mut map = LiveMap::founded(&map::stored(rows)?, &drives::all(scan), &drives::all_lost(scan));
    // A recovery may have lost an earlier seed, and all that followed it.
    (0..counters.revision / SKIPPED).for_each(|_| map.skip());
    map.nodes.values_mut().for_each(|node| node.next_ordinal = drives::next_ordinal(rows));
    (map.head.mark, map.head.version, map.head.indexed) = (Some(mark), map.head.version + 1, index::fill_page(rows));
    let empty = LiveMap { head: map.head.clone(), nodes: Default::default(), drives: Default::default() };
    Ok(store(rows, &empty, map))
}

/// Index the next volumes that are older than the map.
pub(super) fn index_volumes(rows: &mut RowsMut<'_>) -> Result<Verdict, Error> {
    let head = head(rows).ok_or_else(not_seeded)?;
    if head.indexed {
        return Ok(Verdict::Unchanged(Reply::Done));
    }
    if index::fill_page(rows) {
        update(rows, |map| Ok(std::mem::replace(&mut map.head.indexed, true)))?;
    }
    Ok(Verdict::Changed(Reply::Done))
}

pub(super) fn edit(rows: &mut RowsMut<'_>, counters: &mut Counters, version: Option<u64>, edit: &MapEdit) -> Result<Verdict, Error> {
    let before = stored(rows)?;
    if version.is_some_and(|version| version != before.head.version) {
        return Err(Error::StaleAttempt);
    }
    let after = before.edited_within(edit, limits(rows)).map_err(Error::Refused)?;
    follow_edit(rows, counters, &before, &after, edit)?;
    Ok(store(rows, &before, after))
}

pub(super) fn resize(
    rows: &mut RowsMut<'_>,
    counters: &mut Counters,
    version: u64,
    resizing: &Resizing,
    edit: Option<&MapEdit>,
) -> Result<Verdict, Error> {
    // An older replica of a partition could not read the dismissal of a voter.
    if tables::standing(rows).level < rule_levels::VOTER_RESIZING {
        return Err(Error::Unavailable("the number of voters cannot be set before level 8".into()));
    }
    let before = stored(rows)?;
    if version != before.head.version {
        return Err(Error::StaleAttempt);
    }
    let after = before.resized(resizing, edit).map_err(Error::Refused)?;
    if let Some(edit) = edit {
        follow_edit(rows, counters, &before, &after, edit)?;
    }
    if after != before {
        groups::want_exactly(rows, after.head.voters);
    }
    Ok(store(rows, &before, after))
}

/// The checks and changes of other rows that go with `edit`. Nothing is written if it fails.
fn follow_edit(rows: &mut RowsMut<'_>, counters: &mut Counters, before: &LiveMap, after: &LiveMap, edit: &MapEdit) -> Result<(), Error> {
    match edit {
        _ if after == before => {}
        MapEdit::Remove { drives, .. } => drives.iter().try_for_each(|id| check_empty(rows, &before.head, &before.drives[id]))?,
        // The machine may be a copy, and a gateway may still append to the original.
        MapEdit::SetNode { node, .. } if before.nodes[node].address != after.nodes[node].address => {
            volumes::seal_all(rows, counters, |volume| volume.slots.iter().any(|slot| slot.node == *node));
        }
        // Objects that are written from now on must get what the class promises.
        MapEdit::SetClass { .. } | MapEdit::DefineClass { .. } => {
            uses::raise_generation(rows, counters);
            volumes::seal_all(rows, counters, |_| true);
            groups::want(rows, after.head.voters);
        }
        MapEdit::Readmit { .. } => after.lost().into_iter().for_each(|drive| drives::note_lost(rows, drive)),
        _ => {}
    }
    Ok(())
}

/// An announcement changes no failure domain, so the rows that it names decide its outcome.
pub(super) fn announce(rows: &mut RowsMut<'_>, node: NodeId, address: Option<String>, drives: Vec<DriveFacts>) -> Result<Verdict, Error> {
    let before = excerpt(rows, node, drives.iter().map(|facts| facts.drive))?;
    let after = before.edited(&MapEdit::Announce { node, address, drives }).map_err(Error::Refused)?;
    Ok(match store(rows, &before, after) {
        Verdict::Changed(_) => Verdict::Changed(Reply::Done),
        Verdict::Unchanged(_) => Verdict::Unchanged(Reply::Done),
    })
}

fn check_empty(rows: &RowsMut<'_>, head: &MapHead, drive: &MapDrive) -> Result<(), Error> {
    let why = if drive.state == Membership::Removed {
        return Ok(());
    } else if let Some(group) = groups::all(rows).iter().find(|group| group.doubtful || group.drives().any(|used| used == drive.id)) {
        format!("group {} may have a replica on it", group.group)
    } else if drive.lost {
        return Ok(());
    } else if !head.indexed {
        "the volumes are still being indexed".to_owned()
    } else if let Some(volume) = index::first_on(rows, drive.id).or_else(|| works::first_onto(rows, drive.id)) {
        format!("volume {volume} has a slot on it")
    } else {
        return Ok(());
    };
    Err(Error::Refused(format!("{drive} is not known to be empty: {why}")))
}

pub(super) fn query(rows: &Rows<'_>) -> Result<Reply, Error> {
    let scan: Scan = &|from, to, visit| rows.scan(from, to, visit);
    let founded = || Some(LiveMap::founded(&decode_row(rows.get(map::BOOTSTRAP))?, &drives::all(scan), &drives::all_lost(scan)));
    let map = query_head(rows).map(|head| load(head, scan)).or_else(founded);
    map.map(|map| Reply::Map(Box::new(map))).ok_or_else(|| Error::Unavailable("the cluster is not founded yet".into()))
}

pub(super) fn query_since(rows: &Rows<'_>, counters: &Counters, revision: u64) -> Result<Reply, Error> {
    let delta = query_delta(rows, revision).filter(|_| revision <= counters.revision);
    delta.map_or_else(|| query(rows), |delta| Ok(Reply::MapDelta(Box::new(delta))))
}

#[cfg(test)]
mod tests;
