//! The operator's commands for [service accounts](control::directory::key_terms), and for the users that are their parents.
//!
//! Always holds: the parent and the limit are checked in the edit that creates the key, so a concurrent change cannot be missed.

use super::{Error, Operator};
use access::AccountId;
use control::directory::accounts::KeyOwner;
use control::directory::iam::KeyExpiry;
use control::directory::imported_keys::{ImportedKey, KeyDetails};
use control::directory::key_terms::{KeyTerms, OwnPolicy};
use control::settings::SettingsRow;
use control::{Directory, Edit, Holder, Identity, KeyChange, KeyDescription};
use keys::{imported_keys, secret_keys};
use runtime::time::Instant;

/// Most service accounts that a user can make for itself.
pub const OWN_SERVICE_ACCOUNTS_MAX: usize = 100;

/// A service account that is to be created. It has no `Debug`, because it holds a secret key.
#[derive(Clone)]
pub struct NewServiceAccount {
    pub parent: KeyOwner,
    /// `None` draws one.
    pub access_key: Option<String>,
    /// `None` draws one.
    pub secret_key: Option<String>,
    pub name: String,
    pub description: String,
    /// `None`: it has all of its parent's rights in S3.
    pub policy: Option<OwnPolicy>,
    pub expiry: KeyExpiry,
    pub enabled: bool,
    /// The parent asks for it, so [`OWN_SERVICE_ACCOUNTS_MAX`] applies.
    pub is_by_parent: bool,
}

/// New values for a service account. `None` leaves a value as it is.
#[derive(Clone, Default)]
pub struct ServiceAccountChange {
    pub secret_key: Option<String>,
    pub enabled: Option<bool>,
    pub name: Option<String>,
    pub description: Option<String>,
    /// `Some(None)` removes its policy, which gives it all of its parent's rights.
    pub policy: Option<Option<OwnPolicy>>,
    pub expiry: Option<KeyExpiry>,
}

/// A service account without its secret key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListedServiceAccount {
    pub access_key: String,
    pub parent: KeyOwner,
    /// Its own status. It also stops while its parent is disabled.
    pub enabled: bool,
    pub name: String,
    pub description: String,
    pub policy: Option<OwnPolicy>,
    pub expiry: KeyExpiry,
}

impl Operator {
    /// Creates a service account, and returns its access key and secret key. [`Error::NotFound`] if there is no such parent.
    /// Refused if the access key is taken.
    #[runtime::boxed]
    pub async fn add_service_account(&self, new: &NewServiceAccount, deadline: Instant) -> Result<(String, String), Error> {
        self.add_service_account_for(new, None, deadline).await
    }

    /// The same for a parent that has proved itself with `parent_secret`. It counts as missing unless it still has that secret key.
    #[runtime::boxed]
    pub async fn add_service_account_for(
        &self,
        new: &NewServiceAccount,
        parent_secret: Option<&str>,
        deadline: Instant,
    ) -> Result<(String, String), Error> {
        let access_key = new.access_key.clone().unwrap_or_else(|| secret_keys::access_key(random()));
        let secret_key = new.secret_key.clone().unwrap_or_else(|| secret_keys::letters(&random::<{ secret_keys::SECRET_BYTES }>()));
        imported_keys::check(&access_key, &secret_key).map_err(|rule| Error::Invalid(rule.to_owned()))?;
        let terms = KeyTerms { name: new.name.clone(), policy: new.policy.clone() };
        terms.check().map_err(Error::Invalid)?;
        let description = KeyDescription::new(&new.description).map_err(Error::Invalid)?;
        self.check_store_secret(deadline).await?;
        let holder = match new.parent.user.clone() {
            None => Holder::Root(new.parent.account),
            Some(name) => Holder::User { account: new.parent.account, name, policies: None },
        };
        let secret = imported_keys::encrypt(&self.secret_keys, &access_key, &secret_key);
        let details = KeyDetails { description, expiry: new.expiry, terms: Some(terms) };
        // The name stays out of the label: some labels mark the store's own keys, and a label cannot change.
        let key = ImportedKey { access_key, label: String::new(), enabled: new.enabled, secret, holder, details };
        let parent = new.parent.user.as_deref().unwrap_or_default();
        let check = |directory: &Directory| -> Result<(), control::Error> {
            // The name may have passed to another person since the request was signed.
            if parent_secret.is_some_and(|signed_with| !self.is_imported(directory, parent, signed_with)) {
                return Err(control::Error::NoSuchIdentity);
            }
            new.check(directory, &key.access_key)
        };
        match self.control.import_key_if(&key, deadline, check).await {
            Ok(()) => Ok((key.access_key, secret_key)),
            Err(control::Error::NoSuchIdentity) => Err(no_user(parent)),
            Err(error) => Err(error.into()),
        }
    }

