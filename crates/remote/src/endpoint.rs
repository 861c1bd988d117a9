//! Where another store is.

use runtime::fetch::Url;
use serde::{Deserialize, Serialize};

use crate::credentials::Credentials;

/// All that a client needs. The encoding is part of a stored remote.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Endpoint {
    /// `http://HOST[:PORT]` or `https://HOST[:PORT]`.
    pub url: String,
    /// The region to sign for, until the store names another.
    pub region: String,
    pub credentials: Credentials,
    /// PEM certificates to trust in place of the system's.
    pub trusted: Option<String>,
}

/// The parts of `https://HOST[:PORT]/BUCKET/PREFIX`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Location {
    /// Scheme, host and port.
    pub origin: String,
    pub bucket: Option<String>,
    /// What follows the slash after the bucket, decoded. It may be empty.
    pub prefix: String,
}

impl Location {
    /// Fails for another scheme, a user name, a query or an impossible bucket name. The error does not quote the text.
    pub fn parse(text: &str) -> Result<Location, String> {
        let origin = Url::parse(text).map_err(|error| error.to_string())?.to_string();
        if text.contains('?') {
            return Err("the URL must have no query".into());
        }
        let mut path = text.splitn(5, '/').skip(3);
        let (bucket, prefix) = (path.next().unwrap_or(""), path.next().unwrap_or(""));
        let is_name = bucket.starts_with(|first: char| first.is_ascii_alphanumeric())
            && bucket.len() <= 255
            && bucket.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
        if !is_name && (bucket, prefix) != ("", "") {
            return Err("the URL's path must begin with the name of a bucket".into());
        }
        let prefix = percent_encoding::percent_decode_str(prefix).decode_utf8().map_err(|_| "the URL's path is not UTF-8")?;
        Ok(Location { origin, bucket: is_name.then(|| bucket.to_owned()), prefix: prefix.into_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_an_origin_a_bucket_and_a_prefix() {
        let expected = Location { origin: "https://a.test:9".into(), bucket: Some("b".into()), prefix: "c d/e".into() };
        assert_eq!(Location::parse("https://a.test:9/b/c%20d/e"), Ok(expected));
        assert_eq!(Location::parse("http://a.test/").unwrap().bucket, None);
        for text in ["s3://b", "http://u:p@a.test/b", "http://a.test/b?x", "http://a.test//x", "http://a.test/../x"] {
            assert!(Location::parse(text).is_err(), "{text}");
        }
    }
}
