//! Commands, queries and replies of a partition, as they cross the wire: [`protocol::wire`] over these types.

use protocol::record::Headers;
use protocol::{
    BlobId, BlobRef, BucketId, Checksum, ChecksumKind, ClassName, Home, Lifecycle, RankedId, Record, Revision, UploadId, VersionId,
    Versioning, WriterId,
};
use serde::{Deserialize, Serialize};

use crate::format::command_versions::{VERSION_2, VERSION_3, VERSION_4, VERSION_5, VERSION_6, VERSION_9};
use crate::format::envelope::{self, RequestHead};
use crate::format::extra::{EncodedTerms, Naming};
use crate::format::prefixed;
use crate::format::rows::Share;
use crate::machine::tier_rules::{TierClock, TierRules};
use crate::{
    Cursor, Error, GarbageId, ListEntry, ListQuery, ListedVersion, LockChange, NamedPart, Part, Preconditions, Protection, StoredPosition,
    Terms, Upload, UploadQuery, VersionQuery,
};

/// A change to a partition. The comments name the reply.
///
/// Raft logs store its encoding, so variants are only appended. Add one here only if it is about a key or a bucket. Other commands go to
/// [`PartitionCommand`](crate::PartitionCommand).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Command {
    /// Open a bucket's incarnation for the keys of `share`. `()`
    OpenBucket { bucket: BucketId, attempt: u64, share: Share },
    /// Close it, and say whether it is empty here. `bool`
    CloseBucket { bucket: BucketId, attempt: u64, share: Share },
    /// Remove the closed and empty incarnation for good. `()`
    RemoveBucket { bucket: BucketId, attempt: u64 },
    /// Commit a record. [`crate::AppliedWrite`]
    Put { bucket: BucketId, key: String, record: Record, conditions: Preconditions },
    /// Delete a key, or one version of it. [`crate::AppliedWrite`]
    Delete { bucket: BucketId, key: String, version: Option<VersionId>, conditions: Preconditions, modified_ms: u64 },
    /// Begin an upload. `()`
    CreateUpload {
        bucket: BucketId,
        key: String,
        upload: UploadId,
        headers: Headers,
        tags: Vec<(String, String)>,
        checksum: Option<(ChecksumKind, bool)>,
        created_ms: u64,
    },
    /// Commit a part. `()`
    PutPart { bucket: BucketId, key: String, upload: UploadId, part: Part },
    /// Make a version of an upload. [`crate::CompletedUpload`]
    CompleteUpload {
        bucket: BucketId,
        key: String,
        upload: UploadId,
        parts: Vec<NamedPart>,
        conditions: Preconditions,
        checksum: Option<Checksum>,
        modified_ms: u64,
    },
    /// Give an upload up. `()`
    AbortUpload { bucket: BucketId, key: String, upload: UploadId },
    /// From now on refuse every commit of a new blob of `writer` up to `up_to`. Returns which of `asked` are referenced. `Vec<BlobId>`
    Settle { writer: WriterId, up_to: u64, asked: Vec<(Home, BlobId)> },
    /// All blobs of a garbage entry's step are gone from all slots: forget them. Whether the entry is finished: `bool`
    Collect { entry: GarbageId, through: u16 },
    /// Set the versioning that later writes are judged by. `()`
    SetVersioning { bucket: BucketId, attempt: u64, versioning: Versioning },
    /// Set the tags of the current version, or of the one that is named. [`crate::TaggedVersion`]
    SetTags { bucket: BucketId, key: String, version: Option<VersionId>, tags: Vec<(String, String)> },
    /// Set the lifecycle; one without rules: none. `()`
    SetLifecycle { bucket: BucketId, attempt: u64, lifecycle: Lifecycle },
    /// Cluster time was read, as `now_ms`, after `revision` was seen: what has a revision up to it was made no later. `()`
    MarkAge { revision: Revision, now_ms: u64 },
    /// Remove what is due by cluster time from the row `at` on, in a walk that is at `from`. [`crate::ExpiryStep`]
    Expire { bucket: BucketId, from: Cursor, at: Vec<u8>, now_ms: u64 },
    /// From version 2 on. Give up uploads of a bucket that is closed under `attempt`, at most `max` of them. Whether none is left: `bool`
    DiscardUploads { bucket: BucketId, attempt: u64, max: u32 },
    /// Set what the bucket demands of new versions. `()`
    SetProtection { bucket: BucketId, attempt: u64, protection: Protection },
    /// Set owner and grants of the current version, or of the one that is named. [`crate::TaggedVersion`]
    SetAcl { bucket: BucketId, key: String, version: Option<VersionId>, acl: access::Acl },
    /// Change the lock of the current version, or of the one that is named. [`crate::TaggedVersion`]
    SetLock { bucket: BucketId, key: String, version: Option<VersionId>, change: LockChange },
    /// Set which changes become events; no rules: none. `()`
    SetEventRules { bucket: BucketId, attempt: u64, rules: crate::machine::events::EventRules },
    /// Remove the events for `target` up to a revision, a page at most. `()`
    RemoveEvents { target: String, through: Revision },
    /// Exchange envelopes for ones under another generation of their master key. How many were exchanged: `u32`
    Rewrap { changes: Vec<crate::Rewrap> },
    /// [`Command::Expire`] that also makes the transitions that are due. A locked version takes none to a class in `weaker`.
    LifecycleStep { bucket: BucketId, from: Cursor, at: Vec<u8>, now_ms: u64, weaker: Vec<protocol::ClassName> },
    /// Make an archived version readable until this cluster time. With whether it was readable before: `(TaggedVersion, bool)`
    Restore { bucket: BucketId, key: String, version: Option<VersionId>, until_ms: u64 },
    /// End those of these restores and uploads that are overdue. The uploads: `Vec<(BucketId, ExpiredItem)>`
    EndOverdue { found: Vec<Vec<u8>>, cutoff: crate::Cutoff },
    /// Exchange blobs for their copies. `()`
    Rebind(Rebind),
    /// Count up to `rows_max` rows, or 1000, of the buckets from `from` on that are older than usage rows. `()`
    SeedUsage { from: BucketId, rows_max: u32 },
    /// Place or release the hold of a backup. `()`
    Hold(crate::machine::hold::HoldChange),
    /// Change replication rules, links or tasks.
    Replication(crate::machine::replication::ReplicationCommand),
    /// Make the bucket ranked, and say whether it takes replicas. `()`
    SetRanked { bucket: BucketId, attempt: u64, seed: u64, accepts: bool },
    /// Merge tags and lock into the version that [`Terms::replica`] names. [`crate::TaggedVersion`]
    MergeReplica { bucket: BucketId, key: String, tags: Vec<(String, String)>, lock: crate::Lock },
    /// Store a bucket's name and owner. `()`
    NameBucket { bucket: BucketId, name: crate::format::rows::BucketName },
    /// One step of confirming the partition's restore. Whether it was the last: `bool`
    ConfirmRestore { recovery_number: u64 },
    /// As [`Command::SeedUsage`], for the buckets that are older than weight rows. `()`
    SeedWeights { from: BucketId, rows_max: u32 },
    /// The versions in these rows were read. `()`
    NoteReads { read: Vec<Vec<u8>>, clock: TierClock },
    /// Give the versions in these rows the access tiers that are due. `()`
    Retier { found: Vec<Vec<u8>>, rules: TierRules },
    /// Take a step of a split, or set the range.
    Split(crate::machine::split::SplitCommand),
    /// Replace the null version by one with other headers, tags and extra facts, which takes over its body. [`crate::AppliedWrite`]
    CopyOntoItself { bucket: BucketId, key: String, copy: SelfCopy },
    /// [`Command::OpenBucket`] and [`Command::NameBucket`] in one. `()`
    OpenNamedBucket { bucket: BucketId, attempt: u64, share: Share, name: crate::format::rows::BucketName },
}

