//! The client over real groups that split: one host over a real folder. A child's group gets its rows by a command.
#![cfg(not(madsim))]

use super::*;
use crate::client::router::follow_table;
use crate::machine::replication::{ReplicationRule, ReplicationRules, VersionState};
use crate::machine::split::Ownership;
use crate::{ActiveChild, BucketRef, Client, Deletion, ListQuery, Partitions, UploadQuery, VersionQuery, Walks};
use consensus::{Bootstrap, GroupSpec, Host, HostDrive, HostMemory, Rows, RowsMut, Settings};
use futures::future::{join, join_all};
use protocol::{ClusterId, Versioning};
use runtime::rpc::{Rpc, Secret};
use runtime::time::{Instant, now, sleep};
use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

const PARENT: GroupId = GroupId(1);
/// The first byte of a query for all rows, and of a command that brings them.
const COPY: u8 = 0xFF;
/// A write of this key is applied, but its reply is damaged.
const UNANSWERED: &str = "unanswered";

#[derive(Default)]
struct CopiedPartition {
    envelopes: AtomicUsize,
    frozen_refusals: AtomicUsize,
}

impl CopiedPartition {
    fn note(&self, request: &[u8], reply: Vec<u8>) -> Vec<u8> {
        self.envelopes.fetch_add(usize::from(request[0] == 3 || reply[0] == 3), Ordering::SeqCst);
        self.frozen_refusals.fetch_add(usize::from(opened(&reply) == Err(ReplyHead::Frozen)), Ordering::SeqCst);
        reply
    }
}

impl StateMachine for CopiedPartition {
    fn version(&self) -> u32 {
        Partition.version()
    }

    fn apply(&self, rows: &mut RowsMut<'_>, command: &[u8]) -> Vec<u8> {
        let Some((&COPY, copied)) = command.split_first() else {
            let reply = self.note(command, Partition.apply(rows, command));
            let is_lost = matches!(crate::format::commands::decode(command), Some((_, Command::Put { key, .. })) if key == UNANSWERED);
            return if is_lost && opened(&reply).is_ok() { vec![3, 99] } else { reply };
        };
        wire::decode::<Vec<(Vec<u8>, Vec<u8>)>>(copied).unwrap().iter().for_each(|(key, value)| rows.put(key, value));
        Vec::new()
    }

    fn after_recovery(&self, rows: &mut RowsMut<'_>) {
        Partition.after_recovery(rows);
    }

    fn query(&self, rows: &Rows<'_>, query: &[u8]) -> Vec<u8> {
        if query != [COPY] {
            return self.note(query, Partition.query(rows, query));
        }
        let mut all = Vec::new();
        rows.scan(&[], &[u8::MAX], &mut |key, value| {
            all.push((key.to_vec(), value.to_vec()));
            true
        });
        wire::encode(&all)
    }
}

struct Cluster {
    host: Host,
    rpc: Rpc,
    machine: Arc<CopiedPartition>,
    bucket: BucketRef,
    walks: Walks,
    _listening: runtime::task::Task<()>,
    _folder: tempfile::TempDir,
}

fn soon() -> Instant {
    now() + Duration::from_secs(60)
}

fn table(children: &[(u64, &str)]) -> Vec<(ActiveChild, Child)> {
    children.iter().map(|(group, low)| (ActiveChild::new(PARENT, GroupId(*group), at(low)), child(*group))).collect()
}

impl Cluster {
    /// With an open, versioned bucket in the lineage of [`PARENT`], and the empty groups 2 and 3.
    async fn start() -> Cluster {
        let (secret, listen) = (Secret(b"secret".as_slice().into()), "127.0.0.1:0".parse().unwrap());
        let rpc = Rpc::new(runtime::rpc::Settings { node: NodeId(1), cluster: ClusterId(1), secret, listen, peers: BTreeMap::new() });
        let (_listening, _folder) = (rpc.listen().await.unwrap(), tempfile::tempdir().unwrap());
        let disk = runtime::disk::open_folder(_folder.path()).unwrap();
        let drives = vec![HostDrive { drive: DriveId(1), disk, bootstrap: Bootstrap::First }];
        let (settings, machine) =
            (Settings { tick: Duration::from_millis(20), ..Settings::default() }, Arc::new(CopiedPartition::default()));
        let (groups, shared): (Vec<GroupSpec>, Arc<dyn StateMachine>) =
            ((1..=3).map(|group| child(group).spec()).collect(), machine.clone());
        let (host, failed) = Host::open(settings, rpc.clone(), drives, groups, HostMemory::default(), move |_| shared.clone()).await;
        assert!(failed.is_empty(), "{failed:?}");
        let (walks, deadline) = (Walks::new(host.client()), soon());
        // A command of version 6 that changes nothing.
        for group in (1..=3).map(GroupId) {
            while walks.prune(group, Range::WHOLE, deadline).await.is_err() {
                assert!(now() < deadline, "the command version was not raised");
                sleep(Duration::from_millis(20)).await;
            }
        }
        let cluster =
            Cluster { host, rpc, machine, bucket: BucketRef { id: BUCKET, partitions: [PARENT].into() }, walks, _listening, _folder };
        let client = cluster.client(99);
        client.open_bucket(&cluster.bucket, 1, soon()).await.unwrap();
        client.set_versioning(&cluster.bucket, 1, Versioning::Enabled, soon()).await.unwrap();
        cluster
    }

