//! Recognises MinIO's drives, and the store that `keepstone server` has converted them into. That lies in `.keepstone` of each drive.
//! Any other store beside MinIO's data is empty, which looks as if the data were lost.

use crate::cli::files;
use node_local::store_folders::layout::{BESIDE_MINIO, has_identity};
use std::path::{Path, PathBuf};

/// MinIO's own folder in each drive.
pub(crate) const SYSTEM: &str = ".minio.sys";
/// The file in `.keepstone` that says that the conversion has finished.
pub(crate) const MARK: &str = "minio.toml";
/// Each answer of a process that is still reading MinIO's drives has this header.
pub(crate) const CONVERTING_HEADER: &str = "x-keepstone-converting";

/// Whether `folder` is a drive of MinIO, or has been one. A `.keepstone` alone proves nothing: any data folder may have that name.
pub(crate) fn is_drive(folder: &Path) -> bool {
    files::exists(&folder.join(SYSTEM)) || files::exists(&folder.join(BESIDE_MINIO).join(MARK))
}

/// Whether `folder` is the `.keepstone` of such a drive.
pub(crate) fn is_store_folder(folder: &Path) -> bool {
    folder.ends_with(BESIDE_MINIO) && folder.parent().is_some_and(is_drive)
}

/// The folder with the store's files, for a command that is given `folder`.
pub(crate) fn store_folder(folder: &Path) -> PathBuf {
    let inner = folder.join(BESIDE_MINIO);
    if !has_identity(folder) && (has_identity(&inner) || (is_drive(folder) && files::exists(&inner))) { inner } else { folder.to_owned() }
}

/// The drive of MinIO whose converted store `folder` leads to.
pub(crate) fn converted_drive(folder: &Path) -> Option<PathBuf> {
    let inner = store_folder(folder);
    inner.parent().filter(|_| is_store_folder(&inner) && has_identity(&inner)).map(Path::to_owned)
}

/// The drive of MinIO that `folder` is, holds or lies in. It looks one level up and down.
pub(crate) fn find(folder: &Path) -> Option<PathBuf> {
    let near = folder.ancestors().take(2).map(Path::to_owned).chain(files::subfolders(folder));
    near.into_iter().find(|near| is_drive(near))
}

/// What was found at `drive`, and how to get it served.
pub(crate) fn advice(drive: &Path) -> String {
    format!(
        "{} holds MinIO's data, which was not changed. To serve it, give `keepstone server` exactly the folders that MinIO had. To copy \
         it into another store, see `keepstone import`. docs/operating/switch-from-minio.md has the details",
        std::path::absolute(drive.join(".")).unwrap_or_else(|_| drive.to_owned()).display()
    )
}
