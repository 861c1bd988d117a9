//! A node without drives behind it. It sends the root group what a real node sends, as often, and fills a slot in no time.
//!
//! It fetches each change of the map, but keeps no map: a thousand copies in one process would starve the voters.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, Instant};

use consensus::Host;
use control::changes::Change;
use control::commands::{Answer, Query, Reply};
use control::messages::movement::{DriveInventory, Inventory};
use control::{Client, DriveHealth, DriveRoom, Heartbeat, Plan, RoomySlot};
use futures::FutureExt;
use futures::future::{join_all, ready};
use node_local::facts::NodeFacts;
use node_local::report::{DriveReport, NodeReport};
use protocol::layout::SlotAddress;
use protocol::limits::large_slot_bytes;
use protocol::{DriveId, Generation, NodeId, ROOT, SlotIndex, VolumeId, wire};
use runtime::rpc::{self, Rpc};
use runtime::task::{Task, spawn};
use runtime::time::{sleep, wall_ms};

use super::shape::{DRIVE_BYTES, SCHEME};
use super::{Outcome, soon};

/// The RPC services of reports and of map notes.
pub(super) const REPORTS: u8 = 5;
const NOTES: u8 = 7;
const SECOND: Duration = Duration::from_secs(1);

/// Falls silent when dropped.
pub(super) struct MadeUpNode {
    pub inner: Arc<NodeLoops>,
    tasks: Vec<Task<()>>,
}

/// What the node's tasks share.
pub(super) struct NodeLoops {
    id: NodeId,
    pub control: Client,
    groups: consensus::Client,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    slots: BTreeMap<DriveId, Vec<VolumeId>>,
    pub dead_drive: Option<DriveId>,
    /// When it was first told to fill each slot.
    pub works: BTreeMap<(VolumeId, SlotIndex), Instant>,
    pub map_version: u64,
    /// Of the answers about the map, without frames and TLS.
    pub map_bytes: usize,
}

impl MadeUpNode {
    /// Answers requests for its inventory, its report and its note. Only a voter has a `host`.
    pub(super) async fn listen(
        rpc: Rpc,
        groups: consensus::Client,
        host: Weak<Host>,
        slots: BTreeMap<DriveId, Vec<VolumeId>>,
    ) -> Outcome<MadeUpNode> {
        let (control, state) = (Client::new(rpc.clone(), groups.clone()), Mutex::new(State { slots, ..State::default() }));
        let inner = Arc::new(NodeLoops { id: rpc.node(), control, groups, state });
        let (listed, reported) = (inner.clone(), inner.clone());
        inner.control.serve_inventory(move || ready(listed.state().inventory()).boxed());
        let report = move |_| {
            let facts = NodeFacts {
                // A node that does not name its level counts as one of an older release.
                known_level: Some(control::level::LEVEL),
                // The status is not well until each group's leader has said which voters follow it.
                lagging_voters: Some(host.upgrade().map(|host| host.lagging_voters()).unwrap_or_default()),
                ..NodeFacts::default()
            };
            let report = serde_json::to_string(&NodeReport { facts, ..reported.state().report() }).expect("text and numbers");
            ready(rpc::Reply { meta: report.into(), body: Vec::new() }).boxed()
        };
        rpc.register(REPORTS, Arc::new(report));
        let no_newer_note = |_| ready(rpc::Reply { body: vec![wire::encode(&[None::<()>; 2]).into()], ..Default::default() }).boxed();
        rpc.register(NOTES, Arc::new(no_newer_note));
        Ok(MadeUpNode { inner, tasks: vec![rpc.listen().await?] })
    }

    /// Begins to call the root group, out of step with the other nodes.
    pub(super) fn start(&mut self) {
        let (node, beating) = (self.inner.clone(), self.inner.clone());
        self.tasks.push(spawn(async move {
            sleep(Duration::from_millis(runtime::entropy::u64() % 2000)).await;
            let _heartbeats = node.control.heartbeat(move || beating.heartbeat());
            futures::join!(node.work(), node.tell_room(), node.watch());
        }));
    }
}

