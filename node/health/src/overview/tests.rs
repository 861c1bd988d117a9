mod brief;
mod causes;
mod withholding;

use super::*;
use node_local::facts::DriveBacking;
use node_local::report::{DriveReport, LostObject};
use protocol::{ClusterId, Drive, DriveState, Node};
use std::net::SocketAddr;

const GIB: u64 = 1 << 30;

/// Nodes with two drives each, two nodes in a zone.
fn map(nodes: u64) -> ClusterMap {
    let node = |id: u64| Node {
        id: NodeId(id),
        zone: format!("z{}", id.div_ceil(2)),
        rack: String::new(),
        address: SocketAddr::from(([127, 0, 0, 1], 7000)),
        drives: (0..2)
            .map(|drive| Drive { id: DriveId(id * 10 + drive), state: DriveState::In, weight: 100, label: format!("/data/{drive}") })
            .collect(),
    };
    ClusterMap { cluster: ClusterId(1), version: 1, nodes: (1..=nodes).map(node).collect() }
}

fn well(nodes: u64) -> Overview {
    let map = map(nodes);
    let drive = |id: DriveId| DriveReport {
        drive: id.0,
        free_bytes: 60 * GIB,
        total_bytes: 100 * GIB,
        slots: 10,
        shard_bytes: 5 * GIB,
        scrubbed: Some(0.25),
        ..DriveReport::default()
    };
    let heard = |node: &Node| {
        let drives = node.drives.iter().map(|known| drive(known.id)).collect();
        let report = NodeReport { version: "1.2.3".into(), drives, ..NodeReport::default() };
        (node.id, ReportAnswer::Said(Box::new(report), node.id.0 as i64 * 10))
    };
    let nodes = map.nodes.iter().map(heard).collect();
    let health = Health {
        suspected_nodes: Vec::new(),
        closed_drives: Vec::new(),
        cluster_time_held: false,
        volumes_open: 4,
        volumes_sealed: 2,
        volumes_at_risk: 0,
    };
    let mut clock = control::clock::ClockStatus::default();
    clock.clocks_ms = Some(1);
    let mut root = Root {
        clock,
        recovered: Vec::new(),
        reach: Default::default(),
        unrecorded_addresses: BTreeMap::new(),
        doubts: Vec::new(),
        missed_restores: Vec::new(),
        diverged: Vec::new(),
        followers: Default::default(),
        standing: ClusterStanding { level: 2, ..ClusterStanding::default() },
        obstacle: None,
        upgrade: None,
        leaving: BTreeMap::new(),
        rebuilding: 0,
        short: 0,
        groups: Spares::default(),
        stopped: BTreeSet::new(),
        running: (1..=3).map(|replica| (GroupId(1), ReplicaId(replica))).collect(),
        volumes: Spares::default(),
        damaged: BTreeMap::new(),
        declared_lost: Vec::new(),
        keys_of_lost_secrets: Vec::new(),
        moving_keys: Vec::new(),
        key_obstacles: Vec::new(),
        acknowledged_undecryptable: 0,
        session_names: vec![("Staff".into(), keys::oidc::SessionNames::Sub)],
        waits: BTreeMap::new(),
        uncounted: false,
        voters_move: false,
        growth: Default::default(),
        classes: Default::default(),
        backups: BackupSummary::default(),
        is_copy_off: false,
        splits: Default::default(),
        settings: Default::default(),
        layout: Availability::new(&map, &nodes).layout(&map, "rs(4,2)".parse().unwrap(), &nodes, &[]),
        health,
    };
    (0..5).for_each(|_| root.groups.add(3, 2, 3));
    (0..6).for_each(|_| root.volumes.add(6, 4, 6));
    root.layout.groups.add([10, 30, 50].into_iter().map(DriveId), 2);
    root.layout.volumes.add((1..=6).map(|node| DriveId(node * 10)), 4);
    Overview {
        addresses: map.nodes.iter().map(|node| (node.id, format!("n{}:7100", node.id))).collect(),
        map,
        nodes,
        unreported: BTreeMap::new(),
        root: Ok(root),
        garbage: Some(repair::GarbageCount::default()),
        objects: None,
        undecodable: BTreeSet::new(),
        links: Some(Vec::new()),
        losses: Some(repair::LossSurvey::default()),
        quotas: Default::default(),
        added_troubles: Vec::new(),
        silent: Vec::new(),
        not_in_force: BTreeMap::new(),
    }
}

fn root(overview: &mut Overview) -> &mut Root {
    overview.root.as_mut().unwrap()
}

#[test]
fn an_upgrade_under_way_is_no_trouble_and_unconfirmed_permissions_are() {
    let mut overview = well(6);
    root(&mut overview).standing.level = 1;
    root(&mut overview).obstacle = Some(Obstacle::Older(NodeId(3)));
    assert!(overview.is_well() && overview.to_string().ends_with("node 3 runs an older release\n"), "{overview}");
    root(&mut overview).standing.unconfirmed = true;
    assert!(!overview.is_well() && overview.to_string().contains("run `keepstone recover --finish`"), "{overview}");
}

