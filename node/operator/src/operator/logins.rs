//! The operator's commands for the names and passwords by which operators sign in.

use super::{Error, Operator};
use control::directory::accounts::KeyOwner;
use control::{Directory, Edit, Row};
use keys::admin_token::AdminScope;
use keys::operators::{OperatorLogin, PasswordHash, is_vouched};
use runtime::time::Instant;
use serde::{Deserialize, Serialize};

const MADE: &str = "made";

/// What may be shown of a login.
#[derive(Clone, Debug, Serialize)]
pub struct ListedLogin {
    pub name: String,
    pub scope: AdminScope,
    /// Milliseconds since 1970.
    pub password_set_ms: u64,
}

/// Exists once a node has stored the first login. So a restart does not undo its removal.
#[derive(Serialize, Deserialize)]
struct FirstLogin;

impl Row for FirstLogin {
    const TABLE: &'static str = "first-login";
    const ROWS_MAX: usize = 1;
}

impl Operator {
    /// Stores a login. [`Error::Invalid`] for a bad name or password. Refused if the name is a login's or an access key.
    #[runtime::boxed]
    pub async fn create_login(&self, name: &str, scope: AdminScope, password: &str, deadline: Instant) -> Result<(), Error> {
        let login = self.new_login(name, scope, password, deadline).await?;
        let put = |directory: &Directory, edit: &mut Edit| {
            if directory.get::<KeyOwner>(name).is_some() {
                return Err(control::Error::Refused(format!("{name} is an access key: choose another name")));
            }
            if directory.get::<OperatorLogin>(name).is_some_and(|present| present.voucher(name) != login.voucher(name)) {
                return Err(control::Error::Refused(format!("the operator {name} exists: `keepstone operator reset` sets a new password")));
            }
            edit.put(name, &login);
            Ok(())
        };
        Ok(self.control.edit(deadline, put).await?)
    }

    /// Stores a login of the scope admin, unless this has succeeded before in the cluster, or the name is taken. Safe to repeat.
    /// Refused for good after a recovery of the root group, which may have lost the change of this password.
    #[runtime::boxed]
    pub async fn create_first_login(&self, name: &str, password: &str, deadline: Instant) -> Result<(), Error> {
        if self.control.directory_now(deadline).await?.get::<FirstLogin>(MADE).is_some() {
            return Ok(());
        }
        let login = self.new_login(name, AdminScope::Admin, password, deadline).await?;
        let put = |directory: &Directory, edit: &mut Edit| {
            let is_trusted = directory.trusted().is_ok();
            if directory.get::<FirstLogin>(MADE).is_none() {
                edit.put(MADE, &FirstLogin);
                if is_trusted && directory.get::<OperatorLogin>(name).is_none() {
                    edit.put(name, &login);
                }
            }
            Ok(is_trusted)
        };
        let recovered = || control::Error::Refused("after a recovery or a takeover, the first password may be a retired one".to_owned());
        Ok(self.control.edit(deadline, put).await?.ok_or_else(recovered)?)
    }

    /// Replaces a password, which ends the login's sessions and the links that they shared. Returns the new [voucher](is_vouched).
    /// With `shown`, it is refused unless that voucher is still valid.
    #[runtime::boxed]
    pub async fn set_password(&self, name: &str, password: &str, shown: Option<&str>, deadline: Instant) -> Result<String, Error> {
        let mut login = self.new_login(name, AdminScope::View, password, deadline).await?;
        let voucher = login.voucher(name);
        let put = |directory: &Directory, edit: &mut Edit| {
            login.scope = directory.get::<OperatorLogin>(name).ok_or_else(|| missing(name))?.scope;
            if shown.is_some_and(|shown| !is_vouched(directory, shown) && !is_vouched(directory, &voucher)) {
                return Err(control::Error::Refused("the password was changed meanwhile".to_owned()));
            }
            edit.put(name, &login);
            Ok(())
        };
        self.control.edit(deadline, put).await?;
        Ok(voucher)
    }

    /// All logins, by name.
    #[runtime::boxed]
    pub async fn logins(&self, deadline: Instant) -> Result<Vec<ListedLogin>, control::Error> {
        let rows = self.control.directory_now(deadline).await?.all::<OperatorLogin>();
        Ok(rows.into_iter().map(|(name, login)| ListedLogin { name, scope: login.scope, password_set_ms: login.password_set_ms }).collect())
    }

    /// Removes a login, which ends its sessions and the links that they shared. Refused if there is none of this name.
    #[runtime::boxed]
    pub async fn remove_login(&self, name: &str, deadline: Instant) -> Result<(), control::Error> {
        let remove = |directory: &Directory, edit: &mut Edit| {
            directory.get::<OperatorLogin>(name).ok_or_else(|| missing(name))?;
            edit.remove::<OperatorLogin>(name);
            Ok(())
        };
        self.control.edit(deadline, remove).await
    }

    async fn new_login(&self, name: &str, scope: AdminScope, password: &str, deadline: Instant) -> Result<OperatorLogin, Error> {
        if !access::is_valid_name(name) {
            return Err(Error::Invalid("an operator's name has 1 to 64 letters, digits and characters of +=,.@_-".to_owned()));
        }
        self.check_store_secret(deadline).await?;
        let (keys, password) = (self.secret_keys.clone(), password.to_owned());
        let hash = runtime::task::compute(move || PasswordHash::new(&keys, &password)).await;
        Ok(OperatorLogin::new(scope, hash.map_err(|rule| Error::Invalid(rule.to_owned()))?))
    }
}

fn missing(name: &str) -> control::Error {
    control::Error::Refused(format!("there is no operator {name:?}: see `keepstone operator list`"))
}
