//! Damages slot files while no node runs, in as many slots of a volume as there is parity.

use crate::judge::{Judge, slots};
use drive::file_name;
use drive::inspect::SlotView;
use node_server::inspect;
use protocol::layout::SlotAddress;
use protocol::{BlobId, DriveId, SlotIndex, VolumeId};
use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand_chacha::ChaCha12Rng;
use runtime::disk::Open;
use runtime::side::SimDrive;
use std::collections::BTreeSet;

/// Volumes that are struck.
const VOLUMES: usize = 3;
/// A byte in each copy of a slot's header.
const HEADERS: [u64; 2] = [30, 4096 + 30];

/// A slot file that was struck.
pub(super) struct StruckSlot {
    pub drive: DriveId,
    pub file: String,
    /// A blob that the damage affects. Once that is deleted, the slot may need no rebuild.
    pub blob: BlobId,
}

impl Judge {
    /// Strike some of `volumes`.
    pub(super) fn damage_slots(&self, volumes: &[VolumeId], random: &mut ChaCha12Rng) -> Vec<StruckSlot> {
        let (mut state, drives) = (self.advanced(), self.drives());
        let living: BTreeSet<BlobId> = state.logs.living().flat_map(|(.., version)| &version.blobs).map(|blob| blob.blob).collect();
        let mut struck = Vec::new();
        for volume in volumes.iter().take(VOLUMES).filter_map(|id| inspect::volume(state.logs.root().rows(), *id)) {
            // A slot that moves meanwhile would leave its damage behind.
            let count = if volume.at_risk { 0 } else { random.random_range(1..=volume.scheme.parity().max(1)).min(volume.scheme.parity()) };
            for (index, place) in (0..).zip(&volume.slots).sample(random, count) {
                let at = SlotAddress { volume: volume.id, generation: volume.generation, slot: SlotIndex(index) };
                let blob = drives.get(place.drive).and_then(|location| strike(&location.drive, at, &living, random));
                struck.extend(blob.map(|blob| StruckSlot { drive: place.drive, file: file_name(at), blob }));
            }
        }
        state.touched.extend(struck.iter().map(|slot| slot.drive));
        state.struck.extend(struck.iter().map(|slot| (slot.drive, slot.file.clone())));
        struck
    }
}

/// Returns the blob whose shard was aimed at, unless there was none.
fn strike(drive: &SimDrive, at: SlotAddress, living: &BTreeSet<BlobId>, random: &mut ChaCha12Rng) -> Option<BlobId> {
    let (name, disk) = (file_name(at), drive.mount());
    let file = disk.open(&name, Open::Existing).ok()?;
    let scan = slots::scan(&*file, &SlotView::open(&*file).ok()?.ok()?).ok()?;
    let shards: Vec<_> = scan.living().filter(|shard| living.contains(&shard.address.blob)).collect();
    let shard = if random.random_bool(0.3) { shards.last()? } else { shards.choose(random)? };
    drive.note_damage(&name);
    // A strike that fails half way may have done damage too.
    let _ = match random.random_range(0..8) {
        // Without the first sync, the removal could count as a hazard of the product.
        0 => disk.sync_dir("slots").and_then(|()| disk.remove(&name)).and_then(|()| disk.sync_dir("slots")),
        1 => file.set_len(shard.fields.start).and_then(|()| file.sync()),
        2 => HEADERS.into_iter().try_for_each(|offset| drive.rot(&name, offset, 1, random)),
        3 => drive.rot(&name, HEADERS[random.random_range(0..HEADERS.len())], 1, random),
        4 => drive.rot(&name, random.random_range(shard.fields.clone()), 1, random),
        5 => drive.damage(&name, shard.bytes.start, 1),
        _ => drive.rot(&name, shard.bytes.clone().choose(random)?, 1, random),
    };
    Some(shard.address.blob)
}
