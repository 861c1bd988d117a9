//! [`Bench`]: one sealed volume on real drives, the parts of repair, and the means to build a state and to watch it.

use super::groups;
use super::script::{Call, Script, State};
use super::slots;
use crate::methods::{GROUP_SERVICE, LEADER_SERVICE};
use crate::{Verdict, demand, played_rpc};
use bytes::Bytes;
use consensus::members::VERSIONS_PER_RECOVERY;
use consensus::{GroupSpec, Members, ReplicaPlace};
use control::messages::garbage_holds::{ReadAges, ReadReport};
use control::settings::{Behaviour, LiveSettings};
use control::{Plan, Work};
use drive::Slot;
use futures::FutureExt;
use metadata::Walks;
use protocol::layout::{ShardHeader, SlotAddress};
use protocol::{
    BlobId, ClusterId, DriveId, Epoch, Generation, GroupId, NodeId, ROOT, ReplicaId, Scheme, SlotIndex, SlotPlace, Volume, VolumeId,
    VolumeState,
};
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use rand_chacha::ChaCha12Rng;
use repair::SlotRepairer;
use runtime::rpc::{Rpc, Service};
use runtime::side::SimDrive;
use runtime::task::Task;
use runtime::time::{now, sleep};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use storage::Server;

pub(super) const NODE: NodeId = NodeId(1);
/// Slot i of the layout begins on drive i + 1. Of all drives, only `HOME` is the keeper's.
pub(super) const SPARE: DriveId = DriveId(7);
pub(super) const HOME: DriveId = DriveId(8);
pub(super) const DRIVES: u64 = 8;
pub(super) const DRIVE_BYTES: u64 = 64 << 30;
pub(super) const PARTITIONS: [GroupId; 3] = [GroupId(1), GroupId(2), GroupId(3)];
/// Of the volume. Its slots are still open under the one before.
pub(super) const EPOCH: Epoch = Epoch(3);
/// The age of the oldest read at the keeper's node.
pub(super) const READING_MS: u64 = 4_321;
/// Longer than any case, in seconds.
pub(super) const NEVER: u64 = 10_000;
const LOOK: Duration = Duration::from_millis(250);

/// A file of the volume: its drive, and the index of its slot.
pub(super) type File = (DriveId, SlotIndex);

#[derive(Clone)]
pub(super) struct EncodedBlob {
    pub header: ShardHeader,
    pub shards: Vec<Bytes>,
}

pub(super) struct Bench {
    pub random: ChaCha12Rng,
    /// What was drawn, for people.
    pub story: Vec<String>,
    pub scheme: Scheme,
    pub k: usize,
    pub m: usize,
    pub volume: VolumeId,
    /// The slot that the case is about, and the files of the others in a drawn order.
    pub slot: SlotIndex,
    pub others: Vec<File>,
    pub blobs: BTreeMap<BlobId, EncodedBlob>,
    pub control: control::Client,
    pub storage: storage::Client,
    pub walks: Walks,
    pub keeper: Arc<SlotRepairer>,
    pub tasks: Vec<Task<()>>,
    script: Script,
    groups: consensus::Client,
    rpc: Rpc,
    slots: Service,
    platters: Vec<SimDrive>,
    /// Of `HOME`, and of the other drives.
    servers: [Arc<Server>; 2],
}

pub(super) fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

pub(super) fn place(drive: DriveId) -> SlotPlace {
    SlotPlace { node: NODE, drive }
}

/// A node's calls to itself need no network.
fn rpc(node: NodeId, address: IpAddr) -> Rpc {
    played_rpc(node, ClusterId(1), SocketAddr::new(address, 7000), BTreeMap::new())
}

