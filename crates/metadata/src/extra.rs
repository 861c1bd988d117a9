//! The extra facts of rows, and the terms of commands: all that format version 1 has no place for.
//!
//! The order of fields is a disk format and never changes.

use access::{AccountId, Acl};
use protocol::encryption::{Envelope, Salt};
use protocol::{ClassName, Record, Revision};
use serde::{Deserialize, Serialize, Serializer};

use crate::lock::{Lock, Time};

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
}

impl Serialize for Extra {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Extra { acl, encryption, lock, initiator, salt, class, restored_until_ms } = self;
        let tail = match *salt {
            salt if self.has_class() => ExtraTail::WithClass(salt, *class, *restored_until_ms),
            Some(salt) => ExtraTail::Salt(salt),
            None => ExtraTail::Empty,
        };
        (acl, encryption, lock, initiator, tail).serialize(serializer)
    }
}

impl From<StoredExtra> for Extra {
    fn from(StoredExtra(acl, encryption, lock, initiator, tail): StoredExtra) -> Extra {
        let (salt, class, restored_until_ms) = match tail {
            ExtraTail::Empty => (None, ClassName::Standard, None),
            ExtraTail::Salt(salt) => (Some(salt), ClassName::Standard, None),
            ExtraTail::WithClass(salt, class, restored_until_ms) => (salt, class, restored_until_ms),
        };
        Extra { acl, encryption, lock, initiator, salt, class, restored_until_ms }
    }
}

impl Extra {
    /// Whether clients may not read the version until they restore it.
    pub fn needs_restore(&self) -> bool {
        self.class.is_archive() && self.restored_until_ms.is_none()
    }

    /// Whether it has facts that came with storage classes.
    pub(crate) fn has_class(&self) -> bool {
        self.class != ClassName::Standard || self.restored_until_ms.is_some()
    }

    /// What a listing shows: owner, initiator, class and restore. The rest may be large.
    pub(crate) fn listed(self) -> Extra {
        let initiator = self.initiator.map(|initiator| Box::new(Initiator { headers: Vec::new(), ..*initiator }));
        Extra {
            acl: Acl { owner: self.acl.owner, grants: None },
            initiator,
            class: self.class,
            restored_until_ms: self.restored_until_ms,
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
pub struct Terms {
    /// Of the row that `Put`, `CreateUpload` or `PutPart` makes. Other commands refuse any but the default.
    pub extra: Extra,
    /// For commands that make, change or delete a version. Others refuse it.
    pub guard: Option<Guard>,
    /// Without it, a command whose result depends on the time fails with [`crate::Error::NeedsTime`].
    pub time: Option<Time>,
    /// The caller asked to bypass Governance retention, and may.
    pub bypass: bool,
    /// Without it, a change in a bucket with event rules fails with [`crate::Error::NeedsOrigin`].
    pub origin: Option<Box<crate::events::Origin>>,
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
