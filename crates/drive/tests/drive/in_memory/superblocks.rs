//! Superblocks on a drive in memory: what is refused, and power cuts.

use super::memory_disk::{Draw, MemoryDisk};
use drive::{Inspection, format, inspect, is_newer_format, mount};
use protocol::{ClusterId, DriveId};

const CLUSTER: ClusterId = ClusterId(42);
const DRIVE: DriveId = DriveId(65536);

fn refusal(disk: &MemoryDisk, cluster: ClusterId, drive: DriveId) -> String {
    mount(&disk.disk(), cluster, drive).unwrap_err().to_string()
}

#[test]
fn a_formatted_drive_mounts_with_a_higher_number_each_time() {
    let disk = MemoryDisk::new();
    assert_eq!(inspect(&disk.disk()).unwrap(), Inspection::Empty);
    let formatted = format(&disk.disk(), CLUSTER, DRIVE).unwrap();
    assert_eq!(inspect(&disk.disk()).unwrap(), Inspection::Formatted(formatted));
    for mounts in 1..5 {
        let mounted = mount(&disk.disk(), CLUSTER, DRIVE).unwrap();
        assert_eq!((mounted.uuid, mounted.mounts), (formatted.uuid, mounts));
    }
    assert!(format(&disk.disk(), CLUSTER, DRIVE).unwrap_err().to_string().contains("already"));
}

#[test]
fn every_wrong_drive_is_refused_by_name() {
    let disk = MemoryDisk::new();
    assert!(refusal(&disk, CLUSTER, DRIVE).starts_with("memory: empty"));
    disk.set_content("holiday.jpg", vec![1]);
    assert!(refusal(&disk, CLUSTER, DRIVE).contains("`holiday.jpg`"));
    assert!(format(&disk.disk(), CLUSTER, DRIVE).unwrap_err().to_string().contains("`holiday.jpg`"));

    let disk = MemoryDisk::new();
    disk.set_content("slots/0000000000000001-00000001-00.slot", vec![1]);
    assert!(format(&disk.disk(), CLUSTER, DRIVE).is_err(), "a drive that lost its superblocks still holds data");

    let disk = MemoryDisk::new();
    format(&disk.disk(), CLUSTER, DRIVE).unwrap();
    assert!(refusal(&disk, ClusterId(43), DRIVE).contains("another cluster"));
    assert!(refusal(&disk, CLUSTER, DriveId(7)).contains("swapped"));
    disk.rot("superblock-a", 30);
    disk.rot("superblock-b", 500);
    assert!(refusal(&disk, CLUSTER, DRIVE).contains("corrupted superblock"));
    assert!(format(&disk.disk(), CLUSTER, DRIVE).is_err());
}

#[test]
fn torn_superblock_write_recovers_the_previous_one() {
    for seed in 0..300 {
        let mut draw = Draw(seed);
        let mut disk = MemoryDisk::new();
        let mut formatted = None;
        let mut mounts = 0;
        for _ in 0..8 {
            disk.cut_after(draw.below(12));
            let mounted = if formatted.is_none() { format(&disk.disk(), CLUSTER, DRIVE) } else { mount(&disk.disk(), CLUSTER, DRIVE) };
            if let Ok(identity) = mounted {
                assert!(formatted.is_none_or(|uuid| uuid == identity.uuid) && (identity.mounts > mounts || identity.mounts == 0));
                formatted = Some(identity.uuid);
                mounts = identity.mounts;
            }
            disk = disk.after_power_cut(&mut draw);
            match inspect(&disk.disk()).unwrap() {
                Inspection::Empty => assert!(formatted.is_none(), "seed {seed}"),
                Inspection::Formatted(identity) => {
                    assert!(identity.mounts >= mounts, "seed {seed}: a mount number would be given out twice");
                    formatted = Some(identity.uuid);
                }
                other => panic!("seed {seed}: {other:?}"),
            }
        }
    }
}

#[test]
fn rot_of_one_copy_neither_refuses_the_drive_nor_repeats_a_mount_number() {
    for copy in ["superblock-a", "superblock-b"] {
        for mounts in 0..4 {
            let disk = MemoryDisk::new();
            format(&disk.disk(), CLUSTER, DRIVE).unwrap();
            let mut last = 0;
            for _ in 0..mounts {
                last = mount(&disk.disk(), CLUSTER, DRIVE).unwrap().mounts;
            }
            disk.rot(copy, 70);
            for _ in 0..3 {
                let now = mount(&disk.disk(), CLUSTER, DRIVE).unwrap().mounts;
                assert!(now > last);
                last = now;
            }
        }
    }
}

#[test]
fn a_superblock_of_a_newer_build_is_left_alone_and_rot_does_not_pass_for_one() {
    let copies = ["superblock-a", "superblock-b"];
    for newer in [&copies[..1], &copies[1..], &copies[..]] {
        let disk = MemoryDisk::new();
        format(&disk.disk(), CLUSTER, DRIVE).unwrap();
        for copy in newer {
            let mut sector = disk.content(copy);
            sector[8] = 2;
            let checksum = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, &sector[..508]) as u32;
            sector[508..].copy_from_slice(&checksum.to_le_bytes());
            disk.set_content(copy, sector);
        }
        let before = copies.map(|copy| disk.content(copy));
        let said = refusal(&disk, CLUSTER, DRIVE);
        assert!(is_newer_format(&said) && !said.contains("replace"), "{said}");
        assert!(format(&disk.disk(), CLUSTER, DRIVE).is_err());
        assert_eq!(copies.map(|copy| disk.content(copy)), before);
        copies.iter().for_each(|copy| disk.rot(copy, 8));
        let said = refusal(&disk, CLUSTER, DRIVE);
        assert!(said.contains("corrupted superblock") && !said.contains("newer") && !is_newer_format(&said), "{said}");
    }
}

#[test]
fn the_released_refusal_of_a_newer_superblock_is_decoded() {
    assert!(is_newer_format("its superblock has format version 2, this build reads 1. The drive is not damaged: start a newer build"));
}
