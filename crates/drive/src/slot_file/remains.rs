//! Blobs that are *beyond repair*: too few of their shards are left to rebuild one. The damaged shard of such a blob is its *remains*.
//!
//! Invariants:
//! - Remains pass to a rebuilt file as they are, under their original block checksums. So the same blocks are served, and the same refused.
//! - A slot with remains is not intact. But a blob beyond repair is no reason for a rebuild, and hides no other damage.
//! - Only memory knows which blobs these are. To a restarted node or an older build, remains are rot.

use super::{Batch, SlotFile, State, WriteResult, size};
use crate::Refusal;
use crate::entry::{BlobState, Entry};
use crate::record::{self, Shard};
use bytes::Bytes;
use protocol::BlobId;
use protocol::limits::SHARD_BLOCK_BYTES;
use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};

/// Reads of a block before it is taken as damaged. An error may be temporary.
const READS: usize = 2;

/// At most the blobs of the slot's volume.
#[derive(Default)]
pub(super) struct BeyondRepair {
    pub remains: BTreeSet<BlobId>,
    /// Those without a record here.
    pub absent: BTreeSet<BlobId>,
}

impl BeyondRepair {
    pub(super) fn remove(&mut self, blob: &BlobId) {
        self.remains.remove(blob);
        self.absent.remove(blob);
    }
}

impl SlotFile {
    /// The record of `blob` without its bytes. `None` if there is none, or its header is damaged: no block can be verified then.
    pub(crate) fn read_record_header(&self, blob: BlobId) -> Result<Option<(Entry, Shard)>, Refusal> {
        let Some(entry) = self.get(&blob)? else { return Ok(None) };
        for _ in 0..READS {
            match self.read_bytes(entry.offset, entry.header_bytes as usize).and_then(|head| self.decode_shard(blob, entry.offset, &head)) {
                Err(Refusal::Corrupt { .. }) => self.file.forget_cached(entry.header())?,
                read => return read.map(|shard| Some((entry, shard))),
            }
        }
        Ok(None)
    }

    /// A block as the drive gives it, even if it does not match its checksum. Zeros if the drive cannot read it.
    pub(crate) fn read_raw_block(&self, entry: Entry, shard: &Shard, index: usize) -> Result<Bytes, Refusal> {
        let from = entry.header().end + (index * SHARD_BLOCK_BYTES) as u64;
        let mut block = Bytes::from(vec![0; SHARD_BLOCK_BYTES.min(shard.bytes() - index * SHARD_BLOCK_BYTES)]);
        for _ in 0..READS {
            match self.read_bytes(from, block.len()) {
                Err(Refusal::Corrupt { .. }) => {}
                read => block = read?,
            }
            if record::block_checksum(&shard.address, index as u32, &block) == shard.block_checksums[index] {
                break;
            }
            self.file.forget_cached(from..from + block.len() as u64)?;
        }
        Ok(block)
    }

    /// Add a record of the file that this one replaces. No checksum can verify it later, so it is read back and compared at once.
    pub(crate) fn add_remains(&self, shard: Shard, bytes: Bytes) -> WriteResult {
        let _writing = self.writing.lock().expect("a panic here ends the process");
        let blob = shard.address.blob;
        if self.find(&blob)?.is_some() {
            return Err(Refusal::Invalid { detail: format!("{blob:?} is here already") });
        }
        // The new record calls all before it durable.
        self.sync_filled()?;
        let mut batch = Batch { is_fill: true, waiting: vec![0], ..Batch::new(self.end(), size::FILLED_BYTES_MAX) };
        self.prepare_for(&batch)?;
        batch.push(&self.frame, shard.clone(), bytes.clone())?;
        let (entry, mut outcome) = (batch.records[0].entry, Ok(()));
        self.flush(&mut batch, std::slice::from_mut(&mut outcome));
        outcome?;
        self.file.forget_cached(entry.record())?;
        let mut head = self.read_bytes(entry.offset, entry.header_bytes as usize + bytes.len())?;
        if head.split_off(entry.header_bytes as usize) != bytes || self.decode_shard(blob, entry.offset, &head)? != shard {
            return Err(Refusal::Corrupt { detail: format!("the remains of {blob:?} were not stored as written") });
        }
        Ok(())
    }

    /// Record that no rebuild can supply the shards of `blobs`. Deleted ones are ignored.
    pub(crate) fn note_beyond_repair(&self, blobs: &BTreeSet<BlobId>) -> WriteResult {
        for blob in blobs {
            // Keeps a deletion out.
            let _writing = self.writing.lock().expect("a panic here ends the process");
            let (found, mut state) = (self.find(blob)?, self.state());
            match found {
                Some(BlobState::Living(_)) => _ = state.beyond_repair.remains.insert(*blob),
                None => _ = state.beyond_repair.absent.insert(*blob),
                Some(BlobState::Dead) => {}
            }
            state.suspects.remove(blob);
            state.lacking.remove(blob);
        }
        Ok(())
    }

    /// The first blob after `after` that is beyond repair.
    pub(crate) fn next_beyond_repair(&self, after: Option<BlobId>) -> Option<BlobId> {
        let (state, rest) = (self.state(), (after.map_or(Unbounded, Excluded), Unbounded));
        let BeyondRepair { remains, absent } = &state.beyond_repair;
        [remains, absent].into_iter().filter_map(|blobs| blobs.range(rest).next()).min().copied()
    }

    /// Turn a blob that was beyond repair into ordinary damage.
    pub(crate) fn note_repairable(&self, blob: BlobId) {
        let State { beyond_repair, suspects, lacking, .. } = &mut *self.state();
        suspects.extend(beyond_repair.remains.take(&blob));
        lacking.extend(beyond_repair.absent.take(&blob));
    }
}
