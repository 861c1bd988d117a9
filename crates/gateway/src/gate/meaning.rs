//! What a header means to an operation. The gate refuses a header only if S3 gives it a meaning there and this store lacks that meaning.
//!
//! Always holds: each header that botocore 1.45 defines for a served operation is permitted, is listed here, or changes nothing in S3.

use super::encryption;
use super::operation::{Operation, Row};
use super::permitted::{ACL, CONDITIONAL, EVERYWHERE, GRANTS, Rule};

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
    pub fn of(row: &Row, name: &str) -> Meaning {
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
        "x-amz-checksum-md5"
        | "x-amz-checksum-sha512"
        | "x-amz-checksum-xxhash3"
        | "x-amz-checksum-xxhash64"
        | "x-amz-checksum-xxhash128"
        | "x-amz-trailer" => lists(row, "x-amz-checksum-crc32"),
        "x-amz-write-offset-bytes" => operation == PutObject,
        "x-amz-mfa" => matches!(operation, DeleteObject | DeleteObjects | PutBucketVersioning),
        "x-amz-if-match-last-modified-time" | "x-amz-if-match-size" => operation == DeleteObject,
        "x-amz-if-match-initiated-time" => operation == AbortMultipartUpload,
        "if-match" | "if-unmodified-since" if operation == GetObjectAttributes => true,
        // HTTP gives these a meaning for every change.
        _ => CONDITIONAL.contains(&name) && !row.is_read(),
    }
}

fn lists(row: &Row, header: &str) -> bool {
    row.headers.iter().any(|(name, _)| *name == header)
}
