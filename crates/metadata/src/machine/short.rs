//! A blob is *short* if it can be read, but lacks shards that no rebuild brings back. That happens when lost metadata undoes a deletion
//! whose tombstones have reached some slots. The mover replaces such a blob with a whole copy. The order of fields and variants is a format.
//!
//! Always holds:
//! - Only blobs that their version or part still references are listed.
//! - No write of a client looks at these rows. So a row outlives its blobs, until the partition's leader clears it.

use consensus::RowsMut;
use protocol::{BlobId, ClassName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

use crate::format::command_versions::VERSION_9;
use crate::format::keys;
use crate::format::rows::{Read, decode, unreadable, write};
use crate::machine::loss_row::{self, SearchRow};
use crate::machine::owned::OwnedRows;
use crate::machine::{losses, stored};
use crate::{Error, StoredEntry, StoredPosition};

/// Most rows in one reply.
const PAGE_ROWS: usize = 16;

/// A change of the row of the version or part `at`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ShortCommand {
    /// These blobs are short. If the partition has no room for another row, it owes a search instead.
    Record { at: StoredPosition, blobs: BTreeSet<BlobId> },
    /// Forget these blobs, and those that are no longer referenced.
    Clear { at: StoredPosition, blobs: BTreeSet<BlobId> },
}

/// Some of a partition's short rows.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ShortPage {
    /// The rows of the whole partition.
    pub rows: u64,
    /// Versions and parts with only their short blobs, and their classes.
    pub entries: Vec<(StoredEntry, ClassName)>,
    /// The rows whose blobs are no longer referenced.
    pub outdated: Vec<StoredPosition>,
    /// The cursor of the next page, if there is one.
    pub next: Option<Vec<u8>>,
}

pub(crate) fn apply(rows: &mut RowsMut<'_>, command: ShortCommand, rows_max: u64) -> Result<(), Error> {
    let (ShortCommand::Record { at, blobs } | ShortCommand::Clear { at, blobs }) = &command;
    let owned = OwnedRows::of(rows)?;
    let is_record = matches!(command, ShortCommand::Record { .. });
    let at = &if is_record && rows.version() >= VERSION_9 { stored::followed(&owned, at)? } else { at.clone() };
    let key = key(at);
    let known: BTreeSet<BlobId> = owned.row(&key)?.unwrap_or_default();
    let short = if is_record { &known | blobs } else { &known - blobs };
    let kept = referenced(&owned, at, &short)?;
    let is_full = kept.is_some() && known.is_empty() && losses::count(&owned, keys::SHORT) >= rows_max;
    // The blobs of a completed upload live on under its version, where only a search finds them.
    let may_have_completed = !short.is_empty() && at.row.first() == Some(&keys::UPLOADS) && owned.bytes(&at.row).is_none();
    if is_full || may_have_completed {
        SearchRow { is_requested: true, ..SearchRow::of(rows)? }.store(rows);
    }
    match kept {
        Some((entry, _)) if !is_full => write(rows, &key, &BTreeSet::from_iter(entry.blobs.iter().map(|named| named.blob))),
        None if !known.is_empty() => rows.remove(&key),
        _ => {}
    }
    Ok(())
}

pub(crate) fn page(rows: &impl Read, from: &[u8]) -> Result<ShortPage, Error> {
    let all = keys::family(keys::SHORT);
    let mut page = ShortPage { rows: losses::count(rows, keys::SHORT), ..ShortPage::default() };
    let mut from = from.clamp(&all.start[..], &all.end[..]).to_vec();
    while let Some((key, value)) = rows.first_in(&from, &all.end) {
        if page.entries.len() + page.outdated.len() == PAGE_ROWS {
            page.next = Some(from);
            break;
        }
        let at = position(&key).ok_or_else(|| unreadable(&key, "it names no part of an object"))?;
        match referenced(rows, &at, &decode(&key, &value)?)? {
            Some(entry) => page.entries.push(entry),
            None => page.outdated.push(at),
        }
        from = keys::next(&key);
    }
    Ok(page)
}

/// The entry `at` with those of `blobs` that it references. `None` if there are none.
fn referenced(rows: &impl Read, at: &StoredPosition, blobs: &BTreeSet<BlobId>) -> Result<Option<(StoredEntry, ClassName)>, Error> {
    let Some((mut entry, class)) = stored::list_classed(rows, at, 1)?.entries.into_iter().next() else { return Ok(None) };
    entry.blobs.retain(|named| blobs.contains(&named.blob));
    Ok((entry.at == *at && !entry.blobs.is_empty()).then_some((entry, class)))
}

/// Whether any part of the version in `row` has a short row.
pub(crate) fn has_row(rows: &impl Read, row: &[u8]) -> bool {
    let [first, last] = [0, u16::MAX].map(|part| key(&StoredPosition { row: row.to_vec(), part }));
    rows.first_in(&first, &keys::next(&last)).is_some()
}

fn key(at: &StoredPosition) -> Vec<u8> {
    [keys::in_family(keys::SHORT, &loss_row::key(&at.row)), at.part.to_be_bytes().to_vec()].concat()
}

fn position(key: &[u8]) -> Option<StoredPosition> {
    let (rest, part) = key.split_last_chunk()?;
    Some(StoredPosition { row: loss_row::subject(rest)?, part: u16::from_be_bytes(*part) })
}
