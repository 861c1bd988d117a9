//! Volumes in the root group.
//!
//! Always holds:
//!
//! - A volume id is never reused, and an epoch only rises.
//! - A volume has as many slots as its scheme, on distinct drives that were known and In at its creation.
//! - It takes blobs only after every slot was reported durable and open at its epoch.

pub(super) mod adoption;
pub(super) mod index;
pub(super) mod uses;
pub mod works;

use super::{Counters, Verdict, decode_row, drives, map, numbered};
use crate::Error;
use crate::commands::{Reply, UnsealedVolumes, VERSION_9};
use consensus::{Rows, RowsMut};
use protocol::{Epoch, Generation, Scheme, SlotPlace, Volume, VolumeId, VolumeState, wire};
use std::collections::BTreeSet;

/// The epoch of a volume that was never sealed. A Building volume at a later epoch holds blobs.
pub const FIRST: Epoch = Epoch(1);
/// Most volumes that are not sealed: bounds what a leader holds and what one query returns.
pub const UNSEALED_MAX: usize = 65_536;
const UNSEALED_BELOW_VERSION_9_MAX: usize = 4096;
/// Most volumes in one answer.
pub const PAGE_MAX: u32 = 1000;

const PREFIX: &[u8] = b"volume/";
const PREFIX_END: &[u8] = b"volume0";
/// Index of volumes that are Building or Open; empty values.
const UNSEALED: &[u8] = b"unsealed/";
const UNSEALED_END: &[u8] = b"unsealed0";

pub(super) fn create(
    rows: &mut RowsMut<'_>,
    counters: &mut Counters,
    scheme: Scheme,
    slots: Vec<SlotPlace>,
    at_risk: bool,
) -> Result<Verdict, Error> {
    map::check_founded(rows)?;
    check(rows, scheme, &slots).map_err(Error::Refused)?;
    check_room(rows)?;
    counters.volume += 1;
    counters.volumes_at_risk += u64::from(at_risk);
    let (id, state) = (VolumeId(counters.volume), VolumeState::Building);
    let volume = Volume { id, scheme, epoch: FIRST, generation: Generation(0), state, slots, at_risk };
    store(rows, &volume);
    rows.put(&numbered(UNSEALED, id.0), &[]);
    Ok(Verdict::Changed(Reply::Volume(volume)))
}

/// Open the volume: all its slots take shards at `epoch`. Idempotent. A late report is refused, even if the volume is being reopened,
/// because it says nothing about the slots at the new epoch.
pub(super) fn open(rows: &mut RowsMut<'_>, id: VolumeId, epoch: Epoch) -> Result<Verdict, Error> {
    let volume = find_mut(rows, id).ok_or(Error::NoSuchVolume)?;
    let is_late = volume.epoch != epoch;
    match volume.state {
        VolumeState::Building if !is_late => {
            let volume = Volume { state: VolumeState::Open, ..volume };
            store(rows, &volume);
            Ok(Verdict::Changed(Reply::Volume(volume)))
        }
        VolumeState::Open if !is_late => Ok(Verdict::Unchanged(Reply::Volume(volume))),
        _ => {
            runtime::probe!("placement: a volume was sealed before it was built");
            Err(Error::Refused(format!("volume {id} was sealed before it was built; ask for another")))
        }
    }
}

