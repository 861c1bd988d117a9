//! A drive whose slots are not all recovered yet, or are temporarily unreadable.

use super::RECORDS_START;
use super::memory_disk::{Draw, MemoryDisk};
use bytes::Bytes;
use drive::{Drive, Operation, Refusal, SlotFile, file_name};
use protocol::layout::{ShardHeader, SlotAddress};
use protocol::{BlobId, Epoch, Generation, Scheme, SlotIndex, VolumeId, WriterId};
use runtime::process::block_on;
use runtime::task;
use runtime::time::{now, since, sleep};
use std::sync::Arc;
use std::time::Duration;

const SCHEME: Scheme = Scheme::Replicas { n: 1 };
const BLOB: BlobId = BlobId { writer: WriterId(1), counter: 1 };

fn at(volume: u64) -> SlotAddress {
    SlotAddress { volume: VolumeId(volume), generation: Generation(1), slot: SlotIndex(0) }
}

/// With a sector of zeros inside, as clients store them.
fn shard(seed: u64) -> (ShardHeader, Bytes) {
    let mut bytes = Draw(seed).bytes(4000);
    bytes[1024..2048].fill(0);
    let header = super::copy_header(seed, &bytes);
    (header, bytes.into())
}

fn append(seed: u64) -> Operation {
    let (header, bytes) = shard(seed);
    Operation::Append { blob: BLOB, epoch: Epoch(1), header, bytes }
}

/// A drive of a node that starts again: its slots 1 to `slots` hold a shard each.
fn used(slots: u64) -> (MemoryDisk, Arc<Drive>) {
    let disk = MemoryDisk::new();
    for volume in 1..=slots {
        let slot = SlotFile::create(&disk.disk(), at(volume), Epoch(1), SCHEME).unwrap();
        assert_eq!(slot.write(vec![append(volume)]), [Ok(())]);
    }
    let disk = disk.after_kill();
    let drive = Arc::new(Drive::open(disk.disk()).unwrap());
    (disk, drive)
}

async fn assert_holds(drive: &Arc<Drive>, volume: u64) {
    let slot = drive.recovered_slot(at(volume)).await.unwrap();
    assert_eq!(slot.read(BLOB, 0, 1).await.unwrap().bytes, shard(volume).1);
    assert_eq!((slot.fence_state(), slot.damage().count), ((Epoch(1), false), 0));
}

fn is_not_ready<T>(outcome: Result<T, Refusal>) -> bool {
    matches!(outcome, Err(Refusal::NotReady { .. }))
}

#[test]
fn a_slot_is_read_when_it_is_asked_for_and_the_others_in_their_turn() {
    block_on(async {
        let (disk, drive) = used(5);
        assert_eq!(disk.reads(), 0, "listing reads no slot");
        assert_eq!((drive.usage().slots, drive.usage().unread), (5, 5));
        assert!(is_not_ready(drive.slot(at(3))));
        assert!(matches!(drive.slot(at(9)), Err(Refusal::NotFound)), "the folder was listed");
        assert!(matches!(drive.recovered_slot(at(9)).await, Err(Refusal::NotFound)));
        assert_holds(&drive, 3).await;
        assert_eq!(drive.usage().unread, 4);
        // The same again, of slots that are there already and of one that is not.
        drive.create_slot(at(4), Epoch(1), SCHEME).await.unwrap();
        assert_holds(&drive, 4).await;
        drive.create_slot(at(9), Epoch(1), SCHEME).await.unwrap();
        assert_eq!(drive.usage().unread, 3);
        drive.clone().recover_slots().await;
        let usage = drive.usage();
        assert_eq!((usage.slots, usage.unread, usage.shards, usage.damage), (6, 0, 5, 0));
    });
}

