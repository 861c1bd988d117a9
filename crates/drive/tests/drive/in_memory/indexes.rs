//! A slot answers the same with and without its index, whatever happened to the index.

use super::RECORDS_START;
use super::memory_disk::{Draw, MemoryDisk};
use bytes::Bytes;
use drive::{Drive, Operation, Refusal, SlotFile, WriteResult, file_name};
use protocol::layout::SlotAddress;
use protocol::{BlobId, Epoch, Generation, Scheme, SlotIndex, VolumeId, WriterId};
use runtime::process::block_on;
use std::sync::Arc;

const AT: SlotAddress = SlotAddress { volume: VolumeId(7), generation: Generation(0), slot: SlotIndex(1) };
const SCHEME: Scheme = Scheme::ReedSolomon { k: 2, m: 1 };
const BLOCK: usize = 4096;

fn index_name() -> String {
    format!("{}.index", file_name(AT))
}

/// Of two writers, so that a later blob may come before others.
fn blob(counter: u64) -> BlobId {
    BlobId { writer: WriterId(counter % 2), counter }
}

fn size(counter: u64) -> usize {
    [100, 5_000, 300, 9_000][(counter / 2 % 4) as usize]
}

fn append(counter: u64, epoch: Epoch) -> Operation {
    let bytes = Bytes::from(Draw(counter).bytes(size(counter)));
    let header = super::coded_header(counter, &bytes);
    Operation::Append { blob: blob(counter), epoch, header, bytes }
}

fn bury(counters: &[u64]) -> Operation {
    Operation::Bury { blobs: counters.iter().copied().map(blob).collect() }
}

fn read(slot: &SlotFile, counter: u64) -> Result<Bytes, Refusal> {
    slot.read(blob(counter), 0, size(counter).div_ceil(64 << 10) as u32).map(|blocks| blocks.bytes)
}

/// Everything that a slot tells: pages of several sizes, each blob, its usage and damage, and then what it takes.
fn told(slot: &SlotFile, last: u64) -> Vec<String> {
    let mut told = vec![format!("{:?} {:?} {:?}", slot.fence_state(), slot.usage(), slot.damage())];
    for limit in [3, 1000] {
        let mut after = None;
        loop {
            let page = slot.list(after, limit).unwrap();
            told.push(format!("{page:?}"));
            after = page.next;
            if after.is_none() {
                break;
            }
        }
    }
    told.extend((1..=last + 1).map(|counter| format!("{counter}: {:?}", read(slot, counter))));
    let epoch = Epoch(slot.fence_state().0.0 + 1);
    let operations: Vec<_> = (1..=last + 1).map(|counter| append(counter, epoch)).collect();
    assert_eq!(slot.write(vec![Operation::Reopen { epoch }]), [Ok(())]);
    told.extend(slot.write(operations).into_iter().map(|written| format!("{written:?}")));
    told
}

/// That the slot says the same with its index and without it.
fn assert_same(disk: &MemoryDisk, last: u64, what: &str) {
    let (with, without) = (disk.copy(), disk.copy());
    if without.has(&index_name()) {
        without.disk().remove(&index_name()).unwrap();
    }
    let told = |disk: &MemoryDisk| told(&SlotFile::open(&disk.disk(), AT).unwrap(), last);
    for (one, other) in told(&with).iter().zip(told(&without)) {
        assert_eq!(one[..one.len().min(300)], other[..other.len().min(300)], "{what}");
        assert!(*one == other, "{what}");
    }
}

/// A slot with an index of three blocks, of which some blobs are deleted; the last blob.
fn indexed() -> (MemoryDisk, u64) {
    let disk = MemoryDisk::new();
    let slot = SlotFile::create(&disk.disk(), AT, Epoch(1), SCHEME).unwrap();
    assert!(slot.write((1..=300).map(|counter| append(counter, Epoch(1))).collect()).iter().all(Result::is_ok));
    assert_eq!(slot.write(vec![bury(&[5, 9, 260, 999]), Operation::Index]), [Ok(()), Ok(())]);
    assert!(disk.has(&index_name()));
    (disk, 300)
}

