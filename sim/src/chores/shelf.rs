//! [`Shelf`]: the backups that an operator keeps.

use crate::judge::HeldBlobs;
use node_backup::{BackupId, Store};
use protocol::GroupId;
use runtime::side::SimDrive;
use runtime::time::Instant;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard};

pub(crate) struct Shelf {
    pub medium: SimDrive,
    /// A backup is taken with the permit. A restore holds it, so that the kept backups stay as they are.
    pub turn: runtime::sync::Semaphore,
    kept: Mutex<Vec<KeptBackup>>,
}

/// A backup that was reported as taken, and whose hold stands.
#[derive(Clone)]
pub(crate) struct KeptBackup {
    pub id: BackupId,
    /// When it was being taken.
    pub taken: Range<Instant>,
    /// The last entry of each group that it includes.
    pub applied: BTreeMap<GroupId, u64>,
    /// What it certainly references.
    pub held: HeldBlobs,
}

impl Default for Shelf {
    fn default() -> Shelf {
        Shelf { medium: SimDrive::new("backups", 1 << 30), turn: runtime::sync::Semaphore::new(1), kept: Mutex::default() }
    }
}

impl Shelf {
    /// The oldest first.
    pub(crate) fn kept(&self) -> MutexGuard<'_, Vec<KeptBackup>> {
        self.kept.lock().expect("nothing panics under this lock")
    }

    /// Mounts the medium on the caller's machine.
    pub(crate) fn store(&self) -> Store {
        Store::folder(self.medium.mount())
    }
}
