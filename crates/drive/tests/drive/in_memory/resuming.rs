//! Fills that continue in the file of an interrupted one.

use super::memory_disk::{Draw, MemoryDisk};
use super::{RECORDS_START, blob, copy_header, unpaced};
use bytes::Bytes;
use drive::{Drive, Filling, Refusal, SlotFile};
use protocol::layout::{ShardHeader, SlotAddress};
use protocol::{BlobId, Epoch, Generation, Scheme, SlotIndex, VolumeId};
use runtime::process::block_on;
use runtime::time::timeout;
use std::sync::Arc;
use std::time::Duration;

const AT: SlotAddress = SlotAddress { volume: VolumeId(7), generation: Generation(0), slot: SlotIndex(0) };
const SCHEME: Scheme = Scheme::Replicas { n: 1 };

/// Seeds that differ by 1000 give other content under the same id.
fn shard(seed: u64) -> (BlobId, ShardHeader, Bytes) {
    let bytes = Draw(seed).bytes(seed as usize * 1777 % 12_000);
    (blob(seed % 1000), copy_header(seed, &bytes), bytes.into())
}

fn open(disk: &MemoryDisk) -> Arc<Drive> {
    Arc::new(Drive::open(disk.disk()).unwrap())
}

fn unfinished(disk: &MemoryDisk) -> Vec<String> {
    let names = disk.disk().list("slots").unwrap().into_iter().map(|file| format!("slots/{}", file.name));
    names.filter(|name| name.ends_with(".target")).collect()
}

/// Fill in batches of two. Above epoch 10, only every third is synced. Also returns the number of reused shards.
async fn fill(drive: &Arc<Drive>, epoch: u64, seeds: &[u64]) -> Result<(Filling, usize), Refusal> {
    let (mut filling, mut reused) = (drive.resume_filling(AT, Epoch(epoch), SCHEME, || async {}).await?, 0);
    for (nth, batch) in seeds.chunks(2).enumerate() {
        let new: Vec<_> = batch.iter().map(|seed| shard(*seed)).filter(|(blob, header, _)| !filling.reuse(*blob, header)).collect();
        reused += batch.len() - new.len();
        if epoch > 10 && nth % 3 < 2 { filling.add_unsynced(new).await? } else { filling.add(new).await? }
    }
    Ok((filling, reused))
}

/// Fill to the end, and check that a start finds exactly these shards.
async fn complete(disk: &MemoryDisk, drive: &Arc<Drive>, epoch: u64, seeds: &[u64]) -> usize {
    let (filling, reused) = fill(drive, epoch, seeds).await.unwrap();
    filling.finish((0..1000).map(blob).collect(), unpaced).await.unwrap();
    let slot = SlotFile::open(&disk.copy().after_power_cut(&mut Draw(1)).disk(), AT).unwrap();
    assert_eq!((slot.damage().count, slot.usage().0, slot.fence_state()), (0, seeds.len() as u64, (Epoch(epoch), true)));
    for (blob, _, bytes) in seeds.iter().map(|seed| shard(*seed)) {
        assert!(slot.read(blob, 0, 1).unwrap().bytes == bytes);
    }
    reused
}

#[test]
fn a_fill_reuses_all_but_the_last_batch_with_or_without_a_restart() {
    block_on(async {
        for restarts in [false, true] {
            let (mut disk, seeds) = (MemoryDisk::new(), Vec::from_iter(1..=100));
            let mut drive = open(&disk);
            fill(&drive, 2, &seeds[..80]).await.unwrap();
            if restarts {
                disk = disk.after_kill();
                drive = open(&disk);
            }
            assert!(matches!(drive.slot(AT), Err(Refusal::NotFound)));
            assert_eq!((complete(&disk, &drive, 3, &seeds).await, unfinished(&disk).len()), (78, 0));
        }
    });
}

