//! The client of the root group: the cluster map, buckets, identities, volumes and heartbeats. Its callers name it `control`.
//!
//! Most S3 requests need a bucket and a volume's layout. Both are rows of the root group, which would be a bottleneck if every
//! request asked it. The client therefore caches them, and [`Client::watch`] keeps the caches fresh. A *stale* entry is one that is due to
//! be fetched again. It is still served while the root group is unreachable. That is safe, because every action based on it is fenced:
//! slots refuse writes under an old epoch, and partitions refuse a bucket that they do not hold open.
//!
//! Commands and queries go straight to the root group. Requests for a writable volume, and *reports* of failed slots and nodes, go to
//! the leader's `placement::Service`. A bucket is created or deleted in several steps, under an *attempt*: a number that fences
//! all earlier attempts at that bucket (I11).
//!
//! Always holds:
//! - The caches and the queue of reports are bounded.
//! - A command that the client retries is applied at most once. Only a writer id may be allocated and never used.
//! - Cached identities and permissions expire, because nothing fences their use.

pub(crate) mod account_edits;
pub(crate) mod arriving_parts;
mod backups;
mod bucket_settings;
mod bucket_views;
pub(crate) mod cache;
mod caches;
mod clock;
mod dated;
pub(crate) mod doubts;
mod drive_index;
mod groups;
mod healing;
mod identities;
mod key_updates;
pub(crate) mod key_uses;
mod levels;
mod maps;
mod margin;
mod mirror;
mod movement;
mod owners;
mod partitions;
mod recoveries;
mod relocation;
mod replication;
mod roles;
mod roster;
mod session;
mod settings;
pub mod takeover;
mod tenants;
mod trust;
mod watching;

use crate::commands::{Answer, Command, Query, Reply, applied, applied_somehow, decoded, unexpected};
use crate::messages::leader::{HEARTBEAT, LeaderClient, LeaderReply, LeaderRequest, error_of};
use crate::root_messages::{RootCommand, RootQuery, RootReply};
use crate::{Bootstrap, Bucket, BucketState, Error, Health, Heartbeat};
use bytes::Bytes;
use cache::CacheLookup;
use caches::{Caches, OfferedVolumes, is_later};
use protocol::{BucketId, ClusterMap, DriveId, Epoch, NodeId, ROOT, SlotIndex, Versioning, Volume, VolumeId, WriterId, limits, wire};
use runtime::jobs::JobPace;
use runtime::rpc::{Class, Rpc};
use runtime::sync::{Receiver, Sender, channel};
use runtime::task::Task;
use runtime::time::{Instant, now, poll_pause, sleep};
use session::Sessions;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicU32;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

pub use roster::IDENTITY_AGE_MAX;

/// Age at which a cached entry is fetched again, unless the watch covers it.
const AGE_MAX: Duration = Duration::from_secs(5);
/// Most buckets in the cache.
const BUCKETS_MAX: usize = 32_768;
/// Most layouts in the cache.
const VOLUMES_MAX: usize = 65_536;
/// How long the open volumes that the leader last offered are used, round robin.
const OFFER_AGE_MAX: Duration = Duration::from_secs(1);
/// The same, if the root does not answer within [`REFRESH_TIMEOUT`].
const STALE_OFFER_AGE_MAX: Duration = Duration::from_secs(60);
/// How long to wait for the root group if a stale entry can be served instead.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(500);
/// Most reports that wait to be sent to the leader. Further ones are dropped.
const REPORTS_MAX: usize = 64;
/// Shortest interval between two reports about the same node or volume.
const REPORT_EVERY: Duration = Duration::from_millis(500);
/// How long the delivery of one report may take.
const REPORT_AGE_MAX: Duration = Duration::from_secs(3);
/// How often a node looks at its drives' health between heartbeats.
const HEALTH_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The longest wait for a writer id before another is asked for.
const OPEN_WRITER_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause before a request to the root group is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Talks to the root group and caches its answers. Clones are cheap, and share the caches.
///
/// # Errors
/// A `deadline` bounds the whole call, with its retries. Besides the errors that it names, a call to the root group can fail with:
/// - [`Error::Unavailable`] or [`Error::Busy`]: the request was not carried out.
/// - [`Error::Unknown`]: a command may have been applied, or may yet be.
/// - [`Error::Malformed`]: one side did not understand the other.
#[derive(Clone)]
pub struct Client {
    inner: Arc<Inner>,
    /// See [`Client::bound_to`].
    bound: Option<BucketId>,
}

