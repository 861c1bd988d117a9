//! The operator's commands for users.

use super::{KeyRights, Operator};
use access::AccountId;
use control::Error;
use control::directory::accounts::{KeyOwner, User};
use runtime::time::Instant;

/// A user and its keys.
#[derive(Clone, Debug)]
pub struct ListedUser {
    /// Its account, name and policies.
    pub rights: KeyRights,
    /// The value of `aws:userid`.
    pub id: String,
    /// Its access keys, in order. There may be none.
    pub keys: Vec<String>,
}

impl Operator {
    /// The users of all accounts, by account number and name.
    #[runtime::boxed]
    pub async fn users(&self, deadline: Instant) -> Result<Vec<ListedUser>, Error> {
        let directory = self.control.directory_now(deadline).await?;
        let mut keys = directory.keys_of_users();
        let listed = directory.all::<User>().into_iter().filter_map(|(row, user)| {
            let (account, name) = row.split_once('/')?;
            let account = AccountId::parse(account)?;
            let rights = KeyRights { owner: KeyOwner { account, user: Some(name.to_owned()) }, policies: user.policies.clone() };
            Some(ListedUser { rights, id: directory.user_caller(account, name)?.user_id(), keys: keys.remove(&row).unwrap_or_default() })
        });
        Ok(listed.collect())
    }

    /// Creates a user without a key, and returns whether it is new. Refused if it exists with other policies, or if a policy is unknown.
    #[runtime::boxed]
    pub async fn create_user(&self, account: AccountId, name: &str, policies: &[String], deadline: Instant) -> Result<bool, Error> {
        self.control.create_user(account, name, policies, deadline).await
    }

    /// Removes a user. A later user of its name inherits nothing. Refused if there is no such user, or while it has a key.
    #[runtime::boxed]
    pub async fn remove_user(&self, account: AccountId, name: &str, deadline: Instant) -> Result<(), Error> {
        self.control.remove_user(account, name, deadline).await
    }
}
