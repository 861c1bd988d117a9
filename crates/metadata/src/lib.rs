#![doc = include_str!("../README.md")]

pub mod client;
mod error;
mod format;
mod machine;
#[cfg(test)]
mod tests;

pub use client::coverage::ActiveChild;
pub use client::partitions::{Cover, Partitions, Visit, VisitOutcome};
pub use client::walks::Walks;
pub use client::{Client, Wait};
pub use error::{Error, Reason};
pub use format::commands::{Rebind, SelfCopy};
pub use format::completion::CompletedUpload;
pub use format::extra::{Extra, Guard, Initiator, RankFacts, Replica, Terms, VersionSource};
pub use format::partition_messages::{PartitionCommand, PartitionQuery, PartitionReply};
pub use format::range::{Extent, Position, Range};
pub use format::rows::BucketName;
pub use machine::lock::{BucketLock, DefaultRetention, Lock, LockChange, LockMode, Period, Retention, Time};
pub use machine::overdue::OverduePage;
pub use machine::partition::Partition;
pub use machine::pause::passes_pause;
pub use machine::pieces::inline_footprint_bytes;
pub use machine::ranks::{RankingRow, alias_of};
pub use machine::rewrap::{EnvelopePage, FormerEnvelope, Rewrap};

// These modules are public at the root of the crate, whichever folder holds them.
pub use format::{commands, keys, rows};
pub use machine::{
    catalog, contents, events, hold, losses, partition, queued, replication, short, staging, tiers, unconfirmed_restore, usage,
};

/// Splitting a partition: the steps of the state machine, and how clients learn of the children.
pub mod split {
    pub use crate::client::router::follow_table;
    pub use crate::machine::split::*;
}

use protocol::record::Headers;
use protocol::{
    BlobRef, Body, BucketId, Checksum, ChecksumKind, Home, Lineages, Marker, Revision, UploadId, Version, VersionId, Versioning,
};
use serde::{Deserialize, Serialize};

/// A bucket as its requests reach partitions: incarnation and the lineages that hold its keys.
/// [`BucketRef::lineage_of`] tells where a key lies. To reach all of them, use [`Partitions::of_bucket`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BucketRef {
    pub id: BucketId,
    pub partitions: Lineages,
}

/// What a bucket demands of new versions. The default demands nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Protection {
    /// Once set, it is never `None` again.
    pub lock: Option<BucketLock>,
    /// Plain objects and new plain uploads are refused. Uploads that are under way go on.
    pub must_encrypt: bool,
}

/// What `If-Match` or `If-None-Match` name.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Etags {
    /// `*`
    Any,
    /// Without quotes.
    Of(Vec<String>),
}

/// Conditions on the current version of the key, judged inside the state machine.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Preconditions {
    pub if_match: Option<Etags>,
    pub if_none_match: Option<Etags>,
}

/// A part as it was uploaded: a row of its own.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Part {
    pub number: u16,
    pub bytes: u64,
    /// MD5 in hex.
    pub etag: String,
    pub checksum: Option<Checksum>,
    pub modified_ms: u64,
    /// Inline or blobs; never parts.
    pub body: Body,
    /// Its salt, if the upload is encrypted.
    #[serde(skip)]
    pub extra: Extra,
}

/// A multipart upload under way.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Upload {
    pub id: UploadId,
    pub key: String,
    pub headers: Headers,
    /// Of the version that it becomes, as [`protocol::Record::tags`].
    pub tags: Vec<(String, String)>,
    /// Checksum that CreateMultipartUpload asked for, and whether of the full object.
    pub checksum: Option<(ChecksumKind, bool)>,
    pub created_ms: u64,
    /// Its initiator, and the facts of the version that it becomes. In a listing only owner, initiator and class.
    #[serde(skip)]
    pub extra: Extra,
}

/// A part as CompleteMultipartUpload names it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NamedPart {
    pub number: u16,
    pub etag: String,
    pub checksum: Option<Checksum>,
}

/// What to list. Keys are ordered by their UTF-8 bytes.
///
/// The entries of a listing are the keys that start with `prefix`; those that contain `delimiter` behind it are
/// rolled up into one common prefix that ends with the first delimiter. An empty delimiter is none.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ListQuery {
    pub prefix: String,
    pub delimiter: Option<String>,
    /// Only entries that sort after this. A common prefix that equals it or that it starts with is skipped, so that
    /// the last entry of a page, whatever it is, begins the next page.
    pub after: Option<String>,
    /// Most entries, keys and common prefixes together; cut to [`protocol::limits::LIST_KEYS_MAX`]. 0: none.
    pub max: u32,
    /// Only keys after this one, where an earlier page of this listing ended empty: [`ListPage::passed`]. Unlike `after`, it does not skip
    /// the rest of a common prefix.
    pub passed: Option<String>,
}

