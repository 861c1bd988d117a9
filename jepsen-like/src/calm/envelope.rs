//! What every answer has beside its result: ids, a date, a namespace, and in an error document the elements that name what was asked for.

use super::ask::Answer;
use crate::s3::Request;

const NAMESPACE: &str = "xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"";

/// What `answer` lacks, for people. `request` names its bucket in the path.
pub(super) fn faults(request: &Request, answer: &Answer) -> Vec<String> {
    let missing = ["x-amz-request-id", "x-amz-id-2", "date"].into_iter().filter(|name| answer.header(name).is_empty());
    let mut faults: Vec<String> = missing.map(|name| format!("{name} is missing")).collect();
    let internal = answer.headers.keys().filter(|name| name.starts_with("x-keepstone-") && *name != "x-keepstone-revision");
    faults.extend(internal.map(|name| format!("it has the header {name}")));
    if answer.status == 200 && answer.body.starts_with(b"<?xml") && !String::from_utf8_lossy(&answer.body).contains(NAMESPACE) {
        faults.push("its document has no namespace".to_owned());
    }
    if answer.status < 400 || request.method == "HEAD" {
        return faults;
    }
    let root = answer.xml();
    if root.text_of("Message").is_empty() || answer.header("content-type") != "application/xml" {
        faults.push("its error has no message, or is not declared as XML".to_owned());
    }
    for (name, right) in elements(request, answer) {
        if root.text_of(name) != right {
            faults.push(format!("{name} is {:?}, not {right:?}", root.text_of(name)));
        }
    }
    let condition = root.text_of("Condition");
    if answer.status == 412 && !request.headers.iter().any(|(name, _)| name.eq_ignore_ascii_case(condition)) {
        faults.push(format!("Condition is {condition:?}, which was not sent"));
    }
    faults
}

/// The elements that the error document must have.
fn elements(request: &Request, answer: &Answer) -> Vec<(&'static str, String)> {
    let value = |pairs: &[(String, String)], name: &str| pairs.iter().find(|(other, _)| other == name).map(|(_, value)| value.clone());
    let parameter = |name: &str| value(&request.query, name).unwrap_or_default();
    let path = percent_encoding::percent_decode_str(&request.path[1..]).decode_utf8_lossy();
    let (bucket, key) = path.split_once('/').unwrap_or((&path, ""));
    let is_copy = value(&request.headers, "x-amz-copy-source").is_some();
    let mut all = match answer.code.as_str() {
        "NoSuchUpload" | "InvalidPart" | "InvalidPartOrder" => vec![("UploadId", parameter("uploadId"))],
        // The others may speak of the source.
        _ if is_copy => Vec::new(),
        "NoSuchKey" => vec![("Key", key.to_owned())],
        "NoSuchVersion" => vec![("Key", key.to_owned()), ("VersionId", parameter("versionId"))],
        "NoSuchBucket" | "BucketNotEmpty" | "BucketAlreadyOwnedByYou" | "InvalidBucketName" | "NoSuchTagSet" => {
            vec![("BucketName", bucket.to_owned())]
        }
        "MethodNotAllowed" => vec![("Method", request.method.clone())],
        "InvalidRange" => vec![
            ("RangeRequested", value(&request.headers, "range").unwrap_or_default()),
            ("ActualObjectSize", answer.header("content-range").replace("bytes */", "")),
        ],
        _ => Vec::new(),
    };
    all.extend([("RequestId", answer.header("x-amz-request-id").to_owned()), ("HostId", answer.header("x-amz-id-2").to_owned())]);
    all
}
