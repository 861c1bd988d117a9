//! Accounts as S3's documents name them: by canonical id, display name and email address.

use std::sync::Arc;

use access::{AccountId, Acl, CanonicalId};
use control::{BucketView, Directory};
use s3s::dto::{Initiator, Owner};
use s3s::{S3Result, s3_error};

use crate::error::details::invalid_argument;

/// The id that the first account had before there were others. Clients may have kept it in an ACL.
const FORMER_ID: &str = "keepstone";

/// The accounts at one moment.
pub(crate) struct Owners(pub Arc<Directory>);

impl Owners {
    /// An account that was removed has no display name.
    pub(crate) fn shown(&self, account: AccountId) -> Owner {
        let id = CanonicalId::of(self.0.cluster(), account).to_string();
        Owner { id: Some(id), display_name: self.0.account(account).map(|account| account.name.clone()) }
    }

    /// The owner of a version or an upload that has this ACL.
    pub(crate) fn of_object(&self, view: &BucketView, acl: &Acl) -> Owner {
        self.shown(owner_of(view, acl))
    }

    /// A root is shown as its account, a user or session by its ARN.
    pub(crate) fn initiator(&self, view: &BucketView, initiator: Option<&metadata::Initiator>) -> Initiator {
        if let Some((arn, (_, name))) = initiator.and_then(|initiator| Some((&initiator.arn, initiator.arn.split_once('/')?))) {
            return Initiator { id: Some(arn.clone()), display_name: Some(name.to_owned()) };
        }
        let Owner { id, display_name } = self.shown(initiator.map_or(view.owner(), |initiator| initiator.account));
        Initiator { id, display_name }
    }

    /// 400 `InvalidArgument` if no account has this canonical id.
    pub(crate) fn by_id(&self, id: &str) -> S3Result<AccountId> {
        let found = CanonicalId::parse(id).and_then(|id| self.0.account_by_canonical_id(&id)).map(|account| account.id);
        found.or((id == FORMER_ID).then_some(AccountId::FIRST)).ok_or_else(|| invalid_argument("CanonicalUser/ID", id, "Invalid id"))
    }

    /// 400 `UnresolvableGrantByEmailAddress` if no account has this address.
    pub(crate) fn by_email(&self, email: &str) -> S3Result<AccountId> {
        let unknown = || s3_error!(UnresolvableGrantByEmailAddress, "No account has the email address that you provided.");
        self.0.account_by_email(email).map(|account| account.id).ok_or_else(unknown)
    }
}

/// While ACLs are off, the bucket's owner owns everything, whatever is stored.
pub(crate) fn owner_of(view: &BucketView, acl: &Acl) -> AccountId {
    if view.access.ownership_in_force().acls_count() { acl.owner_or(view.owner()) } else { view.owner() }
}
