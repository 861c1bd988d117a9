//! What the root group knows about a bucket that sends, accepts or imports versions.
//!
//! Always holds: the order of fields and variants is a disk format (`docs/internals/formats/placement.md`) and never changes.

use crate::Directory;
use serde::{Deserialize, Serialize};

/// Most access keys that one bucket accepts replicas from.
pub const SENDERS_MAX: usize = 16;
/// Ends the label of a key that imports an export. A finished import does not bar it: it is meant to bring back keys that are gone.
pub const EXPORT_LABEL_END: &str = " (export)";

/// A bucket that has this is ranked, and keeps it until it is deleted.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct BucketReplication {
    /// Random. The names of its versions are hashed from it.
    pub seed: u64,
    /// Its replication configuration, as the gateway encodes it.
    pub rules: Option<Vec<u8>>,
    /// The rows of the table `remote` that the rules name.
    pub remotes: Vec<String>,
    /// At most [`SENDERS_MAX`].
    pub senders: Vec<AcceptedSender>,
    /// An import was finished. Another pass would bring back keys that were deleted since.
    pub import_finished: bool,
}

/// An access key that may choose the id, time and ETag of the versions that it writes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AcceptedSender {
    pub access_key: String,
    pub kind: SenderKind,
}

/// What an accepted key may write.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SenderKind {
    /// Replicas of another bucket's versions.
    Replication,
    /// Versions that count as the bucket's own.
    Import,
}

/// A change of [`BucketReplication`] that leaves the rest of it alone. Each ranks the bucket.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ReplicationChange {
    /// Nothing else.
    Rank,
    /// Refused as a stale attempt if one of `remotes` was removed, or written after the directory's revision `seen`.
    SetRules {
        rules: Vec<u8>,
        remotes: Vec<String>,
        seen: u64,
    },
    RemoveRules,
    Accept(AcceptedSender),
    Withdraw {
        access_key: String,
    },
    /// Withdraw the keys of imports, and accept none again.
    FinishImport,
}

impl BucketReplication {
    /// Whether this key may write versions of this kind.
    pub fn accepts(&self, access_key: &str, kind: SenderKind) -> bool {
        self.senders.iter().any(|sender| sender.access_key == access_key && sender.kind == kind)
    }

    /// Whether another bucket may replicate into this one.
    pub fn is_destination(&self) -> bool {
        self.senders.iter().any(|sender| sender.kind == SenderKind::Replication)
    }

    /// Whether versioning must be enabled, and stay so.
    pub fn needs_versioning(&self) -> bool {
        self.rules.is_some() || self.is_destination()
    }
}

impl ReplicationChange {
    /// Set `rules`, which were checked against these rows of `directory`.
    pub fn set_rules(rules: Vec<u8>, remotes: Vec<String>, directory: &Directory) -> ReplicationChange {
        ReplicationChange::SetRules { rules, remotes, seen: directory.standing.edited }
    }
}
