//! The changes that a tenant makes in its own account.
//!
//! Always holds: each is one command, which is applied only to the directory that it was judged in. So a right that was withdrawn before
//! it, or a key that has gone to another user, cannot be missed.

use super::{Client, pause};
use crate::Error;
use crate::commands::{Command, Reply};
use crate::directory::{Directory, Edit};
use crate::rows::{Identity, SALT_BYTES};
use access::AccountId;
use runtime::time::Instant;

/// What an edit does to an identity, besides its rows.
#[derive(Clone, Debug)]
pub enum KeyChange {
    /// The edit writes the key's owner. The caller draws `access_key` and `salt` at random.
    Issue {
        access_key: String,
        label: String,
        salt: [u8; SALT_BYTES],
    },
    SetEnabled {
        access_key: String,
        enabled: bool,
    },
    /// Its rows go with it. Its user stays.
    Remove {
        access_key: String,
    },
}

impl Client {
    /// As [`edit`](Self::edit), within the limits of `account`; over one of them it is [`Error::Refused`]. Requires a
    /// [trusted](Directory::trusted) directory. The inner result is that of `change`, with the identity that was issued or switched.
    pub async fn edit_account<T, E>(
        &self,
        account: AccountId,
        deadline: Instant,
        mut change: impl FnMut(&Directory, &mut Edit) -> Result<(T, Option<KeyChange>), E>,
    ) -> Result<Result<(T, Option<Identity>), E>, Error> {
        loop {
            let (directory, mut edit) = (self.directory_now(deadline).await?, Edit::default());
            directory.trusted()?;
            let (value, key) = match change(&directory, &mut edit) {
                Ok(changed) => changed,
                Err(refusal) => return Ok(Err(refusal)),
            };
            match self.apply_in_account(account, &directory, edit, key, deadline).await {
                Err(Error::StaleAttempt) => pause(deadline, Error::Busy).await?,
                outcome => return Ok(Ok((value, outcome?))),
            }
        }
    }

    async fn apply_in_account(
        &self,
        account: AccountId,
        directory: &Directory,
        edit: Edit,
        key: Option<KeyChange>,
        deadline: Instant,
    ) -> Result<Option<Identity>, Error> {
        let writes = edit.finish(directory)?;
        directory.check_growth(account, &writes)?;
        let command = match key {
            None if writes.rows.is_empty() => return Ok(None),
            None => Command::Edit(writes),
            Some(KeyChange::Issue { access_key, label, salt }) => Command::IssueKey { access_key, name: label, salt, writes },
            Some(KeyChange::SetEnabled { access_key, enabled }) => Command::SwitchKey { access_key, enabled, writes },
            Some(KeyChange::Remove { access_key }) => Command::WithdrawKey { access_key, seen: writes.seen },
        };
        let (revision, reply) = self.command(command, deadline).await?;
        self.caches().directory.all_changed(revision);
        Ok(if let Reply::Identity(identity) = reply { Some(identity) } else { None })
    }
}