#[test]
fn whatever_is_done_and_wherever_power_is_lost_the_index_says_what_the_records_say() {
    let mut seen = 0;
    for seed in 0..60 {
        let mut draw = Draw(seed);
        let mut disk = MemoryDisk::new();
        drop(SlotFile::create(&disk.disk(), AT, Epoch(1), SCHEME).unwrap());
        let mut last = 0;
        for round in 0..5 {
            let slot = SlotFile::open(&disk.disk(), AT).unwrap();
            if draw.below(3) > 0 {
                disk.cut_after(draw.below(60));
            }
            for _ in 0..draw.below(15) {
                let mut operations = Vec::new();
                for _ in 0..=draw.below(4) {
                    let (epoch, sealed) = slot.fence_state();
                    operations.push(match draw.below(20) {
                        0 => Operation::Fence { epoch },
                        1 => Operation::Index,
                        2 => Operation::GiveBack,
                        3..6 => bury(&[1 + draw.below(last + 3), 1 + draw.below(last + 3)]),
                        _ if sealed => Operation::Reopen { epoch: Epoch(epoch.0 + 1) },
                        _ => {
                            last += 1;
                            append(last, epoch)
                        }
                    });
                }
                slot.write(operations);
            }
            drop(slot);
            disk = if draw.below(3) == 0 { disk.after_kill() } else { disk.after_power_cut(&mut draw) };
            seen += u64::from(disk.has(&index_name()));
            assert_same(&disk, last, &format!("seed {seed}, round {round}"));
        }
    }
    assert!(seen > 60, "{seen} indexes");
}

#[test]
fn only_the_first_lookup_opens_the_index() {
    let (disk, last) = indexed();
    let slot = SlotFile::open(&disk.disk(), AT).unwrap();
    read(&slot, 1).unwrap();
    disk.refuse_files(true);
    read(&slot, last).unwrap();
}

#[test]
fn an_index_that_cannot_be_read_any_more_is_written_anew() {
    let (disk, last) = indexed();
    let slot = SlotFile::open(&disk.disk(), AT).unwrap();
    for sector in 0..5 * BLOCK as u64 / 512 {
        disk.unreadable(&index_name(), sector);
    }
    assert_eq!(slot.write(vec![bury(&[7]), append(last + 1, Epoch(1))]), [Ok(()), Ok(())]);
    assert_eq!(read(&slot, 7), Err(Refusal::NotFound));
    disk.readable();
    assert_eq!(slot.write(vec![Operation::Index]), [Ok(())]);
    let reads = disk.reads();
    let again = SlotFile::open(&disk.disk(), AT).unwrap();
    assert!(disk.reads() - reads < 10, "{} reads", disk.reads() - reads);
    assert_eq!((again.usage(), again.damage().count), (slot.usage(), 0));
}

#[test]
fn a_slot_with_damage_has_no_index_that_could_forget_it() {
    let (disk, last) = indexed();
    let slot = SlotFile::open(&disk.disk(), AT).unwrap();
    for counter in last + 1..last + 20 {
        assert_eq!(slot.write(vec![append(counter, Epoch(1))]), [Ok(())]);
    }
    // The header of the first one behind the index.
    let (_, end) = index_end(&disk);
    disk.rot(&file_name(AT), end + 20);
    for _ in 0..3 {
        let slot = SlotFile::open(&disk.disk(), AT).unwrap();
        assert_eq!(slot.damage().count, 1);
        assert!(matches!(read(&slot, last + 1), Err(Refusal::Corrupt { .. })), "absence cannot be claimed");
        assert!(read(&slot, last + 2).is_ok());
        assert_eq!(slot.write(vec![Operation::Index]), [Ok(())]);
    }
    assert_eq!(index_end(&disk).1, end, "the old one stands: it speaks of what comes before");
    // What rots where the index speaks of it is found by the next read.
    disk.rot(&file_name(AT), RECORDS_START + 20);
    let slot = SlotFile::open(&disk.disk(), AT).unwrap();
    assert!(matches!(read(&slot, 1), Err(Refusal::Corrupt { .. })));
}

/// Its random number, and where what it speaks of ends.
fn index_end(disk: &MemoryDisk) -> (u64, u64) {
    let index = disk.content(&index_name());
    let number = |at: usize| u64::from_le_bytes(index[at..at + 8].try_into().unwrap());
    (number(40), number(48))
}

#[test]
fn an_index_of_another_life_of_the_file_does_not_pass() {
    let disk = MemoryDisk::new();
    let slot = SlotFile::create(&disk.disk(), AT, Epoch(1), SCHEME).unwrap();
    let older = disk.content(&file_name(AT));
    assert!(slot.write((1..=300).map(|counter| append(counter, Epoch(1))).collect()).iter().all(Result::is_ok));
    assert_eq!(slot.write(vec![Operation::Index]), [Ok(())]);
    let (index, (_, end)) = (disk.content(&index_name()), index_end(&disk));
    // An older copy of the slot's file is put back, and goes on in another way.
    disk.set_content(&file_name(AT), older);
    assert_same(&disk, 300, "shorter");
    let slot = SlotFile::open(&disk.disk(), AT).unwrap();
    let mut counter = 1000;
    while (disk.content(&file_name(AT)).len() as u64) < end {
        counter += 1;
        assert_eq!(slot.write(vec![append(counter, Epoch(1))]), [Ok(())]);
    }
    assert!(!disk.has(&index_name()), "it is gone before the file grows");
    disk.set_content(&index_name(), index);
    assert_same(&disk, 300, "longer again");
    // A slot that was rebuilt has another salt.
    disk.disk().remove(&file_name(AT)).unwrap();
    let slot = SlotFile::create(&disk.disk(), AT, Epoch(1), SCHEME).unwrap();
    assert!(slot.write((400..800).map(|counter| append(counter, Epoch(1))).collect::<Vec<_>>()).iter().all(Result::is_ok));
    assert_same(&disk, 800, "rebuilt");
}

