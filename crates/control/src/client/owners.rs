//! Client calls that change accounts, users and policies. All explain a broken rule in an [`Error::Refused`].

use super::Client;
use crate::Error;
use crate::commands::{Command, Reply, applied_somehow};
use crate::directory::accounts::{Account, FULL, Holder, KeyOwner, StoredPolicy, User};
use crate::directory::iam::{AccountPolicy, Attachment, Entity, EntityKind, KeyExpiry, Profile, UserGroup};
use crate::directory::imported_keys::ImportedKey;
use crate::directory::key_description::KeyDescription;
use crate::directory::restriction::Restriction;
use crate::directory::roles::{KeyMark, SessionMark};
use crate::directory::tenants::{Quota, RateLimit};
use crate::directory::{Directory, Edit, Row};
use crate::rows::{Identity, SALT_BYTES};
use access::{AccountId, Kind, Policy};
use runtime::time::Instant;

/// The least number of an account other than the first.
const NUMBER_MIN: u64 = 100_000_000_000;
const EMAIL_BYTES_MAX: usize = 254;

impl Client {
    /// Create an account with default settings.
    #[runtime::boxed]
    pub async fn create_account(&self, name: &str, email: Option<&str>, deadline: Instant) -> Result<Account, Error> {
        self.create_account_like(&Account { name: name.to_owned(), email: email.map(str::to_owned), ..Account::first() }, deadline).await
    }

    /// Create an account that has all of `pattern` but its number. The number is random, because grants outlive an account, and a counter
    /// could go back with a group recovery.
    #[runtime::boxed]
    pub async fn create_account_like(&self, pattern: &Account, deadline: Instant) -> Result<Account, Error> {
        self.edit(deadline, |directory, edit| {
            let mut drawn = std::iter::repeat_with(|| AccountId(NUMBER_MIN + runtime::entropy::u64() % (AccountId::MAX.0 - NUMBER_MIN)));
            let id = drawn.find(|id| directory.account(*id).is_none()).expect("the draws never end");
            put_account(directory, edit, Account { id, ..pattern.clone() })
        })
        .await
    }

    /// Change anything of an account but its number.
    pub async fn change_account(&self, id: AccountId, change: impl Fn(&mut Account), deadline: Instant) -> Result<Account, Error> {
        self.edit(deadline, |directory, edit| {
            let mut account = existing(directory, id)?;
            change(&mut account);
            put_account(directory, edit, Account { id, ..account })
        })
        .await
    }

    /// Remove an account that has no bucket, no key and no other row, together with its users, groups and policies.
    #[runtime::boxed]
    pub async fn remove_account(&self, id: AccountId, deadline: Instant) -> Result<(), Error> {
        self.edit(deadline, |directory, edit| {
            if existing(directory, id)?.id == AccountId::FIRST {
                return refuse("the first account cannot be removed".into());
            }
            if let Some((access_key, _)) = directory.all::<KeyOwner>().iter().find(|(_, owner)| owner.account == id) {
                return refuse(format!("the account has the access key {access_key}: remove its buckets, and then its access keys"));
            }
            let own = format!("{id}/");
            let goes_along = [User::TABLE, UserGroup::TABLE, AccountPolicy::TABLE, Profile::TABLE];
            let mut rows = directory.rows.keys().filter_map(|key| key.split_once('/')).filter(|(table, _)| !goes_along.contains(table));
            if let Some((table, name)) = rows.find_map(|(table, name)| Some((table, name.strip_prefix(&own)?))) {
                return refuse(format!("the account has the {table} {name}: remove that first"));
            }
            for kind in [EntityKind::User, EntityKind::Group, EntityKind::Policy] {
                directory.entities(id, kind).iter().for_each(|entity| edit.remove_entity(entity));
            }
            edit.remove::<Account>(&id.to_string());
            edit.put_unless_default(directory, &id.to_string(), &Quota::default());
            edit.put_unless_default(directory, &id.to_string(), &RateLimit::default());
            Ok(())
        })
        .await
    }

    /// Create an identity with the label `name` for `holder`. The caller draws `access_key` and `salt` at random. Idempotent.
    #[runtime::boxed]
    pub async fn issue_key(
        &self,
        access_key: &str,
        name: &str,
        salt: [u8; SALT_BYTES],
        holder: &Holder,
        deadline: Instant,
    ) -> Result<Identity, Error> {
        self.issue_described_key(access_key, name, (&KeyDescription::default(), KeyExpiry::default()), salt, holder, deadline).await
    }

