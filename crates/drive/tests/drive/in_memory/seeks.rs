//! Starts, scrubs and lists read a slot in few pieces, however its writers interleave.

use super::RECORDS_START;
use super::memory_disk::{Draw, MemoryDisk};
use drive::{Drive, Refusal, Slot, Sweep, file_name};
use protocol::layout::SlotAddress;
use protocol::{BlobId, Epoch, Generation, Scheme, SlotIndex, VolumeId, WriterId};
use runtime::process::block_on;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

const AT: SlotAddress = SlotAddress { volume: VolumeId(7), generation: Generation(1), slot: SlotIndex(0) };
const SHARDS: u64 = 96;
const RECORD_BYTES: u64 = 64 << 10;
const STEP_BYTES: usize = 1 << 20;

/// The blob of the file's record with this number.
fn blob(counter: u64) -> BlobId {
    BlobId { writer: WriterId(counter % 3), counter }
}

async fn written() -> (MemoryDisk, Arc<Drive>, Arc<Slot>) {
    let disk = MemoryDisk::new();
    let drive = Arc::new(Drive::open(disk.disk()).unwrap());
    drive.create_slot(AT, Epoch(1), Scheme::Replicas { n: 1 }).await.unwrap();
    let (slot, bytes) = (drive.slot(AT).unwrap(), Draw(1).bytes(RECORD_BYTES as usize - 512));
    for counter in 0..SHARDS {
        slot.append(blob(counter), Epoch(1), super::copy_header(counter, &bytes), bytes.clone().into()).await.unwrap();
    }
    slot.fence(Epoch(2)).await.unwrap();
    (disk, drive, slot)
}

/// The number of records that the rest of the sweep reads.
async fn scrub_rest(slot: &Slot, mut sweep: Sweep) -> u64 {
    let mut bytes = 0;
    loop {
        let step = slot.scrub_on(&mut sweep, STEP_BYTES).await.unwrap();
        bytes += step.bytes;
        if step.next.is_none() {
            return bytes / RECORD_BYTES;
        }
    }
}

#[test]
fn a_start_streams_the_tail_and_a_stop_leaves_none() {
    block_on(async {
        let (disk, drive, _) = written().await;
        let killed = disk.copy();
        drive.index_tails().await;
        disk.unreadable(&file_name(AT), (RECORDS_START + (SHARDS - 1) * RECORD_BYTES) / 512);
        for disk in [killed, disk] {
            let slot = Arc::new(Drive::open(disk.disk()).unwrap()).recovered_slot(AT).await.unwrap();
            assert_eq!(slot.usage().0, SHARDS);
            assert!(disk.reads() < 12, "{} reads", disk.reads());
        }
    });
}

#[test]
fn a_scrub_follows_the_file_and_skips_nothing_when_its_last_shard_is_deleted() {
    block_on(async {
        let (disk, _, slot) = written().await;
        assert_eq!((scrub_rest(&slot, Sweep::default()).await, disk.reads()), (SHARDS, 6));
        let mut sweep = Sweep::default();
        let last = slot.scrub_on(&mut sweep, STEP_BYTES).await.unwrap().next;
        assert_eq!((last, scrub_rest(&slot, Sweep::after(last)).await), (Some(blob(15)), SHARDS - 16));
        slot.delete((15..60).map(blob).collect()).await.unwrap();
        assert_eq!([scrub_rest(&slot, sweep).await, scrub_rest(&slot, Sweep::after(last)).await], [SHARDS - 60, SHARDS - 45]);
        assert!(slot.digest().intact);
    });
}

#[test]
fn an_unreadable_sector_harms_only_its_own_shard() {
    block_on(async {
        // An open file keeps the name that it was created by.
        let disk = written().await.0.after_kill();
        let drive = Arc::new(Drive::open(disk.disk()).unwrap());
        let slot = drive.recovered_slot(AT).await.unwrap();
        disk.unreadable(&file_name(AT), (RECORDS_START + 20 * RECORD_BYTES) / 512);
        for (shards, is_intact) in [(SHARDS, false), (SHARDS - 1, true)] {
            let page = slot.list(Epoch(2), None).await.unwrap();
            assert_eq!((page.shards.len() as u64, page.intact), (SHARDS - 1, is_intact));
            assert_eq!((scrub_rest(&slot, Sweep::default()).await, slot.digest().intact), (shards, is_intact));
            slot.delete(vec![blob(20)]).await.unwrap();
            assert_eq!(drive.damaged_slots(1).await, []);
        }
    });
}

#[test]
fn headers_are_those_of_the_list_and_need_its_fence() {
    block_on(async {
        let (disk, _, slot) = written().await;
        let headers = |epoch| slot.headers(Epoch(epoch), (0..=SHARDS).map(blob).collect(), true, || std::future::ready(((), STEP_BYTES)));
        let (positions, page) = (slot.positions(Epoch(2), None).await.unwrap(), headers(2).await.unwrap());
        assert_eq!((positions.records.len() as u64, page.intact, disk.reads()), (SHARDS, true, 6));
        assert!(positions.records.iter().all(|(blob, record)| record.start == RECORDS_START + blob.counter * RECORD_BYTES));
        assert_eq!(page.shards, slot.list(Epoch(2), None).await.unwrap().shards);
        disk.rot(&file_name(AT), RECORDS_START + 70);
        assert!(!headers(2).await.unwrap().intact);
        slot.reopen(Epoch(3)).await.unwrap();
        for epoch in [2, 3] {
            assert_eq!(headers(epoch).await.unwrap_err(), Refusal::StaleEpoch { slot: Epoch(3) });
            assert_eq!(slot.positions(Epoch(epoch), None).await.unwrap_err(), Refusal::StaleEpoch { slot: Epoch(3) });
        }
    });
}

#[test]
fn a_batch_takes_a_turn_unless_a_prefetch_took_one_for_it() {
    block_on(async {
        let (_disk, _drive, slot) = written().await;
        for (prefetch, expected) in [(false, 2), (true, 1)] {
            slot.headers(Epoch(2), (0..8).map(blob).collect(), prefetch, || std::future::ready(((), STEP_BYTES))).await.unwrap();
            let turns = AtomicUsize::new(0);
            for _ in 0..2 {
                let turn = || std::future::ready(turns.fetch_add(1, Ordering::Relaxed));
                let batch = slot.read_shards((0..8).map(blob).collect(), STEP_BYTES, turn).await.unwrap();
                assert_eq!(batch.len(), 8);
            }
            assert_eq!(turns.load(Ordering::Relaxed), expected);
        }
    });
}

#[test]
fn neighbouring_shards_are_not_copied_and_scattered_ones_keep_no_gaps_in_memory() {
    block_on(async {
        let (_disk, _drive, slot) = written().await;
        let written = Draw(1).bytes(RECORD_BYTES as usize - 512);
        for (step, expected_copies) in [(1, 0), (2, 8)] {
            let blobs = (0..16).step_by(step).map(blob).collect();
            let shards = slot.read_shards(blobs, STEP_BYTES, || std::future::ready(())).await.unwrap();
            assert!(shards.len() == 16 / step && shards.iter().all(|(_, shard)| shard[..] == written[..]));
            // All lie in one span, so a shard that shares its buffer with no other is a copy.
            assert_eq!(shards.iter().filter(|(_, shard)| shard.is_unique()).count(), expected_copies);
        }
    });
}
