//! The document of a request: an XML or JSON body, which is read whole before its operation begins.
//!
//! Always holds: a document is read only under a claim on the [budget](crate::memory::budget), which its request keeps.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::{Bytes, BytesMut};
use futures::{StreamExt, TryFutureExt};
use http::{HeaderMap, HeaderValue};
use md5::{Digest, Md5};
use protocol::limits::XML_BYTES_MAX;
use runtime::rpc::flow::ADMISSION_MAX;
use runtime::time::now;
use s3s::checksum::ChecksumHasher;
use s3s::crypto::Checksum as _;
use s3s::{Body, S3Error, S3ErrorCode, S3Result};
use subtle::ConstantTimeEq;

use crate::body::{classify, digest};
use crate::error;
use crate::gate::framing::{Framing, checksum_header};
use crate::gate::operation::Operation;
use crate::gate::permitted::ALGORITHMS;
use crate::memory::budget::{FairBudget, UNCOUNTED_BYTES_MAX};
use crate::request::facts::RequestFacts;

/// Read a whole body of at most [`XML_BYTES_MAX`]. Fails if it breaks off, or has another length than announced, and with `SlowDown` if
/// its caller's share of `budget` stays full.
pub(super) async fn read_document(body: &mut Body, facts: &RequestFacts, budget: &FairBudget) -> S3Result<Bytes> {
    let claim_for = |bytes| budget.claim(facts.body.claimant(), bytes, now() + ADMISSION_MAX).map_err(|_| error::slow_down());
    let length = usize::try_from(facts.framing.length()).expect("the gate bounds documents");
    // All that may come is claimed at once: documents that each held a part could wait for each other. One without a length is usually
    // small, so it claims the maximum only when it turns out not to be.
    let mut claimed_bytes = if facts.is_unsized() { UNCOUNTED_BYTES_MAX } else { length };
    let mut claim = claim_for(claimed_bytes).await?;
    let mut document = BytesMut::with_capacity(claimed_bytes);
    while let Some(piece) = body.next().await {
        let piece = piece.map_err(|error| {
            // A failure that the body already recorded takes precedence.
            let (code, message) = classify(&error);
            facts.body.fail(code.clone(), message);
            S3Error::with_message(code, message)
        })?;
        if document.len() + piece.len() > XML_BYTES_MAX {
            return Err(S3Error::with_message(S3ErrorCode::MaxMessageLengthExceeded, "Your request was too large."));
        }
        if facts.is_unsized() && length == 0 && !piece.is_empty() {
            return Err(S3Error::with_message(S3ErrorCode::InvalidRequest, "This request takes no body."));
        }
        if facts.is_unsized() && document.len() + piece.len() > claimed_bytes {
            claimed_bytes = XML_BYTES_MAX;
            claim = claim_for(claimed_bytes).await?;
            document.reserve(claimed_bytes - document.len());
        }
        document.extend_from_slice(&piece);
    }
    if !facts.is_unsized() && document.len() != length {
        return Err(S3Error::with_message(S3ErrorCode::IncompleteBody, "The body is not as long as announced."));
    }
    // The operation holds the document in its parsed form.
    claim.try_resize(document.len()).expect("the claim does not grow");
    facts.body.replace_claim(Some(claim));
    Ok(document.freeze())
}

/// Compare every digest that the request gives of its document.
pub(super) fn verify_document(
    document: &Bytes,
    operation: Operation,
    framing: &Framing,
    headers: &HeaderMap,
    trailers: &HeaderMap,
) -> S3Result<()> {
    let payload = headers.get("x-amz-content-sha256").map(HeaderValue::as_bytes).unwrap_or_default();
    // A hash of the payload, or signed chunks, were verified on the way here.
    let mut is_verified = payload.len() == 64 || matches!(framing, Framing::Chunked { signed: true, .. });
    if let Some(given) = headers.get("content-md5") {
        let given = BASE64.decode(given.as_bytes()).ok().filter(|digest| digest.len() == 16);
        let given = given.ok_or_else(|| S3Error::with_message(S3ErrorCode::InvalidDigest, "The Content-MD5 you specified was invalid."))?;
        let calculated = Md5::digest(document);
        if !bool::from(calculated.as_slice().ct_eq(&given)) {
            return Err(digest::bad_md5(&given, &calculated));
        }
        is_verified = true;
    }
    // On CompleteMultipartUpload the checksums are those of the object.
    if operation != Operation::CompleteMultipartUpload {
        for algorithm in ALGORITHMS {
            let name = checksum_header(algorithm);
            for given in [headers.get(&name), trailers.get(&name)].into_iter().flatten() {
                let given = BASE64
                    .decode(given.as_bytes())
                    .map_err(|_| S3Error::with_message(S3ErrorCode::InvalidRequest, format!("Value for {name} header is invalid.")))?;
                if BASE64.encode(given) != checksum(algorithm, document) {
                    return Err(bad_digest(algorithm));
                }
                is_verified = true;
            }
        }
        // A byte that was damaged on the way would delete what it should not.
        if !is_verified && matches!(operation, Operation::DeleteObjects | Operation::PutBucketLifecycleConfiguration) {
            return Err(S3Error::with_message(
                S3ErrorCode::InvalidRequest,
                "Missing required header for this request: Content-MD5 OR x-amz-checksum-*",
            ));
        }
    }
    Ok(())
}

