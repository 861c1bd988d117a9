//! Counts the buckets that are older than usage rows, in bounded steps. The cursor lies in the rows, so a repeated step counts nothing twice.

use consensus::RowsMut;
use protocol::{BucketId, UploadId};

use super::{BUCKETS_MAX, Sign, UsageRow, decode_bytes};
use crate::rows::{BucketRow, BucketState, PartHead, Read, decode, decode_head, extra_of, unreadable, write};
use crate::{Error, keys};

/// Most rows of one step. The parts of its last upload may exceed that.
const ROWS_MAX: u32 = 1000;

/// The first bucket from `from` on that is not counted, with `true`; or where to look further, with `false`. `None`: all are counted.
pub(crate) fn find(rows: &impl Read, mut from: BucketId) -> Result<Option<(BucketId, bool)>, Error> {
    for _ in 0..BUCKETS_MAX {
        match next_bucket(rows, from)? {
            None => return Ok(None),
            Some((bucket, Some(_))) => return Ok(Some((bucket, true))),
            Some((bucket, None)) => from = after(bucket),
        }
    }
    Ok(Some((from, false)))
}

/// Count up to `rows_max` more rows, in the buckets from `from` on.
pub(crate) fn step(rows: &mut RowsMut<'_>, mut from: BucketId, rows_max: u32) -> Result<(), Error> {
    let mut budget = rows_max.min(ROWS_MAX);
    while budget > 0
        && let Some((bucket, uncounted)) = next_bucket(rows, from)?
    {
        if let Some(mut usage) = uncounted {
            while budget > 0 && usage.cursor.is_some() {
                budget = budget.saturating_sub(count_next(rows, bucket, &mut usage)?);
            }
            write(rows, &keys::usage(bucket), &usage);
        }
        (from, budget) = (after(bucket), budget.saturating_sub(1));
    }
    Ok(())
}

/// The first bucket from `from` on, with its usage row if there is more to count.
fn next_bucket(rows: &impl Read, from: BucketId) -> Result<Option<(BucketId, Option<UsageRow>)>, Error> {
    let Some((key, value)) = rows.first_in(&keys::bucket(from), &keys::family(keys::BUCKETS).end) else { return Ok(None) };
    let bucket = keys::bucket_in(&key).ok_or_else(|| unreadable(&key, "its key names no bucket"))?;
    let exists = decode::<BucketRow>(&key, &value)?.state != BucketState::Removed;
    let usage = rows.row(&keys::usage(bucket))?.unwrap_or_else(|| UsageRow { cursor: Some(Vec::new()), ..UsageRow::default() });
    Ok(Some((bucket, (exists && usage.cursor.is_some()).then_some(usage))))
}

/// Move the cursor over one version or upload, or to the end. Returns the number of rows read.
fn count_next(rows: &mut RowsMut<'_>, bucket: BucketId, usage: &mut UsageRow) -> Result<u32, Error> {
    let Some(cursor) = usage.cursor.take() else { return Ok(0) };
    let ranges = [keys::OBJECTS, keys::UPLOADS].map(|family| keys::prefixed(family, bucket, ""));
    let Some((row, value)) = ranges.iter().find_map(|range| rows.first(cursor.as_slice().max(range.start.as_slice()), &range.end)) else {
        return Ok(1);
    };
    usage.cursor = Some(keys::next(&row));
    if row[0] == keys::OBJECTS {
        let (key, _) = keys::split(&row).ok_or_else(|| unreadable(&row, "its key is no key"))?;
        let is_current = rows.first(&keys::versions(bucket, &key).start, &row).is_none();
        usage.breakdown.count_version(decode_bytes(&row, &value)?, extra_of(&row, &value)?.class, is_current, Sign::Plus);
        return Ok(1);
    }
    let (_, upload) = keys::upload_of(&row).ok_or_else(|| unreadable(&row, "its key is no key"))?;
    let (parts, bytes) = sum_parts(rows, upload)?;
    write(rows, &keys::upload_bytes(upload), &bytes);
    Sign::Plus.apply(&mut usage.breakdown.part_bytes, bytes);
    Ok(1 + parts)
}

/// The number of an upload's parts, and their bytes.
fn sum_parts(rows: &impl Read, upload: UploadId) -> Result<(u32, u64), Error> {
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
