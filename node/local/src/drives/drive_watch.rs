//! Watches each open drive of a node: its path, its space, whether it takes writes, and whether it hangs. Also runs its full scrubs,
//! and keeps its [note of lost objects](loss_note) and its copy of the store secret.
//!
//! Always holds: each drive has its own task, and file systems are called on the drive's threads only. So a drive that hangs holds up
//! neither heartbeats nor reports nor another drive.

use crate::drives::full_drives::lacks_space;
use crate::drives::{ClosedReason, DriveTable, times};
use crate::notes::loss_note::{self, LossNotes};
use crate::notes::text_notes;
use futures::future::join3;
use protocol::DriveId;
use runtime::disk::timed::CallTimer;
use runtime::disk::{self, Disk, Open, Space};
use runtime::jobs::{Job, JobPace};
use runtime::rpc::Rpc;
use runtime::task::Task;
use runtime::time::poll_pause;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The tick of a [`CallTimer`].
const TICK: Duration = Duration::from_secs(1);
/// How often path and free space of a drive in use are checked. The root leader relies on the next heartbeat to say that it has filled up.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// So many intervals pass between two checks of a drive that nothing uses. Other programs may still fill it or take its folder away.
const IDLE_POLLS: u32 = 4;
/// Ticks between two sums of the metadata's files.
const SUM_TICKS: u64 = 10;
/// Ticks between two attempts to take leadership from a hung drive.
const HANDOVER_TICKS: u64 = 5;
/// A drive without a sync for this many seconds gets one, in the file [`PROBE`]. Otherwise an idle drive could hang unnoticed.
pub(crate) const PROBE_AFTER_S: u64 = 20;
const PROBE: &str = "probe";
/// A drive with less free space gets no probe and no note: there a sync may fail for want of space, which would close it.
pub(crate) const SYNC_FREE_BYTES_MIN: u64 = 1 << 20;

/// Watches the drives that are or come to be in `table`. It never returns.
pub async fn run(
    job: Job,
    rpc: Rpc,
    table: Arc<DriveTable>,
    host: Arc<consensus::Host>,
    storage: Arc<storage::Server>,
    loss_notes: Arc<LossNotes>,
) {
    let parts = job.clone();
    let round = async move |watches: &mut BTreeMap<DriveId, Task<()>>| {
        watches.retain(|_, watch| !watch.is_finished());
        for (id, disk) in table.open_disks() {
            let watch = || DriveWatch {
                id,
                disk,
                rpc: rpc.clone(),
                table: table.clone(),
                host: host.clone(),
                storage: storage.clone(),
                loss_notes: loss_notes.clone(),
            };
            watches.entry(id).or_insert_with(|| parts.spawn_part(watch().run()));
        }
        Ok(())
    };
    job.repeat(JobPace::every(TICK).at_once(), round).await;
}

struct DriveWatch {
    id: DriveId,
    disk: Arc<dyn Disk>,
    rpc: Rpc,
    table: Arc<DriveTable>,
    host: Arc<consensus::Host>,
    storage: Arc<storage::Server>,
    loss_notes: Arc<LossNotes>,
}

impl DriveWatch {
    /// Ends when the drive closes.
    async fn run(self) {
        runtime::select! {
            () = self.count_ticks() => {}
            () = self.rpc.watch_drive(self.id, self.disk.clone()) => {}
            _ = join3(self.look(), self.probe(), self.scrub()) => {}
        }
        let (drive, reason) = (self.disk.label(), self.disk.closed());
        match reason.as_deref().and_then(ClosedReason::decode) {
            Some(ClosedReason::Removed) => return tracing::info!(drive, "the drive was removed from the cluster, and is no longer used"),
            Some(ClosedReason::FolderGone) => {
                return tracing::error!(
                    drive,
                    reason,
                    "drive closed; put its folder back, or swap the disk and run `keepstone drive replace`"
                );
            }
            _ => {}
        }
        if reason.as_deref().is_some_and(lacks_space) {
            // The job that opens it again says so.
            return;
        }
        tracing::error!(
            drive,
            reason,
            "drive closed; fix the cause and restart the node, or swap the disk and run `keepstone drive replace`"
        );
    }

    /// Never waits for the drive.
    async fn count_ticks(&self) {
        let (drive, mut hung_ticks) = (self.disk.label(), 0u64);
        while self.disk.closed().is_none() {
            self.disk.timer().inspect(|timer| timer.tick());
            if times(&self.disk).is_hung() {
                if hung_ticks == 0 {
                    tracing::error!(drive, "the drive hangs, and counts as away until it answers: check its disk and the kernel's log");
                }
                if hung_ticks.is_multiple_of(HANDOVER_TICKS) {
                    self.hand_over();
                }
                hung_ticks += 1;
            } else if std::mem::take(&mut hung_ticks) > 0 {
                tracing::info!(drive, "the drive answers again");
            }
            poll_pause(TICK).await;
        }
    }

    /// A leader leaves a slow drive by itself only when it has entries to write.
    fn hand_over(&self) {
        for replica in self.replicas().filter(|replica| replica.leader == Some(replica.replica)) {
            self.host.transfer_leadership(replica.group);
        }
    }

