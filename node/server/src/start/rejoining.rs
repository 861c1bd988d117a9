//! Takes in a drive that the start has skipped, once it answers.
//!
//! Always holds: the drive may be foreign, outdated or the newest of all. So it is checked as at a start, and the node obeys its fences
//! and its partition table before any of its replicas runs.

use super::recollection;
use super::skipping::SkippedDrive;
use super::stores::host_drive;
use node_local::drives::old_copies::{self, MissingVoters};
use node_local::drives::{self, MountedDrive, Mounts, RefusedDrive, lost_logs, replacement};
use node_local::map_follower::MapFollower;
use node_local::notes::mirror_note::MirrorNote;
use node_local::notes::{fence_note, level_note, table_note};
use runtime::disk::{self, Disk};
use runtime::sync::watch;
use std::sync::Arc;

/// The parts of a running node that a skipped drive joins.
pub(super) struct Rejoiner {
    pub follower: Arc<MapFollower>,
    pub host: Arc<consensus::Host>,
    pub storage: Arc<storage::Server>,
    pub repairer: Arc<repair::SlotRepairer>,
    pub missing_voters: watch::Sender<MissingVoters>,
}

impl Rejoiner {
    /// Ends when the drive is refused, or in full service.
    pub async fn run(self, skipped: SkippedDrive) {
        let place = skipped.place;
        let disk = skipped.reopen().await;
        let table = self.follower.drive_table.clone();
        let (drive, logless) = match self.take_in(place, &disk).await {
            Ok(joined) => joined,
            Err(reason) => {
                let reason = drives::without_label(disk.label(), &reason);
                disk.close(reason);
                table.note_answered(place, disk.label(), Some(reason));
                return tracing::error!(drive = disk.label(), reason, "drive refused");
            }
        };
        table.note_answered(place, disk.label(), None);
        tracing::info!(drive = disk.label(), "the drive answers again");
        let partitions = self.follower.table_follower.clone();
        lost_logs::renew(self.host.clone(), table, partitions, self.repairer.inventory(), &[drive], logless.as_slice()).await;
        old_copies::compare(self.follower.rpc.node(), self.host, self.follower.placement.clone(), self.missing_voters).await;
    }

    /// Returns the drive, and why its log is damaged, if it is.
    async fn take_in(&self, place: usize, disk: &Arc<dyn Disk>) -> Result<(MountedDrive, Option<RefusedDrive>), String> {
        let drive = self.mount(disk).await?;
        let id = drive.identity.drive;
        self.obey_notes(std::slice::from_ref(&drive)).await?;
        let logless = match self.host.rejoin_drive(host_drive(&drive)).await {
            Ok(()) => None,
            Err(error @ consensus::Error::Damaged { .. }) => {
                tracing::error!(drive = disk.label(), %error, "the drive's metadata replicas cannot run; its shards are still served");
                self.storage.full_scrubs().suspect(id);
                Some(RefusedDrive { drive: id, label: disk.label().to_owned(), reason: error.to_string() })
            }
            Err(error) => return Err(error.to_string()),
        };
        let has_log = logless.is_none();
        if drive.first_start && has_log {
            let marked = disk.clone();
            disk::run(disk, move || drives::mark_replicas_created(&marked)).await.map_err(|error| error.to_string())?;
        }
        self.storage.add_drive(id, disk.clone()).await.map_err(|error| error.to_string())?;
        // The table asks the drive for its space, which may hang again.
        let table = self.follower.drive_table.clone();
        let entered = disk.clone();
        disk::run_metadata(disk, move || table.put(place, id, entered, !has_log)).await;
        Ok((drive, logless))
    }

    async fn mount(&self, disk: &Arc<dyn Disk>) -> Result<MountedDrive, String> {
        let founded = &self.follower.founding;
        let node = self.follower.rpc.node();
        let folders = vec![Ok(disk.clone())];
        let found = replacement::formatted(&folders).await;
        if found.iter().any(|id| self.host.has_log(*id) || self.follower.drive_table.drives().contains(id)) {
            return Err("another folder holds a drive with the same id: take the copy out of the node's file".to_owned());
        }
        let Mounts { mut mounted, mut refused, .. } =
            recollection::mount(founded.map.cluster, node, folders).await.map_err(|error| error.to_string())?;
        if let Some(refusal) = refused.pop() {
            return Err(refusal.reason);
        }
        let note = self.follower.note();
        recollection::judge(founded, note.as_deref(), node, &mut mounted, &mut refused).await;
        let is_ours = |drive: &MountedDrive| {
            drive.founding.as_ref().is_none_or(|own| own.is_same_as(founded))
                && note.as_ref().is_none_or(|note| !note.disowns(&[drive.identity]))
        };
        let mut drive = mounted.pop().filter(is_ours).ok_or("it was removed, or stems from another bootstrap")?;
        drive.first_start = drive.founding.is_some() && !drive.has_had_replicas;
        Ok(drive)
    }

    async fn obey_notes(&self, drives: &[MountedDrive]) -> Result<(), String> {
        // It may have the node's only note of the level, which a restore needs while the root group is lost.
        self.follower.placement.learn_level(level_note::read(drives).await);
        let fences = fence_note::read_copies(drives).await.merge(None)?;
        self.follower.raise_fences(fences).await;
        self.follower.adopt_table(&table_note::read_all(drives).await).await;
        let marks = MirrorNote::read(None, self.follower.note().as_deref(), drives).await;
        if marks.record().pause.is_some() && self.follower.mirror.lock().await.record().pause.is_none() {
            return Err(format!("it says that writes are paused, unlike the state folder. Stop the node, and {}", drive::START_AGAIN));
        }
        Ok(())
    }
}