struct Inner {
    groups: consensus::Client,
    leader: Arc<LeaderClient>,
    sessions: Sessions,
    caches: Mutex<Caches>,
    loads: identities::Loads,
    /// Locked while the directory is loaded, so that concurrent callers share one load.
    loading: runtime::sync::Mutex<mirror::Loading>,
    /// The cluster's level as last seen. It may lag.
    level: AtomicU32,
    /// See [`Client::base_level`].
    base_level: AtomicU32,
    key_uses: Arc<key_uses::UnwrittenUses>,
    arriving_parts: Arc<arriving_parts::ArrivingParts>,
    /// When each of this node's requests to defer deletions began.
    deferrals: Mutex<Vec<std::sync::Weak<Instant>>>,
    maps: runtime::sync::watch::Sender<Option<Arc<crate::LiveMap>>>,
    tables: runtime::sync::watch::Sender<Option<Arc<crate::PartitionTable>>>,
    directories: runtime::sync::watch::Sender<Option<Arc<crate::Directory>>>,
    reports: Sender<LeaderRequest>,
    /// Sends the queued `reports`. It ends when this handle is dropped.
    _reporter: Task<()>,
}

impl Client {
    /// A client with empty caches. `groups` knows where the root replicas are, or were at bootstrap.
    /// It spawns the task that sends reports, so it must be called within the runtime.
    pub fn new(rpc: Rpc, groups: consensus::Client) -> Client {
        let leader = Arc::new(LeaderClient::new(rpc, groups.clone()));
        let (reports, queue) = channel(REPORTS_MAX);
        let _reporter = leader.rpc().jobs().job("send-reports").spawn_vital(send_reports(leader.clone(), queue));
        let sessions = Sessions::default();
        let caches = Mutex::new(Caches::new());
        let loads = identities::Loads::default();
        let loading = runtime::sync::Mutex::default();
        let level = AtomicU32::new(1);
        let maps = runtime::sync::watch::channel(None).0;
        let tables = runtime::sync::watch::channel(None).0;
        let deferrals = Mutex::default();
        let key_uses = Arc::default();
        let arriving_parts = Arc::default();
        let inner = Inner {
            groups,
            leader,
            sessions,
            caches,
            loads,
            loading,
            level,
            base_level: AtomicU32::new(1),
            key_uses,
            arriving_parts,
            deferrals,
            maps,
            tables,
            directories: runtime::sync::watch::channel(None).0,
            reports,
            _reporter,
        };
        Client { inner: Arc::new(inner), bound: None }
    }

    /// The background job of this name on the client's node.
    pub fn job(&self, name: &'static str) -> runtime::jobs::Job {
        self.inner.leader.rpc().jobs().job(name)
    }

    /// Whether the client's process may be a copy of its node: see [`Rpc::stand_aside`].
    pub fn stands_aside(&self) -> bool {
        self.inner.leader.rpc().stands_aside()
    }

    /// Allocate a writer id for this start of a gateway. Retries until `deadline`. An id whose reply is lost is never used.
    #[runtime::boxed]
    pub async fn open_writer(&self, deadline: Instant) -> Result<WriterId, Error> {
        loop {
            let command = Bytes::from(wire::encode(&Command::OpenWriter));
            // Without a session an attempt goes to a single replica. That one may be dead, so keep the wait short.
            let attempt_deadline = deadline.min(now() + OPEN_WRITER_TIMEOUT);
            let answer = self.inner.groups.propose(ROOT, None, command, attempt_deadline).await.map_err(error_of);
            let error = match answer.and_then(|answer| decoded(&answer)) {
                Ok((_, Reply::Writer(writer))) => {
                    runtime::probe::never_twice("writer", &[writer.0]);
                    return Ok(writer);
                }
                Ok((_, other)) => return Err(unexpected(&other)),
                Err(error @ (Error::Unavailable(_) | Error::Unknown(_) | Error::Busy)) => error,
                Err(error) => return Err(error),
            };
            pause(deadline, error).await?;
        }
    }

