//! The result of completing an upload, and its encoding.

use protocol::{RankedId, Record, VersionId};
use serde::{Deserialize, Serialize};

use crate::Extra;

/// What Complete made.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(from = "EncodedCompletion", into = "EncodedCompletion")]
pub struct CompletedUpload {
    pub record: Record,
    /// Versioning was set at some time, so clients see version ids.
    pub versioned: bool,
    /// Only if `versioned`, in a ranked bucket.
    pub ranked: Option<RankedId>,
}

impl CompletedUpload {
    pub(crate) fn new(record: Record, versioned: bool, extra: &Extra) -> CompletedUpload {
        CompletedUpload { record, versioned, ranked: extra.ranked.as_ref().filter(|_| versioned).map(|facts| facts.id) }
    }

    /// How requests name the version.
    pub fn version_id(&self) -> VersionId {
        if self.record.null { VersionId::Null } else { self.ranked.map_or(VersionId::Numbered(self.record.revision), VersionId::Ranked) }
    }
}

#[derive(Serialize, Deserialize)]
struct EncodedCompletion(Record, CompletionTail);

/// Older releases read this as the flag `versioned`.
#[derive(Serialize, Deserialize)]
enum CompletionTail {
    Unversioned,
    Versioned,
    Ranked(RankedId),
}

impl From<CompletedUpload> for EncodedCompletion {
    fn from(CompletedUpload { record, versioned, ranked }: CompletedUpload) -> EncodedCompletion {
        let unranked = if versioned { CompletionTail::Versioned } else { CompletionTail::Unversioned };
        EncodedCompletion(record, ranked.map_or(unranked, CompletionTail::Ranked))
    }
}

impl From<EncodedCompletion> for CompletedUpload {
    fn from(EncodedCompletion(record, tail): EncodedCompletion) -> CompletedUpload {
        let ranked = if let CompletionTail::Ranked(id) = tail { Some(id) } else { None };
        CompletedUpload { record, versioned: !matches!(tail, CompletionTail::Unversioned), ranked }
    }
}
