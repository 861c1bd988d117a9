//! Times as the answers of S3 show them.

use s3s::dto::Timestamp;

/// In whole seconds, as S3 has it: clients compare times of listings with those of headers, which have no finer ones.
pub(crate) fn timestamp(ms: u64) -> Timestamp {
    let seconds = i64::try_from(ms / 1000).unwrap_or(i64::MAX);
    time::OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(time::OffsetDateTime::UNIX_EPOCH).into()
}
