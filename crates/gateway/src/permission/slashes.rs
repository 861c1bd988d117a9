//! Decides whether a request may have [the slash before its keys dropped](crate::leading_slash).
//!
//! Permissions see only the rewritten key, so a Deny of `bucket//private/*` would never apply. The scan of the store cannot
//! rule that out for a policy that is put later, or for that of a session.
//!
//! Always holds: no key is rewritten while a policy that could judge the request names a key with a leading slash. Nor is one rewritten
//! for a sender that means its keys exactly: it would store, compare or delete another object than the one that it has listed.

use std::sync::Arc;

use access::Caller;
use control::BucketView;
use runtime::time::now;
use s3s::dto::ObjectIdentifier;
use s3s::{S3Error, S3Result, s3_error};

use crate::auth::identity::{Identities, rights_unknown};
use crate::buckets::REPLY_TIMEOUT;
use crate::leading_slash::request::SlashedRequest;
use crate::leading_slash::{key, policies};

/// The sender of a request that the rule concerns. It has no `Debug`, because it holds a session token.
pub(super) struct SlashGuard {
    pub request: Arc<SlashedRequest>,
    pub identities: Identities,
    pub caller: Arc<Caller>,
    /// `None` if the request is anonymous.
    pub access_key: Option<String>,
    pub token: Option<String>,
    /// It carries the replica header, or comes through the admin port.
    pub means_exact_keys: bool,
}

impl SlashGuard {
    /// Refuses unless this sender's keys may be rewritten. [`check_bucket`] must follow for each bucket of the request.
    pub(super) async fn check(&self) -> S3Result<()> {
        if self.means_exact_keys || self.is_of_command().await? {
            return Err(s3_error!(
                InvalidRequest,
                "This node drops the slash before a key, so it takes no such key from replication, an import, a command or the console. \
                 Rename the key, or turn drop_leading_slash off."
            ));
        }
        self.request.rule.check_scan().await?;
        if self.session_policy().is_some_and(|text| policies::fault(&text).is_some()) {
            return Err(refusal("the session policy"));
        }
        // A root and an anonymous caller hold no policy.
        let account = self.caller.account().filter(|_| !self.caller.policies.is_empty());
        let Some((account, control)) = account.zip(self.identities.control()) else { return Ok(()) };
        // This copy is no older than the one that had the caller.
        let directory = control.directory(now() + REPLY_TIMEOUT).await.map_err(rights_unknown)?;
        if self.request.rule.has_slashed_policy(&directory, account) { Err(refusal("a policy for users and roles")) } else { Ok(()) }
    }

    /// Rewrites the keys of a DeleteObjects. One that is refused fails the whole request, since many clients ignore the errors in a 200.
    pub(super) async fn rewrite_deletions(&self, view: &BucketView, objects: &mut [ObjectIdentifier]) -> S3Result<()> {
        let mut is_any_rewritten = false;
        for object in objects {
            if let Some(key) = key::rewritten(&object.key)? {
                object.key = key;
                is_any_rewritten = true;
            }
        }
        if !is_any_rewritten {
            return Ok(());
        }
        self.check().await?;
        check_bucket(view)
    }

    async fn is_of_command(&self) -> S3Result<bool> {
        let Some(access_key) = &self.access_key else { return Ok(false) };
        self.identities.is_of_command(access_key, self.token.as_deref()).await
    }

    fn session_policy(&self) -> Option<String> {
        self.identities.sessions()?.keys.open(self.access_key.as_deref()?, self.token.as_deref()?)?.policy
    }
}

/// Refuses a request with a rewritten key if the policy of this bucket names a key with a leading slash.
pub(super) fn check_bucket(view: &BucketView) -> S3Result<()> {
    match view.access.policy.as_deref().and_then(policies::fault) {
        Some(_) => Err(refusal("the bucket policy")),
        None => Ok(()),
    }
}

/// It quotes nothing, because the caller may have no right to read the policy.
fn refusal(policy: &str) -> S3Error {
    s3_error!(
        AccessDenied,
        "This node drops the slash before a key, but {policy} names a key with such a slash. Remove the slash from the policy."
    )
}
