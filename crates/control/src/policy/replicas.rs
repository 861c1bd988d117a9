//! Places the replicas of all Raft groups, at bootstrap and for replacements. Pure: every node computes the same result from the same map,
//! so nodes can start in any order before the root group exists.
//!
//! Always holds: the voters of a group are on distinct drives, spread as evenly as possible over zones, then nodes. Across groups, replicas
//! and first voters (the natural first leaders) are even over nodes and drives.

use consensus::{GroupSpec, ReplicaPlace};
use protocol::{ClusterMap, DriveId, DriveState, GroupId, NodeId, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};

/// Group sizes. The largest that fits on the drives is used.
const VOTERS: [usize; 3] = [5, 3, 1];

/// The voters of `groups` on the drives of `map` that are In: five, or three or one where drives are fewer. None
/// without drives. A group's place depends only on the groups before it in `groups`.
pub fn place_replicas(map: &ClusterMap, groups: &[GroupId]) -> Vec<GroupSpec> {
    let locations: Vec<DriveLocation> =
        locations(map).filter(|(_, state)| *state == DriveState::In).map(|(location, _)| location).collect();
    let Some(voters) = VOTERS.into_iter().find(|count| *count <= locations.len()) else { return Vec::new() };
    let mut before = Load::default();
    let mut nodes: Vec<Vec<DriveLocation>> = locations.chunk_by(|a, b| a.node == b.node).map(<[_]>::to_vec).collect();
    nodes.iter_mut().for_each(|drives| drives.sort_by_key(|location| location.drive));
    groups.iter().map(|group| place(*group, &mut nodes, voters, &mut before)).collect()
}

/// The drive for a replica that replaces `leaves`, or is added to `voters`; `None` if no drive fits. `all` holds the replicas of all
/// groups.
///
/// The drive is In, not `barred`, and has no voter of the group. It keeps zones, then nodes, as even as possible. Ties go to the zone of
/// the leaving replica.
pub fn replacement(
    map: &ClusterMap,
    voters: &[ReplicaPlace],
    leaves: Option<ReplicaId>,
    all: &[ReplicaPlace],
    barred: &BTreeSet<DriveId>,
) -> Option<(NodeId, DriveId)> {
    idlest_replacement(map, voters, leaves, all, barred, |_| 0)
}

/// [`replacement`] in which a drive's `requests` count before the numbers of replicas.
pub fn idlest_replacement(
    map: &ClusterMap,
    voters: &[ReplicaPlace],
    leaves: Option<ReplicaId>,
    all: &[ReplicaPlace],
    barred: &BTreeSet<DriveId>,
    requests: impl Fn(DriveId) -> u64,
) -> Option<(NodeId, DriveId)> {
    let location_of = |place: &ReplicaPlace| locate(map, place.drive);
    let zone = voters.iter().find(|voter| Some(voter.replica) == leaves).and_then(location_of).map(|location| location.zone);
    let (mut own, mut before) = (Load::default(), Load::default());
    voters.iter().filter(|voter| Some(voter.replica) != leaves).filter_map(location_of).for_each(|location| own.add(location));
    all.iter().filter_map(location_of).for_each(|location| before.add(location));
    let free = |drive: DriveId| !barred.contains(&drive) && voters.iter().all(|voter| voter.drive != drive);
    let taking = locations(map).filter(|(location, state)| *state == DriveState::In && free(location.drive)).map(|(location, _)| location);
    let best = taking.min_by_key(|location| {
        let [in_zone, rest @ ..] = own.of(location);
        (in_zone, Some(location.zone) != zone, rest, requests(location.drive), before.of(location), location.drive)
    });
    best.map(|location| (location.node, location.drive))
}

