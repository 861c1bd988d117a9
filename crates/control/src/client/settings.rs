//! Client calls for the [settings of the cluster](crate::settings).

use super::Client;
use crate::directory::settings::{SettingKey, SettingValue, SettingsTables};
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

    /// Shows the directory that this client has loaded last, and wakes when its rows or its level change.
    pub fn directories(&self) -> watch::Receiver<Option<Arc<Directory>>> {
        self.inner.directories.subscribe()
    }
}
