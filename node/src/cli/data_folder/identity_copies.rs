//! The store's identity and its list of drives, in each folder of `server`. They are written from memory, so no folder depends on another.
//!
//! Always holds: a file is written only beside an open founding drive, so a bare mount point gets none. No file is overwritten: a secret
//! that differs may be the only one of some store.

use super::Identity;
use super::layout::{IDENTITY, IDENTITY_COPY, LIST};
use crate::cli::files;
use node::drives::{DriveFolder, SecretKeeper};
use protocol::ClusterId;
use runtime::disk::Disk;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

#[derive(Clone)]
pub struct IdentityCopies {
    /// Each drive that gets the identity, and the name of that file.
    targets: Vec<(PathBuf, &'static str)>,
    /// Held while a target is written, by its position. A write of the start may still hang when the node tries.
    turns: Arc<[Mutex<()>]>,
    /// It cannot change while the process runs.
    in_use: Identity,
    /// A store with the default drives has no list.
    list: Option<Vec<u8>>,
}

impl IdentityCopies {
    /// For the store in `data` with these founding `drives`. They decide, and not the command line, because a store on several folders
    /// also starts by its first alone. Drives that share a folder, as those of `up` do, get no copy.
    pub fn new(data: &Path, drives: &[PathBuf], in_use: Identity) -> Result<IdentityCopies, files::Error> {
        let mut targets = Vec::new();
        for (position, drive) in drives.iter().enumerate() {
            let is_alone = drives.iter().filter(|other| other.parent() == drive.parent()).count() == 1;
            let is_first = position == 0;
            // A start tells the first folder from the others by the name of this file.
            if is_alone && is_first == (drive.parent() == Some(data)) {
                targets.push((drive.clone(), if is_first { IDENTITY } else { IDENTITY_COPY }));
            }
        }
        let list = data.join(LIST);
        let list = files::exists(&list).then(|| files::read_bytes(&list)).transpose()?;
        Ok(IdentityCopies { turns: targets.iter().map(|_| Mutex::default()).collect(), targets, in_use, list })
    }

    /// Writes the copies before any client is served. The node repeats an attempt that fails or hangs, and reports it.
    pub fn keep_at_start(&self, cluster: ClusterId, folders: &[DriveFolder]) {
        for disk in folders.iter().flatten().cloned() {
            let copies = self.clone();
            runtime::disk::unless_blocked(files::LOOK_WAIT, move || {
                if matches!(drive::inspect(&disk), Ok(drive::Inspection::Formatted(found)) if found.cluster == cluster) {
                    let _ = copies.keep(&*disk);
                }
            });
        }
    }

    /// What the running node calls; `None` if no drive gets a copy.
    pub fn into_keeper(self) -> Option<SecretKeeper> {
        (!self.targets.is_empty()).then(|| SecretKeeper::new(move |disk| self.keep(disk)))
    }

    /// Writes what is missing beside this drive of the store, durably, and compares the identity there. Blocks.
    fn keep(&self, disk: &dyn Disk) -> Result<(), String> {
        let Some(at) = self.targets.iter().position(|(drive, _)| drive.to_string_lossy() == disk.label()) else { return Ok(()) };
        let (drive, name) = &self.targets[at];
        let _turn = self.turns[at].lock().expect("nothing panics under this lock");
        let path = drive.with_file_name(name);
        // The list goes first: a start that restores the identity needs it.
        if let Some(list) = &self.list {
            write_if_missing(disk, &drive.with_file_name(LIST), list, 0o644)?;
        }
        write_if_missing(disk, &path, self.in_use.text().as_bytes(), 0o600)?;
        // A parser's error is not shown, as it may quote the secret.
        let found = match files::read_toml::<Identity>(&path) {
            Err(error @ files::Error::Read { .. }) => return Err(with_advice(error)),
            parsed => parsed.ok().and_then(|identity| identity.proved().ok()),
        };
        if found != self.in_use.proved().ok() {
            let advice = "Move it to a safe place, and the store writes a new one";
            return Err(format!("{} is damaged, or holds another id or secret than those in use. {advice}", path.display()));
        }
        Ok(())
    }
}

fn write_if_missing(disk: &dyn Disk, path: &Path, content: &[u8], mode: u32) -> Result<(), String> {
    if path.try_exists().map_err(|error| with_advice(format!("cannot read {}: {error}", path.display())))? {
        return Ok(());
    }
    // The file also seems to be missing if its disk was just unmounted.
    disk.verify().map_err(with_advice)?;
    files::write_durably(path, content, mode).map_err(with_advice)
}

fn with_advice(error: impl std::fmt::Display) -> String {
    format!("{error}. Check the folder's owner, mount and free space; the store keeps trying")
}
