//! Reports the copies on one node's drives that are [ahead](super::comparison), and deletes those that an operator has given up.
//!
//! Such a copy gets a mark on its drive, and the row of a diverged replica for each group that is behind. Those rows make all nodes keep
//! the orphan blobs and stray slots that only the copy references, and stop the renewal of all copies.
//!
//! Always holds: it is deleted only if a linearizable read shows all its rows as confirmed. The rows go last.

use super::comparison::{CopiedBranches, complete_copies, is_marked, read_failovers};
use super::keeper::CopyKeeper;
use crate::copy_folder::COPY_AHEAD;
use crate::{Error, REPLY_TIMEOUT, Store};
use control::{Directory, DivergedReplica, Edit};
use protocol::{DriveId, ROOT};
use runtime::disk::{self, Disk};
use runtime::time::{Instant, now, since, timeout};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Between two comparisons of a copy. Other machines may be set back while this node runs.
const COMPARE_EVERY: Duration = Duration::from_mins(10);
/// A copy that is ahead, or could not be compared, rests for this fraction of the time for which that has lasted.
const BACKOFF_PARTS: u32 = 10;
/// The longest and the shortest pause before a retry, or a look for the confirmation. The status waits for both.
const RETRY_MAX: Duration = Duration::from_secs(10);
const RETRY_EVERY: Duration = Duration::from_secs(1);
/// Rows in one edit.
const EDITED_MAX: usize = 64;

struct WatchedDrive {
    due: Instant,
    copied: CopiedBranches,
    /// Since when its copy is ahead, or cannot be compared.
    unsettled: Option<Instant>,
    /// Until then, unconfirmed rows spare the comparison.
    rests_until: Instant,
    /// Stands for the mark on a drive that takes no writes.
    is_known_ahead: bool,
}

impl WatchedDrive {
    fn new(due: Instant) -> WatchedDrive {
        WatchedDrive { due, copied: CopiedBranches::default(), unsettled: None, rests_until: now(), is_known_ahead: false }
    }

    fn backoff(&mut self) -> Duration {
        since(*self.unsettled.get_or_insert_with(now)) / BACKOFF_PARTS
    }
}

impl CopyKeeper {
    /// Compares each drive's copy once the drive is open, after each recovery, and now and again. Never ends.
    pub async fn watch_copies(self: Arc<Self>) {
        let mut watched = BTreeMap::new();
        let mut states = self.state.subscribe();
        let mut recoveries = self.client.groups.known_recoveries();
        loop {
            // Also wakes when a folder is first listed.
            let _ = timeout(RETRY_EVERY, states.changed()).await;
            self.defer_until_compared();
            let used = self.copies();
            let known = self.client.control.last_directory();
            let has_rows = |drive| known.as_ref().is_some_and(|directory| !rows_of(directory, drive).is_empty());
            let drives =
                Vec::from_iter(self.drive_table.drives().into_iter().filter(|drive| used.contains_key(&drive.0) || has_rows(*drive)));
            watched.retain(|drive, _| drives.contains(drive));
            // A restore needs no restart. Its confirmation must name a copy that it has left out, or that copy's blobs are given up.
            let former = std::mem::replace(&mut recoveries, self.client.groups.known_recoveries());
            if former != recoveries {
                for drive in &drives {
                    self.note_cleared(*drive, false);
                    watched.entry(*drive).and_modify(|one: &mut WatchedDrive| one.due = now());
                }
            }
            for drive in drives {
                let begun = now();
                // A copy that this process has written into an empty folder can wait.
                let due = if self.is_cleared(drive) && !has_rows(drive) { begun + COMPARE_EVERY } else { begun };
                let one = watched.entry(drive).or_insert_with(|| WatchedDrive::new(due));
                let is_suspect = self.state.send_if_modified(|state| state.suspects.remove(&drive));
                if begun < one.due && !is_suspect {
                    continue;
                }
                let outcome = self.on_drive(drive, |disk| self.compare(drive, disk, &mut *one)).await;
                match outcome {
                    Ok(true) => *one = WatchedDrive { copied: std::mem::take(&mut one.copied), ..WatchedDrive::new(now() + COMPARE_EVERY) },
                    _ => one.due = now() + one.backoff().clamp(RETRY_EVERY, RETRY_MAX),
                }
                match outcome {
                    Ok(is_cleared) => self.note_compared(drive, is_cleared),
                    Err(error) => tracing::debug!(%drive, error, "the metadata copy cannot be compared yet"),
                }
            }
        }
    }

