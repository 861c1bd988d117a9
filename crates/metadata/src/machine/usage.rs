//! What a bucket holds in one partition, without a scan. The bucket's own row has the totals, and its usage row has the [`Breakdown`].
//!
//! Always holds: **Counts equal a scan.** The breakdown is the sum over the versions and uploads whose rows lie before the usage row's
//! cursor. A bucket that is opened under command version 4 has no cursor: all its rows count. An older one is counted by [`seed`], and
//! meanwhile a write changes the breakdown only if the cursor has passed its row.
//!
//! The breakdown leaves out what follows from the totals. So a PUT of class STANDARD without versioning writes no additional row.

pub(crate) mod seed;
pub mod weight;

use consensus::RowsMut;
use protocol::{BucketId, ClassName, UploadId, Version, Versioning};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::AddAssign;

use crate::error::malformed;
use crate::format::command_versions::VERSION_4;
use crate::format::keys;
use crate::format::rows::{BucketRow, Read, VersionHead, decode_head, write};
use crate::machine::bucket;
use crate::{Error, Extra};

/// Most buckets in one query.
pub(crate) const BUCKETS_MAX: usize = 1000;

/// A number of versions, and their bytes as clients see them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Amount {
    pub objects: u64,
    pub bytes: u64,
}

/// The counts that the row of a bucket lacks. A disk format.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Breakdown {
    /// Versions behind a newer version or marker.
    pub noncurrent: Amount,
    pub delete_markers: u64,
    /// Bytes of the parts of unfinished uploads.
    pub part_bytes: u64,
    /// Versions by class, without STANDARD and without empty classes.
    pub classes: BTreeMap<ClassName, Amount>,
}

/// What a bucket holds in one partition, or a sum of such.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UsageCounts {
    /// All versions that are no markers.
    pub versions: Amount,
    /// Unfinished uploads.
    pub uploads: u64,
    pub breakdown: Breakdown,
    /// The breakdown still lacks rows from before an upgrade; the other fields are exact then. Or a split has divided the bucket, and all
    /// are estimates until its foreign rows are pruned.
    pub is_partial: bool,
}

/// The usage row of a bucket. Without one, nothing is counted yet.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UsageRow {
    pub breakdown: Breakdown,
    /// Rows from this key on are not counted yet. `None`: all are.
    pub cursor: Option<Vec<u8>>,
}

/// Whether something comes or goes.
#[derive(Clone, Copy)]
pub(crate) enum Sign {
    Plus,
    Minus,
}

/// A bucket gets its first row, so it is empty.
pub(crate) fn begin(rows: &mut RowsMut<'_>, bucket: BucketId) {
    if rows.version() >= VERSION_4 {
        write(rows, &keys::usage(bucket), &UsageRow::default());
    }
    weight::begin(rows, bucket);
}

/// The bucket is removed.
pub(crate) fn forget(rows: &mut RowsMut<'_>, bucket: BucketId) {
    for key in [keys::usage(bucket), keys::weight(bucket)] {
        if rows.get(&key).is_some() {
            rows.remove(&key);
        }
    }
}

/// Count a version whose row is about to be written, or was just removed.
pub(crate) fn count_version(
    rows: &mut RowsMut<'_>,
    (bucket, key): (BucketId, &str),
    bucket_row: &BucketRow,
    version: &Version,
    extra: &Extra,
    sign: Sign,
) -> Result<(), Error> {
    let class = extra.class;
    if bucket_row.versioning == Versioning::Unversioned && class == ClassName::Standard {
        return Ok(());
    }
    let (own, all) = (keys::version(bucket, key, extra.ranked_id(bucket, version.revision())), keys::versions(bucket, key));
    let newest_other = rows.first(&all.start, &all.end);
    let is_current = newest_other.as_ref().is_none_or(|(other, _)| own[..] < other[..]);
    let bytes = if let Version::Object(record) = version { Some(record.bytes) } else { None };
    adjust(rows, bucket, &own, |breakdown| breakdown.count_version(bytes, class, is_current, sign))?;
    // The version below is covered, or becomes current again.
    if let Some((other, value)) = newest_other.filter(|_| is_current)
        && let Some(bytes) = decode_bytes(&other, &value)?
    {
        adjust(rows, bucket, &other, |breakdown| breakdown.noncurrent.count(bytes, sign))?;
    }
    Ok(())
}

/// The version in `row`, of `bytes`, changes its class.
pub(crate) fn count_transition(
    rows: &mut RowsMut<'_>,
    bucket: BucketId,
    row: &[u8],
    bytes: u64,
    from: ClassName,
    to: ClassName,
) -> Result<(), Error> {
    let change = |breakdown: &mut Breakdown| {
        breakdown.count_class(bytes, from, Sign::Minus);
        breakdown.count_class(bytes, to, Sign::Plus);
    };
    adjust(rows, bucket, row, change).map(drop)
}

/// A part of `bytes` replaces one of `old_bytes`. Each upload keeps its own sum, so that an abort need not read 10,000 parts.
pub(crate) fn count_part(
    rows: &mut RowsMut<'_>,
    bucket: BucketId,
    key: &str,
    upload: UploadId,
    old_bytes: u64,
    bytes: u64,
) -> Result<(), Error> {
    let changed = |sum: u64| sum.saturating_sub(old_bytes).saturating_add(bytes);
    if adjust(rows, bucket, &keys::upload(bucket, key, upload), |breakdown| breakdown.part_bytes = changed(breakdown.part_bytes))? {
        let sum = rows.row(&keys::upload_bytes(upload))?.unwrap_or(0);
        write(rows, &keys::upload_bytes(upload), &changed(sum));
    }
    Ok(())
}