/// A voter whose move would even out the zones, or the racks or nodes of its zone. This happens when one returns after a long absence.
/// `None` while any voter's drive is barred, because then all others are needed. [`replacement`] chooses the target.
pub fn misplaced(map: &ClusterMap, voters: &[ReplicaPlace], all: &[ReplicaPlace], barred: &BTreeSet<DriveId>) -> Option<ReplicaId> {
    let mut own = Load::default();
    let location_of = |drive: DriveId| locate(map, drive);
    let mut placed: Vec<(ReplicaId, DriveLocation)> = Vec::with_capacity(voters.len());
    for voter in voters {
        placed.push((voter.replica, location_of(voter.drive).filter(|location| !barred.contains(&location.drive))?));
    }
    placed.iter().for_each(|(_, location)| own.add(*location));
    // From the fullest zone and node. The first voter is the natural leader.
    placed.reverse();
    placed.sort_by_key(|(_, location)| std::cmp::Reverse(own.of(location)));
    let evens = |location: &DriveLocation, other: &DriveLocation| {
        let ([in_zone, in_rack, in_node, _], [in_other_zone, in_other_rack, in_other_node, _]) = (own.of(location), own.of(other));
        // A move that made the racks less even would be undone by the next.
        let evens_nodes = in_node > in_other_node + 1 && (location.rack == other.rack || in_rack > in_other_rack);
        in_zone > in_other_zone + 1 || (location.zone == other.zone && (in_rack > in_other_rack + 1 || evens_nodes))
    };
    let nodes = sample_targets(map, barred, own.racks.len() < voters.len());
    let is_misplaced = |(replica, location): &(ReplicaId, DriveLocation)| {
        let target = || replacement(map, voters, Some(*replica), all, barred).and_then(|(_, drive)| location_of(drive));
        nodes.iter().any(|other| evens(location, other)) && target().is_some_and(|other| evens(location, &other))
    };
    placed.iter().find(|placed| is_misplaced(placed)).map(|(replica, _)| *replica)
}

/// Drives that show cheaply whether any move could help: one of each zone, or of each node if two voters share a rack.
fn sample_targets<'a>(map: &'a ClusterMap, barred: &BTreeSet<DriveId>, is_rack_shared: bool) -> Vec<DriveLocation<'a>> {
    let takes = |drive: &&protocol::Drive| drive.state == DriveState::In && !barred.contains(&drive.id);
    let taking = map.nodes.iter().filter_map(|node| Some((&node.zone, node.drives.iter().find(takes)?.id)));
    let mut zones = BTreeSet::new();
    taking.filter(|(zone, _)| is_rack_shared || zones.insert(*zone)).filter_map(|(_, drive)| locate(map, drive)).collect()
}

fn locate(map: &ClusterMap, drive: DriveId) -> Option<DriveLocation<'_>> {
    map.drive(drive).map(|(node, _)| DriveLocation { zone: &node.zone, rack: &node.rack, node: node.id, drive })
}

/// All drives of `map`, whatever their state.
pub fn locations(map: &ClusterMap) -> impl Iterator<Item = (DriveLocation<'_>, DriveState)> {
    map.nodes.iter().flat_map(|node| {
        let location = |drive: &protocol::Drive| DriveLocation { zone: &node.zone, rack: &node.rack, node: node.id, drive: drive.id };
        node.drives.iter().map(move |drive| (location(drive), drive.state))
    })
}

/// A drive and the domains that it is in.
#[derive(Clone, Copy)]
pub struct DriveLocation<'a> {
    pub zone: &'a str,
    pub rack: &'a str,
    pub node: NodeId,
    pub drive: DriveId,
}

/// How many replicas, or slots, are in each domain.
#[derive(Default)]
pub(crate) struct Load<'a> {
    zones: BTreeMap<&'a str, usize>,
    racks: BTreeMap<(&'a str, &'a str), usize>,
    nodes: BTreeMap<NodeId, usize>,
    drives: BTreeMap<DriveId, usize>,
    /// First voters by node and by drive.
    firsts: BTreeMap<NodeId, usize>,
    firsts_of_drives: BTreeMap<DriveId, usize>,
}

impl<'a> Load<'a> {
    pub(crate) fn add(&mut self, location: DriveLocation<'a>) {
        *self.zones.entry(location.zone).or_default() += 1;
        *self.racks.entry((location.zone, location.rack)).or_default() += 1;
        *self.nodes.entry(location.node).or_default() += 1;
        *self.drives.entry(location.drive).or_default() += 1;
    }

    /// Of the zone, the rack, the node and the drive of `seat`.
    pub(crate) fn of(&self, location: &DriveLocation<'a>) -> [usize; 4] {
        let count = |found: Option<&usize>| found.copied().unwrap_or(0);
        [
            count(self.zones.get(location.zone)),
            count(self.racks.get(&(location.zone, location.rack))),
            count(self.nodes.get(&location.node)),
            count(self.drives.get(&location.drive)),
        ]
    }
}

