//! Writes off volumes that are beyond repair, once no object needs them. Their slots are then rebuilt empty, which ends the trouble.
//!
//! Always holds: a volume is written off only if more of its slots than it has parity are gone, and no record or upload references it. A
//! slot is gone if its drive is declared lost and does not answer, or answers that it has no such file or cannot open it. Until then the
//! layout stays, so a drive that returns after all is read at once.

use crate::inventory::{Inventory, REPLY_TIMEOUT, slots};
use crate::losses::Losses;
use crate::references::trust;
use control::trust::Purpose;
use metadata::{Partitions, StoredPosition};
use protocol::{DriveId, Volume, VolumeId, VolumeState};
use runtime::jobs::{Job, JobPace};
use runtime::task::{Task, spawn};
use runtime::time::{now, since, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const JOB: &str = "write-off-volumes";
/// The pause between two passes, and the multiple of a page's duration for which a walk rests.
const PAUSE: Duration = Duration::from_secs(10);
const REST: u32 = 4;
/// Approximate blobs per page.
const BLOBS: u32 = 4096;

pub(crate) type Failure = Box<dyn std::error::Error + Send + Sync>;

impl Inventory {
    /// Looks for volumes beyond repair while this node leads the root group, until the task is dropped. Has `losses` seek their objects.
    pub fn write_off_volumes(self, losses: Arc<Losses>, leads_root: impl Fn() -> bool + Send + Sync + 'static) -> Task<()> {
        let job = self.control.job(JOB);
        spawn(
            job.repeat(
                JobPace::every(PAUSE),
                async move |sought| if leads_root() { self.write_off(&losses, sought).await } else { Ok(()) },
            ),
        )
    }

    async fn write_off(&self, losses: &Losses, sought: &mut BTreeSet<VolumeId>) -> Result<(), Failure> {
        let mut volumes = self.beyond_repair().await?;
        let before = std::mem::replace(sought, volumes.keys().copied().collect());
        if volumes.is_empty() {
            return Ok(());
        }
        losses.hurry();
        if !sought.is_subset(&before) {
            losses.seek();
        }
        self.retain_unreferenced(&mut volumes, losses, &self.control.job(JOB)).await?;
        for volume in volumes.values() {
            runtime::probe::waypoint("repair-volume-unreferenced").await;
            self.control.write_off(volume, now() + REPLY_TIMEOUT).await?;
        }
        Ok(())
    }

    /// Drops from `volumes` those that a record or an upload references. Fails if references may have been lost.
    pub(crate) async fn retain_unreferenced<T>(
        &self,
        volumes: &mut BTreeMap<VolumeId, T>,
        losses: &Losses,
        job: &Job,
    ) -> Result<(), Failure> {
        let partitions = Partitions::new(&self.walks, &self.control.founding(now() + REPLY_TIMEOUT).await?.partitions);
        // Twice, because an upload that completes during a walk moves behind its cursor.
        for mut cover in [partitions.cover_in_turn(), partitions.cover_in_turn()] {
            while !volumes.is_empty()
                && let Some(visit) = cover.next_visit()?
            {
                let mut next = Some(StoredPosition::default());
                while let Some(at) = next.filter(|_| !volumes.is_empty()) {
                    let begun = now();
                    let page = visit
                        .walks
                        .stored(visit.partition, at, runtime::shrinkable("record-page", BLOBS, 16), now() + REPLY_TIMEOUT)
                        .await?;
                    page.entries.iter().flat_map(|stored| &stored.blobs).for_each(|blob| _ = volumes.remove(&blob.volume));
                    next = page.next;
                    job.note_page();
                    sleep(since(begun) * REST).await;
                }
            }
        }
        trust(&self.control, Purpose::References, &partitions, losses.held_orphans()).await?;
        Ok(())
    }

    async fn count_gone(&self, volume: &Volume, lost: &BTreeSet<DriveId>) -> usize {
        let mut gone = 0;
        for (at, place) in Vec::from_iter(slots(volume)) {
            let answer = self.storage.digest(place, at, now() + REPLY_TIMEOUT).await;
            let has_no_usable_file = matches!(answer, Err(storage::Error::NotFound | storage::Error::Corrupt { .. }));
            gone += usize::from(has_no_usable_file || (answer.is_err() && lost.contains(&place.drive)));
        }
        gone
    }

    async fn beyond_repair(&self) -> Result<BTreeMap<VolumeId, Volume>, control::Error> {
        let (mut lost, mut found) = (BTreeSet::new(), BTreeMap::new());
        for drive in self.control.lost_drives(now() + REPLY_TIMEOUT).await? {
            if self.control.left_on(drive, now() + REPLY_TIMEOUT).await? != Some(0) {
                lost.insert(drive);
            }
        }
        // Drives that were set back lack the files of later volumes, whose rebuilds then wait. So does the rebuild of a damaged file whose
        // volume was given up before its other files were made.
        for (id, why) in self.control.waits(now() + REPLY_TIMEOUT).await.unwrap_or_default() {
            if names_an_unusable_file(&why) {
                // It may have been removed since.
                let Ok(volume) = self.control.refresh_volume(id, now() + REPLY_TIMEOUT).await else { continue };
                if volume.state == VolumeState::Sealed && self.count_gone(&volume, &lost).await > volume.scheme.parity() {
                    found.insert(id, Volume::clone(&volume));
                }
            }
        }
        if lost.is_empty() {
            return Ok(found);
        }
        let mut answers = BTreeMap::new();
        for (id, volume) in self.control.volumes_at(|place| lost.contains(&place.drive), REPLY_TIMEOUT).await? {
            let on_lost: Vec<_> = slots(&volume).filter(|(_, place)| lost.contains(&place.drive)).collect();
            if volume.state != VolumeState::Sealed || on_lost.len() <= volume.scheme.parity() {
                continue;
            }
            let mut silent = 0;
            for (at, place) in on_lost {
                let is_there = match answers.get(&place.drive) {
                    Some(known) => *known,
                    None => matches!(self.storage.digest(place, at, now() + REPLY_TIMEOUT).await, Ok(_) | Err(storage::Error::NotFound)),
                };
                answers.insert(place.drive, is_there);
                silent += usize::from(!is_there);
            }
            if silent > volume.scheme.parity() {
                found.insert(id, volume);
            }
        }
        Ok(found)
    }
}

/// Whether a rebuild's reason to wait quotes a slot that is damaged or missed. The leader keeps only that text. Asking the slots of every
/// waiting volume would take a timeout for each drive that is away.
fn names_an_unusable_file(why: &str) -> bool {
    why.contains(&storage::Error::Corrupt { detail: String::new() }.to_string())
}
