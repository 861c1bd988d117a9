//! The difference between a declaration and a store.
//!
//! Always holds: users come before the bucket policies that may name them. Keys follow, so a new key finds its buckets protected.
//! A step is planned only once a node is chosen whose release can take it.

mod buckets;
mod keys;
mod limits;
mod surplus;
mod undeclared;

use super::declaration::{Declaration, DeclaredAccount, DeclaredPolicy, DeclaredUser, in_account};
use super::document::is_same;
use super::events::DeclaredWebhook;
use super::inputs::require;
use super::last_declared;
use super::quota::DeclaredQuota;
use super::step::{ChosenGateway, Step};
use crate::cli::commands::permissions::quota;
use crate::cli::{ANSWER_WAIT, Failure};
use ::keys::event_target::Target;
use access::{AccountId, Policy};
use control::directory::accounts::User;
use control::directory::iam::Attachment;
use control::directory::tenants::Quota;
use control::settings::SettingsRow;
use control::{Directory, Identity};
use node_operator::operator::Operator;
use runtime::time::now;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) struct Plan<'a> {
    /// Each with its line for people.
    pub steps: Vec<(String, Step<'a>)>,
    /// What the store has beyond the declaration, and keeps.
    pub remarks: Vec<String>,
    /// What is declared and has no step: it names what does not exist, or could be met only by deleting.
    pub conflicts: Vec<String>,
    pub gateway: ChosenGateway<'a>,
    operator: &'a Operator,
    declaration: &'a Declaration,
    /// The node's access key.
    own_key: Option<&'a str>,
    occasion: Occasion,
    directory: Arc<Directory>,
    /// By access key.
    identities: BTreeMap<String, Identity>,
}

/// Why a plan is made.
#[derive(PartialEq, Eq, Clone, Copy)]
pub(super) enum Occasion {
    Start,
    Command { prunes: bool },
}

/// An account that exists, or that the plan creates.
#[derive(PartialEq, Eq, Clone, Copy)]
enum Owner<'a> {
    Present(AccountId),
    Planned(&'a str),
}

