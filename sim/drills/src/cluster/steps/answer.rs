//! [`Answer`]: a reply, without what differs between twins of a bucket: its name, ids and times.

use crc_fast::{CrcAlgorithm, checksum};
use jepsen_like::s3::{Element, Error, REPLY_BYTES_MAX, Reply};
use std::fmt;

/// Headers and elements that tell of times, or of the exchange itself. A gateway may know of a new lifecycle late.
const LEFT_OUT: [&str; 15] = [
    "connection",
    "date",
    "last-modified",
    "server",
    "x-amz-abort-date",
    "x-amz-abort-rule-id",
    "x-amz-expiration",
    "x-amz-id-2",
    "x-amz-object-lock-retain-until-date",
    "x-amz-request-id",
    "x-keepstone-revision",
    "Initiated",
    "LastModified",
    "Location",
    "RetainUntilDate",
];
/// What a 503 says if it does not vouch that nothing changed.
const DOUBT: &str = "It is not known whether";

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Answer {
    /// Success or a refusal that says something about the bucket.
    Final(String),
    /// It may be tried again, and has changed nothing.
    NotDone(String),
    /// It may have taken effect.
    InDoubt(String),
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Answer::Final(text) | Answer::NotDone(text) | Answer::InDoubt(text)) = self;
        f.write_str(text)
    }
}

impl Answer {
    pub(super) async fn of(reply: Result<Reply, Error>, bucket: &str) -> Answer {
        match read(reply, bucket).await {
            Ok(answer) => answer,
            Err(Error::Unsent(why)) => Answer::NotDone(why),
            Err(error) => Answer::InDoubt(error.to_string()),
        }
    }

    pub(super) fn is_final(&self) -> bool {
        matches!(self, Answer::Final(_))
    }

    pub(super) fn is_in_doubt(&self) -> bool {
        matches!(self, Answer::InDoubt(_))
    }

    /// Whether it does not contradict `right`.
    pub(super) fn fits(&self, right: &Answer) -> bool {
        self.is_in_doubt() || self == right
    }
}

async fn read(reply: Result<Reply, Error>, bucket: &str) -> Result<Answer, Error> {
    let reply = reply?;
    let (status, is_document) = (reply.status, reply.header("content-type").ends_with("/xml"));
    let differs = |name: &str| LEFT_OUT.contains(&name) || (is_document && matches!(name, "content-length" | "transfer-encoding"));
    let headers = reply.headers.keys().map(|name| name.as_str()).filter(|name| !differs(name));
    let mut parts: Vec<String> = headers.map(|name| format!("{name}: {}", common(name, reply.header(name), bucket))).collect();
    parts.sort();
    let body = reply.bytes(REPLY_BYTES_MAX).await?;
    match Element::parse(&body).ok().filter(|_| is_document) {
        Some(root) => {
            // A request for many keys names its errors inside.
            let error = if root.name == "Error" { Some(&root) } else { root.child("Error") };
            if let Some(answer) = error.and_then(passing) {
                return Ok(answer);
            }
            parts.push(if root.name == "Error" { root.text_of("Code").to_owned() } else { document(&root, bucket) });
        }
        // The reply to a HEAD.
        None if status == 503 => return Ok(Answer::NotDone(status.to_string())),
        None if body.is_empty() => {}
        None => parts.push(format!("{} bytes, {:x}", body.len(), checksum(CrcAlgorithm::Crc32Iscsi, &body))),
    }
    Ok(Answer::Final(format!("{status} {}", parts.join(", "))))
}

/// The answer, if `error` asks for another try.
fn passing(error: &Element) -> Option<Answer> {
    let (code, message) = (error.text_of("Code"), error.text_of("Message"));
    let kind = if message.contains(DOUBT) { Answer::InDoubt } else { Answer::NotDone };
    matches!(code, "ServiceUnavailable" | "SlowDown" | "OperationAborted").then(|| kind(format!("{code}: {message}")))
}

/// The value of the header or element `name`, as it is in every twin of `bucket`.
fn common(name: &str, value: &str, bucket: &str) -> String {
    let is_id = ["version-id", "VersionId", "UploadId"].iter().any(|kind| name.contains(kind)) && !matches!(value, "" | "null");
    if is_id { "an id".to_owned() } else { value.replace(bucket, "BUCKET") }
}

fn document(element: &Element, bucket: &str) -> String {
    let children = element.children.iter().filter(|child| !LEFT_OUT.contains(&child.name.as_str()));
    let inner: Vec<String> = children.map(|child| document(child, bucket)).collect();
    format!("{}({}{})", element.name, common(&element.name, element.text.trim(), bucket), inner.join(" "))
}
