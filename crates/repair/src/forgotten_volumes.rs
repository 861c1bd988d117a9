//! Finds the volumes and epochs that the root group has forgotten, from the slot files.
//!
//! A volume's row is committed before its first slot is created, and a removal is recorded for good. So a slot of a volume that is neither
//! known nor removed proves that the root group has lost commands. To *adopt* the volume is to enter it again, which ends that evidence.
//!
//! Always holds:
//! - It deletes nothing. Files that it does not choose are stray slots, and those of a volume that it cannot adopt stay for good.
//! - A volume with shards is adopted only while a doubt about the root group, or its recovery, awaits a confirmation.
//! - Only a volume that can be adopted raises that doubt. Any other would raise it again after each confirmation.

mod restoring;

pub use restoring::FoundVolumes;

use crate::inventory::{Inventory, REPLY_TIMEOUT};
use crate::references::is_unconfirmed;
use control::{Doubt, Error};
use futures::future::join_all;
use protocol::layout::SlotAddress;
use protocol::{DriveId, DriveState, Generation, NodeId, ROOT, SlotIndex, SlotPlace, Volume, VolumeId, VolumeState};
use runtime::jobs::Job;
use runtime::task::{Task, spawn};
use runtime::time::{Backoff, now, sleep, timeout};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;
use storage::messages::SlotSummary;

/// A drive may return at any time, so the search never ends.
const PAUSES: Backoff = Backoff::new(Duration::from_secs(3), Duration::from_hours(1));

/// What a search could not settle.
#[derive(Default)]
pub(crate) struct Unsettled {
    /// Drives that did not list their slots and are not declared lost.
    pub silent: Vec<DriveId>,
    /// Forgotten volumes with shards, of which too few slots were found.
    pub unadopted: Vec<VolumeId>,
    /// How many others it has entered again.
    pub adopted: u64,
}

/// What the drives have listed.
#[derive(Default)]
pub(crate) struct SlotCensus {
    pub files: BTreeMap<VolumeId, Vec<(SlotPlace, SlotSummary)>>,
    /// All drives, those first that most likely have a missing slot.
    pub places: Vec<SlotPlace>,
    /// Drives that did not list their slots and are not declared lost.
    pub silent: Vec<DriveId>,
}

impl Inventory {
    /// Searches for forgotten volumes now and then while this node leads a root group that was recovered or went back.
    pub fn adopt_volumes(self, leads_root: impl Fn() -> bool + Send + Sync + 'static) -> Task<()> {
        spawn(async move {
            let job = self.control.job("adopt-volumes");
            job.clone().keep(|| self.adopt_now_and_then(&job, &leads_root)).await;
        })
    }

    async fn adopt_now_and_then(&self, job: &Job, leads_root: &(dyn Fn() -> bool + Sync)) {
        let (mut pauses, mut maps) = (PAUSES, self.control.map_updates());
        loop {
            // A forgotten node that enters again brings volumes along.
            if timeout(pauses.next_pause(), maps.changed()).await.is_ok() {
                pauses.reset();
                sleep(pauses.next_pause()).await;
            }
            let doubts = self.control.last_directory().map(|directory| Doubt::unconfirmed(&directory)).unwrap_or_default();
            if leads_root() && (self.walks.recoveries(&[]).contains_key(&ROOT) || doubts.iter().any(|doubt| doubt.group == ROOT)) {
                job.note(self.find_forgotten_volumes().await.map(drop));
            } else {
                pauses.reset();
                job.note_success();
            }
        }
    }

