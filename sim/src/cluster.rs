//! A simulated cluster: machines with drives that run the production node.

mod addresses;
mod balancer;
mod membership;
mod view;

pub use addresses::Site;
pub use sim_base::outsider::Outsider;
pub(crate) use view::ClusterView;

use crate::canary::{Canary, LyingDisk};
use crate::plan::{DriveAddress, Knobs, Plan, Shape, zone_name};
use crate::{next, tap};
use jepsen_like::s3::{Client, Credentials};
use jepsen_like::scenario::{Fault, Scenario, SlowHardware};
use membership::NodeFiles;
use node::Node;
use node_local::config::{ClusterFile, ClusterNode};
use node_local::drives::{self, DriveFolder, OpenFolder, RefusedDrive};
use node_local::notes::map_note::MapNote;
use node_local::settings;
use node_local::stated_settings::StatedSettings;
use node_operator::operator::Operator;
use protocol::{DriveId, NodeId};
use rand::RngExt;
use rand::seq::SliceRandom;
use rand_chacha::ChaCha12Rng;
use runtime::disk::{self, Disk};
use runtime::rpc::Rpc;
use runtime::side::{self, Machine, SimDrive, stream_for};
use runtime::sync::Notify;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

const RPC_PORT: u16 = 7000;
const S3_PORT: u16 = 9000;
const METRICS_PORT: u16 = 9180;
/// Walks for lifecycles in a day, where days are short.
const WALKS_A_DAY: u64 = 5;
/// For running requests, in an orderly stop.
const STOP_WAIT: Duration = Duration::from_secs(5);
const REGION: &str = "us-east-1";
/// Its subdomains name buckets.
pub const DOMAIN: &str = "store.test";

/// The cluster, and what the simulator sees of it that no client could.
pub struct Cluster {
    pub machines: Vec<Machine>,
    /// What it was founded as.
    pub bootstrap: control::Bootstrap,
    /// Its scenario changes the map.
    pub has_changes: bool,
    /// The newest map that an operator has seen.
    last_note: Mutex<Option<MapNote>>,
    shape: Shape,
    drive_bytes: u64,
    site: Site,
    /// The file of the founders.
    file: ClusterFile,
    /// By machine.
    seats: Vec<Arc<Mutex<MachineState>>>,
    /// By machine, as at its first start.
    settings: Vec<settings::Settings>,
    /// The number of copies that were started.
    copies: AtomicU16,
    seed: u64,
    /// The number of random streams that it has given out.
    streams: AtomicU64,
}

/// What the simulator and the lives of one machine share.
#[derive(Default)]
struct MachineState {
    files: NodeFiles,
    /// The node that runs at present.
    running: Weak<Node>,
    /// How often a node began to start on it.
    starts: u64,
    /// The number of the last start after which the node began to shut down.
    shut_down_start: Option<u64>,
    /// Tells it to end in order.
    stop: Arc<Notify>,
    /// For how long it then serves on while it is unready.
    stop_delay: Duration,
    /// It is a copy of a node's machine, at another address.
    is_copy: bool,
    /// Its copies that have not been ended.
    copies: Vec<Machine>,
    /// The latest that the wall clocks of its ended copies showed.
    copies_showed_ms: u64,
    /// Drives that show in the place of another, by ordinal.
    shown: BTreeMap<usize, SimDrive>,
    /// Its next life passes the calls to the drive with this ordinal through an interceptor.
    intercepted: Option<(usize, Arc<dyn disk::intercept::Interceptor>)>,
    /// Drives that some life refused, by ordinal, and the last reason.
    refused: BTreeMap<usize, String>,
    /// Its last life ended at its start, because it could use no drive.
    found_no_drive: bool,
    /// Its next lives run the next program.
    upgraded: bool,
    /// Its next lives play release 0.5.0 with a hold of level 9.
    plays_held_release: bool,
    /// The hold of its next lives, if they run this release.
    hold: Option<u32>,
    /// Why its last life ended at its start, if something objected to the rise to the base level.
    refused_rise: Option<String>,
    /// Its next lives do this instead of running a node.
    errand: Option<OfflineTask>,
    /// What its next lives find in their configuration.
    edited: Option<EditedConfig>,
    /// The present life found its folders listed the other way round.
    reversed: bool,
    /// Changes the settings of its next lives.
    retune: Option<fn(&mut settings::Settings)>,
    /// The same for this machine alone, and after `retune`.
    node_file: Option<Arc<ReadFile>>,
    /// Those of its next lives.
    mirror_rules: MirrorRules,
    /// Its next lives answer what commands ask of the admin service, without an admin port.
    has_admin_service: bool,
}

