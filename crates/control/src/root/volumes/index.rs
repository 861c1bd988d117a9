//! The index from drives to the volumes that have a slot on them.
//!
//! Always holds once the map is stored: a layout and its index rows are written by one command. Older volumes are indexed in pages.

use super::{PAGE_MAX, PREFIX, PREFIX_END, find_mut};
use crate::Error;
use crate::commands::Reply;
use crate::root::{decode_row, map_rows, numbered};
use consensus::{Rows, RowsMut};
use protocol::{DriveId, Volume, VolumeId, wire};

/// Followed by a drive and a volume; empty values.
const ON: &[u8] = b"on/";
/// The last of the older volumes that was indexed.
const FILLED: &[u8] = b"map-indexed";

/// Call before `volume` is stored.
pub(super) fn follow(rows: &mut RowsMut<'_>, volume: &Volume) {
    if map_rows::head(rows).is_none() {
        return;
    }
    let former = find_mut(rows, volume.id).map_or(Vec::new(), |former| former.slots);
    former.iter().filter(|slot| !volume.slots.contains(slot)).for_each(|slot| rows.remove(&key(slot.drive, volume.id.0)));
    volume.slots.iter().filter(|slot| !former.contains(slot)).for_each(|slot| rows.put(&key(slot.drive, volume.id.0), &[]));
}

/// Call when `volume` is removed.
pub(super) fn forget(rows: &mut RowsMut<'_>, volume: &Volume) {
    volume.slots.iter().for_each(|slot| rows.remove(&key(slot.drive, volume.id.0)));
}

/// Index the next page of volumes. True if it was the last.
pub(crate) fn fill_page(rows: &mut RowsMut<'_>) -> bool {
    let after: u64 = decode_row(rows.get(FILLED)).unwrap_or(0);
    let mut page: Vec<Volume> = Vec::new();
    rows.scan(&numbered(PREFIX, after + 1), PREFIX_END, &mut |_, value| {
        page.push(wire::decode(value).expect("rows of the root group are written by this state machine"));
        page.len() < PAGE_MAX as usize
    });
    for volume in &page {
        volume.slots.iter().for_each(|slot| rows.put(&key(slot.drive, volume.id.0), &[]));
    }
    rows.put(FILLED, &wire::encode(&page.last().map_or(after, |last| last.id.0)));
    page.len() < PAGE_MAX as usize
}

pub(crate) fn first_on(rows: &RowsMut<'_>, drive: DriveId) -> Option<VolumeId> {
    rows.first(&key(drive, 0), &key(drive, u64::MAX)).map(|(key, _)| volume_in(&key))
}

pub(crate) fn query(rows: &Rows<'_>, drive: DriveId, after: VolumeId, max: u32) -> Result<Reply, Error> {
    if !map_rows::query_head(rows).is_some_and(|head| head.indexed) {
        return Err(Error::Unavailable("the volumes are not indexed yet".into()));
    }
    let mut ids = Vec::new();
    rows.scan(&key(drive, after.0.saturating_add(1)), &key(drive, u64::MAX), &mut |key, _| {
        ids.push(volume_in(key));
        ids.len() < max.min(PAGE_MAX) as usize
    });
    let volume = |id: VolumeId| decode_row(rows.get(&numbered(PREFIX, id.0))).expect("an index row stands for a volume row");
    Ok(Reply::Volumes(ids.into_iter().map(volume).collect()))
}

pub(super) fn volume_in(key: &[u8]) -> VolumeId {
    VolumeId(u64::from_be_bytes(*key.last_chunk().expect("keys end in a number of 8 bytes")))
}

fn key(drive: DriveId, volume: u64) -> Vec<u8> {
    numbered(&numbered(ON, drive.0), volume)
}
