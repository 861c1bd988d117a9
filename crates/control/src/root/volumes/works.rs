//! Work on sealed volumes: the planned move or rebuild of one slot.
//!
//! Always holds: a volume has at most one work, under an attempt that is never reused. Only that attempt can finish or abandon it. One
//! command switches the layout and raises the epoch, because caches order layouts by epoch.

use crate::Error;
use crate::commands::{Reply, VERSION_9};
use crate::root::{Counters, Verdict, decode_row, drives, map_rows, numbered, volumes};
use crate::rows::{Plan, Work};
use consensus::{Rows, RowsMut};
use protocol::{DriveId, Epoch, SlotPlace, Volume, VolumeId, VolumeState, wire};

/// Most works at a time: bounds what a leader holds and what one query returns.
pub const WORKS_MAX: usize = 1024;
/// The same once all root replicas know level 7.
pub const LEVEL_7_WORKS_MAX: usize = 4096;

const PREFIX: &[u8] = b"work/";
const PREFIX_END: &[u8] = b"work0";

/// Most works at a time under this version of the root group's commands.
pub fn works_max(version: u32) -> usize {
    if version >= VERSION_9 { LEVEL_7_WORKS_MAX } else { WORKS_MAX }
}

/// Drop all works of a restored root group. Its search for forgotten volumes finds what came of them.
pub(crate) fn forget_all(rows: &mut RowsMut<'_>) {
    while let Some((key, _)) = rows.first(PREFIX, PREFIX_END) {
        rows.remove(&key);
    }
}

/// Begin the work. Repeating it returns the same work.
pub(crate) fn begin(rows: &mut RowsMut<'_>, counters: &mut Counters, id: VolumeId, epoch: Epoch, plan: Plan) -> Result<Verdict, Error> {
    let volume = volumes::find_mut(rows, id).ok_or(Error::NoSuchVolume)?;
    if let Some(work) = find(rows, id) {
        let is_same = work.plan == plan && work.epoch == epoch;
        return if is_same { Ok(Verdict::Unchanged(Reply::Work(work))) } else { Err(Error::Refused(format!("volume {id} is worked on"))) };
    }
    if volume.state != VolumeState::Sealed || volume.epoch != epoch {
        return Err(Error::Refused(format!("volume {id} is not sealed at epoch {epoch}")));
    }
    check(rows, &volume, &plan).map_err(Error::Refused)?;
    let (mut works, limit) = (0, works_max(rows.version()));
    rows.scan(PREFIX, PREFIX_END, &mut |_, _| {
        works += 1;
        works < limit
    });
    if works >= limit {
        return Err(Error::Refused(format!("{limit} volumes are worked on, which is the limit")));
    }
    counters.attempt += 1;
    let work = Work { volume: id, epoch, attempt: counters.attempt, plan };
    rows.put(&numbered(PREFIX, id.0), &wire::encode(&work));
    Ok(Verdict::Changed(Reply::Work(work)))
}

/// Switch to the planned layout, and return the resulting volume.
pub(crate) fn finish(rows: &mut RowsMut<'_>, counters: &mut Counters, id: VolumeId, attempt: u64) -> Result<Verdict, Error> {
    let work = find(rows, id).filter(|work| work.attempt == attempt).ok_or(Error::StaleAttempt)?;
    let mut volume = volumes::find_mut(rows, id).ok_or(Error::NoSuchVolume)?;
    // The drive may have been lost since.
    check(rows, &volume, &work.plan).map_err(Error::Refused)?;
    let Plan::Move { slot, to, at_risk } = work.plan;
    counters.volumes_at_risk = counters.volumes_at_risk + u64::from(at_risk) - u64::from(volume.at_risk);
    (volume.slots[usize::from(slot.0)], volume.at_risk) = (to, at_risk);
    volume.epoch = Epoch(work.epoch.0 + 1);
    volumes::store(rows, &volume);
    rows.remove(&numbered(PREFIX, id.0));
    Ok(Verdict::Changed(Reply::Volume(volume)))
}

/// Abandon the work. `seen` is the highest epoch found on a slot. It exceeds the volume's only if a recovery of the root group lost
/// commands. The volume then adopts it, or that slot could never be fenced again.
pub(crate) fn abandon(rows: &mut RowsMut<'_>, id: VolumeId, attempt: u64, seen: Epoch) -> Result<Verdict, Error> {
    find(rows, id).filter(|work| work.attempt == attempt).ok_or(Error::StaleAttempt)?;
    let volume = volumes::find_mut(rows, id).ok_or(Error::NoSuchVolume)?;
    rows.remove(&numbered(PREFIX, id.0));
    let volume = Volume { epoch: volume.epoch.max(seen), ..volume };
    volumes::store(rows, &volume);
    Ok(Verdict::Changed(Reply::Volume(volume)))
}

