//! Copies within one store: CopyObject and UploadPartCopy.
//!
//! A store may answer 200 before a long copy has ended. The body then ends with the result or with an error. A Keepstone also cuts the
//! connection in the middle of that error, because some clients take any complete body for a success.
//!
//! Always holds: only a complete result in a complete body is a success.

use http::{HeaderMap, HeaderName, HeaderValue};

use crate::client::Client;
use crate::error::Error;
use crate::request::Request;
use crate::response::decode_document;
use crate::xml::Element;

/// A result, behind the blanks that a Keepstone sends in three days.
const BODY_BYTES_MAX: usize = 64 << 10;

/// A header that names one call. If each try of a write sends the same, a Keepstone lets a retry continue the work of an earlier try.
pub fn new_invocation_id() -> HeaderMap {
    let mut id = [0; 16];
    runtime::entropy::fill(&mut id);
    let value = HeaderValue::try_from(hex::encode(id)).expect("hex digits are ASCII");
    HeaderMap::from_iter([(HeaderName::from_static("amz-sdk-invocation-id"), value)])
}

impl Client {
    /// Sends a copy, and returns its result, whose root has the name `root`. [`Error::Refused`] with the status 200 if the copy failed
    /// after its answer had begun.
    pub async fn copy(&self, request: Request<'_>, root: &str) -> Result<Element, Error> {
        let bucket = request.bucket().to_owned();
        let mut response = self.send(request).await?;
        let mut body = Vec::new();
        let reading = async {
            while let Some(chunk) = response.chunk().await? {
                if body.len() + chunk.len() > BODY_BYTES_MAX {
                    return Err(Error::Malformed(format!("it is longer than {BODY_BYTES_MAX} bytes")));
                }
                body.extend_from_slice(&chunk);
            }
            Ok(())
        };
        let outcome = self.while_store_answers(&bucket, reading).await;
        match outcome.and_then(|()| decode_document(response.status, &body, root)) {
            // A proxy may end the body that the store has cut. Either way the store was reached, and only this copy has failed.
            Err(Error::Unreachable(_) | Error::Malformed(_)) if String::from_utf8_lossy(&body).contains("<Error>") => {
                let message = "The copy failed after its answer had begun. The store's log says why".to_owned();
                Err(Error::Refused { status: response.status, code: "InternalError".to_owned(), message })
            }
            other => other,
        }
    }
}
