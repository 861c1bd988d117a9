//! The living bytes of all slot files, as their nodes list them. A count holds them while it runs, in 16 bytes a file. Pure.

use protocol::{DriveId, Volume, VolumeId};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct SlotSizes {
    /// Each list is sorted.
    by_drive: BTreeMap<DriveId, Vec<(VolumeId, u64)>>,
    /// One bit for each volume that has shards in any file, in words of 64 ids.
    with_shards: BTreeMap<u64, u64>,
}

impl SlotSizes {
    pub(super) fn insert(&mut self, drive: DriveId, mut files: Vec<(VolumeId, u64)>) {
        files.retain(|(_, bytes)| *bytes > 0);
        files.sort_unstable();
        files.shrink_to_fit();
        files.iter().for_each(|(volume, _)| *self.with_shards.entry(volume.0 / 64).or_default() |= 1 << (volume.0 % 64));
        self.by_drive.insert(drive, files);
    }

    /// Whether any file of the volume has living shards, in its layout or not.
    pub(super) fn has_shards(&self, volume: VolumeId) -> bool {
        self.with_shards.get(&(volume.0 / 64)).is_some_and(|word| word & (1 << (volume.0 % 64)) != 0)
    }

    /// Living shards in one slot. Only its layout counts: the file that a move left behind learns of no deletions.
    pub(super) fn slot_bytes(&self, volume: &Volume) -> u64 {
        let lists = volume.slots.iter().filter_map(|slot| self.by_drive.get(&slot.drive));
        let largest = lists.filter_map(|files| files[..files.partition_point(|(id, _)| *id <= volume.id)].last());
        largest.filter(|(id, _)| *id == volume.id).map(|(_, bytes)| *bytes).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use control::testing::sealed_volume;

    #[test]
    fn a_file_that_a_move_left_behind_does_not_count_but_keeps_its_volume_from_being_empty() {
        let mut sizes = SlotSizes::default();
        sizes.insert(DriveId(1), vec![(VolumeId(65), 0), (VolumeId(1), 10), (VolumeId(1), 4)]);
        sizes.insert(DriveId(7), vec![(VolumeId(1), 500), (VolumeId(2), 500)]);
        let found = [1, 2, 65].map(|id| (sizes.slot_bytes(&sealed_volume(id, [1, 2, 3, 4, 5, 6])), sizes.has_shards(VolumeId(id))));
        assert_eq!(found, [(10, true), (0, true), (0, false)]);
    }
}
