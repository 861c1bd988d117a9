//! The trial of a drain that cannot finish, because its drive has the remains of a lost object.

use crate::cluster::shards::{Shard, Stored};
use crate::cluster::{BUCKET, PARITY, PATIENCE, Store, served, until};
use crate::{Verdict, demand, done};
use node::operator::Hardware;
use runtime::time::{now, sleep};
use std::collections::BTreeMap;
use std::time::Duration;

/// Enough for a scrub and its repairs, or for the first attempt of a drain.
const SETTLED: Duration = Duration::from_secs(20);

impl Store {
    /// Rot beside the remains is repaired on the draining drive. The drain goes on once the lost object is deleted.
    pub(super) async fn drain_waits(&mut self) -> Verdict {
        self.await_level().await?;
        let [lost, kept] = self.store_neighbours().await?;
        self.spoil(lost.blobs[0], &[0; PARITY as usize + 1]);
        let Shard { drive, volume, slot, .. } = self.shard_of(&lost, |shard| !shard.is_intact())?;
        sleep(SETTLED).await;
        let operator = self.cluster.operator();
        let volume = done("a lookup", operator.placement().refresh_volume(volume, now() + PATIENCE).await)?;
        let hardware = Hardware::Drive(volume.slots[usize::from(slot.0)].drive);
        done("the drain", operator.drain(&hardware, false, false, now() + PATIENCE).await)?;
        sleep(SETTLED).await;

        let shard = self.shard_of(&kept, |shard| shard.drive.label() == drive.label())?;
        done("rot", drive.rot(&shard.file, shard.bytes.start, 1, &mut self.random))?;
        // The failed attempts of the drain have left a pause.
        sleep(SETTLED * 3).await;
        self.await_whole(&[&kept]).await?;
        demand(self.blobs_on(&drive).contains(&lost.blobs[0]), || "the remains of the lost object are gone".to_owned())?;

        let client = self.client();
        served("a deletion", || client.delete(BUCKET, &lost.key)).await?;
        sleep(SETTLED * 3).await;
        until(|| Ok((!self.blobs_on(&drive).is_empty()).then(|| "the draining drive still has shards".to_owned()))).await?;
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
