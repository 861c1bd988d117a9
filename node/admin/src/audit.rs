//! The audit log: lines of the node's log, with the target `audit`.
//!
//! Always holds: texts are quoted and escaped, so no caller can forge a line. A request causes a bounded number of bounded lines.

use gateway::admin::{BodyNotes, NotedDeletion};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Mutex;

/// Longer texts are cut, and end in `[cut]`. The longest policy fits.
const CHARS_MAX: usize = 24 << 10;
/// The keys of one DeleteObjects go on in another line after this many bytes.
const KEYS_BYTES_MAX: usize = 8 << 10;
/// Of a key or a version id. No valid one is longer.
const NAME_CHARS_MAX: usize = protocol::limits::KEY_BYTES_MAX;
/// Refusals of one author that are logged in a minute.
const REFUSALS_MAX: u32 = 60;
/// The author of a request whose token is not valid.
pub(crate) const UNKNOWN: &str = "unknown";

/// `source` is an IP address, or `command`.
pub(crate) fn log(author: &str, source: &str, change: &str, outcome: &str) {
    let [author, change, outcome] = [author, change, outcome].map(|text| cut(text, CHARS_MAX));
    tracing::info!(target: "audit", ?author, source, ?change, ?outcome);
}

fn cut(text: &str, chars_max: usize) -> String {
    text.char_indices().nth(chars_max).map_or_else(|| text.to_owned(), |(end, _)| format!("{}[cut]", &text[..end]))
}

/// A change through the admin port. It is logged when dropped, so also if its client leaves early.
pub(crate) struct AuditedChange {
    author: String,
    source: String,
    pub change: String,
    /// Of a request under `/s3`, with its bucket.
    body: Option<(String, BodyNotes)>,
    status: Option<http::StatusCode>,
}

impl AuditedChange {
    pub(crate) fn begin(author: String, source: IpAddr, change: String) -> AuditedChange {
        AuditedChange { author, source: source.to_string(), change, body: None, status: None }
    }

    /// Also log the document of a PUT to `bucket`, or the keys of a DeleteObjects. The request must carry the result as an extension.
    pub(crate) fn watch_body(&mut self, bucket: &str) -> BodyNotes {
        self.body.insert((bucket.to_owned(), BodyNotes::default())).1.clone()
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
        let (bucket, notes) = self.body.take().unwrap_or_default();
        let document = notes.document();
        if self.change.starts_with("PUT ") && !document.is_empty() {
            // This drops the white space of a text that is longer than a policy may be.
            self.change += &format!(" document {}", access::Kind::Bucket(&bucket).stored_form(&String::from_utf8_lossy(&document)));
        }
        log(&self.author, &self.source, &self.change, &outcome);
        for (keys, outcome) in list_deletions(&notes.deletions()) {
            log(&self.author, &self.source, &format!("DELETE /s3/{bucket}{keys}"), &outcome);
        }
    }
}

/// Lists of keys, each with the outcome that they share.
fn list_deletions(deletions: &[NotedDeletion]) -> Vec<(String, String)> {
    let (mut full, mut open) = (Vec::new(), BTreeMap::<String, String>::new());
    for NotedDeletion { key, version, outcome, .. } in deletions {
        let outcome = match outcome {
            Some(Ok(())) => "done".to_owned(),
            Some(Err(code)) => format!("failed with {code}"),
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
    pub(crate) fn log(&self, author: &str, source: IpAddr, change: &str, status: http::StatusCode) {
        if let Some(remark) = self.count(author, runtime::time::wall_ms()) {
            log(author, &source.to_string(), &cut(change, NAME_CHARS_MAX), &format!("failed with {}{remark}", status.as_u16()));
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
