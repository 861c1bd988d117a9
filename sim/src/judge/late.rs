//! Supports late damage: finds needlessly sealed volumes and shards that may rot, and checks the repair.

use super::{Judge, State, acknowledged, orphans, redundancy};
use crate::violation::Violation;
use drive::file_name;
use jepsen_like::deadline::ProgressDeadline;
use node_server::inspect;
use protocol::{BlobRef, DriveId, Home, VolumeId};
use rand::RngExt;
use rand::seq::{IteratorRandom, SliceRandom};
use rand_chacha::ChaCha12Rng;
use runtime::side::SimDrive;
use runtime::time::{Instant, now, sleep};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// Volumes of which a slot is struck.
const VOLUMES: usize = 3;
/// A scrub has begun on a drive so long after it got a slot: it looks for both every ten seconds.
const SCRUBBED_WITHIN: Duration = Duration::from_secs(60);

/// Bytes of a shard, or of what describes it, on a drive.
pub struct Shard {
    pub drive: SimDrive,
    pub file: String,
    pub bytes: Range<u64>,
}

impl Judge {
    /// Seal every volume that is open: what is written next comes to volumes that take blobs again.
    pub async fn seal_all(&self) {
        let open = inspect::open_volumes(self.advanced().logs.root().rows());
        for volume in open {
            orphans::seal(&self.cluster, volume.id).await;
        }
    }

    /// Shards of two referenced blobs in each of some volumes. Of one blob no more are chosen than there is parity.
    pub fn some_shards(&self, random: &mut ChaCha12Rng) -> Vec<Shard> {
        let (mut state, drives) = (self.advanced(), self.drives());
        let State { logs, slots, .. } = &mut *state;
        let mut volumes: BTreeMap<VolumeId, Vec<(BlobRef, Home)>> = BTreeMap::new();
        for (_, key, written, version) in logs.living() {
            let home = Home::of(written.bucket, key);
            version.blobs.iter().for_each(|blob| volumes.entry(blob.volume).or_default().push((*blob, home)));
        }
        let mut volumes: Vec<(VolumeId, Vec<(BlobRef, Home)>)> = volumes.into_iter().collect();
        volumes.shuffle(random);
        let replacements: Vec<DriveId> = inspect::new_drives(logs.root().rows()).into_iter().map(|(_, new)| new).collect();
        let mut found = Vec::new();
        for (volume, mut blobs) in volumes.into_iter().take(VOLUMES) {
            let Some(volume) = inspect::volume(logs.root().rows(), volume).filter(|volume| volume.scheme.parity() > 0) else { continue };
            let mut struck: Vec<usize> = (0..volume.slots.len()).collect();
            struck.shuffle(random);
            // Drives that joined a running node come first: background work may have overlooked them.
            struck.sort_by_key(|slot| !replacements.contains(&volume.slots[*slot].drive));
            struck.truncate(random.random_range(1..=volume.scheme.parity()));
            // The last ones of a slot are those that whatever ends too early leaves out.
            blobs.sort_unstable_by_key(|(blob, _)| blob.blob);
            let (last, any) = (blobs.len() - 1, random.random_range(0..blobs.len()));
            for (slot, (blob, home)) in struck.into_iter().flat_map(|slot| [last, any].map(|at| (slot, &blobs[at]))) {
                let Some(place) = drives.get(volume.slots[slot].drive) else { continue };
                let Ok(shard) = acknowledged::shard(&volume, slot, blob, *home, &drives, slots) else { continue };
                let bytes = if random.random_bool(0.8) { shard.view.bytes } else { shard.view.fields };
                found.push(Shard { drive: place.drive.clone(), file: file_name(shard.view.address.at), bytes });
            }
        }
        found
    }

    /// Shards of one referenced blob: mostly one more than it can lose, and otherwise just as many.
    pub fn shards_of_one_blob(&self, random: &mut ChaCha12Rng) -> Option<Vec<Shard>> {
        let (blob, home, _) = self.living_blobs().into_values().choose(random)?;
        let (mut state, drives) = (self.advanced(), self.drives());
        let volume = inspect::volume(state.logs.root().rows(), blob.volume)?;
        let count = volume.scheme.parity() + usize::from(random.random_ratio(2, 3));
        *state.aimed_at.entry(blob.blob).or_default() += count;
        let shards = (0..volume.slots.len()).sample(random, count).into_iter().filter_map(|slot| {
            let view = acknowledged::shard(&volume, slot, &blob, home, &drives, &mut state.slots).ok()?.view;
            // Repair may carry the remains of a lost blob into a new file before the judge has seen the mark.
            state.struck.insert((volume.slots[slot].drive, file_name(view.address.at)));
            Some(Shard { drive: drives.get(volume.slots[slot].drive)?.drive.clone(), file: file_name(view.address.at), bytes: view.bytes })
        });
        Some(shards.collect())
    }

    /// Rot a byte in half of all slot indexes, on every drive. An index is only a cache, so this costs no redundancy.
    pub fn rot_indexes(&self, random: &mut ChaCha12Rng) {
        for (_, place) in self.drives().iter() {
            for file in place.drive.files().into_iter().filter(|file| file.name.ends_with(".index") && file.bytes > 0) {
                if random.random() {
                    // A drive that is gone has nothing to rot.
                    let _ = place.drive.rot(&file.name, random.random_range(0..file.bytes), 1, random);
                }
            }
        }
    }

    /// Whether every version that a key has is whole on the raw drives by `deadline`, or later while shards keep returning.
    pub async fn is_whole_by(&self, deadline: Instant) -> Vec<Violation> {
        redundancy::judge(|| self.ledger(), ProgressDeadline::new(deadline)).await
    }

    /// All faults are healed: whether the scrub has begun on each drive that joined a running node and has shards.
    pub async fn new_drives_are_scrubbed(&self) -> Option<Violation> {
        let new: Vec<u64> = inspect::new_drives(self.advanced().logs.root().rows()).into_iter().map(|(_, new)| new.0).collect();
        let deadline = now() + SCRUBBED_WITHIN;
        loop {
            let nodes = (0..self.cluster.machines.len()).filter(|_| !new.is_empty()).filter_map(|index| self.cluster.node(index));
            let mut drives = nodes.flat_map(|node| node.report().drives).filter(|drive| new.contains(&drive.drive));
            let left = drives.find(|drive| drive.closed.is_none() && drive.shards > 0 && drive.scrubbed.is_none())?;
            if now() >= deadline {
                return Some(Violation::new("new-drive-scrubbed", format!("{} has shards, and no scrub reads them", left.label)));
            }
            drop(drives);
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// Whether volumes may be sealed, and slots come to other drives, without breaking what the scenario expects.
    pub fn may_make_slots(&self) -> bool {
        !self.scenario.expect.none_sealed && self.scenario.expect.slots_max.is_none()
    }

    /// Whether shards that rot now are expected to be rebuilt within a run.
    pub fn expects_mending(&self, plan: &crate::plan::Plan) -> bool {
        self.may_make_slots() && redundancy::expected(&self.scenario, plan).is_some()
    }
}
