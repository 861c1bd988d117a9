//! The state that a host, its drivers and its RPC methods share: routes to the drivers, and the status of every replica.
//!
//! Always holds: a replica stays on one drive of its node. No call waits for a driver: an input that finds the inbox full is refused.

use crate::StateMachine;
use crate::applied_signals::AppliedSignals;
use crate::budget::{Budget, Inbox, InboxPermit};
use crate::children::Children;
use crate::client::Directory;
use crate::digest::States;
use crate::export::views::Views;
use crate::floors::Floors;
use crate::input::Input;
use crate::log::Key;
use crate::log::LogMeter;
use crate::place::GroupSpec;
use crate::read_waits::ReadWaits;
use crate::settings::Settings;
use crate::snapshot::Offers;
use crate::status::ReplicaStatus;
use crate::store::weight;
use crate::wire::MembersReply;
use protocol::limits::REQUESTS_PER_CONNECTION_MAX;
use protocol::{DriveId, GroupId, NodeId, ReplicaId};
use raft::eraftpb::{Message, MessageType};
use runtime::rpc::Rpc;
use runtime::sync::{Receiver, Semaphore, Sender, TrySendError, channel};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, RwLock};

/// Inputs that wait for the driver of one drive; beyond it messages are dropped and requests refused as busy.
const INBOX_MAX: usize = 4096;
/// Listings that wait at the drives of a node; more are refused as busy. Each occupies a call of its connection, also after its caller
/// has given up, and lookups and commands need calls too.
const LISTINGS_MAX: usize = REQUESTS_PER_CONNECTION_MAX / 4 * 3;

/// Makes the state machine of a group.
type MachineOf = dyn Fn(GroupId) -> Arc<dyn StateMachine> + Send + Sync;

/// See [`HostMemory::version_limit`](crate::HostMemory::version_limit).
pub(crate) type VersionLimit = Box<dyn Fn(GroupId) -> u32 + Send + Sync>;

/// Why an input was not taken.
pub(crate) enum InputRefusal {
    NoReplica,
    Busy,
}

/// What the drivers, the methods and the host share.
pub(crate) struct Switchboard {
    pub rpc: Rpc,
    pub node: NodeId,
    /// The groups as they were bootstrapped.
    pub founding: BTreeMap<GroupId, GroupSpec>,
    pub children: Children,
    pub settings: Settings,
    /// The page cache of all replicas.
    cache_bytes: usize,
    pub offers: Offers,
    pub exports: Views,
    /// Memory for entries.
    pub budget: Arc<Budget>,
    pub machine: Box<MachineOf>,
    pub version_limit: Option<VersionLimit>,
    pub version_floor: Option<fn(GroupId) -> u32>,
    /// Where replicas are, as this node knows it.
    pub directory: Arc<Directory>,
    drivers: RwLock<BTreeMap<DriveId, (Sender<Input>, Inbox)>>,
    /// The drive of each replica that runs.
    routes: Mutex<BTreeMap<Key, DriveId>>,
    /// The drive on which each replica is, is being created, or was until it left.
    homes: Mutex<BTreeMap<Key, DriveId>>,
    status: Mutex<BTreeMap<Key, (ReplicaStatus, bool)>>,
    /// For each replica that led when it last ran, the voters that did not follow it.
    lagging: Mutex<BTreeMap<Key, Vec<ReplicaId>>>,
    diverged: Mutex<BTreeSet<Key>>,
    /// What each replica had applied when it last stopped. Its status no longer says so.
    applied_at_stop: Mutex<BTreeMap<Key, u64>>,
    /// Drives whose drivers panicked.
    failed: Mutex<BTreeSet<DriveId>>,
    pub states: States,
    pub read_waits: ReadWaits,
    /// A permit for each of [`LISTINGS_MAX`].
    pub listing_places: Arc<Semaphore>,
    pub log_meter: Arc<LogMeter>,
    /// For each restored group, the recovery number below which no replica runs.
    pub fences: Mutex<BTreeMap<GroupId, u64>>,
    pub floors: Arc<Floors>,
    pub screen: Arc<crate::CommandScreen>,
    pub applied_signals: Arc<AppliedSignals>,
}