    /// Send heartbeats of `pulse` every [`protocol::limits::HEARTBEAT`] until the task is dropped; at once when a
    /// drive closes or opens. `pulse` is called a few times a second for each root node and must not block.
    pub fn heartbeat(&self, pulse: impl Fn() -> Heartbeat + Send + Sync + 'static) -> Task<()> {
        let leader = self.inner.leader.clone();
        let pulse = Arc::new(pulse);
        let job = self.job("heartbeats");
        // Each root node gets its own task, so that one that does not answer delays no other.
        let round = async move |senders: &mut BTreeMap<NodeId, Task<()>>| {
            let nodes = leader.root_nodes();
            senders.retain(|node, sender| nodes.contains(node) && !sender.is_finished());
            for node in nodes {
                senders.entry(node).or_insert_with(|| job.spawn_part(send_heartbeats(leader.rpc().clone(), node, pulse.clone())));
            }
            Ok(())
        };
        runtime::task::spawn(self.job("heartbeats").repeat(JobPace::every(limits::HEARTBEAT).at_once(), round))
    }

    /// The cluster map [for shards](crate::LiveMap::for_shards). It is at most a few seconds old, unless the root group is unreachable.
    #[runtime::boxed]
    pub async fn map(&self, deadline: Instant) -> Result<Arc<ClusterMap>, Error> {
        let stale = match self.caches().map() {
            CacheLookup::Fresh(map) => return Ok(map),
            CacheLookup::Stale(map) => Some(map),
            CacheLookup::Absent => None,
        };
        let fetched = self.fetch_map(refresh_deadline(stale.is_some(), deadline)).await.map(|(_, map)| map);
        let map = or_stale(fetched, stale)?;
        // Reset the age of a stale map too. Otherwise every caller would wait for an unreachable root.
        self.caches().touch_map();
        Ok(map)
    }

    /// The stored bootstrap, regardless of the current configuration files. Waits until the cluster is bootstrapped, and fails with
    /// [`Error::Unavailable`] if it is not by `deadline`.
    #[runtime::boxed]
    pub async fn founding(&self, deadline: Instant) -> Result<Bootstrap, Error> {
        loop {
            match self.query(Query::Bootstrap, deadline).await? {
                (_, Reply::Bootstrap(Some(bootstrap))) => return Ok(bootstrap),
                (_, Reply::Bootstrap(None)) => pause(deadline, Error::Unavailable("the cluster is not founded yet".into())).await?,
                (_, other) => return Err(unexpected(&other)),
            }
        }
    }

    /// Cluster time in milliseconds since 1970. No single clock can move it, but wrong first clocks may have left it ahead: remove
    /// nothing before the own clock agrees. It goes back only by an acceptance, and is 0 during the cluster's first seconds.
    #[runtime::boxed]
    pub async fn cluster_time_ms(&self, deadline: Instant) -> Result<u64, Error> {
        match self.query(Query::Time, deadline).await? {
            (_, Reply::Time { now_ms }) => Ok(now_ms),
            (_, other) => Err(unexpected(&other)),
        }
    }

    /// Begin or resume the creation of `name`. Returns the bucket in state Creating, under a new attempt. `created_ms` is in
    /// milliseconds since 1970.
    ///
    /// [`Error::BucketExists`] if it is live or being deleted. [`Error::TooManyBuckets`] if the cluster is at its limit.
    pub async fn begin_create_bucket(&self, name: &str, owner: &str, created_ms: u64, deadline: Instant) -> Result<Bucket, Error> {
        let name = name.to_string();
        let owner = owner.to_string();
        let begun = self.bucket_command(Command::BeginCreateBucket { name, owner, created_ms }, deadline).await?;
        runtime::probe::never_twice("bucket attempt", &[begun.attempt]);
        Ok(begun)
    }

    /// Make the bucket live, after each of its partitions has opened it under `attempt`.
    /// [`Error::StaleAttempt`] if another attempt has begun.
    #[runtime::boxed]
    pub async fn finish_create_bucket(&self, name: &str, attempt: u64, deadline: Instant) -> Result<(), Error> {
        self.done(name, Command::FinishCreateBucket { name: name.to_string(), attempt }, deadline).await
    }

    /// Begin a deletion. Returns the bucket in state Deleting, under a new attempt. [`Error::NoSuchBucket`] if it does not exist.
    #[runtime::boxed]
    pub async fn begin_delete_bucket(&self, name: &str, deadline: Instant) -> Result<Bucket, Error> {
        // Marked twice, because a concurrent lookup may cache the live bucket again while the command runs.
        self.mark_bucket_stale(name);
        let begun = self.bucket_command(Command::BeginDeleteBucket { name: name.to_string() }, deadline).await;
        self.mark_bucket_stale(name);
        if let Ok(begun) = &begun {
            runtime::probe::never_twice("bucket attempt", &[begun.attempt]);
        }
        begun
    }

