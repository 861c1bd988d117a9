//! CopyObject: with copied or replaced metadata, from a version, onto itself, and under conditions.

use super::ask::{Answer, Calm};
use super::object::{Object, sum, tag_text};
use crate::s3::{Request, complete_upload};

/// The source as `x-amz-copy-source` names it.
pub(super) fn source(object: &Object) -> String {
    let path = Request::object("GET", &object.bucket, &object.key).path;
    match &object.version {
        Some(id) => format!("{path}?versionId={id}"),
        None => path,
    }
}

fn copy(from: &Object, bucket: &str, key: &str) -> Request {
    Request::object("PUT", bucket, key).header("x-amz-copy-source", source(from))
}

pub(super) async fn work(calm: &mut Calm) {
    let (from, to) = (calm.bucket("copies-from").await, calm.bucket("copies-to").await);
    for bytes in [0, 10, calm.borders.inline_bytes + 1, 2 * calm.borders.blob_bytes + 3] {
        let object = calm.object(&from, &format!("a source+{bytes}"), bytes);
        let mut object = object.with("content-type", "text/css").with("x-amz-meta-of", "the source").tagged(&[("t", "1"), ("u", "2")]);
        calm.put(&mut object).await;
        kept(calm, &object, &to).await;
        replaced(calm, &object, &to).await;
    }
    onto_itself(calm, &from).await;
    under_conditions(calm, &from, &to).await;
    of_versions(calm, &to).await;
}

async fn copied(calm: &mut Calm, request: Request, copy: &Object) -> Answer {
    let answer = calm.good(request).await;
    calm.same(&answer, "the ETag", answer.xml().text_of("ETag"), &copy.etag);
    calm.shows_for_good(copy).await;
    answer
}

/// Everything goes with the bytes, also what comes beside a COPY.
async fn kept(calm: &mut Calm, object: &Object, to: &str) {
    let as_it_was = Object { bucket: to.to_owned(), key: format!("kept {}", object.bytes()), ..object.clone() };
    let request = copy(object, to, &as_it_was.key).header("x-amz-meta-of", "nothing").header("x-amz-tagging", "ignored=1");
    copied(calm, request, &as_it_was).await;
}

async fn replaced(calm: &mut Calm, object: &Object, to: &str) {
    let other =
        Object { bucket: to.to_owned(), key: format!("replaced/{}", object.bytes()), headers: Default::default(), ..object.clone() };
    let other = other.with("x-amz-meta-new", "1").with("cache-control", "no-cache").tagged(&[("only", "this one")]);
    let request = copy(object, to, &other.key).header("x-amz-metadata-directive", "REPLACE").header("x-amz-tagging-directive", "REPLACE");
    copied(calm, other.dress(request), &other).await;
    let tagged = Object { key: format!("tagged/{}", object.bytes()), ..object.clone() };
    let tagged = Object { bucket: to.to_owned(), ..tagged }.tagged(&[("just", "tags")]);
    let request =
        copy(object, to, &tagged.key).header("x-amz-tagging-directive", "REPLACE").header("x-amz-tagging", tag_text(&tagged.tags));
    copied(calm, request, &tagged).await;
    calm.shows(object).await;
}

/// Which changes what belongs to it, and is refused if it changes nothing.
async fn onto_itself(calm: &mut Calm, bucket: &str) {
    let mut object = calm.object(bucket, "itself", calm.borders.blob_bytes + 1).with("x-amz-meta-a", "1").tagged(&[("stay", "here")]);
    calm.put(&mut object).await;
    calm.refused(copy(&object, bucket, "itself"), 400, "InvalidRequest").await;
    let changed = Object { headers: Default::default(), ..object.clone() }.with("x-amz-meta-b", "2").with("content-type", "a/b");
    let mut request = copy(&object, bucket, "itself").header("x-amz-metadata-directive", "REPLACE");
    for (name, value) in &changed.headers {
        request = request.header(name, value);
    }
    copied(calm, request, &changed).await;
}