/// What a node does when one of its two drives is left. The fields are those of [`settings::Settings`], with the same defaults.
#[derive(Clone, Copy)]
pub struct MirrorRules {
    pub auto_failover: bool,
    pub single_copy_writes: bool,
}

impl Default for MirrorRules {
    fn default() -> MirrorRules {
        MirrorRules { auto_failover: true, single_copy_writes: false }
    }
}

/// What stands in an edited configuration.
struct EditedConfig {
    configured: control::Bootstrap,
    /// The folders of the node's drives are listed the other way round.
    drives_reversed: bool,
}

/// An operator command that runs on a machine whose node is stopped.
#[derive(Clone)]
pub struct OfflineTask {
    /// The ordinal of the target drive.
    pub drive: usize,
    pub work: Arc<Work>,
}

/// Gets all drives of the machine and the settings of its node. Blocks.
type Work = dyn Fn(&[(DriveId, Arc<dyn Disk>)], &consensus::Settings) + Send + Sync;

/// Puts what a node's file says into its settings.
type ReadFile = dyn Fn(&mut settings::Settings) + Send + Sync;

impl Cluster {
    /// Format the drives and start every machine.
    pub fn start(plan: &Plan) -> Cluster {
        Cluster::start_planned_at(Site::Run, plan)
    }

    /// The same at any site.
    pub fn start_planned_at(site: Site, plan: &Plan) -> Cluster {
        let scenario = plan.scenario().expect("checked when the plan was drawn or read");
        Cluster::found(site, plan.seed, &plan.shape, &plan.knobs, Some(&scenario))
    }

    /// The same for a cluster without a plan.
    pub fn start_at(site: Site, seed: u64, shape: &Shape, knobs: &Knobs) -> Cluster {
        Cluster::found(site, seed, shape, knobs, None)
    }

