//! A node: every role on its drives. Two callers start one: the `keepstone` binary and the simulator.

use crate::drives::{self, DriveFolder, DriveTable, MountedDrive, RefusedDrive};
use crate::fingerprint::FingerprintCheck;
use crate::founding::{self, FoundingState};
use crate::metrics::{self, ListenerState};
use crate::overview::ClusterView;
use crate::plural::count;
use crate::replacement::{self, DriveReplacer};
use crate::report::Reporter;
use crate::secrets::Secrets;
use crate::serving::{HeldBytes, Local, Readiness, S3Endpoint, WRITER_TRY, serve_s3};
use crate::settings::{Bootstrap, ListenPolicy, Settings};
use crate::spare_watch::SpareWatch;
use crate::{drive_watch, founding_note, level_note, look_alikes, operator, raft_groups};
use placement::Heartbeat;
use protocol::{ClusterMap, DriveId, GroupId, NodeId, ROOT, Volume, VolumeId};
use runtime::rpc::{self, Rpc};
use runtime::sync::watch;
use runtime::task::{self, Task};
use runtime::time::{self, Instant};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The pause before other nodes are asked again.
const VERIFY_INTERVAL: Duration = Duration::from_secs(1);
/// How long a stop waits for access logs to reach a drive.
const SPOOL_WAIT: Duration = Duration::from_secs(5);
/// Attempts to replace all drives of a new machine.
const RENEWALS: usize = 60;

/// A running node; ends when dropped.
pub struct Node {
    host: Arc<consensus::Host>,
    storage: Arc<storage::Server>,
    clients: (placement::Client, storage::Client),
    rpc: Rpc,
    refused: Vec<RefusedDrive>,
    without_replicas: Vec<RefusedDrive>,
    ready: Readiness,
    reporter: Arc<Reporter>,
    metrics: watch::Receiver<ListenerState>,
    _service: placement::Service,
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

impl Node {
    /// Mounts `drives`, recovers and runs. Returns before the node is part of a quorum; [`ready`](Self::ready) waits for S3. In a new
    /// cluster, this waits until all nodes have taken part in the bootstrap.
    pub async fn start(mut settings: Settings, drives: Vec<DriveFolder>) -> Result<Node, Error> {
        let drives = drive_watch::with_timers(drives, &mut settings.open_folder);
        let given = drives.len();
        renew(&settings, &drives).await;
        let places = drives.iter().map(|disk| disk.as_ref().ok().map(Arc::downgrade)).collect();
        let (mut mounted, mut refused) = mount(&settings, drives).await.map_err(Error::DuplicateDrive)?;
        if mounted.is_empty() {
            return Err(Error::NoDrives(refused));
        }
        let standing = standing(&settings, &mounted, given).await?;
        let rpc = Rpc::new(rpc_settings(&settings, standing.founding())?);
        settings.secrets.apply(&rpc);
        let level = level_note::read(&mounted).await;
        placement::level::refuse_older(&rpc, level);
        let mut tasks = Vec::new();
        let listens_early = !matches!(standing, FoundingState::Founded(_));
        if listens_early {
            // The others ask this node as well. Once there are replicas, it listens only when they can be served.
            tasks.extend(listen(&rpc, settings.listens).await?);
        }
        let founded = founding::settle(&rpc, standing, &mut mounted, &refused).await.map_err(Error::Founding)?;
        drives::judge_by(&founded, settings.node, &mut mounted, &mut refused);
        if mounted.is_empty() {
            return Err(Error::NoDrives(refused));
        }
        for fault in &settings.faults {
            tracing::warn!(%fault, "ignoring an invalid part of the configuration");
        }
        let differences = founded.differences(&settings.configured);
        for difference in &differences {
            tracing::warn!(difference, "ignoring a setting that cannot change after bootstrap");
        }
        let not_in_force = settings.faults.iter().map(ToString::to_string).chain(differences).collect();
        let map = &founded.map;
        if let Some(warning) = look_alikes::warning(map) {
            tracing::warn!("{warning}");
        }
        for (node, address) in addresses(map, &settings.configured) {
            rpc.introduce(node, address);
        }

        let groups = raft_groups::groups(&founded);
        let host_drives = mounted.iter().map(host_drive).collect();
        let changes = placement::Changes::default();
        let machine = fed(settings.machine, changes.clone());
        let (host, failed) = consensus::Host::open_with(settings.consensus.clone(), rpc.clone(), host_drives, groups, machine).await;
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
            tasks.extend(listen(&rpc, settings.listens).await?);
        }
        // On every node: a replica of the root group may come to any.
        let service =
            placement::Service::start_with(rpc.clone(), host.clone(), founded.clone(), changes, settings.rebuild_after, settings.stand_ins);
        let placement = placement::Client::new(rpc.clone(), host.client());
        placement.learn_level(level);
        tasks.push(task::spawn(level_note::keep(placement.clone(), mounted.iter().map(|drive| drive.disk.clone()).collect())));
        let drive_table = DriveTable::new(places, &mounted, &refused, &without_replicas);
        // The first heartbeat must know the free space.
        drive_table.health(&BTreeSet::new());
        tasks.push(task::spawn(drive_watch::run(drive_table.clone(), host.clone(), storage.clone())));
        tasks.push(placement.heartbeat(pulse(settings.node, drive_table.clone(), host.clone())));
        tasks.push(placement.watch());

