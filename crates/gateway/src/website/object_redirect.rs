//! `x-amz-website-redirect-location`: an object that sends a website's visitors elsewhere.
//!
//! A record keeps it among its user metadata, under [`NAME`]. So it follows an upload into its object, and partitions
//! need not know of it. No client can set or see that entry as metadata, because their names are stored in lower case.

use protocol::record::Headers;
use s3s::{S3Error, S3ErrorCode, S3Result};

pub(crate) const HEADER: &str = "x-amz-website-redirect-location";
const NAME: &str = "Location";
const BYTES_MAX: usize = 2048;

/// Give `headers` this redirect, or none. Fails with S3's 400 for what is neither a path nor an HTTP URL.
pub(crate) fn set(headers: &mut Headers, location: Option<String>) -> S3Result<()> {
    headers.user.retain(|(name, _)| name != NAME);
    let Some(location) = location else { return Ok(()) };
    if location.len() > BYTES_MAX {
        return Err(invalid(format!("The website redirect location has at most {BYTES_MAX} bytes.")));
    }
    if !["/", "http://", "https://"].iter().any(|start| location.starts_with(start)) || location.starts_with("//") {
        let message = "The website redirect location must have a prefix of 'http://' or 'https://' or a single '/'.";
        return Err(invalid(message.to_owned()));
    }
    headers.user.push((NAME.to_owned(), location));
    headers.user.sort();
    Ok(())
}

fn invalid(message: String) -> S3Error {
    let mut error = S3Error::with_message(S3ErrorCode::Custom("InvalidRedirectLocation".into()), message);
    error.set_status_code(http::StatusCode::BAD_REQUEST);
    error
}

/// The redirect that `headers` hold.
pub(crate) fn get(headers: &Headers) -> Option<&String> {
    headers.user.iter().find(|(name, _)| name == NAME).map(|(_, location)| location)
}

/// The metadata that the client gave.
pub(crate) fn user_metadata(headers: &Headers) -> impl Iterator<Item = &(String, String)> {
    headers.user.iter().filter(|(name, _)| name != NAME)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_bytes_stay_as_documented() {
        let mut headers = Headers::default();
        set(&mut headers, Some("/x".into())).unwrap();
        assert_eq!(protocol::wire::encode(&headers), b"\x01\0\0\0\0\0\0\x01\x08Location\x02/x");
    }
}
