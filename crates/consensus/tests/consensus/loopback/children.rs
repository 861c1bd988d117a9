//! Splits as hosts see them: learners become the first voters of a child, on the drives of the parent's voters.

use super::cluster::{Cluster, GROUP, list, quick, session, within};
use crate::machine::forks::{CHILD, FREEZE, Forks, SERVE};
use crate::machine::{append, numbers};
use bytes::Bytes;
use consensus::{Bootstrap, ChildGroup, ChildPhase, GroupSpec, LearnerCondition, LearnerReport, ReplicaPlace, ReplicaStatus};
use protocol::{DriveId, GroupId, NodeId, ReplicaId};
use runtime::disk::intercept::{self, Call, CallKind, Interceptor};
use runtime::process::block_on;
use runtime::time;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

fn place(replica: u64, node: u64) -> ReplicaPlace {
    ReplicaPlace { replica: ReplicaId(replica), node: NodeId(node), drive: DriveId(node) }
}

fn child_on(nodes: u64, phase: ChildPhase) -> ChildGroup {
    ChildGroup { spec: GroupSpec { group: CHILD, voters: (1..=nodes).map(|node| place(10 + node, node)).collect() }, parent: GROUP, phase }
}

/// All nodes note the child in this phase.
fn note(cluster: &mut Cluster, phase: ChildPhase) -> ChildGroup {
    let child = child_on(cluster.groups[0].voters.len() as u64, phase);
    cluster.children = vec![child.clone()];
    for (number, node) in &cluster.nodes {
        node.host.admit_children(DriveId(*number), [child.clone()]);
    }
    child
}

async fn until(cluster: &Cluster, what: &str, so: impl AsyncFn() -> bool) {
    let give_up = within(30);
    while !so().await {
        assert!(time::now() < give_up, "{what}: {:#?}", cluster.nodes.values().map(|node| node.host.status()).collect::<Vec<_>>());
        time::sleep(Duration::from_millis(10)).await;
    }
}

async fn reports(cluster: &Cluster, child: &ChildGroup) -> Vec<LearnerReport> {
    loop {
        if let Some(reports) = cluster.nodes[&cluster.leader().await].host.learners(child, within(5)).await {
            return reports;
        }
    }
}

/// The parent holds the numbers 1 to 3, and is frozen. Returns its hash.
async fn freeze(cluster: &mut Cluster) -> (ChildGroup, u64) {
    let (child, client) = (note(cluster, ChildPhase::Forking), cluster.client());
    for number in 1..=3 {
        client.propose(GROUP, session(number, 1), append(1, number, 100), within(60)).await.unwrap();
    }
    client.add_learners(&child, within(60)).await.unwrap();
    let cluster = &*cluster;
    until(cluster, "the learners catch up", async || reports(cluster, &child).await.iter().all(LearnerReport::is_caught_up)).await;
    client.checkpoint_learners(&child, within(60)).await.unwrap();
    let hash = numbers(&client.propose(GROUP, session(4, 1), FREEZE, within(60)).await.unwrap())[0];
    (child, hash)
}

async fn start(nodes: u64) -> Cluster {
    Cluster::start_with(nodes, 1, quick(), |_| Arc::new(Forks)).await
}

async fn restart(cluster: &mut Cluster, node: u64) {
    cluster.kill(node).await;
    cluster.open(node, Bootstrap::Again).await;
}

fn replicas(cluster: &Cluster, group: GroupId) -> Vec<ReplicaStatus> {
    cluster.nodes.values().flat_map(|node| node.host.status()).filter(|one| one.group == group).collect()
}

/// The files of all nodes whose names begin so.
fn files(cluster: &Cluster, prefix: &str) -> Vec<String> {
    let entries = cluster.folders.iter().flat_map(|folder| std::fs::read_dir(folder.path().join("raft")).unwrap());
    entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).filter(|name| name.starts_with(prefix)).collect()
}

