//! From a reply to an outcome. What is not proved is unknown.

use bytes::Bytes;
use http::HeaderMap;

use crate::history::{ObservedObject, Outcome, Refusal, Reply, VersionAttributes};
use crate::s3::{self, Client, Error, REPLY_BYTES_MAX, Request};

/// The revision that a reply saw or made, see [`crate::history::Operation::revision`].
const REVISION_HEADER: &str = "x-keepstone-revision";

/// What outcomes begin with of requests that were never sent: the gateway accepts no connection.
pub(super) const UNSENT: &str = "not sent: ";

/// How a gateway refuses a write while a mirror is paused. It is held to its word; so many unknown outcomes would also defeat the models.
const PAUSED: &str = "The store serves only reads while one of its two drives is away; nothing was changed.";

/// What a reply tells of the version that it made or read.
const VERSION_HEADER: &str = "x-amz-version-id";

/// Headers that a version has beside its metadata, the same in every reply.
const OF_A_VERSION: [&str; 7] =
    ["cache-control", "content-disposition", "content-encoding", "content-language", "content-type", "etag", "expires"];

/// Why a request has no good reply, and what the head of the bad one said, if there was any.
pub(super) struct FailedRequest {
    pub error: Error,
    pub revision: Option<u64>,
    pub headers: Box<HeaderMap>,
}

/// A whole reply, or why there is none, and the revision that it named.
pub(super) struct Answer {
    pub result: Result<(HeaderMap, Bytes), Error>,
    pub revision: Option<u64>,
}

/// The version id that a reply tells.
pub(super) fn version(headers: &HeaderMap) -> Option<String> {
    headers.get(VERSION_HEADER).map(|id| String::from_utf8_lossy(id.as_bytes()).into_owned())
}

/// Send `request` and read its whole reply.
pub(super) async fn ask(client: &Client, request: &Request) -> Answer {
    match head(client, request).await {
        Ok((mut reply, revision)) => {
            let headers = std::mem::take(&mut reply.headers);
            let body = reply.bytes(REPLY_BYTES_MAX).await;
            let revision = revision.or_else(|| late_revision(body.as_ref().ok()?));
            Answer { result: body.map(|bytes| (headers, bytes)), revision }
        }
        Err(FailedRequest { error, revision, .. }) => Answer { result: Err(error), revision },
    }
}

/// The revision of a copy that was answered before it ended.
fn late_revision(body: &Bytes) -> Option<u64> {
    let root = body.ends_with(b"</CopyObjectResult>").then(|| s3::Element::parse(body))?.ok()?;
    root.text_of("Revision").parse().ok()
}

/// Send `request` and wait for the head of a good reply; a refusal is read whole.
pub(super) async fn head(client: &Client, request: &Request) -> Result<(s3::Reply, Option<u64>), FailedRequest> {
    let unanswered = |error| FailedRequest { error, revision: None, headers: Box::default() };
    let reply = client.send(request).await.map_err(unanswered)?;
    let revision = reply.header(REVISION_HEADER).parse().ok();
    if reply.status < 400 {
        return Ok((reply, revision));
    }
    let headers = Box::new(reply.headers.clone());
    // One that is cut is no refusal: nothing is known.
    Err(FailedRequest { error: reply.into_refusal().await.unwrap_or_else(|error| error), revision, headers })
}

/// What a reply's headers tell of the version that they show.
pub(super) fn told(headers: &HeaderMap) -> VersionAttributes {
    let stays = |name: &str| OF_A_VERSION.contains(&name) || name.starts_with("x-amz-meta-");
    let of_version = headers.iter().filter(|(name, _)| stays(name.as_str()));
    let mut lines: Vec<String> = of_version.map(|(name, value)| format!("{name}: {}", String::from_utf8_lossy(value.as_bytes()))).collect();
    lines.sort_unstable();
    VersionAttributes::new(text(headers, "last-modified"), Some(lines.join(", ")))
}

/// What came of a reading whose body was not what it should be.
pub(super) fn seen(error: Error) -> Outcome {
    match error {
        Error::WrongBytes(mismatch) => wrong(mismatch.to_string()),
        // Cut: a reply that cannot be completed may end early, it was no complete reply.
        error => Outcome::Unknown(error.to_string()),
    }
}

impl Answer {
    /// The reply as history has it; `good` says what a good one means.
    pub(super) fn told(self, good: impl FnOnce(&HeaderMap, &Bytes) -> Outcome) -> Reply {
        let outcome = match &self.result {
            Ok((headers, bytes)) => good(headers, bytes),
            Err(error) => failed(error),
        };
        Reply::new(outcome, self.revision)
    }
}

/// A reply that is not a good one.
pub(super) fn failed(error: &Error) -> Outcome {
    // Codes, not whole messages: tallies should stay short.
    let reason = match error {
        Error::Refused { status, code, .. } => format!("{status} {code}"),
        Error::Unsent(reason) => format!("{UNSENT}{reason}"),
        other => other.to_string(),
    };
    let is_paused = matches!(error, Error::Refused { status: 503, message, .. } if message.starts_with(PAUSED));
    if !error.is_certainly_not_done() && !is_paused {
        return Outcome::Unknown(reason);
    }
    match error.code().and_then(Refusal::of_code) {
        Some(refusal) => Outcome::Refused(refusal),
        None => Outcome::NotDone(reason),
    }
}

/// Whether a write was refused because its condition did not hold: also If-Match on a key that does not exist.
pub(super) fn condition_failed(error: &Error) -> bool {
    error.status() == Some(412) || is_no_such_key(error)
}

pub(super) fn is_no_such_key(error: &Error) -> bool {
    error.status() == Some(404) && error.code() == Some("NoSuchKey")
}

/// A complete reply that says what cannot be.
pub(super) fn wrong(reason: String) -> Outcome {
    Outcome::Read(ObservedObject::Wrong(reason))
}

/// A header's text; empty if there is none.
pub(super) fn text<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or("")
}

/// What a refused read says: no such key or version, or a marker.
pub(super) fn missing(error: &Error) -> Outcome {
    match (error.status(), error.code()) {
        (Some(404), Some("NoSuchKey" | "NoSuchVersion")) | (Some(405), Some("MethodNotAllowed")) => {
            Outcome::Found { seen: ObservedObject::Absent, version: None }
        }
        _ => failed(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_not_done_and_a_failing_of_the_server_is_unknown() {
        let refused = |status, code: &str| Error::Refused { status, code: code.to_owned(), message: String::new() };
        assert!(condition_failed(&refused(412, "PreconditionFailed")) && condition_failed(&refused(404, "NoSuchKey")));
        assert!(!condition_failed(&refused(404, "NoSuchBucket")));
        let conflict = "409 ConditionalRequestConflict".to_owned();
        assert_eq!(failed(&refused(409, "ConditionalRequestConflict")), Outcome::NotDone(conflict));
        assert_eq!(failed(&refused(404, "NoSuchBucket")), Outcome::Refused(Refusal::NoSuchBucket));
        assert_eq!(failed(&refused(503, "SlowDown")), Outcome::Unknown("503 SlowDown".to_owned()));
        // Complete may answer 200 first and then fail: that is a 500, whatever its code.
        assert_eq!(failed(&refused(500, "NoSuchUpload")), Outcome::Unknown("500 NoSuchUpload".to_owned()));
        assert_eq!(failed(&Error::Unsent("x".to_owned())), Outcome::NotDone("not sent: x".to_owned()));
    }
}