#[test]
fn a_level_that_only_waits_for_its_groups_is_not_called_an_upgrade() {
    let mut overview = well(6);
    for (obstacle, start) in [(Obstacle::Group(protocol::ROOT), "the level is still rising"), (Obstacle::Older(NodeId(3)), "the upgrade")] {
        root(&mut overview).obstacle = Some(obstacle);
        assert!(root(&mut overview).level_notice().unwrap().starts_with(start));
    }
}

#[test]
fn a_held_level_is_well_and_the_way_back_is_promised_only_if_it_is_known_and_safe() {
    let mut overview = well(6);
    for (can_go_back, verdict) in [(Some(false), "is no longer possible"), (None, "may not be possible"), (Some(true), "is possible")] {
        let upgrade = root(&mut overview).upgrade.insert(UpgradeStatus::default());
        upgrade.holders.push(NodeId(3));
        upgrade.can_go_back = can_go_back;
        let text = overview.to_string();
        assert!(
            overview.is_well() && [verdict, "holds it on node 3", "stopping deletions"].iter().all(|part| text.contains(part)),
            "{text}"
        );
    }
    root(&mut overview).diverged.push(control::DivergedReplica::of_copy(GroupId(1), NodeId(1), DriveId(1)));
    assert_eq!(root(&mut overview).can_go_back(), Some(false));
}

#[test]
fn nodes_that_run_different_binaries_are_named() {
    let mut overview = well(6);
    report(&mut overview, 2).commit = Some("abc".into());
    let lines = "\nversion 1.2.3 (commit abc) on node 2\nversion 1.2.3 (commit unknown) on nodes 1, 3, 4, 5, 6\nlevel 2\n";
    assert!(overview.is_well() && overview.to_string().ends_with(lines), "{overview}");
}

#[test]
fn a_search_for_lost_objects_is_a_problem_and_none_is_to_be_deleted_before_a_recovery_is_confirmed() {
    let mut overview = well(6);
    let change = |overview: &mut Overview, report: NodeReport| {
        let Some(ReportAnswer::Said(said, _)) = overview.nodes.get_mut(&NodeId(1)) else { panic!() };
        **said = NodeReport { drives: said.drives.clone(), ..report };
    };
    change(&mut overview, NodeReport { seeks_lost: true, ..NodeReport::default() });
    assert!(!overview.is_well() && overview.to_string().contains("keepstone lost-objects list"), "{overview}");
    let lost = vec![node_local::report::LostObjects { partition: 1, objects: 2, some: Vec::new() }];
    change(&mut overview, NodeReport { lost, seeks_lost: true, ..NodeReport::default() });
    assert!(overview.to_string().contains("is searching"), "the count is not final: {overview}");
    assert!(overview.to_string().contains("or delete them"), "{overview}");
    root(&mut overview).recovered.push(GroupId(1));
    assert!(!overview.to_string().contains("or delete them") && overview.to_string().contains("Do not delete them"), "{overview}");
}

#[test]
fn a_split_is_a_problem_only_when_it_lasts_an_hour_or_a_side_is_silent_at_the_handover() {
    use crate::partition_list::PartitionRow;
    use control::partitions::{Border, ChildRow, ChildState};
    let seen = |state, after_s: u64, silent: &[GroupId]| {
        let mut child = ChildRow::new(GroupId(5), GroupId(1), GroupId(1), Border::new(protocol::BucketId(1), "payroll"), Vec::new(), 0);
        (child.state, child.begun_ms) = (state, 1);
        let mut overview = Overview { silent: silent.to_vec(), ..well(6) };
        root(&mut overview).splits.rows = vec![PartitionRow::new(GroupId(1), &[child].into_iter().collect(), after_s * 1000)];
        assert!(!overview.json().contains("payroll"));
        overview.to_string()
    };
    let running = seen(ChildState::Copying, 3599, &[]);
    assert!(running.starts_with("all is well") && running.contains("\nsplitting partition 1: copying"), "{running}");
    let stuck = seen(ChildState::Copying, 7200, &[]);
    assert!(stuck.starts_with("degraded\n- the split of partition 1 is stuck"), "{stuck}");
    assert!(seen(ChildState::Forking, 1, &[]).starts_with("all is well"));
    assert!(seen(ChildState::Forking, 1, &[GroupId(5)]).contains("run `keepstone recover`"));
    assert!(!seen(ChildState::Active, 7200, &[]).contains("split"));
}