    /// It knows only the founding partition.
    fn client(&self, writer: u64) -> Client {
        Client::new(consensus::Client::new(self.rpc.clone(), vec![child(1).spec()]), WriterId(writer))
    }

    /// It knows no group but these children, each with its `low`.
    fn client_by_table(&self, writer: u64, children: &[(u64, &str)]) -> Client {
        let groups = consensus::Client::new(self.rpc.clone(), Vec::new());
        let client = Client::new(groups.clone(), WriterId(writer));
        follow_table(&groups, table(children));
        client
    }

    async fn put(&self, client: &Client, key: &str, body: Body) -> Result<crate::AppliedWrite, Error> {
        client.put(&self.bucket, key, record("e", body), Preconditions::default(), soon()).await.result
    }

    /// Freeze `parent`, and make the group an inactive child. Returns the hash.
    async fn fork(&self, parent: GroupId, group: u64, median: Median) -> u64 {
        let (hash, groups) = (self.walks.freeze(parent, child(group), median, 0, soon()).await.unwrap().hash, self.host.client());
        let (mut copy, rows) = (Machine::default(), groups.read(parent, vec![COPY].into(), soon()).await.unwrap());
        wire::decode::<Vec<(Vec<u8>, Vec<u8>)>>(&rows).unwrap().iter().for_each(|(key, value)| copy.rows.rows_mut().put(key, value));
        convert(&mut copy.rows.rows_mut(), GroupId(group), hash).unwrap();
        groups.propose(GroupId(group), None, [vec![COPY], wire::encode(&copy.all_rows())].concat().into(), soon()).await.unwrap();
        hash
    }

    async fn finish(&self, parent: GroupId, child: GroupId, hash: u64) {
        assert_eq!(self.walks.hand_over(parent, child, hash, soon()).await, Ok(SplitOutcome::HandedOver));
        self.walks.activate(child, hash, soon()).await.unwrap();
    }

    async fn prune(&self, partition: GroupId) {
        let range = self.walks.split_state(partition, soon()).await.unwrap().0.ownership.range;
        while !self.walks.prune(partition, range.clone(), soon()).await.unwrap() {}
    }

    /// How many versions the key has.
    async fn count(&self, client: &Client, key: &str) -> usize {
        let query = VersionQuery { prefix: key.into(), max: 1000, ..VersionQuery::default() };
        client.list_versions(&self.bucket, query, soon()).await.unwrap().entries.len()
    }
}

