//! The canonical request of signature version 4. `SignatureDoesNotMatch` shows it, so that a client can see what a proxy has changed.
//!
//! Always holds: what is shown has no session token, no customer key and no value of a header that is not S3's, which a proxy may have added
//! as a secret. It owes nothing to the secret key.

use std::collections::BTreeSet;

use http::{HeaderMap, HeaderValue, Method, Uri, header, request};
use percent_encoding::{AsciiSet, percent_decode_str, utf8_percent_encode};
use sha2::{Digest, Sha256};

use super::coverage::DROPPED;
use super::folding::Folding;
use super::query::{Query, SIGNED};
use super::signing::{ALGORITHM, Fields, Mechanism, redacted, signing_date};

const PATH: &AsciiSet = &SIGNED.remove(b'/');

/// What a signature covers, besides the body.
pub(crate) struct SignedHead {
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    folding: Folding,
}

impl SignedHead {
    /// As s3s verifies it.
    pub(crate) fn of(head: &request::Parts) -> SignedHead {
        SignedHead::folded(head, Folding::Unicode)
    }

    pub(crate) fn folded(head: &request::Parts, folding: Folding) -> SignedHead {
        SignedHead { method: head.method.clone(), uri: head.uri.clone(), headers: head.headers.clone(), folding }
    }

    /// `None` if a header is named twice: a stranger could otherwise make the text many times as long as the request.
    pub(crate) fn canonical_request(&self, query: &Query, signed_headers: &str, payload: &str) -> Option<String> {
        self.written(query, signed_headers, payload, false)
    }

    /// The same as an error may show it.
    pub(crate) fn shown_request(&self, query: &Query, signed_headers: &str, payload: &str) -> Option<String> {
        self.written(query, signed_headers, payload, true)
    }

    /// The elements of the error for a wrong signature. `None` unless it is of version 4, in the header or the query.
    pub(crate) fn mismatch(&self, mechanism: Mechanism) -> Option<[(&'static str, String); 3]> {
        let query = Query::parse(self.uri.query()).ok()?;
        let text = |name: &str| self.headers.get(name)?.to_str().ok();
        let (fields, date, payload) = match mechanism {
            Mechanism::HeaderV4 => {
                (Fields::parse(text(header::AUTHORIZATION.as_str())?).ok()?, signing_date(&self.headers)?, text("x-amz-content-sha256")?)
            }
            Mechanism::QueryV4 => {
                let (credential, signed_headers) = (query.get("X-Amz-Credential")?, query.get("X-Amz-SignedHeaders")?);
                let fields = Fields { credential, signed_headers, signature: query.get("X-Amz-Signature")? };
                (fields, query.get("X-Amz-Date")?.to_owned(), "UNSIGNED-PAYLOAD")
            }
            _ => return None,
        };
        let request = self.canonical_request(&query, fields.signed_headers, payload)?;
        Some([
            ("StringToSign", string_to_sign(&date, fields.credential.split_once('/')?.1, &request)),
            ("SignatureProvided", fields.signature.to_owned()),
            ("CanonicalRequest", self.shown_request(&query, fields.signed_headers, payload)?),
        ])
    }

    fn written(&self, query: &Query, signed_headers: &str, payload: &str, redacts: bool) -> Option<String> {
        let encoded = |text: &str| utf8_percent_encode(text, SIGNED).to_string();
        let signed = query.iter().filter(|(name, _)| *name != "X-Amz-Signature");
        let mut parameters: Vec<(String, String)> =
            signed.map(|(name, value)| (encoded(name), encoded(if redacts { redacted(name, value) } else { value }))).collect();
        parameters.sort();
        let query = parameters.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join("&");
        let (mut lines, mut seen) = (String::new(), BTreeSet::new());
        for name in signed_headers.split(';') {
            seen.insert(name.to_ascii_lowercase()).then_some(())?;
            let tidied = |value: &HeaderValue| self.folding.apply(&String::from_utf8_lossy(value.as_bytes()));
            let value = match DROPPED.into_iter().find(|(dropped, _)| *dropped == name && !self.headers.contains_key(name)) {
                Some((_, usual)) => usual.to_owned(),
                None => self.headers.get_all(name).iter().map(tidied).collect::<Vec<_>>().join(","),
            };
            lines += &format!("{name}:{}\n", if redacts { shown_header(name, &value) } else { &value });
        }
        let path = percent_decode_str(self.uri.path()).decode_utf8_lossy();
        Some(format!("{}\n{}\n{query}\n{lines}\n{signed_headers}\n{payload}", self.method, utf8_percent_encode(&path, PATH)))
    }
}

fn shown_header<'a>(name: &str, value: &'a str) -> &'a str {
    let is_of_s3 = matches!(name, "host" | "date" | "range" | "expect" | "expires" | "cache-control" | "accept-encoding")
        || ["content-", "if-", "amz-sdk-", "x-amz-"].iter().any(|prefix| name.starts_with(prefix));
    if is_of_s3 || value.is_empty() { redacted(name, value) } else { "REDACTED" }
}

/// The text that the key signs. `scope` is `<date>/<region>/<service>/aws4_request`.
pub(crate) fn string_to_sign(date: &str, scope: &str, canonical_request: &str) -> String {
    format!("{ALGORITHM}\n{date}\n{scope}\n{}", hex::encode(Sha256::digest(canonical_request)))
}
