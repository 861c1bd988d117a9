//! The operator's commands for accounts, which own buckets and users.

use super::{Error, Operator};
use access::{AccountId, CanonicalId, Ownership, PublicAccessBlock};
use control::directory::accounts::{FULL, KeyOwner, User};
use control::{Account, Directory};
use runtime::time::Instant;
use std::fmt;

/// An account and its keys.
#[derive(Clone, Debug)]
pub struct ListedAccount {
    pub account: Account,
    /// What ACLs call the account.
    pub canonical_id: CanonicalId,
    /// Its access keys, in order.
    pub keys: Vec<(String, KeyRights)>,
}

/// The owner and policies of an access key. Displayed as `root`, or `user backup with read-only, bucket:logs`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyRights {
    pub owner: KeyOwner,
    /// Names of the user's policies. A root has none.
    pub policies: Vec<String>,
}

/// New settings of an account. `None` leaves a setting as it is.
#[derive(Clone, Default, Debug)]
pub struct AccountChange {
    /// An address by which ACLs can name the account. An empty one removes it.
    pub email: Option<String>,
    /// The ownership mode of new buckets that ask for none.
    pub new_buckets: Option<Ownership>,
    /// Sets all four parts of the account's public access block.
    pub block_public_access: Option<bool>,
}

impl Operator {
    /// The account with this name or number, or [`Error::NotFound`]. `None` means the first account, and needs no query.
    #[runtime::boxed]
    pub async fn account_id(&self, named: Option<&str>, deadline: Instant) -> Result<AccountId, Error> {
        let Some(named) = named else { return Ok(AccountId::FIRST) };
        let directory = self.control.directory_now(deadline).await?;
        let account = directory.account_named(named);
        Ok(account.ok_or_else(|| Error::NotFound(format!("there is no account {named:?}: see `keepstone account list`")))?.id)
    }

    /// Creates an account with a random number and no key. Refused if the name is invalid or taken.
    #[runtime::boxed]
    pub async fn create_account(&self, name: &str, settings: &AccountChange, deadline: Instant) -> Result<ListedAccount, control::Error> {
        let mut pattern = Account { name: name.to_owned(), ..Account::first() };
        settings.apply(&mut pattern);
        let directory = self.control.directory_now(deadline).await?;
        let account = self.control.create_account_like(&pattern, deadline).await?;
        Ok(ListedAccount { canonical_id: CanonicalId::of(directory.cluster(), account.id), account, keys: Vec::new() })
    }

    /// All accounts, by number.
    #[runtime::boxed]
    pub async fn accounts(&self, deadline: Instant) -> Result<Vec<ListedAccount>, control::Error> {
        Ok(ListedAccount::all(&*self.control.directory_now(deadline).await?))
    }

    /// Renames an account and returns it. Its number and canonical id stay. Refused if the name is invalid or taken.
    #[runtime::boxed]
    pub async fn rename_account(&self, id: AccountId, name: &str, deadline: Instant) -> Result<Account, control::Error> {
        self.control.change_account(id, |account| name.clone_into(&mut account.name), deadline).await
    }

    /// Changes the settings of an account, and its name if one is given, and returns it. A refusal changes nothing.
    #[runtime::boxed]
    pub async fn change_account(
        &self,
        id: AccountId,
        name: Option<&str>,
        change: &AccountChange,
        deadline: Instant,
    ) -> Result<Account, control::Error> {
        let apply = |account: &mut Account| {
            account.name = name.unwrap_or(&account.name).to_owned();
            change.apply(account);
        };
        self.control.change_account(id, apply, deadline).await
    }

    /// Removes an account with its users, groups and policies. Refused for the first account, and for one that still owns anything else.
    #[runtime::boxed]
    pub async fn remove_account(&self, id: AccountId, deadline: Instant) -> Result<(), control::Error> {
        self.control.remove_account(id, deadline).await
    }

    /// The owner and policies of an access key; `None` if the root group records no owner.
    #[runtime::boxed]
    pub async fn key_rights(&self, access_key: &str, deadline: Instant) -> Result<Option<KeyRights>, control::Error> {
        let directory = self.control.directory_now(deadline).await?;
        Ok(directory.get::<KeyOwner>(access_key).map(|owner| KeyRights::of(&directory, &owner)))
    }
}

impl ListedAccount {
    pub(super) fn all(directory: &Directory) -> Vec<ListedAccount> {
        let owners = directory.all::<KeyOwner>();
        let listed = |account: &Account| {
            let own = owners.iter().filter(|(_, owner)| owner.account == account.id);
            let keys = own.map(|(access_key, owner)| (access_key.clone(), KeyRights::of(directory, owner))).collect();
            ListedAccount { account: account.clone(), canonical_id: CanonicalId::of(directory.cluster(), account.id), keys }
        };
        directory.accounts().iter().map(|account| listed(account)).collect()
    }
}

impl KeyRights {
    fn of(directory: &Directory, owner: &KeyOwner) -> KeyRights {
        let user = owner.user_row().and_then(|row| directory.get::<User>(&row));
        KeyRights { owner: owner.clone(), policies: user.map(|user| user.policies.clone()).unwrap_or_default() }
    }

    /// Whether the key is a root's, or its only policy is `full`.
    pub fn is_full(&self) -> bool {
        self.owner.user.is_none() || self.policies == [FULL]
    }
}

impl fmt::Display for KeyRights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.owner.user {
            None => write!(f, "root"),
            Some(name) if self.policies.is_empty() => write!(f, "user {name} with no policy"),
            Some(name) => write!(f, "user {name} with {}", self.policies.join(", ")),
        }
    }
}

impl AccountChange {
    fn apply(&self, account: &mut Account) {
        if let Some(email) = &self.email {
            account.email = (!email.is_empty()).then(|| email.clone());
        }
        account.new_buckets = self.new_buckets.unwrap_or(account.new_buckets);
        if let Some(on) = self.block_public_access {
            account.block =
                PublicAccessBlock { block_public_acls: on, ignore_public_acls: on, block_public_policy: on, restrict_public_buckets: on };
        }
    }
}