impl NodeLoops {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }

    fn heartbeat(&self) -> Heartbeat {
        let drives = self.state().health().collect();
        Heartbeat { node: self.id, incarnation: 1, drives, clock_ms: wall_ms(), to_be_replaced: Vec::new(), refounded: Vec::new() }
    }

    async fn work(&self) {
        loop {
            let works = self.control.works(self.id, &[], Duration::ZERO, soon()).await.unwrap_or_default();
            join_all(works.into_iter().map(|work| self.fill(work))).await;
            sleep(2 * SECOND).await;
        }
    }

    async fn fill(&self, work: control::Work) {
        let Plan::Move { slot, to, .. } = work.plan;
        self.state().works.entry((work.volume, slot)).or_insert_with(Instant::now);
        if self.control.volume_and_work(work.volume, soon()).await.is_ok() && self.control.filled(&work, soon()).await.is_ok() {
            self.state().slots.entry(to.drive).or_default().push(work.volume);
        }
    }

    async fn tell_room(&self) {
        for turn in 1..=u64::MAX {
            let room = self.state().room();
            let _ = self.control.tell_room(room, soon()).await;
            if turn.is_multiple_of(10) {
                let _ = self.control.removed_volumes(soon()).await;
            }
            sleep(SECOND).await;
        }
    }

    async fn watch(&self) {
        let (mut since, mut fetched) = (None, None);
        loop {
            match self.follow(since, &mut fetched).await {
                Ok(revision) => since = Some(revision),
                Err(_) => sleep(SECOND).await,
            }
        }
    }

    /// One long poll, and the revision that it reaches. `fetched` is the revision of the last answer about the map.
    async fn follow(&self, since: Option<u64>, fetched: &mut Option<u64>) -> Outcome<u64> {
        let news = self.control.changes_after(since).await?;
        let revision = *fetched.get_or_insert(news.revision);
        let is_of_map = |(at, change): &(u64, Change)| {
            *at > revision && matches!(change, Change::Bootstrap | Change::MapAndVolumes | Change::LostDrive(_))
        };
        if news.changes.is_none_or(|changes| changes.iter().any(is_of_map)) {
            let bytes = self.groups.read(ROOT, wire::encode(&Query::MapSince { revision }).into(), soon()).await?;
            let answer: Answer = wire::decode(&bytes)?;
            let mut state = self.state();
            state.map_version = match answer.result? {
                Reply::MapDelta(delta) => delta.head.version,
                Reply::Map(map) => map.head.version,
                other => return Err(format!("unexpected reply {other:?}").into()),
            };
            state.map_bytes += bytes.len();
            *fetched = Some(answer.revision);
        }
        Ok(news.revision)
    }
}

impl State {
    fn open_drives(&self) -> impl Iterator<Item = (DriveId, &Vec<VolumeId>)> {
        self.slots.iter().map(|(drive, volumes)| (*drive, volumes)).filter(|(drive, _)| Some(*drive) != self.dead_drive)
    }

    fn health(&self) -> impl Iterator<Item = DriveHealth> {
        self.slots.iter().map(|(drive, volumes)| DriveHealth {
            drive: *drive,
            closed: (Some(*drive) == self.dead_drive).then(|| "input/output error".to_owned()),
            without_replicas: false,
            free_bytes: DRIVE_BYTES.saturating_sub(volumes.len() as u64 * large_slot_bytes(DRIVE_BYTES)),
            total_bytes: DRIVE_BYTES,
        })
    }

    /// One of a drive's two open slots is under half full. All claim the first index, so that no volume is reopened.
    fn room(&self) -> Vec<DriveRoom> {
        let at = |volume| SlotAddress { volume, generation: Generation(0), slot: SlotIndex(0) };
        let roomy = |volume: &VolumeId| RoomySlot { at: at(*volume), scheme: SCHEME, used_bytes: large_slot_bytes(DRIVE_BYTES) / 4 };
        self.open_drives().map(|(drive, volumes)| DriveRoom { drive, slots: volumes.last().map(roomy).into_iter().collect() }).collect()
    }

    fn inventory(&self) -> Inventory {
        let drives = self.open_drives().map(|(drive, volumes)| DriveInventory {
            drive,
            slot_files: volumes.len() as u64,
            is_loading: false,
            shard_bytes: volumes.iter().map(|volume| (*volume, large_slot_bytes(DRIVE_BYTES))).collect(),
            replicas: Vec::new(),
            kept: None,
        });
        Inventory { drives: drives.collect(), keeps_strays: false }
    }

    fn report(&self) -> NodeReport {
        let drives = self.health().map(|DriveHealth { drive, closed, free_bytes, total_bytes, .. }| DriveReport {
            drive: drive.0,
            label: format!("/mnt/drive-{}", drive.0 as u16),
            closed,
            free_bytes,
            total_bytes,
            slots: self.slots[&drive].len() as u64,
            shard_bytes: total_bytes - free_bytes,
            shard_bytes_by_scheme: [(SCHEME.to_string(), total_bytes - free_bytes)].into(),
            ..DriveReport::default()
        });
        let (version, stand_ins) = (env!("CARGO_PKG_VERSION").to_owned(), Some(Default::default()));
        NodeReport { version, clock_ms: wall_ms(), drives: drives.collect(), stand_ins, ..NodeReport::default() }
    }
}
