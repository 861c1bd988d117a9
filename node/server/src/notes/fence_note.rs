//! The note `fences` on each drive: the recovery number under which each restored group last starts. It lies outside `raft/`, so it
//! also stops former replicas whose folders are put back.
//!
//! Always holds: every node that a restore has leased has stored the fence before the group starts. So no interruption leaves two groups
//! that serve. One between the two steps leaves none, and the next restore copies the stopped replicas.

use crate::drives::MountedDrive;
use consensus::restore::merge_fences;
use protocol::GroupId;
use runtime::disk::{self, Disk};
use runtime::note::{Note, Reading};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub(crate) const FENCES: Note<Fences> = Note::framed("fences", highest);
/// The note with the recovery number of the last restore that the drive took part in. It lies outside `raft/` too.
pub(crate) const LAST_RESTORE: Note<u64> = Note::framed("restored", u64::max);

/// See [`consensus::Host::raise_fences`].
pub(crate) type Fences = BTreeMap<GroupId, u64>;

fn highest(mut one: Fences, other: Fences) -> Fences {
    merge_fences(&mut one, other);
    one
}

/// The copy on each of `drives`.
pub(crate) async fn read_copies(drives: &[MountedDrive]) -> Vec<Reading<Fences>> {
    let mut copies = Vec::new();
    for drive in drives {
        let own = drive.disk.clone();
        let read = move || match FENCES.read_blocking(&own) {
            // A drive that fails as a whole runs no replica, and is no sign that there ever was a restore.
            Reading::Damaged(_) if !own.list("").is_ok_and(|files| files.iter().any(|file| file.name == FENCES.name())) => Reading::Absent,
            Reading::Damaged(why) => Reading::Damaged(format!("{}: {why}", own.label())),
            copy => copy,
        };
        copies.push(disk::run(&drive.disk, read).await);
    }
    copies
}

/// The highest [`LAST_RESTORE`] on those `disks` that answer within `wait`, or 0. So without an intact copy, the node reports that it has
/// missed the restore.
pub(crate) async fn read_last_restore(disks: Vec<Arc<dyn Disk>>, wait: Duration) -> u64 {
    let mut copies = Vec::new();
    for disk in disks {
        copies.extend(runtime::time::timeout(wait, LAST_RESTORE.read(&disk)).await.ok());
    }
    LAST_RESTORE.merge(copies).intact().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_stay_as_documented() {
        assert_eq!(protocol::wire::encode(&Fences::from([(GroupId(3), 300)])), [1, 1, 3, 0xac, 2]);
    }
}