    /// Returns whether the drive is left without a copy that is ahead.
    async fn compare(&self, drive: DriveId, disk: Arc<dyn Disk>, watched: &mut WatchedDrive) -> Result<bool, Error> {
        if now() < watched.rests_until && self.fetch_rows(drive).await?.iter().any(|row| !row.is_confirmed) {
            return Ok(false);
        }
        let store = Store::of_drive(disk.clone());
        // A folder that cannot be listed proves nothing, and no order can change it.
        let listed = complete_copies(&store, self.cluster).await.ok();
        let ids = listed.clone().unwrap_or_default();
        if ids != watched.copied.ids || ids.is_empty() {
            watched.copied = self.client.read_branches(&store, self.cluster, &ids).await?;
        }
        let was_marked = is_marked(&disk).await;
        watched.copied.failovers = read_failovers(&self.drive_table).await;
        let mut behind = self.client.fetch_groups_behind(&watched.copied).await?;
        if watched.copied.failovers != read_failovers(&self.drive_table).await {
            return Err(Error::Refused("a group has failed over meanwhile".to_owned()));
        }
        // Only a full read refutes a mark. The row lets an operator give up a copy that stays unreadable.
        if was_marked && behind.is_empty() && listed.as_ref() != Some(&watched.copied.ids) {
            behind.push(ROOT);
        }
        if !behind.is_empty() {
            self.note_cleared(drive, false);
            if !was_marked && !watched.is_known_ahead {
                // A snapshot may have brought back the confirmation of an earlier loss.
                let outdated = self.fetch_rows(drive).await?.into_iter().filter(|row| row.is_confirmed);
                let reopened = Vec::from_iter(outdated.map(|row| DivergedReplica::new(row.group, row.place)));
                self.edit_rows(&reopened, |edit, row| edit.put(&row.name(), row)).await?;
            }
            watched.is_known_ahead = true;
            // The rows must follow even if the drive takes no writes.
            if !was_marked && let Err(error) = COPY_AHEAD.keep(&disk, ()).await {
                tracing::debug!(%drive, %error, "the metadata copy cannot be marked as ahead");
            }
        }
        let rows = self.fetch_rows(drive).await?;
        let unrecorded = behind.iter().filter(|group| rows.iter().all(|row| row.group != **group));
        let unrecorded = Vec::from_iter(unrecorded.map(|group| DivergedReplica::of_copy(*group, self.client.rpc.node(), drive)));
        if !unrecorded.is_empty() {
            runtime::probe!("metadata-copy-ahead");
            runtime::probe::tell("metadata-copy-found-ahead", &[drive.0]);
            tracing::error!(
                drive = disk.label(),
                "the metadata copy has changes that the store has lost, and is kept: run `keepstone recover`"
            );
            self.edit_rows(&unrecorded, |edit, row| edit.put(&row.name(), row)).await?;
            return Ok(false);
        }
        if rows.iter().any(|row| !row.is_confirmed) {
            // A mirror has changed to its newer drive, and rows that were under way have reached the new root group.
            let is_refuted = was_marked && behind.is_empty() && rows.iter().all(|row| watched.copied.has_failed_over(row.group));
            if is_refuted {
                self.edit_rows(&rows, |edit, row| edit.remove::<DivergedReplica>(&row.name())).await?;
            }
            watched.rests_until = now() + watched.backoff().min(COMPARE_EVERY);
            return Ok(false);
        }
        // A mark without rows is outdated: the groups were restored, or their newer drives are back. That copy stays as any other.
        if !rows.is_empty() && (was_marked || !behind.is_empty()) {
            self.client.delete_copies(&store, self.cluster, None).await?;
            tracing::warn!(drive = disk.label(), "deleted the metadata copy that was ahead, because the loss is confirmed");
            self.list(drive).await;
        }
        if was_marked || !behind.is_empty() {
            let removal = disk::run(&disk.clone(), move || COPY_AHEAD.remove_blocking(&disk)).await;
            removal.map_err(|error| Error::Refused(error.to_string()))?;
        }
        self.edit_rows(&rows, |edit, row| edit.remove::<DivergedReplica>(&row.name())).await?;
        Ok(true)
    }

    async fn fetch_rows(&self, drive: DriveId) -> Result<Vec<DivergedReplica>, Error> {
        Ok(rows_of(&*self.client.control.directory_now(now() + REPLY_TIMEOUT).await?, drive))
    }

    async fn edit_rows(&self, rows: &[DivergedReplica], change: fn(&mut Edit, &DivergedReplica)) -> Result<(), Error> {
        for some in rows.chunks(EDITED_MAX) {
            let change_all = |_: &Directory, edit: &mut Edit| {
                some.iter().for_each(|row| change(edit, row));
                Ok(())
            };
            self.client.control.edit(now() + REPLY_TIMEOUT, change_all).await?;
        }
        Ok(())
    }
}

fn rows_of(directory: &Directory, drive: DriveId) -> Vec<DivergedReplica> {
    DivergedReplica::all(directory).into_iter().filter(|row| row.is_copy() && row.place.drive == drive).collect()
}
