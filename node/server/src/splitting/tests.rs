//! The job and backups against real groups: one host with the root group and one partition, over a real folder.

use super::*;
use consensus::{Host, HostDrive, HostMemory, LearnerReport, ReplicaPlace, Rows, RowsMut, StateMachine};
use control::partitions::{ChildRow, ChildState};
use control::{Changes, DriveHealth, Heartbeat, PartitionTable, Root};
use keys::secret_keys::SecretKeys;
use metadata::split::{Median, Ownership, SplitOutcome, SplitState};
use metadata::staging::MaybeSplitPartition;
use metadata::{BucketRef, Partition, Position, Range, Walks};
use node_backup::{BackupClient, BackupRequest, GroupFile, Store};
use node_local::drives::DriveTable;
use node_local::table_follower::{border, child, child_group};
use placement::{Service, ServiceOptions};
use protocol::{BucketId, ClusterId, DriveId, NodeId, ROOT, ReplicaId, WriterId};
use runtime::process::block_on;
use runtime::rpc::{Rpc, Secret};
use runtime::task::spawn;
use runtime::time::{Instant, now, sleep, wall_ms};

const CLUSTER: ClusterId = ClusterId(7);
const NODE: NodeId = NodeId(1);
const PARENT: GroupId = GroupId(1);
const CHILD: GroupId = GroupId(77);
const BUCKET: BucketId = BucketId(1);
const RECOVER: &[u8] = b"recover";

/// A partition that takes [`RECOVER`] for a group recovery.
struct RecoverablePartition;

impl StateMachine for RecoverablePartition {
    fn version(&self) -> u32 {
        Partition.version()
    }

    fn apply(&self, rows: &mut RowsMut<'_>, command: &[u8]) -> Vec<u8> {
        if command != RECOVER {
            return Partition.apply(rows, command);
        }
        self.after_recovery(rows);
        MaybeSplitPartition.note_recovery(rows, 5);
        Vec::new()
    }

    fn after_recovery(&self, rows: &mut RowsMut<'_>) {
        Partition.after_recovery(rows);
    }

    fn convert(&self, rows: &mut RowsMut<'_>, group: GroupId, hash: u64) -> Option<u32> {
        Partition.convert(rows, group, hash)
    }

    fn query(&self, rows: &Rows<'_>, query: &[u8]) -> Vec<u8> {
        Partition.query(rows, query)
    }
}

struct OnlyNode {
    rpc: Rpc,
    host: Arc<Host>,
    control: control::Client,
    walks: Walks,
    drive: DriveId,
    service: Service,
    _tasks: [Task<()>; 2],
    _folder: tempfile::TempDir,
}

fn soon() -> Instant {
    now() + Duration::from_secs(60)
}

async fn until(what: &str, holds: impl AsyncFn() -> bool) {
    let give_up = soon();
    while !holds().await {
        assert!(now() < give_up, "it never came true: {what}");
        sleep(Duration::from_millis(20)).await;
    }
}

fn secret() -> Secret {
    Secret(b"secret".as_slice().into())
}

fn middle() -> Position {
    Position::new(BUCKET, "m")
}

