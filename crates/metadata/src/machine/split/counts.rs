//! The counts of a divided bucket until its foreign keys are pruned.
//!
//! Always holds: at the handover, the counts of parent and child add up to the bucket's. Each subtracts an estimate of what the other has
//! taken, which comes from the walk for the median. Pruning lowers the stored counts and the estimate alike, and ends with exact counts.

use consensus::RowsMut;
use protocol::{BucketId, ClassName};
use serde::{Deserialize, Serialize};

use crate::format::keys;
use crate::format::rows::{Read, write};
use crate::machine::bucket;
use crate::machine::owned::OwnedRows;
use crate::machine::tiers::{self, ColdAmounts};
use crate::machine::usage::weight::{self, ExcessWeight};
use crate::machine::usage::{self, Amount, Breakdown, UsageCounts};
use crate::{BucketUsage, Error};

/// The row of a bucket and some of its counts: during a freeze those of the lower part, and afterwards those of the foreign part.
const KEY: &[u8] = &[keys::RANGE, 0];

/// All that a partition counts of a bucket, or a part of that. A disk format.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct BucketCounts {
    pub(crate) usage: UsageCounts,
    pub(crate) excess_bytes: u64,
    pub(crate) cold: ColdAmounts,
}

/// A part of a divided bucket.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Lower,
    Upper,
}

impl BucketCounts {
    fn of(rows: &impl Read, bucket: BucketId) -> Result<BucketCounts, Error> {
        Ok(BucketCounts {
            usage: usage::of_buckets(rows, &[bucket])?.remove(0),
            excess_bytes: weight::of_buckets(rows, &[bucket])?[0].bytes,
            cold: tiers::of_buckets(rows, &[bucket])?[0],
        })
    }

    /// No count goes below 0.
    fn without(&self, other: &BucketCounts) -> BucketCounts {
        let (own, others) = (&self.usage.breakdown, &other.usage.breakdown);
        let of_class = |(class, amount): (&ClassName, &Amount)| {
            (*class, amount.saturating_sub(others.classes.get(class).copied().unwrap_or_default()))
        };
        let breakdown = Breakdown {
            noncurrent: own.noncurrent.saturating_sub(others.noncurrent),
            delete_markers: own.delete_markers.saturating_sub(others.delete_markers),
            part_bytes: own.part_bytes.saturating_sub(others.part_bytes),
            classes: own.classes.iter().map(of_class).filter(|(_, amount)| *amount != Amount::default()).collect(),
        };
        let (versions, uploads) =
            (self.usage.versions.saturating_sub(other.usage.versions), self.usage.uploads.saturating_sub(other.usage.uploads));
        BucketCounts {
            usage: UsageCounts { versions, uploads, breakdown, is_partial: true },
            excess_bytes: self.excess_bytes.saturating_sub(other.excess_bytes),
            cold: ColdAmounts {
                infrequent: self.cold.infrequent.saturating_sub(other.cold.infrequent),
                archive_instant: self.cold.archive_instant.saturating_sub(other.cold.archive_instant),
            },
        }
    }
}

pub(super) fn note_lower(rows: &mut RowsMut<'_>, bucket: BucketId, lower: BucketCounts) {
    write(rows, KEY, &(bucket, lower));
}

/// The freeze ends, and `side` becomes foreign. Writes since the walk count as the upper part's, where ascending keys go.
pub(super) fn note_foreign(rows: &mut RowsMut<'_>, side: Side) -> Result<(), Error> {
    let Some((bucket, lower)) = find(rows)? else { return Ok(()) };
    let all = BucketCounts::of(rows, bucket)?;
    let upper = all.without(&lower);
    write(rows, KEY, &(bucket, if side == Side::Upper { upper } else { all.without(&upper) }));
    Ok(())
}

/// Run `prune`, and take what it removes off the estimate.
pub(super) fn pruning<T>(rows: &mut RowsMut<'_>, prune: impl FnOnce(&mut RowsMut<'_>) -> Result<T, Error>) -> Result<T, Error> {
    let Some((bucket, foreign)) = find(rows)? else { return prune(rows) };
    let before = BucketCounts::of(rows, bucket)?;
    let done = prune(rows)?;
    let removed = before.without(&BucketCounts::of(rows, bucket)?);
    write(rows, KEY, &(bucket, foreign.without(&removed)));
    Ok(done)
}

pub(super) fn forget(rows: &mut RowsMut<'_>) {
    rows.remove(KEY);
}

/// [`bucket::usage`] of the owned keys.
pub(crate) fn totals(rows: &OwnedRows<'_, impl Read>, bucket: BucketId) -> Result<Option<BucketUsage>, Error> {
    let stored = bucket::usage(rows, bucket)?;
    let Some(BucketCounts { usage: UsageCounts { versions, uploads, .. }, .. }) = estimate(rows, bucket)? else { return Ok(stored) };
    Ok(stored.map(|stored| BucketUsage { objects: versions.objects, bytes: versions.bytes, uploads, ..stored }))
}

/// [`usage::of_buckets`] of the owned keys.
pub(crate) fn usage(rows: &OwnedRows<'_, impl Read>, buckets: &[BucketId]) -> Result<Vec<UsageCounts>, Error> {
    corrected(rows, buckets, usage::of_buckets(rows, buckets)?, |counts| counts.usage)
}

/// [`weight::of_buckets`] of the owned keys.
pub(crate) fn weights(rows: &OwnedRows<'_, impl Read>, buckets: &[BucketId]) -> Result<Vec<ExcessWeight>, Error> {
    corrected(rows, buckets, weight::of_buckets(rows, buckets)?, |counts| ExcessWeight { bytes: counts.excess_bytes, is_partial: true })
}

/// [`tiers::of_buckets`] of the owned keys.
pub(crate) fn cold_amounts(rows: &OwnedRows<'_, impl Read>, buckets: &[BucketId]) -> Result<Vec<ColdAmounts>, Error> {
    corrected(rows, buckets, tiers::of_buckets(rows, buckets)?, |counts| counts.cold)
}

fn corrected<T>(
    rows: &OwnedRows<'_, impl Read>,
    buckets: &[BucketId],
    stored: Vec<T>,
    pick: impl Fn(BucketCounts) -> T,
) -> Result<Vec<T>, Error> {
    buckets.iter().zip(stored).map(|(bucket, stored)| Ok(estimate(rows, *bucket)?.map_or(stored, &pick))).collect()
}

/// The counts of the owned keys, unless the stored ones are exact.
fn estimate(rows: &OwnedRows<'_, impl Read>, bucket: BucketId) -> Result<Option<BucketCounts>, Error> {
    if !rows.miscounts(bucket) {
        return Ok(None);
    }
    let foreign = find(rows)?.filter(|(of, _)| *of == bucket).map(|(_, foreign)| foreign).unwrap_or_default();
    Ok(Some(BucketCounts::of(rows, bucket)?.without(&foreign)))
}

fn find(rows: &impl Read) -> Result<Option<(BucketId, BucketCounts)>, Error> {
    rows.row(KEY)
}
