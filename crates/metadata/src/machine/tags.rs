//! The tags of a version.
//!
//! Always holds: **Tags make no version.** Changing them leaves the version's id, position, ETag, times and blobs as they were. One command
//! both chooses the version and changes it. So it affects the version that is current then, and never brings back a replaced one. The
//! change makes a revision, which orders it among the writes. A new version has its own tags.

use consensus::RowsMut;
use protocol::limits::{TAG_KEY_UNITS_MAX, TAG_VALUE_UNITS_MAX, TAGS_MAX};
use protocol::{BucketId, RankedId, VersionId};

use crate::error::malformed;
use crate::machine::{amend, bucket, ranks};
use crate::{Error, TaggedVersion, Time};

/// Set the tags of the key's current version, or of the one that is named, in place of those that it has. In a ranked bucket the
/// change outranks those before it, and the sender's clock orders it against concurrent changes in other clusters.
pub(crate) fn set(
    rows: &mut RowsMut<'_>,
    bucket: BucketId,
    key: &str,
    version: Option<VersionId>,
    tags: Vec<(String, String)>,
    time: Option<Time>,
) -> Result<TaggedVersion, Error> {
    bucket::writable(rows, bucket, key)?;
    check(&tags)?;
    let is_ranked = ranks::of(rows, bucket)?.is_some();
    amend::version(rows, bucket, key, version, |record, extra| {
        if is_ranked {
            let by_clock = RankedId::rank_at(time.map_or(0, |time| time.clock_ms));
            extra.set_tags_rank(bucket, record.revision, by_clock.max(extra.tags_rank().saturating_add(1)));
        }
        record.tags = tags;
        Ok(())
    })
}

/// Fails unless tags are as [`protocol::Record::tags`] says. Which characters S3 takes is the gateway's business.
pub(crate) fn check(tags: &[(String, String)]) -> Result<(), Error> {
    if tags.len() > TAGS_MAX {
        return Err(malformed("an object has at most 10 tags"));
    }
    if !tags.is_sorted_by(|(left, _), (right, _)| left < right) {
        return Err(malformed("tags are sorted by their keys, and no key occurs twice"));
    }
    let fits = |text: &str, most: usize| text.encode_utf16().count() <= most;
    if tags.iter().any(|(key, value)| key.is_empty() || !fits(key, TAG_KEY_UNITS_MAX) || !fits(value, TAG_VALUE_UNITS_MAX)) {
        return Err(malformed("a tag has a key of 1 to 128 characters, and a value of at most 256"));
    }
    Ok(())
}
