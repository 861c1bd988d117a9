//! Accounts, users, the owners of access keys, and policies: their tables in the directory, and the caller that follows from them.
//!
//! Always holds: what is missing grants nothing. A key without an owner is nobody's, and a policy that is missing or unreadable denies
//! everything.

use crate::Error;
use crate::commands::LEVEL_3;
use crate::directory::iam::{Entity, EntityKind};
use crate::directory::{Directory, Row, key};
use access::{AccountId, Caller, CanonicalId, Kind, Ownership, Policy, Principal, PublicAccessBlock};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Most policies of one user or role.
pub const ATTACHED_MAX: usize = 20;
/// The ready-made policy of a new user for whom none is named.
pub const FULL: &str = "full";

/// An owner of buckets and users. The row's name is the number, in 12 digits.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Account {
    pub id: AccountId,
    /// Unique. S3 shows it as the display name.
    pub name: String,
    /// Unique, ignoring case. ACLs can name the account by it.
    pub email: Option<String>,
    /// The ownership mode of new buckets that ask for none.
    pub new_buckets: Ownership,
    /// Applies to all its buckets, in addition to their own.
    pub block: PublicAccessBlock,
}

/// A user. See [`User::row_name`]. From level 3 on it outlives its last key, unless it is named after that key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct User {
    /// Names of stored or ready-made policies, and from level 8 on other [attachments](crate::directory::iam::Attachment).
    pub policies: Vec<String>,
}

/// Whose an access key is. The row's name is the access key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyOwner {
    pub account: AccountId,
    /// `None`: the account's root.
    pub user: Option<String>,
}

/// A policy for users and roles of any account. The row's name is the policy's.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StoredPolicy {
    /// The JSON document, in its [stored form](Kind::stored_form). It may be [marked](access::unmarked).
    pub text: String,
}

/// For whom a key is issued.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Holder {
    Root(AccountId),
    User {
        account: AccountId,
        name: String,
        /// `None` gives a new user [`FULL`], and leaves another its policies. Naming others is refused while the user has a key.
        policies: Option<Vec<String>>,
    },
}

impl Row for Account {
    const TABLE: &'static str = "account";
    const ROWS_MAX: usize = 1000;
}

impl Row for User {
    const TABLE: &'static str = "user";
    const ROWS_MAX: usize = 15_000;
    const LEVEL_8_ROWS_MAX: usize = 5000;
}

impl Row for KeyOwner {
    const TABLE: &'static str = "key-owner";
    const ROWS_MAX: usize = 10_000;
    const LEVEL_8_ROWS_MAX: usize = 1000;
}

impl Row for StoredPolicy {
    const TABLE: &'static str = "policy";
    const ROWS_MAX: usize = 1000;
}

impl Account {
    /// The first account, as it is until somebody changes it. It exists without a row.
    pub fn first() -> Account {
        let (new_buckets, block) = Default::default();
        Account { id: AccountId::FIRST, name: "keepstone".into(), email: None, new_buckets, block }
    }
}

impl User {
    /// The name of a user's row.
    pub fn row_name(account: AccountId, name: &str) -> String {
        format!("{account}/{name}")
    }
}

impl KeyOwner {
    /// The owner of every key from before level 2.
    pub const FIRST_ROOT: KeyOwner = KeyOwner { account: AccountId::FIRST, user: None };

    /// The name of the user's row; `None` for a root.
    pub fn user_row(&self) -> Option<String> {
        self.user.as_ref().map(|name| User::row_name(self.account, name))
    }

    /// The row of the user, if that goes with its last key `access_key`. A user that is named after its key was never asked for.
    /// The root group applies this rule, so it never changes.
    pub(crate) fn row_ending_with(&self, access_key: &str, level: u32) -> Option<String> {
        self.user_row().filter(|_| level < LEVEL_3 || self.user.as_deref() == Some(access_key))
    }
}

impl Directory {
    /// The account of this number.
    pub fn account(&self, id: AccountId) -> Option<Arc<Account>> {
        self.get(&id.to_string()).or_else(|| (id == AccountId::FIRST).then(|| Arc::new(Account::first())))
    }

    /// All accounts, by number.
    pub fn accounts(&self) -> Vec<Arc<Account>> {
        let others = self.all::<Account>().into_iter().map(|(_, account)| account).filter(|account| account.id != AccountId::FIRST);
        self.account(AccountId::FIRST).into_iter().chain(others).collect()
    }

