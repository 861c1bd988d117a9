//! Starts every role of a node on its drives, and stops them.
//!
//! A start has three phases: `membership` finds the node's cluster, `stores` opens replicas and slots, and `launch` spawns the tasks.
//! Before them, `rise` refuses to start a store of an earlier release if that would close a way back.
//! If a drive hangs, `skipping` repeats them without it, and `rejoining` takes it in later. So it does with a drive that lacks space.

pub mod adoption;
mod departure;
mod fingerprint;
pub mod founding;
mod identity_check;
pub mod joining;
mod launch;
mod leadership;
mod membership;
mod recollection;
mod rejoining;
mod renewal;
mod returning;
mod rise;
mod roll_call;
pub mod serving;
mod skipping;
mod stores;

use crate::endpoint::Readiness;
use crate::monitoring::ListenerState;
use control::Bootstrap;
use gateway::audit::AuditStream;
use identity_check::IdentityCheck;
use joining::Admissions;
use keys::secret_keys::SecretKeys;
use launch::Launch;
use membership::Membership;
use node_health::cause::CauseKind;
use node_health::mirror::FailoverAlarm;
use node_health::overview::ClusterView;
use node_local::discovery::Contacts;
use node_local::drives::{self, DriveFolder, RefusedDrive};
use node_local::map_follower::MapFollower;
use node_local::notes::map_note::MapNote;
use node_local::plural::count;
use node_local::progress_watch::{FoundNotes, ProgressWatch};
use node_local::report::Reporter;
use node_local::secrets::Secrets;
use node_local::settings::Settings;
use node_local::settings_keeper::SettingsKeeper;
use node_local::state_folder::StateFolder;
use protocol::NodeId;
use runtime::rpc::Rpc;
use runtime::sync::watch;
use runtime::task::Task;
use runtime::time;
use skipping::{SkippedDrive, StartingDrives};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use stores::Stores;

/// How long a stop waits for access logs to reach a drive.
const SPOOL_WAIT: Duration = Duration::from_secs(5);
/// The longest that a stop spends on indexes, which only shorten the next start.
const INDEX_WAIT: Duration = Duration::from_secs(3);

/// The running roles of a node. They end when this is dropped.
pub struct Roles {
    /// The replicas of this node.
    pub host: Arc<consensus::Host>,
    /// The slots of this node.
    pub storage: Arc<storage::Server>,
    /// The client of the root group.
    pub control: control::Client,
    /// The client of the slots of all nodes.
    pub shards: storage::Client,
    pub rpc: Rpc,
    /// Drives that are not used.
    pub refused: Vec<RefusedDrive>,
    /// Drives whose log was damaged at the start. Their shards are served.
    pub without_replicas: Vec<RefusedDrive>,
    pub ready: Readiness,
    /// The settings of the cluster, as they are in force on this node.
    pub live_settings: control::settings::LiveSettings,
    pub audit: Arc<AuditStream>,
    reporter: Arc<Reporter>,
    metrics: watch::Receiver<ListenerState>,
    spool: watch::Receiver<std::sync::Weak<gateway::Spool>>,
    follower: Arc<MapFollower>,
    admissions: Arc<Admissions>,
    identity: Arc<IdentityCheck>,
    alarm: FailoverAlarm,
    progress_watch: Arc<ProgressWatch>,
    _service: placement::Service,
    listener: Option<Task<()>>,
    tasks: Vec<Task<()>>,
    audit_writer: Task<()>,
}

/// Returns the present addresses and secrets; `None` if the node has stopped, or listens to no operator.
pub type ContactSource = Box<dyn Fn() -> Option<Contacts> + Send + Sync>;

/// A node cannot start.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("node {0} is not in the cluster's file")]
    NotListed(NodeId),
    #[error("node {node} has {} in the cluster's file, but was given {}", count(*.listed as u64, "drive"), count(*.given as u64, "folder"))]
    Drives { node: NodeId, listed: usize, given: usize },
    #[error("{0}")]
    Founding(String),
    /// The store is below the base level, and something objects to its rise.
    #[error("{0}")]
    Rise(String),
    #[error("{0}")]
    DuplicateDrive(drives::DuplicateDrive),
    #[error("none of the drives can be used:\n{}", lines(.0))]
    NoDrives(Vec<RefusedDrive>),
    #[error("cannot listen on {address}: {reason}{}", remedy(CauseKind::of_listener(.reason)))]
    Listen { address: SocketAddr, reason: String },
    #[error("the S3 front end cannot start: {0}{advice}", advice = remedy(CauseKind::of_listener(.0)))]
    Gateway(String),
}

