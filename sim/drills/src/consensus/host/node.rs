//! [`Node`]: a machine with two drives, on which the drill opens and ends hosts.

use super::table::Table;
use crate::consensus::watch;
use crate::played_rpc;
use consensus::{Bootstrap, EntryMemory, GroupSpec, Host, HostDrive, HostMemory, ReplicaPlace, ReplicaStatus, Settings, StateMachine};
use protocol::{ClusterId, DriveId, GroupId, NodeId, ReplicaId};
use runtime::disk::{self, Disk};
use runtime::rpc::Rpc;
use runtime::side::{Machine, SimDrive};
use runtime::task::Task;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

pub(super) const NODES: usize = 4;
const DRIVE_BYTES: u64 = 1 << 30;

/// What a host is opened with.
#[derive(Clone)]
pub(super) struct Program {
    pub settings: Settings,
    pub groups: Vec<GroupSpec>,
    /// The newest version of commands that it knows.
    pub version: u32,
    /// How many drives of its node it opens.
    pub drives: usize,
    /// It tells callers when its drives stand still. Otherwise they seem slow.
    pub tells_stalls: bool,
}

pub(super) struct Node {
    index: usize,
    pub machine: Machine,
    pub drives: [SimDrive; 2],
    pub bootstrap: [Bootstrap; 2],
    /// See [`Table::stumbles`].
    pub stumbles: Arc<AtomicBool>,
    pub host: Option<Arc<Host>>,
    listening: Option<(Rpc, Vec<Task<()>>)>,
}

impl Node {
    pub(super) fn new(index: usize) -> Node {
        let drives = [0, 1].map(|nth| SimDrive::new(&format!("drive {} of the host drill", drive_id(index, nth)), DRIVE_BYTES));
        let machine = Machine::start(&format!("host-drill-node-{index}"), address(index).ip(), drives.to_vec(), std::future::pending::<()>);
        Node { index, machine, drives, bootstrap: [Bootstrap::First; 2], stumbles: Arc::default(), host: None, listening: None }
    }

    /// Kills it, and opens a host in its next life. Returns the drives that are left out, with the reasons.
    pub(super) async fn start(&mut self, program: Program) -> BTreeMap<DriveId, String> {
        self.kill();
        self.machine.restart();
        let (index, drives, bootstrap) = (self.index, self.drives.clone(), self.bootstrap);
        let table: Arc<dyn StateMachine> = Arc::new(Table { version: program.version, stumbles: self.stumbles.clone() });
        let count = program.drives;
        let opening = self.machine.spawn(async move {
            let rpc = rpc(index, address);
            let drive = |nth: usize| HostDrive {
                drive: drive_id(index, nth),
                disk: disk::timed::wrap(drives[nth].mount()),
                bootstrap: bootstrap[nth],
            };
            let drives: Vec<_> = (0..count).map(drive).collect();
            let mut tasks = Vec::from_iter(drives.iter().filter(|_| program.tells_stalls).map(|drive| watch(&rpc, drive)));
            let (host, refused) =
                Host::open(program.settings, rpc.clone(), drives, program.groups, HostMemory::default(), move |_| table.clone()).await;
            tasks.push(rpc.listen().await.expect("the machine is its own"));
            (host, refused, (rpc, tasks))
        });
        let (host, refused, listening) = opening.await;
        (self.host, self.listening) = (Some(Arc::new(host)), Some(listening));
        let refused: BTreeMap<DriveId, String> = refused.into_iter().map(|(drive, error)| (drive, error.to_string())).collect();
        (0..count).filter(|nth| !refused.contains_key(&drive_id(index, *nth))).for_each(|nth| self.bootstrap[nth] = Bootstrap::Again);
        refused
    }

    pub(super) fn kill(&mut self) {
        if !self.machine.is_dead() {
            self.machine.kill();
        }
        (self.host, self.listening) = (None, None);
    }

    /// Ends it in order.
    pub(super) async fn stop(&mut self) {
        self.on_host(|host| async move { host.shut_down().await }).await;
        self.kill();
    }

    /// Kills it, and empties its drives.
    pub(super) fn wipe(&mut self) {
        self.kill();
        self.drives.iter().for_each(|drive| drive.bring_back(&SimDrive::new(drive.label(), DRIVE_BYTES)));
        self.bootstrap = [Bootstrap::First; 2];
    }

