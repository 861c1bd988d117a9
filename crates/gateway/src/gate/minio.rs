//! MinIO's extensions of S3 that this store lacks. S3 would ignore them, and answer with success to a request that meant something else:
//! a tar file would be stored in place of the objects in it. So each is refused by name.
//!
//! Extensions that change no result, or that end in a fitting error anyway, are ignored: `withUpdatedAt`, `x-minio-force-create`, and
//! `x-minio-force-delete` on a bucket.

use http::{HeaderMap, HeaderName, Method};
use s3s::S3ErrorCode;

use super::operation::{Level, Operation, Row};
use super::query::Query;
use super::refusal::Refusal;
use super::signing::Mechanism;

/// Refuse the parameters that select an operation of MinIO.
pub(super) fn check_query(method: &Method, level: Level, query: &Query, mechanism: Mechanism) -> Result<(), Refusal> {
    let is_of_object = level == Level::Object;
    for (name, value) in query.iter() {
        let advice = match name {
            "lambdaArn" if is_of_object => "Read the object, and transform it in the client.",
            // On the link of an object, any other name is the client's own.
            _ if is_of_object => continue,
            "events" if method == Method::GET => "Instead of `mc watch` and `--watch`, send the bucket's events to a webhook.",
            "replication-check" | "replication-metrics" | "replication-reset" | "replication-reset-status" => {
                "Use `keepstone replication`."
            }
            "minio-inventory" => "List the bucket instead.",
            // The holder of a link could add it, and read more than the signer meant to share.
            "metadata" if value == "true" && mechanism == Mechanism::QueryV2 => "Here it needs signature version 4.",
            _ => continue,
        };
        return Err(refusal(name, advice).detail("ArgumentName", name));
    }
    Ok(())
}

/// Refuse the headers that would make MinIO do something else than S3.
pub(super) fn check_headers(row: &Row, headers: &HeaderMap) -> Result<(), Refusal> {
    for (name, value) in headers {
        let is_on = || value.as_bytes().eq_ignore_ascii_case(b"true");
        let advice = match name.as_str() {
            // A replica or an import copies an object that has this as plain metadata.
            "x-amz-meta-snowball-auto-extract"
                if is_on() && row.operation == Operation::PutObject && !headers.contains_key(remote::replica::HEADER) =>
            {
                "Upload the objects one by one."
            }
            "x-minio-extract" if is_on() && row.is_read() => "Download the zip file, and unpack it.",
            "x-minio-force-delete" if is_on() && row.operation == Operation::DeleteObject => {
                "Use `mc rm --recursive --versions --force`, without `--purge`."
            }
            "x-minio-source-mtime" | "x-minio-source-etag" | "x-minio-source-deletemarker" | "x-minio-source-replication-request"
                if !row.is_read() && !value.is_empty() =>
            {
                "`keepstone import` keeps times, ETags and version ids."
            }
            _ => continue,
        };
        return Err(refusal(name.as_str(), advice).detail("Header", name.as_str()));
    }
    Ok(())
}

fn refusal(name: &str, advice: &str) -> Refusal {
    let message = format!("This is Keepstone, which lacks MinIO's extension {name}. Nothing was done. {advice}");
    // The answer to HEAD has no body. MinIO's clients then read these headers.
    let headers = vec![
        (HeaderName::from_static("x-minio-error-code"), "NotImplemented".to_owned()),
        (HeaderName::from_static("x-minio-error-desc"), message.clone()),
    ];
    Refusal { headers, ..Refusal::new(S3ErrorCode::NotImplemented, message) }
}