impl OnlyNode {
    /// At the base level. The job does not run yet.
    async fn start() -> OnlyNode {
        let (listen, peers) = ("127.0.0.1:0".parse().unwrap(), BTreeMap::new());
        let rpc = Rpc::new(runtime::rpc::Settings { node: NODE, cluster: CLUSTER, secret: secret(), listen, peers });
        let (listening, folder) = (rpc.listen().await.unwrap(), tempfile::tempdir().unwrap());
        let own = format!("[[node]]\nid = 1\nzone = 'z'\naddress = '{}'\ndrives = 1", rpc.address().unwrap());
        let file = format!("id = '{CLUSTER}'\nsecret_file = 's'\nscheme = 'replicas(1)'\nbest_effort = true\npartitions = 1\n{own}");
        let bootstrap = node_local::settings::bootstrap(&toml::from_str(&file).unwrap()).unwrap();
        let (drive, disk) = (bootstrap.map.nodes[0].drives[0].id, runtime::disk::open_folder(folder.path()).unwrap());
        let drives = vec![HostDrive { drive, disk, bootstrap: consensus::Bootstrap::First }];
        let (settings, changes) = (consensus::Settings { tick: Duration::from_millis(20), ..Default::default() }, Changes::default());
        let fed = changes.clone();
        let machine = move |group: GroupId| -> Arc<dyn StateMachine> {
            if group == ROOT { fed.fed_by(Arc::new(Root)) } else { Arc::new(RecoverablePartition) }
        };
        let (host, failed) =
            Host::open(settings, rpc.clone(), drives, node_local::raft_groups::groups(&bootstrap), HostMemory::default(), machine).await;
        assert!(failed.is_empty(), "{failed:?}");
        let host = Arc::new(host);
        let service = Service::start(rpc.clone(), host.clone(), bootstrap, changes, ServiceOptions::new(Duration::from_mins(10).into()));
        let (control, walks) = (control::Client::new(rpc.clone(), host.client()), Walks::new(host.client()));
        let heartbeats = control.heartbeat(move || {
            let drives = vec![DriveHealth { drive, closed: None, without_replicas: false, free_bytes: 1 << 40, total_bytes: 1 << 41 }];
            Heartbeat { node: NODE, incarnation: 1, drives, clock_ms: wall_ms(), to_be_replaced: Vec::new(), refounded: Vec::new() }
        });
        until("the level rises", async || control.require_level_of(control::level::BASE_LEVEL, soon()).await.is_ok()).await;
        control.seeded_map(soon()).await.unwrap();
        until("it leads the partition", async || host.leads(PARENT).is_some()).await;
        OnlyNode { rpc, host, control, walks, drive, service, _tasks: [listening, heartbeats], _folder: folder }
    }

    /// The job of a node whose drives have noted no split.
    fn splitter(&self) -> Splitter {
        let drive_table = DriveTable::new(Vec::new(), &[], &[], &[]);
        let follower = TableFollower::new(self.control.clone(), &self.host, drive_table, &PartitionTable::default());
        Splitter::new(
            self.host.clone(),
            self.control.clone(),
            self.service.split_desk(),
            Arc::new(follower),
            Arc::default(),
            Default::default(),
        )
    }

    fn run(&self, splitter: &Splitter) -> Task<()> {
        spawn(splitter.clone().run(self.rpc.jobs().job("split-partitions")))
    }

    /// Gives the root group a split of the partition in the middle. The child has no replica.
    async fn tell_root(&self, state: ChildState) -> ChildRow {
        let replica = ReplicaId(self.host.client().known(PARENT).unwrap().last.0 + 1);
        let mut row =
            ChildRow::new(CHILD, PARENT, PARENT, border(&middle()), vec![ReplicaPlace { replica, node: NODE, drive: self.drive }], 0);
        row.state = state;
        self.control.offer_partition_table(&PartitionTable::from_iter([row.clone()]), soon()).await.unwrap();
        row
    }

    /// Freezes the parent, and makes its inactive child. Returns the hash of the freeze.
    async fn fork(&self) -> u64 {
        let (row, groups) = (self.tell_root(ChildState::Forking).await, self.host.client());
        let forking = child_group(&row);
        self.host.admit_children(self.drive, [forking.clone()]);
        groups.add_learners(&forking, soon()).await.unwrap();
        let is_ready = |reports: Vec<LearnerReport>| reports.iter().all(LearnerReport::is_caught_up);
        until("the learner catches up", async || self.host.learners(&forking, soon()).await.is_some_and(is_ready)).await;
        let hash = self.walks.freeze(PARENT, child(&row), Median::uncounted(middle()), 0, soon()).await.unwrap().hash;
        groups.convert(&forking, hash, soon()).await.unwrap();
        hash
    }

    async fn state(&self) -> SplitState {
        self.walks.split_state(PARENT, soon()).await.unwrap().0
    }
}

