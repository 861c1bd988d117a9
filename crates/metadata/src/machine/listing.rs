//! Listings of one partition: ordered scans that seek past common prefixes and hidden versions.
//!
//! The entries are the keys with the prefix. Keys with the delimiter after the prefix are rolled up into a common prefix, which is listed
//! if it holds an entry. A page has the entries that sort after `after`, bytewise. A common prefix that contains `after` sorts before it
//! and is skipped. So the last entry of any page can continue the listing.
//!
//! Versions and delete markers are listed by key, newest first, and continue after (key, version id). Each says whether it is the latest at
//! the time of that page.
//!
//! Always holds:
//! - [`WORK_BYTES`] bounds a query, however many keys a prefix hides or versions a key has. A page that found only delete markers by then
//!   reports how far it got.
//! - A page is `truncated` exactly if another entry follows, or the bound was reached before that was known.

use protocol::record::Headers;
use protocol::{BucketId, RankedId, Revision, VersionId};
use runtime::probe;
use std::ops::Range;

use crate::format::commands::{Page, UploadLine};
use crate::format::keys;
use crate::format::rows::{ChecksumHead, Read, UploadRow, VersionHead, decode_head, decode_with, extra_of, unreadable};
use crate::machine::versions::chosen;
use crate::machine::{bucket, naming, ranks};
use crate::{Error, Extra, ListEntry, ListQuery, ListedVersion, RankFacts, Upload, UploadQuery, VersionQuery};

/// A page ends early once the rows read, plus [`SEEK_BYTES`] per seek, reach this. That takes a cold hard disk
/// about four seconds at most. The merge asks again for the rest.
pub(crate) const WORK_BYTES: usize = 2 << 20;
/// A seek may read a block that nothing else is found in.
const SEEK_BYTES: usize = 8 << 10;

/// [`WORK_BYTES`], unless a simulation shrinks it.
pub(crate) fn work_bytes() -> usize {
    runtime::shrinkable("listing-work", WORK_BYTES, 2 * SEEK_BYTES)
}

/// Keys that have a current object, and common prefixes of such.
pub(crate) fn objects(rows: &impl Read, bucket: BucketId, query: &ListQuery, work_max: usize) -> Result<Page<ListEntry>, Error> {
    bucket::readable(rows, bucket)?;
    let mut walk = Walk::new(keys::OBJECTS, bucket, &query.prefix, query.delimiter.as_deref(), query.max);
    if let Some(after) = &query.after {
        walk.start_after(after, None);
    }
    if let Some(passed) = &query.passed {
        walk.start_at(keys::after_key(keys::OBJECTS, bucket, passed));
    }
    let mut last = String::new();
    walk.run(rows, work_max, ListEntry::Prefix, |row, key, value| {
        if key == last {
            return Ok(RowVerdict::Behind);
        }
        last.clone_from(&key);
        match decode_head(row, value)? {
            VersionHead::Object(head) => Ok(RowVerdict::Entry(ListEntry::Object {
                key,
                bytes: head.bytes,
                etag: head.etag.to_string(),
                modified_ms: head.modified_ms,
                checksum: kind(head.checksum),
                extra: extra_of(row, value)?.listed(),
            })),
            VersionHead::Marker(_) => {
                probe!("list-passed-a-delete-marker");
                Ok(RowVerdict::Nothing)
            }
        }
    })
}

/// Versions, markers and common prefixes. `after_id` takes the place of [`VersionQuery::after_version`].
pub(crate) fn versions(
    rows: &impl Read,
    bucket: BucketId,
    query: &VersionQuery,
    after_id: Option<RankedId>,
    work_max: usize,
) -> Result<Page<ListedVersion>, Error> {
    bucket::readable(rows, bucket)?;
    let mut walk = Walk::new(keys::OBJECTS, bucket, &query.prefix, query.delimiter.as_deref(), query.max);
    let mut last = String::new();
    if let Some(after) = &query.after_key {
        let row = after_id.map(|id| marker_row(rows, bucket, after, id)).transpose()?;
        walk.start_after(after, row.or(query.after_version.map(|version| keys::object(bucket, after, version))));
        // Those that are listed first may have been removed since: then an older one is the latest.
        let all = keys::versions(bucket, after);
        if rows.first_in(&all.start, &all.end).is_some_and(|(first, _)| first < walk.range.start) {
            last.clone_from(after);
        }
    }
    let naming = naming::of(rows, bucket)?;
    walk.run(rows, work_max, ListedVersion::Prefix, |row, key, value| {
        let latest = key != last;
        if latest {
            last.clone_from(&key);
        }
        Ok(RowVerdict::Entry(match decode_head(row, value)? {
            VersionHead::Object(head) => ListedVersion::Object {
                extra: naming.completed(bucket, &key, (head.revision, head.null), extra_of(row, value)?.listed()),
                key,
                revision: head.revision,
                null: head.null,
                latest,
                bytes: head.bytes,
                etag: head.etag.to_string(),
                modified_ms: head.modified_ms,
                checksum: kind(head.checksum),
            },
            VersionHead::Marker(marker) => {
                match naming.completed(bucket, &key, (marker.revision, marker.null), extra_of(row, value)?).ranked {
                    Some(facts) => ListedVersion::RankedMarker { key, latest, marker, facts: *facts },
                    None => ListedVersion::Marker { key, latest, marker },
                }
            }
        }))
    })
}

