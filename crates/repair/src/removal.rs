//! Fences retired volumes, and removes them once they are empty.
//!
//! Always holds: a volume is removed only after two proofs, in this order.
//!
//! 1. All its slots are fenced, intact and without a living shard, or were never made. A blob whose commit is still on its way has living
//!    shards, and only the collector and the audit end that.
//! 2. No record or upload references it. Slots may be empty because they were rebuilt without a blob whose drives are away.

use crate::inventory::{Inventory, REPLY_TIMEOUT, slots};
use crate::losses::Losses;
use crate::references::trust;
use crate::write_off::Failure;
use control::trust::{Distrust, Purpose};
use futures::future::join_all;
use protocol::{BlobId, Epoch, Volume, VolumeId, WriterId};
use runtime::jobs::JobPace;
use runtime::probe;
use runtime::task::{Task, spawn};
use runtime::time::now;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const JOB: &str = "remove-volumes";
/// The pause after a pass is this many times as long as the pass, and no shorter than `PAUSE_MIN`.
const REST: u32 = 4;
const PAUSE_MIN: Duration = Duration::from_secs(5);
/// The longest wait for a slot.
const SLOT_WAIT: Duration = Duration::from_secs(2);

impl Inventory {
    /// Removes the retired volumes that are empty while this node leads the root group, until the task is dropped.
    pub fn remove_volumes(self, losses: Arc<Losses>, leads_root: impl Fn() -> bool + Send + Sync + 'static) -> Task<()> {
        let (job, pace) = (self.control.job(JOB), JobPace::every(PAUSE_MIN).at_once().resting(REST));
        spawn(job.repeat(pace, async move |(): &mut ()| if leads_root() { self.remove_empty(&losses).await } else { Ok(()) }))
    }

    async fn remove_empty(&self, losses: &Losses) -> Result<(), Failure> {
        let job = self.control.job(JOB);
        let mut empty: BTreeMap<VolumeId, Epoch> = BTreeMap::new();
        for id in self.control.relocation(now() + REPLY_TIMEOUT).await?.retired() {
            job.note_page();
            // Its retirement may have ended since. Fencing an open volume at its own epoch would stop its writers.
            let (volume, work) = self.control.volume_and_work(id, now() + REPLY_TIMEOUT).await?;
            if volume.state == protocol::VolumeState::Sealed && work.is_none() && self.fence_and_find_empty(&volume).await {
                empty.insert(id, volume.epoch);
            }
        }
        if empty.is_empty() {
            return Ok(());
        }
        probe::waypoint("repair-volume-found-empty").await;
        self.retain_unreferenced(&mut empty, losses, &job).await?;
        for (id, epoch) in empty {
            job.note_page();
            probe::waypoint("repair-volume-unreferenced").await;
            let trust = match trust(&self.control, Purpose::Unreferenced, &self.partitions(), losses.held_orphans()).await {
                Err(distrust @ Distrust::Deferred) => {
                    job.note_skipped(distrust);
                    return Ok(());
                }
                trust => trust?,
            };
            match self.control.remove_volume(trust.token(), id, epoch, now() + REPLY_TIMEOUT).await {
                Ok(()) => {
                    probe!("repair: an empty volume was removed");
                    tracing::info!(volume = %id, "removed an empty volume");
                }
                Err(control::Error::Refused(why)) => tracing::debug!(volume = %id, why, "an empty volume stays for now"),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// The fence also stops a gateway that has not heard of the retirement.
    async fn fence_and_find_empty(&self, volume: &Volume) -> bool {
        // No page comes after the last blob that there can be.
        let last = BlobId { writer: WriterId(u64::MAX), counter: u64::MAX };
        let each = slots(volume).map(|(at, place)| async move {
            match self.storage.fence_page(place, at, volume.epoch, Some(last), now() + SLOT_WAIT).await {
                Ok(_) => self.storage.digest(place, at, now() + SLOT_WAIT).await.is_ok_and(|digest| digest.intact && digest.shards == 0),
                Err(error) => error == storage::Error::NotFound,
            }
        });
        join_all(each).await.into_iter().all(|is_empty| is_empty)
    }
}
