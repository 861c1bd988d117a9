//! Plans moves of slots from full drives to empty ones. Pure. A drive's *fill* is its living shards over its size.
//!
//! Always holds: no move makes a volume's zones, racks or nodes less even. Each move lowers the sum of bytes² / size over all drives, so
//! no slot goes in circles.

use crate::policy::domains::{Domains, drives};
use protocol::{DriveId, SlotIndex, SlotPlace, VolumeId};
use std::collections::{BTreeMap, BTreeSet};

/// Fills within this factor of each other are even.
const TOLERANCE: f64 = 1.05;
/// A move must leave the source the fuller drive after this share of the slot. At one half, moves would swap two fills and gain nothing.
const GAINFUL_SHARE: f64 = 0.75;
/// The volumes of a drive that a plan chooses from.
pub(crate) const SAMPLE_MAX: usize = 64;
/// A plan ends when a drive has given this many slots. With its sample used up, emptier drives would give in its place.
const GIVEN_MAX: usize = 16;
/// Most moves in a plan.
const PLAN_MAX: usize = 256;
/// The fullest drives that are tried for a target: of the cluster, and again of its zone, its rack and its node.
const SOURCES_MAX: usize = 16;
/// A plan gives up on a zone when this many of its emptiest drives have room and can get no slot. Zones of unequal size end that way.
const FRUITLESS_MAX: usize = 256;

/// A drive that takes part in a balance.
#[derive(Clone, Debug)]
pub(crate) struct DriveFill {
    pub place: SlotPlace,
    /// Living shards, as they will be when all moves under way have ended.
    pub shard_bytes: u64,
    /// In any unit; above zero.
    pub size: u64,
    /// How much more it may be given.
    pub room_bytes: u64,
    /// Some of its volumes.
    pub sample: Vec<VolumeId>,
}

impl DriveFill {
    fn fill_with(&self, more_bytes: f64) -> f64 {
        (self.shard_bytes as f64 + more_bytes) / self.size as f64
    }
}

/// The bytes in one slot, and the layout, of volumes that may move.
pub(crate) type Layouts = BTreeMap<VolumeId, (u64, Vec<SlotPlace>)>;

/// One step of a plan.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct BalanceMove {
    pub volume: VolumeId,
    pub slot: SlotIndex,
    pub from: DriveId,
    pub to: SlotPlace,
}

/// Moves that even out `fills`, in order. They are applied to `layouts`. Differences of under `ignored_bytes` stay.
pub(crate) fn plan(domains: &Domains, mut fills: Vec<DriveFill>, layouts: &mut Layouts, ignored_bytes: u64) -> Vec<BalanceMove> {
    let (mut moves, mut sated) = (Vec::<BalanceMove>::new(), BTreeSet::new());
    let mut fruitless = Vec::new();
    while moves.len() < PLAN_MAX {
        fills.sort_by(|a, b| a.fill_with(0.0).total_cmp(&b.fill_with(0.0)));
        let step = fills.iter().enumerate().find_map(|(target, to)| {
            if to.room_bytes == 0 || sated.contains(&to.place.drive) {
                return None;
            }
            let level = (to.fill_with(0.0) * TOLERANCE).max(to.fill_with(ignored_bytes as f64));
            let fuller = fills.partition_point(|from| from.fill_with(0.0) <= level);
            if fuller < fills.len() && domains.crowding(to.place.drive, fruitless.iter().copied())[0] < FRUITLESS_MAX {
                let choice = |source: usize| Some((target, source, best_volume(domains, &fills[source], to, layouts)?));
                if let Some(step) = sources(domains, &fills, target, fuller).find_map(choice) {
                    return Some(step);
                }
                fruitless.push(to.place.drive);
            }
            sated.insert(to.place.drive);
            None
        });
        let Some((target, source, volume)) = step else { break };
        let to = fills[target].place;
        let (from, (bytes, slots)) = (fills[source].place.drive, layouts.get_mut(&volume).expect("it was chosen from them"));
        let (place, slot) = slots.iter_mut().zip(0..).find(|(place, _)| place.drive == from).expect("it has a slot on its source");
        *place = to;
        fills[source].shard_bytes = fills[source].shard_bytes.saturating_sub(*bytes);
        fills[target].shard_bytes += *bytes;
        fills[target].room_bytes -= *bytes;
        moves.push(BalanceMove { volume, slot: SlotIndex(slot), from, to });
        if moves.iter().filter(|step| step.from == from).count() >= GIVEN_MAX {
            break;
        }
    }
    moves
}

/// Positions in the sorted `fills` to take a slot from, the fullest first and down to `fuller`. Far drives often cannot give one, so
/// near ones always get a turn.
fn sources(domains: &Domains, fills: &[DriveFill], target: usize, fuller: usize) -> impl Iterator<Item = usize> {
    let mut tried = [0; 4];
    (fuller..fills.len()).rev().filter(move |source| {
        let nearness: usize = domains.crowding(fills[target].place.drive, [fills[*source].place.drive]).into_iter().sum();
        tried[nearness] += 1;
        tried[nearness] <= SOURCES_MAX
    })
}

/// The volume with the largest slot that is worth moving between two drives.
fn best_volume(domains: &Domains, from: &DriveFill, to: &DriveFill, layouts: &Layouts) -> Option<VolumeId> {
    let fits = |bytes: u64, slots: &[SlotPlace]| {
        let share = bytes as f64 * GAINFUL_SHARE;
        let gains = (1..=to.room_bytes).contains(&bytes) && from.fill_with(-share) >= to.fill_with(share);
        gains && slots.contains(&from.place) && domains.keeps_spread(drives(slots), from.place.drive, to.place.drive)
    };
    let known = from.sample.iter().filter_map(|volume| layouts.get_key_value(volume));
    known.filter(|(_, (bytes, slots))| fits(*bytes, slots)).max_by_key(|(_, (bytes, _))| *bytes).map(|(volume, _)| *volume)
}