/// The row after which a listing continues. It need not exist. An id from a former bucket of the same name comes after all versions.
fn marker_row(rows: &impl Read, bucket: BucketId, key: &str, id: RankedId) -> Result<Vec<u8>, Error> {
    if !(id.is_old() && naming::incarnation(key, id) == bucket) && ranks::of(rows, bucket)?.is_none() {
        return Ok(keys::object(bucket, key, Revision(0)));
    }
    let found = chosen(rows, bucket, key, Some(VersionId::Ranked(id)))?;
    Ok(keys::version(bucket, key, found.map_or(id, |(extra, version)| extra.ranked_id(bucket, version.revision()))))
}

impl ListedVersion {
    /// Its key, how requests name it, and its place in `bucket`, whether that is ranked or not. `None` for a common prefix.
    pub fn version(&self, bucket: BucketId) -> Option<(&str, VersionId, RankFacts)> {
        let (key, revision, is_null, extra) = match self {
            ListedVersion::Object { key, revision, null, extra, .. } => (key, *revision, *null, extra),
            ListedVersion::Marker { key, marker, .. } => (key, marker.revision, marker.null, &Extra::default()),
            ListedVersion::RankedMarker { key, marker, facts, .. } => {
                return Some((key, if marker.null { VersionId::Null } else { VersionId::Ranked(facts.id) }, *facts));
            }
            ListedVersion::Prefix(_) => return None,
        };
        Some((key, extra.id_of(revision, is_null), extra.rank_facts(bucket, revision)))
    }
}

/// Uploads under way and common prefixes.
pub(crate) fn uploads(rows: &impl Read, bucket: BucketId, query: &UploadQuery, work_max: usize) -> Result<Page<UploadLine>, Error> {
    bucket::readable(rows, bucket)?;
    let mut walk = Walk::new(keys::UPLOADS, bucket, &query.prefix, query.delimiter.as_deref(), query.max);
    if let Some(after) = &query.after_key {
        walk.start_after(after, query.after_upload.map(|upload| keys::upload(bucket, after, upload)));
    }
    walk.run(rows, work_max, UploadLine::Prefix, |row, _, value| {
        // A listing shows no headers or tags, and they may be large.
        let (extra, begun) = decode_with::<UploadRow>(row, value)?;
        let upload = Upload { headers: Headers::default(), tags: Vec::new(), extra: extra.listed(), ..begun.upload };
        Ok(RowVerdict::Entry(UploadLine::Upload(upload)))
    })
}

fn kind(checksum: Option<ChecksumHead<'_>>) -> Option<(protocol::ChecksumKind, bool)> {
    checksum.map(|checksum| (checksum.kind, checksum.composite))
}

/// The length of the common prefix into which `key` is rolled up. An empty delimiter is none.
pub(crate) fn common_prefix(prefix: &str, delimiter: Option<&str>, key: &str) -> Option<usize> {
    let delimiter = delimiter.filter(|delimiter| !delimiter.is_empty())?;
    let at = key.strip_prefix(prefix)?.find(delimiter)?;
    Some(prefix.len() + at + delimiter.len())
}

/// A walk over the rows of one family whose keys start with a prefix.
struct Walk<'a> {
    family: u8,
    bucket: BucketId,
    prefix: &'a str,
    delimiter: Option<&'a str>,
    max: usize,
    range: Range<Vec<u8>>,
}

