//! A volume takes blobs only after every slot of it is durable: whatever the root group calls open has all its slot files, and these are open under its epoch. No slot
//! is ever at a later epoch than its volume: it would refuse every fence.

use super::acknowledged::{MissingItem, are_zones_too_unequal, can_spread, class_survives};
use super::domains::unmarked_risk_within_zones;
use super::drives::Drives;
use super::logs::Logs;
use super::removals;
use super::rows;
use super::slots;
use crate::violation::Violation;
use consensus::rows::MemoryRows;
use drive::file_name;
use drive::inspect::{SlotView, address_of};
use node_server::inspect;
use protocol::layout::SlotAddress;
use protocol::{DriveId, Epoch, ROOT, SlotIndex, SlotPlace, Volume, VolumeId, VolumeState};
use runtime::disk::{Disk, Entry, Open};
use runtime::side::elapsed_ns;
use std::collections::{BTreeMap, BTreeSet};

/// The root leader seals a volume that no writer has built for a minute. The judge may first see it a little later than the leader.
const ABANDONED_NS: u64 = 59_000_000_000;

/// The volumes that were looked at.
#[derive(Default)]
pub(super) struct Volumes {
    /// Under which epoch each was open.
    judged: BTreeMap<VolumeId, Epoch>,
    /// Where their slots were under the newest epoch that was seen.
    layouts: BTreeMap<VolumeId, (Epoch, Vec<SlotPlace>)>,
    /// Slots that came to other drives, and are to be looked at there.
    arrived: Vec<(VolumeId, usize)>,
    removed: BTreeSet<VolumeId>,
    /// Those for which a vacuum was wanted before their first seal.
    vacuumed: BTreeSet<VolumeId>,
    /// Since when each has been in its first build, and those that were sealed as abandoned in it.
    unbuilt: BTreeMap<VolumeId, u64>,
    abandoned: BTreeSet<VolumeId>,
    /// Of the root group, as far as they were looked for.
    applied: u64,
    /// Something wrong with them was told: it stays so, and is told once.
    disagrees: bool,
}

impl Volumes {
    /// What is missing of the volumes that were opened since the last call, and what must not be anywhere.
    pub(super) fn judge(&mut self, logs: &Logs, drives: &Drives) -> (Vec<MissingItem>, Vec<Violation>) {
        if logs.root().applied() == self.applied {
            return Default::default();
        }
        self.applied = logs.root().applied();
        let mut found = Vec::new();
        for volume in inspect::open_volumes(logs.root().rows()) {
            if self.judged.insert(volume.id, volume.epoch) != Some(volume.epoch) {
                found.extend(missing_slots(&volume, drives));
            }
        }
        let all = inspect::volumes(logs.root().rows());
        all.iter().for_each(|volume| self.follow_first_build(volume));
        let mut wrong = self.moved(logs);
        if !self.disagrees {
            wrong.extend(rows::judge_volumes(logs.root().rows()));
            wrong.extend(all.iter().find_map(|volume| unmarked_risk(volume, drives, logs.root().rows())));
            self.disagrees = !wrong.is_empty();
        }
        wrong.extend(removals::judge(logs, &mut self.removed));
        (found, wrong)
    }

    fn follow_first_build(&mut self, volume: &Volume) {
        if (volume.state, volume.epoch) == (VolumeState::Building, Epoch(1)) {
            self.unbuilt.entry(volume.id).or_insert_with(elapsed_ns);
        } else if self.unbuilt.remove(&volume.id).is_some_and(|since| elapsed_ns() >= since + ABANDONED_NS) && volume.epoch > Epoch(1) {
            self.abandoned.insert(volume.id);
        }
    }

    /// A node wants a slot of volume `id` vacuumed, which needs a seal.
    pub(super) fn note_waste(&mut self, id: VolumeId, root: &MemoryRows) {
        if inspect::volume(root, id).is_some_and(|volume| volume.epoch == Epoch(1)) {
            self.vacuumed.insert(id);
        }
    }

    /// Volumes that were sealed at some time, except for a vacuum or as abandoned. Each seal raises the epoch, and only
    /// sealed volumes are removed.
    pub(super) fn sealed(&self, root: &MemoryRows) -> Vec<Violation> {
        let sealed = inspect::volumes(root).into_iter().filter(|volume| volume.epoch > Epoch(1)).map(|volume| volume.id);
        let needless = sealed.chain(removals::removed(root)).filter(|id| !self.vacuumed.contains(id) && !self.abandoned.contains(id));
        needless.map(|id| Violation::new("sealed-for-nothing", format!("volume {id} was sealed"))).collect()
    }

    /// Slots that came to other drives since the last call.
    pub(super) fn take_arrived(&mut self) -> Vec<(VolumeId, usize)> {
        std::mem::take(&mut self.arrived)
    }

