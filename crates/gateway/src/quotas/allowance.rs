//! The *allowance*: a little room above a [quota](super), so that a backup program can prune.
//!
//! restic writes a lock and a new index before it deletes anything. Only such [files](PruningFile) get the allowance, because the backup
//! that has met the quota would otherwise use it up.
//!
//! Usage may be far above a quota that was lowered. So the allowance is measured from a *baseline*: the usage when the first such file was
//! refused. The baseline is a row of the directory, since in a gateway's memory each restart would grant the allowance again. It follows
//! the usage down. It ends when the quota changes, and when the usage is within the quota again.
//!
//! Always holds: a baseline never rises. So a tenant that stays above its quota gets one allowance, however it writes and deletes.

use super::{Load, QuotaScope};
use control::directory::tenants::Quota;
use control::{Directory, Edit, Row};
use metadata::usage::weight::WEIGHT_MIN;
use runtime::time::Instant;
use serde::{Deserialize, Serialize};

/// Room for the index files of a small repository.
const INDEX_BYTES: u64 = 16 << 20;
const INDEX_COUNT: u64 = 32;
/// An index grows with its repository, so the baseline divided by this adds to that room.
const INDEX_SHARE: u64 = 100;
/// Locks get room beyond that. After an index has used up its own, the prune that deletes first still needs a lock.
const LOCK_BYTES_MAX: u64 = 8 << 10;
const LOCK_COUNT: u64 = 16;

/// What a program must write in order to delete.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PruningFile {
    Index,
    Lock,
}

/// The row has the name of its quota's row. A disk format, which releases up to 0.5.0 ignore.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Baseline {
    /// The revision that wrote the quota. The baseline means nothing under another.
    quota_revision: u64,
    /// In each measure the usage or the quota, whichever is higher.
    load: Load,
}

impl Row for Baseline {
    const TABLE: &'static str = "quota-baseline";
    const ROWS_MAX: usize = Quota::ROWS_MAX;
}

impl PruningFile {
    /// What an object of this key and size is, if it is either.
    pub(crate) fn of(key: &str, bytes: u64) -> Option<PruningFile> {
        let mut segments = key.rsplit('/');
        let name = segments.next()?;
        match segments.next()? {
            "locks" if bytes <= LOCK_BYTES_MAX => Some(PruningFile::Lock),
            // Many programs have a folder of this name, and would take the room. restic names its files by their SHA-256.
            "index" if is_sha256(name) => Some(PruningFile::Index),
            _ => None,
        }
    }

    /// The most that may be stored with such a file, given the load of the baseline.
    pub(crate) fn limits(self, baseline: Load) -> Load {
        let (bytes, count) = match self {
            PruningFile::Index => (INDEX_BYTES, INDEX_COUNT),
            PruningFile::Lock => (INDEX_BYTES + LOCK_COUNT * LOCK_BYTES_MAX, INDEX_COUNT + LOCK_COUNT),
        };
        let room = Load { bytes, metadata_bytes: count * WEIGHT_MIN, objects: count, markers: count };
        baseline.combine(room, |baseline, room| baseline.saturating_add(baseline / INDEX_SHARE + room))
    }
}

/// Whether `key` is that of a pack of restic. A prune also writes those, unless it is told not to.
pub(crate) fn is_pack(key: &str) -> bool {
    let mut segments = key.rsplit('/');
    segments.next().is_some_and(is_sha256) && segments.nth(1) == Some("data")
}

fn is_sha256(name: &str) -> bool {
    name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

impl Baseline {
    /// The baseline that holds for the present quota of `scope`, if there is one.
    pub(crate) fn of(directory: &Directory, scope: QuotaScope) -> Option<Baseline> {
        let name = scope.row_name();
        directory.get::<Baseline>(&name).map(|row| *row).filter(|row| row.holds(directory, &name))
    }

    pub(crate) fn load(self) -> Load {
        self.load
    }

    /// Stores `load` as the baseline of `scope`, or lowers the stored one to it. Returns the load that holds then.
    pub(crate) async fn lower(control: &control::Client, scope: QuotaScope, load: Load, deadline: Instant) -> Result<Load, control::Error> {
        let name = scope.row_name();
        let change = |directory: &Directory, edit: &mut Edit| {
            // The quota was removed meanwhile.
            let Some(quota_revision) = directory.revision_of::<Quota>(&name) else { return Ok(load) };
            let stored = Baseline::of(directory, scope);
            let lowered = Baseline { quota_revision, load: stored.map_or(load, |stored| stored.load.combine(load, u64::min)) };
            if stored != Some(lowered) {
                // Each new row removes an ended one. So this table is never fuller than that of the quotas has been.
                if let Some((ended, _)) = directory.all::<Baseline>().iter().find(|(other, row)| !row.holds(directory, other)) {
                    edit.remove::<Baseline>(ended);
                }
                edit.put(&name, &lowered);
            }
            Ok(lowered.load)
        };
        control.edit(deadline, change).await
    }

    /// Removes this baseline of `scope`, unless it has changed meanwhile.
    pub(crate) async fn end(self, control: &control::Client, scope: QuotaScope, deadline: Instant) -> Result<(), control::Error> {
        let change = |directory: &Directory, edit: &mut Edit| {
            if Baseline::of(directory, scope) == Some(self) {
                edit.remove::<Baseline>(&scope.row_name());
            }
            Ok(())
        };
        control.edit(deadline, change).await
    }

    fn holds(&self, directory: &Directory, name: &str) -> bool {
        directory.revision_of::<Quota>(name) == Some(self.quota_revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_baseline_keeps_its_bytes() {
        let baseline = Baseline { quota_revision: 9, load: Load { bytes: 2, metadata_bytes: 3, objects: 4, markers: 5 } };
        assert_eq!(protocol::wire::encode(&baseline), [1, 9, 2, 3, 4, 5]);
    }
}
