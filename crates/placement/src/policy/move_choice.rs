//! Chooses which slot of a sealed volume moves, and to which drive. Pure.
//!
//! Always holds: the slots of a volume stay on distinct drives. Except when a last copy moves back, they are spread over zones, then racks,
//! then nodes as evenly as the usable drives allow.

use crate::policy::domains::{Domains, drives};
use control::policy::allocator::mix;
use control::policy::move_map::{DomainPath, MoveMap};
use control::rows::Plan;
use protocol::{DriveId, DriveState, Node, SlotIndex, SlotPlace, Volume};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A drive with less than this percentage of the cluster's fill is worth waiting for: balance would bring the slot there later.
const UNDERFILLED: u64 = 80;
/// A target is chosen among this many nodes that spread the volume equally well and have a free drive.
const SAMPLED_NODES: usize = 16;
/// From this many nodes with drives on, works begin in batches, and go to the nodes that have the fewest.
pub(crate) const MANY_NODES: usize = 16;

pub(crate) fn many_nodes() -> usize {
    runtime::shrinkable("many-nodes", MANY_NODES, 1)
}

/// What can be done for a volume now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NextMove {
    /// There is nothing to move, or no drive for it.
    Nothing,
    /// The best targets are busy. On any other drive the slot would have to move again later.
    Wait,
    Move(Plan),
}

/// Drives as targets of moves.
#[derive(Clone, Default, Debug)]
pub(crate) struct Targets {
    /// Drives whose slots must move away.
    pub gone: BTreeSet<DriveId>,
    /// Drives that take no slots.
    pub barred: BTreeSet<DriveId>,
    /// Drives that take no more work for now.
    pub busy: BTreeSet<DriveId>,
    /// The number of moves in progress onto each drive.
    pub coming: BTreeMap<DriveId, usize>,
    /// Drives that are being emptied, and still serve.
    pub shedding: BTreeSet<DriveId>,
    /// The fill of drives, in percent of the cluster's. Others count as average.
    pub fills: BTreeMap<DriveId, u64>,
    /// The bytes that each drive can still be given, where that is known.
    pub rooms: BTreeMap<DriveId, u64>,
    /// Of the volume that is being placed.
    pub large_slot: Option<LargeSlot>,
}

/// A slot that may not fit on every drive, and that is costly to fill twice.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LargeSlot {
    pub bytes: u64,
    /// The drive with the partial file of an interrupted fill.
    pub begun_on: Option<DriveId>,
}

impl Targets {
    /// The number of moves in progress onto the drives of a node.
    pub(crate) fn coming_to(&self, node: &Node) -> usize {
        node.drives.iter().filter_map(|drive| self.coming.get(&drive.id)).sum()
    }

    fn fill(&self, drive: DriveId) -> u64 {
        self.fills.get(&drive).copied().unwrap_or(100)
    }

    /// The slots of `volume`, from the one that is best rid of: on a drive that is being emptied, then by fill.
    fn by_burden(&self, volume: &Volume) -> impl Iterator<Item = usize> + use<> {
        let mut slots: Vec<(usize, DriveId)> = drives(&volume.slots).enumerate().collect();
        slots.sort_by_key(|(_, drive)| Reverse((self.shedding.contains(drive), self.fill(*drive))));
        slots.into_iter().map(|(slot, _)| slot)
    }

    /// Whether a slot of `volume` may come to a drive, now or later.
    fn take(&self, volume: &Volume, drive: DriveId) -> bool {
        !self.barred.contains(&drive) && !self.gone.contains(&drive) && volume.slots.iter().all(|slot| slot.drive != drive)
    }
}

/// The next move of a volume: a slot on a drive that is gone, or else a slot in an overfull domain.
pub(crate) fn next_move(map: &MoveMap, volume: &Volume, targets: &Targets) -> NextMove {
    let plan = |slot: usize| best_move(map, volume, slot, targets);
    let chosen = if let Some(slot) = volume.slots.iter().position(|slot| targets.gone.contains(&slot.drive)) {
        plan(slot)
    } else {
        let before = if volume.at_risk { map.excess(volume.scheme, &volume.slots) } else { 0 };
        targets.by_burden(volume).filter(|_| before > 0).filter_map(plan).find(|(_, left)| *left < before)
    };
    when_free(chosen, targets)
}