fn lines(refused: &[RefusedDrive]) -> String {
    let line = |RefusedDrive { label, reason, .. }: &RefusedDrive| {
        // The other reasons end with their own advice.
        let kind = Some(CauseKind::of_drive(reason)).filter(|kind| matches!(kind, CauseKind::DriveReadOnly | CauseKind::DriveDenied));
        format!("  {label}: {reason}{}", remedy(kind))
    };
    refused.iter().map(line).collect::<Vec<_>>().join("\n")
}

fn remedy(kind: Option<CauseKind>) -> String {
    kind.map(|kind| format!(". {}", kind.remedy())).unwrap_or_default()
}

impl Roles {
    /// Mounts `drives`, recovers and runs. In a new cluster, this waits until all nodes have taken part in the bootstrap.
    /// A drive that stands still for 20 s is skipped until it answers.
    /// The caller carries out [automatic failovers](Self::failover_alarm).
    #[runtime::boxed]
    pub async fn start(mut settings: Settings, drives: Vec<DriveFolder>) -> Result<Roles, Error> {
        let untimed = settings.open_folder.clone();
        settings.open_folder = Arc::new(move |place| untimed(place).map(node_local::drives::instrument));
        let attempt = |drives, skipped| Roles::attempt(settings.clone(), drives, skipped);
        StartingDrives::new(drives).start(attempt).await
    }

    #[runtime::boxed]
    async fn attempt(mut settings: Settings, drives: Vec<DriveFolder>, skipped: Vec<SkippedDrive>) -> Result<Roles, Error> {
        if settings.has_base_level {
            let addresses = settings.addresses.clone().or_from(&settings.configured.map);
            let contacts = Contacts { addresses, ..Contacts::of(&settings.configured, settings.secrets.clone()) };
            rise::check(&settings, contacts, &drives).await?;
        }
        let mut member = Membership::establish(&mut settings, drives).await?;
        let mark = member.note.as_ref().and_then(|note| note.map.head.mark);
        let keeper =
            SettingsKeeper::open(&settings, member.map.cluster, member.mounted.iter().map(|drive| drive.disk.clone()).collect(), mark)
                .await;
        let live = keeper.live();
        let reached = FoundNotes::read(&member.mounted, settings.state.as_ref(), mark).await;
        let state_folder = StateFolder::new(settings.state.clone(), settings.state_opener.clone());
        // The note `mirror` goes on writing to this handle, whose timer shows whether the folder hangs.
        settings.state = state_folder.disk();
        let (mut mirror, fences) =
            recollection::read_mirror(&settings, member.note.as_ref(), &member.mounted, &member.fences, &reached.all).await;
        consensus::restore::merge_fences(&mut member.fences, fences);
        let stores = Stores::open(&settings, &mut member, mirror.record(), &reached.latest).await;
        mirror.enforce(&stores.host);
        let behaviour = live.behaviour();
        if behaviour.single_copy_writes && !behaviour.stand_in_rules().allows_single_copy() {
            tracing::warn!("ignoring `single_copy_writes`: `stand_ins = \"full-parity\"` overrides it");
        }
        member.listen_with_replicas(settings.listens).await?;
        let level_gate = stores.level_gate.clone();
        let service_options = placement::ServiceOptions { live: live.clone(), level_gate };
        // On every node: a replica of the root group may come to any.
        let service = placement::Service::start(
            member.rpc.clone(),
            stores.host.clone(),
            member.founded.clone(),
            stores.changes.clone(),
            service_options,
        );

        let (sender, ready) = watch::channel(None);
        let mut launch = Launch::follow_cluster(&settings, state_folder, &mut member, &stores, service.split_desk(), mirror, live.clone());
        launch.keep_settings(keeper);
        if let Some(keeper) = settings.secret_keeper.clone() {
            launch.follower.drive_table.set_secret_keeper(keeper);
        }
        // Before the slot repairer, whose first request tells the other nodes whether deletions must wait.
        let progress_watch = launch.watch_progress(reached);
        let copies_deferral = launch.follower.control.defer_deletions();
        let expiries = launch.walk_partitions(member.is_new_cluster);
        let (repairer, shards) = launch.keep_slots(&member, &ready);
        let (reporter, view, metrics) = launch.report(&mut member, &repairer, &ready).await;
        let alarm = launch.watch_mirror(settings.auto_failover);
        launch.watch_state_folder();
        launch.rejoin_drives(skipped, &repairer);
        launch.close_unwritable_drives(&view);
        launch.replace_drives(&view, &repairer);
        let keys = SecretKeys::new(&settings.secrets.store, member.map.cluster);
        launch.renew_keys(&reporter, &keys);
        launch.deliver_audit(&keys);
        launch.guard_copies(view, &keys);
        launch.copy_metadata(&reporter, &keys, &progress_watch, copies_deferral, repairer.record_check().clone(), member.is_new_cluster);
        launch.confirm_founding(std::mem::take(&mut member.mounted));
        let (spools, spool) = watch::channel(std::sync::Weak::new());
        let admissions = launch.serve(&member, &reporter, (shards.clone(), keys, expiries), sender, spools);
        let audit_writer = launch.write_audit();

        let Launch { follower, audit, tasks, .. } = launch;
        let Stores { host, storage, without_replicas, .. } = stores;
        let Membership { rpc, refused, identity, listener, .. } = member;
        Ok(Roles {
            host,
            storage,
            control: follower.control.clone(),
            shards,
            rpc,
            refused,
            without_replicas,
            ready,
            live_settings: live,
            audit,
            reporter,
            metrics,
            spool,
            follower,
            admissions,
            identity,
            alarm,
            progress_watch,
            _service: service,
            listener,
            tasks,
            audit_writer,
        })
    }

