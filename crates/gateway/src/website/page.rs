//! The address of a page, and the responses that the store writes itself: redirects and errors.
//!
//! Always holds: a visitor's text never becomes markup, and never turns a path into the name of another host.

use http::{HeaderValue, StatusCode, header};
use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, utf8_percent_encode};
use quick_xml::escape::{escape, unescape};
use s3s::{Body, HttpResponse, S3Error};

use crate::error::SERVER_SIDE_ENCRYPTION;

const ESCAPED_IN_KEYS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// Browsers drop tabs and line breaks from a URL, and read a backslash as a slash.
const ESCAPED_IN_LOCATIONS: &AsciiSet = &CONTROLS.add(b' ').add(b'\\');
const HOST_BYTES_MAX: usize = 253;

/// What a visitor asks for.
pub(crate) struct Address {
    /// `http` or `https`, as the visitor sees it.
    pub protocol: &'static str,
    /// Without its port.
    pub host: String,
    pub bucket: String,
    /// The decoded path without its first slash. It may be empty.
    pub key: String,
    /// With its `?`, or empty. It is only passed on in redirects.
    pub query: String,
}

/// Why a page is not served.
#[derive(Clone)]
pub(crate) struct PageError {
    pub status: StatusCode,
    /// S3's error code.
    pub code: String,
    message: String,
}

impl PageError {
    pub(crate) fn new(status: StatusCode, code: &str, message: &str) -> PageError {
        // S3's messages about an outage name nodes and drives.
        let message = if status.is_server_error() { "The page cannot be served now. Please try again." } else { message };
        PageError { status, code: code.to_owned(), message: message.to_owned() }
    }

    /// Of an S3 response with an error document.
    pub(crate) fn of(response: &HttpResponse) -> PageError {
        let document = response.body().bytes().unwrap_or_default();
        let document = String::from_utf8_lossy(&document);
        let text = |tag: &str| unescape(document.split_once(tag)?.1.split_once('<')?.0).ok();
        PageError::new(response.status(), &text("<Code>").unwrap_or_default(), &text("<Message>").unwrap_or_default())
    }

    /// Whether the visitor is refused the object itself: by the policy, or because it needs a key that no visitor has.
    pub(crate) fn is_refusal(&self) -> bool {
        self.code == "AccessDenied" || (self.status == StatusCode::BAD_REQUEST && self.message.contains(SERVER_SIDE_ENCRYPTION))
    }

    /// The store's own page. It carries the error as an extension, for the access log.
    pub(crate) fn into_page(self) -> HttpResponse {
        let (status, code, message) = (self.status, escape(&self.code), escape(&self.message));
        let html = format!(
            "<!DOCTYPE html>\n<title>{status}</title>\n<h1>{status}</h1>\n<ul><li>Code: {code}</li><li>Message: {message}</li></ul>\n"
        );
        let mut response = HttpResponse::new(Body::from(html));
        *response.status_mut() = status;
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
        if status == StatusCode::METHOD_NOT_ALLOWED {
            response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET, HEAD, OPTIONS"));
        }
        response.extensions_mut().insert(self);
        response
    }

    /// The site's error document in place of that page. Its cache headers describe another URL, and are left out.
    pub(crate) fn with_document(self, document: HttpResponse) -> HttpResponse {
        let (head, body) = document.into_parts();
        let mut response = self.into_page().map(|_| body);
        for name in [header::CONTENT_TYPE, header::CONTENT_LENGTH, header::CONTENT_ENCODING, header::CONTENT_LANGUAGE, header::ETAG] {
            if let Some(value) = head.headers.get(&name) {
                response.headers_mut().insert(name, value.clone());
            }
        }
        response
    }
}

impl From<S3Error> for PageError {
    fn from(error: S3Error) -> PageError {
        let status = error.status_code().unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        PageError::new(status, error.code().as_str(), error.message().unwrap_or_default())
    }
}

/// A redirect to a URL, or to a path of the same site.
pub(crate) fn redirect((status, location): (StatusCode, String)) -> HttpResponse {
    let mut location = utf8_percent_encode(&location, ESCAPED_IN_LOCATIONS).to_string();
    if location.starts_with("//") {
        location.replace_range(1..2, "%2F");
    }
    let mut response = HttpResponse::new(Body::empty());
    *response.status_mut() = status;
    response.headers_mut().insert(header::LOCATION, HeaderValue::try_from(location).expect("visible ASCII"));
    response
}

/// A key as it stands in a URL.
pub(crate) fn path_of(key: &str) -> String {
    utf8_percent_encode(key, ESCAPED_IN_KEYS).to_string()
}

/// The name in `NAME` or `NAME:PORT`, in lower case and without a final dot. `None` for any other text.
pub(crate) fn host_name(host: &str) -> Option<String> {
    let name = host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(host, |(name, _)| name).trim_end_matches('.');
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    (is_plain && (1..=HOST_BYTES_MAX).contains(&name.len())).then(|| name.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    quickcheck::quickcheck! {
        fn a_path_never_redirects_to_another_host(start: Vec<u8>, rest: String) -> bool {
            let start: String = start.iter().map(|byte| ['/', '\\', '\t', '\n', ' '][usize::from(byte % 5)]).collect();
            let response = redirect((StatusCode::FOUND, format!("/{start}{rest}")));
            let second = response.headers()[header::LOCATION].as_bytes().get(1).copied();
            second.is_none_or(|byte| byte.is_ascii_graphic() && !b"/\\".contains(&byte))
        }
    }

    #[test]
    fn a_page_shows_neither_markup_nor_the_details_of_an_outage() {
        let page = |status| String::from_utf8(PageError::new(status, "C", "<drive>").into_page().body().bytes().unwrap().into()).unwrap();
        assert!(page(StatusCode::BAD_REQUEST).contains("&lt;drive&gt;"));
        assert!(!page(StatusCode::SERVICE_UNAVAILABLE).contains("drive"));
    }
}
