//! Version ids as clients see them: `null`, or 32 lower-case hex digits that hold the bucket's incarnation and the write's revision. They
//! are opaque. An id from a deleted bucket matches nothing in a new bucket of the same name.

use crate::details::invalid_argument;
use http::HeaderMap;
use http::header::{HeaderName, HeaderValue};
use protocol::{BucketId, Revision, VersionId};
use s3s::S3Result;

const VERSION: HeaderName = HeaderName::from_static("x-amz-version-id");
const DELETE_MARKER: HeaderName = HeaderName::from_static("x-amz-delete-marker");

/// Matches no version: revisions start at 1.
const NOWHERE: VersionId = VersionId::Numbered(Revision(0));

/// A version as a request names it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RequestedVersion {
    Null,
    Of(BucketId, Revision),
}

impl RequestedVersion {
    /// The version in this incarnation of the bucket. An id from another incarnation gives one that cannot exist.
    pub fn within(self, bucket: BucketId) -> VersionId {
        match self {
            RequestedVersion::Null => VersionId::Null,
            RequestedVersion::Of(of, revision) if of == bucket => VersionId::Numbered(revision),
            RequestedVersion::Of(..) => NOWHERE,
        }
    }
}

/// The id that a request gives as `versionId`, if it gives one.
pub fn named(text: Option<&str>) -> S3Result<Option<RequestedVersion>> {
    named_as("versionId", text)
}

/// The same of another parameter.
pub fn named_as(parameter: &str, text: Option<&str>) -> S3Result<Option<RequestedVersion>> {
    let Some(text) = text else { return Ok(None) };
    if text == "null" {
        return Ok(Some(RequestedVersion::Null));
    }
    let is_ours = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte));
    let number = |text: Option<&str>| text.and_then(|text| u64::from_str_radix(text, 16).ok());
    match (number(text.get(..16)), number(text.get(16..))) {
        (Some(bucket), Some(revision)) if is_ours => Ok(Some(RequestedVersion::Of(BucketId(bucket), Revision(revision)))),
        _ => Err(invalid_argument(parameter, text, "Invalid version id specified")),
    }
}

/// The id as clients see it.
pub fn shown(bucket: BucketId, id: VersionId) -> String {
    match id {
        VersionId::Null => "null".into(),
        VersionId::Numbered(revision) => place(bucket, revision),
    }
}

/// The id in the reply to a write. As in S3, there is none for a null version.
pub fn made(bucket: BucketId, id: Option<VersionId>) -> Option<String> {
    id.filter(|id| *id != VersionId::Null).map(|id| shown(bucket, id))
}

/// The marker that continues a listing after this version, even if it is the null version.
pub fn place(bucket: BucketId, revision: Revision) -> String {
    format!("{:016x}{:016x}", bucket.0, revision.0)
}

/// The reply headers for a version: whether it is a delete marker, and its id if clients see one.
pub fn headers(marker: bool, id: Option<&str>) -> HeaderMap {
    let mut headers = HeaderMap::new();
    if marker {
        headers.insert(DELETE_MARKER, HeaderValue::from_static("true"));
    }
    if let Some(id) = id {
        headers.insert(VERSION, HeaderValue::try_from(id).expect("hex digits, or null"));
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
        assert_eq!(named(Some("0000000000000007000000000000012c")).unwrap(), Some(RequestedVersion::Of(bucket, Revision(300))));
        assert_eq!(named(Some("null")).unwrap(), Some(RequestedVersion::Null));
        assert_eq!(named(None).unwrap(), None);
    }

    #[test]
    fn what_we_never_gave_is_refused() {
        for text in
            ["", "Null", "1", "0000000000000007000000000000012C", "+000000000000007000000000000012c", &"0".repeat(33), &"é".repeat(16)]
        {
            assert!(named(Some(text)).is_err(), "{text}");
        }
    }

    #[test]
    fn an_id_of_a_former_bucket_names_nothing() {
        assert_eq!(RequestedVersion::Of(BucketId(7), Revision(3)).within(BucketId(7)), VersionId::Numbered(Revision(3)));
        assert_eq!(RequestedVersion::Of(BucketId(6), Revision(3)).within(BucketId(7)), VersionId::Numbered(Revision(0)));
        assert_eq!(RequestedVersion::Null.within(BucketId(7)), VersionId::Null);
    }

    quickcheck! {
        fn ids_come_back(bucket: u64, revision: u64) -> bool {
            let (bucket, revision) = (BucketId(bucket), Revision(revision));
            named(Some(&shown(bucket, VersionId::Numbered(revision)))).unwrap() == Some(RequestedVersion::Of(bucket, revision))
        }

        fn any_text_is_parsed_without_panic(text: String) -> bool {
            let _ = named(Some(&text));
            true
        }
    }
}
