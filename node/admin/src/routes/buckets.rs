//! Routes that describe buckets.
//!
//! Always holds: a user learns a fact only if its key may do the S3 action that reveals it. Neither a list nor its cursor names a bucket
//! of another account.

use super::tenants::{QUOTA, USAGE};
use crate::call::{Call, Outcome, Page};
use crate::fault::Fault;
use crate::schema::Schema::{Flag, List, Object, OneOf, Text};
use crate::schema::{COUNT, Fields};
use crate::session::Rights;
use crate::state::{ANSWER_WAIT, BRIEF_WAIT};
use access::{AccountId, Action, Ask, Caller, CanonicalId, Facts, GivenValues, Resource};
use control::directory::tenants::Quota;
use control::{BucketView, Directory};
use futures::future::join_all;
use node_health::usage::{Usage, UsageScope};
use node_operator::operator::{BucketSummary, bucket_facts};
use runtime::time::now;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Buckets that are listed at a time, and whose settings are fetched at a time.
const LISTED_AT_ONCE: u32 = 1000;
const FETCHED_AT_ONCE: usize = 32;

pub(super) const BUCKET: Fields = &[
    ("name", Text),
    ("account", Text),
    ("account_name?", Text),
    ("created_ms", COUNT),
    ("public?", Flag),
    ("public_write?", Flag),
    ("open_statements?", List(&COUNT)),
    ("versioning?", OneOf(&["off", "enabled", "suspended"])),
    USAGE,
    ("quota?", Object(QUOTA)),
];

/// What the caller may not learn is `None`.
#[derive(Serialize)]
pub(super) struct BucketRow {
    name: String,
    account: String,
    account_name: Option<String>,
    created_ms: u64,
    public: Option<bool>,
    public_write: Option<bool>,
    open_statements: Option<Vec<usize>>,
    versioning: Option<&'static str>,
    usage: Option<Usage>,
    quota: Option<Quota>,
}

struct Viewer {
    directory: Arc<Directory>,
    /// `None` for an operator, which sees everything.
    user: Option<(Arc<Caller>, GivenValues)>,
}

pub(super) async fn list_buckets(call: &Call) -> Outcome<Page<BucketRow>> {
    let (viewer, control, prefix) = (Viewer::of(call).await?, call.operator().control(), call.text("prefix"));
    let account = match (&viewer.user, call.optional("account")) {
        (Some(_), Some(_)) => return Err(Fault::forbidden("only an operator can choose the account")),
        (Some((caller, _)), None) => caller.account(),
        (None, Some(_)) => Some(call.account().await?),
        (None, None) => None,
    };
    let (mut after, mut views) = (call.text("after").to_owned(), Vec::new());
    'pages: loop {
        let mut page = control.list_buckets(&after, LISTED_AT_ONCE, now() + ANSWER_WAIT).await?;
        let Some(last) = page.last() else { break };
        after = last.name.clone();
        page.retain(|bucket| bucket.name.starts_with(prefix) && account.is_none_or(|id| id == AccountId::of_bucket_owner(&bucket.owner)));
        for some in page.chunks(FETCHED_AT_ONCE) {
            let fetches: Vec<_> = some.iter().map(|bucket| control.bucket_view(&bucket.name, now() + ANSWER_WAIT)).collect();
            for fetched in join_all(fetches).await {
                match fetched {
                    Err(control::Error::NoSuchBucket) => {}
                    fetched => views.extend(Some(fetched?).filter(|view| viewer.sees(view))),
                }
            }
            if views.len() > call.limit() {
                break 'pages;
            }
        }
    }
    let rows = viewer.describe(call, &views).await;
    Ok(call.page(rows, |row| row.name.clone()))
}

pub(super) async fn get_bucket(call: &Call) -> Outcome<BucketRow> {
    let (viewer, view) =
        (Viewer::of(call).await?, call.operator().control().bucket_view_now(call.text("bucket"), now() + ANSWER_WAIT).await?);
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
        Ok(Viewer { directory: call.operator().control().directory(now() + ANSWER_WAIT).await?, user })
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

    async fn describe(&self, call: &Call, views: &[BucketView]) -> Vec<BucketRow> {
        // Usage sums up what these list.
        let listings = [Action::ListBucket, Action::ListBucketVersions, Action::ListBucketMultipartUploads];
        let is_counted = |view: &BucketView| self.is_insider(view) && listings.iter().all(|action| self.may(*action, Some(view)));
        let counted = UsageScope::Buckets(views.iter().filter(|view| is_counted(view)).map(|view| view.bucket.name.clone()).collect());
        let report = call.operator().usage(&counted, now() + 2 * BRIEF_WAIT).await;
        let used: BTreeMap<&str, _> = report.iter().flat_map(|report| &report.buckets).map(|one| (one.name.as_str(), one)).collect();
        let describe = |view: &BucketView| {
            let (bucket, may) = (BucketSummary::of(view, &self.directory, None), |action| self.may(action, Some(view)));
            let is_public = (may(Action::GetBucketPolicyStatus) && may(Action::GetBucketAcl)).then_some(bucket.public);
            BucketRow {
                name: bucket.name.clone(),
                account: bucket.account.clone(),
                account_name: bucket.account_name.clone().filter(|_| self.is_insider(view)),
                created_ms: bucket.created_ms,
                public: is_public,
                public_write: (is_public.is_some() && may(Action::GetBucketPolicy)).then_some(bucket.public_write),
                open_statements: may(Action::GetBucketPolicy).then(|| self.open_statements(view)),
                versioning: may(Action::GetBucketVersioning).then_some(bucket.versioning),
                usage: used.get(bucket.name.as_str()).filter(|used| used.account == bucket.account).and_then(|used| used.usage.clone()),
                quota: is_counted(view).then_some(bucket.quota),
            }
        };
        views.iter().map(describe).collect()
    }

    fn open_statements(&self, view: &BucketView) -> Vec<usize> {
        let (facts, canonical) = (bucket_facts(view, &self.directory), CanonicalId::of(self.directory.cluster(), view.owner()));
        facts.policy.map(|policy| policy.open_statements(facts.block, facts.owner, &canonical)).unwrap_or_default()
    }
}