async fn list_of_child(cluster: &Cluster) -> Vec<u64> {
    numbers(&cluster.client().read(CHILD, Bytes::from_static(&[1]), within(60)).await.unwrap())
}

#[test]
fn a_child_has_its_parents_rows_without_its_sessions_and_lives_on_as_any_group() {
    block_on(async {
        let mut cluster = start(3).await;
        let (child, hash) = freeze(&mut cluster).await;
        let (client, begun) = (cluster.client(), time::now());
        client.convert(&child, hash, within(60)).await.unwrap();
        let converted = time::since(begun);
        assert_eq!(list_of_child(&cluster).await, [1, 2, 3]);
        println!("converted after {converted:?}, first read after {:?}", time::since(begun));
        client.convert(&child, hash, within(20)).await.expect("a repeat only answers");
        assert!(reports(&cluster, &child).await.iter().all(|one| one.condition == LearnerCondition::Converted));
        client.propose(GROUP, session(5, 1), SERVE, within(60)).await.unwrap();
        client.remove_learners(&child, within(60)).await.unwrap();
        assert_eq!(client.known(GROUP).unwrap().learners, []);
        note(&mut cluster, ChildPhase::Active);
        // The parent has replies under both numbers.
        client.propose(CHILD, session(1, 1), SERVE, within(60)).await.unwrap();
        client.propose(CHILD, session(2, 1), append(1, 4, 0), within(60)).await.unwrap();
        drop(client);
        for node in 1..=3 {
            restart(&mut cluster, node).await;
        }
        assert_eq!((list(&cluster.client()).await, list_of_child(&cluster).await), (vec![1, 2, 3], vec![1, 2, 3, 4]));
        let running = |group| replicas(&cluster, group).iter().filter(|one| one.trouble.is_none()).count();
        until(&cluster, "the voters run, and no learner", async || [GROUP, CHILD].map(running) == [3, 3]).await;
        let host = &cluster.nodes[&1].host;
        assert!(host.used_bytes(CHILD).await.unwrap() > 300 && host.file_bytes(CHILD).await.unwrap() > 300);

        // A later replica needs its drive's admission, and gets the rows from before the first entry.
        let (client, enters) = (cluster.client(), place(14, 1));
        assert!(client.create_replica(CHILD, enters, within(1)).await.is_err());
        note(&mut cluster, ChildPhase::Active);
        let members = client.exchange(CHILD, enters, ReplicaId(11), within(30)).await.unwrap();
        let agree = async || {
            let (mut digests, mut entered) = (Vec::new(), false);
            for node in cluster.nodes.values() {
                for one in node.host.digests().await.into_iter().filter(|one| one.group == CHILD) {
                    entered |= one.replica == enters.replica;
                    digests.push(one.digest);
                }
            }
            entered && digests.iter().all(|digest| *digest == digests[0])
        };
        until(&cluster, "all hold the same", agree).await;
        client.remove_replica(CHILD, place(11, 1), &members, within(60)).await.unwrap();
        assert_eq!(reports(&cluster, &child).await[0].condition, LearnerCondition::Converted, "it does not pass for one that never was");
    });
}

#[test]
fn a_learner_is_not_converted_after_its_freeze_has_ended_or_with_another_hash() {
    block_on(async {
        for has_ended in [true, false] {
            let mut cluster = start(1).await;
            let ((child, hash), client) = (freeze(&mut cluster).await, cluster.client());
            if has_ended {
                client.propose(GROUP, session(5, 1), SERVE, within(60)).await.unwrap();
            }
            let refused = client.convert(&child, hash ^ u64::from(!has_ended), within(20)).await.unwrap_err();
            assert!(refused.to_string().contains("not frozen"), "{refused}");
            assert_eq!(reports(&cluster, &child).await[0].condition, LearnerCondition::Removed);
            restart(&mut cluster, 1).await;
            assert_eq!(reports(&cluster, &child).await[0].condition, LearnerCondition::Removed);
            assert_eq!(files(&cluster, "g2-"), [""; 0]);
            assert_eq!((replicas(&cluster, CHILD), replicas(&cluster, GROUP).len()), (Vec::new(), 1));
            assert_eq!(list(&cluster.client()).await, [1, 2, 3]);
        }
    });
}