impl Switchboard {
    /// A switchboard without drives.
    pub(crate) fn new(
        rpc: Rpc,
        founding: BTreeMap<GroupId, GroupSpec>,
        settings: Settings,
        cache_bytes: usize,
        machine: Box<MachineOf>,
    ) -> Switchboard {
        let directory = Arc::new(Directory::of(founding.values()));
        Switchboard {
            node: rpc.node(),
            fences: Mutex::default(),
            floors: Arc::default(),
            rpc,
            screen: directory.annex(),
            applied_signals: directory.annex(),
            directory,
            founding,
            children: Children::default(),
            log_meter: Arc::new(LogMeter::new(settings.segment_bytes)),
            budget: Budget::new(settings.entries_bytes),
            settings,
            cache_bytes,
            offers: Offers::default(),
            exports: Views::default(),
            machine,
            version_limit: None,
            version_floor: None,
            drivers: RwLock::default(),
            routes: Mutex::default(),
            homes: Mutex::default(),
            status: Mutex::default(),
            lagging: Mutex::default(),
            diverged: Mutex::default(),
            applied_at_stop: Mutex::default(),
            failed: Mutex::default(),
            states: States::default(),
            read_waits: ReadWaits::default(),
            listing_places: Arc::new(Semaphore::new(LISTINGS_MAX)),
        }
    }

    /// The lowest command version at which this node lets `group` take commands.
    pub(crate) fn version_min(&self, group: GroupId) -> u32 {
        self.version_floor.map_or(0, |floor| floor(group))
    }

    /// The highest command version to which this node may raise `group` now.
    pub(crate) fn version_max(&self, group: GroupId) -> u32 {
        self.version_limit.as_ref().map_or(u32::MAX, |limit| limit(group))
    }

    /// The first voters of a founding group, or of a known child.
    pub(crate) fn spec(&self, group: GroupId) -> Option<GroupSpec> {
        self.founding.get(&group).cloned().or_else(|| self.children.get(group).map(|child| child.spec))
    }

    /// The settings for a state, with its share of the page cache among the replicas that the node has now.
    pub(crate) fn state_settings(&self) -> Settings {
        self.settings.clone().with_caches_in(self.cache_bytes, self.routes.lock().expect("no holder panics").len())
    }

    /// Create the inbox of `drive`. Its share of the memory is that of one drive among all, counting `drives_min` at least.
    pub(crate) fn attach(&self, drive: DriveId, drives_min: usize) -> (Sender<Input>, Receiver<Input>) {
        let (sender, receiver) = channel(INBOX_MAX);
        let mut drivers = self.drivers.write().expect("no holder panics");
        let inbox = self.budget.inbox(drives_min.max(drivers.len() + 1));
        drivers.insert(drive, (sender.clone(), inbox));
        (sender, receiver)
    }

    /// Record that a start found the replica on `drive`. Returns the drive on which it was found before, if any.
    pub(crate) fn note_home(&self, key: Key, drive: DriveId) -> Option<DriveId> {
        self.homes.lock().expect("no holder panics").insert(key, drive)
    }

