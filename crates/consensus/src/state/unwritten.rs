//! Estimates by how much a state's file will grow at its next checkpoint.
//!
//! Applied rows stay in memory for up to half a minute, so the file system does not count them yet. Without this figure the node would give
//! their space to further objects, and the checkpoint would then take it from the drive's margin.
//!
//! Always holds: a row counts from its apply until its checkpoint has been written to the file. It may count twice, since a cache that is
//! full writes pages early.

use super::free_pages::PAGE_BYTES_PER_ROW_BYTE;
use std::sync::{Mutex, MutexGuard};

/// The growth of one state's rows that its file does not show yet.
#[derive(Default)]
pub(crate) struct UnwrittenGrowth(Mutex<RowBytes>);

#[derive(Default)]
struct RowBytes {
    /// Since the last checkpoint. Removed rows make up only for rows of the same period, as older pages are not free before the next one.
    applied: u64,
    /// In a checkpoint that waits in the write queue.
    queued: u64,
}

impl UnwrittenGrowth {
    /// Notes an apply that has made the rows larger by `growth_bytes`, or smaller if that is negative.
    pub(crate) fn note_apply(&self, growth_bytes: i64) {
        let mut rows = self.rows();
        rows.applied = rows.applied.saturating_add_signed(growth_bytes);
    }

    pub(crate) fn note_checkpoint(&self) {
        let mut rows = self.rows();
        let applied = std::mem::take(&mut rows.applied);
        rows.queued += applied;
    }

    pub(crate) fn note_flush(&self) {
        self.rows().queued = 0;
    }

    /// The bytes of the drive that those rows will take.
    pub(crate) fn bytes(&self) -> u64 {
        let rows = self.rows();
        (rows.applied + rows.queued) * PAGE_BYTES_PER_ROW_BYTE
    }

    fn rows(&self) -> MutexGuard<'_, RowBytes> {
        self.0.lock().expect("no holder panics")
    }
}
