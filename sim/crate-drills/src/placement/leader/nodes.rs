//! The nodes that the drill plays. They report what stands in [`Reports`], as often as real nodes do, and do no work.

use control::{Client, DriveHealth, DriveRoom, Error, Heartbeat, LastCopy, RoomySlot};
use protocol::{DriveId, GroupId, NodeId, ReplicaId, SlotIndex, SlotPlace, VolumeId};
use runtime::time;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

pub(super) const DRIVE_BYTES: u64 = 20 << 36;
/// The least free space of a drive that is the target of a move: a twentieth.
pub(super) const ROOM_FOR_MOVES: u64 = 1 << 36;
const REPORT_EVERY: Duration = Duration::from_secs(2);

/// What all nodes say. Each says the part that is about its own drives.
#[derive(Default)]
pub(super) struct Reports {
    pub drives: Vec<SlotPlace>,
    pub closed: BTreeSet<DriveId>,
    pub without_replicas: BTreeSet<DriveId>,
    /// Other drives are empty.
    pub free_bytes: BTreeMap<DriveId, u64>,
    pub beyond_repair: Vec<(NodeId, GroupId, ReplicaId)>,
    /// Nodes that ask for no work.
    pub without_keeper: BTreeSet<NodeId>,
    pub damaged: Vec<(SlotPlace, VolumeId, SlotIndex)>,
    pub reading: BTreeMap<NodeId, Duration>,
    pub tells_room: bool,
    pub roomy: Vec<(DriveId, RoomySlot)>,
    pub last_copies: Vec<LastCopy>,
}

impl Reports {
    pub(super) fn room_of(&self, node: NodeId) -> Vec<DriveRoom> {
        let slots = |drive| self.roomy.iter().filter(|(on, _)| *on == drive).map(|(_, slot)| *slot).collect();
        self.drives_of(node).map(|drive| DriveRoom { drive, slots: slots(drive) }).collect()
    }

    /// No drive has room for a move.
    pub(super) fn fill_drives(&mut self) {
        self.free_bytes = self.drives.iter().map(|place| (place.drive, ROOM_FOR_MOVES - 1)).collect();
    }

    fn drives_of(&self, node: NodeId) -> impl Iterator<Item = DriveId> {
        self.drives.iter().filter(move |place| place.node == node).map(|place| place.drive)
    }

    fn heartbeat(&self, node: NodeId) -> Heartbeat {
        let health = |drive| DriveHealth {
            drive,
            closed: self.closed.contains(&drive).then(|| "pulled".to_owned()),
            without_replicas: self.without_replicas.contains(&drive),
            free_bytes: self.free_bytes.get(&drive).copied().unwrap_or(DRIVE_BYTES),
            total_bytes: DRIVE_BYTES,
        };
        let to_be_replaced = self.beyond_repair.iter().filter(|one| one.0 == node).map(|one| (one.1, one.2)).collect();
        let drives = self.drives_of(node).map(health).collect();
        Heartbeat { node, incarnation: 1, drives, clock_ms: time::wall_ms(), to_be_replaced, refounded: Vec::new() }
    }
}

/// Reports until it is dropped. A report that fails is made again with the next.
pub(super) async fn play(node: NodeId, control: Client, reports: Arc<Mutex<Reports>>) {
    let shared = reports.clone();
    let _heartbeats = control.heartbeat(move || lock(&shared).heartbeat(node));
    let mut had_copies = false;
    loop {
        let next = time::now() + REPORT_EVERY;
        _ = report(node, &control, &reports, &mut had_copies).await;
        time::sleep_until(next).await;
    }
}

async fn report(node: NodeId, control: &Client, reports: &Mutex<Reports>, had_copies: &mut bool) -> Result<(), Error> {
    let deadline = time::now() + REPORT_EVERY;
    let (keeper, room, copies) = {
        let all = lock(reports);
        let damaged: Vec<_> = all.damaged.iter().filter(|one| one.0.node == node).map(|one| (one.0.drive, one.1, one.2)).collect();
        let keeper = (!all.without_keeper.contains(&node)).then(|| (damaged, all.reading.get(&node).copied().unwrap_or_default()));
        let copies: Vec<_> = all.last_copies.iter().filter(|copy| all.drives_of(node).any(|drive| drive == copy.drive)).copied().collect();
        (keeper, all.tells_room.then(|| all.room_of(node)), copies)
    };
    if let Some((damaged, reading)) = keeper {
        control.works(node, &damaged, reading, deadline).await?;
    }
    if let Some(room) = room {
        control.tell_room(room, deadline).await?;
    }
    if std::mem::replace(had_copies, !copies.is_empty()) || *had_copies {
        control.tell_last_copies(copies, deadline).await?;
    }
    Ok(())
}

pub(super) fn lock(reports: &Mutex<Reports>) -> MutexGuard<'_, Reports> {
    reports.lock().expect("nothing panics under this lock")
}
