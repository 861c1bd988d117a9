//! What a reader asks of one ring of one node, and what it gets. Nodes send these types as JSON.

use serde::{Deserialize, Serialize};

use super::gap::AuditGap;
use super::record::AuditRecord;
use super::ring::AuditRing;
use super::settings::AuditMode;

/// Most records of one page.
pub const PAGE_RECORDS_MAX: usize = 1000;

/// Which records a reader wants. All parts must match. The default matches everything.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct AuditFilter {
    pub bucket: Option<String>,
    /// This key. Changes of the bucket itself match too, because they may explain what became of the key.
    pub key: Option<String>,
    /// The same for all keys that begin with it.
    pub prefix: Option<String>,
    /// This key, and the sessions that it began.
    pub access_key: Option<String>,
    /// In milliseconds since 1970. The first is inclusive, and the second is not.
    pub since_ms: Option<u64>,
    pub until_ms: Option<u64>,
}

/// Asks for one page.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AuditQuery {
    pub ring: AuditRing,
    pub filter: AuditFilter,
    pub newest_first: bool,
    /// The last page's `next`. It stays valid across restarts. `None` begins with the oldest or the newest record.
    pub cursor: Option<u64>,
    /// At least 1 and at most [`PAGE_RECORDS_MAX`] count.
    pub records_max: usize,
}

/// A page covers a bounded part of its ring, so it can be empty without being the last.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct AuditPage {
    /// In the order of their sequence numbers, or the reverse.
    pub records: Vec<AuditRecord>,
    /// The gaps in this part of the ring that overlap the filter's times. A later page may repeat one.
    pub gaps: Vec<AuditGap>,
    /// Where the next page begins.
    pub next: u64,
    pub is_last: bool,
    /// The ring reaches back to this time. `None`: it has no file.
    pub reaches_ms: Option<u64>,
    /// Whether the ring once reached further, or the node ran before it began. If not, the node was new at `reaches_ms`.
    pub has_wrapped: bool,
    /// What the node records now.
    pub mode: AuditMode,
}

impl AuditFilter {
    pub(super) fn matches(&self, ring: AuditRing, record: &AuditRecord) -> bool {
        // In the third ring, a record without a key is a listing or a refusal.
        let is_of_bucket = record.key.is_empty() && !record.bucket.is_empty() && ring != AuditRing::Requests;
        let has_key = self.key.as_ref().is_none_or(|key| *key == record.key)
            && self.prefix.as_ref().is_none_or(|prefix| record.key.starts_with(prefix));
        self.bucket.as_ref().is_none_or(|bucket| *bucket == record.bucket)
            && (has_key || is_of_bucket)
            && self.access_key.as_ref().is_none_or(|key| *key == record.access_key || *key == record.parent_key)
            && self.overlaps(record.time_ms, record.time_ms)
    }

    /// Both times are inclusive.
    pub(super) fn overlaps(&self, from_ms: u64, until_ms: u64) -> bool {
        self.since_ms.is_none_or(|since_ms| since_ms <= until_ms) && self.until_ms.is_none_or(|end_ms| from_ms < end_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_found_with_the_changes_of_its_bucket_and_an_access_key_with_its_sessions() {
        let record = |bucket: &str, key: &str| AuditRecord { bucket: bucket.into(), key: key.into(), ..AuditRecord::default() };
        let of_key = AuditFilter { bucket: Some("b".into()), key: Some("a/1".into()), ..AuditFilter::default() };
        let of_prefix = AuditFilter { key: None, prefix: Some("a/".into()), ..of_key.clone() };
        for (ring, record, expected) in [
            (AuditRing::Requests, record("b", "a/1"), [true, true]),
            (AuditRing::Deletions, record("b", "a/12"), [false, true]),
            (AuditRing::Deletions, record("b", "c"), [false, false]),
            (AuditRing::Deletions, record("other", "a/1"), [false, false]),
            (AuditRing::Deletions, record("b", ""), [true, true]),
            (AuditRing::Requests, record("b", ""), [false, false]),
        ] {
            assert_eq!([&of_key, &of_prefix].map(|filter| filter.matches(ring, &record)), expected, "{ring:?} {record:?}");
        }
        let of_session = AuditRecord { access_key: "TEMPORARY".into(), parent_key: "PARENT".into(), ..AuditRecord::default() };
        let finds =
            |key: &str| AuditFilter { access_key: Some(key.into()), ..AuditFilter::default() }.matches(AuditRing::Requests, &of_session);
        assert_eq!(["TEMPORARY", "PARENT", "OTHER"].map(finds), [true, true, false]);
    }
}