/// What to list of the versions of a bucket. The entries are the versions and markers of the keys that
/// [`ListQuery`] speaks of, newest first within their key.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct VersionQuery {
    pub prefix: String,
    pub delimiter: Option<String>,
    /// Only entries that sort after this key, as in [`ListQuery::after`].
    pub after_key: Option<String>,
    /// With `after_key`: also that key's versions older than this one, which need not exist any more. For a ranked bucket see
    /// [`Client::list_versions_after`].
    pub after_version: Option<Revision>,
    /// Most versions, markers and common prefixes together; cut to [`protocol::limits::LIST_KEYS_MAX`]. 0: none.
    pub max: u32,
}

/// One line of a listing of versions.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ListedVersion {
    Object {
        key: String,
        revision: Revision,
        null: bool,
        /// It is the current one of its key.
        latest: bool,
        bytes: u64,
        etag: String,
        modified_ms: u64,
        checksum: Option<(ChecksumKind, bool)>,
        /// Only its owner, class, restore and rank.
        #[serde(skip)]
        extra: Extra,
    },
    Marker {
        key: String,
        latest: bool,
        marker: Marker,
    },
    /// Ends with the delimiter.
    Prefix(String),
    /// A marker that has a rank.
    RankedMarker {
        key: String,
        latest: bool,
        marker: Marker,
        facts: RankFacts,
    },
}

/// A page of a listing of versions.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct VersionPage {
    pub entries: Vec<ListedVersion>,
    /// There may be more. If set, the page has at least one entry, but need not be full.
    pub truncated: bool,
}

/// One line of a listing.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ListEntry {
    Object {
        key: String,
        bytes: u64,
        etag: String,
        modified_ms: u64,
        checksum: Option<(ChecksumKind, bool)>,
        /// Only its owner, class, restore and rank.
        #[serde(skip)]
        extra: Extra,
    },
    /// Ends with the delimiter.
    Prefix(String),
}

/// A page of a listing.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ListPage {
    pub entries: Vec<ListEntry>,
    /// There may be more after the last entry, or behind `passed`. A page may be truncated before it is full, also without an entry.
    pub truncated: bool,
    /// Set exactly if the page is truncated and empty. No key up to this one yields an entry.
    pub passed: Option<String>,
    /// Rows that the partitions looked at for it.
    pub read: u32,
}

/// A page of uploads under way, by key, and within it by when they were begun.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UploadPage {
    pub uploads: Vec<Upload>,
    pub prefixes: Vec<String>,
    /// As [`VersionPage::truncated`].
    pub truncated: bool,
}

/// What to list of the uploads under way.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UploadQuery {
    pub prefix: String,
    pub delimiter: Option<String>,
    pub after_key: Option<String>,
    /// With `after_key`: also uploads of that very key with a greater id.
    pub after_upload: Option<UploadId>,
    /// Most uploads and common prefixes together; cut to [`protocol::limits::LIST_KEYS_MAX`]. 0: none.
    pub max: u32,
}

/// A write was applied.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AppliedWrite {
    pub revision: Revision,
    /// The key had a current object before. For a deletion by version id: that version existed.
    pub replaced: bool,
    /// The version that was made, or of a deletion the one that it named. `None` where versioning was never set.
    pub version: Option<VersionId>,
    /// Of a deletion: a marker was made, or the version that it named was one.
    pub marker: bool,
}

/// What Delete asks besides the key.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Deletion {
    /// Remove exactly this version. `None`: hide the key behind a marker; where versioning was never set, delete it.
    pub version: Option<VersionId>,
    /// Judged on the current version, whichever is named.
    pub conditions: Preconditions,
    /// Of the marker, if one is made.
    pub modified_ms: u64,
}

/// Tags, the ACL or the lock of a version were set.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TaggedVersion {
    pub revision: Revision,
    /// The version that has them. `None` where versioning was never set.
    pub version: Option<VersionId>,
}

