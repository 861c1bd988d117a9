//! The steps that give a bucket its declared settings.

use super::{Owner, Plan};
use crate::cli::commands::getting_started::apply::bucket::{DeclaredBucket, Setting};
use crate::cli::commands::getting_started::apply::declaration::in_account;
use crate::cli::commands::getting_started::apply::document::{element, is_same, leaves};
use crate::cli::commands::getting_started::apply::events::{self, DeclaredEventRule};
use crate::cli::commands::getting_started::apply::step::Step;
use crate::cli::{ANSWER_WAIT, Failure};
use control::BucketView;
use keys::event_target::Target;
use node_operator::operator::BucketSummary;
use runtime::time::now;
use std::collections::BTreeSet;

impl<'a> Plan<'a> {
    /// A bucket that cannot be planned is a conflict, and gets no step. It is an error if that leaves it without declared protection.
    pub(super) async fn add_bucket(&mut self, declared: &'a DeclaredBucket) -> Result<(), Failure> {
        let before = self.steps.len();
        let view = self.operator.control().bucket_view_now(&declared.name, now() + ANSWER_WAIT).await;
        let planned = match &view {
            Ok(view) if declared.is_only_if_missing => {
                self.compare_with_flag(declared, view);
                Ok(())
            }
            Ok(view) => self.add_settings(declared, Some(view)).await,
            Err(control::Error::NoSuchBucket) => self.add_settings(declared, None).await,
            Err(error) => Err(error.to_string().into()),
        };
        let Err(why) = planned else { return Ok(()) };
        let policy = match &view {
            Ok(view) => Some(policy_of(view).unwrap_or_default()),
            Err(control::Error::NoSuchBucket) => Some(""),
            Err(_) => None,
        };
        if declared.may_lack_protection(view.as_ref().ok()) || declared.may_stay_too_public(policy) {
            return Err(format!("bucket {}: {why}. Nothing was changed", declared.name).into());
        }
        self.steps.truncate(before);
        self.conflicts.push(format!("bucket {}: {why}", declared.name));
        Ok(())
    }

    fn compare_with_flag(&mut self, declared: &DeclaredBucket, view: &BucketView) {
        let name = &declared.name;
        let summary = BucketSummary::of(view, &self.directory, None);
        let is_as_asked = declared.settings().iter().any(|setting| policy_of(view).is_some_and(|old| is_same(old, &setting.document)));
        if declared.public.is_some() && !summary.public {
            self.remarks.push(format!("bucket {name} exists and stays private: `keepstone apply` can make it public"));
        } else if summary.public && !is_as_asked {
            self.remarks.push(format!("bucket {name} exists and stays {}: `keepstone apply` can change that", publicity(&summary)));
        }
    }

    async fn add_settings(&mut self, bucket: &'a DeclaredBucket, view: Option<&BucketView>) -> Result<(), Failure> {
        let subject = format!("bucket {}", bucket.name);
        let owner = self.owner(bucket.account.as_deref())?;
        match view {
            Some(view) if Owner::Present(view.owner()) != owner => return Err(format!("it belongs to account {}", view.owner()).into()),
            Some(_) => {}
            None => self.steps.push((format!("create {subject}{}", in_account(bucket.account.as_deref())), Step::CreateBucket(bucket))),
        }
        let present = view.map(|view| BucketSummary::of(view, &self.directory, None));
        let is_locked = present.as_ref().is_some_and(|present| present.object_lock);
        let is_versioned = present.as_ref().is_some_and(|present| present.versioning == "enabled");
        if bucket.encryption == Some(false) && present.as_ref().is_some_and(|present| present.default_encryption) {
            self.conflicts.push(format!("{subject}: it has default encryption: delete that through S3"));
        }
        if is_locked && [bucket.object_lock, bucket.versioning].contains(&Some(false)) {
            self.conflicts.push(format!("{subject}: it has Object Lock and versioning for good"));
        } else if let Some(enabled) = bucket.versioning.filter(|enabled| *enabled != is_versioned) {
            let verb = if enabled { "enable" } else { "suspend" };
            self.steps.push((format!("{verb} versioning of {subject}"), Step::SetVersioning { bucket, enabled }));
        }
        if bucket.object_lock == Some(true) && !is_locked {
            self.gateway.get().await?;
            let document = element("ObjectLockConfiguration", &leaves("ObjectLockEnabled", ["Enabled"]));
            let step = Step::PutSetting { bucket, subresource: "object-lock", document, protects: true };
            self.steps.push((format!("enable Object Lock of {subject}, for good"), step));
        }
        self.add_quota(&subject, present.map(|present| present.quota).unwrap_or_default(), bucket.quota, Step::LimitBucket(bucket));
        if let Some(rules) = &bucket.events {
            self.add_events(bucket, rules, view).await?;
        }
        for setting in bucket.settings() {
            let gateway = self.gateway.get().await?;
            let old = if view.is_some() { gateway.fetch(&bucket.name, setting.subresource).await? } else { None };
            self.add_setting(bucket, setting, old);
        }
        match view.filter(|_| bucket.public.as_ref().is_some_and(BTreeSet::is_empty)) {
            Some(view) => self.make_private(bucket, view).await,
            None => Ok(()),
        }
    }

