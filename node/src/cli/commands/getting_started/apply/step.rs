//! One change of a plan. It names accounts as the file does, because an earlier step may create them.

use super::bucket::DeclaredBucket;
use super::declaration::{DeclaredAccount, DeclaredKey, DeclaredPolicy, DeclaredUser};
use super::document::{element, leaves};
use super::events::{self, DeclaredEventRule, DeclaredWebhook};
use crate::cli::endpoint::served;
use crate::cli::{ANSWER_WAIT, Failure};
use control::directory::accounts::KeyOwner;
use control::settings::{SettingKey, SettingValue};
use control::{Directory, Edit, KeyChange};
use node_operator::operator::{AccountChange, ExistingKeys, Operator, QuotaTarget, RequestedOwner, SettingsGateway};
use runtime::time::now;

pub(super) enum Step<'a> {
    ChangeClusterSettings(Vec<(SettingKey, Option<SettingValue>)>),
    CreateAccount(&'a DeclaredAccount),
    LimitAccount(&'a DeclaredAccount),
    PutPolicy(&'a DeclaredPolicy),
    CreateUser(&'a DeclaredUser),
    Attach(&'a DeclaredUser, &'a str),
    Detach(&'a DeclaredUser, String),
    CreateKey(&'a DeclaredKey),
    DescribeKey(&'a DeclaredKey, &'a str),
    ReplaceSecret(&'a DeclaredKey),
    RemoveKey(&'a DeclaredKey),
    DisableKey(String),
    PutWebhook(&'a DeclaredWebhook),
    CreateBucket(&'a DeclaredBucket),
    LimitBucket(&'a DeclaredBucket),
    SetVersioning {
        bucket: &'a DeclaredBucket,
        enabled: bool,
    },
    /// If it `protects` objects, a start must not serve without it.
    PutSetting {
        bucket: &'a DeclaredBucket,
        subresource: &'static str,
        document: String,
        protects: bool,
    },
    RemoveSetting {
        bucket: &'a DeclaredBucket,
        subresource: &'static str,
    },
    PutEvents(&'a DeclaredBucket, &'a [DeclaredEventRule]),
}

/// The one node through which a plan reads and changes settings. It is chosen at first use: a plan for users needs none.
pub(super) struct ChosenGateway<'a> {
    operator: &'a Operator,
    chosen: Option<SettingsGateway<'a>>,
}

impl<'a> ChosenGateway<'a> {
    pub(super) fn new(operator: &'a Operator) -> ChosenGateway<'a> {
        ChosenGateway { operator, chosen: None }
    }

    /// Fails if no node serves S3.
    pub(super) async fn get(&mut self) -> Result<&SettingsGateway<'a>, Failure> {
        if self.chosen.is_none() {
            self.chosen = Some(self.operator.settings_gateway(ANSWER_WAIT).await?);
        }
        Ok(self.chosen.as_ref().expect("it was just chosen"))
    }

    /// A policy that the file itself declares does not bind the file: a new bucket would get the same settings before that policy.
    async fn change(&mut self, bucket: &DeclaredBucket, subresource: &str, document: Option<&str>) -> Result<(), Failure> {
        Ok(self.get().await?.change(&bucket.name, subresource, document, bucket.policy.is_some()).await?)
    }
}

impl Step<'_> {
    pub(super) async fn take(&self, operator: &Operator, gateway: &mut ChosenGateway<'_>) -> Result<(), Failure> {
        let id = async |account: Option<&str>| operator.account_id(account, now() + ANSWER_WAIT).await;
        match self {
            Step::ChangeClusterSettings(changes) => {
                if let Some(warning) = operator.change_settings(changes, ANSWER_WAIT).await?.warning() {
                    errln!("keepstone: {warning}");
                }
            }
            Step::CreateAccount(account) => {
                _ = operator.create_account(&account.name, &AccountChange::default(), now() + ANSWER_WAIT).await?
            }
            Step::LimitAccount(DeclaredAccount { name, quota }) => {
                operator.change_quota(&QuotaTarget::Account(id(Some(name)).await?), |old| quota.over(old), now() + ANSWER_WAIT).await?;
            }
            Step::PutPolicy(policy) => operator.put_policy(&policy.name, &policy.document, now() + ANSWER_WAIT).await?,
            Step::CreateUser(user) => {
                _ = operator.create_user(id(user.account.as_deref()).await?, &user.name, &user.policies, now() + ANSWER_WAIT).await?
            }
            Step::Attach(user, policy) => {
                operator.set_policy_attached(id(user.account.as_deref()).await?, &user.name, policy, true, now() + ANSWER_WAIT).await?
            }
            Step::Detach(user, policy) => {
                operator.set_policy_attached(id(user.account.as_deref()).await?, &user.name, policy, false, now() + ANSWER_WAIT).await?
            }
            Step::RemoveKey(key) => {
                // Unlike `access-key remove`, this keeps a user that is named after the key, with its policies.
                let remove =
                    |_: &Directory, _: &mut Edit| Ok::<_, String>(((), Some(KeyChange::Remove { access_key: key.access_key.clone() })));
                operator.control().edit_account(id(key.account.as_deref()).await?, now() + ANSWER_WAIT, remove).await??;
            }
            Step::ReplaceSecret(key) => {
                let owner = KeyOwner { account: id(key.account.as_deref()).await?, user: key.user.clone() };
                operator.replace_secret(&key.access_key, &owner, &key.secret_key, now() + ANSWER_WAIT).await?;
            }
            Step::DescribeKey(key, text) => operator.describe_identity(&key.access_key, text, now() + ANSWER_WAIT).await?,
            Step::DisableKey(access_key) => _ = operator.set_identity_enabled(access_key, false, now() + ANSWER_WAIT).await?,
            Step::PutWebhook(declared) => {
                let account = id(declared.account.as_deref()).await?;
                operator.add_target(account, &declared.name, &declared.webhook(), true, now() + ANSWER_WAIT).await?;
            }
            Step::CreateKey(key) => {
                let owner =
                    RequestedOwner { account: key.account.clone(), root: key.user.is_none(), user: key.user.clone(), policies: None };
                let (access_key, secret_key) = (key.access_key.clone(), key.secret_key.clone());
                operator
                    .import_identity(
                        &ExistingKeys { access_key, secret_key, label: String::new(), enabled: true, owner },
                        now() + ANSWER_WAIT,
                    )
                    .await?;
                served::note_key(&key.access_key);
            }
            Step::CreateBucket(bucket) => {
                operator.create_bucket(id(bucket.account.as_deref()).await?, &bucket.name, false, ANSWER_WAIT).await?
            }
            Step::LimitBucket(bucket) => {
                operator.change_quota(&QuotaTarget::Bucket(bucket.name.clone()), |old| bucket.quota.over(old), now() + ANSWER_WAIT).await?;
            }
            Step::SetVersioning { bucket, enabled } if bucket.policy.is_some() => {
                let document = element("VersioningConfiguration", &leaves("Status", [if *enabled { "Enabled" } else { "Suspended" }]));
                gateway.change(bucket, "versioning", Some(&document)).await?
            }
            // Nodes of every release take this.
            Step::SetVersioning { bucket, enabled } => operator.set_bucket_versioning(&bucket.name, *enabled, ANSWER_WAIT).await?,
            Step::PutSetting { bucket, subresource, document, .. } => gateway.change(bucket, subresource, Some(document)).await?,
            Step::RemoveSetting { bucket, subresource } => gateway.change(bucket, subresource, None).await?,
            Step::PutEvents(bucket, rules) => {
                let rules = events::rules(rules, id(bucket.account.as_deref()).await?);
                let region = operator.founding(now() + ANSWER_WAIT).await?.region;
                gateway.change(bucket, "notification", Some(&events::document(&rules, &region))).await?
            }
        }
        Ok(())
    }
}