#[test]
fn a_conversion_fails_while_one_learner_has_not_answered() {
    block_on(async {
        let mut cluster = start(3).await;
        let (child, hash) = freeze(&mut cluster).await;
        cluster.kill(3).await;
        until(&cluster, "the other two are converted", async || {
            let has_quorum = replicas(&cluster, CHILD).len() == 2;
            assert!(cluster.client().convert(&child, hash, within(1)).await.is_err());
            has_quorum
        })
        .await;
    });
}

#[test]
fn only_a_conversion_creates_a_first_voter_of_a_child() {
    block_on(async {
        let mut cluster = Cluster::closed(1, vec![GroupSpec { group: GROUP, voters: vec![place(1, 1)] }], quick());
        note(&mut cluster, ChildPhase::Active);
        cluster.open(1, Bootstrap::First).await;
        note(&mut cluster, ChildPhase::Active);
        let refused = cluster.client().create_replica(CHILD, place(11, 1), within(20)).await.unwrap_err();
        assert!(refused.to_string().contains("first voters"), "{refused}");
        assert_eq!((replicas(&cluster, CHILD), files(&cluster, "g2-")), (Vec::new(), Vec::new()));
    });
}

#[test]
fn a_learner_is_converted_only_on_a_drive_that_has_noted_the_fork() {
    block_on(async {
        let mut cluster = start(1).await;
        let (child, hash) = freeze(&mut cluster).await;
        restart(&mut cluster, 1).await;
        note(&mut cluster, ChildPhase::Copying);
        assert_eq!(list(&cluster.client()).await, [1, 2, 3]);
        assert!(cluster.client().convert(&child, hash, within(1)).await.is_err());
        assert_eq!(reports(&cluster, &child).await[0].phase, Some(ChildPhase::Copying));
        note(&mut cluster, ChildPhase::Forking);
        cluster.client().convert(&child, hash, within(60)).await.unwrap();
    });
}

#[test]
fn an_abandoned_child_is_deleted_unless_it_was_activated() {
    block_on(async {
        for is_activated in [false, true] {
            let mut cluster = start(1).await;
            let ((child, hash), client) = (freeze(&mut cluster).await, cluster.client());
            client.convert(&child, hash, within(60)).await.unwrap();
            let command = if is_activated { SERVE } else { append(1, 4, 0) };
            client.propose(CHILD, session(1, 1), command, within(60)).await.unwrap();
            // The command is now only in its log.
            cluster.kill(1).await;
            note(&mut cluster, ChildPhase::Abandoned);
            for _ in 0..2 {
                cluster.open(1, Bootstrap::Again).await;
                let has_ended = async || match &replicas(&cluster, CHILD)[..] {
                    [one] => is_activated && one.to_be_replaced,
                    _ => !is_activated && files(&cluster, "g2-").is_empty(),
                };
                until(&cluster, "it ends", has_ended).await;
                assert_eq!(list(&cluster.client()).await, [1, 2, 3]);
                assert_eq!(cluster.nodes[&1].host.to_be_replaced(9), []);
                assert_eq!(files(&cluster, "g2-").len(), if is_activated { 2 } else { 0 });
                cluster.kill(1).await;
            }
        }
    });
}

#[test]
fn a_start_that_lacks_the_note_of_a_child_says_so_and_the_next_one_runs_it() {
    block_on(async {
        let mut cluster = start(1).await;
        let (child, hash) = freeze(&mut cluster).await;
        cluster.client().convert(&child, hash, within(60)).await.unwrap();
        assert_eq!(list_of_child(&cluster).await, [1, 2, 3]);
        cluster.children.clear();
        restart(&mut cluster, 1).await;
        let trouble = replicas(&cluster, CHILD).remove(0).trouble.unwrap();
        assert!(trouble.contains("restart the node"), "{trouble}");
        note(&mut cluster, ChildPhase::Active);
        assert_eq!(list(&cluster.client()).await, [1, 2, 3]);
        restart(&mut cluster, 1).await;
        assert_eq!(list_of_child(&cluster).await, [1, 2, 3]);
    });
}

