//! Slots of up to 100 GB, as sparse files.

use super::*;
use crate::record::{Content, Record};
use crate::slot_header::COPY_OFFSETS;
use crate::{Operation, Refusal};
use bytes::Bytes;
use protocol::layout::{ShardHeader, SlotAddress};
use protocol::{BlobId, BucketId, Epoch, Generation, Home, Scheme, SlotIndex, VolumeId, WriterId};
use runtime::disk::intercept::{Interceptor, wrap};
use runtime::disk::{Space, open_folder};
use tempfile::TempDir;

const AT: SlotAddress = SlotAddress { volume: VolumeId(7), generation: Generation(0), slot: SlotIndex(0) };
const SCHEME: Scheme = Scheme::Replicas { n: 1 };
const GIB: u64 = 1 << 30;
const DRIVE_BYTES: u64 = 20_000_000_000_000;

struct LargeDrive;

impl Interceptor for LargeDrive {
    fn space(&self, _: Space) -> Space {
        Space { total: DRIVE_BYTES, free: DRIVE_BYTES }
    }
}

fn new_slot() -> (TempDir, SlotFile) {
    let folder = TempDir::new().unwrap();
    let disk = wrap(open_folder(folder.path()).unwrap(), Arc::new(LargeDrive));
    disk.create_folder("slots").unwrap();
    (folder, SlotFile::create(&disk, AT, Epoch(1), SCHEME).unwrap())
}

fn blob(counter: u8) -> BlobId {
    BlobId { writer: WriterId(1), counter: counter.into() }
}

fn shard(counter: u8) -> (BlobId, ShardHeader, Bytes) {
    let bytes = Bytes::from(vec![counter; 512 << 10]);
    let (home, blob_checksum) = (Home { bucket: BucketId(3), key_hash: 1 }, erasure::checksum(&bytes));
    (blob(counter), ShardHeader { home, scheme: SCHEME, blob_bytes: 512 << 10, blob_checksum, shard_checksums: vec![blob_checksum] }, bytes)
}

fn append(slot: &SlotFile, counter: u8) -> WriteResult {
    let (blob, header, bytes) = shard(counter);
    slot.write(vec![Operation::Append { blob, epoch: Epoch(1), header, bytes }]).remove(0)
}

/// Lengthen the file with voids, as if shards had been written and deleted.
fn skip_to(slot: &SlotFile, end: u64) {
    while slot.end() < end {
        let (offset, bytes) = (slot.end(), GIB.min(end - slot.end()));
        let void = Record { offset, durable: offset, content: Content::Void { bytes: bytes as u32 - 512 } };
        slot.file.write_at(offset, &void.encode(&slot.frame)).unwrap();
        slot.state().end += bytes;
    }
    slot.file.set_len(end).unwrap();
}

fn versions(slot: &SlotFile) -> [Vec<u8>; 2] {
    COPY_OFFSETS.map(|copy| slot.file.read_new(copy + 8, 4).unwrap().to_vec())
}

fn assert_recovers(slot: &SlotFile, counters: &[u8]) {
    let slot = SlotFile::open(&slot.disk, AT).unwrap();
    assert_eq!((slot.damage().count, slot.usage().0), (0, counters.len() as u64));
    for counter in counters {
        assert!(slot.read(blob(*counter), 0, 8).unwrap().bytes == shard(*counter).2);
    }
}

#[test]
fn a_slot_grows_beyond_3_gib_and_changes_its_version_before_4_gib() {
    let (_folder, slot) = new_slot();
    skip_to(&slot, 3 * GIB);
    assert_eq!((append(&slot, 1), slot.is_roomy()), (Ok(()), true));
    assert_eq!(versions(&slot), [[1, 0, 0, 0]; 2]);
    skip_to(&slot, 4 * GIB - 4096);
    append(&slot, 2).unwrap();
    assert_eq!(slot.write(vec![Operation::Bury { blobs: vec![blob(1)] }]), [Ok(())]);
    assert_eq!(versions(&slot), [[3, 0, 0, 0]; 2]);
    skip_to(&slot, 100_000_000_000 - (1 << 20));
    assert_eq!([append(&slot, 3), append(&slot, 4)], [Ok(()), Err(Refusal::Full)]);
    assert_recovers(&slot, &[2, 3]);
}

#[test]
fn a_fill_exceeds_the_limit_of_appends_and_4_gib() {
    let (_folder, slot) = new_slot();
    skip_to(&slot, 200 * GIB);
    slot.fill(vec![shard(1)], false, crate::slot_file::Syncing::Now).unwrap();
    assert_eq!(versions(&slot), [[3, 0, 0, 0]; 2]);
    assert_recovers(&slot, &[1]);
}

#[test]
fn runs_of_over_4_gib_are_reclaimed_around_live_shards() {
    let (_folder, slot) = new_slot();
    for counter in 1..=9 {
        skip_to(&slot, u64::from(counter) * 10 * GIB);
        append(&slot, counter).unwrap();
    }
    assert_eq!(slot.write(vec![Operation::Bury { blobs: [1, 2, 4, 5, 6, 8].map(blob).into() }]), [Ok(())]);
    let steps = (1..20).find(|_| slot.write(vec![Operation::GiveBack]) == [Ok(())] && !slot.is_giving_back());
    assert!(steps > Some(1), "writers wait for a part of the file at a time: {steps:?}");
    assert!(slot.file.read_new(80 * GIB, 512).unwrap() == vec![0; 512], "the header of a deleted shard is gone");
    assert_recovers(&slot, &[3, 7, 9]);
}

#[test]
fn a_long_tail_is_indexed_and_a_torn_shard_behind_it_is_cut() {
    let (_folder, slot) = new_slot();
    skip_to(&slot, 9 * GIB);
    append(&slot, 1).unwrap();
    assert!(slot.lacks_index());
    assert_eq!((slot.write(vec![Operation::Index]), slot.lacks_index()), (vec![Ok(())], false));
    assert_eq!([append(&slot, 2), append(&slot, 3)], [Ok(()), Ok(())]);
    slot.file.punch(slot.end() - 8192, 4096).unwrap();
    assert_recovers(&slot, &[1, 2]);
}

#[test]
fn the_append_that_makes_a_tail_long_has_it_indexed() {
    let (_folder, file) = new_slot();
    skip_to(&file, 255 << 20);
    let slot = crate::Slot::new(file.disk.clone(), file, crate::slot::Admission::new());
    runtime::process::block_on(async {
        for (counter, files) in [(1, 1), (2, 2)] {
            let (blob, header, bytes) = shard(counter);
            slot.append(blob, Epoch(1), header, bytes).await.unwrap();
            // It queues behind the index.
            slot.reopen(Epoch(1)).await.unwrap();
            assert_eq!(slot.disk().list("slots").unwrap().len(), files);
        }
    });
}

#[test]
fn small_shards_keep_a_slot_short() {
    let limits = [2 << 10, 64 << 10, 1 << 20].map(|mean| large_limit(1000, 1000 * mean, DRIVE_BYTES));
    assert_eq!(limits, [3 * GIB, 16 * GIB, 100_000_000_000]);
}
