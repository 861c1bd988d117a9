//! Corrects the replies of s3s where they differ from S3's: elements of errors, the order of elements, the namespace of two documents,
//! and non-UTF-8 header values.

use std::sync::Arc;

use futures::TryStreamExt;
use http::{HeaderMap, HeaderName, Method, header};
use http_body::Frame;
use http_body_util::StreamBody;
use s3s::dto::CopySource;
use s3s::path::S3Path;
use s3s::{Body, HttpRequest, HttpResponse};

use crate::documents::element_order;
use crate::error::details;
use crate::gate::operation::{Level, Operation};
use crate::gate::query::Query;
use crate::gate::refusal::push_element;
use crate::gate::restated::Restatement;
use crate::request::facts::RequestFacts;
use crate::values::revision;
use crate::values::text;

/// Of all documents of S3 but errors.
const NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";

/// Conditions as S3 names them in errors, in the order in which they are judged.
const CONDITIONS: [(&str, &str); 4] = [
    ("if-match", "If-Match"),
    ("if-unmodified-since", "If-Unmodified-Since"),
    ("if-none-match", "If-None-Match"),
    ("if-modified-since", "If-Modified-Since"),
];

/// The parts of a request that its reply repeats.
pub(crate) struct RequestEcho {
    operation: Operation,
    path: Arc<S3Path>,
    method: Method,
    uri: http::Uri,
    /// Conditions, `Range` and the source of a copy.
    headers: HeaderMap,
    restated: Arc<Restatement>,
}

impl RequestEcho {
    pub(crate) fn of(request: &HttpRequest, facts: &RequestFacts) -> RequestEcho {
        let copies = matches!(facts.operation, Operation::CopyObject | Operation::UploadPartCopy);
        let is_told = |name: &&HeaderName| {
            let name = name.as_str();
            name == "range" || name.starts_with("if-") || (copies && name.starts_with("x-amz-copy-source"))
        };
        let told = request.headers().keys().filter(is_told);
        let headers = told.filter_map(|name| Some((name.clone(), request.headers().get(name)?.clone()))).collect();
        let (method, uri) = (request.method().clone(), request.uri().clone());
        let (path, restated) = (facts.path.clone(), facts.restated.clone());
        RequestEcho { operation: facts.operation, path, method, uri, headers, restated }
    }

    /// Make the reply what S3 would send.
    pub(crate) fn complete(&self, response: &mut HttpResponse) {
        if response.status().is_success() {
            self.complete_success(response);
        }
        let is_error = response.status().is_client_error() || response.status().is_server_error();
        let told = details::take(response.headers_mut());
        if matches!(self.operation, Operation::GetObject | Operation::HeadObject) {
            for value in response.headers_mut().values_mut() {
                if let Some(came) = text::shown(value) {
                    *value = came;
                }
            }
            if response.status().is_success() {
                for (name, value) in self.restated.answered() {
                    response.headers_mut().insert(name, value.clone());
                }
            }
            if !is_error {
                return;
            }
        }
        // A policy is JSON, and goes back byte for byte.
        if self.operation == Operation::GetBucketPolicy && !is_error {
            return;
        }
        let Some(document) = response.body().bytes() else { return };
        let Ok(document) = std::str::from_utf8(&document) else { return };
        let is_of_acl = matches!(self.operation, Operation::PutBucketAcl | Operation::PutObjectAcl);
        let mended = (is_of_acl && document.contains("<Code>MalformedXML<"))
            .then(|| document.replace("<Code>MalformedXML<", "<Code>MalformedACLError<"));
        let document = mended.as_deref().unwrap_or(document);
        let completed = if is_error { self.with_details(document, response, &told) } else { with_namespace(document) };
        if let Some(document) = completed.or(mended) {
            response.headers_mut().remove(header::CONTENT_LENGTH);
            *response.body_mut() = Body::from(document);
        }
    }

