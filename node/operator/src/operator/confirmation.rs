//! The review of permissions after a recovery of the root group. It may have lost the command that withdrew a right, so no right counts
//! until an operator confirms them all.

use super::{ListedAccount, ListedProvider, ListedRole, Operator};
use access::AccountId;
use control::client::takeover::UnfinishedTakeover;
use control::{AccessPart, BucketAccess, Error};
use runtime::time::Instant;
use serde_json::json;
use std::sync::Arc;

/// What a confirmation would put in force, besides the [settings of each bucket](Operator::bucket_permissions).
#[derive(Clone, Debug)]
pub struct UnconfirmedPermissions {
    pub accounts: Vec<ListedAccount>,
    pub roles: Vec<ListedRole>,
    pub providers: Vec<ListedProvider>,
}

/// What a bucket allows.
#[derive(Clone, Debug)]
pub struct BucketPermissions {
    pub owner: AccountId,
    /// Its ACL or its policy is public, whether or not a public access block overrides that.
    pub is_public: bool,
    /// Its ACL has a grantee other than the owner.
    pub grants_to_others: bool,
    pub settings: Arc<BucketAccess>,
}

impl Operator {
    /// The permissions that wait for a confirmation; `None` if they are in force.
    #[runtime::boxed]
    pub async fn unconfirmed_permissions(&self, deadline: Instant) -> Result<Option<UnconfirmedPermissions>, Error> {
        let directory = self.control.directory_now(deadline).await?;
        Ok(directory.trusted().is_err().then(|| UnconfirmedPermissions {
            accounts: ListedAccount::all(&directory),
            roles: ListedRole::all(&directory),
            providers: ListedProvider::all(&directory),
        }))
    }

    /// The permissions of the bucket `name`, confirmed or not, or [`Error::NoSuchBucket`].
    #[runtime::boxed]
    pub async fn bucket_permissions(&self, name: &str, deadline: Instant) -> Result<BucketPermissions, Error> {
        let view = self.control.bucket_view_now(name, deadline).await?;
        Ok(BucketPermissions {
            owner: view.owner(),
            is_public: view.access.acl.is_public() || view.policy.as_ref().is_some_and(|policy| policy.is_public()),
            grants_to_others: !view.access.acl.grants_only_to(view.owner()),
            settings: view.access,
        })
    }

    /// Replaces a bucket's policy by one that denies everything, until a root of its account sets another. The former policy is lost.
    #[runtime::boxed]
    pub async fn close_bucket(&self, name: &str, deadline: Instant) -> Result<(), Error> {
        let id = self.control.bucket_now(name, deadline).await?.id;
        let resources = [format!("arn:aws:s3:::{name}"), format!("arn:aws:s3:::{name}/*")];
        let denial = json!({ "Sid": "ClosedAfterRecovery", "Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": resources });
        let policy = json!({ "Version": "2012-10-17", "Statement": [denial] }).to_string();
        self.control.set_bucket_access(name, id, AccessPart::Policy(Some(policy)), deadline).await.map(drop)
    }

    /// The backup whose takeover has begun and not ended, for people. Some of its rights and restrictions are missing then.
    #[runtime::boxed]
    pub async fn unfinished_takeover(&self, deadline: Instant) -> Result<Option<String>, Error> {
        Ok(UnfinishedTakeover::of(&*self.control.directory_now(deadline).await?).map(|takeover| takeover.source.clone()))
    }

    /// Puts the permissions in force again, and gives up an unfinished takeover. Safe to repeat.
    #[runtime::boxed]
    pub async fn confirm_permissions(&self, deadline: Instant) -> Result<(), Error> {
        self.control.end_takeover(deadline).await?;
        self.control.confirm_permissions(deadline).await
    }
}
