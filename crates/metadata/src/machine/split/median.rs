//! Finds the position that halves a partition's rows by bytes, in one walk of bounded steps and with bounded memory.
//!
//! Always holds: a key is never divided, and each part gets at least a tenth. Writes during the walk only make the halves less even.

use protocol::{Body, BucketId, Version};
use serde::{Deserialize, Serialize};

use super::counts::BucketCounts;
use crate::Error;
use crate::format::keys;
use crate::format::range::Position;
use crate::format::rows::{Read, UploadRow, decode_with, unreadable};
use crate::machine::usage::weight::{self, WEIGHT_MIN};
use crate::machine::usage::{Amount, Sign};
use crate::machine::{pieces, tiers};

/// Most samples of one step, and that a search keeps between steps.
const SAMPLES_MAX: usize = 256;
/// One step reads about so much.
const STEP_BYTES: u64 = 1 << 20;
/// About what a part takes, with the index row of its blob. The walk does not read parts.
const PART_BYTES: u64 = 160;

/// Where to split a partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Median {
    /// The last position of the lower part.
    pub at: Position,
    /// What the walk has counted of its bucket, up to there.
    pub lower: BucketCounts,
}

/// Where a walk goes on, and what it has counted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MedianCursor {
    /// The next row of objects, and of uploads.
    from: [Vec<u8>; 2],
    /// The last key so far. It may have more rows.
    last: Median,
    bytes: u64,
    /// `bytes` at the last sample, and the least distance to the next.
    sampled_bytes: u64,
    spacing_bytes: u64,
}

/// The reply to one step.
#[derive(Serialize, Deserialize)]
pub(crate) struct MedianPage {
    /// Ends of keys, each with the bytes up to there.
    samples: Vec<(u64, Median)>,
    cursor: MedianCursor,
    is_last: bool,
}

/// The caller's side of a walk.
pub(crate) struct MedianSearch {
    samples: Vec<(u64, Median)>,
    pub cursor: MedianCursor,
}

/// One step, over versions and uploads together in the order of their positions.
pub(crate) fn measure(rows: &impl Read, mut cursor: MedianCursor) -> Result<MedianPage, Error> {
    let all = [keys::OBJECTS, keys::UPLOADS].map(keys::family);
    let peek = |index: usize, from: &[u8]| rows.first_in(from.max(&all[index].start[..]), &all[index].end);
    let mut ahead = [0, 1].map(|index| peek(index, &cursor.from[index]));
    let (mut samples, mut read_bytes) = (Vec::new(), 0);
    while samples.len() < SAMPLES_MAX && read_bytes < runtime::shrinkable("median-bytes", STEP_BYTES, 1 << 10) {
        let rows_ahead = ahead.iter().enumerate().filter_map(|(index, found)| Some((index, found.clone()?)));
        let Some((index, (row, value))) = rows_ahead.min_by(|(_, (one, _)), (_, (other, _))| one[1..].cmp(&other[1..])) else {
            return Ok(MedianPage { samples, cursor, is_last: true });
        };
        let (bucket, (key, _)) = keys::bucket_in(&row).zip(keys::split(&row)).ok_or_else(|| unreadable(&row, "its key is no key"))?;
        samples.extend(cursor.enter(Position::new(bucket, key)));
        let dependent_bytes =
            if index == 0 { cursor.last.count_version(rows, &row, &value)? } else { cursor.last.count_upload(rows, &row, &value)? };
        let row_bytes = (row.len() + value.len()) as u64;
        (read_bytes, cursor.bytes) = (read_bytes + row_bytes, cursor.bytes.saturating_add(row_bytes + dependent_bytes));
        cursor.from[index] = keys::next(&row);
        ahead[index] = peek(index, &cursor.from[index]);
    }
    Ok(MedianPage { samples, cursor, is_last: false })
}

impl MedianCursor {
    /// Go to the position of the next row. Returns the end of the key before, if a sample is due.
    fn enter(&mut self, at: Position) -> Option<(u64, Median)> {
        // A row that was written behind the walk counts for the last key.
        if at <= self.last.at {
            return None;
        }
        let sample = (self.bytes.saturating_sub(self.sampled_bytes) >= self.spacing_bytes).then(|| (self.bytes, self.last.clone()));
        if sample.is_some() {
            self.sampled_bytes = self.bytes;
        }
        if at.bucket != self.last.at.bucket {
            self.last.lower = BucketCounts::default();
        }
        self.last.at = at;
        sample
    }
}

