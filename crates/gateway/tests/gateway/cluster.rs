//! A whole cluster in this process: one node with six folders, every service, and the operations of S3 on top.

use bytes::Bytes;
use control::settings::{Behaviour, LiveSettings};
use control::{Bootstrap, DriveHealth, Heartbeat};
use futures::{Stream, StreamExt};
use gateway::gate::Gate;
use gateway::gate::target::Hosts;
use gateway::http::{Edge, Limits};
use gateway::identity::Identity;
use gateway::{Operations, Settings};
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use jepsen_like::s3::{Client, Credentials};
use keys::secret_keys::SecretKeys;
use protocol::{ClusterId, ClusterMap, Drive, DriveId, DriveState, GroupId, Node, NodeId, ROOT, Scheme};
use runtime::net::TcpListener;
use runtime::rpc::{Rpc, Secret};
use runtime::task::Task;
use runtime::time::{now, sleep};
use s3s::dto::*;
use s3s::stream::{ByteStream, RemainingLength};
use s3s::{S3, S3Request, S3Result, StdError};
use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tempfile::TempDir;

const CLUSTER: ClusterId = ClusterId(77);
const NODE: NodeId = NodeId(1);
const DRIVES: u16 = 6;
/// Blobs are small here, so that small bodies have several.
pub(crate) const BLOB_BYTES: usize = 1 << 20;
pub(crate) const INLINE_BYTES: usize = 8 << 10;

/// The settings of a [`Cluster`].
pub(crate) fn behaviour() -> Behaviour {
    Behaviour { domains: vec!["s3.test".to_owned()], website_domains: vec!["sites.test".to_owned()], ..Behaviour::default() }
}

pub(crate) struct Cluster {
    pub operations: Operations,
    pub control: control::Client,
    pub metadata: metadata::Client,
    pub server: Arc<storage::Server>,
    /// What `operations` was made of.
    pub parts: (Settings, gateway::Cluster),
    /// How far the clock that the node reports as a root voter is behind the gateway's.
    pub clock_lag_ms: Arc<AtomicU64>,
    groups: consensus::Client,
    folders: Vec<TempDir>,
    /// Ends before the folders go.
    _running: (placement::Service, Vec<Task<()>>),
}

/// What its gateways derive secret keys from.
pub(crate) fn secret_keys() -> SecretKeys {
    SecretKeys::new(&Secret(b"secret".as_slice().into()), CLUSTER)
}

/// Once a volume is sealed, the root leader holds writers back for up to 3 s until each drive has named its slots with room.
async fn report_no_room(control: control::Client, count: u16) {
    loop {
        let drives = (0..count).map(|ordinal| control::DriveRoom { drive: DriveId::at_bootstrap(NODE, ordinal), slots: Vec::new() });
        // A report that meets an election is followed by the next.
        let _ = control.tell_room(drives.collect(), now() + Duration::from_secs(1)).await;
        sleep(Duration::from_millis(100)).await;
    }
}

impl Cluster {
    /// Six folders, formatted, with all that lives on them; ready when a bucket can be listed.
    pub(crate) async fn start() -> Cluster {
        Cluster::start_with(Arc::new(metadata::Partition)).await
    }

    /// The same with this state machine in all partitions.
    pub(crate) async fn start_with(partition: Arc<dyn consensus::StateMachine>) -> Cluster {
        Cluster::start_on(DRIVES, partition).await
    }

