//! How commands find the process of a store: it leaves its address in each folder that it can write.
//!
//! Always holds: a copy of a folder never leads to the process of the original.

use super::ReadIdentity;
use super::layout;
use super::survey::{self, FolderSurvey};
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The file with the address. It also identifies its folder, because a copy has this file too.
pub const ADDRESS: &str = "rpc-address";

/// The folder through which commands reach the store of `data`. That is `data` itself, unless it is read-only, full or damaged, and lists
/// a better one. Only then are other folders touched, which may hang.
pub fn entrance(data: &Path, read_identity: ReadIdentity) -> PathBuf {
    let Some(drives) = layout::read(data).ok().filter(|drives| drives.iter().any(|drive| !drive.starts_with(data))) else {
        return data.to_owned();
    };
    let is_current = |survey: &FolderSurvey| survey.is_writable && survey.identity.is_some() && read(&survey.path).is_ok();
    let own = FolderSurvey::of(data, Some(read_identity));
    if is_current(&own) {
        return own.path;
    }
    let folders = Vec::from_iter(drives.iter().filter_map(|drive| Some(drive.parent()?.to_owned())));
    let answers = survey::begin_each(folders, move |folder| Some(FolderSurvey::of(&folder, Some(read_identity))).filter(is_current));
    survey::wait_for(&answers);
    // A copy lists the folders of the original, but those do not list the copy.
    let lists_data =
        |other: &FolderSurvey| other.listed.as_deref().and_then(layout::spread_folders).is_some_and(|all| layout::is_among(data, &all));
    let mut others = answers.iter().filter_map(|answer| answer.get()?.as_ref());
    others.find(|other| !other.is_foreign_to(&own) && lists_data(other)).unwrap_or(&own).path.clone()
}

/// The address that the last process has left in `folder`, or why there is none.
pub fn read(folder: &Path) -> Result<SocketAddr, &'static str> {
    let left = fs::read_to_string(folder.join(ADDRESS)).unwrap_or_default();
    let (address, mark) = left.trim().split_once(' ').ok_or("the folder has no address file")?;
    if !mark_of(folder).is_ok_and(|own| own == mark) {
        return Err("the folder is a copy, and its address file belongs to the original");
    }
    address.parse().map_err(|_| "its address file is invalid")
}

/// Writes in place: an existing file needs no new space, so this works on a full disk.
pub(super) fn leave(folder: &Path, address: SocketAddr) -> io::Result<()> {
    if read(folder) == Ok(address) {
        return Ok(());
    }
    let text = format!("{address} {}\n", mark_of(folder)?);
    let mut file = OpenOptions::new().write(true).create(true).truncate(false).open(folder.join(ADDRESS))?;
    let written = file.write_all(text.as_bytes());
    // An empty file is better than the address of an earlier process.
    let cut = file.set_len(if written.is_ok() { text.len() as u64 } else { 0 });
    written.and(cut)
}

/// Device and inode. A move within the file system keeps them; a copy does not.
pub(super) fn mark_of(folder: &Path) -> io::Result<String> {
    fs::metadata(folder).map(|found| format!("{}:{}", found.dev(), found.ino()))
}