#[cfg(test)]
mod tests {
    use super::*;
    use control::Allocator;
    use control::policy::allocator::mix;
    use control::testing::map;
    use protocol::ClusterMap;
    use quickcheck::QuickCheck;

    fn fills(map: &ClusterMap, layouts: &Layouts, salt: u64) -> Vec<DriveFill> {
        let all = map.nodes.iter().flat_map(|node| node.drives.iter().map(|drive| (SlotPlace { node: node.id, drive: drive.id }, drive)));
        let fill = |(place, drive): (SlotPlace, &protocol::Drive)| {
            let mut sample: Vec<VolumeId> = layouts.iter().filter(|(_, (_, slots))| slots.contains(&place)).map(|(id, _)| *id).collect();
            let shard_bytes = sample.iter().map(|id| layouts[id].0).sum();
            sample.sort_by_key(|id| mix(id.0 ^ mix(salt ^ place.drive.0)));
            sample.truncate(SAMPLE_MAX);
            DriveFill { place, shard_bytes, size: drive.weight.into(), room_bytes: u64::MAX, sample }
        };
        all.map(fill).collect()
    }

    /// `count` volumes of six slots that avoid `empty`.
    fn volumes(map: &ClusterMap, count: u64, salt: u64, empty: &BTreeSet<DriveId>) -> Layouts {
        let allocator = Allocator::new(map);
        (0..count).map(|id| (VolumeId(id), (500 + mix(id ^ salt) % 500, allocator.choose(6, id ^ salt, empty).unwrap()))).collect()
    }

    /// Carries out plans until one is empty, and checks each move. Returns the bytes moved.
    fn settle(map: &ClusterMap, layouts: &mut Layouts) -> u64 {
        let (domains, mut moved) = (Domains::of(map), 0);
        for round in 0..100 {
            let moves = plan(&domains, fills(map, layouts, round), &mut layouts.clone(), 0);
            if moves.is_empty() {
                return moved;
            }
            for BalanceMove { volume, slot, from, to } in moves {
                let (bytes, slots) = layouts.get_mut(&volume).unwrap();
                let before = domains.most(drives(slots));
                assert!(!slots.contains(&to));
                assert_eq!(std::mem::replace(&mut slots[usize::from(slot.0)], to).drive, from);
                assert!(domains.most(drives(slots)).into_iter().zip(before).all(|(after, before)| after <= before), "{slots:?}");
                moved += *bytes;
            }
        }
        panic!("the balance does not end");
    }

    #[test]
    fn four_volumes_reach_a_seventh_drive_unless_it_lacks_room_or_the_difference_is_trifling() {
        let map = map(1, 1, 7);
        let mut layouts = volumes(&map, 4, 0, &[map.nodes[0].drives[6].id].into());
        layouts.values_mut().for_each(|(bytes, _)| *bytes = 100);
        let moves = |room_bytes, ignored_bytes| {
            let fills = fills(&map, &layouts, 0).into_iter().map(|fill| DriveFill { room_bytes, ..fill }).collect();
            plan(&Domains::of(&map), fills, &mut layouts.clone(), ignored_bytes).len()
        };
        assert_eq!([moves(999, 0), moves(199, 0), moves(999, 400)], [3, 1, 0]);
    }

    mod slow {
        use super::*;

        #[test]
        fn new_drives_of_any_size_fill_to_within_a_tenth_and_little_more_than_their_share_moves() {
            fn property(has_zones: bool, size: u8, salt: u64) {
                let mut grown = if has_zones { map(3, 1, 6) } else { map(1, 1, 16) };
                let mut former = grown.clone();
                let new: BTreeSet<DriveId> = former.nodes.iter_mut().map(|node| node.drives.pop().unwrap().id).collect();
                grown.nodes.iter_mut().for_each(|node| node.drives.last_mut().unwrap().weight = 50 + u32::from(size % 151));
                let mut layouts = volumes(&former, 300, salt, &new);
                settle(&former, &mut layouts);
                let moved = settle(&grown, &mut layouts) as f64;
                let all = fills(&grown, &layouts, 0);
                let mean = all.iter().map(|one| one.shard_bytes).sum::<u64>() as f64 / all.iter().map(|one| one.size).sum::<u64>() as f64;
                let fair = mean * all.iter().filter(|one| new.contains(&one.place.drive)).map(|one| one.size).sum::<u64>() as f64;
                assert!(all.iter().all(|one| (0.9..1.1).contains(&(one.fill_with(0.0) / mean))));
                assert!(moved <= 1.2 * fair, "{moved} bytes moved for a share of {fair}");
            }
            QuickCheck::new().tests(30).quickcheck(property as fn(bool, u8, u64));
        }

        #[test]
        fn on_any_map_the_balance_ends_and_no_spread_gets_worse() {
            fn property(salt: u64, count: u8) {
                let mut map = map(1, 8, 3);
                for node in &mut map.nodes {
                    let [zone, rack, drives, weight, ..] = mix(salt ^ node.id.0).to_le_bytes();
                    (node.zone, node.rack) = (format!("z{}", zone % 4), format!("r{}", rack % 2));
                    node.drives.truncate(usize::from(drives % 3) + 1);
                    node.drives[0].weight = u32::from(weight) * 4 + 1;
                }
                let empty = map.nodes[..2].iter().flat_map(|node| &node.drives).map(|drive| drive.id).collect();
                settle(&map, &mut volumes(&map, u64::from(count % 64), salt, &empty));
            }
            QuickCheck::new().tests(100).quickcheck(property as fn(u64, u8));
        }
    }
}
