//! Keeps the client of a long copy waiting.
//!
//! No bytes pass between the client and the gateway during a copy, and SDKs give up after 30 to 60 s of silence. So, as S3 does, the
//! gateway may answer 200 early, send blanks, and end the body with the result or the error. The operation decides whether it may
//! ([`EarlyAnswer`]). The request still takes its usual path, so metrics and logs get its true outcome.
//!
//! Always holds:
//! - A blank is sent only if the copy has advanced, so a client's timeout still detects a stall.
//! - The response's body owns the request. A long copy that has not sent its commit when its client leaves never sends it.

use super::Edge;
use super::answer::finish;
use super::early_answer::{CopiedBytes, EarlyAnswer, EarlyAnswerSender};
use crate::access_log::logged_request::LoggedRequest;
use crate::body::BodyWatch;
use crate::connection::table::ConnectionHandle;
use crate::cors::CrossOrigin;
use crate::gate::refusal::push_element;
use crate::values::revision;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use http::{HeaderValue, Method, Request, header};
use http_body::{Body as _, Frame};
use http_body_util::StreamBody;
use hyper::body::Incoming;
use runtime::time;
use s3s::{Body, HttpResponse, StdError};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

const BLANK_INTERVAL: Duration = Duration::from_secs(5);
/// XML allows blanks after its declaration, but not before.
const DECLARATION: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>";

/// What [`Edge::respond`] returns.
type RequestOutcome = (HttpResponse, bool, Option<LoggedRequest>);

/// Whether `request` may be a copy. A presigned one can name its source in the query, which only the gate parses.
pub(super) fn may_be_copy(request: &Request<Incoming>) -> bool {
    request.method() == Method::PUT
        && (request.headers().contains_key("x-amz-copy-source") || (request.body().is_end_stream() && request.uri().query().is_some()))
}

impl Edge {
    /// As [`Edge::respond`], but returns an early answer if the operation offers one and is still running when that is due.
    pub(super) async fn respond_to_copy(
        self: Arc<Edge>,
        request: Request<Incoming>,
        peer: SocketAddr,
        tls_version: Option<&'static str>,
        handle: Arc<ConnectionHandle>,
        watch: Arc<BodyWatch>,
    ) -> RequestOutcome {
        let begun = time::now();
        let (mut head, incoming) = request.into_parts();
        let (sender, mut offers) = runtime::sync::channel::<EarlyAnswer>(1);
        head.extensions.insert(EarlyAnswerSender(sender));
        let cross_origin =
            self.cors.as_ref().and_then(|placement| CrossOrigin::of(&head, &self.gate.hosts, placement, &self.dispatch.screen));
        let mut responding = {
            let edge = self.clone();
            let handle = handle.clone();
            let watch = watch.clone();
            async move { edge.respond(Request::from_parts(head, incoming), peer, tls_version, handle, watch).await }.boxed()
        };
        let early = async {
            time::sleep(self.limits.closed_wait).await;
            // A client that only closes its sending side does so right after its request. A later EOF means that it has given up, and
            // its retry would not learn of a commit that was made now.
            handle.end_request_at_eof();
            let offer = offers.recv().await?;
            time::sleep_until(begun + offer.after).await;
            if !offer.is_allowed.await {
                return None;
            }
            let mut response = HttpResponse::new(Body::empty());
            *response.headers_mut() = offer.headers;
            response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
            if let Some(cross_origin) = &cross_origin {
                cross_origin.complete(&mut response, &self.options.cors_origins).await;
            }
            finish(&mut response, &Method::PUT, &[]);
            self.add_connection_headers(&mut response, &offer.request_id, watch.is_read_whole());
            Some((response, offer.copied_bytes))
        };
        let early = runtime::select! {
            outcome = &mut responding => return outcome,
            early = early => early,
        };
        let Some((mut response, copied_bytes)) = early else { return responding.await };
        runtime::probe!("copy-answered-early");
        *response.body_mut() = PendingCopy { responding, copied_bytes, seen_bytes: 0, blanks: 0 }.into_body();
        (response, watch.is_read_whole(), None)
    }
}

/// A copy whose 200 was sent.
struct PendingCopy {
    responding: BoxFuture<'static, RequestOutcome>,
    copied_bytes: CopiedBytes,
    /// `copied_bytes` at the last blank.
    seen_bytes: u64,
    blanks: usize,
}

impl PendingCopy {
    fn into_body(self) -> Body {
        let rest = stream::unfold(Some(self), |copy: Option<PendingCopy>| async move { Some(copy?.next_piece().await) });
        let pieces = stream::iter([Bytes::from_static(DECLARATION.as_bytes())]).chain(rest);
        Body::http_body_unsync(StreamBody::new(pieces.map(|piece| Ok::<_, StdError>(Frame::data(piece)))))
    }

    /// A blank and the copy, or the end of the body.
    async fn next_piece(mut self) -> (Bytes, Option<PendingCopy>) {
        loop {
            if let Ok((response, _, mut logged)) = time::timeout(BLANK_INTERVAL, &mut self.responding).await {
                let document = late_document(&response);
                if let Some(logged) = &mut logged {
                    logged.sent_bytes += (DECLARATION.len() + self.blanks + document.len()) as u64;
                }
                return (Bytes::from(document), None);
            }
            let copied_bytes = self.copied_bytes.load(Ordering::Relaxed);
            if copied_bytes > self.seen_bytes {
                self.seen_bytes = copied_bytes;
                self.blanks += 1;
                return (Bytes::from_static(b" "), Some(self));
            }
        }
    }
}

/// The document of `response` without its declaration. A result also gets the values that came too late for the head.
fn late_document(response: &HttpResponse) -> String {
    let document = response.body().bytes().unwrap_or_default();
    let document = String::from_utf8_lossy(&document);
    let root = document.strip_prefix("<?xml").and_then(|rest| rest.split_once("?>")).map_or(&*document, |(_, root)| root);
    let Some(result) = root.strip_suffix("</CopyObjectResult>") else { return root.to_owned() };
    let mut xml = result.to_owned();
    // There is a version id only if versioning was first set after the 200.
    let headers = response.headers();
    for (element, value) in [("Revision", headers.get(revision::HEADER)), ("VersionId", headers.get("x-amz-version-id"))] {
        if let Some(value) = value.and_then(|value| value.to_str().ok()) {
            push_element(&mut xml, element, value);
        }
    }
    xml + "</CopyObjectResult>"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_document_has_no_declaration_and_only_a_result_gains_elements() {
        let late = |root: &str| {
            let mut response = HttpResponse::new(Body::from(format!("{DECLARATION}{root}")));
            *response.headers_mut() = revision::headers(protocol::Revision(7));
            response.headers_mut().insert("x-amz-version-id", HeaderValue::from_static("v"));
            late_document(&response)
        };
        assert_eq!(late("<Error><Code>SlowDown</Code></Error>"), "<Error><Code>SlowDown</Code></Error>");
        assert_eq!(
            late("<CopyObjectResult><ETag>e</ETag></CopyObjectResult>"),
            "<CopyObjectResult><ETag>e</ETag><Revision>7</Revision><VersionId>v</VersionId></CopyObjectResult>"
        );
    }
}