        let (sender, ready) = watch::channel(None);
        let (walks, every) = (metadata::Walks::new(host.client()), settings.lifecycle_every);
        let (walker, expiries) = repair::carry_out_and_report_lifecycles(placement.clone(), walks, every, led(&host, &founded.partitions));
        tasks.push(walker);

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
        tasks.push(keeper.inventory().write_off_volumes(keeper.losses().clone(), leads_root(&host)));
        tasks.push(crate::lost_logs::renew(host.clone(), drive_table.clone(), keeper.inventory(), &mounted, &without_replicas));
        tasks.push(keeper.prove_records(settings.scrub_within, led(&host, &founded.partitions)));
        let collector =
            repair::Collector { placement: placement.clone(), storage: clients.1.clone(), walks, after: settings.collect_after };
        tasks.push(collector.run(led(&host, &founded.partitions), BTreeSet::new));
        let pace = repair::ComparisonSchedule { round: settings.scrub_within, strays_stay: settings.rebuild_after.drive };
        tasks.push(keeper.run(pace));
        let rounds = Arc::<storage::Rounds>::default();
        tasks.push(storage::scrub(storage.clone(), settings.scrub_within, rounds.clone()));
        let reporter = Reporter::new(drive_table.clone(), &host, &storage, &keeper, rounds, not_in_force);
        reporter.note_stand_ins(settings.stand_ins);
        tasks.push(reporter.run(&rpc));
        let view = ClusterView {
            map: founded.map.clone(),
            partitions: founded.partitions.clone(),
            rpc: rpc.clone(),
            placement: placement.clone(),
            groups: host.client(),
        };
        let source = metrics::Source::new(reporter.clone(), view.clone(), ready.clone(), &host, &storage);
        let (metrics, telling) = metrics::start(settings.metrics, source).await;
        tasks.push(telling);
        let (led, leads_root) = (Box::new(led(&host, &founded.partitions)), Box::new(leads_root(&host)));
        let local = Local { pace: storage.pace().clone(), drive_table: drive_table.clone(), led, leads_root, expiries };
        let replacer = DriveReplacer {
            node: settings.node,
            founding: founded.clone(),
            open: settings.open_folder.clone(),
            drive_table,
            placement: placement.clone(),
            storage: storage.clone(),
            host: host.clone(),
            rpc: rpc.clone(),
            spares: SpareWatch::new(view),
        };
        tasks.push(task::spawn(replacer.run()));
        let secret_keys = gateway::secret_keys::SecretKeys::new(&settings.secrets.store, map.cluster);
        tasks.push(task::spawn(confirm(placement.clone(), founded, mounted)));
        let held = gateway::encryption::keys::StoreKey::new(&secret_keys).fingerprint();
        let check =
            FingerprintCheck { placement: placement.clone(), reporter: reporter.clone(), held, is_shared: settings.secrets.is_undivided() };
        let serving = serve_s3(settings.gateway, placement, groups, clients.1.clone(), secret_keys, local, sender);
        tasks.push(task::spawn(check.before(serving)));
        Ok(Node { host, storage, clients, rpc, refused, without_replicas, ready, reporter, metrics, _service: service, tasks })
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
    }

