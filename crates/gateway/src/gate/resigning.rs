//! Valid signatures that s3s would refuse. The gate verifies such a signature itself, and replaces it by one that s3s takes:
//! - one for an *odd region*, whose name s3s refuses, such as s3cmd's default `US`, where any region is accepted;
//! - one whose signer folds white space differently from s3s (see `folding.rs`).
//!
//! The signatures of chunks build on that of the head, so a request with signed chunks keeps its signature.
//!
//! Always holds: only a valid signature is replaced, and the new one covers the same request under the same key.

use http::{HeaderValue, header, request};
use percent_encoding::utf8_percent_encode;
use s3s::S3ErrorCode;
use subtle::ConstantTimeEq;

use super::canonical::SignedHead;
use super::coverage::{FIRST_REGION, SignatureCoverage, is_odd};
use super::folding::Folding;
use super::query::{Query, SIGNED};
use super::refusal::Refusal;
use super::signing::{ALGORITHM, MISMATCH, Mechanism, Scope, signature_v4};
use super::{AdmittedRequest, Gate, with_query};

impl Gate {
    /// Replace the signature of a request that `may_need_resigning`, if it is valid. If it is not, s3s refuses it later. Only for an odd
    /// region, which s3s cannot judge, this fails with 403 for a wrong key or signature.
    pub(crate) async fn resign(&self, head: &mut request::Parts, admitted: &AdmittedRequest) -> Result<(), Refusal> {
        let query = Query::parse(head.uri.query())?;
        let headers = head.headers.clone();
        let coverage = SignatureCoverage::of(admitted.mechanism, &headers, &query);
        let has_odd_region = Scope::parse(coverage.credential).is_some_and(|scope| is_odd(scope.region));
        match self.replace_if_valid(head, admitted.mechanism, coverage).await {
            Err(refusal) if has_odd_region => Err(refusal),
            _ => Ok(()),
        }
    }

    async fn replace_if_valid(
        &self,
        head: &mut request::Parts,
        mechanism: Mechanism,
        coverage: SignatureCoverage<'_>,
    ) -> Result<(), Refusal> {
        let SignatureCoverage { credential, signed_headers } = coverage;
        let (access_key, scope) = credential.split_once('/').ok_or_else(mismatch)?;
        let identity = self.identities.signer(access_key).await?;
        let details = SignedHead::of(head).mismatch(mechanism).ok_or_else(mismatch)?;
        let [_, (_, given), _] = &details;
        let is_valid = |folding: &Folding| {
            let Some([(_, text), ..]) = SignedHead::folded(head, *folding).mismatch(mechanism) else { return false };
            bool::from(signature_v4(identity.secret_key(), scope, &text).as_bytes().ct_eq(given.as_bytes()))
        };
        if !Folding::candidates(&head.headers).iter().any(is_valid) {
            return Err(Refusal { details: details.to_vec(), ..mismatch() });
        }

        let Scope { date, region, .. } = Scope::parse(credential).ok_or_else(mismatch)?;
        let scope = format!("{date}/{}/s3/aws4_request", if is_odd(region) { FIRST_REGION } else { region });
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
