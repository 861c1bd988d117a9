//! Counts the volumes of an overview: at the root leader, or here from all their layouts.
//!
//! Always holds: both ways give the same overview. If the count fails, the overview says so and is not well.

use super::{Availability, ClusterView, Root};
use crate::tolerance::CountedVolumes;
use control::Error;
use control::messages::tally::{ReadableDrive, TallyRequest, VolumeTally};
use control::root::volumes::FIRST;
use protocol::{DriveId, SlotIndex, Volume, VolumeId, VolumeState};
use runtime::time::Instant;
use std::collections::{BTreeMap, BTreeSet};

/// Why the rebuild of each volume is blocked.
type Waits = BTreeMap<VolumeId, String>;

impl ClusterView {
    /// Whether all could be counted in time. The leader counts if `unreliable` names the drives that `ok_to_stop` will do without.
    pub(super) async fn count_volumes(
        &self,
        present: &Availability,
        unreliable: Option<BTreeSet<DriveId>>,
        root: &mut Root,
        deadline: Instant,
    ) -> Result<bool, Error> {
        let waits = self.control.waits(deadline).await?;
        if let Some(unreliable) = unreliable {
            match self.control.tally(root.tally_request(present, &unreliable, &waits), deadline).await {
                Ok(Some(tally)) => {
                    root.add_tally(tally, unreliable, &waits);
                    return Ok(true);
                }
                Ok(None) => {}
                Err(_) => {
                    root.layout.counted = Some(CountedVolumes { survived: usize::MAX, without: unreliable, spare: None });
                    return Ok(false);
                }
            }
        }
        let mut after = VolumeId(0);
        loop {
            let page = match self.control.volumes(after, deadline).await {
                Ok(page) => page,
                Err(_) if after != VolumeId(0) => return Ok(false),
                Err(error) => return Err(error),
            };
            let Some(last) = page.last() else { return Ok(true) };
            after = last.id;
            page.iter().for_each(|volume| root.add_volume(volume, present, &waits));
        }
    }
}

impl Root {
    pub(super) fn tally_request(&self, present: &Availability, unreliable: &BTreeSet<DriveId>, waits: &Waits) -> TallyRequest {
        let domains = self.layout.numbered_domains();
        let readable = |drive| ReadableDrive { domains: domains.get(drive).copied(), is_reliable: !unreliable.contains(drive) };
        let mut unreadable: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        for &(drive, volume, slot) in present.unopenable.union(&present.damaged) {
            unreadable.entry(volume).or_default().insert((slot, drive), present.damaged.contains(&(drive, volume, slot)));
        }
        let drives = present.drives.iter().map(|drive| (*drive, readable(drive))).collect();
        TallyRequest { drives, unreadable, retired: self.classes.retired_runs(), watched: waits.keys().copied().collect() }
    }

    /// Discards the count of volumes. The next one takes those in `emptied` for retired.
    pub(super) fn begin_count_without(&mut self, emptied: BTreeSet<VolumeId>) {
        self.classes.emptied = emptied;
        (self.volumes, self.damaged, self.waits) = Default::default();
        (self.layout.volumes, self.layout.counted) = Default::default();
    }

    /// A new root leader needs a moment to count what is left on lost drives, even on those that were rebuilt long ago. But if every
    /// volume is whole, none has a slot on an absent drive. Call this after the volumes were counted.
    pub(super) fn forget_rebuilt_drives(&mut self, present: &Availability) {
        if !self.uncounted && self.volumes.lacking == 0 {
            self.leaving.retain(|drive, left| *left != (None, 0) || !self.declared_lost.contains(drive) || present.drives.contains(drive));
        }
    }

    pub(super) fn add_tally(&mut self, tally: VolumeTally, unreliable: BTreeSet<DriveId>, waits: &Waits) {
        let mut counted = CountedVolumes { survived: 0, without: unreliable, spare: None };
        for (kind, count) in tally.kinds {
            if self.classes.add(kind.scheme, kind.retired) {
                self.volumes.add_many(count.volumes, kind.readable_slots, kind.scheme.data(), kind.scheme.total());
                counted.survived = counted.survived.max(count.survived);
                counted.spare = counted.spare.into_iter().chain([count.reliable_min as i64 - kind.scheme.data() as i64]).min();
            }
        }
        tally.lacking.iter().filter_map(|volume| waits.get(volume)).for_each(|why| *self.waits.entry(why.clone()).or_default() += 1);
        (self.damaged, self.layout.counted) = (tally.damaged, Some(counted));
    }

    pub(super) fn add_volume(&mut self, volume: &Volume, present: &Availability, waits: &Waits) {
        // A volume in its first build is empty. One that is being reopened is not.
        if volume.state == VolumeState::Building && volume.epoch == FIRST {
            return;
        }
        let slots = || volume.slots.iter().zip(0..).map(|(place, index)| (place.drive, volume.id, SlotIndex(index)));
        let there: Vec<DriveId> = present.readable_slots(volume).map(|(_, place)| place.drive).collect();
        slots().filter(|slot| present.damaged.contains(slot)).for_each(|(drive, ..)| *self.damaged.entry(drive).or_default() += 1);
        if self.classes.add(volume.scheme, self.classes.retirement(volume.id)) {
            self.volumes.add(there.len(), volume.scheme.data(), volume.slots.len());
            self.layout.volumes.add(there.iter().copied(), volume.scheme.data());
        }
        if let Some(why) = waits.get(&volume.id).filter(|_| there.len() < volume.slots.len()) {
            *self.waits.entry(why.clone()).or_default() += 1;
        }
    }
}
