//! Takes in a drive that the start has skipped, once it answers, one that [waits for space](full_drives), once it has some, and one whose
//! folder was moved or unmounted, once it is back.
//!
//! Always holds: the drive may be foreign, outdated or the newest of all. So it is checked as at a start, and the node obeys its fences
//! and its partition table before any of its replicas runs.

use super::recollection;
use super::skipping::SkippedDrive;
use super::stores::host_drive;
use node_health::cause::CauseKind;
use node_local::drives::full_drives::{self, lacks_space};
use node_local::drives::old_copies::{self, MissingVoters};
use node_local::drives::{self, MountedDrive, Mounts, RefusedDrive, lost_logs, replacement};
use node_local::map_follower::MapFollower;
use node_local::notes::mirror_note::MirrorNote;
use node_local::notes::{fence_note, level_note, table_note};
use protocol::DriveId;
use runtime::disk::{self, Disk};
use runtime::sync::watch;
use runtime::task::Task;
use runtime::time::{Backoff, Instant, now, poll_pause, since, sleep};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

/// How often the drives that wait for space are collected, and the folders that are gone are looked for.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Before each attempt to open such a drive. One that gets far reads the whole Raft log.
const PAUSES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(15));
/// A drive that runs out of space within this time after an attempt counts as still lacking it.
const RELAPSE: Duration = Duration::from_secs(60);

/// The latest attempt to open a drive that waited for space.
struct Attempt {
    begun: Instant,
    pauses: Backoff,
    _task: Task<()>,
}

/// How a drive came to be out of service.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Absence {
    Skipped,
    Full,
    /// The folder of this drive was away.
    Gone(DriveId),
}

/// The parts of a running node that a skipped drive joins.
#[derive(Clone)]
pub(super) struct Rejoiner {
    pub follower: Arc<MapFollower>,
    pub host: Arc<consensus::Host>,
    pub storage: Arc<storage::Server>,
    pub repairer: Arc<repair::SlotRepairer>,
    pub missing_voters: watch::Sender<MissingVoters>,
}

impl Rejoiner {
    /// Ends when the drive is refused, waits for space, or is in full service.
    pub(super) async fn run(self, skipped: SkippedDrive) {
        let place = skipped.place;
        let disk = skipped.reopen().await;
        self.rejoin(place, disk, Absence::Skipped).await;
    }

    /// Opens each drive that waits for space, until it is in service or refused. Never returns.
    pub(super) async fn reopen_full_drives(self) {
        let mut attempts: BTreeMap<usize, Attempt> = BTreeMap::new();
        loop {
            for (place, closed) in self.follower.drive_table.take_full() {
                let last = attempts.remove(&place).filter(|attempt| since(attempt.begun) < RELAPSE);
                if last.is_none() {
                    let remedy = CauseKind::DriveFull.remedy();
                    tracing::error!(drive = closed.label(), reason = closed.closed(), "the drive is closed, and waits for space. {remedy}");
                }
                let mut pauses = last.map_or(PAUSES, |attempt| attempt.pauses);
                let reopening = self.clone().reopen(place, closed, pauses.next_pause());
                let _task = self.follower.rpc.jobs().job("start").spawn_vital(reopening);
                attempts.insert(place, Attempt { begun: now(), pauses, _task });
            }
            poll_pause(POLL_INTERVAL).await;
        }
    }

    async fn reopen(self, place: usize, closed: Arc<dyn Disk>, pause: Duration) {
        sleep(pause.max(consensus::release_delay(closed.as_ref()))).await;
        match full_drives::reopen(&closed).await {
            Ok(Some(disk)) => self.rejoin(place, drives::instrument(disk), Absence::Full).await,
            Ok(None) => {
                let reason = closed.closed().unwrap_or_default();
                self.follower.drive_table.note_full(place, closed, &reason);
            }
            Err(error) => self.refuse(place, &closed, &error.to_string()),
        }
    }

