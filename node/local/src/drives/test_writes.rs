//! The outcomes of the drives' test writes. A drive whose tests keep failing is *unwritable*, and is closed unless reads need it.
//!
//! Always holds: a lack of space or of file descriptors makes no drive unwritable. Either may strike all drives at once, and ends
//! without a repair.

use super::{DriveFacts, DriveTable, without_label};
use protocol::DriveId;
use runtime::disk;
use std::collections::BTreeSet;

/// Tests are a second apart.
const FAILURES_MIN: u32 = 3;

impl DriveTable {
    pub(super) fn note_test_write(&self, drive: DriveId, outcome: disk::Result<()>) {
        self.note(drive, |facts| facts.add_test_write(outcome));
    }

    /// The open drives that are unwritable. Their reports show the error.
    pub fn unwritable(&self) -> BTreeSet<DriveId> {
        let state = self.state();
        let unwritable = state.facts.iter().filter(|(_, facts)| facts.unwritable_because().is_some()).map(|(drive, _)| *drive);
        unwritable.filter(|drive| state.disks.get(drive).is_some_and(|disk| disk.closed().is_none())).collect()
    }

    /// Closes `drive`, unless a test write has passed meanwhile.
    pub fn close_if_unwritable(&self, drive: DriveId) {
        let error = self.facts().get(&drive).and_then(|facts| facts.unwritable_because().cloned());
        if let Some((disk, error)) = self.open_disks().remove(&drive).zip(error) {
            disk.close(&format!("it takes no writes: {}", without_label(disk.label(), &error)));
            self.note_test_write(drive, Ok(()));
        }
    }
}

impl DriveFacts {
    fn add_test_write(&mut self, outcome: disk::Result<()>) {
        self.write_error = outcome.err().filter(|error| !matches!(error, disk::Error::Full { .. })).map(|error| error.to_string());
        let counts = self.write_error.as_deref().is_some_and(|error| disk::Reason::decode(error) != Some(disk::Reason::NoDescriptors));
        self.failed_test_writes = if counts { self.failed_test_writes.saturating_add(1) } else { 0 };
    }

    fn unwritable_because(&self) -> Option<&String> {
        self.write_error.as_ref().filter(|_| self.failed_test_writes >= FAILURES_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_failures_in_a_row_make_a_drive_unwritable_unless_space_or_descriptors_are_short() {
        let failed = |number| {
            let reason = std::io::Error::from_raw_os_error(number).to_string();
            Err(disk::Error::Io { drive: "/d1".into(), name: "probe".into(), offset: 0, reason })
        };
        let (read_only, no_descriptors) = (|| failed(30), || failed(24));
        let full = || Err(disk::Error::Full { drive: "/d1".into() });
        let is_unwritable = |outcomes: Vec<disk::Result<()>>| {
            let mut facts = DriveFacts::default();
            outcomes.into_iter().for_each(|outcome| facts.add_test_write(outcome));
            facts.unwritable_because().is_some()
        };
        assert!(is_unwritable(vec![read_only(); 3]));
        assert!(!is_unwritable(vec![read_only(), read_only(), Ok(()), read_only(), read_only()]));
        assert!(!is_unwritable(vec![no_descriptors(); 9]));
        assert!(!is_unwritable(vec![full(); 9]));
    }
}