pub(crate) fn query(rows: &Rows<'_>) -> Reply {
    let mut works = Vec::new();
    rows.scan(PREFIX, PREFIX_END, &mut |_, value| {
        works.push(wire::decode::<Work>(value).expect("rows of the root group are written by this state machine"));
        works.len() < LEVEL_7_WORKS_MAX
    });
    Reply::Works(works)
}

pub(crate) fn query_volume(rows: &Rows<'_>, id: VolumeId) -> Result<Reply, Error> {
    let Reply::Volume(volume) = volumes::query(rows, id)? else { return Err(Error::NoSuchVolume) };
    Ok(Reply::VolumeAndWork(volume, decode_row(rows.get(&numbered(PREFIX, id.0)))))
}

/// The leader chose from its soft state. Check the choice against the rows.
fn check(rows: &RowsMut<'_>, volume: &Volume, plan: &Plan) -> Result<(), String> {
    let Plan::Move { slot, to, at_risk: _ } = plan;
    if usize::from(slot.0) >= volume.slots.len() {
        return Err(format!("volume {} has no slot {slot}", volume.id));
    }
    let is_elsewhere = |(index, place): (usize, &SlotPlace)| place.drive == to.drive && index != usize::from(slot.0);
    if volume.slots.iter().enumerate().any(is_elsewhere) {
        return Err(format!("volume {} has a slot on drive {} already", volume.id, to.drive));
    }
    // A rebuild in place adds no slot to a drive that is being emptied.
    if volume.slots[usize::from(slot.0)] == *to && map_rows::drive(rows, to.drive).is_some_and(|drive| !drive.lost) {
        return Ok(());
    }
    drives::check_takes(rows, *to)
}

/// A volume with a slot that is being filled on `drive`.
pub(crate) fn first_onto(rows: &RowsMut<'_>, drive: DriveId) -> Option<VolumeId> {
    let mut found = None;
    rows.scan(PREFIX, PREFIX_END, &mut |_, value| {
        let work: Work = wire::decode(value).expect("rows of the root group are written by this state machine");
        found = matches!(work.plan, Plan::Move { to, .. } if to.drive == drive).then_some(work.volume);
        found.is_none()
    });
    found
}

/// Whether there is work on a volume.
pub(super) fn is_worked_on(rows: &RowsMut<'_>, id: VolumeId) -> bool {
    find(rows, id).is_some()
}

