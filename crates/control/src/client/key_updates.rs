//! Changes of a key that exists: its secret, its status, and rows of the directory that go with them.
//!
//! Always holds: each is one command, which is applied only to the directory that it was judged in.

use super::{Client, pause};
use crate::commands::Command;
use crate::directory::accounts::KeyOwner;
use crate::directory::iam::{Attachment, Entity, EntityKind, Profile};
use crate::directory::imported_keys::ImportedSecret;
use crate::directory::key_terms::SUSPENSION;
use crate::directory::roles::{KeyMark, SessionMark};
use crate::directory::{Directory, Edit};
use crate::root_messages::RootCommand;
use crate::{Error, feature};
use access::AccountId;
use runtime::time::Instant;

const DENY_ALL: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"*","Resource":"*"}]}"#;

impl Client {
    /// Give a key another `secret`, enable or disable it, and [edit](Self::edit) the directory. `None` changes nothing. A new secret
    /// ends the key's sessions. [`Error::NoSuchIdentity`] if there is no such key.
    pub async fn update_key(
        &self,
        access_key: &str,
        secret: Option<&ImportedSecret>,
        enabled: Option<bool>,
        deadline: Instant,
        mut change: impl FnMut(&Directory, &mut Edit) -> Result<(), Error>,
    ) -> Result<(), Error> {
        if secret.is_some() {
            self.require_level_of(feature::REPLACED_SECRETS, deadline).await?;
        }
        loop {
            let directory = self.directory_now(deadline).await?;
            let mut edit = Edit::default();
            directory.get::<KeyOwner>(access_key).ok_or(Error::NoSuchIdentity)?;
            change(&directory, &mut edit)?;
            if let Some(secret) = secret {
                edit.put(access_key, secret);
                // A session names its key's secret, so it would come back if that secret were set again.
                edit.put(access_key, &KeyMark(SessionMark::draw()));
            }
            let writes = edit.finish(&directory)?;
            let access_key = access_key.to_owned();
            let applied = match (secret, enabled) {
                (Some(secret), _) => {
                    let command = RootCommand::ReplaceSecret { access_key, salt: secret.salt, enabled, writes };
                    self.root_command(command, deadline).await.map(|(revision, _)| revision)
                }
                (None, Some(enabled)) => {
                    self.command(Command::SwitchKey { access_key, enabled, writes }, deadline).await.map(|(revision, _)| revision)
                }
                (None, None) if writes.rows.is_empty() => return Ok(()),
                (None, None) => self.command(Command::Edit(writes), deadline).await.map(|(revision, _)| revision),
            };
            match applied {
                Err(Error::StaleAttempt) => pause(deadline, Error::Busy).await?,
                Err(error) => return Err(error),
                Ok(revision) => {
                    self.caches().directory.all_changed(revision);
                    return Ok(());
                }
            }
        }
    }

    /// Enable or disable the user `name` together with the key of that name. A disabled user has an inline policy that denies everything,
    /// so all its other keys stop too. [`Error::NoSuchIdentity`] unless the user has that key.
    #[runtime::boxed]
    pub async fn switch_user(&self, account: AccountId, name: &str, enabled: bool, deadline: Instant) -> Result<(), Error> {
        let user = Entity::new(account, EntityKind::User, name);
        let owner = KeyOwner { account, user: Some(name.to_owned()) };
        let entry = Attachment::Inline(SUSPENSION).to_string();
        let change = |directory: &Directory, edit: &mut Edit| {
            directory.trusted()?;
            let attachments = directory.attachments(&user).filter(|_| directory.can_have_service_accounts(&owner));
            let mut attachments = attachments.ok_or(Error::NoSuchIdentity)?;
            if attachments.contains(&entry) != enabled {
                return Ok(());
            }
            if enabled {
                attachments.retain(|other| *other != entry);
                return edit.set_attachments(directory, &user, attachments);
            }
            attachments.push(entry.clone());
            edit.set_attachments(directory, &user, attachments).map_err(|error| {
                Error::Refused(format!("{error}, and disabling a user takes one: detach a policy, or run `keepstone access-key disable`"))
            })?;
            let mut profile = Profile::clone(&directory.profile(&user));
            profile.inline.insert(SUSPENSION.to_owned(), DENY_ALL.to_owned());
            edit.put(&user.profile_row(), &profile);
            Ok(())
        };
        self.update_key(name, None, Some(enabled), deadline, change).await
    }
}
