//! The client over real partitions: one host over a real folder, three Raft groups of one replica each.
#![cfg(not(madsim))]
#![allow(clippy::unwrap_used, reason = "a test")]

use consensus::{Bootstrap, GroupSpec, Host, HostDrive, HostMemory, ReplicaPlace, Rows, RowsMut, Settings, StateMachine};
use futures::future::{join, join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use metadata::commands::Query;
use metadata::{
    BucketRef, Client, Completion, Deletion, Error, Etags, ListEntry, ListQuery, NamedPart, Part, Partition, Partitions, Preconditions,
    UploadQuery, VersionQuery, Wait,
};
use protocol::record::{Headers, run};
use protocol::{
    BlobId, BlobRef, Body, BucketId, ClusterId, DriveId, GroupId, Home, NodeId, RankedId, Record, ReplicaId, Revision, VersionId,
    Versioning, VolumeId, WriterId, wire,
};
use runtime::rpc::{Rpc, Secret};
use runtime::task::Task;
use runtime::time::{self, Instant};
use std::collections::BTreeMap;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

struct Node {
    host: Host,
    bucket: BucketRef,
    _listening: Task<()>,
    _folder: tempfile::TempDir,
}

fn soon() -> Instant {
    time::now() + Duration::from_secs(20)
}

async fn start() -> Node {
    start_with(Arc::new(Partition)).await
}

async fn start_with(machine: Arc<dyn StateMachine>) -> Node {
    let folder = tempfile::tempdir().unwrap();
    let rpc = Rpc::new(runtime::rpc::Settings {
        node: NodeId(1),
        cluster: ClusterId(1),
        secret: Secret(b"secret".as_slice().into()),
        listen: "127.0.0.1:0".parse().unwrap(),
        peers: BTreeMap::new(),
    });
    let listening = rpc.listen().await.unwrap();
    let voters = vec![ReplicaPlace { replica: ReplicaId(1), node: NodeId(1), drive: DriveId(1) }];
    let partitions: Vec<GroupId> = (1..=3).map(GroupId).collect();
    let groups = partitions.iter().map(|group| GroupSpec { group: *group, voters: voters.clone() }).collect();
    let disk = runtime::disk::open_folder(folder.path()).unwrap();
    let drives = vec![HostDrive { drive: DriveId(1), disk, bootstrap: Bootstrap::First }];
    let settings = Settings { tick: Duration::from_millis(20), ..Settings::default() };
    let (host, failed) = Host::open(settings, rpc, drives, groups, HostMemory::default(), move |_| machine.clone()).await;
    assert!(failed.is_empty(), "{failed:?}");
    Node { host, bucket: BucketRef { id: BucketId(7), partitions: partitions.into() }, _listening: listening, _folder: folder }
}

fn record(etag: &str, body: Body) -> Record {
    let bytes = match &body {
        Body::Inline(inline) => inline.0.len() as u64,
        Body::Blobs(blobs) => blobs.iter().map(|blob| u64::from(blob.bytes)).sum(),
        Body::Parts { .. } => unreachable!("not in this test"),
    };
    Record {
        revision: Revision(0),
        null: false,
        bytes,
        etag: etag.into(),
        checksum: None,
        headers: Headers::default(),
        modified_ms: 5,
        tags: Vec::new(),
        body,
    }
}

fn inline() -> Body {
    Body::Inline(run::Bytes(b"bytes".as_slice().into()))
}

fn blob(writer: u64, counter: u64) -> BlobRef {
    BlobRef { volume: VolumeId(1), blob: BlobId { writer: WriterId(writer), counter }, bytes: 9, checksum: 1 }
}

#[test]
fn a_bucket_lives_and_dies_over_three_partitions() {
    runtime::process::block_on(async {
        let node = start().await;
        let (bucket, client) = (&node.bucket, Client::new(node.host.client(), WriterId(1)));
        let none = Preconditions::default;
        assert_eq!(client.put(bucket, "k", record("e", inline()), none(), soon()).await.result, Err(Error::NotOpen));
        client.open_bucket(bucket, 1, soon()).await.unwrap();

        // Many at once, through one session per partition.
        let keys: Vec<String> = (0..120).map(|number| format!("{}/{number:03}", number % 4)).collect();
        let puts = keys.iter().map(|key| client.put(bucket, key, record("e", inline()), none(), soon()).map(|outcome| outcome.result));
        assert!(join_all(puts).await.into_iter().all(|put| put.is_ok_and(|applied| !applied.replaced)));
        let (found, seen) = client.get_seen(bucket, &keys[0], None, soon()).await.unwrap();
        assert!(found.version.is_some_and(|version| version.is_null() && version.revision() <= seen) && !found.versioned);

        let mut sorted = keys.clone();
        sorted.sort();
        let page = client.list(bucket, ListQuery { max: 1000, ..ListQuery::default() }, soon()).await.unwrap();
        let listed: Vec<String> = page
            .entries
            .iter()
            .map(|line| match line {
                ListEntry::Object { key, .. } => key.clone(),
                ListEntry::Prefix(prefix) => panic!("{prefix}"),
            })
            .collect();
        assert_eq!((listed, page.truncated), (sorted, false));
        let query = ListQuery { delimiter: Some("/".into()), max: 3, ..ListQuery::default() };
        let page = client.list(bucket, query, soon()).await.unwrap();
        assert_eq!((page.entries, page.truncated), (["0/", "1/", "2/"].map(|prefix| ListEntry::Prefix(prefix.into())).to_vec(), true));

        // Two writers, one of them wins.
        let other = Client::new(node.host.client(), WriterId(2));
        let absent = || Preconditions { if_none_match: Some(Etags::Any), ..none() };
        let races = [&client, &other]
            .map(|client| client.put(bucket, "race", record("r", inline()), absent(), soon()).map(|outcome| outcome.result));
        let won = join_all(races).await.into_iter().filter(|put| put.is_ok()).count();
        assert_eq!(won, 1);

        // Refusals too show their place in the order.
        let made = client.put(bucket, "race", record("s", inline()), none(), soon()).await;
        assert_eq!(made.revision, Some(made.result.unwrap().revision));
        let refused = other.put(bucket, "race", record("t", inline()), absent(), soon()).await;
        assert_eq!(refused.result, Err(Error::Precondition));
        assert!(refused.revision >= made.revision);

        // Callers that go away leave no gap that would stop the others.
        for _ in 0..20 {
            let _ = client.put(bucket, "abandoned", record("a", inline()), none(), soon()).now_or_never();
        }
        client.put(bucket, "abandoned", record("last", inline()), none(), soon()).await.result.unwrap();
        time::sleep(Duration::from_millis(200)).await;
        assert_eq!(client.get(bucket, "abandoned", soon()).await.unwrap().unwrap().etag, "last", "a late one is never applied after it");

        assert!(!client.close_bucket(bucket, 2, soon()).await.unwrap());
        assert_eq!(client.delete(bucket, "race", Deletion::default(), soon()).await.result, Err(Error::Closed));
        client.open_bucket(bucket, 2, soon()).await.unwrap();
        let deletes = keys
            .iter()
            .map(String::as_str)
            .chain(["race", "abandoned"])
            .map(|key| client.delete(bucket, key, Deletion::default(), soon()).map(|outcome| outcome.result));
        assert!(join_all(deletes).await.into_iter().all(|delete| delete.is_ok_and(|applied| applied.replaced)));
        assert!(client.close_bucket(bucket, 3, soon()).await.unwrap());
        client.remove_bucket(bucket, 3, soon()).await.unwrap();
        assert_eq!(client.get(bucket, "race", soon()).await, Err(Error::NotOpen));
        assert_eq!(client.open_bucket(bucket, 9, soon()).await, Err(Error::StaleAttempt));
    });
}

#[test]
fn who_waits_for_the_outcome_of_a_write_learns_it() {
    runtime::process::block_on(async {
        let node = start().await;
        let (bucket, client) = (&node.bucket, Client::new(node.host.client(), WriterId(1)));
        client.open_bucket(bucket, 1, soon()).await.unwrap();
        let absent = || Preconditions { if_none_match: Some(Etags::Any), ..Preconditions::default() };
        for round in 0..100 {
            let key = format!("lock {round}");
            // So little that the answer to many comes too late.
            let wait = Wait { deadline: time::now() + Duration::from_micros(60 * round), settled: soon() };
            let outcome = client.put(bucket, &key, record("e", inline()), absent(), wait).await.result;
            assert!(!matches!(outcome, Err(Error::Unknown(_))), "{outcome:?}");
            let found = client.get(bucket, &key, soon()).await.unwrap();
            assert_eq!(found.map(|found| found.revision), outcome.ok().map(|applied| applied.revision));
        }
    });
}

#[test]
fn an_upload_is_completed_settled_deleted_and_collected() {
    runtime::process::block_on(async {
        let node = start().await;
        let (bucket, client) = (&node.bucket, Client::new(node.host.client(), WriterId(1)));
        client.open_bucket(bucket, 1, soon()).await.unwrap();
        let upload = client.create_upload(bucket, "k", Headers::default(), Vec::new(), None, 1, soon()).await.unwrap();
        let second = client.create_upload(bucket, "other", Headers::default(), Vec::new(), None, 1, soon()).await.unwrap();
        assert_ne!(upload, second, "also in different partitions");
        let etag = "0123456789abcdef0123456789abcdef";
        let part = |number: u16| Part {
            number,
            bytes: 9,
            etag: etag.into(),
            checksum: None,
            modified_ms: 1,
            body: Body::Blobs(vec![blob(1, number.into())]),
            extra: metadata::Extra::default(),
        };
        for number in 1..=5 {
            client.put_part(bucket, "k", upload, part(number), soon()).await.unwrap();
        }
        let (_, parts, more) = client.list_parts(bucket, "k", upload, 2, 2, soon()).await.unwrap();
        assert_eq!((parts, more), (vec![part(3), part(4)], true));
        let page = client.list_uploads(bucket, UploadQuery { max: 10, ..UploadQuery::default() }, soon()).await.unwrap();
        assert_eq!(page.uploads.iter().map(|upload| upload.key.as_str()).collect::<Vec<_>>(), ["k", "other"]);

        let named = || vec![NamedPart { number: 5, etag: etag.into(), checksum: None }];
        let completion = || Completion { parts: named(), modified_ms: 3, ..Completion::default() };
        let complete = || client.complete_upload(bucket, "k", upload, completion(), soon()).map(|outcome| outcome.result);
        let record = complete().await.unwrap();
        assert_eq!(complete().await.unwrap(), record);
        assert_eq!(client.get(bucket, "k", soon()).await.unwrap(), Some(record.record));
        assert_eq!(client.completed_parts(bucket, "k", upload, 1, 10, soon()).await.unwrap(), [part(5)]);

        let home = Home::of(bucket.id, "k");
        let group = bucket.partitions.of_hash(home.key_hash).unwrap();
        let wrong = bucket.partitions.of_hash(home.key_hash % 3 + 1).unwrap();
        let asked = vec![(home, blob(1, 5).blob), (home, blob(1, 6).blob)];
        assert_eq!(client.settle(wrong, WriterId(1), 6, asked.clone(), soon()).await, Err(Error::NotOpen));
        assert_eq!(client.settle(group, WriterId(1), 6, asked, soon()).await, Ok(vec![blob(1, 5).blob]));
        // More blobs than one query takes.
        let many: Vec<BlobId> = (5..=10_010).map(|counter| blob(1, counter).blob).collect();
        let (all, wait) = (Partitions::new(&client.walks(), &bucket.partitions), Duration::from_secs(20));
        assert_eq!(all.references(&many, wait).await, Ok([many[0]].into()));
        assert!(Partitions::new(&client.walks(), &[group, GroupId(9)].into()).references(&many[..1], wait).await.is_err());
        let late = client.put(bucket, "k", record_of(6), Preconditions::default(), soon()).await.result;
        assert_eq!(late, Err(Error::Settled));

        client.delete(bucket, "k", Deletion::default(), soon()).await.result.unwrap();
        let mut collected = Vec::new();
        for step in client.garbage(group, None, 10, soon()).await.unwrap() {
            collected.extend(step.blobs.iter().map(|blob| blob.blob.counter));
            assert!(client.collect(group, step.id, step.through, soon()).await.unwrap());
        }
        collected.sort_unstable();
        collected.dedup();
        assert_eq!(collected, [1, 2, 3, 4, 5]);
        assert!(client.garbage(group, None, 10, soon()).await.unwrap().is_empty());
        assert_eq!(all.references(&Vec::from_iter((1..=6).map(|counter| blob(1, counter).blob)), wait).await, Ok([].into()));
        let usage = client.usage(group, bucket.id, soon()).await.unwrap().unwrap();
        assert_eq!((usage.open, usage.objects, usage.bytes), (true, 0, 0));
    });
}

fn record_of(counter: u64) -> Record {
    record("e", Body::Blobs(vec![blob(1, counter)]))
}

#[test]
fn a_listing_continues_amid_the_old_null_and_ranked_versions_of_a_key() {
    runtime::process::block_on(async {
        let node = start().await;
        let (bucket, client) = (&node.bucket, Client::new(node.host.client(), WriterId(1)));
        client.open_bucket(bucket, 1, soon()).await.unwrap();
        let mut ids = Vec::new();
        // More versions than one partition's share of a page, so the merge asks it again.
        for number in 0..50 {
            match number {
                0 | 21 => client.set_versioning(bucket, 1, Versioning::Enabled, soon()).await.unwrap(),
                5 => client.set_ranked(bucket, 1, 9, false, soon()).await.unwrap(),
                20 => client.set_versioning(bucket, 1, Versioning::Suspended, soon()).await.unwrap(),
                _ => {}
            }
            ids.insert(0, client.put(bucket, "k", record("e", inline()), Preconditions::default(), soon()).await.result.unwrap().version);
        }
        for (index, after) in ids.iter().enumerate() {
            let query = VersionQuery { after_key: Some("k".into()), max: 50, ..VersionQuery::default() };
            let page = client.list_versions_after(bucket, query, *after, soon()).await.unwrap();
            let listed: Vec<_> = page.entries.iter().map(|entry| Some(entry.version(bucket.id)?.1)).collect();
            assert_eq!(listed, ids[index + 1..]);
        }
    });
}

/// Each listing occupies its thread until they are let go.
#[derive(Default)]
struct HeldListings {
    /// How many have begun, and whether they may end.
    state: Mutex<(usize, bool)>,
    changed: Condvar,
}

impl HeldListings {
    async fn until_two_have_begun(&self) {
        while self.state.lock().unwrap().0 < 2 {
            time::sleep(Duration::from_millis(5)).await;
        }
    }

    fn let_go(&self) {
        self.state.lock().unwrap().1 = true;
        self.changed.notify_all();
    }
}

impl StateMachine for HeldListings {
    fn apply(&self, rows: &mut RowsMut<'_>, command: &[u8]) -> Vec<u8> {
        Partition.apply(rows, command)
    }

    fn after_recovery(&self, _: &mut RowsMut<'_>) {}

    fn is_listing(&self, query: &[u8]) -> bool {
        Partition.is_listing(query)
    }

    fn query(&self, rows: &Rows<'_>, query: &[u8]) -> Vec<u8> {
        if matches!(wire::decode(query), Ok(Query::List { .. })) {
            let mut state = self.state.lock().unwrap();
            state.0 += 1;
            drop(self.changed.wait_while(state, |(_, may_end)| !*may_end).unwrap());
        }
        Partition.query(rows, query)
    }
}

/// Whether a key can be written, and then read.
async fn serves_a_key(client: &Client, bucket: &BucketRef) -> bool {
    let put = client.put(bucket, "k", record("e", inline()), Preconditions::default(), soon()).await;
    put.result.is_ok() && client.get_seen(bucket, "k", None, soon()).await.is_ok_and(|(found, _)| found.version.is_some())
}

#[test]
fn a_key_is_served_beside_more_listings_than_a_connection_has_calls_and_all_of_them_end() {
    runtime::process::block_on(async {
        let held = Arc::new(HeldListings::default());
        let node = start_with(held.clone()).await;
        let (bucket, client) = (&node.bucket, Client::new(node.host.client(), WriterId(1)));
        client.open_bucket(bucket, 1, soon()).await.unwrap();
        let listings = join_all((0..400).map(|_| client.list(bucket, ListQuery { max: 1, ..ListQuery::default() }, soon())));
        let beside = async {
            held.until_two_have_begun().await;
            let is_served = serves_a_key(&client, bucket).await;
            held.let_go();
            is_served
        };
        let (pages, is_served) = join(listings, beside).await;
        assert!(is_served);
        assert_eq!(pages.into_iter().find_map(Result::err), None);
    });
}

#[test]
fn listings_that_their_callers_gave_up_leave_calls_for_single_keys() {
    runtime::process::block_on(async {
        let held = Arc::new(HeldListings::default());
        let node = start_with(held.clone()).await;
        let (bucket, client) = (&node.bucket, Client::new(node.host.client(), WriterId(1)));
        client.open_bucket(bucket, 1, soon()).await.unwrap();
        let deadline = time::now() + Duration::from_secs(120);
        for _ in 0..10 {
            let list = |_| client.list(bucket, ListQuery { max: 1, ..ListQuery::default() }, deadline);
            let mut listings: FuturesUnordered<_> = (0..80).map(list).collect();
            _ = time::timeout(Duration::from_millis(100), listings.next()).await;
        }
        let is_served = serves_a_key(&client, bucket).await;
        held.let_go();
        assert!(is_served);
    });
}

#[test]
fn ids_from_other_buckets_name_no_version() {
    runtime::process::block_on(async {
        let node = start().await;
        let (bucket, client) = (&node.bucket, Client::new(node.host.client(), WriterId(1)));
        client.open_bucket(bucket, 1, soon()).await.unwrap();
        client.set_versioning(bucket, 1, Versioning::Enabled, soon()).await.unwrap();
        for _ in 0..2 {
            client.put(bucket, "k", record("e", inline()), Preconditions::default(), soon()).await.result.unwrap();
        }
        let former = VersionId::Ranked(RankedId::of_revision(BucketId(6), Revision(2)));
        for (version, is_found) in [(Some(former), Ok(false)), (Some(VersionId::Alias(1)), Err(Error::InvalidVersionId))] {
            assert_eq!(client.get_seen(bucket, "k", version, soon()).await.map(|(found, _)| found.version.is_some()), is_found);
            let deleted = client.delete(bucket, "k", Deletion { version, ..Deletion::default() }, soon()).await;
            assert_eq!(deleted.result.map(|applied| applied.replaced), is_found);
            let query = VersionQuery { after_key: Some("k".into()), max: 9, ..VersionQuery::default() };
            assert_eq!(client.list_versions_after(bucket, query, version, soon()).await.map(|page| !page.entries.is_empty()), is_found);
        }
    });
}
