//! The weight of a bucket's metadata, which quotas on bytes limit.
//!
//! A version, a delete marker, an upload, and a part of an unfinished upload each weigh the bytes of their key, headers, tags, grants and
//! encryption context, and at least [`WEIGHT_MIN`]. The parts of a completed upload weigh nothing: all but one hold 5 MiB or more.
//!
//! Always holds: **Weights equal a scan**, as far as the cursor has come. The row leaves out the minimum of each version, marker and
//! upload, which follows from their numbers. So a PUT with little metadata neither reads nor writes it.

use consensus::RowsMut;
use protocol::encryption::Form;
use protocol::record::Headers;
use protocol::{BucketId, UploadId, Version};
use serde::{Deserialize, Serialize};
use std::ops::AddAssign;

use super::seed::{Tally, sum_parts};
use super::{BUCKETS_MAX, Sign, UsageCounts};
use crate::error::malformed;
use crate::format::command_versions::VERSION_6;
use crate::format::keys;
use crate::format::rows::{Read, UploadRow, decode_with, unreadable, write};
use crate::machine::bucket;
use crate::{Error, Extra, Upload};

/// The least weight, in bytes. It stands for what every row has besides. Stored counts depend on it.
pub const WEIGHT_MIN: u64 = 512;
/// The weight of one grant of an ACL.
const GRANT_BYTES: usize = 8;

/// The weight row of a bucket. Without one, nothing is counted yet. A disk format.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct WeightRow {
    /// What versions, markers and uploads weigh above the minimum, and all that parts weigh.
    pub excess_bytes: u64,
    /// Rows from this key on are not counted yet. `None`: all are.
    pub cursor: Option<Vec<u8>>,
}

/// What a partition answers of a weight row, or a sum of such.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ExcessWeight {
    pub bytes: u64,
    pub is_partial: bool,
}

/// What a bucket holds, or a sum of such.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct WeighedUsage {
    /// They are also partial while the weight lacks rows from before an upgrade.
    pub counts: UsageCounts,
    /// The weight of all metadata.
    pub metadata_bytes: u64,
}

/// The weight of a version or an upload, in bytes.
pub fn of(key: &str, headers: &Headers, tags: &[(String, String)], extra: &Extra) -> u64 {
    let Headers { content_type, content_encoding, content_language, content_disposition, cache_control, expires, user } = headers;
    let content = [content_type, content_encoding, content_language, content_disposition, cache_control, expires];
    let context = match extra.encryption.as_ref().map(|envelope| &envelope.form) {
        Some(Form::Kms { context, .. }) => context.as_slice(),
        _ => &[],
    };
    let content_bytes: usize = content.into_iter().flatten().map(String::len).sum();
    let pair_bytes: usize = user.iter().chain(tags).chain(context).map(|(name, value)| name.len() + value.len()).sum();
    let grant_bytes = extra.acl.grants.as_ref().map_or(0, Vec::len) * GRANT_BYTES;
    WEIGHT_MIN.max((key.len() + content_bytes + pair_bytes + grant_bytes) as u64)
}

/// The weight of a delete marker, in bytes.
pub fn of_marker(key: &str) -> u64 {
    WEIGHT_MIN.max(key.len() as u64)
}

/// The weight of an object or a marker, in bytes.
pub fn of_version(key: &str, version: &Version, extra: &Extra) -> u64 {
    match version {
        Version::Object(record) => of(key, &record.headers, &record.tags, extra),
        Version::Marker(_) => of_marker(key),
    }
}

/// A bucket gets its first row, so it is empty.
pub(super) fn begin(rows: &mut RowsMut<'_>, bucket: BucketId) {
    if rows.version() >= VERSION_6 {
        write(rows, &keys::weight(bucket), &WeightRow::default());
    }
}

/// The version in `row` changes its weight. One that comes or goes changes it from or to [`WEIGHT_MIN`].
pub(crate) fn change(rows: &mut RowsMut<'_>, bucket: BucketId, row: &[u8], from: u64, to: u64) -> Result<(), Error> {
    let sign = if from < to { Sign::Plus } else { Sign::Minus };
    adjust(rows, bucket, row, sign, from.abs_diff(to)).map(drop)
}

/// An upload begins.
pub(crate) fn begin_upload(rows: &mut RowsMut<'_>, bucket: BucketId, upload: &Upload) -> Result<(), Error> {
    add_to_upload(rows, bucket, &upload.key, upload.id, of(&upload.key, &upload.headers, &upload.tags, &upload.extra) - WEIGHT_MIN)
}

