//! Keys that the customer brings (SSE-C). A key is 32 times one byte.

use crate::s3::Request;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};

/// Adds the key in headers that begin with `prefix`.
pub(super) fn with_key(mut request: Request, prefix: &str, byte: u8) -> Request {
    // Such keys need TLS. A simulation has none, so the client speaks as a trusted proxy that ended it.
    request.headers.retain(|(name, _)| name != "x-forwarded-proto");
    request
        .header("x-forwarded-proto", "https")
        .header(&format!("{prefix}-customer-algorithm"), "AES256")
        .header(&format!("{prefix}-customer-key"), STANDARD.encode([byte; 32]))
        .header(&format!("{prefix}-customer-key-md5"), STANDARD.encode(Md5::digest([byte; 32])))
}
