//! Storage classes as requests name them, and the refusal to read an archived version.

use crate::error::details;
use metadata::Extra;
use protocol::ClassName;
use protocol::class::UnknownClass;
use s3s::{S3Result, s3_error};

pub(crate) const HEADER: &str = "x-amz-storage-class";

/// The message of `InvalidStorageClass`.
pub(crate) fn unknown() -> String {
    format!("The storage class you specified is not valid: {UnknownClass}.")
}

/// The class of this name, in any case of letters.
pub(crate) fn parse(name: &str) -> S3Result<ClassName> {
    name.to_ascii_uppercase().parse().map_err(|_| s3_error!(InvalidStorageClass, "{}", unknown()))
}

/// 403 for an archived version that is not restored. It tells the class, so the permission must be checked first.
pub(crate) fn check_readable(extra: &Extra) -> S3Result<()> {
    if !extra.needs_restore() {
        return Ok(());
    }
    let error = s3_error!(InvalidObjectState, "The operation is not valid for the object's storage class. Call RestoreObject first.");
    Err(details::with(error, &[("StorageClass", extra.class.as_str())]))
}
