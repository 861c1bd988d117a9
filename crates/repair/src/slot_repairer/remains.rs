//! Lets a slot leave its drive although its volume has a lost blob. What is left of that blob's shard, its *remains*, moves block by
//! block: a drive that returns may yet complete them.
//!
//! Always holds (I8): the file that was left behind goes only if the moved slot serves every block that it serves of referenced blobs.

use super::fill_error::{FillError, refused, stuck};
use super::shard::shard_bytes;
use super::{ANSWER_WAIT, SlotRepairer};
use crate::loss_survey::LossSurvey;
use protocol::layout::{ShardAddress, ShardHeader, SlotAddress};
use protocol::limits::SHARD_BLOCK_BYTES;
use protocol::{BlobId, DriveId, SlotPlace, Volume};
use runtime::time::now;
use std::collections::BTreeSet;
use storage::{Blocks, Filling, Refusal, Slot};

impl SlotRepairer {
    /// Add to `filling`, on the drive `to`, what the slot's current file has of the `lost` blobs.
    pub(super) async fn move_remains(
        &self,
        volume: &Volume,
        at: SlotAddress,
        to: SlotPlace,
        lost: &BTreeSet<BlobId>,
        filling: &mut Filling,
    ) -> Result<(), FillError> {
        let from = volume.slots[usize::from(at.slot.0)];
        for blob in lost {
            let shard = ShardAddress { at, blob: *blob };
            let Some(Blocks { header, .. }) = self.fetch_served(from, shard, 0, 0).await.map_err(stuck)? else { continue };
            if header.scheme != volume.scheme {
                continue;
            }
            let mut blocks = Vec::new();
            for index in 0..block_count(volume, &header) {
                let mut read = self.fetch_served(from, shard, index, 1).await.map_err(stuck)?;
                if read.is_none() && filling.is_in_place() {
                    // The new file replaces a stray one, which may have this block.
                    read = self.fetch_served(to, shard, index, 1).await.map_err(stuck)?;
                }
                blocks.push(read.filter(|read| read.header == header).map(|read| read.bytes));
            }
            filling.add_moved_remains(*blob, header, blocks).await.map_err(refused)?;
        }
        Ok(())
    }

    /// Fails with `flaw`, which says why the volume is not whole, unless `stray` may leave `drive` all the same. With a lost object a
    /// volume never becomes whole, and a drain must end.
    pub(super) async fn check_moved_with_remains(
        &self,
        volume: &Volume,
        drive: DriveId,
        stray: Option<&Slot>,
        flaw: String,
    ) -> Result<(), String> {
        let is_draining = self.followed().shedding.contains(&drive);
        let Some(stray) = stray.filter(|_| is_draining) else { return Err(flaw) };
        if LossSurvey::fetch(&self.control, &self.walks, &self.partitions, now() + ANSWER_WAIT).await.lost.is_empty() {
            return Err(flaw);
        }
        let mut after = None;
        loop {
            let page = stray.ids(after).await.map_err(|error| error.to_string())?;
            after = page.last().copied();
            if after.is_none() {
                return Ok(());
            }
            if self.serves_more(volume, stray, &self.named_now(page).await?).await? {
                return Err(flaw);
            }
        }
    }

    /// Whether `stray` serves a block of `blobs` that the same slot of the layout does not. Fails if either does not answer.
    pub(super) async fn serves_more(&self, volume: &Volume, stray: &Slot, blobs: &[BlobId]) -> Result<bool, String> {
        let at = stray.address();
        let Some(&place) = volume.slots.get(usize::from(at.slot.0)) else { return Ok(true) };
        for blob in blobs {
            let shard = ShardAddress { at, blob: *blob };
            let Some(header) = read_served(stray, *blob, 0, 0).await? else { continue };
            let count = block_count(volume, &header);
            let is_same = |read: Option<Blocks>| read.is_some_and(|read| read.header == header);
            if is_same(self.fetch_served(place, shard, 0, count).await?) {
                continue;
            }
            for index in 0..count {
                if !is_same(self.fetch_served(place, shard, index, 1).await?) && read_served(stray, *blob, index, 1).await?.is_some() {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// `None` if the blocks are absent or damaged.
    async fn fetch_served(&self, place: SlotPlace, shard: ShardAddress, first: u32, count: u32) -> Result<Option<Blocks>, String> {
        match self.storage.patient().read_to_repair(place, shard, first, count, now() + ANSWER_WAIT).await {
            Ok(read) => Ok(Some(read)),
            Err(storage::Error::NotFound | storage::Error::Corrupt { .. }) => Ok(None),
            Err(error) => Err(error.to_string()),
        }
    }
}

/// The shard's header, unless the blocks are absent or damaged.
async fn read_served(slot: &Slot, blob: BlobId, first: u32, count: u32) -> Result<Option<ShardHeader>, String> {
    match slot.read(blob, first, count).await {
        Ok(read) => Ok(Some(read.header)),
        Err(Refusal::NotFound | Refusal::Corrupt { .. }) => Ok(None),
        Err(refusal) => Err(refusal.to_string()),
    }
}

fn block_count(volume: &Volume, header: &ShardHeader) -> u32 {
    u32::try_from(shard_bytes(volume, header).div_ceil(SHARD_BLOCK_BYTES)).expect("a blob has at most 32 MiB")
}
