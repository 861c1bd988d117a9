//! The operator's commands for the policies of users and roles. Bucket policies are set through S3.

use super::{Error, Operator};
use access::AccountId;
use control::directory::accounts::StoredPolicy;
use control::directory::iam::{AccountPolicy, Entity, EntityKind};
use runtime::time::Instant;

impl Operator {
    /// Creates or replaces a policy. Refused if `text` is not a JSON identity policy, or `name` is that of a ready-made one.
    #[runtime::boxed]
    pub async fn put_policy(&self, name: &str, text: &str, deadline: Instant) -> Result<(), control::Error> {
        self.control.put_policy(name, text, deadline).await
    }

    /// The JSON text of a stored or ready-made policy, or [`Error::NotFound`]. A tenant's own is named `ACCOUNT/NAME`, and an inline one
    /// `ACCOUNT/KIND/HOLDER/NAME`, where `KIND` is `user`, `group` or `role`.
    #[runtime::boxed]
    pub async fn policy(&self, name: &str, deadline: Instant) -> Result<String, Error> {
        let directory = self.control.directory_now(deadline).await?;
        let entity = |account: &str, kind, name: &str| Some(Entity::new(directory.account_named(account)?.id, kind, name));
        let text = match name.split('/').collect::<Vec<_>>()[..] {
            [account, own] => entity(account, EntityKind::Policy, own)
                .and_then(|policy| Some(directory.get::<AccountPolicy>(&policy.row())?.text()?.to_owned())),
            [account, kind, holder, own] => {
                [EntityKind::User, EntityKind::Group, EntityKind::Role].into_iter().find(|known| known.name() == kind).and_then(|kind| {
                    directory.profile(&entity(account, kind, holder)?).inline.get(own).map(|text| access::unmarked(text).to_owned())
                })
            }
            _ => directory.policy_text(name),
        };
        text.ok_or_else(|| Error::NotFound(format!("there is no policy {name:?}: see `keepstone policy list`")))
    }

    /// The names of the stored policies, in order.
    #[runtime::boxed]
    pub async fn policy_names(&self, deadline: Instant) -> Result<Vec<String>, control::Error> {
        Ok(self.control.directory_now(deadline).await?.all::<StoredPolicy>().into_iter().map(|(name, _)| name).collect())
    }

    /// Removes a stored policy. Refused while a role or group has it, or a user with a key. See [`control::Client::remove_policy`].
    #[runtime::boxed]
    pub async fn remove_policy(&self, name: &str, deadline: Instant) -> Result<(), control::Error> {
        self.control.remove_policy(name, deadline).await
    }

    /// Attaches a policy to a user, or detaches one that the user has. Refused if there is no such user or policy.
    #[runtime::boxed]
    pub async fn set_policy_attached(
        &self,
        account: AccountId,
        user: &str,
        policy: &str,
        attached: bool,
        deadline: Instant,
    ) -> Result<(), control::Error> {
        self.control.set_attached(account, user, policy, attached, deadline).await
    }
}