    fn found(site: Site, seed: u64, shape: &Shape, knobs: &Knobs, scenario: Option<&Scenario>) -> Cluster {
        sim_base::steps::watch();
        let (file, has_changes) = (file(site, shape, knobs, scenario), scenario.is_some_and(|scenario| !scenario.changes.is_empty()));
        let bootstrap = settings::bootstrap(&file).expect("a scenario's cluster is sound");
        let chores = scenario.map(|scenario| knobs.chores(scenario)).unwrap_or_default();
        let has_state = has_changes || chores.failover_every.is_some();
        let mut mirror_rules = MirrorRules::default();
        if scenario.is_some() {
            // The judge follows only the failovers that a scenario announces.
            mirror_rules = MirrorRules { auto_failover: chores.auto_failover, single_copy_writes: chores.single_copy_writes };
        }
        // A hold keeps every group at its version, so only runs without one show that a group waits for its own replicas.
        let upgrades = scenario.is_some_and(|scenario| scenario.nemeses.iter().any(|nemesis| nemesis.fault == Fault::RollingUpgrade));
        let hold = (upgrades && matches!(site, Site::Run) && seed.is_multiple_of(2)).then_some(control::level::BASE_LEVEL);
        let mut machines = Vec::new();
        let (mut seats, mut first_settings) = (Vec::new(), Vec::new());
        for index in 0..shape.nodes() {
            let id = NodeId(index as u64 + 1);
            let drives: Vec<SimDrive> = shape.drives_of(index).map(|place| SimDrive::new(&place.to_string(), knobs.drive_bytes)).collect();
            for drive in &drives {
                drive.set_habits(knobs.drives, stream_for(seed, &format!("habits of {}", drive.label()), 0, 0));
                knobs.copy_on_write.into_iter().for_each(|kind| drive.set_copy_on_write(kind));
            }
            let founds_with = bootstrap.map.node(id).map(|node| node.drives.len());
            if let Some(count) = founds_with {
                let slots: Vec<DriveFolder> = drives[..count].iter().map(|drive| Ok(drive.mount())).collect();
                drives::bootstrap(bootstrap.map.cluster, id, &slots).expect("new drives are empty");
            }
            let files = NodeFiles::new(index, founds_with.map(|_| id), founds_with.unwrap_or(0), has_state);
            let seat = Arc::new(Mutex::new(MachineState { files, hold, mirror_rules, ..MachineState::default() }));
            seats.push(seat.clone());
            let settings = settings::Settings {
                metrics: node_local::config::MetricsAddress::Address(site.address(index, METRICS_PORT)),
                consensus: consensus_settings(knobs),
                lifecycle_every: knobs.day_ms.map_or(settings::LIFECYCLE_EVERY, |day_ms| Duration::from_millis(day_ms / WALKS_A_DAY)),
                stated: stated_settings(knobs),
                scrub_within: Duration::from_millis(knobs.scrub_within_ms),
                audit_after: Duration::from_millis(knobs.audit_after_ms),
                machine: if chores.restore.is_some() { tap::machine } else { node_local::raft_groups::machine },
                ..settings::Settings::new(
                    id,
                    site.secrets(),
                    bootstrap.clone(),
                    gateway_settings(site, index, knobs),
                    folders(&seat, &drives),
                )
            };
            first_settings.push(settings.clone());
            let name = format!("{}-{id}", site.machines());
            let mounted = drives.clone();
            let machine = Machine::start(&name, site.address(index, RPC_PORT).ip(), drives, move || {
                live(settings.clone(), mounted.clone(), seat.clone())
            });
            machines.push(machine);
        }
        let cluster = Cluster {
            machines,
            bootstrap,
            has_changes,
            last_note: Mutex::default(),
            shape: *shape,
            drive_bytes: knobs.drive_bytes,
            site,
            file,
            seats,
            settings: first_settings,
            copies: AtomicU16::new(0),
            seed,
            streams: AtomicU64::new(0),
        };
        ClusterView::note_start(&cluster);
        cluster
    }

    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// The capacity of each drive.
    pub fn drive_bytes(&self) -> u64 {
        self.drive_bytes
    }

    /// Whether the store's own files have made `drive` full.
    pub fn is_filled(&self, drive: &SimDrive) -> bool {
        !protocol::limits::takes_slots(self.drive_bytes.saturating_sub(drive.used_bytes()), self.drive_bytes)
    }

    /// A new random stream at each call. Drawing from it shifts no other draw of the run.
    pub fn next_stream(&self, purpose: &str) -> ChaCha12Rng {
        stream_for(self.seed, purpose, 0, self.streams.fetch_add(1, Ordering::Relaxed))
    }

    /// Gives all machines this `hardware` from now on. The default is fast.
    pub fn set_hardware(&self, hardware: SlowHardware) {
        for machine in &self.machines {
            side::set_bandwidth(machine, hardware.bandwidth.unwrap_or(u64::MAX));
            machine.drives().iter().for_each(|drive| drive.set_hard_disk(hardware.hard_disk_cache));
        }
    }

    /// Starts a machine with a copy of a node's files and drives. It has another address, and listens on all its interfaces.
    pub fn start_copy(&self, index: usize) -> Machine {
        let number = self.copies.fetch_add(1, Ordering::Relaxed) + 1;
        let copy = |drive: &SimDrive| drive.copy(&format!("copy {number} of {}", drive.label()));
        let drives: Vec<SimDrive> = self.machines[index].drives().iter().map(copy).collect();
        let mut settings = self.settings[index].clone();
        let files = lock(&self.seats[index]).files.copy(copy);
        let upgraded = lock(&self.seats[index]).upgraded;
        let seat = Arc::new(Mutex::new(MachineState { files, upgraded, is_copy: true, ..MachineState::default() }));
        settings.gateway.listen = everywhere(S3_PORT);
        settings.metrics = node_local::config::MetricsAddress::Address(everywhere(METRICS_PORT));
        settings.open_folder = folders(&seat, &drives);
        let ([high, low], mounted) = (number.to_be_bytes(), drives.clone());
        let machine = Machine::start(&format!("copy-{number}"), Ipv4Addr::new(10, 3, high, low).into(), drives, move || {
            live(settings.clone(), mounted.clone(), seat.clone())
        });
        lock(&self.seats[index]).copies.push(machine.clone());
        machine
    }