/// What a read found.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FoundVersion {
    pub version: Option<Version>,
    /// Versioning was set at some time, so clients see version ids.
    pub versioned: bool,
    /// Of the version; the default if there is none.
    #[serde(skip)]
    pub extra: Extra,
}

/// The arguments of Complete besides key and upload id.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Completion {
    pub parts: Vec<NamedPart>,
    pub conditions: Preconditions,
    pub checksum: Option<Checksum>,
    pub modified_ms: u64,
}

/// The position of a bucket's lifecycle walk in one partition. Each step states the cursor that it starts from. So only one of two
/// concurrent steps applies, and a late step changes nothing.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Cursor {
    /// The attempt under which the lifecycle was set.
    pub attempt: u64,
    /// Walks completed since then.
    pub walk: u64,
    /// The row at which it goes on; empty: at the first.
    pub at: Vec<u8>,
}

/// The result of a read-only scan for rows that are due.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Lookahead {
    /// The row to continue at: the first that is due, or where the scan reached its limit.
    pub at: Vec<u8>,
    /// What stands there is due.
    pub due: bool,
    /// There is nothing behind it.
    pub end: bool,
    /// Rows that were looked at.
    pub read: u32,
}

/// What a step of a walk removed, and where the walk is since.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ExpiryStep {
    pub gone: Vec<ExpiredItem>,
    pub cursor: Cursor,
}

/// One thing that expired, or changed its class.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ExpiredItem {
    pub key: String,
    pub what: ExpiryTarget,
    /// The revision that its expiry made.
    pub revision: Revision,
    /// The marker that hides it from now on, where versioning was ever set.
    pub marker: Option<VersionId>,
}

/// What makes a restore or an upload overdue.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Cutoff {
    /// Cluster time, in milliseconds since 1970.
    pub now_ms: u64,
    /// The age at which an upload ends, unless an enabled rule that aborts uploads selects its key. `None`: never.
    pub upload_ms_max: Option<u64>,
}

/// What expires.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ExpiryTarget {
    /// A current object, of that revision.
    Current(Revision),
    /// A version that is not current, or a marker that hides nothing.
    Version(Revision, VersionId),
    Upload(UploadId),
    /// A version that stays, and gets this class.
    Transition(Revision, VersionId, protocol::ClassName),
}

/// Place of an entry in a partition's garbage queue: the revision of the command that queued it, and its ordinal
/// in that command.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct GarbageId {
    pub revision: Revision,
    pub ordinal: u8,
}

/// The next step of an entry in the garbage queue: blobs that are no longer referenced and never will be. A large upload takes many steps.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Garbage {
    pub id: GarbageId,
    /// What the headers of their shards carry.
    pub home: Home,
    pub blobs: Vec<BlobRef>,
    /// The last part of this step. Pass it to [`Client::collect`] once all `blobs` are gone from all slots.
    pub through: u16,
    /// There is more of this entry behind this step.
    pub more: bool,
}

/// An object or a part, with its blobs. A part may belong to a completed or an active upload.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StoredEntry {
    pub at: StoredPosition,
    pub bucket: BucketId,
    pub key: String,
    pub blobs: Vec<BlobRef>,
}

/// The position of a [`StoredEntry`] in a walk over its partition. The default is before the first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct StoredPosition {
    /// The record's, or that of the upload under way.
    pub row: Vec<u8>,
    pub part: u16,
}

/// A step of such a walk, and where the next one begins, if there may be more.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StoredPage {
    pub entries: Vec<StoredEntry>,
    pub next: Option<StoredPosition>,
}

/// A [`StoredPage`] with the class of each entry. Its walk meets uploads first, so it misses none that completes meanwhile.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ClassedPage {
    pub entries: Vec<(StoredEntry, protocol::ClassName)>,
    pub next: Option<StoredPosition>,
}

/// State of a bucket in one partition, for status pages and audits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BucketUsage {
    pub open: bool,
    /// For good.
    pub removed: bool,
    pub attempt: u64,
    pub versioning: Versioning,
    /// Versions that are no markers.
    pub objects: u64,
    /// Bytes of all of them.
    pub bytes: u64,
    /// Uploads under way.
    pub uploads: u64,
}

/// The blobs of a body that a failed commit must leave to the audit, or a refused one may abandon.
pub fn blobs_of(body: &Body) -> &[BlobRef] {
    match body {
        Body::Blobs(blobs) => blobs,
        Body::Inline(_) | Body::Parts { .. } => &[],
    }
}
