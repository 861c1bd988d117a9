//! What a pong says about the drives of its node. The format is in `docs/internals/formats/rpc.md`.

use bytes::{Buf, BufMut, Bytes};
use protocol::DriveId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crate::disk::Disk;

const VERSION: u8 = 1;
const ENTRY_BYTES: usize = 12;

/// The drives of a node that stand still, and for how long.
#[derive(Default, PartialEq, Eq, Debug)]
pub(crate) struct DriveStalls(BTreeMap<DriveId, Duration>);

impl DriveStalls {
    pub(super) fn of(&self, drive: DriveId) -> Duration {
        self.0.get(&drive).copied().unwrap_or_default()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut meta = vec![VERSION];
        for (drive, stall) in &self.0 {
            meta.put_u64_le(drive.0);
            meta.put_u32_le(u32::try_from(stall.as_millis()).unwrap_or(u32::MAX));
        }
        meta.into()
    }

    /// `None` for the empty pong of an older release, and for any other form.
    pub(super) fn decode(meta: &[u8]) -> Option<DriveStalls> {
        let entries = meta.strip_prefix(&[VERSION]).filter(|entries| entries.len().is_multiple_of(ENTRY_BYTES))?;
        let decode = |mut entry: &[u8]| (DriveId(entry.get_u64_le()), Duration::from_millis(entry.get_u32_le().into()));
        Some(DriveStalls(entries.chunks(ENTRY_BYTES).map(decode).collect()))
    }
}

/// The drives whose stalls this node reports.
#[derive(Default)]
pub(crate) struct WatchedDrives(Mutex<BTreeMap<DriveId, Arc<dyn Disk>>>);

impl WatchedDrives {
    /// Reports `disk` until the result is dropped, or another one is entered as `drive`.
    pub(super) fn enter(&self, drive: DriveId, disk: Arc<dyn Disk>) -> WatchedDrive<'_> {
        self.disks().insert(drive, disk.clone());
        WatchedDrive { drives: self, disk }
    }

    pub(super) fn stall(&self, drive: DriveId) -> Duration {
        self.disks().get(&drive).map_or(Duration::ZERO, crate::disk::stall)
    }

    pub(super) fn stalls(&self) -> DriveStalls {
        let disks = self.disks();
        DriveStalls(disks.iter().map(|(drive, disk)| (*drive, crate::disk::stall(disk))).filter(|(_, stall)| !stall.is_zero()).collect())
    }

    fn disks(&self) -> MutexGuard<'_, BTreeMap<DriveId, Arc<dyn Disk>>> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

/// See [`WatchedDrives::enter`].
pub(crate) struct WatchedDrive<'a> {
    drives: &'a WatchedDrives,
    disk: Arc<dyn Disk>,
}

impl Drop for WatchedDrive<'_> {
    fn drop(&mut self) {
        self.drives.disks().retain(|_, disk| !Arc::ptr_eq(disk, &self.disk));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_a_pong_are_golden_and_other_forms_report_nothing() {
        let stalls = DriveStalls(BTreeMap::from([(DriveId(0x0102), Duration::from_millis(1250))]));
        let golden = [1, 2, 1, 0, 0, 0, 0, 0, 0, 0xe2, 4, 0, 0];
        assert_eq!(stalls.encode()[..], golden);
        assert_eq!(DriveStalls::decode(&golden), Some(stalls));
        assert_eq!(DriveStalls::decode(&[1]), Some(DriveStalls::default()));
        assert_eq!([&[][..], &[2], &golden[..12]].map(DriveStalls::decode), [None, None, None]);
    }
}
