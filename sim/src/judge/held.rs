//! Checks that the blobs which a backup references stay on the drives, whatever becomes of their versions.

use super::{Judge, State, acknowledged};
use crate::violation::Violation;
use protocol::{BlobId, BlobRef, Home};
use std::collections::BTreeMap;

/// Blobs, each with its home and its key.
pub type HeldBlobs = BTreeMap<BlobId, (BlobRef, Home, String)>;

impl Judge {
    /// The blobs of all versions that keys have now.
    pub fn living_blobs(&self) -> HeldBlobs {
        let (state, mut blobs) = (self.advanced(), HeldBlobs::new());
        for (_, key, written, version) in state.logs.living() {
            blobs.extend(version.blobs.iter().map(|blob| (blob.blob, (*blob, Home::of(written.bucket, key), key.to_owned()))));
        }
        blobs
    }

    /// The first of `held` that has too few shards to be decoded.
    pub fn keeps_held(&self, held: &HeldBlobs) -> Option<Violation> {
        let mut state = self.advanced();
        let (State { logs, slots, .. }, drives) = (&mut *state, self.drives());
        held.values().filter(|_| !self.beyond_budget()).find_map(|(blob, home, key)| {
            let lack = match node_server::inspect::volume(logs.root().rows(), blob.volume) {
                None => "its volume is removed".to_owned(),
                Some(volume) => {
                    let shards = (0..volume.slots.len()).map(|slot| acknowledged::shard(&volume, slot, blob, *home, &drives, slots));
                    let lack = |slot: usize, why: String| format!("shard {slot} on {}: {why}", drives.label(volume.slots[slot].drive));
                    let missing: Vec<String> =
                        shards.enumerate().filter_map(|(slot, shard)| shard.err().map(|why| lack(slot, why))).collect();
                    (missing.len() > volume.scheme.parity()).then(|| missing.join("; "))?
                }
            };
            let text = format!("a kept backup has blob {} of {key} in volume {}, but {lack}", blob.blob, blob.volume);
            Some(Violation::new("backup-keeps-its-blobs", text))
        })
    }
}
