//! [`Object`]: what was put, and so what every read of it must show.

use std::collections::BTreeMap;

use md5::{Digest, Md5};

use super::BUCKETS_PREFIX;
use super::ask::{Answer, Calm};
use crate::s3::{Checksum, Content, Payload, Request, Source, Verifier};

/// Bytes of a chunk of a body that is framed.
const CHUNK_BYTES: usize = 8 << 10;

/// An object as it must stand.
#[derive(Clone, Debug)]
pub(super) struct Object {
    pub bucket: String,
    pub key: String,
    /// Its bytes, one content behind the other.
    pub contents: Vec<Content>,
    /// With its quotes.
    pub etag: String,
    /// Headers that it came with, by their lower-case names.
    pub headers: BTreeMap<String, String>,
    pub tags: Vec<(String, String)>,
    /// As the write was told it.
    pub version: Option<String>,
}

impl Object {
    pub(super) fn bytes(&self) -> u64 {
        self.contents.iter().map(|content| content.length).sum()
    }

    pub(super) fn with(mut self, name: &str, value: &str) -> Object {
        self.headers.insert(name.to_owned(), value.to_owned());
        self
    }

    pub(super) fn tagged(mut self, tags: &[(&str, &str)]) -> Object {
        self.tags = tags.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        self
    }

    /// A request for it, by the id of its version if it has one.
    pub(super) fn request(&self, method: &str) -> Request {
        let request = Request::object(method, &self.bucket, &self.key);
        match &self.version {
            Some(id) => request.query("versionId", id),
            None => request,
        }
    }

    /// `headers` and tags on a request that makes it.
    pub(super) fn dress(&self, mut request: Request) -> Request {
        for (name, value) in &self.headers {
            request = request.header(name, value);
        }
        if self.tags.is_empty() { request } else { request.header("x-amz-tagging", tag_text(&self.tags)) }
    }

    /// Bytes `from..from + length` of it.
    pub(super) fn slice(&self, from: u64, length: u64) -> Vec<Content> {
        slice(&self.contents, from, length)
    }

    /// The value of this checksum over all its bytes.
    pub(super) fn checksum(&self, kind: Checksum) -> String {
        let mut sum = kind.start();
        self.contents.iter().for_each(|content| Source::from(*content).walk(|piece| sum.update(piece)));
        sum.finish()
    }
}

/// The source as `x-amz-copy-source` names it.
pub(super) fn source(object: &Object) -> String {
    let path = Request::object("GET", &object.bucket, &object.key).path;
    match &object.version {
        Some(id) => format!("{path}?versionId={id}"),
        None => path,
    }
}

/// A name as `encoding-type=url` shows it.
pub(super) fn decoded(text: &str) -> String {
    percent_encoding::percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned()
}

/// Bytes `from..from + length` of `contents`, one behind the other.
pub(super) fn slice(contents: &[Content], from: u64, length: u64) -> Vec<Content> {
    let (mut skip, mut rest) = (from, length);
    let mut slices = Vec::new();
    for content in contents {
        let from = skip.min(content.length);
        let take = rest.min(content.length - from);
        if take > 0 {
            slices.push(content.slice(from, take));
        }
        (skip, rest) = (skip - from, rest - take);
    }
    assert!(rest == 0, "a slice lies inside its object");
    slices
}

/// Tags as `x-amz-tagging` carries them.
pub(super) fn tag_text(tags: &[(String, String)]) -> String {
    let pair = |(name, value): &(String, String)| format!("{}={}", escaped(name), escaped(value));
    tags.iter().map(pair).collect::<Vec<_>>().join("&")
}

fn escaped(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).to_string()
}

/// The MD5 of `contents`.
pub(super) fn sum(contents: &[Content]) -> [u8; 16] {
    let mut sum = Md5::new();
    contents.iter().for_each(|content| Source::from(*content).walk(|piece| sum.update(piece)));
    sum.finalize().into()
}

/// Each way of signing a body, in turn.
pub(super) fn payload(number: usize) -> Payload {
    let checksum = Checksum::ALL[number / 5 % 5];
    match number % 5 {
        0 => Payload::Signed,
        1 => Payload::UnsignedTrailer { chunk_bytes: CHUNK_BYTES, checksum },
        2 => Payload::Unsigned,
        3 => Payload::SignedChunks { chunk_bytes: CHUNK_BYTES },
        _ => Payload::SignedChunksTrailer { chunk_bytes: CHUNK_BYTES, checksum },
    }
}

impl Calm {
    /// Create a bucket of this topic.
    pub(super) async fn bucket(&mut self, topic: &str) -> String {
        let bucket = format!("{BUCKETS_PREFIX}{topic}");
        self.good(Request::bucket("PUT", &bucket)).await;
        bucket
    }

