//! Translates the tag calls of S3 Control, which s3s lacks, to S3's bucket tagging and back.
//!
//! Always holds: a call is translated only after its signature was verified, and it keeps its own action and permit.

use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use s3s::{Body, HttpRequest, HttpResponse};

use crate::error;
use crate::gate::operation::Operation;
use crate::request::facts::RequestFacts;

/// The changes themselves travel as a [`Supplement`](crate::documents::supplement::Supplement).
const NO_TAGS: &str = "<Tagging><TagSet></TagSet></Tagging>";

/// The operation of s3s that serves `operation`.
pub(crate) fn served_as(operation: Operation) -> Operation {
    match operation {
        Operation::ListTagsForResource => Operation::GetBucketTagging,
        Operation::TagResource | Operation::UntagResource => Operation::PutBucketTagging,
        other => other,
    }
}

/// Make a call the request that [`served_as`] names.
pub(crate) fn translate(request: &mut HttpRequest, facts: &RequestFacts) {
    let bucket = facts.path.get_bucket_name().expect("the gate found it in the ARN");
    let (method, document) = if facts.operation == Operation::ListTagsForResource { (Method::GET, "") } else { (Method::PUT, NO_TAGS) };
    *request.method_mut() = method;
    *request.uri_mut() = format!("/{bucket}?tagging").parse().expect("bucket names need no escapes");
    // Without `Host`, whose first label s3s would take for a bucket.
    *request.headers_mut() = HeaderMap::from_iter([(header::CONTENT_LENGTH, HeaderValue::from(document.len()))]);
    *request.body_mut() = Body::from(document.to_owned());
}

/// Make S3's response that of S3 Control. Texts are escaped, so none of the replacements can match within one.
pub(crate) fn complete(response: &mut HttpResponse, operation: Option<Operation>, request_id: &str) {
    let document = String::from_utf8_lossy(&response.body().bytes().unwrap_or_default()).into_owned();
    let document = if !response.status().is_success() {
        let denial = error::not_authorized(operation.map_or("*", Operation::name));
        document
            .replace("<Message>Access Denied<", &format!("<Message>{}<", denial.message().unwrap_or_default()))
            .replace("<Code>NoSuchBucket<", "<Code>NoSuchResource<")
            .replace("<Error>", "<ErrorResponse><Error>")
            .replace("</Error>", &format!("</Error><RequestId>{request_id}</RequestId></ErrorResponse>"))
    } else if operation == Some(Operation::ListTagsForResource) {
        let tags = document.split_once("<TagSet>").and_then(|(_, rest)| rest.split_once("</TagSet>")).map_or("", |(tags, _)| tags);
        let namespace = "http://awss3control.amazonaws.com/doc/2018-08-20/";
        format!("<ListTagsForResourceResult xmlns=\"{namespace}\"><Tags>{tags}</Tags></ListTagsForResourceResult>")
    } else {
        *response.status_mut() = StatusCode::NO_CONTENT;
        String::new()
    };
    response.headers_mut().remove(header::CONTENT_LENGTH);
    *response.body_mut() = Body::from(document);
}