impl Median {
    /// A split at `at` without a walk. Until it is pruned, the child counts all that the bucket of `at` holds now.
    pub fn uncounted(at: Position) -> Median {
        Median { at, lower: BucketCounts::default() }
    }

    /// Returns about the bytes of its parts or pieces.
    fn count_version(&mut self, rows: &impl Read, row: &[u8], value: &[u8]) -> Result<u64, Error> {
        let ((extra, version), counts) = (decode_with::<Version>(row, value)?, &mut self.lower);
        counts.excess_bytes += weight::of_version(&self.at.key, &version, &extra) - WEIGHT_MIN;
        let is_current = rows.first_in(&keys::versions(self.at.bucket, &self.at.key).start, row).is_none();
        let piece_bytes = pieces::bytes_of(&extra, &version) as u64;
        let record = version.record();
        counts.usage.breakdown.count_version(record.as_ref().map(|record| record.bytes), extra.class, is_current, Sign::Plus);
        let Some(record) = record else { return Ok(0) };
        let own = Amount { objects: 1, bytes: record.bytes };
        counts.usage.versions += own;
        if tiers::is_tiered(extra.class, record.bytes)
            && let Some(class) = tiers::cold_class(rows, row)?
        {
            *counts.cold.of(class) += own;
        }
        Ok(if let Body::Parts { parts, .. } = &record.body { parts.len() as u64 * PART_BYTES } else { piece_bytes })
    }

    /// Returns about the bytes of its parts.
    fn count_upload(&mut self, rows: &impl Read, row: &[u8], value: &[u8]) -> Result<u64, Error> {
        let (id, counts) = (decode_with::<UploadRow>(row, value)?.1.upload.id, &mut self.lower);
        let excess_bytes: u64 = rows.row(&keys::upload_weight(id))?.unwrap_or(0);
        counts.usage.uploads += 1;
        Sign::Plus.apply(&mut counts.usage.breakdown.part_bytes, rows.row(&keys::upload_bytes(id))?.unwrap_or(0));
        counts.excess_bytes += excess_bytes;
        Ok(excess_bytes / WEIGHT_MIN * PART_BYTES)
    }
}

impl MedianSearch {
    pub(crate) fn new() -> MedianSearch {
        let last = Median::uncounted(Position::new(BucketId(0), ""));
        MedianSearch {
            samples: Vec::new(),
            cursor: MedianCursor { from: Default::default(), last, bytes: 0, sampled_bytes: 0, spacing_bytes: 1 },
        }
    }

    /// Take in a step. Returns whether it was the last.
    pub(crate) fn take(&mut self, page: MedianPage) -> bool {
        self.samples.extend(page.samples);
        self.cursor = page.cursor;
        if self.samples.len() > SAMPLES_MAX {
            let (spacing_bytes, mut due_bytes) = (self.cursor.bytes.div_ceil(SAMPLES_MAX as u64 / 2), 0);
            self.samples.retain(|(bytes, _)| {
                let is_due = *bytes >= due_bytes;
                if is_due {
                    due_bytes = bytes + spacing_bytes;
                }
                is_due
            });
            self.cursor.spacing_bytes = spacing_bytes;
        }
        page.is_last
    }

    /// Whether the walk has left `at` behind.
    pub(crate) fn has_passed(&self, at: &Position) -> bool {
        self.cursor.last.at > *at
    }

    /// A split at `at`, with the counts of the nearest sample below it.
    pub(crate) fn counted_to(self, at: Position) -> Median {
        let below = self.samples.into_iter().map(|(_, sample)| sample).chain([self.cursor.last]).rfind(|sample| sample.at <= at);
        Median { lower: below.filter(|sample| sample.at.bucket == at.bucket).map(|sample| sample.lower).unwrap_or_default(), at }
    }

    /// `None` if one part would get less than a tenth.
    pub(crate) fn median(self) -> Option<Median> {
        let total = self.cursor.bytes;
        let (bytes, median) = self.samples.into_iter().min_by_key(|(bytes, _)| bytes.abs_diff(total / 2))?;
        (bytes.min(total - bytes) >= total.div_ceil(10)).then_some(median)
    }
}