#[test]
fn clients_that_know_only_the_founder_reach_every_key_and_every_partition() {
    runtime::process::block_on(async {
        let cluster = Cluster::start().await;
        let (bucket, client) = (&cluster.bucket, cluster.client(1));
        let rules = ReplicationRules { rules: vec![ReplicationRule { remote: "r".into(), is_enabled: true, ..Default::default() }] };
        client.set_ranked(bucket, 1, 1, false, soon()).await.unwrap();
        client.set_replication_rules(bucket, 1, &rules, soon()).await.unwrap();
        let keys: Vec<String> = (10..22).map(|number| number.to_string()).collect();
        let puts = (1..).zip(&keys).map(|(number, key)| cluster.put(&client, key, Body::Blobs(vec![blob(number, 9)])));
        let versions: Vec<_> =
            keys.iter().cloned().zip(join_all(puts).await.into_iter().map(|put| put.unwrap().version.unwrap())).collect();
        for key in ["10", "21"] {
            client.create_upload(bucket, key, Headers::default(), Vec::new(), None, 1, soon()).await.unwrap();
        }
        assert_eq!(cluster.machine.envelopes.load(Ordering::SeqCst), 0);

        for (parent, group) in [(PARENT, 2), (GroupId(2), 3)] {
            let median = cluster.walks.median(parent, Duration::from_secs(60)).await.unwrap().unwrap();
            cluster.finish(parent, GroupId(group), cluster.fork(parent, group, median).await).await;
            join(cluster.prune(parent), cluster.prune(GroupId(group))).await;
        }
        let mut writers = (2..).map(|writer| cluster.client(writer));
        let mut cold = || writers.next().unwrap();
        for client in [client, cold()] {
            assert!(client.get(bucket, "21", soon()).await.unwrap().is_some() && client.get(bucket, "10", soon()).await.unwrap().is_some());
        }
        let page = cold().list(bucket, ListQuery { max: 12, ..ListQuery::default() }, soon()).await.unwrap();
        assert_eq!((page.entries.len(), page.truncated, cluster.count(&cold(), "").await), (12, false, 12));
        assert_eq!(cold().list_uploads(bucket, UploadQuery { max: 9, ..UploadQuery::default() }, soon()).await.unwrap().uploads.len(), 2);
        assert_eq!(cold().walks().version_states(bucket, "r", &versions, soon()).await, Ok(vec![VersionState::Pending; 12]));
        assert_eq!(cold().walks().enqueue_versions(bucket, "r", &versions, false, soon()).await, Ok(12));

        let (blobs, all): (Vec<_>, _) = ((1..=12).map(blob_id).collect(), Partitions::new(&cold().walks(), &[PARENT].into()));
        assert_eq!(all.references(&blobs, Duration::from_secs(60)).await.map(|named| named.len()), Ok(12));
        let usage = cold().walks().usage_of_buckets(std::slice::from_ref(bucket), soon()).await.remove(0).unwrap();
        assert_eq!((usage.versions.objects, usage.uploads, usage.is_partial), (12, 2, false));
        cold().set_versioning(bucket, 2, Versioning::Suspended, soon()).await.unwrap();
        assert_eq!(cold().delete(bucket, "21", Deletion::default(), soon()).await.result.unwrap().version, Some(VersionId::Null));

        // Only the last partition owns a later bucket.
        let later = BucketRef { id: BucketId(8), ..bucket.clone() };
        cold().open_bucket(&later, 1, soon()).await.unwrap();
        assert_eq!((cold().get(&later, "k", soon()).await, cold().close_bucket(&later, 2, soon()).await), (Ok(None), Ok(true)));
    });
}

#[test]
fn a_write_waits_out_the_freeze_and_applies_once_and_one_without_a_reply_is_not_sent_again() {
    runtime::process::block_on(async {
        let cluster = Cluster::start().await;
        let client = cluster.client(1);
        assert!(matches!(cluster.put(&client, UNANSWERED, inline("x")).await, Err(Error::Unknown(_))));
        let hash = cluster.fork(PARENT, 2, Median::uncounted(at("m"))).await;
        let decide = async {
            while cluster.machine.frozen_refusals.load(Ordering::SeqCst) < 2 {
                sleep(Duration::from_millis(5)).await;
            }
            cluster.finish(PARENT, GroupId(2), hash).await;
        };
        let (written, ()) = join(join_all(["a", "z"].map(|key| cluster.put(&client, key, inline("x")))), decide).await;
        assert!(written.iter().all(Result::is_ok), "{written:?}");
        assert_eq!(join_all(["a", "z", UNANSWERED].map(|key| cluster.count(&client, key))).await, [1, 1, 1]);
    });
}

#[test]
fn a_freeze_is_no_outage_so_a_write_waits_until_its_deadline() {
    runtime::process::block_on(async {
        let cluster = Cluster::start().await;
        let (client, give_up) = (cluster.client(1).with_outage_limit(Duration::from_millis(500)), soon());
        cluster.fork(PARENT, 2, Median::uncounted(at("m"))).await;
        // On a busy machine, a try may end before the partition has answered.
        loop {
            let (begun, written) = (now(), record("e", inline("x")));
            let put = client.put(&cluster.bucket, "z", written, Preconditions::default(), begun + Duration::from_secs(2));
            let error = put.await.result.unwrap_err();
            if error.is_range_changing() {
                assert!(now() > begun + Duration::from_millis(1500), "it gave up during the freeze");
                break;
            }
            assert!(now() < give_up, "{error}");
        }
    });
}

#[test]
fn an_audit_that_began_before_a_split_finds_the_blobs_that_the_parent_has_pruned() {
    runtime::process::block_on(async {
        let cluster = Cluster::start().await;
        let client = cluster.client(1);
        cluster.put(&client, "z", Body::Blobs(vec![blob(1, 9)])).await.unwrap();
        let listed = Partitions::new(&client.walks(), &[PARENT].into());
        cluster.finish(PARENT, GroupId(2), cluster.fork(PARENT, 2, Median::uncounted(at("m"))).await).await;
        cluster.prune(PARENT).await;
        assert_eq!(listed.references(&[blob_id(1)], Duration::from_secs(60)).await.map(|named| named.len()), Ok(1));
    });
}

