//! Everything that a request needs to know of its bucket, besides where the keys are: who may do what, and how objects are protected.
//!
//! Always holds: the order of fields and variants is a disk format (`docs/internals/formats/placement.md`) and never changes.

use crate::Bucket;
use crate::rows::replication::{BucketReplication, ReplicationChange};
use access::{AccountId, Acl, Ownership, Policy, PublicAccessBlock};
use protocol::encryption::BucketEncryption;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Texts of [`Error::Refused`](crate::Error::Refused) that callers tell apart. They are replicated state, and never change.
pub mod refusals {
    /// `BucketOwnerEnforced` and grants to others exclude each other, whichever comes second.
    pub const ACLS_DISABLED: &str = "a bucket whose ACLs are disabled grants nothing to others";
    /// Object lock was asked for without versioning, or versioning was to be suspended under it.
    pub const LOCK_NEEDS_VERSIONING: &str = "object lock needs versioning to be enabled";
    /// The same for replication rules and accepted replicas.
    pub const REPLICATION_NEEDS_VERSIONING: &str = "replication needs the bucket's versioning to be enabled";
    /// The bucket's tags and the added ones are too many together.
    pub const TOO_MANY_TAGS: &str = "a bucket has at most 50 tags";
    /// How the refusal of a policy begins that names an account, user or role that does not exist.
    pub const INVALID_PRINCIPAL: &str = "Invalid principal in policy";
}

/// The settings of one bucket. The default is a private bucket with nothing set. The gateway encodes the parts that are bytes here.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BucketAccess {
    /// The bucket policy, in its [stored form](access::Kind::stored_form).
    /// Within the root group, the revision that it is bound at and its [mark](access::unmarked) may stand before it.
    pub policy: Option<String>,
    /// `None` after the ownership controls were deleted.
    pub ownership: Option<Ownership>,
    pub block: Option<PublicAccessBlock>,
    pub acl: Acl,
    pub cors: Option<Vec<u8>>,
    pub encryption: Option<BucketEncryption>,
    /// Present once object lock is enabled, and then for good.
    pub lock: Option<Vec<u8>>,
    pub logging: Option<Vec<u8>>,
    pub notification: Option<Vec<u8>>,
    /// Some partitions may not know the present lock, encryption, notification or replication yet.
    pub spreading: bool,
    /// From level 4 on. It is stored and sent beside the other fields, whose bytes stay as they were. A new bucket cannot have it.
    #[serde(skip)]
    pub website: Option<Vec<u8>>,
    /// From level 6 on, and stored as `website` is. Present once the bucket is ranked.
    #[serde(skip)]
    pub replication: Option<BucketReplication>,
}

/// A new value for one field of [`BucketAccess`], at most 65 KiB.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AccessPart {
    Policy(Option<String>),
    Ownership(Option<Ownership>),
    Block(Option<PublicAccessBlock>),
    Acl(Acl),
    Cors(Option<Vec<u8>>),
    Encryption(Option<BucketEncryption>),
    Lock(Vec<u8>),
    Logging(Option<Vec<u8>>),
    Notification(Option<Vec<u8>>),
    /// Refused below level 4.
    Website(Option<Vec<u8>>),
    /// Refused below level 6. The proposer draws `seed`, which counts only if the bucket is not ranked yet.
    Replication {
        seed: u64,
        change: ReplicationChange,
    },
}

/// A bucket and its settings, as they were at one moment. Cheap to clone.
#[derive(Clone, Debug)]
pub struct BucketView {
    pub bucket: Arc<Bucket>,
    pub access: Arc<BucketAccess>,
    /// The compiled bucket policy. One that this build cannot read denies everything.
    pub policy: Option<Arc<Policy>>,
    /// Rights may have been withdrawn since: serve only roots of the owner's account. Either the view has `expired`, or the root group was
    /// recovered and nobody has confirmed its permissions.
    pub outdated: bool,
    /// It is older than [`IDENTITY_AGE_MAX`](crate::IDENTITY_AGE_MAX), so rights may also have been granted since.
    pub expired: bool,
}

