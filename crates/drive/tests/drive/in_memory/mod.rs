//! Tests of a drive on a disk in memory. They use the real executor, because a process can run only one simulation.
#![cfg(not(madsim))]
#![allow(clippy::unwrap_used, reason = "tests")]

mod group_commit;
mod indexes;
mod leaving;
mod memory_disk;
mod remains;
mod resuming;
mod seeks;
mod slots;
mod space;
mod starting;
mod superblocks;
mod tombstones;

use drive::STEP_BYTES_MAX;
use protocol::layout::ShardHeader;
use protocol::{BlobId, BucketId, Home, Scheme, WriterId};
use std::future::{Ready, ready};

const RECORDS_START: u64 = 8192;

fn blob(counter: u64) -> BlobId {
    BlobId { writer: WriterId(1), counter }
}

/// The turn of a filling that waits for nothing.
fn unpaced() -> Ready<((), usize)> {
    ready(((), STEP_BYTES_MAX))
}

/// The header of `shard` as the only copy of its blob.
fn copy_header(seed: u64, shard: &[u8]) -> ShardHeader {
    let checksum = erasure::checksum(shard);
    ShardHeader {
        home: Home { bucket: BucketId(3), key_hash: seed },
        scheme: Scheme::Replicas { n: 1 },
        blob_bytes: shard.len() as u32,
        blob_checksum: checksum,
        shard_checksums: vec![checksum],
    }
}

/// The header of `shard` as shard 1 of a blob under `rs(2,1)`.
fn coded_header(seed: u64, shard: &[u8]) -> ShardHeader {
    ShardHeader {
        home: Home { bucket: BucketId(3), key_hash: seed },
        scheme: Scheme::ReedSolomon { k: 2, m: 1 },
        blob_bytes: 2 * shard.len() as u32,
        blob_checksum: seed,
        shard_checksums: vec![1, erasure::checksum(shard), 3],
    }
}