    /// The same on any number of folders.
    pub(crate) async fn start_on(drive_count: u16, partition: Arc<dyn consensus::StateMachine>) -> Cluster {
        let folders: Vec<TempDir> = (0..drive_count).map(|_| TempDir::new().unwrap()).collect();
        let rpc = Rpc::new(runtime::rpc::Settings {
            node: NODE,
            cluster: CLUSTER,
            secret: Secret(b"secret".as_slice().into()),
            listen: "127.0.0.1:0".parse().unwrap(),
            peers: BTreeMap::new(),
        });
        let listening = rpc.listen().await.unwrap();
        let mut disks = Vec::new();
        let mut drives = Vec::new();
        for (ordinal, folder) in (0..drive_count).zip(&folders) {
            let id = DriveId::at_bootstrap(NODE, ordinal);
            let disk = runtime::disk::open_folder(folder.path()).unwrap();
            drive::format(&disk, CLUSTER, id).unwrap();
            drive::mount(&disk, CLUSTER, id).unwrap();
            drives.push(Drive { id, state: DriveState::In, weight: 100, label: folder.path().display().to_string() });
            disks.push((id, disk));
        }
        let node = Node { id: NODE, zone: "a".into(), rack: "1".into(), address: rpc.address().unwrap(), drives };
        let map = ClusterMap { cluster: CLUSTER, version: 1, nodes: vec![node] };
        let partitions: Vec<GroupId> = (1..=3).map(GroupId).collect();
        let mut groups = vec![ROOT];
        groups.extend(&partitions);
        let specs = control::place_replicas(&map, &groups);
        let (server, failed) = storage::Server::open(&rpc, disks.clone()).await;
        assert!(failed.is_empty(), "{failed:?}");
        let server = Arc::new(server);
        let host_drives = disks
            .iter()
            .map(|(drive, disk)| consensus::HostDrive { drive: *drive, disk: disk.clone(), bootstrap: consensus::Bootstrap::First })
            .collect();
        // The election timeout of the product: a busy machine would exceed a shorter one.
        let settings = consensus::Settings { tick: Duration::from_millis(20), election_ticks: 50, ..consensus::Settings::default() };
        let changes = control::Changes::default();
        let fed = changes.clone();
        let (host, failed) =
            consensus::Host::open(settings, rpc.clone(), host_drives, specs, consensus::HostMemory::default(), move |group| {
                if group == ROOT { fed.fed_by(Arc::new(control::Root)) } else { partition.clone() }
            })
            .await;
        assert!(failed.is_empty(), "{failed:?}");
        let groups = host.client();
        let bootstrap = Bootstrap {
            map,
            partitions: partitions.into(),
            scheme: Scheme::ReedSolomon { k: 4, m: 2 },
            best_effort: true,
            region: "us-east-1".into(),
        };
        let service = placement::Service::start(
            rpc.clone(),
            Arc::new(host),
            bootstrap,
            changes,
            placement::ServiceOptions::new(Duration::from_mins(10).into()),
        );
        let control = control::Client::new(rpc.clone(), groups.clone());
        let clock_lag_ms = Arc::new(AtomicU64::new(0));
        let (pulse, lag_ms) = (server.clone(), clock_lag_ms.clone());
        let heart = control.heartbeat(move || Heartbeat {
            node: NODE,
            incarnation: 1,
            drives: pulse
                .status()
                .into_iter()
                .map(|drive| DriveHealth {
                    drive: drive.drive,
                    closed: drive.closed,
                    without_replicas: false,
                    free_bytes: 1 << 40,
                    total_bytes: 1 << 40,
                })
                .collect(),
            clock_ms: runtime::time::wall_ms() - lag_ms.load(Ordering::Relaxed),
            to_be_replaced: Vec::new(),
            refounded: Vec::new(),
        });
        let room_reports = runtime::task::spawn(report_no_room(control.clone(), drive_count));
        let writer = control.open_writer(now() + Duration::from_secs(20)).await.unwrap();
        control.require_level_of(control::level::LEVEL, now() + Duration::from_secs(60)).await.unwrap();
        let asked = control.clone();
        let clients = gateway::Cluster {
            metadata: metadata::Client::new(groups.clone(), writer),
            storage: storage::Client::new(rpc.clone()),
            control,
            writer,
            partitions: Default::default(),
            secret_keys: secret_keys(),
        };
        let settings = Settings {
            bytes_max: 64 << 20,
            live: LiveSettings::fixed(behaviour()),
            inline_bytes_max: INLINE_BYTES,
            blob_bytes: BLOB_BYTES,
            ..Settings::new("127.0.0.1:0".parse().unwrap(), "us-east-1", "key", "secret")
        };
        let metadata = clients.metadata.clone();
        let parts = (settings.clone(), clients.clone());
        let operations = Operations::new(settings, clients).on_behalf_of(access::AccountId::FIRST);
        Cluster {
            operations,
            control: asked,
            metadata,
            server,
            parts,
            clock_lag_ms,
            groups,
            folders,
            _running: (service, vec![listening, heart, room_reports]),
        }
    }