    /// Takes in each drive whose folder was gone, and is back. Never returns.
    pub(super) async fn reopen_returned_drives(self) {
        let table = self.follower.drive_table.clone();
        // Each path has its own task, because a look at it may hang.
        let mut looks: BTreeMap<usize, Task<()>> = BTreeMap::new();
        loop {
            looks.retain(|_, look| !look.is_finished());
            for place in table.gone_places() {
                let Entry::Vacant(free) = looks.entry(place) else { continue };
                free.insert(self.follower.rpc.jobs().job("start").spawn_vital(self.clone().look_for(place)));
            }
            poll_pause(POLL_INTERVAL).await;
        }
    }

    /// Ends at once unless the folder at `place` is back, and else when its drive is refused, waits for space, is gone again, or is in
    /// full service.
    async fn look_for(self, place: usize) {
        let table = self.follower.drive_table.clone();
        let Some(closed) = table.gone_disk(place) else { return };
        let own = closed.clone();
        let Ok(disk) = disk::run(&closed, move || own.reopen()).await else { return };
        let Some(drive) = table.take_returned(place, &closed) else { return };
        // The last steps wait for the groups, which may need this very drive to come back once more.
        let is_gone_again = async {
            while table.gone_disk(place).is_none() {
                sleep(POLL_INTERVAL).await;
            }
        };
        runtime::select! {
            () = self.rejoin(place, drives::instrument(disk), Absence::Gone(drive)) => {}
            () = is_gone_again => {}
        }
    }

    fn refuse(&self, place: usize, disk: &Arc<dyn Disk>, reason: &str) {
        let reason = drives::without_label(disk.label(), reason);
        if lacks_space(reason) {
            return self.follower.drive_table.note_full(place, disk.clone(), reason);
        }
        disk.close(reason);
        self.follower.drive_table.note_answered(place, disk.label(), Some(reason));
        tracing::error!(drive = disk.label(), reason, "drive refused");
    }

    async fn rejoin(self, place: usize, disk: Arc<dyn Disk>, absence: Absence) {
        let table = self.follower.drive_table.clone();
        let (drive, logless) = match self.take_in(place, &disk, absence).await {
            Ok(joined) => joined,
            // Once a failed sync has closed the drive, a step may fail for a reason that only follows from that.
            Err(reason) => return self.refuse(place, &disk, &disk.closed().unwrap_or(reason)),
        };
        table.note_answered(place, disk.label(), None);
        match absence {
            Absence::Skipped => tracing::info!(drive = disk.label(), "the drive answers again"),
            Absence::Gone(_) => tracing::warn!(drive = disk.label(), "the folder is back, and its drive is in service again"),
            Absence::Full => {
                runtime::probe!("node: a drive that waited for space is in service");
                tracing::warn!(drive = disk.label(), "the drive has space, and is in service again");
            }
        }
        let partitions = self.follower.table_follower.clone();
        lost_logs::renew(self.host.clone(), table, partitions, self.repairer.inventory(), &[drive], logless.as_slice()).await;
        old_copies::compare(self.follower.rpc.node(), self.host, self.follower.control.clone(), self.missing_voters).await;
    }

    /// Returns the drive, and why its log is damaged, if it is.
    async fn take_in(&self, place: usize, disk: &Arc<dyn Disk>, absence: Absence) -> Result<(MountedDrive, Option<RefusedDrive>), String> {
        let drive = self.mount(disk, absence).await?;
        let id = drive.identity.drive;
        self.obey_notes(std::slice::from_ref(&drive)).await?;
        let logless = match self.host.rejoin_drive(host_drive(&drive)).await {
            Ok(()) => None,
            // Only a start can replace a log that this process has had open.
            Err(error @ consensus::Error::Damaged { .. }) if !self.host.has_log(id) => {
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

    async fn mount(&self, disk: &Arc<dyn Disk>, absence: Absence) -> Result<MountedDrive, String> {
        let founded = &self.follower.founding;
        let node = self.follower.rpc.node();
        let folders = vec![Ok(disk.clone())];
        let found = replacement::formatted(&folders).await;
        // The log that the host has of a full or gone drive came from this very folder.
        let has_other_log = |id: DriveId| absence != Absence::Full && absence != Absence::Gone(id) && self.host.has_log(id);
        if found.iter().any(|id| has_other_log(*id) || self.follower.drive_table.drives().contains(id)) {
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
        self.follower.control.learn_level(level_note::read(drives).await);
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
