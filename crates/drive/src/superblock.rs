//! The superblock: the identity of a drive. Two copies in two files are written alternately, with a sequence number.
//!
//! Invariants: a torn write always leaves one copy intact. No mount number is used twice.

use crate::slot_header::NEWER;
use crate::{Error, SECTOR_BYTES, START_AGAIN, crc_holds, seal_with_crc};
use bytes::{Buf, BufMut};
use protocol::{ClusterId, DriveId};
use runtime::disk::{self, Disk, Open};
use std::sync::Arc;

/// The identity stored on a drive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Identity {
    pub cluster: ClusterId,
    pub drive: DriveId,
    /// Random, made when the drive was formatted.
    pub uuid: u128,
    /// Raised durably by each mount.
    pub mounts: u64,
}

/// What [`inspect()`] finds in a drive's folder.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Inspection {
    /// No superblock and nothing else: an empty folder, or a mount point without its mount.
    Empty,
    /// No superblock, but files.
    Foreign {
        example: String,
    },
    /// A superblock of which no copy is intact.
    Corrupt {
        detail: String,
    },
    /// A newer build wrote a copy of the superblock. The drive is not damaged. `detail` says what to do.
    NewerFormat {
        detail: String,
    },
    Formatted(Identity),
}

const COPIES: [&str; 2] = ["superblock-a", "superblock-b"];
/// Left by an interrupted formatting. They hold no data.
const UNFINISHED: [&str; 2] = ["superblock-a.new", "superblock-b.new"];
/// The file of a replacement request: an operator asks that this empty folder become a new drive. It holds no data.
pub const REQUEST: &str = "new-drive";
/// Notes that a node writes before it formats a drive: the bootstrap note, its temporary file, the replaced drives, and the progress of
/// their rebuild.
pub const NOTES: [&str; 4] = ["founding", "founding.new", "replaces", "left-to-rebuild"];
const MAGIC: &[u8; 8] = b"KSTNDRIV";
const FORMAT_VERSION: u32 = 1;
/// Folders whose files count as content of a drive, besides those at its root.
const CONTENT_FOLDERS: [&str; 4] = ["slots", "raft", "log", "state"];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Superblock {
    /// Raised by each write; the higher of two intact copies counts.
    sequence: u64,
    identity: Identity,
}

/// What a file of a copy holds.
enum SuperblockCopy {
    Missing,
    Bad(String),
    /// Its checksum matches, and it has this later format version.
    Newer(u32),
    Intact(Superblock),
}

/// Find out what the folder holds, without changing it.
pub fn inspect(disk: &Arc<dyn Disk>) -> disk::Result<Inspection> {
    let copies = [read(disk, 0)?, read(disk, 1)?];
    // One copy is enough: the other is then outdated, and a mount would overwrite the newer one.
    if let [SuperblockCopy::Newer(version), _] | [_, SuperblockCopy::Newer(version)] = &copies {
        return Ok(Inspection::NewerFormat { detail: newer_format(*version) });
    }
    if let Some((_, newest)) = newest(&copies) {
        return Ok(Inspection::Formatted(newest.identity));
    }
    let reasons: Vec<String> = COPIES
        .iter()
        .zip(&copies)
        .filter_map(|(name, copy)| match copy {
            SuperblockCopy::Bad(reason) => Some(format!("{name}: {reason}")),
            SuperblockCopy::Missing | SuperblockCopy::Newer(_) | SuperblockCopy::Intact(_) => None,
        })
        .collect();
    if !reasons.is_empty() {
        return Ok(Inspection::Corrupt { detail: reasons.join("; ") });
    }
    for folder in ["", CONTENT_FOLDERS[0], CONTENT_FOLDERS[1], CONTENT_FOLDERS[2], CONTENT_FOLDERS[3]] {
        for entry in disk.list(folder)? {
            let name = entry.name.as_str();
            if folder.is_empty() && (UNFINISHED.contains(&name) || NOTES.contains(&name) || name == REQUEST) {
                continue;
            }
            let example = if folder.is_empty() { entry.name } else { format!("{folder}/{}", entry.name) };
            return Ok(Inspection::Foreign { example });
        }
    }
    Ok(Inspection::Empty)
}