#[test]
fn a_drive_that_was_rebuilt_is_no_problem_while_a_new_leader_still_counts() {
    let is_left = |change: fn(&mut Root, &mut Availability)| {
        let mut overview = well(6);
        let mut present = Availability::default();
        let root = root(&mut overview);
        root.declared_lost.push(DriveId(20));
        root.leaving.insert(DriveId(20), (None, 0));
        change(root, &mut present);
        root.forget_rebuilt_drives(&present);
        !root.leaving.is_empty()
    };
    assert!(!is_left(|_, _| ()));
    assert!(is_left(|root, _| root.volumes.add(5, 4, 6)));
    assert!(is_left(|root, _| root.uncounted = true));
    assert!(is_left(|root, _| _ = root.leaving.insert(DriveId(20), (None, 1))));
    assert!(is_left(|_, present| _ = present.drives.insert(DriveId(20))));
}

#[test]
fn what_is_well_is_summed_up() {
    assert_eq!(
        well(6).to_string(),
        "all is well
3 zones, 6 nodes, 12 drives: 40 % full, the fullest 40 %
6 volumes: each survives the loss of 2 more drives
5 metadata groups: each survives the loss of 1 more replica
the store survives the loss of any 1 zone or 1 node or 1 drive
reads and writes survive the loss of any one zone
room for up to 478 GiB more
60.0 GiB stored on the drives; reclaimed since the nodes started: 0 bytes
scrub: 25 % of this round; nothing damaged found
clocks: within 0.1 s
version 1.2.3 (commit unknown) on 6 nodes
level 2
"
    );
    let (small, large) = (well(6).to_string(), well(600).to_string());
    assert_eq!(small.lines().count(), large.lines().count());
}

#[test]
fn what_is_not_well_is_named_with_what_to_do_and_how_long_it_takes() {
    let mut broken = well(6);
    let Some(ReportAnswer::Said(report, _)) = broken.nodes.get_mut(&NodeId(2)) else { panic!() };
    report.drives[0].closed = Some("pulled".into());
    report.rebuilt_bytes_per_s = 10 << 20;
    let root = root(&mut broken);
    root.health.closed_drives = vec![(DriveId(20), "pulled".into())];
    root.leaving = BTreeMap::from([(DriveId(20), (Some(3), 1))]);
    root.rebuilding = 2;
    root.volumes.add(5, 4, 6);
    let text = broken.to_string();
    assert!(
        text.starts_with("degraded, and repair is in progress\n- drive 20 (/data/0 on node 2 at n2:7100, zone z1) is offline: pulled."),
        "{text}"
    );
    assert!(text.contains("- 7 volumes: 6 survive the loss of 2 more drives, 1 survives the loss of 1 more drive\n"), "{text}");
    assert!(
        text.contains("- drive 20 (/data/0 on node 2 at n2:7100, zone z1): 3 volumes and 1 metadata replica are still to be rebuilt\n"),
        "{text}"
    );
    // Three slots of half a GiB.
    assert!(text.contains("- 2 slots are being rebuilt, 1 queued; 10.0 MiB/s, about 2 minutes left\n"), "{text}");
    let json: serde_json::Value = serde_json::from_str(&broken.json()).unwrap();
    assert_eq!((json["well"].as_bool(), json["slots_being_rebuilt"].as_u64()), (Some(false), Some(2)));
    assert_eq!((json["drives_closed"][0]["drive"].as_u64(), json["volumes"]["by_spare"]["1"].as_u64()), (Some(20), Some(1)));

    // Only the queued slot is left.
    self::report(&mut broken, 1).facts.fills = Some(vec![(VolumeId(1), GIB / 2), (VolumeId(2), GIB / 2)]);
    assert!(broken.to_string().contains("1 queued; 10.0 MiB/s, about 51 seconds left\n"), "{broken}");
    broken.root.as_mut().unwrap().leaving.clear();
    self::report(&mut broken, 2).facts.filled_bytes_per_s = Some(20 << 20);
    assert!(broken.to_string().contains("- 2 slots are being rebuilt; 20.0 MiB/s\n"), "{broken}");
}

#[test]
fn unreadable_objects_come_with_a_warning_against_wiping_drives() {
    for (drives, advice) in
        [(vec![], "drives back. If"), (vec![20], "drives back, first drive 20 (/data/0 on node 2 at n2:7100, zone z1). If")]
    {
        let mut broken = well(6);
        let Some(ReportAnswer::Said(report, _)) = broken.nodes.get_mut(&NodeId(1)) else { panic!() };
        let some = vec![LostObject { bucket: "photos".into(), key: "a".into(), drives }];
        report.lost = vec![node_local::report::LostObjects { partition: 1, objects: 1, some }];
        let text = broken.to_string();
        assert!(text.contains("photos/a. Do not wipe a drive that is offline") && text.contains(advice), "{text}");
    }
}