async fn under_conditions(calm: &mut Calm, from: &str, to: &str) {
    let (mut object, mut there) = (calm.object(from, "conditional", 333), calm.object(to, "there", 22));
    calm.put(&mut object).await;
    calm.put(&mut there).await;
    let other = there.etag.clone();
    let etag = object.etag.clone();
    let refusals = [("x-amz-copy-source-if-match", &other), ("x-amz-copy-source-if-none-match", &etag), ("if-match", &etag)];
    for (name, value) in refusals {
        calm.refused(copy(&object, to, "there").header(name, value), 412, "PreconditionFailed").await;
    }
    calm.refused(copy(&object, to, "there").header("if-none-match", "*"), 412, "PreconditionFailed").await;
    calm.shows(&there).await;
    let missing = Object { key: "never".to_owned(), ..object.clone() };
    calm.refused(copy(&missing, to, "there"), 404, "NoSuchKey").await;
    let good = [("x-amz-copy-source-if-match", &etag), ("x-amz-copy-source-if-none-match", &other), ("if-match", &other)];
    let request = good.iter().fold(copy(&object, to, "there"), |request, (name, value)| request.header(name, *value));
    let copy = Object { bucket: to.to_owned(), key: "there".to_owned(), ..object.clone() };
    copied(calm, request, &copy).await;
}

/// UploadPartCopy of a version, whole and by a range.
async fn part_of_a_version(calm: &mut Calm, bucket: &str, from: &Object) {
    for range in [None, Some((1, from.bytes() - 2))] {
        let key = format!("part of a version {}", range.is_some());
        let begun = calm.good(Request::object("POST", bucket, &key).query("uploads", "")).await;
        let id = begun.xml().text_of("UploadId").to_owned();
        let mut request =
            Request::object("PUT", bucket, &key).query("partNumber", "1").query("uploadId", &id).header("x-amz-copy-source", source(from));
        if let Some((first, last)) = range {
            request = request.header("x-amz-copy-source-range", format!("bytes={first}-{last}"));
        }
        let answer = calm.good(request).await;
        let (first, last) = range.unwrap_or((0, from.bytes() - 1));
        let contents = from.slice(first, last - first + 1);
        let etag = answer.xml().text_of("ETag").to_owned();
        calm.same(&answer, "the ETag", etag.as_str(), &format!("\"{}\"", hex::encode(sum(&contents))));
        let complete = Request::object("POST", bucket, &key).query("uploadId", &id).source(complete_upload(&[(1, etag)]));
        calm.good(complete).await;
        let get = calm.good(Request::object("GET", bucket, &key)).await;
        calm.holds(&get, contents);
        calm.lasts(Request::object("GET", bucket, &key));
    }
}

/// A version that is not the newest, also one behind a marker.
async fn of_versions(calm: &mut Calm, to: &str) {
    let bucket = calm.bucket("copies-versions").await;
    calm.set_versioning(&bucket, "Enabled").await;
    let mut versions = Vec::new();
    for bytes in [calm.borders.blob_bytes + 7, 12, calm.borders.inline_bytes + 2] {
        let mut object = calm.object(&bucket, "source", bytes).with("x-amz-meta-bytes", &bytes.to_string()).tagged(&[("bytes", "many")]);
        calm.put(&mut object).await;
        versions.push(object);
    }
    calm.good(Request::object("DELETE", &bucket, "source")).await;
    let current = Object { version: None, ..versions[2].clone() };
    calm.refused(copy(&current, to, "of a version"), 404, "NoSuchKey").await;
    for object in &versions {
        let copy_of = Object { bucket: to.to_owned(), key: format!("of a version {}", object.bytes()), version: None, ..object.clone() };
        let answer = copied(calm, copy(object, to, &copy_of.key), &copy_of).await;
        let told = answer.header("x-amz-copy-source-version-id");
        calm.same(&answer, "the version of the source", told, object.version.as_deref().unwrap_or_default());
    }
    part_of_a_version(calm, to, &versions[0]).await;
    // Which brings it back as the newest one.
    let mut back = Object { version: None, ..versions[0].clone() };
    let answer = calm.good(copy(&versions[0], &bucket, "source")).await;
    back.version = answer.headers.get("x-amz-version-id").cloned();
    if back.version == versions[0].version || back.version.is_none() {
        calm.wrong(&answer, "a copy is not a new version");
    }
    calm.shows(&Object { version: None, ..back.clone() }).await;
    calm.shows_for_good(&back).await;
}
