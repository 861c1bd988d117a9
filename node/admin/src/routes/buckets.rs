//! Routes that describe buckets.
//!
//! Always holds: a user learns a fact only if its key may do the S3 action that reveals it. Neither a list nor its cursor names a bucket
//! of another account.

use super::tenants::{BUCKET_QUOTA, USAGE};
use crate::call::{Call, Outcome};
use crate::fault::Fault;
use crate::schema::Schema::{Flag, List, Object, OneOf, Text};
use crate::schema::{COUNT, Fields};
use crate::session::Rights;
use crate::state::{BRIEF_WAIT, soon};
use access::{AccountId, Acl, Action, Ask, Caller, CanonicalId, Facts, GivenValues, Policy, Resource};
use futures::future::join_all;
use node_operator::operator::{UsageScope, bucket_facts};
use placement::{BucketView, Directory};
use protocol::Versioning;
use runtime::time::now;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Buckets that are listed at a time, and whose settings are fetched at a time.
const LISTED_AT_ONCE: u32 = 1000;
const FETCHED_AT_ONCE: usize = 32;

pub const BUCKET: Fields = &[
    ("name", Text),
    ("account", Text),
    ("account_name?", Text),
    ("created_ms", COUNT),
    ("public?", Flag),
    ("public_write?", Flag),
    ("open_statements?", List(&COUNT)),
    ("versioning?", OneOf(&["off", "enabled", "suspended"])),
    USAGE,
    ("quota?", Object(BUCKET_QUOTA)),
];

struct Viewer {
    directory: Arc<Directory>,
    /// `None` for an operator, which sees everything.
    user: Option<(Arc<Caller>, GivenValues)>,
}

pub async fn list_buckets(call: &Call) -> Outcome {
    let (viewer, placement, prefix) = (Viewer::of(call).await?, call.operator().placement(), call.text("prefix"));
    let account = match (&viewer.user, call.optional("account")) {
        (Some(_), Some(_)) => return Err(Fault::forbidden("only an operator can choose the account")),
        (Some((caller, _)), None) => caller.account(),
        (None, Some(_)) => Some(call.account().await?),
        (None, None) => None,
    };
    let (mut after, mut views) = (call.text("after").to_owned(), Vec::new());
    'pages: loop {
        let mut page = placement.list_buckets(&after, LISTED_AT_ONCE, soon()).await?;
        let Some(last) = page.last() else { break };
        after = last.name.clone();
        page.retain(|bucket| bucket.name.starts_with(prefix) && account.is_none_or(|id| id == AccountId::of_bucket_owner(&bucket.owner)));
        for some in page.chunks(FETCHED_AT_ONCE) {
            let fetches: Vec<_> = some.iter().map(|bucket| placement.bucket_view(&bucket.name, soon())).collect();
            for fetched in join_all(fetches).await {
                match fetched {
                    Err(placement::Error::NoSuchBucket) => {}
                    fetched => views.extend(Some(fetched?).filter(|view| viewer.sees(view))),
                }
            }
            if views.len() > call.limit() {
                break 'pages;
            }
        }
    }
    call.page(&["name"], viewer.describe(call, &views).await)
}

pub async fn get_bucket(call: &Call) -> Outcome {
    let (viewer, view) = (Viewer::of(call).await?, call.operator().placement().bucket_view_now(call.text("bucket"), soon()).await?);
    if !viewer.sees(&view) {
        return Err(Fault::forbidden("this key may not list the bucket"));
    }
    Ok(viewer.describe(call, &[view]).await.remove(0))
}

impl Viewer {
    async fn of(call: &Call) -> Result<Viewer, Fault> {
        let user = match &call.session().rights {
            Rights::User(caller) => Some((caller.clone(), call.state.gateway()?.circumstances(&call.client, &call.headers).1)),
            Rights::Operator(_) => None,
        };
        Ok(Viewer { directory: call.operator().placement().directory(soon()).await?, user })
    }