#[test]
fn a_zone_that_is_away_is_one_line_and_many_troubles_are_few() {
    let mut broken = well(600);
    for node in 3..=4 {
        broken.nodes.insert(NodeId(node), ReportAnswer::Silent("refused".into()));
    }
    root(&mut broken).health.suspected_nodes = vec![NodeId(4), NodeId(9)];
    let text = broken.to_string();
    assert!(
        text.contains("- zone z2: none of its 2 nodes answers (node 3 at n3:7100, node 4 at n4:7100)")
            && text.contains("- node 9 (n9:7100, zone z5) does not answer"),
        "{text}"
    );
    let closed = (100..200).flat_map(|node| [node * 10, node * 10 + 1]);
    root(&mut broken).health.closed_drives = closed.map(|drive| (DriveId(drive), "pulled".into())).collect();
    let text = broken.to_string();
    assert!(text.contains("- and 193 more offline drives\n") && text.lines().count() <= 25, "{text}");
}

#[test]
fn connections_that_fail_one_way_are_named_with_their_direction_and_port() {
    let mut broken = well(6);
    let root = root(&mut broken);
    root.health.suspected_nodes = vec![NodeId(2), NodeId(3)];
    (root.reach.leader, root.reach.cut_off, root.reach.unheard) =
        (Some(NodeId(1)), [(NodeId(2), "refused".into())].into(), [NodeId(3)].into());
    root.reach.broken_links = vec![(NodeId(5), NodeId(6), "no answer".into())];
    let lines = broken.troubles();
    let expected = [
        ("node 2 (n2:7100, zone z1) runs, but other nodes cannot connect to it (refused)", "inbound TCP to port 7100"),
        ("node 3 (n3:7100, zone z2) runs, but its heartbeats do not reach node 1 (n1:7100", "outbound TCP from its machine to port 7100"),
        ("node 5 (n5:7100, zone z3) cannot connect to node 6 (n6:7100", "outbound TCP from its machine to port 7100"),
    ];
    assert_eq!(lines.len(), expected.len(), "{lines:?}");
    assert!(lines.iter().zip(expected).all(|(line, (what, advice))| line.starts_with(what) && line.contains(advice)), "{lines:?}");
}

#[test]
fn the_drives_of_a_dead_node_are_listed_with_their_folders() {
    let mut broken = well(6);
    broken.nodes.insert(NodeId(1), ReportAnswer::Silent("refused".into()));
    assert_eq!(broken.drives()[1].folder.as_deref(), Some("/data/1"));
}

#[test]
fn without_any_report_it_says_nothing_of_stored_bytes_or_damage() {
    let mut stopped = well(6);
    stopped.root = Err("no leader".into());
    let has_sums = |seen: &Overview| ["stored on the drives", "nothing damaged"].map(|sum| seen.to_string().contains(sum));
    assert_eq!(has_sums(&stopped), [true, true]);
    stopped.nodes.values_mut().for_each(|answer| *answer = ReportAnswer::Silent("refused".into()));
    assert_eq!(has_sums(&stopped), [false, false]);
}

#[test]
fn without_a_majority_it_still_says_who_is_away() {
    let mut broken = well(6);
    broken.root = Err("no leader".into());
    for node in 3..=6 {
        broken.nodes.insert(NodeId(node), ReportAnswer::Silent("refused".into()));
    }
    let Some(ReportAnswer::Said(report, _)) = broken.nodes.get_mut(&NodeId(1)) else { panic!() };
    report.drives[1].closed = Some("pulled".into());
    let text = broken.to_string();
    assert!(text.starts_with("unavailable\n- the metadata has no majority online"), "{text}");
    assert!(text.contains("- drive 11 (/data/1 on node 1 at n1:7100, zone z1) is offline: pulled."), "{text}");
    assert!(text.contains("zone z2: none") && text.contains("zone z3: none"), "{text}");
    let json: serde_json::Value = serde_json::from_str(&broken.json()).unwrap();
    assert_eq!((json["well"].as_bool(), json["metadata_answers"].as_bool()), (Some(false), Some(false)));
    assert_eq!(json["nodes_away"].as_array().unwrap().len(), 4);
    assert_eq!((&json["drives_closed"][0]["drive"], &json["not_whole_elsewhere"]), (&11.into(), &serde_json::Value::Null));
}

#[test]
fn a_voter_that_stopped_on_an_open_drive_is_not_counted_on() {
    let mut broken = well(6);
    let Some(ReportAnswer::Said(report, _)) = broken.nodes.get_mut(&NodeId(2)) else { panic!() };
    let stopped = |replica| StoppedReplica { group: 4, replica, reason: "its log is damaged".into() };
    // The second was replaced.
    report.stopped_replicas = vec![stopped(2), stopped(9)];
    let present = Availability::new(&broken.map, &broken.nodes);
    let voter = |node: u64| ReplicaPlace { replica: ReplicaId(node), node: NodeId(node), drive: DriveId(node * 10) };
    root(&mut broken).add_group(GroupId(4), &[voter(1), voter(2), voter(3)], &present);
    let text = broken.to_string();
    assert!(text.contains("- 6 metadata groups: 5 survive the loss of 1 more replica, 1 survives no further loss\n"), "{text}");
    assert!(text.contains("- replica 2 of metadata group 4 (node 2) is out of service: its log is damaged. Keep all other"), "{text}");
    assert!(!text.contains("replica 9"), "{text}");
    let json: serde_json::Value = serde_json::from_str(&broken.json()).unwrap();
    assert_eq!(json["nodes"][1]["replicas_stopped"][0]["group"], 4);
}