#[test]
fn an_empty_replica_does_not_pass_for_a_child() {
    runtime::process::block_on(async {
        let cluster = Cluster::start().await;
        let client = cluster.client(1);
        cluster.put(&client, "z", Body::Blobs(vec![blob(1, 9)])).await.unwrap();
        cluster.walks.set_range(PARENT, 0, Ownership::new(Range::new(None, Some(at("m"))), Some(child(2))), soon()).await.unwrap();
        cluster.prune(PARENT).await;
        assert!(matches!(client.get(&cluster.bucket, "z", soon()).await, Err(Error::Unavailable(_))));
        let named = Partitions::new(&client.walks(), &[PARENT].into()).references(&[blob_id(1)], Duration::from_secs(60)).await;
        assert_matches!(named, Err(Error::Unavailable(_)));
    });
}

#[test]
fn with_the_table_a_child_is_reached_without_its_predecessor() {
    runtime::process::block_on(async {
        let cluster = Cluster::start().await;
        cluster.finish(PARENT, GroupId(2), cluster.fork(PARENT, 2, Median::uncounted(at("m"))).await).await;
        let (bucket, client) = (&cluster.bucket, cluster.client_by_table(1, &[(2, "m")]));
        assert!(matches!(client.get(bucket, "a", soon()).await, Err(Error::Unavailable(_))), "it reaches the parent");
        cluster.put(&client, "z", inline("x")).await.unwrap();
        assert_eq!(cluster.count(&client, "z").await, 1);
        client.open_bucket(&BucketRef { id: BucketId(8), ..bucket.clone() }, 1, soon()).await.unwrap();
        assert_eq!(client.walks().partition_count(bucket), 2);
        let mut cover = Partitions::of_bucket(&Walks::new(cluster.host.client()), bucket).cover_in_turn();
        for (asker, owns) in [(&cluster.client(2), false), (&client, true)] {
            assert_eq!(asker.owns_versions(&cover.next_visit().unwrap().unwrap(), BUCKET, soon()).await, Ok(owns));
        }
        assert!(cover.next_visit().unwrap().is_none());

        // All clients of a host get it.
        follow_table(&cluster.host.client(), table(&[(2, "m")]));
        for walks in [cluster.walks.clone(), Walks::new(cluster.host.client())] {
            assert_eq!(Partitions::new(&walks, &[PARENT].into()).known(), [PARENT, GroupId(2)]);
        }
    });
}

#[test]
fn a_parent_that_has_forgotten_its_last_split_lists_none_of_the_moved_keys() {
    runtime::process::block_on(async {
        let cluster = Cluster::start().await;
        cluster.put(&cluster.client(1), "d", inline("x")).await.unwrap();
        cluster.finish(PARENT, GroupId(2), cluster.fork(PARENT, 2, Median::uncounted(at("m"))).await).await;
        let groups = cluster.host.client();
        follow_table(&groups, table(&[(3, "c"), (2, "m")]));
        let (client, query) = (Client::new(groups, WriterId(2)), ListQuery { max: 9, ..ListQuery::default() });
        let listed = client.list(&cluster.bucket, query, now() + Duration::from_secs(1)).await;
        assert_matches!(listed, Err(Error::Unavailable(_)));
    });
}

#[test]
fn jobs_can_tell_that_a_partition_is_unpruned_and_that_a_child_has_recovered_rows() {
    runtime::process::block_on(async {
        let cluster = Cluster::start().await;
        let (walks, child, wait) = (&cluster.walks, GroupId(2), Duration::from_secs(60));
        let all = Partitions::new(walks, &[PARENT].into());
        assert_eq!((all.are_pruned(wait).await, walks.last_recovery(PARENT, soon()).await), (Ok(true), Ok(None)));
        cluster.finish(PARENT, child, cluster.fork(PARENT, 2, Median::uncounted(at("m"))).await).await;
        let mark = vec![(vec![crate::format::keys::RECOVERY], wire::encode(&(5_u64, WriterId(0))))];
        cluster.host.client().propose(child, None, [vec![COPY], wire::encode(&mark)].concat().into(), soon()).await.unwrap();
        all.references(&[], wait).await.unwrap();
        for partition in [PARENT, child] {
            assert!(walks.confirm_restore(partition, 1, soon()).await.is_err_and(|error| error.awaits_split()));
            assert_eq!(all.are_pruned(wait).await, Ok(false));
            cluster.prune(partition).await;
        }
        assert_eq!(all.are_pruned(wait).await, Ok(true));
        assert_eq!(join_all([PARENT, child].map(|partition| walks.last_recovery(partition, soon()))).await, [Ok(None), Ok(Some(5))]);
        assert!(walks.holds(GroupId(9), soon()).await.is_err_and(|error| !error.awaits_split()));
    });
}