/// What a copy of an object onto itself changes. Its length, ETag, checksum and body stay.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SelfCopy {
    /// The revision of the version that the gateway read.
    pub source: Revision,
    pub headers: Headers,
    pub tags: Vec<(String, String)>,
    pub conditions: Preconditions,
    pub modified_ms: u64,
}

/// Replaces blobs of one version or part, all or none. Refused with [`Error::Changed`] if the body is gone, has another class, or lacks
/// an old blob.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Rebind {
    pub at: StoredPosition,
    /// The class for which the copies were made: the row's, or that of its [access tier](crate::machine::tiers).
    pub class: ClassName,
    /// 1 to 64 pairs of an old blob and its copy. A copy is durable, and has the same home, length and checksum.
    pub swaps: Vec<(BlobRef, BlobRef)>,
}

impl Command {
    /// The first command version that knows it in the form `encoded`.
    pub(crate) fn version(&self, encoded: &[u8]) -> u32 {
        let prefix = prefixed::split::<EncodedTerms>(encoded).map(|(prefix, _)| prefix).unwrap_or_default();
        let has_naming = prefix.has_naming();
        let terms = Terms::from(prefix);
        match self {
            Command::CopyOntoItself { .. } | Command::OpenNamedBucket { .. } => VERSION_9,
            _ if terms.extra.sent_checksum.is_some() => VERSION_9,
            _ if has_naming => VERSION_6,
            Command::SeedWeights { .. } | Command::Split(_) => VERSION_6,
            Command::NoteReads { .. } | Command::Retier { .. } => VERSION_6,
            _ if terms.replica.is_some() || terms.extra.has_rank() => VERSION_5,
            Command::SetRanked { .. } | Command::MergeReplica { .. } => VERSION_5,
            Command::Delete { version, .. }
            | Command::SetTags { version, .. }
            | Command::SetAcl { version, .. }
            | Command::SetLock { version, .. }
            | Command::Restore { version, .. }
                if matches!(version, Some(VersionId::Ranked(_) | VersionId::Alias(_))) =>
            {
                VERSION_5
            }
            Command::Replication(crate::machine::replication::ReplicationCommand::EnqueueChanges { .. }) => VERSION_6,
            Command::Replication(_) => VERSION_5,
            Command::NameBucket { .. } | Command::ConfirmRestore { .. } => VERSION_5,
            Command::Hold(_) => VERSION_5,
            Command::LifecycleStep { .. } | Command::Restore { .. } | Command::EndOverdue { .. } => VERSION_4,
            Command::Rebind(_) => VERSION_4,
            Command::SeedUsage { .. } => VERSION_4,
            Command::SetLifecycle { lifecycle, .. } if lifecycle.has_transitions() => VERSION_4,
            _ if terms.extra.has_class() => VERSION_4,
            _ if prefixed::has_prefix(encoded) => VERSION_3,
            Command::SetProtection { .. } | Command::SetAcl { .. } | Command::SetLock { .. } => VERSION_3,
            Command::SetEventRules { .. } | Command::RemoveEvents { .. } | Command::Rewrap { .. } => VERSION_3,
            Command::DiscardUploads { .. } => VERSION_2,
            _ => 1,
        }
    }
}

