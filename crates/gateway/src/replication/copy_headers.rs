//! Compares the content headers and user metadata of a version with those that a remote serves. Pure.
//!
//! Always holds: two spellings of one text are the same, because no resync could make them agree.

use crate::values::{encoded_words, text};
use crate::website::object_redirect;
use http::{HeaderMap, HeaderValue};
use protocol::record::Headers;
use s3s::dto::{Timestamp, TimestampFormat};
use std::collections::BTreeMap;

const USER: &str = "x-amz-meta-";

/// The names of the headers in which the `answer` to a HEAD differs from `stored`, sorted. `is_as_sent`: its id shows that replication
/// wrote the copy, so a content header that only the copy has is a default of the remote.
pub fn differing_headers(stored: &Headers, answer: &HeaderMap, is_as_sent: bool) -> Vec<String> {
    let content = [
        ("cache-control", stored.cache_control.as_ref()),
        ("content-disposition", stored.content_disposition.as_ref()),
        ("content-encoding", stored.content_encoding.as_ref()),
        ("content-language", stored.content_language.as_ref()),
        ("content-type", stored.content_type.as_ref()),
        ("expires", stored.expires.as_ref()),
        (object_redirect::HEADER, object_redirect::get(stored)),
    ];
    let mut all = BTreeMap::new();
    all.extend(content.into_iter().filter(|(_, kept)| kept.is_some() || !is_as_sent).map(|(name, kept)| (name.to_owned(), kept)));
    all.extend(answer.keys().filter(|name| name.as_str().starts_with(USER)).map(|name| (name.to_string(), None)));
    all.extend(object_redirect::user_metadata(stored).map(|(name, kept)| (format!("{USER}{name}"), Some(kept))));
    let is_minio = answer.get("server").is_some_and(|server| server.as_bytes().starts_with(b"MinIO"));
    all.retain(|name, kept| {
        let ours = kept.map_or("", String::as_str);
        let theirs = answer.get_all(name.as_str()).iter().map(text_of).collect::<Vec<_>>().join(",");
        !(is_same(name, ours, &theirs) || (is_minio && theirs.is_empty() && minio_omits(name, ours)))
    });
    all.into_keys().collect()
}

/// A header that is absent counts as empty.
fn is_same(name: &str, kept: &str, theirs: &str) -> bool {
    let shown = HeaderValue::from_bytes(kept.as_bytes()).ok().filter(|_| !name.starts_with(USER)).and_then(|kept| text::shown(&kept));
    let ours = shown.as_ref().map_or_else(|| kept.to_owned(), text_of);
    let [ours, theirs] = [ours.as_str(), theirs].map(|it| encoded_words::decode(it).unwrap_or_else(|| it.to_owned()));
    let (ours, theirs) = (ours.trim_ascii(), theirs.trim_ascii());
    match name {
        "content-type" if ours.is_empty() => matches!(theirs, "" | "binary/octet-stream" | "application/octet-stream"),
        "expires" if date(ours).is_some() => date(ours) == date(theirs),
        // S3 reads the bytes of a header as ISO 8859-1.
        _ => ours == theirs || ours.bytes().map(char::from).eq(theirs.chars()),
    }
}

/// Whether MinIO takes this header, and never returns it.
fn minio_omits(name: &str, value: &str) -> bool {
    name == object_redirect::HEADER
        || name.starts_with("x-amz-meta-x-amz-unencrypted-content-")
        || (name == "expires" && date(value).is_none())
}

/// Whatever its weekday, and also with a day of one digit: MinIO corrects both.
fn date(text: &str) -> Option<Timestamp> {
    let (day, rest) = text.split_once(", ")?.1.split_once(' ')?;
    Timestamp::parse(TimestampFormat::HttpDate, &format!("Mon, {day:0>2} {rest}")).ok()
}

fn text_of(value: &HeaderValue) -> String {
    String::from_utf8_lossy(text::signed(value).as_ref().unwrap_or(value).as_bytes()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_values_differ_and_other_spellings_do_not() {
        let none = Headers::default;
        let user = |value: &str| Headers { user: vec![("a".into(), value.into())], ..none() };
        let expires = |value: &str| Headers { expires: Some(value.into()), ..none() };
        for (stored, name, value, expected) in [
            (user("ä"), "x-amz-meta-a", "ä", ""),
            (user("ä"), "x-amz-meta-a", "=?UTF-8?B?w6Q=?=", ""),
            (user("ä"), "x-amz-meta-a", "=?UTF-8?Q?=C3=83=C2=A4?=", ""),
            (user("ä"), "x-amz-meta-a", "=?UTF-8?B?w7Y=?=", "x-amz-meta-a"),
            (user("1"), "x-amz-meta-b", "1", "x-amz-meta-a x-amz-meta-b"),
            (none(), "content-type", "application/octet-stream", ""),
            (none(), "content-type", "text/html", "content-type"),
            (none(), object_redirect::HEADER, "/a", object_redirect::HEADER),
            (Headers { content_disposition: Some("\u{f7e9}".into()), ..none() }, "content-disposition", "é", ""),
            (expires("Sun, 2 Jan 2030 15:04:05 GMT"), "expires", "Wed, 02 Jan 2030 15:04:05 GMT", ""),
            (expires("Wed, 02 Jan 2030 15:04:05 GMT"), "server", "MinIO", "expires"),
            (expires("0"), "server", "MinIO", ""),
            (expires("0"), "server", "other", "expires"),
        ] {
            let answer = HeaderMap::from_iter([(name.parse().unwrap(), HeaderValue::from_bytes(value.as_bytes()).unwrap())]);
            assert_eq!(differing_headers(&stored, &answer, false).join(" "), expected, "{stored:?} {answer:?}");
            assert_eq!(differing_headers(&stored, &answer, true).join(" "), if stored == none() { "" } else { expected });
        }
    }
}
