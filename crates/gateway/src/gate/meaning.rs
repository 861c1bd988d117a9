//! What a header means to an operation. The gate refuses a header only if S3 gives it a meaning there and this store lacks that meaning.
//!
//! Always holds: each header that botocore 1.45 defines for a served operation is permitted, is listed here, or changes nothing in S3.

use s3s::S3ErrorCode;

use super::encryption;
use super::operation::{Operation, Row};
use super::permitted::{ACL, CONDITIONAL, EVERYWHERE, GRANTS, Rule};
use super::refusal::Refusal;

/// Checksum algorithms of S3 that this store lacks.
const LACKING_ALGORITHMS: [&str; 5] = ["md5", "sha512", "xxhash3", "xxhash64", "xxhash128"];

/// What becomes of a header.
#[derive(Clone, Copy, Debug)]
pub(super) enum Meaning {
    /// The operation honours the values that the rule permits.
    Honoured(Rule),
    /// S3 would act on it, so the request is refused.
    Lacking,
    /// S3 ignores it. Neither the operation nor a policy sees it.
    Ignored,
}

impl Meaning {
    /// Of an `x-amz-*` or [`CONDITIONAL`] header, named in lower case.
    pub(super) fn of(row: &Row, name: &str) -> Meaning {
        let grants = if lists(row, ACL.0) { GRANTS } else { &[] };
        let mut rules = EVERYWHERE.iter().chain(row.headers).chain(grants).chain(encryption::permitted(row.operation));
        match rules.find(|(permitted, _)| *permitted == name) {
            Some((_, rule)) => Meaning::Honoured(*rule),
            None if row.conditions.contains(&name) || (row.metadata && name.starts_with("x-amz-meta-")) => Meaning::Honoured(Rule::Any),
            None if is_lacking(row, name) => Meaning::Lacking,
            None => Meaning::Ignored,
        }
    }
}

fn is_lacking(row: &Row, name: &str) -> bool {
    use Operation::*;
    let operation = row.operation;
    match name {
        "x-amz-object-lock-event-hold" | "x-amz-object-lock-event-hold-duration-days" | "x-amz-object-lock-event-hold-duration-years" => {
            matches!(operation, PutObject | CopyObject | CreateMultipartUpload)
        }
        _ if name == "x-amz-trailer" || is_lacking_checksum(name) => lists(row, "x-amz-checksum-crc32"),
        "x-amz-write-offset-bytes" => operation == PutObject,
        "x-amz-mfa" => matches!(operation, DeleteObject | DeleteObjects | PutBucketVersioning),
        "x-amz-if-match-last-modified-time" | "x-amz-if-match-size" => operation == DeleteObject,
        "x-amz-if-match-initiated-time" => operation == AbortMultipartUpload,
        "if-match" | "if-unmodified-since" if operation == GetObjectAttributes => true,
        // HTTP gives these a meaning for every change.
        _ => CONDITIONAL.contains(&name) && !row.is_read(),
    }
}

/// Whether the header or trailer `name`, in lower case, holds a checksum of an algorithm that only S3 has.
pub(super) fn is_lacking_checksum(name: &str) -> bool {
    name.strip_prefix("x-amz-checksum-").is_some_and(|algorithm| LACKING_ALGORITHMS.contains(&algorithm))
}

/// For a value that the header `name` cannot have here: S3's own error if S3 has no such value either, and else 501.
pub(super) fn refusal_of_value(name: &str, value: &str) -> Refusal {
    let invalid = |code| Refusal::new(code, format!("Value for {name} header is invalid."));
    match name {
        crate::values::class::HEADER => Refusal::new(S3ErrorCode::InvalidStorageClass, crate::values::class::unknown()),
        "x-amz-checksum-algorithm" | "x-amz-sdk-checksum-algorithm"
            if !LACKING_ALGORITHMS.contains(&value.to_ascii_lowercase().as_str()) =>
        {
            invalid(S3ErrorCode::InvalidRequest)
        }
        "x-amz-checksum-type" | "x-amz-transition-default-minimum-object-size" => invalid(S3ErrorCode::InvalidRequest),
        "x-amz-metadata-directive" | "x-amz-tagging-directive" => {
            invalid(S3ErrorCode::InvalidArgument).detail("ArgumentName", name).detail("ArgumentValue", value)
        }
        _ => Refusal::header_not_implemented(name),
    }
}

fn lists(row: &Row, header: &str) -> bool {
    row.headers.iter().any(|(name, _)| *name == header)
}
