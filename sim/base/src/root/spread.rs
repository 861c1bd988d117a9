//! How evenly the voters of a group are spread over zones, racks and nodes.

use consensus::ReplicaPlace;
use protocol::{ClusterMap, DriveId, DriveState, Node, ReplicaId};
use std::collections::BTreeSet;

/// The drives that are in, with their nodes.
pub fn drives(map: &ClusterMap) -> impl Iterator<Item = (&Node, DriveId)> {
    map.nodes.iter().flat_map(|node| node.drives.iter().filter(|drive| drive.state == DriveState::In).map(move |drive| (node, drive.id)))
}

/// How many of `voters` are in the zone of `node`, in its rack, and on it.
pub fn crowd(map: &ClusterMap, voters: &[ReplicaPlace], node: &Node) -> [usize; 3] {
    let count = |is: &dyn Fn(&Node) -> bool| voters.iter().filter(|voter| map.node(voter.node).is_some_and(is)).count();
    let in_rack = |other: &Node| other.zone == node.zone && other.rack == node.rack;
    [count(&|other| other.zone == node.zone), count(&in_rack), count(&|other| other.id == node.id)]
}

/// Whether a group may begin with `voters`: as many as fit, and no free drive would even them out.
pub fn founders(map: &ClusterMap, voters: &[ReplicaPlace]) -> Result<(), String> {
    let wanted = [5, 3, 1].into_iter().find(|count| *count <= drives(map).count()).unwrap_or(0);
    let used = drives(map).filter(|(node, drive)| voters.iter().any(|voter| (voter.node, voter.drive) == (node.id, *drive))).count();
    let ids: BTreeSet<ReplicaId> = voters.iter().map(|voter| voter.replica).filter(|id| id.0 > 0).collect();
    if [voters.len(), used, ids.len()] != [wanted; 3] {
        return Err(format!("it has not {wanted} voters with ids and drives of their own: {voters:?}"));
    }
    for from in voters.iter().filter_map(|voter| map.node(voter.node)) {
        for (to, drive) in drives(map).filter(|(_, drive)| voters.iter().all(|voter| voter.drive != *drive)) {
            let level = if from.zone != to.zone { 0 } else { 1 + usize::from(from.rack == to.rack) };
            if crowd(map, voters, from)[level] > crowd(map, voters, to)[level] + 1 {
                return Err(format!("a voter of node {} would be better on drive {drive}: {voters:?}", from.id));
            }
        }
    }
    Ok(())
}