#[test]
fn what_does_not_answer_is_damaged_or_was_not_counted_is_not_well() {
    let mut silent = well(6);
    silent.silent = vec![GroupId(3)];
    assert!(silent.to_string().starts_with("degraded\n- metadata group 3 does not answer"), "{silent}");
    let mut uncounted = well(6);
    root(&mut uncounted).uncounted = true;
    let (_, _, samples) = uncounted.gauges().into_iter().find(|(name, ..)| *name == "cluster_volumes").unwrap();
    assert_eq!(samples, [(vec![("spare", "2".to_owned())], 6.0)], "no zero is known");
    assert!(uncounted.to_string().starts_with("degraded\n- the volumes could not all be counted"), "{uncounted}");
    let mut damaged = well(6);
    let Some(ReportAnswer::Said(report, _)) = damaged.nodes.get_mut(&NodeId(2)) else { panic!() };
    report.drives[1].damage = 12;
    assert!(
        damaged.to_string().starts_with("degraded\n- drive 21 (/data/1 on node 2 at n2:7100, zone z1) has 12 damaged parts"),
        "{damaged}"
    );
}

#[test]
fn shards_of_a_stand_in_with_less_parity_are_not_well_even_before_their_volume_is_retired() {
    for (stand_in, bytes, is_well) in [("rs(2,1)", GIB, false), ("rs(2,1)", 0, true), ("rs(2,2)", GIB, true)] {
        let mut overview = well(6);
        report(&mut overview, 2).drives[0].shard_bytes_by_scheme.insert(stand_in.to_owned(), bytes);
        assert!(overview.is_well(), "below level 5 nothing re-encodes them, and the upgrade must not wait");
        let classes = &mut root(&mut overview).classes;
        classes.reencoding = Some(control::messages::relocation::Reencoding { counted: true, ..Default::default() });
        classes.of_classes.insert("rs(4,2)".parse().unwrap());
        classes.add(stand_in.parse().unwrap(), None);
        assert_eq!((overview.is_well(), overview.to_string().contains("less safe than their class")), (is_well, !is_well), "{overview}");
    }
}

#[test]
fn clocks_files_and_full_drives_are_told() {
    let mut odd = well(6);
    odd.add_not_in_force(NodeId(2), vec!["the stored scheme is rs(4,2), the configuration says rs(3,3)".into()]);
    odd.add_not_in_force(NodeId(5), vec!["the stored scheme is rs(4,2), the configuration says rs(3,3)".into()]);
    assert!(odd.is_well(), "the cluster does as it was founded to");
    assert!(odd.to_string().contains("ignored in the configuration of nodes 2, 5: the stored scheme"), "{odd}");
    let Some(ReportAnswer::Said(report, ahead)) = odd.nodes.get_mut(&NodeId(2)) else { panic!() };
    *ahead = -600_000;
    report.drives[1].free_bytes = 1 << 20;
    let text = odd.to_string();
    assert!(text.contains("- the clock of node 2 (n2:7100, zone z1) is 10 minutes behind: synchronize it"), "{text}");
    assert!(text.contains("- drive 21 (/data/1 on node 2 at n2:7100, zone z1) is full (1.0 MiB free)"), "{text}");
}

#[test]
fn a_full_store_says_which_objects_still_fit() {
    for (free_mib, refusal) in [(310, "objects over 4 MiB are refused"), (290, "only the smallest objects"), (280, "writes are refused")] {
        let mut full = well(6);
        (1..=6).for_each(|node| report(&mut full, node).drives.iter_mut().for_each(|drive| drive.free_bytes = free_mib << 20));
        let (map, nodes) = (full.map.clone(), full.nodes.clone());
        let root = root(&mut full);
        root.layout = Availability::new(&map, &nodes).layout(&map, root.layout.class, &nodes, &[]);
        let text = full.to_string();
        assert!(text.contains(refusal) && text.contains("writes are refused") == (free_mib == 280), "{text}");
    }
}

fn report(overview: &mut Overview, node: u64) -> &mut NodeReport {
    let Some(ReportAnswer::Said(report, _)) = overview.nodes.get_mut(&NodeId(node)) else { panic!() };
    report
}

/// The answer of `ok-to-stop` as text.
fn without(overview: &Overview, nodes: &[u64]) -> String {
    let nodes: Vec<NodeId> = nodes.iter().copied().map(NodeId).collect();
    overview.ok_to_stop(&nodes).map_or_else(|reasons| reasons.join("; "), |left| left.to_string())
}

