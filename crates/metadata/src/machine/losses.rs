//! The objects of a partition that cannot be read, and the search for them. The order of fields and variants is a format.
//!
//! Always holds:
//! - **A loss has an object.** It is recorded only while its version or upload references the blob, and goes with that row.
//! - **A loss changes nothing else.** It makes no revision, and no command deletes or serves anything because of it.
//! - **Only a whole search settles a debt.** That search began after the cause, the recovery or the request, and could check every
//!   page. It ends early only when the rows overflow, and another one is owed once half of them are gone.
//! - **An explanation lasts as long as its losses.** A lost drive, a recovery, rot or a raised doubt *explains* all losses of the partition,
//!   until none is left and no search is owed. So does an upgrade, for the losses that came before it. Once its search has ended,
//!   it covers only the losses that have rows.

use consensus::RowsMut;
use protocol::{BlobRef, BucketId, DriveId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

use crate::error::malformed;
use crate::format::command_versions::{VERSION_8, VERSION_9};
use crate::format::keys;
use crate::format::rows::{Read, decode, unreadable, write};
use crate::machine::loss_row::{self, LossRow, SearchRow};
use crate::machine::owned::OwnedRows;
use crate::machine::{recovery_mark, stored};
use crate::{Error, StoredPosition};

/// Most lost objects that a partition records.
pub(crate) const ROWS_MAX: u64 = 10_000;
/// Most of them in one reply.
const PAGE_MAX: u32 = 256;
/// Most drives that one names.
const DRIVES_MAX: usize = 32;
/// More than the key of any row.
const CURSOR_BYTES_MAX: usize = 4096;
/// The row that exists while nothing explains the losses.
const UNEXPLAINED: [u8; 2] = [keys::LOSS_SEARCH, 1];
/// The row that exists during a search whose new findings nothing explains, whatever explains the recorded losses.
const UNEXPLAINED_SEARCH: [u8; 2] = [keys::LOSS_SEARCH, 2];

/// The comments say when the reply is `true`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LossCommand {
    /// `blob` of the entry `at` is proved lost. True if its object got a row just now.
    Record { at: StoredPosition, blob: BlobRef, drives: BTreeSet<DriveId> },
    /// All blobs of the entry were read, after [`RecordedLoss::proof`] was. True unless that proof is outdated.
    Clear { at: StoredPosition, proof: u64 },
    /// Owe a search that begins after this command. Always true.
    RequestSearch,
    /// Begin a search for `cause`, in place of any other. True unless [`LossPage::step`] is outdated.
    BeginSearch { step: u64, cause: u64 },
    /// The losses from the cursor up to `next`, or to the end, are recorded; with `is_partial`, as far as they could be checked. True
    /// unless `step` is outdated.
    AdvanceSearch { step: u64, next: Option<StoredPosition>, is_partial: bool },
    /// The recorded losses are explained; with `requests_search`, also those that a new search finds. Always true. Needs level 10.
    Explain { requests_search: bool },
}

/// A version or an upload that cannot be read.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RecordedLoss {
    /// Its first unreadable part.
    pub at: StoredPosition,
    pub bucket: BucketId,
    pub key: String,
    /// Drives that were declared lost, and may have what is missing.
    pub drives: BTreeSet<DriveId>,
    /// Changes whenever the loss is proved again.
    pub proof: u64,
}

/// What a partition knows of its losses, with some of them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LossPage {
    /// The recorded losses of the whole partition.
    pub objects: u64,
    /// More were found than could be recorded.
    pub has_overflowed: bool,
    pub entries: Vec<RecordedLoss>,
    /// The cursor of the next page, if there is one.
    pub next: Option<Vec<u8>>,
    /// The state of the search, as its commands name it.
    pub step: u64,
    cause: u64,
    cursor: Option<StoredPosition>,
    needs_new_search: bool,
}

impl LossPage {
    /// Whether objects may be lost that are not recorded yet. `cause` stands for what the root group has lost by now; 0 for nothing.
    pub fn owes_search(&self, cause: u64) -> bool {
        self.needs_new_search || self.cursor.is_some() || self.cause != cause
    }