    /// Switches off a copy of the machine `index` for good.
    pub fn end_copy(&self, index: usize, copy: &Machine) {
        if !copy.is_dead() {
            copy.kill();
        }
        let mut seat = lock(&self.seats[index]);
        seat.copies.retain(|other| other.name() != copy.name());
        seat.copies_showed_ms = seat.copies_showed_ms.max(copy.wall_ms().1);
    }

    /// The latest that the wall clock of a machine, or of a copy of it, ever showed. Both send heartbeats as the same node.
    pub fn latest_wall_ms(&self, index: usize) -> u64 {
        let seat = lock(&self.seats[index]);
        seat.copies.iter().chain([&self.machines[index]]).map(|machine| machine.wall_ms().1).fold(seat.copies_showed_ms, u64::max)
    }

    /// The least that a machine's wall clock shows.
    pub fn slowest_wall_ms(&self) -> u64 {
        self.machines.iter().map(|machine| machine.wall_ms().0).min().expect("a cluster has a machine")
    }

    /// The node that runs on a machine, if it has started.
    pub fn node(&self, index: usize) -> Option<Arc<Node>> {
        lock(&self.seats[index]).running.upgrade()
    }

    /// Whether all drives of some node have failed for good. That node cannot start again.
    pub fn has_node_without_drives(&self) -> bool {
        self.machines.iter().any(|machine| machine.drives().iter().all(SimDrive::has_failed))
    }

    /// Whether the node on a machine is down because its last start found no usable drive.
    pub fn has_ended_without_drives(&self, index: usize) -> bool {
        self.machines[index].is_dead() && lock(&self.seats[index]).found_no_drive
    }

    /// The settings of a machine's first start.
    pub fn first_settings(&self, index: usize) -> &settings::Settings {
        &self.settings[index]
    }

    /// How long the root leader waits for a drive that is away, by the settings of the first start.
    pub fn rebuild_after(&self) -> placement::RebuildDelays {
        let values = &self.settings[0].stated.values;
        placement::RebuildDelays { drive: values.rebuild_after, zone: values.zone_delay() }
    }

    /// How often a node began to start on a machine.
    pub fn starts(&self, index: usize) -> u64 {
        lock(&self.seats[index]).starts
    }

    /// Whether a node is ending in order. It may still answer, although [`Cluster::node`] no longer shows it.
    pub fn is_shutting_down(&self, index: usize) -> bool {
        let seat = lock(&self.seats[index]);
        seat.shut_down_start == Some(seat.starts) && !self.machines[index].is_dead()
    }

    /// Tell a node to end in order. Its machine is dead when it has.
    pub fn stop(&self, index: usize) {
        self.stop_after(index, Duration::ZERO);
    }

    /// The same with `--stop-delay`: the node first serves on for `delay` while it is unready.
    pub fn stop_after(&self, index: usize, delay: Duration) {
        let mut seat = lock(&self.seats[index]);
        seat.stop_delay = delay;
        seat.stop.notify_one();
    }

    /// In its next life, a node calls the drive with this `ordinal` through `interceptor`.
    pub fn intercept_drive(&self, index: usize, ordinal: usize, interceptor: Arc<dyn disk::intercept::Interceptor>) {
        lock(&self.seats[index]).intercepted = Some((ordinal, interceptor));
    }

    /// A node runs the next program from its next life on, and holds no level.
    pub fn upgrade(&self, index: usize) {
        let mut seat = lock(&self.seats[index]);
        seat.upgraded = true;
        seat.hold = None;
    }

