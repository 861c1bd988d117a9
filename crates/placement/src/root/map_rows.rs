//! How the root group stores the [live map](crate::live_map): a head, and a row for each node and drive.

use super::{Verdict, decode_row, numbered};
use crate::Error;
use crate::commands::Reply;
use crate::live_map::{LiveMap, MapDrive, MapHead, MapNode};
use consensus::{Rows, RowsMut};
use protocol::{DriveId, wire};
use serde::de::DeserializeOwned;

const HEAD: &[u8] = b"map";
const NODES: &[u8] = b"map-node/";
const NODES_END: &[u8] = b"map-node0";
const DRIVES: &[u8] = b"map-drive/";
const DRIVES_END: &[u8] = b"map-drive0";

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
        return Verdict::Unchanged(Reply::Map(Box::new(after)));
    }
    rows.put(HEAD, &wire::encode(&after.head));
    before.nodes.keys().filter(|id| !after.nodes.contains_key(id)).for_each(|id| rows.remove(&numbered(NODES, id.0)));
    for node in after.nodes.values().filter(|node| before.nodes.get(&node.id) != Some(node)) {
        rows.put(&numbered(NODES, node.id.0), &wire::encode(node));
    }
    for drive in after.drives.values().filter(|drive| before.drives.get(&drive.id) != Some(drive)) {
        rows.put(&numbered(DRIVES, drive.id.0), &wire::encode(drive));
    }
    Verdict::Changed(Reply::Map(Box::new(after)))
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
