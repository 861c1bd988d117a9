//! A program that was written against the libraries of commit cadc43d. Never edit it: if it no longer compiles, mend the library.
//!
//! It builds structs by literal, takes them apart without `..`, and matches enums without `_`. So a new field or variant breaks it.

use access::{AccountId, Action, Ask, Caller, Decision, Facts, GivenValues, Kind, Policy, Principal, Reason, Resource};
use bytes::Bytes;
use jepsen_like::check::{self, Verdict};
use jepsen_like::history::{self, History, ObservedObject, Operation, Outcome, Value};
use jepsen_like::s3::{Client, Credentials};
use node::config::MetricsAddress;
use node::operator::{self, AccountUsage, BucketUsage, Operator, Quota, QuotaTarget, RateLimit, Usage, UsageReport, UsageScope};
use node::raft_groups::machine;
use node::settings::{
    AUDIT_AFTER, COLLECT_AFTER, CONNECTIONS_MAX, GatewaySettings, LIFECYCLE_EVERY, ListenPolicy, LocalSettings, REBUILD_AFTER, SCRUB_WITHIN,
};
use node::{Node, Settings, drives};
use protocol::{ClusterId, ClusterMap, Drive, DriveId, DriveState, GroupId, NodeId, limits};
use runtime::rpc::Secret;
use runtime::time::{Instant, now, sleep};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const THIS: NodeId = NodeId(1);
const CLUSTER: ClusterId = ClusterId(7);
const KEYS: (&str, &str) = ("TESTACCESSKEY", "test-secret-key-0123456789");

/// Runs a node in the empty folder `data`, with its RPC port at `address`. Panics if anything is not as it was.
pub fn main(data: &Path, address: SocketAddr) {
    runtime::process::block_on(serve(data, address));
    check_a_history();
    lose_two_shards();
    decide_by_a_policy();
    run_a_query();
}

fn settings(address: SocketAddr) -> Settings {
    let drive =
        |ordinal| Drive { id: DriveId::at_bootstrap(THIS, ordinal), state: DriveState::In, weight: 100, label: format!("drive {ordinal}") };
    let node = protocol::Node { id: THIS, zone: "here".into(), rack: "here".into(), address, drives: (0..6).map(drive).collect() };
    Settings {
        node: THIS,
        secrets: node::secrets::Secrets::undivided(Secret(Arc::from(&b"secret"[..])), Default::default()),
        configured: placement::Bootstrap {
            map: ClusterMap { cluster: CLUSTER, version: 1, nodes: vec![node] },
            partitions: (1..=4).map(GroupId).collect(),
            scheme: "rs(4,2)".parse().unwrap(),
            best_effort: true,
            region: "us-east-1".into(),
        },
        faults: Vec::new(),
        listens: ListenPolicy::Always,
        gateway: GatewaySettings {
            listen: "127.0.0.1:0".parse().unwrap(),
            region: "us-east-1".into(),
            access_key: KEYS.0.into(),
            secret_key: Secret(Arc::from(KEYS.1.as_bytes())),
            tls: None,
            presigned_v2: true,
            bytes_max: limits::GATEWAY_BYTES_MAX,
            connections_max: CONNECTIONS_MAX,
            domains: Vec::new(),
            trusted_proxies: Vec::new(),
            inline_bytes_max: limits::INLINE_BYTES_MAX,
            day_ms: protocol::lifecycle::DAY_MS,
            blob_bytes: limits::BLOB_BYTES,
        },
        metrics: MetricsAddress::Nowhere,
        consensus: Default::default(),
        lifecycle_every: LIFECYCLE_EVERY,
        rebuild_after: REBUILD_AFTER.into(),
        stand_ins: Default::default(),
        scrub_within: SCRUB_WITHIN,
        collect_after: COLLECT_AFTER,
        audit_after: AUDIT_AFTER,
        open_folder: Arc::new(|place| {
            let (label, reason) = (format!("drive {place}"), "it is not opened again".into());
            Err(drives::RefusedDrive { drive: DriveId::at_bootstrap(THIS, 0), label, reason })
        }),
        machine,
    }
}

async fn serve(data: &Path, address: SocketAddr) {
    let open = |ordinal: u8| {
        let folder = data.join(ordinal.to_string());
        std::fs::create_dir(&folder).unwrap();
        Ok(runtime::disk::open_folder(&folder).unwrap())
    };
    let folders: Vec<drives::DriveFolder> = (0..6).map(open).collect();
    drives::bootstrap(CLUSTER, THIS, &folders).unwrap();
    let settings = settings(address);
    let local = LocalSettings { state: None, addresses: Default::default(), listen: None, zone: None, folder_count: None, device_of: None };
    let node = Node::start_with(settings.clone(), folders, local).await.unwrap_or_else(|error| match error {
        node::node::Error::NotListed(_)
        | node::node::Error::Drives { node: _, listed: _, given: _ }
        | node::node::Error::Founding(_)
        | node::node::Error::DuplicateDrive(_)
        | node::node::Error::NoDrives(_)
        | node::node::Error::Listen { address: _, reason: _ }
        | node::node::Error::Gateway(_) => panic!("{error}"),
    });
    let client = Client::new(node.ready().await.unwrap(), Credentials::new(KEYS.0, KEYS.1), "us-east-1");
    assert!(Node::refused(&node).is_empty());
    // A cluster that has just started may answer 503.
    let deadline = soon();
    while let (Err(first), Err(second)) = (client.create_bucket("bucket").await, client.put("bucket", "key", "text").await) {
        assert!(now() < deadline, "{first}; {second}");
        sleep(Duration::from_millis(200)).await;
    }
    while let Err(error) = client.put("bucket", "key", "text").await {
        assert!(now() < deadline, "{error}");
        sleep(Duration::from_millis(200)).await;
    }
    operate(&Operator::new(&settings.configured, settings.secrets)).await;
    node.shut_down().await;
}

