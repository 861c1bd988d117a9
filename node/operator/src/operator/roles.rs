//! The operator's commands for roles, which give temporary credentials their rights.

use super::{Error, Operator};
use access::{AccountId, Resource};
use control::Directory;
use control::directory::roles::{Role, SessionMark};
use runtime::time::Instant;
use std::sync::Arc;

/// A role, and the ARN by which callers assume it.
#[derive(Clone, Debug)]
pub struct ListedRole {
    pub arn: String,
    pub role: Arc<Role>,
}

impl Operator {
    /// Creates or replaces a role, and returns its ARN. `trust` is a JSON trust policy; `policies` names stored or ready-made ones. The
    /// sessions of a replaced role go on, with the new policies. Refused if any argument is invalid.
    #[runtime::boxed]
    pub async fn put_role(
        &self,
        account: AccountId,
        name: &str,
        trust: String,
        policies: Vec<String>,
        duration_s_max: u32,
        deadline: Instant,
    ) -> Result<String, control::Error> {
        let role = Role { trust, policies, duration_s_max, mark: SessionMark::default() };
        self.control.put_role(account, name, &role, deadline).await?;
        Ok(Resource::Role(account, name).to_string())
    }

    /// The role of this name, with its trust policy [as a reader gets it](Directory::shown_policy), or [`Error::NotFound`].
    #[runtime::boxed]
    pub async fn role(&self, account: AccountId, name: &str, deadline: Instant) -> Result<Arc<Role>, Error> {
        let directory = self.control.directory_now(deadline).await?;
        let shown = |role: &Role| Role { trust: directory.shown_policy(&role.trust, directory.trust_bound(account, name)), ..role.clone() };
        let role = directory.get::<Role>(&Role::row_name(account, name)).map(|role| Arc::new(shown(&role)));
        role.ok_or_else(|| Error::NotFound(format!("account {account} has no role {name:?}: see `keepstone role list`")))
    }

    /// The roles of all accounts.
    #[runtime::boxed]
    pub async fn roles(&self, deadline: Instant) -> Result<Vec<ListedRole>, control::Error> {
        Ok(ListedRole::all(&*self.control.directory_now(deadline).await?))
    }

    /// Ends the present sessions of a role; new ones can begin. Refused if there is no such role.
    #[runtime::boxed]
    pub async fn end_role_sessions(&self, account: AccountId, name: &str, deadline: Instant) -> Result<(), control::Error> {
        self.control.end_role_sessions(account, name, deadline).await
    }

    /// Removes a role, which ends its sessions for good. Refused if there is no such role.
    #[runtime::boxed]
    pub async fn remove_role(&self, account: AccountId, name: &str, deadline: Instant) -> Result<(), control::Error> {
        self.control.remove_role(account, name, deadline).await
    }
}

impl ListedRole {
    pub(super) fn all(directory: &Directory) -> Vec<ListedRole> {
        let arn = |row: &str| format!("arn:aws:iam::{}", row.replacen('/', ":role/", 1));
        directory.all::<Role>().into_iter().map(|(row, role)| ListedRole { arn: arn(&row), role }).collect()
    }
}