fn bad_digest(name: &str) -> S3Error {
    S3Error::with_message(S3ErrorCode::BadDigest, format!("The {name} you specified did not match the calculated checksum."))
}

/// Base64 of the checksum of one of [`ALGORITHMS`].
fn checksum(algorithm: &str, bytes: &[u8]) -> String {
    let mut hasher = ChecksumHasher::default();
    match algorithm {
        "CRC32" => hasher.crc32 = Some(s3s::crypto::Crc32::new()),
        "CRC32C" => hasher.crc32c = Some(s3s::crypto::Crc32c::new()),
        "CRC64NVME" => hasher.crc64nvme = Some(s3s::crypto::Crc64Nvme::new()),
        "SHA1" => hasher.sha1 = Some(s3s::crypto::Sha1::new()),
        "SHA256" => hasher.sha256 = Some(s3s::crypto::Sha256::new()),
        other => unreachable!("{other} is not in the table"),
    }
    hasher.update(bytes);
    let sums = hasher.finalize();
    let given = [sums.checksum_crc32, sums.checksum_crc32c, sums.checksum_crc64nvme, sums.checksum_sha1, sums.checksum_sha256];
    given.into_iter().flatten().next().expect("one algorithm was set")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_are_compared_with_every_digest() {
        let document = Bytes::from_static(b"hello");
        let plain = Framing::Plain { length: 5 };
        let verify = |operation, pairs: &[(&'static str, &'static str)], trailers: &[(&'static str, &'static str)]| {
            let map = |pairs: &[(&'static str, &'static str)]| {
                pairs.iter().map(|(name, value)| (http::HeaderName::from_static(name), HeaderValue::from_static(value))).collect()
            };
            verify_document(&document, operation, &plain, &map(pairs), &map(trailers)).map_err(|error| error.code().clone())
        };
        use S3ErrorCode::*;
        let delete = Operation::DeleteObjects;
        assert_eq!(verify(delete, &[], &[]), Err(InvalidRequest));
        assert_eq!(verify(delete, &[("content-md5", "XUFAKrxLKna5cZ2REBfFkg==")], &[]), Ok(()));
        assert_eq!(verify(delete, &[("content-md5", "XUFAKrxLKna5cZ2REBfFkQ==")], &[]), Err(BadDigest));
        assert_eq!(verify(delete, &[("content-md5", "XUFAKrxL")], &[]), Err(InvalidDigest));
        assert_eq!(verify(delete, &[("x-amz-checksum-crc32", "NhCmhg==")], &[]), Ok(()));
        assert_eq!(verify(delete, &[("x-amz-checksum-crc32", "NhCmhw==")], &[]), Err(BadDigest));
        assert_eq!(verify(delete, &[("x-amz-checksum-crc32", "?")], &[]), Err(InvalidRequest));
        assert_eq!(verify(delete, &[("x-amz-checksum-crc32c", "mnG7TA==")], &[]), Ok(()));
        assert_eq!(verify(delete, &[("x-amz-checksum-crc64nvme", "M3eFcAZSQlc=")], &[]), Ok(()));
        assert_eq!(verify(delete, &[("x-amz-checksum-sha1", "qvTGHdzF6KLavt4PO0gs2a6pQ00=")], &[]), Ok(()));
        assert_eq!(verify(delete, &[("x-amz-checksum-sha256", "LPJNul+wow4m6DsqxbninhsWHlwfp0JecwQzYpOLmCQ=")], &[]), Ok(()));
        assert_eq!(verify(delete, &[], &[("x-amz-checksum-crc32", "NhCmhg==")]), Ok(()));
        assert_eq!(verify(delete, &[], &[("x-amz-checksum-crc32", "NhCmhw==")]), Err(BadDigest));
        let complete = Operation::CompleteMultipartUpload;
        assert_eq!(verify(complete, &[("x-amz-checksum-crc32", "AAAAAA==")], &[]), Ok(()));
        assert_eq!(verify(complete, &[("content-md5", "XUFAKrxLKna5cZ2REBfFkQ==")], &[]), Err(BadDigest));
    }
}