    /// Closes the drive if its path shows another one, and keeps its space and its note of lost objects current.
    async fn look(&self) {
        let replaces = self.call(text_notes::replaced_by).await;
        self.table.note(self.id, |facts| facts.replaces = replaces);
        let mut has_loss_note = Some(self.loss_notes.was_found_on(self.id));
        loop {
            // Before the space. In the other order, a checkpoint that ends in between would be in neither figure.
            let unwritten_bytes = self.host.unwritten_bytes(self.id, self.disk.device());
            self.drive().inspect(|drive| drive.note_unwritten_metadata(unwritten_bytes));
            if let Ok(mut space) = self.call(read_space).await {
                space.free = space.free.saturating_sub(unwritten_bytes);
                self.table.note_space(self.id, space);
                if space.free >= SYNC_FREE_BYTES_MIN {
                    self.update_loss_note(&mut has_loss_note).await;
                }
            }
            // A write of shards reads the free space itself. That call ends the pause even if the write is refused, so the figure that
            // explains the refusal follows within one interval.
            let ended_calls = || self.disk.timer().map(CallTimer::ended_calls);
            let calls_before = ended_calls();
            for _ in 0..IDLE_POLLS {
                poll_pause(POLL_INTERVAL).await;
                let is_note_due = self.loss_notes.are_wanted().is_some_and(|is_wanted| Some(is_wanted) != has_loss_note);
                if is_note_due || calls_before.is_none() || ended_calls() != calls_before {
                    break;
                }
            }
        }
    }

    /// `has_note` is `None` after a failure, so that the next call tries again.
    async fn update_loss_note(&self, has_note: &mut Option<bool>) {
        let Some(is_wanted) = self.loss_notes.are_wanted().filter(|is_wanted| Some(*is_wanted) != *has_note) else { return };
        let outcome = match is_wanted {
            true => self.call(|disk| loss_note::NOTE.keep_blocking(disk, &())).await,
            false => self.call(|disk| loss_note::NOTE.remove_blocking(disk)).await,
        };
        if let (Err(error), Some(_)) = (&outcome, *has_note) {
            tracing::warn!(%error, "cannot record on a drive whether objects are lost; trying again");
        }
        *has_note = outcome.ok().map(|()| is_wanted);
    }

    /// Tests whether the drive takes writes, looks at its metadata, and keeps its copy of the store secret.
    async fn probe(&self) {
        let mut had_damaged_metadata = false;
        let mut metadata_bytes = 0;
        for tick in 0..=u64::MAX {
            self.table.keep_secret(self.id, &self.disk).await;
            self.table.note_test_write(self.id, self.test_writes().await);
            if tick.is_multiple_of(SUM_TICKS) {
                if let Ok(bytes) = self.call(read_metadata_bytes).await {
                    metadata_bytes = bytes;
                    self.table.note(self.id, |facts| facts.metadata_bytes = Some(bytes));
                }
                if !had_damaged_metadata && self.replicas().any(|replica| replica.healed.is_some()) {
                    had_damaged_metadata = true;
                    self.storage.full_scrubs().suspect(self.id);
                }
            }
            if let Some((limit, drive)) = self.disk.limit().zip(self.drive()) {
                limit.note_stored(metadata_bytes + drive.allocated_bytes(), drive.usage().unread == 0);
            }
            poll_pause(TICK).await;
        }
    }

    /// Makes the test writes that are due: in the folder of slots after a failure there, and on an idle drive.
    async fn test_writes(&self) -> disk::Result<()> {
        if let Some(drive) = self.drive().filter(|drive| drive.needs_creation_test()) {
            disk::run(&self.disk, move || drive.test_creation()).await?;
        }
        if times(&self.disk).unsynced_s >= PROBE_AFTER_S { self.call(write_probe).await } else { Ok(()) }
    }

    fn drive(&self) -> Option<Arc<drive::Drive>> {
        self.storage.open_drives().into_iter().find(|(id, _)| *id == self.id).map(|(_, drive)| drive)
    }

    async fn scrub(&self) {
        let Some(drive) = self.drive() else { return };
        self.storage.full_scrubs().run(self.id, &drive, self.storage.pace()).await;
    }

    fn replicas(&self) -> impl Iterator<Item = consensus::ReplicaStatus> {
        self.host.status().into_iter().filter(|replica| replica.drive == self.id)
    }

    async fn call<T: Send + 'static>(&self, work: fn(&Arc<dyn Disk>) -> T) -> T {
        let disk = self.disk.clone();
        disk::run(&self.disk, move || work(&disk)).await
    }
}

/// The usable space. The limit is tended first, so that a refusal whose cause has passed is never reported.
fn read_space(disk: &Arc<dyn Disk>) -> disk::Result<Space> {
    disk.verify()?;
    let Some(limit) = disk.limit() else { return disk.space() };
    let shown = limit.shown_space()?;
    limit.tend(shown);
    Ok(limit.usable_space(shown))
}

/// State files are sparse, so their lengths say too much.
fn read_metadata_bytes(disk: &Arc<dyn Disk>) -> disk::Result<u64> {
    let allocated = |name: &str| disk.open(&format!("raft/{name}"), Open::Existing).ok()?.allocated_bytes();
    Ok(disk.list("raft")?.iter().map(|file| allocated(&file.name).unwrap_or(file.bytes)).sum())
}

pub(crate) fn write_probe(disk: &Arc<dyn Disk>) -> disk::Result<()> {
    // No file must appear in a folder that was just emptied for a replacement.
    disk.verify()?;
    if disk.space()?.free < SYNC_FREE_BYTES_MIN {
        return Ok(());
    }
    let file = disk.open(PROBE, Open::OrNew)?;
    let is_new = file.is_empty()?;
    // A whole page, which the kernel need not read first.
    file.write_at(0, &[b'\n'; 4096])?;
    file.sync()?;
    if is_new { disk.sync_dir("") } else { Ok(()) }
}
