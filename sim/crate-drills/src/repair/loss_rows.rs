//! [`LossRows`]: what a scripted partition has recorded of lost and short objects, and of the search for them.

use metadata::losses::{LossCommand, RecordedLoss};
use metadata::{StoredEntry, StoredPosition};
use protocol::BlobId;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The position of `PartitionReply::Losses` in its enum.
const LOSSES: u8 = 2;

#[derive(Default)]
pub(super) struct LossRows {
    /// By the row of their object. Each names only the part that was recorded last.
    pub lost: BTreeMap<Vec<u8>, RecordedLoss>,
    pub short: BTreeSet<BlobId>,
    /// A search is owed that has not begun.
    pub is_requested: bool,
    cursor: Option<StoredPosition>,
    cause: u64,
    step: u64,
    proofs: u64,
}

impl LossRows {
    /// `record_at` looks up a record of the partition. Returns whether the command had the effect that it names.
    pub(super) fn apply(&mut self, command: LossCommand, record_at: impl Fn(&StoredPosition) -> Option<StoredEntry>) -> bool {
        match command {
            LossCommand::Record { at, blob, drives } => {
                let Some(StoredEntry { bucket, key, .. }) = record_at(&at).filter(|record| record.blobs.contains(&blob)) else {
                    return false;
                };
                self.proofs += 1;
                return self.lost.insert(at.row.clone(), RecordedLoss { at, bucket, key, drives, proof: self.proofs }).is_none();
            }
            LossCommand::Clear { at, proof } if self.lost.get(&at.row).is_some_and(|loss| loss.proof == proof) => {
                self.lost.remove(&at.row);
            }
            LossCommand::RequestSearch => self.is_requested = true,
            LossCommand::Explain { requests_search } => self.is_requested |= requests_search,
            LossCommand::BeginSearch { step, cause } if step == self.step => {
                self.step += 1;
                self.cause = cause;
                self.cursor = Some(StoredPosition::default());
                self.is_requested = false;
            }
            LossCommand::AdvanceSearch { step, next, is_partial } if step == self.step => {
                self.step += 1;
                self.cursor = next;
                self.is_requested |= is_partial;
            }
            LossCommand::Clear { .. } | LossCommand::BeginSearch { .. } | LossCommand::AdvanceSearch { .. } => return false,
        }
        true
    }

    /// The reply with the first `max` losses. Only a real partition can build a `LossPage`, so this has its fields in their order.
    pub(super) fn page(&self, max: u32) -> impl Serialize + use<> {
        let entries = Vec::from_iter(self.lost.values().take(max as usize).cloned());
        let has_overflowed = false;
        let next = None::<Vec<u8>>;
        (LOSSES, self.lost.len() as u64, has_overflowed, entries, next, self.step, self.cause, self.cursor.clone(), self.is_requested)
    }
}
