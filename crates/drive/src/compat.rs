//! Released functions that only forward to their successors. They keep their paths and signatures; product code does not call them.

use crate::{Filling, Refusal, STEP_BYTES_MAX, Slot, WriteResult};
use protocol::BlobId;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Filling {
    /// [`Filling::finish_in_steps`] without pacing.
    pub async fn finish(self, given_up: BTreeSet<BlobId>) -> Result<(), Refusal> {
        self.finish_in_turns(given_up, || std::future::ready(())).await
    }

    /// [`Filling::finish`] with pacing: awaits `turn` before each step of verification, and holds its result during the step.
    pub async fn finish_in_turns<T, F>(self, given_up: BTreeSet<BlobId>, turn: impl Fn() -> F) -> Result<(), Refusal>
    where
        F: Future<Output = T>,
    {
        let sized = move || {
            let turn = turn();
            async move { (turn.await, STEP_BYTES_MAX) }
        };
        self.finish_in_steps(given_up, sized).await
    }
}

/// Whole shards of one slot, **not verified**.
#[derive(Default)]
pub struct ShardBatch {
    /// Each blob, with the bytes of its shard.
    pub lengths: Vec<(BlobId, u32)>,
    /// The shards in that order, one after another.
    pub bytes: Vec<u8>,
}

impl Slot {
    /// [`Slot::read_shards`], copied into one buffer.
    pub async fn read_batch<F: Future>(
        &self,
        blobs: BTreeSet<BlobId>,
        bytes_max: usize,
        turn: impl Fn() -> F,
    ) -> Result<ShardBatch, Refusal> {
        let mut batch = ShardBatch::default();
        for (blob, shard) in self.read_shards(blobs, bytes_max, turn).await? {
            batch.lengths.push((blob, u32::try_from(shard.len()).expect("a shard's header has its length in 32 bits")));
            batch.bytes.extend_from_slice(&shard);
        }
        Ok(batch)
    }

    /// The former name of [`Slot::delete`].
    pub async fn bury(self: &Arc<Slot>, blobs: Vec<BlobId>) -> WriteResult {
        self.delete(blobs).await
    }
}