    /// Whether a node's next life runs an earlier program than other nodes do, or will.
    pub fn runs_older_program(&self, index: usize) -> bool {
        let is_any_upgraded = self.seats.iter().any(|seat| lock(seat).upgraded);
        is_any_upgraded && !lock(&self.seats[index]).upgraded
    }

    /// From its next life on, a node plays release 0.5.0 with a hold of level 9: it has no [base level](control::level::BASE_LEVEL).
    /// It is still this code, which has no feature gates, so use it only to found and fill a store that is to rise.
    pub fn play_held_release(&self, index: usize) {
        lock(&self.seats[index]).plays_held_release = true;
    }

    /// A node of an earlier release runs this one from its next life on, and holds no level.
    pub fn install_this_release(&self, index: usize) {
        lock(&self.seats[index]).plays_held_release = false;
    }

    /// A node of this release has this hold from its next life on.
    pub fn set_hold(&self, index: usize, hold: Option<u32>) {
        lock(&self.seats[index]).hold = hold;
    }

    /// Why the last start of a node was refused, if that was for an objection to the rise to the base level.
    pub fn refused_rise(&self, index: usize) -> Option<String> {
        lock(&self.seats[index]).refused_rise.clone()
    }

    /// The operator has made good what nodes have refused so far.
    pub fn forget_refusals(&self) {
        self.seats.iter().for_each(|seat| lock(seat).refused.clear());
    }

    /// All nodes run with changed settings from their next lives on.
    pub fn retune(&self, change: fn(&mut settings::Settings)) {
        self.seats.iter().for_each(|seat| lock(seat).retune = Some(change));
    }

    /// The next lives of one machine get their settings through `read`.
    pub fn set_node_file(&self, index: usize, read: Arc<ReadFile>) {
        lock(&self.seats[index]).node_file = Some(read);
    }

    /// A node has these rules from its next life on.
    pub fn set_mirror_rules(&self, index: usize, rules: MirrorRules) {
        lock(&self.seats[index]).mirror_rules = rules;
    }

    /// From their next lives on, all nodes tell an import where they serve S3.
    pub fn enable_admin_service(&self) {
        self.seats.iter().for_each(|seat| lock(seat).has_admin_service = true);
    }

    /// An operator edits the configuration of a node, which its next lives find.
    pub fn edit(&self, index: usize, random: &mut ChaCha12Rng) {
        lock(&self.seats[index]).edited = Some(edited(self.site, &self.file, random));
    }

    /// The next lives of a machine do an errand instead of running its node; they end when it is done.
    pub fn send(&self, index: usize, errand: Option<OfflineTask>) {
        lock(&self.seats[index]).errand = errand;
    }

    /// Let a node's next life find `drive` in this place, or its own again.
    pub fn show(&self, place: DriveAddress, drive: Option<SimDrive>) {
        let mut seat = lock(&self.seats[place.node]);
        match drive {
            Some(drive) => seat.shown.insert(place.drive, drive),
            None => seat.shown.remove(&place.drive),
        };
    }

    /// Drives that their nodes have refused at some start, and why.
    pub fn refused(&self) -> BTreeMap<DriveAddress, String> {
        let of_node = |(node, seat): (usize, &Arc<Mutex<MachineState>>)| {
            let refused = lock(seat).refused.clone();
            refused.into_iter().map(move |(drive, reason)| (DriveAddress { node, drive }, reason))
        };
        self.seats.iter().enumerate().flat_map(of_node).collect()
    }

    /// An operator of the cluster. Call it on the operator's machine.
    pub fn operator(&self) -> Operator {
        if self.has_changes { self.following_operator() } else { Operator::new(&self.bootstrap, self.site.secrets()) }
    }

    /// The same, and as in a command it also finds a root leader on a node that had no founding voter.
    pub fn following_operator(&self) -> Operator {
        Operator::at(self.contacts())
    }

    /// A line to its nodes, as of an operator; to be called as above.
    pub fn line(&self) -> Rpc {
        if self.has_changes {
            self.contacts().connect()
        } else {
            node_local::discovery::connect_rpc(&self.bootstrap.map, &self.site.secrets())
        }
    }