#[test]
fn one_machine_says_alike_in_both_lines_how_many_drives_reads_can_lose() {
    let mut seen = well(6);
    let mut machine = map(1);
    machine.nodes[0].drives = map(3).nodes.into_iter().flat_map(|node| node.drives).collect();
    let root = root(&mut seen);
    root.layout =
        crate::tolerance::Layout::new(machine, root.layout.class, Some(control::policy::stand_in::StandIns::Any), BTreeMap::new());
    root.groups = Spares::default();
    root.groups.add(5, 3, 5);
    let lines = "the store survives the loss of any 2 drives\n\
                 reads survive the loss of any 2 drives; writes survive the loss of at least one drive\n";
    assert!(seen.to_string().contains(lines), "{seen}");
}

#[test]
fn a_zone_with_most_voters_of_a_group_is_named_and_may_not_stop() {
    let mut uneven = well(6);
    root(&mut uneven).layout.groups.add([10, 20, 30, 31, 40].into_iter().map(DriveId), 3);
    let text = uneven.to_string();
    assert!(text.starts_with("degraded\n- a metadata group would have no majority without zone z2"), "{text}");
    assert!(text.contains("reads and writes survive the loss of any one node"), "{text}");
    assert!(without(&uneven, &[3, 4]).starts_with("a metadata group would have no majority"));
    assert_eq!(
        without(&uneven, &[1, 2]),
        "volumes keep 0 spare drives, metadata groups keep 0 spare replicas, and new objects are stored as rs(4,4)"
    );
}

#[test]
fn a_voter_that_does_not_follow_is_not_relied_on() {
    let voters = [1, 3, 5].map(|id| ReplicaPlace { replica: ReplicaId(id), node: NodeId(id), drive: DriveId(id * 10) });
    let (mut overview, present) = (well(6), Availability { drives: voters.map(|voter| voter.drive).into(), ..Availability::default() });
    root(&mut overview).followers.lagging.insert(GroupId(2), vec![voters[2]]);
    root(&mut overview).add_group(GroupId(2), &voters, &present);
    assert!(without(&overview, &[1]).contains("would have no majority") && !without(&overview, &[5]).contains("majority"));
}

#[test]
fn a_broken_link_forbids_every_stop_but_that_of_its_ends() {
    let mut seen = well(6);
    root(&mut seen).reach.broken_links = vec![(NodeId(5), NodeId(6), "no answer".into())];
    assert!(without(&seen, &[1]).contains("cannot connect to node 6"), "{}", without(&seen, &[1]));
    assert_eq!([5, 6].map(|node| seen.ok_to_stop(&[NodeId(node)]).is_ok()), [true; 2]);
}

#[test]
fn what_is_unknown_counts_against_stopping() {
    let refused = |change: fn(&mut Overview), reason: &str| {
        let mut overview = well(6);
        change(&mut overview);
        assert!(without(&overview, &[1, 2]).contains(reason), "{reason}: {}", without(&overview, &[1, 2]));
    };
    refused(|overview| report(overview, 4).drives[0].unread = 1, "could not be read");
    refused(|overview| report(overview, 4).drives[0].damage = 1, "could not be read");
    refused(|overview| root(overview).health.suspected_nodes.push(NodeId(3)), "would have no majority");
    refused(|overview| report(overview, 4).drives[1].unread = 1, "not opened");
    refused(|overview| report(overview, 3).applied = vec![(GroupId(1), ReplicaId(1), 5000), (GroupId(1), ReplicaId(2), 7)], "catching up");
    refused(|overview| report(overview, 4).drives[0].scrub = Some(scrub_after_damage()), "could not be read");
    refused(|overview| report(overview, 4).drives[0].stalled_s = 5, "takes no writes");
    refused(|overview| root(overview).uncounted = true, "counted");
    refused(|overview| root(overview).rebuilding = 1, "being rebuilt");
    refused(|overview| root(overview).voters_move = true, "are changing");
    refused(|overview| overview.silent.push(GroupId(1)), "does not answer");
    refused(|overview| overview.root = Err(String::new()), "no majority online");
    assert_eq!(without(&well(6), &[7]), "node 7 is not in the cluster");
}

#[test]
fn a_drive_that_was_not_compared_since_its_mount_is_named_and_not_relied_on() {
    let mut overview = well(6);
    let mut compare = |is_doubted| {
        let comparisons = vec![report::DriveComparison { drive: 40, slots_left: 3, is_doubted, ..Default::default() }];
        report(&mut overview, 4).comparisons = comparisons;
        (overview.is_well(), without(&overview, &[1, 2]), without(&overview, &[3, 4]))
    };
    let (is_well, other_zone, own_zone) = compare(true);
    assert!(!is_well && own_zone.starts_with("volumes keep 0"), "{own_zone}");
    assert!(other_zone.contains("drive 40 (/data/0 on node 4 at n4:7100, zone z2) has 3 slots still to be compared"), "{other_zone}");
    let (is_well, other_zone, _) = compare(false);
    assert!(is_well && other_zone.starts_with("volumes keep 0"), "a scrub alone brings no doubt: {other_zone}");
}

