//! What the admin port tells the audit stream. Each of its records is also a line of the node's log, with the target `audit`.
//!
//! Always holds: only an authenticated operator writes into the ring of administration. A request causes a bounded number of bounded lines.

use gateway::admin::{BodyNotes, NotedDeletion};
use gateway::audit::{AuditRecord, AuditRing, AuditStream, cut, log_change};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

/// The keys of one DeleteObjects go on in another line after this many bytes.
const KEYS_BYTES_MAX: usize = 8 << 10;
/// Of a key or a version id. No valid one is longer.
const NAME_CHARS_MAX: usize = protocol::limits::KEY_BYTES_MAX;
/// Refusals of one author that are logged in a minute.
const REFUSALS_MAX: u32 = 60;
/// The author of a request whose token is not valid.
const UNKNOWN: &str = "unknown";

/// The author of a change, and the ring that takes its records.
#[derive(Clone)]
pub(crate) struct ChangeAuthor {
    stream: Arc<AuditStream>,
    ring: AuditRing,
    name: String,
    source: String,
    access_key: String,
    bucket: String,
    key: String,
}

impl ChangeAuthor {
    /// An authenticated operator. `source` is an IP address, or `command`.
    pub(crate) fn operator(stream: &Arc<AuditStream>, name: String, source: impl ToString) -> ChangeAuthor {
        ChangeAuthor {
            stream: stream.clone(),
            ring: AuditRing::Administration,
            name,
            source: source.to_string(),
            access_key: String::new(),
            bucket: String::new(),
            key: String::new(),
        }
    }

    /// Any other caller. `access_key` is the one that it has proved, if any.
    pub(crate) fn user(stream: &Arc<AuditStream>, name: String, source: IpAddr, access_key: Option<&str>) -> ChangeAuthor {
        let access_key = access_key.unwrap_or_default().to_owned();
        ChangeAuthor { ring: AuditRing::Requests, access_key, ..ChangeAuthor::operator(stream, name, source) }
    }

    /// A caller that has proved nothing.
    pub(crate) fn unknown(stream: &Arc<AuditStream>, source: IpAddr) -> ChangeAuthor {
        ChangeAuthor::user(stream, UNKNOWN.to_owned(), source, None)
    }

    pub(crate) fn log(&self, change: &str, outcome: &str) {
        log_change(&self.name, &self.source, change, outcome);
        let record = AuditRecord {
            time_ms: runtime::time::wall_ms(),
            source: self.source.clone(),
            requester: self.name.clone(),
            operation: "Administration".to_owned(),
            bucket: self.bucket.clone(),
            key: self.key.clone(),
            access_key: self.access_key.clone(),
            change: change.to_owned(),
            outcome: outcome.to_owned(),
            ..AuditRecord::default()
        };
        self.stream.record(self.ring, record);
    }
}

/// A change through the admin port. It is logged when dropped, so also if its client leaves early.
pub(crate) struct AuditedChange {
    author: ChangeAuthor,
    pub change: String,
    /// Of a request under `/s3`.
    body: BodyNotes,
    status: Option<http::StatusCode>,
    _pending: gateway::audit::PendingRecord,
}

impl AuditedChange {
    pub(crate) fn begin(author: ChangeAuthor, change: String) -> AuditedChange {
        let pending = author.stream.announce();
        AuditedChange { author, change, body: BodyNotes::default(), status: None, _pending: pending }
    }

    /// Also log the document of a PUT to `bucket`, or the keys of a DeleteObjects. The request must carry the result as an extension.
    /// A search for the bucket or the key then finds the records.
    pub(crate) fn watch_body(&mut self, bucket: &str, key: Option<&str>) -> BodyNotes {
        self.author.bucket = bucket.to_owned();
        self.author.key = key.unwrap_or_default().to_owned();
        self.body.clone()
    }

    pub(crate) fn end(mut self, status: http::StatusCode) {
        self.status = Some(status);
    }
}

impl Drop for AuditedChange {
    fn drop(&mut self) {
        let outcome = match self.status {
            Some(status) if status.is_success() => "done".to_owned(),
            Some(status) => format!("failed with {}", status.as_u16()),
            None => "interrupted".to_owned(),
        };
        let bucket = &self.author.bucket;
        let document = self.body.document();
        if self.change.starts_with("PUT ") && !document.is_empty() {
            // This drops the white space of a text that is longer than a policy may be.
            self.change += &format!(" document {}", access::Kind::Bucket(bucket).stored_form(&String::from_utf8_lossy(&document)));
        }
        self.author.log(&self.change, &outcome);
        for (keys, outcome) in list_deletions(&self.body.deletions()) {
            self.author.log(&format!("DELETE /s3/{bucket}{keys}"), &outcome);
        }
    }
}

/// Lists of keys, each with the outcome that they share.
fn list_deletions(deletions: &[NotedDeletion]) -> Vec<(String, String)> {
    let (mut full, mut open) = (Vec::new(), BTreeMap::<String, String>::new());
    for NotedDeletion { key, version, status, error, .. } in deletions {
        let outcome = match status {
            Some(_) if error.is_empty() => "done".to_owned(),
            Some(_) => format!("failed with {error}"),
            None => "interrupted".to_owned(),
        };
        let mut named = format!(" key {:?}", cut(key, NAME_CHARS_MAX));
        named.extend(version.iter().map(|version| format!(" version {:?}", cut(version, NAME_CHARS_MAX))));
        let keys = open.entry(outcome.clone()).or_default();
        if !keys.is_empty() && keys.len() + named.len() > KEYS_BYTES_MAX {
            full.push((std::mem::take(keys), outcome));
        }
        keys.push_str(&named);
    }
    full.extend(open.into_iter().map(|(outcome, keys)| (keys, outcome)));
    full
}

/// The present minute, and the refusals of each author in it. One author's flood hides nothing of another.
#[derive(Default)]
pub(crate) struct Refusals(Mutex<(u64, BTreeMap<String, u32>)>);

impl Refusals {
    /// Log a request that was not let in, unless its author has had too many.
    pub(crate) fn log(&self, author: &ChangeAuthor, change: &str, status: http::StatusCode) {
        if let Some(remark) = self.count(&author.name, runtime::time::wall_ms()) {
            author.log(&cut(change, NAME_CHARS_MAX), &format!("failed with {}{remark}", status.as_u16()));
        }
    }

    /// What the line adds to its outcome; `None` if there is to be no line.
    fn count(&self, author: &str, now_ms: u64) -> Option<&'static str> {
        let (minute, counts) = &mut *self.0.lock().expect("nothing panics under this lock");
        if std::mem::replace(minute, now_ms / 60_000) != *minute {
            counts.clear();
        }
        let count = counts.entry(author.to_owned()).or_default();
        *count = count.saturating_add(1);
        (*count <= REFUSALS_MAX).then_some(if *count == REFUSALS_MAX { "; more refusals in this minute are left out" } else { "" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_refusals_silences_only_its_own_author_until_the_next_minute() {
        let refusals = Refusals::default();
        let remarks: Vec<_> = (0..1000).filter_map(|_| refusals.count("flood", 0)).collect();
        assert!(remarks.len() == REFUSALS_MAX as usize && remarks.last().unwrap().contains("left out"));
        assert_eq!((refusals.count("other", 59_999), refusals.count("flood", 60_000)), (Some(""), Some("")));
    }
}
