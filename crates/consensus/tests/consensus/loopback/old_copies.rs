//! Drives that return as old copies of themselves, and have forgotten entries that they acknowledged.

use super::cluster::{Cluster, GROUP, list, quick, session, within};
use crate::machine::{Lists, append, numbers};
use bytes::Bytes;
use consensus::{Bootstrap, GroupSpec, Host, HostDrive, HostMemory, ReplicaPlace, Settings};
use protocol::{ClusterId, DriveId, GroupId, NodeId, ReplicaId};
use runtime::rpc::{Rpc, Secret};
use runtime::time;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

fn copy_of(folder: &TempDir) -> TempDir {
    let copy = tempfile::tempdir().unwrap();
    let copied = std::process::Command::new("cp").arg("-a").arg(folder.path().join(".")).arg(copy.path()).status();
    assert!(copied.unwrap().success());
    copy
}

/// Elections come late, and floors hold for 10 s.
fn patient() -> Settings {
    Settings { election_ticks: 100, ..quick() }
}

/// Nodes 1 and 2 have committed a second entry, and node 1 has forgotten it. Only node 2 runs, and its own timeout is far away.
async fn only_node_2_remembers() -> Cluster {
    let mut cluster = Cluster::start(3, 1, quick()).await;
    cluster.client().propose(GROUP, session(1, 1), append(1, 1, 0), within(60)).await.unwrap();
    cluster.agree().await;
    cluster.kill(3).await;
    cluster.kill(1).await;
    let old = copy_of(&cluster.folders[0]);
    cluster.open(1, Bootstrap::Again).await;
    cluster.client().propose(GROUP, session(2, 2), append(1, 2, 0), within(60)).await.unwrap();
    cluster.kill(1).await;
    cluster.kill(2).await;
    cluster.folders[0] = old;
    cluster.settings = Settings { election_ticks: 10_000, ..quick() };
    cluster.open(2, Bootstrap::Again).await;
    while cluster.nodes[&2].host.status().is_empty() {
        time::sleep(Duration::from_millis(5)).await;
    }
    cluster
}

#[test]
fn an_old_copy_and_a_lagging_voter_elect_the_peer_that_remembers() {
    runtime::process::block_on(async {
        let mut cluster = only_node_2_remembers().await;
        cluster.settings = patient();
        cluster.open(1, Bootstrap::Again).await;
        cluster.open(3, Bootstrap::Again).await;
        cluster.leader().await;
        assert_eq!(list(&cluster.client()).await, [1, 2]);
    });
}

#[test]
fn a_floor_lapses_when_the_voter_that_set_it_is_gone() {
    runtime::process::block_on(async {
        let mut cluster = only_node_2_remembers().await;
        cluster.settings = quick();
        cluster.open(1, Bootstrap::Again).await;
        // Time for its question, and too little for an election. The claim holds in any order.
        time::sleep(Duration::from_millis(100)).await;
        cluster.kill(2).await;
        cluster.open(3, Bootstrap::Again).await;
        cluster.client().propose(GROUP, session(3, 3), append(1, 3, 0), within(60)).await.unwrap();
    });
}

fn on_drive(number: u64) -> ReplicaPlace {
    ReplicaPlace { replica: ReplicaId(number), node: NodeId(1), drive: DriveId(number) }
}

/// A node without peers.
async fn machine(folders: &[TempDir], groups: &[GroupSpec], settings: Settings, bootstrap: Bootstrap) -> Host {
    let rpc = Rpc::new(runtime::rpc::Settings {
        node: NodeId(1),
        cluster: ClusterId(1),
        secret: Secret(b"secret".as_slice().into()),
        listen: "127.0.0.1:0".parse().unwrap(),
        peers: BTreeMap::new(),
    });
    let mut drives = Vec::new();
    for (folder, number) in folders.iter().zip(1..) {
        drives.push(HostDrive { drive: DriveId(number), disk: runtime::disk::open_folder(folder.path()).unwrap(), bootstrap });
    }
    let (host, failed) = Host::open(settings, rpc, drives, groups.to_vec(), HostMemory::default(), |_| Arc::new(Lists)).await;
    assert!(failed.is_empty(), "{failed:?}");
    host
}

async fn kill(host: Host, folders: &[TempDir]) {
    drop(host);
    while folders.iter().any(|folder| runtime::disk::open_folder(folder.path()).is_err()) {
        time::sleep(Duration::from_millis(5)).await;
    }
}

/// Without floors, each group loses its entry in two runs of three.
#[test]
fn on_one_machine_the_drive_that_remembers_wins_the_election() {
    runtime::process::block_on(async {
        let mut folders = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let spec = |group| GroupSpec { group: GroupId(group), voters: (1..=3).map(on_drive).collect() };
        let groups: Vec<GroupSpec> = (1..=6).map(spec).collect();
        kill(machine(&folders, &groups, quick(), Bootstrap::First).await, &folders).await;
        let old = copy_of(&folders[0]);
        let host = machine(&folders[..2], &groups, quick(), Bootstrap::Again).await;
        for spec in &groups {
            host.client().propose(spec.group, session(1, 1), append(1, 1, 0), within(60)).await.unwrap();
        }
        kill(host, &folders).await;

        folders[0] = old;
        let host = machine(&folders, &groups, patient(), Bootstrap::Again).await;
        for spec in &groups {
            assert_eq!(numbers(&host.client().read(spec.group, Bytes::from_static(&[1]), within(30)).await.unwrap()), [1]);
        }
    });
}

#[test]
fn a_node_without_peers_elects_its_leaders_before_any_timeout() {
    runtime::process::block_on(async {
        let folders = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let groups = [GroupSpec { group: GROUP, voters: (1..=3).map(on_drive).collect() }];
        for (bootstrap, number) in [(Bootstrap::First, 1), (Bootstrap::Again, 2)] {
            let host = machine(&folders, &groups, Settings { election_ticks: 100_000, ..quick() }, bootstrap).await;
            host.client().propose(GROUP, session(number, number), append(1, number, 0), within(60)).await.unwrap();
            kill(host, &folders).await;
        }
    });
}

#[test]
fn an_old_copy_of_a_former_only_voter_is_stopped_by_another_drive_of_its_node() {
    runtime::process::block_on(async {
        let mut folders = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let groups = [GroupSpec { group: GROUP, voters: vec![on_drive(1)] }];
        kill(machine(&folders, &groups, quick(), Bootstrap::First).await, &folders).await;
        let old = copy_of(&folders[0]);
        let host = machine(&folders, &groups, quick(), Bootstrap::Again).await;
        for number in [2, 3] {
            host.client().enlarge(GROUP, on_drive(number), within(60)).await.unwrap();
        }
        host.client().propose(GROUP, session(1, 1), append(1, 1, 0), within(60)).await.unwrap();
        kill(host, &folders).await;

        folders[0] = old;
        let host = machine(&folders, &groups, quick(), Bootstrap::Again).await;
        let stopped: Vec<_> = host.status().into_iter().filter(|one| one.to_be_replaced).map(|one| one.replica).collect();
        assert_eq!(stopped, [ReplicaId(1)]);
    });
}