    /// Volumes whose slots moved without a new epoch since the last call, or whose epoch fell: gateways take one layout for newer than another by its epoch.
    fn moved(&mut self, logs: &Logs) -> Vec<Violation> {
        let known = self.judged.keys().filter_map(|id| inspect::volume(logs.root().rows(), *id));
        let mut found = Vec::new();
        for volume in known {
            let before = self.layouts.insert(volume.id, (volume.epoch, volume.slots.clone()));
            let changed = before.iter().flat_map(|(_, slots)| slots.iter().zip(&volume.slots).enumerate());
            self.arrived.extend(changed.filter(|(_, (from, to))| from != to).map(|(slot, _)| (volume.id, slot)));
            // After a recovery, the root group may have lost commands that raised it.
            if let Some((epoch, _)) = before.as_ref().filter(|(epoch, _)| *epoch > volume.epoch && !logs.founded_anew().contains_key(&ROOT))
            {
                let text =
                    format!("volume {} was at epoch {epoch}, and is at {} now: slots may have stayed ahead of it", volume.id, volume.epoch);
                found.push(Violation::new("volume-epoch-rises", text));
            }
            if before.is_some_and(|(epoch, slots)| epoch == volume.epoch && slots != volume.slots) {
                let text = format!("volume {} has other slots than before, and both under epoch {}", volume.id, volume.epoch);
                found.push(Violation::new("epoch-names-one-layout", text));
            }
        }
        found
    }
}

/// Drives with more than `most` slots: a drive takes only so many in its life, and each volume that was made in vain used up one on all its drives.
pub(super) fn too_many(drives: &Drives, most: usize) -> Vec<Violation> {
    let is_slot = |file: &Entry| address_of(&file.name).is_some();
    let slots = |drive| drives.durable(drive).list("slots").map_or(0, |files| files.iter().filter(|file| is_slot(file)).count());
    let counted = drives.iter().map(|(drive, _)| (drive, slots(drive))).filter(|(_, slots)| *slots > most);
    counted.map(|(drive, slots)| Violation::new("slots-made-in-vain", format!("{} has {slots} slots", drives.label(drive)))).collect()
}

/// The epochs of all slots whose files are whole, as a loss of power would leave them.
pub(super) fn epochs(drives: &Drives) -> Vec<(DriveId, SlotAddress, Epoch)> {
    let mut found = Vec::new();
    for (drive, _) in drives.iter() {
        let disk = drives.durable(drive);
        for at in slots::files(disk.as_ref()).unwrap_or_default() {
            let header = disk.open(&file_name(at), Open::Existing).and_then(|file| SlotView::open(&*file));
            found.extend(header.ok().and_then(Result::ok).filter(|slot| slot.whole).map(|slot| (drive, at, slot.epoch)));
        }
    }
    found
}

/// Slots that are at a later epoch than their volumes have come to since.
pub(super) fn ahead(epochs: &[(DriveId, SlotAddress, Epoch)], root: &MemoryRows, drives: &Drives) -> Vec<Violation> {
    let mut found = Vec::new();
    for (drive, at, epoch) in epochs {
        if let Some(volume) = inspect::volume(root, at.volume).filter(|volume| volume.epoch < *epoch) {
            let (drive, known) = (drives.label(*drive), volume.epoch);
            let text = format!("slot {at} on {drive} is at epoch {epoch}, and its volume only at {known}: it refuses every fence");
            found.push(Violation::new("slot-ahead-of-its-volume", text));
        }
    }
    found
}

/// A volume that would not survive a zone, rack or node, where an even spread would, must be marked as at risk: only then do its slots move.
fn unmarked_risk(volume: &Volume, drives: &Drives, root: &MemoryRows) -> Option<Violation> {
    let text = unmarked_risk_of_zone(volume, drives, root).or_else(|| unmarked_risk_within_zones(volume, drives, root))?;
    Some(Violation::new("risk-is-marked", text))
}

fn unmarked_risk_of_zone(volume: &Volume, drives: &Drives, root: &MemoryRows) -> Option<String> {
    let mut zones: BTreeMap<&str, usize> = drives.promising().map(|(_, place)| (place.zone.as_str(), 0)).collect();
    let usable_zones = zones.len().max(1);
    for slot in &volume.slots {
        *zones.entry(&drives.get(slot.drive)?.zone).or_default() += 1;
    }
    let parity = volume.scheme.parity();
    let is_promised = !volume.at_risk && can_spread(volume.scheme, drives.promising().map(|(_, place)| &place.zone));
    let is_owed = || class_survives(volume, root, drives, usable_zones) && !are_zones_too_unequal(volume, root, drives);
    let (zone, slots) = zones.into_iter().find(|(_, slots)| is_promised && *slots > parity && is_owed())?;
    Some(format!("volume {} of {} has {slots} slots in zone {zone}, and is not marked as at risk", volume.id, volume.scheme))
}

fn missing_slots(volume: &Volume, drives: &Drives) -> Vec<MissingItem> {
    let mut found = Vec::new();
    for (index, place) in (0..).zip(&volume.slots) {
        let at = SlotAddress { volume: volume.id, generation: volume.generation, slot: SlotIndex(index) };
        if let Err(reason) = slot(drives.durable(place.drive).as_ref(), at, volume.epoch) {
            let text = format!("I2: volume {} is open, but slot {index} on {}: {reason}", volume.id, drives.label(place.drive));
            found.push(MissingItem::of(place.drive, "open-volume-built", text));
        }
    }
    found
}

/// That the file of slot `at` is there, and has come to `epoch`. Where a copy of its header is damaged this is unknown.
fn slot(disk: &dyn Disk, at: SlotAddress, epoch: Epoch) -> Result<(), String> {
    let file = disk.open(&file_name(at), Open::Existing).map_err(|error| error.to_string())?;
    let slot = SlotView::open(&*file).map_err(|error| error.to_string())??;
    if slot.at != at {
        return Err(format!("its file says that it is {}", slot.at));
    }
    if slot.whole && slot.epoch < epoch {
        return Err(format!("it is at epoch {}, and the volume at {epoch}", slot.epoch));
    }
    Ok(())
}