#[test]
fn a_slot_is_read_once_however_many_ask() {
    block_on(async {
        let (disk, drive) = used(1);
        disk.stall();
        let ask = || {
            let drive = drive.clone();
            task::spawn(async move { drive.recovered_slot(at(1)).await.map(drop) })
        };
        let asking: Vec<_> = (0..10).map(|_| ask()).collect();
        sleep(Duration::from_millis(50)).await;
        assert_eq!(disk.reads(), 0);
        disk.go_on();
        for asked in asking {
            asked.await.unwrap();
        }
        let reads = disk.reads();
        let (disk, drive) = used(1);
        drive.recovered_slot(at(1)).await.unwrap();
        assert_eq!(disk.reads(), reads, "ten have it read as often as one");
    });
}

#[test]
fn a_slot_whose_file_cannot_be_opened_now_is_neither_damaged_nor_made_anew() {
    block_on(async {
        let (disk, drive) = used(2);
        let before = disk.content(&file_name(at(1)));
        disk.refuse_files(true);
        for _ in 0..2 {
            assert!(is_not_ready(drive.recovered_slot(at(1)).await));
            assert!(is_not_ready(drive.create_slot(at(1), Epoch(1), SCHEME).await));
            assert!(is_not_ready(drive.create_slot(at(7), Epoch(1), SCHEME).await), "nor is the drive given up for it");
        }
        assert_eq!((drive.usage().damage, drive.usage().unread), (0, 2));
        assert!(disk.content(&file_name(at(1))) == before);
        disk.refuse_files(false);
        // In the background, without a request.
        let recovering = task::spawn(drive.clone().recover_slots());
        let begun = now();
        while drive.usage().unread > 0 {
            assert!(since(begun) < Duration::from_secs(30));
            sleep(Duration::from_millis(20)).await;
        }
        recovering.await;
        assert_holds(&drive, 1).await;
        assert_holds(&drive, 2).await;
        drive.create_slot(at(7), Epoch(1), SCHEME).await.unwrap();
    });
}

#[test]
fn what_cannot_be_read_for_a_moment_changes_nothing() {
    // A copy of the header, which would seal the slot; the header of the last record, which would be taken for torn; its data.
    for sector in [0, 8, RECORDS_START / 512, RECORDS_START / 512 + 1] {
        block_on(async {
            let (disk, drive) = used(1);
            let before = disk.content(&file_name(at(1)));
            disk.unreadable(&file_name(at(1)), sector);
            assert!(is_not_ready(drive.recovered_slot(at(1)).await), "sector {sector}");
            assert!(disk.content(&file_name(at(1))) == before);
            disk.readable();
            drive.clone().recover_slots().await;
            assert_holds(&drive, 1).await;
        });
    }
}

#[test]
fn what_can_never_be_read_is_damage_after_some_tries_and_nothing_is_cut_for_it() {
    let (disk, _) = used(1);
    let len = disk.content(&file_name(at(1))).len();
    disk.unreadable(&file_name(at(1)), RECORDS_START / 512);
    let slot = SlotFile::open(&disk.disk(), at(1)).unwrap();
    assert_eq!((slot.damage().count, slot.usage().0), (1, 0));
    assert!(matches!(slot.read(BLOB, 0, 1), Err(Refusal::Corrupt { .. })));
    assert_eq!(disk.content(&file_name(at(1))).len(), len);
    disk.readable();
    let slot = SlotFile::open(&disk.disk(), at(1)).unwrap();
    assert_eq!(slot.read(BLOB, 0, 1).unwrap().bytes, shard(1).1, "the next start may read it");
}

#[test]
fn a_creation_that_ended_before_its_last_step_is_gone_on_with() {
    block_on(async {
        let (disk, drive) = used(0);
        // As if the folder could not be synced after the file had its name.
        let slot = SlotFile::create(&disk.disk(), at(1), Epoch(1), SCHEME).unwrap();
        assert_eq!(slot.write(vec![append(1)]), [Ok(())]);
        assert!(is_not_ready(drive.create_slot(at(1), Epoch(1), SCHEME).await));
        drive.create_slot(at(1), Epoch(1), SCHEME).await.unwrap();
        assert_holds(&drive, 1).await;
    });
}
