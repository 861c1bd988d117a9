//! The note `fences` on each drive: the recovery number under which each restored group has last started. It lies outside `raft/`, so
//! it also stops former replicas whose folders are put back.
//!
//! Always holds: a fence is raised only after its group has started, so an interrupted restore stops no group that it has not replaced.

use crate::drives::MountedDrive;
use crate::founding_note;
use consensus::restore::merge_fences;
use protocol::GroupId;
use runtime::disk::{self, Disk};
use std::collections::BTreeMap;
use std::sync::Arc;

const NOTE: &str = "fences";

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