/// Make a sealed volume Building at the next epoch. Idempotent.
///
/// The row is raised before any slot is reopened, and an abandoned reopening seals at the epoch after. So no slot is ever ahead of its
/// volume, where it would refuse every fence.
pub(super) fn reopen(rows: &mut RowsMut<'_>, counters: &mut Counters, id: VolumeId, epoch: Epoch) -> Result<Verdict, Error> {
    let volume = find_mut(rows, id).ok_or(Error::NoSuchVolume)?;
    let next = Epoch(epoch.0.saturating_add(1));
    if volume.state == VolumeState::Building && volume.epoch == next {
        return Ok(Verdict::Unchanged(Reply::Volume(volume)));
    }
    if volume.state != VolumeState::Sealed || volume.epoch != epoch {
        return Err(Error::Refused(format!("volume {id} is not sealed at epoch {epoch}")));
    }
    if works::is_worked_on(rows, id) {
        return Err(Error::Refused(format!("volume {id} is worked on")));
    }
    if uses::of(rows, id).retired.is_some() {
        return Err(Error::Refused(format!("volume {id} is retired")));
    }
    volume.slots.iter().try_for_each(|slot| drives::check_takes(rows, *slot)).map_err(Error::Refused)?;
    check_room(rows)?;
    counters.volumes_sealed -= 1;
    let volume = Volume { state: VolumeState::Building, epoch: next, ..volume };
    store(rows, &volume);
    rows.put(&numbered(UNSEALED, id.0), &[]);
    Ok(Verdict::Changed(Reply::Volume(volume)))
}

/// Seal the volume and return it. At any other epoch nothing changes (I11).
pub(super) fn seal(rows: &mut RowsMut<'_>, counters: &mut Counters, id: VolumeId, epoch: Epoch) -> Result<Verdict, Error> {
    let volume = find_mut(rows, id).ok_or(Error::NoSuchVolume)?;
    if volume.epoch != epoch || volume.state == VolumeState::Sealed {
        return Ok(Verdict::Unchanged(Reply::Volume(volume)));
    }
    let volume = Volume { state: VolumeState::Sealed, epoch: Epoch(epoch.0 + 1), ..volume };
    counters.volumes_sealed += 1;
    store(rows, &volume);
    rows.remove(&numbered(UNSEALED, id.0));
    Ok(Verdict::Changed(Reply::Volume(volume)))
}

/// Seal the unsealed volumes that `is_due` selects.
pub(super) fn seal_all(rows: &mut RowsMut<'_>, counters: &mut Counters, is_due: impl Fn(&Volume) -> bool) {
    let mut ids = Vec::new();
    rows.scan(UNSEALED, UNSEALED_END, &mut |key, _| {
        ids.push(index::volume_in(key));
        true
    });
    for id in ids {
        if let Some(volume) = find_mut(rows, id).filter(&is_due) {
            seal(rows, counters, id, volume.epoch).expect("the volume exists");
        }
    }
}

/// Correct the flag of a sealed volume. The epoch rises, because caches order layouts by it.
pub(super) fn mark_risk(
    rows: &mut RowsMut<'_>,
    counters: &mut Counters,
    id: VolumeId,
    epoch: Epoch,
    at_risk: bool,
) -> Result<Verdict, Error> {
    let volume = find_mut(rows, id).ok_or(Error::NoSuchVolume)?;
    if volume.at_risk == at_risk {
        return Ok(Verdict::Unchanged(Reply::Volume(volume)));
    }
    if volume.state != VolumeState::Sealed || volume.epoch != epoch || works::is_worked_on(rows, id) {
        return Err(Error::Refused(format!("volume {id} is worked on, or not sealed at epoch {epoch}")));
    }
    counters.volumes_at_risk = counters.volumes_at_risk + u64::from(at_risk) - u64::from(volume.at_risk);
    let volume = Volume { epoch: Epoch(epoch.0 + 1), at_risk, ..volume };
    store(rows, &volume);
    Ok(Verdict::Changed(Reply::Volume(volume)))
}

pub(super) fn query(rows: &Rows<'_>, id: VolumeId) -> Result<Reply, Error> {
    decode_row(rows.get(&numbered(PREFIX, id.0))).map(Reply::Volume).ok_or(Error::NoSuchVolume)
}

