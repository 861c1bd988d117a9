//! The copy of the bootstrap record on each drive.
//!
//! The file `founding`, at the root of the drive, holds a CRC-32C of the rest (4 bytes, little endian), the format version, and
//! [`Bootstrap`]. It is written under another name and then renamed, so it is complete or absent.

use crc_fast::{CrcAlgorithm, checksum};
use placement::Bootstrap;
use protocol::{DriveId, ROOT, wire};
use runtime::disk::{self, Disk, Open};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;

const NOTE: &str = drive::NOTES[0];
/// More than the largest map takes.
const BYTES_MAX: u64 = protocol::limits::FRAME_BODY_BYTES_MAX as u64;

/// Reads the record. A damaged one is logged and counts as absent: the other drives and the root group have copies.
pub fn read(disk: &Arc<dyn Disk>) -> disk::Result<Option<Bootstrap>> {
    read_named(disk, NOTE)
}

/// Reads another note of this form.
pub fn read_named<T: DeserializeOwned>(disk: &Arc<dyn Disk>, name: &str) -> disk::Result<Option<T>> {
    let file = match disk.open(name, Open::Existing) {
        Ok(file) => file,
        Err(disk::Error::NotFound { .. }) => return Ok(None),
        Err(error) => return Err(error),
    };
    let bytes = file.len()?;
    let damaged = |reason: String| {
        tracing::warn!(drive = disk.label(), reason, "the file `{name}` is damaged; it will be rewritten");
        Ok(None)
    };
    if !(5..=BYTES_MAX).contains(&bytes) {
        return damaged(format!("{bytes} bytes long"));
    }
    let mut content = vec![0; bytes as usize];
    match file.read_at(0, &mut content) {
        Ok(()) => decode(&content).map(Some).or_else(damaged),
        Err(error @ disk::Error::Io { .. }) => damaged(error.to_string()),
        Err(error) => Err(error),
    }
}

/// The value in the bytes of a note, or what is wrong with them.
pub fn decode<T: DeserializeOwned>(content: &[u8]) -> Result<T, String> {
    let (_, encoded) = content.split_at_checked(4).filter(|(sum, encoded)| **sum == sum_of(encoded)).ok_or("it fails its checksum")?;
    wire::decode(encoded).map_err(|error| error.to_string())
}

/// Writes the record durably.
pub fn keep(disk: &Arc<dyn Disk>, founding: &Bootstrap) -> disk::Result<()> {
    keep_named(disk, NOTE, founding)
}

/// Writes another note of this form.
pub fn keep_named(disk: &Arc<dyn Disk>, name: &str, value: &impl Serialize) -> disk::Result<()> {
    let (encoded, unfinished) = (wire::encode(value), format!("{name}.new"));
    let file = disk.open(&unfinished, Open::OrNew)?;
    file.set_len(0)?;
    file.write_at(0, &sum_of(&encoded))?;
    file.write_at(4, &encoded)?;
    file.sync()?;
    disk.rename(&unfinished, name)?;
    runtime::probe::blocking_waypoint("note-renamed");
    disk.sync_dir("")
}

fn sum_of(encoded: &[u8]) -> [u8; 4] {
    (checksum(CrcAlgorithm::Crc32Iscsi, encoded) as u32).to_le_bytes()
}

/// Reads the record from a root group replica on this drive. Early releases kept it only there. It never changes, so an old checkpoint will
/// do.
pub fn stored(disk: &Arc<dyn Disk>, drive: DriveId) -> Option<Bootstrap> {
    let row = |key: &[u8]| consensus::inspect::read_row(disk.as_ref(), drive, ROOT, key);
    match placement::root::map::founding_in(row) {
        Ok(found) => found,
        Err(reason) => {
            tracing::warn!(drive = disk.label(), reason, "cannot read the bootstrap record from this drive's root group replica");
            None
        }
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use protocol::{ClusterId, ClusterMap, GroupId, Scheme};

    fn founding() -> Bootstrap {
        Bootstrap {
            map: ClusterMap { cluster: ClusterId(5), version: 1, nodes: Vec::new() },
            partitions: vec![GroupId(1)],
            scheme: Scheme::ReedSolomon { k: 4, m: 2 },
            best_effort: true,
            region: "eu".into(),
        }
    }

    #[test]
    fn a_note_comes_back_and_a_damaged_one_counts_as_none() {
        let folder = tempfile::tempdir().unwrap();
        let disk = disk::open_folder(folder.path()).unwrap();
        assert_eq!(read(&disk).unwrap(), None);
        keep(&disk, &founding()).unwrap();
        assert_eq!(read(&disk).unwrap(), Some(founding()));
        let path = folder.path().join(NOTE);
        let whole = std::fs::read(&path).unwrap();
        for at in 0..whole.len() {
            let mut rotten = whole.clone();
            rotten[at] ^= 0x10;
            std::fs::write(&path, &rotten).unwrap();
            assert_eq!(read(&disk).unwrap(), None, "byte {at}");
            std::fs::write(&path, &whole[..at]).unwrap();
            assert_eq!(read(&disk).unwrap(), None, "cut at {at}");
        }
        keep(&disk, &founding()).unwrap();
        assert_eq!(read(&disk).unwrap(), Some(founding()));
    }

    #[test]
    fn the_bytes_of_a_note_stay_as_they_are() {
        let encoded = wire::encode(&founding());
        assert_eq!(encoded, [1, 5, 1, 0, 1, 1, 0, 4, 2, 1, 2, b'e', b'u']);
        assert_eq!(sum_of(b"123456789"), 0xe306_9283_u32.to_le_bytes());
    }
}
