//! Starts every role of a node on its drives, and stops them.

mod departure;
mod fingerprint;
pub mod founding;
mod identity_check;
pub mod joining;
mod leadership;
mod recollection;
mod renewal;
pub mod serving;

use crate::backup::BackupClient;
use crate::drives::drive_watch;
use crate::drives::replacement::DriveReplacer;
use crate::drives::spare_watch::SpareWatch;
use crate::drives::{self, DriveFolder, DriveTable, MountedDrive, RefusedDrive};
use crate::file_edits;
use crate::health::metrics::{self, ListenerState};
use crate::health::overview::ClusterView;
use crate::health::report::Reporter;
use crate::look_alikes;
use crate::map_follower::MapFollower;
use crate::notes::level_note;
use crate::notes::map_note::MapNote;
use crate::plural::count;
use crate::raft_groups;
use crate::secrets::Secrets;
use crate::settings::{Bootstrap, ListenPolicy, LocalSettings, Settings};
use fingerprint::FingerprintCheck;
use founding::FoundingState;
use identity_check::IdentityCheck;
use joining::Admissions;
use leadership::{leads_root, led};
use placement::Heartbeat;
use protocol::{DriveId, GroupId, NodeId, ROOT};
use recollection::{Recollection, introduce, open_rpc, recollect};
use runtime::rpc::Rpc;
use runtime::sync::watch;
use runtime::task::{self, Task};
use runtime::time;
use serving::{HeldBytes, Local, Readiness, S3Endpoint, WRITER_TRY, serve_s3};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The pause before other nodes are asked again.
const VERIFY_INTERVAL: Duration = Duration::from_secs(1);
/// How long a stop waits for access logs to reach a drive.
const SPOOL_WAIT: Duration = Duration::from_secs(5);

/// The running roles of a node. They end when this is dropped.
pub struct Roles {
    /// The replicas of this node.
    pub host: Arc<consensus::Host>,
    /// The slots of this node.
    pub storage: Arc<storage::Server>,
    /// The client of the root group.
    pub placement: placement::Client,
    /// The client of the slots of all nodes.
    pub shards: storage::Client,
    pub rpc: Rpc,
    /// Drives that are not used.
    pub refused: Vec<RefusedDrive>,
    /// Drives whose log was damaged at the start. Their shards are served.
    pub without_replicas: Vec<RefusedDrive>,
    pub ready: Readiness,
    reporter: Arc<Reporter>,
    metrics: watch::Receiver<ListenerState>,
    follower: Arc<MapFollower>,
    admissions: Arc<Admissions>,
    identity: Arc<IdentityCheck>,
    _service: placement::Service,
    listener: Option<Task<()>>,
    tasks: Vec<Task<()>>,
}

/// A node cannot start.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("node {0} is not in the cluster's file")]
    NotListed(NodeId),
    #[error("node {node} has {} in the cluster's file, but was given {}", count(*.listed as u64, "drive"), count(*.given as u64, "folder"))]
    Drives { node: NodeId, listed: usize, given: usize },
    #[error("{0}")]
    Founding(String),
    #[error("{0}")]
    DuplicateDrive(drives::DuplicateDrive),
    #[error("none of the drives can be used:\n{}", lines(.0))]
    NoDrives(Vec<RefusedDrive>),
    #[error("cannot listen on {address}: {reason}")]
    Listen { address: SocketAddr, reason: String },
    #[error("the S3 front end cannot start: {0}")]
    Gateway(String),
}

fn lines(refused: &[RefusedDrive]) -> String {
    refused.iter().map(|refused| format!("  {}: {}", refused.label, refused.reason)).collect::<Vec<_>>().join("\n")
}

