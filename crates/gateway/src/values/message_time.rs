//! The form of a time in the messages that webhooks receive.

use time::OffsetDateTime;
use time::macros::format_description;

/// RFC 3339 in UTC, with milliseconds.
pub(crate) fn shown_time(ms: u64) -> String {
    let at = OffsetDateTime::from_unix_timestamp_nanos(i128::from(ms) * 1_000_000).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    at.format(format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]Z")).unwrap_or_default()
}
