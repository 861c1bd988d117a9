//! The small text files at the root of a drive that record its replacement: the progress, and the drives that it replaces.

use protocol::DriveId;
use runtime::disk::Disk;
use runtime::note::{self, Note};
use std::sync::Arc;

/// On a new drive: the ids of the drives that it replaces, latest first.
pub(crate) const REPLACES: Note<Vec<DriveId>> = Note::text(
    drive::NOTES[2],
    |text| text.strip_suffix('\n')?.split('\n').map(|line| line.parse().ok().map(DriveId)).collect(),
    |drives| drives.iter().fold(String::new(), |lines, drive| format!("{lines}{drive}\n")),
    note::first,
);
/// On a new drive: what is left to rebuild. Only its absence means that nothing is.
pub(crate) const PROGRESS: Note<String> = Note::plain(drive::NOTES[3]);

/// The drives whose place this one took. With a damaged note they are reported as missing, which hides nothing.
pub(crate) fn replaced_by(disk: &Arc<dyn Disk>) -> Vec<DriveId> {
    REPLACES.read_blocking(disk).intact().unwrap_or_default()
}
