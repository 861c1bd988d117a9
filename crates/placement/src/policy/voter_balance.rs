//! Chooses healthy voters and leaders to move: off a drive that is being emptied, or to even out the nodes. Pure.
//!
//! Always holds: a group is never spread worse for balance, nor for a drain because a better drive is away for the moment.

use crate::policy::domains::Domains;
use consensus::ReplicaPlace;
use control::policy::replicas::{locations, replacement};
use control::rows::Group;
use protocol::{ClusterMap, DriveId, DriveState, GroupId, NodeId, ROOT, ReplicaId};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A voter that leaves, and the place of its successor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct VoterMove {
    pub group: GroupId,
    pub leaves: ReplicaId,
    pub node: NodeId,
    pub drive: DriveId,
}

/// The drives that voters may move to.
pub(crate) struct VoterTargets<'a> {
    /// Those that take replicas are In.
    pub map: &'a ClusterMap,
    pub domains: &'a Domains,
    /// Drives that take none for now.
    pub barred: BTreeSet<DriveId>,
    /// The replicas of all groups.
    pub all: Vec<ReplicaPlace>,
}

impl VoterTargets<'_> {
    /// Where `voter` goes; `None` if it has to wait. Its zone may get fuller only if no barred drive would avoid that.
    pub(crate) fn evict(&self, row: &Group, voter: &ReplicaPlace) -> Option<VoterMove> {
        let best = |barred| replacement(self.map, &row.voters, Some(voter.replica), &self.all, barred);
        let crowding = |drive| self.domains.crowding(drive, row.voters.iter().filter(|other| *other != voter).map(|other| other.drive));
        let ((node, drive), none) = (best(&self.barred)?, BTreeSet::new());
        let allowed = crowding(voter.drive).max(crowding(best(&none)?.1));
        (crowding(drive) <= allowed).then_some(VoterMove { group: row.group, leaves: voter.replica, node, drive })
    }

    /// A move between nodes that differ by two voters, or else between two such drives of a node. The root group moves last, because a
    /// new root leader has to learn the cluster's health again.
    pub(crate) fn even_out(&self, rows: &[Group]) -> Option<VoterMove> {
        let (on_nodes, on_drives) = (tally(self.all.iter().map(|one| one.node)), tally(self.all.iter().map(|one| one.drive)));
        let load = |node, drive| (on_nodes.get(&node).copied().unwrap_or(0), on_drives.get(&drive).copied().unwrap_or(0));
        let usable = locations(self.map).filter(|(at, state)| *state == DriveState::In && !self.barred.contains(&at.drive));
        let mut targets: Vec<_> = usable.map(|(at, _)| (load(at.node, at.drive), at.node, at.drive)).collect();
        let mut voters: Vec<_> =
            rows.iter().flat_map(|row| row.voters.iter().map(move |one| (load(one.node, one.drive), row, one))).collect();
        targets.sort_unstable();
        voters.sort_by_key(|(load, row, _)| (Reverse(*load), row.group == ROOT));
        let mut by_node = BTreeMap::<NodeId, Vec<_>>::new();
        voters.iter().for_each(|entry| by_node.entry(entry.2.node).or_default().push(entry));
        targets.into_iter().find_map(|(to, node, drive)| {
            let elsewhere = voters.iter().take_while(|(from, ..)| from.0 >= to.0 + 2);
            let beside = by_node.get(&node).into_iter().flatten().copied().take_while(|(from, ..)| from.1 >= to.1 + 2);
            let (_, row, voter) = elsewhere
                .chain(beside)
                .find(|(_, row, voter)| self.domains.keeps_spread(row.voters.iter().map(|one| one.drive), voter.drive, drive))?;
            Some(VoterMove { group: row.group, leaves: voter.replica, node, drive })
        })
    }
}

/// A group of `rows` and the voter that should lead it, on a node that leads at least two groups fewer. `leaders` has all groups.
pub(crate) fn next_leader(
    rows: &[Group],
    leaders: &BTreeMap<GroupId, NodeId>,
    barred: &BTreeSet<DriveId>,
) -> Option<(GroupId, ReplicaPlace)> {
    let led = tally(leaders.values().copied());
    let gain = |group, voter: &ReplicaPlace| led[leaders.get(&group)?].checked_sub(led.get(&voter.node).copied().unwrap_or(0) + 2);
    let voters = rows.iter().filter(|row| row.group != ROOT).flat_map(|row| row.voters.iter().map(|voter| (row.group, *voter)));
    let useful = voters.filter(|(group, voter)| !barred.contains(&voter.drive) && gain(*group, voter).is_some());
    useful.max_by_key(|(group, voter)| gain(*group, voter))
}