    /// The node's current report.
    pub fn report(&self) -> crate::report::Report {
        self.reporter.report()
    }

    /// Where it listens to other nodes and operators, if it does.
    pub fn rpc_address(&self) -> Option<SocketAddr> {
        self.rpc.address()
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

    /// Drives that are not used, and why.
    pub fn refused(&self) -> &[RefusedDrive] {
        &self.refused
    }

    /// Drives whose shards are served and whose replicas are not, as their log was damaged at the start, and why.
    pub fn without_replicas(&self) -> &[RefusedDrive] {
        &self.without_replicas
    }

    /// The replicas of this node.
    pub fn host(&self) -> &consensus::Host {
        &self.host
    }

    /// The slots of this node.
    pub fn storage(&self) -> &storage::Server {
        &self.storage
    }

    /// The cached buckets and volumes that a watch on the root group keeps current.
    pub fn covered(&self) -> (Vec<Arc<placement::Bucket>>, Vec<Arc<Volume>>) {
        self.clients.0.covered()
    }

    /// The cached identities, or `None` unless a watch keeps them current.
    pub fn covered_identities(&self) -> Option<Vec<placement::Identity>> {
        self.clients.0.covered_identities()
    }

    /// Seals a volume and fences its slots. Every rewrite of a volume begins with this.
    pub async fn seal_volume(&self, volume: VolumeId, deadline: Instant) -> Result<repair::SealedVolume, repair::Error> {
        let (placement, storage) = &self.clients;
        repair::seal(placement, storage, volume, deadline).await
    }

    /// Declares a drive permanently lost. Its replicas are rebuilt elsewhere.
    pub async fn lose_drive(&self, drive: DriveId, deadline: Instant) -> Result<(), placement::Error> {
        self.clients.0.lose_drive(drive, deadline).await
    }

    /// Stop serving, hand leadership away, checkpoint, and end.
    pub async fn shut_down(self) {
        let spool = self.ready.borrow().iter().flatten().find_map(|served| served.spool.upgrade());
        if let Some(spool) = spool
            && time::timeout(SPOOL_WAIT, spool.flush()).await.is_err()
        {
            tracing::warn!("the last lines of access logs are lost: their drive does not answer");
        }
        let Node { host, tasks, storage, _service, .. } = self;
        drop(tasks);
        drop(_service);
        host.shut_down().await;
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

/// The node's bootstrap state, from what its drives hold.
async fn standing(settings: &Settings, mounted: &[MountedDrive], given: usize) -> Result<FoundingState, Error> {
    let has_run = mounted.iter().any(|drive| drive.has_had_replicas);
    if let Some(noted) = mounted.iter().find_map(|drive| drive.founding.clone()) {
        return Ok(if has_run { FoundingState::Founded(noted) } else { FoundingState::Noting(noted) });
    }
    if has_run {
        for drive in mounted {
            let (disk, id) = (drive.disk.clone(), drive.identity.drive);
            if let Some(stored) = runtime::disk::run(&drive.disk, move || founding_note::stored(&disk, id)).await {
                return Ok(FoundingState::Founded(stored));
            }
        }
        return Ok(FoundingState::Unsure(settings.configured.clone()));
    }
    let configured = &settings.configured;
    let listed = configured.map.node(settings.node).ok_or(Error::NotListed(settings.node))?.drives.len();
    if listed != given {
        return Err(Error::Drives { node: settings.node, listed, given });
    }
    if let Some(fault) = settings.faults.first() {
        return Err(Error::Founding(fault.to_string()));
    }
    look_alikes::check(&configured.map).and_then(|()| configured.check()).map_err(Error::Founding)?;
    Ok(FoundingState::New(configured.clone()))
}

/// The address of each node: from the cluster file, or from the bootstrap record if the file omits the node.
fn addresses(founded: &ClusterMap, configured: &Bootstrap) -> BTreeMap<NodeId, SocketAddr> {
    let address = |node: &protocol::Node| configured.map.node(node.id).map_or(node.address, |listed| listed.address);
    founded.nodes.iter().map(|node| (node.id, address(node))).collect()
}

fn rpc_settings(settings: &Settings, founding: &Bootstrap) -> Result<rpc::Settings, Error> {
    let mut peers = addresses(&founding.map, &settings.configured);
    let listed = settings.configured.map.node(settings.node).map(|node| node.address);
    let listen = peers.remove(&settings.node).or(listed).ok_or(Error::NotListed(settings.node))?;
    Ok(rpc::Settings { node: settings.node, cluster: founding.map.cluster, secret: settings.secrets.cluster.clone(), listen, peers })
}

async fn listen(rpc: &Rpc, listens: ListenPolicy) -> Result<Option<Task<()>>, Error> {
    if listens == ListenPolicy::Never {
        return Ok(None);
    }
    match rpc.listen().await {
        Ok(task) => Ok(Some(task)),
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

/// Replaces all drives before startup, if every folder holds a replacement request. The other nodes must have a quorum of the root group. A
/// node that still has some drives starts with those, and replaces the others while it runs.
async fn renew(settings: &Settings, drives: &[DriveFolder]) {
    let asked = replacement::requests(drives).await;
    if asked.is_empty() || asked.len() < drives.len() {
        return;
    }
    let configured = &settings.configured;
    let rpc = operator::connect_rpc(&configured.map, &settings.secrets);
    let others: Vec<NodeId> = configured.map.nodes.iter().map(|node| node.id).filter(|node| *node != settings.node).collect();
    for _ in 0..RENEWALS {
        let heard = founding::ask(&rpc, &others, time::now() + WRITER_TRY).await;
        let founded = heard.into_values().find_map(|heard| match heard {
            founding::FoundingAnswer::Said(FoundingState::Founded(founding)) => Some(founding),
            _ => None,
        });
        if let Some(founded) = founded {
            let groups = consensus::Client::new(rpc.clone(), raft_groups::groups(&founded));
            let placement = placement::Client::new(rpc.clone(), groups);
            let (asked, taken) = (replacement::requests(drives).await, replacement::formatted(drives).await);
            replacement::replace(settings.node, &founded, &placement, &taken, asked).await;
        }
        if replacement::requests(drives).await.is_empty() {
            return;
        }
        time::sleep(VERIFY_INTERVAL).await;
    }
    tracing::error!("cannot replace this node's drives yet: no other node answers, or the root group does not agree");
}

async fn mount(settings: &Settings, drives: Vec<DriveFolder>) -> Result<(Vec<MountedDrive>, Vec<RefusedDrive>), drives::DuplicateDrive> {
    let Some(first) = drives.iter().flatten().next().cloned() else {
        return Ok((Vec::new(), drives.into_iter().filter_map(Result::err).collect()));
    };
    let (cluster, node) = (settings.configured.map.cluster, settings.node);
    runtime::disk::run(&first, move || drives::mount(cluster, node, drives)).await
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

/// Which of these groups the replicas of this node lead at present.
fn led(host: &Arc<consensus::Host>, groups: &[GroupId]) -> impl Fn() -> Vec<GroupId> + Send + Sync + 'static {
    // Weak: the caller must not keep the replicas alive.
    let (host, groups) = (Arc::downgrade(host), groups.to_vec());
    move || match host.upgrade() {
        Some(host) => groups.iter().copied().filter(|group| host.leads(*group).is_some()).collect(),
        None => Vec::new(),
    }
}

fn leads_root(host: &Arc<consensus::Host>) -> impl Fn() -> bool + Send + Sync + 'static {
    let root = led(host, &[ROOT]);
    move || !root().is_empty()
}
