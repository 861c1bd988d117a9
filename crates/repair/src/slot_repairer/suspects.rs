//! A comparison may meet a referenced blob that no rebuild of its slot can supply: too few slots have it, or this one has its tombstone.
//! Usually such a *suspect* is garbage whose collection was interrupted. Otherwise an object is lost or short, and only a search of the
//! records can name it.
//!
//! Always holds: garbage and uploads in flight start no search.

use super::SlotRepairer;
use protocol::BlobId;
use std::collections::BTreeSet;
use storage::Slot;

/// Most blobs in each set. One live suspect is enough to have all records searched.
const BLOBS_MAX: usize = 250_000;

/// The suspects of one drive.
#[derive(Default)]
pub(super) struct SuspectBlobs {
    unchecked: BTreeSet<BlobId>,
    /// Those that have started a search, so that the next comparison starts no other.
    searched: BTreeSet<BlobId>,
}

impl SuspectBlobs {
    pub(super) fn add(&mut self, blobs: Vec<BlobId>) {
        let room = BLOBS_MAX.saturating_sub(self.unchecked.len());
        self.unchecked.extend(blobs.into_iter().filter(|blob| !self.searched.contains(blob)).take(room));
    }
}

impl SlotRepairer {
    /// Those of `blobs` that are referenced, and have no shard in `slot`.
    pub(super) async fn referenced_without_shard(&self, slot: &Slot, blobs: Vec<BlobId>) -> Result<Vec<BlobId>, String> {
        let absent = slot.without(blobs).await.map_err(|error| error.to_string())?;
        // The slot is asked again behind the references: an upload may have completed in between.
        slot.without(self.named_now(absent).await?).await.map_err(|error| error.to_string())
    }

    /// Start a search if one of the new `suspects` is live. Returns whether a search for this drive's suspects may still be running.
    pub(super) async fn check_suspects(&self, suspects: &mut SuspectBlobs) -> Result<bool, String> {
        let SuspectBlobs { unchecked, searched } = suspects;
        if !unchecked.is_empty() {
            let inventory = self.inventory();
            let walk = inventory.walk_garbage(|page| {
                page.iter().for_each(|(_, garbage)| _ = unchecked.remove(&garbage.blob));
                !unchecked.is_empty()
            });
            walk.await.map_err(|error| error.to_string())?;
            // An entry may have left its queue before that was read.
            let live = self.named_now(unchecked.iter().copied().collect()).await?;
            unchecked.clear();
            if !live.is_empty() {
                tracing::warn!(blobs = live.len(), "objects may lack shards that no rebuild can supply; searching all records");
                self.losses.suspect(&self.control);
                searched.extend(live.into_iter().take(BLOBS_MAX.saturating_sub(searched.len())));
            }
        }
        Ok(!searched.is_empty() && self.losses.suspicion().is_some())
    }
}