    /// What makes a line and a client of the groups, on the machine that calls it.
    pub fn root_clients(&self) -> impl FnOnce() -> (Rpc, consensus::Client) + Send + use<> {
        let (bootstrap, secrets) = (self.bootstrap.clone(), self.site.secrets());
        move || {
            let rpc = node_local::discovery::connect_rpc(&bootstrap.map, &secrets);
            (rpc.clone(), consensus::Client::new(rpc, node_local::raft_groups::groups(&bootstrap)))
        }
    }

    /// An S3 client of one node's gateway.
    pub fn client(&self, index: usize) -> Client {
        self.client_at(index, S3_PORT)
    }

    /// A client of the address where a node tells its metrics.
    pub fn watcher(&self, index: usize) -> Client {
        self.client_at(index, METRICS_PORT)
    }

    fn client_at(&self, index: usize, port: u16) -> Client {
        let (access_key, secret_key) = self.site.keys();
        Client::new(self.site.address(index, port), Credentials::new(access_key, secret_key), REGION)
    }
}

/// What a node finds when it opens the folder of a drive again.
fn folders(seat: &Arc<Mutex<MachineState>>, drives: &[SimDrive]) -> OpenFolder {
    let (seat, drives) = (seat.clone(), drives.to_vec());
    Arc::new(move |place| {
        let seat = lock(&seat);
        let ordinal = if seat.reversed { drives.len() - 1 - place } else { place };
        Ok(seat.shown.get(&ordinal).map_or_else(|| drives[ordinal].mount(), SimDrive::mount_again))
    })
}

