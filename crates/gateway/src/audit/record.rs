//! [`AuditRecord`]: what the audit stream stores and `keepstone trace` shows.
//!
//! Always holds: of a request's headers and query, a record has only the user agent and the version id. So it holds no secret.

use protocol::limits::KEY_BYTES_MAX;
use serde::{Deserialize, Serialize};

/// The longest texts, in characters. The longest policy fits into a change.
const CHANGE_CHARS_MAX: usize = 24 << 10;
const NAME_CHARS_MAX: usize = 256;

/// A request that has ended, one key of a DeleteObjects, an expiry, or an administrative change. A text is empty if there is no such part.
///
/// The names of the fields are sent as JSON, and their order is a stored format.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct AuditRecord {
    /// When it ended, in milliseconds since 1970.
    pub time_ms: u64,
    pub request_id: String,
    /// The client's IP address, or `command`.
    pub source: String,
    /// The ARN of the verified signer, the author of an administrative change, or `lifecycle`.
    pub requester: String,
    /// The operation of S3, STS or IAM, `Website`, `Administration`, a kind of expiry, or else the HTTP method.
    pub operation: String,
    pub bucket: String,
    pub key: String,
    /// `None`: the client left before the answer. An administrative change has an `outcome` instead.
    pub status: Option<u16>,
    /// S3's error code.
    pub error: String,
    /// The announced length of the request's body, and what was sent of the answer's.
    pub request_bytes: u64,
    pub sent_bytes: u64,
    /// From the head of the request to the end of the answer.
    pub duration_us: u64,
    /// The access key whose signature was verified.
    pub access_key: String,
    /// If `access_key` is temporary: the key that began its session.
    pub parent_key: String,
    /// The version id that the request named, or else that of its answer.
    pub version: String,
    pub user_agent: String,
    /// The text of a change through the admin port, a command or the IAM API, and how it ended.
    pub change: String,
    pub outcome: String,
    /// Rises within one ring of one node, and skips numbers. It is 0 until the record is read from a ring.
    pub sequence: u64,
}

/// The access key that has signed a request.
#[derive(Clone, Default, Debug)]
pub(crate) struct VerifiedKey {
    pub access_key: String,
    /// Empty unless a key began the session of `access_key`.
    pub parent_key: String,
}

impl AuditRecord {
    /// Cuts the texts that a client may choose. No valid key is cut.
    pub(crate) fn bounded(mut self) -> AuditRecord {
        let names = [&mut self.bucket, &mut self.version, &mut self.user_agent, &mut self.access_key].map(|text| (text, NAME_CHARS_MAX));
        let keys = [&mut self.key, &mut self.requester, &mut self.outcome].map(|text| (text, KEY_BYTES_MAX));
        for (text, chars_max) in names.into_iter().chain(keys).chain([(&mut self.change, CHANGE_CHARS_MAX)]) {
            if text.len() > chars_max {
                *text = cut(text, chars_max);
            }
        }
        self
    }

    /// About the memory that it takes.
    pub(super) fn bytes(&self) -> usize {
        let texts = [&self.requester, &self.bucket, &self.key, &self.version, &self.user_agent, &self.change, &self.outcome];
        size_of::<AuditRecord>() + texts.iter().map(|text| text.len()).sum::<usize>()
    }
}

/// A text of more than `chars_max` characters is cut there, and ends in `[cut]`.
pub fn cut(text: &str, chars_max: usize) -> String {
    text.char_indices().nth(chars_max).map_or_else(|| text.to_owned(), |(end, _)| format!("{}[cut]", &text[..end]))
}

/// Writes a change into the node's log, with the target `audit`. The texts are quoted and escaped, so no caller can forge a line.
pub fn log_change(author: &str, source: &str, change: &str, outcome: &str) {
    let [author, change, outcome] = [author, change, outcome].map(|text| cut(text, CHANGE_CHARS_MAX));
    tracing::info!(target: "audit", ?author, source, ?change, ?outcome);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_texts_are_cut_between_characters_and_the_longest_key_is_not() {
        let record = AuditRecord { key: "k".repeat(KEY_BYTES_MAX), user_agent: "é".repeat(9000), ..AuditRecord::default() }.bounded();
        assert_eq!(record.key.len(), KEY_BYTES_MAX);
        assert_eq!(record.user_agent, "é".repeat(NAME_CHARS_MAX) + "[cut]");
    }

    #[test]
    fn a_traced_request_of_release_0_5_0_is_a_record_with_the_same_keys() {
        let old = serde_json::json!({
            "time_ms": 1, "request_id": "r", "source": "s", "requester": "arn", "operation": "GetObject", "bucket": "b", "key": "k",
            "status": 404, "error": "NoSuchKey", "request_bytes": 2, "sent_bytes": 3, "duration_us": 4,
        });
        let new = serde_json::to_value(serde_json::from_value::<AuditRecord>(old.clone()).unwrap()).unwrap();
        for (name, value) in old.as_object().unwrap() {
            assert_eq!(&new[name], value, "{name}");
        }
    }
}
