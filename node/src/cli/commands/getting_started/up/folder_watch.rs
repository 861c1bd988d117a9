//! [`FolderWatch`] looks after the store's folders while it runs.

use crate::cli::startup::data_folder::read_identity;
use node_local::store_folders::{FolderKeeper, StoreIdentity};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

pub(super) struct FolderWatch {
    pub keeper: Arc<FolderKeeper>,
    /// The file with the only copy of the store secret. `None` if there are several, which the status counts.
    pub only_identity: Option<PathBuf>,
    pub in_use: StoreIdentity,
}

impl FolderWatch {
    const POLL_INTERVAL: Duration = Duration::from_secs(2);
    const REPEAT_EVERY: Duration = Duration::from_secs(60);

    /// Logs an error while that file lacks the id and secret in use. Reads without yielding: not for a thread that serves requests.
    pub(super) async fn watch(self) -> std::convert::Infallible {
        let mut logged = None;
        loop {
            runtime::time::poll_pause(Self::POLL_INTERVAL).await;
            self.keeper.refresh();
            if let Some(path) = &self.only_identity
                && read_identity(path).as_ref() != Ok(&self.in_use)
                && logged.is_none_or(|at| runtime::time::since(at) >= Self::REPEAT_EVERY)
            {
                tracing::error!(
                    "{} cannot be read, or no longer holds the id and secret in use. Put it back. If you cannot, download all encrypted \
                     objects BEFORE this process stops",
                    path.display()
                );
                logged = Some(runtime::time::now());
            }
        }
    }
}
