//! Which file holds the state of a replica. Switching to a snapshot is one rename of this file.
//!
//! `raft/g<group>-r<replica>.manifest`: CRC-32C (4, little endian) of the rest, then [`Manifest`] behind its format
//! version. A replica exists on a drive if and only if its manifest does.

use crate::error::Error;
use crate::log::{FOLDER, Key};
use crc_fast::{CrcAlgorithm, checksum};
use protocol::{DriveId, GroupId, ReplicaId, wire};
use runtime::disk::{self, Disk, Open};
use runtime::probe::blocking_waypoint;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// What the name of a prepared manifest ends in.
const PREPARED: &str = ".refounded";
/// What the name of the empty file ends in that marks a replica as diverged.
pub(crate) const DIVERGED_MARK: &str = "-diverged";

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub drive: DriveId,
    pub key: Key,
    /// Number of the state file; a new one for each snapshot installed.
    pub file: u64,
}

/// Name of the `file`-th state file of a replica.
pub(crate) fn state_name(key: Key, file: u64) -> String {
    format!("{FOLDER}/g{}-r{}-{file}.redb", key.group, key.replica)
}

/// Name of the file for what follows a snapshot that is fetched into the `file`-th state file.
pub(crate) fn tail_name(key: Key, file: u64) -> String {
    format!("{FOLDER}/g{}-r{}-{file}.tail", key.group, key.replica)
}

fn manifest_name(key: Key) -> String {
    format!("{FOLDER}/g{}-r{}.manifest", key.group, key.replica)
}

/// Where a manifest is written before it is renamed into place. A crash in between leaves this file.
fn fresh_name(key: Key) -> String {
    format!("{}.new", manifest_name(key))
}

fn prepared_name(key: Key) -> String {
    format!("{}{PREPARED}", manifest_name(key))
}

/// The replicas that a drive has a manifest of.
pub(crate) fn list(disk: &dyn Disk) -> Result<Vec<Key>, disk::Error> {
    list_of(disk, ".manifest")
}

/// The replicas that are marked as diverged.
pub(crate) fn list_diverged(disk: &dyn Disk) -> Result<Vec<Key>, disk::Error> {
    list_of(disk, DIVERGED_MARK)
}

/// Durably mark a replica as diverged. [`remove_files`] removes the mark.
pub(crate) fn mark_diverged(disk: &dyn Disk, key: Key) -> Result<(), disk::Error> {
    disk.open(&format!("{FOLDER}/g{}-r{}{DIVERGED_MARK}", key.group, key.replica), Open::OrNew)?.sync()?;
    disk.sync_dir(FOLDER)
}

fn list_of(disk: &dyn Disk, suffix: &str) -> Result<Vec<Key>, disk::Error> {
    let key = |name: &str| {
        let (group, replica) = name.strip_circumfix('g', suffix)?.split_once("-r")?;
        Some(Key { group: GroupId(group.parse().ok()?), replica: ReplicaId(replica.parse().ok()?) })
    };
    Ok(disk.list(FOLDER)?.iter().filter_map(|entry| key(&entry.name)).collect())
}

/// Finish interrupted group recoveries on this drive. A prepared replica that is in the log gets its manifest and is returned. The files of
/// any other prepared replica are deleted.
pub(crate) fn settle_prepared(disk: &dyn Disk, stands: impl Fn(Key) -> bool) -> Result<Vec<Key>, disk::Error> {
    let (standing, abandoned): (Vec<Key>, Vec<Key>) =
        list_of(disk, &format!(".manifest{PREPARED}"))?.into_iter().partition(|key| stands(*key));
    for key in &standing {
        disk.rename(&prepared_name(*key), &manifest_name(*key))?;
    }
    for key in &abandoned {
        remove_files(disk, *key)?;
        // Last: it shows where the others are.
        disk.sync_dir(FOLDER)?;
        disk.remove(&prepared_name(*key))?;
    }
    if !(standing.is_empty() && abandoned.is_empty()) {
        disk.sync_dir(FOLDER)?;
    }
    Ok(standing)
}

/// Durably give a prepared replica its manifest. The log must know it already.
pub(crate) fn promote(disk: &dyn Disk, key: Key) -> Result<(), disk::Error> {
    promote_unsynced(disk, key)?;
    disk.sync_dir(FOLDER)
}

/// As [`promote`]. If a power cut undoes it, the next start does it again.
pub(crate) fn promote_unsynced(disk: &dyn Disk, key: Key) -> Result<(), disk::Error> {
    disk.rename(&prepared_name(key), &manifest_name(key))
}

/// Remove all files of a replica that left its group, the manifest first: without it, the rest counts for nothing. The
/// caller syncs the folder, or does it again at the next start.
pub(crate) fn remove_files(disk: &dyn Disk, key: Key) -> Result<(), disk::Error> {
    remove_if_there(disk, &manifest_name(key))?;
    remove_if_there(disk, &fresh_name(key))?;
    let prefix = format!("g{}-r{}-", key.group, key.replica);
    for entry in disk.list(FOLDER)?.iter().filter(|entry| entry.name.starts_with(&prefix)) {
        remove_if_there(disk, &format!("{FOLDER}/{}", entry.name))?;
    }
    Ok(())
}

