//! The root group's side of a split. The tests play the partitions' leaders.

use super::*;
use consensus::{Rows, RowsMut};
use control::commands::Command;
use control::partitions::{Border, ChildRow, ChildState, PartitionReport, SplitEvidence};
use control::{MapEdit, PartitionTable};
use futures::future::join_all;
use protocol::{BucketId, wire};

const PARENT: GroupId = GroupId(1);
const RECOVER: &[u8] = b"recover";
/// Watchers do not hear of a command behind this prefix.
const UNHEARD: &[u8] = b"unheard";

/// A root group that takes [`RECOVER`] for a group recovery.
#[derive(Default)]
struct RecoverableRoot {
    /// How often clients gave it rows of the partition table.
    merges: AtomicU16,
}

impl StateMachine for RecoverableRoot {
    fn version(&self) -> u32 {
        Root.version()
    }

    fn apply(&self, rows: &mut RowsMut<'_>, command: &[u8]) -> Vec<u8> {
        if command == RECOVER {
            self.after_recovery(rows);
            Root.note_recovery(rows, 1_800_000_000);
        }
        self.merges.fetch_add(u16::from(matches!(wire::decode::<Command>(command), Ok(Command::MergePartitions(_)))), Ordering::SeqCst);
        Root.apply(rows, command.trim_prefix(UNHEARD))
    }

    fn after_recovery(&self, rows: &mut RowsMut<'_>) {
        Root.after_recovery(rows);
    }

    fn query(&self, rows: &Rows<'_>, query: &[u8]) -> Vec<u8> {
        Root.query(rows, query)
    }
}

async fn at_eighth_level(folder: &Path, nodes: u16, drives: u16, root: Arc<RecoverableRoot>) -> Vec<Process> {
    let (bootstrap, groups) = (bootstrap(&ports(nodes), drives), [ROOT, PARENT, GroupId(2)]);
    let starts = bootstrap.map.nodes.iter().map(|node| start_with(node.id, &bootstrap, folder, &groups, root.clone()));
    let processes = join_all(starts).await;
    eventually(async || processes[0].client.require_level_of(control::level::LEVEL, soon()).await.is_ok()).await;
    processes[0].client.seeded_map(soon()).await.unwrap();
    processes
}

async fn active_child(client: &Client) -> ChildRow {
    let voters = client.groups(soon()).await.unwrap().remove(1).voters;
    let mut row = ChildRow::new(GroupId(3), PARENT, PARENT, Border::new(BucketId(1), "m"), voters, 0);
    row.state = ChildState::Active;
    row
}

async fn eventually(holds: impl AsyncFn() -> bool) {
    let end = now() + Duration::from_secs(60);
    while !holds().await {
        assert!(now() < end, "it never came true");
        sleep(Duration::from_millis(100)).await;
    }
}

#[test]
fn a_requested_split_reaches_the_leader_gives_way_to_a_drain_and_happens_once() {
    runtime::process::block_on(async {
        // Six drives have no voter.
        let folder = tempfile::tempdir().unwrap();
        let process = at_eighth_level(folder.path(), 1, 21, Arc::default()).await.remove(0);
        let (client, desk, other) = (&process.client, process.service.split_desk(), GroupId(2));
        let report = |is_splitting| {
            let mut reports = [PARENT, other].map(|partition| PartitionReport::new(partition, 1 << 20));
            reports[0].is_splitting = is_splitting;
            desk.report(reports.into());
        };
        let request = async |partition| {
            report(false);
            client.request_split(partition, None, soon()).await
        };
        let begin = async |parent| client.begin_split(parent, 0, Border::new(BucketId(1), "m"), soon()).await;
        let decided = |is_handed_over| SplitEvidence::ParentDecided { recovery_number: 0, is_handed_over };
        assert!(matches!([begin(PARENT).await.err(), request(ROOT).await.err()], [Some(Error::Refused(_)), Some(Error::Refused(_))]));
        eventually(async || request(PARENT).await.is_ok() && desk.is_due(PARENT) && begin(PARENT).await.is_ok()).await;
        let first = begin(PARENT).await.unwrap();

        let drive = first.learners[0].drive;
        client.edit_map(None, MapEdit::Drain { drives: vec![drive], cancel: false }, soon()).await.unwrap();
        let loads = async || client.movement(soon()).await.unwrap().drives;
        eventually(async || loads().await.iter().any(|load| load.drive == drive && load.voters == 1)).await;
        eventually(async || {
            report(true);
            desk.objection(first.child).is_some()
        })
        .await;
        assert_eq!(client.advance_split(first.child, decided(false), soon()).await, Ok(ChildState::Abandoned));
        assert_eq!(request(PARENT).await.unwrap().abandoned, 1);

        eventually(async || request(other).await.is_ok() && begin(other).await.is_ok()).await;
        let child = begin(other).await.unwrap().child;
        assert_eq!(client.advance_split(child, decided(true), soon()).await, Ok(ChildState::Active));
        until(|| client.known_partition_table().is_some_and(|table| table.last_active_child(other) == Some(child))).await;
        assert_eq!(request(other).await.unwrap().cause, None);
        let statuses = client.partition_statuses(soon()).await.unwrap();
        let listed: Vec<_> = statuses.iter().map(|status| (status.partition, status.lineage)).collect();
        assert_eq!(listed, [(PARENT, PARENT), (other, other), (child, other)]);
    });
}

#[test]
fn a_recovered_root_group_gets_a_forgotten_child_from_the_one_node_that_knows_it() {
    runtime::process::block_on(async {
        let folder = tempfile::tempdir().unwrap();
        let processes = at_eighth_level(folder.path(), 3, 2, Arc::default()).await;
        let client = &processes[0].client;
        let row = active_child(client).await;
        processes[2].client.remember_partition_table(&PartitionTable::from_iter([row.clone()]));
        let groups = processes[0].host.client();
        eventually(async || groups.propose(ROOT, None, RECOVER.into(), soon()).await.is_ok()).await;
        eventually(async || {
            let claimed = client.claim_range(PARENT, 7, None, soon()).await;
            assert!(claimed.is_err(), "the parent was granted the range of its child");
            claimed == Err(Error::StaleAttempt)
        })
        .await;
        until(|| processes[1].client.known_partition_table().is_some_and(|table| table.next(PARENT) == Some(&row))).await;
    });
}

#[test]
fn a_client_whose_cached_table_is_outdated_gives_the_root_group_nothing_that_it_has() {
    runtime::process::block_on(async {
        let (folder, root) = (tempfile::tempdir().unwrap(), Arc::new(RecoverableRoot::default()));
        let process = at_eighth_level(folder.path(), 1, 6, root.clone()).await.remove(0);
        let client = &process.client;
        client.partition_table_now(soon()).await.unwrap();
        let table = PartitionTable::from_iter([active_child(client).await]);
        let merge = [UNHEARD, &wire::encode(&Command::MergePartitions(table.clone()))[..]].concat();
        process.host.client().propose(ROOT, None, merge.into(), soon()).await.unwrap();
        client.remember_partition_table(&table);
        // Any change wakes the watch.
        client.begin_create_bucket("photos", "ann", 7, soon()).await.unwrap();
        eventually(async || client.known_partition_table().is_some_and(|known| !known.is_empty())).await;
        assert_eq!(root.merges.load(Ordering::SeqCst), 0);
    });
}
