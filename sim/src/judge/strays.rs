//! Checks that stray slots on usable drives are removed soon after the last fault, but never while their shards are needed.

use super::acknowledged;
use super::drives::{Drives, Harm};
use super::logs::Logs;
use super::slots::{self, Slots};
use crate::violation::Violation;
use drive::file_name;
use node_server::inspect;
use protocol::layout::SlotAddress;
use protocol::{DriveId, Home, SlotIndex, Volume, VolumeId, VolumeState};
use runtime::time::{Instant, now, sleep};
use std::time::Duration;

/// Between two looks.
const LOOK: Duration = Duration::from_secs(2);

/// Wait until `found` finds none, until `deadline`.
pub(super) async fn judge(found: impl Fn() -> Vec<String>, deadline: Instant) -> Vec<Violation> {
    loop {
        let left = found();
        if left.is_empty() {
            return Vec::new();
        }
        if now() >= deadline {
            return left.into_iter().map(|text| Violation::new("strays-go", text)).collect();
        }
        sleep(LOOK).await;
    }
}

/// Slots that lie where their volumes do not have them, or whose volumes were removed.
pub(super) fn find(drives: &Drives, harm: &Harm, logs: &Logs) -> Vec<String> {
    find_except(drives, harm, logs, |_, _| false)
}

/// As [`find`], without the slots that must stay for now. A slot of a volume at risk may move back. And a removal makes its drive refuse
/// new slots of all older volumes, so it waits for those that are being built and have no file there yet.
pub(super) fn find_removable(drives: &Drives, harm: &Harm, logs: &Logs) -> Vec<String> {
    let volumes = inspect::volumes(logs.root().rows());
    let lacks_file = |volume: &Volume, drive: DriveId| {
        let files = slots::files(drives.durable(drive).as_ref()).unwrap_or_default();
        let address = |slot| SlotAddress { volume: volume.id, generation: volume.generation, slot: SlotIndex(slot) };
        volume.slots.iter().zip(0..).any(|(place, slot)| place.drive == drive && !files.contains(&address(slot)))
    };
    find_except(drives, harm, logs, |drive, stray| {
        volumes.iter().any(|volume| {
            let is_building = volume.state == VolumeState::Building;
            (volume.id == stray && (volume.at_risk || is_building)) || (volume.id < stray && is_building && lacks_file(volume, drive))
        })
    })
}

fn find_except(drives: &Drives, harm: &Harm, logs: &Logs, may_stay: impl Fn(DriveId, VolumeId) -> bool) -> Vec<String> {
    let (mut found, removed) = (Vec::new(), super::removals::removed(logs.root().rows()));
    for (id, _) in drives.iter().filter(|(id, _)| harm.out(*id).is_none()) {
        for at in slots::files(drives.durable(id).as_ref()).unwrap_or_default().into_iter().filter(|at| !may_stay(id, at.volume)) {
            let volume = inspect::volume(logs.root().rows(), at.volume);
            let place = volume.and_then(|volume| volume.slots.get(usize::from(at.slot.0)).copied());
            if let Some(place) = place.filter(|place| place.drive != id) {
                found.push(format!("{} has {at} still, which is on {} by now", drives.label(id), drives.label(place.drive)));
            } else if removed.contains(&at.volume) {
                found.push(format!("{} has {at} still, whose volume was removed", drives.label(id)));
            }
        }
    }
    found
}

/// A stray slot of `volume` is about to be removed: what is not whole without it in this moment.
/// `stray` is its index and drive, if the faults may have lost blobs.
pub(super) fn needed(
    volume: VolumeId,
    stray: Option<(usize, DriveId)>,
    drives: &Drives,
    harm: &Harm,
    logs: &Logs,
    slots: &mut Slots,
) -> Option<Violation> {
    let volume = inspect::volume(logs.root().rows(), volume)?;
    for (_, key, written, version) in logs.living() {
        for blob in version.blobs.iter().filter(|blob| blob.volume == volume.id) {
            // A lost blob never becomes whole, and a drain goes on beside it. But it must not lose another shard.
            let home = Home::of(written.bucket, key);
            if let Some((index, drive)) = stray.filter(|(index, _)| *index < volume.slots.len()) {
                let mut former = volume.clone();
                former.slots[index].drive = drive;
                let mut has = |layout: &Volume, slot: usize| acknowledged::shard(layout, slot, blob, home, drives, slots).is_ok();
                let is_lost = (0..volume.slots.len()).filter(|slot| has(&volume, *slot)).count() < volume.scheme.data();
                if is_lost && (has(&volume, index) || !has(&former, index)) {
                    continue;
                }
            }
            for (slot, place) in volume.slots.iter().enumerate().filter(|(_, place)| harm.out(place.drive).is_none()) {
                let Err(reason) = acknowledged::shard(&volume, slot, blob, home, drives, slots) else { continue };
                // Rot may have come since all was compared.
                let at = SlotAddress { volume: volume.id, generation: volume.generation, slot: SlotIndex(u8::try_from(slot).ok()?) };
                if !harm.marked().any(|(drive, file)| *drive == place.drive && *file == file_name(at)) {
                    let text = format!("a slot of volume {} was removed while {key} lacks a shard in slot {slot}: {reason}", volume.id);
                    return Some(Violation::new("strays-go-when-needless", text));
                }
            }
        }
    }
    None
}