/// Each upload keeps its own sum, so that an abort need not read 10,000 parts.
pub(crate) fn add_to_upload(rows: &mut RowsMut<'_>, bucket: BucketId, key: &str, upload: UploadId, bytes: u64) -> Result<(), Error> {
    if adjust(rows, bucket, &keys::upload(bucket, key, upload), Sign::Plus, bytes)? {
        let sum: u64 = rows.row(&keys::upload_weight(upload))?.unwrap_or(0);
        write(rows, &keys::upload_weight(upload), &sum.saturating_add(bytes));
    }
    Ok(())
}

/// An upload is completed or aborted.
pub(super) fn end_upload(rows: &mut RowsMut<'_>, bucket: BucketId, key: &str, upload: UploadId) -> Result<(), Error> {
    let Some(bytes) = rows.row(&keys::upload_weight(upload))? else { return Ok(()) };
    rows.remove(&keys::upload_weight(upload));
    adjust(rows, bucket, &keys::upload(bucket, key, upload), Sign::Minus, bytes).map(drop)
}

/// The excess of each of `buckets`. One that is unknown here has none.
pub(crate) fn of_buckets(rows: &impl Read, buckets: &[BucketId]) -> Result<Vec<ExcessWeight>, Error> {
    if buckets.len() > BUCKETS_MAX {
        return Err(malformed("the weight of more than 1000 buckets"));
    }
    let of_bucket = |bucket: &BucketId| {
        Ok(match rows.row::<WeightRow>(&keys::weight(*bucket))? {
            Some(row) => ExcessWeight { bytes: row.excess_bytes, is_partial: row.cursor.is_some() },
            None => ExcessWeight { bytes: 0, is_partial: !bucket::is_empty(rows, *bucket) },
        })
    };
    buckets.iter().map(of_bucket).collect()
}

/// Change the bucket's excess by `bytes`, if it counts `row`. Returns whether it has changed.
fn adjust(rows: &mut RowsMut<'_>, bucket: BucketId, row: &[u8], sign: Sign, bytes: u64) -> Result<bool, Error> {
    if bytes == 0 {
        return Ok(false);
    }
    let found = rows.row::<WeightRow>(&keys::weight(bucket))?;
    let Some(mut weight) = found.filter(|weight| weight.cursor.as_deref().is_none_or(|cursor| row < cursor)) else { return Ok(false) };
    sign.apply(&mut weight.excess_bytes, bytes);
    write(rows, &keys::weight(bucket), &weight);
    Ok(true)
}

impl Tally for WeightRow {
    fn key(bucket: BucketId) -> Vec<u8> {
        keys::weight(bucket)
    }

    fn cursor(&mut self) -> &mut Option<Vec<u8>> {
        &mut self.cursor
    }

    fn count(&mut self, rows: &mut RowsMut<'_>, _: BucketId, row: &[u8], value: &[u8]) -> Result<u32, Error> {
        let (key, _) = keys::split(row).ok_or_else(|| unreadable(row, "its key is no key"))?;
        if row[0] == keys::OBJECTS {
            let (extra, version) = decode_with::<Version>(row, value)?;
            Sign::Plus.apply(&mut self.excess_bytes, of_version(&key, &version, &extra) - WEIGHT_MIN);
            return Ok(1);
        }
        let (extra, UploadRow { upload, .. }) = decode_with::<UploadRow>(row, value)?;
        let (parts, _) = sum_parts(rows, upload.id)?;
        let bytes = of(&key, &upload.headers, &upload.tags, &extra) - WEIGHT_MIN + u64::from(parts) * WEIGHT_MIN;
        if bytes > 0 {
            write(rows, &keys::upload_weight(upload.id), &bytes);
        }
        Sign::Plus.apply(&mut self.excess_bytes, bytes);
        Ok(1 + parts)
    }
}

impl WeighedUsage {
    pub(crate) fn new(mut counts: UsageCounts, excess: ExcessWeight) -> WeighedUsage {
        counts.is_partial |= excess.is_partial;
        let entries = counts.versions.objects + counts.breakdown.delete_markers + counts.uploads;
        WeighedUsage { metadata_bytes: entries.saturating_mul(WEIGHT_MIN).saturating_add(excess.bytes), counts }
    }
}

impl AddAssign<&WeighedUsage> for WeighedUsage {
    fn add_assign(&mut self, other: &WeighedUsage) {
        self.counts += &other.counts;
        Sign::Plus.apply(&mut self.metadata_bytes, other.metadata_bytes);
    }
}

impl AddAssign<&ExcessWeight> for ExcessWeight {
    fn add_assign(&mut self, other: &ExcessWeight) {
        Sign::Plus.apply(&mut self.bytes, other.bytes);
        self.is_partial = self.is_partial || other.is_partial;
    }
}
