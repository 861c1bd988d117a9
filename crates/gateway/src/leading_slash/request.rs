//! Applies the rule to the head of a request: to the key in its path, and to the source of its copy.
//!
//! The signature covers the keys as they were sent. So the new ones are only noted here, and `http/dispatch.rs` puts them into the request
//! after s3s has verified it. A form has become a PutObject by now, and its own policy has judged the key as it was sent.
//!
//! Always holds: if s3s parsed another key than the one that permissions see, the request would be refused as ambiguous.

use std::sync::Arc;

use http::{HeaderName, HeaderValue, request};
use percent_encoding::{AsciiSet, percent_decode_str, utf8_percent_encode};
use s3s::path::S3Path;

use super::key::{SlashedKeyError, rewritten};
use super::rule::SlashRule;
use crate::gate::AdmittedRequest;
use crate::gate::operation::Operation;
use crate::gate::query::SIGNED;

const COPY_SOURCE: HeaderName = HeaderName::from_static("x-amz-copy-source");
const ESCAPED_IN_PATHS: &AsciiSet = &SIGNED.remove(b'/');

/// A request that the rule concerns: one with such a key in its head, or a DeleteObjects, whose keys are not known yet.
#[derive(Debug)]
pub(crate) struct SlashedRequest {
    pub rule: Arc<SlashRule>,
    /// Whether a key in the head was rewritten, or why one cannot be. That refusal waits for the signature.
    pub head: Result<bool, SlashedKeyError>,
    /// The escaped path for s3s, if it differs from the one that was sent.
    pub path: Option<String>,
}

impl SlashedRequest {
    /// Gives `admitted` the rewritten keys of `head`. `None` if the rule does not concern the request.
    pub(crate) fn of(rule: &Arc<SlashRule>, head: &request::Parts, admitted: &mut AdmittedRequest) -> Option<Arc<SlashedRequest>> {
        let request = match rewrite_source(head, admitted).and_then(|has_source| Ok((has_source, rewrite_path(head, admitted)?))) {
            Ok((false, None)) if admitted.operation != Operation::DeleteObjects => return None,
            Ok((has_source, path)) => SlashedRequest { rule: rule.clone(), head: Ok(has_source || path.is_some()), path },
            Err(error) => SlashedRequest { rule: rule.clone(), head: Err(error), path: None },
        };
        Some(Arc::new(request))
    }
}

/// Returns the new path, if there is one.
fn rewrite_path(head: &request::Parts, admitted: &mut AdmittedRequest) -> Result<Option<String>, SlashedKeyError> {
    let Some((bucket, sent)) = admitted.path.as_object() else { return Ok(None) };
    let Some(key) = rewritten(sent)? else { return Ok(None) };
    // The key follows `/` on a virtual host, and `/bucket/` elsewhere.
    let sent_path = percent_decode_str(head.uri.path()).decode_utf8_lossy();
    let folder = sent_path.strip_suffix(sent).expect("the gate read the key from the end of this path");
    let path = escaped(&format!("{folder}{key}"));
    admitted.path = Arc::new(S3Path::object(bucket, &key));
    Ok(Some(path))
}

/// Returns whether the request is a copy whose source has changed. Conditions of policies and the copy both read the restated header.
fn rewrite_source(head: &request::Parts, admitted: &mut AdmittedRequest) -> Result<bool, SlashedKeyError> {
    if !matches!(admitted.operation, Operation::CopyObject | Operation::UploadPartCopy) {
        return Ok(false);
    }
    // The gate may have restated the source already, such as one that is a URL.
    let mut headers = head.headers.clone();
    admitted.restated.restate(&mut headers);
    let sent = headers.get(COPY_SOURCE).and_then(|source| std::str::from_utf8(source.as_bytes()).ok());
    let Some(source) = rewritten_source(sent.unwrap_or_default())? else { return Ok(false) };
    let source = HeaderValue::from_bytes(source.as_bytes()).expect("an escaped path, and the end of a header");
    Arc::make_mut(&mut admitted.restated).header(&COPY_SOURCE, Some(source));
    Ok(true)
}

/// The new `x-amz-copy-source`. It is decoded as the copy decodes it, and one that the copy will refuse stays as it is.
fn rewritten_source(sent: &str) -> Result<Option<String>, SlashedKeyError> {
    let (path, version) = sent.split_at(sent.rfind("?versionId=").unwrap_or(sent.len()));
    let spaced = path.replace('+', " ");
    let Ok(path) = percent_decode_str(&spaced).decode_utf8() else { return Ok(None) };
    let Some((bucket, key)) = path.trim_prefix('/').split_once('/') else { return Ok(None) };
    Ok(rewritten(key)?.map(|key| escaped(&format!("/{bucket}/{key}")) + version))
}

fn escaped(path: &str) -> String {
    utf8_percent_encode(path, ESCAPED_IN_PATHS).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_source_keeps_its_meaning_apart_from_the_slashes() {
        for (sent, expected) in [
            ("b//a", Ok(Some("/b/a"))),
            ("/b%2F%2Fa+b%2Bc//%2525?versionId=x+y", Ok(Some("/b/a%20b%2Bc/%2525?versionId=x+y"))),
            ("b//a%3FversionId%3D3", Ok(Some("/b/a%3FversionId%3D3"))),
            ("/b/a//c", Ok(None)),
            ("b//%ff", Ok(None)),
            ("b//a/%2E%2e/c", Err(SlashedKeyError::DotSegment)),
            ("b//?versionId=1", Err(SlashedKeyError::OnlySlashes)),
        ] {
            assert_eq!(rewritten_source(sent), expected.map(|source| source.map(str::to_owned)), "{sent}");
        }
    }
}
