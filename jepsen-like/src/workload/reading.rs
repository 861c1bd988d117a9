//! GET and HEAD of an object: whole, in ranges and under conditions, every byte and every header compared.

use http::HeaderMap;

use super::answer::{FailedRequest, ask, failed, head, is_no_such_key, seen, text, told, wrong};
use super::objects::{VALUE_HEADER, content_type};
use super::range::Range;
use super::values::Values;
use crate::history::{ObservedObject, Outcome, Reply, Value, VersionAttributes};
use crate::s3::{Client, Condition, Error, Request};

/// What S3 says of objects that came without a type.
const NO_TYPE: &str = "binary/octet-stream";

/// What a GET asks beside the key.
#[derive(Clone, Default)]
pub(super) struct ReadOptions {
    pub range: Option<Range>,
    /// On the ETag of this value.
    pub condition: Option<(Condition, Value)>,
}

impl ReadOptions {
    /// What it means that it was refused.
    fn refused(&self, refused: &FailedRequest) -> Outcome {
        let status = refused.error.status();
        match (&self.condition, self.range) {
            _ if is_no_such_key(&refused.error) => Outcome::Read(ObservedObject::Absent),
            (Some((Condition::Matches(_), _)), _) if status == Some(412) => Outcome::PreconditionFailed,
            (_, Some(range)) if status == Some(416) => {
                range.refused(text(&refused.headers, "content-range")).map_or_else(wrong, Outcome::BehindEnd)
            }
            _ => failed(&refused.error),
        }
    }

    /// What is wrong with a good reply of this status and ETag.
    fn contradicted(&self, status: u16, etag: &str) -> Option<String> {
        match &self.condition {
            Some((Condition::Matches(asked), _)) if asked != etag => Some(format!("If-Match {asked} was answered with {etag}")),
            Some((Condition::Differs(asked), _)) if (status == 304) != (asked == etag) => {
                Some(format!("If-None-Match {asked} was answered with {status} {etag}"))
            }
            Some((Condition::Differs(_), _)) => None,
            _ if status == 304 => Some("304 without a condition".to_owned()),
            _ => None,
        }
    }
}

/// GET; also the ETag that was shown.
pub(super) async fn get(client: &Client, values: &Values, bucket: &str, key: &str, asked: &ReadOptions) -> (Reply, String) {
    let mut request = Request::object("GET", bucket, key);
    if let Some(range) = asked.range {
        request = request.header("range", range.header());
    }
    if let Some((condition, _)) = &asked.condition {
        request = condition.apply(request);
    }
    let (reply, revision) = match head(client, &request).await {
        Ok(reply) => reply,
        Err(refused) => return (Reply::new(asked.refused(&refused), refused.revision), String::new()),
    };
    let (etag, told) = (text(&reply.headers, "etag").to_owned(), told(&reply.headers));
    let status = reply.status;
    if let Some(reason) = asked.contradicted(status, &etag) {
        return (Reply::new(wrong(reason), revision), etag);
    }
    if let (304, Some((_, value))) = (status, &asked.condition) {
        // Nothing but the time and the ETag needs to be shown.
        let told = VersionAttributes { headers: None, ..told };
        let outcome = reply.verify_all(Vec::new()).await.map_or_else(seen, |()| Outcome::Read(ObservedObject::Value(*value)));
        return (Reply { outcome, revision, told: vec![told] }, etag);
    }
    let value = match shown(&reply.headers, values) {
        Ok(value) => value,
        Err(reason) => return (Reply::new(wrong(reason), revision), etag),
    };
    let contents = match asked.range.map(|range| range.served(value.bytes, text(&reply.headers, "content-range"))) {
        None => values.contents(value),
        Some(Ok((from, length))) => values.slice(value, from, length),
        Some(Err(reason)) => return (Reply::new(wrong(reason), revision), etag),
    };
    let outcome = reply.verify_all(contents).await.map_or_else(seen, |()| Outcome::Read(ObservedObject::Value(value)));
    (Reply { outcome, revision, told: vec![told] }, etag)
}