    /// Waits until S3 is served, and returns its address. The metrics address is known by then too.
    pub async fn ready(&self) -> Result<SocketAddr, Error> {
        let mut ready = self.ready.clone();
        let state = ready.wait_for(Option::is_some).await.expect("the serving task lives as long as the node");
        let served = state.clone().expect("waited for").map_err(Error::Gateway)?;
        drop(state);
        let _ = self.metrics.clone().wait_for(|listening| *listening != ListenerState::NotYet).await;
        Ok(served.address)
    }

    /// Waits until S3 is served, then opens the website port and returns its address. Fails if that is taken, or at a second call.
    pub async fn serve_websites(&self, website: &node_local::config::Website) -> Result<SocketAddr, Error> {
        self.ready().await?;
        let port = self.ready.borrow().iter().flatten().find_map(|served| served.websites.upgrade());
        let port = port.ok_or_else(|| Error::Gateway("it has stopped".to_owned()))?;
        let opened = port.open(website.listen).await;
        opened.map_err(|error| Error::Listen { address: website.listen, reason: error.to_string() })
    }

    /// The cluster's region, once S3 is served. It comes from the bootstrap record, not from this node's configuration.
    pub fn region(&self) -> Option<String> {
        self.ready.borrow().as_ref()?.as_ref().ok().map(|served| served.region.clone())
    }

    /// Accepts these cluster secrets from now on, and closes connections under any other. The store secret stays as it was.
    pub fn trust(&self, secrets: &Secrets) {
        secrets.apply(&self.rpc);
        self.admissions.secrets.send_modify(|known| *known = Secrets { store: known.store.clone(), ..secrets.clone() });
    }

    /// The root key on this node.
    pub fn root_key(&self) -> keys::root_key::RootKey {
        self.admissions.root_key.clone()
    }

    /// Returns a function that tells `status` why the credentials file is refused, or that it no longer is.
    pub fn credentials_reporter(&self) -> impl Fn(Option<String>) + use<> {
        let reporter = Arc::downgrade(&self.reporter);
        move |why| {
            if let Some(reporter) = reporter.upgrade() {
                reporter.note_refused_credentials(why);
            }
        }
    }

    /// The map as this node knows it; `None` until the cluster stores one.
    pub fn map_note(&self) -> Option<Arc<MapNote>> {
        self.follower.note()
    }

