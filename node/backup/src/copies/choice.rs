//! Chooses the drives for the metadata copy. Pure.

use protocol::{DriveId, NodeId};
use std::cmp::Reverse;

/// An open drive that takes shards, and has room.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Candidate {
    pub drive: DriveId,
    pub node: NodeId,
    pub zone: String,
    /// Drives of a node with the same number share a file system.
    pub device: Option<u64>,
    pub has_voters: bool,
    pub has_copy: bool,
    pub free_bytes: u64,
}

/// Takes the candidate that shares least with the `chosen` ones, and then with the metadata's replicas.
pub(super) fn take_best(candidates: &mut Vec<Candidate>, chosen: &[Candidate]) -> Option<Candidate> {
    let rank = |one: &Candidate| {
        let in_zone = chosen.iter().filter(|other| other.zone == one.zone);
        let on_node = in_zone.clone().filter(|other| other.node == one.node);
        let on_device = on_node.clone().filter(|other| one.device.is_some() && other.device == one.device);
        (in_zone.count(), on_node.count(), on_device.count(), one.has_voters, !one.has_copy, Reverse(one.free_bytes), one.drive)
    };
    let best = (0..candidates.len()).min_by_key(|at| rank(&candidates[*at]))?;
    Some(candidates.swap_remove(best))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The digits of an id are zone, node, file system and drive.
    fn three_of(drives: &[u64], voters: &[u64], copies: &[u64]) -> Vec<u64> {
        let candidate = |id: &u64| Candidate {
            drive: DriveId(*id),
            node: NodeId(id / 100),
            zone: (id / 1000).to_string(),
            device: Some(id / 10),
            has_voters: voters.contains(id),
            has_copy: copies.contains(id),
            free_bytes: 1,
        };
        let (mut candidates, mut chosen) = (Vec::from_iter(drives.iter().map(candidate)), Vec::new());
        for _ in 0..3 {
            chosen.extend(take_best(&mut candidates, &chosen));
        }
        chosen.iter().map(|one| one.drive.0).collect()
    }

    #[test]
    fn copies_spread_first_then_avoid_voters_then_stay_where_they_are() {
        assert_eq!(three_of(&[1111, 1121, 1211, 2111], &[1211, 2111], &[]), [1111, 2111, 1211]);
        assert_eq!(three_of(&[1111, 1112, 1121, 1131], &[], &[]), [1111, 1121, 1131]);
        assert_eq!(three_of(&[1111, 1121, 1131, 1141], &[1111], &[1111, 1141]), [1141, 1121, 1131]);
        assert_eq!(three_of(&[1111], &[1111], &[]), [1111]);
    }
}