    /// Start the gateway again under its former writer id, as a root group that was set back would have it.
    pub(crate) async fn restart_as_the_same_writer(&mut self) {
        sleep(Duration::from_millis(10)).await;
        self.metadata = metadata::Client::new(self.groups.clone(), self.parts.1.writer);
        self.parts.1.metadata = self.metadata.clone();
        self.operations = Operations::new(self.parts.0.clone(), self.parts.1.clone()).on_behalf_of(access::AccountId::FIRST);
    }

    pub(crate) fn folder(&self, ordinal: usize) -> &Path {
        self.folders[ordinal].path()
    }

    /// Remove a folder under the running node, and wait until the node has noticed.
    pub(crate) async fn lose_folder(&self, ordinal: usize) {
        // The node may create a file meanwhile.
        while let Err(error) = std::fs::remove_dir_all(self.folder(ordinal)) {
            assert_eq!(error.kind(), std::io::ErrorKind::DirectoryNotEmpty);
        }
        let drive = DriveId::at_bootstrap(NODE, ordinal as u16);
        for _ in 0..100 {
            if self.server.status().iter().any(|status| status.drive == drive && status.closed.is_some()) {
                return;
            }
            sleep(Duration::from_millis(100)).await;
        }
        panic!("the node did not notice that {} is gone", self.folder(ordinal).display());
    }

    /// Files of slots in a folder.
    pub(crate) fn slot_files(&self, ordinal: usize) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(self.folder(ordinal).join("slots")).unwrap();
        entries.map(|entry| entry.unwrap().path()).collect()
    }

    pub(crate) async fn create_bucket(&self, bucket: &str) -> S3Result<()> {
        let input = CreateBucketInput { bucket: bucket.into(), ..CreateBucketInput::default() };
        self.operations.create_bucket(request(input)).await.map(|_| ())
    }

    pub(crate) async fn delete_bucket(&self, bucket: &str) -> S3Result<()> {
        let input = DeleteBucketInput { bucket: bucket.into(), ..DeleteBucketInput::default() };
        self.operations.delete_bucket(request(input)).await.map(|_| ())
    }

    pub(crate) async fn put(&self, bucket: &str, key: &str, body: &[u8]) -> S3Result<PutObjectOutput> {
        self.put_with(bucket, key, body, &[]).await
    }

    pub(crate) async fn put_with(&self, bucket: &str, key: &str, body: &[u8], headers: &[(&str, &str)]) -> S3Result<PutObjectOutput> {
        let input = PutObjectInput {
            bucket: bucket.into(),
            key: key.into(),
            content_length: Some(body.len() as i64),
            body: Some(sent(body)),
            ..PutObjectInput::default()
        };
        Ok(self.operations.put_object(with_headers(input, headers)).await?.output)
    }

    pub(crate) async fn get(&self, bucket: &str, key: &str) -> S3Result<Vec<u8>> {
        self.get_range(bucket, key, None).await
    }

    pub(crate) async fn get_range(&self, bucket: &str, key: &str, range: Option<Range>) -> S3Result<Vec<u8>> {
        let input = GetObjectInput { bucket: bucket.into(), key: key.into(), range, ..GetObjectInput::default() };
        let output = self.operations.get_object(request(input)).await?.output;
        let length = output.content_length.unwrap();
        let body = received(output.body.unwrap()).await.expect("the body comes whole");
        assert_eq!(body.len() as i64, length);
        Ok(body)
    }

    pub(crate) async fn list(&self, input: ListObjectsV2Input) -> S3Result<ListObjectsV2Output> {
        Ok(self.operations.list_objects_v2(request(input)).await?.output)
    }
}

