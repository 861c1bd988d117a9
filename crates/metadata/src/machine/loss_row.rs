//! The rows of [lost objects](crate::machine::losses), and how they go with their objects. The order of fields is a disk format.

use consensus::RowsMut;
use protocol::DriveId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

use crate::format::keys;
use crate::format::rows::{Read, write};
use crate::{Error, StoredPosition};

/// A version or an upload that cannot be read.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct LossRow {
    /// The number of its latest proof.
    pub proof: u64,
    /// Its unreadable parts; 0 for an object without parts. Never empty.
    pub parts: BTreeSet<u16>,
    pub drives: BTreeSet<DriveId>,
}

/// The partition's present or last search. The default is that of a partition without the row.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct SearchRow {
    /// Rises with each step of any search.
    pub step: u64,
    /// What the root group had lost, and the partition's last recovery, when the search began.
    pub cause: u64,
    pub recovery_number: u64,
    /// Where it goes on. `None` once it has ended.
    pub cursor: Option<StoredPosition>,
    /// Another search must follow.
    pub is_requested: bool,
    /// A loss has found no room since it began.
    pub has_overflowed: bool,
    /// How many proofs of losses were stored.
    pub proofs: u64,
}

impl SearchRow {
    pub(crate) fn of(rows: &impl Read) -> Result<SearchRow, Error> {
        Ok(rows.row(&[keys::LOSS_SEARCH])?.unwrap_or_default())
    }

    pub(crate) fn store(&self, rows: &mut RowsMut<'_>) {
        write(rows, &[keys::LOSS_SEARCH], self);
    }
}

/// The key for the version or upload in `row`. It begins with the position, so that a split divides these rows.
pub(crate) fn key(row: &[u8]) -> Vec<u8> {
    let (family, rest) = row.split_at(row.len().min(1));
    [&[keys::LOSSES], rest, family].concat()
}

/// The inverse of [`key`].
pub(crate) fn subject(key: &[u8]) -> Option<Vec<u8>> {
    key.split_last().filter(|(_, rest)| !rest.is_empty()).map(|(family, rest)| keys::in_family(*family, rest))
}

/// The version or upload in `row` goes. Returns whether it was lost.
pub(crate) fn forget(rows: &mut RowsMut<'_>, row: &[u8]) -> bool {
    let key = key(row);
    let was_lost = rows.get(&key).is_some();
    if was_lost {
        rows.remove(&key);
    }
    was_lost
}

/// One of its parts is replaced, or readable again.
pub(crate) fn forget_part(rows: &mut RowsMut<'_>, row: &[u8], part: u16) -> Result<(), Error> {
    let key = key(row);
    if let Some(mut loss) = rows.row::<LossRow>(&key)?
        && loss.parts.remove(&part)
    {
        if loss.parts.is_empty() { rows.remove(&key) } else { write(rows, &key, &loss) }
    }
    Ok(())
}

/// The upload in `row` completes. If it was lost, a search finds out whether its version is.
pub(crate) fn complete(rows: &mut RowsMut<'_>, row: &[u8]) -> Result<(), Error> {
    if forget(rows, row) {
        SearchRow { is_requested: true, ..SearchRow::of(rows)? }.store(rows);
    }
    Ok(())
}
