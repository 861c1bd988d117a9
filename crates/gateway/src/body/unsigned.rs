//! Decodes aws-chunked and compares `x-amz-content-sha256` for anonymous requests. s3s does both only under a signature.
//! It also compares the hash of a signed body without a length, which s3s cannot.
//!
//! Always holds: the body ends without an error only if it has the digest that was announced.

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use http::{HeaderMap, HeaderName, HeaderValue, header};
use http_body::Frame;
use http_body_util::StreamBody;
use s3s::{Body, S3Error, S3ErrorCode, S3Result, StdError};
use sha2::{Digest, Sha256};
use std::sync::Arc;

use super::BodyWatch;
use super::chunks::ChunkWatch;
use super::digest::{Digests, ExpectedDigests};
use crate::gate::framing::Framing;
use crate::gate::refusal::Refusal;

/// What is still to be compared.
enum Promise {
    Sha256 { expected: [u8; 32], hasher: Sha256 },
    Trailer { chunks: ChunkWatch, digests: Box<Digests> },
}

/// The guarded `body`, decoded and verified. Changes `headers` to those of a plain body.
pub(crate) fn verified(headers: &mut HeaderMap, framing: &Framing, body: Body, watch: Arc<BodyWatch>) -> Result<Body, Refusal> {
    let Some(promise) = Promise::take(headers, framing)? else { return Ok(body) };
    let pieces = stream::try_unfold((body, promise, watch), |(mut body, mut promise, watch)| async move {
        let failed = |error: S3Error| -> StdError {
            watch.fail(error.code().clone(), error.message().unwrap_or_default());
            Box::new(error)
        };
        let Some(bytes) = body.next().await.transpose()? else {
            return promise.finish().map(|()| None).map_err(failed);
        };
        let data = promise.feed(bytes).map_err(failed)?;
        Ok(Some((stream::iter(data).map(|piece| Ok::<_, StdError>(Frame::data(piece))), (body, promise, watch))))
    });
    Ok(Body::http_body_unsync(StreamBody::new(pieces.try_flatten())))
}

impl Promise {
    fn take(headers: &mut HeaderMap, framing: &Framing) -> Result<Option<Promise>, Refusal> {
        if let Framing::Chunked { length, trailer, .. } = framing {
            let digests = Box::new(Digests::new(ExpectedDigests::of_request(headers, None, None)?));
            for name in ["x-amz-trailer", "x-amz-content-sha256", "x-amz-decoded-content-length", "transfer-encoding"] {
                headers.remove(name);
            }
            if let Some(trailer) = trailer {
                // So the operation computes and stores the kind of checksum that is verified here.
                let algorithm = trailer.trim_start_matches("x-amz-checksum-").to_ascii_uppercase();
                headers.insert("x-amz-checksum-algorithm", HeaderValue::try_from(algorithm).expect("the gate knows the name"));
            }
            headers.insert(header::CONTENT_LENGTH, HeaderValue::from(*length));
            return Ok(Some(Promise::Trailer { chunks: ChunkWatch::new(*length, false, trailer.clone()), digests }));
        }
        let Some(hash) = headers.get("x-amz-content-sha256").filter(|hash| !hash.is_empty() && *hash != "UNSIGNED-PAYLOAD") else {
            return Ok(None);
        };
        let mut expected = [0; 32];
        let invalid = |_| Refusal::new(S3ErrorCode::InvalidArgument, "x-amz-content-sha256 must be UNSIGNED-PAYLOAD or a SHA-256 in hex.");
        hex::decode_to_slice(hash.as_bytes(), &mut expected).map_err(invalid)?;
        Ok(Some(Promise::Sha256 { expected, hasher: Sha256::new() }))
    }

    /// The data within the next bytes.
    fn feed(&mut self, bytes: Bytes) -> S3Result<Vec<Bytes>> {
        match self {
            Promise::Sha256 { hasher, .. } => {
                hasher.update(&bytes);
                Ok(vec![bytes])
            }
            Promise::Trailer { chunks, digests } => {
                let mut data = Vec::new();
                chunks.feed(&bytes, |range| data.push(bytes.slice(range))).map_err(|(code, why)| S3Error::with_message(code, why))?;
                data.iter().for_each(|piece| digests.update(piece));
                Ok(data)
            }
        }
    }

    fn finish(self) -> S3Result<()> {
        match self {
            Promise::Sha256 { expected, hasher } => {
                let code = S3ErrorCode::Custom("XAmzContentSHA256Mismatch".into());
                let mismatch = || S3Error::with_message(code, "The body does not have the SHA-256 that x-amz-content-sha256 names.");
                (hasher.finalize().as_slice() == expected).ok_or_else(mismatch)
            }
            Promise::Trailer { chunks, digests } => {
                let (name, value) = chunks.trailer_line().split_once(':').unwrap_or_default();
                let trailer = HeaderName::try_from(name.trim()).ok().zip(HeaderValue::from_bytes(value.trim().as_bytes()).ok());
                digests.finish(Some(&HeaderMap::from_iter(trailer))).map(|_| ())
            }
        }
    }
}
