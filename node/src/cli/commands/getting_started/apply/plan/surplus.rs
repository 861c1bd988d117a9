//! The *surplus*: what a store has beyond the declaration. Each part of it becomes a remark, or with `--prune` a step.
//! This file has the parts that grant rights or delete objects, and `undeclared.rs` the rest.
//!
//! Always holds: pruning touches only users and buckets that the file names, and only takes rights or deletions away. So a policy with a
//! Deny stays, and so does one that cannot be read.

use super::buckets::{policy_of, publicity};
use super::{Occasion, Owner, Plan};
use crate::cli::commands::getting_started::apply::bucket::DeclaredBucket;
use crate::cli::commands::getting_started::apply::declaration::{DeclaredUser, in_account};
use crate::cli::commands::getting_started::apply::step::Step;
use crate::cli::{ANSWER_WAIT, Failure};
use access::{AccountId, Policy};
use control::directory::accounts::{KeyOwner, User};
use control::directory::iam::{AccountPolicy, Attachment, Entity, EntityKind};
use control::directory::roles::Role;
use control::{BucketLifecycle, BucketView};
use futures::future::join_all;
use node_local::plural::count;
use node_operator::operator::BucketSummary;
use runtime::time::now;
use std::collections::{BTreeMap, BTreeSet};

/// Buckets whose settings are fetched at a time.
const FETCHED_AT_ONCE: usize = 32;
/// Clients wait for a start, so it looks at no more buckets.
const BUCKETS_AT_START_MAX: usize = 1000;
const PRUNE_REMOVES: &str = "`keepstone apply --prune` removes it";

