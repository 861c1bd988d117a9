//! The search after a recovery of the root group: finds the volumes and epochs that it has forgotten, from the slot files.
//!
//! Always holds: it deletes nothing. Files that it does not choose are stray slots, and those of a volume that it cannot adopt stay for good.

mod restoring;

pub use restoring::FoundVolumes;

use crate::inventory::{Inventory, REPLY_TIMEOUT};
use control::Error;
use futures::future::join_all;
use protocol::{DriveId, DriveState, ROOT, SlotPlace, Volume, VolumeId, VolumeState};
use runtime::jobs::Job;
use runtime::task::{Task, spawn};
use runtime::time::{Backoff, now, sleep, timeout};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;
use storage::messages::SlotSummary;

/// A drive may return at any time, so the search never ends.
const PAUSES: Backoff = Backoff::new(Duration::from_secs(3), Duration::from_secs(3600));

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

impl Inventory {
    /// Searches for forgotten volumes now and then while this node leads a root group that was recovered or went back.
    pub fn adopt_volumes(self, leads_root: impl Fn() -> bool + Send + Sync + 'static) -> Task<()> {
        spawn(async move {
            let job = self.placement.job("adopt-volumes");
            job.clone().keep(|| self.adopt_now_and_then(&job, &leads_root)).await;
        })
    }

    async fn adopt_now_and_then(&self, job: &Job, leads_root: &(dyn Fn() -> bool + Sync)) {
        let (mut pauses, mut maps) = (PAUSES, self.placement.map_updates());
        loop {
            // A forgotten node that enters again brings volumes along.
            if timeout(pauses.next_pause(), maps.changed()).await.is_ok() {
                pauses.reset();
                sleep(pauses.next_pause()).await;
            }
            let doubts = self.placement.last_directory().map(|directory| control::Doubt::unconfirmed(&directory)).unwrap_or_default();
            if leads_root() && (self.walks.recoveries(&[]).contains_key(&ROOT) || doubts.iter().any(|doubt| doubt.group == ROOT)) {
                job.note(self.find_forgotten_volumes().await.map(drop));
            } else {
                pauses.reset();
                job.note_success();
            }
        }
    }

    pub(crate) async fn find_forgotten_volumes(&self) -> Result<Unsettled, Error> {
        let (map, lost) = (self.placement.map(now() + REPLY_TIMEOUT).await?, self.placement.lost_drives(now() + REPLY_TIMEOUT).await?);
        let mut places = Vec::new();
        for node in &map.nodes {
            places.extend(node.drives.iter().map(|drive| SlotPlace { node: node.id, drive: drive.id }));
        }
        let (mut unsettled, mut files) = (Unsettled::default(), BTreeMap::<_, Vec<_>>::new());
        let lists = join_all(places.iter().map(|place| fetch_slots(&self.storage, *place))).await;
        for (place, list) in places.iter().zip(lists) {
            match list {
                Ok(list) => list.into_iter().for_each(|file| files.entry(file.at.volume).or_default().push((*place, file))),
                Err(_) if lost.contains(&place.drive) => {}
                Err(_) => unsettled.silent.push(place.drive),
            }
        }
        // Missing slots are most likely on drives that are away, and least likely on those that take none.
        let takes_none = |drive| map.drive(drive).is_some_and(|(_, drive)| drive.state == DriveState::Out);
        places
            .sort_by_cached_key(|place| (!unsettled.silent.contains(&place.drive), !lost.contains(&place.drive), takes_none(place.drive)));
        // Read after the files, so that only what was forgotten is behind them.
        let known = self.fetch_volumes().await?;
        for (id, files) in files {
            let epoch = files.iter().map(|(_, file)| file.epoch).max().expect("a file made the entry");
            let has_shards = files.iter().any(|(_, file)| file.shards > 0);
            let found = match known.get(&id) {
                Some(known) if known.epoch >= epoch => continue,
                Some(known) => Some(Volume { epoch, ..known.clone() }),
                None if self.placement.is_removed(id, now() + REPLY_TIMEOUT).await => continue,
                None => layout(files, &places),
            };
            if let Some(found) = found {
                self.placement.adopt_volume(found, now() + REPLY_TIMEOUT).await?;
                unsettled.adopted += 1;
                tracing::warn!(volume = %id, %epoch, "adopted a volume or an epoch that the root group had forgotten");
            } else if has_shards {
                unsettled.unadopted.push(id);
            }
        }
        Ok(unsettled)
    }
}

async fn fetch_slots(storage: &storage::Client, place: SlotPlace) -> Result<Vec<SlotSummary>, storage::Error> {
    let mut all: Vec<SlotSummary> = Vec::new();
    loop {
        let after = all.last().map(|last| last.at);
        let page = storage.slots(place, after, now() + REPLY_TIMEOUT).await?;
        if page.last().map(|last| last.at) <= after {
            return Ok(all);
        }
        all.extend(page);
    }
}

/// The volume that `files` belong to. Each slot gets the file of the highest epoch, then with the most shards. A slot without a file gets
/// the first free one of `places`, and repair rebuilds it. `None` if the files are too few to be read.
fn layout(mut files: Vec<(SlotPlace, SlotSummary)>, places: &[SlotPlace]) -> Option<Volume> {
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