#[test]
fn a_new_log_waits_for_a_forking_child_but_not_for_a_copying_or_abandoned_one() {
    block_on(async {
        let mut cluster = start(1).await;
        for (drive, phase) in [(7, ChildPhase::Copying), (8, ChildPhase::Forking), (9, ChildPhase::Abandoned)] {
            note(&mut cluster, phase);
            let folder = tempfile::tempdir().unwrap();
            let disk = runtime::disk::open_folder(folder.path()).unwrap();
            disk.create_folder("raft").unwrap();
            let waits = phase == ChildPhase::Forking;
            let renewal = cluster.nodes[&1].host.renew_log(DriveId(drive), disk, async { true });
            let renewed = time::timeout_at(within(if waits { 1 } else { 30 }), renewal).await.ok();
            assert_eq!(renewed, (!waits).then_some(Ok(())), "{phase:?}");
            cluster.nodes[&1].host.release_drive(DriveId(drive));
            cluster.folders.push(folder);
        }
    });
}

/// The process dies after so many changes of its drive.
struct Fuse(AtomicI64);

impl Interceptor for Fuse {
    fn before(&self, call: Call<'_>) -> runtime::disk::Result<()> {
        // The simulated scenario `conversion` also tries each single write.
        let counts = matches!(call.kind, CallKind::Create | CallKind::Name | CallKind::Sync);
        if self.0.fetch_sub(i64::from(counts), Ordering::Relaxed) > 0 {
            return Ok(());
        }
        call.disk.close("killed");
        Err(runtime::disk::Error::Closed { drive: call.disk.label().to_owned(), reason: "killed".to_owned() })
    }
}

#[test]
fn a_process_that_dies_in_a_conversion_leaves_the_learner_or_the_voter_or_neither() {
    block_on(async {
        let mut outcomes = BTreeSet::new();
        for steps in 0.. {
            let (mut cluster, fuse) = (start(1).await, Arc::new(Fuse(AtomicI64::new(i64::MAX))));
            cluster.kill(1).await;
            cluster.open_with(1, Bootstrap::Again, |disk| intercept::wrap(disk, fuse.clone())).await;
            let ((child, hash), client) = (freeze(&mut cluster).await, cluster.client());
            fuse.0.store(steps, Ordering::Relaxed);
            let is_answered = runtime::select! {
                converted = client.convert(&child, hash, within(30)) => converted.is_ok(),
                () = until(&cluster, "it dies", async || fuse.0.load(Ordering::Relaxed) <= 0) => false,
            };
            let has_survived = fuse.0.swap(0, Ordering::Relaxed) > 0;
            drop(client);
            restart(&mut cluster, 1).await;
            assert_eq!(list(&cluster.client()).await, [1, 2, 3]);
            let all = cluster.nodes[&1].host.status();
            assert!(all.iter().all(|one| one.trouble.is_none()), "after {steps} steps: {all:#?}");
            let outcome = (replicas(&cluster, GROUP).len() - 1, replicas(&cluster, CHILD).len());
            assert_eq!(
                (files(&cluster, "g1-r11").len(), files(&cluster, "g2-").len()),
                (2 * outcome.0, 2 * outcome.1),
                "after {steps} steps"
            );
            assert!(outcome == (0, 1) || !is_answered, "after {steps} steps");
            if outcome.1 == 1 {
                assert_eq!(list_of_child(&cluster).await, [1, 2, 3]);
            }
            outcomes.insert(outcome);
            if has_survived {
                break;
            }
        }
        assert_eq!(outcomes, BTreeSet::from([(1, 0), (0, 0), (0, 1)]));
    });
}