/// A command with its terms, as the log holds it.
pub fn encode(terms: &Terms, command: &Command) -> Vec<u8> {
    prefixed::encode(terms, command)
}

/// [`encode`] with `naming`, if the command can make a version.
pub(crate) fn encode_named(terms: &Terms, naming: &Naming, command: &Command) -> Vec<u8> {
    match command {
        Command::Put { .. }
        | Command::CopyOntoItself { .. }
        | Command::CompleteUpload { .. }
        | Command::Delete { version: None, .. }
        | Command::Expire { .. }
        | Command::LifecycleStep { .. } => prefixed::encode(&EncodedTerms::new(terms.clone(), naming.clone()), command),
        _ => encode(terms, command),
    }
}

/// The inverse of [`encode_named`].
pub(crate) fn decode_named(encoded: &[u8]) -> Option<((Terms, Naming), Command)> {
    prefixed::decode::<EncodedTerms, Command>(encoded).ok().map(|(prefix, command)| (prefix.into_parts(), command))
}

/// The inverse of [`encode`], also inside an envelope. `None` if this release does not know the command.
pub fn decode(encoded: &[u8]) -> Option<(Terms, Command)> {
    prefixed::decode(envelope::open::<RequestHead>(encoded)?.1).ok()
}

/// A read of a partition. The comments name the reply.
///
/// Older releases decode it, so it is closed. Add queries to [`PartitionQuery`](crate::PartitionQuery).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Query {
    /// The current version, or the one that is named. [`crate::FoundVersion`]
    Get { bucket: BucketId, key: String, version: Option<VersionId> },
    /// [`Page<Part>`]
    CompletedParts { upload: UploadId, first_number: u16, max: u32 },
    /// [`Page<ListEntry>`]
    List { bucket: BucketId, query: ListQuery },
    /// [`Upload`]
    Upload { bucket: BucketId, key: String, upload: UploadId },
    /// `(Upload, Page<Part>)`
    ListParts { bucket: BucketId, key: String, upload: UploadId, after: u16, max: u32 },
    /// [`Page<UploadLine>`]
    ListUploads { bucket: BucketId, query: UploadQuery },
    /// Which of these blobs are referenced now. Later commands may change that. `Vec<BlobId>`
    Named { asked: Vec<BlobId> },
    /// The next steps of the garbage queue behind `after`. `Vec<Garbage>`
    Garbage { after: Option<GarbageId>, max: u32 },
    /// `Option<BucketUsage>`
    Usage { bucket: BucketId },
    /// [`Page<ListedVersion>`]
    ListVersions { bucket: BucketId, query: VersionQuery },
    /// Where the version of that name stands among those of its key. `Option<Revision>`
    Place { bucket: BucketId, key: String, version: VersionId },
    /// Buckets behind `after` that have a lifecycle, and where their walks are. `Vec<(BucketId, Cursor)>`
    Lifecycles { after: Option<BucketId> },
    /// What is due from the row `at` on. [`crate::Lookahead`]
    Ahead { bucket: BucketId, at: Vec<u8>, now_ms: u64 },
    /// What is stored from `from` on, with `blobs_max` blobs or hardly more. [`crate::StoredPage`]
    Stored { from: StoredPosition, blobs_max: u32 },
    /// [`crate::machine::events::Backlog`]
    Backlog,
    /// A page of the oldest events for `target`. `Vec<Event>`
    Events { target: String },
    /// What is under other generations of the key `current`, from the row `from` on. [`crate::EnvelopePage`]
    FormerEnvelopes { current: protocol::encryption::MasterKey, from: Vec<u8> },
    /// The number of the last group recovery, and the last writer that had blobs here then. `Option<(u64, WriterId)>`
    RecoveryMark,
    /// [`Query::Ahead`] for a [`Command::LifecycleStep`].
    LifecycleAhead { bucket: BucketId, at: Vec<u8>, now_ms: u64, weaker: Vec<protocol::ClassName> },
    /// The restores and uploads that are overdue, from the row `from` on. [`crate::OverduePage`]
    Overdue { from: Vec<u8>, cutoff: crate::Cutoff },
    /// As [`Query::Stored`], for the mover. [`crate::ClassedPage`]
    Classed { from: StoredPosition, blobs_max: u32 },
    /// How often a version has changed its class. `u64`
    Transitions,
    /// What each of at most 1000 buckets holds. `Vec<UsageCounts>`
    UsageCounts { buckets: Vec<BucketId> },
    /// The next bucket that needs [`Command::SeedUsage`], with `true`, or where to look further. `Option<(BucketId, bool)>`
    UnseededUsage { from: BucketId },
    /// [`crate::machine::hold::Holds`]
    Holds,
    /// Read replication links or tasks.
    Replication(crate::machine::replication::ReplicationQuery),
    /// [`Query::ListVersions`] with `after` in place of [`VersionQuery::after_version`].
    ListVersionsAfter { bucket: BucketId, query: VersionQuery, after: RankedId },
    /// Whether the bucket may hold versions that were written here without a rank. `bool`
    HasOldRows { bucket: BucketId },
    /// How requests name the version in a row of objects, if it is still there. `Option<VersionId>`
    VersionIdAt { row: Vec<u8> },
    /// A page of the buckets from `from` on; empty at the end. `Vec<CatalogEntry>`
    Catalog { from: BucketId },
    /// `Option<RestoreMark>`
    RestoreMark,
    /// The weight rows of at most 1000 buckets: each one's bytes, and whether they are partial. `Vec<(u64, bool)>`
    Weights { buckets: Vec<BucketId> },
    /// As [`Query::UnseededUsage`], for [`Command::SeedWeights`].
    UnseededWeights { from: BucketId },
    /// [`Query::Get`], with the version's foreign id. `(FoundVersion, Option<String>)`
    GetWithForeignId { bucket: BucketId, key: String, version: Option<VersionId> },
    /// The foreign ids of at most 256 versions, by key and own id. `Vec<Option<String>>`
    ForeignIds { bucket: BucketId, versions: Vec<(String, RankedId)> },
    /// [`Query::Events`], each with the foreign id of its version. `Vec<(Option<String>, Event)>`
    EventsWithForeignIds { target: String },
    /// Those of these rows that a [`Command::NoteReads`] would change. `Vec<Vec<u8>>`
    UnnotedReads { read: Vec<Vec<u8>>, clock: TierClock },
    /// The rows from `from` on that a [`Command::Retier`] would change. [`crate::machine::tiers::DueTiers`]
    TiersDue { from: Vec<u8>, rules: TierRules },
    /// [`Query::Classed`], in which a version in a cold tier has the class of that tier, unless it is locked and that is in `weaker`.
    Tiered { from: StoredPosition, blobs_max: u32, weaker: Vec<protocol::ClassName> },
    /// What each of at most 1000 buckets has in the cold tiers. `Vec<ColdAmounts>`
    ColdAmounts { buckets: Vec<BucketId> },
    /// Read the state of a split, or look for its position.
    Split(crate::machine::split::SplitQuery),
}