/// One life of a machine: the node runs until it is told to end. One that finds no drive ends by itself, as production's does.
async fn live(mut settings: settings::Settings, drives: Vec<SimDrive>, seat: Arc<Mutex<MachineState>>) {
    membership::enter(&seat, &mut settings).await;
    let is_copy = lock(&seat).is_copy;
    settings.rpc_listen = is_copy.then(|| everywhere(RPC_PORT));
    let (id, stop) = (settings.node, Arc::new(Notify::new()));
    let errand = lock(&seat).errand.clone();
    if let Some(OfflineTask { drive, work }) = errand {
        let mounted: Vec<_> = drives::ids(id).zip(drives.iter().map(SimDrive::mount)).collect();
        let Some((_, disk)) = mounted.get(drive).cloned() else { return };
        return disk::run(&disk, move || work(&mounted, &settings.consensus)).await;
    }
    let slots: Vec<DriveFolder> = {
        let mut seat = lock(&seat);
        seat.stop = stop.clone();
        seat.retune.iter().for_each(|change| change(&mut settings));
        seat.node_file.iter().for_each(|read| read(&mut settings));
        settings.auto_failover = seat.mirror_rules.auto_failover;
        settings.stated.values.single_copy_writes = seat.mirror_rules.single_copy_writes;
        if seat.upgraded {
            settings.machine = next::machine;
        }
        settings.hold_level = if seat.plays_held_release { Some(control::level::LEVEL_9) } else { seat.hold };
        settings.has_base_level = !seat.plays_held_release;
        let mount = |(ordinal, drive): (usize, &SimDrive)| match seat.shown.get(&ordinal) {
            Some(other) => Ok(other.mount_again()),
            None if Canary::LyingDrive.is_on() && id == NodeId(1) => Ok(Arc::new(LyingDisk(drive.mount())) as Arc<dyn Disk>),
            None => Ok(drive.mount()),
        };
        let mut slots: Vec<DriveFolder> = drives.iter().take(seat.files.folders).enumerate().map(mount).collect();
        if let Some((ordinal, interceptor)) = seat.intercepted.take() {
            slots[ordinal] = slots[ordinal].clone().map(|disk| disk::intercept::wrap(disk, interceptor));
        }
        // A node that has joined has no cluster file.
        if let Some(edited) = seat.edited.as_ref().filter(|_| !settings.configured.map.nodes.is_empty()) {
            settings.configured = edited.configured.clone();
        }
        seat.reversed = slots.len() == drives.len() && seat.edited.as_ref().is_some_and(|edited| edited.drives_reversed);
        if seat.reversed {
            slots.reverse();
        }
        slots
    };
    let note = |refused: &[RefusedDrive]| {
        let ordinal = |refused: &RefusedDrive| {
            let founded = drives::ids(id).take(drives.len()).position(|id| id == refused.drive);
            founded.or_else(|| drives.iter().position(|drive| drive.label() == refused.label))
        };
        let wiped = lock(&seat).files.former_drives.clone();
        // Power that fails while the node starts takes its drives first: that life does not count as a refusal.
        let dark = |reason: &str| reason.contains("power was lost") || reason.contains("its process has ended");
        let refused = refused.iter().filter(|refused| !dark(&refused.reason) && !wiped.contains(&refused.drive));
        // A drive that hangs or lacks space is only skipped. It must join by itself, without a restart.
        let lacks_space = |reason: &str| disk::Reason::decode(reason) == Some(disk::Reason::NoSpace);
        let refused = refused.filter(|refused| refused.reason != drives::HANGS && !lacks_space(&refused.reason));
        lock(&seat).refused.extend(refused.filter_map(|refused| Some((ordinal(refused)?, refused.reason.clone()))));
    };
    lock(&seat).starts += 1;
    lock(&seat).found_no_drive = false;
    lock(&seat).refused_rise = None;
    let section = node_local::config::AdminSection { listen: node_local::config::MetricsAddress::Nowhere, plain: false, public_url: None };
    let admin = node_admin::Settings::new(&section, &settings.gateway, None, None).filter(|_| lock(&seat).has_admin_service);
    settings.state_opener = membership::state_opener(&seat);
    match Node::start(settings, slots).await {
        Ok(mut node) => {
            if let Some(admin) = admin {
                assert!(node.serve_admin(admin).await.is_ok(), "it opens no port");
            }
            note(node.refused());
            note(node.without_replicas());
            let node = Arc::new(node);
            lock(&seat).running = Arc::downgrade(&node);
            runtime::select! {
                () = stop.notified() => {}
                why = node.moved() => return tracing::error!(why, "a node ends"),
                why = node.displaced() => {
                    assert!(is_copy, "node {id} takes itself for a copy: {why}");
                    return tracing::error!(why, "a copy ends");
                }
            }
            let delay = lock(&seat).stop_delay;
            node.finish_requests(delay, STOP_WAIT).await;
            if let Some(node) = Arc::into_inner(node) {
                let start = lock(&seat).starts;
                lock(&seat).shut_down_start = Some(start);
                node.shut_down().await;
            }
        }
        Err(node_server::start::Error::NoDrives(refused)) => {
            refused
                .iter()
                .for_each(|refused| tracing::error!(drive = refused.label, reason = refused.reason, "a node ends, as it has no drive"));
            note(&refused);
            lock(&seat).found_no_drive = true;
        }
        Err(node_server::start::Error::Founding(why)) if why == node_server::start::founding::removed(id) => {}
        Err(node_server::start::Error::Rise(why)) => {
            tracing::error!(why, "a node ends, as it must not raise the level");
            lock(&seat).refused_rise = Some(why);
        }
        Err(error) => panic!("node {id} does not start: {error}"),
    }
}

fn everywhere(port: u16) -> SocketAddr {
    (Ipv4Addr::UNSPECIFIED, port).into()
}

fn lock(seat: &Mutex<MachineState>) -> MutexGuard<'_, MachineState> {
    seat.lock().expect("nothing panics under this lock")
}

