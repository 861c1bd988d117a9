//! The trial of a drain whose drive has the remains of a lost object.

use crate::cluster::shards::{Shard, Stored};
use crate::cluster::{PARITY, PATIENCE, Store, until_done};
use crate::{Verdict, done, same};
use node_operator::operator::Hardware;
use protocol::layout::{ShardAddress, SlotAddress};
use runtime::time::{now, sleep};
use std::collections::BTreeMap;
use std::time::Duration;

/// Enough for a scrub and its repairs, or for the first attempt of a drain.
const SETTLED: Duration = Duration::from_secs(20);

impl Store {
    /// The drive becomes empty. Its successor serves the intact block of the remains, and refuses the rotten one.
    pub(super) async fn drain_moves_remains(&mut self) -> Verdict {
        self.await_level().await?;
        let [lost, kept] = self.store_neighbours().await?;
        self.spoil(lost.blobs[0], &[0; PARITY as usize + 1]);
        let Shard { drive, volume, slot, .. } = self.shard_of(&lost, |shard| !shard.is_intact())?;
        sleep(SETTLED).await;
        let operator = self.cluster.operator();
        let volume = done("a lookup", operator.control().refresh_volume(volume, now() + PATIENCE).await)?;
        let hardware = Hardware::Drive(volume.slots[usize::from(slot.0)].drive);
        // Rot beside the remains must be repaired, and not move with them.
        let neighbour = self.shard_of(&kept, |shard| shard.drive.label() == drive.label())?;
        done("rot", drive.rot(&neighbour.file, neighbour.bytes.start, 1, &mut self.random))?;
        done("the drain", operator.drain(&hardware, false, false, now() + PATIENCE).await)?;
        sleep(SETTLED * 3).await;
        until_done(|| Ok(self.blobs_on(&drive).iter().map(|blob| format!("the draining drive still has a shard of {blob}")).collect()))
            .await?;
        self.await_whole(&[&kept]).await?;

        let all = done("the inventory", operator.inventory(now() + PATIENCE).await)?;
        let place = done("a lookup", all.control.refresh_volume(volume.id, now() + PATIENCE).await)?.slots[usize::from(slot.0)];
        let shard = ShardAddress { at: SlotAddress { volume: volume.id, generation: volume.generation, slot }, blob: lost.blobs[0] };
        for block in [0, 1] {
            let read = all.storage.read(place, shard, block, 1, now() + PATIENCE).await;
            same(&format!("whether block {block} of the remains is served"), read.is_ok(), block == 1)?;
        }
        same("the doubts after rot", done("the doubts", operator.doubts(now() + PATIENCE).await)?, Vec::new())?;
        self.reads_as(&kept.key, kept.content).await
    }

    /// Two objects in one volume.
    async fn store_neighbours(&mut self) -> Result<[Stored; 2], String> {
        let mut by_volume = BTreeMap::new();
        for nth in 0..32 {
            let object = self.store(&format!("object-{nth}"), 1).await?;
            let volume = self.shard_of(&object, |_| true)?.volume;
            if let Some(first) = by_volume.remove(&volume) {
                return Ok([first, object]);
            }
            by_volume.insert(volume, object);
        }
        Err("no two objects share a volume".to_owned())
    }

    fn shard_of(&self, object: &Stored, is_meant: impl Fn(&Shard) -> bool) -> Result<Shard, String> {
        let found = self.shards().into_iter().find(|shard| shard.blob == object.blobs[0] && is_meant(shard));
        found.ok_or_else(|| format!("a shard of {} is not where it was", object.key))
    }
}
