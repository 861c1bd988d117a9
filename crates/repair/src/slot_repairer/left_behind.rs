//! Decides which blobs a fill takes over among those that only stray slots list. Stray slots get no tombstones, so most were deleted.
//!
//! A reference does not prove that such a blob lives. Its garbage entry may be about to leave the queue, or a split may have left a copy of
//! its row behind. The collector would never come back for it.

use super::fill_error::{FillError, stuck};
use super::{ANSWER_WAIT, SlotRepairer};
use crate::references::trust;
use control::trust::{Distrust, Purpose};
use protocol::{BlobId, VolumeId};
use runtime::time::now;
use std::collections::BTreeSet;

/// Entries per page of a garbage queue.
const GARBAGE_PAGE: u32 = 256;

/// Blobs of a volume that the garbage queues list.
pub(super) struct QueuedGarbage {
    pub blobs: BTreeSet<BlobId>,
    /// All queues were read to their end.
    is_complete: bool,
}

/// How much a fill relies on stray slots.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Urgency {
    /// An intact slot moves. In doubt the move is abandoned.
    Move,
    /// Redundancy or last copies wait for the fill. In doubt a blob is kept: at worst the audit deletes it.
    Rebuild,
    /// The layout's lists are incomplete, so they show no deletion. Garbage is kept too.
    Rescue,
}

impl SlotRepairer {
    /// Those of `blobs` that the new slot must get. No slot of the layout lists any of them.
    pub(super) async fn still_needed(
        &self,
        volume: VolumeId,
        blobs: BTreeSet<BlobId>,
        urgency: Urgency,
    ) -> Result<BTreeSet<BlobId>, FillError> {
        if blobs.is_empty() {
            return Ok(blobs);
        }
        let (mut needed, mut is_in_doubt) = (self.named(blobs.iter().copied()).await?, false);
        if !needed.is_empty() && urgency != Urgency::Rescue {
            let garbage = self.fetch_garbage(volume).await;
            let is_exact = garbage.is_complete && self.partitions().are_pruned(ANSWER_WAIT).await == Ok(true);
            // An entry may have left its queue before that was read.
            needed.retain(|blob| !garbage.blobs.contains(blob));
            needed = self.named(needed.into_iter()).await?;
            is_in_doubt = !is_exact && !needed.is_empty();
        }
        // After a group recovery, an unreferenced blob may be all that is left of an acknowledged write.
        match trust(&self.control, Purpose::References, &self.partitions(), 0).await {
            Ok(_) => {}
            Err(Distrust::Unknown(error)) => return Err(stuck(error)),
            Err(_) => return Ok(blobs),
        }
        if is_in_doubt && urgency == Urgency::Move {
            return Err(stuck(format!("the partitions cannot tell yet whether {} blobs in its former file were deleted", needed.len())));
        }
        Ok(needed)
    }

    /// Reads the queues for at most [`ANSWER_WAIT`]. A queue shows only the next step of each entry, but later steps have no tombstones
    /// yet. Before giving up a blob, check that the partitions are trusted: a lost command may have locked its object.
    pub(super) async fn fetch_garbage(&self, volume: VolumeId) -> QueuedGarbage {
        let (deadline, page) = (now() + ANSWER_WAIT, runtime::shrinkable("garbage-page", GARBAGE_PAGE, 16));
        let (mut cover, mut blobs, mut is_complete) = (self.partitions().cover_in_turn(), BTreeSet::new(), true);
        loop {
            let visit = match cover.next_visit() {
                Ok(Some(visit)) => visit,
                end => return QueuedGarbage { blobs, is_complete: is_complete && end.is_ok() },
            };
            let (mut after, mut is_at_end) = (None, false);
            while !is_at_end
                && now() < deadline
                && let Ok(entries) = visit.walks.garbage(visit.partition, after, page, deadline).await
            {
                (after, is_at_end) = (entries.last().map(|last| last.id), entries.is_empty());
                blobs.extend(entries.iter().flat_map(|entry| &entry.blobs).filter(|blob| blob.volume == volume).map(|blob| blob.blob));
            }
            is_complete &= is_at_end;
        }
    }
}
