//! An answer whose body is still to be read.

use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use http::{HeaderMap, StatusCode};
use runtime::fetch::ResponseBody;

use crate::error::Error;
use crate::xml::Element;

/// Twice a page of 1,000 encoded keys of the greatest length.
const DOCUMENT_BYTES_MAX: usize = 8 << 20;
/// Completing an upload can take minutes. AWS sends white space meanwhile, and other stores are silent.
pub(crate) const DOCUMENT_WAIT: Duration = Duration::from_mins(15);
const SHOWN_CHARACTERS_MAX: usize = 300;

/// The body comes as it is stored: `Content-Encoding` is not undone.
pub struct Response {
    pub status: u16,
    pub headers: HeaderMap,
    pub(crate) body: ResponseBody,
}

impl Response {
    /// The first header of this name, if it is UTF-8.
    pub fn header(&self, name: &str) -> Option<&str> {
        str::from_utf8(self.headers.get(name)?.as_bytes()).ok()
    }

    /// `None` also for the null version.
    pub fn version_id(&self) -> Option<&str> {
        self.header("x-amz-version-id").filter(|id| !matches!(*id, "" | "null"))
    }

    /// Without quotes.
    pub fn etag(&self) -> Option<&str> {
        self.header("etag").map(|etag| etag.trim_matches('"'))
    }

    /// `Content-Length`, in bytes.
    pub fn length(&self) -> Option<u64> {
        self.header("content-length")?.parse().ok()
    }

    /// The next bytes, or `None` at the end. [`Error::Unreachable`] if the body stalls or is cut short.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, Error> {
        self.body.chunk().await.map_err(|error| Error::Unreachable(format!("the answer broke off: {error}")))
    }

    /// The chunks of the body.
    pub fn into_stream(self) -> BoxStream<'static, io::Result<Bytes>> {
        stream::try_unfold(self.body, |mut body| async move { Ok(body.chunk().await?.map(|chunk| (chunk, body))) }).boxed()
    }

    /// The whole body. [`Error::Malformed`] if it is longer than `bytes_max`.
    pub async fn bytes(mut self, bytes_max: usize) -> Result<Bytes, Error> {
        let mut all = Vec::new();
        while let Some(chunk) = self.chunk().await? {
            if chunk.len() > bytes_max - all.len() {
                return Err(Error::Malformed(format!("it is longer than {bytes_max} bytes")));
            }
            all.extend_from_slice(&chunk);
        }
        Ok(all.into())
    }

    /// The body as a document of at most 8 MiB whose root has this name. [`Error::Refused`] if it is an error, despite the status.
    pub async fn xml(self, root: &str) -> Result<Element, Error> {
        let status = self.status;
        let bytes = runtime::time::timeout(DOCUMENT_WAIT, self.bytes(DOCUMENT_BYTES_MAX)).await;
        decode_document(status, &bytes.map_err(|_| Error::Unreachable("the answer did not end within 15 minutes".into()))??, root)
    }
}

impl fmt::Debug for Response {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Response").field("status", &self.status).finish_non_exhaustive()
    }
}

pub(crate) fn decode_document(status: u16, bytes: &[u8], root: &str) -> Result<Element, Error> {
    let document = Element::parse(bytes)?;
    match document.name.as_str() {
        name if name == root => Ok(document),
        "Error" => Err(refusal(status, &document)),
        _ => Err(Error::Malformed(format!("it is no {root}"))),
    }
}

/// Takes only code and message. The other elements of an error can echo the request, with its session token.
pub(crate) fn refusal(status: u16, document: &Element) -> Error {
    let shown = |text: &str| text.chars().filter(|character| !character.is_control()).take(SHOWN_CHARACTERS_MAX).collect::<String>();
    let reason = || StatusCode::from_u16(status).ok().and_then(|status| status.canonical_reason()).unwrap_or("").replace(' ', "");
    let message = match status {
        301..=303 | 307 | 308 => "Redirects are not followed. Use the S3 address of the bucket's own region",
        _ => document.text_of("Message").unwrap_or("").trim_end_matches('.'),
    };
    Error::Refused { status, code: document.text_of("Code").map_or_else(reason, shown), message: shown(message) }
}
