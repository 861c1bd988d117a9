//! Keeps the client of a long copy waiting.
//!
//! No bytes pass between the client and the gateway during a copy, and SDKs give up after 30 to 60 s of silence. So, as S3 does, the
//! gateway may answer 200 early, send blanks, and end the body with the result. The operation decides whether it may ([`EarlyAnswer`]).
//! The request still takes its usual path, so metrics and logs get its true outcome.
//!
//! A failure after the 200 is dangerous, because a client that takes it for a success may go on to delete the source. S3 ends the body with
//! an `<Error>` document, but minio-go (`mc mv`) and Arrow's `object_store` accept most such documents as a result. So the gateway sends
//! only [`LATE_FAILURE`], and closes the connection without the last chunk of the body.
//!
//! Always holds:
//! - After an early 200, neither the body nor its XML document is completed unless the copy has succeeded.
//! - A request in HTTP/1.0 is never answered early. That version has no chunks, so a body that is cut looks complete.
//! - A blank is sent only if the copy has advanced, so a client's timeout still detects a stall.
//! - The response's body owns the request. A long copy that has not sent its commit when its client leaves never sends it.

use super::Edge;
use super::answer::finish;
use super::rules::RequestRules;
use crate::access_log::logged_request::LoggedRequest;
use crate::body::BodyWatch;
use crate::connection::table::ConnectionHandle;
use crate::cors::CrossOrigin;
use crate::gate::refusal::push_element;
use crate::log_limit::quoted;
use crate::request::early_answer::{CopiedBytes, EarlyAnswer, EarlyAnswerSender};
use crate::values::revision;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use http::{HeaderValue, Method, Request, Version, header};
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
/// All that a client is told of a failure after its 200. A proxy may hide the cut by ending the body properly, so this text must fail too.
/// XML parsers refuse it because its root is left open. `object_store` parses nothing, but searches the body for this code.
const LATE_FAILURE: &str = "<Error><Code>InternalError</Code>";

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
        rules: Arc<RequestRules>,
        request: Request<Incoming>,
        peer: SocketAddr,
        tls_version: Option<&'static str>,
        handle: Arc<ConnectionHandle>,
        watch: Arc<BodyWatch>,
    ) -> RequestOutcome {
        let begun = time::now();
        let (mut head, incoming) = request.into_parts();
        let has_chunks = head.version >= Version::HTTP_11;
        let (sender, mut offers) = runtime::sync::channel::<EarlyAnswer>(1);
        head.extensions.insert(EarlyAnswerSender(sender));
        let cross_origin =
            self.control.as_ref().and_then(|control| CrossOrigin::of(&head, &rules.gate.hosts, control, &self.dispatch.screen));
        let mut responding = {
            let edge = self.clone();
            let rules = rules.clone();
            let handle = handle.clone();
            let watch = watch.clone();
            async move { edge.respond(&rules, Request::from_parts(head, incoming), peer, tls_version, handle, watch).await }.boxed()
        };
        let early = async {
            time::sleep(self.limits.closed_wait).await;
            // A client that only closes its sending side does so right after its request. A later EOF means that it has given up, and
            // its retry would not learn of a commit that was made now.
            handle.end_request_at_eof();
            if !has_chunks {
                return None;
            }
            let offer = offers.recv().await?;
            time::sleep_until(begun + offer.after).await;
            if !offer.is_allowed.await {
                return None;
            }
            let mut response = HttpResponse::new(Body::empty());
            *response.headers_mut() = offer.headers;
            response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
            if let Some(cross_origin) = &cross_origin {
                cross_origin.complete(&mut response, &rules.behaviour.cors_origins).await;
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

/// What follows a piece of the body.
enum Rest {
    Copy(PendingCopy),
    /// The last chunk, which tells the client that the body is complete.
    End,
    /// The connection closes without the last chunk.
    Cut,
}

impl PendingCopy {
    fn into_body(self) -> Body {
        let rest = stream::try_unfold(Rest::Copy(self), |rest| async move {
            match rest {
                Rest::Copy(copy) => Ok(Some(copy.next_piece().await)),
                Rest::End => Ok(None),
                Rest::Cut => {
                    // At an error of the body, hyper drops the connection with all that it has buffered. It flushes when the body waits.
                    runtime::task::yield_now().await;
                    Err(StdError::from("the copy failed after its early 200"))
                }
            }
        });
        let pieces = stream::iter([Ok(Bytes::from_static(DECLARATION.as_bytes()))]).chain(rest);
        Body::http_body_unsync(StreamBody::new(pieces.map(|piece| piece.map(Frame::data))))
    }

    /// A blank if the copy has advanced, or its outcome if it has ended.
    async fn next_piece(mut self) -> (Bytes, Rest) {
        loop {
            if let Ok((response, _, mut logged)) = time::timeout(BLANK_INTERVAL, &mut self.responding).await {
                let (document, rest) = if response.status().is_success() {
                    (late_result(&response), Rest::End)
                } else {
                    log_late_failure(&response);
                    (LATE_FAILURE.to_owned(), Rest::Cut)
                };
                if let Some(logged) = &mut logged {
                    logged.sent_bytes += (DECLARATION.len() + self.blanks + document.len()) as u64;
                }
                return (Bytes::from(document), rest);
            }
            let copied_bytes = self.copied_bytes.load(Ordering::Relaxed);
            if copied_bytes > self.seen_bytes {
                self.seen_bytes = copied_bytes;
                self.blanks += 1;
                return (Bytes::from_static(b" "), Rest::Copy(self));
            }
        }
    }
}

/// The client does not learn why its copy failed, so the log tells the operator, even of a refusal such as `QuotaExceeded`.
fn log_late_failure(response: &HttpResponse) {
    let document = response.body().bytes().unwrap_or_default();
    let document = String::from_utf8_lossy(&document);
    let text_of = |name: &str| document.split_once(&format!("<{name}>")).and_then(|(_, rest)| rest.split('<').next()).unwrap_or_default();
    tracing::warn!(
        request_id = text_of("RequestId"),
        "a copy to {} failed after its early 200, so its connection is cut: {} {} {}",
        quoted(text_of("Resource")),
        response.status().as_u16(),
        text_of("Code"),
        quoted(text_of("Message")),
    );
}

/// The document of a success without its declaration. That of a CopyObject also gets the values that came too late for the head.
fn late_result(response: &HttpResponse) -> String {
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
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use http::StatusCode;
    use hyper::server::conn::http1;
    use hyper::service::service_fn;
    use std::convert::Infallible;
    use std::io::Cursor;

    /// The bytes that hyper writes after the XML declaration of an early 200, if the copy ends with this status and document.
    fn after_the_declaration(status: StatusCode, root: &str) -> String {
        let service = service_fn(|_| {
            let mut outcome = HttpResponse::new(Body::from(format!("{DECLARATION}{root}")));
            *outcome.status_mut() = status;
            *outcome.headers_mut() = revision::headers(protocol::Revision(7));
            outcome.headers_mut().insert("x-amz-version-id", HeaderValue::from_static("v"));
            let responding = std::future::ready((outcome, true, None)).boxed();
            let copy = PendingCopy { responding, copied_bytes: CopiedBytes::default(), seen_bytes: 0, blanks: 0 };
            std::future::ready(Ok::<_, Infallible>(HttpResponse::new(copy.into_body())))
        });
        let mut wire = Cursor::new(Vec::from("PUT / HTTP/1.1\r\n\r\n"));
        runtime::process::block_on(async {
            let _ = http1::Builder::new().half_close(true).serve_connection(runtime::http::Io::new(&mut wire), service).await;
        });
        String::from_utf8_lossy(wire.get_ref()).split_once(DECLARATION).unwrap().1.to_owned()
    }

    #[test]
    fn a_late_result_ends_the_body_and_that_of_an_object_gains_elements() {
        let last_chunks = |text: &str| format!("\r\n{:X}\r\n{text}\r\n0\r\n\r\n", text.len());
        let part = "<CopyPartResult><ETag>e</ETag></CopyPartResult>";
        assert_eq!(after_the_declaration(StatusCode::OK, part), last_chunks(part));
        assert_eq!(
            after_the_declaration(StatusCode::OK, "<CopyObjectResult><ETag>e</ETag></CopyObjectResult>"),
            last_chunks("<CopyObjectResult><ETag>e</ETag><Revision>7</Revision><VersionId>v</VersionId></CopyObjectResult>")
        );
    }

    #[test]
    fn a_late_failure_ends_neither_its_document_nor_the_body() {
        for (status, code) in [(StatusCode::FORBIDDEN, "QuotaExceeded"), (StatusCode::SERVICE_UNAVAILABLE, "SlowDown")] {
            let written = after_the_declaration(status, &format!("<Error><Code>{code}</Code></Error>"));
            assert_eq!(written, "\r\n21\r\n<Error><Code>InternalError</Code>\r\n");
        }
    }
}
