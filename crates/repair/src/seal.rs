//! Seals a volume and lists its slots. Used by tests and the simulator.
//!
//! Raising the epoch at the root does not stop a gateway that has not heard of it; fencing the slots does. After one slot is fenced, no new
//! blob can reach all n. Every acknowledged blob is then in every intact list.

use futures::future::join_all;
use protocol::layout::SlotAddress;
use protocol::{SlotIndex, SlotPlace, Volume, VolumeId, VolumeState};
use runtime::time::Instant;
use std::sync::Arc;
use storage::List;

/// A volume that takes no more blobs.
#[derive(Clone, Debug)]
pub struct SealedVolume {
    /// As the root group has it: sealed, under the epoch of the fences.
    pub volume: Arc<Volume>,
    /// Slot by slot what it holds, or why it was not fenced.
    pub lists: Vec<Result<List, storage::Error>>,
}

impl SealedVolume {
    /// The lists that can prove absence: those of fenced slots without damage.
    pub fn intact(&self) -> impl Iterator<Item = (SlotPlace, &List)> {
        let fenced = self.volume.slots.iter().zip(&self.lists);
        fenced.filter_map(|(place, list)| list.as_ref().ok().filter(|list| list.intact).map(|list| (*place, list)))
    }
}

/// A volume is not sealed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The root group did not raise the epoch, or it is not known whether it did; no slot was fenced.
    #[error("volume {volume} is not sealed: {error}")]
    Placement { volume: VolumeId, error: control::Error },
    /// The epoch is raised and some slots are fenced, but too few to say what was acknowledged.
    #[error("volume {volume}: {fenced} slots are fenced, {needed} are needed; last refusal: {last}")]
    TooFew { volume: VolumeId, fenced: usize, needed: usize, last: storage::Error },
}

/// Seal `volume`, or fence it again: the root group raises its epoch (unless it is sealed already), then every slot that
/// can be reached until `deadline` makes the fence durable and gives its list.
#[runtime::boxed]
pub async fn seal(
    control: &control::Client,
    storage: &storage::Client,
    volume: VolumeId,
    deadline: Instant,
) -> Result<SealedVolume, Error> {
    let refused = |error| Error::Placement { volume, error };
    let mut known = control.refresh_volume(volume, deadline).await.map_err(refused)?;
    while known.state != VolumeState::Sealed {
        // Another caller may raise the epoch in between. The command returns the volume as it is then.
        known = control.seal_volume(volume, known.epoch, deadline).await.map_err(refused)?;
    }
    let lists = join_all(known.slots.iter().zip(0..).map(|(place, slot)| {
        let at = SlotAddress { volume, generation: known.generation, slot: SlotIndex(slot) };
        storage.fence(*place, at, known.epoch, deadline)
    }))
    .await;
    let fenced = lists.iter().filter(|list| list.is_ok()).count();
    let needed = known.scheme.data();
    tracing::info!(%volume, epoch = %known.epoch, fenced, slots = lists.len(), "sealed a volume and fenced its slots");
    if fenced < needed
        && let Some(last) = lists.iter().rev().find_map(|list| list.as_ref().err().cloned())
    {
        runtime::probe!("repair: too few slots fenced");
        return Err(Error::TooFew { volume, fenced, needed, last });
    }
    Ok(SealedVolume { volume: known, lists })
}