    /// Where the search for `cause` goes on, in the order of [`Walks::classed`](crate::Walks::classed). `None` if none is under way.
    pub fn search_cursor(&self, cause: u64) -> Option<&StoredPosition> {
        self.cursor.as_ref().filter(|_| self.cause == cause)
    }
}

/// The cursor of the [`LossPage`] that begins with the loss of the version or upload at `at`, if that is recorded.
pub fn cursor_at(at: &StoredPosition) -> Vec<u8> {
    loss_row::key(&at.row)
}

pub(crate) fn apply(rows: &mut RowsMut<'_>, command: LossCommand, rows_max: u64) -> Result<bool, Error> {
    let search = SearchRow::of(rows)?;
    if rows.version() >= VERSION_8 {
        let has_new_cause = match &command {
            LossCommand::BeginSearch { step, cause } => *step == search.step && !has_searched_for(rows, &search, *cause)?,
            command => matches!(command, LossCommand::Explain { .. }),
        };
        if has_new_cause {
            rows.remove(&UNEXPLAINED);
            rows.remove(&UNEXPLAINED_SEARCH);
        } else if is_at_rest(&OwnedRows::of(rows)?, &search) {
            write(rows, &UNEXPLAINED, &());
        } else if command == LossCommand::RequestSearch && is_settled(&search) {
            write(rows, &UNEXPLAINED_SEARCH, &());
        }
    }
    let changed = match command {
        LossCommand::Explain { requests_search } => SearchRow { is_requested: search.is_requested || requests_search, ..search },
        LossCommand::Record { at, blob, drives } => return record(rows, &at, blob, drives, rows_max),
        LossCommand::Clear { at, proof } => return clear(rows, &at, proof),
        LossCommand::RequestSearch => SearchRow { is_requested: true, ..search },
        LossCommand::BeginSearch { step, cause } if step == search.step => {
            let (cursor, recovery_number) = (Some(StoredPosition::default()), last_recovery(rows)?);
            SearchRow { step: step + 1, cause, recovery_number, cursor, is_requested: false, has_overflowed: false, ..search }
        }
        LossCommand::AdvanceSearch { next: Some(next), .. } if next.row.len() > CURSOR_BYTES_MAX => {
            return Err(malformed("the cursor is longer than any row's key"));
        }
        LossCommand::AdvanceSearch { step, next, is_partial } if step == search.step && search.cursor.is_some() => {
            SearchRow { step: step + 1, cursor: next, is_requested: search.is_requested || is_partial, ..search }
        }
        LossCommand::BeginSearch { .. } | LossCommand::AdvanceSearch { .. } => return Ok(false),
    };
    if rows.version() >= VERSION_8 && is_settled(&changed) {
        rows.remove(&UNEXPLAINED_SEARCH);
    }
    changed.store(rows);
    Ok(true)
}

/// Whether nothing would explain a loss of the entry `at`. `cause` is as in [`LossPage::owes_search`].
pub(crate) fn are_unexplained(rows: &impl Read, at: &StoredPosition, cause: u64) -> Result<bool, Error> {
    let search = SearchRow::of(rows)?;
    let are_explained_recorded = is_settled(&search) || rows.bytes(&UNEXPLAINED_SEARCH).is_some();
    let is_new = are_explained_recorded && rows.bytes(&cursor_at(at)).is_none();
    Ok(has_searched_for(rows, &search, cause)? && (is_new || rows.bytes(&UNEXPLAINED).is_some()))
}

/// Whether no drive was lost and no group recovered since the last search began.
fn has_searched_for(rows: &impl Read, search: &SearchRow, cause: u64) -> Result<bool, Error> {
    Ok(search.cause == cause && search.recovery_number == last_recovery(rows)?)
}

/// Whether the last search has recorded all that it found, and no other is requested.
fn is_settled(search: &SearchRow) -> bool {
    !search.is_requested && !search.has_overflowed && search.cursor.is_none()
}

