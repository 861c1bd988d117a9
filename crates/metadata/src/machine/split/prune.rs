//! Removes foreign rows, by the rules of their [families], in bounded steps.
//!
//! Always holds:
//! - **Pruning deletes no object.** Another partition has the rows. So it ignores locks, holds and the bucket's state, and it makes no
//!   revision, event, garbage, task or held bytes. Counts and indexes go down with their rows.
//! - The first step shrinks the complete range, before any row goes.
//! - No row is left without what it depends on: tasks go before their versions, parts before their upload or version, buckets last.

use consensus::RowsMut;
use protocol::{Body, BucketId, Revision, Version};

use super::counts;
use crate::Error;
use crate::error::stale;
use crate::format::keys;
use crate::format::range::Range;
use crate::format::rows::{BucketRow, GarbageContent, decode_with, unreadable};
use crate::machine::ownership::{PruneStage, Pruning, SplitPhase, SplitState};
use crate::machine::usage::weight::{self, WEIGHT_MIN};
use crate::machine::usage::{self, Sign};
use crate::machine::{bucket, events, families, garbage, pieces, replication, tiers};

/// A step ends with the entry that reaches this many rows. An entry is at most one step of the garbage queue.
const ROWS_MAX: usize = 256;

/// One step. Returns whether no foreign row is left.
pub(crate) fn step(rows: &mut RowsMut<'_>, range: &Range) -> Result<bool, Error> {
    step_of(rows, range, runtime::shrinkable("pruned-rows", ROWS_MAX, 2))
}

pub(crate) fn step_of(rows: &mut RowsMut<'_>, range: &Range, rows_max: usize) -> Result<bool, Error> {
    let state = SplitState::of(rows)?;
    if state.ownership.range != *range || state.awaits_range || matches!(state.phase, SplitPhase::Inactive { .. }) {
        return stale();
    }
    let Some(Pruning { through, stage }) = state.pruning else { return Ok(true) };
    let stage = counts::pruning(rows, |rows| {
        let (mut stage, mut room) = (Some(stage), rows_max);
        while let Some(present) = stage.take_if(|_| room > 0) {
            let (next, cost) = advance(rows, range, through, present)?;
            (stage, room) = (next, room.saturating_sub(cost));
        }
        Ok(stage)
    })?;
    let is_done = stage.is_none();
    if is_done {
        counts::forget(rows);
    }
    SplitState { complete: range.clone(), pruning: stage.map(|stage| Pruning { through, stage }), ..state }.store(rows);
    Ok(is_done)
}

/// Deal with one entry, or end the stage. Returns where to go on, and the number of rows that it took.
fn advance(rows: &mut RowsMut<'_>, range: &Range, through: Revision, stage: PruneStage) -> Result<(Option<PruneStage>, usize), Error> {
    let (next, cost) = match stage {
        PruneStage::Tasks if replication::prune_one(rows, range)? => (PruneStage::Tasks, 1),
        PruneStage::Tasks => (PruneStage::Events(vec![keys::EVENTS]), 0),
        PruneStage::Events(at) => match events::queue::prune_one(rows, range, through, &at)? {
            Some(at) => (PruneStage::Events(at), 1),
            None => (PruneStage::Garbage(vec![keys::GARBAGE]), 0),
        },
        PruneStage::Garbage(at) => match garbage::prune_one(rows, range, through, &at)? {
            Some((at, cost)) => (PruneStage::Garbage(at), cost),
            // After the tasks, which queues wait for, and before their versions.
            None if replication::prune_outcome(rows, range)? => (PruneStage::Garbage(at), 1),
            None => (PruneStage::Keys, 0),
        },
        PruneStage::Keys => match families::foreign_keys(range).find_map(|foreign| rows.first(&foreign.start, &foreign.end)) {
            Some((row, value)) => (PruneStage::Keys, remove_of_key(rows, &row, &value)?),
            None => (PruneStage::Buckets, 0),
        },
        PruneStage::Buckets if replication::prune_discarded(rows)? => (PruneStage::Buckets, ROWS_MAX),
        PruneStage::Buckets => {
            let Some((row, _)) = families::foreign_buckets(range).find_map(|foreign| rows.first(&foreign.start, &foreign.end)) else {
                return Ok((None, 0));
            };
            rows.remove(&row);
            (PruneStage::Buckets, 1)
        }
    };
    Ok((Some(next), cost))
}

/// Remove a row that is sorted by position, or some of its parts. Returns the number of rows removed.
fn remove_of_key(rows: &mut RowsMut<'_>, row: &[u8], value: &[u8]) -> Result<usize, Error> {
    if !matches!(row[0], keys::OBJECTS | keys::UPLOADS) {
        rows.remove(row);
        return Ok(1);
    }
    let (bucket, (key, _)) = keys::bucket_in(row).zip(keys::split(row)).ok_or_else(|| unreadable(row, "its key is no key"))?;
    let mut totals = bucket::find(rows, bucket)?.ok_or_else(|| unreadable(row, "its bucket has no row"))?;
    let removed = match keys::upload_of(row) {
        Some((_, upload)) => {
            let (removed, has_more) = garbage::forget_step(rows, &GarbageContent::Upload(upload), u16::MAX)?;
            if !has_more {
                rows.remove(row);
                totals.uploads = totals.uploads.saturating_sub(1);
                usage::end_upload(rows, bucket, &key, upload)?;
            }
            removed
        }
        None => remove_version(rows, (bucket, &key), &mut totals, row, value)?,
    };
    bucket::store(rows, bucket, &totals);
    Ok(1 + removed)
}

/// Returns the number of parts, blobs and pieces removed. The version stays while it has more.
fn remove_version(
    rows: &mut RowsMut<'_>,
    (bucket, key): (BucketId, &str),
    totals: &mut BucketRow,
    row: &[u8],
    value: &[u8],
) -> Result<usize, Error> {
    let ((extra, version), mut removed) = (decode_with::<Version>(row, value)?, 0);
    if let Version::Object(record) = &version {
        let content = match &record.body {
            Body::Inline(_) => GarbageContent::Blobs(Vec::new()),
            Body::Blobs(blobs) => GarbageContent::Blobs(blobs.clone()),
            Body::Parts { upload, .. } => GarbageContent::Upload(*upload),
        };
        let has_more;
        (removed, has_more) = garbage::forget_step(rows, &content, u16::MAX)?;
        if has_more {
            return Ok(removed);
        }
        tiers::forget(rows, row, extra.class, record.bytes)?;
        (totals.objects, totals.bytes) = (totals.objects.saturating_sub(1), totals.bytes.saturating_sub(record.bytes));
    }
    rows.remove(row);
    removed += pieces::remove(rows, &extra, &version);
    usage::count_version(rows, (bucket, key), totals, &version, &extra, Sign::Minus)?;
    weight::change(rows, bucket, row, weight::of_version(key, &version, &extra), WEIGHT_MIN)?;
    Ok(removed)
}
