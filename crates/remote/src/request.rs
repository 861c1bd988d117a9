//! A request before it is signed.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use http::{HeaderMap, Method};
use runtime::fetch::{AnswerWait, RequestBody};

use crate::error::Error;
use crate::text::{encode, encode_path};

/// Any request of S3. Its methods take text that is not encoded.
#[must_use]
pub struct Request<'a> {
    method: Method,
    bucket: String,
    path: String,
    /// Encoded, and thus in the order that the signature needs.
    query: BTreeMap<String, String>,
    headers: HeaderMap,
    pub(crate) body: Body<'a>,
    pub(crate) answer_wait: Option<AnswerWait>,
}

/// The body of a request.
pub enum Body<'a> {
    /// Sent with its SHA-256 and `Content-MD5`.
    Whole(Bytes),
    /// Sent as `UNSIGNED-PAYLOAD`. The caller adds a header with a digest.
    Streamed(RequestBody<'a>),
}

impl<'a> Request<'a> {
    /// An empty `key` addresses the bucket, and an empty `bucket` the store.
    pub fn new(method: Method, bucket: &str, key: &str) -> Request<'a> {
        let path = if key.is_empty() { format!("/{}", encode(bucket)) } else { format!("/{}/{}", encode(bucket), encode_path(key)) };
        Request {
            method,
            bucket: bucket.to_owned(),
            path,
            query: BTreeMap::new(),
            headers: HeaderMap::new(),
            body: Body::empty(),
            answer_wait: None,
        }
    }

    /// Sets a parameter. A subresource has an empty value.
    pub fn query(mut self, name: &str, value: &str) -> Request<'a> {
        self.query.insert(encode(name), encode(value));
        self
    }

    /// Addresses this version, or with `None` the current one.
    pub fn version(self, id: Option<&str>) -> Request<'a> {
        id.into_iter().fold(self, |request, id| request.query("versionId", id))
    }

    /// Adds headers, in place of earlier ones of the same name.
    pub fn headers(mut self, headers: HeaderMap) -> Request<'a> {
        self.headers.extend(headers);
        self
    }

    /// Sets the body, which is empty at first.
    pub fn body(self, body: Body<'a>) -> Request<'a> {
        Request { body, ..self }
    }

    pub(crate) fn bucket(&self) -> &str {
        &self.bucket
    }

    pub(crate) fn head(&self, host: &str) -> Result<http::Request<()>, Error> {
        let query: Vec<String> = self.query.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let uri = if query.is_empty() { self.path.clone() } else { format!("{}?{}", self.path, query.join("&")) };
        let head = http::Request::builder().method(&self.method).uri(uri).header(http::header::HOST, host).body(());
        let mut head = head.map_err(|error| Error::Invalid(format!("the request cannot be sent: {error}")))?;
        head.headers_mut().extend(self.headers.clone());
        if let Some(wait) = self.answer_wait {
            head.extensions_mut().insert(wait);
        }
        Ok(head)
    }
}

impl<'a> Body<'a> {
    /// No bytes.
    pub fn empty() -> Body<'a> {
        Body::Whole(Bytes::new())
    }

    /// Bytes that are in memory.
    pub fn bytes(bytes: impl Into<Bytes>) -> Body<'a> {
        Body::Whole(bytes.into())
    }

    /// `length` bytes from `chunks`. The last of them are sent only once the stream has ended. So an error, even one after the last byte,
    /// keeps the store from accepting the request.
    pub fn stream(length: u64, chunks: impl Stream<Item = io::Result<Bytes>> + Send + 'a) -> Body<'a> {
        Body::Streamed(RequestBody { length, chunks: chunks.boxed() })
    }
}