#[test]
fn unread_slots_a_lost_log_and_differing_settings_are_named() {
    let mut broken = well(6);
    report(&mut broken, 1).drives[0].unread = 3;
    report(&mut broken, 2).drives[0].without_replicas = true;
    root(&mut broken).groups.add(2, 2, 3);
    report(&mut broken, 3).stand_ins = Some(StandIns::FullParity);
    report(&mut broken, 4).stand_ins = Some(StandIns::Any);
    for line in [
        "- drive 10 (/data/0 on node 1 at n1:7100, zone z1) has 3 slots still",
        "- drive 20 (/data/0 on node 2 at n2:7100, zone z1) has lost its Raft log",
        "nodes 3 and 4",
    ] {
        assert!(broken.to_string().contains(line), "{line}: {broken}");
    }
}

#[test]
fn zones_that_look_alike_get_a_warning_and_hold_up_no_upgrade() {
    let mut odd = well(6);
    odd.map.nodes[0].zone = odd.map.nodes[1].zone.to_uppercase();
    assert!(odd.is_well() && odd.to_string().contains("warning: the zones") && odd.json().contains("look alike"), "{odd}");
}

fn scrub_after_damage() -> storage::ScrubStatus {
    storage::ScrubStatus { running: true, after_damage: true, read_bytes: 1, total_bytes: 4, ..Default::default() }
}

#[test]
fn a_drive_that_stalls_fails_or_may_hide_damage_is_named() {
    let named = |change: fn(&mut DriveReport), state: DriveCondition, line: &str| {
        let mut overview = well(6);
        change(&mut report(&mut overview, 1).drives[0]);
        assert!(
            overview.to_string().starts_with(&format!("degraded\n- drive 10 (/data/0 on node 1 at n1:7100, zone z1) {line}")),
            "{overview}"
        );
        assert_eq!(overview.drives()[0].state, state);
    };
    named(|drive| drive.stalled_s = 6, DriveCondition::Failing, "has not answered for 6 seconds");
    named(|drive| drive.write_error = Some("read-only".into()), DriveCondition::Failing, "failed a test write (read-only)");
    named(|drive| drive.scrub = Some(scrub_after_damage()), DriveCondition::Damaged, "had damage, so all of it is being scrubbed (25 %)");
}

/// The first drive of node 2 needs at least `least_us` for a sync, and its second usually `peer_us`.
fn time_syncs(seen: &mut Overview, least_us: u64, peer_us: u64) {
    let drives = &mut report(seen, 2).drives;
    drives[1].sync_us = Some(peer_us);
    let least = [(drives[0].drive, least_us), (drives[1].drive, 0)];
    report(seen, 2).facts.least_sync_us = Some(least.into());
}

#[test]
fn a_drive_is_slow_only_beside_faster_ones_of_its_machine() {
    for (least_us, peer_us, is_slow) in [(400_000, 5_000, true), (400_000, 300_000, false), (30_000, 100, false)] {
        let mut overview = well(6);
        report(&mut overview, 1).drives.iter_mut().for_each(|drive| drive.sync_us = Some(100));
        time_syncs(&mut overview, least_us, peer_us);
        assert_eq!(overview.to_string().contains(" is slow"), is_slow, "{overview}");
        assert!(overview.is_well());
    }
}

/// Gives a drive of node 2 a file system of its own on `disk`.
fn backing<'a>(seen: &'a mut Overview, place: usize, disk: &str) -> &'a mut DriveBacking {
    let drive = &mut report(seen, 2).drives[place];
    let id = *drive.device.insert(drive.drive);
    let backings = report(seen, 2).facts.backings.get_or_insert_default();
    let backing = DriveBacking { disks: vec![disk.to_owned()], is_complete: true, ..DriveBacking::default() };
    backings.entry(id).or_insert(backing)
}

#[test]
fn two_partitions_share_their_disk_but_not_their_room() {
    for (second, is_shared) in [("sda", true), ("sdb", false)] {
        let mut seen = well(6);
        backing(&mut seen, 0, "sda");
        backing(&mut seen, 1, second);
        assert_eq!([seen.to_string(), seen.json()].map(|text| text.contains("share one disk")), [is_shared; 2]);
        assert!(seen.is_well() && !seen.to_string().contains("are unknown"), "{seen}");
        assert_eq!(seen.available_bytes(), well(6).available_bytes());
    }
}

#[test]
fn drives_on_one_file_system_share_its_room() {
    let mut shared = well(6);
    (1..=6).for_each(|node| report(&mut shared, node).drives.iter_mut().for_each(|drive| drive.device = Some(1)));
    assert_eq!(shared.available_bytes().map(|bytes| 2 * bytes), well(6).available_bytes());
}