    /// The cluster as this node knows it now, and its bootstrap record.
    pub fn cluster(&self) -> (ClusterView, Bootstrap) {
        let founded = self.follower.founding.clone();
        let view = ClusterView {
            map: self.map_note().map_or_else(|| founded.map.clone(), |note| note.map.in_service()),
            partitions: founded.partitions.clone(),
            rpc: self.rpc.clone(),
            control: self.control.clone(),
            groups: self.host.client(),
        };
        (view, founded)
    }

    /// The secrets that are in force, as [`trust`](Self::trust) changes them.
    pub fn secrets(&self) -> watch::Receiver<Secrets> {
        self.admissions.secrets.subscribe()
    }

    /// How an operator's command in this process reaches the cluster.
    pub fn contacts(&self) -> ContactSource {
        let (follower, secrets) = (Arc::downgrade(&self.follower), self.secrets());
        Box::new(move || {
            let follower = follower.upgrade()?;
            let mut own = follower.rpc.address()?;
            if own.ip().is_unspecified() {
                own.set_ip(if own.is_ipv4() { std::net::Ipv4Addr::LOCALHOST.into() } else { std::net::Ipv6Addr::LOCALHOST.into() });
            }
            let mut addresses = follower.addresses.clone().or_from(&follower.founding.map);
            addresses.overrides.insert(follower.rpc.node(), own.to_string());
            let (note, secrets) = (follower.note().as_deref().cloned(), secrets.borrow().clone());
            Some(Contacts { configured: follower.founding.clone(), secrets, addresses, note })
        })
    }

    /// Says when this node is to fail over by itself.
    pub fn failover_alarm(&self) -> FailoverAlarm {
        self.alarm.clone()
    }

    /// Ends `task` with the roles' own.
    pub fn adopt(&mut self, task: Task<()>) {
        self.tasks.push(task);
    }

    /// A function that sets what the node reports as declared but not applied. While there is a line, the store is not well.
    pub fn unapplied_setter(&self) -> Box<dyn Fn(Vec<String>) + Send + Sync> {
        let reporter = Arc::downgrade(&self.reporter);
        Box::new(move |lines| {
            if let Some(reporter) = reporter.upgrade() {
                reporter.note_unapplied(lines);
            }
        })
    }

    /// A function that sets what the node reports about the MinIO whose folders it uses.
    pub fn minio_setter(&self) -> Box<dyn Fn(node_local::facts::MinioReport) + Send + Sync> {
        let reporter = Arc::downgrade(&self.reporter);
        Box::new(move |report| {
            if let Some(reporter) = reporter.upgrade() {
                reporter.note_minio(report);
            }
        })
    }

    /// The node's current report.
    pub fn report(&self) -> node_local::report::NodeReport {
        self.reporter.report()
    }

    /// The metrics address, if it is open.
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        match *self.metrics.borrow() {
            ListenerState::At(address) => Some(address),
            ListenerState::NotYet | ListenerState::Not => None,
        }
    }

    /// Give running requests 5 s, unless [`finish_requests`](Self::finish_requests) has, and cut the rest. Then hand leadership away,
    /// checkpoint, index the slots, and end.
    #[runtime::boxed]
    pub async fn shut_down(self) {
        self.finish_requests(Duration::ZERO, departure::REQUESTS_WAIT).await;
        self.cut_requests().await;
        let spool = self.spool.borrow().upgrade();
        if let Some(spool) = spool
            && time::timeout(SPOOL_WAIT, spool.flush()).await.is_err()
        {
            tracing::warn!("the last lines of access logs are lost: their drive does not answer");
        }
        if let Err(error) = self.follower.control.write_key_uses(time::now() + departure::KEY_USES_WAIT).await {
            tracing::info!(%error, "the uses of access keys on this node in its last hour may not be recorded");
        }
        let Roles { host, listener, tasks, storage, _service, follower, progress_watch, audit, audit_writer, .. } = self;
        drop(tasks);
        progress_watch.note_stop().await;
        drop(_service);
        let drives = departure::StoppingDrives::of(&follower);
        let leaving = async {
            // Leaders must hear their followers to hand over.
            host.shut_down().await;
            drop(listener);
            // Only now, when no command can bring an audit record any more.
            audit.stop().await;
        };
        let closing = futures::future::join(leaving, storage.index_tails(INDEX_WAIT));
        drives.abandon_stalled_during(&host, closing).await;
        drop(audit_writer);
        follower.leave().await;
        drop(storage);
    }
}