    /// End the deletion begun under `attempt`. [`Error::StaleAttempt`] if another attempt has begun.
    ///
    /// - With `removed`, the bucket is removed. The caller has closed it in each partition, and found it empty.
    /// - Otherwise it becomes live again. The caller has reopened it in each partition.
    #[runtime::boxed]
    pub async fn finish_delete_bucket(&self, name: &str, attempt: u64, removed: bool, deadline: Instant) -> Result<(), Error> {
        self.done(name, Command::FinishDeleteBucket { name: name.to_string(), attempt, removed }, deadline).await
    }

    /// Take over the creation, deletion or setting begun under `attempt`, to finish it under a new one. [`Error::StaleAttempt`] if it has
    /// ended or another one has begun.
    #[runtime::boxed]
    pub async fn take_over_bucket(&self, name: &str, attempt: u64, deadline: Instant) -> Result<Bucket, Error> {
        let taken = self.bucket_command(Command::TakeOverBucket { name: name.to_string(), attempt }, deadline).await;
        self.mark_bucket_stale(name);
        if let Ok(taken) = &taken {
            runtime::probe::never_twice("bucket attempt", &[taken.attempt]);
        }
        taken
    }

    /// Buckets that are being created, deleted or set, with names after `after`, at most 1000.
    #[runtime::boxed]
    pub async fn unfinished_buckets(&self, after: &str, deadline: Instant) -> Result<Vec<Bucket>, Error> {
        match self.query(Query::UnfinishedBuckets { after: after.to_owned() }, deadline).await? {
            (_, Reply::Buckets(buckets)) => Ok(buckets),
            (_, other) => Err(unexpected(&other)),
        }
    }

    /// Begin to set the versioning of a live bucket under a new attempt; `None`: go on with the setting that is under way.
    /// If there is none, the bucket is returned as it is, with nothing to set.
    #[runtime::boxed]
    pub async fn begin_set_versioning(&self, name: &str, versioning: Option<Versioning>, deadline: Instant) -> Result<Bucket, Error> {
        let begun = self.bucket_command(Command::BeginSetVersioning { name: name.to_string(), versioning }, deadline).await;
        self.mark_bucket_stale(name);
        begun
    }

    /// Record the new versioning, after each of the bucket's partitions has stored it under `attempt`.
    /// [`Error::StaleAttempt`] if another attempt has begun.
    #[runtime::boxed]
    pub async fn finish_set_versioning(&self, name: &str, attempt: u64, deadline: Instant) -> Result<(), Error> {
        self.done(name, Command::FinishSetVersioning { name: name.to_string(), attempt }, deadline).await
    }

    /// The bucket of this name. A live one may come from the cache, as partitions refuse a bucket that they do not hold open.
    /// Absence and all other states are read from the root group, linearizably.
    ///
    /// [`Error::NoSuchBucket`] if it is absent or still in state Creating. One in state Deleting is returned.
    #[runtime::boxed]
    pub async fn bucket(&self, name: &str, deadline: Instant) -> Result<Arc<Bucket>, Error> {
        let stale = match self.caches().bucket(name) {
            CacheLookup::Fresh(bucket) => return Ok(bucket),
            CacheLookup::Stale(bucket) => Some(bucket),
            CacheLookup::Absent => None,
        };
        self.fetch_bucket(name, stale, deadline).await
    }

    /// Like [`bucket`](Self::bucket), but always read linearizably. For answers that no partition would refuse if they were stale.
    #[runtime::boxed]
    pub async fn bucket_now(&self, name: &str, deadline: Instant) -> Result<Arc<Bucket>, Error> {
        self.fetch_bucket(name, None, deadline).await
    }

    /// Read the bucket and update the cache. Returns `stale`, if given, while the root group is unreachable.
    async fn fetch_bucket(&self, name: &str, stale: Option<Arc<Bucket>>, deadline: Instant) -> Result<Arc<Bucket>, Error> {
        let fetched = match self.query(Query::Bucket { name: name.to_string() }, refresh_deadline(stale.is_some(), deadline)).await {
            Ok((_, Reply::Bucket(Bucket { state: BucketState::Creating, .. }))) => Err(Error::NoSuchBucket),
            Ok((revision, Reply::Bucket(bucket))) => {
                let bucket = Arc::new(bucket);
                self.caches().keep_bucket(&bucket, revision);
                Ok(bucket)
            }
            Ok((_, other)) => Err(unexpected(&other)),
            Err(error) => Err(error),
        };
        // Forget it only if the root says so. While the root is unreachable, the cached row is the only way to the bucket's objects.
        if fetched == Err(Error::NoSuchBucket) {
            self.forget_bucket(name);
        }
        let bucket = or_stale(fetched, stale)?;
        self.caches().touch_bucket(name);
        Ok(bucket)
    }