/// Volumes with ids after `after`, at most `max` and [`PAGE_MAX`].
pub(super) fn query_page(rows: &Rows<'_>, after: VolumeId, max: u32) -> Reply {
    let mut volumes = Vec::new();
    let max = max.min(PAGE_MAX) as usize;
    rows.scan(&numbered(PREFIX, after.0.saturating_add(1)), PREFIX_END, &mut |_, value| {
        volumes.push(wire::decode::<Volume>(value).expect("rows of the root group are written by this state machine"));
        volumes.len() < max
    });
    Reply::Volumes(volumes)
}

pub(super) fn query_unsealed(rows: &Rows<'_>, counters: &Counters) -> Reply {
    let mut keys = Vec::new();
    rows.scan(UNSEALED, UNSEALED_END, &mut |key, _| {
        keys.push([PREFIX, &key[UNSEALED.len()..]].concat());
        keys.len() < UNSEALED_MAX
    });
    let volumes: Vec<Volume> = keys.iter().map(|key| decode_row(rows.get(key)).expect("an index row stands for a volume row")).collect();
    let (sealed, at_risk) = (counters.volumes_sealed, counters.volumes_at_risk);
    let classes: Vec<_> = volumes.iter().filter_map(|volume| Some((volume.id, uses::query_class(rows, volume.id)?))).collect();
    let unsealed = UnsealedVolumes { volumes, created: counters.volume, sealed, at_risk };
    if classes.is_empty() { Reply::Unsealed(unsealed) } else { Reply::UnsealedWithClasses(unsealed, classes) }
}

/// Check that one more volume may be unsealed.
fn check_room(rows: &RowsMut<'_>) -> Result<(), Error> {
    let max = if rows.version() >= VERSION_9 { UNSEALED_MAX } else { UNSEALED_BELOW_VERSION_9_MAX };
    let mut unsealed = 0;
    rows.scan(UNSEALED, UNSEALED_END, &mut |_, _| {
        unsealed += 1;
        unsealed < max
    });
    if unsealed < max {
        return Ok(());
    }
    Err(Error::Refused(format!("{max} volumes are building or open, which is the limit")))
}

/// The leader chose from its soft state. Check the choice against the rows.
fn check(rows: &RowsMut<'_>, scheme: Scheme, slots: &[SlotPlace]) -> Result<(), String> {
    if scheme.total() == 0 || scheme.total() > protocol::limits::SLOTS_MAX || scheme.data() == 0 {
        return Err(format!("{scheme} is not a scheme"));
    }
    if slots.len() != scheme.total() {
        return Err(format!("{} slots for {scheme}", slots.len()));
    }
    let mut used = BTreeSet::new();
    for slot in slots {
        drives::check_takes(rows, *slot)?;
        if !used.insert(slot.drive) {
            return Err(format!("two slots on drive {}", slot.drive));
        }
    }
    Ok(())
}

pub(crate) fn find_mut(rows: &RowsMut<'_>, id: VolumeId) -> Option<Volume> {
    decode_row(rows.get(&numbered(PREFIX, id.0)))
}