/// `nodes` has the drives of each node, and keeps them ordered by their load in `before`, then by id.
fn place<'a>(group: GroupId, nodes: &mut [Vec<DriveLocation<'a>>], voters: usize, before: &mut Load<'a>) -> GroupSpec {
    let mut own = Load::default();
    let mut chosen: Vec<DriveLocation> = Vec::with_capacity(voters);
    for _ in 0..voters {
        let free = nodes.iter().filter_map(|drives| drives.iter().find(|location| !own.drives.contains_key(&location.drive)));
        // First what this group needs (zones, racks, nodes apart), then what is even over all groups.
        let best = free.min_by_key(|location| (own.of(location), before.of(location), location.drive));
        let location = *best.expect("no more voters than drives");
        own.add(location);
        chosen.push(location);
    }
    chosen.iter().for_each(|location| before.add(*location));
    for drives in nodes.iter_mut().filter(|drives| own.nodes.contains_key(&drives[0].node)) {
        drives.sort_by_key(|location| (before.drives.get(&location.drive).copied(), location.drive));
    }
    assert_eq!(own.drives.len(), voters, "the voters of a group are on distinct drives");
    let firsts = |location: &DriveLocation| {
        let count = |found: Option<&usize>| found.copied().unwrap_or(0);
        (count(before.firsts.get(&location.node)), count(before.firsts_of_drives.get(&location.drive)))
    };
    let first = (0..chosen.len()).min_by_key(|&index| firsts(&chosen[index])).expect("at least one voter");
    chosen.swap(0, first);
    *before.firsts.entry(chosen[0].node).or_default() += 1;
    *before.firsts_of_drives.entry(chosen[0].drive).or_default() += 1;
    let voters = chosen
        .iter()
        .enumerate()
        .map(|(index, location)| ReplicaPlace { replica: replica_id(group, index), node: location.node, drive: location.drive })
        .collect();
    GroupSpec { group, voters }
}

