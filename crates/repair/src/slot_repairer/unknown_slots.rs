//! Slots whose volume the root group does not know. They may be evidence that it [has gone back](crate::forgotten_volumes).
//!
//! Always holds: a drive's pass does not get past such a slot with shards before the doubt is stored, or the volume is known to have too
//! few slots. So the status is not well, and deletions wait, until then. The other unknown slots are only counted.

use super::SlotRepairer;
use super::schedule::SlotFinding;
use crate::inventory::REPLY_TIMEOUT;
use protocol::DriveId;
use protocol::layout::SlotAddress;
use runtime::time::now;
use std::collections::BTreeSet;
use std::sync::MutexGuard;
use storage::{Drive, Slot};

impl SlotRepairer {
    /// The root group has just answered that it has no volume for the slot `at`. `slot` is `None` if its file cannot be read.
    pub(super) async fn look_at_unknown(&self, drive: &Drive, at: SlotAddress, slot: Option<&Slot>) -> Result<SlotFinding, String> {
        if self.control.is_removed(at.volume, now() + REPLY_TIMEOUT).await {
            return Ok(SlotFinding::Removed);
        }
        let has_shards = slot.is_some_and(|slot| slot.usage().0 > 0);
        if has_shards && self.inventory().weigh_unknown_volume(self.node, at.volume).await.map_err(|error| error.to_string())? {
            return Ok(SlotFinding::Forgotten);
        }
        tracing::warn!(drive = drive.disk().label(), slot = %at, "a slot belongs to a volume unknown to the cluster; its file is kept");
        Ok(SlotFinding::Unknown)
    }

    pub(super) fn note_unknown(&self, drive: DriveId, at: SlotAddress, seen: &Result<SlotFinding, String>) {
        match seen {
            Ok(SlotFinding::Unknown) => _ = self.unknown().insert((drive, at)),
            Ok(_) => _ = self.unknown().remove(&(drive, at)),
            Err(_) => {}
        }
    }

    /// The shard bytes in this node's slots whose volumes were unknown at the last look, and raised no doubt.
    pub fn unknown_slot_bytes(&self) -> u64 {
        let drives = self.server.open_drives();
        let bytes = |(id, at): &(DriveId, SlotAddress)| Some(drives.iter().find(|(open, _)| open == id)?.1.slot(*at).ok()?.usage().1);
        self.unknown().iter().filter_map(bytes).sum()
    }

    fn unknown(&self) -> MutexGuard<'_, BTreeSet<(DriveId, SlotAddress)>> {
        self.unknown.lock().expect("nothing panics under this lock")
    }
}
