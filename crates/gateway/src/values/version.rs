//! Version ids as clients see them: `null`, or the 32 hex digits of a [`RankedId`]. They are opaque. An id from a deleted bucket matches
//! nothing in a new bucket of the same name.
//!
//! Requests may also give the id that an imported version had in another store. Only the partition knows whether the bucket can have such.
//! A version that was imported from level 8 on is also shown under this foreign id.

use crate::error::INVALID_VERSION;
use crate::error::details::{self, invalid_argument};
use http::HeaderMap;
use http::header::{HeaderName, HeaderValue};
use protocol::{BucketId, RankedId, Revision, VersionId};
use remote::replica::{FOREIGN_ID_BYTES_MAX, is_foreign_id};
use s3s::{S3Error, S3Result};
use std::fmt;

const VERSION: HeaderName = HeaderName::from_static("x-amz-version-id");
const DELETE_MARKER: HeaderName = HeaderName::from_static("x-amz-delete-marker");

/// A version as a request names it. `Display` gives the request's text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RequestedVersion {
    Null,
    Of(RankedId),
    /// Visible ASCII characters, padded with zeros.
    Foreign([u8; FOREIGN_ID_BYTES_MAX]),
}

impl RequestedVersion {
    /// The version in this incarnation of the bucket.
    pub(crate) fn within(self, bucket: BucketId) -> VersionId {
        match self {
            RequestedVersion::Null => VersionId::Null,
            RequestedVersion::Of(id) if id.is_old() && id.name == bucket.0 => VersionId::Numbered(Revision(id.rank)),
            RequestedVersion::Of(id) => VersionId::Ranked(id),
            RequestedVersion::Foreign(_) => VersionId::Alias(metadata::alias_of(&self.to_string())),
        }
    }
}

impl fmt::Display for RequestedVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RequestedVersion::Null => f.write_str("null"),
            RequestedVersion::Of(id) => write!(f, "{id}"),
            RequestedVersion::Foreign(text) => f.write_str(String::from_utf8_lossy(text).trim_end_matches('\0')),
        }
    }
}

/// The id that a request gives as `versionId`, if it gives one.
pub(crate) fn named(text: Option<&str>) -> S3Result<Option<RequestedVersion>> {
    named_as("versionId", text)
}

/// The same of another parameter.
pub(crate) fn named_as(parameter: &str, text: Option<&str>) -> S3Result<Option<RequestedVersion>> {
    let Some(text) = text else { return Ok(None) };
    if text == "null" {
        return Ok(Some(RequestedVersion::Null));
    }
    if let Some(id) = RankedId::parse(text) {
        return Ok(Some(RequestedVersion::Of(id)));
    }
    if !is_foreign_id(text) {
        return Err(invalid_argument(parameter, text, INVALID_VERSION));
    }
    let mut padded = [0; FOREIGN_ID_BYTES_MAX];
    padded[..text.len()].copy_from_slice(text.as_bytes());
    Ok(Some(RequestedVersion::Foreign(padded)))
}

/// Adds the parameter and its value to `error`, if the partition found the id invalid.
pub(crate) fn explain(error: S3Error, parameter: &str, named: Option<RequestedVersion>) -> S3Error {
    match named.filter(|_| error.message() == Some(INVALID_VERSION)) {
        Some(named) => details::with(error, &[("ArgumentName", parameter), ("ArgumentValue", &named.to_string())]),
        None => error,
    }
}

/// The version that a client names by `text` in `bucket`. `None` if that is no version id.
pub fn parse_version_id(bucket: BucketId, text: &str) -> Option<VersionId> {
    Some(named(Some(text)).ok()??.within(bucket))
}

/// The id as clients see it, unless the version has a foreign id.
pub fn shown(bucket: BucketId, id: VersionId) -> String {
    match id {
        VersionId::Numbered(revision) => RankedId::of_revision(bucket, revision).to_string(),
        VersionId::Null | VersionId::Ranked(_) | VersionId::Alias(_) => id.to_string(),
    }
}

/// The id in the reply to a write. As in S3, there is none for a null version.
pub(crate) fn made(bucket: BucketId, id: Option<VersionId>) -> Option<String> {
    id.filter(|id| *id != VersionId::Null).map(|id| shown(bucket, id))
}

/// The reply headers for a version: whether it is a delete marker, and its id if clients see one.
pub(crate) fn headers(marker: bool, id: Option<&str>) -> HeaderMap {
    let mut headers = HeaderMap::new();
    if marker {
        headers.insert(DELETE_MARKER, HeaderValue::from_static("true"));
    }
    if let Some(id) = id {
        headers.insert(VERSION, HeaderValue::try_from(id).expect("visible ASCII"));
    }
    headers
}

#[cfg(test)]
mod tests {
    use super::*;
    use quickcheck::quickcheck;

    #[test]
    fn ids_look_like_this() {
        let bucket = BucketId(7);
        assert_eq!(shown(bucket, VersionId::Null), "null");
        assert_eq!(shown(bucket, VersionId::Numbered(Revision(300))), "0000000000000007000000000000012c");
        assert_eq!(named(Some("0000000000000007000000000000012c")).unwrap(), Some(RequestedVersion::Of(RankedId { name: 7, rank: 300 })));
        assert_eq!(named(Some("null")).unwrap(), Some(RequestedVersion::Null));
        assert_eq!(named(None).unwrap(), None);
    }

    #[test]
    fn other_texts_are_aliases_or_refused() {
        for text in ["Null", "1", "0000000000000007000000000000012C", "+000000000000007000000000000012c", &"0".repeat(128)] {
            let foreign = named(Some(text)).unwrap().unwrap();
            assert_eq!((foreign.to_string(), foreign.within(BucketId(7))), (text.to_owned(), VersionId::Alias(metadata::alias_of(text))));
        }
        for text in ["", "a b", "a\0", &"0".repeat(129), &"é".repeat(16)] {
            assert!(named(Some(text)).is_err(), "{text}");
        }
    }

    #[test]
    fn an_id_of_a_former_bucket_keeps_its_incarnation() {
        let id = RankedId { name: 7, rank: 3 };
        assert_eq!(RequestedVersion::Of(id).within(BucketId(7)), VersionId::Numbered(Revision(3)));
        assert_eq!(RequestedVersion::Of(id).within(BucketId(8)), VersionId::Ranked(id));
        assert_eq!(RequestedVersion::Null.within(BucketId(7)), VersionId::Null);
    }

    quickcheck! {
        fn ids_come_back(bucket: u64, name: u64, rank: u64) -> bool {
            let id = RequestedVersion::Of(RankedId { name, rank });
            [bucket, name].map(BucketId).into_iter().all(|bucket| named(Some(&shown(bucket, id.within(bucket)))).unwrap() == Some(id))
        }

        fn any_text_is_parsed_without_panic(text: String) -> bool {
            let _ = named(Some(&text));
            true
        }
    }
}
