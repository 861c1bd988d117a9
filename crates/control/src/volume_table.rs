//! A compact copy of all volume rows, which the root leader scans in place of the root group. Pure.
//!
//! Always holds: up to the last page that was loaded, no row is older than the table's revision. The table only selects and counts
//! volumes. Work on one is planned from its row in the root group.

use crate::changes::{Change, Changes};
use crate::root::volumes::FIRST;
use protocol::{DriveId, Scheme, Volume, VolumeId, VolumeState};
use std::collections::BTreeMap;

#[derive(Default)]
pub struct VolumeTable {
    pub rows: BTreeMap<VolumeId, VolumeRow>,
    /// All drives that a row has named, by the number that rows use.
    pub drives: Vec<DriveId>,
    numbers: BTreeMap<DriveId, u32>,
    revision: u64,
    /// The next page to load begins after this volume. `None` once all are loaded.
    pub loaded_to: Option<VolumeId>,
}

pub struct VolumeRow {
    pub scheme: Scheme,
    pub state: VolumeState,
    pub at_risk: bool,
    /// It is in its first build, and so is empty.
    pub is_new: bool,
    drives: Box<[u32]>,
}

impl VolumeRow {
    /// For each slot, the position of its drive in [`VolumeTable::drives`].
    pub fn drives(&self) -> impl ExactSizeIterator<Item = usize> + Clone {
        self.drives.iter().map(|number| *number as usize)
    }
}

impl VolumeTable {
    /// A table for pages that are read at `revision` or later.
    pub fn new(revision: u64) -> VolumeTable {
        VolumeTable { revision, loaded_to: Some(VolumeId(0)), ..VolumeTable::default() }
    }

    /// Add the next page, read after the last call of [`catch_up`](Self::catch_up). An empty one is the last.
    pub fn load(&mut self, page: &[Volume]) {
        page.iter().for_each(|volume| self.put(volume));
        self.loaded_to = page.last().map(|last| last.id);
    }

    /// Apply the changes up to `revision` at least. False if they are not all known. Then only a new table can get that far.
    pub fn catch_up(&mut self, ring: &Changes, revision: u64) -> bool {
        loop {
            let batch = ring.news(Some(self.revision), revision);
            let Some(changes) = batch.changes else { return false };
            for (_, change) in changes {
                match change {
                    Change::Volume(volume) => self.put(&volume),
                    Change::VolumeRemoved(id) => _ = self.rows.remove(&id),
                    Change::MapAndVolumes => return false,
                    Change::Bootstrap | Change::Bucket { .. } | Change::Group(_) | Change::LostDrive(_) => {}
                    Change::Identity { .. } | Change::Directory | Change::Standing => {}
                }
            }
            self.revision = batch.revision;
            if self.revision >= revision {
                return true;
            }
        }
    }

    fn put(&mut self, volume: &Volume) {
        let Volume { scheme, state, at_risk, epoch, .. } = *volume;
        let drives = volume.slots.iter().map(|slot| self.number(slot.drive)).collect();
        self.rows.insert(volume.id, VolumeRow { scheme, state, at_risk, is_new: state == VolumeState::Building && epoch == FIRST, drives });
    }

    fn number(&mut self, drive: DriveId) -> u32 {
        *self.numbers.entry(drive).or_insert_with(|| {
            self.drives.push(drive);
            u32::try_from(self.drives.len() - 1).expect("the map limits the number of drives")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::sealed_volume;

    #[test]
    fn a_table_that_loads_while_volumes_change_equals_the_rows_or_knows_that_it_may_not() {
        fn property(steps: Vec<(u8, u8)>) {
            let mut rows: BTreeMap<_, _> = (1..8).map(|id| (VolumeId(id), sealed_volume(id, [0; 6]))).collect();
            let (ring, mut table, mut revision, mut has_missed) = (Changes::default(), VolumeTable::new(0), 0, false);
            for (kind, id) in steps.into_iter().map(|(kind, id)| (kind % 32, VolumeId(u64::from(id % 10) + 1))) {
                if kind < 16 {
                    revision += 1;
                    let volume = sealed_volume(id.0, [revision; 6]);
                    rows.insert(id, volume.clone());
                    has_missed |= kind >= 14;
                    match kind {
                        0..10 => ring.push(revision, || Some(Change::Volume(volume))),
                        10..14 => ring.push(revision, || rows.remove(&id).map(|_| Change::VolumeRemoved(id))),
                        14 => ring.push(revision, || Some(Change::MapAndVolumes)),
                        _ => {}
                    }
                    continue;
                }
                if let Some(after) = table.loaded_to {
                    table.load(&Vec::from_iter(rows.values().filter(|volume| volume.id > after).take(3).cloned()));
                }
                assert_eq!(table.catch_up(&ring, revision), !has_missed);
                if std::mem::take(&mut has_missed) {
                    table = VolumeTable::new(revision);
                }
                let copied = table.rows.iter().map(|(id, row)| (*id, table.drives[row.drives().next().unwrap()]));
                assert!(table.loaded_to.is_some() || copied.eq(rows.values().map(|volume| (volume.id, volume.slots[0].drive))));
            }
        }
        quickcheck::quickcheck(property as fn(Vec<(u8, u8)>));
    }
}