/// An upload is completed or aborted.
pub(crate) fn end_upload(rows: &mut RowsMut<'_>, bucket: BucketId, key: &str, upload: UploadId) -> Result<(), Error> {
    weight::end_upload(rows, bucket, key, upload)?;
    let Some(bytes) = rows.row(&keys::upload_bytes(upload))? else { return Ok(()) };
    rows.remove(&keys::upload_bytes(upload));
    adjust(rows, bucket, &keys::upload(bucket, key, upload), |breakdown| Sign::Minus.apply(&mut breakdown.part_bytes, bytes)).map(drop)
}

/// The counts of each of `buckets`. One that is unknown here holds nothing.
pub(crate) fn of_buckets(rows: &impl Read, buckets: &[BucketId]) -> Result<Vec<UsageCounts>, Error> {
    if buckets.len() > BUCKETS_MAX {
        return Err(malformed("the usage of more than 1000 buckets"));
    }
    let of_bucket = |bucket: &BucketId| {
        let Some(BucketRow { objects, bytes, uploads, .. }) = bucket::find(rows, *bucket)? else { return Ok(UsageCounts::default()) };
        let row = rows.row::<UsageRow>(&keys::usage(*bucket))?;
        let is_partial = row.as_ref().map_or_else(|| !bucket::is_empty(rows, *bucket), |row| row.cursor.is_some());
        Ok(UsageCounts { versions: Amount { objects, bytes }, uploads, breakdown: row.unwrap_or_default().breakdown, is_partial })
    };
    buckets.iter().map(of_bucket).collect()
}

/// Change the breakdown if it counts `row`. Returns whether it does.
fn adjust(rows: &mut RowsMut<'_>, bucket: BucketId, row: &[u8], change: impl FnOnce(&mut Breakdown)) -> Result<bool, Error> {
    let found = rows.row::<UsageRow>(&keys::usage(bucket))?;
    let Some(mut usage) = found.filter(|usage| usage.cursor.as_deref().is_none_or(|cursor| row < cursor)) else { return Ok(false) };
    let before = usage.breakdown.clone();
    change(&mut usage.breakdown);
    if usage.breakdown != before {
        write(rows, &keys::usage(bucket), &usage);
    }
    Ok(true)
}

/// The size of the version in a row; `None` for a marker.
fn decode_bytes(row: &[u8], value: &[u8]) -> Result<Option<u64>, Error> {
    Ok(if let VersionHead::Object(record) = decode_head(row, value)? { Some(record.bytes) } else { None })
}

impl Sign {
    /// A wrong count must never stop a replica, so it saturates.
    pub(crate) fn apply(self, count: &mut u64, by: u64) {
        *count = match self {
            Sign::Plus => count.saturating_add(by),
            Sign::Minus => count.saturating_sub(by),
        };
    }
}

impl Amount {
    /// What is left without `other`; no less than nothing.
    pub fn saturating_sub(self, other: Amount) -> Amount {
        Amount { objects: self.objects.saturating_sub(other.objects), bytes: self.bytes.saturating_sub(other.bytes) }
    }

    fn count(&mut self, bytes: u64, sign: Sign) {
        sign.apply(&mut self.objects, 1);
        sign.apply(&mut self.bytes, bytes);
    }
}

impl AddAssign for Amount {
    fn add_assign(&mut self, other: Amount) {
        Sign::Plus.apply(&mut self.objects, other.objects);
        Sign::Plus.apply(&mut self.bytes, other.bytes);
    }
}

impl Breakdown {
    pub(crate) fn count_version(&mut self, bytes: Option<u64>, class: ClassName, is_current: bool, sign: Sign) {
        let Some(bytes) = bytes else { return sign.apply(&mut self.delete_markers, 1) };
        self.count_class(bytes, class, sign);
        if !is_current {
            self.noncurrent.count(bytes, sign);
        }
    }

    fn count_class(&mut self, bytes: u64, class: ClassName, sign: Sign) {
        if class != ClassName::Standard {
            self.classes.entry(class).or_default().count(bytes, sign);
            self.classes.retain(|_, amount| amount.objects > 0);
        }
    }
}

impl UsageCounts {
    /// Bytes of all versions and of all parts of unfinished uploads.
    pub fn bytes(&self) -> u64 {
        self.versions.bytes.saturating_add(self.breakdown.part_bytes)
    }

    /// The versions of each class that has any, warmest first.
    pub fn classes(&self) -> impl Iterator<Item = (ClassName, Amount)> {
        let standard = self.breakdown.classes.values().copied().fold(self.versions, Amount::saturating_sub);
        (standard.objects > 0).then_some((ClassName::Standard, standard)).into_iter().chain(self.breakdown.classes.clone())
    }
}

impl AddAssign<&UsageCounts> for UsageCounts {
    fn add_assign(&mut self, UsageCounts { versions, uploads, breakdown, is_partial }: &UsageCounts) {
        self.versions += *versions;
        self.uploads += uploads;
        self.is_partial |= is_partial;
        self.breakdown.noncurrent += breakdown.noncurrent;
        self.breakdown.delete_markers += breakdown.delete_markers;
        self.breakdown.part_bytes += breakdown.part_bytes;
        for (class, amount) in &breakdown.classes {
            *self.breakdown.classes.entry(*class).or_default() += *amount;
        }
    }
}