    /// As [`issue_key`](Self::issue_key), with a description and an expiry in the same command, so that the key never exists without them.
    #[runtime::boxed]
    pub async fn issue_described_key(
        &self,
        access_key: &str,
        name: &str,
        details: (&KeyDescription, KeyExpiry),
        salt: [u8; SALT_BYTES],
        holder: &Holder,
        deadline: Instant,
    ) -> Result<Identity, Error> {
        let (description, expiry) = details;
        let command = |writes| Command::IssueKey { access_key: access_key.to_owned(), name: name.to_owned(), salt, writes };
        let give = |directory: &Directory, edit: &mut Edit| {
            description.put(directory, edit, access_key);
            edit.put_unless_default(directory, access_key, &expiry);
            give_key(directory, edit, access_key, holder)
        };
        match self.edit_by(command, deadline, give).await? {
            ((), Reply::Identity(identity)) => Ok(identity),
            ((), other) => Err(applied_somehow(&other)),
        }
    }

    /// Replace the description of a key. [`Error::NoSuchIdentity`] if the root group has no such key.
    #[runtime::boxed]
    pub async fn describe_key(&self, access_key: &str, description: &KeyDescription, deadline: Instant) -> Result<(), Error> {
        self.edit(deadline, |directory, edit| {
            directory.get::<KeyOwner>(access_key).ok_or(Error::NoSuchIdentity)?;
            description.put(directory, edit, access_key);
            Ok(())
        })
        .await
    }

    /// Create an identity with the keys that it had in another store. Refused if the access key is taken.
    #[runtime::boxed]
    pub async fn import_key(&self, key: &ImportedKey, deadline: Instant) -> Result<(), Error> {
        self.import_key_if(key, deadline, |_| Ok(())).await
    }

    /// As [`import_key`](Self::import_key), if `check` accepts the directory that the key is added to.
    pub async fn import_key_if(
        &self,
        key: &ImportedKey,
        deadline: Instant,
        check: impl Fn(&Directory) -> Result<(), Error>,
    ) -> Result<(), Error> {
        if key.details.terms.is_some() {
            self.require_level_of(crate::feature::SERVICE_ACCOUNTS, deadline).await?;
        }
        let (access_key, salt, enabled) = (&key.access_key, key.secret.salt, key.enabled);
        let command = |writes| Command::ImportKey { access_key: access_key.clone(), name: key.label.clone(), salt, enabled, writes };
        let change = |directory: &Directory, edit: &mut Edit| {
            check(directory)?;
            edit.put(access_key, &key.secret);
            key.details.description.put(directory, edit, access_key);
            edit.put_unless_default(directory, access_key, &key.details.expiry);
            if let Some(terms) = &key.details.terms {
                edit.put(access_key, terms);
            }
            // The same keys may have been here before. The sessions that their removal ended must stay ended.
            edit.put(access_key, &KeyMark(SessionMark::draw()));
            give_key(directory, edit, access_key, &key.holder)
        };
        self.edit_by(command, deadline, change).await.map(drop)
    }

    /// Leave a key these policies, and every Deny that it had. It goes to `user`; by default it stays with its user, or a root's key with a
    /// new user that is named after it. Refused if that would change the rights of another key, or if a Deny cannot be kept.
    #[runtime::boxed]
    pub async fn restrict_key(&self, access_key: &str, user: Option<&str>, policies: &[String], deadline: Instant) -> Result<(), Error> {
        let warn = |error| match error {
            Error::Refused(why) => Error::Refused(format!("{why}. The key keeps all its rights: `keepstone access-key disable` stops it")),
            other => other,
        };
        self.edit(deadline, |directory, edit| {
            let owner = directory.get::<KeyOwner>(access_key).ok_or(Error::NoSuchIdentity)?;
            if directory.is_service_account(access_key) {
                return refuse(
                    "this is a service account: restrict its parent, or give it a policy with `mc admin user svcacct edit`".into(),
                );
            }
            let name = user.or(owner.user.as_deref()).unwrap_or(access_key);
            check_name(name)?;
            let (user, keys) = (Entity::new(owner.account, EntityKind::User, name), directory.keys_of_users());
            let has_other_key = |row: &String| keys.get(row).is_some_and(|keys| keys.iter().any(|key| key != access_key));
            let mut restriction = Restriction::new(directory, &user, sorted(policies.to_vec()))?;
            if owner.user.as_deref() != Some(name) {
                if let Some(former) = &owner.user {
                    restriction.inherit(&Entity::new(owner.account, EntityKind::User, former))?;
                }
                if let Some(row) = owner.row_ending_with(access_key, directory.standing.level).filter(|row| !has_other_key(row)) {
                    edit.remove_principal::<User>(&row);
                }
                edit.put(access_key, &KeyOwner { account: owner.account, user: Some(name.to_owned()) });
            }
            // Service accounts are meant to lose what their parent loses.
            let is_parent = name == access_key && owner.user.as_deref() == Some(name);
            let follows = |key: &String| key == access_key || (is_parent && directory.is_service_account(key));
            match keys.get(&user.row()).is_some_and(|keys| !keys.iter().all(follows)) {
                false => restriction.write(edit),
                true if restriction.changes_nothing() => Ok(()),
                true => refuse_shared(name),
            }
        })
        .await
        .map_err(warn)
    }

