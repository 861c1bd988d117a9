//! How long a slot file may get, and what a long one needs.
//!
//! Invariant: both copies of the header have [`LARGE_VERSION`] before a shard ends beyond 4 GiB. An older build refuses the file from then on.

use super::{Batch, SlotFile, WriteResult};
use crate::slot_header::LARGE_VERSION;
use crate::waste::length_max;
use protocol::limits::{BLOB_BYTES_MAX, LARGE_SLOT_BLOBS_MAX, LARGE_SLOT_BYTES_MAX, SLOT_BYTES_MAX, large_slot_bytes};
use runtime::disk::{Disk, DiskFile, Lane};
use std::sync::Arc;

/// The longest file of a fill. It does not depend on the drive, because the slot may come from a larger one.
pub(super) const FILLED_BYTES_MAX: u64 = 2 * LARGE_SLOT_BYTES_MAX;
/// A record that begins before this offset ends before 4 GiB.
const LARGE_FROM: u64 = (4 << 30) - 2 * BLOB_BYTES_MAX as u64;

/// A longer file is a large slot. Reading or freeing so many bytes at once would hold up other work.
pub(super) fn ordinary_bytes_max() -> u64 {
    runtime::shrinkable("large-slot", SLOT_BYTES_MAX, 128 << 10)
}

impl SlotFile {
    /// The file size at which it takes no more shards, given those that it has.
    pub(super) fn present_limit(&self) -> u64 {
        let (shards, bytes) = self.usage();
        let limit = if self.limit == grows_from() { large_limit(shards, bytes, self.drive_bytes) } else { self.limit };
        limit.min(length_max(shards, bytes, self.drive_bytes))
    }

    /// Raise the format version if the batch's next shard needs that.
    pub(super) fn prepare_for(&self, batch: &Batch) -> WriteResult {
        let large_from = runtime::shrinkable("large-slot", LARGE_FROM, 192 << 10);
        if (large_from..batch.limit).contains(&batch.end) { self.raise_version(LARGE_VERSION) } else { Ok(()) }
    }
}

/// Only a slot with this limit may grow beyond it. The small value is that of `slot-bytes`.
fn grows_from() -> u64 {
    runtime::shrinkable("large-slot", SLOT_BYTES_MAX, 4 << 20)
}

/// The bound on shards is expressed as a length. A count would let one deletion make a full slot look worth reopening.
fn large_limit(shards: u64, bytes: u64, drive_bytes: u64) -> u64 {
    let (shards_max, bytes_max) = runtime::shrinkable("large-slot", (LARGE_SLOT_BLOBS_MAX, large_slot_bytes(drive_bytes)), (128, 6 << 20));
    let by_shards = bytes.checked_div(shards).map_or(u64::MAX, |mean| mean * shards_max);
    by_shards.min(bytes_max).max(grows_from())
}

/// Closes a large file on a thread of its drive. The last close of a removed file frees all its blocks, and would stall an executor.
#[derive(Default)]
pub(super) struct DeferredClose(Option<(Arc<dyn Disk>, Arc<dyn DiskFile>)>);

impl Drop for SlotFile {
    fn drop(&mut self) {
        if self.state.get_mut().is_ok_and(|state| state.end > ordinary_bytes_max()) {
            self.close.0 = Some((self.disk.clone(), self.file.clone()));
        }
    }
}

impl Drop for DeferredClose {
    fn drop(&mut self) {
        if let Some((disk, file)) = self.0.take() {
            disk.submit(Lane::Work, Box::new(move || drop(file)));
        }
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests;
