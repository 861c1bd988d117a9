//! Reads the header `x-amz-copy-source`.

use super::{check_key, not_implemented};
use crate::error::details::invalid_argument;
use crate::values::version::{self, RequestedVersion};
use http::HeaderMap;
use s3s::S3Result;
use s3s::dto::CopySource;

/// Bucket, key and version of a copy's source. S3 decodes the header like a form value: `+` is a space, and `%2B` a plus. s3s leaves `+` as
/// it is. A client that moves a file with a space in its name would then copy another object, or none, and delete the only copy.
pub(super) fn named_source(headers: &HeaderMap, parsed: &CopySource) -> S3Result<(String, String, Option<RequestedVersion>)> {
    let CopySource::Bucket { bucket, key, version_id } = parsed else {
        return Err(not_implemented("a copy source behind an access point"));
    };
    let (bucket, key, version) = match headers.get("x-amz-copy-source") {
        Some(header) => read_source(header.as_bytes()).ok_or_else(|| {
            let message = "Copy Source must mention the source bucket and key: sourcebucket/sourcekey";
            invalid_argument("x-amz-copy-source", &String::from_utf8_lossy(header.as_bytes()), message)
        })?,
        None => (bucket.to_string(), key.to_string(), version_id.as_deref().map(str::to_string)),
    };
    check_key(&key)?;
    Ok((bucket, key, version::named(version.as_deref())?))
}

/// `bucket/key`, with or without a slash before it, escaped or not, and perhaps `?versionId=`.
fn read_source(header: &[u8]) -> Option<(String, String, Option<String>)> {
    let text = std::str::from_utf8(header).ok()?;
    let decode = |text: &str| {
        let spaced = text.replace('+', " ");
        percent_encoding::percent_decode_str(&spaced).decode_utf8().ok().map(String::from)
    };
    let (path, version) = match text.rsplit_once("?versionId=") {
        // The ids of other stores have no spaces, but may have a `+` that clients do not escape.
        Some((path, version)) => (path, Some(decode(version)?.replace(' ', "+"))),
        None => (text, None),
    };
    let path = decode(path)?;
    let (bucket, key) = path.trim_prefix('/').split_once('/')?;
    Some((bucket.to_string(), key.to_string(), version))
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;

    #[test]
    fn a_source_is_read_as_s3_reads_it() {
        let read = |text: &str| {
            let headers = HeaderMap::from_iter([(
                http::HeaderName::from_static("x-amz-copy-source"),
                HeaderValue::from_bytes(text.as_bytes()).unwrap(),
            )]);
            let parsed = CopySource::parse(text).unwrap();
            named_source(&headers, &parsed).map(|(bucket, key, version)| (format!("{bucket}|{key}"), version))
        };
        for (text, key) in [
            ("source/a%2Fb%20c", "a/b c"),
            ("/source/a/b%20c", "a/b c"),
            ("source/a/b c", "a/b c"),
            // As s5cmd, rclone and others escape.
            ("source/a+b", "a b"),
            ("/source/a%2Fb+c%2Bd", "a/b c+d"),
            ("source%2Fa%2Bb", "a+b"),
            ("source//a/", "/a/"),
            ("source/caf%C3%A9", "café"),
            ("source/café", "café"),
            ("source/100%", "100%"),
            ("source/what%3FversionId%3D3", "what?versionId=3"),
        ] {
            assert_eq!(read(text).unwrap(), (format!("source|{key}"), None), "{text}");
        }
        assert_eq!(read("source/a+b?versionId=null").unwrap(), ("source|a b".into(), Some(RequestedVersion::Null)));
        assert!(read("source/a?versionId=%01").is_err());
        let parsed = CopySource::parse("source/a%20b").unwrap();
        assert_eq!(named_source(&HeaderMap::new(), &parsed).unwrap(), ("source".into(), "a b".into(), None));
    }
}