#[test]
fn a_drive_writes_indexes_after_its_start_and_the_next_one_reads_little() {
    block_on(async {
        let disk = MemoryDisk::new();
        let slot = SlotFile::create(&disk.disk(), AT, Epoch(1), SCHEME).unwrap();
        assert!(slot.write((1..=3000).map(|counter| append(counter, Epoch(1))).collect()).iter().all(WriteResult::is_ok));
        drop(slot);
        for (name, stays) in [
            ("slots/0000000000000009-00000000-00.slot.index", false),
            ("slots/0000000000000007-00000000-01.slot.index.new", false),
            ("slots/somebodys.index", true),
        ] {
            disk.set_content(name, vec![1; 100]);
            let drive = Arc::new(Drive::open(disk.disk()).unwrap());
            assert_eq!(disk.has(name), stays, "{name}");
            drop(drive);
        }
        let (before, mut reads) = (disk.copy(), Vec::new());
        for _ in 0..2 {
            let begun = disk.reads();
            let drive = Arc::new(Drive::open(disk.disk()).unwrap());
            drive.clone().recover_slots().await;
            assert_eq!((drive.usage().shards, drive.usage().damage), (3000, 0));
            assert!(disk.has(&index_name()));
            reads.push(disk.reads() - begun);
        }
        assert!(reads[0] > 50 && reads[1] < 12, "{reads:?}");
        // What an older program does with the slot meanwhile lies behind the index, or is in its way.
        let slot = SlotFile::open(&disk.disk(), AT).unwrap();
        let operations = vec![append(4000, Epoch(1)), bury(&[17, 3000])];
        assert_eq!(slot.write(operations.clone()), [Ok(()), Ok(())]);
        assert_same(&disk, 3000, "with an index that an older program left alone");
        let slot = SlotFile::open(&before.disk(), AT).unwrap();
        assert_eq!(slot.write(operations), [Ok(()), Ok(())]);
        assert_eq!(slot.usage(), SlotFile::open(&disk.disk(), AT).unwrap().usage());
    });
}

mod slow {
    use super::*;

    #[test]
    fn a_damaged_index_never_gives_a_wrong_answer() {
        let (disk, last) = indexed();
        let slot = SlotFile::open(&disk.copy().disk(), AT).unwrap();
        let expected: Vec<_> = (1..=last).map(|counter| read(&slot, counter)).collect();
        let index = disk.content(&index_name());
        assert_eq!(index.len(), 5 * BLOCK, "header, three blocks of rows, their borders");
        let mut damaged: Vec<Vec<u8>> = vec![Vec::new(), vec![0; index.len()], index[..index.len() - 1].to_vec(), index[..BLOCK].to_vec()];
        // Each kind of field of the header, of a row, and of the borders; ends of blocks.
        let places = (0..88).step_by(4).chain([511]).chain((BLOCK..BLOCK + 32).step_by(7)).chain([2 * BLOCK - 1, 2 * BLOCK, 4 * BLOCK - 4]);
        let places = places.chain((4 * BLOCK..4 * BLOCK + 64).step_by(15)).chain([5 * BLOCK - 1]);
        damaged.extend(places.map(|place| {
            let mut index = index.clone();
            index[place] ^= 0x10;
            index
        }));
        // Blocks in each other's place, and one of zeros: writes that went astray or were lost.
        for (from, to) in [(1, 2), (2, 1), (3, 4), (4, 1)] {
            let mut index = index.clone();
            index.copy_within(from * BLOCK..(from + 1) * BLOCK, to * BLOCK);
            damaged.push(index);
        }
        let mut zeros = index.clone();
        zeros[2 * BLOCK..3 * BLOCK].fill(0);
        damaged.push(zeros);
        for (number, index) in damaged.into_iter().enumerate() {
            let disk = disk.copy();
            // Once it is there from the start, and once it rots while the slot is open.
            let open = SlotFile::open(&disk.disk(), AT).unwrap();
            disk.set_content(&index_name(), index);
            let started = SlotFile::open(&disk.disk(), AT).unwrap();
            for slot in [open, started] {
                let got: Vec<_> = (1..=last).map(|counter| read(&slot, counter)).collect();
                assert!(got == expected, "damage {number}");
                assert_eq!((slot.usage().0, slot.damage().count), (297, 0), "damage {number}");
            }
            assert_same(&disk, last, &format!("damage {number}"));
        }
    }
}
