//! Where replicas must go on drawn maps: at the bootstrap, in the place of another, and when they are spread badly.

use consensus::ReplicaPlace;
use control::policy::replicas::misplaced;
use control::{place_replicas, replacement};
use protocol::{ClusterId, ClusterMap, Drive, DriveId, DriveState, GroupId, Node, NodeId, ReplicaId};
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use sim_base::root::spread::{crowd, drives, founders};
use std::collections::BTreeSet;
use std::net::SocketAddr;

const MAPS: usize = 12;
const CHOICES: usize = 8;

/// Up to three zones, with nodes, racks and drives in uneven numbers.
pub(super) fn map(random: &mut ChaCha12Rng) -> ClusterMap {
    let mut nodes = Vec::new();
    for zone in 0..random.random_range(1..=3) {
        for _ in 0..random.random_range(1..=3) {
            let id = NodeId(nodes.len() as u64 + 1);
            let drive = |ordinal| Drive {
                id: DriveId::at_bootstrap(id, ordinal),
                state: DriveState::In,
                weight: 100,
                label: format!("d{ordinal}"),
            };
            let drives = (0..random.random_range(1..=3)).map(drive).collect();
            let (zone, rack) = (format!("z{zone}"), format!("r{}", random.random_range(0..2)));
            nodes.push(Node { id, zone, rack, address: SocketAddr::from(([10, 1, 0, 1], 7000)), drives });
        }
    }
    ClusterMap { cluster: ClusterId(7), version: 1, nodes }
}

pub(super) fn judge(random: &mut ChaCha12Rng) -> Result<(), String> {
    for _ in 0..MAPS {
        let mut map = map(random);
        let every: Vec<(NodeId, DriveId)> = drives(&map).map(|(node, drive)| (node.id, drive)).collect();
        map.nodes
            .iter_mut()
            .flat_map(|node| &mut node.drives)
            .filter(|_| random.random_ratio(1, 10))
            .for_each(|drive| drive.state = DriveState::Out);
        let specs = place_replicas(&map, &[0, 1, 2, 3].map(GroupId));
        specs.iter().try_for_each(|spec| founders(&map, &spec.voters)).map_err(|wrong| format!("a group is founded so that {wrong}"))?;
        let firsts: BTreeSet<NodeId> = specs.iter().take(2).map(|spec| spec.voters[0].node).collect();
        if specs.get(1).is_some_and(|spec| firsts.len() == 1 && spec.voters.iter().any(|voter| !firsts.contains(&voter.node))) {
            return Err(format!("the first voters of two groups share a node without need: {specs:?}"));
        }
        let all: Vec<ReplicaPlace> = specs.into_iter().flat_map(|spec| spec.voters).collect();
        for _ in 0..CHOICES {
            let places = every.sample(random, 5).zip(1..);
            let voters: Vec<_> =
                places.map(|((node, drive), id)| ReplicaPlace { replica: ReplicaId(id), node: *node, drive: *drive }).collect();
            let barred = every.iter().map(|(_, drive)| *drive).filter(|_| random.random_ratio(1, 8)).collect();
            choices(&map, &voters, &all, &barred).map_err(|wrong| format!("{wrong}; voters {voters:?}, barred {barred:?}, {map:?}"))?;
        }
    }
    Ok(())
}

/// Even zones come first, then the zone of the voter that leaves, even racks and nodes, and the load of all groups.
fn choices(map: &ClusterMap, voters: &[ReplicaPlace], all: &[ReplicaPlace], barred: &BTreeSet<DriveId>) -> Result<(), String> {
    let mut movable = Vec::new();
    for leaves in voters.iter().map(Some).chain([None]) {
        let staying: Vec<ReplicaPlace> = voters.iter().filter(|voter| Some(*voter) != leaves).copied().collect();
        let from = leaves.and_then(|leaves| map.node(leaves.node));
        let rank = |(node, drive): &(&Node, DriveId)| {
            let ([zone, rack, own], load) = (crowd(map, &staying, node), all.iter().filter(|other| other.drive == *drive).count());
            (zone, from.is_none_or(|from| from.zone != node.zone), rack, own, crowd(map, all, node), load)
        };
        let free: Vec<_> =
            drives(map).filter(|(_, drive)| !barred.contains(drive) && voters.iter().all(|voter| voter.drive != *drive)).collect();
        let said = replacement(map, voters, leaves.map(|leaves| leaves.replica), all, barred);
        let chosen = free.iter().find(|(node, drive)| Some((node.id, *drive)) == said);
        if chosen.map(rank) != free.iter().map(rank).min() || chosen.is_some() != said.is_some() {
            return Err(format!("{said:?} is not the best drive in the place of {leaves:?}"));
        }
        if let (Some(leaves), Some(from), Some((to, _))) = (leaves, from, chosen) {
            // Within a zone, racks count before nodes. So each move leaves the voters more even, and moves come to an end.
            let levels = if from.zone == to.zone { 3 } else { 1 };
            movable.extend((crowd(map, &staying, to)[..levels] < crowd(map, &staying, from)[..levels]).then_some(leaves.replica));
        }
    }
    // While one is away, all others are needed.
    movable.retain(|_| voters.iter().all(|voter| !barred.contains(&voter.drive)));
    match misplaced(map, voters, all, barred) {
        None if movable.is_empty() => Ok(()),
        Some(said) if movable.contains(&said) => Ok(()),
        said => Err(format!("{said:?} is called misplaced, and {movable:?} are")),
    }
}