async fn operate(operator: &Operator) {
    let (wanted, deadline) = (Quota { bytes: Some(1 << 30), objects: None, buckets: None }, soon());
    while let Err(error) = operator.set_quota(&QuotaTarget::Bucket("bucket".into()), wanted, deadline).await {
        match &error {
            // A new cluster takes a moment to reach its level.
            operator::Error::Store(_) => assert!(now() < deadline, "{error}"),
            operator::Error::NotFound(why) | operator::Error::Invalid(why) | operator::Error::Incomplete(why) => panic!("{why}"),
        }
        sleep(Duration::from_millis(200)).await;
    }
    let UsageReport { accounts, buckets, silent_partitions } = operator.usage(&UsageScope::All, soon()).await.unwrap();
    assert!(silent_partitions.is_empty());
    let AccountUsage { account: _, name: _, buckets: owned, usage: _, quota: _, limit } = accounts[0].clone();
    assert_eq!((owned, limit), (1, RateLimit { requests_per_s: None, read_bytes_per_s: None, write_bytes_per_s: None }));
    let BucketUsage { name, account: _, usage, quota } = buckets[0].clone();
    assert_eq!((name.as_str(), quota), ("bucket", wanted));
    let one_object = Usage {
        bytes: 4,
        objects: 1,
        noncurrent_objects: 0,
        noncurrent_bytes: 0,
        delete_markers: 0,
        uploads: 0,
        part_bytes: 0,
        classes: BTreeMap::new(),
        counting: false,
    };
    assert_eq!(Usage { classes: BTreeMap::new(), counting: false, ..usage.unwrap() }, one_object);
}

fn soon() -> Instant {
    now() + Duration::from_secs(120)
}

fn check_a_history() {
    let operation = |begun, action, outcome| Operation {
        client: 0,
        bucket: "bucket".into(),
        key: "key".into(),
        action,
        begun,
        begun_us: begun,
        ended: Some(begun + 1),
        ended_us: Some(begun + 1),
        outcome,
        revision: None,
        told: Vec::new(),
    };
    let value = Value { id: 1, bytes: 10 };
    for (seen, is_sound) in [(ObservedObject::Value(value), true), (ObservedObject::Absent, false)] {
        let operations =
            vec![operation(1, history::Action::Put(value), Outcome::Done), operation(3, history::Action::Get, Outcome::Read(seen))];
        match check::linearizable_by_search(&History { operations }).into_values().next().unwrap() {
            Verdict::Linearizable => assert!(is_sound),
            Verdict::Violated(why) => assert!(!is_sound, "{why}"),
            Verdict::Undecided(why) => panic!("{why}"),
        }
    }
}

fn lose_two_shards() {
    let (code, blob) = (erasure::Code { data: 4, parity: 2 }, Bytes::from_iter((0..=255).cycle().take(10_000)));
    let mut shards: Vec<_> = erasure::encode(code, std::slice::from_ref(&blob)).into_iter().map(Some).collect();
    shards[..2].fill(None);
    assert_eq!(erasure::decode(code, blob.len(), &shards).unwrap(), blob);
    shards[2] = None;
    match erasure::decode(code, blob.len(), &shards).unwrap_err() {
        erasure::Error::TooFew { have, need } => assert_eq!((have, need), (3, 4)),
        error @ (erasure::Error::Length { index: _, got: _, expected: _ } | erasure::Error::Checksum { got: _, expected: _ }) => {
            panic!("{error}")
        }
    }
}

fn decide_by_a_policy() {
    let text = r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:ListAllMyBuckets", "Resource": "*"}]}"#;
    let caller = Caller {
        principal: Principal::User { account: AccountId::FIRST, name: "ann".into() },
        canonical_id: None,
        incarnation: None,
        policies: vec![Arc::new(Policy::parse(Kind::Identity, text).unwrap())],
        session: None,
    };
    for (action, resource, may) in [(Action::ListAllMyBuckets, Resource::All, true), (Action::CreateBucket, Resource::Bucket("new"), false)]
    {
        let ask = Ask { action, resource, values: &GivenValues::default() };
        let Decision { allowed, reason, looked_at_object: _ } = access::decide(&caller, &ask, &Facts { bucket: None, object: None });
        let has_consent = match reason {
            Reason::Owner | Reason::Allowed(_) | Reason::Granted(_) => true,
            Reason::Denied(_) | Reason::NotByIdentity | Reason::NotByOwner | Reason::NotBySession => false,
        };
        assert_eq!((allowed, has_consent), (may, may));
    }
}

fn run_a_query() {
    let syntax = select::CsvSyntax { field_delimiter: ",".into(), record_delimiter: "\n".into(), quote: Some(b'"'), escape: None };
    let request = select::Request {
        sql: "SELECT name FROM S3Object WHERE zone = 'b'".into(),
        compression: select::Compression::None,
        input: select::InputFormat::Csv { syntax: syntax.clone(), header: select::Header::Use, comment: None },
        output: select::OutputFormat::Csv { syntax, always_quotes: false },
        range: None,
        now_ms: 0,
    };
    let (mut scan, mut output) = (select::Scan::new(request).unwrap(), Vec::new());
    scan.feed(b"name,zone\nann,a\nbob,b\n");
    loop {
        let state = scan.run().unwrap();
        output.extend(scan.take_output());
        match state {
            select::State::NeedsInput => scan.finish(),
            select::State::Paused => {}
            select::State::Done => break,
        }
    }
    let select::Totals { scanned: _, processed: _, returned } = scan.totals();
    assert_eq!((output.as_slice(), returned), (&b"bob\n"[..], 4));
}