impl<'a> Plan<'a> {
    /// Its steps come last, so that a user has its new key and policies before it loses the old ones.
    pub(crate) async fn add_surplus(&mut self) -> Result<(), Failure> {
        let later_remarks = self.add_surplus_of_buckets().await?;
        let row_of = |user: &'a DeclaredUser| match self.owner(user.account.as_deref()) {
            Ok(Owner::Present(account)) => Some((User::row_name(account, &user.name), user)),
            _ => None,
        };
        let users = BTreeMap::from_iter(self.declaration.user.iter().filter_map(row_of));
        self.add_surplus_keys(&users);
        for (row, user) in self.directory.all::<User>() {
            let Some(entity) = Entity::of_row(EntityKind::User, &row) else { continue };
            match users.get(&row).copied() {
                Some(declared) => self.add_surplus_policies(declared, &entity, &user.policies),
                None => self.name_undeclared(&entity, &user.policies),
            }
        }
        for (row, role) in self.directory.all::<Role>() {
            Entity::of_row(EntityKind::Role, &row).iter().for_each(|entity| self.name_undeclared(entity, &role.policies));
        }
        self.name_undeclared_webhooks();
        self.name_undeclared_accounts();
        self.name_undeclared_descriptions();
        self.name_undeclared_policies();
        self.remarks.extend(later_remarks);
        if self.prunes() {
            self.remarks.push("your own access stays: the nodes' own keys, admin tokens and operators are never pruned".to_owned());
        }
        Ok(())
    }

    fn add_surplus_keys(&mut self, users: &BTreeMap<String, &'a DeclaredUser>) {
        let declared = BTreeSet::from_iter(self.declaration.key.iter().map(|key| &key.access_key));
        for (name, owner) in self.directory.all::<KeyOwner>() {
            let is_enabled = self.identities.get(&name).is_some_and(|identity| identity.enabled);
            if declared.contains(&name) || !is_enabled || self.directory.key_expiry(&name).has_passed(runtime::time::wall_ms()) {
                continue;
            }
            let holder = owner.user.as_ref().map_or("the root".to_owned(), |user| format!("user {user}"));
            let subject = format!("key {name} of {holder}{}", self.place(owner.account));
            let is_prunable = self.own_key != Some(name.as_str()) && owner.user_row().is_some_and(|row| users.contains_key(&row));
            if is_prunable && self.prunes() {
                self.steps.push((format!("disable {subject}"), Step::DisableKey(name)));
            } else {
                let command = if is_prunable { "apply --prune" } else { "access-key disable" };
                self.remarks.push(format!("{subject} is not declared, and still works: `keepstone {command}` stops it"));
            }
        }
    }

    fn add_surplus_policies(&mut self, declared: &'a DeclaredUser, user: &Entity, held: &[String]) {
        let subject = declared.subject();
        let withdrawn = self.withdrawn_policies(declared, user.account, held);
        for name in held.iter().filter(|name| !declared.policies.contains(name) && !withdrawn.contains(name)) {
            let advice = match self.attached_text(user, name).and_then(|text| Policy::parse_with_iam(&text).ok()) {
                Some(policy) if policy.has_denial() => "it has a Deny, so only `keepstone policy detach` removes it",
                Some(_) if self.prunes() => {
                    self.steps.push((format!("detach policy {name} from {subject}"), Step::Detach(declared, name.clone())));
                    continue;
                }
                Some(_) => PRUNE_REMOVES,
                None => "`keepstone policy detach` removes it",
            };
            self.remarks.push(format!("{subject} keeps the policy {name}, which is not declared: {advice}"));
        }
    }

    /// The document that an attachment has once the plan is carried out. A group has none.
    fn attached_text(&self, user: &Entity, entry: &str) -> Option<String> {
        match Attachment::parse(entry) {
            Attachment::Operator(name) => self.planned_policy_text(name),
            Attachment::Account(name) => {
                self.directory.get::<AccountPolicy>(&Entity::new(user.account, EntityKind::Policy, name).row())?.text().map(str::to_owned)
            }
            Attachment::Inline(name) => self.directory.profile(user).inline.get(name).map(|text| access::unmarked(text).to_owned()),
            _ => None,
        }
    }

    fn name_undeclared(&mut self, holder: &Entity, policies: &[String]) {
        let policies = if policies.is_empty() { "no policy".to_owned() } else { policies.join(", ") };
        self.remarks.push(format!("{holder}{} is not declared, and stays with {policies}", self.place(holder.account)));
    }

    /// The words that follow the name of a thing in `account`.
    pub(super) fn place(&self, account: AccountId) -> String {
        let other = self.directory.account(account).filter(|_| account != AccountId::FIRST);
        in_account(other.as_ref().map(|account| account.name.as_str()))
    }

    /// Returns the remarks that are not urgent.
    async fn add_surplus_of_buckets(&mut self) -> Result<Vec<String>, Failure> {
        let declared = BTreeMap::from_iter(self.declaration.bucket.iter().map(|bucket| (bucket.name.as_str(), bucket)));
        let mut names = Vec::from_iter(self.operator.buckets(ANSWER_WAIT).await?.into_iter().map(|bucket| bucket.name));
        self.name_unknown_buckets(&names.iter().map(String::as_str).chain(declared.keys().copied()).collect());
        names.sort_by_key(|name| !declared.contains_key(name.as_str()));
        if self.occasion == Occasion::Start && names.len() > BUCKETS_AT_START_MAX {
            names.truncate(BUCKETS_AT_START_MAX);
            self.remarks.push(format!("a start looks at {BUCKETS_AT_START_MAX} buckets: `keepstone apply --dry-run` looks at all"));
        }
        let control = self.operator.control();
        let mut later_remarks = Vec::new();
        for some in names.chunks(FETCHED_AT_ONCE) {
            let fetches = some.iter().map(|name| {
                futures::future::try_join3(
                    control.bucket_view_now(name, now() + ANSWER_WAIT),
                    control.bucket_lifecycle(name, now() + ANSWER_WAIT),
                    control.bucket_tags(name, now() + ANSWER_WAIT),
                )
            });
            for fetched in join_all(fetches).await {
                let (view, lifecycle, tags) = match fetched {
                    Err(control::Error::NoSuchBucket) => continue,
                    fetched => fetched?,
                };
                let bucket = declared.get(view.bucket.name.as_str()).copied();
                self.add_surplus_policy(bucket, &view).await?;
                self.add_surplus_lifecycle(bucket, &lifecycle).await?;
                match self.bucket_remark(bucket, &view, tags.len())? {
                    Some(remark) if remark.is_urgent => self.remarks.push(remark.text),
                    other => later_remarks.extend(other.map(|remark| remark.text)),
                }
            }
        }
        Ok(later_remarks)
    }

    /// A misspelt name grants nothing now, and much once a bucket takes it.
    fn name_unknown_buckets(&mut self, known: &BTreeSet<&str>) {
        for user in &self.declaration.user {
            for policy in &user.policies {
                if let Some(bucket) = access::bucket_of_ready_made(policy).filter(|bucket| !known.contains(bucket)) {
                    self.remarks
                        .push(format!("{} has the policy {policy}, but there is no bucket {bucket}: check the name", user.subject()));
                }
            }
        }
    }

    async fn add_surplus_policy(&mut self, declared: Option<&'a DeclaredBucket>, view: &BucketView) -> Result<(), Failure> {
        let Some(policy) = &view.policy else { return Ok(()) };
        let summary = BucketSummary::of(view, &self.directory, None);
        let advice = match declared.filter(|bucket| !bucket.is_only_if_missing) {
            // The comparison with its flag has spoken.
            None if declared.is_some() && summary.public => return Ok(()),
            None => "declare the bucket to change that",
            Some(bucket) if bucket.declares("policy") => return Ok(()),
            Some(_) if policy.has_denial() => "it has a Deny, so only S3's DeleteBucketPolicy removes it",
            // `public = []` has planned the removal.
            Some(bucket)
                if bucket.public.is_some() && (self.prunes() || policy_of(view).is_some_and(|old| bucket.is_made_by_public(old))) =>
            {
                return Ok(());
            }
            Some(bucket) if self.prunes() => return self.remove_setting(bucket, "policy").await,
            Some(_) => PRUNE_REMOVES,
        };
        let effect = if summary.public { format!(". The bucket is {}", publicity(&summary)) } else { String::new() };
        self.remarks.push(format!("bucket {} keeps a policy that is not declared: {advice}{effect}", summary.name));
        Ok(())
    }

    async fn add_surplus_lifecycle(&mut self, declared: Option<&'a DeclaredBucket>, lifecycle: &BucketLifecycle) -> Result<(), Failure> {
        // Some partitions may already follow a change that was cut short.
        let rules = lifecycle.set.rules.len().max(lifecycle.setting.as_ref().map_or(0, |pending| pending.rules.len()));
        let advice = match declared.filter(|bucket| !bucket.is_only_if_missing) {
            _ if rules == 0 => return Ok(()),
            Some(bucket) if bucket.declares("lifecycle") => return Ok(()),
            Some(bucket) if self.prunes() => return self.remove_setting(bucket, "lifecycle").await,
            Some(_) => PRUNE_REMOVES,
            None => "declare the bucket to change that",
        };
        let name = &lifecycle.bucket.name;
        let rules = count(rules as u64, "rule");
        self.remarks.push(format!("bucket {name} keeps a lifecycle of {rules} that is not declared, and may DELETE objects: {advice}"));
        Ok(())
    }
}