    fn may(&self, action: Action, view: Option<&BucketView>) -> bool {
        let Some((caller, values)) = &self.user else { return true };
        let resource = view.map_or(Resource::All, |view| Resource::Bucket(&view.bucket.name));
        let facts = Facts { bucket: view.map(|view| bucket_facts(view, &self.directory)), object: None };
        view.is_none_or(|view| !view.outdated) && access::decide(caller, &Ask { action, resource, values }, &facts).allowed
    }

    fn is_insider(&self, view: &BucketView) -> bool {
        self.user.as_ref().is_none_or(|(caller, _)| caller.account() == Some(view.owner()))
    }

    fn sees(&self, view: &BucketView) -> bool {
        (self.is_insider(view) && self.may(Action::ListAllMyBuckets, None)) || self.may(Action::ListBucket, Some(view))
    }

    async fn describe(&self, call: &Call, views: &[BucketView]) -> Vec<Value> {
        // Usage sums up what these list.
        let listings = [Action::ListBucket, Action::ListBucketVersions, Action::ListBucketMultipartUploads];
        let is_counted = |view: &BucketView| self.is_insider(view) && listings.iter().all(|action| self.may(*action, Some(view)));
        let counted = UsageScope::Buckets(views.iter().filter(|view| is_counted(view)).map(|view| view.bucket.name.clone()).collect());
        let report = call.operator().usage(&counted, now() + 2 * BRIEF_WAIT).await;
        let used: BTreeMap<&str, _> = report.iter().flat_map(|report| &report.buckets).map(|one| (one.name.as_str(), one)).collect();
        let describe = |view: &BucketView| {
            let (bucket, owner, may) = (&view.bucket, view.owner().to_string(), |action| self.may(action, Some(view)));
            let versioning = match bucket.versioning {
                Versioning::Unversioned => "off",
                Versioning::Enabled => "enabled",
                Versioning::Suspended => "suspended",
            };
            let is_public = (may(Action::GetBucketPolicyStatus) && may(Action::GetBucketAcl)).then(|| self.is_public(view));
            json!({
                "name": bucket.name,
                "account": owner,
                "account_name": self.directory.account(view.owner()).filter(|_| self.is_insider(view)).map(|account| account.name.clone()),
                "created_ms": bucket.created_ms,
                "public": is_public,
                "public_write": (is_public.is_some() && may(Action::GetBucketPolicy)).then(|| self.is_publicly_writable(view)),
                "open_statements": may(Action::GetBucketPolicy).then(|| self.open_statements(view)),
                "versioning": may(Action::GetBucketVersioning).then_some(versioning),
                "usage": used.get(bucket.name.as_str()).filter(|used| used.account == owner).map(|used| &used.usage),
                "quota": is_counted(view).then(|| self.directory.bucket_quota(bucket.id)),
            })
        };
        views.iter().map(describe).collect()
    }

    fn is_public(&self, view: &BucketView) -> bool {
        self.grants(view, Policy::is_public, Acl::is_public)
    }

    fn is_publicly_writable(&self, view: &BucketView) -> bool {
        self.grants(view, Policy::is_publicly_writable, Acl::is_publicly_writable)
    }

    /// Whether its policy or ACL has such a public grant, and no block overrides that. The ACLs of objects are not looked at.
    fn grants(&self, view: &BucketView, by_policy: fn(&Policy) -> bool, by_acl: fn(&Acl) -> bool) -> bool {
        let facts = bucket_facts(view, &self.directory);
        (facts.policy.is_some_and(by_policy) && !facts.block.restrict_public_buckets)
            || (facts.ownership.acls_count() && by_acl(facts.acl) && !facts.block.ignore_public_acls)
    }

    fn open_statements(&self, view: &BucketView) -> Vec<usize> {
        let (facts, canonical) = (bucket_facts(view, &self.directory), CanonicalId::of(self.directory.cluster(), view.owner()));
        facts.policy.map(|policy| policy.open_statements(facts.block, facts.owner, &canonical)).unwrap_or_default()
    }
}