/// The next move of a slot off a drive that is being emptied. Unlike a rebuild it can wait, so it never adds to the [`excess`].
pub(crate) fn drain_move(map: &MoveMap, volume: &Volume, targets: &Targets) -> NextMove {
    let before = map.excess(volume.scheme, &volume.slots);
    let shed = targets.by_burden(volume).filter(|slot| targets.shedding.contains(&volume.slots[*slot].drive));
    when_free(shed.filter_map(|slot| best_move(map, volume, slot, targets)).find(|(_, left)| *left <= before), targets)
}

/// The next move that makes the zones, else the racks, else the nodes of a volume more even, and leaves it not at risk.
pub(crate) fn spread_move(map: &MoveMap, domains: &Domains, volume: &Volume, targets: &Targets) -> NextMove {
    let gains = |(Plan::Move { slot, to, .. }, left): &(Plan, usize)| {
        let from = volume.slots[usize::from(slot.0)].drive;
        let crowding = |drive| domains.crowding(drive, drives(&volume.slots).filter(|other| *other != from));
        *left == 0 && crowding(to.drive) < crowding(from)
    };
    when_free(targets.by_burden(volume).filter_map(|slot| best_move(map, volume, slot, targets)).find(gains), targets)
}

/// The next move of a volume that needs the stray slots `copies`. One slot moves back to the drive that still has its file, even if zones
/// become less even. A drive that takes no slots, such as one declared lost, is only a source: the slot moves to another drive.
pub(crate) fn way_back(map: &MoveMap, volume: &Volume, copies: &[(SlotIndex, SlotPlace)], targets: &Targets) -> NextMove {
    let back = copies.iter().filter(|(_, place)| targets.take(volume, place.drive)).map(|(slot, to)| moved(map, volume, *slot, *to));
    let best = back.min_by_key(|(Plan::Move { slot, to, .. }, left)| (*left, targets.busy.contains(&to.drive), *slot));
    let elsewhere = || copies.iter().find_map(|(slot, _)| best_move(map, volume, usize::from(slot.0), targets));
    when_free(best.or_else(elsewhere), targets)
}

/// The move of a slot to its best drive, and the resulting [`excess`]. The spread is the best there is; only ties go by a sample.
fn best_move(map: &MoveMap, volume: &Volume, slot: usize, targets: &Targets) -> Option<(Plan, usize)> {
    let Targets { gone, busy, coming, rooms, large_slot, .. } = targets;
    let from = volume.slots[slot].drive;
    let staying = drives(&volume.slots).filter(|drive| *drive != from && !gone.contains(drive));
    let staying: Vec<DomainPath> = staying.filter_map(|drive| Some(map.node_of(drive)?.0)).collect();
    let (can_wait, begun_on) = (targets.shedding.contains(&from) && !gone.contains(&from), large_slot.and_then(|large| large.begun_on));
    let (mut best, mut least, mut sampled) = (None, [usize::MAX; 3], 0);
    for (path, node) in begun_on.and_then(|drive| map.node_of(drive)).into_iter().chain(map.nodes(volume.id.0)) {
        let crowding = [0, 1, 2].map(|level| staying.iter().filter(|other| other[level] == path[level]).count());
        if crowding > least || crowding == least && sampled >= SAMPLED_NODES {
            continue;
        }
        // The fills of a node share its rebuild rate.
        let on_node = if map.node_count() >= many_nodes() { targets.coming_to(node) } else { 0 };
        let rank = |drive: DriveId| {
            let is_too_full = large_slot.is_some_and(|large| rooms.get(&drive).is_some_and(|room| *room < large.bytes));
            let (fill, coming) = (targets.fill(drive), coming.get(&drive).copied().unwrap_or(0));
            let is_new = begun_on != Some(drive);
            let tie = (is_new, on_node, coming, fill, mix(volume.id.0 ^ mix(drive.0)));
            (is_too_full && is_new, crowding, [can_wait && fill >= UNDERFILLED, busy.contains(&drive)], tie, node.id, drive)
        };
        let taking = node.drives.iter().filter(|drive| drive.state == DriveState::In && targets.take(volume, drive.id));
        let Some(found @ (is_too_full, _, drawbacks, ..)) = taking.map(|drive| rank(drive.id)).min() else { continue };
        best = best.into_iter().chain([found]).min();
        if !is_too_full {
            sampled = if crowding < least { 0 } else { sampled } + usize::from(drawbacks == [false; 2]);
            least = crowding;
        }
    }
    let (.., node, drive) = best?;
    Some(moved(map, volume, SlotIndex(u8::try_from(slot).expect("a volume has at most 32 slots")), SlotPlace { node, drive }))
}

