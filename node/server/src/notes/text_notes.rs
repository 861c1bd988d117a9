//! The small text files at the root of a drive that record its replacement: the request, the progress, and the drives that it replaces.

use protocol::DriveId;
use runtime::disk::{self, Disk, Open};
use std::sync::Arc;

/// A file on a new drive: the ids of the drives that it replaces, latest first.
pub const REPLACES: &str = drive::NOTES[2];
/// At most this much of a note is read.
const BYTES_MAX: u64 = 4096;

/// The drives whose place this one took.
pub fn replaced_by(disk: &Arc<dyn Disk>) -> Vec<DriveId> {
    read(disk, REPLACES).map_or(Vec::new(), |text| text.lines().filter_map(|line| line.parse().ok().map(DriveId)).collect())
}

/// `None` if the file is missing, unreadable or not text.
pub fn read(disk: &Arc<dyn Disk>, name: &str) -> Option<String> {
    let file = disk.open(name, Open::Existing).ok()?;
    let mut text = vec![0; usize::try_from(file.len().ok()?.min(BYTES_MAX)).ok()?];
    file.read_at(0, &mut text).ok()?;
    String::from_utf8(text).ok()
}

/// Overwrites and syncs the file. The caller syncs the directory if it needs to.
pub fn write(disk: &Arc<dyn Disk>, name: &str, text: &str) -> disk::Result<()> {
    let file = disk.open(name, Open::OrNew)?;
    file.set_len(0)?;
    file.write_at(0, text.as_bytes())?;
    file.sync()
}