#[test]
fn writes_on_one_drive_depend_on_the_nodes_that_answer() {
    let has_single_copy = |allowed: [Option<bool>; 2]| {
        let mut seen = well(2);
        for (node, allows) in (1..).zip(allowed) {
            report(&mut seen, node).facts.allows_single_copy = allows;
            if allows.is_none() {
                seen.nodes.insert(NodeId(node), ReportAnswer::Silent("no answer".into()));
            }
        }
        let layout = Availability::new(&seen.map, &seen.nodes).layout(&seen.map, "replicas(2)".parse().unwrap(), &seen.nodes, &[]);
        layout.single_copy
    };
    assert!(has_single_copy([Some(true), None]), "the setting is for the time when the other node is silent");
    assert_eq!(
        [[Some(true); 2], [Some(true), Some(false)], [Some(false), None], [None; 2]].map(has_single_copy),
        [true, false, false, false]
    );
}

#[test]
fn drives_that_take_no_shards_add_no_room_and_a_moved_node_is_not_well_before_its_check() {
    use control::{Bootstrap, Holds, LiveMap, Membership};
    let (mut overview, scheme) = (well(6), "rs(4,2)".parse().unwrap());
    let founding = Bootstrap { map: map(6), partitions: Default::default(), scheme, best_effort: true, region: String::new() };
    let (mut live, room) = (LiveMap::founded(&founding, &[], &[]), overview.available_bytes().unwrap());
    live.nodes.get_mut(&NodeId(1)).unwrap().unfenced = Some(2);
    live.drives.get_mut(&DriveId(10)).unwrap().state = Membership::Draining;
    live.drives.get_mut(&DriveId(30)).unwrap().state = Membership::Waiting;
    live.drives.get_mut(&DriveId(50)).unwrap().holds = Holds::Metadata;
    root(&mut overview).growth = growth::Growth::new(&live);
    assert!(overview.available_bytes().unwrap().abs_diff(room / 12 * 9) < 100);
    assert_eq!([0, 4, 8].map(|at| overview.drives()[at].state), [DriveCondition::Draining, DriveCondition::Waiting, DriveCondition::Ok]);
    assert!(overview.troubles().iter().any(|line| line.starts_with("node 1 has a new address")));
}

#[test]
fn a_removed_drive_that_still_serves_stops_with_its_node() {
    let mut overview = well(6);
    overview.map.nodes[1].drives.remove(0);
    root(&mut overview).layout.volumes.add([10, 20, 30, 40].into_iter().map(DriveId), 4);
    assert!(without(&overview, &[2]).contains("some objects could not be read"));
}

mod slow {
    use super::*;

    #[test]
    fn the_leaders_tally_says_what_all_layouts_say() {
        use protocol::{Epoch, Generation, SlotPlace, Volume, VolumeState};
        fn property(salt: u64) {
            let mut number = salt;
            let mut draw = |below: usize| {
                number = number.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                (number >> 33) as usize % below
            };
            let mut walked = well(6);
            (root(&mut walked).volumes, root(&mut walked).layout.volumes) = Default::default();
            // The last one serves, but has left the map.
            let all: Vec<DriveId> = (1..=6).flat_map(|node| [node * 10, node * 10 + 1]).chain([99]).map(DriveId).collect();
            let mut present = Availability { drives: all.iter().copied().filter(|_| draw(10) > 0).collect(), ..Availability::default() };
            let mut volumes = Vec::new();
            for id in (1..).map(VolumeId).take(draw(5)) {
                let (scheme, mut free) = (["rs(4,2)", "rs(2,4)", "replicas(3)"][draw(3)].parse::<Scheme>().unwrap(), all.clone());
                let slots: Vec<_> =
                    (0..scheme.total()).map(|_| SlotPlace { node: NodeId(0), drive: free.remove(draw(free.len())) }).collect();
                present.damaged.insert((slots[draw(3)].drive, id, SlotIndex(draw(3) as u8)));
                present.unopenable.insert((slots[draw(3)].drive, id, SlotIndex(0)));
                let (state, epoch) = ([VolumeState::Building, VolumeState::Sealed][draw(2)], Epoch(1 + draw(2) as u64));
                volumes.push(Volume { id, scheme, epoch, generation: Generation(0), state, slots, at_risk: false });
            }
            let (mut tallied, waits) = (walked.clone(), [(VolumeId(1), "why".to_owned())].into());
            volumes.iter().for_each(|volume| root(&mut walked).add_volume(volume, &present, &waits));
            let unreliable = stopping::unreliable_drives(&tallied.map, &tallied.nodes, &[NodeId(2)]);
            let tally = root(&mut tallied).tally_request(&present, &unreliable, &waits).count(&volumes);
            root(&mut tallied).add_tally(tally, unreliable, &waits);
            assert_eq!((tallied.json(), without(&tallied, &[2])), (walked.json(), without(&walked, &[2])));
            assert!(without(&tallied, &[4]).contains("counted for the stop of other nodes"));
        }
        (0..500).for_each(property);
    }
}