/// The id of the `index`-th first voter of `group`. Ids given later, to replacements, continue behind these.
pub fn replica_id(group: GroupId, index: usize) -> ReplicaId {
    ReplicaId(group.0 << 16 | (index as u64 + 1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::map;

    fn groups(count: u64) -> Vec<GroupId> {
        (0..count).map(GroupId).collect()
    }

    fn tally<K: Ord>(keys: impl Iterator<Item = K>) -> BTreeMap<K, usize> {
        keys.fold(BTreeMap::new(), |mut counts, key| {
            *counts.entry(key).or_default() += 1;
            counts
        })
    }

    #[test]
    fn five_voters_over_three_zones_are_two_two_one_on_five_nodes() {
        let map = map(3, 2, 2);
        for spec in place_replicas(&map, &groups(9)) {
            let mut zones: Vec<_> = tally(spec.voters.iter().map(|v| &map.node(v.node).unwrap().zone)).into_values().collect();
            zones.sort();
            assert_eq!(zones, [1, 2, 2]);
            assert_eq!(spec.voters.iter().map(|voter| voter.node).collect::<BTreeSet<_>>().len(), 5);
        }
    }

    #[test]
    fn six_folders_hold_five_voters_each_group_and_share_the_load() {
        let map = map(1, 1, 6);
        let specs = place_replicas(&map, &groups(9));
        assert!(specs.iter().all(|spec| spec.voters.iter().map(|v| v.drive).collect::<BTreeSet<_>>().len() == 5));
        let all: Vec<_> = tally(specs.iter().flat_map(|spec| &spec.voters).map(|voter| voter.drive)).into_values().collect();
        assert!(all.len() == 6 && all.iter().all(|count| (7..=8).contains(count)), "{all:?}");
        let firsts = tally(specs.iter().map(|spec| spec.voters[0].drive));
        assert!(firsts.len() == 6 && firsts.values().all(|count| *count <= 2), "{firsts:?}");
    }

    #[test]
    fn replicas_and_first_leaders_are_even_over_nodes() {
        let map = map(3, 2, 2);
        let specs = place_replicas(&map, &groups(12));
        let nodes = tally(specs.iter().flat_map(|spec| &spec.voters).map(|voter| voter.node));
        assert!(nodes.len() == 6 && nodes.values().all(|count| (9..=11).contains(count)), "{nodes:?}");
        let firsts = tally(specs.iter().map(|spec| spec.voters[0].node));
        assert!(firsts.len() == 6 && firsts.values().all(|count| (1..=3).contains(count)), "{firsts:?}");
    }

    #[test]
    fn replica_ids_are_unique_and_name_their_group() {
        let specs = place_replicas(&map(3, 2, 2), &groups(40));
        let ids: BTreeSet<_> = specs.iter().flat_map(|spec| &spec.voters).map(|voter| voter.replica).collect();
        assert_eq!(ids.len(), 200);
        assert_eq!(specs[2].voters[0].replica, ReplicaId(2 << 16 | 1));
    }

    #[test]
    fn a_replacement_keeps_zones_even_and_stays_in_its_zone_if_it_can() {
        let map = map(3, 2, 2);
        let specs = place_replicas(&map, &groups(9));
        let all: Vec<ReplicaPlace> = specs.iter().flat_map(|spec| spec.voters.clone()).collect();
        let zone = |node: NodeId| map.node(node).unwrap().zone.clone();
        for spec in &specs {
            for leaves in &spec.voters {
                let at = |barred: &BTreeSet<DriveId>| replacement(&map, &spec.voters, Some(leaves.replica), &all, barred);
                let (node, drive) = at(&BTreeSet::from([leaves.drive])).unwrap();
                assert!(spec.voters.iter().all(|voter| voter.drive != drive));
                assert_eq!(zone(node), zone(leaves.node));
                // Its zone is gone: another one, and none of those that are gone.
                let zone_drives = map.nodes.iter().filter(|node| node.zone == zone(leaves.node));
                let barred: BTreeSet<DriveId> = zone_drives.flat_map(|node| node.drives.iter().map(|drive| drive.id)).collect();
                let (node, drive) = at(&barred).unwrap();
                assert!(zone(node) != zone(leaves.node) && !barred.contains(&drive));
            }
        }
        let everywhere = map.nodes.iter().flat_map(|node| node.drives.iter().map(|drive| drive.id)).collect();
        assert_eq!(replacement(&map, &specs[0].voters, Some(specs[0].voters[0].replica), &all, &everywhere), None);
    }

    #[test]
    fn voters_of_a_zone_that_was_away_come_back_and_then_all_stay() {
        let map = map(3, 2, 2);
        let specs = place_replicas(&map, &groups(9));
        let all: Vec<ReplicaPlace> = specs.iter().flat_map(|spec| spec.voters.clone()).collect();
        let zone = |node: NodeId| map.node(node).unwrap().zone.as_str();
        for spec in &specs {
            let mut voters = spec.voters.clone();
            let replace = |voters: &mut Vec<ReplicaPlace>, leaves: ReplicaId, barred: &BTreeSet<DriveId>| {
                let (node, drive) = replacement(&map, voters, Some(leaves), &all, barred).unwrap();
                let place = voters.iter_mut().find(|voter| voter.replica == leaves).unwrap();
                *place = ReplicaPlace { replica: ReplicaId(leaves.0 + 100), node, drive };
            };
            assert_eq!(misplaced(&map, &voters, &all, &BTreeSet::new()), None);
            // A zone with two of them is away for long.
            let away = zone(voters[0].node);
            let barred: BTreeSet<DriveId> =
                map.nodes.iter().filter(|node| node.zone == away).flat_map(|node| node.drives.iter().map(|drive| drive.id)).collect();
            for voter in spec.voters.iter().filter(|voter| zone(voter.node) == away) {
                replace(&mut voters, voter.replica, &barred);
            }
            assert!(voters.iter().all(|voter| zone(voter.node) != away));
            assert_eq!(misplaced(&map, &voters, &all, &barred), None);
            // It is back.
            let mut moved = 0;
            while let Some(replica) = misplaced(&map, &voters, &all, &BTreeSet::new()) {
                replace(&mut voters, replica, &BTreeSet::new());
                moved += 1;
            }
            assert!((1..=2).contains(&moved), "{moved}");
            let in_zones = tally(voters.iter().map(|voter| zone(voter.node)));
            assert!(in_zones.len() == 3 && in_zones.values().all(|count| *count <= 2), "{in_zones:?}");
        }
    }

    #[test]
    fn voters_on_uneven_racks_do_not_move_in_circles() {
        for sizes in [vec![1u64, 4], vec![1, 1, 3]] {
            let mut map = map(1, sizes.iter().sum(), 3);
            let racks = sizes.iter().enumerate().flat_map(|(rack, nodes)| (0..*nodes).map(move |_| format!("rack-{rack}")));
            map.nodes.iter_mut().zip(racks).for_each(|(node, rack)| node.rack = rack);
            for spec in place_replicas(&map, &groups(5)) {
                let mut voters = spec.voters.clone();
                for round in 0.. {
                    let Some(leaves) = misplaced(&map, &voters, &voters, &BTreeSet::new()) else { break };
                    assert!(round < 5, "{sizes:?}: {voters:?}");
                    let (node, drive) = replacement(&map, &voters, Some(leaves), &voters, &BTreeSet::new()).unwrap();
                    *voters.iter_mut().find(|voter| voter.replica == leaves).unwrap() =
                        ReplicaPlace { replica: ReplicaId(leaves.0 + 100), node, drive };
                }
            }
        }
    }

    #[test]
    fn fewer_drives_fewer_voters_and_more_groups_move_nobody() {
        let voters = |drives| place_replicas(&map(1, 1, drives), &groups(1)).first().map(|spec| spec.voters.len());
        assert_eq!([voters(5), voters(4), voters(3), voters(2), voters(1), voters(0)], [Some(5), Some(3), Some(3), Some(1), Some(1), None]);
        let map = map(3, 3, 2);
        assert_eq!(place_replicas(&map, &groups(5)), place_replicas(&map, &groups(9))[..5]);
    }

    #[test]
    fn voters_return_to_a_rack_that_has_none() {
        let mut map = map(1, 9, 1);
        map.nodes.iter_mut().for_each(|node| node.rack = format!("r{}", node.id.0.div_ceil(3)));
        let misplaced_among = |nodes: [u64; 5]| {
            let voters =
                nodes.map(|id| ReplicaPlace { replica: ReplicaId(id), node: NodeId(id), drive: DriveId::at_bootstrap(NodeId(id), 0) });
            misplaced(&map, &voters, &voters, &BTreeSet::new())
        };
        assert_eq!([[1, 2, 3, 4, 5], [1, 2, 7, 4, 5]].map(misplaced_among), [Some(ReplicaId(3)), None]);
    }

    #[test]
    fn no_voter_moves_to_and_fro_between_a_small_rack_and_a_large_one() {
        let mut map = map(1, 5, 2);
        map.nodes.iter_mut().skip(1).for_each(|node| node.rack = "large".to_owned());
        let voters = place_replicas(&map, &groups(1)).remove(0).voters;
        assert_eq!(voters.iter().filter(|voter| voter.node == NodeId(1)).count(), 2);
        assert_eq!(misplaced(&map, &voters, &voters, &BTreeSet::new()), None);
    }

    /// All releases must found the same groups.
    #[test]
    fn founders_are_those_that_a_search_of_all_drives_finds() {
        fn property(shape: Vec<u8>) {
            let mut map = map(1, shape.len() as u64 % 9 + 1, 4);
            for (node, byte) in map.nodes.iter_mut().zip(shape) {
                (node.zone, node.rack) = (format!("z{}", byte % 3), format!("r{}", byte / 3 % 2));
                node.drives.truncate(usize::from(byte / 6 % 4) + 1);
                node.drives.reverse();
            }
            let mut all = Vec::new();
            for spec in place_replicas(&map, &groups(12)) {
                let mut found = Vec::new();
                for _ in &spec.voters {
                    let (_, drive) = replacement(&map, &found, None, &all, &BTreeSet::new()).unwrap();
                    found.push(*spec.voters.iter().find(|voter| voter.drive == drive).unwrap());
                }
                all.extend(found);
            }
        }
        quickcheck::quickcheck(property as fn(Vec<u8>));
    }

    #[test]
    fn voters_in_racks_of_their_own_are_compared_with_one_usable_drive_of_each_zone() {
        let map = map(3, 20, 2);
        let barred = map.nodes[0].drives.iter().map(|drive| drive.id).collect();
        assert_eq!([false, true].map(|is_rack_shared| sample_targets(&map, &barred, is_rack_shared).len()), [3, 59]);
    }
}
