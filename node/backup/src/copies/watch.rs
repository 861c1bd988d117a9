//! Reports the copies on one node's drives that are [ahead](super::comparison), and deletes those that an operator has given up.
//!
//! Such a copy gets a mark on its drive, and the row of a diverged replica for each group that is behind. Those rows make all nodes keep
//! the orphan blobs and stray slots that only the copy references, and stop the renewal of all copies.
//!
//! Always holds: it is deleted only if a linearizable read shows all its rows as confirmed. The rows go last.

use super::comparison::{CopiedBranches, complete_copies, is_marked};
use super::keeper::CopyKeeper;
use super::{COPY_AHEAD, TIME_PARTS};
use crate::{Error, REPLY_TIMEOUT, Store};
use placement::{Directory, DivergedReplica, Edit};
use protocol::DriveId;
use runtime::disk::{self, Disk};
use runtime::time::{Instant, now, since, timeout};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Between two comparisons of a copy. Other machines may be set back while this node runs.
const COMPARE_EVERY: Duration = Duration::from_secs(600);
/// The same for a copy that is ahead, or could not be compared.
const RETRY_EVERY: Duration = Duration::from_secs(1);
/// Rows in one edit.
const EDITED_MAX: usize = 64;

struct WatchedDrive {
    due: Instant,
    copied: CopiedBranches,
}

impl CopyKeeper {
    /// Compares each drive's copy once the drive is open, and then now and again. Never ends.
    pub async fn watch_copies(self: Arc<Self>) {
        let mut watched = BTreeMap::new();
        let mut states = self.state.subscribe();
        loop {
            // Also wakes when a folder is first listed.
            let _ = timeout(RETRY_EVERY, states.changed()).await;
            let used = self.copies();
            let known = self.client.placement.last_directory();
            let has_rows = |drive| known.as_ref().is_some_and(|directory| !rows_of(directory, drive).is_empty());
            let drives =
                Vec::from_iter(self.drive_table.drives().into_iter().filter(|drive| used.contains_key(&drive.0) || has_rows(*drive)));
            watched.retain(|drive, _| drives.contains(drive));
            for drive in drives {
                let begun = now();
                // A copy that this process has written into an empty folder can wait.
                let due = if self.is_cleared(drive) && !has_rows(drive) { begun + COMPARE_EVERY } else { begun };
                let one = watched.entry(drive).or_insert_with(|| WatchedDrive { due, copied: CopiedBranches::default() });
                let is_suspect = self.state.send_if_modified(|state| state.suspects.remove(&drive));
                if begun < one.due && !is_suspect {
                    continue;
                }
                let outcome = self.on_drive(drive, |disk| self.compare(drive, disk, &mut one.copied)).await;
                let pause = match outcome {
                    Ok(true) => COMPARE_EVERY,
                    // An operator may take days, so with many groups it rests longer.
                    Ok(false) => (since(begun) * TIME_PARTS).clamp(RETRY_EVERY, 10 * RETRY_EVERY),
                    Err(_) => RETRY_EVERY,
                };
                one.due = now() + pause;
                match outcome {
                    Ok(is_cleared) => self.note_cleared(drive, is_cleared),
                    Err(error) => tracing::debug!(%drive, error, "the metadata copy cannot be compared yet"),
                }
            }
        }
    }

    /// Returns whether the drive is left without a copy that is ahead.
    async fn compare(&self, drive: DriveId, disk: Arc<dyn Disk>, copied: &mut CopiedBranches) -> Result<bool, Error> {
        let store = Store::of_drive(disk.clone());
        // A folder that cannot be listed proves nothing, and no order can change it.
        let ids = complete_copies(&store, self.cluster).await.unwrap_or_default();
        if ids != copied.ids || ids.is_empty() {
            *copied = self.client.read_branches(&store, self.cluster, &ids).await;
        }
        let behind = self.client.fetch_groups_behind(copied).await?;
        let was_marked = is_marked(&disk).await;
        if !behind.is_empty() {
            self.note_cleared(drive, false);
            // The rows must follow even if the drive takes no writes.
            if !was_marked && let Err(error) = COPY_AHEAD.keep(&disk, ()).await {
                tracing::debug!(%drive, %error, "the metadata copy cannot be marked as ahead");
            }
        }
        let rows = rows_of(&*self.client.placement.directory_now(now() + REPLY_TIMEOUT).await?, drive);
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

    async fn edit_rows(&self, rows: &[DivergedReplica], change: fn(&mut Edit, &DivergedReplica)) -> Result<(), Error> {
        for some in rows.chunks(EDITED_MAX) {
            let change_all = |_: &Directory, edit: &mut Edit| {
                some.iter().for_each(|row| change(edit, row));
                Ok(())
            };
            self.client.placement.edit(now() + REPLY_TIMEOUT, change_all).await?;
        }
        Ok(())
    }
}

fn rows_of(directory: &Directory, drive: DriveId) -> Vec<DivergedReplica> {
    DivergedReplica::all(directory).into_iter().filter(|row| row.is_copy() && row.place.drive == drive).collect()
}
