//! The extra facts of rows, and the terms of commands: all that format version 1 has no place for.
//!
//! The order of fields is a disk format and never changes.

use access::{AccountId, Acl};
use protocol::encryption::{Envelope, Salt};
use protocol::{BucketId, Checksum, ClassName, RankedId, Record, Revision, Version, VersionId};
use serde::{Deserialize, Serialize, Serializer};

use crate::machine::events::Origin;
use crate::machine::lock::{Lock, Time};
use crate::machine::replication::ReplicationStatus;

/// Extra facts of a version, an upload or a part. The default takes no byte: private to the bucket's owner, plain and unlocked.
///
/// They are encoded before the value that they belong to. A field of this type is therefore `#[serde(skip)]`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(from = "StoredExtra")]
pub struct Extra {
    /// Owner and grants of a version or upload.
    pub acl: Acl,
    /// Of an encrypted version or upload. Lengths in records and parts still count plain bytes.
    pub encryption: Option<Box<Envelope>>,
    /// Of a version. An upload only keeps it for its version, and can be aborted.
    pub lock: Lock,
    /// Only of an upload. `None`: the owner of the bucket.
    pub initiator: Option<Box<Initiator>>,
    /// Only of a part, and exactly if its upload is encrypted.
    pub salt: Option<Salt>,
    /// Of a version or upload; parts have that of their owner. After a transition the blobs follow later.
    pub class: ClassName,
    /// Only of a restored version of an archive class: the cluster time, in milliseconds since 1970, from which the restore may be ended.
    pub restored_until_ms: Option<u64>,
    /// Of a version with a keyed id, or that was written, imported or tagged in a ranked bucket. The partition sets it.
    pub ranked: Option<Box<RankFacts>>,
    /// Only in the answer to a read of one version; never stored.
    pub replication_status: Option<ReplicationStatus>,
    /// Only of a part, from level 11 on: the verified checksum that came with it, if the part's own checksum is of another kind.
    pub sent_checksum: Option<Box<Checksum>>,
}

/// The id of a version, and what a ranked bucket knows of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RankFacts {
    pub id: RankedId,
    pub source: VersionSource,
    /// The name in `id` is [`crate::alias_of`] the version's id in another store, and that id finds it.
    pub has_alias: bool,
    /// Orders the changes of its tags across clusters. 0: they were never changed.
    pub tags_rank: u64,
}

impl RankFacts {
    pub(crate) fn new(id: RankedId, source: VersionSource) -> RankFacts {
        RankFacts { id, source, has_alias: false, tags_rank: 0 }
    }
}

/// What wrote a version.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum VersionSource {
    /// An S3 client of this cluster, or anything before the bucket was ranked.
    Client,
    /// A lifecycle rule: the version is a delete marker.
    Expiry,
    /// Another cluster's replication worker.
    Replication,
    Import,
}

/// The encoding of [`Extra`].
#[derive(Deserialize)]
struct StoredExtra(Acl, Option<Box<Envelope>>, Lock, Option<Box<Initiator>>, ExtraTail);

/// Older releases read this as an optional salt. So they read the facts of a STANDARD version, and refuse any other.
#[derive(Serialize, Deserialize)]
enum ExtraTail {
    Empty,
    Salt(Salt),
    WithClass(Option<Salt>, ClassName, Option<u64>),
    WithRank(Option<Salt>, ClassName, Option<u64>, Option<RankFacts>, Option<ReplicationStatus>),
    /// Of a part, which has no class and no rank.
    WithChecksum(Option<Salt>, Box<Checksum>),
}

impl Serialize for Extra {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Extra { acl, encryption, lock, initiator, salt, class, restored_until_ms, ranked, replication_status, sent_checksum } = self;
        let tail = match *salt {
            salt if self.has_rank() => {
                ExtraTail::WithRank(salt, *class, *restored_until_ms, ranked.as_deref().copied(), *replication_status)
            }
            salt if self.has_class() => ExtraTail::WithClass(salt, *class, *restored_until_ms),
            salt if let Some(checksum) = sent_checksum => ExtraTail::WithChecksum(salt, checksum.clone()),
            Some(salt) => ExtraTail::Salt(salt),
            None => ExtraTail::Empty,
        };
        (acl, encryption, lock, initiator, tail).serialize(serializer)
    }
}

