//! The entries of a slot's catalog and index: the state of one blob, and the totals over all live shards.

use protocol::BlobId;
use std::ops::Range;

/// Where a shard's record lies in the slot file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Entry {
    /// Of the record's header.
    pub offset: u64,
    pub header_bytes: u32,
    pub shard_bytes: u32,
}

impl Entry {
    /// The bytes of the file that hold the record's header.
    pub(crate) fn header(&self) -> Range<u64> {
        self.offset..self.offset + u64::from(self.header_bytes)
    }

    /// Those of the whole record, with its padding.
    pub(crate) fn record(&self) -> Range<u64> {
        self.offset..self.header().end + u64::from(self.shard_bytes).next_multiple_of(crate::SECTOR_BYTES as u64)
    }
}

/// What a slot knows of a blob.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum BlobState {
    /// Its shard is here.
    Living(Entry),
    /// It is deleted, whether or not there was a shard of it, and never comes back.
    Dead,
}

/// Totals over the live shards.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct Totals {
    pub shards: u64,
    /// Without headers.
    pub bytes: u64,
    /// A hash of the set of blobs. It does not depend on the order of appends and deletions.
    pub digest: u64,
}

impl Totals {
    pub(crate) fn add(&mut self, blob: BlobId, entry: &Entry) {
        self.shards += 1;
        self.bytes += u64::from(entry.shard_bytes);
        self.digest ^= hash(blob);
    }

    pub(crate) fn remove(&mut self, blob: BlobId, entry: &Entry) {
        self.shards -= 1;
        self.bytes -= u64::from(entry.shard_bytes);
        self.digest ^= hash(blob);
    }
}

/// Mixed so that the numbers of neighbours do not cancel each other out (splitmix64).
fn hash(blob: BlobId) -> u64 {
    let mix = |mut bits: u64| {
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    };
    mix(mix(blob.writer.0.wrapping_add(0x9e37_79b9_7f4a_7c15)).wrapping_add(blob.counter))
}
