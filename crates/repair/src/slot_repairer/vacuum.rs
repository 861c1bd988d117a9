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
const WAIT_MAX: Duration = Duration::from_secs(600);

/// A slot that needs a vacuum.
#[derive(Clone, Copy)]
struct DueSlot {
    shards: u64,
    due_since: Instant,
    quiet_since: Instant,
}

impl SlotRepairer {
    /// The bytes that deleted shards still take on this node's drives: in slots that need a vacuum and have room for it, and in the others.
    /// `room_bytes` gives the [room for rewriting](protocol::limits::room_for_rewriting) on a drive.
    pub fn waste_bytes(&self, room_bytes: impl Fn(DriveId) -> u64) -> (u64, u64) {
        let mut due = 0;
        let mut scattered = 0;
        for (id, drive) in self.server.open_drives() {
            let room_bytes = room_bytes(id);
            for slot in drive.read_slots().into_iter().filter_map(|(_, slot)| slot).filter(|slot| !slot.is_stray()) {
                let space = slot.space();
                let sum = if space.needs_vacuum() && space.needed <= room_bytes { &mut due } else { &mut scattered };
                *sum += space.allocated.saturating_sub(space.needed);
            }
        }
        (due, scattered)
    }

    pub(super) async fn tell_waste(self: Arc<SlotRepairer>) {
        let job = self.placement.job("report-waste");
        let round = async move |due: &mut BTreeMap<(DriveId, SlotAddress), DueSlot>| {
            let (before, mut told) = (std::mem::take(due), Vec::new());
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
                        ready.push(WastefulSlot { needed_bytes: slot.space().needed, at, drive: id });
                    }
                    due.insert((id, at), one);
                }
                // The smallest first: on a full drive each makes room for the next.
                ready.sort_unstable();
                told.extend(ready.into_iter().take(SLOTS_MAX));
            }
            if told.is_empty() { Ok(()) } else { Ok(self.placement.tell_waste(told, now() + ANSWER_WAIT).await?) }
        };
        job.repeat(JobPace::every(ASK_EVERY), round).await;
    }
}
