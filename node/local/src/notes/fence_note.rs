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
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

pub(crate) const FENCES: Note<Fences> = Note::framed("fences", highest);
/// The note with the recovery number of the last restore that the drive took part in. It lies outside `raft/` too.
pub const LAST_RESTORE: Note<u64> = Note::framed("restored", u64::max);

/// See [`consensus::Host::raise_fences`].
pub type Fences = BTreeMap<GroupId, u64>;

/// The note on one drive. Blocks.
pub fn read_blocking(disk: &Arc<dyn Disk>) -> Reading<BTreeMap<GroupId, u64>> {
    FENCES.read_blocking(disk)
}

fn highest(mut one: Fences, other: Fences) -> Fences {
    merge_fences(&mut one, other);
    one
}

/// The copies on a node's drives, each with the [`LAST_RESTORE`] of its drive, or 0.
pub struct FenceCopies(Vec<(Reading<Fences>, u64)>);

impl FenceCopies {
    /// The last restore that a damaged copy may have known. `None` if no copy is damaged.
    pub fn doubted_restore(&self) -> Option<u64> {
        self.0.iter().filter(|(copy, _)| copy.is_damaged()).map(|(_, restore)| *restore).max()
    }

    /// Whether `fences` are new enough to stand in for the damaged copies.
    pub fn are_covered_by(&self, fences: &Fences) -> bool {
        fences.values().max().copied() >= self.doubted_restore()
    }

    /// All fences, with the `covering` ones of the state folder or a peer. A drive that missed a restore ends no doubt about it.
    pub fn merge(&self, covering: Option<Fences>) -> Result<Fences, String> {
        let counts = |(copy, restore): &&(Reading<Fences>, u64)| match copy {
            Reading::Present(fences) => covering.is_some() || Some(*restore) >= self.doubted_restore() || self.are_covered_by(fences),
            Reading::Absent | Reading::Damaged(_) => true,
        };
        let copies = self.0.iter().filter(counts).map(|(copy, _)| copy.clone());
        Ok(FENCES.merge(copies.chain(covering.clone().map(Reading::Present))).undamaged()?.unwrap_or_default())
    }
}

pub async fn read_copies(drives: &[MountedDrive]) -> FenceCopies {
    let mut copies = Vec::new();
    for drive in drives {
        let own = drive.disk.clone();
        let read = move || match FENCES.read_blocking(&own) {
            // A drive that fails as a whole runs no replica, and is no sign that there ever was a restore.
            Reading::Damaged(_) if !own.list("").is_ok_and(|files| files.iter().any(|file| file.name == FENCES.name())) => Reading::Absent,
            Reading::Damaged(why) => Reading::Damaged(format!("{}: {why}", own.label())),
            copy => copy,
        };
        let copy = disk::run(&drive.disk, read).await;
        let restore = if copy == Reading::Absent { None } else { LAST_RESTORE.read(&drive.disk).await.intact() };
        copies.push((copy, restore.unwrap_or(0)));
    }
    FenceCopies(copies)
}

/// The last restore that this process knows its node to have taken part in. A drive that closes takes its [`LAST_RESTORE`] along, but the
/// node has taken part all the same.
///
/// Always holds: the number was durable on one of the node's drives. So it hides no restore that the node would report with that drive open.
#[derive(Default)]
pub struct LastRestore(AtomicU64);

impl LastRestore {
    /// The highest number so far, with the notes of those `disks` that answer within `wait`. It is 0 if there never was an intact copy, and
    /// the node then reports that it has missed the restore.
    pub async fn read(&self, disks: Vec<Arc<dyn Disk>>, wait: Duration) -> u64 {
        let mut copies = Vec::new();
        for disk in disks {
            copies.extend(runtime::time::timeout(wait, LAST_RESTORE.read(&disk)).await.ok());
        }
        let noted = LAST_RESTORE.merge(copies).intact().unwrap_or(0);
        self.0.fetch_max(noted, Ordering::Relaxed).max(noted)
    }

    /// Notes on `disk` that the node takes part in the restore with this recovery `number`.
    pub async fn keep(&self, disk: &Arc<dyn Disk>, number: u64) -> disk::Result<()> {
        LAST_RESTORE.keep(disk, number).await?;
        self.0.fetch_max(number, Ordering::Relaxed);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_stands_in_for_a_damaged_one_unless_it_has_missed_a_restore() {
        let at = |number| Fences::from([(GroupId(0), number)]);
        let beside = |number, restore| FenceCopies(vec![(Reading::Damaged(String::new()), 7), (Reading::Present(at(number)), restore)]);
        assert!(beside(5, 5).merge(None).is_err());
        assert_eq!(beside(5, 5).merge(Some(at(7))), Ok(at(7)));
        assert_eq!(beside(7, 5).merge(None), Ok(at(7)), "it was told later");
        assert_eq!(beside(5, 7).merge(None), Ok(at(5)), "that restore ended before its first fence");
    }

    #[test]
    #[cfg(not(madsim))]
    fn a_node_has_taken_part_in_a_restore_even_after_its_only_drive_has_closed() {
        const WAIT: Duration = Duration::from_secs(600);
        let folder = tempfile::tempdir().unwrap();
        let disk = disk::open_folder(folder.path()).unwrap();
        let [running, restarted, absent] = [(); 3].map(|()| LastRestore::default());
        runtime::process::block_on(async {
            running.keep(&disk, 7).await.unwrap();
            assert_eq!(restarted.read(vec![disk.clone()], WAIT).await, 7);
            disk.close("it failed");
            assert_eq!(running.read(Vec::new(), WAIT).await, 7);
            assert_eq!(restarted.read(Vec::new(), WAIT).await, 7);
            assert!(absent.keep(&disk, 9).await.is_err());
            assert_eq!(absent.read(vec![disk.clone()], WAIT).await, 0, "a number that no drive has taken does not count");
        });
    }

    #[test]
    fn the_bytes_stay_as_documented() {
        assert_eq!(protocol::wire::encode(&Fences::from([(GroupId(3), 300)])), [1, 1, 3, 0xac, 2]);
    }
}
