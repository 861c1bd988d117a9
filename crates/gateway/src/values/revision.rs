//! The header `x-keepstone-revision`, which orders the operations on one key. It holds the revision that a write made, the last one that a
//! read saw, or the one at which a request was refused.

use crate::error::details::with_headers;
use http::header::{HeaderMap, HeaderName, HeaderValue};
use protocol::Revision;
use s3s::S3Error;
use std::sync::Mutex;

/// The header's name.
pub(crate) const HEADER: HeaderName = HeaderName::from_static("x-keepstone-revision");

/// The revision of the last answer that a request got from its key's partition.
#[derive(Default)]
pub(crate) struct ObservedRevision(Mutex<Option<Revision>>);

impl ObservedRevision {
    /// Of a read that saw `revision`.
    pub(crate) fn at(revision: Revision) -> ObservedRevision {
        ObservedRevision(Mutex::new(Some(revision)))
    }

    /// Remember the outcome's revision and return its result.
    pub(crate) fn of<T>(&self, seen: metadata::client::CommandOutcome<T>) -> Result<T, metadata::Error> {
        *self.0.lock().expect("no holder panics") = seen.revision;
        seen.result
    }

    /// Add the revision to an error caused by a condition or a missing key. Other errors say nothing about the key.
    pub(crate) fn tell(&self, error: S3Error) -> S3Error {
        let revision = *self.0.lock().expect("no holder panics");
        match (error.code(), revision) {
            (s3s::S3ErrorCode::PreconditionFailed | s3s::S3ErrorCode::NoSuchKey | s3s::S3ErrorCode::NoSuchVersion, Some(revision)) => {
                with_error(error, revision)
            }
            _ => error,
        }
    }

    /// As a header.
    pub(crate) fn headers(&self) -> HeaderMap {
        self.0.lock().expect("no holder panics").map(headers).unwrap_or_default()
    }
}

/// The header alone.
pub(crate) fn headers(revision: Revision) -> HeaderMap {
    HeaderMap::from_iter([(HEADER, HeaderValue::from(revision.0))])
}

/// The error, with the header beside its own.
pub(crate) fn with_error(error: S3Error, revision: Revision) -> S3Error {
    with_headers(error, headers(revision))
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::header::CONTENT_TYPE;
    use metadata::client::CommandOutcome;

    #[test]
    fn refused_conditions_tell_their_revision_and_other_errors_do_not() {
        let observed = ObservedRevision::default();
        let refused: Result<(), _> =
            observed.of(CommandOutcome { result: Err(metadata::Error::Precondition), revision: Some(Revision(7)) });
        let error = observed.tell(crate::error::of_metadata(refused.unwrap_err()));
        assert_eq!(error.headers().unwrap()[HEADER], "7");
        assert_eq!(error.headers().unwrap()[CONTENT_TYPE], "application/xml");
        assert!(observed.tell(crate::error::of_metadata(metadata::Error::Busy)).headers().is_none());
        assert_eq!(observed.headers()[HEADER], "7");
    }

    #[test]
    fn an_error_keeps_its_own_headers() {
        let mut error = S3Error::new(s3s::S3ErrorCode::NotModified);
        error.set_headers(HeaderMap::from_iter([(http::header::ETAG, HeaderValue::from_static("\"e\""))]));
        let headers = with_error(error, Revision(0)).headers().unwrap().clone();
        assert_eq!((headers[HEADER].as_bytes(), headers[http::header::ETAG].as_bytes()), (&b"0"[..], &b"\"e\""[..]));
        assert_eq!(headers.len(), 2);
    }
}
