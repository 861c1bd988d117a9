//! A bucket's `BlockedEncryptionTypes`.
//!
//! The type is stored at the end of the default's `key_id`, behind [`MARK`]. So one command sets both, and the row keeps its layout.
//! Always holds: no valid key id ends that way.

use protocol::encryption::BucketEncryption;
use s3s::{S3Result, s3_error};

use crate::error::details::malformed;

const MARK: &str = "\nblocked=";
const CUSTOMER: &str = "SSE-C";
const TYPES: [&str; 2] = ["NONE", CUSTOMER];

/// `default` as it is stored with the `types` of a document. Fails with `MalformedXML` for an unknown type, or for both.
pub(crate) fn join(mut default: BucketEncryption, types: &[String]) -> S3Result<BucketEncryption> {
    let Some(first) = types.first() else { return Ok(default) };
    if !TYPES.contains(&first.as_str()) || types.iter().any(|other| other != first) {
        return Err(malformed("the EncryptionType of BlockedEncryptionTypes must be either NONE or SSE-C"));
    }
    default.key_id.get_or_insert_default().extend([MARK, first]);
    Ok(default)
}

/// The default and the type that [`join`] was given.
pub(crate) fn split(stored: &BucketEncryption) -> (BucketEncryption, Option<&'static str>) {
    let id = stored.key_id.as_deref().unwrap_or_default();
    let marked = TYPES.into_iter().find_map(|blocked| Some((id.strip_suffix(blocked)?.strip_suffix(MARK)?, Some(blocked))));
    let (id, blocked) = marked.unwrap_or((id, None));
    (BucketEncryption { key_id: (!id.is_empty()).then(|| id.to_owned()), ..*stored }, blocked)
}

/// 403 if the bucket takes no writes with a customer's key.
pub(crate) fn check_customer_write(stored: Option<&BucketEncryption>) -> S3Result<()> {
    if stored.is_none_or(|stored| split(stored).1 != Some(CUSTOMER)) {
        return Ok(());
    }
    Err(s3_error!(
        AccessDenied,
        "Access Denied because this bucket has blocked upload requests that specify Server Side Encryption with Customer provided keys \
         (SSE-C). Please specify a different server-side encryption type."
    ))
}