    /// Adopts what it can, and raises the doubt first if nothing else shows the loss.
    pub(crate) async fn find_forgotten_volumes(&self) -> Result<Unsettled, Error> {
        let SlotCensus { files, places, silent } = self.fetch_census(None).await?;
        let mut unsettled = Unsettled { silent, ..Unsettled::default() };
        // Read after the files, so that only what was forgotten is behind them.
        let known = self.fetch_volumes().await?;
        for (id, files) in files {
            let epoch = files.iter().map(|(_, file)| file.epoch).max().expect("a file made the entry");
            let observer = files.iter().find(|(_, file)| file.shards > 0).map(|(place, _)| place.node);
            let found = match known.get(&id) {
                Some(known) if known.epoch >= epoch => continue,
                Some(known) => Some(Volume { epoch, ..known.clone() }),
                None if self.control.is_removed(id, now() + REPLY_TIMEOUT).await => continue,
                None => layout(files, &places),
            };
            if let Some(found) = found {
                if let Some(observer) = observer.filter(|_| !known.contains_key(&id)) {
                    self.doubt_root_group(observer, id).await?;
                }
                self.control.adopt_volume(found, now() + REPLY_TIMEOUT).await?;
                unsettled.adopted += 1;
                tracing::warn!(volume = %id, %epoch, "adopted a volume or an epoch that the root group had forgotten");
            } else if observer.is_some() {
                unsettled.unadopted.push(id);
            }
        }
        Ok(unsettled)
    }

    /// `observer` has shards of the volume `id`, which the root group has just called unknown. Raises the doubt if it can be adopted.
    /// True if the loss then awaits a confirmation. Fails while silent drives could change the answer.
    #[runtime::boxed]
    pub(crate) async fn weigh_unknown_volume(&self, observer: NodeId, id: VolumeId) -> Result<bool, Error> {
        // This spares all drives the listing. The root leader adopts whatever can be adopted meanwhile.
        if self.is_root_loss_unconfirmed().await? {
            return Ok(true);
        }
        let SlotCensus { mut files, places, silent } = self.fetch_census(Some(id)).await?;
        let files = files.remove(&id).unwrap_or_default();
        let may_be_enough = files.first().is_none_or(|(_, file)| files.len() + silent.len() >= file.scheme.data());
        if layout(files, &places).is_some() {
            return self.doubt_root_group(observer, id).await.map(|()| true);
        }
        match silent.first() {
            Some(drive) if may_be_enough => Err(Error::Unavailable(format!("drive {drive} may have a slot of the unknown volume {id}"))),
            _ => Ok(false),
        }
    }

    /// Raises the doubt for a volume that can be adopted, unless the loss awaits a confirmation already.
    async fn doubt_root_group(&self, observer: NodeId, id: VolumeId) -> Result<(), Error> {
        // The volume is looked up last. A review may have adopted it since its files were listed, and the operator confirmed that.
        if !self.is_root_loss_unconfirmed().await? && self.is_forgotten(id).await? {
            self.control.raise_doubt(Doubt::forgot_volume(observer, id), now() + REPLY_TIMEOUT).await?;
        }
        Ok(())
    }

    async fn is_root_loss_unconfirmed(&self) -> Result<bool, Error> {
        let directory = self.control.directory_now(now() + REPLY_TIMEOUT).await?;
        let is_doubted = Doubt::unconfirmed(&directory).iter().any(|doubt| doubt.group == ROOT);
        Ok(is_doubted || is_unconfirmed(&self.control, &self.walks, ROOT).await?)
    }

    /// Whether the root group answers that the volume is neither known nor removed. No answer is an error, and never evidence.
    async fn is_forgotten(&self, id: VolumeId) -> Result<bool, Error> {
        match self.control.volume_and_work(id, now() + REPLY_TIMEOUT).await {
            // In this order, a removal between the two questions is seen by the second.
            Err(Error::NoSuchVolume) => Ok(!self.control.removed_volumes(now() + REPLY_TIMEOUT).await?.contains(id)),
            answer => answer.map(|_| false),
        }
    }

