//! Reports the slots that need a vacuum. The root leader answers with work that fills them in place.

use super::{ANSWER_WAIT, ASK_EVERY, SlotRepairer};
use control::WastefulSlot;
use protocol::DriveId;
use protocol::layout::SlotAddress;
use runtime::jobs::JobPace;
use runtime::time::{Instant, now, since};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Most slots of a drive in one report.
const SLOTS_MAX: usize = 16;
/// A slot is reported once it has lost no shard for this long: a vacuum holds up garbage collection, and would copy what is about to go.
const QUIET: Duration = Duration::from_secs(16);
/// One that keeps losing shards is reported after this long.
const WAIT_MAX: Duration = Duration::from_mins(10);

/// A slot that needs a vacuum.
#[derive(Clone, Copy)]
struct DueSlot {
    shards: u64,
    due_since: Instant,
    quiet_since: Instant,
}

/// The bytes that deleted shards still take on a node's drives.
#[derive(Clone, Default, Debug)]
pub struct Waste {
    /// In slots that need a vacuum, and have room for it.
    pub due_bytes: u64,
    /// In slots that a snapshot of the file system pins.
    pub pinned_bytes: u64,
    /// In the other slots.
    pub scattered_bytes: u64,
    /// The drives whose file system has such a snapshot.
    pub snapshotted_drives: Vec<DriveId>,
}

impl SlotRepairer {
    /// `room_bytes` gives the [room for rewriting](protocol::limits::room_for_rewriting) on a drive. Does no I/O.
    pub fn waste(&self, room_bytes: impl Fn(DriveId) -> u64) -> Waste {
        let mut waste = Waste::default();
        for (id, drive) in self.server.open_drives() {
            let room_bytes = room_bytes(id);
            waste.snapshotted_drives.extend(drive.has_snapshots().then_some(id));
            for slot in drive.read_slots().into_iter().filter_map(|(_, slot)| slot).filter(|slot| !slot.is_stray()) {
                let space = slot.space();
                let sum = if space.is_pinned {
                    &mut waste.pinned_bytes
                } else if space.needs_vacuum() && space.needed <= room_bytes {
                    &mut waste.due_bytes
                } else {
                    &mut waste.scattered_bytes
                };
                *sum += space.allocated.saturating_sub(space.needed);
            }
        }
        waste
    }

    pub(super) async fn tell_waste(self: Arc<SlotRepairer>) {
        let job = self.control.job("report-waste");
        let round = async move |due: &mut BTreeMap<(DriveId, SlotAddress), DueSlot>| {
            let (before, mut told) = (std::mem::take(due), Vec::new());
            let mut must_withdraw = false;
            for (id, drive) in self.server.open_drives() {
                let mut ready = Vec::new();
                let slots = drive.read_slots().into_iter().filter_map(|(_, slot)| slot);
                for slot in slots.filter(|slot| !slot.is_stray() && slot.space().needs_vacuum()) {
                    let (at, shards) = (slot.address(), slot.usage().0);
                    let mut one = before.get(&(id, at)).copied().unwrap_or(DueSlot { shards, due_since: now(), quiet_since: now() });
                    if std::mem::replace(&mut one.shards, shards) > shards {
                        one.quiet_since = now();
                    }
                    if since(one.quiet_since) >= QUIET || since(one.due_since) >= WAIT_MAX {
                        runtime::probe::tell("repair-wants-a-vacuum", &[id.0, at.volume.0]);
                        ready.push((WastefulSlot { needed_bytes: slot.space().needed, at, drive: id }, slot));
                    }
                    due.insert((id, at), one);
                }
                // The smallest first: on a full drive each makes room for the next.
                ready.sort_unstable_by_key(|(wasteful, _)| *wasteful);
                ready.truncate(SLOTS_MAX);
                // A snapshot may have been taken a moment ago, and one vacuum can use up what a full drive has left.
                if drive.look_for_snapshots(ready.iter().map(|(_, slot)| slot.clone()).collect()).await {
                    told.extend(ready.iter().filter(|(_, slot)| !slot.space().is_pinned).map(|(wasteful, _)| *wasteful));
                }
                // The leader would otherwise go on with the last report.
                must_withdraw |= ready.iter().any(|(_, slot)| slot.space().is_pinned);
            }
            if told.is_empty() && !must_withdraw { Ok(()) } else { Ok(self.control.tell_waste(told, now() + ANSWER_WAIT).await?) }
        };
        job.repeat(JobPace::every(ASK_EVERY), round).await;
    }
}
