//! Looks again at the blobs that a rebuild in place had to leave damaged. Their slots ask for no further rebuild, but a drive may return,
//! or its read errors may end.

use super::shard::{FetchedShards, RebuildOutcome};
use super::{ANSWER_WAIT, SlotRepairer};
use crate::inventory::slots;
use crate::sources::{Holder, ListedBlob};
use futures::future::join_all;
use protocol::layout::ShardAddress;
use protocol::{BlobId, Volume};
use runtime::time::{now, since, sleep};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::Slot;

/// The pause between two passes over all slots.
const PAUSE: Duration = Duration::from_secs(60);
/// Blobs of a slot in one pass. The next goes on behind them.
const BLOBS_AT_ONCE: usize = 16;
/// After each slot a pass rests so many times as long as it took.
const REST: u32 = 4;

impl SlotRepairer {
    pub(super) async fn recheck_beyond_repair(self: Arc<SlotRepairer>) {
        let mut cursors = BTreeMap::new();
        loop {
            sleep(PAUSE).await;
            let (former, mut due) = (std::mem::take(&mut cursors), Vec::new());
            for (id, drive) in self.server.open_drives() {
                let open = drive.read_slots().into_iter().filter_map(|(_, slot)| slot);
                let concerned = open.filter(|slot| !slot.is_stray() && slot.next_beyond_repair(None).is_some());
                // Weak, so that a long pass keeps no replaced file open.
                due.extend(concerned.map(|slot| ((id, slot.address()), Arc::downgrade(&slot))));
            }
            for (key, slot) in due {
                let begun = now();
                if let Some(slot) = slot.upgrade() {
                    cursors.extend(self.recheck(&slot, former.get(&key).copied()).await.map(|last| (key, last)));
                }
                sleep(since(begun) * REST).await;
            }
        }
    }

    /// Has the slot rebuilt if one of its next blobs can be repaired, or is no longer referenced. Returns where to go on.
    async fn recheck(&self, slot: &Slot, after: Option<BlobId>) -> Option<BlobId> {
        let next = std::iter::successors(slot.next_beyond_repair(after), |blob| slot.next_beyond_repair(Some(*blob)));
        let (at, blobs) = (slot.address(), Vec::from_iter(next.take(BLOBS_AT_ONCE)));
        let Ok(volume) = self.control.refresh_volume(at.volume, now() + ANSWER_WAIT).await else { return after };
        let Ok(named) = self.named_now(blobs.clone()).await else { return after };
        for blob in &blobs {
            let found = self.find_holders(&volume, *blob).await;
            let outcome = self.shard(&volume, at.slot, &found, &FetchedShards::new()).await;
            let is_repairable = matches!(outcome, RebuildOutcome::Copied(_) | RebuildOutcome::Computed(_));
            // After a group recovery, a reference may be lost and come back.
            if is_repairable || !named.contains(blob) && crate::references::check_trusted(&self.control, &self.partitions()).await.is_ok() {
                slot.note_repairable(*blob);
            }
        }
        blobs.get(BLOBS_AT_ONCE - 1).copied()
    }

    /// Asks the slots of the layout for their headers of `blob`.
    async fn find_holders(&self, volume: &Volume, blob: BlobId) -> ListedBlob {
        let mut calls = Vec::new();
        for (at, place) in slots(volume) {
            calls.push(async move {
                let read = self.storage.patient().read_to_repair(place, ShardAddress { at, blob }, 0, 0, now() + ANSWER_WAIT).await;
                read.ok().map(|read| Holder { slot: at.slot, place, header: read.header, is_former: false })
            });
        }
        ListedBlob { blob, holders: join_all(calls).await.into_iter().flatten().collect(), unasked: Vec::new() }
    }
}