    /// An object of so many bytes that no client has put yet.
    pub(super) fn object(&mut self, bucket: &str, key: &str, bytes: u64) -> Object {
        let content = Content::repeating(self.content_number(), bytes);
        Object {
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            etag: format!("\"{}\"", hex::encode(sum(&[content]))),
            contents: vec![content],
            headers: BTreeMap::new(),
            tags: Vec::new(),
            version: None,
        }
    }

    /// The request that puts `object`, signed in any way.
    pub(super) fn put_request(&mut self, object: &Object) -> Request {
        let payload = payload(self.draws.one_of(25));
        let framed = !matches!(payload, Payload::Signed | Payload::Unsigned);
        let mut request = object.dress(Request::object("PUT", &object.bucket, &object.key)).source(object.contents[0]).payload(payload);
        // The frame is named beside what the object is encoded with, before or behind it.
        for (_, value) in request.headers.iter_mut().filter(|(name, _)| framed && name == "content-encoding") {
            *value = if self.draws.once_in(2) { format!("aws-chunked,{value}") } else { format!("{value},aws-chunked") };
        }
        request
    }

    /// PUT `object`, which is in one piece; notes the id of its version.
    pub(super) async fn put(&mut self, object: &mut Object) -> Answer {
        let request = self.put_request(object);
        let answer = self.good(request).await;
        self.same(&answer, "the ETag", answer.header("etag"), &object.etag);
        object.version = answer.headers.get("x-amz-version-id").cloned();
        answer
    }

    /// HEAD and GET show `object`, all of it and nothing else.
    pub(super) async fn shows(&mut self, object: &Object) {
        let head = self.good(object.request("HEAD").header("x-amz-checksum-mode", "ENABLED")).await;
        self.describes(&head, object);
        let get = self.good(object.request("GET").header("x-amz-checksum-mode", "ENABLED")).await;
        self.describes(&get, object);
        self.holds(&get, object.contents.clone());
        for name in ["last-modified", "x-amz-checksum-type", "x-amz-checksum-crc64nvme", "x-amz-checksum-crc32"] {
            self.same(&get, &format!("{name}, as HEAD says it,"), get.header(name), head.header(name));
        }
    }

    /// [`Calm::shows`], and it stays so.
    pub(super) async fn shows_for_good(&mut self, object: &Object) {
        self.shows(object).await;
        self.lasts(object.request("GET"));
        self.lasts(object.request("HEAD").header("x-amz-checksum-mode", "ENABLED"));
    }

    /// The headers of `answer` are those of `object`.
    pub(super) fn describes(&mut self, answer: &Answer, object: &Object) {
        self.same(answer, "the ETag", answer.header("etag"), &object.etag);
        if answer.status == 200 {
            self.same(answer, "the length", answer.header("content-length"), &object.bytes().to_string());
        }
        let kept = object.headers.iter().filter(|(name, _)| !name.starts_with("x-amz-meta-"));
        for (name, value) in kept.chain([(&"accept-ranges".to_owned(), &"bytes".to_owned())]) {
            self.same(answer, name, answer.header(name), value);
        }
        if !object.headers.contains_key("content-type") {
            self.same(answer, "the type", answer.header("content-type"), "binary/octet-stream");
        }
        let metadata = |headers: &BTreeMap<String, String>| -> BTreeMap<String, String> {
            headers.iter().filter(|(name, _)| name.starts_with("x-amz-meta-")).map(|(name, value)| (name.clone(), value.clone())).collect()
        };
        self.same(answer, "the metadata", metadata(&answer.headers), metadata(&object.headers));
        let count = if object.tags.is_empty() { String::new() } else { object.tags.len().to_string() };
        self.same(answer, "the number of tags", answer.header("x-amz-tagging-count"), &count);
        if let Some(version) = &object.version {
            self.same(answer, "the version id", answer.header("x-amz-version-id"), version);
        }
        for kind in Checksum::ALL {
            let whole = answer.header("x-amz-checksum-type") == "FULL_OBJECT";
            if let (Some(shown), true) = (answer.headers.get(kind.header()), whole) {
                self.same(answer, kind.header(), shown, &object.checksum(kind));
            }
        }
    }

    /// The body of `answer` is `contents`.
    pub(super) fn holds(&mut self, answer: &Answer, contents: Vec<Content>) {
        if !(200..300).contains(&answer.status) {
            return;
        }
        let mut verifier = Verifier::of(contents);
        if let Err(mismatch) = verifier.feed(&answer.body).and_then(|()| verifier.finish()) {
            self.wrong(answer, &format!("wrong bytes: {mismatch}"));
        }
    }

    /// Neither HEAD nor GET finds the key.
    pub(super) async fn shows_nothing(&mut self, bucket: &str, key: &str) {
        self.refused(Request::object("GET", bucket, key), 404, "NoSuchKey").await;
        self.refused(Request::object("HEAD", bucket, key), 404, "NoSuchKey").await;
        self.lasts(Request::object("GET", bucket, key));
    }
}
