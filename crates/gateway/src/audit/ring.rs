//! [`AuditRing`]: one of the three parts of a node's audit stream, and the rule that chooses it for a request.
//!
//! Always holds: a request that was refused never gets into the ring of deletions. Unless the mode is `all`, a stranger's gets into none.

use serde::{Deserialize, Serialize};

use super::settings::AuditMode;

/// Each ring has its own space, so that a flood of uploads displaces no rarer record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AuditRing {
    /// Only what authenticated operators do.
    Administration,
    /// Deleted keys and versions, and changes of buckets.
    Deletions,
    /// Everything else.
    Requests,
}

/// What a request asks for, as far as the choice of a ring depends on it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RequestEffect {
    /// It deletes an object, or changes a bucket itself.
    Deletion,
    /// Any other change, or a call of STS or IAM.
    Change,
    /// A read, or a step of an upload before its completion.
    Minor,
}

impl AuditRing {
    /// In the order of their numbers.
    pub const ALL: [AuditRing; 3] = [AuditRing::Administration, AuditRing::Deletions, AuditRing::Requests];

    pub fn name(self) -> &'static str {
        match self {
            AuditRing::Administration => "administration",
            AuditRing::Deletions => "deletions",
            AuditRing::Requests => "requests",
        }
    }

    /// Its part of the bytes of all three.
    pub(super) fn share(self, bytes: u64) -> u64 {
        if self == AuditRing::Requests { bytes / 2 } else { bytes / 4 }
    }

    pub(super) fn is_recorded(self, mode: AuditMode) -> bool {
        self == AuditRing::Administration || mode != AuditMode::Off
    }
}

impl RequestEffect {
    /// The ring of such a request, if it is recorded. `may_have_happened` is also true if it was interrupted or failed inside the store.
    pub(crate) fn ring(self, mode: AuditMode, is_verified: bool, may_have_happened: bool) -> Option<AuditRing> {
        match self {
            _ if mode == AuditMode::Off => None,
            RequestEffect::Deletion if may_have_happened => Some(AuditRing::Deletions),
            RequestEffect::Deletion | RequestEffect::Change if is_verified || may_have_happened => Some(AuditRing::Requests),
            _ => (mode == AuditMode::All).then_some(AuditRing::Requests),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_may_have_happened_displaces_a_deletion_and_strangers_displace_nothing() {
        let (deletions, requests) = (Some(AuditRing::Deletions), Some(AuditRing::Requests));
        for (effect, is_verified, may_have_happened, by_default) in [
            (RequestEffect::Deletion, true, true, deletions),
            (RequestEffect::Deletion, false, true, deletions),
            (RequestEffect::Deletion, true, false, requests),
            (RequestEffect::Deletion, false, false, None),
            (RequestEffect::Change, false, true, requests),
            (RequestEffect::Change, true, false, requests),
            (RequestEffect::Change, false, false, None),
            (RequestEffect::Minor, true, true, None),
        ] {
            let rings = [AuditMode::Off, AuditMode::Changes, AuditMode::All].map(|mode| effect.ring(mode, is_verified, may_have_happened));
            assert_eq!(rings, [None, by_default, by_default.or(requests)], "{effect:?} {is_verified} {may_have_happened}");
        }
    }
}
