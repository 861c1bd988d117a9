//! Reads the versions in the rows of a partition that does not run, whatever the phase of its split or restore.

use consensus::Rows;
use protocol::{Body, BucketId, Record, UploadId, Version};

use crate::format::keys;
use crate::format::rows::{BucketRow, BucketState, PartRow, REPLY_BYTES, Read, decode, decode_with, unreadable};
use crate::machine::ownership::SplitState;
use crate::machine::{naming, pieces};
use crate::{BucketName, Error, Extra, Part, Range};

/// Most versions of a page.
const VERSIONS_MAX: usize = 256;

/// One version, with all of an inline body.
#[derive(Clone, Debug)]
pub struct StoredVersion {
    pub bucket: BucketId,
    /// `None` if the partition was never told.
    pub bucket_name: Option<String>,
    pub key: String,
    /// It is the newest of its key.
    pub is_current: bool,
    /// The id under which clients see an imported version.
    pub foreign_id: Option<String>,
    pub extra: Extra,
    pub version: Version,
}

/// What a partition owns, and how much that is.
#[derive(Clone, Debug)]
pub struct Holdings {
    pub range: Range,
    /// Versions that are no markers.
    pub objects: u64,
    /// Uploads under way.
    pub uploads: u64,
    /// It was restored, and the operator has not accepted what that lost.
    pub is_unconfirmed: bool,
}

/// Reads one row of each bucket.
pub fn holdings(rows: &Rows<'_>) -> Result<Holdings, Error> {
    let (range, is_unconfirmed) = (SplitState::of(rows)?.ownership.range, crate::machine::unconfirmed_restore::mark(rows)?.is_some());
    let (mut holdings, mut left) = (Holdings { range, objects: 0, uploads: 0, is_unconfirmed }, keys::family(keys::BUCKETS));
    while let Some((key, value)) = rows.first(&left.start, &left.end) {
        let row: BucketRow = decode(&key, &value)?;
        holdings.objects += row.objects;
        holdings.uploads += row.uploads;
        left.start = keys::next(&key);
    }
    Ok(holdings)
}

/// Consecutive versions, by bucket and key, newest first. Its row keys are valid in any copy of the rows.
#[derive(Clone, Debug)]
pub struct VersionPage {
    pub versions: Vec<StoredVersion>,
    /// The row key up to which all was read.
    pub through: Vec<u8>,
}

impl VersionPage {
    /// An empty page that begins behind this row key.
    pub fn after(row: Vec<u8>) -> VersionPage {
        VersionPage { versions: Vec::new(), through: row }
    }

    /// Reads on in `range`, until the page is full or has reached the row key `last`. Deleted buckets are left out. It fails or unwinds at
    /// the first version of which a row is unreadable, and the page keeps those before.
    pub fn fill(&mut self, rows: &Rows<'_>, range: &Range, last: &[u8]) -> Result<(), Error> {
        let all = keys::family(keys::OBJECTS);
        let [low, high] = [&range.low, &range.high].map(|at| at.as_ref().map(|at| keys::after_key(keys::OBJECTS, at.bucket, &at.key)));
        let (end, mut bytes) = (high.unwrap_or(all.end).min(keys::next(last)), 0);
        self.through = low.unwrap_or(all.start).max(self.through.clone()).min(last.to_vec());
        while self.versions.len() < VERSIONS_MAX && bytes < REPLY_BYTES {
            let Some((row, value)) = rows.first(&keys::next(&self.through), &end) else {
                self.through = last.to_vec();
                break;
            };
            let (bucket, (key, _)) = keys::bucket_in(&row).zip(keys::split(&row)).ok_or_else(|| unreadable(&row, "its key is no key"))?;
            let is_current = !keys::versions(bucket, &key).contains(&self.through);
            if rows.row::<BucketRow>(&keys::bucket(bucket))?.is_some_and(|row| row.state == BucketState::Removed) {
                self.through = keys::prefixed(keys::OBJECTS, bucket, "").end;
                continue;
            }
            let (extra, version) = decode_with::<Version>(&row, &value)?;
            bytes += value.len() + pieces::bytes_of(&extra, &version);
            if let Version::Object(Record { body: Body::Parts { upload, parts }, .. }) = &version {
                parts.iter().try_for_each(|named| part(rows, *upload, named.number).map(drop))?;
            }
            let bucket_name = rows.row::<BucketName>(&keys::name(bucket))?.map(|row| row.name);
            let (foreign_id, version) = (naming::foreign(rows, bucket, &key, &extra)?, pieces::join(rows, &extra, version)?);
            self.versions.push(StoredVersion { bucket, bucket_name, key, is_current, foreign_id, extra, version });
            self.through = row.to_vec();
        }
        Ok(())
    }
}

/// One part of a completed upload, with its salt.
pub fn part(rows: &Rows<'_>, upload: UploadId, number: u16) -> Result<Option<Part>, Error> {
    Ok(rows.row_with::<PartRow>(&keys::part(upload, number))?.map(|(extra, row)| Part { extra, ..row.part }))
}
