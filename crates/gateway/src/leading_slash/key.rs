//! What becomes of a key that begins with a slash.
//!
//! MinIO also resolves `.` and `..` in such a key. A form or a presigning service that confines its users to `/uploads/` would then let
//! `/uploads/../private/a` through, so these segments are refused here.
//!
//! Always holds: a rewritten key is not empty, does not begin with a slash, and has the segments of the original in their order.

use s3s::{S3Error, s3_error};

/// Why a key that begins with a slash stands for no other key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SlashedKeyError {
    OnlySlashes,
    DotSegment,
}

/// `key` without its leading slashes, and with each run of slashes merged into one. `None` if it does not begin with a slash: such a key
/// stays as it is, whatever else it contains.
pub(crate) fn rewritten(key: &str) -> Result<Option<String>, SlashedKeyError> {
    if !key.starts_with('/') {
        return Ok(None);
    }
    let segments = Vec::from_iter(key.split('/').filter(|segment| !segment.is_empty()));
    if segments.is_empty() {
        return Err(SlashedKeyError::OnlySlashes);
    }
    if segments.iter().any(|segment| matches!(*segment, "." | "..")) {
        return Err(SlashedKeyError::DotSegment);
    }
    // A trailing slash marks a folder.
    let end = if key.ends_with('/') { "/" } else { "" };
    Ok(Some(segments.join("/") + end))
}

impl From<SlashedKeyError> for S3Error {
    fn from(error: SlashedKeyError) -> S3Error {
        let rule = match error {
            SlashedKeyError::OnlySlashes => "a key cannot consist of slashes alone.",
            SlashedKeyError::DotSegment => "a key that begins with one cannot have the segment \".\" or \"..\".",
        };
        s3_error!(InvalidArgument, "This store drops the slash before a key, so {rule}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_key_with_a_leading_slash_changes() {
        for key in ["", "a", "a//b", "a/../b", "./a", " /a", "%2Fa"] {
            assert_eq!(rewritten(key), Ok(None), "{key}");
        }
        for (key, stored) in [("/a", "a"), ("///a//b", "a/b"), ("/a//", "a/"), ("/.a/.../b.", ".a/.../b."), ("/%2e%2e/é", "%2e%2e/é")] {
            assert_eq!(rewritten(key), Ok(Some(stored.to_owned())), "{key}");
        }
        for key in ["/.", "/../a", "/a/./b", "/a/..", "//a/..//"] {
            assert_eq!(rewritten(key), Err(SlashedKeyError::DotSegment), "{key}");
        }
        assert_eq!([rewritten("/"), rewritten("///")], [const { Err(SlashedKeyError::OnlySlashes) }; 2]);
    }
}