impl Default for BucketAccess {
    fn default() -> BucketAccess {
        BucketAccess {
            policy: None,
            ownership: Some(Ownership::BucketOwnerEnforced),
            block: None,
            acl: Acl::default(),
            cors: None,
            encryption: None,
            lock: None,
            logging: None,
            notification: None,
            spreading: false,
            website: None,
            replication: None,
        }
    }
}

impl BucketAccess {
    /// The mode that applies. Without ownership controls the writer owns an object.
    pub fn ownership_in_force(&self) -> Ownership {
        self.ownership.unwrap_or(Ownership::ObjectWriter)
    }

    pub(crate) fn set(&mut self, part: AccessPart) {
        match part {
            AccessPart::Policy(policy) => self.policy = policy,
            AccessPart::Ownership(ownership) => self.ownership = ownership,
            AccessPart::Block(block) => self.block = block,
            AccessPart::Acl(acl) => self.acl = acl,
            AccessPart::Cors(cors) => self.cors = cors,
            AccessPart::Encryption(encryption) => self.encryption = encryption,
            AccessPart::Lock(lock) => self.lock = Some(lock),
            AccessPart::Logging(logging) => self.logging = logging,
            AccessPart::Notification(notification) => self.notification = notification,
            AccessPart::Website(website) => self.website = website,
            AccessPart::Replication { .. } => unreachable!("it depends on other rows, so the root group applies it itself"),
        }
    }
}

impl AccessPart {
    /// Whether partitions keep a copy of this part, and judge by it.
    pub(crate) fn is_spread(&self) -> bool {
        matches!(self, AccessPart::Encryption(_) | AccessPart::Lock(_) | AccessPart::Notification(_) | AccessPart::Replication { .. })
    }
}

impl BucketView {
    pub(crate) fn new(bucket: Bucket, mut settings: BucketAccess, outdated: bool) -> BucketView {
        let bound = settings.policy.as_mut().map_or(0, take_bound);
        let compile = |text: &str| {
            Policy::parse(access::Kind::Bucket(&bucket.name), text).unwrap_or_else(|error| {
                tracing::error!(bucket = bucket.name, %error, "cannot parse a stored bucket policy; it denies all requests until it is set again");
                Policy::deny_all()
            })
        };
        let policy = settings.policy.as_deref().map(|text| Arc::new(compile(text).stored_as(text).bound_at(bound)));
        settings.policy = settings.policy.map(|text| access::unmarked(&text).to_owned());
        BucketView { bucket: Arc::new(bucket), access: Arc::new(settings), policy, outdated, expired: false }
    }

    /// Whether versioning is enabled in every partition, and no suspension has begun.
    pub fn keeps_versions(&self) -> bool {
        self.bucket.setting.into_iter().chain([self.bucket.versioning]).all(|versioning| versioning == protocol::Versioning::Enabled)
    }

    pub(crate) fn expire_if(&mut self, is_too_old: bool) {
        self.expired |= is_too_old;
        self.outdated |= is_too_old;
    }

    /// The account that owns the bucket.
    pub fn owner(&self) -> AccountId {
        AccountId::of_bucket_owner(&self.bucket.owner)
    }
}

/// How a bucket policy that is [bound](Policy::bound_at) is stored. No valid policy begins with a digit.
pub(crate) fn bound_text(bound: u64, text: &str) -> String {
    format!("{bound}@{text}")
}

/// Undoes [`bound_text`]; 0 if the policy is not bound.
pub(crate) fn take_bound(stored: &mut String) -> u64 {
    let Some((bound, at)) = stored.find('@').and_then(|at| Some((stored[..at].parse().ok()?, at))) else { return 0 };
    stored.drain(..=at);
    bound
}
