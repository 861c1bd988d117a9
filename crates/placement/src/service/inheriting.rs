//! A replacement drive may get as full as the drive that it replaces. Otherwise a store that clients have filled could not be rebuilt.

use super::State;
use crate::move_choice::Targets;
use crate::rows::NewDrive;
use crate::scheme_choice::Exclusion;
use protocol::limits::SUSPECT_AFTER;
use protocol::{ClusterMap, DriveId, SlotPlace, Volume};
use std::collections::{BTreeMap, BTreeSet};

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

    /// [`State::targets`] for the next move of `volume`. The replacement of its first gone drive is not barred for being nearly full.
    pub(super) fn targets_for(&self, volume: &Volume, map: &ClusterMap, gone: &BTreeSet<DriveId>) -> Targets {
        let mut targets = self.targets(map, gone);
        let from = volume.slots.iter().find(|slot| gone.contains(&slot.drive));
        let heir = from.and_then(|from| NewDrive::successor(&self.founded.as_ref()?.new_drives, from.drive));
        let Some(SlotPlace { node, drive }) = heir else { return targets };
        let is_able = !self.healing.refuses(drive) && !self.healing.is_without_keeper(node, SUSPECT_AFTER);
        if is_able && !self.unusable_for_heirs(map).contains_key(&drive) {
            targets.barred.remove(&drive);
            targets.busy.extend((!self.healing.takes(node, drive)).then_some(drive));
        }
        targets
    }
}
