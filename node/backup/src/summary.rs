//! The backups of a cluster as operators see them, from the catalog and the holds of partitions. Keys in JSON keep their meaning.

use super::BackupId;
use control::directory::backups::{BackupCatalog, BackupState};
use metadata::hold::Holds;
use metadata::{Partitions, Visit};
use protocol::{Lineages, ROOT};
use runtime::time::{Instant, wall_ms};
use serde::Serialize;
use std::collections::BTreeSet;

/// All that the cluster knows of its backups.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct BackupList {
    /// Oldest first, without retired ones.
    pub backups: Vec<ListedBackup>,
    #[serde(flatten)]
    pub summary: BackupSummary,
}

/// One backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ListedBackup {
    pub id: String,
    /// `running`, `finishing`, `completed`, `failed`, or `unknown` for a hold that a recovered root group has forgotten.
    pub state: &'static str,
    pub destination: Option<String>,
    pub scheduled: bool,
    /// The size of its files, once it is completed.
    pub bytes: Option<u64>,
    /// `None` once its hold has ended.
    pub held_until_ms: Option<u64>,
    /// Object bytes that were deleted, replaced or re-encoded since, and are kept for it. Later backups hold some of the same.
    pub held_bytes: u64,
    pub failure: Option<String>,
}

/// What `status` shows.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize)]
pub struct BackupSummary {
    /// The newest completed backup, the time since its start, and what is left of its hold.
    pub last: Option<String>,
    pub age_s: Option<u64>,
    pub hold_ends_in_s: Option<u64>,
    /// Object bytes that all holds keep together. `None` if a partition does not answer.
    pub held_bytes: Option<u64>,
    /// The schedule, if there is one.
    pub remote: Option<String>,
    pub every_s: Option<u64>,
    pub keep: Option<u32>,
    /// For how long its next backup has been due.
    pub due_for_s: Option<u64>,
    /// Why its last attempt failed.
    pub failure: Option<String>,
}

/// A recovered root group may have forgotten all backups.
pub(crate) fn may_have_holds(catalog: &BackupCatalog, groups: &consensus::Client) -> bool {
    !catalog.entries.is_empty() || groups.known(ROOT).is_ok_and(|members| members.recovery_number() > 0)
}

pub(crate) fn remote_name(row_name: &str) -> &str {
    row_name.rsplit_once('/').map_or(row_name, |(_, name)| name)
}

impl BackupList {
    /// Fails only without the root group.
    pub async fn fetch(
        control: &control::Client,
        groups: &consensus::Client,
        partitions: &Lineages,
        deadline: Instant,
    ) -> Result<BackupList, control::Error> {
        let directory = control.directory_now(deadline).await?;
        let partitions = Partitions::new(&metadata::Walks::new(groups.clone()), partitions);
        Ok(BackupList::fetch_holds(&directory, groups, &partitions, deadline).await)
    }

    /// The backups of `directory`, with what the partitions hold for them.
    pub async fn fetch_holds(
        directory: &control::Directory,
        groups: &consensus::Client,
        partitions: &Partitions,
        deadline: Instant,
    ) -> BackupList {
        let catalog = BackupCatalog::of(directory);
        let asks = may_have_holds(&catalog, groups);
        let ask = |visit: Visit| async move { visit.walks.holds(visit.partition, deadline).await };
        let answers = if asks { partitions.cover(ask).await } else { Vec::new() };
        let holds: Vec<_> = answers.into_iter().map(|outcome| outcome.result.ok()).collect();
        BackupList::new(&catalog, &holds, wall_ms())
    }

    fn new(catalog: &BackupCatalog, holds: &[Option<Holds>], now_ms: u64) -> BackupList {
        let numbers: BTreeSet<u64> = catalog.entries.keys().chain(holds.iter().flatten().flat_map(Holds::keys)).copied().collect();
        let (last, schedule) = (catalog.entries.iter().rfind(|(_, entry)| entry.is_completed()), catalog.schedule.as_ref());
        let summary = BackupSummary {
            last: last.map(|(number, _)| BackupId(*number).to_string()),
            age_s: last.map(|(_, entry)| now_ms.saturating_sub(entry.started_ms) / 1000),
            hold_ends_in_s: last.and_then(|(_, entry)| entry.held_until_ms).map(|until_ms| until_ms.saturating_sub(now_ms) / 1000),
            held_bytes: holds.iter().map(|holds| Some(holds.as_ref()?.values().map(|hold| hold.bytes).max().unwrap_or(0))).sum(),
            remote: schedule.map(|schedule| remote_name(&schedule.remote).to_owned()),
            every_s: schedule.map(|schedule| schedule.every_ms / 1000),
            keep: schedule.map(|schedule| schedule.keep),
            due_for_s: catalog.due_ms(now_ms).map(|due_ms| now_ms.saturating_sub(due_ms) / 1000),
            failure: catalog.failure.clone(),
        };
        BackupList { backups: numbers.into_iter().filter_map(|number| listed(number, catalog, holds)).collect(), summary }
    }
}

fn listed(number: u64, catalog: &BackupCatalog, holds: &[Option<Holds>]) -> Option<ListedBackup> {
    let (entry, own) = (catalog.entries.get(&number), || holds.iter().flatten().filter_map(|holds| holds.get(&number)));
    let (state, bytes, failure) = match entry.map(|entry| &entry.state) {
        Some(BackupState::Running { .. }) => ("running", None, None),
        Some(BackupState::Finishing) => ("finishing", None, None),
        Some(BackupState::Completed { bytes }) => ("completed", Some(*bytes), None),
        Some(BackupState::Failed(why)) => ("failed", None, Some(why.clone())),
        Some(BackupState::Retired) => return None,
        None => ("unknown", None, None),
    };
    Some(ListedBackup {
        id: BackupId(number).to_string(),
        state,
        destination: entry.map(|entry| entry.destination.clone()),
        scheduled: entry.is_some_and(|entry| entry.is_scheduled),
        bytes,
        held_until_ms: entry.map_or_else(|| own().map(|hold| hold.until_ms).max(), |entry| entry.held_until_ms),
        held_bytes: own().map(|hold| hold.bytes).sum(),
        failure,
    })
}