fn file(site: Site, shape: &Shape, knobs: &Knobs, scenario: Option<&Scenario>) -> ClusterFile {
    let roster = scenario.filter(|scenario| !scenario.changes.is_empty()).map(|scenario| &scenario.roster);
    ClusterFile {
        id: site.cluster_id().to_string(),
        secret_file: "unused".into(),
        store_secret_file: None,
        encryption: Default::default(),
        stand_ins: Default::default(),
        scheme: shape.scheme.to_string(),
        best_effort: true,
        partitions: knobs.partitions,
        region: REGION.to_string(),
        node: (0..shape.nodes())
            .filter(|index| roster.is_none_or(|roster| roster.founders.contains(index)))
            .map(|index| ClusterNode {
                id: NodeId(index as u64 + 1).0,
                zone: zone_name(shape.zone_of(index)),
                rack: scenario.and_then(|scenario| scenario.cluster.rack_of(index)),
                address: site.address(index, RPC_PORT),
                drives: roster.map_or(shape.drives_per_node, |roster| roster.first_drives[index]) as u16,
            })
            .collect(),
    }
}

/// `file` after an operator was at it: one to all of its lists are other ones.
fn edited(site: Site, file: &ClusterFile, random: &mut ChaCha12Rng) -> EditedConfig {
    let mut file = file.clone();
    let edits = random.random_range(1..=3);
    for _ in 0..edits {
        let any = random.random_range(0..file.node.len());
        match random.random_range(0..8) {
            0 => (0..random.random_range(1..=3)).for_each(|_| {
                let last = file.node.iter().map(|node| node.id).max().expect("it lists a node");
                file.node.push(ClusterNode { id: last + 1, address: site.address(last as usize, RPC_PORT), ..file.node[any].clone() });
            }),
            // Also the node itself.
            1 if file.node.len() > 1 => _ = file.node.remove(any),
            2 => file.node.iter_mut().for_each(|node| node.drives += 1),
            3 => file.node[any].drives = file.node[any].drives.saturating_sub(1),
            4 => file.partitions = random.random_range(1..=9),
            5 => file.node[any].zone = zone_name(random.random_range(0..5)),
            6 => file.scheme = "replicas(2)".to_string(),
            _ => file.node.shuffle(random),
        }
    }
    let (configured, _) = settings::configured(&file).expect("the cluster's id stays");
    EditedConfig { configured, drives_reversed: random.random() }
}

fn stated_settings(knobs: &Knobs) -> StatedSettings {
    let values = control::settings::Behaviour {
        domains: vec![DOMAIN.to_string()],
        trusted_proxies: [Outsider::Clients, Outsider::Balancer]
            .iter()
            .filter_map(|proxy| access::Network::parse(&proxy.address().to_string()))
            .collect(),
        rebuild_after: Duration::from_millis(knobs.rebuild_after_ms),
        collect_after: Duration::from_millis(knobs.collect_after_ms),
        ..Default::default()
    };
    StatedSettings { values, ..StatedSettings::default() }
}

fn gateway_settings(site: Site, index: usize, knobs: &Knobs) -> gateway::Settings {
    let (access_key, secret_key) = site.keys();
    gateway::Settings {
        bytes_max: knobs.gateway_bytes_max,
        cache_bytes: knobs.blob_cache_bytes.unwrap_or(0),
        connections_max: knobs.connections_max,
        inline_bytes_max: knobs.inline_bytes_max,
        // Small, so that small objects have several blobs.
        blob_bytes: knobs.blob_bytes,
        day_ms: knobs.day_ms.unwrap_or(protocol::lifecycle::DAY_MS),
        ..gateway::Settings::new(site.address(index, S3_PORT), REGION, access_key, secret_key)
    }
}

fn consensus_settings(knobs: &Knobs) -> consensus::Settings {
    consensus::Settings {
        checkpoint_bytes: knobs.checkpoint_bytes,
        checkpoint_after: Duration::from_millis(knobs.checkpoint_after_ms),
        tail_bytes: knobs.tail_bytes,
        segment_bytes: knobs.segment_bytes,
        snapshot_page_bytes: knobs.snapshot_page_bytes,
        cache_bytes: knobs.cache_bytes,
        mark_interval: knobs.mark_interval,
        entries_bytes: knobs.entries_bytes,
        log_memory_bytes: knobs.log_memory_bytes,
        snapshot_idle: Duration::from_millis(knobs.snapshot_idle_ms),
        ..consensus::Settings::default()
    }
}