fn moved(map: &MoveMap, volume: &Volume, slot: SlotIndex, to: SlotPlace) -> (Plan, usize) {
    let mut slots = volume.slots.clone();
    slots[usize::from(slot.0)] = to;
    let left = map.excess(volume.scheme, &slots);
    (Plan::Move { slot, to, at_risk: left > 0 }, left)
}

fn when_free(chosen: Option<(Plan, usize)>, targets: &Targets) -> NextMove {
    match chosen {
        None => NextMove::Nothing,
        Some((Plan::Move { to, .. }, _)) if targets.busy.contains(&to.drive) => NextMove::Wait,
        Some((plan, _)) => NextMove::Move(plan),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use control::policy::replicas::locations;
    use control::testing;
    use protocol::{Epoch, Generation, NodeId, VolumeId, VolumeState};

    fn map(zones: u64, nodes: u64, drives: u16) -> MoveMap {
        MoveMap::new(testing::map(zones, nodes, drives))
    }

    fn place(node: u64, ordinal: u16) -> SlotPlace {
        SlotPlace { node: NodeId(node), drive: DriveId::at_bootstrap(NodeId(node), ordinal) }
    }

    fn volume(slots: Vec<SlotPlace>, at_risk: bool) -> Volume {
        let (scheme, state) = ("rs(4,2)".parse().unwrap(), VolumeState::Sealed);
        Volume { id: VolumeId(1), scheme, epoch: Epoch(2), generation: Generation(0), state, slots, at_risk }
    }

    fn gone(places: &[SlotPlace]) -> BTreeSet<DriveId> {
        places.iter().map(|place| place.drive).collect()
    }

    /// The move, if there is one.
    fn chosen(volume: &Volume, gone: &BTreeSet<DriveId>, barred: &BTreeSet<DriveId>, coming: &BTreeMap<DriveId, usize>) -> NextMove {
        let (gone, barred, coming) = (gone.clone(), barred.clone(), coming.clone());
        next_move(&map(3, 2, 2), volume, &Targets { gone, barred, coming, ..Targets::default() })
    }

    #[test]
    fn a_slot_goes_to_the_zone_and_the_node_that_lack_it() {
        // Three zones of two nodes with two drives each; zone z2 has nodes 5 and 6.
        let volume = volume(vec![place(1, 0), place(2, 0), place(3, 0), place(4, 0), place(5, 0), place(6, 0)], false);
        let (none, lost) = (BTreeMap::new(), gone(&[place(5, 0)]));
        let NextMove::Move(Plan::Move { slot, to, at_risk }) = chosen(&volume, &lost, &BTreeSet::new(), &none) else { panic!() };
        assert_eq!((slot, to, at_risk), (SlotIndex(4), place(5, 1), false));
        // Nothing is left in its zone but node 6, which has a slot already.
        let NextMove::Move(Plan::Move { to, at_risk, .. }) = chosen(&volume, &lost, &gone(&[place(5, 1)]), &none) else { panic!() };
        assert_eq!((to, at_risk), (place(6, 1), false));
        // Nothing at all is left there: another zone has three then, more than there is parity.
        let barred = gone(&[place(5, 1), place(6, 1)]);
        let NextMove::Move(Plan::Move { to, at_risk, .. }) = chosen(&volume, &lost, &barred, &none) else { panic!() };
        assert!(to.node.0 < 5 && at_risk, "{to:?}");
        let coming = BTreeMap::from([(to.drive, 1)]);
        let NextMove::Move(Plan::Move { to: other, .. }) = chosen(&volume, &lost, &barred, &coming) else { panic!() };
        assert_ne!(other, to, "the one to which fewer come");
        assert_eq!(chosen(&volume, &BTreeSet::new(), &BTreeSet::new(), &none), NextMove::Nothing);
    }

    #[test]
    fn a_slot_waits_for_the_drive_where_it_belongs() {
        let volume = volume(vec![place(1, 0), place(2, 0), place(3, 0), place(4, 0), place(5, 0), place(6, 0)], false);
        let with = |busy: BTreeSet<DriveId>| {
            next_move(&map(3, 2, 2), &volume, &Targets { gone: gone(&[place(5, 0)]), busy, ..Targets::default() })
        };
        assert_eq!(with(gone(&[place(5, 1)])), NextMove::Wait, "on node 6 are two already, and in other zones three");
        assert!(matches!(with(gone(&[place(6, 1)])), NextMove::Move(Plan::Move { to, .. }) if to == place(5, 1)));
    }

    #[test]
    fn a_slot_with_the_last_copies_comes_back_to_its_drive_or_from_one_that_is_lost_to_another() {
        // Zone z0 was away, its two slots are in the others by now; it is back, and zone z1 is away.
        let volume = volume(vec![place(3, 1), place(5, 1), place(3, 0), place(4, 0), place(5, 0), place(6, 0)], true);
        let copies = [(SlotIndex(0), place(1, 0)), (SlotIndex(1), place(2, 0))];
        let barred = gone(&[place(3, 0), place(3, 1), place(4, 0), place(4, 1)]);
        let way = |copies: &[_], lost: &[SlotPlace], busy: &[SlotPlace]| {
            let barred = barred.union(&gone(lost)).copied().collect();
            way_back(&map(3, 2, 2), &volume, copies, &Targets { barred, busy: gone(busy), ..Targets::default() })
        };
        let back = |slot: u8, to: SlotPlace, at_risk| NextMove::Move(Plan::Move { slot: SlotIndex(slot), to, at_risk });
        assert_eq!(way(&copies, &[], &[]), back(0, place(1, 0), true), "three are in zone z2 still");
        assert_eq!(way(&copies, &[place(1, 0)], &[]), back(1, place(2, 0), true));
        assert_eq!(way(&copies[..1], &[], &[place(1, 0)]), NextMove::Wait);
        let NextMove::Move(Plan::Move { slot, to, .. }) = way(&copies[..1], &[place(1, 0)], &[]) else { panic!("nothing comes back") };
        assert!(slot == SlotIndex(0) && [place(1, 1), place(2, 0), place(2, 1)].contains(&to), "{to:?}");
        assert_eq!(way(&[], &[], &[]), NextMove::Nothing);
    }

    #[test]
    fn a_zone_that_is_back_gets_its_slots_back() {
        let map = map(3, 2, 2);
        let mut narrow = volume(vec![place(1, 0), place(2, 0), place(3, 0), place(4, 0), place(1, 1), place(3, 1)], true);
        let mut left = vec![map.excess(narrow.scheme, &narrow.slots)];
        while let NextMove::Move(Plan::Move { slot, to, at_risk }) = chosen(&narrow, &BTreeSet::new(), &BTreeSet::new(), &BTreeMap::new()) {
            assert!(to.node.0 >= 5, "{to:?}");
            (narrow.slots[usize::from(slot.0)], narrow.at_risk) = (to, at_risk);
            left.push(map.excess(narrow.scheme, &narrow.slots));
        }
        assert_eq!((left, narrow.at_risk), (vec![2, 1, 0], false));
    }

    #[test]
    fn a_drain_waits_for_an_empty_drive_and_never_puts_a_volume_at_risk() {
        let volume = volume(vec![place(1, 0), place(2, 0), place(3, 0), place(4, 0), place(5, 0), place(6, 0)], false);
        let next = |barred: &[SlotPlace], busy: &[SlotPlace]| {
            let (shedding, fills) = (gone(&[place(5, 0)]), [(place(5, 2).drive, 0)].into());
            drain_move(&map(3, 2, 3), &volume, &Targets { shedding, fills, barred: gone(barred), busy: gone(busy), ..Targets::default() })
        };
        assert_eq!(next(&[], &[]), NextMove::Move(Plan::Move { slot: SlotIndex(4), to: place(5, 2), at_risk: false }));
        assert_eq!(next(&[], &[place(5, 2)]), NextMove::Wait);
        assert_eq!(next(&[place(5, 1), place(5, 2), place(6, 1), place(6, 2)], &[]), NextMove::Nothing);
    }

    #[test]
    fn any_layout_becomes_as_even_as_a_new_one_and_the_slot_count_judges_it_alike() {
        use crate::policy::domains::{Spread, SpreadLimits};
        fn property(zones: u8, nodes: u8, has_spare: bool, salt: u64) {
            let plain = testing::map(u64::from(zones % 4) + 1, [1, 2, 3, 20][usize::from(nodes % 4)], 6);
            let map = MoveMap::new(plain.clone());
            let mut all: Vec<SlotPlace> = locations(&plain).map(|(at, _)| SlotPlace { node: at.node, drive: at.drive }).collect();
            all.sort_by_key(|place| mix(salt ^ place.drive.0) % 4 * place.node.0);
            let scheme = if has_spare { "rs(3,3)" } else { "rs(4,2)" }.parse().unwrap();
            let mut volume = Volume { scheme, ..volume(all[..6].to_vec(), map.excess(scheme, &all[..6]) > 0) };
            let (domains, limits, targets) = (Domains::of(&plain), SpreadLimits::new(&plain, scheme), Targets::default());
            for _ in 0..12 {
                let spread = limits.judge(&domains, &volume.slots);
                assert_eq!(spread == Spread::AtRisk, volume.at_risk);
                let next = match spread {
                    Spread::Even => return,
                    Spread::Uneven => spread_move(&map, &domains, &volume, &targets),
                    Spread::AtRisk => next_move(&map, &volume, &targets),
                };
                let NextMove::Move(Plan::Move { slot, to, at_risk }) = next else { panic!("{volume:?} stays") };
                (volume.slots[usize::from(slot.0)], volume.at_risk) = (to, at_risk);
            }
            panic!("{volume:?} moves without end");
        }
        quickcheck::QuickCheck::new().tests(300).quickcheck(property as fn(u8, u8, bool, u64));
    }

    /// Where the slot on node 81 goes, in three zones of 40 nodes.
    fn among_many(map: &MoveMap, id: u64, targets: &Targets) -> SlotPlace {
        let volume = Volume { id: VolumeId(id), ..volume([1, 2, 41, 42, 81, 82].map(|node| place(node, 0)).into(), false) };
        match next_move(map, &volume, &Targets { gone: gone(&[place(81, 0)]), ..targets.clone() }) {
            NextMove::Move(Plan::Move { to, at_risk: false, .. }) => to,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn rebuilds_use_many_nodes_although_one_is_emptiest() {
        let (map, mut nodes) = (map(3, 40, 4), BTreeSet::new());
        let mut targets = Targets { fills: (0..4).map(|ordinal| (place(100, ordinal).drive, 0)).collect(), ..Targets::default() };
        for id in 0..16 {
            let to = among_many(&map, id, &targets);
            assert!(nodes.insert(to.node), "{to:?}");
            targets.coming.insert(to.drive, 1);
        }
    }

    #[test]
    fn no_sample_hides_the_only_drive_that_is_usable_free_roomy_or_partly_filled() {
        let map = map(3, 40, 1);
        for only in (83..=120).map(|node| place(node, 0)) {
            let others = || (81..=120).map(|node| place(node, 0).drive).filter(|drive| *drive != only.drive);
            let large = |begun_on| Targets { large_slot: Some(LargeSlot { bytes: 10, begun_on }), ..Targets::default() };
            for targets in [
                Targets { barred: others().collect(), ..Targets::default() },
                Targets { busy: others().collect(), ..Targets::default() },
                Targets { rooms: others().map(|drive| (drive, 9)).collect(), ..large(None) },
                large(Some(only.drive)),
            ] {
                assert_eq!(among_many(&map, 1, &targets), only);
            }
        }
    }
}
