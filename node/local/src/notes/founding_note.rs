//! The copy of the bootstrap record on each drive.
//!
//! A damaged copy is rewritten at the start, from the other drives or the root group. It still shows that its drive was used.

use control::Bootstrap;
use protocol::{DriveId, ROOT};
use runtime::disk::{self, Disk};
use runtime::note::{self, Note};
use std::sync::Arc;

pub const FOUNDING: Note<Bootstrap> = Note::framed(drive::NOTES[0], note::first);

/// Writes the record durably.
pub fn keep(disk: &Arc<dyn Disk>, founding: &Bootstrap) -> disk::Result<()> {
    FOUNDING.keep_blocking(disk, founding)
}

/// Reads the record from a root group replica on this drive. Early releases kept it only there. It never changes, so an old checkpoint will
/// do.
pub fn stored(disk: &Arc<dyn Disk>, drive: DriveId) -> Option<Bootstrap> {
    let row = |key: &[u8]| consensus::inspect::read_row(disk.as_ref(), drive, ROOT, key);
    match control::root::map::founding_in(row) {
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
            partitions: [GroupId(1)].into(),
            scheme: Scheme::ReedSolomon { k: 4, m: 2 },
            best_effort: true,
            region: "eu".into(),
        }
    }

    #[test]
    fn the_bytes_of_a_note_stay_as_they_are() {
        assert_eq!(FOUNDING.encode(&founding())[4..], [1, 5, 1, 0, 1, 1, 0, 4, 2, 1, 2, b'e', b'u']);
    }
}