    /// What s3s does not know of a successful reply.
    fn complete_success(&self, response: &mut HttpResponse) {
        let bucket = self.path.get_bucket_name().unwrap_or_default();
        if let Some(absent) = self.restated.absent() {
            *response = absent.answer(bucket, self.path.get_object_key().unwrap_or_default(), response);
            return;
        }
        match self.operation {
            Operation::GetObject | Operation::HeadObject | Operation::GetBucketPolicy => {}
            Operation::SelectObjectContent => {
                let events = std::mem::replace(response.body_mut(), Body::empty());
                *response.body_mut() = Body::http_body_unsync(StreamBody::new(element_order::sorted_events(events).map_ok(Frame::data)));
            }
            _ => {
                let Some(document) = response.body().bytes().filter(|document| !document.is_empty()) else { return };
                let Ok(document) = std::str::from_utf8(&document) else { return };
                response.headers_mut().remove(header::CONTENT_LENGTH);
                *response.body_mut() = Body::from(element_order::sorted(document));
            }
        }
    }

    /// With all that is known of an error; `told` is what its operation says.
    fn with_details(&self, document: &str, response: &HttpResponse, told: &[(String, String)]) -> Option<String> {
        let mut xml = document.strip_suffix("</Error>")?.to_owned();
        let (_, rest) = document.split_once("<Code>")?;
        let (code, _) = rest.split_once("</Code>")?;
        let before = xml.len();
        for (name, value) in self.details(code, response) {
            push_element(&mut xml, name, &value);
        }
        for (name, value) in told {
            push_element(&mut xml, name, value);
        }
        if xml.len() == before {
            return None;
        }
        xml.push_str("</Error>");
        Some(xml)
    }

    /// What S3 says besides code and message.
    fn details(&self, code: &str, response: &HttpResponse) -> Vec<(&'static str, String)> {
        let (bucket, key) = match &*self.path {
            S3Path::Root => (None, None),
            S3Path::Bucket { bucket } => (Some(bucket.to_string()), None),
            S3Path::Object { bucket, key } => (Some(bucket.to_string()), Some(key.to_string())),
        };
        let parameter = |name: &str| Query::parse(self.uri.query()).ok()?.get(name).map(str::to_owned);
        let header = |name: &str| Some(String::from_utf8_lossy(self.headers.get(name)?.as_bytes()).into_owned());
        let is_copy = self.headers.contains_key("x-amz-copy-source");
        // A `+` is a space there.
        let source = || CopySource::parse(&self.headers.get("x-amz-copy-source")?.to_str().ok()?.replace('+', " ")).ok();
        let source_key = || match source() {
            Some(CopySource::Bucket { key, version_id, .. }) => (Some(key.into_string()), version_id.map(|id| id.into_string())),
            _ => (None, None),
        };
        let all: Vec<(&'static str, Option<String>)> = match code {
            // Of a copy, the bucket may be that of the source.
            "NoSuchBucket" if is_copy => vec![],
            "NoSuchBucket"
            | "BucketNotEmpty"
            | "BucketAlreadyExists"
            | "BucketAlreadyOwnedByYou"
            | "InvalidBucketName"
            | "NoSuchTagSet"
            | "NoSuchLifecycleConfiguration" => vec![("BucketName", bucket)],
            // A condition on the target speaks of the target.
            "NoSuchKey" if is_copy && !self.headers.contains_key("if-match") => vec![("Key", source_key().0)],
            "NoSuchKey" => vec![("Key", key)],
            "NoSuchVersion" if is_copy => {
                let (key, version) = source_key();
                vec![("Key", key), ("VersionId", version)]
            }
            "NoSuchVersion" => vec![("Key", key), ("VersionId", parameter("versionId"))],
            "NoSuchUpload" | "InvalidPart" | "InvalidPartOrder" => vec![("UploadId", parameter("uploadId"))],
            "EntityTooSmall" => vec![("MinSizeAllowed", Some(protocol::limits::PART_BYTES_MIN.to_string()))],
            "PreconditionFailed" => vec![("Condition", self.condition(response.headers().contains_key(revision::HEADER)))],
            "InvalidRange" => {
                let length = response.headers().get(header::CONTENT_RANGE).and_then(|value| value.to_str().ok()?.strip_prefix("bytes */"));
                let asked = header("range").or_else(|| header("x-amz-copy-source-range"));
                vec![("ActualObjectSize", length.map(str::to_owned)), ("RangeRequested", asked)]
            }
            "MethodNotAllowed" => {
                let is_marker = response.headers().contains_key("x-amz-delete-marker");
                let kind = if is_marker { "DeleteMarker" } else { Level::of(&self.path).resource_type() };
                vec![("Method", Some(self.method.to_string())), ("ResourceType", Some(kind.to_owned()))]
            }
            _ => vec![],
        };
        all.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }

