//! The operator's commands for buckets.
//!
//! Always holds: there is no second way to change a bucket. A node makes each change as an S3 request of the account's root, so S3's
//! rules for names, quotas, policies and emptiness apply.

use super::{Error, Operator, bucket_facts};
use crate::admin_rpc::{AdminQuestion, BucketRequest, S3Refusal};
use access::{AccountId, Acl, Policy};
use control::directory::tenants::Quota;
use control::{BucketView, Directory};
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use node_health::usage::{Usage, UsageScope};
use node_local::discovery;
use protocol::{NodeId, Versioning};
use runtime::time::now;
use serde::Serialize;
use std::time::Duration;

/// Buckets whose settings are fetched at a time.
const FETCHED_AT_ONCE: usize = 32;
/// The longest wait for a change. A gateway has given up or ended it by then.
pub(super) const CHANGE_WAIT: Duration = Duration::from_secs(60);

/// A bucket with its usage and main settings. The names of its fields are those of `--json` and of the admin API.
#[derive(Clone, Debug, Serialize)]
pub struct BucketSummary {
    pub name: String,
    /// Its owner's number, in 12 digits.
    pub account: String,
    /// `None` if that account no longer exists.
    pub account_name: Option<String>,
    pub created_ms: u64,
    /// Its policy or ACL grants something to everybody, and no block overrides that. The ACLs of objects are not looked at.
    pub public: bool,
    /// The same for a right to write.
    pub public_write: bool,
    /// `off`, `enabled` or `suspended`.
    pub versioning: &'static str,
    pub object_lock: bool,
    pub default_encryption: bool,
    /// `None`: a partition did not answer.
    pub usage: Option<Usage>,
    pub quota: Quota,
}

impl BucketSummary {
    /// The bucket of `view`, with its `usage` if that is known.
    pub fn of(view: &BucketView, directory: &Directory, usage: Option<Usage>) -> BucketSummary {
        let facts = bucket_facts(view, directory);
        let grants = |by_policy: fn(&Policy) -> bool, by_acl: fn(&Acl) -> bool| {
            (facts.policy.is_some_and(by_policy) && !facts.block.restrict_public_buckets)
                || (facts.ownership.acls_count() && by_acl(facts.acl) && !facts.block.ignore_public_acls)
        };
        BucketSummary {
            name: view.bucket.name.clone(),
            account: view.owner().to_string(),
            account_name: directory.account(view.owner()).map(|account| account.name.clone()),
            created_ms: view.bucket.created_ms,
            public: grants(Policy::is_public, Acl::is_public),
            public_write: grants(Policy::is_publicly_writable, Acl::is_publicly_writable),
            versioning: match view.bucket.versioning {
                Versioning::Unversioned => "off",
                Versioning::Enabled => "enabled",
                Versioning::Suspended => "suspended",
            },
            object_lock: view.access.lock.is_some(),
            default_encryption: view.access.encryption.is_some(),
            usage,
            quota: directory.bucket_quota(view.bucket.id),
        }
    }
}

impl Operator {
    /// The buckets in `scope`, by name. Each step may take `wait`. [`Error::NotFound`] if `scope` is one bucket that does not exist.
    #[runtime::boxed]
    pub async fn bucket_summaries(&self, scope: &UsageScope, wait: Duration) -> Result<Vec<BucketSummary>, Error> {
        let used = self.usage(scope, now() + wait).await?.buckets;
        let (directory, mut summaries) = (self.control.directory_now(now() + wait).await?, Vec::new());
        for some in used.chunks(FETCHED_AT_ONCE) {
            let fetches: Vec<_> = some.iter().map(|bucket| self.control.bucket_view_now(&bucket.name, now() + wait)).collect();
            for (fetched, bucket) in join_all(fetches).await.into_iter().zip(some) {
                match fetched {
                    Err(control::Error::NoSuchBucket) => {}
                    fetched => summaries.push(BucketSummary::of(&fetched?, &directory, bucket.usage.clone())),
                }
            }
        }
        Ok(summaries)
    }

