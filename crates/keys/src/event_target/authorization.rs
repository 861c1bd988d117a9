//! The `Authorization` header of a webhook's posts.
//!
//! The rules are MinIO's. A token of one word is a bearer token. A token of two words, such as `Splunk 1234`, is the whole header.
//! A user and password in the URL are sent with HTTP's Basic scheme, unless there is a token.
//!
//! All three are stored in the token of the sealed webhook. Release 0.4.0 puts `Bearer` before any token that it finds there, which would
//! send a wrong header. So a whole header is stored behind a line feed. No header can hold that character, so such a node fails before it
//! connects, and the events stay in their queue.
//!
//! Always holds: no error quotes a token or a URL.

use base64::prelude::{BASE64_STANDARD, Engine};
use percent_encoding::percent_decode_str;
use std::io;

const TOKEN_BYTES_MAX: usize = 4 << 10;
/// Begins a stored token that is the whole header.
const WHOLE_HEADER_MARK: char = '\n';

/// The URL without user and password, and the token in its stored form.
pub(super) fn to_stored(url: &str, token: Option<&str>) -> io::Result<(String, Option<String>)> {
    let (url, basic) = split_credentials(url);
    // In `user:p@ss/word@host` the password runs on past the slash. Its middle would be taken for the host, and be shown in listings.
    if basic.is_some() && url.contains('@') {
        return Err(io::Error::other(
            "the URL has a password and a later @. In the password, write / as %2F and ? as %3F; in the path, write @ as %40",
        ));
    }
    Ok((url, token.or(basic.as_deref()).map(encode_token).transpose()?))
}

/// The token as an operator would give it. [`to_stored`] turns that into `stored` again.
pub(super) fn given_token(stored: &str) -> &str {
    stored.trim_prefix(WHOLE_HEADER_MARK)
}

/// The value of the header.
pub(super) fn header(stored: &str) -> String {
    stored.strip_prefix(WHOLE_HEADER_MARK).map_or_else(|| format!("Bearer {stored}"), str::to_owned)
}

fn encode_token(token: &str) -> io::Result<String> {
    let is_valid = token.len() <= TOKEN_BYTES_MAX && token.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ' || byte == b'\t');
    match Vec::from_iter(token.split_ascii_whitespace())[..] {
        // Every release can send these.
        [word] | ["Bearer", word] if is_valid => Ok(word.to_owned()),
        [scheme, credentials] if is_valid => Ok(format!("{WHOLE_HEADER_MARK}{scheme} {credentials}")),
        _ => Err(io::Error::other(
            "the token must be one word, or a scheme and one word as in `Basic dXNlcjpwYXNz`, on one line of at most 4,096 ASCII characters",
        )),
    }
}

/// Takes `USER[:PASSWORD]@` out of `url`, and returns it as the value of a header.
fn split_credentials(url: &str) -> (String, Option<String>) {
    let Some((scheme, rest)) = url.split_once("://") else { return (url.to_owned(), None) };
    let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    // A password may contain `@` and `:` without escapes.
    let Some((credentials, host)) = authority.rsplit_once('@') else { return (url.to_owned(), None) };
    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    let pair = Vec::from_iter(percent_decode_str(user).chain(*b":").chain(percent_decode_str(password)));
    (format!("{scheme}://{host}{path}"), Some(format!("Basic {}", BASE64_STANDARD.encode(pair))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_is_that_of_minio_and_the_last_release_sends_the_same_or_nothing() {
        for (credentials, token, expected) in [
            ("", Some("word"), "Bearer word"),
            ("", Some("Bearer word"), "Bearer word"),
            ("", Some("Splunk 12-34"), "Splunk 12-34"),
            ("user:pass@", None, "Basic dXNlcjpwYXNz"),
            ("user@", None, "Basic dXNlcjo="),
            ("us%65r:p@s:%2F@", None, "Basic dXNlcjpwQHM6Lw=="),
            ("user:pass@", Some("word"), "Bearer word"),
        ] {
            let (url, stored) = to_stored(&format!("https://{credentials}hooks.test/a?b=c"), token).unwrap();
            let stored = stored.unwrap();
            assert_eq!((url.as_str(), header(&stored).as_str()), ("https://hooks.test/a?b=c", expected));
            assert_eq!(to_stored(&url, Some(given_token(&stored))).unwrap().1.as_ref(), Some(&stored), "a takeover stores it again");
            let of_last_release = http::HeaderValue::try_from(format!("Bearer {stored}")).ok();
            assert_eq!(of_last_release, expected.starts_with("Bearer").then(|| http::HeaderValue::from_static(expected)));
        }
    }

    #[test]
    fn no_part_of_a_password_becomes_the_host() {
        for url in ["http://ann:p@hidden/x@hooks.test/", "http://ann:p@hidden?x@hooks.test/"] {
            assert!(!to_stored(url, None).unwrap_err().to_string().contains("hidden"), "{url}");
        }
        assert_eq!(to_stored("http://hooks.test/a@b", None).unwrap(), ("http://hooks.test/a@b".to_owned(), None));
    }

    #[test]
    fn a_token_that_is_no_header_is_refused_and_not_quoted() {
        for token in ["", " ", "hidden in three", "hidden\nline", "\nBasic hidden", "hiddén", &"hidden".repeat(700)] {
            assert!(!to_stored("http://hooks.test/", Some(token)).unwrap_err().to_string().contains("hidd"), "{token:?}");
        }
    }
}