fn tally<K: Ord>(keys: impl Iterator<Item = K>) -> BTreeMap<K, usize> {
    keys.fold(BTreeMap::new(), |mut counts, key| {
        *counts.entry(key).or_default() += 1;
        counts
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use control::policy::replicas::{misplaced, place_replicas};
    use control::testing::map;

    fn founded(map: &ClusterMap, count: u64) -> Vec<Group> {
        place_replicas(map, &Vec::from_iter((0..count).map(GroupId))).into_iter().map(Group::founded).collect()
    }

    fn spread<K>(counts: BTreeMap<K, usize>) -> (usize, usize) {
        (counts.len(), counts.values().max().unwrap() - counts.values().min().unwrap())
    }

    #[test]
    fn voters_and_leaders_even_out_over_new_nodes_and_no_group_is_spread_worse() {
        fn property(has_zones: bool, added: u8, groups: u8) {
            let (zones, nodes) = if has_zones { (3, 2) } else { (1, 5) };
            let grown = map(zones, nodes + u64::from(added % 2) + 1, 2);
            let (mut former, domains) = (grown.clone(), Domains::of(&grown));
            former.nodes.retain(|node| (node.id.0 - 1) % (grown.nodes.len() as u64 / zones) < nodes);
            let mut rows = founded(&former, u64::from(groups % 16) + 18);
            let all = |rows: &[Group]| Vec::from_iter(rows.iter().flat_map(|row| row.voters.clone()));
            let next =
                |rows: &[Group]| VoterTargets { map: &grown, domains: &domains, barred: BTreeSet::new(), all: all(rows) }.even_out(rows);
            let mut moves = 0;
            while let Some(VoterMove { group, leaves, node, drive }) = next(&rows) {
                let voters = &mut rows[group.0 as usize].voters;
                *voters.iter_mut().find(|voter| voter.replica == leaves).unwrap() = ReplicaPlace { replica: leaves, node, drive };
                assert_eq!(misplaced(&grown, voters, voters, &BTreeSet::new()), None);
                moves += 1;
                assert!(moves * grown.nodes.len() <= 6 * rows.len() * (grown.nodes.len() - former.nodes.len()), "over 1.2 fair shares");
            }
            let (used, difference) = spread(tally(all(&rows).iter().map(|voter| voter.node)));
            assert!(used == grown.nodes.len() && difference <= 1);
            let mut leaders = rows.iter().map(|row| (row.group, row.voters.iter().map(|voter| voter.node).min().unwrap())).collect();
            while let Some((group, voter)) = next_leader(&rows, &leaders, &BTreeSet::new()) {
                assert_ne!(group, ROOT);
                leaders.insert(group, voter.node);
            }
            let (used, difference) = spread(tally(leaders.into_values()));
            assert!(used == grown.nodes.len() && difference <= 2);
        }
        for case in 0..64 {
            property(case & 1 == 0, case >> 1, case >> 2);
        }
    }

    #[test]
    fn a_drained_voter_waits_for_its_zone_rather_than_put_a_majority_into_another() {
        let mut map = map(3, 1, 3);
        let row = founded(&map, 1).remove(0);
        let voter = *row.voters.iter().find(|one| row.voters.iter().filter(|other| other.node == one.node).count() == 1).unwrap();
        let own = &mut map.nodes[voter.node.0 as usize - 1].drives;
        own.iter_mut().find(|drive| drive.id == voter.drive).unwrap().state = DriveState::Out;
        let (away, domains) = (own.iter().map(|drive| drive.id).collect(), Domains::of(&map));
        let to = |barred| VoterTargets { map: &map, domains: &domains, barred, all: Vec::new() }.evict(&row, &voter).map(|to| to.node);
        assert_eq!([to(BTreeSet::new()), to(away)], [Some(voter.node), None]);
    }
}
