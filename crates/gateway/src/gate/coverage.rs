//! What a signature of version 4 says that it covers: a region, and headers that a proxy may have dropped since.
//!
//! Always holds: nothing here is believed. It only decides which text the signature is verified against.

use http::{HeaderMap, HeaderName, HeaderValue, header};

use super::operation::Operation;
use super::query::Query;
use super::signing::{Fields, Mechanism, Scope};

/// The region in which S3 keeps its legacy behaviour. Clients sign for it until they know another.
pub(crate) const FIRST_REGION: &str = "us-east-1";

/// Headers that proxies drop, each with the value that clients give it.
pub(super) const DROPPED: [(&str, &str); 5] = [
    ("accept-encoding", "identity"),
    ("connection", "keep-alive"),
    ("content-length", "0"),
    ("expect", "100-continue"),
    ("transfer-encoding", "chunked"),
];

/// Whether s3s refuses a region of this name.
pub(super) fn is_odd(region: &str) -> bool {
    !region.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
}

/// Empty for other mechanisms, and for a malformed signature.
#[derive(Default)]
pub(super) struct SignatureCoverage<'a> {
    pub credential: &'a str,
    pub signed_headers: &'a str,
}

impl<'a> SignatureCoverage<'a> {
    pub(super) fn of(mechanism: Mechanism, headers: &'a HeaderMap, query: &'a Query) -> SignatureCoverage<'a> {
        let stated = match mechanism {
            Mechanism::HeaderV4 => {
                let fields = headers.get(header::AUTHORIZATION).and_then(|value| Fields::parse(value.to_str().ok()?).ok());
                fields.map(|fields| (fields.credential, fields.signed_headers))
            }
            Mechanism::QueryV4 => query.get("X-Amz-Credential").zip(query.get("X-Amz-SignedHeaders")),
            _ => None,
        };
        stated.map(|(credential, signed_headers)| SignatureCoverage { credential, signed_headers }).unwrap_or_default()
    }

    /// The signature's region, if a client may guess it for `operation`: it asks for the region, or has no bucket to ask about.
    /// With `any_region` it always may.
    pub(super) fn guessed_region(&self, operation: Operation, any_region: bool) -> Option<&'a str> {
        let region = Scope::parse(self.credential).filter(|scope| scope.service == "s3")?.region;
        let is_allowed = match operation {
            _ if any_region => region.bytes().all(|byte| byte.is_ascii_graphic()),
            // s3s refuses odd names without telling the right one, which s3cmd needs.
            Operation::GetBucketLocation => !is_odd(region) && !region.is_empty(),
            // Not CreateBucket: MinIO's clients would remember their guess as the bucket's region.
            Operation::ListBuckets => region == FIRST_REGION,
            _ => false,
        };
        is_allowed.then_some(region)
    }

    /// Those of [`DROPPED`] that are signed, and are not among `headers`.
    pub(super) fn dropped_headers(&self, headers: &HeaderMap) -> HeaderMap {
        let signed = self.signed_headers.split(';').filter_map(|signed| DROPPED.into_iter().find(|(name, _)| *name == signed));
        let mut dropped = HeaderMap::new();
        for (name, value) in signed.filter(|(name, _)| !headers.contains_key(*name)) {
            dropped.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
        }
        dropped
    }
}