/// The cluster behind its edge, with an empty bucket; what is served of it ends with the task.
pub(crate) async fn served() -> (Client, Task<()>) {
    let (client, _, server) = served_with_websites().await;
    (client, server)
}

/// The same, and its website port, which is still closed.
pub(crate) async fn served_with_websites() -> (Client, Arc<gateway::WebsitePort>, Task<()>) {
    serve(Cluster::start().await).await
}

/// The same for a cluster that the caller has started.
pub(crate) async fn serve(cluster: Cluster) -> (Client, Arc<gateway::WebsitePort>, Task<()>) {
    let identities = gateway::identity::Identities::new(Identity::new("key", "secret"), cluster.control.clone(), secret_keys());
    let gate = Gate { identities, region: "us-east-1".into(), hosts: Hosts::default(), presigned_v2: true };
    let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let address = listener.local_addr().unwrap();
    let operations = cluster.operations.on_behalf_of(access::AccountId::FIRST);
    let edge = Edge::new(gate, operations, Limits::default()).with_settings(cluster.parts.0.live.clone());
    let edge = Arc::new(edge.with_control(cluster.control.clone()));
    let websites = edge.websites().clone();
    let server = runtime::task::spawn(async move {
        // The rest of it goes on until the end of this task.
        let _cluster = cluster;
        edge.serve(listener).await;
    });
    let client = Client::new(address, Credentials::new("key", "secret"), "us-east-1").with_timeout(Duration::from_secs(90));
    client.create_bucket("bucket").await.unwrap();
    (client, websites, server)
}

pub(crate) fn request<T>(input: T) -> S3Request<T> {
    with_headers(input, &[])
}

pub(crate) fn with_headers<T>(input: T, headers: &[(&str, &str)]) -> S3Request<T> {
    let headers: HeaderMap = headers
        .iter()
        .map(|(name, value)| (HeaderName::from_bytes(name.as_bytes()).unwrap(), HeaderValue::from_bytes(value.as_bytes()).unwrap()))
        .collect();
    S3Request {
        input,
        method: Method::GET,
        uri: "/".parse().unwrap(),
        headers,
        extensions: http::Extensions::new(),
        credentials: None,
        region: None,
        service: None,
        trailing_headers: None,
    }
}

/// A body that comes in uneven pieces.
pub(crate) fn sent(body: &[u8]) -> StreamingBlob {
    StreamingBlob::new(UnevenBody(body.chunks(100_003).map(|piece| Ok(Bytes::copy_from_slice(piece))).collect()))
}

/// A body that breaks off after `bytes`.
pub(crate) fn broken(body: &[u8], bytes: usize) -> StreamingBlob {
    let mut pieces: VecDeque<Result<Bytes, StdError>> =
        body[..bytes].chunks(50_000).map(|piece| Ok(Bytes::copy_from_slice(piece))).collect();
    pieces.push_back(Err("connection reset".into()));
    StreamingBlob::new(UnevenBody(pieces))
}

pub(crate) async fn received(mut body: StreamingBlob) -> Result<Vec<u8>, StdError> {
    let mut all = Vec::new();
    while let Some(piece) = body.next().await {
        all.extend_from_slice(&piece?);
    }
    Ok(all)
}

/// Bytes that do not compress or repeat.
pub(crate) fn noise(bytes: usize, seed: u64) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        (state >> 32) as u8
    };
    (0..bytes).map(|_| next()).collect()
}

struct UnevenBody(VecDeque<Result<Bytes, StdError>>);

impl Stream for UnevenBody {
    type Item = Result<Bytes, StdError>;

    fn poll_next(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        Poll::Ready(self.0.pop_front())
    }
}

impl ByteStream for UnevenBody {
    fn remaining_length(&self) -> RemainingLength {
        RemainingLength::unknown()
    }
}
