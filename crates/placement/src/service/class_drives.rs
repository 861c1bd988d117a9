//! The drives of one class, as the root leader chooses among them. Pure.
//!
//! Always holds: only a rebuild puts a slot on other media, and only if the class has no drive for it. The slot moves back later.

use crate::policy::move_choice::{NextMove, Targets, next_move};
use control::messages::relocation::VolumeUse;
use control::policy::durability::Domain;
use control::policy::move_map::MoveMap;
use control::{Allocator, Bootstrap, LiveMap, Plan};
use protocol::{ClassName, DriveId, Volume};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::OnceLock;

pub(super) struct ClassDrives {
    /// With the scheme of the class, and the map in which its drives are In.
    pub bootstrap: Bootstrap,
    pub allocator: Allocator,
    pub survives: Option<Domain>,
    /// Drives of other media.
    foreign: BTreeSet<DriveId>,
    moves: OnceLock<MoveMap>,
}

impl ClassDrives {
    pub(super) fn new(founding: &Bootstrap, live: &LiveMap, name: ClassName) -> ClassDrives {
        let (class, map) = (live.class(name), live.for_class(name));
        ClassDrives {
            allocator: Allocator::new(&map),
            bootstrap: Bootstrap { map, scheme: class.scheme, ..founding.clone() },
            survives: class.survives,
            moves: OnceLock::new(),
            foreign: live.drives.values().filter(|drive| !drive.lost && !class.matches(drive)).map(|drive| drive.id).collect(),
        }
    }

    pub(super) fn moves(&self) -> &MoveMap {
        self.moves.get_or_init(|| MoveMap::new(self.bootstrap.map.clone()))
    }

    /// `targets` for a volume of this class, whose slots also leave drives of other media. That would be wasted on a retired volume.
    pub(super) fn targets<'a>(&self, targets: &'a Targets, volume: &Volume, used: VolumeUse) -> Cow<'a, Targets> {
        let mut targets = Cow::Borrowed(targets);
        for slot in volume.slots.iter().filter(|slot| used.retired.is_none() && self.foreign.contains(&slot.drive)) {
            targets.to_mut().shedding.insert(slot.drive);
        }
        targets
    }

    /// The next repair of a volume of this class. In `all` the drives of all media are In.
    pub(super) fn next_repair(&self, all: &MoveMap, volume: &Volume, targets: &Targets) -> NextMove {
        let own = next_move(self.moves(), volume, targets);
        if own != NextMove::Nothing || volume.slots.iter().all(|slot| !targets.gone.contains(&slot.drive)) {
            return own;
        }
        let mut borrowed = next_move(all, volume, targets);
        if let NextMove::Move(Plan::Move { slot, to, at_risk }) = &mut borrowed {
            let mut slots = volume.slots.clone();
            slots[usize::from(slot.0)] = *to;
            *at_risk = self.moves().excess(volume.scheme, &slots) > 0;
        }
        borrowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::move_choice::drain_move;
    use control::testing::{bootstrap, sealed_volume};

    #[test]
    fn a_rebuild_borrows_other_media_only_if_it_must_and_the_slot_moves_back() {
        let founding = bootstrap(3, 1, 7);
        let mut live = LiveMap::founded(&founding, &[], &[]);
        live.head.media = "hdd".into();
        live.drives.values_mut().take(7).for_each(|drive| drive.media = "hdd".into());
        let own: Vec<DriveId> = live.drives.keys().copied().take(7).collect();
        let (class, mut volume) =
            (ClassDrives::new(&founding, &live, ClassName::Standard), sealed_volume(1, std::array::from_fn(|slot| own[slot].0)));
        let target = |next| match next {
            NextMove::Move(Plan::Move { to, at_risk: false, .. }) => to,
            other => panic!("{other:?}"),
        };
        let mut targets = Targets { gone: [own[0]].into(), ..Targets::default() };
        assert_eq!(target(class.next_repair(&MoveMap::new(founding.map.clone()), &volume, &targets)).drive, own[6]);
        targets.barred.insert(own[6]);
        volume.slots[0] = target(class.next_repair(&MoveMap::new(founding.map.clone()), &volume, &targets));
        targets.barred.clear();
        assert_eq!(target(drain_move(class.moves(), &volume, &class.targets(&targets, &volume, VolumeUse::default()))).drive, own[6]);
    }
}
