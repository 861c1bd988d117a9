//! One event, as it waits in a partition.

use std::mem::discriminant;
use std::net::IpAddr;

use protocol::{BucketId, ClassName, Revision, VersionId};
use serde::{Deserialize, Serialize};

/// What happened to an object. Stored: new kinds go at the end.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum EventKind {
    Put,
    Posted,
    Copied,
    Completed,
    Deleted,
    DeletedBehindMarker,
    Expired,
    ExpiredBehindMarker,
    TagsPut,
    TagsDeleted,
    AclPut,
    /// A lifecycle gave it this class.
    Transitioned(ClassName),
    RestoreBegun,
    /// It can be read until this cluster time, in milliseconds since 1970.
    Restored {
        class: ClassName,
        until_ms: u64,
    },
    RestoreEnded,
}

const NAMES: [(EventKind, &str); 15] = [
    (EventKind::Put, "ObjectCreated:Put"),
    (EventKind::Posted, "ObjectCreated:Post"),
    (EventKind::Copied, "ObjectCreated:Copy"),
    (EventKind::Completed, "ObjectCreated:CompleteMultipartUpload"),
    (EventKind::Deleted, "ObjectRemoved:Delete"),
    (EventKind::DeletedBehindMarker, "ObjectRemoved:DeleteMarkerCreated"),
    (EventKind::Expired, "LifecycleExpiration:Delete"),
    (EventKind::ExpiredBehindMarker, "LifecycleExpiration:DeleteMarkerCreated"),
    (EventKind::TagsPut, "ObjectTagging:Put"),
    (EventKind::TagsDeleted, "ObjectTagging:Delete"),
    (EventKind::AclPut, "ObjectAcl:Put"),
    (EventKind::Transitioned(ClassName::Glacier), "LifecycleTransition"),
    (EventKind::RestoreBegun, "ObjectRestore:Post"),
    (EventKind::Restored { class: ClassName::Glacier, until_ms: 0 }, "ObjectRestore:Completed"),
    (EventKind::RestoreEnded, "ObjectRestore:Delete"),
];

impl EventKind {
    /// One kind of each name.
    pub fn all() -> impl Iterator<Item = EventKind> {
        NAMES.into_iter().map(|(kind, _)| kind)
    }

    /// S3's name, without `s3:`.
    pub fn name(self) -> &'static str {
        NAMES.into_iter().find(|(kind, _)| discriminant(kind) == discriminant(&self)).expect("every kind has a name").1
    }

    /// Whether `pattern` is this kind's name, or that of its family, as in `s3:ObjectCreated:*`.
    pub fn is_named_by(self, pattern: &str) -> bool {
        let Some(pattern) = pattern.strip_prefix("s3:") else { return false };
        pattern == self.name() || pattern.strip_suffix(":*") == self.name().split(':').next()
    }

    pub(super) fn is_removal(self) -> bool {
        matches!(self, EventKind::Deleted | EventKind::DeletedBehindMarker | EventKind::Expired | EventKind::ExpiredBehindMarker)
    }
}

/// What only the gateway knows about a change. It is shown in the event. The texts are empty for the store's own changes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Origin {
    /// Set where the command does not tell the kind: a copy and a form commit as a PUT does.
    pub kind: Option<EventKind>,
    /// Milliseconds since 1970 by the gateway's clock.
    pub time_ms: u64,
    pub requester: String,
    pub source: Option<IpAddr>,
    pub request_id: String,
}

/// An event. It is complete in itself, because it may outlive its object, rule and bucket.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Event {
    /// Of the change. It orders the events of one key.
    pub revision: Revision,
    pub kind: EventKind,
    /// The id of the rule that matched.
    pub rule: String,
    pub bucket: BucketId,
    pub bucket_name: String,
    pub key: String,
    /// `None` if versioning was never set.
    pub version: Option<VersionId>,
    /// Bytes and ETag. `None` for a removal.
    pub object: Option<(u64, String)>,
    pub origin: Origin,
}