/// Write superblocks to an empty drive, durably. Fails if it is not [`Inspection::Empty`].
pub fn format(disk: &Arc<dyn Disk>, cluster: ClusterId, drive: DriveId) -> Result<Identity, Error> {
    let refuse = |detail: String| Err(Error::Refused { drive: disk.label().to_string(), detail });
    match inspect(disk)? {
        Inspection::Empty => {}
        Inspection::Foreign { example } => return refuse(format!("not formatted: it holds files (`{example}`). Give an empty folder")),
        Inspection::Corrupt { detail } => return refuse(format!("not formatted: it holds a damaged superblock ({detail}) and maybe data")),
        Inspection::NewerFormat { detail } => return refuse(format!("not formatted: {detail}")),
        Inspection::Formatted(identity) => {
            return refuse(format!("not formatted: it is drive {} of cluster {} already", identity.drive, identity.cluster));
        }
    }
    let mut uuid = [0; 16];
    runtime::entropy::fill(&mut uuid);
    let identity = Identity { cluster, drive, uuid: u128::from_le_bytes(uuid), mounts: 0 };
    // Write under temporary names first, so that a crash never leaves half a superblock.
    for (copy, name) in UNFINISHED.iter().enumerate() {
        let file = disk.open(name, Open::OrNew)?;
        file.write_at(0, &encode(&Superblock { sequence: copy as u64, identity }))?;
        file.sync()?;
    }
    for (name, unfinished) in COPIES.iter().zip(UNFINISHED) {
        disk.rename(unfinished, name)?;
    }
    disk.sync_dir("")?;
    Ok(identity)
}

/// Check that this is `drive` of `cluster`, and raise its mount number durably. Every refusal says what to do.
/// From then on [`Disk::verify`] compares the superblocks with what the path shows.
pub fn mount(disk: &Arc<dyn Disk>, cluster: ClusterId, drive: DriveId) -> Result<Identity, Error> {
    let refuse = |detail: String| Err(Error::Refused { drive: disk.label().to_string(), detail });
    match inspect(disk)? {
        Inspection::Empty => {
            return refuse(format!(
                "empty: drive {drive} of cluster {cluster} should be here. Is its file system mounted? Bring it back and {START_AGAIN}"
            ));
        }
        Inspection::Foreign { example } => {
            return refuse(format!(
                "no superblock, but files (`{example}`): this is not a drive of this system. Correct its path, or bring the drive back"
            ));
        }
        Inspection::Corrupt { detail } => {
            return refuse(format!(
                "corrupted superblock: {detail}. The drive is left alone; restore the two superblock files, or replace the drive"
            ));
        }
        Inspection::NewerFormat { detail } => return refuse(detail),
        Inspection::Formatted(identity) if identity.cluster != cluster => {
            return refuse(format!(
                "belongs to another cluster: {}, and this one is {cluster}. Correct its path; it will not be touched",
                identity.cluster
            ));
        }
        Inspection::Formatted(identity) if identity.drive != drive => {
            return refuse(format!(
                "is drive {}, but drive {drive} is configured here: folders seem to be swapped. Put them back in their order",
                identity.drive
            ));
        }
        Inspection::Formatted(_) => {}
    }
    let copies = [read(disk, 0)?, read(disk, 1)?];
    let (position, newest) = newest(&copies).expect("inspected above, and there is no other writer");
    let other = 1 - position;
    // The other copy may have been newer before it was damaged: its mount number is skipped.
    let raise = match &copies[other] {
        SuperblockCopy::Intact(_) => 1,
        SuperblockCopy::Newer(version) => return refuse(newer_format(*version)),
        SuperblockCopy::Missing | SuperblockCopy::Bad(_) => {
            runtime::probe!("superblock copy lost");
            tracing::warn!(drive = disk.label(), copy = COPIES[other], "a copy of the superblock was damaged; it is rewritten");
            2
        }
    };
    let identity = Identity { mounts: newest.identity.mounts + raise, ..newest.identity };
    let file = disk.open(COPIES[other], Open::OrNew)?;
    file.write_at(0, &encode(&Superblock { sequence: newest.sequence + raise, identity }))?;
    file.sync()?;
    disk.sync_dir("")?;
    for (name, copy) in COPIES.iter().zip(&copies) {
        if *name == COPIES[other] || !matches!(copy, SuperblockCopy::Missing) {
            disk.watch(name)?;
        }
    }
    Ok(identity)
}

fn newer_format(version: u32) -> String {
    format!("its superblock has format version {version}, this build reads {FORMAT_VERSION}. The drive is not damaged: {NEWER}")
}