/// The paths of the files of all replicas. A listing for each replica would make a start quadratic.
pub(crate) fn list_files(disk: &dyn Disk) -> Result<BTreeSet<String>, disk::Error> {
    Ok(disk.list(FOLDER)?.iter().map(|entry| format!("{FOLDER}/{}", entry.name)).collect())
}

fn remove_if_there(disk: &dyn Disk, name: &str) -> Result<(), disk::Error> {
    match disk.remove(name) {
        Err(disk::Error::NotFound { .. }) => Ok(()),
        result => result,
    }
}

impl Manifest {
    /// Read the manifest of a replica, if it has one.
    pub(crate) fn read(disk: &dyn Disk, drive: DriveId, key: Key) -> Result<Option<Manifest>, Error> {
        Manifest::read_from(disk, drive, key, manifest_name(key))
    }

    /// Read what was prepared for a replica, if anything was.
    pub(crate) fn read_prepared(disk: &dyn Disk, drive: DriveId, key: Key) -> Result<Option<Manifest>, Error> {
        Manifest::read_from(disk, drive, key, prepared_name(key))
    }

    fn read_from(disk: &dyn Disk, drive: DriveId, key: Key, name: String) -> Result<Option<Manifest>, Error> {
        let damaged = |detail: String| Error::Damaged { drive: disk.label().to_owned(), what: name.clone(), detail };
        let file = match disk.open(&name, Open::Existing) {
            Ok(file) => file,
            Err(disk::Error::NotFound { .. }) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let bytes = file.len()?;
        if !(4..=4096).contains(&bytes) {
            return Err(damaged(format!("{bytes} bytes long")));
        }
        let mut content = vec![0; bytes as usize];
        file.read_at(0, &mut content)?;
        let (sum, encoded) = content.split_at(4);
        if sum != (checksum(CrcAlgorithm::Crc32Iscsi, encoded) as u32).to_le_bytes() {
            return Err(damaged("it fails its checksum".to_owned()));
        }
        let manifest: Manifest = wire::decode(encoded).map_err(|error| damaged(error.to_string()))?;
        if manifest.drive != drive || manifest.key != key {
            return Err(damaged(format!("it belongs to drive {} {}", manifest.drive, manifest.key)));
        }
        Ok(Some(manifest))
    }

    /// Put this manifest in the place of the one before, durably.
    pub(crate) fn write(&self, disk: &dyn Disk) -> Result<(), disk::Error> {
        let fresh = fresh_name(self.key);
        self.write_as(disk, &fresh)?;
        disk.rename(&fresh, &manifest_name(self.key))?;
        blocking_waypoint("consensus-manifest-renamed");
        disk.sync_dir(FOLDER)
    }

    /// Durably write the future manifest of a recovered or converted replica. It counts once the log has that, see [`settle_prepared`].
    pub(crate) fn prepare(&self, disk: &dyn Disk) -> Result<(), disk::Error> {
        self.write_as(disk, &prepared_name(self.key))?;
        disk.sync_dir(FOLDER)
    }

    fn write_as(&self, disk: &dyn Disk, name: &str) -> Result<(), disk::Error> {
        let encoded = wire::encode(self);
        let mut content = (checksum(CrcAlgorithm::Crc32Iscsi, &encoded) as u32).to_le_bytes().to_vec();
        content.extend_from_slice(&encoded);
        let file = disk.open(name, Open::OrNew)?;
        file.set_len(0)?;
        file.write_at(0, &content)?;
        file.sync()
    }

    /// Remove state files of this replica that the manifest does not name, and what is beside them: snapshots that were never switched to.
    /// `files` is from [`list_files`].
    pub(crate) fn remove_strays(&self, disk: &Arc<dyn Disk>, files: &BTreeSet<String>) -> Result<(), disk::Error> {
        let keep = state_name(self.key, self.file);
        let prefix = format!("{FOLDER}/g{}-r{}-", self.key.group, self.key.replica);
        for name in files.range(prefix.clone()..).take_while(|name| name.starts_with(&prefix)) {
            if (name.ends_with(".redb") || name.ends_with(".tail")) && *name != keep {
                disk.remove(name)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::tests::MemoryDisk;

    #[test]
    fn a_replica_goes_with_a_manifest_that_was_never_renamed_and_leaves_its_neighbours() {
        let disk = MemoryDisk::default();
        let [leaves, stays] = [7, 70].map(|replica| Key { group: GroupId(2), replica: ReplicaId(replica) });
        let files = |key| [manifest_name(key), fresh_name(key), state_name(key, 1), tail_name(key, 2)];
        for name in files(leaves).iter().chain(&files(stays)) {
            disk.open(name, Open::OrNew).unwrap();
        }
        remove_files(&disk, leaves).unwrap();
        // The next start does it again.
        remove_files(&disk, leaves).unwrap();
        let left: std::collections::BTreeSet<_> =
            disk.list(FOLDER).unwrap().iter().map(|entry| format!("{FOLDER}/{}", entry.name)).collect();
        assert_eq!(left, files(stays).into());
    }
}
