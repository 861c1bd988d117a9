//! The start of a drive with ten million small blobs, on the file system of the working folder. Needs 11 GB and some minutes:
//! `cargo test --package drive --test drive ten_million_blobs -- --ignored --nocapture`
#![cfg(not(madsim))]
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::unwrap_used, reason = "a test of a real process and files")]

use bytes::Bytes;
use drive::{Drive, Operation, Refusal, SlotFile};
use protocol::layout::{ShardHeader, SlotAddress};
use protocol::{BlobId, BucketId, Epoch, Generation, Home, Scheme, SlotIndex, VolumeId, WriterId};
use runtime::disk::{Disk, Open, open_folder};
use runtime::process::block_on;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Instant;

const BLOBS: u64 = 10_000_000;
const AT_ONCE: u64 = 2000;
const SCHEME: Scheme = Scheme::Replicas { n: 1 };
/// Where a process of its own finds the drive that it starts.
const FOLDER: &str = "DRIVE_THAT_STARTS";

#[test]
#[ignore = "writes 10 GB"]
fn a_drive_with_ten_million_blobs_starts_within_ten_seconds_in_100_mib() {
    if let Ok(folder) = std::env::var(FOLDER) {
        return start(folder.as_ref());
    }
    let folder = tempfile::TempDir::new_in(".").unwrap();
    let begun = Instant::now();
    fill(open_folder(folder.path()).unwrap());
    println!("written in {:?}", begun.elapsed());
    for what in ["without indexes", "with indexes"] {
        forget_cached(folder.path());
        println!("{what}:");
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["ten_million_blobs::", "--ignored", "--nocapture"]).env(FOLDER, folder.path());
        command.env("STARTS_WITH_INDEXES", (what == "with indexes").to_string());
        assert!(command.status().unwrap().success());
    }
}

fn fill(disk: Arc<dyn Disk>) {
    disk.create_folder("slots").unwrap();
    let bytes = Bytes::from_static(&[7; 200]);
    let checksum = erasure::checksum(&bytes);
    let home = Home { bucket: BucketId(1), key_hash: 1 };
    let header = ShardHeader { home, scheme: SCHEME, blob_bytes: 200, blob_checksum: checksum, shard_checksums: vec![checksum] };
    let (mut counter, mut volume) = (0, 0);
    while counter < BLOBS {
        volume += 1;
        let at = SlotAddress { volume: VolumeId(volume), generation: Generation(0), slot: SlotIndex(0) };
        let slot = SlotFile::create(&disk, at, Epoch(1), SCHEME).unwrap();
        let mut is_full = false;
        while !is_full && counter < BLOBS {
            let append = |counter| {
                let blob = BlobId { writer: WriterId(1), counter };
                Operation::Append { blob, epoch: Epoch(1), header: header.clone(), bytes: bytes.clone() }
            };
            let written = slot.write((counter + 1..=BLOBS.min(counter + AT_ONCE)).map(append).collect());
            counter += written.iter().filter(|written| written.is_ok()).count() as u64;
            is_full = written.contains(&Err(Refusal::Full));
        }
        assert_eq!(slot.write(vec![Operation::Fence { epoch: Epoch(2) }]), [Ok(())]);
    }
}

/// So that the start reads the drive.
fn forget_cached(folder: &Path) {
    let disk = open_folder(folder).unwrap();
    for file in disk.list("slots").unwrap() {
        disk.open(&format!("slots/{}", file.name), Open::Existing).unwrap().forget_cached(0..file.bytes).unwrap();
    }
}

fn start(folder: &Path) {
    let before = memory("VmRSS");
    block_on(async {
        let begun = Instant::now();
        let drive = Arc::new(Drive::open(open_folder(folder).unwrap()).unwrap());
        drive.clone().recover_slots().await;
        let (took, usage) = (begun.elapsed(), drive.usage());
        let (now, most) = (memory("VmRSS") - before, memory("VmHWM") - before);
        println!("{} blobs in {} slots: {took:?}, {now} MiB of memory, {most} MiB at most", usage.shards, usage.slots);
        assert_eq!((usage.shards, usage.damage), (BLOBS, 0));
        if std::env::var("STARTS_WITH_INDEXES").unwrap() == "true" {
            assert!(took.as_secs() < 10 && most < 100);
        }
        let begun = Instant::now();
        let slots: Vec<_> = (1..=usage.slots)
            .map(|volume| SlotAddress { volume: VolumeId(volume), generation: Generation(0), slot: SlotIndex(0) })
            .collect();
        let mut read = 0;
        for counter in (1..=BLOBS).step_by(9973) {
            for at in &slots {
                read += u64::from(drive.slot(*at).unwrap().read(BlobId { writer: WriterId(1), counter }, 0, 1).await.is_ok());
            }
        }
        println!("{read} of them read in {:?}", begun.elapsed());
        assert_eq!(read, BLOBS.div_ceil(9973));
    });
}

/// In MiB.
fn memory(what: &str) -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with(what)).unwrap();
    line.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap() / 1024
}
