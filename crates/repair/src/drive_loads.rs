//! Counts the fills of this node that read or write each drive.
//!
//! A fill is as slow as its busiest source, and needs only k of them. So it leaves out those that other fills use most.
//! Only speed depends on the counts.

use protocol::DriveId;
use runtime::counter::{Registered, locked};
use std::sync::{Mutex, MutexGuard};

/// Has a drive once for each fill that uses it.
pub(crate) struct DriveLoads(Registered<Mutex<Vec<DriveId>>>);

impl Default for DriveLoads {
    fn default() -> DriveLoads {
        DriveLoads(Registered::new("drives that fills use", Mutex::new(Vec::new()), |used| locked(used).len()))
    }
}

/// The drives of one fill count until this is dropped.
pub(crate) struct FillLoad<'a> {
    loads: &'a DriveLoads,
    drives: Vec<DriveId>,
}

impl DriveLoads {
    /// Put those first whose drives have the fewest fills. Ties keep their order.
    pub(crate) fn sort<T>(&self, sources: &mut [T], drive_of: impl Fn(&T) -> DriveId) {
        let used = self.used();
        sources.sort_by_cached_key(|source| used.iter().filter(|drive| **drive == drive_of(source)).count());
    }

    pub(crate) fn add(&self, drives: Vec<DriveId>) -> FillLoad<'_> {
        self.used().extend_from_slice(&drives);
        FillLoad { loads: self, drives }
    }

    fn used(&self) -> MutexGuard<'_, Vec<DriveId>> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

impl Drop for FillLoad<'_> {
    fn drop(&mut self) {
        let mut used = self.loads.used();
        for drive in &self.drives {
            if let Some(position) = used.iter().position(|other| other == drive) {
                used.swap_remove(position);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_drives_of_running_fills_come_last() {
        let loads = DriveLoads::default();
        let order = || {
            let mut numbers = [1_u64, 2, 3, 4];
            loads.sort(&mut numbers, |number| DriveId(*number));
            numbers
        };
        let first = loads.add(vec![DriveId(1), DriveId(2)]);
        let _second = loads.add(vec![DriveId(1)]);
        assert_eq!(order(), [3, 4, 2, 1]);
        drop(first);
        assert_eq!(order(), [2, 3, 4, 1]);
    }
}