/// What a partition answers to commands and queries alike.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Reply<T> {
    /// The last revision that the answer saw, which shows its place in the order of writes.
    pub revision: Revision,
    pub result: Result<T, Error>,
}

/// A page of anything.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Page<T> {
    pub entries: Vec<T>,
    /// There is more after the last entry. Then there is at least one entry, unless none was asked for, or `passed` says
    /// how far the page came.
    pub truncated: bool,
    /// Only of a page without entries: every key up to this one was walked and gives none, so the next page goes on behind it.
    pub passed: Option<String>,
    /// Rows that were looked at for it: what the page costs, whatever it shows.
    pub read: u32,
}

/// One line of a listing of uploads.
#[allow(clippy::large_enum_variant, reason = "nearly every line is an upload, and a page holds few")]
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum UploadLine {
    Upload(Upload),
    Prefix(String),
}

/// A line of a listing that is merged from several partitions.
pub(crate) trait Line {
    /// Where it stands: its name, and its place among those of the same name. Two lines at the same place are the same
    /// common prefix.
    fn place(&self) -> (&str, Option<u128>);
}

impl Line for ListEntry {
    fn place(&self) -> (&str, Option<u128>) {
        match self {
            ListEntry::Object { key, .. } => (key, None),
            ListEntry::Prefix(prefix) => (prefix, None),
        }
    }
}

impl Line for UploadLine {
    fn place(&self) -> (&str, Option<u128>) {
        match self {
            UploadLine::Upload(upload) => (&upload.key, Some(upload.id.0)),
            UploadLine::Prefix(prefix) => (prefix, None),
        }
    }
}

impl Line for ListedVersion {
    fn place(&self) -> (&str, Option<u128>) {
        // Newer versions come first. The name of an old id orders nothing, so any incarnation will do.
        let place = self.version(BucketId(0)).map(|(_, _, facts)| u128::from(!facts.id.rank) << 64 | u128::from(facts.id.name));
        let (ListedVersion::Object { key, .. }
        | ListedVersion::Marker { key, .. }
        | ListedVersion::RankedMarker { key, .. }
        | ListedVersion::Prefix(key)) = self;
        (key, place)
    }
}
