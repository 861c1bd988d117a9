//! The client call for the [catalog of backups](crate::directory::backups).

use super::Client;
use crate::directory::backups::{BackupCatalog, NAME};
use crate::{Directory, Edit, Error, feature};
use runtime::time::Instant;

impl Client {
    /// Changes the catalog atomically. `change` may be called again, as by [`Client::edit`]. Needs level 6.
    pub async fn edit_backups<T>(
        &self,
        deadline: Instant,
        mut change: impl FnMut(&mut BackupCatalog, &Directory) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.require_level_of(feature::BACKUPS, deadline).await?;
        let edit = |directory: &Directory, edit: &mut Edit| {
            let mut catalog = BackupCatalog::of(directory);
            let value = change(&mut catalog, directory)?;
            edit.put_unless_default(directory, NAME, &catalog);
            Ok(value)
        };
        self.edit(deadline, edit).await
    }
}
