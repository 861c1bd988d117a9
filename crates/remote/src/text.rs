//! Times and percent-encoding as S3 writes them.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use time::macros::format_description;

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const RESERVED_IN_PATHS: &AsciiSet = &RESERVED.remove(b'/');
/// The end of the year 9999.
const TIME_MS_MAX: u64 = 253_402_300_799_999;

/// Percent-encodes all but letters, digits and `-._~`.
pub fn encode(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

pub(crate) fn encode_path(text: &str) -> String {
    utf8_percent_encode(text, RESERVED_IN_PATHS).to_string()
}

/// Undoes `encoding-type=url`, in which a plus is a space. `None` unless the result is UTF-8.
pub fn decode_key(text: &str) -> Option<String> {
    percent_decode_str(&text.replace('+', " ")).decode_utf8().ok().map(String::from)
}

/// Milliseconds since 1970 as `2013-05-24T00:00:00.000Z`. A time after the year 9999 becomes that year's end.
pub fn format_time(ms: u64) -> String {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(ms.min(TIME_MS_MAX)) * 1_000_000).expect("it is in range");
    time.format(format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]Z")).expect("it has all fields")
}

/// An RFC 3339 time in milliseconds since 1970. An earlier time becomes 0.
pub fn parse_time(text: &str) -> Option<u64> {
    let time = OffsetDateTime::parse(text.trim(), &Rfc3339).ok()?;
    Some(u64::try_from(time.unix_timestamp_nanos() / 1_000_000).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    quickcheck::quickcheck! {
        fn keys_and_times_survive_their_encoding(key: String, ms: u64) -> bool {
            let keeps = |ms: u64| parse_time(&format_time(ms)) == Some(ms.min(TIME_MS_MAX));
            decode_key(&encode_path(&key)) == Some(key) && keeps(ms) && keeps(ms % TIME_MS_MAX)
        }
    }
}
