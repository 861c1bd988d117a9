//! The copies of the store secret that `keepstone server` keeps beside its drives. Without its copy, a disk that outlives the others
//! gives no encrypted object. The files lie outside the drives, so the program that starts the node says how to write them.
//!
//! Always holds: with a keeper, an open drive is reported as lacking its copy until the keeper has succeeded on it.

use super::{DriveTable, times};
use crate::facts::FileCopies;
use protocol::DriveId;
use runtime::disk::{self, Disk};
use std::collections::BTreeMap;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

type Keep = dyn Fn(&dyn Disk) -> Result<(), String> + Send + Sync + RefUnwindSafe;

/// Keeps the store secret beside the drives that are to have it.
#[derive(Clone)]
pub struct SecretKeeper {
    labels: Arc<[String]>,
    keep: Arc<Keep>,
}

impl SecretKeeper {
    /// The node calls `keep` before it uses a new drive, and every second for each open one. The call runs on the drive's threads, and
    /// may block. It succeeds if the drive has a durable copy, or needs none. Its error is shown in the status: the cause, and what to do.
    /// `labels` name the drives that need one.
    pub fn new(
        labels: Vec<String>,
        keep: impl Fn(&dyn Disk) -> Result<(), String> + Send + Sync + RefUnwindSafe + 'static,
    ) -> SecretKeeper {
        SecretKeeper { labels: labels.into(), keep: Arc::new(keep) }
    }
}

impl DriveTable {
    /// Sets the keeper, once. Call it before the node answers requests for its report.
    pub fn set_secret_keeper(&self, keeper: SecretKeeper) {
        self.secret_keeper.get_or_init(|| keeper);
    }

    /// Runs the keeper on one drive, and records the outcome. A failure leaves the drive in use: its shards still protect the data.
    pub(super) async fn keep_secret(&self, drive: DriveId, disk: &Arc<dyn Disk>) {
        let Some(SecretKeeper { keep, .. }) = self.secret_keeper.get().cloned() else { return };
        let kept = disk.clone();
        let outcome = disk::run(disk, move || keep(&*kept)).await;
        let previous = self.state().facts.entry(drive).or_default().secret_copy.replace(outcome.clone());
        if previous.as_ref() != Some(&outcome)
            && let Err(why) = outcome
        {
            tracing::error!(drive = disk.label(), "the store's files beside this drive are incomplete: {why}");
        }
    }

    /// Counts the copies beside drives that work. All zero without a keeper.
    pub(crate) fn file_copies(&self) -> FileCopies {
        let Some(SecretKeeper { labels, .. }) = self.secret_keeper.get() else { return FileCopies::default() };
        let mut kept = self.open();
        let missing = self.missing_secret_copies();
        kept.retain(|(drive, disk)| {
            labels.iter().any(|label| label == disk.label()) && !missing.contains_key(&drive.0) && !times(disk).is_hung()
        });
        FileCopies { kept: kept.len(), folders: labels.len() }
    }

    /// For each open drive without its copy, by its id: the keeper's error, or `None` before the first attempt.
    pub(crate) fn missing_secret_copies(&self) -> BTreeMap<u64, Option<String>> {
        if self.secret_keeper.get().is_none() {
            return BTreeMap::new();
        }
        let mut facts = self.facts();
        let missing = |drive: DriveId| match facts.remove(&drive).and_then(|facts| facts.secret_copy) {
            Some(Ok(())) => None,
            Some(Err(why)) => Some((drive.0, Some(why))),
            None => Some((drive.0, None)),
        };
        self.drives().into_iter().filter_map(missing).collect()
    }
}
