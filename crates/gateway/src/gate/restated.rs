//! Changes that a request needs before s3s parses it. s3s takes values more literally than S3, and refuses some texts that S3 stores. The
//! gate collects the changes. `dispatch` applies them after the signature is verified.

use http::{HeaderMap, HeaderName, HeaderValue, header};
use s3s::S3ErrorCode;
use s3s::dto::{ETagCondition, Timestamp, TimestampFormat};

use super::absent::AbsentConfiguration;
use super::query::Query;
use super::refusal::Refusal;

/// Headers that are kept with an object as they came.
pub(super) const TEXTS: [HeaderName; 6] = [
    header::CACHE_CONTROL,
    header::CONTENT_DISPOSITION,
    header::CONTENT_ENCODING,
    header::CONTENT_LANGUAGE,
    header::CONTENT_TYPE,
    header::EXPIRES,
];

/// Changes to a request whose signature was verified. None, for most requests.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Restatement {
    /// `None`: s3s does not see it.
    headers: Vec<(HeaderName, Option<HeaderValue>)>,
    /// Headers that operations read as they came, and s3s not at all.
    kept: HeaderMap,
    /// With values that need no escapes. `None`: s3s does not see it.
    parameters: Vec<(String, Option<&'static str>)>,
    /// Headers that the answer to a read is to have, in texts that s3s would refuse.
    answer: HeaderMap,
    /// Headers from a presigned query that s3s is to see only after it has verified the signature.
    query_headers: Vec<HeaderName>,
    /// What the client reads, where s3s is to see another read.
    absent: Option<AbsentConfiguration>,
    /// The operation takes no body: what came is read and dropped.
    pub drops_body: bool,
}

impl Restatement {
    /// Whether there is anything to change.
    pub fn is_any(&self) -> bool {
        !self.headers.is_empty()
            || !self.kept.is_empty()
            || !self.parameters.is_empty()
            || !self.query_headers.is_empty()
            || self.drops_body
    }

    pub fn header(&mut self, name: &HeaderName, value: Option<HeaderValue>) {
        self.headers.push((name.clone(), value));
    }

    pub fn parameter(&mut self, name: &str, value: Option<&'static str>) {
        self.parameters.push((name.to_owned(), value));
    }

    /// Note that the header `name` came from a presigned query, and is not among the signed headers.
    pub(super) fn query_header(&mut self, name: &HeaderName) {
        self.query_headers.push(name.clone());
    }

    /// Take those headers out of `headers`. `None` if there are none.
    pub(crate) fn take_query_headers(&self, headers: &mut HeaderMap) -> Option<HeaderMap> {
        let taken: HeaderMap = self.query_headers.iter().filter_map(|name| Some((name.clone(), headers.remove(name)?))).collect();
        (!taken.is_empty()).then_some(taken)
    }

    /// Have s3s see the read that runs in place of this one.
    pub(super) fn read_absent(&mut self, absent: AbsentConfiguration) {
        let (own, other) = absent.selectors();
        self.parameter(own, None);
        self.parameter(other, Some(""));
        self.absent = Some(absent);
    }

    pub(crate) fn absent(&self) -> Option<AbsentConfiguration> {
        self.absent
    }

    /// Have the answer to a read carry `value` in the header that the parameter `name` sets. S3 keeps every text that ISO 8859-1 has.
    pub fn answer(&mut self, name: &str, value: &str) -> Result<(), Refusal> {
        let Some(header) = name.strip_prefix("response-") else { return Ok(()) };
        let is_plain = value.bytes().all(|byte| (b' '..=b'~').contains(&byte));
        if is_plain && (header != "expires" || Timestamp::parse(TimestampFormat::HttpDate, value).is_ok()) {
            return Ok(());
        }
        let bytes: Option<Vec<u8>> = value.chars().map(|character| u8::try_from(u32::from(character)).ok()).collect();
        let text = bytes.and_then(|bytes| HeaderValue::from_bytes(&bytes).ok());
        let (Ok(header), Some(text)) = (HeaderName::try_from(header), text) else {
            return Err(Refusal::new(S3ErrorCode::InvalidArgument, "Header value cannot be represented using ISO-8859-1.")
                .detail("ArgumentName", name)
                .detail("ArgumentValue", value));
        };
        self.answer.insert(header, text);
        self.parameter(name, None);
        Ok(())
    }

    /// Headers of the answer to a read.
    pub fn answered(&self) -> &HeaderMap {
        &self.answer
    }

    /// Whether s3s sees a header at all.
    pub fn hides(&self, name: &HeaderName) -> bool {
        self.kept.contains_key(name) || self.headers.iter().any(|(other, value)| other == name && value.is_none())
    }

    /// Keep the texts that come with an object where s3s would refuse them. `came` has those whose bytes were changed.
    pub fn keep_texts(&mut self, headers: &HeaderMap, came: &HeaderMap) {
        for name in TEXTS {
            let values = if came.contains_key(&name) { came } else { headers }.get_all(&name);
            let is_plain = |value: &HeaderValue| value.to_str().is_ok();
            if values.iter().count() > 1 || !values.iter().all(is_plain) {
                self.kept.insert(name, joined(values.iter()));
            }
        }
        for name in headers.keys().filter(|name| name.as_str().starts_with("x-amz-meta-")) {
            let values = headers.get_all(name);
            // s3s trims all white space of Unicode from a value. It then decodes what looks like an encoded word, or refuses it.
            let is_left_alone = |value: &HeaderValue| {
                std::str::from_utf8(value.as_bytes()).is_ok_and(|text| text.trim() == text && !text.starts_with("=?"))
            };
            if values.iter().count() > 1 || !values.iter().all(is_left_alone) {
                // A query can carry blanks around a value. They are no part of it, since HTTP drops them from every header.
                let value = HeaderValue::from_bytes(joined(values.iter()).as_bytes().trim_ascii()).expect("a part of a value");
                self.kept.insert(name, value);
            }
        }
    }