    /// Create a user without a key, and return whether it is new. Refused if it exists with other policies.
    #[runtime::boxed]
    pub async fn create_user(&self, account: AccountId, name: &str, policies: &[String], deadline: Instant) -> Result<bool, Error> {
        check_name(name)?;
        self.edit(deadline, |directory, edit| {
            existing(directory, account)?;
            let row = User::row_name(account, name);
            match directory.get::<User>(&row) {
                None => put_user(directory, edit, account, name, policies.to_vec()).map(|()| true),
                Some(user) if user.policies == sorted(policies.to_vec()) => Ok(false),
                Some(_) => refuse(format!("the user {name} exists with other policies: use `keepstone policy attach` and `detach`")),
            }
        })
        .await
    }

    /// Remove a user that has no key. A later user of its name inherits nothing.
    #[runtime::boxed]
    pub async fn remove_user(&self, account: AccountId, name: &str, deadline: Instant) -> Result<(), Error> {
        self.edit(deadline, |directory, edit| {
            existing_user(directory, account, name)?;
            let row = User::row_name(account, name);
            if let Some(access_key) = directory.keys_of_users().get(&row).and_then(|keys| keys.first()) {
                return refuse(format!("the user {name} has a key: run `keepstone access-key remove {access_key}` first"));
            }
            edit.remove_principal::<User>(&row);
            Ok(())
        })
        .await
    }

    /// Attach a policy to a user, or detach one that the user has. `group:NAME` in place of a user is that group.
    #[runtime::boxed]
    pub async fn set_attached(&self, account: AccountId, user: &str, policy: &str, attached: bool, deadline: Instant) -> Result<(), Error> {
        self.edit(deadline, |directory, edit| {
            let holder = match Attachment::parse(user) {
                Attachment::Group(name) => Entity::new(account, EntityKind::Group, name),
                _ => existing_user(directory, account, user).map(|_| Entity::new(account, EntityKind::User, user))?,
            };
            let known = directory.attachments(&holder).ok_or_else(|| Error::Refused(format!("account {account} has no {holder}")))?;
            let mut policies: Vec<String> = known.iter().filter(|name| *name != policy).cloned().collect();
            if attached {
                policies.push(policy.to_owned());
            } else if policies == known {
                return refuse(format!("the {holder} has no policy {policy:?}"));
            }
            let policies = sorted(policies);
            directory.check_attachments(&holder, &policies)?;
            edit.set_attachments(directory, &holder, policies)
        })
        .await
    }

    /// Create or replace a policy for users and roles. It can take the name of one of [`access::iam_ready_made`] that is not in use.
    #[runtime::boxed]
    pub async fn put_policy(&self, name: &str, text: &str, deadline: Instant) -> Result<(), Error> {
        let may_be_replaced = access::is_iam_ready_made(name);
        if access::ready_made(name).is_some() && !may_be_replaced {
            return refuse(format!("{name} is a ready-made policy: choose another name"));
        }
        check_name(name)?;
        let policy = Policy::parse(Kind::Identity, text).map_err(|error| Error::Refused(error.to_string()))?;
        self.edit(deadline, |directory, edit| {
            if may_be_replaced && directory.get::<StoredPolicy>(name).is_none() && !directory.holders_of_policy(name).is_empty() {
                return refuse(format!("{name} is a ready-made policy that is in use: choose another name"));
            }
            let text = policy.text_to_store(&Kind::Identity.stored_form(text));
            edit.put(name, &StoredPolicy { text });
            edit.forget_minio_original(directory, name);
            Ok(())
        })
        .await
    }

