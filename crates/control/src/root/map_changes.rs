//! Which rows of the map changed lately, so that a node can follow the map without reading all of it. Kept from level 7 on.
//!
//! Always holds: every change after the log's base revision is listed. A recovery of the root group ends the log, because nodes may know
//! changes that the group forgot. The next log has a base above all their revisions.

use super::{counters, decode_row, numbered, rule_levels, tables};
use consensus::{Rows, RowsMut};
use protocol::{DriveId, NodeId, wire};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const EXTENT: &[u8] = b"map-changes";
/// Followed by the revision of the change.
const PREFIX: &[u8] = b"map-change/";
const PREFIX_END: &[u8] = b"map-change0";
/// Most changes that are listed.
pub(super) const CHANGES_MAX: u32 = 1024;

#[derive(Serialize, Deserialize)]
struct LogExtent {
    base_revision: u64,
    changes: u32,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct ChangedMapRows {
    pub nodes: BTreeSet<NodeId>,
    pub drives: BTreeSet<DriveId>,
}

/// List what the command that is being applied has changed. At most once a command.
pub(super) fn record(rows: &mut RowsMut<'_>, changed: &ChangedMapRows) {
    if tables::standing(rows).level < rule_levels::LARGE_MAPS {
        return;
    }
    let revision = counters(rows).revision + 1;
    let Some(mut extent) = decode_row::<LogExtent>(rows.get(EXTENT)) else {
        return rows.put(EXTENT, &wire::encode(&LogExtent { base_revision: revision, changes: 0 }));
    };
    rows.put(&numbered(PREFIX, revision), &wire::encode(changed));
    if extent.changes < runtime::shrinkable("map-changes", CHANGES_MAX, 2) {
        extent.changes += 1;
    } else {
        let (oldest, _) = rows.first(PREFIX, PREFIX_END).expect("a change was just listed");
        extent.base_revision = u64::from_be_bytes(oldest[PREFIX.len()..].try_into().expect("keys end in a number of 8 bytes"));
        rows.remove(&oldest);
    }
    rows.put(EXTENT, &wire::encode(&extent));
}

pub(super) fn forget_all(rows: &mut RowsMut<'_>) {
    while let Some((key, _)) = rows.first(PREFIX, PREFIX_END) {
        rows.remove(&key);
    }
    rows.remove(EXTENT);
}

/// The rows that changed after `revision`; `None` if the log does not reach back so far.
pub(super) fn after(rows: &Rows<'_>, revision: u64) -> Option<ChangedMapRows> {
    decode_row::<LogExtent>(rows.get(EXTENT)).filter(|extent| extent.base_revision <= revision)?;
    let mut all = ChangedMapRows::default();
    rows.scan(&numbered(PREFIX, revision.saturating_add(1)), PREFIX_END, &mut |_, value| {
        let ChangedMapRows { nodes, drives } = wire::decode(value).expect("rows of the root group are written by this state machine");
        all.nodes.extend(nodes);
        all.drives.extend(drives);
        true
    });
    Some(all)
}
