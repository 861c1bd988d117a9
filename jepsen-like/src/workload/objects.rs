//! Changes of one key: PUT, DELETE and CopyObject.

use http::HeaderMap;

use super::answer::{ask, condition_failed, failed, is_no_such_key, text, wrong};
use super::values::Values;
use crate::history::{Action, ObservedObject, Outcome, Reply, Value};
use crate::s3::{Checksum, Client, Condition, Element, Payload, Request};

/// User metadata that names the value that was put: `id:bytes`.
pub(super) const VALUE_HEADER: &str = "x-amz-meta-value";

/// PUT, with the condition that `action` names; `known_etag` is that of the value that If-Match expects.
pub(super) async fn put(client: &Client, values: &Values, bucket: &str, key: &str, action: &Action) -> Reply {
    put_told(client, values, bucket, key, action, |request, _| request, |_| Outcome::Done).await
}

/// [`put`] whose request `dress` completes; `done` says what an acknowledgement tells.
pub(super) async fn put_told(
    client: &Client,
    values: &Values,
    bucket: &str,
    key: &str,
    action: &Action,
    dress: impl Fn(Request, Value) -> Request,
    done: impl Fn(&HeaderMap) -> Outcome,
) -> Reply {
    let (value, condition) = match *action {
        Action::Put(value) => (value, None),
        Action::PutIfAbsent(value) => (value, Some(Condition::Absent)),
        Action::PutIfMatches { value, expected } => {
            let etag = values.etag(expected).expect("a value that was seen is known");
            (value, Some(Condition::Matches(etag)))
        }
        _ => unreachable!("{action:?} is no PUT"),
    };
    let etag = values.add(value);
    let mut request = dress(put_request(bucket, key, value), value);
    if let Some(condition) = &condition {
        request = condition.apply(request);
    }
    let answer = ask(client, &request).await;
    if let (Err(error), Some(_)) = (&answer.result, &condition)
        && condition_failed(error)
    {
        return Reply::new(Outcome::PreconditionFailed, answer.revision);
    }
    answer.told(|headers, _| match written(headers, &etag) {
        Outcome::Done => done(headers),
        wrong => wrong,
    })
}

/// An acknowledged write must name the ETag of what was sent.
pub(super) fn written(headers: &HeaderMap, etag: &str) -> Outcome {
    match text(headers, "etag") {
        shown if shown == etag => Outcome::Done,
        shown => wrong(format!("acknowledged with ETag {shown}, sent was {etag}")),
    }
}

/// Each way of signing a payload takes part, chosen by the value.
pub(super) fn put_request(bucket: &str, key: &str, value: Value) -> Request {
    let chunk_bytes = 8 << 10;
    let checksum = Checksum::ALL[usize::try_from(value.id / 5 % 5).expect("below five")];
    let payload = match value.id % 5 {
        0 => Payload::Signed,
        1 => Payload::Unsigned,
        2 => Payload::SignedChunks { chunk_bytes },
        3 => Payload::SignedChunksTrailer { chunk_bytes, checksum },
        _ => Payload::UnsignedTrailer { chunk_bytes, checksum },
    };
    let mut request = Request::object("PUT", bucket, key).header(VALUE_HEADER, format!("{}:{}", value.id, value.bytes));
    if let Some(kind) = content_type(value) {
        request = request.header("content-type", kind);
    }
    request.source(value.content()).payload(payload)
}

/// The type that a value is put with; every fourth has none.
pub(super) fn content_type(value: Value) -> Option<String> {
    (!value.id.is_multiple_of(4)).then(|| format!("text/x-of-{}", value.id % 16))
}

pub(super) async fn delete(client: &Client, bucket: &str, key: &str) -> Reply {
    ask(client, &Request::object("DELETE", bucket, key)).await.told(|_, _| Outcome::Done)
}

/// DELETE on condition that the key has this ETag; `done` says what an acknowledgement tells.
pub(super) async fn delete_if(client: &Client, bucket: &str, key: &str, etag: String, done: impl Fn(&HeaderMap) -> Outcome) -> Reply {
    let answer = ask(client, &Condition::Matches(etag).apply(Request::object("DELETE", bucket, key))).await;
    if let Err(error) = &answer.result
        && condition_failed(error)
    {
        return Reply::new(Outcome::PreconditionFailed, answer.revision);
    }
    answer.told(|headers, _| done(headers))
}

/// DeleteObjects: what became of each key.
pub(super) async fn delete_many(client: &Client, bucket: &str, keys: &[String]) -> Vec<Outcome> {
    let refusals = match client.delete_objects(bucket, keys).await {
        Ok(refusals) => refusals,
        Err(error) => return vec![failed(&error); keys.len()],
    };
    let outcome = |key: &String| match refusals.iter().find(|(refused, _)| refused == key) {
        None => Outcome::Done,
        // The reply does not say whether it is refused, or failed half way.
        Some((_, code)) => Outcome::Unknown(format!("DeleteObjects: {code}")),
    };
    keys.iter().map(outcome).collect()
}

/// CopyObject within a bucket. Onto itself: with metadata `mark` instead of its own.
pub(super) async fn copy(client: &Client, values: &Values, bucket: &str, from: &str, key: &str, mark: u64) -> Reply {
    let mut request = Request::object("PUT", bucket, key).header("x-amz-copy-source", copy_source(bucket, from));
    if from == key {
        request = request.header("x-amz-metadata-directive", "REPLACE").header("x-amz-meta-copied", mark.to_string());
    }
    let answer = ask(client, &request).await;
    if let Err(error) = &answer.result
        && is_no_such_key(error)
    {
        return Reply::new(Outcome::Read(ObservedObject::Absent), answer.revision);
    }
    answer.told(|_, body| {
        let root = match whole_document(body) {
            Ok(root) => root,
            Err(outcome) => return outcome,
        };
        let etag = root.text_of("ETag");
        match values.named(etag) {
            Some(Some(value)) => Outcome::Copied(value),
            _ => wrong(format!("a copy has ETag {etag}, which is of no one value that anybody wrote")),
        }
    })
}

/// A key as the source of a copy.
pub(super) fn copy_source(bucket: &str, key: &str) -> String {
    // The request's own path is encoded as a copy's source is.
    Request::object("PUT", bucket, key).path
}

/// The document of a reply that may begin with 200 and then fail.
pub(super) fn whole_document(body: &[u8]) -> Result<Element, Outcome> {
    match Element::parse(body) {
        Ok(root) if root.name == "Error" => Err(Outcome::Unknown(format!("200, then {}", root.text_of("Code")))),
        Ok(root) => Ok(root),
        Err(reason) => Err(Outcome::Unknown(format!("200 with a broken document: {reason}"))),
    }
}