/// Whether no loss is known or sought.
fn is_at_rest(rows: &impl Read, search: &SearchRow) -> bool {
    let all = keys::family(keys::LOSSES);
    is_settled(search) && rows.first_in(&all.start, &all.end).is_none()
}

fn record(rows: &mut RowsMut<'_>, at: &StoredPosition, blob: BlobRef, drives: BTreeSet<DriveId>, rows_max: u64) -> Result<bool, Error> {
    let owned = OwnedRows::of(rows)?;
    let at = &if rows.version() >= VERSION_9 { stored::followed(&owned, at)? } else { at.clone() };
    let key = loss_row::key(&at.row);
    if !stored::list(&owned, at, 1)?.entries.first().is_some_and(|entry| entry.at == *at && entry.blobs.contains(&blob)) {
        return Ok(false);
    }
    let (mut search, known) = (SearchRow::of(&owned)?, owned.row::<LossRow>(&key)?);
    let is_new = known.is_none();
    if is_new && (search.has_overflowed || count(&owned, keys::LOSSES) >= rows_max) {
        SearchRow { has_overflowed: true, cursor: None, ..search }.store(rows);
        return Ok(false);
    }
    search.proofs += 1;
    let mut loss = LossRow { proof: search.proofs, ..known.unwrap_or_default() };
    loss.parts.insert(at.part);
    loss.drives = loss.drives.union(&drives).copied().take(DRIVES_MAX).collect();
    write(rows, &key, &loss);
    search.store(rows);
    Ok(is_new)
}

fn clear(rows: &mut RowsMut<'_>, at: &StoredPosition, proof: u64) -> Result<bool, Error> {
    let is_latest = OwnedRows::of(rows)?.row::<LossRow>(&loss_row::key(&at.row))?.is_some_and(|loss| loss.proof == proof);
    if is_latest {
        loss_row::forget_part(rows, &at.row, at.part)?;
    }
    Ok(is_latest)
}

pub(crate) fn page(rows: &impl Read, from: &[u8], max: u32, rows_max: u64) -> Result<LossPage, Error> {
    let (all, mut entries, mut next) = (keys::family(keys::LOSSES), Vec::new(), None);
    rows.visit(from.clamp(&all.start[..], &all.end[..]), &all.end, &mut |key, value| {
        match entries.len() < max.min(PAGE_MAX) as usize {
            true => entries.push(entry(key, value)),
            false => next = Some(key.to_vec()),
        }
        next.is_none()
    });
    let SearchRow { step, cause, recovery_number, cursor, is_requested, has_overflowed, .. } = SearchRow::of(rows)?;
    let (objects, is_recovered) = (count(rows, keys::LOSSES), recovery_number != last_recovery(rows)?);
    let needs_new_search = is_requested || is_recovered || (has_overflowed && objects <= rows_max / 2);
    let (entries, cursor) = (entries.into_iter().collect::<Result<_, _>>()?, cursor.filter(|_| !is_recovered));
    Ok(LossPage { objects, has_overflowed, entries, next, step, cause, cursor, needs_new_search })
}

fn entry(row_key: &[u8], value: &[u8]) -> Result<RecordedLoss, Error> {
    let LossRow { proof, parts, drives } = decode(row_key, value)?;
    let at = loss_row::subject(row_key).zip(parts.first()).map(|(row, part)| StoredPosition { row, part: *part });
    let named = at.zip(keys::bucket_in(row_key)).zip(keys::split(row_key));
    let ((at, bucket), (key, _)) = named.ok_or_else(|| unreadable(row_key, "it names no part of an object"))?;
    Ok(RecordedLoss { at, bucket, key, drives, proof })
}

/// No total is stored, because a split would have to divide it.
pub(crate) fn count(rows: &impl Read, family: u8) -> u64 {
    let all = keys::family(family);
    let mut count = 0;
    rows.visit(&all.start, &all.end, &mut |_, _| {
        count += 1;
        true
    });
    count
}

fn last_recovery(rows: &impl Read) -> Result<u64, Error> {
    Ok(recovery_mark::mark(rows)?.map_or(0, |(number, _)| number))
}
