//! Why a partition refused a command or query, or could not be reached.
//!
//! Replies are replicated state. So the order of the variants, and the texts that commands pass to `malformed`, must not change.

use protocol::Marker;
use runtime::probe;
use serde::{Deserialize, Serialize};

/// Why a partition did not do what was asked.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum Error {
    /// This incarnation is not open here: refresh the bucket's record.
    #[error("bucket not open in this partition")]
    NotOpen,
    /// A DeleteBucket is under way: 409 OperationAborted.
    #[error("bucket is being deleted")]
    Closed,
    /// A bucket command under an old attempt number (I11).
    #[error("stale attempt")]
    StaleAttempt,
    #[error("precondition failed")]
    Precondition,
    /// If-Match on a key that has no version: 404 NoSuchKey.
    #[error("no such key")]
    NoSuchKey,
    /// The version that a command names is not there: 404 NoSuchVersion.
    #[error("no such version")]
    NoSuchVersion,
    /// The version that a command would change is a delete marker: 405 MethodNotAllowed if it was named, else 404 NoSuchKey.
    #[error("a delete marker")]
    Marked(Marker),
    #[error("no such upload")]
    NoSuchUpload,
    /// A part that Complete names is missing or has another ETag or checksum.
    #[error("part {number} is missing or differs")]
    InvalidPart { number: u16 },
    #[error("parts out of order")]
    InvalidPartOrder,
    #[error("part {number} is smaller than 5 MiB")]
    EntityTooSmall { number: u16 },
    /// The commit names a new blob that was settled as an orphan while the commit was under way: certainly not
    /// applied, and never will be. 503; the client's retry writes new blobs.
    #[error("a blob of this write was settled: write it again")]
    Settled,
    #[error("malformed command or query: {0}")]
    Malformed(String),
    /// Certainly not applied.
    #[error("unavailable: {0}")]
    Unavailable(String),
    /// May have been applied: never clean up after it.
    #[error("outcome unknown: {0}")]
    Unknown(String),
    #[error("busy")]
    Busy,
}

pub(crate) fn malformed(why: &str) -> Error {
    Error::Malformed(why.to_string())
}

/// Refused: a later attempt was obeyed.
pub(crate) fn stale<T>() -> Result<T, Error> {
    probe!("bucket-command-of-a-stale-attempt");
    Err(Error::StaleAttempt)
}
