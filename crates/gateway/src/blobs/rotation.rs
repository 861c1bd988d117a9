//! Which open volume takes the next blob.
//!
//! A large blob goes where the drives have the fewest bytes in flight, and equal volumes take turns. Small blobs keep to a few volumes.
//! Those that are under way together stay with one, and share its syncs.

use protocol::{DriveId, SlotPlace};
use runtime::counter::{Registered, locked, token};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

/// The volumes that small blobs use.
pub(super) const OPEN_MIN: usize = 2;
/// Up to this size, a blob's syncs cost more than its bytes.
const SMALL_BYTES_MAX: usize = 128 << 10;
/// Most blobs that follow another to its volume.
const RUN_MAX: usize = 64;

pub(super) struct Rotation {
    turn: usize,
    run: usize,
    /// Each blob under way holds a clone of one of these.
    small_blobs: Arc<()>,
    large_blobs: Arc<()>,
}

/// For each drive, the bytes of the large blobs whose shards it has yet to acknowledge.
pub(super) struct WriteLoads(Registered<Mutex<BTreeMap<DriveId, usize>>>);

impl Default for WriteLoads {
    fn default() -> WriteLoads {
        let bytes = Mutex::new(BTreeMap::<DriveId, usize>::new());
        WriteLoads(Registered::new("bytes of blobs with pending shards", bytes, |bytes| locked(bytes).values().sum()))
    }
}

/// Counts in [`WriteLoads`] until it is dropped.
pub(super) struct PendingShard<'a> {
    loads: &'a WriteLoads,
    drive: DriveId,
    blob_bytes: usize,
}

pub(super) fn is_large(blob_bytes: usize) -> bool {
    blob_bytes > runtime::shrinkable("large-blob", SMALL_BYTES_MAX, 4 << 10)
}

impl Default for Rotation {
    fn default() -> Rotation {
        Rotation { turn: 0, run: 0, small_blobs: token("small blobs under way"), large_blobs: token("large blobs under way") }
    }
}

impl Rotation {
    /// Count a blob of `bytes` as under way until the result is dropped. A large one ends the run.
    pub(super) fn enter(&mut self, bytes: usize) -> Arc<()> {
        if is_large(bytes) {
            self.run = RUN_MAX;
            return self.large_blobs.clone();
        }
        self.small_blobs.clone()
    }

    /// The number of large blobs under way.
    pub(super) fn large_blobs(&self) -> usize {
        Arc::strong_count(&self.large_blobs) - 1
    }

    /// The number of the volume to take, modulo their count.
    pub(super) fn next_turn(&mut self) -> usize {
        let small_blobs = Arc::strong_count(&self.small_blobs) - 1;
        if small_blobs > 1 && self.run < RUN_MAX {
            self.run += 1;
        } else {
            (self.turn, self.run) = (self.turn.wrapping_add(1), 0);
        }
        self.turn
    }
}

impl WriteLoads {
    /// A shard of a blob is on its way to `drive`. `None` for a small blob.
    pub(super) fn enter(&self, drive: DriveId, blob_bytes: usize) -> Option<PendingShard<'_>> {
        is_large(blob_bytes).then(|| {
            *self.bytes().entry(drive).or_default() += blob_bytes;
            PendingShard { loads: self, drive, blob_bytes }
        })
    }

    /// The one of `volumes` that takes a blob, given the [turn](Rotation::next_turn).
    pub(super) fn choose<'a, V>(&self, volumes: &'a [V], slots: fn(&V) -> &[SlotPlace], blob_bytes: usize, turn: usize) -> Option<&'a V> {
        if !is_large(blob_bytes) {
            return volumes.get(turn % volumes.len().clamp(1, OPEN_MIN));
        }
        let bytes = self.bytes();
        let (earlier, later) = volumes.split_at(turn % volumes.len().max(1));
        later.iter().chain(earlier).min_by_key(|volume| {
            let places = slots(volume);
            let loads = places.iter().map(|place| bytes.get(&place.drive).copied().unwrap_or(0));
            // A blob waits for its busiest drive. A sum in place of the mean would favour a narrow stand-in scheme.
            (loads.clone().max(), loads.sum::<usize>() / places.len().max(1))
        })
    }

    fn bytes(&self) -> MutexGuard<'_, BTreeMap<DriveId, usize>> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

impl Drop for PendingShard<'_> {
    fn drop(&mut self) {
        let mut bytes = self.loads.bytes();
        let left = bytes.get_mut(&self.drive).expect("a drive stays while it has a pending shard");
        *left -= self.blob_bytes;
        if *left == 0 {
            bytes.remove(&self.drive);
        }
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use protocol::NodeId;

    #[test]
    fn only_small_blobs_under_way_together_share_a_turn_and_not_for_ever() {
        let mut rotation = Rotation::default();
        let mut place = |bytes| (rotation.enter(bytes), rotation.next_turn());
        assert_eq!([1, 1].map(|bytes| place(bytes).1), [1, 2]);
        let together = [1, SMALL_BYTES_MAX, SMALL_BYTES_MAX + 1].map(&mut place);
        assert_eq!(together.each_ref().map(|(_, turn)| *turn), [3, 3, 4]);
        assert!((0..RUN_MAX).all(|_| place(1).1 == 4));
        assert_eq!(place(1).1, 5);
    }

    #[test]
    fn large_blobs_go_to_idle_drives_and_small_ones_keep_to_two_volumes() {
        const LARGE: usize = SMALL_BYTES_MAX + 1;
        let place = |drive| SlotPlace { node: NodeId(1), drive: DriveId(drive) };
        let volumes = [[0, 1], [1, 2], [2, 3]].map(|drives| drives.map(place));
        let loads = WriteLoads::default();
        let chosen = |bytes| [0, 1, 2].map(|turn| loads.choose(&volumes, |slots| &slots[..], bytes, turn).unwrap()[0].drive.0);
        let pending = loads.enter(DriveId(1), LARGE);
        assert_eq!([chosen(LARGE), chosen(1)], [[2, 2, 2], [0, 1, 0]]);
        drop(pending);
        assert_eq!(chosen(LARGE), [0, 1, 2]);
    }
}
