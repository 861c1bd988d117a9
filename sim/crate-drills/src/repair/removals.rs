//! The case of a retired volume: when it is removed, and when a file that it left behind is deleted.

use super::bench::{Bench, EPOCH, HOME, NEVER};
use super::script::Call;
use crate::{Verdict, demand};
use protocol::Epoch;

/// Seconds for two passes, of the removal of volumes or of their files.
const PASSES: u64 = 25;

impl Bench {
    async fn stays(&self, why: &str) -> Verdict {
        self.throughout(PASSES / 2, &format!("no volume is removed while {why}"), |bench| bench.state().removed.is_empty()).await
    }

    /// Each obstacle alone keeps the volume.
    pub(super) async fn removes_a_volume(&mut self) -> Verdict {
        let (layout, stray) = (self.layout(), (HOME, self.slot));
        // The commit of this blob may still come, so its volume stays to the end.
        let (late, slot) = (self.put(&layout).await, self.file(layout[0]).await);
        let retired = [self.volume, self.next_volume(1)];
        self.state().retired.extend(retired);
        self.stock_with(0, &layout).await;
        let lost = self.put(&[stray]).await;
        let record = self.reference(lost);
        self.tasks.push(self.keeper.inventory().remove_volumes(self.keeper.losses().clone(), || true));
        self.stays("it has a living shard, or a record references it").await?;
        let encoded = self.blobs[&late].clone();
        let shard = encoded.shards[usize::from(layout[0].1.0)].clone();
        let appended = slot.append(self.new_blob(), Epoch(EPOCH.0 - 1), encoded.header, shard).await;
        demand(appended.is_err(), || "a retired volume takes a shard".to_owned())?;
        // A pass that has found the slots empty must fail too, so this obstacle comes first.
        self.refuse(Call::Stored);
        self.state().records.remove(&record);
        self.stays("no partition answers").await?;
        self.silence(layout[0].0);
        self.stays("neither a slot nor a partition answers").await?;
        self.state().refused.clear();
        self.stays("a slot is silent").await?;
        self.state().damaged.insert(layout[0].0);
        self.state().failing.clear();
        self.stays("a slot is damaged").await?;
        self.recover_partition();
        self.state().damaged.clear();
        self.stays("a recovery is unconfirmed").await?;
        self.lift_obstacles();
        self.within(120, "the empty volume alone is removed", |bench| bench.state().removed == [bench.volume]).await?;

        let record = self.reference(lost);
        self.keep(NEVER, NEVER).await;
        self.throughout(PASSES, "a file with a referenced blob stays", Bench::has_stray).await?;
        self.state().records.remove(&record);
        self.within(PASSES, "the file of a removed volume is deleted", |bench| !bench.has_stray()).await
    }
}