impl<'a> Plan<'a> {
    /// Fails if the store does not answer, or a conflict would leave a bucket without its declared protection.
    pub(super) async fn make(
        operator: &'a Operator,
        declaration: &'a Declaration,
        own_key: Option<&'a str>,
        occasion: Occasion,
    ) -> Result<Plan<'a>, Failure> {
        let identities = operator.identities(now() + ANSWER_WAIT).await?.0;
        let mut plan = Plan {
            steps: Vec::new(),
            remarks: Vec::new(),
            conflicts: Vec::new(),
            gateway: ChosenGateway::new(operator),
            operator,
            declaration,
            own_key,
            occasion,
            directory: operator.control().directory_now(now() + ANSWER_WAIT).await?,
            identities: identities.into_iter().map(|identity| (identity.access_key.clone(), identity)).collect(),
        };
        plan.add_cluster_settings();
        declaration.account.iter().for_each(|account| plan.add_account(account));
        declaration.policy.iter().for_each(|policy| plan.add_policy(policy));
        for user in &declaration.user {
            if let Err(why) = plan.add_user(user) {
                plan.conflicts.push(format!("{}: {why}", user.subject()));
            }
        }
        for webhook in &declaration.webhook {
            if let Err(why) = plan.add_webhook(webhook) {
                let origin = webhook.variables.as_ref().map(|names| format!(", from {names}")).unwrap_or_default();
                plan.conflicts.push(format!("webhook {}{origin}: {why}", webhook.name));
            }
        }
        for bucket in &declaration.bucket {
            plan.add_bucket(bucket).await?;
        }
        for key in &declaration.key {
            if let Err(why) = plan.add_key(key) {
                plan.conflicts.push(format!("key {}: {why}", key.access_key));
            }
        }
        plan.check_limits();
        Ok(plan)
    }

    /// Fails with all conflicts, if there is one.
    pub(super) fn refuse_conflicts(&self) -> Result<(), Failure> {
        require(self.conflicts.is_empty(), &format!("{}. Nothing was changed", self.conflicts.join("\n")))
    }

    pub(super) fn print(&self) {
        self.steps.iter().for_each(|(line, _)| outln!("{line}"));
        self.remarks.iter().for_each(|remark| errln!("keepstone: {remark}"));
    }

    /// Stops at the first step that fails.
    pub(super) async fn carry_out(&mut self) -> Result<(), Failure> {
        let taken = self.take_steps().await;
        // Also after a failure: some keys may exist by then.
        let noted = last_declared::note(self.operator, self.declaration).await;
        Ok(taken.and(noted)?)
    }

    async fn take_steps(&mut self) -> Result<(), String> {
        let all = self.steps.len();
        for (done, (line, step)) in self.steps.iter().enumerate() {
            let failed = |why| format!("cannot {line}: {why}. {done} of {all} changes were made before; a repeat goes on here");
            step.take(self.operator, &mut self.gateway).await.map_err(failed)?;
        }
        Ok(())
    }

    fn prunes(&self) -> bool {
        self.occasion == Occasion::Command { prunes: true }
    }

    /// One step for all keys, because some limit each other. It comes first, so a cluster whose level is too low changes nothing.
    fn add_cluster_settings(&mut self) {
        let row = SettingsRow::of(&self.directory);
        let (mut words, mut changes) = (Vec::new(), Vec::new());
        for (key, value) in &self.declaration.settings {
            if row.values.get(key).is_none_or(|stored| stored.value != *value) {
                words.push(format!("{key} to {:?}", key.print(value)));
                changes.push((*key, Some(value.clone())));
            }
        }
        if !changes.is_empty() {
            self.steps.push((format!("set {}", words.join(", ")), Step::ChangeClusterSettings(changes)));
        }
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
        self.check_policies(user)?;
        let subject = user.subject();
        let owner = self.owner(user.account.as_deref())?;
        let (Owner::Present(account), Some(present)) = (owner, self.user(owner, &user.name)) else {
            let policies = if user.policies.is_empty() { "no policy".to_owned() } else { user.policies.join(", ") };
            self.steps.push((format!("create {subject} with {policies}"), Step::CreateUser(user)));
            return Ok(());
        };
        for name in user.policies.iter().filter(|name| !present.policies.contains(name)) {
            self.steps.push((format!("attach policy {name} to {subject}"), Step::Attach(user, name)));
        }
        for name in self.withdrawn_policies(user, account, &present.policies) {
            self.steps.push((format!("detach policy {name} from {subject}"), Step::Detach(user, name)));
        }
        Ok(())
    }

    /// The `held` policies that `enforce` detaches. Those with a Deny go only if the file had given them. They come last, so that no
    /// other policy is in force without them meanwhile.
    fn withdrawn_policies(&self, user: &DeclaredUser, account: AccountId, held: &[String]) -> Vec<String> {
        if !self.declaration.enforce {
            return Vec::new();
        }
        let given = last_declared::policies(&self.directory, &User::row_name(account, &user.name));
        let only_allows = |name: &String| {
            self.planned_policy_text(name).is_some_and(|text| Policy::parse_with_iam(&text).is_ok_and(|policy| !policy.has_denial()))
        };
        let unlisted =
            held.iter().filter(|name| !user.policies.contains(name) && matches!(Attachment::parse(name), Attachment::Operator(_)));
        let (mut withdrawn, confining): (Vec<String>, Vec<String>) = unlisted.cloned().partition(only_allows);
        withdrawn.extend(confining.into_iter().filter(|name| given.contains(name)));
        withdrawn
    }

    /// The document that a stored or ready-made policy has once the plan is carried out.
    fn planned_policy_text(&self, name: &str) -> Option<String> {
        match self.declaration.policy.iter().find(|policy| policy.name == name) {
            Some(declared) => Some(declared.document.clone()),
            None => self.directory.policy_text(name),
        }
    }

    /// Fails unless the user has or can get each of its declared policies.
    fn check_policies(&self, user: &'a DeclaredUser) -> Result<(), Failure> {
        let present = self.user(self.owner(user.account.as_deref())?, &user.name);
        let held = present.as_ref().map_or(&[][..], |present| &present.policies);
        for name in user.policies.iter().filter(|name| !held.contains(name)) {
            let is_known = self.directory.policy_text(name).is_some() || self.declaration.policy.iter().any(|policy| policy.name == *name);
            require(is_known, &format!("there is no policy {name:?}: declare it, or see `keepstone policy list`"))?;
        }
        Ok(())
    }

    fn add_webhook(&mut self, declared: &'a DeclaredWebhook) -> Result<(), Failure> {
        let keys = self.operator.secret_keys();
        let target = Target::new(&declared.webhook(), keys)?;
        // The stored forms are compared, as credentials can be given in several ways.
        let wanted = target.webhook(keys)?;
        let verb = match self.stored_webhook(declared)? {
            Some(present) if present.webhook(keys).is_ok_and(|present| present == wanted) => return Ok(()),
            Some(_) => "replace",
            None => "create",
        };
        let line = format!("{verb} webhook {}{} (at {})", declared.name, in_account(declared.account.as_deref()), target.host);
        self.steps.push((line, Step::PutWebhook(declared)));
        Ok(())
    }

    fn stored_webhook(&self, declared: &'a DeclaredWebhook) -> Result<Option<Arc<Target>>, Failure> {
        Ok(match self.owner(declared.account.as_deref())? {
            Owner::Present(account) => self.directory.get::<Target>(&Target::row_name(account, &declared.name)),
            Owner::Planned(_) => None,
        })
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
