//! What a split does to links and tasks.
//!
//! Always holds: a task keeps its position in its queue, so the versions of each key are sent in the same order as without the split.

use consensus::RowsMut;
use protocol::BucketId;

use super::links::{forget, sweep};
use super::rows::{TaskCounts, VersionPlace, first_keys, links_of, number_in, store_links};
use crate::Error;
use crate::format::keys;
use crate::format::range::{Position, Range};
use crate::machine::families::{self, FamilyRule};

/// Discard the links of one foreign bucket, or remove one task of a foreign key. False if there is none. Nothing is sent until then.
pub(crate) fn prune_one(rows: &mut RowsMut<'_>, range: &Range) -> Result<bool, Error> {
    let mut foreign = families::foreign_buckets(range).filter(|foreign| foreign.start[0] == keys::LINKS);
    if let Some((row, _)) = foreign.find_map(|foreign| rows.first(&foreign.start, &foreign.end)) {
        forget(rows, BucketId(number_in(&row)?))?;
        return Ok(true);
    }
    prune_linked(rows, range, &[keys::PENDING_TASKS, keys::FAILED_TASKS])
}

/// Remove one outcome or note of a foreign key. False if there is none. There may be as many as versions, so no queue waits for this.
pub(crate) fn prune_outcome(rows: &mut RowsMut<'_>, range: &Range) -> Result<bool, Error> {
    prune_linked(rows, range, &Vec::from_iter(families::of(FamilyRule::ByLinkedKey)))
}

/// Remove a batch of the rows of discarded links. False if there are none. No worker does it for a partition that has no link left.
pub(crate) fn prune_discarded(rows: &mut RowsMut<'_>) -> Result<bool, Error> {
    if first_keys(rows, &keys::family(keys::DISCARDED_LINKS), 1).is_empty() { Ok(false) } else { sweep(rows).map(|()| true) }
}

/// Remove one row of a foreign key from one of `families`. False if there is none.
fn prune_linked(rows: &mut RowsMut<'_>, range: &Range, families: &[u8]) -> Result<bool, Error> {
    for (border, is_low) in [(&range.low, true), (&range.high, false)] {
        if let Some(border) = border
            && prune_beyond(rows, border, is_low, families)?
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The same in the bucket of `border`, for the keys up to it or above it.
fn prune_beyond(rows: &mut RowsMut<'_>, border: &Position, is_low: bool, families: &[u8]) -> Result<bool, Error> {
    let behind = VersionPlace::of(&keys::after_key(keys::OBJECTS, border.bucket, &border.key));
    let mut links = links_of(rows, border.bucket)?;
    for link in &mut links {
        for &family in families {
            let (all, behind) = (link.id.rows(family), link.id.row(family, &behind));
            let Some(row) = first_keys(rows, &if is_low { all.start..behind } else { behind..all.end }, 1).pop() else { continue };
            // A task takes its index row and its count with it.
            if link.remove(rows, &VersionPlace::of(&row))?.is_some() {
                store_links(rows, border.bucket, &links);
            }
            rows.remove(&row);
            return Ok(true);
        }
    }
    Ok(false)
}

/// The rows become a child's. What was sent counts for the parent.
pub(crate) fn forget_sent(rows: &mut RowsMut<'_>) -> Result<(), Error> {
    let mut left = keys::family(keys::LINKS);
    while let Some(row) = first_keys(rows, &left, 1).pop() {
        let bucket = BucketId(number_in(&row)?);
        let mut links = links_of(rows, bucket)?;
        links.iter_mut().for_each(|link| link.sent = TaskCounts::default());
        store_links(rows, bucket, &links);
        left.start = keys::next(&row);
    }
    Ok(())
}
