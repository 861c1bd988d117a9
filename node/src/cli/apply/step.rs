//! One change of a plan. It names accounts as the file does, because an earlier step may create them.

use super::bucket::DeclaredBucket;
use super::declaration::{DeclaredAccount, DeclaredKey, DeclaredPolicy, DeclaredUser};
use crate::cli::{ANSWER_WAIT, Failure, served};
use node::operator::{AccountChange, ExistingKeys, Operator, QuotaTarget, RequestedOwner};
use runtime::time::now;

pub(super) enum Step<'a> {
    CreateAccount(&'a DeclaredAccount),
    LimitAccount(&'a DeclaredAccount),
    PutPolicy(&'a DeclaredPolicy),
    CreateUser(&'a DeclaredUser),
    Attach(&'a DeclaredUser, &'a str),
    CreateKey(&'a DeclaredKey),
    CreateBucket(&'a DeclaredBucket),
    LimitBucket(&'a DeclaredBucket),
    SetVersioning { bucket: &'a str, enabled: bool },
    PutSetting { bucket: &'a str, subresource: &'static str, document: String },
}

impl Step<'_> {
    pub async fn take(&self, operator: &Operator) -> Result<(), Failure> {
        let id = async |account: Option<&str>| operator.account_id(account, now() + ANSWER_WAIT).await;
        match self {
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
            Step::SetVersioning { bucket, enabled } => operator.set_bucket_versioning(bucket, *enabled, ANSWER_WAIT).await?,
            Step::PutSetting { bucket, subresource, document } => {
                operator.put_bucket_setting(bucket, subresource, document, ANSWER_WAIT).await?
            }
        }
        Ok(())
    }
}
