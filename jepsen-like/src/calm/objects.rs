//! Objects of every boundary length, with all their metadata: replaced, deleted, and requested through presigned URLs.

use super::ask::Calm;
use super::object::Object;
use super::ranges;
use crate::s3::{Auth, Content, Element, Request};

/// Headers that are kept as they came.
const KEPT: [(&str, &str); 8] = [
    ("content-type", "text/plain; charset=utf-8"),
    ("cache-control", "max-age=60, private"),
    ("content-disposition", "attachment; filename=\"a b.txt\""),
    ("content-encoding", "gzip"),
    ("content-language", "de-CH, en"),
    ("expires", "Thu, 01 Dec 2044 16:00:00 GMT"),
    ("x-amz-meta-name", "a value; with = and, commas"),
    ("x-amz-meta-other-name", "2"),
];

pub(super) async fn work(calm: &mut Calm) {
    let bucket = calm.bucket("objects").await;
    let (inline, blob) = (calm.borders.inline_bytes, calm.borders.blob_bytes);
    let many = 3 * blob + 12_345;
    let mut objects = Vec::new();
    for (number, bytes) in [0, 1, inline, inline + 1, blob, blob + 1, many].into_iter().enumerate() {
        let mut object = calm.object(&bucket, &format!("länge {number}/of+all"), bytes);
        if number % 2 == 0 {
            object = KEPT.iter().fold(object, |object, (name, value)| object.with(name, value)).tagged(&[("a key", "x=1+y"), ("b", "")]);
        }
        calm.put(&mut object).await;
        objects.push(object);
    }
    for object in &objects {
        calm.shows_for_good(object).await;
    }
    for number in [0, 1, 3, 6] {
        ranges::work(calm, &objects[number]).await;
    }
    shaped(calm, &objects[2]).await;
    linked(calm, &bucket).await;
    replaced(calm, &bucket).await;
    deleted(calm, &bucket).await;
    deleted_together(calm, &bucket).await;
}

/// What is written last before something happens: by each gateway an object that fills no blob, and no sector with its end.
pub(super) async fn last(calm: &mut Calm) {
    let bucket = calm.bucket("written-last").await;
    for number in 0..2 * calm.gateways() {
        let mut object = calm.object(&bucket, &number.to_string(), calm.borders.blob_bytes.max(300_000) - 77);
        calm.put(&mut object).await;
        calm.lasts(object.request("GET"));
    }
}

/// A reader says which headers the answer has.
async fn shaped(calm: &mut Calm, object: &Object) {
    let shapes = [
        ("response-content-type", "content-type", "image/png"),
        ("response-cache-control", "cache-control", "no-store"),
        ("response-content-disposition", "content-disposition", "inline"),
        ("response-content-encoding", "content-encoding", "br"),
        ("response-content-language", "content-language", "fr"),
        ("response-expires", "expires", "Fri, 02 Dec 2044 16:00:00 GMT"),
    ];
    for method in ["GET", "HEAD"] {
        let request = shapes.iter().fold(object.request(method), |request, (parameter, _, value)| request.query(parameter, *value));
        let answer = calm.good(request).await;
        for (_, header, value) in shapes {
            calm.same(&answer, header, answer.header(header), value);
        }
        calm.same(&answer, "the ETag", answer.header("etag"), &object.etag);
    }
}

/// Requests that carry their signature in the query, as links do.
async fn linked(calm: &mut Calm, bucket: &str) {
    for (number, auth) in [Auth::Query { expires_s: 43_200 }, Auth::QueryV2 { expires_s: 43_200 }].into_iter().enumerate() {
        let object = calm.object(bucket, &format!("linked {number}"), 700);
        let put = Request::object("PUT", bucket, &object.key).source(object.contents[0]).payload(crate::s3::Payload::Unsigned);
        let answer = calm.good(put.auth(auth.clone())).await;
        calm.same(&answer, "the ETag", answer.header("etag"), &object.etag);
        let answer = calm.good(object.request("GET").auth(auth.clone())).await;
        calm.holds(&answer, object.contents.clone());
        calm.good(object.request("HEAD").auth(auth)).await;
    }
}