impl Bench {
    pub(super) async fn start(scheme: Scheme, address: IpAddr, platters: Vec<SimDrive>, mut random: ChaCha12Rng) -> Bench {
        let (script, rpc, ends) = (Script::default(), rpc(NODE, address), [rpc(NODE, address), rpc(NODE, address)]);
        let servers = [Server::open(&ends[0], Vec::new()).await.0, Server::open(&ends[1], Vec::new()).await.0].map(Arc::new);
        let shared = script.clone();
        let slots: Service = Arc::new(move |request| {
            let (script, ends) = (shared.clone(), ends.clone());
            async move { slots::serve(&script, |drive| ends[usize::from(drive != HOME)].clone(), request).await }.boxed()
        });
        rpc.register(storage::messages::SERVICE, slots.clone());
        for service in [GROUP_SERVICE, LEADER_SERVICE] {
            let shared = script.clone();
            let serve: Service = Arc::new(move |request| {
                let script = shared.clone();
                match service {
                    GROUP_SERVICE => async move { groups::serve_group(&script, request).await }.boxed(),
                    _ => async move { groups::serve_leader(&script, HOME, request).await }.boxed(),
                }
            });
            rpc.register(service, serve);
        }
        let spec = |group| GroupSpec { group, voters: vec![ReplicaPlace { replica: ReplicaId(1), node: NODE, drive: HOME }] };
        let groups = consensus::Client::new(rpc.clone(), [ROOT].into_iter().chain(PARTITIONS).map(spec).collect());
        let control = control::Client::new(rpc.clone(), groups.clone());
        let (storage, walks) = (storage::Client::new(rpc.clone()), Walks::new(groups.clone()));
        let reads = ReadAges { unnamed: Duration::from_millis(READING_MS), ..ReadAges::default() };
        let reading = move || ReadReport { reads: reads.clone(), gateway_age: Duration::MAX };
        let keeper =
            SlotRepairer::new(NODE, control.clone(), storage.clone(), servers[0].clone(), walks.clone(), PARTITIONS.into(), reading);

        let mut others: Vec<File> = (0..scheme.total() as u8).map(|index| (DriveId(u64::from(index) + 1), SlotIndex(index))).collect();
        let volume = VolumeId(random.random_range(2..=12));
        // Earlier volumes lie on another node. They fill the first pages of lists.
        for id in (1..=volume.0).map(VolumeId) {
            let slots = others
                .iter()
                .map(|(drive, _)| if id == volume { place(*drive) } else { SlotPlace { node: NodeId(9), drive: DriveId(99) } });
            let (slots, generation, state) = (slots.collect(), Generation(0), VolumeState::Sealed);
            script.state().volumes.insert(id, Volume { id, scheme, epoch: EPOCH, generation, state, slots, at_risk: false });
        }
        script.state().partitions = PARTITIONS.to_vec();
        others.shuffle(&mut random);
        let (_, slot) = others.pop().expect("a volume has slots");
        let (story, blobs, tasks, k, m) = (Vec::new(), BTreeMap::new(), Vec::new(), scheme.data(), scheme.parity());
        Bench {
            random,
            story,
            scheme,
            k,
            m,
            volume,
            slot,
            others,
            blobs,
            control,
            storage,
            walks,
            keeper,
            tasks,
            script,
            groups,
            rpc,
            slots,
            platters,
            servers,
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.script.state()
    }

    pub(super) fn pick<T: Copy + Debug>(&mut self, among: &[T]) -> T {
        let picked = *among.choose(&mut self.random).expect("there are some");
        self.story.push(format!("{picked:?}"));
        picked
    }

    /// True in one case of `one_in`.
    pub(super) fn maybe(&mut self, what: &str, one_in: u32) -> bool {
        let is_so = self.random.random_ratio(1, one_in);
        self.story.extend(is_so.then(|| what.to_owned()));
        is_so
    }

    pub(super) fn some_partition(&mut self) -> GroupId {
        *PARTITIONS.choose(&mut self.random).expect("there are some")
    }

    pub(super) fn platter(&self, drive: DriveId) -> &SimDrive {
        &self.platters[drive.0 as usize - 1]
    }

    pub(super) fn address(&self, slot: SlotIndex) -> SlotAddress {
        SlotAddress { volume: self.volume, generation: Generation(0), slot }
    }

    /// The file of the case's slot in the present layout.
    pub(super) fn own(&self) -> File {
        (self.state().volumes[&self.volume].slots[usize::from(self.slot.0)].drive, self.slot)
    }

    pub(super) fn layout(&self) -> Vec<File> {
        self.others.iter().copied().chain([self.own()]).collect()
    }

    pub(super) fn change_volume(&self, change: impl FnOnce(&mut Volume)) {
        change(self.state().volumes.get_mut(&self.volume).expect("it is known"));
    }

    /// From now on the case is about a new volume with the same layout, and no files yet. Its id is so much higher.
    pub(super) fn next_volume(&mut self, step: u64) -> VolumeId {
        let volume = Volume { id: VolumeId(self.volume.0 + step), ..self.state().volumes[&self.volume].clone() };
        self.volume = volume.id;
        self.state().volumes.insert(volume.id, volume);
        self.volume
    }

    /// That of the keeper's node.
    pub(super) fn pace(&self) -> Arc<storage::Pace> {
        self.servers[0].pace().clone()
    }

    /// Keeps fills off `HOME` for up to 5 s.
    pub(super) async fn take_turn(&self) -> storage::DriveTurn {
        self.servers[0].fill_turn(HOME).await.0
    }

    pub(super) fn place_slot(&self, drive: DriveId) {
        self.change_volume(|volume| volume.slots[usize::from(self.slot.0)] = place(drive));
    }

    /// The slot was moved, as by a finished work.
    pub(super) fn move_slot(&self, drive: DriveId) {
        self.place_slot(drive);
        self.change_volume(|volume| volume.epoch.0 += 1);
    }

    pub(super) fn begin_work(&self, to: DriveId) {
        let plan = Plan::Move { slot: self.slot, to: place(to), at_risk: false };
        self.state().works.push(Work { volume: self.volume, epoch: EPOCH, attempt: 100 + self.volume.0, plan });
    }

    /// The drive gives no answer, in one of the ways in which that happens.
    pub(super) fn silence(&mut self, drive: DriveId) {
        use storage::Error::{Busy, Drive, NotReady, Unknown, Unreachable};
        let detail = String::new;
        let ways = [
            Busy,
            Drive { detail: detail() },
            NotReady { detail: detail() },
            Unknown { detail: detail() },
            Unreachable { detail: detail() },
        ];
        let way = ways.choose(&mut self.random).expect("there are some").clone();
        self.state().failing.insert(drive, way);
    }

    pub(super) fn hide_file(&self, drive: DriveId) {
        self.state().failing.insert(drive, storage::Error::NotFound);
    }

    /// Calls of this kind fail. If they go to partitions, only those to a drawn one do.
    pub(super) fn refuse(&mut self, call: Call) {
        let to = matches!(call, Call::Named | Call::Settle | Call::Collect).then(|| self.some_partition().0);
        self.state().refused.insert((call, to));
    }

    /// All slots and groups answer again, and the volume has no work.
    pub(super) fn lift_obstacles(&self) {
        let mut state = self.state();
        state.failing.clear();
        state.damaged.clear();
        state.refused.clear();
        state.copies.clear();
        (state.works, state.partitions) = (Vec::new(), PARTITIONS.to_vec());
        state.confirmed.numbers = PARTITIONS.map(|partition| (partition, 1)).into();
    }

    /// The node learns that a partition went through a group recovery.
    pub(super) fn recover_partition(&mut self) {
        let partition = self.some_partition();
        self.recover(partition);
    }

    /// The same for a given partition. [`Bench::lift_obstacles`] confirms it.
    pub(super) fn recover(&self, partition: protocol::GroupId) {
        self.state().confirmed.numbers.clear();
        let known = self.groups.known(partition).expect("it was founded");
        self.groups.learn(partition, &Members { version: VERSIONS_PER_RECOVERY, ..known });
    }

    /// A second node that serves the same drives.
    pub(super) async fn start_neighbour(&mut self) -> NodeId {
        let neighbour = rpc(NodeId(2), self.rpc.listens_at().ip());
        neighbour.register(storage::messages::SERVICE, self.slots.clone());
        self.tasks.push(neighbour.listen().await.expect("the machine is its own"));
        self.rpc.introduce(neighbour.node(), neighbour.listens_at());
        neighbour.node()
    }

    /// Mounts the drive when it is first needed.
    pub(super) async fn drive(&self, id: DriveId) -> Arc<drive::Drive> {
        let server = &self.servers[usize::from(id != HOME)];
        loop {
            if let Some((_, drive)) = server.open_drives().into_iter().find(|(open, _)| *open == id) {
                return drive;
            }
            server.add_drive(id, self.platter(id).mount()).await.expect("it is blank");
        }
    }

    /// Creates the file when it is first needed.
    pub(super) async fn file_at(&self, drive: DriveId, at: SlotAddress) -> Arc<Slot> {
        let drive = self.drive(drive).await;
        if drive.slot(at).is_err() {
            drive.create_slot(at, Epoch(EPOCH.0 - 1), self.scheme).await.expect("its drive is sound");
        }
        drive.slot(at).expect("it was created")
    }

    pub(super) async fn file(&self, (drive, slot): File) -> Arc<Slot> {
        self.file_at(drive, self.address(slot)).await
    }

    /// Starts the keeper. Both times are in seconds.
    pub(super) async fn keep(&mut self, round: u64, strays_stay: u64) {
        self.drive(HOME).await;
        let live = LiveSettings::fixed(Behaviour { rebuild_after: secs(strays_stay), ..Behaviour::default() });
        self.tasks.push(self.keeper.run(secs(round), live));
    }

    /// Holds all calls of this kind from now on, and returns when one has come.
    pub(super) async fn hold(&self, call: Call) -> Verdict {
        self.state().held = Some(call);
        let before = self.state().count(call);
        self.within(60, &format!("a call of {call:?} comes"), |bench| bench.state().count(call) > before).await
    }

    pub(super) fn release(&self) {
        self.state().held = None;
    }

    /// Demands that `what` comes true within so many seconds.
    pub(super) async fn within(&self, seconds: u64, what: &str, holds: impl Fn(&Bench) -> bool) -> Verdict {
        let deadline = now() + secs(seconds);
        while !holds(self) {
            demand(now() < deadline, || format!("{seconds} s pass before {what}"))?;
            sleep(LOOK).await;
        }
        Ok(())
    }

    /// Demands that `what` stays true for so many seconds.
    pub(super) async fn throughout(&self, seconds: u64, what: &str, holds: impl Fn(&Bench) -> bool) -> Verdict {
        let end = now() + secs(seconds);
        while now() < end {
            demand(holds(self), || format!("it is not true for {seconds} s that {what}"))?;
            sleep(LOOK).await;
        }
        Ok(())
    }

    /// Demands that the keeper has asked for work. If it has not, it is no merit that it did nothing wrong.
    pub(super) fn has_reported(&self) -> Verdict {
        demand(self.state().report.is_some(), || "the node has never reported".to_owned())
    }

    pub(super) fn no_wrong_call(&self) -> Verdict {
        self.state().wrong.first().cloned().map_or(Ok(()), Err)
    }
}
