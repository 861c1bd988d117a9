//! [`Node`]: a machine with one drive that hosts replicas of the drill's groups, and nothing else.

use super::list::List;
use crate::consensus::watch;
use crate::played_rpc;
use consensus::{Bootstrap, GroupSpec, Host, HostDrive, HostMemory, ReplicaPlace, ReplicaStatus, Settings, StateMachine};
use protocol::{ClusterId, DriveId, GroupId, NodeId, ReplicaId};
use runtime::rpc::Rpc;
use runtime::side::{Machine, SimDrive};
use runtime::sync::Notify;
use sim_base::outsider::Outsider;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

/// Three for the voters of each group, and a spare one.
pub(super) const NODES: u64 = 4;
/// The id under which the drill itself calls.
pub(super) const CALLER: u64 = NODES + 1;
pub(super) const GROUPS: [GroupId; 2] = [GroupId(1), GroupId(2)];
pub(super) const VOTERS: u64 = 3;
const DRIVE_BYTES: u64 = 64 << 30;
const PORT: u16 = 7000;

pub(super) struct Node {
    pub id: NodeId,
    pub machine: Machine,
    pub drive: SimDrive,
    state: Arc<Mutex<State>>,
}

/// What the drill and the lives of a machine share.
struct State {
    drive: DriveId,
    bootstrap: Bootstrap,
    /// The newest version of commands that its next lives know.
    version: u32,
    errs: Arc<AtomicBool>,
    stop: Arc<Notify>,
    /// The present life, once it has opened its drive: its host, or why it refused the drive.
    life: Option<Result<Weak<Host>, String>>,
}

impl Node {
    pub(super) fn start(number: u64, settings: Settings) -> Node {
        let drive = SimDrive::new(&format!("the drive of drill node {number}"), DRIVE_BYTES);
        let (errs, stop) = Default::default();
        let state = Arc::new(Mutex::new(State { drive: DriveId(number), bootstrap: Bootstrap::First, version: 1, errs, stop, life: None }));
        let (mounted, shared) = (drive.clone(), state.clone());
        let life = move || live(number, mounted.clone(), settings.clone(), shared.clone());
        let machine = Machine::start(&format!("drill-node-{number}"), address(number).ip(), vec![drive.clone()], life);
        Node { id: NodeId(number), machine, drive, state }
    }

    /// Where a replica of this id would live here.
    pub(super) fn place(&self, replica: ReplicaId) -> ReplicaPlace {
        ReplicaPlace { replica, node: self.id, drive: lock(&self.state).drive }
    }

    pub(super) fn host(&self) -> Option<Arc<Host>> {
        lock(&self.state).life.as_ref().filter(|_| !self.machine.is_dead())?.as_ref().ok()?.upgrade()
    }

    /// Why the present life has left its drive out.
    pub(super) fn refusal(&self) -> Option<String> {
        lock(&self.state).life.clone()?.err()
    }

    /// Empty while no host runs.
    pub(super) fn replicas(&self) -> Vec<ReplicaStatus> {
        self.host().map(|host| host.status()).unwrap_or_default()
    }

    pub(super) fn replica(&self, group: GroupId, replica: ReplicaId) -> Option<ReplicaStatus> {
        self.replicas().into_iter().find(|status| (status.group, status.replica) == (group, replica))
    }

    /// Starts the next life of a dead machine.
    pub(super) fn restart(&self) {
        lock(&self.state).life = None;
        self.machine.restart();
    }

    /// Tells it to end in order. Its machine is dead when it has.
    pub(super) fn stop(&self) {
        lock(&self.state).stop.notify_one();
    }

    pub(super) fn version(&self) -> u32 {
        lock(&self.state).version
    }

    pub(super) fn set_version(&self, version: u32) {
        lock(&self.state).version = version;
    }

    /// One of its replicas applies its next command wrongly.
    pub(super) fn err_once(&self) {
        lock(&self.state).errs.store(true, Ordering::Relaxed);
    }

    /// An empty drive with a new id takes the place of its own.
    pub(super) fn renew_drive(&self) {
        self.machine.kill();
        self.drive.bring_back(&SimDrive::new(self.drive.label(), DRIVE_BYTES));
        let mut state = lock(&self.state);
        (state.drive, state.bootstrap) = (DriveId(state.drive.0 + NODES), Bootstrap::First);
        drop(state);
        self.restart();
    }
}

async fn live(number: u64, platter: SimDrive, settings: Settings, shared: Arc<Mutex<State>>) {
    let (rpc, stop) = (rpc(number), Arc::new(Notify::new()));
    let (drive, list) = {
        let mut state = lock(&shared);
        state.stop = stop.clone();
        let (version, errs) = (state.version, state.errs.clone());
        // The history of the second group begins with an upgrade, which a voter may miss.
        let list = move |group: GroupId| -> Arc<dyn StateMachine> {
            Arc::new(List { version, history_from: if group == GROUPS[0] { 1 } else { 2 }, errs: errs.clone() })
        };
        (HostDrive { drive: state.drive, disk: runtime::disk::timed::wrap(platter.mount()), bootstrap: state.bootstrap }, list)
    };
    let _watching = watch(&rpc, &drive);
    let (host, refused) = Host::open(settings, rpc.clone(), vec![drive], founding(), HostMemory::default(), list).await;
    if let Some((_, error)) = refused.first() {
        return lock(&shared).life = Some(Err(error.to_string()));
    }
    let (host, _listening) = (Arc::new(host), rpc.listen().await.expect("the machine is its own"));
    {
        let mut state = lock(&shared);
        (state.bootstrap, state.life) = (Bootstrap::Again, Some(Ok(Arc::downgrade(&host))));
    }
    stop.notified().await;
    host.shut_down().await;
}

/// The groups and their first voters.
pub(super) fn founding() -> Vec<GroupSpec> {
    let place = |number| ReplicaPlace { replica: ReplicaId(number), node: NodeId(number), drive: DriveId(number) };
    GROUPS.map(|group| GroupSpec { group, voters: (1..=VOTERS).map(place).collect() }).to_vec()
}

pub(super) fn rpc(number: u64) -> Rpc {
    let peers = (1..=CALLER).map(|number| (NodeId(number), address(number))).collect();
    played_rpc(NodeId(number), ClusterId(5), address(number), peers)
}

fn address(number: u64) -> SocketAddr {
    SocketAddr::new(if number == CALLER { Outsider::GroupDrill.address() } else { IpAddr::from([10, 3, 0, number as u8]) }, PORT)
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().expect("nothing panics under this lock")
}
