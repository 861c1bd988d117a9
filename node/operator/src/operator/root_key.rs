//! The operator's commands for the root key. None of them needs its present secret, so no operator can be locked out.

use super::Operator;
use control::settings::{RootPair, SettingsRow, SettingsTables};
use control::{Directory, Edit, Error, feature};
use keys::{root_key, secret_keys};
use protocol::NodeId;
use runtime::time::{Instant, now, sleep};
use std::time::Duration;

/// How long a node gets to store the pair that an operator has chosen.
const TAKE_WAIT: Duration = Duration::from_secs(5);
const TAKE_PAUSE: Duration = Duration::from_millis(100);

impl Operator {
    /// The access key of the cluster's root key. `None` while each node takes its own from its file.
    #[runtime::boxed]
    pub async fn root_access_key(&self, deadline: Instant) -> Result<Option<String>, Error> {
        let directory = self.control.directory_now(deadline).await?;
        Ok(SettingsRow::of(&directory).root_key.map(|stored| stored.pair.access_key))
    }

    /// Gives the root key a new secret. Returns the pair, and the revision that the nodes [confirm](Self::confirm_settings).
    #[runtime::boxed]
    pub async fn rotate_root_key(&self, access_key: &str, deadline: Instant) -> Result<(RootPair, u64), Error> {
        self.check_store_secret(deadline).await?;
        // This waits for a rise that is under way. If the level is held, the rule below gives better advice.
        match self.control.require_level_of(feature::CLUSTER_SETTINGS, deadline).await {
            Ok(()) | Err(Error::Refused(_)) => {}
            Err(error) => return Err(error),
        }
        let mut random = [0; secret_keys::SECRET_BYTES];
        runtime::entropy::fill(&mut random);
        let pair = RootPair { access_key: access_key.to_owned(), secret_key: secret_keys::letters(&random) };
        let encrypted = root_key::encrypt(&self.secret_keys, &pair);
        let ((), revision) = self.edit_settings(deadline, |tables| tables.rotate_root_key(encrypted.clone())).await?;
        Ok((pair, revision))
    }

    /// Makes the pair of the node `from` the cluster's, while the nodes differ. Returns the revision that the nodes confirm.
    #[runtime::boxed]
    pub async fn take_root_key(&self, from: NodeId, deadline: Instant) -> Result<u64, Error> {
        self.control.require_level_of(feature::CLUSTER_SETTINGS, deadline).await?;
        let (wanted, _) = self.edit_settings(deadline, |tables| tables.want_root_key(from)).await?;
        let end = now() + TAKE_WAIT;
        while now() < end && self.control.settings(deadline).await?.row.root_key.is_none() {
            sleep(TAKE_PAUSE).await;
        }
        // Otherwise a node that is away would end the other keys whenever it returns.
        let withdraw = |tables: &mut SettingsTables| {
            tables.row.wanted_root_key = None;
            Ok(tables.row.root_key.as_ref().is_some_and(|stored| stored.pair.fingerprint == wanted))
        };
        match self.edit_settings(deadline, withdraw).await? {
            (true, revision) => Ok(revision),
            (false, _) => Err(Error::Refused(format!("node {from} has not stored its root key: check that it runs, and try again"))),
        }
    }

    async fn edit_settings<T>(
        &self,
        deadline: Instant,
        change: impl Fn(&mut SettingsTables) -> Result<T, Error>,
    ) -> Result<(T, u64), Error> {
        let change = move |directory: &Directory, edit: &mut Edit| {
            let mut tables = SettingsTables::read(directory);
            let value = change(&mut tables)?;
            Ok((value, tables.write(directory, edit)))
        };
        self.control.edit(deadline, change).await
    }
}