    /// Lists the slot files of all drives, or `only` those of one volume.
    pub(crate) async fn fetch_census(&self, only: Option<VolumeId>) -> Result<SlotCensus, Error> {
        let map = self.control.map(now() + REPLY_TIMEOUT).await?;
        let lost = self.control.lost_drives(now() + REPLY_TIMEOUT).await?;
        let mut census = SlotCensus::default();
        let SlotCensus { files, places, silent } = &mut census;
        for node in &map.nodes {
            places.extend(node.drives.iter().map(|drive| SlotPlace { node: node.id, drive: drive.id }));
        }
        let lists = join_all(places.iter().map(|place| fetch_slots(&self.storage, *place, only))).await;
        for (place, list) in places.iter().zip(lists) {
            match list {
                Ok(list) => list.into_iter().for_each(|file| files.entry(file.at.volume).or_default().push((*place, file))),
                Err(_) if lost.contains(&place.drive) => {}
                Err(_) => silent.push(place.drive),
            }
        }
        // Missing slots are most likely on drives that are away, and least likely on those that take none.
        let takes_none = |drive| map.drive(drive).is_some_and(|(_, drive)| drive.state == DriveState::Out);
        places.sort_by_cached_key(|place| (!silent.contains(&place.drive), !lost.contains(&place.drive), takes_none(place.drive)));
        Ok(census)
    }
}

async fn fetch_slots(storage: &storage::Client, place: SlotPlace, only: Option<VolumeId>) -> Result<Vec<SlotSummary>, storage::Error> {
    let before = |id: VolumeId| SlotAddress { volume: VolumeId(id.0.saturating_sub(1)), generation: Generation(0), slot: SlotIndex(0) };
    let mut after = only.map(before);
    let mut all = Vec::new();
    loop {
        let page = storage.slots(place, after, now() + REPLY_TIMEOUT).await?;
        let last = page.last().map(|last| last.at);
        if last <= after {
            return Ok(all);
        }
        all.extend(page.into_iter().filter(|file| only.is_none_or(|id| file.at.volume == id)));
        if last.zip(only).is_some_and(|(last, id)| last.volume > id) {
            return Ok(all);
        }
        after = last;
    }
}

/// The volume that `files` belong to. Each slot gets the file of the highest epoch, then with the most shards. A slot without a file gets
/// the first free one of `places`, and repair rebuilds it. `None` if the files are too few to be read.
pub(crate) fn layout(mut files: Vec<(SlotPlace, SlotSummary)>, places: &[SlotPlace]) -> Option<Volume> {
    files.sort_by_key(|(_, file)| Reverse((file.epoch, file.shards)));
    let (_, SlotSummary { at, scheme, epoch, .. }) = *files.first()?;
    let mut chosen = vec![None; scheme.total()];
    for (place, file) in files.iter().filter(|(_, file)| (file.scheme, file.at.generation) == (scheme, at.generation)) {
        if !chosen.contains(&Some(*place))
            && let Some(slot) = chosen.get_mut(usize::from(file.at.slot.0))
        {
            slot.get_or_insert(*place);
        }
    }
    if chosen.iter().flatten().count() < scheme.data() {
        return None;
    }
    let mut free = places.iter().copied().filter(|place| !chosen.contains(&Some(*place)));
    let slots = chosen.iter().map(|slot| slot.or_else(|| free.next())).collect::<Option<_>>()?;
    Some(Volume { id: at.volume, scheme, epoch, generation: at.generation, state: VolumeState::Sealed, slots, at_risk: false })
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::layout::SlotAddress;
    use protocol::{Epoch, Generation, NodeId, Scheme, SlotIndex};

    #[test]
    fn each_slot_gets_its_newest_and_fullest_file_on_a_drive_of_its_own() {
        let place = |drive| SlotPlace { node: NodeId(1), drive: DriveId(drive) };
        let file = |drive, slot, epoch, shards| {
            let at = SlotAddress { volume: VolumeId(9), generation: Generation(0), slot: SlotIndex(slot) };
            (place(drive), SlotSummary { at, scheme: Scheme::ReedSolomon { k: 2, m: 1 }, epoch: Epoch(epoch), shards })
        };
        let places = [2, 5, 1, 3, 4].map(place);
        let found =
            layout(vec![file(1, 0, 1, 9), file(2, 0, 3, 5), file(3, 1, 3, 4), file(4, 1, 3, 5), file(4, 2, 1, 5)], &places).unwrap();
        assert_eq!((found.slots, found.epoch), ([2, 4, 5].map(place).to_vec(), Epoch(3)));
        assert_eq!(layout(vec![file(1, 0, 1, 9), file(2, 0, 3, 5)], &places), None);
    }
}