    /// The account of this name, or of this number in 12 digits.
    pub fn account_named(&self, name: &str) -> Option<Arc<Account>> {
        match AccountId::parse(name) {
            Some(id) => self.account(id),
            None => self.accounts().into_iter().find(|account| account.name == name),
        }
    }

    /// The account with this email address, ignoring case.
    pub fn account_by_email(&self, email: &str) -> Option<Arc<Account>> {
        self.accounts().into_iter().find(|account| account.email.as_ref().is_some_and(|own| own.eq_ignore_ascii_case(email)))
    }

    /// The account with this canonical id.
    pub fn account_by_canonical_id(&self, id: &CanonicalId) -> Option<Arc<Account>> {
        let all = || self.accounts().iter().map(|account| (CanonicalId::of(self.cluster(), account.id), account.id)).collect();
        self.account(*self.canonical_ids.get_or_init(all).get(id)?)
    }

    /// Who signs with this access key, with all policies; `None` if the key is nobody's. Says nothing on whether it is enabled.
    pub fn caller(&self, access_key: &str) -> Option<Arc<Caller>> {
        let callers = || self.callers.lock().expect("nothing panics under this lock");
        if let Some(caller) = callers().get(access_key) {
            return Some(caller.clone());
        }
        let owner = self.get::<KeyOwner>(access_key)?;
        let account = self.account(owner.account)?.id;
        let parent = match &owner.user {
            None => Caller::new(Principal::Root { account }, self.cluster(), Vec::new()),
            Some(name) => self.user_caller(account, name)?,
        };
        let caller = Arc::new(Caller { key_policy: self.key_policy(access_key, &owner), ..parent });
        callers().insert(access_key.to_owned(), caller.clone());
        Some(caller)
    }

    /// A user with all its policies; `None` if there is no such user.
    pub fn user_caller(&self, account: AccountId, name: &str) -> Option<Caller> {
        let (row, principal) = (User::row_name(account, name), Principal::User { account, name: name.to_owned() });
        let caller = self.caller_of(principal, &Entity::new(account, EntityKind::User, name), &self.get::<User>(&row)?.policies);
        Some(Caller { incarnation: self.incarnation::<User>(&row), ..caller })
    }

    /// The access keys of each user that has any, by the name of the user's row.
    pub fn keys_of_users(&self) -> BTreeMap<String, Vec<String>> {
        let mut keys = BTreeMap::<_, Vec<_>>::new();
        for (access_key, owner) in self.all::<KeyOwner>() {
            if let Some(row) = owner.user_row() {
                keys.entry(row).or_default().push(access_key);
            }
        }
        keys
    }

    /// The stored or ready-made policies of these names, compiled. No stored one allows an IAM action, whatever its name.
    pub fn policies(&self, names: &[String]) -> Vec<Arc<Policy>> {
        let compile = |name: &str, with_iam: bool| {
            let parse = |text: &str| if with_iam { Policy::parse_with_iam(text) } else { Policy::parse(Kind::Identity, text) };
            let policy = self.marked_policy_text(name).and_then(|text| Some(parse(&text).ok()?.stored_as(&text)));
            Arc::new(policy.unwrap_or_else(Policy::deny_all).named(name))
        };
        let policy = |name: &String| match self.rows.get(&key::<StoredPolicy>(name)) {
            Some(row) => row.compiled.get_or_init(|| compile(name, false)).clone(),
            None => compile(name, access::is_iam_ready_made(name)),
        };
        names.iter().map(policy).collect()
    }

    /// The document of a stored or ready-made policy.
    pub fn policy_text(&self, name: &str) -> Option<String> {
        self.marked_policy_text(name).map(|text| access::unmarked(&text).to_owned())
    }

    /// A stored policy that cannot be read still hides the ready-made one of its name.
    pub(crate) fn marked_policy_text(&self, name: &str) -> Option<String> {
        match self.rows.get(&key::<StoredPolicy>(name)) {
            Some(row) => row.decode::<StoredPolicy>().map(|policy| policy.text.clone()),
            None => access::ready_made(name),
        }
    }

    /// [`Error::Refused`] unless all these policies exist, and are at most [`ATTACHED_MAX`].
    pub fn check_policies(&self, names: &[String]) -> Result<(), Error> {
        if names.len() > ATTACHED_MAX {
            return Err(Error::Refused(format!("at most {ATTACHED_MAX} policies can be attached")));
        }
        match names.iter().find(|name| self.policy_text(name).is_none()) {
            Some(name) => Err(Error::Refused(format!("there is no policy {name:?}: see `keepstone policy list`"))),
            None => Ok(()),
        }
    }
}
