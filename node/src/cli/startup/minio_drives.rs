//! Recognises MinIO's drives. A store that is founded beside their data is empty, which looks as if the data were lost.

use crate::cli::files;
use std::path::{Path, PathBuf};

/// The drive of MinIO that `folder` is, holds or lies in. It looks one level up and down.
pub(crate) fn find(folder: &Path) -> Option<PathBuf> {
    let near = folder.ancestors().take(2).map(Path::to_owned).chain(files::subfolders(folder));
    near.into_iter().find(|near| files::exists(&near.join(".minio.sys")))
}

/// What was found at `drive`, and the steps of an import.
pub(crate) fn advice(drive: &Path) -> String {
    format!(
        "{} holds MinIO's data, which Keepstone cannot read in place. It was not changed. To import it:\n\
         \x20 1. Start MinIO on that folder again.\n\
         \x20 2. Start Keepstone on a new, empty folder NEW, and on another port.\n\
         \x20 3. Write MinIO's keys into source.toml, with mode 0600, as two lines: access_key = \"...\" and secret_key = \"...\"\n\
         \x20 4. keepstone import http://MINIO:9000 --credentials-file source.toml --data NEW\n\
         \x20 5. Stop MinIO's writers, and repeat that with --delete --verify --finish\n\
         docs/operating/from-minio.md has the details",
        std::path::absolute(drive.join(".")).unwrap_or_else(|_| drive.to_owned()).display()
    )
}
