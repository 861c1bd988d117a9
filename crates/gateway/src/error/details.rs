//! Extra elements of error documents. s3s writes only code and message, but passes on an error's headers. So the operation puts the
//! elements in a header, and `reply` moves them into the document.
//!
//! A second header carries a *summary*, the error's code and message, for the case that s3s writes no document at all.
//!
//! Always holds: clients never see these headers.

use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use s3s::{S3Error, S3ErrorCode};

/// S3's message for `MalformedXML`.
pub(crate) const MALFORMED: &str = "The XML you provided was not well-formed or did not validate against our published schema";
const HEADER: HeaderName = HeaderName::from_static("x-keepstone-error-details");
const SUMMARY: HeaderName = HeaderName::from_static("x-keepstone-error-summary");

/// The error with these elements, after those that it has.
pub(crate) fn with(error: S3Error, details: &[(&str, &str)]) -> S3Error {
    let known = error.headers().and_then(|headers| headers.get(HEADER)?.to_str().ok()).unwrap_or_default().to_owned();
    let mut all: Vec<String> = known.split('&').filter(|pair| !pair.is_empty()).map(str::to_owned).collect();
    all.extend(details.iter().map(|(name, value)| format!("{}={}", escaped(name), escaped(value))));
    match HeaderValue::try_from(all.join("&")) {
        Ok(value) => with_headers(error, HeaderMap::from_iter([(HEADER, value)])),
        Err(_) => error,
    }
}

/// The error, with these headers beside its own.
pub(crate) fn with_headers(mut error: S3Error, more: HeaderMap) -> S3Error {
    // Headers of an error take the place of all others.
    let own = error.headers().cloned();
    let mut all = own.unwrap_or_else(|| HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/xml"))]));
    all.extend(more);
    error.set_headers(all);
    error
}

/// 400 for a parameter or header `name` whose `value` is not possible.
pub(crate) fn invalid_argument(name: &str, value: &str, message: impl Into<String>) -> S3Error {
    let error = S3Error::with_message(S3ErrorCode::InvalidArgument, message.into());
    with(error, &[("ArgumentName", name), ("ArgumentValue", value)])
}

/// 400 `MalformedXML`. `why` names the element.
pub(crate) fn malformed(why: &str) -> S3Error {
    S3Error::with_message(S3ErrorCode::MalformedXML, format!("{MALFORMED}: {why}."))
}

/// The error, naming the rule at `index` of its document. S3's own message stays in front, as clients may match it.
pub(crate) fn in_rule(mut error: S3Error, index: usize, id: Option<&str>) -> S3Error {
    let id = id.filter(|id| !id.is_empty()).map(|id| format!(", ID '{id}'")).unwrap_or_default();
    error.set_message(format!("{} (rule {}{id})", error.message().unwrap_or_default(), index + 1));
    error
}

/// An element that the error has.
pub(crate) fn of(error: &S3Error, name: &str) -> Option<String> {
    let told = parse(error.headers()?.get(HEADER)?);
    told.into_iter().find(|(other, _)| other == name).map(|(_, value)| value)
}

/// Take the elements out of the headers of a reply.
pub(crate) fn take(headers: &mut HeaderMap) -> Vec<(String, String)> {
    headers.remove(HEADER).map(|value| parse(&value)).unwrap_or_default()
}

/// The error with its summary.
pub(crate) fn with_summary(error: S3Error) -> S3Error {
    let summary = format!("{}={}", escaped(error.code().as_str()), escaped(error.message().unwrap_or_default()));
    with_headers(error, HeaderMap::from_iter([(SUMMARY, HeaderValue::try_from(summary).expect("it is escaped"))]))
}

/// Take the code and the message out of the headers of a reply.
pub(crate) fn take_summary(headers: &mut HeaderMap) -> Option<(String, String)> {
    parse(&headers.remove(SUMMARY)?).pop()
}

fn escaped(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

fn parse(value: &HeaderValue) -> Vec<(String, String)> {
    let plain = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let pairs = value.to_str().unwrap_or_default().split('&').filter_map(|pair| pair.split_once('='));
    pairs.map(|(name, value)| (plain(name), plain(value))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn details_come_back_in_their_order_and_are_gone_then() {
        let error = with(invalid_argument("marker", "a&b=é\r\n", "no"), &[("PartNumber", "7")]);
        assert_eq!(of(&error, "PartNumber").as_deref(), Some("7"));
        let mut headers = error.headers().unwrap().clone();
        let told = take(&mut headers);
        let told: Vec<_> = told.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        assert_eq!(told, [("ArgumentName", "marker"), ("ArgumentValue", "a&b=é\r\n"), ("PartNumber", "7")]);
        assert_eq!(take(&mut headers), []);
        assert_eq!(headers.len(), 1, "the type of the document");
    }
}
