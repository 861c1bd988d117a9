//! [`Journal`]: what the clients of both sides did and were told.

use jepsen_like::s3::Content;
use std::collections::BTreeSet;

/// Sides are indexes of sites.
pub(super) const SOURCE: usize = 0;
pub(super) const PEER: usize = 1;

/// The prefix that rules select.
pub(super) const SENT: &str = "sent/";
/// Keys that are written once, before the rule.
pub(super) const UNTOUCHED: &str = "sent/old/";
/// Keys that only the source writes, and that its lifecycle expires.
pub(super) const EXPIRING: &str = "sent/expiring/";
/// The header with an object's name, `number:bytes`, from which its content follows.
pub(super) const VALUE: &str = "x-amz-meta-value";

#[derive(Default)]
pub(super) struct Journal {
    /// In the order of their acknowledgements.
    pub writes: Vec<AcknowledgedWrite>,
    /// Tags that a client read, and then replaced. No tag is set twice.
    pub replaced_tags: BTreeSet<String>,
    numbers: u64,
}

/// A version or a delete marker, and what became of it.
#[derive(Clone, Debug, Default)]
pub(super) struct AcknowledgedWrite {
    pub side: usize,
    pub key: String,
    pub id: String,
    /// The same in every store: an object's [`VALUE`], or a marker's id.
    pub name: String,
    /// Without quotes. Empty for a marker.
    pub etag: String,
    /// The name of the object that its side served before it was sent.
    pub follows: Option<String>,
    pub is_older_than_rule: bool,
    pub was_completed: bool,
    pub is_held: bool,
    /// By side: a deletion by id was sent, and not refused.
    pub may_be_erased: [bool; 2],
    /// Its own side acknowledged that deletion.
    pub is_erased: bool,
}

impl Journal {
    /// A number that no object or tag has yet.
    pub(super) fn next_number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    /// Whether either side may have deleted the version of this name.
    pub(super) fn may_be_erased(&self, name: &str) -> bool {
        self.writes.iter().any(|write| write.name == name && write.may_be_erased.contains(&true))
    }
}

impl AcknowledgedWrite {
    pub(super) fn is_marker(&self) -> bool {
        self.etag.is_empty()
    }
}

/// The bytes of the object with this name; `None` if it is no object's name.
pub(super) fn content_of(name: &str) -> Option<Content> {
    let (number, bytes) = name.split_once(':')?;
    Some(Content::repeating(number.parse().ok()?, bytes.parse().ok()?))
}