    /// Applies all of `change` in one command. [`Error::NotFound`] unless the key is a service account.
    #[runtime::boxed]
    pub async fn update_service_account(&self, access_key: &str, change: &ServiceAccountChange, deadline: Instant) -> Result<(), Error> {
        let given = KeyTerms { name: change.name.clone().unwrap_or_default(), policy: change.policy.clone().flatten() };
        given.check().map_err(Error::Invalid)?;
        let description = change.description.as_deref().map(KeyDescription::new).transpose().map_err(Error::Invalid)?;
        let secret = match &change.secret_key {
            Some(secret_key) => Some(self.encrypt_secret(access_key, secret_key, deadline).await?),
            None => None,
        };
        let apply = |directory: &Directory, edit: &mut Edit| -> Result<(), control::Error> {
            directory.trusted()?;
            let present = directory.get::<KeyTerms>(access_key).ok_or(control::Error::NoSuchIdentity)?;
            let name = change.name.as_ref().unwrap_or(&present.name).clone();
            let terms = KeyTerms { name, policy: change.policy.as_ref().unwrap_or(&present.policy).clone() };
            let parent = directory.get::<KeyOwner>(access_key).ok_or(control::Error::NoSuchIdentity)?;
            check_variables(&parent, terms.policy.as_ref())?;
            if terms != *present {
                edit.put(access_key, &terms);
            }
            if let Some(description) = &description {
                description.put(directory, edit, access_key);
            }
            if let Some(expiry) = &change.expiry {
                edit.put_unless_default(directory, access_key, expiry);
            }
            Ok(())
        };
        match self.control.update_key(access_key, secret.as_ref(), change.enabled, deadline, apply).await {
            Err(control::Error::NoSuchIdentity) => Err(no_service_account(access_key)),
            other => Ok(other?),
        }
    }

    /// The service account with this access key, or [`Error::NotFound`].
    #[runtime::boxed]
    pub async fn service_account(&self, access_key: &str, deadline: Instant) -> Result<ListedServiceAccount, Error> {
        let all = self.service_accounts(deadline).await?;
        all.into_iter().find(|listed| listed.access_key == access_key).ok_or_else(|| no_service_account(access_key))
    }

    /// The service accounts of all accounts, by access key.
    #[runtime::boxed]
    pub async fn service_accounts(&self, deadline: Instant) -> Result<Vec<ListedServiceAccount>, Error> {
        let identities = self.control.identities(deadline).await?;
        let directory = self.control.directory_now(deadline).await?;
        Ok(identities.into_iter().filter_map(|identity| ListedServiceAccount::of(&directory, identity)).collect())
    }

    /// Removes a service account. [`Error::NotFound`] unless the key is one of `parent`.
    #[runtime::boxed]
    pub async fn remove_service_account(&self, access_key: &str, parent: &KeyOwner, deadline: Instant) -> Result<(), Error> {
        let remove = |directory: &Directory, _: &mut Edit| match directory.is_service_account(access_key)
            && directory.get::<KeyOwner>(access_key).as_deref() == Some(parent)
        {
            true => Ok(((), Some(KeyChange::Remove { access_key: access_key.to_owned() }))),
            false => Err(no_service_account(access_key)),
        };
        self.control.edit_account(parent.account, deadline, remove).await?.map(drop)
    }

    /// See [`control::Client::switch_user`]. [`Error::NotFound`] unless the user has a key of its own name.
    #[runtime::boxed]
    pub async fn set_user_enabled(&self, account: AccountId, name: &str, enabled: bool, deadline: Instant) -> Result<(), Error> {
        match self.control.switch_user(account, name, enabled, deadline).await {
            Err(control::Error::NoSuchIdentity) => Err(no_user(name)),
            other => Ok(other?),
        }
    }
}

impl NewServiceAccount {
    /// `NoSuchIdentity` if the parent is missing.
    fn check(&self, directory: &Directory, access_key: &str) -> Result<(), control::Error> {
        directory.trusted()?;
        // Otherwise the key would create its user, with all rights.
        let has_user = self.parent.user.as_ref().is_none_or(|name| directory.user_caller(self.parent.account, name).is_some());
        if !has_user || !directory.can_have_service_accounts(&self.parent) {
            return Err(control::Error::NoSuchIdentity);
        }
        check_variables(&self.parent, self.policy.as_ref())?;
        let is_root_key = SettingsRow::of(directory).root_key.is_some_and(|stored| stored.pair.access_key == access_key);
        if is_root_key || directory.get::<KeyOwner>(access_key).is_some() {
            return Err(control::Error::Refused("the access key is taken".to_owned()));
        }
        if self.is_by_parent && directory.service_accounts_of(&self.parent).len() >= OWN_SERVICE_ACCOUNTS_MAX {
            let why = format!("a user can make at most {OWN_SERVICE_ACCOUNTS_MAX} service accounts for itself: remove one first");
            return Err(control::Error::Refused(why));
        }
        Ok(())
    }
}

impl ListedServiceAccount {
    fn of(directory: &Directory, identity: Identity) -> Option<ListedServiceAccount> {
        let Identity { access_key, enabled, .. } = identity;
        let KeyTerms { name, policy } = KeyTerms::clone(&*directory.get::<KeyTerms>(&access_key)?);
        let parent = KeyOwner::clone(&*directory.get::<KeyOwner>(&access_key)?);
        let description = KeyDescription::of(directory, &access_key).text().to_owned();
        let expiry = directory.key_expiry(&access_key);
        Some(ListedServiceAccount { access_key, parent, enabled, name, description, policy, expiry })
    }
}

/// MinIO's root has a user name, and an account's root has none. So a Deny that selects by that name would not apply here.
fn check_variables(parent: &KeyOwner, policy: Option<&OwnPolicy>) -> Result<(), control::Error> {
    if parent.user.is_none() && policy.is_some_and(|policy| policy.parts.iter().any(|part| part.contains("aws:username"))) {
        let why = "the root has no user name here, so the policy of its service account cannot use aws:username: write the name out";
        return Err(control::Error::Refused(why.to_owned()));
    }
    Ok(())
}

fn random<const BYTES: usize>() -> [u8; BYTES] {
    let mut bytes = [0; BYTES];
    runtime::entropy::fill(&mut bytes);
    bytes
}

fn no_service_account(access_key: &str) -> Error {
    Error::NotFound(format!("there is no service account {access_key:?}"))
}

fn no_user(name: &str) -> Error {
    Error::NotFound(format!("there is no user {name:?} with an access key of that name"))
}
