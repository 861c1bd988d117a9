//! How load lies on drives and nodes, and the moves of voters and leaders that even it out. Pure.
//!
//! Always holds: only a steady load causes a move. Each move leaves both ends well below what the busier one had, so moves come to an end.

use super::voter_balance::{VoterMove, VoterTargets};
use consensus::ReplicaPlace;
use control::partitions::PartitionLoad;
use control::policy::replicas::locations;
use control::rows::Group;
use protocol::{DriveId, DriveState, GroupId, NodeId};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A move must take off at least the load of its source divided by this. Less may be noise.
const GAIN_DIVISOR: u64 = 16;
/// Most voters for which one pass looks for a drive. Each look may cost a pass over all drives.
const LOOKS_MAX: usize = 64;

/// The loads of partitions. A drive has the sum of its voters' loads.
pub(crate) struct LoadMap {
    reported: BTreeMap<GroupId, PartitionLoad>,
    drives: BTreeMap<DriveId, u64>,
    total: u64,
    busy_from: u64,
}

impl LoadMap {
    /// A voter that is being replaced counts at its successor's drive.
    pub(crate) fn new<'a>(
        reported: BTreeMap<GroupId, PartitionLoad>,
        rows: impl IntoIterator<Item = &'a Group>,
        busy_from: u64,
    ) -> LoadMap {
        let mut map = LoadMap { reported, drives: BTreeMap::new(), total: 0, busy_from };
        for row in rows {
            let (load, leaves) = (map.of(row.group), row.replacing.and_then(|one| one.leaves));
            let places = row.voters.iter().copied().chain(row.replacing.map(|one| one.enters));
            map.shift(load, [], places.filter(|place| Some(place.replica) != leaves).map(|place| place.drive));
            map.total += load;
        }
        map
    }

    pub(crate) fn of(&self, partition: GroupId) -> u64 {
        self.reported.get(&partition).map_or(0, |load| load.per_minute)
    }

    pub(crate) fn on(&self, drive: DriveId) -> u64 {
        self.drives.get(&drive).copied().unwrap_or(0)
    }

    /// Take `load` off each of some drives, and put it on each of others.
    pub(crate) fn shift(&mut self, load: u64, from: impl IntoIterator<Item = DriveId>, to: impl IntoIterator<Item = DriveId>) {
        for drive in from {
            self.drives.entry(drive).and_modify(|sum| *sum = sum.saturating_sub(load));
        }
        for drive in to {
            *self.drives.entry(drive).or_default() += load;
        }
    }

    /// Whether a split would halve the load of `row`, that load is over twice the mean of one partition for each of `drives`, and one of
    /// those has a quarter less to do than the busiest drive of `row`.
    pub(crate) fn calls_for_split(&self, row: &Group, mut drives: impl ExactSizeIterator<Item = DriveId>) -> bool {
        let Some(load) = self.reported.get(&row.group).filter(|load| load.is_divisible) else { return false };
        let busiest = self.busiest_drive(row);
        load.per_minute >= self.busy_from
            && load.per_minute * drives.len() as u64 > 2 * self.total
            && drives.any(|drive| 4 * self.on(drive) < 3 * busiest)
    }

    /// Whether load decides where the voters and the leader of `row` are. A move that only evens out their numbers would undo that.
    pub(crate) fn governs(&self, row: &Group) -> bool {
        self.of(row.group) > 0 && self.busiest_drive(row) >= self.busy_from
    }

    /// A voter of `rows` that should leave a drive with a tenth over the mean. `fits` tells whether a drive has room for a partition.
    pub(crate) fn next_voter(
        &self,
        rows: &[Group],
        targets: &VoterTargets<'_>,
        fits: impl Fn(GroupId, DriveId) -> bool,
    ) -> Option<VoterMove> {
        let usable = locations(targets.map).filter(|(at, state)| *state == DriveState::In && !targets.barred.contains(&at.drive));
        let mut drives: Vec<_> = usable.map(|(at, _)| (self.on(at.drive), at.node, at.drive)).collect();
        drives.sort_unstable();
        let (idlest, mean) = (drives.first()?.0, self.drives.values().sum::<u64>() / drives.len() as u64);
        let voters = self.steady(rows).flat_map(|row| row.voters.iter().map(move |voter| (self.on(voter.drive), row, voter)));
        let mut voters: Vec<_> =
            voters.filter(|(from, row, _)| *from > mean + mean / 10 && self.gain(row.group, *from, idlest).is_some()).collect();
        voters.sort_by_key(|(from, row, _)| Reverse((*from, self.gain(row.group, *from, idlest))));
        voters.into_iter().take(LOOKS_MAX).find_map(|(from, row, voter)| {
            let keeps_spread = |drive| targets.domains.keeps_spread(row.voters.iter().map(|one| one.drive), voter.drive, drive);
            let mut idler = drives.iter().take_while(|(to, ..)| self.gain(row.group, from, *to).is_some());
            let &(_, node, drive) = idler.find(|(.., drive)| keeps_spread(*drive) && fits(row.group, *drive))?;
            Some(VoterMove { group: row.group, leaves: voter.replica, node, drive })
        })
    }

    /// A group of `rows`, and the voter that should lead it because its node leads less load. `leaders` has all partitions with load.
    pub(crate) fn next_leader(
        &self,
        rows: &[Group],
        leaders: &BTreeMap<GroupId, NodeId>,
        barred: &BTreeSet<DriveId>,
    ) -> Option<(GroupId, ReplicaPlace)> {
        let mut led = BTreeMap::<NodeId, u64>::new();
        leaders.iter().for_each(|(partition, node)| *led.entry(*node).or_default() += self.of(*partition));
        let voters = self.steady(rows).flat_map(|row| row.voters.iter().map(|voter| (row.group, *voter)));
        let useful = voters.filter(|(_, voter)| !barred.contains(&voter.drive)).filter_map(|(group, voter)| {
            let from = led[leaders.get(&group)?];
            Some(((from, self.gain(group, from, led.get(&voter.node).copied().unwrap_or(0))?), (group, voter)))
        });
        useful.max_by_key(|(urgency, _)| *urgency).map(|(_, step)| step)
    }

    fn steady<'a>(&'a self, rows: &'a [Group]) -> impl Iterator<Item = &'a Group> {
        rows.iter().filter(|row| self.reported.get(&row.group).is_some_and(|load| load.is_steady))
    }

    fn busiest_drive(&self, row: &Group) -> u64 {
        row.voters.iter().map(|voter| self.on(voter.drive)).max().unwrap_or(0)
    }

    /// By how much the greater of two loads falls if `partition` moves between them. `None` if that is not worth a move.
    fn gain(&self, partition: GroupId, from: u64, to: u64) -> Option<u64> {
        let load = self.of(partition);
        Some(from.checked_sub(to + load)?.min(load)).filter(|gain| from >= self.busy_from && *gain > from / GAIN_DIVISOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::domains::Domains;
    use control::policy::replicas::{misplaced, place_replicas};
    use control::testing::map;

    #[test]
    fn steady_load_evens_out_in_few_moves_and_a_burst_or_a_light_load_moves_nothing() {
        let grown = map(3, 6, 2);
        let (mut former, domains) = (grown.clone(), Domains::of(&grown));
        former.nodes.retain(|node| (node.id.0 - 1) % 6 < 3);
        let targets = VoterTargets { map: &grown, domains: &domains, barred: BTreeSet::new(), all: Vec::new() };
        let mut rows = Vec::from_iter(place_replicas(&former, &Vec::from_iter((1..=32).map(GroupId))).into_iter().map(Group::founded));
        let loads = |rows: &[Group], is_steady, busy_from| {
            let load = |row: &Group| {
                let mut load = PartitionLoad::new(row.group, 100 + row.group.0 * 37 % 100);
                load.is_steady = is_steady;
                (row.group, load)
            };
            LoadMap::new(rows.iter().map(load).collect(), rows, busy_from)
        };
        let mut leaders: BTreeMap<_, _> =
            rows.iter().map(|row| (row.group, row.voters.iter().map(|one| one.node).min().unwrap())).collect();
        for calm in [loads(&rows, false, 100), loads(&rows, true, 10_000)] {
            assert_eq!((calm.next_voter(&rows, &targets, |_, _| true), calm.next_leader(&rows, &leaders, &targets.barred)), (None, None));
        }
        assert_eq!(loads(&rows, true, 100).next_voter(&rows, &targets, |_, _| false), None);
        let mut moves = 0..100;
        while let Some(VoterMove { group, leaves, node, drive }) = loads(&rows, true, 100).next_voter(&rows, &targets, |_, _| true) {
            let voters = &mut rows[group.0 as usize - 1].voters;
            *voters.iter_mut().find(|voter| voter.replica == leaves).unwrap() = ReplicaPlace { replica: leaves, node, drive };
            assert_eq!(misplaced(&grown, voters, voters, &targets.barred), None);
            moves.next().expect("about half of the 160 voters move");
        }
        let (even, mut handovers) = (loads(&rows, true, 100), 0..64);
        assert!(even.drives.values().all(|load| 4 * load <= 5 * (5 * even.total / 36)), "{:?}", even.drives);
        while let Some((group, voter)) = even.next_leader(&rows, &leaders, &targets.barred) {
            leaders.insert(group, voter.node);
            handovers.next().expect("they end");
        }
        assert!(leaders.values().all(|node| leaders.values().filter(|other| *other == node).count() <= 3), "{leaders:?}");
    }
}