pub(super) fn store(rows: &mut RowsMut<'_>, volume: &Volume) {
    index::follow(rows, volume);
    rows.put(&numbered(PREFIX, volume.id.0), &wire::encode(volume));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::{Command, Query, VERSION_3};
    use crate::policy::allocator::mix;
    use crate::root::testing::Model;
    use crate::rows::Plan;
    use crate::testing::bootstrap;
    use protocol::{DriveId, DriveState, NodeId, SlotIndex};
    use std::collections::BTreeMap;

    fn rs42() -> Scheme {
        "rs(4,2)".parse().unwrap()
    }

    fn slots(count: u16) -> Vec<SlotPlace> {
        (0..count).map(|n| SlotPlace { node: NodeId(1), drive: DriveId::at_bootstrap(NodeId(1), n) }).collect()
    }

    fn create(slots: Vec<SlotPlace>) -> Command {
        Command::CreateVolume { scheme: rs42(), slots, at_risk: false }
    }

    fn volume(model: &mut Model, command: Command) -> Volume {
        match model.apply(command).result {
            Ok(Reply::Volume(volume)) => volume,
            other => panic!("{other:?}"),
        }
    }

    fn unsealed(model: &Model) -> UnsealedVolumes {
        match model.query(Query::Unsealed).result {
            Ok(Reply::Unsealed(unsealed)) => unsealed,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_volume_is_built_then_open_then_sealed_under_a_raised_epoch() {
        let mut model = Model::founded(1, 1, 6);
        let made = volume(&mut model, create(slots(6)));
        assert_eq!((made.id, made.epoch, made.generation, made.state), (VolumeId(1), Epoch(1), Generation(0), VolumeState::Building));
        let open = volume(&mut model, Command::VolumeBuilt { volume: made.id });
        assert_eq!((open.state, open.epoch), (VolumeState::Open, Epoch(1)));
        assert_eq!(volume(&mut model, Command::VolumeBuilt { volume: made.id }), open);
        assert_eq!(unsealed(&model).volumes, std::slice::from_ref(&open));
        let sealed = volume(&mut model, Command::SealVolume { volume: made.id, epoch: Epoch(1) });
        assert_eq!((sealed.state, sealed.epoch), (VolumeState::Sealed, Epoch(2)));
        assert_eq!(model.query(Query::Volume { volume: made.id }).result, Ok(Reply::Volume(sealed)));
        assert_eq!(unsealed(&model), UnsealedVolumes { volumes: vec![], created: 1, sealed: 1, at_risk: 0 });
    }

    #[test]
    fn sealing_under_another_epoch_or_again_changes_nothing() {
        let mut model = Model::founded(1, 1, 6);
        let made = volume(&mut model, create(slots(6)));
        assert_eq!(volume(&mut model, Command::SealVolume { volume: made.id, epoch: Epoch(0) }), made);
        let sealed = volume(&mut model, Command::SealVolume { volume: made.id, epoch: Epoch(1) });
        assert_eq!(volume(&mut model, Command::SealVolume { volume: made.id, epoch: Epoch(1) }), sealed);
        assert_eq!(volume(&mut model, Command::SealVolume { volume: made.id, epoch: Epoch(2) }), sealed);
        assert!(matches!(model.apply(Command::VolumeBuilt { volume: made.id }).result, Err(Error::Refused(_))));
        assert_eq!(model.apply(Command::VolumeBuilt { volume: VolumeId(9) }).result, Err(Error::NoSuchVolume));
        assert_eq!(unsealed(&model).sealed, 1);
    }

    fn reopen(epoch: u64) -> Command {
        Command::ReopenVolume { volume: VolumeId(1), epoch: Epoch(epoch) }
    }

    #[test]
    fn a_sealed_volume_is_reopened_under_the_next_epoch_and_opens_by_word_of_that_alone() {
        let mut model = Model::founded(1, 1, 7);
        let made = volume(&mut model, create(slots(6)));
        assert!(matches!(model.apply(reopen(1)).result, Err(Error::Malformed(_))), "not all replicas know it");
        model.0.set_version(VERSION_3);
        assert!(matches!(model.apply(reopen(1)).result, Err(Error::Refused(_))), "it is not sealed");
        volume(&mut model, Command::SealVolume { volume: made.id, epoch: Epoch(1) });
        assert!(matches!(model.apply(reopen(1)).result, Err(Error::Refused(_))), "it is at epoch 2");
        let building = volume(&mut model, reopen(2));
        assert_eq!((building.state, building.epoch, &building.slots), (VolumeState::Building, Epoch(3), &made.slots));
        assert_eq!(volume(&mut model, reopen(2)), building, "said twice, it was begun once");
        assert_eq!(unsealed(&model), UnsealedVolumes { volumes: vec![building.clone()], created: 1, sealed: 0, at_risk: 0 });
        let opened = |epoch| Command::VolumeReopened { volume: made.id, epoch: Epoch(epoch) };
        for late in [Command::VolumeBuilt { volume: made.id }, opened(1), opened(2), opened(4)] {
            assert!(matches!(model.apply(late).result, Err(Error::Refused(_))));
        }
        let open = Volume { state: VolumeState::Open, ..building };
        assert_eq!(volume(&mut model, opened(3)), open);
        assert_eq!(volume(&mut model, opened(3)), open);
        let sealed = volume(&mut model, Command::SealVolume { volume: made.id, epoch: Epoch(3) });
        assert_eq!((sealed.state, sealed.epoch, unsealed(&model).sealed), (VolumeState::Sealed, Epoch(4), 1));
    }

    #[test]
    fn no_volume_is_reopened_while_it_is_worked_on_or_has_a_slot_on_a_lost_drive() {
        let mut model = Model::founded(1, 1, 7);
        model.0.set_version(VERSION_3);
        let made = volume(&mut model, create(slots(6)));
        volume(&mut model, Command::SealVolume { volume: made.id, epoch: Epoch(1) });
        let plan = Plan::Move { slot: SlotIndex(0), to: slots(7)[6], at_risk: false };
        let Ok(Reply::Work(work)) = model.apply(Command::BeginWork { volume: made.id, epoch: Epoch(2), plan }).result else { panic!() };
        assert!(matches!(model.apply(reopen(2)).result, Err(Error::Refused(_))));
        model.apply(Command::AbandonWork { volume: made.id, attempt: work.attempt, seen: Epoch(0) }).result.unwrap();
        model.apply(Command::LoseDrive { drive: made.slots[3].drive }).result.unwrap();
        assert!(matches!(model.apply(reopen(2)).result, Err(Error::Refused(_))));
        assert_eq!(unsealed(&model).sealed, 1);
    }

    /// Gateways build and reopen volumes, and die or pause at any step. Slots are fenced for work. Messages arrive in any order.
    #[test]
    fn whatever_is_given_up_no_slot_is_ahead_of_its_volume_and_no_open_volume_is_ahead_of_a_slot() {
        for seed in 0..300u64 {
            let mut model = Model::founded(1, 1, 8);
            model.0.set_version(VERSION_3);
            let mut number = seed;
            let mut draw = |below: usize| {
                number = mix(number + 1);
                (number >> 20) as usize % below
            };
            let mut at: BTreeMap<VolumeId, [Epoch; 6]> = BTreeMap::new();
            let mut rows: BTreeMap<VolumeId, Volume> = BTreeMap::new();
            // What a gateway was given to open, and how many of its slots are.
            let mut given: Vec<(Volume, usize)> = Vec::new();
            for _ in 0..120 {
                let id = VolumeId(1 + draw(3) as u64);
                let known = rows.get(&id).map_or(FIRST, |row| row.epoch);
                let epoch = Epoch(known.0.saturating_sub(draw(4) as u64 / 3));
                let is_given = |reply: Result<Reply, Error>| match reply {
                    Ok(Reply::Volume(volume)) if volume.state == VolumeState::Building => Some((volume, 0)),
                    _ => None,
                };
                match draw(8) {
                    0 if rows.len() < 3 => given.extend(is_given(model.apply(create(slots(6))).result)),
                    1 => _ = model.apply(Command::SealVolume { volume: id, epoch }),
                    2 | 3 => given.extend(is_given(model.apply(Command::ReopenVolume { volume: id, epoch }).result)),
                    4 if rows.get(&id).is_some_and(|row| row.state == VolumeState::Sealed) => {
                        // A fence reaches some slots.
                        let slots = at.entry(id).or_insert([Epoch(0); 6]);
                        (0..draw(7)).for_each(|slot| slots[slot] = slots[slot].max(known));
                    }
                    _ if !given.is_empty() => {
                        let one = draw(given.len());
                        let (volume, opened) = &mut given[one];
                        let slots = at.entry(volume.id).or_insert([Epoch(0); 6]);
                        if *opened < 6 && slots[*opened] <= volume.epoch {
                            slots[*opened] = volume.epoch;
                            *opened += 1;
                        } else {
                            let (volume, opened) = given.swap_remove(one);
                            let word = if volume.epoch == FIRST {
                                Command::VolumeBuilt { volume: volume.id }
                            } else {
                                Command::VolumeReopened { volume: volume.id, epoch: volume.epoch }
                            };
                            if opened == 6 {
                                let _ = model.apply(word);
                            }
                        }
                    }
                    _ => {}
                }
                let Reply::Volumes(now) = model.query(Query::Volumes { after: VolumeId(0), max: 9 }).result.unwrap() else { panic!() };
                let counted = unsealed(&model);
                let is_sealed = |volume: &&Volume| volume.state == VolumeState::Sealed;
                assert_eq!(counted.sealed, now.iter().filter(is_sealed).count() as u64);
                assert_eq!(counted.volumes, now.iter().filter(|volume| !is_sealed(volume)).cloned().collect::<Vec<_>>());
                for volume in now {
                    let slots = at.entry(volume.id).or_insert([Epoch(0); 6]);
                    assert!(slots.iter().all(|slot| *slot <= volume.epoch), "seed {seed}: {volume:?} {slots:?}");
                    let is_open = volume.state == VolumeState::Open;
                    assert!(!is_open || slots.iter().all(|slot| *slot == volume.epoch), "seed {seed}: {volume:?} {slots:?}");
                    let before = rows.insert(volume.id, volume.clone());
                    assert!(before.is_none_or(|before| before.epoch <= volume.epoch));
                }
            }
        }
    }

    #[test]
    fn volume_ids_are_not_reused_after_sealing_and_refusals_take_none() {
        let mut model = Model::founded(1, 1, 6);
        for id in 1..=5 {
            let made = volume(&mut model, create(slots(6)));
            assert_eq!(made.id, VolumeId(id));
            volume(&mut model, Command::SealVolume { volume: made.id, epoch: made.epoch });
            assert!(model.apply(create(slots(5))).result.is_err());
        }
    }

    #[test]
    fn slots_on_one_drive_unknown_drives_and_wrong_nodes_are_refused() {
        let mut model = Model::founded(1, 1, 6);
        let mut twice = slots(6);
        twice[5] = twice[0];
        let mut unknown = slots(6);
        unknown[3].drive = DriveId(99);
        let mut elsewhere = slots(6);
        elsewhere[3].node = NodeId(2);
        for (bad, word) in [(twice, "two slots"), (unknown, "not known"), (elsewhere, "on node"), (slots(5), "5 slots")] {
            let Err(Error::Refused(why)) = model.apply(create(bad)).result else { panic!("accepted: {word}") };
            assert!(why.contains(word), "{why}");
        }
        let mut with_out = bootstrap(1, 1, 7);
        with_out.map.nodes[0].drives[2].state = DriveState::Out;
        let mut model = Model::default();
        model.apply(Command::Bootstrap(with_out)).result.unwrap();
        let Err(Error::Refused(why)) = model.apply(create(slots(6))).result else { panic!("accepted a drive that is out") };
        assert!(why.contains("/n1/d2"), "{why}");
    }

    #[test]
    fn the_bytes_of_a_volume_row_stay_as_documented() {
        let volume = Volume {
            id: VolumeId(5),
            scheme: "rs(2,1)".parse().unwrap(),
            epoch: Epoch(2),
            generation: Generation(0),
            state: VolumeState::Sealed,
            slots: vec![SlotPlace { node: NodeId(1), drive: DriveId(65536) }],
            at_risk: true,
        };
        assert_eq!(wire::encode(&volume), [1, 5, 0, 2, 1, 2, 0, 2, 1, 1, 0x80, 0x80, 4, 1]);
        assert_eq!(numbered(PREFIX, 258), b"volume/\0\0\0\0\0\0\x01\x02");
    }
}
