//! The note `fences` on each drive: the recovery number under which each restored group last starts. It lies outside `raft/`, so it
//! also stops former replicas whose folders are put back.
//!
//! Always holds: every node that a restore has leased has stored the fence before the group starts. So no interruption leaves two groups
//! that serve. One between the two steps leaves none, and the next restore copies the stopped replicas.

use crate::drives::MountedDrive;
use crate::notes::founding_note;
use consensus::restore::merge_fences;
use protocol::GroupId;
use runtime::disk::{self, Disk};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const NOTE: &str = "fences";
/// The note with the recovery number of the last restore that the drive took part in. It lies outside `raft/` too.
pub(crate) const LAST_RESTORE: &str = "restored";

/// See [`consensus::Host::raise_fences`].
pub(crate) type Fences = BTreeMap<GroupId, u64>;

/// The highest fences on `drives`.
pub(crate) async fn read(drives: &[MountedDrive]) -> Fences {
    let mut fences = Fences::new();
    for drive in drives {
        let own = drive.disk.clone();
        match disk::run(&drive.disk, move || founding_note::read_named(&own, NOTE)).await {
            Ok(noted) => merge_fences(&mut fences, noted.unwrap_or_default()),
            Err(error) => tracing::warn!(%error, "cannot read the note `{NOTE}`; relying on other drives and nodes"),
        }
    }
    fences
}

/// The highest [`LAST_RESTORE`] on those `disks` that answer within `wait`, or 0.
pub(crate) async fn read_last_restore(disks: Vec<Arc<dyn Disk>>, wait: Duration) -> u64 {
    let mut last = 0;
    for disk in disks {
        let own = disk.clone();
        let read = disk::run(&disk, move || founding_note::read_named::<u64>(&own, LAST_RESTORE));
        if let Ok(Ok(Some(number))) = runtime::time::timeout(wait, read).await {
            last = number.max(last);
        }
    }
    last
}

/// Replaces the note durably.
pub(crate) async fn keep(disk: &Arc<dyn Disk>, fences: Fences) -> disk::Result<()> {
    let own = disk.clone();
    disk::run(disk, move || founding_note::keep_named(&own, NOTE, &fences)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_stay_as_documented() {
        assert_eq!(protocol::wire::encode(&Fences::from([(GroupId(3), 300)])), [1, 1, 3, 0xac, 2]);
    }
}