impl Roles {
    /// Mounts `drives`, recovers and runs. In a new cluster, this waits until all nodes have taken part in the bootstrap.
    #[runtime::boxed]
    pub async fn start(mut settings: Settings, drives: Vec<DriveFolder>, mut local: LocalSettings) -> Result<Roles, Error> {
        local.addresses = local.addresses.or_from(&settings.configured.map);
        let drives = drive_watch::with_timers(drives, &mut settings.open_folder);
        let places = drives.iter().map(|disk| disk.as_ref().ok().map(Arc::downgrade)).collect();
        let Recollection { mut mounted, mut refused, pending, standing, note, fences } = recollect(&settings, &local, drives).await?;
        local.addresses = local.addresses.or_from(&standing.founding().map);
        let rpc = open_rpc(&settings, &local, standing.founding(), note.as_ref())?;
        let level = level_note::read(&mounted).await.max(if note.is_some() { placement::level::LEVEL_5 } else { 1 });
        placement::level::refuse_older(&rpc, level);
        let (mut tasks, mut listener, identity) = (Vec::new(), None, IdentityCheck::new(&rpc));
        let is_new_cluster = matches!(standing, FoundingState::New(_));
        let listens_early = !matches!(standing, FoundingState::Founded(_));
        if listens_early {
            // The others ask this node as well. Once there are replicas, it listens only when they can be served.
            listener = listen(&rpc, settings.listens).await?;
        }
        let founded = founding::settle(&rpc, standing, &mut mounted, &refused).await.map_err(Error::Founding)?;
        recollection::judge(&founded, note.as_ref(), settings.node, &mut mounted, &mut refused);
        refused.retain(|drive| !pending.contains(&drive.label));
        if mounted.is_empty() && note.is_none() {
            return Err(Error::NoDrives(refused));
        }
        for fault in &settings.faults {
            tracing::warn!(%fault, "ignoring an invalid part of the configuration");
        }
        let differences = file_edits::advice(&founded, note.as_ref().map(|note| &note.map), &settings.configured);
        for difference in &differences {
            tracing::warn!(difference, "ignoring an edit of the cluster file");
        }
        let not_in_force = settings.faults.iter().map(ToString::to_string).chain(differences).collect();
        let map = &note.as_ref().map_or_else(|| founded.map.clone(), |note| note.map.in_service());
        if let Some(warning) = look_alikes::warning(map) {
            tracing::warn!("{warning}");
        }
        introduce(&rpc, &local, &founded, note.as_ref());
        identity.begin(!mounted.is_empty());

        let groups = raft_groups::groups(&founded);
        let host_drives = mounted.iter().map(host_drive).collect();
        let changes = placement::Changes::default();
        let machine = fed(settings.machine, changes.clone());
        let (host, failed) =
            consensus::Host::open_fenced(settings.consensus.clone(), rpc.clone(), host_drives, groups, fences, machine).await;
        let host = Arc::new(host);
        let mut without_replicas = Vec::new();
        for (drive, error) in failed {
            // What a damaged log held is lost, votes and all, so that its replicas never run again. Slots do not depend on it.
            let slots_remain = matches!(error, consensus::Error::Damaged { .. });
            note_refused(if slots_remain { &mut without_replicas } else { &mut refused }, &mounted, drive, &error.to_string());
        }
        mark_first_start(&mounted, &mut refused, &without_replicas).await;
        let drives = mounted.iter().map(|drive| (drive.identity.drive, drive.disk.clone())).collect();
        let (storage, failed) = storage::Server::open(&rpc, drives).await;
        let storage = Arc::new(storage);
        for (drive, error) in failed {
            note_refused(&mut refused, &mounted, drive, &error.to_string());
        }
        for drive in &refused {
            tracing::error!(drive = %drive.label, reason = %drive.reason, "drive refused");
        }
        for drive in &without_replicas {
            storage.full_scrubs().suspect(drive.drive);
            tracing::error!(drive = %drive.label, reason = %drive.reason, "the drive's metadata replicas cannot run; its shards are still served");
        }

        if !listens_early {
            listener = listen(&rpc, settings.listens).await?;
        }
        // On every node: a replica of the root group may come to any.
        let service =
            placement::Service::start_with(rpc.clone(), host.clone(), founded.clone(), changes, settings.rebuild_after, settings.stand_ins);
        let placement = placement::Client::new(rpc.clone(), host.client());
        placement.learn_level(level);
        let job = |name| rpc.jobs().job(name);
        tasks.push(
            job("follow-level").spawn_vital(level_note::keep(placement.clone(), mounted.iter().map(|drive| drive.disk.clone()).collect())),
        );
        tasks.push(job("follow-level").spawn_vital(level_note::allow_large_slots(placement.clone(), Arc::downgrade(&storage))));
        let drive_table = DriveTable::new(places, &mounted, &refused, &without_replicas);
        // The first heartbeat must know the free space.
        drive_table.health(&BTreeSet::new());
        tasks.push(task::spawn(drive_watch::run(job("watch-drives"), drive_table.clone(), host.clone(), storage.clone())));
        tasks.push(placement.heartbeat(pulse(settings.node, drive_table.clone(), host.clone())));
        tasks.push(placement.watch());
        let follower = Arc::new(MapFollower {
            founding: founded.clone(),
            local,
            rpc: rpc.clone(),
            placement: placement.clone(),
            groups: host.client(),
            drive_table: drive_table.clone(),
            host: Arc::downgrade(&host),
            storage: Arc::downgrade(&storage),
            identities: mounted.iter().map(|drive| drive.identity).collect(),
            note: watch::channel(note.map(Arc::new)).0,
            written: watch::channel(0).0,
            written_fences: Default::default(),
        });
        tasks.push(job("follow-map").spawn_vital(follower.clone().run()));

        let (sender, ready) = watch::channel(None);
        let (walks, every, day_ms) = (metadata::Walks::new(host.client()), settings.lifecycle_every, settings.gateway.day_ms);
        let (walker, expiries) =
            repair::carry_out_lifecycles_and_tiers(placement.clone(), walks, every, day_ms, led(&host, &founded.partitions));
        tasks.push(walker);
        tasks.push(task::spawn(repair::seed_usage(
            placement.clone(),
            metadata::Walks::new(host.client()),
            led(&host, &founded.partitions),
        )));
        tasks.extend(is_new_cluster.then(|| job("start").spawn_vital(placement.clone().seed_upload_expiry())));

        let groups = host.client();
        let clients = (placement.clone(), storage::Client::new(rpc.clone()));
        let walks = metadata::Walks::new(host.client());
        let served = ready.clone();
        let reading = move || served.borrow().iter().flatten().map(|served: &S3Endpoint| served.reads.oldest()).max().unwrap_or_default();
        let (partitions, client) = (founded.partitions.clone(), clients.1.clone());
        let keeper = repair::Keeper::new(settings.node, placement.clone(), client, storage.clone(), walks.clone(), partitions, reading);
        let auditor = repair::Auditor {
            node: settings.node,
            placement: placement.clone(),
            storage: clients.1.clone(),
            walks: walks.clone(),
            partitions: founded.partitions.clone(),
            round: settings.scrub_within,
            after: settings.audit_after,
        };
        tasks.push(auditor.run_and_report(keeper.losses().clone()));
        tasks.push(keeper.inventory().adopt_volumes(leads_root(&host)));
        tasks.push(keeper.inventory().remove_volumes(keeper.losses().clone(), leads_root(&host)));
        tasks.push(keeper.inventory().write_off_volumes(keeper.losses().clone(), leads_root(&host)));
        let renewing = crate::drives::lost_logs::renew(host.clone(), drive_table.clone(), keeper.inventory(), &mounted, &without_replicas);
        tasks.push(job("renew-logs").spawn_vital(renewing));
        tasks.push(job("restore").spawn_vital(crate::restore::agent::serve(&host, &follower)));
        tasks.push(task::spawn(crate::health::mirror::watch(job(crate::health::mirror::JOB), follower.clone())));
        tasks.push(task::spawn(keeper.inventory().name_buckets(led(&host, &founded.partitions))));
        tasks.push(keeper.prove_records(settings.scrub_within, led(&host, &founded.partitions)));
        let collector =
            repair::Collector { placement: placement.clone(), storage: clients.1.clone(), walks, after: settings.collect_after };
        tasks.push(collector.run(led(&host, &founded.partitions), BTreeSet::new));
        let pace = repair::ComparisonSchedule { round: settings.scrub_within, strays_stay: settings.rebuild_after.drive };
        tasks.push(keeper.run(pace));
        tasks.push(job("check-identity").spawn_vital(identity.clone().run(follower.clone(), Arc::downgrade(&keeper))));
        tasks.push(keeper.follow_map(consensus::inspect::stored_replicas));
        let rounds = Arc::<storage::Rounds>::default();
        tasks.push(storage::scrub(storage.clone(), settings.scrub_within, rounds.clone()));
        let reporter = Reporter::new(drive_table.clone(), &host, &storage, &keeper, rounds, not_in_force);
        reporter.note_stand_ins(settings.stand_ins);
        tasks.push(reporter.run(&rpc));
        let faults = settings.faults.iter().map(ToString::to_string).collect();
        tasks.push(job("follow-map").spawn_vital(report_edits(follower.clone(), reporter.clone(), settings.configured.clone(), faults)));
        let view = ClusterView {
            map: map.clone(),
            partitions: founded.partitions.clone(),
            rpc: rpc.clone(),
            placement: placement.clone(),
            groups: host.client(),
        };
        let source = metrics::Source::new(reporter.clone(), view.clone(), ready.clone(), &host, &storage);
        let (metrics, telling) = metrics::start(settings.metrics, source).await;
        tasks.push(job("serve-metrics").spawn_vital(telling));
        let (led, leads_root) = (Box::new(led(&host, &founded.partitions)), Box::new(leads_root(&host)));
        let state = follower.local.state.clone();
        let local = Local {
            pace: storage.pace().clone(),
            drive_table: drive_table.clone(),
            state,
            led,
            leads_root,
            expiries,
            identity: identity.clone(),
        };
        let replacer = DriveReplacer {
            node: settings.node,
            founding: founded.clone(),
            open: settings.open_folder.clone(),
            drive_table,
            placement: placement.clone(),
            storage: storage.clone(),
            host: host.clone(),
            rpc: rpc.clone(),
            follower: follower.clone(),
            spares: SpareWatch::new(view.clone()),
        };
        tasks.push(job("replace-drives").spawn_vital(replacer.run()));
        let secret_keys = gateway::secret_keys::SecretKeys::new(&settings.secrets.store, map.cluster);
        let backups = BackupClient { rpc: rpc.clone(), placement: placement.clone(), groups: host.client(), keys: secret_keys.clone() };
        let leads = self::leads_root(&host);
        let (verifying, keys, is_leader) = (view.clone(), secret_keys.clone(), leads.clone());
        tasks.push(task::spawn(job("verify-replicas").keep(move || verifying.link_verifier(&keys).verify_daily(is_leader.clone()))));
        tasks.push(task::spawn(job("back-up").keep(move || backups.clone().run(leads.clone()))));
        let joined = founded.map.node(settings.node).is_none().then(|| follower.clone());
        tasks.push(job("start").spawn_vital(confirm(placement.clone(), founded, mounted)));
        let held = gateway::encryption::keys::StoreKey::new(&secret_keys).fingerprint();
        let admissions = Admissions::start(follower.clone(), &settings, held);
        let check =
            FingerprintCheck { placement: placement.clone(), reporter: reporter.clone(), held, is_shared: settings.secrets.is_undivided() };
        let serving = serve_s3(settings.gateway, placement, groups, clients.1.clone(), secret_keys, local, sender);
        tasks.push(job("serve-s3").spawn_vital(async move {
            if let Some(follower) = joined {
                follower.until_listed().await;
                follower.until_added(&pending).await;
            }
            check.before(serving).await;
        }));
        Ok(Roles {
            host,
            storage,
            placement: clients.0,
            shards: clients.1,
            rpc,
            refused,
            without_replicas,
            ready,
            reporter,
            metrics,
            follower,
            admissions,
            identity,
            _service: service,
            listener,
            tasks,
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
    pub async fn serve_websites(&self, website: &crate::config::Website) -> Result<SocketAddr, Error> {
        self.ready().await?;
        let port = self.ready.borrow().iter().flatten().find_map(|served| served.websites.upgrade());
        let port = port.ok_or_else(|| Error::Gateway("it has stopped".to_owned()))?;
        let opened = port.open(website.listen, &website.domains).await;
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
            placement: self.placement.clone(),
            groups: self.host.client(),
        };
        (view, founded)
    }

    /// The secrets that are in force, as [`trust`](Self::trust) changes them.
    pub fn secrets(&self) -> watch::Receiver<Secrets> {
        self.admissions.secrets.subscribe()
    }

    /// Ends `task` with the roles' own.
    pub fn adopt(&mut self, task: Task<()>) {
        self.tasks.push(task);
    }

    /// The node's current report.
    pub fn report(&self) -> crate::health::report::Report {
        self.reporter.report()
    }

    /// The metrics address, if it is open.
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        match *self.metrics.borrow() {
            ListenerState::At(address) => Some(address),
            ListenerState::NotYet | ListenerState::Not => None,
        }
    }

    /// Memory held for requests in progress.
    pub fn held(&self) -> HeldBytes {
        HeldBytes::now(&self.ready, &self.rpc, &self.host, &self.storage)
    }

    /// Give running requests 5 s, unless [`finish_requests`](Self::finish_requests) has, hand leadership away, checkpoint, and end.
    #[runtime::boxed]
    pub async fn shut_down(self) {
        self.finish_requests(Duration::ZERO, departure::REQUESTS_WAIT).await;
        let spool = self.ready.borrow().iter().flatten().find_map(|served| served.spool.upgrade());
        if let Some(spool) = spool
            && time::timeout(SPOOL_WAIT, spool.flush()).await.is_err()
        {
            tracing::warn!("the last lines of access logs are lost: their drive does not answer");
        }
        let Roles { host, listener, tasks, storage, _service, follower, .. } = self;
        drop(tasks);
        drop(_service);
        // Leaders must hear their followers to hand over.
        host.shut_down().await;
        drop(listener);
        follower.leave().await;
        drop(storage);
    }
}

/// The machines of a node, of which the root group's feeds `changes`.
fn fed(
    machine: fn(GroupId) -> Arc<dyn consensus::StateMachine>,
    changes: placement::Changes,
) -> impl Fn(GroupId) -> Arc<dyn consensus::StateMachine> {
    move |group| if group == ROOT { changes.fed_by(machine(group)) } else { machine(group) }
}

/// Keeps the report's list of ignored settings current: a command may bring the map into line with the file.
async fn report_edits(follower: Arc<MapFollower>, reporter: Arc<Reporter>, configured: Bootstrap, faults: Vec<String>) {
    let mut notes = follower.note.subscribe();
    loop {
        let edits = file_edits::advice(&follower.founding, notes.borrow_and_update().as_ref().map(|note| &note.map), &configured);
        reporter.note_not_in_force([faults.clone(), edits].concat());
        notes.changed().await.expect("the follower is held here");
    }
}

async fn listen(rpc: &Rpc, listens: ListenPolicy) -> Result<Option<Task<()>>, Error> {
    if listens == ListenPolicy::Never {
        return Ok(None);
    }
    match rpc.listen().await {
        Ok(task) => Ok(Some(rpc.jobs().job("serve-rpc").spawn_vital(task))),
        Err(error) if listens == ListenPolicy::IfPossible => {
            tracing::warn!(%error, "`keepstone status` cannot reach this process until it restarts: no port could be opened");
            Ok(None)
        }
        Err(error) => Err(Error::Listen { address: rpc.listens_at(), reason: error.to_string() }),
    }
}

fn host_drive(drive: &MountedDrive) -> consensus::HostDrive {
    let bootstrap = if drive.first_start { consensus::Bootstrap::First } else { consensus::Bootstrap::Again };
    consensus::HostDrive { drive: drive.identity.drive, disk: drive.disk.clone(), bootstrap }
}

fn note_refused(refused: &mut Vec<RefusedDrive>, mounted: &[MountedDrive], drive: DriveId, reason: &str) {
    let label = mounted.iter().find(|mounted| mounted.identity.drive == drive).map_or("?", |mounted| mounted.disk.label());
    // Errors of drives begin with the drive's name.
    let reason = drives::without_label(label, reason);
    refused.push(RefusedDrive { drive, label: label.to_string(), reason: reason.to_string() });
}

async fn mark_first_start(mounted: &[MountedDrive], refused: &mut Vec<RefusedDrive>, without_replicas: &[RefusedDrive]) {
    for drive in mounted.iter().filter(|drive| drive.first_start) {
        let id = drive.identity.drive;
        if refused.iter().chain(without_replicas).any(|refused| refused.drive == id) {
            continue;
        }
        let disk = drive.disk.clone();
        if let Err(error) = runtime::disk::run(&drive.disk, move || drives::mark_replicas_created(&disk)).await {
            note_refused(refused, mounted, id, &error.to_string());
        }
    }
}

/// Compares this node's bootstrap record with the root group's, and corrects it.
async fn confirm(placement: placement::Client, founded: Bootstrap, mut drives: Vec<MountedDrive>) {
    let stored = loop {
        match placement.founding(time::now() + WRITER_TRY).await {
            Ok(stored) => break stored,
            Err(_) => time::sleep(VERIFY_INTERVAL).await,
        }
    };
    let differences = stored.differences(&founded);
    if !differences.is_empty() {
        founding::correct(&mut drives, &stored).await;
        let differences = differences.join("; ");
        tracing::error!(differences, "corrected a wrong bootstrap record on the drives: restart this node");
    }
}

/// What heartbeats say of this node's drives and replicas.
fn pulse(node: NodeId, drive_table: Arc<DriveTable>, host: Arc<consensus::Host>) -> impl Fn() -> Heartbeat + Send + Sync + 'static {
    let incarnation = runtime::entropy::u64();
    move || {
        let drives = drive_table.last_health(&host.failed_drives());
        let to_be_replaced = host.to_be_replaced(placement::TO_BE_REPLACED_MAX);
        let refounded = host.recovered_groups(placement::REFOUNDED_MAX);
        Heartbeat { node, incarnation, drives, clock_ms: time::wall_ms(), to_be_replaced, refounded }
    }
}
