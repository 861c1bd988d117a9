//! Tells a drive that was put back from a copy of it, and from a folder that is being emptied or filled.
//!
//! A closed drive holds no descriptors, so the file system may give its inode numbers to new files. But no copy gets the change time of its
//! original, while moving or mounting the folder keeps that time.

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// A file in one state.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct FileStamp {
    inode: u64,
    /// In seconds and nanoseconds.
    changed: (i64, i64),
}

impl FileStamp {
    pub(super) fn of(file: &Metadata) -> FileStamp {
        FileStamp { inode: file.ino(), changed: (file.ctime(), file.ctime_nsec()) }
    }
}

/// Whether `folder` has each of these files as it was. False if there are none, because nothing then shows whose folder it is.
pub(super) fn are_unchanged(folder: &Path, stamps: &BTreeMap<String, FileStamp>) -> bool {
    let found = |name: &str| std::fs::symlink_metadata(folder.join(name)).ok().map(|file| FileStamp::of(&file));
    !stamps.is_empty() && stamps.iter().all(|(name, stamp)| found(name) == Some(*stamp))
}
