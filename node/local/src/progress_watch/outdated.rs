//! Notes from an upgrade that was undone by snapshots. The drives are at level 9 again, but a folder that was not restored still has a
//! note of level 10. Its losses are true, and hold up all deletions. Below level 10 no doubt can be stored, so none can be confirmed, and
//! the upgrade could not be tried a second time. An operator therefore accepts these losses directly, and the node removes its notes.
//!
//! Always holds: notes are removed only below level 10, and only for exactly the losses that the operator has been shown.

use super::{Evidence, ProgressWatch, REPLY_TIMEOUT, WatchRounds};
use crate::facts::NotedLosses;
use crate::map_follower::MapFollower;
use crate::notes::reached_note::REACHED;
use control::feature;
use futures::FutureExt;
use runtime::disk;
use runtime::time::now;
use std::sync::{OnceLock, Weak};

/// An annex of a node's clients, by which a request finds the node's progress watch.
#[derive(Default)]
pub(super) struct OwnWatch(pub OnceLock<Weak<ProgressWatch>>);

impl NotedLosses {
    pub(super) fn of(evidence: &Evidence) -> NotedLosses {
        let losses = &evidence.note.losses;
        NotedLosses {
            entries: losses.iter().map(|loss| (loss.group, loss.milestone.recovery_number, loss.milestone.index)).collect(),
            has_lost_rights: losses.iter().any(|loss| loss.has_lost_rights),
            noted_ms: evidence.note.written_ms,
        }
    }
}

/// Removes the notes that show the `accepted` losses from all open folders of the node, durably. The error is for the operator.
#[runtime::boxed]
pub async fn accept_losses(follower: &MapFollower, accepted: &NotedLosses) -> Result<(), String> {
    let progress_watch = follower.groups.annex::<OwnWatch>().0.get().and_then(Weak::upgrade).ok_or("it is starting or stopping")?;
    let mut rounds = progress_watch.rounds.lock().await;
    let directory = follower.control.directory_now(now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
    if directory.level() >= feature::DOUBTS {
        return Err("the cluster's level has risen, so the loss is confirmed like any other".to_owned());
    }
    let present = NotedLosses::of(&rounds.evidence);
    let is_as_shown = present.entries == accepted.entries && present.has_lost_rights == accepted.has_lost_rights;
    if !is_as_shown || !rounds.evidence.uncompared.is_empty() {
        return Err("its notes no longer show the same losses as the plan".to_owned());
    }
    // Without the note `reached`, a mirror relies on this progress again. It may be that of the lost state, and would stop the store.
    let map = follower.note().ok_or("it has no map yet")?;
    follower.mirror.lock().await.change(&map, |record| record.progress.clear()).await?;
    rounds.remove_notes(follower).await?;
    tracing::warn!("an operator has accepted the loss of the changes since the snapshot, so the notes of them are removed");
    Ok(())
}

impl WatchRounds {
    /// If a folder fails, the evidence stays in memory, and the next note brings it back to the others.
    async fn remove_notes(&mut self, follower: &MapFollower) -> Result<(), String> {
        self.version += 1;
        let mut folders = follower.note_folders();
        // A note that was not read yet may show other losses.
        folders.retain(|folder, _| self.evidence.read.contains(folder));
        let mut due = Vec::new();
        for (folder, disk) in folders.clone() {
            let removal = async move { disk::run(&disk.clone(), move || REACHED.remove_blocking(&disk)).await };
            due.push((folder, removal.fuse().boxed()));
        }
        self.writes.round(self.version, due, REPLY_TIMEOUT).await;
        if let Some((_, disk)) = folders.iter().find(|(folder, _)| !self.writes.has(**folder, self.version)) {
            return Err(format!("it cannot remove the note `reached` from {}: check that folder", disk.label()));
        }
        self.evidence = Evidence { read: std::mem::take(&mut self.evidence.read), ..Evidence::default() };
        self.raised.clear();
        self.noted = None;
        self.publish(follower);
        Ok(())
    }
}
