//! The files in the folders of `up` and `server`, and the list of the founding drives.
//!
//! Always holds: the number of founding drives never changes. Of several folders, only that of `drive-1` gets [`IDENTITY`], because
//! release 0.3.0 refuses it in any other.

use super::Error;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// The file with the store's id and secret.
pub const IDENTITY: &str = "cluster.toml";
/// Its name in the folders of the other drives.
pub const IDENTITY_COPY: &str = "cluster-copy.toml";
/// The file that lists the drives. Without it there are six in the data folder.
pub const LIST: &str = "drives.toml";
/// The state folder within a folder.
pub const STATE: &str = "state";
/// In a drive of MinIO, the folder that holds the store's part. MinIO takes no name with a leading dot for a bucket.
pub const BESIDE_MINIO: &str = ".keepstone";
const FOLDERS: u16 = 6;
/// Most drives of a new store.
pub const FOLDERS_MAX: u16 = 64;

/// What a command line asks for.
pub enum Layout {
    /// All drives lie in the data folder. The number, if there is one, applies to a new store.
    Within(Option<u16>),
    /// One drive lies in the data folder, and one in each of these. All are absolute.
    Spread(Vec<PathBuf>),
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct DriveList {
    /// Absolute, or relative to the folder with [`IDENTITY`].
    drives: Vec<PathBuf>,
}

impl Layout {
    pub(super) fn further(&self) -> &[PathBuf] {
        match self {
            Layout::Within(_) => &[],
            Layout::Spread(further) => further,
        }
    }

    /// The drives of a new store.
    pub(super) fn drives(&self, data: &Path) -> Vec<PathBuf> {
        let within = match self {
            Layout::Within(number) => number.unwrap_or(FOLDERS),
            Layout::Spread(_) => 1,
        };
        let folders = std::iter::repeat_n(data, within.into()).chain(self.further().iter().map(PathBuf::as_path));
        folders.enumerate().map(|(position, folder)| drive_in(folder, position)).collect()
    }
}

/// The founding drives, as `folder` lists them. The copies that release 0.3.0 wrote do not know the path of the first.
pub fn read(folder: &Path) -> Result<Vec<PathBuf>, Error> {
    let path = folder.join(LIST);
    let decoded = match fs::read(&path) {
        Ok(bytes) => runtime::text::decode(&bytes),
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Layout::Within(None).drives(folder)),
        Err(error) => return Err(Error::File(format!("cannot read {}: {error}", path.display()))),
    };
    // An invalid byte spoils at most the path that it is in. The node can still start with its other drives.
    let text = runtime::text::trim_lines(&decoded.text);
    let DriveList { drives } = crate::config::parse(&path, &text).map_err(|error| Error::File(error.to_string()))?;
    if !(1..=FOLDERS_MAX.into()).contains(&drives.len()) {
        return Err(Error::File(format!("{}: it must list 1 to {FOLDERS_MAX} drives", path.display())));
    }
    Ok(drives.iter().map(|drive| folder.join(drive)).collect())
}

/// The text of the list in `folder`, whose identity file has this name. Fails if a path is not UTF-8.
pub fn encode(folder: &Path, identity_name: &str, drives: &[PathBuf]) -> Result<String, String> {
    // Release 0.3.0 restores the first folder's list from any other, so those have no relative path.
    let shorten = |drive: &PathBuf| drive.strip_prefix(folder).ok().filter(|_| identity_name == IDENTITY).unwrap_or(drive).to_owned();
    toml::to_string(&DriveList { drives: drives.iter().map(shorten).collect() }).map_err(|error| error.to_string())
}

/// The identity file in `folder`, under either name.
pub fn identity_file(folder: &Path) -> Option<PathBuf> {
    [IDENTITY, IDENTITY_COPY].into_iter().map(|name| folder.join(name)).find(|path| path.exists())
}

/// Whether `folder` belongs to a store.
pub fn has_identity(folder: &Path) -> bool {
    identity_file(folder).is_some()
}

/// Whether a folder of this name is a founding drive.
pub fn is_drive(name: &str) -> bool {
    position_of(name).is_some()
}

/// Whether `drive` names a founding drive's folder that is missing from a disk without drives: a new one, or a bare mount point.
pub fn is_on_empty_disk(drive: &Path) -> bool {
    let Some(Ok(mut entries)) = drive.parent().map(fs::read_dir) else { return false };
    drive.file_name().is_some_and(|name| is_drive(&name.to_string_lossy()))
        && fs::symlink_metadata(drive).is_err_and(|error| error.kind() == ErrorKind::NotFound)
        && entries.all(|entry| entry.is_ok_and(|entry| !is_formatted(&entry.path())))
}

/// The absolute folders of `drives`, if there are several, and each has one drive.
pub(super) fn spread_folders(drives: &[PathBuf]) -> Option<Vec<PathBuf>> {
    let folders = Vec::from_iter(drives.iter().filter_map(|drive| std::path::absolute(drive.parent()?).ok()));
    (drives.len() > 1 && BTreeSet::from_iter(&folders).len() == drives.len()).then_some(folders)
}

/// It touches only `folder`, as the others may hang.
pub(super) fn is_among(folder: &Path, folders: &[PathBuf]) -> bool {
    [std::path::absolute(folder), fs::canonicalize(folder)].iter().flatten().any(|path| folders.contains(path))
}

/// Positions count from 0, and the numbers in names from 1.
pub(super) fn position_of(name: &str) -> Option<usize> {
    usize::from(name.strip_prefix("drive-")?.parse::<u16>().ok()?).checked_sub(1)
}

pub(super) fn drive_name(position: usize) -> String {
    format!("drive-{}", position + 1)
}

pub(super) fn drive_in(folder: &Path, position: usize) -> PathBuf {
    folder.join(drive_name(position))
}

/// A drive with damaged superblocks counts. This takes no lock, which could outlast a look that hangs.
pub(super) fn is_formatted(drive: &Path) -> bool {
    ["superblock-a", "superblock-b", "raft"].iter().any(|name| drive.join(name).exists())
}
