//! The drives that *wait for space*: a sync has failed for lack of it, or their start found none. Such a drive is closed like any other
//! that fails, but nothing is wrong with it. So its node opens it again and again, until that succeeds.
//!
//! Always holds: a drive that waits is closed, so it serves nothing and its folder is not locked. Its place does not count as empty.

use super::{DriveTable, RefusedDrive, State, WAITS_FOR_SPACE};
use protocol::DriveId;
use runtime::disk::{self, Disk, Reason};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

/// Whether a drive was closed or refused with this `reason` only for lack of space.
pub fn lacks_space(reason: &str) -> bool {
    Reason::decode(reason) == Some(Reason::NoSpace)
}

/// Opens the folder of a `closed` drive again, and releases some of its reserve. The result is not [instrumented](super::instrument).
///
/// `None` if the folder is still locked, by a call that has not returned or by a command. Any error lasts.
pub async fn reopen(closed: &Arc<dyn Disk>) -> disk::Result<Option<Arc<dyn Disk>>> {
    let own = closed.clone();
    let open = move || match own.reopen() {
        Ok(disk) => {
            // A sync that fails closes the drive before anything can draw on the reserve, and the next one would fail alike.
            consensus::release_reserve(disk.as_ref());
            Ok(Some(disk))
        }
        Err(error) if matches!(Reason::decode(&error.to_string()), Some(Reason::InUse | Reason::NoSpace | Reason::NoDescriptors)) => {
            Ok(None)
        }
        Err(error) => Err(error),
    };
    disk::run(closed, open).await
}

impl DriveTable {
    /// The drives that have come to wait for space since the last call, by their places. The caller opens each again, and then calls
    /// [`note_answered`](Self::note_answered) or [`note_full`](Self::note_full).
    pub fn take_full(&self) -> BTreeMap<usize, Arc<dyn Disk>> {
        let mut state = self.state();
        state.set_closed_aside();
        std::mem::take(&mut state.full)
    }

    /// The skipped drive at `place` could not be taken in for lack of space.
    pub fn note_full(&self, place: usize, disk: Arc<dyn Disk>, reason: &str) {
        let mut state = self.state();
        let drive = state.skipped_drive(place, disk.label());
        state.wait_for_space(place, drive, disk, reason);
    }
}

impl State {
    /// Takes closed drives out of use. It keeps the handles only of those that may come back; a closed one holds no descriptor.
    pub(super) fn set_closed_aside(&mut self) {
        for (drive, disk) in Vec::from_iter(self.disks.extract_if(.., |_, disk| disk.closed().is_some())) {
            let reason = disk.closed().unwrap_or_default();
            match self.find_place(|other| Arc::ptr_eq(other, &disk)) {
                Some((place, _)) if lacks_space(&reason) => self.wait_for_space(place, Some(drive), disk, &reason),
                Some((place, _)) if reason.contains(disk::FOLDER_IS_GONE) => {
                    self.gone.insert(place, (drive, disk));
                    self.refused.insert(drive, reason);
                }
                _ => _ = self.refused.insert(drive, reason),
            }
        }
    }

    /// Lets those of the start's `refused` drives wait that only lacked space. The start must still hold their folders.
    pub(super) fn set_full_aside(&mut self, refused: &[RefusedDrive]) {
        for full in refused.iter().filter(|drive| lacks_space(&drive.reason)) {
            if let Some((place, disk)) = self.find_place(|disk| disk.label() == full.label) {
                self.disks.remove(&full.drive);
                self.wait_for_space(place, Some(full.drive), disk, &full.reason);
            }
        }
    }

    fn wait_for_space(&mut self, place: usize, drive: Option<DriveId>, disk: Arc<dyn Disk>, reason: &str) {
        disk.close(reason);
        self.refused.extend(drive.map(|drive| (drive, format!("{reason}, so {WAITS_FOR_SPACE}"))));
        self.skipped.insert(place, drive);
        self.full.insert(place, disk);
    }

    fn find_place(&self, is_wanted: impl Fn(&Arc<dyn Disk>) -> bool) -> Option<(usize, Arc<dyn Disk>)> {
        let disks = self.places.iter().map(|disk| disk.as_ref().and_then(Weak::upgrade));
        disks.enumerate().find_map(|(place, disk)| Some((place, disk.filter(&is_wanted)?)))
    }
}
