//! Read-only walks over a bucket's versions and uploads, in row order, to find those that are due.
//!
//! Always holds: a version is evaluated by its present position among the versions of its key, even if the walk starts in the middle of them.

use protocol::{BucketId, Revision};

use super::rules::{Judge, NEWER_MAX, VersionFacts, VersionRank};
use crate::error::malformed;
use crate::format::keys;
use crate::format::rows::{Read, UploadRow, VersionHead, decode, decode_head, extra_of, unreadable};
use crate::{Error, ExpiryTarget, Extra};

/// Rows of a key that are looked at to say how many newer objects a version has, where a walk begins at it.
const ABOVE_ROWS_MAX: u32 = 1024;

/// How far a walk goes.
pub(crate) struct Bounds {
    pub rows: u32,
    pub bytes: usize,
    /// No further than to the first that is doomed.
    pub first_only: bool,
}

/// What a walk found.
#[derive(Default)]
pub(crate) struct WalkOutcome {
    pub doomed: Vec<(String, ExpiryTarget)>,
    /// The row at which to go on.
    pub at: Vec<u8>,
    /// There is none.
    pub end: bool,
    pub read: u32,
}

/// The rows of a key above the one that is looked at.
struct NewerVersions {
    key: String,
    /// The next newer one.
    since: Revision,
    /// Objects among them, without the current version.
    objects: u32,
}

/// Walk from the row `at` on; empty: from the first.
pub(crate) fn walk(rows: &impl Read, bucket: BucketId, judge: &Judge<'_>, at: &[u8], bounds: &Bounds) -> Result<WalkOutcome, Error> {
    let (objects, uploads) = (keys::prefixed(keys::OBJECTS, bucket, ""), keys::prefixed(keys::UPLOADS, bucket, ""));
    let inside = at.is_empty() || [&objects, &uploads].iter().any(|range| range.start.as_slice() <= at && at <= range.end.as_slice());
    if !inside {
        return Err(malformed("a walk leaves its bucket"));
    }
    let mut walk = Walk { rows, bucket, judge, bounds, bytes: 0, above: None, found: WalkOutcome::default() };
    if at < objects.end.as_slice() && !walk.through(at.max(objects.start.as_slice()), &objects.end, Walk::version)? {
        return Ok(walk.found);
    }
    if walk.through(at.max(uploads.start.as_slice()), &uploads.end, Walk::upload)? {
        walk.found.at = uploads.end;
        walk.found.end = true;
    }
    Ok(walk.found)
}

struct Walk<'a, R> {
    rows: &'a R,
    bucket: BucketId,
    judge: &'a Judge<'a>,
    bounds: &'a Bounds,
    bytes: usize,
    above: Option<NewerVersions>,
    found: WalkOutcome,
}

