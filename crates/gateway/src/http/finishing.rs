//! The last step of every response on the S3 port, whichever route gave it: S3's form of errors, the ids, the metrics and the log.

use std::net::SocketAddr;

use http::{HeaderValue, Method, StatusCode, Uri, header, request};
use runtime::time::{self, Instant};
use s3s::HttpResponse;

use super::answer::finish;
use super::{Edge, control};
use crate::gate;
use crate::gate::operation::Operation;
use crate::log_limit::{Kind, claimed_key, quoted};

/// A request as it arrived. The gate may rewrite its head, and s3s consumes it, so this keeps what the response needs.
pub(super) struct OriginalRequest {
    pub request_id: String,
    peer: SocketAddr,
    begun: Instant,
    method: Method,
    uri: Uri,
    authorization: Option<HeaderValue>,
    is_s3_control: bool,
}

impl OriginalRequest {
    /// Also draws the request's id.
    pub(super) fn of(head: &request::Parts, peer: SocketAddr, begun: Instant) -> OriginalRequest {
        OriginalRequest {
            request_id: format!("{:016X}", runtime::entropy::u64()),
            peer,
            begun,
            method: head.method.clone(),
            uri: head.uri.clone(),
            authorization: head.headers.get(header::AUTHORIZATION).cloned(),
            is_s3_control: gate::control::is_call(head),
        }
    }
}

/// What a request has turned out to be, and how far it was read.
pub(super) struct RouteOutcome {
    /// Set if the gate admitted the request.
    pub operation: Option<Operation>,
    /// Set for a call of STS or IAM.
    pub action: Option<&'static str>,
    pub read_whole: bool,
}

impl Edge {
    /// Add what all responses share, and count and log the request.
    pub(super) fn finish_response(&self, response: &mut HttpResponse, original: &OriginalRequest, outcome: RouteOutcome) {
        let OriginalRequest { request_id, peer, begun, method, uri, authorization, is_s3_control } = original;
        let RouteOutcome { operation, action, read_whole } = outcome;
        let request_id = request_id.as_str();

        let mut error_fields = vec![("Resource", uri.path()), ("RequestId", request_id), ("HostId", self.host_id.as_str())];
        // Failed authentication: name the access key that the client claimed, both to the operator and in the error document.
        if is_forbidden_as(response, &["SignatureDoesNotMatch", "InvalidAccessKeyId", "InvalidClientTokenId"]) {
            let authorization = authorization.as_ref().and_then(|value| value.to_str().ok()).unwrap_or_default();
            let key = claimed_key(authorization, uri.query().unwrap_or_default());
            self.reports.note(Kind::Refused, format!("from {peer}, with access key {}", quoted(key)));
            error_fields.insert(0, ("AWSAccessKeyId", key));
        }
        finish(response, method, &error_fields);
        if *is_s3_control {
            control::complete(response, operation, request_id);
        }
        self.add_connection_headers(response, request_id, read_whole);
        match action {
            Some(action) => self.figures.count(action, response.status(), time::since(*begun)),
            None => self.figures.answered(operation, response.status(), time::since(*begun)),
        }
        let status = response.status().as_u16();
        let operation = operation.map(Operation::name).or(action);
        tracing::debug!(%peer, request_id, operation, status, "request");
        // 501 answers a request for an unsupported feature. It is no fault of this node.
        if status >= 500 && status != 501 {
            let operation = operation.unwrap_or("a request");
            self.reports.note(Kind::Failed, format!("{operation} from {peer} was answered {status}, request id {request_id}"));
        }
    }

    /// Name the request and this gateway, and close the connection unless the request was `read_whole`.
    pub(super) fn add_connection_headers(&self, response: &mut HttpResponse, request_id: &str, read_whole: bool) {
        for (name, id) in [("x-amz-request-id", request_id), ("x-amz-id-2", self.host_id.as_str())] {
            response.headers_mut().insert(name, HeaderValue::from_str(id).expect("letters, digits and signs"));
        }
        // The next request would begin behind the unread body, which may have gigabytes. Closing is cheaper than reading it.
        if !read_whole {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
    }
}

/// Whether the response is a 403 with one of these codes.
pub(super) fn is_forbidden_as(response: &HttpResponse, codes: &[&str]) -> bool {
    let says = |document: &[u8]| codes.iter().any(|code| String::from_utf8_lossy(document).contains(&format!("<Code>{code}<")));
    response.status() == StatusCode::FORBIDDEN && response.body().bytes().is_some_and(|document| says(&document))
}
