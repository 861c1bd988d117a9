//! The difference between a declaration and a store.
//!
//! Always holds: users come before the bucket policies that may name them. Keys come last, so a new key finds its buckets protected.

use super::bucket::{DeclaredBucket, Setting};
use super::declaration::{Declaration, DeclaredAccount, DeclaredKey, DeclaredPolicy, DeclaredUser, in_account};
use super::document::{element, is_same, leaves};
use super::inputs::require;
use super::quota::DeclaredQuota;
use super::step::Step;
use crate::cli::{ANSWER_WAIT, Failure, quota};
use access::AccountId;
use node::operator::{BucketSummary, Operator, Quota};
use placement::Directory;
use placement::accounts::{KeyOwner, User};
use runtime::time::now;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) struct Plan<'a> {
    /// Each with its line for people.
    pub steps: Vec<(String, Step<'a>)>,
    /// What the store has beyond the declaration, and keeps.
    pub remarks: Vec<String>,
    declaration: &'a Declaration,
    directory: Arc<Directory>,
}

/// An account that exists, or that the plan creates.
#[derive(PartialEq, Eq, Clone, Copy)]
enum Owner<'a> {
    Present(AccountId),
    Planned(&'a str),
}

impl<'a> Plan<'a> {
    /// Fails if the declaration names what does not exist, or could be met only by deleting. `own_key` is the node's access key.
    pub async fn make(operator: &Operator, declaration: &'a Declaration, own_key: Option<&str>) -> Result<Plan<'a>, Failure> {
        let directory = operator.placement().directory_now(now() + ANSWER_WAIT).await?;
        let mut plan = Plan { steps: Vec::new(), remarks: Vec::new(), declaration, directory };
        let about = |subject: String| move |why: Failure| format!("{subject}: {why}. Nothing was changed");
        declaration.account.iter().for_each(|account| plan.add_account(account));
        declaration.policy.iter().for_each(|policy| plan.add_policy(policy));
        for user in &declaration.user {
            plan.add_user(user).map_err(about(user.subject()))?;
        }
        for bucket in &declaration.bucket {
            plan.add_bucket(operator, bucket).await.map_err(about(format!("bucket {}", bucket.name)))?;
        }
        let identities = operator.identities(now() + ANSWER_WAIT).await?.0;
        let disabled = BTreeSet::from_iter(identities.iter().filter(|identity| !identity.enabled).map(|identity| &identity.access_key));
        for key in &declaration.key {
            let name = &key.access_key;
            plan.add_key(operator, key, own_key).map_err(about(format!("key {name}")))?;
            if disabled.contains(name) || plan.directory.key_expiry(name).has_passed(runtime::time::wall_ms()) {
                plan.remarks.push(format!("key {name} is disabled or has expired, and stays so: see `keepstone access-key list`"));
            }
        }
        Ok(plan)
    }

    pub fn print(&self) {
        self.steps.iter().for_each(|(line, _)| outln!("{line}"));
        self.remarks.iter().for_each(|remark| errln!("keepstone: {remark}"));
    }

    /// Stops at the first step that fails.
    pub async fn carry_out(&self, operator: &Operator) -> Result<(), Failure> {
        for (done, (line, step)) in self.steps.iter().enumerate() {
            let failed =
                |why| format!("cannot {line}: {why}. {done} of {} changes were made before; a repeat goes on here", self.steps.len());
            step.take(operator).await.map_err(failed)?;
        }
        Ok(())
    }

    fn add_account(&mut self, account: &'a DeclaredAccount) {
        let (subject, present) = (format!("account {}", account.name), self.directory.account_named(&account.name));
        if present.is_none() {
            self.steps.push((format!("create {subject}"), Step::CreateAccount(account)));
        }
        let old = present.map(|present| self.directory.account_quota(present.id)).unwrap_or_default();
        self.add_quota(&subject, old, account.quota, Step::LimitAccount(account));
    }

    fn add_quota(&mut self, subject: &str, old: Quota, declared: DeclaredQuota, step: Step<'a>) {
        if declared.over(old) != old {
            self.steps.push((format!("set the quota of {subject} ({})", quota::describe(declared.over(old))), step));
        }
    }

    fn add_policy(&mut self, policy: &'a DeclaredPolicy) {
        let verb = match self.directory.policy_text(&policy.name) {
            Some(present) if is_same(&present, &policy.document) => return,
            Some(_) => "replace",
            None => "create",
        };
        self.steps.push((format!("{verb} policy {}", policy.name), Step::PutPolicy(policy)));
    }

    fn add_user(&mut self, user: &'a DeclaredUser) -> Result<(), Failure> {
        let (subject, present) = (user.subject(), self.user(self.owner(user.account.as_deref())?, &user.name));
        let held = present.as_ref().map_or(&[][..], |present| &present.policies);
        for name in user.policies.iter().filter(|name| !held.contains(name)) {
            let is_known = self.directory.policy_text(name).is_some() || self.declaration.policy.iter().any(|policy| policy.name == *name);
            require(is_known, &format!("there is no policy {name:?}: declare it, or see `keepstone policy list`"))?;
            self.steps.extend(present.is_some().then(|| (format!("attach policy {name} to {subject}"), Step::Attach(user, name))));
        }
        if present.is_none() {
            let policies = if user.policies.is_empty() { "no policy".to_owned() } else { user.policies.join(", ") };
            self.steps.push((format!("create {subject} with {policies}"), Step::CreateUser(user)));
        }
        for name in held.iter().filter(|name| !user.policies.contains(name)) {
            self.remarks.push(format!("{subject} keeps the policy {name}, which is not declared: `keepstone policy detach` removes it"));
        }
        Ok(())
    }

    fn add_key(&mut self, operator: &Operator, key: &'a DeclaredKey, own_key: Option<&str>) -> Result<(), Failure> {
        require(own_key != Some(&key.access_key), "that is the node's own key: choose another")?;
        let owner = self.owner(key.account.as_deref())?;
        if let Some(present) = self.directory.get::<KeyOwner>(&key.access_key) {
            let is_same = Owner::Present(present.account) == owner && present.user == key.user;
            let rule = "it exists with another secret key or owner. Declare a new access key, or run `keepstone access-key remove` first";
            return require(is_same && operator.is_imported(&self.directory, &key.access_key, &key.secret_key), rule);
        }
        if let Some(name) = &key.user {
            let is_it = |user: &'a DeclaredUser| user.name == *name && self.owner(user.account.as_deref()).is_ok_and(|its| its == owner);
            let is_known = self.user(owner, name).is_some() || self.declaration.user.iter().any(is_it);
            require(is_known, &format!("its account has no user {name:?}: declare it, or give the key's `account`"))?;
        }
        let holder = key.user.as_ref().map_or("the root".to_owned(), |name| format!("user {name}"));
        self.steps
            .push((format!("create key {} for {holder}{}", key.access_key, in_account(key.account.as_deref())), Step::CreateKey(key)));
        Ok(())
    }

    async fn add_bucket(&mut self, operator: &Operator, declared: &'a DeclaredBucket) -> Result<(), Failure> {
        let (bucket, account) = (declared.name.as_str(), declared.account.as_deref());
        let (subject, owner) = (format!("bucket {bucket}"), self.owner(account)?);
        let present = match operator.placement().bucket_view_now(bucket, now() + ANSWER_WAIT).await {
            Ok(view) if declared.is_only_if_missing => {
                if declared.public.is_some() && !BucketSummary::of(&view, &self.directory, None).public {
                    self.remarks.push(format!("{subject} exists and stays private: `keepstone apply` can make it public"));
                }
                return Ok(());
            }
            Ok(view) if Owner::Present(view.owner()) == owner => Some(BucketSummary::of(&view, &self.directory, None)),
            Ok(view) => return Err(format!("it belongs to account {}", view.owner()).into()),
            Err(placement::Error::NoSuchBucket) => None,
            Err(error) => return Err(error.into()),
        };
        let has = |setting: fn(&BucketSummary) -> bool| present.as_ref().is_some_and(setting);
        let (is_locked, is_versioned) = (has(|it| it.object_lock), has(|it| it.versioning == "enabled"));
        require(
            !is_locked || ![declared.object_lock, declared.versioning].contains(&Some(false)),
            "it has Object Lock and versioning for good",
        )?;
        require(
            declared.encryption != Some(false) || !has(|it| it.default_encryption),
            "it has default encryption: delete that through S3",
        )?;
        let is_private = declared.public.as_ref().is_some_and(BTreeSet::is_empty);
        require(!is_private || !has(|it| it.public), "it is public: delete its policy or its grants through S3")?;
        if present.is_none() {
            self.steps.push((format!("create {subject}{}", in_account(account)), Step::CreateBucket(declared)));
        }
        if let Some(enabled) = declared.versioning.filter(|enabled| *enabled != is_versioned) {
            let verb = if enabled { "enable" } else { "suspend" };
            self.steps.push((format!("{verb} versioning of {subject}"), Step::SetVersioning { bucket, enabled }));
        }
        if declared.object_lock == Some(true) && !is_locked {
            let document = element("ObjectLockConfiguration", &leaves("ObjectLockEnabled", ["Enabled"]));
            self.steps.push((
                format!("enable Object Lock of {subject}, for good"),
                Step::PutSetting { bucket, subresource: "object-lock", document },
            ));
        }
        self.add_quota(&subject, present.as_ref().map(|it| it.quota).unwrap_or_default(), declared.quota, Step::LimitBucket(declared));
        for setting in declared.settings() {
            let old = if present.is_some() { operator.bucket_setting(bucket, setting.subresource, ANSWER_WAIT).await? } else { None };
            self.add_setting(declared, setting, old)?;
        }
        Ok(())
    }

    fn add_setting(&mut self, declared: &'a DeclaredBucket, setting: Setting, old: Option<String>) -> Result<(), Failure> {
        let (bucket, Setting { subresource, document, effect }) = (declared.name.as_str(), setting);
        let verb = match old {
            Some(old) if is_same(&old, &document) => return Ok(()),
            Some(old) if subresource == "policy" && declared.public.is_some() && !declared.is_made_by_public(&old) => {
                return Err("it has a policy of its own, which `public` does not replace".into());
            }
            Some(_) => "replace",
            None => "set",
        };
        self.steps
            .push((format!("{verb} {subresource} of bucket {bucket} ({effect})"), Step::PutSetting { bucket, subresource, document }));
        Ok(())
    }

    fn owner(&self, account: Option<&'a str>) -> Result<Owner<'a>, Failure> {
        let Some(name) = account else { return Ok(Owner::Present(AccountId::FIRST)) };
        match self.directory.account_named(name) {
            Some(present) => Ok(Owner::Present(present.id)),
            None if self.declaration.account.iter().any(|declared| declared.name == name) => Ok(Owner::Planned(name)),
            None => Err(format!("there is no account {name:?}: declare it, or see `keepstone account list`").into()),
        }
    }

    fn user(&self, owner: Owner<'_>, name: &str) -> Option<Arc<User>> {
        let Owner::Present(account) = owner else { return None };
        self.directory.get::<User>(&User::row_name(account, name))
    }
}