/// What a row is to a listing.
enum RowVerdict<T> {
    Entry(T),
    Nothing,
    /// Nothing, and so are all rows behind it of the same key.
    Behind,
}

/// Why a scan ended.
enum Stop {
    /// No more rows.
    End,
    /// There is more than the page takes.
    Full,
    /// Too much was read.
    Tired,
    /// The rest of a key or of a common prefix makes no entry: go on behind it.
    Seek(Vec<u8>),
    Failed(Error),
}

impl<'a> Walk<'a> {
    fn new(family: u8, bucket: BucketId, prefix: &'a str, delimiter: Option<&'a str>, max: u32) -> Walk<'a> {
        Walk {
            family,
            bucket,
            prefix,
            delimiter,
            max: (max as usize).min(protocol::limits::LIST_KEYS_MAX),
            range: keys::prefixed(family, bucket, prefix),
        }
    }

    /// Only entries that sort after `after`; with `row`, one of that very key, also the rows of it that follow.
    fn start_after(&mut self, after: &str, row: Option<Vec<u8>>) {
        let start = match (self.common_prefix(after), row) {
            // `after` lies inside a common prefix, so that one sorts before it or equals it.
            (Some(hidden), _) => keys::prefixed(self.family, self.bucket, &after[..hidden]).end,
            (None, Some(row)) => keys::next(&row),
            (None, None) => keys::after_key(self.family, self.bucket, after),
        };
        self.start_at(start);
    }

    fn start_at(&mut self, start: Vec<u8>) {
        if start > self.range.start {
            self.range.start = start;
        }
    }

    fn common_prefix(&self, key: &str) -> Option<usize> {
        common_prefix(self.prefix, self.delimiter, key)
    }

    /// Collect a page for work of about `work_max` bytes; `judge` says what a row is (its row key, its key, its value). A
    /// common prefix is listed if it holds an entry.
    fn run<T>(
        mut self,
        rows: &impl Read,
        work_max: usize,
        prefix_line: impl Fn(String) -> T,
        mut judge: impl FnMut(&[u8], String, &[u8]) -> Result<RowVerdict<T>, Error>,
    ) -> Result<Page<T>, Error> {
        let mut entries = Vec::new();
        let mut work = 0;
        let mut read = 0_u32;
        if self.max == 0 {
            return Ok(Page { entries, truncated: false, passed: None, read });
        }
        let mut walked: Option<String> = None;
        loop {
            let mut stop = Stop::End;
            rows.visit(&self.range.start, &self.range.end, &mut |row, value| {
                let Some((key, _)) = keys::split(row) else {
                    stop = Stop::Failed(unreadable(row, "its key is no key"));
                    return false;
                };
                if work >= work_max && (!entries.is_empty() || walked.as_ref().is_some_and(|walked| *walked != key)) {
                    probe!("list-ran-out-of-work");
                    stop = Stop::Tired;
                    return false;
                }
                work += row.len() + value.len();
                read += 1;
                stop = match judge(row, key.clone(), value) {
                    Err(error) => Stop::Failed(error),
                    Ok(RowVerdict::Behind) => {
                        let behind = keys::after_key(self.family, self.bucket, &key);
                        walked = Some(key);
                        Stop::Seek(behind)
                    }
                    Ok(RowVerdict::Nothing) => {
                        walked = Some(key);
                        return true;
                    }
                    Ok(RowVerdict::Entry(_)) if entries.len() >= self.max => Stop::Full,
                    Ok(RowVerdict::Entry(entry)) => {
                        let Some(hidden) = self.common_prefix(&key) else {
                            entries.push(entry);
                            walked = Some(key);
                            return true;
                        };
                        probe!("list-sought-past-a-common-prefix");
                        entries.push(prefix_line(key[..hidden].to_string()));
                        Stop::Seek(keys::prefixed(self.family, self.bucket, &key[..hidden]).end)
                    }
                };
                false
            });
            match stop {
                Stop::End => return Ok(Page { entries, truncated: false, passed: None, read }),
                Stop::Full => return Ok(Page { entries, truncated: true, passed: None, read }),
                // The last entry says where to go on, if there is one.
                Stop::Tired => {
                    let passed = walked.filter(|_| entries.is_empty());
                    return Ok(Page { entries, truncated: true, passed, read });
                }
                Stop::Seek(behind) => {
                    work += SEEK_BYTES;
                    self.range.start = behind;
                }
                Stop::Failed(error) => return Err(error),
            }
        }
    }
}
