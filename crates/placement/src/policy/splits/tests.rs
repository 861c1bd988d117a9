use super::*;
use control::partitions::PartitionLoad;
use control::policy::replicas::place_replicas;
use control::testing::map;

const GIB: u64 = 1 << 30;

struct Cluster {
    map: ClusterMap,
    rows: Vec<Group>,
    reports: Vec<PartitionReport>,
    loads: Vec<PartitionLoad>,
}

impl Cluster {
    /// Partitions of these sizes.
    fn new(map: ClusterMap, sizes: &[u64]) -> Cluster {
        let ids: Vec<GroupId> = (1..=sizes.len() as u64).map(GroupId).collect();
        let report = |(id, bytes): (&GroupId, &u64)| {
            let mut report = PartitionReport::new(*id, 99 * GIB);
            report.used_bytes = Some(*bytes);
            report
        };
        let reports = ids.iter().zip(sizes).map(report).collect();
        Cluster { rows: place_replicas(&map, &ids).into_iter().map(Group::founded).collect(), map, reports, loads: Vec::new() }
    }

    fn planner(&self) -> SplitPlanner<'_> {
        SplitPlanner {
            limits: SplitLimits::USUAL,
            stop: None,
            count: self.rows.len(),
            map: &self.map,
            free_bytes: locations(&self.map).map(|(at, _)| (at.drive, 100 * GIB)).collect(),
            busy: BTreeSet::new(),
            loads: LoadMap::new(self.loads.iter().map(|load| (load.partition, *load)).collect(), &self.rows, 100),
            all: self.rows.iter().flat_map(|row| row.voters.clone()).collect(),
        }
    }

    fn candidates(&self) -> Vec<SplitCandidate<'_>> {
        let candidate = |(row, report)| SplitCandidate {
            row,
            report: Some(report),
            is_requested: false,
            is_ready: false,
            is_healthy: true,
            pause: Duration::ZERO,
        };
        self.rows.iter().zip(&self.reports).map(candidate).collect()
    }

    /// Small partitions with these loads.
    fn loaded(map: ClusterMap, loads: &[u64], is_divisible: bool) -> Cluster {
        let load = |(load, id): (&u64, u64)| {
            let mut load = PartitionLoad::new(GroupId(id), *load);
            load.is_steady = true;
            load.is_divisible = is_divisible;
            load
        };
        Cluster { loads: loads.iter().zip(1..).map(load).collect(), ..Cluster::new(map, &vec![1; loads.len()]) }
    }

    fn causes(&self) -> Vec<(u64, SplitCause)> {
        self.planner().plan(self.candidates()).into_iter().map(|(partition, (cause, _))| (partition.0, cause)).collect()
    }
}

#[test]
fn a_partition_splits_when_it_is_large_and_sooner_while_some_node_has_none() {
    let sizes = [256 << 20, 300 << 20, 4 * GIB, 4 * GIB + 1];
    assert_eq!(Cluster::new(map(1, 4, 4), &sizes).causes(), [(4, SplitCause::Size)]);
    assert_eq!(Cluster::new(map(1, 6, 4), &sizes).causes(), [(3, SplitCause::Spread), (4, SplitCause::Size)]);
    let mut unmeasured = Cluster::new(map(1, 6, 4), &[5 * GIB]);
    unmeasured.reports[0].used_bytes = None;
    assert_eq!(unmeasured.causes(), []);
}

#[test]
fn load_splits_a_partition_only_where_that_helps_and_within_a_budget() {
    let causes = |nodes, loads: &[u64], is_divisible| Cluster::loaded(map(1, nodes, 1), loads, is_divisible).causes();
    assert_eq!(causes(10, &[900, 200, 200], true), [(1, SplitCause::Load)]);
    assert_eq!(causes(10, &[900, 200, 200], false), [], "no position halves it");
    assert_eq!(causes(10, &[90, 20, 20], true), [], "it is light");
    assert_eq!(causes(5, &[900, 200, 200], true), [], "no drive is idle");
    assert_eq!(causes(6, &[900, 0, 0, 0, 0], true), [(1, SplitCause::Load)]);
    assert_eq!(causes(6, &[900, 0, 0, 0, 0, 0], true), [], "each drive has a small partition");
}

#[test]
fn the_child_of_a_busy_partition_goes_to_idle_drives_although_they_have_more_voters() {
    let mut cluster = Cluster::loaded(map(1, 10, 1), &[900, 0, 0], true);
    cluster.rows[2].voters = cluster.rows[1].voters.clone();
    let drives = cluster.planner().plan(cluster.candidates()).remove(&GroupId(1)).unwrap().1.unwrap();
    assert_eq!(BTreeSet::from_iter(drives), cluster.rows[1].drives().collect());
}

#[test]
fn new_machines_get_the_child_and_three_single_drives_are_shared_with_the_parent() {
    let nodes_of = |cluster: &Cluster| {
        let drives = cluster.planner().plan(cluster.candidates()).remove(&GroupId(1)).unwrap().1.unwrap();
        drives.into_iter().map(|drive| cluster.map.drive(drive).unwrap().0.id.0).collect::<BTreeSet<_>>()
    };
    let grown = Cluster { map: map(1, 10, 1), ..Cluster::new(map(1, 5, 1), &[GIB]) };
    assert_eq!(nodes_of(&grown), (6..=10).collect());
    assert_eq!(nodes_of(&Cluster::new(map(1, 3, 1), &[GIB])), (1..=3).collect());
}

