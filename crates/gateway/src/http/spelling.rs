//! Spells the names of response headers as S3 does: `ETag` and `Content-Length`, but `x-amz-request-id`.
//!
//! HTTP ignores the case of these names, and hyper writes them in lower case. But some clients search a response for the letters `ETag:`.
//! samtools before 1.23, for example, aborts its upload if it does not find them. hyper's option `title_case_headers` does not help: it
//! writes `Etag`, and it capitalizes metadata names, which boto3 passes on to applications as it gets them.
//!
//! hyper can write a response with the spellings that it saw in a request, a feature meant for proxies. It keeps them in an extension
//! whose type is private. So we let hyper parse one request that has all our spellings, and give that request's extensions to each response.
//!
//! Always holds: a name that [`NAMES`] does not list is written in lower case.

use std::cell::Cell;
use std::convert::Infallible;
use std::future::pending;
use std::io::Cursor;

use futures::FutureExt;
use http::{Extensions, Request, Response};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use runtime::http::Io;

/// The standard headers that the gateway or hyper sends. `Content-Length` must precede `Transfer-Encoding`, or hyper's parser skips it.
const NAMES: [&str; 24] = [
    "Accept-Ranges",
    "Access-Control-Allow-Credentials",
    "Access-Control-Allow-Headers",
    "Access-Control-Allow-Methods",
    "Access-Control-Allow-Origin",
    "Access-Control-Expose-Headers",
    "Access-Control-Max-Age",
    "Allow",
    "Cache-Control",
    "Connection",
    "Content-Disposition",
    "Content-Encoding",
    "Content-Language",
    "Content-Length",
    "Content-Range",
    "Content-Type",
    "Date",
    "ETag",
    "Expires",
    "Last-Modified",
    "Location",
    "Server",
    "Transfer-Encoding",
    "Vary",
];

thread_local! {
    /// One for each thread, because its clones share a reference count that all cores would otherwise contend for.
    static SPELLINGS: Extensions = parse_spellings();
}

/// Makes hyper write the headers of `response` in S3's spelling, including those that hyper adds itself.
pub(super) fn spell_as_s3<B>(response: &mut Response<B>) {
    response.extensions_mut().extend(SPELLINGS.with(Extensions::clone));
}

/// The extensions of a request that has each of [`NAMES`]. This needs no task, timer or socket, so the simulator does not notice it.
fn parse_spellings() -> Extensions {
    // hyper checks the values of the two headers that frame a body. `0` suits all but one.
    let lines = NAMES.map(|name| format!("{name}: {}\r\n", if name == "Transfer-Encoding" { "chunked" } else { "0" }));
    let request = format!("PUT / HTTP/1.1\r\n{}\r\n", lines.concat());
    let parsed = Cell::new(None);
    let service = service_fn(|request: Request<Incoming>| {
        parsed.set(Some(request.into_parts().0.extensions));
        pending::<Result<Response<String>, Infallible>>()
    });
    let stream = Io::new(Cursor::new(request.into_bytes()));
    let _ = http1::Builder::new().preserve_header_case(true).header_read_timeout(None).serve_connection(stream, service).now_or_never();
    parsed.take().expect("the request is valid and in memory, so one poll parses it")
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use http_body::Frame;
    use http_body_util::StreamBody;

    /// hyper adds these two after the gateway has passed the response on. The integration tests see the others.
    #[test]
    fn headers_that_hyper_adds_are_spelled_too() {
        let service = service_fn(|_| {
            let body = futures::stream::iter([Ok::<_, Infallible>(Frame::data(Bytes::from_static(b"x")))]);
            let mut response = Response::new(StreamBody::new(body));
            spell_as_s3(&mut response);
            std::future::ready(Ok::<_, Infallible>(response))
        });
        let request = "GET / HTTP/1.1\r\nconnection: close\r\n\r\n";
        let mut wire = Cursor::new(Vec::from(request));
        let _ = http1::Builder::new().half_close(true).auto_date_header(false).serve_connection(Io::new(&mut wire), service).now_or_never();
        let response = "HTTP/1.1 200 OK\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n";
        assert_eq!(String::from_utf8_lossy(&wire.get_ref()[request.len()..]), response);
    }
}
