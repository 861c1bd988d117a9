//! Signatures for an *odd region*: one whose name s3s refuses, such as s3cmd's default `US`. Where any region is accepted, the gate
//! verifies such a signature itself, and replaces it by one for a region that s3s takes.
//!
//! Always holds: only a valid signature is replaced, and the new one covers the same request under the same key.

use http::{HeaderValue, header, request};
use percent_encoding::utf8_percent_encode;
use s3s::S3ErrorCode;
use subtle::ConstantTimeEq;

use super::canonical::SignedHead;
use super::coverage::{FIRST_REGION, SignatureCoverage};
use super::query::{Query, SIGNED};
use super::refusal::Refusal;
use super::signing::{ALGORITHM, MISMATCH, Mechanism, Scope, signature_v4};
use super::{AdmittedRequest, Gate, with_query};

impl Gate {
    /// Verify and replace the signature of a request that was admitted with an odd region. Fails with 403 for a wrong key or signature.
    pub(crate) async fn replace_odd_region(&self, head: &mut request::Parts, admitted: &AdmittedRequest) -> Result<(), Refusal> {
        let mechanism = admitted.mechanism;
        let query = Query::parse(head.uri.query())?;
        let headers = head.headers.clone();
        let SignatureCoverage { credential, signed_headers } = SignatureCoverage::of(mechanism, &headers, &query);
        let (access_key, scope) = credential.split_once('/').ok_or_else(mismatch)?;
        let identity = self.identities.signer(access_key).await?;
        let details = SignedHead::of(head).mismatch(mechanism).ok_or_else(mismatch)?;
        let [(_, text), (_, given), _] = &details;
        if !bool::from(signature_v4(identity.secret_key(), scope, text).as_bytes().ct_eq(given.as_bytes())) {
            return Err(Refusal { details: details.to_vec(), ..mismatch() });
        }

        let scope = format!("{}/{FIRST_REGION}/s3/aws4_request", Scope::parse(credential).ok_or_else(mismatch)?.date);
        let credential = format!("{access_key}/{scope}");
        // The credential is part of what is signed, so it goes in first.
        set_signature(head, mechanism, &credential, signed_headers, given)?;
        let [(_, text), ..] = SignedHead::of(head).mismatch(mechanism).ok_or_else(mismatch)?;
        set_signature(head, mechanism, &credential, signed_headers, &signature_v4(identity.secret_key(), &scope, &text))
    }
}

fn set_signature(head: &mut request::Parts, mechanism: Mechanism, credential: &str, names: &str, signature: &str) -> Result<(), Refusal> {
    if mechanism == Mechanism::HeaderV4 {
        let value = format!("{ALGORITHM} Credential={credential}, SignedHeaders={names}, Signature={signature}");
        head.headers.insert(header::AUTHORIZATION, HeaderValue::try_from(value).map_err(|_| mismatch())?);
    } else {
        let rest = Query::without(head.uri.query().unwrap_or_default(), |name| matches!(name, "X-Amz-Credential" | "X-Amz-Signature"));
        let credential = utf8_percent_encode(credential, SIGNED);
        head.uri = with_query(&head.uri, &format!("{rest}&X-Amz-Credential={credential}&X-Amz-Signature={signature}"))?;
    }
    Ok(())
}

fn mismatch() -> Refusal {
    Refusal::new(S3ErrorCode::SignatureDoesNotMatch, MISMATCH)
}
