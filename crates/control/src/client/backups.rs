//! The client call for the [catalog of backups](crate::directory::backups).

use super::Client;
use crate::directory::backups::{BackupCatalog, NAME};
use crate::{Directory, Edit, Error};
use runtime::time::Instant;

impl Client {
    /// Changes the catalog atomically. `change` may be called again, as by [`Client::edit`].
    pub async fn edit_backups<T>(
        &self,
        deadline: Instant,
        mut change: impl FnMut(&mut BackupCatalog, &Directory) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let edit = |directory: &Directory, edit: &mut Edit| {
            let mut catalog = BackupCatalog::of(directory);
            let value = change(&mut catalog, directory)?;
            edit.put_unless_default(directory, NAME, &catalog);
            Ok(value)
        };
        self.edit(deadline, edit).await
    }
}
