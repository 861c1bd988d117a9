//! Counts the buckets that are older than usage rows or weight rows, in bounded steps. The cursor lies in the rows, so a repeated step
//! counts nothing twice.

use consensus::RowsMut;
use protocol::{BucketId, UploadId};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{BUCKETS_MAX, Sign, UsageRow, decode_bytes};
use crate::Error;
use crate::format::keys;
use crate::format::rows::{BucketRow, BucketState, PartHead, Read, decode, decode_head, extra_of, unreadable, write};

/// Most rows of one step. The parts of its last upload may exceed that.
const ROWS_MAX: u32 = 1000;

/// A row that sums up the versions and uploads of a bucket. The default has counted all of an empty bucket.
pub(crate) trait Tally: Default + Serialize + DeserializeOwned {
    fn key(bucket: BucketId) -> Vec<u8>;
    /// Rows from this key on are not counted yet. `None`: all are.
    fn cursor(&mut self) -> &mut Option<Vec<u8>>;
    /// Add the version or upload in `row`. Returns the number of rows read.
    fn count(&mut self, rows: &mut RowsMut<'_>, bucket: BucketId, row: &[u8], value: &[u8]) -> Result<u32, Error>;
}

/// The first bucket from `from` on that is not counted, with `true`; or where to look further, with `false`. `None`: all are counted.
pub(crate) fn find<T: Tally>(rows: &impl Read, mut from: BucketId) -> Result<Option<(BucketId, bool)>, Error> {
    for _ in 0..BUCKETS_MAX {
        match next_bucket::<T>(rows, from)? {
            None => return Ok(None),
            Some((bucket, Some(_))) => return Ok(Some((bucket, true))),
            Some((bucket, None)) => from = after(bucket),
        }
    }
    Ok(Some((from, false)))
}

/// Count up to `rows_max` more rows, in the buckets from `from` on.
pub(crate) fn step<T: Tally>(rows: &mut RowsMut<'_>, mut from: BucketId, rows_max: u32) -> Result<(), Error> {
    let mut budget = rows_max.min(runtime::shrinkable("seeded-rows", ROWS_MAX, 3));
    while budget > 0
        && let Some((bucket, uncounted)) = next_bucket::<T>(rows, from)?
    {
        if let Some(mut usage) = uncounted {
            while budget > 0 && usage.cursor().is_some() {
                budget = budget.saturating_sub(count_next(rows, bucket, &mut usage)?);
            }
            write(rows, &T::key(bucket), &usage);
        }
        (from, budget) = (after(bucket), budget.saturating_sub(1));
    }
    Ok(())
}

/// The first bucket from `from` on, with its tally if there is more to count.
fn next_bucket<T: Tally>(rows: &impl Read, from: BucketId) -> Result<Option<(BucketId, Option<T>)>, Error> {
    let Some((key, value)) = rows.first_in(&keys::bucket(from), &keys::family(keys::BUCKETS).end) else { return Ok(None) };
    let bucket = keys::bucket_in(&key).ok_or_else(|| unreadable(&key, "its key names no bucket"))?;
    let exists = decode::<BucketRow>(&key, &value)?.state != BucketState::Removed;
    let mut usage = rows.row(&T::key(bucket))?.unwrap_or_else(|| {
        let mut uncounted = T::default();
        *uncounted.cursor() = Some(Vec::new());
        uncounted
    });
    Ok(Some((bucket, (exists && usage.cursor().is_some()).then_some(usage))))
}

/// Move the cursor over one version or upload, or to the end. Returns the number of rows read.
fn count_next(rows: &mut RowsMut<'_>, bucket: BucketId, usage: &mut impl Tally) -> Result<u32, Error> {
    let Some(cursor) = usage.cursor().take() else { return Ok(0) };
    let ranges = [keys::OBJECTS, keys::UPLOADS].map(|family| keys::prefixed(family, bucket, ""));
    let Some((row, value)) = ranges.iter().find_map(|range| rows.first(cursor.as_slice().max(range.start.as_slice()), &range.end)) else {
        return Ok(1);
    };
    *usage.cursor() = Some(keys::next(&row));
    usage.count(rows, bucket, &row, &value)
}

impl Tally for UsageRow {
    fn key(bucket: BucketId) -> Vec<u8> {
        keys::usage(bucket)
    }

    fn cursor(&mut self) -> &mut Option<Vec<u8>> {
        &mut self.cursor
    }

    fn count(&mut self, rows: &mut RowsMut<'_>, bucket: BucketId, row: &[u8], value: &[u8]) -> Result<u32, Error> {
        if row[0] == keys::OBJECTS {
            let (key, _) = keys::split(row).ok_or_else(|| unreadable(row, "its key is no key"))?;
            let is_current = rows.first(&keys::versions(bucket, &key).start, row).is_none();
            self.breakdown.count_version(decode_bytes(row, value)?, extra_of(row, value)?.class, is_current, Sign::Plus);
            return Ok(1);
        }
        let (_, upload) = keys::upload_of(row).ok_or_else(|| unreadable(row, "its key is no key"))?;
        let (parts, bytes) = sum_parts(rows, upload)?;
        write(rows, &keys::upload_bytes(upload), &bytes);
        Sign::Plus.apply(&mut self.breakdown.part_bytes, bytes);
        Ok(1 + parts)
    }
}

/// The number of an upload's parts, and their bytes.
pub(super) fn sum_parts(rows: &impl Read, upload: UploadId) -> Result<(u32, u64), Error> {
    let (range, mut sizes) = (keys::parts(upload, 0), Vec::new());
    rows.visit(&range.start, &range.end, &mut |key, value| {
        sizes.push(decode_head::<PartHead<'_>>(key, value).map(|part| part.bytes));
        true
    });
    sizes.into_iter().try_fold((0, 0), |(parts, bytes), size| Ok((parts + 1, bytes + size?)))
}

fn after(bucket: BucketId) -> BucketId {
    BucketId(bucket.0.saturating_add(1))
}