/// What replaces an object has nothing of the one before.
async fn replaced(calm: &mut Calm, bucket: &str) {
    let (inline, blob) = (calm.borders.inline_bytes, calm.borders.blob_bytes);
    let mut last = None;
    for bytes in [blob + 5, inline, blob, 3] {
        let mut object = calm.object(bucket, "replaced", bytes);
        if last.is_none() {
            object = KEPT.iter().fold(object, |object, (name, value)| object.with(name, value)).tagged(&[("only", "before")]);
        }
        calm.put(&mut object).await;
        calm.shows(&object).await;
        last = Some(object);
    }
    if let Some(object) = last {
        calm.shows_for_good(&object).await;
    }
}

async fn deleted(calm: &mut Calm, bucket: &str) {
    let mut object = calm.object(bucket, "deleted", calm.borders.inline_bytes + 1);
    calm.put(&mut object).await;
    // The second time there is nothing to delete, which is no error.
    for _ in 0..2 {
        let answer = calm.good(Request::object("DELETE", bucket, &object.key)).await;
        calm.same(&answer, "the status", answer.status, 204);
        calm.shows_nothing(bucket, &object.key).await;
    }
    calm.refused(Request::object("GET", bucket, "länge 0"), 404, "NoSuchKey").await;
    calm.refused(Request::object("GET", "calm-nowhere", "key"), 404, "NoSuchBucket").await;
}

/// An entry of DeleteObjects.
pub(super) fn entry(key: &str, more: &str) -> String {
    format!("<Object><Key>{key}</Key>{more}</Object>")
}

/// DeleteObjects of `entries`.
pub(super) fn delete_objects(bucket: &str, entries: &[String], quiet: bool) -> Request {
    let body = format!("<Delete>{}<Quiet>{quiet}</Quiet></Delete>", entries.concat());
    Request::bucket("POST", bucket)
        .query("delete", "")
        .header("x-amz-checksum-crc32", crate::s3::Checksum::Crc32.of(body.as_bytes()))
        .source(body)
}

/// Keys of the rows of this name in the answer to DeleteObjects.
pub(super) fn named(root: &Element, rows: &str) -> Vec<String> {
    let mut keys: Vec<String> = root.all(rows).map(|row| row.text_of("Key").to_owned()).collect();
    keys.sort();
    keys
}

async fn deleted_together(calm: &mut Calm, bucket: &str) {
    for quiet in [false, true] {
        let mut objects = Vec::new();
        for number in 0..12 {
            let mut object = calm.object(bucket, &format!("together-{number:02}"), 10 + number * 900);
            calm.put(&mut object).await;
            objects.push(object);
        }
        // One with a condition that does not hold stays, one that does not exist is deleted all the same.
        let mut entries: Vec<String> = objects[1..].iter().map(|object| entry(&object.key, "")).collect();
        entries.push(entry(&objects[0].key, "<ETag>\"00000000000000000000000000000000\"</ETag>"));
        entries.push(entry("together-never", ""));
        let answer = calm.good(delete_objects(bucket, &entries, quiet)).await;
        let root = answer.xml();
        calm.same(&answer, "what was not deleted", named(&root, "Error"), vec![objects[0].key.clone()]);
        let mut gone: Vec<String> = objects[1..].iter().map(|object| object.key.clone()).collect();
        gone.push("together-never".to_owned());
        calm.same(&answer, "what was deleted", named(&root, "Deleted"), if quiet { Vec::new() } else { gone });
        calm.shows(&objects[0]).await;
        for object in &objects[1..] {
            calm.refused(Request::object("HEAD", bucket, &object.key), 404, "").await;
        }
    }
    let content = Content::repeating(calm.content_number(), 5);
    calm.refused(Request::object("PUT", "calm-nowhere", "key").source(content), 404, "NoSuchBucket").await;
}