    /// Remove a policy that no role or group has, and no user with a key. Users without a key lose it. If it has a Deny they lose all their
    /// policies, which would otherwise allow their next key more than before.
    #[runtime::boxed]
    pub async fn remove_policy(&self, name: &str, deadline: Instant) -> Result<(), Error> {
        self.edit(deadline, |directory, edit| {
            if directory.get::<StoredPolicy>(name).is_none() {
                return refuse(format!("there is no stored policy {name:?}"));
            }
            let (keys, denies) =
                (directory.keys_of_users(), directory.policies(&[name.to_owned()]).iter().any(|policy| policy.has_denial()));
            for holder in directory.holders_of_policy(name) {
                let (row, Entity { account, name: own, .. }) = (holder.row(), &holder);
                let advice = match holder.kind {
                    EntityKind::Role => "put the role without it first".to_owned(),
                    EntityKind::Group => format!("run `keepstone policy detach {name} --user group:{own} --account {account}` first"),
                    _ if keys.contains_key(&row) => "detach it first".to_owned(),
                    _ => {
                        let left = directory.attachments(&holder).into_iter().flatten().filter(|entry| !denies && entry != name);
                        edit.set_attachments(directory, &holder, left.collect())?;
                        continue;
                    }
                };
                return refuse(format!("the {} {row} has this policy: {advice}", holder.kind.name()));
            }
            edit.remove::<StoredPolicy>(name);
            edit.forget_minio_original(directory, name);
            Ok(())
        })
        .await
    }
}

fn give_key(directory: &Directory, edit: &mut Edit, access_key: &str, holder: &Holder) -> Result<(), Error> {
    let owner = match holder {
        Holder::Root(account) => KeyOwner { account: *account, user: None },
        Holder::User { account, name, policies } => {
            check_name(name)?;
            let row = User::row_name(*account, name);
            match (directory.get::<User>(&row), policies.clone()) {
                (None, policies) => put_user(directory, edit, *account, name, policies.unwrap_or_else(|| vec![FULL.to_owned()]))?,
                (Some(_), Some(policies)) if !directory.keys_of_users().contains_key(&row) => {
                    put_user(directory, edit, *account, name, policies)?
                }
                (Some(user), Some(policies)) if user.policies != sorted(policies.clone()) => return refuse_shared(name),
                (Some(_), _) => {}
            }
            KeyOwner { account: *account, user: Some(name.clone()) }
        }
    };
    existing(directory, owner.account)?;
    edit.put(access_key, &owner);
    Ok(())
}

fn refuse_shared(user: &str) -> Result<(), Error> {
    refuse(format!("the user {user} has another key and other policies: name another user, or use `keepstone policy attach` and `detach`"))
}

fn put_user(directory: &Directory, edit: &mut Edit, account: AccountId, name: &str, policies: Vec<String>) -> Result<(), Error> {
    let (user, policies) = (Entity::new(account, EntityKind::User, name), sorted(policies));
    directory.check_case(&user)?;
    directory.check_attachments(&user, &policies)?;
    edit.set_attachments(directory, &user, policies)
}

fn put_account(directory: &Directory, edit: &mut Edit, account: Account) -> Result<Account, Error> {
    check_name(&account.name)?;
    if account.name.bytes().all(|byte| byte.is_ascii_digit()) {
        return refuse("the name of an account cannot be a number".into());
    }
    if directory.account_named(&account.name).is_some_and(|other| other.id != account.id) {
        return refuse(format!("an account named {} exists", account.name));
    }
    if let Some(email) = &account.email {
        if email.len() > EMAIL_BYTES_MAX || !email.contains('@') || !email.bytes().all(|byte| byte.is_ascii_graphic()) {
            return refuse(format!(
                "an email address must contain an @ and have at most {EMAIL_BYTES_MAX} ASCII characters without spaces"
            ));
        }
        if let Some(other) = directory.account_by_email(email).filter(|other| other.id != account.id) {
            return refuse(format!("the account {} has this email address", other.name));
        }
    }
    edit.put(&account.id.to_string(), &account);
    Ok(account)
}

pub(super) fn existing(directory: &Directory, id: AccountId) -> Result<Account, Error> {
    directory.account(id).as_deref().cloned().ok_or_else(|| Error::Refused(format!("there is no account {id}")))
}

fn existing_user(directory: &Directory, account: AccountId, name: &str) -> Result<User, Error> {
    let user = directory.get::<User>(&User::row_name(account, name)).as_deref().cloned();
    user.ok_or_else(|| Error::Refused(format!("account {account} has no user {name:?}: see `keepstone user list`")))
}

pub(super) fn check_name(name: &str) -> Result<(), Error> {
    if access::is_valid_name(name) { Ok(()) } else { refuse("a name has 1 to 64 letters, digits and characters of +=,.@_-".into()) }
}

pub(super) fn sorted(mut names: Vec<String>) -> Vec<String> {
    names.sort();
    names.dedup();
    names
}

pub(super) fn refuse<T>(why: String) -> Result<T, Error> {
    Err(Error::Refused(why))
}
