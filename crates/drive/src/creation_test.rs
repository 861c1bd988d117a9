//! Tests whether a drive can create slot files.
//!
//! A failed append closes its drive at once, because the file's content is then unknown. A failed creation has spoilt nothing, and its
//! cause may pass. But if the cause stays, as with a damaged or read-only folder, no new volume can be built on the drive. So such a
//! failure asks for this test, which the drive's watch repeats until it passes or the drive is closed.
//!
//! Always holds: a drive on which no slot file has failed is never tested. Every release removes the test's file when it opens the drive.

use crate::drive::Drive;
use runtime::disk::{self, Open};
use std::sync::atomic::Ordering;

/// Named like the files of unfinished creations.
const TEST_FILE: &str = "slots/test.slot.new";

impl Drive {
    /// Whether a slot file could not be created or opened since the last test that passed.
    pub fn needs_creation_test(&self) -> bool {
        self.needs_creation_test.load(Ordering::Relaxed)
    }

    /// Creates a file among the slots, writes to it, and removes it. Blocks.
    pub fn test_creation(&self) -> disk::Result<()> {
        // Cleared first, so that a creation which fails meanwhile asks for another test.
        self.needs_creation_test.store(false, Ordering::Relaxed);
        self.create_and_remove().inspect_err(|_| self.needs_creation_test.store(true, Ordering::Relaxed))
    }

    /// It needs no sync: a creation whose sync fails has closed the drive already.
    fn create_and_remove(&self) -> disk::Result<()> {
        let disk = self.disk();
        // No file must appear in a folder that was just emptied for a replacement.
        disk.verify()?;
        disk.open(TEST_FILE, Open::OrNew)?.write_at(0, &[b'\n'; 4096])?;
        disk.remove(TEST_FILE)
    }
}
