//! Signature version 4 of a call: in the `Authorization` header, for the service `sts` or `iam`, in any region. s3s would verify only 8 KiB of a
//! form, and refuse in S3's XML.
//!
//! Always holds: the signature covers the query and the whole form, whatever `x-amz-content-sha256` says.

use http::{header, request};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use super::answer::Fault;
use crate::gate::canonical::{SignedHead, string_to_sign};
use crate::gate::folding::Folding;
use crate::gate::query::Query;
use crate::gate::signing::{Fields, Scope, check_signed_headers, check_window, parse_amz_date, signature_v4, signing_date};

/// A signature that is still to be verified.
pub(crate) struct CallSignature<'a> {
    /// The access key that the call claims.
    pub access_key: &'a str,
    scope: &'a str,
    given: &'a str,
    shown_request: String,
    /// One for each way in which the signer may have folded white space. An error shows the first.
    strings_to_sign: Vec<String>,
}

impl<'a> CallSignature<'a> {
    /// Judge all but the signature itself, at `now_ms` by our clock.
    pub(crate) fn of(service: &str, head: &'a request::Parts, query: &Query, form: &[u8], now_ms: u64) -> Result<CallSignature<'a>, Fault> {
        let incomplete = |why: &str| Fault::bad("IncompleteSignature", format!("The Authorization header is malformed: {why}."));
        let authorization = head.headers.get(header::AUTHORIZATION);
        let authorization = authorization.ok_or_else(|| Fault::forbidden("MissingAuthenticationToken", "The request is not signed."))?;
        let fields = Fields::parse(authorization.to_str().unwrap_or_default()).map_err(|why| incomplete(&why))?;
        let (Some(parsed), Some((access_key, scope))) = (Scope::parse(fields.credential), fields.credential.split_once('/')) else {
            return Err(incomplete("its Credential cannot be read"));
        };
        if parsed.service != service {
            return Err(Fault::forbidden("SignatureDoesNotMatch", format!("The Credential must be scoped to the service '{service}'.")));
        }
        let date = signing_date(&head.headers).filter(|date| date.starts_with(parsed.date)).unwrap_or_default();
        check_window(
            &date,
            parse_amz_date(&date).ok_or_else(|| incomplete("it needs an X-Amz-Date on the day of its Credential"))?,
            now_ms,
        )?;
        check_signed_headers(&head.headers, fields.signed_headers)?;
        let payload = hex::encode(Sha256::digest(form));
        let shown_request = SignedHead::of(head).shown_request(query, fields.signed_headers, &payload).unwrap_or_default();
        let mut strings_to_sign = Vec::new();
        for folding in Folding::candidates(&head.headers) {
            let request = SignedHead::folded(head, *folding).canonical_request(query, fields.signed_headers, &payload);
            strings_to_sign.push(string_to_sign(&date, scope, &request.ok_or_else(|| incomplete("it signs a header twice"))?));
        }
        Ok(CallSignature { access_key, scope, given: fields.signature, shown_request, strings_to_sign })
    }

    /// Whether it was made with `secret_key`, in constant time.
    pub(crate) fn verify(&self, secret_key: &str) -> Result<(), Fault> {
        let is_signed = |text: &String| bool::from(signature_v4(secret_key, self.scope, text).as_bytes().ct_eq(self.given.as_bytes()));
        if self.strings_to_sign.iter().any(is_signed) {
            return Ok(());
        }
        let message = format!(
            "The signature does not match the request. Check your key and signing method.\n\n\
             The Canonical String for this request should have been\n'{}'\n\nThe String-to-Sign should have been\n'{}'",
            self.shown_request, self.strings_to_sign[0]
        );
        Err(Fault::forbidden("SignatureDoesNotMatch", message))
    }
}
