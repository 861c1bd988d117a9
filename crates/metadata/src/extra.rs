//! The extra facts of rows, and the terms of commands: all that format version 1 has no place for.
//!
//! The order of fields is a disk format and never changes.

use access::{AccountId, Acl};
use protocol::encryption::{Envelope, Salt};
use protocol::{Record, Revision};
use serde::{Deserialize, Serialize};

use crate::lock::{Lock, Time};

/// Extra facts of a version, an upload or a part. The default takes no byte: private to the bucket's owner, plain and unlocked.
///
/// They are encoded before the value that they belong to. A field of this type is therefore `#[serde(skip)]`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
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
}

impl Extra {
    /// What a listing shows: owner and initiator. The rest may be large.
    pub(crate) fn listed(self) -> Extra {
        let initiator = self.initiator.map(|initiator| Box::new(Initiator { headers: Vec::new(), ..*initiator }));
        Extra { acl: Acl { owner: self.acl.owner, grants: None }, initiator, ..Extra::default() }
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
