//! The flags that name an existing backup. They need no cluster, which may have lost its remotes.

use crate::cli::flags::remote_flags::RemoteFlags;
use crate::cli::{Failure, files};
use node_backup::{Backup, BackupId, Store};
use std::path::Path;

#[derive(clap::Args)]
pub(crate) struct SourceFlags {
    /// Which backup, as `keepstone backup list SOURCE` prints it. Default: the newest
    #[arg(long, value_name = "ID")]
    id: Option<BackupId>,
    #[command(flatten)]
    remote: RemoteFlags,
}

impl SourceFlags {
    /// Whether the operator has chosen a backup by its id.
    pub(crate) fn has_id(&self) -> bool {
        self.id.is_some()
    }

    /// Opens the chosen backup in `source`: a folder, or the URL of a bucket.
    pub(crate) async fn open(&self, source: &str, store_secret: &[u8]) -> Result<Backup, Failure> {
        Ok(Backup::open(&store(source, &self.remote)?, self.id, store_secret).await?)
    }
}

pub(super) fn store(source: &str, flags: &RemoteFlags) -> Result<Store, Failure> {
    if !source.contains("://") {
        if !source.contains('/') && matches!(Path::new(source).try_exists(), Ok(false)) {
            return Err(format!(
                "there is no folder {source:?}. A remote's name does not work here, because the cluster may have lost its remotes. Give the \
                 URL of the backups, as in https://HOST/BUCKET/PREFIX, and --credentials-file. While the cluster answers, `keepstone remote \
                 list` shows the URL"
            )
            .into());
        }
        return Ok(files::read_backups(Path::new(source))?);
    }
    let location = remote::Location::parse(source)?;
    let bucket = location.bucket.ok_or("the URL must name the bucket, as in https://HOST/BUCKET")?;
    Ok(Store::remote(remote::Client::new(&flags.endpoint(&location.origin)?)?.bucket(&bucket), &location.prefix))
}
