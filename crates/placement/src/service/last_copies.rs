//! Moves slots back to stray files that hold the last copies of some shards. A drive that was away still has its files. Meanwhile the
//! layout may have lost more drives than there is parity.
//!
//! Nodes report such files every few seconds. The reports are soft state of the root leader.

use super::RootLeader;
use super::healing::{CHOSEN_MAX, WorkKind};
use crate::policy::move_choice::{NextMove, way_back};
use control::Error;
use control::messages::leader::LastCopy;
use control::rows::Plan;
use protocol::limits::SUSPECT_AFTER;
use protocol::{NodeId, SlotIndex, SlotPlace, Volume, VolumeId, VolumeState};
use runtime::time::{Instant, now, since};
use std::collections::{BTreeMap, BTreeSet};

/// Most reported slots that are kept per node.
const KNOWN_MAX: usize = 256;

/// Each node's latest report of last copies.
#[derive(Default)]
pub(crate) struct LastCopies {
    told: BTreeMap<NodeId, (Instant, Vec<LastCopy>)>,
    /// Where the next pass continues, so that a stuck volume blocks no other.
    last: Option<VolumeId>,
}

impl LastCopies {
    /// Recent reports only: a silent node may have lost its files.
    fn all(&self) -> impl Iterator<Item = (SlotPlace, &LastCopy)> {
        let heard = self.told.iter().filter(|(_, (at, _))| since(*at) < SUSPECT_AFTER);
        heard.flat_map(|(node, (_, slots))| slots.iter().map(|slot| (SlotPlace { node: *node, drive: slot.drive }, slot)))
    }

    /// The last copies of a volume, at whatever epoch they were found.
    pub(crate) fn of(&self, volume: VolumeId) -> Vec<(SlotIndex, SlotPlace)> {
        self.all().filter(|(_, slot)| slot.at.volume == volume).map(|(place, slot)| (slot.at.slot, place)).collect()
    }

    /// The volumes that have last copies.
    pub(crate) fn volumes(&self) -> BTreeSet<VolumeId> {
        self.all().map(|(_, slot)| slot.at.volume).collect()
    }

    /// Those that are needed by this layout.
    fn needed(&self, volume: &Volume) -> Vec<(SlotIndex, SlotPlace)> {
        let is_its = |slot: &LastCopy| (slot.at.volume, slot.at.generation, slot.epoch) == (volume.id, volume.generation, volume.epoch);
        let has_slot = |slot: &LastCopy| usize::from(slot.at.slot.0) < volume.slots.len();
        self.all().filter(|(_, slot)| is_its(slot) && has_slot(slot)).map(|(place, slot)| (slot.at.slot, place)).collect()
    }

    /// The next volumes to look at.
    fn turn(&mut self, is_free: impl Fn(VolumeId) -> bool) -> Vec<VolumeId> {
        let all: BTreeSet<VolumeId> = self.all().map(|(_, slot)| slot.at.volume).filter(|volume| is_free(*volume)).collect();
        let (before, behind): (Vec<VolumeId>, Vec<VolumeId>) = all.into_iter().partition(|volume| Some(*volume) <= self.last);
        let next: Vec<VolumeId> = behind.into_iter().chain(before).take(CHOSEN_MAX).collect();
        self.last = next.last().copied().or(self.last);
        next
    }
}

impl RootLeader {
    /// Replace the report of `node`.
    pub(crate) fn hear_of_last_copies(&self, node: NodeId, mut slots: Vec<LastCopy>) -> Result<(), Error> {
        let mut state = self.state();
        let its = state.drives_of(node)?;
        slots.retain(|slot| its.contains(&slot.drive));
        slots.truncate(KNOWN_MAX);
        let known = state.last_copies.volumes();
        // With a new source, a rebuild that failed may succeed.
        let new = slots.iter().map(|slot| slot.at.volume).filter(|volume| !known.contains(volume));
        new.for_each(|volume| state.healing.try_again(volume));
        state.last_copies.told.insert(node, (now(), slots));
        Ok(())
    }

