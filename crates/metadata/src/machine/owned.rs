//! [`OwnedRows`]: the rows of a partition without the foreign ones.
//!
//! Always holds: **Foreign rows do not show.** Every query, and every command that scans keys, reads through this view. So from the moment
//! its range narrows, a partition lists, expires and counts as empty exactly as it will after pruning.

use bytes::Bytes;
use protocol::BucketId;
use std::ops;

use crate::Error;
use crate::format::range::Range;
use crate::format::rows::Read;
use crate::machine::families;
use crate::machine::ownership::SplitState;

/// Hides the foreign rows of the families that are sorted by position or by bucket.
pub(crate) struct OwnedRows<'a, R> {
    rows: &'a R,
    /// The partition's range, while it has foreign rows.
    unpruned: Option<Range>,
    /// Sorted, and without overlap.
    hidden: Vec<ops::Range<Vec<u8>>>,
}

impl<'a, R: Read> OwnedRows<'a, R> {
    pub(crate) fn of(rows: &'a R) -> Result<OwnedRows<'a, R>, Error> {
        Ok(OwnedRows::new(rows, SplitState::find(rows)?.as_ref()))
    }

    /// `state` is the row `B` of `rows`.
    pub(crate) fn new(rows: &'a R, state: Option<&SplitState>) -> OwnedRows<'a, R> {
        let unpruned = state.filter(|state| state.pruning.is_some()).map(|state| state.ownership.range.clone());
        let mut hidden: Vec<_> =
            unpruned.iter().flat_map(|range| families::foreign_keys(range).chain(families::foreign_buckets(range))).collect();
        hidden.sort_by(|one, other| one.start.cmp(&other.start));
        OwnedRows { rows, unpruned, hidden }
    }

    /// Whether the rows of a family that is not hidden may still hold something of this foreign key.
    pub(crate) fn hides(&self, bucket: BucketId, key: &str) -> bool {
        self.unpruned.as_ref().is_some_and(|range| !range.contains(bucket, key))
    }

    /// Whether the counts of `bucket` may include foreign keys.
    pub(crate) fn miscounts(&self, bucket: BucketId) -> bool {
        self.unpruned.as_ref().is_some_and(|range| range.divides(bucket))
    }

    /// The intervals of `from..to` that show, in order.
    fn shown<'b>(&'b self, from: &'b [u8], to: &'b [u8]) -> impl DoubleEndedIterator<Item = (&'b [u8], &'b [u8])> {
        let gaps = (0..=self.hidden.len()).map(move |index| {
            let start = index.checked_sub(1).map_or(from, |before| from.max(&self.hidden[before].end[..]));
            (start, self.hidden.get(index).map_or(to, |hidden| to.min(&hidden.start[..])))
        });
        gaps.filter(|(start, end)| start < end)
    }
}

impl<R: Read> Read for OwnedRows<'_, R> {
    fn bytes(&self, key: &[u8]) -> Option<Bytes> {
        if self.hidden.iter().any(|hidden| &hidden.start[..] <= key && key < &hidden.end[..]) { None } else { self.rows.bytes(key) }
    }

    fn first_in(&self, from: &[u8], to: &[u8]) -> Option<(Bytes, Bytes)> {
        self.shown(from, to).find_map(|(from, to)| self.rows.first_in(from, to))
    }

    fn last_in(&self, from: &[u8], to: &[u8]) -> Option<(Bytes, Bytes)> {
        self.shown(from, to).rev().find_map(|(from, to)| self.rows.last_in(from, to))
    }

    fn visit(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) {
        let mut goes_on = true;
        for (from, to) in self.shown(from, to) {
            self.rows.visit(from, to, &mut |key, value| {
                goes_on = visit(key, value);
                goes_on
            });
            if !goes_on {
                return;
            }
        }
    }
}