    /// Keep s3s from taking a POST for a form. Its first pass needs `Content-Type` for the signature, so there the value gets a leading
    /// blank: version 4 does not sign that, and s3s reads no type behind it.
    pub(super) fn keep_form_type(&mut self, headers: &mut HeaderMap) {
        let value = joined(headers.get_all(header::CONTENT_TYPE).iter());
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_bytes(&[b" ", value.as_bytes()].concat()).expect("a blank and a value"));
        self.kept.entry(header::CONTENT_TYPE).or_insert(value);
    }

    /// Hide conditions from s3s that only the operations understand: some lists, and invalid dates, which are ignored.
    pub fn keep_conditions(&mut self, headers: &HeaderMap) {
        for (name, value) in headers {
            let plain = name.as_str().trim_prefix("x-amz-copy-source-");
            let is_understood = match plain {
                "if-match" | "if-none-match" => ETagCondition::parse_http_header(value.as_bytes()).is_ok(),
                "if-modified-since" | "if-unmodified-since" => {
                    value.to_str().is_ok_and(|text| Timestamp::parse(TimestampFormat::HttpDate, text).is_ok())
                }
                _ => continue,
            };
            if !is_understood || headers.get_all(name).iter().nth(1).is_some() {
                self.kept.append(name, value.clone());
            }
        }
    }

    /// Change the headers for s3s.
    pub fn restate(&self, headers: &mut HeaderMap) {
        for (name, value) in &self.headers {
            match value {
                Some(value) => headers.insert(name, value.clone()),
                None => headers.remove(name),
            };
        }
        for name in self.kept.keys() {
            headers.remove(name);
        }
    }

    /// Give the operation what s3s did not see.
    pub fn restore(&self, headers: &mut HeaderMap) {
        for name in self.kept.keys() {
            headers.remove(name);
        }
        headers.extend(self.kept.iter().map(|(name, value)| (name.clone(), value.clone())));
    }

    /// What the operation is to know of a header that s3s did not see.
    pub fn kept(&self) -> &HeaderMap {
        &self.kept
    }

    /// The raw query for s3s, also without the parameters for which `drop` says yes.
    pub fn query(&self, raw: &str, drop: impl Fn(&str) -> bool) -> String {
        let is_restated = |name: &str| self.parameters.iter().any(|(other, _)| other == name);
        let mut query = Query::without(raw, |name| drop(name) || is_restated(name));
        for (name, value) in &self.parameters {
            if let Some(value) = value {
                let separator = if query.is_empty() { "" } else { "&" };
                query.push_str(&format!("{separator}{name}={value}"));
            }
        }
        query
    }
}

/// Several lines of one header are one list.
fn joined<'a>(values: impl Iterator<Item = &'a HeaderValue>) -> HeaderValue {
    let values: Vec<&[u8]> = values.map(HeaderValue::as_bytes).collect();
    HeaderValue::from_bytes(&values.join(&b","[..])).expect("made of values and commas")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.append(*name, HeaderValue::from_static(value));
        }
        headers
    }

    #[test]
    fn only_what_s3s_would_refuse_is_kept_from_it() {
        let mut restated = Restatement::default();
        let plain = headers(&[
            ("content-type", "text/plain"),
            ("expires", "Wed, 21 Oct 2015 07:28:00 GMT"),
            ("x-amz-meta-a", "b"),
            ("if-match", "\"abc\""),
            ("if-modified-since", "Wed, 21 Oct 2015 07:28:00 GMT"),
        ]);
        restated.keep_texts(&plain, &HeaderMap::new());
        restated.keep_conditions(&plain);
        assert!(!restated.is_any(), "{restated:?}");

        let odd = headers(&[
            ("content-type", "text/plain"),
            ("cache-control", "no-cache"),
            ("cache-control", "private"),
            ("expires", "0"),
            ("x-amz-meta-a", "=?ISO-8859-1?Q?=E9?="),
            ("if-none-match", "a, b"),
            ("if-modified-since", "yesterday"),
        ]);
        restated.keep_texts(&odd, &HeaderMap::new());
        restated.keep_conditions(&odd);
        let mut seen = odd.clone();
        restated.restate(&mut seen);
        assert_eq!(seen, headers(&[("content-type", "text/plain"), ("expires", "0")]));
        restated.restore(&mut seen);
        assert_eq!((seen["expires"].as_bytes(), seen["cache-control"].as_bytes()), (&b"0"[..], &b"no-cache,private"[..]));
        assert_eq!((seen["if-none-match"].as_bytes(), seen.len()), (&b"a, b"[..], 6));
    }

    #[test]
    fn parameters_are_spelt_anew() {
        let mut restated = Restatement::default();
        restated.parameter("fetch-owner", Some("true"));
        restated.parameter("max-keys", None);
        assert_eq!(
            restated.query("list-type=2&fetch-owner=True&max-keys=&prefix=%2f", |_| false),
            "list-type=2&prefix=%2f&fetch-owner=true"
        );
        assert_eq!(restated.query("fetch-owner=True", |_| false), "fetch-owner=true");
    }
}