    /// Begin to move back one slot of each volume that has last copies. `chosen` selects volumes by the kind of work that goes first on
    /// them.
    pub(crate) async fn bring_slots_back(&self, chosen: fn(WorkKind) -> bool) -> Result<(), Error> {
        let volumes = {
            let state = &mut *self.state();
            let healing = &state.healing;
            state.last_copies.turn(|volume| healing.is_free(volume) && chosen(healing.goes_first(volume)))
        };
        let cluster = self.cluster()?;
        for id in volumes {
            let Some((volume, used)) = self.read_volume(id).await? else { continue };
            let own = cluster.class(used.class).moves();
            let next = self.with_gone(|state, map, gone| {
                let (copies, targets) = (state.last_copies.needed(&volume), state.targets(map, gone));
                // A drive keeps a file with a shard that the move could not read. That file can still be a source for another drive.
                let mut others = targets.clone();
                others.barred.extend(state.healing.refused_by(id));
                let mut tries = [(own, &others), (own, &targets), (cluster.moves(), &targets)]
                    .into_iter()
                    .map(|(map, targets)| way_back(map, &volume, &copies, targets));
                tries.find(|next| *next != NextMove::Nothing).unwrap_or(NextMove::Nothing)
            })?;
            let NextMove::Move(plan) = next else { continue };
            if volume.state != VolumeState::Sealed {
                self.state().volumes.report(id, Some(volume.epoch), "objects in it are unreadable, and stray slots hold their shards");
                continue;
            }
            if self.begin_work(&volume, plan).await? {
                let Plan::Move { slot, to, .. } = plan;
                runtime::probe!("placement: a slot comes back as objects cannot be read without it");
                tracing::warn!(volume = %id, %slot, drive = %to.drive, "objects cannot be read: moving back a stray slot that holds their shards");
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::layout::SlotAddress;
    use protocol::{DriveId, Epoch, Generation};

    fn copy(volume: u64, slot: u8, epoch: u64) -> LastCopy {
        let at = SlotAddress { volume: VolumeId(volume), generation: Generation(0), slot: SlotIndex(slot) };
        LastCopy { at, drive: DriveId(7), epoch: Epoch(epoch) }
    }

    #[test]
    fn only_what_was_found_under_the_present_layout_is_a_reason_to_move_a_slot() {
        let place = SlotPlace { node: NodeId(1), drive: DriveId(7) };
        let told = BTreeMap::from([(NodeId(1), (now(), vec![copy(1, 0, 4), copy(1, 1, 5), copy(1, 9, 5), copy(2, 0, 5)]))]);
        let copies = LastCopies { told, last: None };
        let volume = Volume {
            id: VolumeId(1),
            scheme: "rs(4,2)".parse().unwrap(),
            epoch: Epoch(5),
            generation: Generation(0),
            state: VolumeState::Sealed,
            slots: vec![SlotPlace { node: NodeId(2), drive: DriveId(8) }; 6],
            at_risk: false,
        };
        assert_eq!(copies.needed(&volume), [(SlotIndex(1), place)]);
        assert_eq!(copies.of(VolumeId(1)).len(), 3, "all can be read");
    }

    #[test]
    fn volumes_that_cannot_be_helped_hold_up_no_others() {
        let told = BTreeMap::from([(NodeId(1), (now(), (0..KNOWN_MAX as u64).map(|volume| copy(volume, 0, 1)).collect()))]);
        let mut copies = LastCopies { told, last: None };
        // A pass asks twice, and one answer may be empty.
        let pass = |_| [copies.turn(|_| true), copies.turn(|_| false)].concat();
        let seen: BTreeSet<VolumeId> = (0..KNOWN_MAX / CHOSEN_MAX).flat_map(pass).collect();
        assert_eq!(seen.len(), KNOWN_MAX);
        assert_eq!(copies.turn(|_| true).first(), Some(&VolumeId(0)));
    }
}
