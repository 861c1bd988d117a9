//! The note `partitions` on each drive: the node's copy of the partition table. By it a node starts its replicas of children while the
//! root group is away. It has the form of the note `founding`, and is absent until the first split.

use crate::drives::MountedDrive;
use control::PartitionTable;
use runtime::disk::{self, Disk};
use runtime::note::Note;
use std::sync::Arc;

/// Without an intact copy, the replicas of children keep their files, and run at the start after the note was rewritten.
pub(super) const PARTITIONS: Note<PartitionTable> = Note::framed("partitions", merged);

fn merged(mut one: PartitionTable, other: PartitionTable) -> PartitionTable {
    one.merge(&other);
    one
}

/// `None` if the note is missing or unreadable. Blocks on the drive.
pub fn read_blocking(disk: &Arc<dyn Disk>) -> Option<PartitionTable> {
    PARTITIONS.read_blocking(disk).intact()
}

/// `None` if the note is missing or unreadable.
pub async fn read(disk: &Arc<dyn Disk>) -> Option<PartitionTable> {
    PARTITIONS.read(disk).await.intact()
}

/// The notes of all `drives`, merged.
pub async fn read_all(drives: &[MountedDrive]) -> PartitionTable {
    let mut copies = Vec::new();
    for drive in drives {
        copies.push(PARTITIONS.read(&drive.disk).await);
    }
    PARTITIONS.merge(copies).intact().unwrap_or_default()
}

/// Makes `table` the durable note.
pub(crate) async fn keep(disk: &Arc<dyn Disk>, table: Arc<PartitionTable>) -> disk::Result<()> {
    let noted = disk.clone();
    let keep = move || match read_blocking(&noted) {
        // A killed process may have renamed the file, and not synced the folder.
        Some(present) if present == *table => noted.sync_dir(""),
        _ => PARTITIONS.keep_blocking(&noted, &table),
    };
    disk::run(disk, keep).await
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use consensus::ReplicaPlace;
    use control::partitions::{Border, ChildRow};
    use protocol::{BucketId, DriveId, GroupId, NodeId, ReplicaId};

    #[test]
    fn the_bytes_of_the_note_stay_as_documented() {
        let folder = tempfile::tempdir().unwrap();
        let disk = disk::open_folder(folder.path()).unwrap();
        let learners = vec![ReplicaPlace { replica: ReplicaId(6), node: NodeId(2), drive: DriveId(4) }];
        let row = ChildRow::new(GroupId(9), GroupId(5), GroupId(1), Border::new(BucketId(7), "m"), learners, 3);
        let table: PartitionTable = [row].into_iter().collect();
        runtime::process::block_on(keep(&disk, Arc::new(table.clone()))).unwrap();
        assert_eq!(hex::encode(std::fs::read(folder.path().join("partitions")).unwrap()), "42dcad07010109050107016d0106020403000000");
        assert_eq!(read_blocking(&disk), Some(table));
    }
}