    /// The bucket if it is cached, however long ago. Never asks the root.
    pub fn cached_bucket(&self, name: &str) -> Option<Arc<Bucket>> {
        match self.caches().bucket(name) {
            CacheLookup::Fresh(bucket) | CacheLookup::Stale(bucket) => Some(bucket),
            CacheLookup::Absent => None,
        }
    }

    /// Forget the cached bucket: a partition said that it is not open.
    pub fn forget_bucket(&self, name: &str) {
        self.caches().forget_bucket(name);
    }

    fn mark_bucket_stale(&self, name: &str) {
        self.caches().mark_bucket_stale(name);
    }

    /// Buckets that exist (Live, or Deleting until removed) with names after `after` in order, at most `max` and at
    /// most 1000; linearizable. An empty page is the end.
    #[runtime::boxed]
    pub async fn list_buckets(&self, after: &str, max: u32, deadline: Instant) -> Result<Vec<Bucket>, Error> {
        match self.query(Query::Buckets { after: after.to_string(), max }, deadline).await? {
            (_, Reply::Buckets(buckets)) => Ok(buckets),
            (_, other) => Err(unexpected(&other)),
        }
    }

    /// A volume of class STANDARD that uses none of `avoid`, no suspected node and no closed drive. Two callers may get the same one, and
    /// both may proceed.
    ///
    /// - Open: ready for writes.
    /// - Building at the first epoch: the caller creates its slots, then calls [`volume_built`](Self::volume_built).
    /// - Building at a later epoch: it was sealed and holds blobs. The caller reopens its slots, never creates one, and calls
    ///   [`volume_reopened`](Self::volume_reopened).
    ///
    /// [`Error::CannotPlace`] also lists avoided drives. A caller that avoids drives only for being slow may ask again without them.
    pub async fn volume_for_writing(&self, avoid: &[DriveId], deadline: Instant) -> Result<Arc<Volume>, Error> {
        self.offered_volume(avoid, None, deadline).await
    }

    /// [`volume_for_writing`](Self::volume_for_writing) for a caller that only needs to know whether drives have room. It gets
    /// [`Error::Busy`] at once while the leader is still choosing a volume.
    #[runtime::boxed]
    pub async fn volume_unless_busy(&self, deadline: Instant) -> Result<Arc<Volume>, Error> {
        self.offered_volume(&[], Some(Error::Busy), deadline).await
    }

    /// A volume from the leader's last offer, or else from a new one. If the leader answers `final_error`, it is not asked again.
    async fn offered_volume(&self, avoid: &[DriveId], final_error: Option<Error>, deadline: Instant) -> Result<Arc<Volume>, Error> {
        if let Some(volume) = self.caches().handed.take(avoid, OFFER_AGE_MAX) {
            return Ok(volume);
        }
        let stale = self.caches().handed.take(avoid, STALE_OFFER_AGE_MAX);
        let answer = self
            .inner
            .leader
            .ask_unless(&LeaderRequest::Volumes { avoid: avoid.to_vec() }, final_error, refresh_deadline(stale.is_some(), deadline))
            .await;
        let volumes = match answer {
            Ok(LeaderReply::Volumes(volumes)) => Ok(volumes.into_iter().map(Arc::new).collect::<Vec<_>>()),
            Ok(other) => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
            Err(error) => Err(error),
        };
        let volumes = or_stale(volumes, stale.map(|volume| vec![volume]))?;
        let first = volumes.first().cloned().ok_or_else(|| Error::Malformed("no volume in the answer".into()))?;
        let mut caches = self.caches();
        volumes.iter().for_each(|volume| caches.keep_offered(volume));
        // Cache only the leader's general list, not a single volume made for this caller.
        if volumes.len() > 1 {
            caches.handed = OfferedVolumes { volumes, since: Some(now()), turn: 1 };
        }
        Ok(first)
    }