pub(super) async fn head_object(client: &Client, values: &Values, bucket: &str, key: &str) -> (Reply, String) {
    let answer = ask(client, &Request::object("HEAD", bucket, key)).await;
    // A HEAD has no body that could say what is missing; workloads with buckets that go do not use it.
    if let Err(Error::Refused { status: 404, .. }) = &answer.result {
        return (Reply::new(Outcome::Read(ObservedObject::Absent), answer.revision), String::new());
    }
    let headers = answer.result.as_ref().map(|(headers, _)| headers.clone()).unwrap_or_default();
    let reply = answer.told(|headers, _| match shown(headers, values) {
        Ok(value) if text(headers, "content-length") == value.bytes.to_string() => Outcome::Read(ObservedObject::Value(value)),
        Ok(value) => wrong(format!("content-length is {}, not {}", text(headers, "content-length"), value.bytes)),
        Err(reason) => wrong(reason),
    });
    let etag = text(&headers, "etag").to_owned();
    let is_shown = matches!(reply.outcome, Outcome::Read(ObservedObject::Value(_)));
    (Reply { told: is_shown.then(|| told(&headers)).into_iter().collect(), ..reply }, etag)
}

/// The value that a reply's headers show, if they agree with one another.
pub(super) fn shown(headers: &HeaderMap, values: &Values) -> Result<Value, String> {
    let (etag, metadata) = (text(headers, "etag"), text(headers, VALUE_HEADER));
    // What an upload made, and a copy with other metadata, names no value.
    let named = match metadata.split_once(':').map(|(id, bytes)| (id.parse(), bytes.parse())) {
        Some((Ok(id), Ok(bytes))) => Some(Value { id, bytes }),
        None if metadata.is_empty() => None,
        _ => return Err(format!("its metadata name the value \"{metadata}\"")),
    };
    let (kind, put_as) = (text(headers, "content-type"), named.and_then(content_type));
    if kind != put_as.as_deref().unwrap_or(NO_TYPE) {
        return Err(format!("it has the type {kind}, and was put as {put_as:?} (metadata \"{metadata}\")"));
    }
    match (values.named(etag), named) {
        (None, _) => Err(format!("ETag {etag} is of no value that anybody wrote (metadata \"{metadata}\")")),
        (Some(Some(value)), Some(named)) if value != named => Err(format!("ETag {etag} is of {value:?}, metadata name {named:?}")),
        (Some(None), Some(named)) if values.etag(named).as_deref() != Some(etag) => Err(format!("ETag {etag} is not of {named:?}")),
        (Some(None), None) => Err(format!("ETag {etag} is of several values, and no metadata name one")),
        (Some(Some(value)), _) => Ok(value),
        (Some(None), Some(named)) => Ok(named),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&str, &str)]) -> HeaderMap {
        let pairs = pairs.iter().map(|(name, value)| (http::HeaderName::from_bytes(name.as_bytes()).unwrap(), value.parse().unwrap()));
        pairs.collect()
    }

    #[test]
    fn a_reply_shows_a_value_only_if_etag_type_and_metadata_agree() {
        let values = Values::default();
        let (one, two, empty) = (Value { id: 4, bytes: 100 }, Value { id: 8, bytes: 100 }, Value { id: 12, bytes: 0 });
        let etag = values.add(one);
        values.add(two);
        let tiny = values.add(empty);
        values.add(Value { id: 16, bytes: 0 });
        let show =
            |etag: &str, metadata: &str| shown(&headers(&[("etag", etag), (VALUE_HEADER, metadata), ("content-type", NO_TYPE)]), &values);
        assert_eq!(show(&etag, "4:100"), Ok(one));
        assert_eq!(shown(&headers(&[("etag", &etag), ("content-type", NO_TYPE)]), &values), Ok(one));
        assert_eq!(show(&tiny, "12:0"), Ok(empty));
        for (etag, metadata) in [(etag.as_str(), "8:100"), ("\"x\"", "4:100"), (&tiny, "4:100"), (&etag, "x"), (&tiny, "")] {
            assert!(show(etag, metadata).is_err(), "{etag} {metadata}");
        }
        assert!(shown(&headers(&[("etag", &etag), (VALUE_HEADER, "4:100"), ("content-type", "text/plain")]), &values).is_err());
    }

    #[test]
    fn a_condition_that_was_not_kept_is_seen() {
        let asked = |condition| ReadOptions { range: None, condition: Some((condition, Value { id: 1, bytes: 100 })) };
        let (same, other) = (asked(Condition::Matches("e".to_owned())), asked(Condition::Differs("e".to_owned())));
        assert_eq!([same.contradicted(200, "e"), other.contradicted(200, "f"), other.contradicted(304, "e")], [None, None, None]);
        for (asked, status, etag) in
            [(&same, 206, "f"), (&same, 304, "e"), (&other, 200, "e"), (&other, 304, "f"), (&ReadOptions::default(), 304, "e")]
        {
            assert!(asked.contradicted(status, etag).is_some(), "{status} {etag}");
        }
    }
}