#[test]
fn a_split_says_what_it_waits_for() {
    let cluster = Cluster::new(map(3, 1, 4), &[5 * GIB]);
    let mut unpruned = cluster.reports[0].clone();
    unpruned.obstacle = Some(SplitObstacle::Unpruned);
    let of_node: Vec<DriveId> = cluster.map.nodes[0].drives.iter().map(|drive| drive.id).collect();
    let waits = [
        SplitWait::SwitchedOff,
        SplitWait::Limit { partitions: 1 },
        SplitWait::Repair,
        SplitWait::Leader,
        SplitWait::Local(SplitObstacle::Unpruned),
        SplitWait::BackOff { seconds: 2 },
        SplitWait::DrivesBusy,
        SplitWait::Room { bytes: 10 * GIB },
        SplitWait::Repair,
    ];
    for (case, wait) in waits.into_iter().enumerate() {
        let (mut planner, mut candidates) = (cluster.planner(), cluster.candidates());
        let candidate = &mut candidates[0];
        match case {
            0 => planner.stop = Some(SplitWait::SwitchedOff),
            1 => planner.limits.count_max = 1,
            2 => candidate.is_healthy = false,
            3 => (candidate.report, candidate.is_requested) = (None, true),
            4 => candidate.report = Some(&unpruned),
            5 => candidate.pause = Duration::from_millis(1500),
            // The other two zones have enough drives, but one of them would get a majority.
            6 => planner.busy.extend(&of_node),
            7 => planner.free_bytes.extend(of_node.iter().map(|drive| (*drive, 9 * GIB))),
            _ => planner.free_bytes.retain(|drive, _| !of_node.contains(drive)),
        }
        assert_eq!(planner.plan(candidates)[&GroupId(1)].1, Err(wait), "case {case}");
    }
}

#[test]
fn the_pause_after_abandoned_splits_doubles_up_to_an_hour_and_ends_at_a_day() {
    let pauses = [0, 1, 2, 9, 10, 24, 25, u32::MAX].map(|abandoned| pause_after(abandoned, &SplitLimits::USUAL).as_secs());
    assert_eq!(pauses, [0, 10, 20, 2560, 3600, 3600, 86_400, 86_400]);
}

#[test]
fn the_children_of_a_plan_are_well_spread_on_drives_of_their_own_with_room_and_within_the_limit() {
    fn holds(shape: (u8, u8, u8), drawn: Vec<(u8, u8)>, troubles: Vec<(usize, u8)>, spare: u8) {
        let map = map(1 + u64::from(shape.0 % 3), 1 + u64::from(shape.1 % 6), 1 + u16::from(shape.2 % 4));
        let sizes: Vec<u64> = drawn.iter().take(12).map(|(size, _)| u64::from(*size) << 25).collect();
        let cluster = Cluster::new(map, &sizes);
        let (mut planner, mut candidates) = (cluster.planner(), cluster.candidates());
        for (candidate, (_, kind)) in candidates.iter_mut().zip(&drawn) {
            (candidate.is_requested, candidate.is_healthy) = (kind % 5 == 0, kind % 7 != 0);
        }
        let drives: Vec<DriveId> = planner.free_bytes.keys().copied().collect();
        for (drive, kind) in troubles.iter().take(usize::from(spare % 5)).map(|(index, kind)| (drives[index % drives.len()], kind % 3)) {
            match kind {
                0 => _ = planner.busy.insert(drive),
                1 => _ = planner.free_bytes.remove(&drive),
                _ => _ = planner.free_bytes.insert(drive, 9 * GIB),
            }
        }
        let room = usize::from(spare % 4);
        planner.limits.count_max = sizes.len() + room;
        let is_calm = room > 0 && (troubles.is_empty() || spare.is_multiple_of(5));
        let can_split = |one: &SplitCandidate<'_>| one.is_healthy && (one.is_requested || one.report.unwrap().bytes() > 4 * GIB);
        let must_split = is_calm && candidates.iter().any(can_split);
        let (free_bytes, mut busy, judge) = (planner.free_bytes.clone(), planner.busy.clone(), cluster.planner());
        let mut begun = 0;
        for (partition, (_, drives)) in planner.plan(candidates) {
            let (Ok(drives), index) = (drives, partition.0 as usize - 1) else { continue };
            let place =
                |drive: &DriveId| ReplicaPlace { replica: ReplicaId(1), node: cluster.map.drive(*drive).unwrap().0.id, drive: *drive };
            let (voters, parent) = (drives.iter().map(place).collect::<Vec<_>>(), &cluster.rows[index].voters);
            assert!(voters.len() == parent.len() && !drawn[index].1.is_multiple_of(7));
            assert!(drives.iter().all(|drive| busy.insert(*drive) && free_bytes[drive] >= 2 * sizes[index]));
            assert!(judge.crowding(&voters).into_iter().zip(judge.crowding(parent)).all(|(own, inherited)| own <= inherited));
            begun += 1;
        }
        assert!(begun <= room && (begun > 0 || !must_split));
    }
    type Property = fn((u8, u8, u8), Vec<(u8, u8)>, Vec<(usize, u8)>, u8);
    quickcheck::QuickCheck::new().tests(300).quickcheck(holds as Property);
}