    /// Open a new volume, after the caller has created all its slots durably.
    /// [`Error::Refused`] if it was sealed meanwhile: the caller takes another.
    #[runtime::boxed]
    pub async fn volume_built(&self, volume: VolumeId, deadline: Instant) -> Result<Arc<Volume>, Error> {
        match self.inner.leader.ask(&LeaderRequest::Built { volume }, deadline).await? {
            LeaderReply::Volume(volume) => Ok(self.keep(volume, 0)),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// Report that every slot of the volume was reopened at `epoch`. [`Error::Refused`] if it was sealed again meanwhile.
    #[runtime::boxed]
    pub async fn volume_reopened(&self, volume: VolumeId, epoch: Epoch, deadline: Instant) -> Result<Arc<Volume>, Error> {
        match self.inner.leader.ask(&LeaderRequest::Reopened { volume, epoch }, deadline).await? {
            LeaderReply::Volume(volume) => Ok(self.keep(volume, 0)),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// The layout of a volume, usually from the cache. Its slots may have moved since: if they fail, the caller tries
    /// [`refresh_volume`](Self::refresh_volume). [`Error::NoSuchVolume`] if the root group is asked and does not have it.
    #[runtime::boxed]
    pub async fn volume(&self, volume: VolumeId, deadline: Instant) -> Result<Arc<Volume>, Error> {
        let stale = match self.caches().volume(volume) {
            CacheLookup::Fresh(volume) => return Ok(volume),
            CacheLookup::Stale(volume) => Some(volume),
            CacheLookup::Absent => None,
        };
        let fetched = self.fetch_volume(volume, refresh_deadline(stale.is_some(), deadline)).await;
        let volume = or_stale(fetched, stale)?;
        // Reset the age of a stale entry too. Otherwise every read would wait for an unreachable root.
        self.caches().touch_volume(volume.id);
        Ok(volume)
    }

    /// Whether this client knows a later state of the volume than `known`, for example that it was sealed.
    pub fn is_outdated(&self, known: &Volume) -> bool {
        self.caches().last_known(known.id).is_some_and(|last| is_later(last, known))
    }

    /// Like [`volume`](Self::volume), but always read linearizably. It fails if the root group is unreachable, whatever is cached.
    #[runtime::boxed]
    pub async fn refresh_volume(&self, volume: VolumeId, deadline: Instant) -> Result<Arc<Volume>, Error> {
        self.caches().doubt_volume(volume);
        self.fetch_volume(volume, deadline).await
    }

    /// Report that a slot takes no more shards: its drive closed, or it is sealed or full. The root leader may then seal the volume; the
    /// caller does not wait. An unreadable shard is reported by its own node instead.
    pub fn report_slot(&self, volume: VolumeId, slot: SlotIndex, reason: &str) {
        let epoch = self.caches().last_known(volume).map(|volume| volume.epoch);
        self.report_slot_at(volume, epoch, slot, reason);
    }

    /// Like [`report_slot`](Self::report_slot), for a write sent at `epoch`. Ignored if the volume's epoch has changed.
    pub fn report_slot_at(&self, volume: VolumeId, epoch: Option<Epoch>, slot: SlotIndex, reason: &str) {
        let mut caches = self.caches();
        caches.doubt_volume(volume);
        let request = LeaderRequest::Slot { volume, epoch, slot, reason: reason.to_string() };
        self.report(&mut caches, (None, Some(volume)), request);
    }

    /// Seal the volume and raise its epoch, if it is still at `epoch`. Returns the resulting volume. Its slots accept writes until they are
    /// fenced.
    #[runtime::boxed]
    pub async fn seal_volume(&self, volume: VolumeId, epoch: Epoch, deadline: Instant) -> Result<Arc<Volume>, Error> {
        match self.command(Command::SealVolume { volume, epoch }, deadline).await? {
            (revision, Reply::Volume(volume)) => Ok(self.keep(volume, revision)),
            (_, other) => Err(unexpected(&other)),
        }
    }

    /// Report that a node could not be reached. The root leader then suspects it until its next heartbeat. The caller does not wait.
    pub fn report_unreachable(&self, node: NodeId) {
        let mut caches = self.caches();
        // A write needs all slots, so stop using these volumes without waiting for the leader.
        caches.handed.volumes.retain(|volume| volume.slots.iter().all(|slot| slot.node != node));
        self.report(&mut caches, (Some(node), None), LeaderRequest::Unreachable { node });
    }

    /// Health as the root's leader sees it.
    #[runtime::boxed]
    pub async fn health(&self, deadline: Instant) -> Result<Health, Error> {
        match self.inner.leader.ask(&LeaderRequest::Health, deadline).await? {
            LeaderReply::Health(health) => Ok(health),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// The connections between nodes that fail in one direction.
    pub async fn reachability(&self, deadline: Instant) -> Result<crate::Reachability, Error> {
        match self.inner.leader.ask(&LeaderRequest::Reachability, deadline).await? {
            LeaderReply::Reachability(found) => Ok(found),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// Queue a report, unless one about the same `subject` was queued within [`REPORT_EVERY`], or the queue is full.
    fn report(&self, caches: &mut Caches, subject: (Option<NodeId>, Option<VolumeId>), request: LeaderRequest) {
        if caches.was_reported(subject) {
            return;
        }
        match self.inner.reports.try_send(request) {
            Ok(()) => caches.note_reported(subject),
            Err(_) => runtime::probe!("placement: a report was dropped"),
        }
    }

    async fn fetch_volume(&self, volume: VolumeId, deadline: Instant) -> Result<Arc<Volume>, Error> {
        match self.query(Query::Volume { volume }, deadline).await? {
            (revision, Reply::Volume(volume)) => Ok(self.keep(volume, revision)),
            (_, other) => Err(unexpected(&other)),
        }
    }

    /// Cache a volume as the root says it is; 0 stands for a revision that is not known.
    fn keep(&self, volume: Volume, revision: u64) -> Arc<Volume> {
        let volume = Arc::new(volume);
        self.caches().keep_volume(&volume, revision);
        volume
    }

    /// Propose a command that replies with a bucket.
    async fn bucket_command(&self, command: Command, deadline: Instant) -> Result<Bucket, Error> {
        match self.command(command, deadline).await? {
            (_, Reply::Bucket(bucket)) => Ok(bucket),
            (_, other) => Err(applied_somehow(&other)),
        }
    }

    /// Propose a command on the bucket `name` that replies with [`Reply::Done`].
    async fn done(&self, name: &str, command: Command, deadline: Instant) -> Result<(), Error> {
        let reply = self.command(command, deadline).await;
        // Also after an error: the command may have been applied.
        self.mark_bucket_stale(name);
        match reply? {
            (_, Reply::Done) => Ok(()),
            (_, other) => Err(applied_somehow(&other)),
        }
    }

    /// Propose with a session, so that a retry is applied once and a late duplicate never. What was certainly not
    /// applied is proposed again, as another command, until `deadline`.
    async fn command(&self, command: Command, deadline: Instant) -> Result<(u64, Reply), Error> {
        // A bound client names the id too, so that its command cannot change a later bucket of the same name.
        let command = match self.bound.filter(|_| command.named_bucket().is_some()) {
            Some(id) => Command::InBucket { id, command: wire::encode(&command) },
            None => command,
        };
        self.propose(wire::encode(&command).into(), deadline).await
    }

    /// The same for a command of level 9 or later. Below its version it is [`Error::Malformed`].
    async fn root_command(&self, command: RootCommand, deadline: Instant) -> Result<(u64, RootReply), Error> {
        self.propose(command.encode().into(), deadline).await
    }

    /// Propose an encoded command. Returns the revision of its answer, and the reply.
    async fn propose<R: serde::de::DeserializeOwned>(&self, bytes: Bytes, deadline: Instant) -> Result<(u64, R), Error> {
        // What a paused mirror takes is needed for a recovery, and so may be needed for the rise itself.
        if self.is_below_base() && !crate::root::pause::passes_pause(&bytes) {
            self.require_level_of(self.base_level(), deadline).await?;
        }
        loop {
            let turn = self.inner.sessions.begin(async || self.open_writer(deadline).await).await?;
            let answer = self.inner.groups.propose(ROOT, Some(turn.session()), bytes.clone(), deadline).await.map_err(error_of);
            drop(turn);
            match answer.and_then(|answer| applied(&answer)) {
                Ok((revision, reply)) => {
                    // A bucket view that is still on its way may predate this command.
                    self.caches().views.raise_floor(revision);
                    return Ok((revision, reply));
                }
                Err(Error::Unavailable(why)) if why.ends_with(crate::error::WRITES_PAUSED) => {
                    // That lasts until an operator acts. One pause remains, because background work retries at once.
                    let error = Error::Unavailable(crate::error::WRITES_PAUSED.into());
                    return pause(deadline, error.clone()).await.and(Err(error));
                }
                // These were certainly not applied. After an unknown outcome, a new proposal could apply the command twice.
                Err(error @ (Error::Unavailable(_) | Error::Busy)) => pause(deadline, error).await?,
                Err(error) => return Err(error),
            }
        }
    }

    /// A linearizable query. Returns the revision that it saw, and the reply.
    async fn query(&self, query: Query, deadline: Instant) -> Result<(u64, Reply), Error> {
        let answer = self.read(wire::encode(&query).into(), deadline).await?;
        let Answer { revision, result } = wire::decode(&answer).map_err(|error| Error::Malformed(error.to_string()))?;
        Ok((revision, result?))
    }

    /// The same as [`query`](Self::query), for a [`RootQuery`].
    async fn root_query(&self, query: RootQuery, deadline: Instant) -> Result<(u64, RootReply), Error> {
        decoded(&self.read(query.encode().into(), deadline).await?)
    }

    /// Send an encoded query. It changes nothing, so every failure is retried until `deadline`.
    async fn read(&self, bytes: Bytes, deadline: Instant) -> Result<Bytes, Error> {
        loop {
            match self.inner.groups.read(ROOT, bytes.clone(), deadline).await {
                Ok(answer) => return Ok(answer),
                Err(error) => pause(deadline, error_of(error)).await?,
            }
        }
    }

    fn caches(&self) -> MutexGuard<'_, Caches> {
        self.inner.caches()
    }
}

impl Inner {
    fn caches(&self) -> MutexGuard<'_, Caches> {
        self.caches.lock().expect("nothing panics under this lock")
    }
}

/// The fetched value, or the stale one if the root was unreachable.
fn or_stale<T>(fetched: Result<T, Error>, stale: Option<T>) -> Result<T, Error> {
    match (fetched, stale) {
        (Err(Error::Unavailable(_) | Error::Unknown(_) | Error::Busy), Some(stale)) => {
            runtime::probe!("placement: a stale answer served while the root could not be asked");
            Ok(stale)
        }
        (fetched, _) => fetched,
    }
}

/// Until when to wait for the root: not long, if a stale entry would do.
fn refresh_deadline(has_stale: bool, deadline: Instant) -> Instant {
    if has_stale { deadline.min(now() + REFRESH_TIMEOUT) } else { deadline }
}

/// Wait a little before the next attempt, or fail with `error` if there is no time for one.
async fn pause(deadline: Instant, error: Error) -> Result<(), Error> {
    if now() + RETRY_PAUSE >= deadline {
        return Err(error);
    }
    sleep(RETRY_PAUSE).await;
    Ok(())
}

/// Send reports to the leader one by one. A report that cannot be delivered in time is dropped.
async fn send_reports(leader: Arc<LeaderClient>, mut queue: Receiver<LeaderRequest>) {
    while let Some(ask) = queue.recv().await {
        if let Err(error) = leader.ask(&ask, now() + REPORT_AGE_MAX).await {
            tracing::warn!(?ask, %error, "cannot deliver a report to the root leader; the report is dropped");
        }
    }
}

/// Send heartbeats to one root node: at each interval, and as soon as a drive closes or opens.
async fn send_heartbeats(rpc: Rpc, to: NodeId, pulse: Arc<impl Fn() -> Heartbeat + Send + Sync>) {
    // When the last delivered heartbeat was sent, and which drives it reported as closed.
    let mut last: Option<(Instant, Vec<bool>)> = None;
    loop {
        let heartbeat = pulse();
        let closed: Vec<bool> = heartbeat.drives.iter().map(|drive| drive.closed.is_some()).collect();
        // At the poll that is nearest to the interval's end, which may come just before it.
        let due_by = now() + HEALTH_POLL_INTERVAL / 2;
        let is_due = last.as_ref().is_none_or(|(sent, reported)| *reported != closed || *sent + limits::HEARTBEAT <= due_by);
        if is_due {
            let sent = now();
            let meta = Bytes::from(wire::encode(&heartbeat));
            let deadline = sent + limits::HEARTBEAT;
            match rpc.call(to, Class::Control, HEARTBEAT, 0, meta, Vec::new(), deadline).await {
                Ok(_) => last = Some((sent, closed)),
                // `last` is unchanged, so the heartbeat is sent again.
                Err(error) => tracing::debug!(%to, %error, "a heartbeat was lost"),
            }
        }
        poll_pause(HEALTH_POLL_INTERVAL).await;
    }
}