#[test]
fn shards_that_are_not_wanted_again_vanish_without_tombstones() {
    block_on(async {
        let disk = MemoryDisk::new();
        let drive = open(&disk);
        fill(&drive, 2, &[1, 2, 3, 6, 7, 8]).await.unwrap();
        assert_eq!(complete(&disk, &drive, 2, &[1, 1002, 3]).await, 2);
        assert_eq!(drive.slot(AT).unwrap().lacks(vec![blob(6)]).await, Ok(vec![blob(6)]));
    });
}

#[test]
fn power_cuts_at_any_step_leave_a_fill_exactly_its_shards() {
    block_on(async {
        let mut reused = 0;
        for seed in 0..900 {
            let (mut disk, mut draw) = (MemoryDisk::new(), Draw(seed));
            let wanted = |draw: &mut Draw| -> Vec<u64> {
                (1..=14).filter_map(|id| [None, Some(id + 1000)].get(draw.below(12) as usize).copied().unwrap_or(Some(id))).collect()
            };
            let last_epoch = if seed < 600 { 3 } else { 13 };
            for epoch in last_epoch - 2..=last_epoch {
                let drive = open(&disk);
                disk.cut_after(draw.below(28));
                if let Ok((filling, _)) = fill(&drive, epoch, &wanted(&mut draw)).await {
                    let _ = filling.finish((0..1000).map(blob).collect(), unpaced).await;
                }
                disk = if draw.below(3) == 0 { disk.after_kill() } else { disk.after_power_cut(&mut draw) };
            }
            reused += complete(&disk, &open(&disk), last_epoch, &wanted(&mut draw)).await;
        }
        assert!(reused > 600, "{reused}");
    });
}

#[test]
fn a_rotten_or_later_file_is_never_installed_and_does_not_block_the_next_fill() {
    block_on(async {
        let (seeds, in_shard) = ([1, 2, 3, 4], RECORDS_START + 600);
        for (rot, epoch) in [(Some(20), 2), (Some(RECORDS_START + 20), 2), (Some(in_shard), 2), (None, 1)] {
            let disk = MemoryDisk::new();
            let drive = open(&disk);
            fill(&drive, 2, &seeds).await.unwrap();
            rot.into_iter().for_each(|offset| disk.rot(&unfinished(&disk)[0], offset));
            if rot == Some(in_shard) {
                assert!(matches!(fill(&drive, 2, &seeds).await.unwrap().0.finish([].into(), unpaced).await, Err(Refusal::Corrupt { .. })));
            }
            assert_eq!((complete(&disk, &drive, epoch, &seeds).await, unfinished(&disk).len()), (0, 0));
        }
    });
}

#[test]
fn a_file_is_not_resumed_while_a_cancelled_job_may_write_to_it() {
    block_on(async {
        let disk = MemoryDisk::new();
        let drive = open(&disk);
        let (mut first, _) = fill(&drive, 2, &[1, 2, 3, 4]).await.unwrap();
        disk.stall();
        assert!(timeout(Duration::ZERO, first.add(vec![shard(5)])).await.is_err());
        drop(first);
        let mut second = Box::pin(fill(&drive, 2, &[1, 2]));
        assert!(timeout(Duration::ZERO, &mut second).await.is_err());
        disk.go_on();
        assert_eq!(second.await.unwrap().1, 0);
        assert_eq!(complete(&disk, &drive, 2, &[1, 2, 3, 4, 5]).await, 4, "the longer file is resumed");
    });
}

#[test]
fn a_kept_file_counts_towards_its_own_fill_and_gives_way_to_another() {
    block_on(async {
        let disk = MemoryDisk::new();
        disk.set_capacity(1_000_000);
        let drive = open(&disk);
        fill(&drive, 2, &Vec::from_iter(1..=80)).await.unwrap();
        fill(&drive, 2, &[]).await.unwrap().0.expecting(900_000).await.unwrap();
        assert_eq!(unfinished(&disk).len(), 1);
        let other = drive.begin_filling(SlotAddress { volume: VolumeId(8), ..AT }, Epoch(2), SCHEME).await.unwrap();
        other.expecting(900_000).await.unwrap();
        assert_eq!(unfinished(&disk).len(), 0);
    });
}