#[test]
fn no_job_gets_a_partition_that_returned_as_old_copies_before_it_is_narrowed() {
    block_on(async {
        let node = OnlyNode::start().await;
        let row = node.tell_root(ChildState::Active).await;
        let splitter = node.splitter();
        let led = splitter.led();
        assert!(led().is_empty(), "the node trusts its own drives that nothing has split");
        splitter.tools.follower.fetch(soon()).await.unwrap();
        assert!(led().is_empty(), "no leader has compared the range with the table");
        let _job = node.run(&splitter);
        until("jobs get the partition", async || led().contains(&PARENT)).await;
        assert_eq!(node.state().await.ownership, Ownership::new(Range::new(None, Some(middle())), Some(child(&row))));
    });
}

#[test]
fn old_copies_of_a_frozen_parent_do_not_abandon_its_active_child() {
    block_on(async {
        let node = OnlyNode::start().await;
        // The parent's log lacks the handover, and the child's leader has not told the root group yet.
        let hash = node.fork().await;
        node.walks.activate(CHILD, hash, soon()).await.unwrap();
        let _leader = spawn(PartitionLeader::new(node.splitter().tools, PARENT, node.host.leads(PARENT).unwrap()).run());
        let state = async || node.control.partition_table_now(soon()).await.unwrap().row(CHILD).unwrap().state;
        until("the split ends", async || !state().await.is_open()).await;
        assert_eq!(state().await, ChildState::Active);
    });
}

#[test]
fn a_parent_does_not_prune_the_last_copy_of_a_lost_childs_rows() {
    block_on(async {
        let node = OnlyNode::start().await;
        node.tell_root(ChildState::Active).await;
        let splitter = node.splitter();
        let _job = node.run(&splitter);
        until("the leader misses the child", async || {
            let has_missed = splitter.tools.led.failure().is_some_and(|why| why.contains(&format!(" {CHILD}")));
            assert_eq!(node.state().await.complete, Range::WHOLE, "it has begun to prune");
            has_missed
        })
        .await;
    });
}

#[test]
fn a_forgotten_child_cannot_take_the_keys_that_its_recovered_parent_serves() {
    block_on(async {
        let node = OnlyNode::start().await;
        node.host.client().propose(PARENT, None, RECOVER.into(), soon()).await.unwrap();
        assert!(node.state().await.awaits_range);
        let _job = node.run(&node.splitter());
        until("it serves", async || !node.state().await.awaits_range).await;
        node.tell_root(ChildState::Active).await;
        let table = node.control.partition_table_now(soon()).await.unwrap();
        assert_eq!(table.row(CHILD).map(|row| row.state), Some(ChildState::Abandoned));
    });
}

#[test]
fn a_backup_finds_a_child_by_the_range_in_its_parents_file() {
    block_on(async {
        let node = OnlyNode::start().await;
        let (groups, bucket) = (node.host.client(), BucketRef { id: BUCKET, partitions: [PARENT].into() });
        metadata::Client::new(groups.clone(), WriterId(1)).open_bucket(&bucket, 1, soon()).await.unwrap();
        // The root group never hears the outcome, so the backup's table is from before the handover.
        let hash = node.fork().await;
        assert_eq!(node.walks.hand_over(PARENT, CHILD, hash, soon()).await, Ok(SplitOutcome::HandedOver));
        node.walks.activate(CHILD, hash, soon()).await.unwrap();

        let (folder, keys) = (tempfile::tempdir().unwrap(), SecretKeys::new(&secret(), CLUSTER));
        let store = Store::folder(runtime::disk::open_folder(folder.path()).unwrap());
        let client = BackupClient { rpc: node.rpc.clone(), control: node.control.clone(), groups, keys };
        let request = BackupRequest { hold: Duration::from_hours(1), keep: None };
        let taken = client.take(&store, request, false, &|_: &GroupFile| {}).await.unwrap();
        assert_eq!(taken.manifest.groups.iter().map(|file| file.group).collect::<Vec<_>>(), [PARENT, CHILD, ROOT]);
    });
}