    /// Creates a private bucket. [`Error::Invalid`] if it exists, or S3 refuses it. After [`Error::Incomplete`] it may exist. Each query
    /// may take `wait`, and the change a minute.
    #[runtime::boxed]
    pub async fn create_bucket(&self, account: AccountId, name: &str, object_lock: bool, wait: Duration) -> Result<(), Error> {
        // S3's first region would answer as if it had just been created.
        match self.control.bucket_now(name, now() + wait).await {
            Ok(_) => Err(Error::Invalid(format!("the bucket {name} exists already: see `keepstone bucket show {name}`"))),
            Err(control::Error::NoSuchBucket) => self.request(account, name, BucketRequest::Create { object_lock }, wait).await,
            Err(error) => Err(error.into()),
        }
    }

    /// Enables or suspends versioning. Fails as [`Self::remove_bucket`] does.
    #[runtime::boxed]
    pub async fn set_bucket_versioning(&self, name: &str, enabled: bool, wait: Duration) -> Result<(), Error> {
        self.request(self.fetch_owner(name, wait).await?, name, BucketRequest::SetVersioning { enabled }, wait).await
    }

    /// Removes an empty bucket. [`Error::NotFound`] if there is none, and [`Error::Invalid`] if S3 refuses. After [`Error::Incomplete`]
    /// the change may still take effect. Each query may take `wait`, and the change a minute.
    #[runtime::boxed]
    pub async fn remove_bucket(&self, name: &str, wait: Duration) -> Result<(), Error> {
        self.request(self.fetch_owner(name, wait).await?, name, BucketRequest::Remove, wait).await
    }

    pub(super) async fn fetch_owner(&self, name: &str, wait: Duration) -> Result<AccountId, Error> {
        match self.control.bucket_now(name, now() + wait).await {
            Err(control::Error::NoSuchBucket) => Err(Error::NotFound(format!("there is no bucket {name:?}: see `keepstone bucket list`"))),
            found => Ok(AccountId::of_bucket_owner(&found?.owner)),
        }
    }

    /// Sends the request once, to one node: a second try could not tell what the first has done.
    async fn request(&self, account: AccountId, name: &str, request: BucketRequest, wait: Duration) -> Result<(), Error> {
        let (node, question) = (self.find_gateway(wait).await?, AdminQuestion::Bucket { account, name: name.to_owned(), request });
        let answer: Result<(), S3Refusal> = question.ask(&self.view.rpc, node, now() + CHANGE_WAIT).await.map_err(unknown)?;
        answer.map_err(|refusal| explain(refusal, name))
    }

    /// The first node to say that it serves S3.
    async fn find_gateway(&self, wait: Duration) -> Result<NodeId, Error> {
        let mut asked = FuturesUnordered::new();
        for node in discovery::sample(&Vec::from_iter(self.known_nodes())) {
            asked.push(async move { self.s3_port(node, now() + wait).await.map(|_| node) });
        }
        let mut why = "no node is known".to_owned();
        while let Some(answer) = asked.next().await {
            match answer {
                Ok(node) => return Ok(node),
                Err(error) => why = error,
            }
        }
        Err(control::Error::Unavailable(format!("no node serves S3 ({why}): see `keepstone status`")).into())
    }
}

fn unknown(why: String) -> Error {
    Error::Incomplete(format!("{why}. The change may have been made: see `keepstone bucket list`"))
}

pub(super) fn explain(S3Refusal { status, code, message }: S3Refusal, name: &str) -> Error {
    let message = message.trim_end_matches('.');
    match code.as_str() {
        _ if status >= 500 => unknown(message.to_owned()),
        "BucketNotEmpty" => {
            Error::Invalid(format!("{message}. `keepstone bucket show {name}` counts its objects, old versions and delete markers"))
        }
        "AccessDenied" => Error::Invalid(format!("{message}. The bucket's policy may deny this even to the root of its account")),
        _ => Error::Invalid(message.to_owned()),
    }
}
