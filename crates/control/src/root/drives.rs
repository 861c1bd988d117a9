//! Drives that were declared lost, and the drives that replace them.
//!
//! Always holds: a drive id is never reused and never collides with a bootstrap id. A lost drive gets one replacement, however often that
//! is requested. The bootstrap row never changes, so what nodes derive from it stays valid.

use super::{Verdict, decode_row, map, map_rows, numbered};
use crate::commands::{Reply, VERSION_2};
use crate::live_map::{FIRST_ORDINAL, MapDrive, Membership};
use crate::rows::NewDrive;
use crate::{Bootstrap, Error};
use consensus::{Rows, RowsMut};
use protocol::{ClusterMap, Drive, DriveId, DriveState, NodeId, SlotPlace, wire};

const PREFIX: &[u8] = b"drive/";
const PREFIX_END: &[u8] = b"drive0";
/// Drives that will not come back with what they held; empty values.
const LOST: &[u8] = b"lost/";
const LOST_END: &[u8] = b"lost0";

/// Most replacement drives that a cluster ever has.
pub const NEW_DRIVES_MAX: usize = 16_384;
/// How many ordinals were given out, over all nodes.
const GIVEN: &[u8] = b"drives-given";
/// Ordinals that a group recovery skips, because lost commands may have used some.
const SKIPPED: u16 = 1024;

/// Add a drive in place of `lost`, which must have been declared lost. Repeating it returns the same drive.
pub(super) fn replace(rows: &mut RowsMut<'_>, lost: DriveId) -> Result<Verdict, Error> {
    map::check_founded(rows)?;
    let all = all(|from, to, visit| rows.scan(from, to, visit));
    if let Some(known) = all.iter().find(|new| new.replaces == lost) {
        return Ok(Verdict::Unchanged(Reply::NewDrive(known.clone())));
    }
    let Some((node, former)) = known(rows, lost, MapDrive::takes_shards) else {
        return Err(Error::Refused(format!("drive {lost} is not known")));
    };
    if !is_lost(rows, lost) {
        return Err(Error::Refused(format!("drive {lost} ({}) was not declared lost", former.label)));
    }
    let given: u16 = decode_row(rows.get(GIVEN)).unwrap_or(0);
    let Some(ordinal) = FIRST_ORDINAL.checked_add(given).filter(|_| all.len() < NEW_DRIVES_MAX) else {
        return Err(Error::Refused(format!("{} drives were replaced, which is the limit", all.len())));
    };
    let limits = map_rows::limits(rows);
    let in_map = map_rows::update(rows, |map| {
        let row = map.member(node)?;
        row.next_ordinal = row.next_ordinal.max(ordinal);
        let (id, old) = (map.next_drive(node)?, map.drive(lost)?);
        if old.state == Membership::Removed {
            return Err(format!("{old} was removed: use `keepstone drive add`"));
        }
        let new = MapDrive { id, uuid: None, lost: false, ..old.clone() };
        old.state = Membership::Removed;
        map.insert_drive(new, limits).map(|()| id)
    })?;
    rows.put(GIVEN, &wire::encode(&(given + 1)));
    let drive = Drive { id: in_map.unwrap_or(DriveId::at_bootstrap(node, ordinal)), state: DriveState::In, ..former };
    let new = NewDrive { node, drive, replaces: lost };
    rows.put(&numbered(PREFIX, new.drive.id.0), &wire::encode(&new));
    Ok(Verdict::Changed(Reply::NewDrive(new)))
}

/// The lowest ordinal that no replacement has.
pub(super) fn next_ordinal(rows: &RowsMut<'_>) -> u16 {
    FIRST_ORDINAL.saturating_add(decode_row(rows.get(GIVEN)).unwrap_or(0))
}

/// Skip ordinals after a recovery of the root group.
pub(super) fn skip(rows: &mut RowsMut<'_>) {
    let given: Option<u16> = decode_row(rows.get(GIVEN));
    rows.put(GIVEN, &wire::encode(&given.unwrap_or(0).saturating_add(SKIPPED)));
}

pub(super) fn query(rows: &Rows<'_>) -> Reply {
    Reply::NewDrives(all(|from, to, visit| rows.scan(from, to, visit)))
}

/// The bootstrap map plus all replacement drives. Replaced drives are marked Out.
pub fn current_map(founding: &ClusterMap, new: &[NewDrive]) -> ClusterMap {
    let mut map = founding.clone();
    map.version += new.len() as u64;
    for NewDrive { node, drive, .. } in new {
        if let Some(node) = map.nodes.iter_mut().find(|known| known.id == *node) {
            node.drives.push(drive.clone());
        }
    }
    for new in new {
        let all = map.nodes.iter_mut().flat_map(|node| &mut node.drives);
        all.filter(|drive| drive.id == new.replaces).for_each(|drive| drive.state = DriveState::Out);
    }
    map
}

/// The node and the label of a drive that the cluster has or had. A drive of the stored map is In if it `takes`.
pub(super) fn known(rows: &RowsMut<'_>, drive: DriveId, takes: fn(&MapDrive) -> bool) -> Option<(NodeId, Drive)> {
    if let Some(row) = map_rows::drive(rows, drive) {
        let state = if takes(&row) { DriveState::In } else { DriveState::Out };
        return Some((row.node, Drive { id: drive, state, weight: row.weight, label: row.label }));
    }
    match decode_row::<Bootstrap>(rows.get(map::BOOTSTRAP))?.map.drive(drive) {
        Some((node, drive)) => Some((node.id, drive.clone())),
        None => decode_row::<NewDrive>(rows.get(&numbered(PREFIX, drive.0))).map(|new| (new.node, new.drive)),
    }
}