fn find(rows: &RowsMut<'_>, id: VolumeId) -> Option<Work> {
    decode_row(rows.get(&numbered(PREFIX, id.0)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::{Command, Query, VERSION_2};
    use crate::root::testing::Model;
    use protocol::SlotIndex;
    use protocol::{DriveId, NodeId};
    use std::assert_matches;

    fn place(node: u64, ordinal: u16) -> SlotPlace {
        SlotPlace { node: NodeId(node), drive: DriveId::at_bootstrap(NodeId(node), ordinal) }
    }

    fn to(node: u64, ordinal: u16) -> Plan {
        Plan::Move { slot: SlotIndex(5), to: place(node, ordinal), at_risk: true }
    }

    /// Two nodes with four drives each, and a volume of six slots that is sealed.
    fn with_a_sealed_volume() -> (Model, Volume) {
        let mut model = Model::founded(1, 2, 4);
        model.0.set_version(VERSION_2);
        let slots = vec![place(1, 0), place(1, 1), place(1, 2), place(2, 0), place(2, 1), place(2, 2)];
        model.apply(Command::CreateVolume { scheme: "rs(4,2)".parse().unwrap(), slots, at_risk: false }).result.unwrap();
        let Ok(Reply::Volume(volume)) = model.apply(Command::SealVolume { volume: VolumeId(1), epoch: Epoch(1) }).result else { panic!() };
        (model, volume)
    }

    fn begin(model: &mut Model, plan: Plan) -> Result<Work, Error> {
        match model.apply(Command::BeginWork { volume: VolumeId(1), epoch: Epoch(2), plan }).result? {
            Reply::Work(work) => Ok(work),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_slot_moves_when_its_work_is_finished_and_under_the_next_epoch() {
        let (mut model, before) = with_a_sealed_volume();
        let work = begin(&mut model, to(2, 3)).unwrap();
        assert_eq!(begin(&mut model, to(2, 3)), Ok(work), "said twice, it was begun once");
        assert!(matches!(begin(&mut model, to(1, 3)), Err(Error::Refused(_))), "one work a volume");
        assert_eq!(model.query(Query::Works).result, Ok(Reply::Works(vec![work])));
        assert_eq!(model.query(Query::Volume { volume: VolumeId(1) }).result, Ok(Reply::Volume(before.clone())));
        let together = model.query(Query::VolumeAndWork { volume: VolumeId(1) }).result;
        assert_eq!(together, Ok(Reply::VolumeAndWork(before.clone(), Some(work))));
        let finish = |attempt| Command::FinishWork { volume: VolumeId(1), attempt };
        assert_eq!(model.apply(finish(work.attempt + 1)).result, Err(Error::StaleAttempt));
        let Ok(Reply::Volume(after)) = model.apply(finish(work.attempt)).result else { panic!() };
        assert_eq!((after.slots[5], after.epoch, after.at_risk), (place(2, 3), Epoch(3), true));
        assert_eq!(after.slots[..5], before.slots[..5]);
        assert_eq!(model.apply(finish(work.attempt)).result, Err(Error::StaleAttempt));
        assert_eq!(model.query(Query::Works).result, Ok(Reply::Works(vec![])));
    }

    #[test]
    fn what_is_given_up_changes_nothing_but_an_epoch_that_is_behind_its_slots() {
        let (mut model, before) = with_a_sealed_volume();
        let first = begin(&mut model, to(2, 3)).unwrap();
        let abandon = |attempt, seen| Command::AbandonWork { volume: VolumeId(1), attempt, seen: Epoch(seen) };
        assert_eq!(model.apply(abandon(first.attempt, 0)).result, Ok(Reply::Volume(before.clone())));
        let second = begin(&mut model, to(2, 3)).unwrap();
        assert!(second.attempt > first.attempt);
        assert_eq!(model.apply(abandon(first.attempt, 9)).result, Err(Error::StaleAttempt));
        let raised = Volume { epoch: Epoch(9), ..before };
        assert_eq!(model.apply(abandon(second.attempt, 9)).result, Ok(Reply::Volume(raised)));
    }

    #[test]
    fn no_slot_goes_to_a_drive_of_the_volume_or_to_one_that_is_lost_and_no_open_volume_is_worked_on() {
        let (mut model, _) = with_a_sealed_volume();
        assert!(matches!(begin(&mut model, to(1, 0)), Err(Error::Refused(_))));
        // A slot can be rebuilt in place.
        let anew = begin(&mut model, to(2, 2)).unwrap();
        model.apply(Command::AbandonWork { volume: VolumeId(1), attempt: anew.attempt, seen: Epoch(0) }).result.unwrap();
        assert!(matches!(begin(&mut model, to(3, 0)), Err(Error::Refused(_))));
        let work = begin(&mut model, to(2, 3)).unwrap();
        model.apply(Command::LoseDrive { drive: place(2, 3).drive }).result.unwrap();
        let finished = model.apply(Command::FinishWork { volume: VolumeId(1), attempt: work.attempt }).result;
        assert_matches!(finished, Err(Error::Refused(_)), "it was lost meanwhile");
        let slots = (0..2).flat_map(|node| (0..3).map(move |ordinal| place(node + 1, ordinal))).collect();
        model.apply(Command::CreateVolume { scheme: "rs(4,2)".parse().unwrap(), slots, at_risk: false }).result.unwrap();
        let open = Command::BeginWork { volume: VolumeId(2), epoch: Epoch(1), plan: to(1, 3) };
        assert!(matches!(model.apply(open).result, Err(Error::Refused(_))));
    }

    #[test]
    fn what_not_all_replicas_know_is_read_by_none() {
        let (mut model, _) = with_a_sealed_volume();
        model.0.set_version(1);
        assert!(matches!(begin(&mut model, to(2, 3)), Err(Error::Malformed(_))));
    }

    #[test]
    fn the_bytes_of_a_work_row_stay_as_documented() {
        let work = Work { volume: VolumeId(5), epoch: Epoch(2), attempt: 300, plan: to(1, 3) };
        assert_eq!(wire::encode(&work), [1, 5, 2, 0xac, 2, 0, 5, 1, 0x83, 0x80, 4, 1]);
    }

    #[test]
    fn the_limit_on_works_rises_only_once_all_replicas_know_it() {
        let (mut model, Volume { scheme, slots, .. }) = with_a_sealed_volume();
        for volume in (2..).map(VolumeId).take(WORKS_MAX) {
            model.apply(Command::CreateVolume { scheme, slots: slots.clone(), at_risk: false }).result.unwrap();
            model.apply(Command::SealVolume { volume, epoch: Epoch(1) }).result.unwrap();
            model.apply(Command::BeginWork { volume, epoch: Epoch(2), plan: to(2, 3) }).result.unwrap();
        }
        model.0.set_version(VERSION_9 - 1);
        assert_eq!(begin(&mut model, to(2, 3)), Err(Error::Refused("1024 volumes are worked on, which is the limit".into())));
        model.0.set_version(VERSION_9);
        begin(&mut model, to(2, 3)).unwrap();
        assert!(matches!(model.query(Query::Works).result, Ok(Reply::Works(all)) if all.len() == WORKS_MAX + 1));
    }
}
