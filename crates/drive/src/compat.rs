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

impl Slot {
    /// The former name of [`Slot::delete`].
    #[doc(hidden)]
    pub async fn bury(self: &Arc<Slot>, blobs: Vec<BlobId>) -> WriteResult {
        self.delete(blobs).await
    }
}