    /// The last status that each replica published, and whether it leads.
    pub(crate) fn statuses(&self) -> MutexGuard<'_, BTreeMap<Key, (ReplicaStatus, bool)>> {
        self.status.lock().expect("no holder panics")
    }

    /// The replicas that are marked as diverged.
    pub(crate) fn diverged(&self) -> MutexGuard<'_, BTreeSet<Key>> {
        self.diverged.lock().expect("no holder panics")
    }

    pub(crate) fn applied_at_stop(&self) -> MutexGuard<'_, BTreeMap<Key, u64>> {
        self.applied_at_stop.lock().expect("no holder panics")
    }

    /// `None` if the replica does not lead.
    pub(crate) fn note_lagging(&self, key: Key, voters: Option<Vec<ReplicaId>>) {
        let mut lagging = self.lagging.lock().expect("no holder panics");
        match voters {
            Some(voters) => lagging.insert(key, voters),
            None => lagging.remove(&key),
        };
    }

    pub(crate) fn lagging(&self) -> BTreeMap<Key, Vec<ReplicaId>> {
        self.lagging.lock().expect("no holder panics").clone()
    }

    /// Drives whose drivers panicked.
    pub(crate) fn failed_drives(&self) -> BTreeSet<DriveId> {
        self.failed.lock().expect("no holder panics").clone()
    }

    /// Give `input` to the driver of `key`, without waiting.
    pub(crate) fn offer(&self, key: Key, input: Input) -> Result<(), InputRefusal> {
        self.tell(self.route_of(key)?, input)
    }

    /// The drive on which a replica runs.
    pub(crate) fn route_of(&self, key: Key) -> Result<DriveId, InputRefusal> {
        self.routes.lock().expect("no holder panics").get(&key).copied().ok_or(InputRefusal::NoReplica)
    }

    /// Room for `bytes` that are to wait for the driver of `key`.
    pub(crate) fn queue(&self, key: Key, bytes: usize) -> Result<InboxPermit, InputRefusal> {
        let (_, inbox) = self.driver_of(self.route_of(key)?).ok_or(InputRefusal::NoReplica)?;
        inbox.queue(bytes).ok_or(InputRefusal::Busy)
    }

    /// Give `input` to the driver of `drive`.
    pub(crate) fn tell(&self, drive: DriveId, input: Input) -> Result<(), InputRefusal> {
        let (driver, _) = self.driver_of(drive).ok_or(InputRefusal::NoReplica)?;
        driver.try_send(input).map_err(|error| match error {
            TrySendError::Full(_) => InputRefusal::Busy,
            TrySendError::Closed(_) => InputRefusal::NoReplica,
        })
    }

    /// Whether the drive is one of this node that is open.
    pub(crate) fn has(&self, drive: DriveId) -> bool {
        self.driver_of(drive).is_some()
    }

    fn driver_of(&self, drive: DriveId) -> Option<(Sender<Input>, Inbox)> {
        self.drivers.read().expect("no holder panics").get(&drive).cloned()
    }

    /// A replica runs on `drive` from now on.
    pub(crate) fn connect(&self, key: Key, drive: DriveId) {
        self.routes.lock().expect("no holder panics").insert(key, drive);
    }

    /// A replica is to be on `drive` from now on. The error is the other drive that it is or was on.
    pub(crate) fn claim(&self, key: Key, drive: DriveId) -> Result<(), DriveId> {
        let home = *self.homes.lock().expect("no holder panics").entry(key).or_insert(drive);
        if home == drive { Ok(()) } else { Err(home) }
    }

    /// A replica is gone.
    pub(crate) fn disconnect(&self, key: Key) {
        self.routes.lock().expect("no holder panics").remove(&key);
        self.statuses().remove(&key);
        self.diverged().remove(&key);
        self.applied_at_stop().remove(&key);
        self.note_lagging(key, None);
    }

    /// The drive of this node on which a replica is, running or not.
    pub(crate) fn drive_of(&self, key: Key) -> Option<DriveId> {
        self.statuses().get(&key).map(|(status, _)| status.drive)
    }

    /// The newest configuration and leader of a group that this node knows. If the leader runs here, the configuration is its own: a
    /// higher version in the directory may be of a lost branch.
    pub(crate) fn told(&self, group: GroupId) -> Option<MembersReply> {
        let known = self.directory.members(group)?;
        let status = self.statuses();
        let here = status.range(Key::all_of(group)).filter_map(|(_, (status, _))| status.leader.zip(Some(status.term)));
        let leader = here.max_by_key(|(_, term)| *term).map(|(leader, _)| leader);
        let leading = leader.and_then(|replica| status.get(&Key { group, replica })).filter(|(_, leads)| *leads);
        let own = leading.and_then(|(status, _)| status.members.clone()).filter(|own| own.recovery_number() == known.recovery_number());
        Some(MembersReply { members: own.unwrap_or(known), leader })
    }

    /// Give Raft's `message`, which node `from` sent, to the driver of `key`, or drop it: Raft sends what matters again.
    pub(crate) fn pass_on(&self, key: Key, from: NodeId, message: Message) {
        let Ok(drive) = self.route_of(key) else { return };
        let Some((_, inbox)) = self.driver_of(drive) else { return };
        let appends = message.get_msg_type() == MessageType::MsgAppend;
        let bytes = if appends { message.entries.iter().map(weight).sum() } else { 0 };
        match inbox.queue(bytes) {
            Some(queued) => _ = self.tell(drive, Input::Message { key, from, message, queued }),
            None => runtime::probe!("consensus-append-found-no-room-in-the-inbox"),
        }
    }

    /// Bytes that may wait to be sent to one node.
    pub(crate) fn outbox_bytes(&self) -> usize {
        self.budget.outbox(self.rpc.known_peers().len())
    }

    /// Give an input to the driver of `key`, or drop it: the sender repeats what matters.
    pub(crate) fn route(&self, key: Key, input: Input) {
        let _ = self.offer(key, input);
    }

    pub(crate) fn publish(&self, key: Key, status: ReplicaStatus) {
        let leads = status.leader == Some(key.replica);
        if let Some(members) = &status.members {
            self.directory.learn(key.group, members);
        }
        self.statuses().insert(key, (status, leads));
    }

    /// The driver of `drive` has ended or panicked. Mark all its replicas as not running.
    pub(crate) fn driver_ended(&self, drive: DriveId, panicked: bool) {
        self.exports.forget(drive);
        if panicked {
            tracing::error!(%drive, "the Raft task of a drive panicked; its replicas are offline. Restart the node");
            self.failed.lock().expect("no holder panics").insert(drive);
        }
        let mut all = self.statuses();
        for (status, leads) in all.values_mut().filter(|(status, _)| status.drive == drive) {
            (status.leader, status.members, *leads) = (None, None, false);
            status.trouble.get_or_insert_with(|| "the task that drives this drive's replicas ended".to_owned());
        }
    }
}
