//! A replacement drive may get as full as the drive that it replaces. Otherwise a store that clients have filled could not be rebuilt.

use super::State;
use super::following::StoredCluster;
use crate::policy::move_choice::Targets;
use control::policy::scheme_choice::Exclusion;
use control::rows::NewDrive;
use protocol::limits::SUSPECT_AFTER;
use protocol::{ClusterMap, DriveId, Volume};
use std::borrow::Cow;
use std::collections::BTreeMap;

impl State {
    /// [`State::unusable`] without the replacement drives that are too full for clients, but still have some room.
    pub(super) fn unusable_for_heirs(&self, map: &ClusterMap) -> BTreeMap<DriveId, Exclusion> {
        let mut unusable = self.unusable(map);
        for NewDrive { node, drive, .. } in self.founded.iter().flat_map(|founded| &founded.new_drives) {
            if matches!(unusable.get(&drive.id), Some(Exclusion::Full(_))) && self.liveness.room_for_rewriting(*node, drive.id) > 0 {
                unusable.remove(&drive.id);
            }
        }
        unusable
    }

    /// The drives of a mirror that are too full for clients, but still have some room. Its second voter may use that: until it is back,
    /// a paused store could not even delete.
    pub(super) fn full_halves_of_mirror(&self) -> Vec<DriveId> {
        let Some(mirror) = self.founded.as_ref().filter(|founded| founded.live.head.voters == 2) else { return Vec::new() };
        let unusable = self.unusable(&mirror.for_replicas);
        let full = mirror.live.drives.values().filter(|drive| matches!(unusable.get(&drive.id), Some(Exclusion::Full(_))));
        let roomy = full.filter(|drive| self.liveness.room_for_rewriting(drive.node, drive.id) > 0).map(|drive| drive.id);
        roomy.filter(|drive| self.liveness.spent().drives().all(|spent| spent != *drive)).collect()
    }

    /// The replacement drives that can take the slots of their predecessors, and whether each is busy.
    pub(super) fn able_heirs(&self, map: &ClusterMap) -> BTreeMap<DriveId, bool> {
        let (unusable, healing) = (self.unusable_for_heirs(map), &self.healing);
        let heirs = self.founded.iter().flat_map(|founded| &founded.new_drives).map(|new| (new.node, new.drive.id));
        let able = heirs.filter(|(node, drive)| {
            !healing.refuses(*drive) && !healing.is_without_repairer(*node, SUSPECT_AFTER) && !unusable.contains_key(drive)
        });
        able.map(|(node, drive)| (drive, !healing.takes(node, drive))).collect()
    }
}

impl StoredCluster {
    /// `targets` for the next move of `volume`. The replacement of its first gone drive is not barred for being nearly full.
    pub(super) fn with_heir<'a>(&self, targets: &'a Targets, able: &BTreeMap<DriveId, bool>, volume: &Volume) -> Cow<'a, Targets> {
        let mut targets = Cow::Borrowed(targets);
        let from = volume.slots.iter().find(|slot| targets.gone.contains(&slot.drive));
        let heir = from.and_then(|from| able.get_key_value(&NewDrive::successor(&self.new_drives, from.drive)?.drive));
        if let Some((drive, is_busy)) = heir.filter(|(drive, _)| targets.barred.contains(drive) || targets.rooms.contains_key(drive)) {
            let targets = targets.to_mut();
            targets.barred.remove(drive);
            targets.rooms.remove(drive);
            targets.busy.extend(is_busy.then_some(*drive));
        }
        targets
    }
}