    fn add_setting(&mut self, bucket: &'a DeclaredBucket, setting: Setting, old: Option<String>) {
        let Setting { subresource, document, effect } = setting;
        let name = &bucket.name;
        let verb = match &old {
            Some(old) if is_same(old, &document) => return,
            Some(old) if subresource == "policy" && bucket.public.is_some() && !bucket.is_made_by_public(old) => {
                self.conflicts.push(format!("bucket {name}: it has a policy of its own, which `public` does not replace"));
                return;
            }
            Some(_) => "replace",
            None => "set",
        };
        let protects = match subresource {
            // A first `public` only grants. A later one may take a right away.
            "policy" => bucket.public.is_none() || old.is_some(),
            other => matches!(other, "encryption" | "object-lock"),
        };
        self.steps.push((
            format!("{verb} {subresource} of bucket {name} ({effect})"),
            Step::PutSetting { bucket, subresource, document, protects },
        ));
    }

    /// Undoes what `public` made. Any other policy may hold more than its public grants.
    async fn make_private(&mut self, bucket: &'a DeclaredBucket, view: &BucketView) -> Result<(), Failure> {
        let mut after = view.clone();
        let is_pruned = self.prunes() && view.policy.as_ref().is_some_and(|policy| !policy.has_denial());
        if is_pruned || policy_of(view).is_some_and(|old| bucket.is_made_by_public(old)) {
            self.remove_setting(bucket, "policy").await?;
            after.policy = None;
        }
        if BucketSummary::of(&after, &self.directory, None).public {
            self.conflicts.push(format!("bucket {}: it is public: delete its policy or its grants through S3", bucket.name));
        }
        Ok(())
    }

    pub(super) async fn remove_setting(&mut self, bucket: &'a DeclaredBucket, subresource: &'static str) -> Result<(), Failure> {
        self.gateway.get().await?;
        self.steps.push((format!("remove {subresource} of bucket {}", bucket.name), Step::RemoveSetting { bucket, subresource }));
        Ok(())
    }

    async fn add_events(
        &mut self,
        bucket: &'a DeclaredBucket,
        rules: &'a [DeclaredEventRule],
        view: Option<&BucketView>,
    ) -> Result<(), Failure> {
        let name = &bucket.name;
        let owner = self.owner(bucket.account.as_deref())?;
        if let Some(DeclaredEventRule { webhook, .. }) = rules.iter().find(|rule| !self.has_webhook(owner, &rule.webhook)) {
            self.conflicts
                .push(format!("bucket {name}: its account has no webhook {webhook:?}: declare it, or see `keepstone webhook list`"));
            return Ok(());
        }
        let is_in_force = match view {
            // A change that was cut short has not reached every partition.
            Some(view) => !view.access.spreading && events::stored(view)? == events::rules(rules, view.owner()),
            None => rules.is_empty(),
        };
        if !is_in_force {
            self.gateway.get().await?;
            let webhooks = Vec::from_iter(rules.iter().map(|rule| rule.webhook.as_str())).join(", ");
            let effect = if rules.is_empty() { "none".to_owned() } else { format!("posted to {webhooks}") };
            self.steps.push((format!("set events of bucket {name} ({effect})"), Step::PutEvents(bucket, rules)));
        }
        Ok(())
    }

    fn has_webhook(&self, owner: Owner<'a>, name: &str) -> bool {
        matches!(owner, Owner::Present(account) if self.directory.get::<Target>(&Target::row_name(account, name)).is_some())
            || self
                .declaration
                .webhook
                .iter()
                .any(|webhook| webhook.name == name && self.owner(webhook.account.as_deref()).ok() == Some(owner))
    }
}

pub(super) fn policy_of(view: &BucketView) -> Option<&str> {
    view.access.policy.as_deref().map(access::unmarked)
}

/// How public a public bucket is.
pub(super) fn publicity(summary: &BucketSummary) -> &'static str {
    if summary.public_write { "PUBLIC, and ANYBODY may WRITE" } else { "PUBLIC" }
}