impl<R: Read> Walk<'_, R> {
    /// Whether it came to the end of these rows.
    fn through(
        &mut self,
        from: &[u8],
        to: &[u8],
        look: impl Fn(&mut Self, &[u8], &[u8]) -> Result<Option<(String, ExpiryTarget)>, Error>,
    ) -> Result<bool, Error> {
        let (rows, mut ended) = (self.rows, Ok(true));
        rows.visit(from, to, &mut |row, value| {
            if self.found.read >= self.bounds.rows || self.bytes >= self.bounds.bytes {
                self.found.at = row.to_vec();
                ended = Ok(false);
                return false;
            }
            self.found.read += 1;
            self.bytes += row.len() + value.len();
            match look(self, row, value) {
                Ok(None) => true,
                Ok(Some(doomed)) => {
                    self.found.doomed.push(doomed);
                    if self.bounds.first_only {
                        self.found.at = row.to_vec();
                        ended = Ok(false);
                    }
                    !self.bounds.first_only
                }
                Err(error) => {
                    ended = Err(error);
                    false
                }
            }
        });
        ended
    }

    fn version(&mut self, row: &[u8], value: &[u8]) -> Result<Option<(String, ExpiryTarget)>, Error> {
        let (key, _) = named(row)?;
        let above = match self.above.take() {
            Some(above) if above.key == key => Some(above),
            None => above(self.rows, self.bucket, &key, row)?,
            Some(_) => None,
        };
        let head: VersionHead<'_> = decode_head(row, value)?;
        let (revision, is_object) = (head.revision(), matches!(head, VersionHead::Object(_)));
        let standing = match &above {
            // A replica may arrive long after the version that covers it.
            Some(above) => VersionRank::Noncurrent { since: above.since.max(revision), newer: above.objects },
            None => VersionRank::Current { alone: !is_object && self.is_last(&key, row) },
        };
        let (object, null) = match &head {
            VersionHead::Object(head) => (Some((head.bytes, head.tags.as_slice())), head.null),
            VersionHead::Marker(marker) => (None, marker.null),
        };
        let seen = VersionFacts { key: &key, revision, object, standing };
        let extra = extra_of(row, value)?;
        let (id, &Extra { class, lock, .. }) = (extra.id_of(revision, null), &extra);
        let objects = above.as_ref().map_or(0, |above| above.objects.saturating_add(u32::from(is_object)));
        let what = match standing {
            VersionRank::Current { .. } if is_object => ExpiryTarget::Current(revision),
            _ => ExpiryTarget::Version(revision, id),
        };
        // A current object is only hidden behind a marker, which no lock forbids.
        let doomed = self.judge.dooms(&seen) && (matches!(what, ExpiryTarget::Current(_)) || !self.judge.is_kept_by(lock));
        let doomed = doomed && !crate::machine::replication::has_task(self.rows, self.bucket, row)?;
        if doomed {
            // The database reads each piece that it removes.
            self.bytes += crate::machine::pieces::bytes_of(&extra, &decode(row, value)?);
        }
        let transition = || Some(ExpiryTarget::Transition(revision, id, self.judge.next_class(&seen, class, lock)?));
        let found = doomed.then_some(what).or_else(transition).map(|what| (key.clone(), what));
        self.above = Some(NewerVersions { key, since: revision, objects });
        Ok(found)
    }

    fn upload(&mut self, row: &[u8], value: &[u8]) -> Result<Option<(String, ExpiryTarget)>, Error> {
        let UploadRow { revision, upload } = decode(row, value)?;
        Ok(self.judge.dooms_upload(&upload.key, revision).then_some((upload.key, ExpiryTarget::Upload(upload.id))))
    }

    fn is_last(&self, key: &str, row: &[u8]) -> bool {
        self.rows.first_in(&keys::next(row), &keys::versions(self.bucket, key).end).is_none()
    }
}

/// What stands above `row` among the versions of its key, where a walk begins.
fn above(rows: &impl Read, bucket: BucketId, key: &str, row: &[u8]) -> Result<Option<NewerVersions>, Error> {
    let start = keys::versions(bucket, key).start;
    let Some((next, value)) = rows.last_in(&start, row) else { return Ok(None) };
    let since = decode_head::<VersionHead<'_>>(&next, &value)?.revision();
    let (mut objects, mut seen, mut failed) = (0, 0, None);
    rows.visit(&start, row, &mut |row, value| {
        match decode_head(row, value) {
            // The first one is current.
            Ok(VersionHead::Object(_)) if seen > 0 => objects += 1,
            Ok(_) => {}
            Err(error) => failed = Some(error),
        }
        seen += 1;
        failed.is_none() && objects < NEWER_MAX && seen < ABOVE_ROWS_MAX
    });
    // Not looked at to the end: fewer than there are, so that more of them stay.
    failed.map_or(Ok(Some(NewerVersions { key: key.to_string(), since, objects })), Err)
}

/// Key and rank of a version's row.
fn named(row: &[u8]) -> Result<(String, Revision), Error> {
    keys::version_of(row).ok_or_else(|| unreadable(row, "its key is no key"))
}
