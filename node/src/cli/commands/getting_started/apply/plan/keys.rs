//! The steps that give a store its declared access keys.
//!
//! Always holds: a start makes no secret valid again that was removed or rotated away, unless the file has changed to it since.

use super::{Occasion, Owner, Plan};
use crate::cli::Failure;
use crate::cli::commands::getting_started::apply::declaration::{DeclaredKey, in_account};
use crate::cli::commands::getting_started::apply::declared_keys;
use crate::cli::commands::getting_started::apply::inputs::require;
use crate::cli::commands::getting_started::apply::last_declared;
use crate::cli::commands::getting_started::apply::step::Step;
use control::directory::accounts::KeyOwner;
use control::directory::imported_keys::GENERATION;
use control::{Identity, KeyDescription};

const AT_START: &str = "and a start does not undo that. Take it out of the file, or give it a new secret there and run `keepstone apply`";
const DIFFERS: &str = "it exists with another secret key or owner. Declare a new access key, or run `keepstone access-key remove` and then \
    `keepstone apply`";
const REPLACED: &str = "its secret was replaced in the store, and a start does not undo that. Declare a new secret";

impl<'a> Plan<'a> {
    pub(super) fn add_key(&mut self, key: &'a DeclaredKey) -> Result<(), Failure> {
        let name = &key.access_key;
        require(self.own_key != Some(name.as_str()), "that is the node's own key: choose another")?;
        let owner = self.owner(key.account.as_deref())?;
        if let Some(identity) = self.identities.get(name).cloned() {
            let present = self.directory.get::<KeyOwner>(name);
            require(present.is_some_and(|present| Owner::Present(present.account) == owner && present.user == key.user), DIFFERS)?;
            // Its user could remove it, and its own policy is not the declared one.
            require(!self.directory.is_service_account(name), "it is a service account: declare another access key")?;
            return self.compare_key(key, &identity);
        }
        let was_removed = declared_keys::is_noted(&self.directory, name);
        require(!was_removed || self.occasion != Occasion::Start || self.enforces_secret(key), &format!("it was removed, {AT_START}"))?;
        if let Some(user) = &key.user {
            let mut namesakes = self.declaration.user.iter().filter(|declared| declared.name == *user);
            match namesakes.find(|declared| self.owner(declared.account.as_deref()).ok() == Some(owner)) {
                // The missing policy may be the one that confines the user.
                Some(declared) => self.check_policies(declared)?,
                None => require(
                    self.user(owner, user).is_some(),
                    &format!("its account has no user {user:?}: declare it, or give the key's `account`"),
                )?,
            }
        }
        let holder = key.user.as_ref().map_or("the root".to_owned(), |user| format!("user {user}"));
        let again = if was_removed { " AGAIN, after its removal" } else { "" };
        self.steps.push((format!("create key {name} for {holder}{}{again}", in_account(key.account.as_deref())), Step::CreateKey(key)));
        self.describe_key(key, &KeyDescription::default());
        Ok(())
    }

    /// Whether the declared secret wins over whatever has happened to the key in the store.
    fn enforces_secret(&self, key: &DeclaredKey) -> bool {
        self.declaration.enforce && (self.occasion != Occasion::Start || last_declared::is_secret_new(self.operator, &self.directory, key))
    }

    fn describe_key(&mut self, key: &'a DeclaredKey, present: &KeyDescription) {
        if let Some(text) = key.description.as_deref().filter(|text| *text != present.text()) {
            self.steps.push((format!("describe key {} as {text:?}", key.access_key), Step::DescribeKey(key, text)));
        }
    }

    fn compare_key(&mut self, key: &'a DeclaredKey, identity: &Identity) -> Result<(), Failure> {
        let name = &key.access_key;
        let expiry = self.directory.key_expiry(name);
        let mut description = KeyDescription::of(&self.directory, name);
        let is_imported = identity.generation == GENERATION;
        let differs = match is_imported {
            true => !self.operator.is_imported(&self.directory, name, &key.secret_key),
            false => self.operator.secret_keys().of(identity) != key.secret_key,
        };
        if differs && self.enforces_secret(key) {
            self.steps.push((format!("replace the secret of key {name}"), Step::ReplaceSecret(key)));
        } else if differs {
            require(!self.declaration.enforce, REPLACED)?;
            require(!is_imported, DIFFERS)?;
            require(self.occasion != Occasion::Start, &format!("it was rotated, {AT_START}"))?;
            // A key that is created again is enabled and has no expiry, and must not gain by that.
            require(declared_keys::is_noted(&self.directory, name) && identity.enabled && expiry.at_ms.is_none(), DIFFERS)?;
            self.steps.push((format!("remove key {name}, which was ROTATED"), Step::RemoveKey(key)));
            self.steps.push((format!("create key {name} AGAIN, with the declared secret"), Step::CreateKey(key)));
            description = KeyDescription::default();
        }
        self.describe_key(key, &description);
        if !identity.enabled || expiry.has_passed(runtime::time::wall_ms()) {
            self.remarks.push(format!("key {name} is disabled or has expired, and stays so: see `keepstone access-key list`"));
        }
        Ok(())
    }
}
