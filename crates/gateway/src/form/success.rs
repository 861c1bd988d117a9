//! The answer to a form that was stored, as its `success_action_*` fields ask. An error is never redirected.

use http::{HeaderValue, StatusCode, Uri, header};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use s3s::{Body, HttpResponse};

use super::fields::Fields;
use crate::gate::query::SIGNED;
use crate::gate::refusal::push_element;

/// What is escaped in the address of a redirect, besides all that is not ASCII.
const NOT_IN_URLS: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'\\').add(b'`');

/// How to answer.
pub(crate) struct Success {
    bucket: String,
    key: String,
    /// The object's URL.
    location: String,
    redirect: Option<String>,
    status: StatusCode,
}

impl Success {
    /// An unknown status counts as 204, and an address that is not http or https as none, as in S3.
    pub(crate) fn of(fields: &Fields, location: String) -> Success {
        let text = |name: &str| fields.get(name).unwrap_or_default();
        let addresses = ["success_action_redirect", "redirect"].map(|name| utf8_percent_encode(text(name), NOT_IN_URLS).to_string());
        let is_web = |address: &String| address.parse::<Uri>().is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
        let redirect = addresses.into_iter().find(is_web);
        let status = match text("success_action_status") {
            _ if redirect.is_some() => StatusCode::SEE_OTHER,
            "200" => StatusCode::OK,
            "201" => StatusCode::CREATED,
            _ => StatusCode::NO_CONTENT,
        };
        Success { bucket: text("bucket").to_owned(), key: text("key").to_owned(), location, redirect, status }
    }

    /// Turn the answer of the PutObject into that of the form.
    pub(crate) fn complete(&self, response: &mut HttpResponse) {
        if !response.status().is_success() {
            return;
        }
        let etag = response.headers().get(header::ETAG).and_then(|etag| etag.to_str().ok()).unwrap_or_default().to_owned();
        let location = self.redirect.as_ref().map_or_else(|| self.location.clone(), |address| self.with_object(address, &etag));
        *response.status_mut() = self.status;
        response.headers_mut().extend(HeaderValue::from_bytes(location.as_bytes()).ok().map(|value| (header::LOCATION, value)));
        if self.status == StatusCode::CREATED {
            let mut xml = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<PostResponse>");
            for (name, value) in [("Location", &location), ("Bucket", &self.bucket), ("Key", &self.key), ("ETag", &etag)] {
                push_element(&mut xml, name, value);
            }
            *response.body_mut() = Body::from(xml + "</PostResponse>");
            response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
        }
    }

    /// `address` with bucket, key and ETag added to its query.
    fn with_object(&self, address: &str, etag: &str) -> String {
        let (page, fragment) = address.split_at(address.find('#').unwrap_or(address.len()));
        let separator = if page.contains('?') { '&' } else { '?' };
        let (key, etag) = (utf8_percent_encode(&self.key, SIGNED), utf8_percent_encode(etag, SIGNED));
        format!("{page}{separator}bucket={}&key={key}&etag={etag}{fragment}", self.bucket)
    }
}
