//! What the responses of both ports share: the date, the form of errors, and a body that keeps its request alive.

use std::pin::Pin;
use std::task::{Context, Poll};

use ::time::OffsetDateTime;
use ::time::format_description::BorrowedFormatItem;
use ::time::macros::format_description;
use bytes::Buf;
use http::{HeaderValue, Method, StatusCode, header};
use http_body::{Frame, SizeHint};
use runtime::time;
use s3s::{Body, HttpResponse, StdError};

use super::chunk::Chunk;
use crate::access_log::logged_request::LoggedRequest;
use crate::connection::table::ActiveRequest;
use crate::documents::error_document;

/// A response's body; its request is under way as long as it lives.
pub(super) struct Answer {
    pub body: Body,
    pub logged: Option<LoggedRequest>,
    pub under_way: ActiveRequest,
}

impl http_body::Body for Answer {
    type Data = Chunk;
    type Error = StdError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Chunk>, StdError>>> {
        let mut chunk = Chunk::default();
        loop {
            match Pin::new(&mut self.body).poll_frame(cx)? {
                // No response has trailers.
                Poll::Ready(Some(frame)) => chunk.push(frame.into_data().unwrap_or_default()),
                Poll::Pending if !chunk.has_remaining() => return Poll::Pending,
                Poll::Pending => break,
                Poll::Ready(None) if !chunk.has_remaining() => return Poll::Ready(None),
                Poll::Ready(None) => {
                    // A stream that has ended must not be polled again.
                    self.body = Body::empty();
                    break;
                }
            }
            if !self.under_way.uncork() {
                break;
            }
        }
        if let Some(logged) = &mut self.logged {
            logged.sent_bytes += chunk.remaining() as u64;
        }
        Poll::Ready(Some(Ok(Frame::data(chunk))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// What every response has, and S3's form of errors, whose documents end with `about`.
pub(super) fn finish(response: &mut HttpResponse, method: &Method, about: &[(&str, &str)]) {
    // s3s answers 200 to every HEAD; a part of an object is 206 there as it is for GET.
    if *method == Method::HEAD && response.status() == StatusCode::OK && response.headers().contains_key(header::CONTENT_RANGE) {
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
    }
    let status = response.status();
    if status == StatusCode::NOT_MODIFIED || (method == Method::HEAD && !status.is_success()) {
        *response.body_mut() = Body::empty();
        response.headers_mut().remove(header::CONTENT_TYPE);
        response.headers_mut().remove(header::CONTENT_LENGTH);
    } else if (status.is_client_error() || status.is_server_error())
        && let Some(document) = response.body().bytes()
    {
        let document = String::from_utf8_lossy(&document);
        let document = error_document::complete(&document, about).unwrap_or_else(|| document.into_owned());
        // The other errors quote no input, and may list many drives.
        let is_refusal = status.is_client_error() || status == StatusCode::NOT_IMPLEMENTED;
        *response.body_mut() = Body::from(if is_refusal { error_document::bounded(&document) } else { document });
        response.headers_mut().remove(header::CONTENT_LENGTH);
    }
    let headers = response.headers_mut();
    headers.insert(header::SERVER, HeaderValue::from_static("Keepstone"));
    if let Some(date) = http_date(time::wall_ms()) {
        headers.insert(header::DATE, date);
    }
}

/// `Sun, 06 Nov 1994 08:49:37 GMT`, by our own clock.
fn http_date(ms: u64) -> Option<HeaderValue> {
    const FORM: &[BorrowedFormatItem<'_>] =
        format_description!("[weekday repr:short], [day] [month repr:short] [year] [hour]:[minute]:[second] GMT");
    let at = OffsetDateTime::from_unix_timestamp(i64::try_from(ms / 1000).ok()?).ok()?;
    HeaderValue::from_str(&at.format(FORM).ok()?).ok()
}
