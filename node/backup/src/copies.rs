//! The metadata copy: a backup without a hold, which the cluster keeps on up to three of its own data drives.
//!
//! In a *round*, the root leader or a command chooses the drives. The *keeper* on each drive's node writes a whole copy.
//!
//! Always holds:
//! - A copy is in no catalog, and ends no hold.
//! - No copy is written or deleted while a group is silent or a recovery is unconfirmed.
//! - A drive's copy is deleted only after a newer one was read back, if that ends the drive's shortage of space, or if copies are turned off.
//! - A copy that is [ahead](comparison) of a group is neither replaced nor deleted before a restore or an operator's confirmation.

mod choice;
pub(crate) mod comparison;
mod held_bytes;
pub(crate) mod keeper;
pub(crate) mod newer;
mod replay_base;
mod round;
mod search;
mod watch;
mod writing;

use super::Manifest;
use crate::copy_folder::{NO_ROOM, is_low};
use control::{Directory, Row};
use node_local::facts::DriveCopy;
use protocol::DriveId;
use protocol::limits::{BLOB_BYTES, is_short, takes_slots};
use runtime::note::Note;
use serde::{Deserialize, Serialize};

/// Marks a drive that has had a copy. It outlasts the copy, so that the status can tell a store that has lost its copies from a new one.
const HAD_COPY: Note<()> = Note::mark("had-copy");
/// Most drives with a copy.
const DRIVES_MAX: usize = 3;
/// Writing copies takes at most about one part in so many of the time.
const TIME_PARTS: u32 = 50;
/// The interval is this long for each MiB of the copy, and at least this long. So a young store is covered soon.
const EVERY_S_MIN: u64 = 60;
/// No size makes the interval longer than this.
const EVERY_S_MAX: u64 = 3600;

/// What a node reports of the copy on `drive`, which has every write from before `current_ms`.
fn summarise(drive: DriveId, manifest: &Manifest, current_ms: u64) -> DriveCopy {
    let by_size = (manifest.bytes() >> 20).saturating_mul(EVERY_S_MIN).clamp(EVERY_S_MIN, EVERY_S_MAX);
    let by_time = manifest.completed_ms.saturating_sub(manifest.started_ms) * DRIVES_MAX as u64 * u64::from(TIME_PARTS) / 1000;
    DriveCopy { drive: drive.0, current_ms, every_s: by_size.max(by_time), bytes: manifest.bytes(), ..DriveCopy::default() }
}

/// `copy` with its age at `now_ms`. A date in the future counts as old, because a restore refuses it.
fn aged(copy: &DriveCopy, now_ms: u64) -> DriveCopy {
    let mut copy = copy.clone();
    copy.age_s = now_ms.abs_diff(copy.current_ms) / 1000;
    copy
}

/// A row of the root group, which exists only while copies are turned off.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct CopySetting {
    pub is_off: bool,
}

impl Row for CopySetting {
    const TABLE: &'static str = "metadata-copy";
    const ROWS_MAX: usize = 1;
}

impl CopySetting {
    const NAME: &str = "setting";

    pub fn of(directory: &Directory) -> CopySetting {
        directory.get::<CopySetting>(Self::NAME).map(|row| *row).unwrap_or_default()
    }
}

/// Whether a drive deletes the copy that it has. It does so only if that ends its shortage, because the copy may be the last one.
/// At a [hidden limit](runtime::disk::limit) nothing shows that: the free bytes are the ballast, however far the drive is over its quota.
pub fn gives_way(free_bytes: u64, total_bytes: u64, copy_bytes: u64, is_at_hidden_limit: bool) -> bool {
    !is_at_hidden_limit && is_low(free_bytes, total_bytes, copy_bytes) && ends_shortage(free_bytes, total_bytes, copy_bytes)
}

/// Whether `freed_bytes` would let a full drive take a blob again, or make a short one no longer short.
fn ends_shortage(free_bytes: u64, total_bytes: u64, freed_bytes: u64) -> bool {
    let after = free_bytes.saturating_add(freed_bytes);
    if takes_slots(free_bytes, total_bytes) {
        return !is_short(after, total_bytes);
    }
    // The store never takes the last byte itself. A drive that reports none may lack inodes, or be any amount over its quota.
    free_bytes > 0 && takes_slots(after.saturating_sub(BLOB_BYTES as u64), total_bytes)
}

/// Whether a round or an order has failed with [`NO_ROOM`]. Orders cross the network, and their errors are only text.
fn says_no_room(failure: &str) -> bool {
    failure.contains(NO_ROOM)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_goes_only_if_that_ends_the_shortage() {
        assert!(!gives_way(370 << 20, 4000 << 20, 38 << 10, false));
        // This drive is short below 640 MiB, and full below 320 MiB.
        let goes = |free_mib: u64, copy_mib: u64| gives_way(free_mib << 20, 1000 << 30, copy_mib << 20, false);
        assert_eq!([goes(50_000, 25_000), goes(639, 15), goes(600, 39), goes(600, 40)], [false, false, false, true]);
        assert_eq!([goes(312, 15), goes(312, 16), goes(100, 200), goes(100, 228)], [false, true, false, true]);
        assert!(!goes(0, 25_000), "a quota or a lack of inodes does not tell what is missing");
        assert!(!gives_way(318 << 20, 1000 << 30, 25_000 << 20, true));
    }

    #[test]
    fn a_small_drive_gives_up_a_large_copy_before_it_refuses_writes() {
        let (total, free) = (300 << 20, 80 << 20);
        assert!(takes_slots(free, total) && is_short(free, total));
        assert_eq!([is_low(free, total, 2 << 20), is_low(free, total, 3 << 20), is_low(100 << 20, total, 90 << 20)], [false, true, false]);
    }

    #[test]
    fn a_lack_of_room_is_told_from_other_failures() {
        assert!(says_no_room(
            "drive 1: a copy would take space that objects need: free some space, or back up elsewhere with `keepstone backup create`"
        ));
        assert!(!says_no_room("drive 1: the drive is closed"));
    }
}
