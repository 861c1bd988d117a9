//! [`SpoiledShards`]: shards that were synced as they should be, and that their drive showed wrongly when its node started.
//!
//! The judge reads a drive without its faults, so a shard whose write was lost still counts as synced. But recovery takes such a shard for
//! a torn write if it is in the last batch of its slot, and cuts it off. A slow PUT may be acknowledged only after that. Its gateway had
//! the slot's confirmation, so I2 was kept. The ledger still counts the shard as missing until it is repaired.

use super::slots;
use drive::inspect::{ShardView, SlotView};
use protocol::{BlobId, DriveId, layout::SlotAddress};
use runtime::disk::{Disk, Open};
use runtime::side::FaultMark;
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct SpoiledShards(BTreeSet<(DriveId, SlotAddress, BlobId)>);

impl SpoiledShards {
    /// Remember the shards that are intact on the `durable` view of a drive, and in which one of its `marks` lies.
    pub(super) fn note(&mut self, drive: DriveId, durable: &dyn Disk, marks: &[FaultMark]) {
        for name in marks.iter().map(|mark| mark.file.as_str()).filter(|name| name.ends_with(".slot")).collect::<BTreeSet<_>>() {
            let Ok(file) = durable.open(name, Open::Existing) else { continue };
            let Ok(Ok(slot)) = SlotView::open(&*file) else { continue };
            let Ok(scan) = slots::scan(&*file, &slot) else { continue };
            let is_marked = |shard: &ShardView| {
                let bytes = shard.checked();
                marks.iter().any(|mark| mark.bytes.start < bytes.end && bytes.start < mark.bytes.end && mark.file == name)
            };
            let spoiled = scan.living().filter(|shard| is_marked(shard) && slots::verified(&*file, shard).is_ok());
            self.0.extend(spoiled.map(|shard| (drive, shard.address.at, shard.address.blob)));
        }
    }

    pub(super) fn contains(&self, drive: DriveId, at: SlotAddress, blob: BlobId) -> bool {
        self.0.contains(&(drive, at, blob))
    }
}
