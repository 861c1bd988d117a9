//! [`OpenRows`]: rows in a file, and the drive on whose threads they are read.

use consensus::stopped_rows::StoppedRows;
use runtime::disk::{self, Disk};
use std::sync::Arc;

#[derive(Clone)]
pub(super) struct OpenRows {
    pub rows: StoppedRows,
    pub disk: Arc<dyn Disk>,
}

impl OpenRows {
    pub(super) async fn read<T, F>(&self, look: F) -> Result<T, String>
    where
        T: Send + 'static,
        F: FnOnce(&consensus::Rows<'_>) -> Result<T, metadata::Error> + Send + 'static,
    {
        let rows = self.rows.clone();
        disk::run_metadata(&self.disk, move || rows.read(look)).await?.map_err(|error| error.to_string())
    }

    /// Returns `found` as `look` has left it, even if that has failed.
    pub(super) async fn read_into<T, F>(&self, mut found: T, look: F) -> (T, Result<(), String>)
    where
        T: Send + 'static,
        F: FnOnce(&consensus::Rows<'_>, &mut T) -> Result<(), metadata::Error> + Send + 'static,
    {
        let rows = self.rows.clone();
        let read = move || {
            let outcome = rows.read(|rows| look(rows, &mut found).map_err(|error| error.to_string()));
            (found, outcome.and_then(|looked| looked))
        };
        disk::run_metadata(&self.disk, read).await
    }

    pub(super) async fn insert(&self, new: Vec<(bytes::Bytes, bytes::Bytes)>) -> Result<(), String> {
        let rows = self.rows.clone();
        disk::run(&self.disk, move || rows.insert(&new)).await
    }

    pub(super) async fn create(scratch: &Arc<dyn Disk>, name: &'static str) -> Result<OpenRows, String> {
        let disk = scratch.clone();
        disk::run(scratch, move || Ok(OpenRows { rows: StoppedRows::create(&disk, name)?, disk })).await
    }
}
