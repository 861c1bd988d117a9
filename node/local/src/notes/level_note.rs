//! The notes on each drive of the levels that the cluster has reached: an empty file for each, from level 2 on.
//!
//! A node that starts cannot ask the root group before it listens. Without the note it would serve the gateway of an older release in
//! those moments, and that gateway would grant what the level denies.

use crate::drives::{DriveTable, MountedDrive, times};
use control::level::{BASE_LEVEL, HOLD_VARIABLE, LEVEL, LEVEL_2, LevelGate};
use runtime::disk::{self, Disk};
use runtime::note::{Note, Reading};
use runtime::time::{poll_pause, sleep};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// From level 2 on.
const NAMES: [&str; 10] = ["level-2", "level-3", "level-4", "level-5", "level-6", "level-7", "level-8", "level-9", "level-10", "level-11"];
const _: () = assert!(LEVEL - LEVEL_2 < NAMES.len() as u32, "each level needs a note");
/// How often the node's cached format level is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The highest level that any of these drives has a note of; 1 without a note.
pub async fn read(drives: &[MountedDrive]) -> u32 {
    let disks = Vec::from_iter(drives.iter().map(|drive| drive.disk.clone()));
    read_on(&disks).await
}

/// The same for drives that are not mounted.
pub async fn read_on(disks: &[Arc<dyn Disk>]) -> u32 {
    for level in (LEVEL_2..=LEVEL).rev() {
        for disk in disks {
            let own = disk.clone();
            if disk::run(disk, move || exists(&own, level)).await {
                return level;
            }
        }
    }
    1
}

/// The file that a drive has once its store has reached the base level.
pub const BASE_FILE: &str = NAMES[(BASE_LEVEL - LEVEL_2) as usize];

/// For a node whose drives lack that file. Fails if it has a `hold` that it cannot keep, because its operator expects a way back.
pub fn check_hold(hold: Option<u32>) -> Result<(), String> {
    let Some(hold) = hold.filter(|hold| *hold < BASE_LEVEL) else { return Ok(()) };
    Err(format!(
        "{HOLD_VARIABLE} is {hold}, but this release would raise the store to level {BASE_LEVEL} for good, so the node does not start. \
         Remove the variable to upgrade. To keep the way back to 0.3.0 open, run 0.5.0 instead"
    ))
}

/// Writes the note of each level that is reached, also on drives that come later. A drive that fails to take it gets it at the next start.
pub async fn keep(control: control::Client, table: Arc<DriveTable>) {
    let mut noted = BTreeMap::new();
    loop {
        let reached = control.level().min(LEVEL);
        for (drive, disk) in table.open().into_iter().filter(|(_, disk)| !times(disk).is_hung()) {
            for level in noted.insert(drive, reached).map_or(LEVEL_2, |last| last + 1)..=reached {
                let own = disk.clone();
                if let Err(error) = disk::run(&disk, move || write(&own, level)).await {
                    tracing::warn!(%error, "cannot record the cluster's level on a drive");
                }
            }
        }
        poll_pause(POLL_INTERVAL).await;
    }
}

/// Tells `gate` each level that is reached. It runs apart from [`keep`], which may wait for a drive.
pub async fn allow_versions(control: control::Client, gate: LevelGate) {
    while control.level() < LEVEL {
        gate.learn_level(control.level());
        sleep(POLL_INTERVAL).await;
    }
    gate.learn_level(LEVEL);
}

fn exists(disk: &Arc<dyn Disk>, level: u32) -> bool {
    match note(level).read_blocking(disk) {
        Reading::Present(()) => true,
        Reading::Absent => false,
        // Only its name counts. A drive that fails must not raise the level, which would shut out nodes that belong here.
        Reading::Damaged(_) => disk.list("").is_ok_and(|files| files.iter().any(|file| file.name == note(level).name())),
    }
}

fn write(disk: &Arc<dyn Disk>, level: u32) -> disk::Result<()> {
    if exists(disk, level) { Ok(()) } else { note(level).keep_blocking(disk, &()) }
}

fn note(level: u32) -> Note<()> {
    Note::mark(NAMES[(level - LEVEL_2) as usize])
}