/// Check that a drive can take a slot.
pub(super) fn check_takes(rows: &RowsMut<'_>, place: SlotPlace) -> Result<(), String> {
    let Some((node, drive)) = known(rows, place.drive, MapDrive::takes_shards) else {
        return Err(format!("drive {} is not known", place.drive));
    };
    if node != place.node {
        return Err(format!("drive {} is on node {node}, not {}", place.drive, place.node));
    }
    // Gated by version, so that replicas of older builds reach the same result.
    let lost = rows.version() >= VERSION_2 && is_lost(rows, place.drive);
    if drive.state != DriveState::In || lost {
        return Err(format!("drive {} ({}) is out", place.drive, drive.label));
    }
    Ok(())
}

/// The drive will not come back with what it held: its replicas are to be replaced, and it is given none.
pub(super) fn lose_drive(rows: &mut RowsMut<'_>, drive: DriveId) -> Result<Verdict, Error> {
    map::check_founded(rows)?;
    if known(rows, drive, MapDrive::takes_shards).is_none() {
        return Err(Error::Refused(format!("drive {drive} is not known")));
    }
    if is_lost(rows, drive) {
        return Ok(Verdict::Unchanged(Reply::Done));
    }
    if map_rows::drive(rows, drive).is_some_and(|row| row.state == Membership::Removed) {
        return Err(Error::Refused(format!("drive {drive} was removed: use `keepstone drive add`")));
    }
    map_rows::update(rows, |map| map.drive(drive).map(|row| row.lost = true))?;
    note_lost(rows, drive);
    Ok(Verdict::Changed(Reply::Done))
}

pub(super) fn note_lost(rows: &mut RowsMut<'_>, drive: DriveId) {
    rows.put(&numbered(LOST, drive.0), &[]);
}

/// All drives that are lost.
pub(super) fn query_lost(rows: &Rows<'_>) -> Reply {
    Reply::Drives(all_lost(&|from, to, visit| rows.scan(from, to, visit)))
}

pub(super) fn all_lost(scan: map_rows::Scan) -> Vec<DriveId> {
    let mut drives = Vec::new();
    scan(LOST, LOST_END, &mut |key, _| {
        let number = key[LOST.len()..].try_into().expect("keys end in a number of 8 bytes");
        drives.push(DriveId(u64::from_be_bytes(number)));
        drives.len() < crate::live_map::DRIVES_MAX
    });
    drives
}

/// Whether the drive was declared lost.
pub(super) fn is_lost(rows: &RowsMut<'_>, drive: DriveId) -> bool {
    rows.get(&numbered(LOST, drive.0)).is_some()
}

pub(super) fn all(scan: impl FnOnce(&[u8], &[u8], &mut dyn FnMut(&[u8], &[u8]) -> bool)) -> Vec<NewDrive> {
    let mut all = Vec::new();
    scan(PREFIX, PREFIX_END, &mut |_, value| {
        all.push(wire::decode::<NewDrive>(value).expect("rows of the root group are written by this state machine"));
        true
    });
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::{Command, Query};
    use crate::root::testing::Model;
    use consensus::StateMachine;

    fn replaced(model: &mut Model, drive: DriveId) -> Result<NewDrive, Error> {
        match model.apply(Command::ReplaceDrive { drive }).result? {
            Reply::NewDrive(new) => Ok(new),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_lost_drive_is_replaced_by_one_other_and_that_one_in_its_turn() {
        let mut model = Model::founded(1, 2, 3);
        model.0.set_version(VERSION_2);
        let old = DriveId::at_bootstrap(NodeId(2), 1);
        assert!(matches!(replaced(&mut model, old), Err(Error::Refused(_))), "nobody said that it is lost");
        model.apply(Command::LoseDrive { drive: old }).result.unwrap();
        let new = replaced(&mut model, old).unwrap();
        assert_eq!((new.node, new.replaces, new.drive.id), (NodeId(2), old, DriveId::at_bootstrap(NodeId(2), FIRST_ORDINAL)));
        assert_eq!(replaced(&mut model, old), Ok(new.clone()), "said twice, it is replaced once");
        model.apply(Command::LoseDrive { drive: new.drive.id }).result.unwrap();
        let third = replaced(&mut model, new.drive.id).unwrap();
        assert_eq!(third.drive.id, DriveId::at_bootstrap(NodeId(2), FIRST_ORDINAL + 1));
        crate::root::Root.after_recovery(&mut model.0.rows_mut());
        let other = DriveId::at_bootstrap(NodeId(2), 0);
        model.apply(Command::LoseDrive { drive: other }).result.unwrap();
        assert!(replaced(&mut model, other).unwrap().drive.id.0 > third.drive.id.0 + 1000, "lost commands may have given out some");
        let Ok(Reply::NewDrives(all)) = model.query(Query::NewDrives).result else { panic!() };
        assert_eq!(all[..2], [new.clone(), third.clone()]);

        let Ok(Reply::Bootstrap(Some(founding))) = model.query(Query::Bootstrap).result else { panic!() };
        let map = current_map(&founding.map, &[new.clone(), third.clone()]);
        let taking: Vec<DriveId> =
            map.node(NodeId(2)).unwrap().drives.iter().filter(|drive| drive.state == DriveState::In).map(|drive| drive.id).collect();
        assert_eq!(taking, [DriveId::at_bootstrap(NodeId(2), 0), DriveId::at_bootstrap(NodeId(2), 2), third.drive.id]);
    }

    #[test]
    fn the_bytes_of_a_row_stay_as_documented() {
        let drive = Drive { id: DriveId(300), state: DriveState::In, weight: 100, label: "d".into() };
        let new = NewDrive { node: NodeId(2), drive, replaces: DriveId(5) };
        assert_eq!(wire::encode(&new), [1, 2, 0xac, 2, 0, 100, 1, b'd', 5]);
    }
}
