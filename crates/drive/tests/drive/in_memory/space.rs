//! Slots on a drive without space.

use super::memory_disk::MemoryDisk;
use super::{RECORDS_START, blob, copy_header, unpaced};
use drive::{Drive, Operation, Refusal, SlotFile, file_name};
use protocol::layout::SlotAddress;
use protocol::{Epoch, Generation, Scheme, SlotIndex, VolumeId};
use runtime::disk::intercept::{Call, CallKind, Interceptor, wrap};
use runtime::disk::{self, Space};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

const AT: SlotAddress = SlotAddress { volume: VolumeId(7), generation: Generation(0), slot: SlotIndex(0) };
const SCHEME: Scheme = Scheme::Replicas { n: 1 };
const SHARD: &[u8] = &[7; 2000];

/// While it is set, writes fail after their bytes have arrived, and no file can be cut.
struct FullCopyOnWrite(AtomicBool);

impl Interceptor for FullCopyOnWrite {
    fn before(&self, call: Call<'_>) -> disk::Result<()> {
        if call.kind != CallKind::Write || !self.0.load(Ordering::Relaxed) {
            return Ok(());
        }
        call.payload.iter().for_each(|bytes| call.file.unwrap().write_at(call.bytes.start, bytes).unwrap());
        Err(disk::Error::Full { drive: String::new() })
    }
}

#[test]
fn a_failed_append_that_cannot_be_cut_off_closes_no_drive_and_goes_before_a_fence() {
    let (memory, full) = (MemoryDisk::new(), Arc::new(FullCopyOnWrite(AtomicBool::new(false))));
    let disk = wrap(memory.disk(), full.clone());
    let slot = SlotFile::create(&disk, AT, Epoch(1), SCHEME).unwrap();
    full.0.store(true, Ordering::Relaxed);
    let append = Operation::Append { blob: blob(1), epoch: Epoch(1), header: copy_header(1, SHARD), bytes: SHARD.into() };
    assert_eq!((slot.write(vec![append]), disk.closed()), (vec![Err(Refusal::Full)], None));
    full.0.store(false, Ordering::Relaxed);
    assert_eq!(slot.write(vec![Operation::Fence { epoch: Epoch(2) }]), [Ok(())]);
    assert_eq!(memory.content(&file_name(AT)).len() as u64, RECORDS_START);
}

struct FilledByClients;

impl Interceptor for FilledByClients {
    fn space(&self, _: Space) -> Space {
        Space { total: 100 << 20, free: 2 << 20 }
    }
}

#[test]
fn a_drive_that_clients_have_filled_takes_only_inherited_and_rewritten_slots() {
    runtime::process::block_on(async {
        let drive = Arc::new(Drive::open(wrap(MemoryDisk::new().disk(), Arc::new(FilledByClients))).unwrap());
        let begin = async || drive.begin_filling(AT, Epoch(2), SCHEME).await.unwrap();
        let shards = || vec![(blob(1), copy_header(1, SHARD), SHARD.into())];
        assert_eq!(begin().await.add(shards()).await, Err(Refusal::Full));
        let mut inherited = begin().await.inherited();
        inherited.add(shards()).await.unwrap();
        inherited.finish([].into(), unpaced).await.unwrap();
        assert_eq!(begin().await.add(shards()).await, Ok(()));
    });
}

#[test]
fn a_slot_of_small_shards_leaves_room_for_its_vacuum_and_is_due_when_half_are_deleted() {
    let memory = MemoryDisk::new();
    memory.set_capacity(160 << 20);
    let slot = SlotFile::create(&memory.disk(), AT, Epoch(1), SCHEME).unwrap();
    let append = |counter| Operation::Append { blob: blob(counter), epoch: Epoch(1), header: copy_header(1, SHARD), bytes: SHARD.into() };
    for batch in 0..12 {
        slot.write((batch * 256..).take(256).map(append).collect());
    }
    assert!((4 << 20..=5 << 20).contains(&slot.end()) && !slot.space().needs_vacuum(), "{:?}", slot.space());
    slot.write(vec![Operation::Bury { blobs: (0..slot.usage().0).step_by(2).map(blob).collect() }]);
    assert!(slot.space().needs_vacuum());
}

#[test]
fn a_late_rewrite_replaces_no_reopened_slot_and_a_replaced_file_takes_no_write() {
    runtime::process::block_on(async {
        let drive = Arc::new(Drive::open(MemoryDisk::new().disk()).unwrap());
        drive.create_slot(AT, Epoch(1), SCHEME).await.unwrap();
        let old = drive.slot(AT).unwrap();
        let rewrite = async |epoch| drive.begin_filling(AT, Epoch(epoch), SCHEME).await?.finish([].into(), unpaced).await;
        old.reopen(Epoch(3)).await.unwrap();
        assert_eq!(rewrite(2).await, Err(Refusal::StaleEpoch { slot: Epoch(3) }));
        rewrite(4).await.unwrap();
        assert_eq!(old.append(blob(1), Epoch(3), copy_header(1, SHARD), SHARD.into()).await, Err(Refusal::Busy));
    });
}

#[test]
fn a_replaced_file_takes_no_write_if_its_folder_could_not_be_synced() {
    runtime::process::block_on(async {
        let disk = MemoryDisk::new();
        let drive = Arc::new(Drive::open(disk.disk()).unwrap());
        drive.create_slot(AT, Epoch(1), SCHEME).await.unwrap();
        let (old, filling) = (drive.slot(AT).unwrap(), drive.begin_filling(AT, Epoch(2), SCHEME).await.unwrap());
        disk.refuse_files(true);
        assert!(filling.finish([].into(), unpaced).await.is_err());
        disk.refuse_files(false);
        assert!(old.append(blob(1), Epoch(1), copy_header(1, SHARD), SHARD.into()).await.is_err());
    });
}
