//! The operator's import of a key pair from another store. The secret key is encrypted in this process.

use super::{Error, Operator, RequestedOwner};
use control::Holder;
use control::directory::accounts::{KeyOwner, User};
use control::directory::imported_keys::{ImportedKey, ImportedSecret, KeyDetails};
use keys::imported_keys;
use runtime::time::Instant;

/// An identity of another store. It has no `Debug`, because it holds a secret key.
#[derive(Clone, PartialEq, Eq)]
pub struct ExistingKeys {
    pub access_key: String,
    pub secret_key: String,
    /// At most 64 bytes.
    pub label: String,
    pub enabled: bool,
    /// Unlike for a new key, a new user's policies have no default.
    pub owner: RequestedOwner,
}

impl Operator {
    /// Whether `directory` has `access_key` as an imported key with this secret key.
    pub fn is_imported(&self, directory: &control::Directory, access_key: &str, secret_key: &str) -> bool {
        let row = directory.get::<ImportedSecret>(access_key);
        row.and_then(|row| imported_keys::decrypt(&self.secret_keys, access_key, &row)).as_deref() == Some(secret_key)
    }

    /// Creates an identity with these keys. Returns false, and changes nothing, if the account has them already.
    /// [`Error::Invalid`] if the keys break a rule, the access key is taken, or their rights were not stated.
    #[runtime::boxed]
    pub async fn import_identity(&self, keys: &ExistingKeys, deadline: Instant) -> Result<bool, Error> {
        let ExistingKeys { access_key, secret_key, label, enabled, owner } = keys.clone();
        let invalid = |why: &str| Error::Invalid(why.to_owned());
        imported_keys::check(&access_key, &secret_key).map_err(invalid)?;
        self.check_store_secret(deadline).await?;
        let account = self.account_id(owner.account.as_deref(), deadline).await?;
        let directory = self.control.directory_now(deadline).await?;
        if let Some(present) = directory.get::<KeyOwner>(&access_key) {
            if directory.is_service_account(&access_key) {
                return Err(invalid("it is a service account here: to replace it, run `keepstone access-key remove` first"));
            }
            return match self.is_imported(&directory, &access_key, &secret_key) && present.account == account {
                true => Ok(false),
                false => {
                    Err(invalid("it exists with another secret key or account: to replace it, run `keepstone access-key remove` first"))
                }
            };
        }
        let name = owner.user.clone().unwrap_or_else(|| access_key.clone());
        let user_exists = directory.get::<User>(&User::row_name(account, &name)).is_some();
        let holder = match owner {
            RequestedOwner { root: true, user: None, policies: None, .. } => Holder::Root(account),
            RequestedOwner { root: true, .. } => return Err(invalid("a root's key cannot have a user or policies")),
            RequestedOwner { user: None, .. } if user_exists => {
                return Err(invalid("a user of this name exists, and the key would get its grants: name that user or another with --user"));
            }
            RequestedOwner { policies: None, .. } if !user_exists => {
                return Err(invalid("its rights are not stated: give --policy, --no-policy or --root, or a `policy` in the file"));
            }
            RequestedOwner { policies, .. } => Holder::User { account, name, policies },
        };
        let secret = imported_keys::encrypt(&self.secret_keys, &access_key, &secret_key);
        let key = ImportedKey { access_key, label, enabled, secret, holder, details: KeyDetails::default() };
        // They stopped with the former key of this name, and would work again with this one.
        let namesake = KeyOwner { account, user: Some(key.access_key.clone()) };
        let check = |directory: &control::Directory| match directory.service_accounts_of(&namesake).first() {
            None => Ok(()),
            Some(left) => Err(control::Error::Refused(format!(
                "a former key of this name has left a service account: run `keepstone access-key remove {left}` first"
            ))),
        };
        self.control.import_key_if(&key, deadline, check).await?;
        Ok(true)
    }

    /// Gives a key of `owner` this secret key, and ends its sessions. Its status and service accounts stay. Returns false, and changes
    /// nothing, if it has that secret key already. Refused if the key is another's, or a service account.
    #[runtime::boxed]
    pub async fn replace_secret(&self, access_key: &str, owner: &KeyOwner, secret_key: &str, deadline: Instant) -> Result<bool, Error> {
        let secret = self.encrypt_secret(access_key, secret_key, deadline).await?;
        let directory = self.control.directory_now(deadline).await?;
        if self.is_imported(&directory, access_key, secret_key) {
            check_owner(&directory, access_key, owner)?;
            return Ok(false);
        }
        // The name may pass to another key at any time, and the secret would then open that one's rights.
        let check = |directory: &control::Directory, _: &mut control::Edit| check_owner(directory, access_key, owner);
        self.control.update_key(access_key, Some(&secret), None, deadline, check).await?;
        Ok(true)
    }

    /// [`Error::Invalid`] if the keys break a rule.
    pub(super) async fn encrypt_secret(&self, access_key: &str, secret_key: &str, deadline: Instant) -> Result<ImportedSecret, Error> {
        imported_keys::check(access_key, secret_key).map_err(|rule| Error::Invalid(rule.to_owned()))?;
        self.check_store_secret(deadline).await?;
        Ok(imported_keys::encrypt(&self.secret_keys, access_key, secret_key))
    }
}

fn check_owner(directory: &control::Directory, access_key: &str, owner: &KeyOwner) -> Result<(), control::Error> {
    if directory.get::<KeyOwner>(access_key).as_deref() != Some(owner) || directory.is_service_account(access_key) {
        return Err(control::Error::Refused(format!("the access key {access_key} has another owner, or is a service account")));
    }
    Ok(())
}