impl From<StoredExtra> for Extra {
    fn from(StoredExtra(acl, encryption, lock, initiator, tail): StoredExtra) -> Extra {
        let extra = Extra { acl, encryption, lock, initiator, ..Extra::default() };
        match tail {
            ExtraTail::Empty => extra,
            ExtraTail::Salt(salt) => Extra { salt: Some(salt), ..extra },
            ExtraTail::WithChecksum(salt, checksum) => Extra { salt, sent_checksum: Some(checksum), ..extra },
            ExtraTail::WithClass(salt, class, restored_until_ms) => Extra { salt, class, restored_until_ms, ..extra },
            ExtraTail::WithRank(salt, class, restored_until_ms, ranked, replication_status) => {
                Extra { salt, class, restored_until_ms, ranked: ranked.map(Box::new), replication_status, ..extra }
            }
        }
    }
}

impl Extra {
    /// How requests name `version`, whose facts these are.
    pub fn version_id(&self, version: &Version) -> VersionId {
        self.id_of(version.revision(), version.is_null())
    }

    pub(crate) fn id_of(&self, revision: Revision, is_null: bool) -> VersionId {
        match &self.ranked {
            _ if is_null => VersionId::Null,
            Some(facts) => VersionId::Ranked(facts.id),
            None => VersionId::Numbered(revision),
        }
    }

    /// The id that orders the version of `revision`, and under which other clusters get it. Null versions have one too.
    pub fn ranked_id(&self, bucket: BucketId, revision: Revision) -> RankedId {
        self.rank_facts(bucket, revision).id
    }

    /// What wrote the version.
    pub fn source(&self) -> VersionSource {
        self.ranked.as_ref().map_or(VersionSource::Client, |facts| facts.source)
    }

    /// See [`RankFacts::tags_rank`].
    pub fn tags_rank(&self) -> u64 {
        self.ranked.as_ref().map_or(0, |facts| facts.tags_rank)
    }

    /// See [`RankFacts::has_alias`].
    pub fn has_alias(&self) -> bool {
        self.ranked.as_ref().is_some_and(|facts| facts.has_alias)
    }

    pub(crate) fn rank_facts(&self, bucket: BucketId, revision: Revision) -> RankFacts {
        self.ranked.as_deref().copied().unwrap_or(RankFacts::new(RankedId::of_revision(bucket, revision), VersionSource::Client))
    }

    pub(crate) fn set_tags_rank(&mut self, bucket: BucketId, revision: Revision, tags_rank: u64) {
        self.ranked = Some(Box::new(RankFacts { tags_rank, ..self.rank_facts(bucket, revision) }));
    }

    /// Whether it has facts that came with ranks.
    pub(crate) fn has_rank(&self) -> bool {
        self.ranked.is_some() || self.replication_status.is_some()
    }

    /// Whether clients may not read the version until they restore it.
    pub fn needs_restore(&self) -> bool {
        self.class.is_archive() && self.restored_until_ms.is_none()
    }

    /// Whether it has facts that came with storage classes.
    pub(crate) fn has_class(&self) -> bool {
        self.class != ClassName::Standard || self.restored_until_ms.is_some()
    }

    /// What a listing shows: owner, initiator, class, restore and rank. The rest may be large.
    pub(crate) fn listed(self) -> Extra {
        let initiator = self.initiator.map(|initiator| Box::new(Initiator { headers: Vec::new(), ..*initiator }));
        Extra {
            acl: Acl { owner: self.acl.owner, grants: None },
            initiator,
            class: self.class,
            restored_until_ms: self.restored_until_ms,
            ranked: self.ranked,
            ..Extra::default()
        }
    }
}

/// Who began an upload.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Initiator {
    pub account: AccountId,
    pub arn: String,
    /// The headers of its request that policies may ask about, by name. Parts and Complete are judged by them, too. Empty in a listing.
    pub headers: Vec<(String, String)>,
}

/// What a command brings besides its arguments. The default takes no byte, and opens no lock.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(from = "EncodedTerms", into = "EncodedTerms")]
pub struct Terms {
    /// Of the row that `Put`, `CopyOntoItself`, `CreateUpload` or `PutPart` makes. Other commands refuse any but the default.
    pub extra: Extra,
    /// For commands that make, change or delete a version. Others refuse it.
    pub guard: Option<Guard>,
    /// Without it, a command whose result depends on the time fails with [`crate::Error::NeedsTime`].
    pub time: Option<Time>,
    /// The caller asked to bypass Governance retention, and may.
    pub bypass: bool,
    /// Without it, a change in a bucket with event rules fails with [`crate::Error::NeedsOrigin`].
    pub origin: Option<Box<Origin>>,
    /// `Put`, `CompleteUpload`, `Delete` and `MergeReplica` act on this version of another store, and then take no conditions. Other
    /// commands refuse it.
    pub replica: Option<Box<Replica>>,
}

