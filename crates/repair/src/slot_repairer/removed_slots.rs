//! Deletes the slot files of removed volumes, also on a drive that returns much later.
//!
//! Always holds: a file goes only if the root group lists its volume as removed, and no partition references a blob in it.

use super::SlotRepairer;
use crate::inventory::REPLY_TIMEOUT;
use crate::references::trust;
use crate::write_off::Failure;
use control::messages::relocation::RemovedVolumes;
use control::trust::{Distrust, Purpose};
use futures::future::join_all;
use protocol::DriveId;
use runtime::jobs::JobPace;
use runtime::probe;
use runtime::time::{now, sleep, timeout};
use std::sync::Arc;
use std::time::Duration;
use storage::{Drive, Slot};

const JOB: &str = "delete-removed-slots";
/// The pause between two passes, and the longest pass: a drive may hang for ever.
const PAUSE: Duration = Duration::from_secs(10);
const PASS_MAX: Duration = Duration::from_mins(10);
/// Each node fetches all ranges of removed volumes after a removal. The pause grows with their number, to a page of them per [`PAUSE`].
const PAUSE_PER_RANGE: Duration = Duration::from_millis(10);

impl SlotRepairer {
    pub(super) async fn delete_removed_slots(self: Arc<SlotRepairer>) {
        let job = self.control.job(JOB);
        let round = async move |ranges: &mut u32| {
            sleep((PAUSE_PER_RANGE * *ranges).saturating_sub(PAUSE)).await;
            self.control.job(JOB).note_page();
            let removed = self.control.removed_volumes(now() + REPLY_TIMEOUT).await?;
            *ranges = u32::try_from(removed.range_count()).unwrap_or(u32::MAX);
            let each = self.server.open_drives().into_iter().map(|(id, drive)| self.delete_on(id, drive, &removed));
            timeout(PASS_MAX, join_all(each)).await.into_iter().flatten().collect()
        };
        job.repeat(JobPace::every(PAUSE), round).await;
    }

    async fn delete_on(&self, id: DriveId, drive: Arc<Drive>, removed: &RemovedVolumes) -> Result<(), Failure> {
        let mut slots = drive.read_slots();
        slots.retain(|(at, _)| removed.contains(at.volume));
        if slots.is_empty() {
            return Ok(());
        }
        let has = |at| !matches!(drive.slot(at), Err(storage::Refusal::NotFound));
        let horizon = self.control.built_up_to(id, has, now() + REPLY_TIMEOUT).await?;
        for (at, slot) in slots {
            slot.iter().for_each(|slot| slot.note_stray(true));
            if at.volume > horizon || self.may_be_needed(slot.as_deref()).await? {
                continue;
            }
            probe::waypoint("repair-before-removing-a-stray").await;
            let trust = match trust(&self.control, Purpose::Unreferenced, &self.partitions(), self.losses.held_orphans()).await {
                Err(distrust @ (Distrust::Deferred | Distrust::ManyOrphans)) => {
                    self.control.job(JOB).note_skipped(distrust);
                    return Ok(());
                }
                trust => trust?,
            };
            probe::tell("repair-removes-a-stray", &[at.volume.0]);
            drive.remove_slot(trust.token(), at, slot, horizon).await.map_err(|error| error.to_string())?;
            self.note_needed(id, at, None);
            tracing::info!(drive = drive.disk().label(), slot = %at, "deleted a slot of a removed volume");
        }
        Ok(())
    }

    /// A stray slot keeps deleted shards, and a recovered partition may reference them again.
    async fn may_be_needed(&self, slot: Option<&Slot>) -> Result<bool, String> {
        let Some(slot) = slot else { return Ok(false) };
        let mut after = None;
        loop {
            let page = slot.ids(after).await.map_err(|error| error.to_string())?;
            let Some(last) = page.last() else { return Ok(false) };
            after = Some(*last);
            if !self.named_now(page).await?.is_empty() {
                return Ok(true);
            }
        }
    }
}
