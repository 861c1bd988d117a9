//! Checks that a moved slot is complete on its new drive by the time the root group records the move.

use super::acknowledged;
use super::drives::{Drives, Harm};
use super::logs::Logs;
use super::slots::Slots;
use crate::violation::Violation;
use drive::file_name;
use node_server::inspect;
use protocol::layout::SlotAddress;
use protocol::{BlobRef, Home, SlotIndex, VolumeId};

/// What slot `slot` of a volume lacks, which has just come to be where it is, although enough other slots have it.
pub(super) fn lacking(volume: VolumeId, slot: usize, drives: &Drives, harm: &Harm, logs: &Logs, slots: &mut Slots) -> Option<Violation> {
    let volume = inspect::volume(logs.root().rows(), volume)?;
    let is_touched = |slot: usize| {
        let (drive, index) = (volume.slots[slot].drive, SlotIndex(u8::try_from(slot).expect("a volume has at most 32 slots")));
        let at = SlotAddress { volume: volume.id, generation: volume.generation, slot: index };
        harm.out(drive).is_some() || harm.marked().any(|(marked, file)| *marked == drive && *file == file_name(at))
    };
    if is_touched(slot) {
        return None;
    }
    for (_, key, written, version) in logs.living() {
        let home = Home::of(written.bucket, key);
        for blob in version.blobs.iter().filter(|blob| blob.volume == volume.id) {
            let mut shard = |slot: usize, blob: &BlobRef| acknowledged::shard(&volume, slot, blob, home, drives, slots).map(drop);
            let Err(reason) = shard(slot, blob) else { continue };
            let others = (0..volume.slots.len()).filter(|other| *other != slot && !is_touched(*other) && shard(*other, blob).is_ok());
            if others.count() >= volume.scheme.data() {
                let drive = drives.label(volume.slots[slot].drive);
                let text = format!("I7: slot {slot} of volume {} came to {drive} without a shard of {key}: {reason}", volume.id);
                return Some(Violation::new("moved-slot-is-whole", text));
            }
        }
    }
    None
}