    /// Does `work` on its machine.
    pub(super) fn on_host<F: Future<Output: Send + 'static> + Send + 'static>(&self, work: impl FnOnce(Arc<Host>) -> F) -> Task<F::Output> {
        self.machine.spawn(work(self.host.clone().expect("a host runs")))
    }

    pub(super) fn replicas(&self, group: GroupId) -> Vec<ReplicaStatus> {
        self.host.iter().flat_map(|host| host.status()).filter(|status| status.group == group).collect()
    }

    pub(super) fn status(&self, group: GroupId) -> Result<ReplicaStatus, String> {
        self.replicas(group).pop().ok_or_else(|| format!("node {} has no replica of group {group}", node_id(self.index)))
    }

    pub(super) fn leads(&self, group: GroupId) -> Option<u64> {
        self.host.as_ref()?.leads(group)
    }

    pub(super) fn held(&self) -> EntryMemory {
        self.host.as_ref().expect("a host runs").entries_held()
    }

    /// Bytes of messages that wait to be sent to the node `index`.
    pub(super) fn unsent(&self, index: usize) -> usize {
        self.listening.as_ref().expect("a host runs").0.queued_bytes(node_id(index))
    }

    /// The files of the replicas of `group` on its drives.
    pub(super) fn files_of(&self, group: GroupId) -> Vec<String> {
        let names = self.drives.iter().flat_map(SimDrive::files).map(|file| file.name);
        names.filter(|name| name.starts_with(&format!("raft/g{group}-"))).collect()
    }
}

/// Does `work` on a drive of a node that is down.
pub(super) async fn on_drive<T: Send + 'static>(drive: &SimDrive, work: impl FnOnce(&Arc<dyn Disk>) -> T + Send + 'static) -> T {
    let disk = drive.mount();
    disk::run(&disk.clone(), move || work(&disk)).await
}

/// Durably replaces the bytes of a file, or removes it.
pub(super) async fn set_file(drive: &SimDrive, name: &str, bytes: Option<Vec<u8>>) -> Result<(), String> {
    let name = name.to_owned();
    let work = move |disk: &Arc<dyn Disk>| {
        // Or a removal would count as a hazard of the product.
        disk.sync_dir("raft")?;
        if let Some(bytes) = bytes {
            let file = disk.open(&name, disk::Open::OrNew)?;
            file.set_len(0)?;
            file.write_at(0, &bytes)?;
            file.sync()?;
        } else {
            disk.remove(&name)?;
        }
        disk.sync_dir("raft")
    };
    on_drive(drive, work).await.map_err(|error| error.to_string())
}

pub(super) fn read_file(drive: &SimDrive, name: &str) -> Result<Vec<u8>, String> {
    let read = || {
        let file = drive.inspect().open(name, disk::Open::Existing)?;
        let mut bytes = vec![0; file.len()? as usize];
        file.read_at(0, &mut bytes).map(|()| bytes)
    };
    read().map_err(|error| error.to_string())
}

/// Nodes are counted from 0, and their ids from 1. The id after the last is the drill's own.
pub(super) fn node_id(index: usize) -> NodeId {
    NodeId(index as u64 + 1)
}

pub(super) fn drive_id(index: usize, nth: usize) -> DriveId {
    DriveId(node_id(index).0 * 10 + nth as u64)
}

/// A replica on the first drive of a node.
pub(super) fn place(replica: u64, index: usize) -> ReplicaPlace {
    ReplicaPlace { replica: ReplicaId(replica), node: node_id(index), drive: drive_id(index, 0) }
}

/// A group on the first nodes. Each replica has the id of its node.
pub(super) fn spec(group: GroupId, voters: usize) -> GroupSpec {
    GroupSpec { group, voters: (0..voters).map(|index| place(node_id(index).0, index)).collect() }
}

pub(super) fn address(index: usize) -> SocketAddr {
    SocketAddr::from(([10, 13, 0, index as u8 + 1], 7000))
}

pub(super) fn rpc(index: usize, address: fn(usize) -> SocketAddr) -> Rpc {
    let peers = (0..NODES).map(|index| (node_id(index), address(index))).collect();
    played_rpc(node_id(index), ClusterId(13), address(index), peers)
}