fn newest(copies: &[SuperblockCopy; 2]) -> Option<(usize, Superblock)> {
    let intact = |position: usize| match &copies[position] {
        SuperblockCopy::Intact(superblock) => Some((position, *superblock)),
        SuperblockCopy::Missing | SuperblockCopy::Bad(_) | SuperblockCopy::Newer(_) => None,
    };
    match (intact(0), intact(1)) {
        (Some(a), Some(b)) => Some(if a.1.sequence >= b.1.sequence { a } else { b }),
        (a, b) => a.or(b),
    }
}

fn read(disk: &Arc<dyn Disk>, copy: usize) -> disk::Result<SuperblockCopy> {
    let file = match disk.open(COPIES[copy], Open::Existing) {
        Ok(file) => file,
        Err(disk::Error::NotFound { .. }) => return Ok(SuperblockCopy::Missing),
        Err(error) => return Err(error),
    };
    let mut sector = [0; SECTOR_BYTES];
    if file.len()? < SECTOR_BYTES as u64 {
        return Ok(SuperblockCopy::Bad("too short".to_string()));
    }
    match file.read_at(0, &mut sector) {
        Ok(()) => {}
        Err(error @ disk::Error::Io { .. }) => return Ok(SuperblockCopy::Bad(error.to_string())),
        Err(error) => return Err(error),
    }
    Ok(decode(&sector))
}

fn encode(superblock: &Superblock) -> Vec<u8> {
    let Superblock { sequence, identity } = superblock;
    let mut sector = Vec::with_capacity(SECTOR_BYTES);
    sector.put_slice(MAGIC);
    sector.put_u32_le(FORMAT_VERSION);
    sector.put_u32_le(0);
    sector.put_u64_le(*sequence);
    sector.put_u128_le(identity.cluster.0);
    sector.put_u64_le(identity.drive.0);
    sector.put_u128_le(identity.uuid);
    sector.put_u64_le(identity.mounts);
    sector.resize(SECTOR_BYTES, 0);
    seal_with_crc(&mut sector);
    sector
}

fn decode(sector: &[u8; SECTOR_BYTES]) -> SuperblockCopy {
    let mut fields = &sector[..];
    if fields[..8] != MAGIC[..] {
        return SuperblockCopy::Bad("not a superblock".to_string());
    }
    fields.advance(8);
    // Before the version, so that rot does not pass for a newer format.
    if !crc_holds(sector) {
        return SuperblockCopy::Bad("its checksum does not match".to_string());
    }
    match fields.get_u32_le() {
        0 => return SuperblockCopy::Bad("format version 0".to_string()),
        FORMAT_VERSION => {}
        version => return SuperblockCopy::Newer(version),
    }
    fields.advance(4);
    let sequence = fields.get_u64_le();
    let cluster = ClusterId(fields.get_u128_le());
    let drive = DriveId(fields.get_u64_le());
    let uuid = fields.get_u128_le();
    let mounts = fields.get_u64_le();
    SuperblockCopy::Intact(Superblock { sequence, identity: Identity { cluster, drive, uuid, mounts } })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_of_a_superblock_never_change() {
        let identity = Identity { cluster: ClusterId(0x1111), drive: DriveId(0x2_0003), uuid: 0x77, mounts: 5 };
        let sector = encode(&Superblock { sequence: 9, identity });
        let start = "4b53544e44524956010000000000000009000000000000001111000000000000000000000000000003000200000000007700000000000000\
                     00000000000000000500000000000000";
        assert_eq!(hex(&sector[..72]), start);
        assert!(sector[72..508].iter().all(|&byte| byte == 0));
        assert_eq!(hex(&sector[508..]), "295bb918");
    }

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn mutated_superblocks_are_refused() {
        fn holds(position: usize, flip: u8) -> bool {
            let identity = Identity { cluster: ClusterId(1), drive: DriveId(2), uuid: 3, mounts: 4 };
            let mut sector: [u8; SECTOR_BYTES] = encode(&Superblock { sequence: 1, identity }).try_into().unwrap();
            sector[position % SECTOR_BYTES] ^= flip;
            matches!((decode(&sector), flip), (SuperblockCopy::Intact(_), 0) | (SuperblockCopy::Bad(_), 1..))
        }
        quickcheck::quickcheck(holds as fn(usize, u8) -> bool);
    }
}
