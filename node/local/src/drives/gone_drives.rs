//! The drives that are *gone*: their folders were moved or unmounted while the node ran. The node keeps the closed disk of each, because
//! only that can tell whether its path shows the very same drive again.
//!
//! Always holds: the place of a gone drive counts as empty, so a new drive can take it. The gone one is then forgotten.

use super::DriveTable;
use protocol::DriveId;
use runtime::disk::Disk;
use std::sync::Arc;

impl DriveTable {
    /// The places of the gone drives.
    pub fn gone_places(&self) -> Vec<usize> {
        let mut state = self.state();
        state.set_closed_aside();
        state.gone.keys().copied().collect()
    }

    /// The closed disk of the gone drive at `place`, to be [opened again](Disk::reopen).
    pub fn gone_disk(&self, place: usize) -> Option<Arc<dyn Disk>> {
        self.state().gone.get(&place).map(|(_, closed)| closed.clone())
    }

    /// The folder of `closed` is back, so its place is not empty any more. The caller takes the drive in, and then calls
    /// [`note_answered`](Self::note_answered) or [`note_full`](Self::note_full). `None` if the drive was forgotten meanwhile.
    pub fn take_returned(&self, place: usize, closed: &Arc<dyn Disk>) -> Option<DriveId> {
        let mut state = self.state();
        let drive = state.gone.get(&place).filter(|(_, known)| Arc::ptr_eq(known, closed))?.0;
        state.gone.remove(&place);
        state.skipped.insert(place, Some(drive));
        Some(drive)
    }
}
