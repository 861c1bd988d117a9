//! The search for a root group that is being restored. It runs before the group does, so no slot moves meanwhile, and it may correct
//! the layouts of known volumes.

use super::{fetch_slots, layout};
use control::{LiveMap, Membership};
use futures::future::join_all;
use protocol::{DriveId, SlotPlace, Volume, VolumeId};
use runtime::time::{now, sleep};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use storage::messages::SlotSummary;

/// The longest wait for a drive that still reads its slots after its node's start, and the pause between two questions.
const LOADING_WAIT: Duration = Duration::from_mins(10);
const PAUSE: Duration = Duration::from_millis(500);

type SlotFiles = Vec<(SlotPlace, SlotSummary)>;

/// The volumes that the slot files show.
#[derive(Default, Debug)]
pub struct FoundVolumes {
    /// Each with the highest epoch that is known of it.
    pub volumes: Vec<Volume>,
    /// Known volumes without any file. They were removed since, or lie on drives that are away.
    pub missing: Vec<VolumeId>,
}

impl FoundVolumes {
    /// Lists the slots of the `open` drives of `map`, and corrects `known` by them. Fails if one of those drives does not answer.
    #[runtime::boxed]
    pub async fn take(storage: &storage::Client, map: &LiveMap, open: &BTreeSet<DriveId>, known: Vec<Volume>) -> Result<Self, String> {
        let mut drives: Vec<_> = map.drives.values().filter(|drive| drive.state != Membership::Removed || drive.lost).collect();
        // A slot without a file is most likely on a drive that is away.
        drives.sort_by_key(|drive| (open.contains(&drive.id), drive.lost, !drive.takes_shards()));
        let places: Vec<_> = drives.iter().map(|drive| SlotPlace { node: drive.node, drive: drive.id }).collect();
        let asked: Vec<_> = places.iter().copied().filter(|place| open.contains(&place.drive)).collect();
        let lists = join_all(asked.iter().map(|place| fetch_loaded(storage, *place))).await;
        let mut files = BTreeMap::<_, SlotFiles>::new();
        for (place, list) in asked.into_iter().zip(lists) {
            let list = list.map_err(|error| format!("{} does not list its slots: {error}", map.drives[&place.drive]))?;
            list.into_iter().for_each(|file| files.entry(file.at.volume).or_default().push((place, file)));
        }
        let mut result = FoundVolumes::default();
        for volume in known {
            match files.remove(&volume.id) {
                Some(files) => result.volumes.push(corrected(volume, files, &places, open)),
                None => result.missing.push(volume.id),
            }
        }
        result.volumes.extend(files.into_values().filter_map(|files| layout(files, &places)));
        Ok(result)
    }
}

async fn fetch_loaded(storage: &storage::Client, place: SlotPlace) -> Result<Vec<SlotSummary>, storage::Error> {
    let end = now() + LOADING_WAIT;
    loop {
        match fetch_slots(storage, place, None).await {
            Err(storage::Error::NotReady { .. }) if now() < end => sleep(PAUSE).await,
            outcome => return outcome,
        }
    }
}

/// Each slot gets the file of the highest epoch, then with the most shards. One without a file stays on its drive if it can.
fn corrected(known: Volume, mut files: SlotFiles, places: &[SlotPlace], open: &BTreeSet<DriveId>) -> Volume {
    let former = |file: &SlotSummary| known.slots.get(usize::from(file.at.slot.0));
    // A file from before the known epoch is a stray, and does not displace a drive that is away.
    let may_replace = |file: &SlotSummary| former(file).is_some_and(|former| file.epoch >= known.epoch || open.contains(&former.drive));
    files.retain(|(_, file)| (file.scheme, file.at.generation) == (known.scheme, known.generation) && may_replace(file));
    files.sort_by_key(|(place, file)| Reverse((file.epoch, file.shards, former(file) == Some(place))));
    let of_files = files.iter().map(|(place, file)| (usize::from(file.at.slot.0), *place));
    let of_row = known.slots.iter().copied().enumerate().filter(|(_, place)| places.contains(place));
    let any = places.iter().chain(&known.slots).flat_map(|place| (0..known.slots.len()).map(move |slot| (slot, *place)));
    let mut chosen = vec![None; known.slots.len()];
    for (slot, place) in of_files.chain(of_row).chain(any) {
        if chosen[slot].is_none() && !chosen.contains(&Some(place)) {
            chosen[slot] = Some(place);
        }
        if !chosen.contains(&None) {
            break;
        }
    }
    let epoch = files.first().map_or(known.epoch, |(_, file)| file.epoch.max(known.epoch));
    Volume { epoch, slots: chosen.into_iter().map(|place| place.expect("the known drives alone fill all slots")).collect(), ..known }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::layout::SlotAddress;
    use protocol::{Epoch, Generation, NodeId, Scheme, SlotIndex, VolumeState};

    #[test]
    fn a_slot_follows_its_newest_file_and_an_old_stray_displaces_no_absent_drive() {
        let (id, generation, scheme) = (VolumeId(9), Generation(0), Scheme::ReedSolomon { k: 2, m: 2 });
        let place = |drive| SlotPlace { node: NodeId(1), drive: DriveId(drive) };
        let file = |drive, slot, epoch| {
            let at = SlotAddress { volume: id, generation, slot: SlotIndex(slot) };
            (place(drive), SlotSummary { at, scheme, epoch: Epoch(epoch), shards: 1 })
        };
        let slots = [1, 2, 3, 4].map(place).to_vec();
        let known = Volume { id, scheme, epoch: Epoch(4), generation, state: VolumeState::Sealed, slots, at_risk: false };
        // Drives 2 and 7 are away, and drive 4 was removed.
        let files = vec![file(1, 0, 4), file(5, 0, 6), file(6, 1, 2), file(3, 2, 3)];
        let found = corrected(known, files, &[2, 7, 1, 3, 5, 6].map(place), &[1, 3, 5, 6].map(DriveId).into());
        assert_eq!((found.slots, found.epoch), ([5, 2, 3, 7].map(place).to_vec(), Epoch(6)));
    }
}