/// What a version keeps when another cluster or an import sends it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Replica {
    /// Unused in a bucket without versioning. Below level 8, the caller must refuse a rank that is far ahead of its clock.
    pub id: RankedId,
    /// Milliseconds since 1970.
    pub modified_ms: u64,
    /// 1 to 128 printable ASCII characters, without quotes. `None`: the ETag of the body.
    pub etag: Option<String>,
    /// See [`RankFacts::tags_rank`].
    pub tags_rank: u64,
    /// An imported version gets replication tasks, but no event and no default retention.
    pub is_import: bool,
    /// Only of an import: it is the key's null version, and replaces one that an import wrote.
    pub is_null: bool,
    /// See [`RankFacts::has_alias`].
    pub has_alias: bool,
}

/// How a command names the version that it makes. It travels with the terms. The order of fields is a format.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Naming {
    /// A new version that gets no rank gets a keyed id, unless it is the null version.
    pub is_keyed: bool,
    /// The id that a replica with an alias has in the store that it was imported from.
    pub foreign_id: Option<String>,
}

/// The prefix of a command: its [`Terms`] and its [`Naming`].
#[derive(PartialEq, Default, Serialize, Deserialize)]
pub(crate) struct EncodedTerms(Extra, Option<Guard>, Option<Time>, bool, TermsTail);

/// Older releases read this as an optional origin, and refuse a replica.
#[derive(PartialEq, Default, Serialize, Deserialize)]
enum TermsTail {
    #[default]
    Empty,
    Origin(Box<Origin>),
    WithReplica(Option<Box<Origin>>, Box<Replica>),
    WithNaming(Option<Box<Origin>>, Option<Box<Replica>>, Naming),
}

impl EncodedTerms {
    pub(crate) fn new(Terms { extra, guard, time, bypass, origin, replica }: Terms, naming: Naming) -> EncodedTerms {
        let tail = match replica {
            _ if naming != Naming::default() => TermsTail::WithNaming(origin, replica, naming),
            Some(replica) => TermsTail::WithReplica(origin, replica),
            None => origin.map_or(TermsTail::Empty, TermsTail::Origin),
        };
        EncodedTerms(extra, guard, time, bypass, tail)
    }

    pub(crate) fn into_parts(self) -> (Terms, Naming) {
        let EncodedTerms(extra, guard, time, bypass, tail) = self;
        let (origin, replica, naming) = match tail {
            TermsTail::Empty => (None, None, Naming::default()),
            TermsTail::Origin(origin) => (Some(origin), None, Naming::default()),
            TermsTail::WithReplica(origin, replica) => (origin, Some(replica), Naming::default()),
            TermsTail::WithNaming(origin, replica, naming) => (origin, replica, naming),
        };
        (Terms { extra, guard, time, bypass, origin, replica }, naming)
    }

    pub(crate) fn has_naming(&self) -> bool {
        matches!(self.4, TermsTail::WithNaming(..))
    }
}

impl From<Terms> for EncodedTerms {
    fn from(terms: Terms) -> EncodedTerms {
        EncodedTerms::new(terms, Naming::default())
    }
}

impl From<EncodedTerms> for Terms {
    fn from(encoded: EncodedTerms) -> Terms {
        encoded.into_parts().0
    }
}

/// What a permission decision saw of the version that a command names, or else of the current one. If that has changed, the command fails
/// with [`crate::Error::Changed`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Guard {
    revision: Option<Revision>,
    acl: Acl,
    tags: Vec<(String, String)>,
}

impl Guard {
    /// The decision saw this object.
    pub fn of(record: &Record, extra: &Extra) -> Guard {
        Guard { revision: Some(record.revision), acl: extra.acl.clone(), tags: record.tags.clone() }
    }

    /// The decision saw no version, or a delete marker.
    pub fn absent() -> Guard {
        Guard { revision: None, acl: Acl::default(), tags: Vec::new() }
    }
}
