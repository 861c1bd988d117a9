//! Gives a drive a new Raft log after its own was lost or damaged, so that it can host replicas again.
//!
//! Always holds:
//! - Nothing is removed before every group has committed an entry without this drive. So the others have all that it acknowledged.
//! - No former replica of the drive runs again, wherever a crash interrupts this. The manifests go first, because a part of the old log
//!   might pass for a whole one with older votes.
//! - Before the new log exists, each replica that a group still has here gets a manifest without a vote. Every start then reports it for
//!   replacement.

use crate::error::Error;
use crate::log::{FOLDER, Hard, Key, Log, Record, Start};
use crate::manifest::{self, Manifest};
use crate::members::Change;
use protocol::{DriveId, GroupId};
use runtime::disk::{Disk, Open};
use runtime::probe::blocking_waypoint;
use runtime::time::now;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The longest wait for one group.
const WAIT: Duration = Duration::from_secs(10);
/// Exists while a log is being set aside. [`reset`] removes it with the segments.
const ABANDONED: &str = "abandoned.segments";

/// The replicas that `groups` have on `drive`. Fails unless each group commits an entry.
pub(crate) async fn fetch_members(client: &crate::Client, groups: Vec<GroupId>, drive: DriveId) -> Result<BTreeSet<Key>, String> {
    let mut here = BTreeSet::new();
    for group in groups {
        // A leader answers an idle `Release` from memory. An empty command is committed, and changes nothing.
        client.propose(group, None, bytes::Bytes::new(), now() + WAIT).await.map_err(|error| error.to_string())?;
        let answer = client.change(group, Change::Release, now() + WAIT).await.map_err(|error| error.to_string())?;
        let members = answer.map_err(|refusal| refusal.to_string())?;
        here.extend(members.all().filter(|place| place.drive == drive).map(|place| Key { group, replica: place.replica }));
    }
    Ok(here)
}

/// Replaces all metadata of the drive by an empty log. `members` still belong to their groups; other `founders` have left. Blocks.
pub(crate) fn reset(
    disk: &Arc<dyn Disk>,
    drive: DriveId,
    segment_bytes: u64,
    members: &BTreeSet<Key>,
    founders: &BTreeSet<Key>,
) -> Result<(), Error> {
    for pattern in [".manifest", manifest::DIVERGED_MARK, ".seg"] {
        for entry in disk.list(FOLDER)?.iter().filter(|entry| entry.name.contains(pattern) || entry.name.ends_with(".redb")) {
            disk.remove(&format!("{FOLDER}/{}", entry.name))?;
            blocking_waypoint("consensus-lost-log-file-removed");
        }
        disk.sync_dir(FOLDER)?;
    }
    for key in members {
        manifest::remove_files(disk.as_ref(), *key)?;
        Manifest { drive, key: *key, file: 1 }.write(disk.as_ref())?;
    }
    create(disk, drive, segment_bytes, members, founders)
}

/// As [`reset`], but keeps all files. The replicas that have a manifest lose their votes, so they never run again. Blocks.
pub(crate) fn set_aside(
    disk: &Arc<dyn Disk>,
    drive: DriveId,
    segment_bytes: u64,
    mut members: BTreeSet<Key>,
    founders: &BTreeSet<Key>,
) -> Result<(), Error> {
    let mark = format!("{FOLDER}/{ABANDONED}");
    disk.open(&mark, Open::OrNew)?.sync()?;
    disk.sync_dir(FOLDER)?;
    let suffix = runtime::time::wall_ms();
    for entry in disk.list(FOLDER)?.iter().filter(|entry| entry.name.ends_with(".seg")) {
        disk.rename(&format!("{FOLDER}/{}", entry.name), &format!("{FOLDER}/damaged-{}-{suffix}", entry.name))?;
        blocking_waypoint("restore-segment-set-aside");
    }
    disk.sync_dir(FOLDER)?;
    let present = BTreeSet::from_iter(manifest::list(disk.as_ref())?);
    members.difference(&present).try_for_each(|key| Manifest { drive, key: *key, file: 1 }.write(disk.as_ref()))?;
    members.extend(present);
    create(disk, drive, segment_bytes, &members, founders)?;
    disk.remove(&mark)?;
    Ok(disk.sync_dir(FOLDER)?)
}

/// Fails if a crash has interrupted [`set_aside`]: the segments that are left might pass for a whole log. Blocks.
pub(crate) fn check_not_abandoned(disk: &dyn Disk) -> Result<(), Error> {
    if disk.list(FOLDER)?.iter().all(|entry| entry.name != ABANDONED) {
        return Ok(());
    }
    Err(Error::Damaged { drive: disk.label().to_owned(), what: "Raft log".to_owned(), detail: "a restore was replacing it".to_owned() })
}

fn create(
    disk: &Arc<dyn Disk>,
    drive: DriveId,
    segment_bytes: u64,
    members: &BTreeSet<Key>,
    founders: &BTreeSet<Key>,
) -> Result<(), Error> {
    blocking_waypoint("consensus-lost-log-before-creation");
    let (mut log, _) = Log::open(disk.clone(), drive, segment_bytes, true, &Vec::from_iter(members.iter().copied()))?;
    let (hard, start) = (Some(Hard::default()), Some(Start::default()));
    for key in founders.difference(members) {
        log.write(&[Record { key: *key, hard, start, reset: true, removed: true, ..Record::default() }])?;
    }
    Ok(())
}

/// Whether the drive still has the state file of some replica. Blocks.
pub(crate) fn has_states(disk: &dyn Disk) -> Result<bool, Error> {
    Ok(disk.list(FOLDER)?.iter().any(|entry| entry.name.ends_with(".redb")))
}
