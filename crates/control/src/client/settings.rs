//! Client calls for the [settings of the cluster](crate::settings).

use super::Client;
use crate::directory::settings::{Behaviour, ROW_NAME, SettingKey, SettingValue, SettingsRow, SettingsTables, SlashCheck};
use crate::{Directory, Edit, Error, feature};
use runtime::sync::watch;
use runtime::time::Instant;
use std::sync::Arc;

impl Client {
    /// The settings and all statements, linearizable.
    pub async fn settings(&self, deadline: Instant) -> Result<SettingsTables, Error> {
        let directory = self.directory_now(deadline).await?;
        Ok(SettingsTables::read(&directory))
    }

    /// Changes all keys or none. `None` returns a key to its default. Returns the revision that the nodes are to confirm.
    #[runtime::boxed]
    pub async fn change_settings(&self, changes: &[(SettingKey, Option<SettingValue>)], deadline: Instant) -> Result<u64, Error> {
        self.require_level_of(feature::CLUSTER_SETTINGS, deadline).await?;
        let change = |directory: &Directory, edit: &mut Edit| {
            let mut tables = SettingsTables::read(directory);
            tables.command(changes)?;
            Ok(tables.write(directory, edit))
        };
        self.edit(deadline, change).await
    }

    /// Stores what a scan for leading slashes has found, unless the row has been written since the scan began at `revision`.
    #[runtime::boxed]
    pub async fn store_slash_check(&self, revision: u64, check: &SlashCheck, deadline: Instant) -> Result<(), Error> {
        let change = |directory: &Directory, edit: &mut Edit| {
            let mut tables = SettingsTables::read(directory);
            if tables.row.revision == revision {
                tables.row.slash_check = check.clone();
                tables.write(directory, edit);
            }
            Ok(())
        };
        self.edit(deadline, change).await
    }

    /// Demands a new scan for leading slashes, if the cluster drops them. The row gets a new revision even if it is `Checking` already, so
    /// that a scan which is under way cannot store its result.
    #[runtime::boxed]
    pub async fn repeat_slash_check(&self, deadline: Instant) -> Result<(), Error> {
        if !self.settings(deadline).await?.row.over(&Behaviour::default()).drop_leading_slash {
            return Ok(());
        }
        let change = |directory: &Directory, edit: &mut Edit| {
            let SettingsTables { next_revision, row, .. } = SettingsTables::read(directory);
            edit.put(ROW_NAME, &SettingsRow { revision: next_revision, slash_check: SlashCheck::Checking, ..row });
            Ok(())
        };
        self.edit(deadline, change).await
    }

    /// Shows the directory that this client has loaded last, and wakes when its rows or its level change.
    pub fn directories(&self) -> watch::Receiver<Option<Arc<Directory>>> {
        self.inner.directories.subscribe()
    }
}
