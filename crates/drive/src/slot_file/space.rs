//! The space that a slot file takes of its drive: what holes have freed, and what failed or speculative writes left behind its end.

use super::{Batch, SlotFile, WriteResult};
use crate::claims::{BatchClaim, SpaceClaims};
use crate::waste::{SlotSpace, needed_bytes, zfs_allocated_bytes};
use crate::{Refusal, metrics};
use protocol::limits::SMALL_OBJECT_BYTES_MAX;
use runtime::disk::{self, Disk, DiskFile, FileSystem};
use std::sync::Arc;

/// Preallocated blocks are returned once the free space is less than this many times the file's length.
const TRIM_FACTOR: u64 = 64;
/// Bounds of the pieces in which a file grows on XFS. A hard disk reads the largest in the time of 14 seeks.
const EXTENT_BYTES_MIN: u64 = 1 << 20;
const EXTENT_BYTES_MAX: u64 = 16 << 20;
/// A piece is at most one part in this many of the free space. So it is far smaller than the reserve that tombstones rely on.
const EXTENT_SHARE: u64 = 4096;

/// Keep a new, empty file from being fragmented.
pub(super) fn advise_extents(disk: &dyn Disk, file: &dyn DiskFile) -> disk::Result<()> {
    if disk.file_system() == Some(FileSystem::Xfs) {
        let bytes = (disk.space()?.free / EXTENT_SHARE).min(EXTENT_BYTES_MAX);
        if bytes >= EXTENT_BYTES_MIN {
            file.advise_extents(1 << bytes.ilog2());
        }
    }
    Ok(())
}

impl SlotFile {
    /// Its appends count among these `claims`, which the other slots of its drive use too.
    pub(crate) fn sharing(mut self, claims: Arc<SpaceClaims>) -> SlotFile {
        self.claims = claims;
        self
    }

    /// Claim the space for a client's shard that is about to join `batch`. [`Refusal::Full`] if it would take too much of the margin.
    pub(super) fn claim_space(&self, batch: &mut Batch, shard_bytes: usize, blob_bytes: u32) -> WriteResult {
        // On a small drive the usual rule would leave less to small objects than the ballast can hand out in its pieces.
        if u64::from(blob_bytes) > SMALL_OBJECT_BYTES_MAX && self.disk.limit().is_some_and(|limit| limit.cause().is_some()) {
            return Err(Refusal::Full);
        }
        let claim = batch.claim.take().map_or_else(|| BatchClaim::begin(&self.claims, &*self.disk), Ok);
        let claim = claim.inspect_err(|error| self.undo(batch.start, error)).map_err(Refusal::of_closing)?;
        batch.claim.insert(claim).add(shard_bytes, blob_bytes).ok_or(Refusal::Full)
    }

    /// Its sizes. Does no I/O.
    pub fn space(&self) -> SlotSpace {
        let (shards, bytes) = self.usage();
        let needed = needed_bytes(shards, bytes, self.tombstones());
        let (length, is_roomy) = (self.end(), self.is_roomy());
        let state = self.state();
        SlotSpace { length, allocated: length.saturating_sub(state.hole_bytes), needed, is_roomy, is_pinned: state.is_pinned }
    }

    fn tombstones(&self) -> u64 {
        let (recent, indexed) = self.catalog.spread();
        (recent + indexed).saturating_sub(self.usage().0)
    }

    /// Renew [`SlotSpace::is_pinned`].
    pub(crate) fn note_pinning(&self) {
        let is_pinned = self.file.is_pinned();
        self.state().is_pinned = is_pinned;
    }

    /// Run `punch`, which returns the bytes that it expects to free, and count what the file system did free.
    pub(super) fn count_freed(&self, punch: impl FnOnce() -> u64) {
        // Blocks behind the end would hide as many bytes of holes, and tombstones must not cost an extent in each slot.
        self.release_preallocation();
        // On ZFS the figure comes from the catalog, which has the tombstones already. So only the former figure is without them.
        let before = if self.disk.file_system() == Some(FileSystem::Zfs) { Some(self.space().allocated) } else { self.measure_holes() };
        let expected = punch();
        let freed = before.zip(self.measure_holes()).map_or(expected, |(before, after)| before.saturating_sub(after));
        if freed > 0 && !self.file.is_pinned() {
            metrics::RECLAIMED.add(freed);
        }
    }

    /// Note the size of the file's holes. Returns the bytes that it takes, if those are known.
    pub(super) fn measure_holes(&self) -> Option<u64> {
        let allocated = match self.disk.file_system() {
            // btrfs frees an extent only when all of it is punched, but reports each hole as free.
            Some(FileSystem::Btrfs) => self.end(),
            Some(FileSystem::Zfs) => zfs_allocated_bytes(self.end(), self.space().needed, self.tombstones()),
            _ => self.file.allocated_bytes()?,
        };
        let mut state = self.state();
        state.hole_bytes = state.end.saturating_sub(allocated);
        Some(allocated)
    }

    /// XFS preallocates up to a file's length behind its `end` for minutes, which makes a drive look full. Setting the length undoes that.
    pub(super) fn trim_preallocation(&self, end: u64, free: u64) -> disk::Result<()> {
        let matters = self.disk.file_system() == Some(FileSystem::Xfs) && free / TRIM_FACTOR < end.max(EXTENT_BYTES_MAX);
        if matters { self.file.set_len(end) } else { Ok(()) }
    }

    /// Return the blocks behind the end, however much is free. Only for the slot's writer, between batches. A failure costs only space.
    pub(super) fn release_preallocation(&self) {
        let _ = self.trim_preallocation(self.end(), 0);
    }

    /// Clean up after a failed write. On a full drive, cut the partial write off. Any other failure closes the drive, because the bytes
    /// beyond the end are unknown.
    pub(super) fn undo(&self, end: u64, error: &disk::Error) {
        let undone = match error {
            disk::Error::Full { .. } => self.file.set_len(end),
            error => Err(error.clone()),
        };
        self.state().has_tail = undone.is_err();
        match undone {
            // With copy on write even that takes space.
            Ok(()) | Err(disk::Error::Full { .. }) => {}
            Err(error) => self.disk.close(&format!("writing {} failed: {error}", self.name)),
        }
    }

    /// Finish an [`undo`](Self::undo) that found no space. Precedes each append, tombstone and fence: a start would find the stale records.
    pub(super) fn cut_tail(&self) -> disk::Result<()> {
        if self.state().has_tail {
            self.file.set_len(self.end())?;
            self.state().has_tail = false;
        }
        Ok(())
    }
}