    /// The condition that failed, inferred from those sent: one that holds overrides the next. For copies, only refusals by the target's
    /// partition carry a revision.
    fn condition(&self, is_of_target: bool) -> Option<String> {
        let is_read = matches!(self.operation, Operation::GetObject | Operation::HeadObject);
        let prefixes = if is_of_target { ["", "x-amz-copy-source-"] } else { ["x-amz-copy-source-", ""] };
        for prefix in prefixes {
            let value = |name: &str| self.headers.get(format!("{prefix}{name}"));
            let failed = CONDITIONS.iter().find(|(name, _)| match *name {
                // Where both name the same, it was the second that failed, or the first would have held.
                "if-match" if !is_read => value(name).is_some() && value(name) != value("if-none-match"),
                _ => value(name).is_some(),
            });
            if let Some((_, name)) = failed {
                return Some(format!("{prefix}{name}"));
            }
        }
        None
    }
}

/// The document with S3's namespace, if it has none.
fn with_namespace(document: &str) -> Option<String> {
    let start = document.match_indices('<').map(|(at, _)| at).find(|at| !document[at + 1..].starts_with('?'))?;
    let end = start + document[start..].find(['>', '/'])?;
    if document[start..end].contains("xmlns") {
        return None;
    }
    let mut named = document.to_owned();
    named.insert_str(end, &format!(" xmlns=\"{NAMESPACE}\""));
    Some(named)
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::{HeaderValue, StatusCode};

    fn asked(operation: Operation, uri: &'static str, headers: &[(&'static str, &'static str)]) -> RequestEcho {
        let (_, bucket, key) = {
            let mut parts = uri.split('?').next().unwrap().splitn(3, '/');
            (parts.next(), parts.next(), parts.next())
        };
        let path = match (bucket, key) {
            (Some(bucket), Some(key)) => S3Path::object(bucket, key),
            (Some(bucket), None) => S3Path::bucket(bucket),
            _ => S3Path::root(),
        };
        let headers = headers.iter().map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value))).collect();
        let (path, uri) = (Arc::new(path), http::Uri::from_static(uri));
        RequestEcho { operation, path, method: Method::GET, uri, headers, restated: Arc::default() }
    }

    fn completed(asked: &RequestEcho, status: u16, headers: &[(&'static str, &'static str)], document: &'static str) -> String {
        let mut response = HttpResponse::new(Body::from(document.to_owned()));
        *response.status_mut() = StatusCode::from_u16(status).unwrap();
        for (name, value) in headers {
            response.headers_mut().insert(*name, HeaderValue::from_static(value));
        }
        asked.complete(&mut response);
        String::from_utf8(response.body().bytes().unwrap().to_vec()).unwrap()
    }

    fn details(asked: &RequestEcho, headers: &[(&'static str, &'static str)], code: &'static str) -> String {
        let document: &'static str = format!("<Error><Code>{code}</Code></Error>").leak();
        let document = completed(asked, 400, headers, document);
        let (_, details) = document.split_once("</Code>").unwrap();
        details.strip_suffix("</Error>").unwrap().to_owned()
    }

    #[test]
    fn errors_tell_what_they_are_about() {
        use Operation::*;
        let get = asked(GetObject, "/b/k%26?versionId=7", &[("range", "bytes=10-20")]);
        assert_eq!(details(&get, &[], "NoSuchKey"), "<Key>k%26</Key>");
        assert_eq!(details(&get, &[], "NoSuchVersion"), "<Key>k%26</Key><VersionId>7</VersionId>");
        assert_eq!(details(&get, &[], "NoSuchBucket"), "<BucketName>b</BucketName>");
        assert_eq!(details(&get, &[], "SlowDown"), "");
        assert_eq!(
            details(&get, &[("content-range", "bytes */8")], "InvalidRange"),
            "<ActualObjectSize>8</ActualObjectSize><RangeRequested>bytes=10-20</RangeRequested>"
        );
        assert_eq!(details(&asked(ListParts, "/b/k?uploadId=u", &[]), &[], "NoSuchUpload"), "<UploadId>u</UploadId>");
        let copy = asked(CopyObject, "/b/k", &[("x-amz-copy-source", "/from/a+b%20c?versionId=7")]);
        assert_eq!(details(&copy, &[], "NoSuchKey"), "<Key>a b c</Key>");
        assert_eq!(details(&copy, &[], "NoSuchBucket"), "");
        // The operation's details travel in a header that the client never sees.
        let error = crate::error::details::invalid_argument("a", "<b>", "no");
        let told = error.headers().unwrap().iter().map(|(name, value)| (name.as_str().to_owned(), value.to_str().unwrap().to_owned()));
        let told: Vec<(&'static str, &'static str)> = told.map(|(name, value)| (&*name.leak(), &*value.leak())).collect();
        let told = details(&get, &told, "InvalidArgument");
        assert_eq!(told, "<ArgumentName>a</ArgumentName><ArgumentValue>&lt;b&gt;</ArgumentValue>");
    }

    #[test]
    fn a_failed_condition_is_named() {
        use Operation::*;
        let source = ("x-amz-copy-source", "/a/b");
        for (operation, headers, revision, condition) in [
            (PutObject, vec![("if-none-match", "*")], true, "If-None-Match"),
            (PutObject, vec![("if-match", "a")], true, "If-Match"),
            (GetObject, vec![("if-match", "a"), ("if-none-match", "a")], true, "If-Match"),
            (GetObject, vec![("if-unmodified-since", "a"), ("if-none-match", "a")], true, "If-Unmodified-Since"),
            (CopyObject, vec![source, ("x-amz-copy-source-if-match", "a")], false, "x-amz-copy-source-If-Match"),
            (CopyObject, vec![source, ("x-amz-copy-source-if-modified-since", "a")], false, "x-amz-copy-source-If-Modified-Since"),
            (CopyObject, vec![source, ("x-amz-copy-source-if-match", "a"), ("if-none-match", "*")], true, "If-None-Match"),
        ] {
            let headers_of_reply: &[_] = if revision { &[("x-keepstone-revision", "7")] } else { &[] };
            let told = details(&asked(operation, "/b/k", &headers), headers_of_reply, "PreconditionFailed");
            assert_eq!(told, format!("<Condition>{condition}</Condition>"), "{headers:?}");
        }
    }

    #[test]
    fn documents_have_one_namespace() {
        let copy = asked(Operation::CopyObject, "/b/k", &[]);
        let declaration = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>";
        let named = format!("{declaration}<CopyObjectResult xmlns=\"{NAMESPACE}\"><ETag>e</ETag></CopyObjectResult>");
        let bare: &'static str = format!("{declaration}<CopyObjectResult><ETag>e</ETag></CopyObjectResult>").leak();
        assert_eq!(completed(&copy, 200, &[], bare), named);
        assert_eq!(completed(&copy, 200, &[], named.clone().leak()), named);
        // Not an object's bytes.
        assert_eq!(completed(&asked(Operation::GetObject, "/b/k", &[]), 200, &[], "<a>\r\u{1}"), "<a>\r\u{1}");
    }
}
