//! How the root group stores the [live map](crate::live_map): a head, and a row for each node and drive.

use super::map_changes::{self, ChangedMapRows};
use super::{Verdict, decode_row, numbered, rule_levels, tables};
use crate::Error;
use crate::commands::Reply;
use crate::live_map::{LiveMap, MapDelta, MapDrive, MapHead, MapLimits, MapNode};
use consensus::{Rows, RowsMut};
use protocol::{DriveId, NodeId, wire};
use serde::de::DeserializeOwned;

const HEAD: &[u8] = b"map";
const NODES: &[u8] = b"map-node/";
const NODES_END: &[u8] = b"map-node0";
const DRIVES: &[u8] = b"map-drive/";
const DRIVES_END: &[u8] = b"map-drive0";
/// From level 7 on, a command's reply has no larger map. A session keeps 64 KiB for a retry, which would otherwise never learn its outcome.
const REPLY_BYTES_MAX: usize = 60 << 10;

/// Visits the rows in a range of keys, until the visitor returns false.
pub(super) type Scan<'a> = &'a dyn Fn(&[u8], &[u8], &mut dyn FnMut(&[u8], &[u8]) -> bool);

/// Change the map at the next version, if it is stored. Nothing is written if `change` fails.
pub(super) fn update<T>(rows: &mut RowsMut<'_>, change: impl FnOnce(&mut LiveMap) -> Result<T, String>) -> Result<Option<T>, Error> {
    let Ok(before) = stored(rows) else { return Ok(None) };
    let mut after = before.clone();
    let outcome = change(&mut after).map_err(Error::Refused)?;
    after.head.version += 1;
    store(rows, &before, after);
    Ok(Some(outcome))
}

/// Skip ids and versions after a recovery of the root group.
pub(super) fn skip(rows: &mut RowsMut<'_>) {
    let Ok(before) = stored(rows) else { return };
    let mut after = before.clone();
    after.skip();
    store(rows, &before, after);
}

/// Write the rows that differ.
pub(super) fn store(rows: &mut RowsMut<'_>, before: &LiveMap, after: LiveMap) -> Verdict {
    if *before == after {
        return Verdict::Unchanged(reply(rows, after));
    }
    rows.put(HEAD, &wire::encode(&after.head));
    let mut changed = ChangedMapRows::default();
    changed.nodes.extend(before.nodes.keys().filter(|id| !after.nodes.contains_key(id)));
    changed.nodes.iter().for_each(|id| rows.remove(&numbered(NODES, id.0)));
    for node in after.nodes.values().filter(|node| before.nodes.get(&node.id) != Some(node)) {
        rows.put(&numbered(NODES, node.id.0), &wire::encode(node));
        changed.nodes.insert(node.id);
    }
    for drive in after.drives.values().filter(|drive| before.drives.get(&drive.id) != Some(drive)) {
        rows.put(&numbered(DRIVES, drive.id.0), &wire::encode(drive));
        changed.drives.insert(drive.id);
    }
    map_changes::record(rows, &changed);
    Verdict::Changed(reply(rows, after))
}

fn reply(rows: &RowsMut<'_>, map: LiveMap) -> Reply {
    let is_left_out = tables::standing(rows).level >= rule_levels::LARGE_MAPS
        && wire::encode(&map).len() > runtime::shrinkable("map-reply", REPLY_BYTES_MAX, 0);
    if is_left_out { Reply::Done } else { Reply::Map(Box::new(map)) }
}

pub(super) fn limits(rows: &RowsMut<'_>) -> MapLimits {
    if tables::standing(rows).level >= rule_levels::LARGE_MAPS { MapLimits::FROM_LEVEL_7 } else { MapLimits::BELOW_LEVEL_7 }
}

/// What changed after `revision`, if that is known.
pub(super) fn query_delta(rows: &Rows<'_>, revision: u64) -> Option<MapDelta> {
    let ChangedMapRows { nodes, drives } = map_changes::after(rows, revision)?;
    Some(MapDelta {
        head: query_head(rows)?,
        nodes: nodes.into_iter().map(|id| (id, decode_row(rows.get(&numbered(NODES, id.0))))).collect(),
        drives: drives.into_iter().map(|id| decode_row(rows.get(&numbered(DRIVES, id.0))).expect("drives keep their rows")).collect(),
    })
}

/// The map with only these rows, as far as they exist.
pub(super) fn excerpt(rows: &RowsMut<'_>, node: NodeId, drives: impl Iterator<Item = DriveId>) -> Result<LiveMap, Error> {
    Ok(LiveMap {
        head: head(rows).ok_or_else(not_seeded)?,
        nodes: decode_row(rows.get(&numbered(NODES, node.0))).into_iter().map(|row| (node, row)).collect(),
        drives: drives.filter_map(|id| Some((id, drive(rows, id)?))).collect(),
    })
}

pub(super) fn query_head(rows: &Rows<'_>) -> Option<MapHead> {
    decode_row(rows.get(HEAD))
}

pub(crate) fn head(rows: &RowsMut<'_>) -> Option<MapHead> {
    decode_row(rows.get(HEAD))
}

pub(super) fn drive(rows: &RowsMut<'_>, id: DriveId) -> Option<MapDrive> {
    decode_row(rows.get(&numbered(DRIVES, id.0)))
}

pub(super) fn stored(rows: &RowsMut<'_>) -> Result<LiveMap, Error> {
    Ok(load(head(rows).ok_or_else(not_seeded)?, &|from, to, visit| rows.scan(from, to, visit)))
}

pub(super) fn load(head: MapHead, scan: Scan) -> LiveMap {
    let nodes = values::<MapNode>(scan, NODES, NODES_END).into_iter().map(|node| (node.id, node)).collect();
    LiveMap { head, nodes, drives: values::<MapDrive>(scan, DRIVES, DRIVES_END).into_iter().map(|drive| (drive.id, drive)).collect() }
}

fn values<T: DeserializeOwned>(scan: Scan, from: &[u8], to: &[u8]) -> Vec<T> {
    let mut all = Vec::new();
    scan(from, to, &mut |_, value| {
        all.push(wire::decode(value).expect("rows of the root group are written by this state machine"));
        true
    });
    all
}

pub(super) fn not_seeded() -> Error {
    Error::Unavailable("the cluster's map cannot be changed before level 5".into())
}
