//! The progress of each drive's scrub round, for monitoring.

use drive::Drive;
use protocol::DriveId;
use protocol::layout::SlotAddress;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

/// The slot that was read last on each drive.
#[derive(Default)]
pub struct Rounds(Mutex<BTreeMap<DriveId, SlotAddress>>);

impl Rounds {
    pub(crate) fn note(&self, drive: DriveId, at: SlotAddress) {
        self.last().insert(drive, at);
    }

    /// The share of a drive's slots that were read in this round, from 0 to 1; `None` before the first one was.
    pub fn share(&self, id: DriveId, drive: &Drive) -> Option<f64> {
        let last = *self.last().get(&id)?;
        let (mut read, mut all, mut at) = (0u32, 0u32, None);
        // Behind the last slot comes the first one again.
        while let Some(next) = drive.slot_behind(at).map(|slot| slot.address()).filter(|next| at.is_none_or(|at| *next > at)) {
            read += u32::from(next <= last);
            all += 1;
            at = Some(next);
        }
        (all > 0).then(|| f64::from(read) / f64::from(all))
    }

    fn last(&self) -> MutexGuard<'_, BTreeMap<DriveId, SlotAddress>> {
        self.0.lock().expect("nothing panics under this lock")
    }
}
