//! What the text of a refusal means. Older releases could not decode further variants of [`Error`], so the text carries it.

use crate::Error;
use crate::rows::bucket_access::refusals;

/// Replicated state, like the [`refusals`].
pub(crate) const NEEDS_AN_OWNER: &str = "an identity needs an owner now: use the `keepstone` of the release that the nodes run";

/// The refusals that a caller acts on. [`refusals`] explains those of buckets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    AclsDisabled,
    LockNeedsVersioning,
    ReplicationNeedsVersioning,
    TooManyTags,
    InvalidPrincipal,
    /// The cluster has accounts, so it creates no access key without one.
    NeedsAnOwner,
}

impl Error {
    pub fn reason(&self) -> Option<Reason> {
        let Error::Refused(why) = self else { return None };
        match why.as_str() {
            refusals::ACLS_DISABLED => Some(Reason::AclsDisabled),
            refusals::LOCK_NEEDS_VERSIONING => Some(Reason::LockNeedsVersioning),
            refusals::REPLICATION_NEEDS_VERSIONING => Some(Reason::ReplicationNeedsVersioning),
            refusals::TOO_MANY_TAGS => Some(Reason::TooManyTags),
            NEEDS_AN_OWNER => Some(Reason::NeedsAnOwner),
            _ => why.starts_with(refusals::INVALID_PRINCIPAL).then_some(Reason::InvalidPrincipal),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_released_texts_keep_their_reasons() {
        for (text, reason) in [
            ("a bucket whose ACLs are disabled grants nothing to others", Reason::AclsDisabled),
            ("object lock needs versioning to be enabled", Reason::LockNeedsVersioning),
            ("replication needs the bucket's versioning to be enabled", Reason::ReplicationNeedsVersioning),
            ("a bucket has at most 50 tags", Reason::TooManyTags),
            ("Invalid principal in policy: ann", Reason::InvalidPrincipal),
            ("an identity needs an owner now: use the `keepstone` of the release that the nodes run", Reason::NeedsAnOwner),
        ] {
            assert_eq!((Error::Refused(text.into()).reason(), Error::Unknown(text.into()).reason()), (Some(reason), None));
        }
    }
}
