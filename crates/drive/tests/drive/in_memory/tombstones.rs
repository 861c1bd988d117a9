//! Deleting shards, on a drive in memory that loses power between any two steps.

use super::blob;
use super::memory_disk::{Draw, MemoryDisk};
use bytes::Bytes;
use drive::{Operation, Refusal, SlotFile, file_name};
use protocol::layout::SlotAddress;
use protocol::{Epoch, Generation, Scheme, SlotIndex, VolumeId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const AT: SlotAddress = SlotAddress { volume: VolumeId(7), generation: Generation(0), slot: SlotIndex(1) };
const SCHEME: Scheme = Scheme::ReedSolomon { k: 2, m: 1 };

fn size(counter: u64) -> usize {
    [100, 5_000, 70_000, 20_000][(counter % 4) as usize]
}

fn append(counter: u64) -> Operation {
    let bytes = Bytes::from(Draw(counter).bytes(size(counter)));
    let header = super::coded_header(counter, &bytes);
    Operation::Append { blob: blob(counter), epoch: Epoch(1), header, bytes }
}

fn bury(counters: &[u64]) -> Operation {
    Operation::Bury { blobs: counters.iter().copied().map(blob).collect() }
}

fn read(slot: &SlotFile, counter: u64) -> Result<Bytes, Refusal> {
    slot.read(blob(counter), 0, size(counter).div_ceil(64 << 10) as u32).map(|blocks| blocks.bytes)
}

fn assert_holds(slot: &SlotFile, counter: u64) {
    assert!(read(slot, counter).unwrap_or_else(|error| panic!("{counter}: {error}")) == Draw(counter).bytes(size(counter)), "{counter}");
}

#[test]
fn deleted_shards_are_gone_for_good_with_their_bytes_and_others_stay() {
    let disk = MemoryDisk::new();
    let slot = SlotFile::create(&disk.disk(), AT, Epoch(1), SCHEME).unwrap();
    assert!(slot.write((1..=8).map(append).collect()).iter().all(Result::is_ok));
    assert_eq!(slot.write(vec![bury(&[2, 3, 99]), append(9)]), [Ok(()), Ok(())]);
    let zeros = |disk: &MemoryDisk| disk.content(&file_name(AT)).chunks(4096).filter(|page| page.iter().all(|byte| *byte == 0)).count();
    assert!(zeros(&disk) >= 70_000 / 4096, "{}", zeros(&disk));
    let again = SlotFile::open(&disk.disk(), AT).unwrap();
    for slot in [&slot, &again] {
        for counter in [2, 3, 99] {
            assert_eq!(read(slot, counter), Err(Refusal::NotFound), "{counter}");
            assert!(matches!(slot.write(vec![append(counter)])[..], [Err(Refusal::Invalid { .. })]), "a late one");
        }
        [1, 4, 5, 6, 7, 8, 9].into_iter().for_each(|counter| assert_holds(slot, counter));
        assert_eq!(slot.usage().0, 7);
        assert_eq!(slot.damage().count, 0);
    }
    let syncs = disk.syncs();
    assert_eq!(again.write(vec![bury(&[2, 3])]), [Ok(())]);
    assert_eq!(disk.syncs(), syncs, "said twice, it is done once");
}

#[test]
fn a_shard_that_is_punched_during_its_read_is_not_taken_for_rot() {
    let disk = MemoryDisk::new();
    let slot = Arc::new(SlotFile::create(&disk.disk(), AT, Epoch(1), SCHEME).unwrap());
    assert_eq!(slot.write(vec![append(2)]), [Ok(())]);
    let deleting = slot.clone();
    disk.before_next_read(move || assert_eq!(deleting.write(vec![bury(&[2])]), [Ok(())]));
    assert_eq!(read(&slot, 2), Err(Refusal::NotFound));
}

#[test]
fn a_drive_that_takes_no_more_shards_takes_tombstones() {
    let disk = MemoryDisk::new();
    let slot = SlotFile::create(&disk.disk(), AT, Epoch(1), SCHEME).unwrap();
    assert_eq!(slot.write(vec![append(2), append(6)]), [Ok(()), Ok(())]);
    // Less than the 2% that shards must leave free.
    disk.set_capacity(slot.end() + 2048);
    assert_eq!(slot.write(vec![append(4), bury(&[2])]), [Err(Refusal::Full), Ok(())]);
    assert_eq!(read(&slot, 2), Err(Refusal::NotFound));
}

fn remove_index(disk: &MemoryDisk) {
    let disk = disk.disk();
    if disk.remove(&format!("{}.index", file_name(AT))).is_ok() {
        disk.sync_dir("slots").unwrap();
    }
}

#[test]
fn runs_of_small_shards_go_back_whole_and_what_lies_between_them_stays() {
    let disk = MemoryDisk::new();
    let slot = SlotFile::create(&disk.disk(), AT, Epoch(1), SCHEME).unwrap();
    // All of them of 100 bytes: a record has two sectors.
    let small = |number: u64| 4 * number;
    assert!(slot.write((1..=200).map(|number| append(small(number))).collect()).iter().all(Result::is_ok));
    let staying = |number: &u64| *number == 60 || *number > 190;
    // As several queues do it: each deletes every fourth.
    for turn in 0..4 {
        let dead: Vec<u64> = (1..=200).filter(|number| number % 4 == turn && !staying(number)).map(small).collect();
        assert_eq!(slot.write(vec![bury(&dead), Operation::Index, Operation::GiveBack]), [Ok(()), Ok(()), Ok(())]);
    }
    assert!(blocks_left(&disk, 200) <= 7, "{} of 50 blocks", blocks_left(&disk, 200));
    assert_eq!(slot.write(vec![append(1)]), [Ok(())]);
    for with_index in [true, false] {
        if !with_index {
            remove_index(&disk);
        }
        let again = SlotFile::open(&disk.disk(), AT).unwrap();
        assert_eq!((again.damage().count, again.usage().0), (0, 12), "{with_index}");
        for number in 1..=200 {
            match staying(&number) {
                true => assert_holds(&again, small(number)),
                false => assert_eq!(read(&again, small(number)), Err(Refusal::NotFound), "{number}"),
            }
        }
    }
}

/// Blocks of 4 KiB that hold something, of those that so many records of two sectors took.
fn blocks_left(disk: &MemoryDisk, records: usize) -> usize {
    let bytes = disk.content(&file_name(AT));
    bytes[8192..8192 + 1024 * records].chunks(4096).filter(|page| page.iter().any(|byte| *byte != 0)).count()
}

#[test]
fn space_that_a_crash_kept_goes_back_after_the_next_start() {
    for steps in 0..12 {
        let disk = MemoryDisk::new();
        let slot = SlotFile::create(&disk.disk(), AT, Epoch(1), SCHEME).unwrap();
        assert!(slot.write((1..=80).map(|number| append(4 * number)).collect()).iter().all(Result::is_ok));
        // What stays makes two runs of it.
        let dead: Vec<u64> = (1..=80).filter(|number| ![1, 40, 80].contains(number)).map(|number| 4 * number).collect();
        assert_eq!(slot.write(vec![bury(&dead), Operation::Index]), [Ok(()), Ok(())]);
        disk.cut_after(steps);
        let _ = slot.write(vec![Operation::GiveBack]);
        let disk = disk.after_power_cut(&mut Draw(steps));
        let slot = SlotFile::open(&disk.disk(), AT).unwrap();
        assert_eq!(slot.write(vec![Operation::GiveBack]), [Ok(())]);
        assert!(blocks_left(&disk, 80) <= 6, "{} of 20 blocks after {steps} steps", blocks_left(&disk, 80));
        [1, 40, 80].into_iter().for_each(|number| assert_holds(&slot, 4 * number));
        assert_eq!((slot.damage().count, slot.usage().0), (0, 3));
    }
}

mod slow {
    use super::*;

    #[test]
    fn what_was_answered_holds_through_any_loss_of_power() {
        fn holds(seed: u64) -> bool {
            let mut draw = Draw(seed | 1);
            let mut disk = MemoryDisk::new();
            drop(SlotFile::create(&disk.disk(), AT, Epoch(1), SCHEME).unwrap());
            let (mut living, mut dead, mut next) = (BTreeSet::new(), BTreeSet::new(), 1);
            for _ in 0..4 {
                if draw.below(3) == 0 {
                    remove_index(&disk);
                }
                let slot = SlotFile::open(&disk.disk(), AT).unwrap();
                disk.cut_after(draw.below(40));
                // What was asked for and not answered may be or not.
                let mut unsure: BTreeMap<u64, ()> = BTreeMap::new();
                for _ in 0..12 {
                    let mut asked = Vec::new();
                    for _ in 0..=draw.below(6) {
                        let known: Vec<u64> = living.iter().copied().filter(|counter| !unsure.contains_key(counter)).collect();
                        if draw.below(2) == 0 && !known.is_empty() {
                            let counter = known[draw.below(known.len() as u64) as usize];
                            asked.push((counter, true, bury(&[counter])));
                            unsure.insert(counter, ());
                        } else {
                            asked.push((next, false, append(next)));
                            unsure.insert(next, ());
                            next += 1;
                        }
                    }
                    let (what, mut operations): (Vec<_>, Vec<_>) =
                        asked.into_iter().map(|(counter, buried, operation)| ((counter, buried), operation)).unzip();
                    if draw.below(3) == 0 {
                        operations.push(if draw.below(2) == 0 { Operation::Index } else { Operation::GiveBack });
                    }
                    for ((counter, buried), outcome) in what.into_iter().zip(slot.write(operations)) {
                        if outcome.is_ok() {
                            unsure.remove(&counter);
                            if buried {
                                living.remove(&counter);
                                dead.insert(counter);
                            } else {
                                living.insert(counter);
                            }
                        }
                    }
                }
                drop(slot);
                disk = disk.after_power_cut(&mut draw);
                let slot = SlotFile::open(&disk.disk(), AT).unwrap();
                assert_eq!(slot.damage().count, 0, "seed {seed}");
                for counter in living.iter().filter(|counter| !unsure.contains_key(counter)) {
                    assert_holds(&slot, *counter);
                }
                for counter in &dead {
                    assert_eq!(read(&slot, *counter), Err(Refusal::NotFound), "seed {seed}: {counter} lives again");
                }
                for counter in unsure.into_keys() {
                    match read(&slot, counter) {
                        Ok(_) => {
                            assert_holds(&slot, counter);
                            living.insert(counter);
                        }
                        Err(refusal) => {
                            assert_eq!(refusal, Refusal::NotFound, "seed {seed}: {counter}");
                            living.remove(&counter);
                        }
                    }
                }
            }
            true
        }
        quickcheck::QuickCheck::new().tests(300).quickcheck(holds as fn(u64) -> bool);
    }
}
