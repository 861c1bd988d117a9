//! [`DriveFolder`] is all that the reader asks of a drive. It has no method that writes: those are in [`WritableFolder`].

mod real;

pub use real::RealFolder;

use crate::error::Error;
use std::io;

/// The folder of one drive. Paths are relative, and separated by `/`. Calls block.
///
/// An implementation follows no link, and fails with [`io::ErrorKind::NotFound`] only if nothing is at the path.
pub trait DriveFolder: Send + Sync {
    /// What the operator calls it.
    fn name(&self) -> String;

    /// Calls `visit` with each entry of the folder `path`, in any order. The empty path is the drive's own folder.
    fn list(&self, path: &str, visit: &mut dyn FnMut(&[u8], EntryKind)) -> io::Result<()>;

    /// Opens a plain file. Fails with [`io::ErrorKind::IsADirectory`] for a folder.
    fn open(&self, path: &str) -> io::Result<Box<dyn DriveFile>>;
}

/// What it takes to free a drive. No method removes more than one name, or follows a link on the way to it.
///
/// A power cut may undo each change until the folder that holds the name is [synced](Self::sync).
pub trait WritableFolder: DriveFolder {
    /// Creates or replaces a file. After a power cut it has all former bytes, or all new ones.
    fn replace(&self, path: &str, bytes: &[u8]) -> io::Result<()>;

    /// Fails for anything but a plain file.
    fn remove_file(&self, path: &str) -> io::Result<()>;

    /// Fails with [`io::ErrorKind::DirectoryNotEmpty`] if it has entries.
    fn remove_empty_folder(&self, path: &str) -> io::Result<()>;

    /// Makes the names in the folder `path` durable.
    fn sync(&self, path: &str) -> io::Result<()>;
}

/// An open plain file.
pub trait DriveFile: Send {
    /// Its length when it was opened.
    fn bytes(&self) -> u64;

    /// Fills `buffer` from `offset` on. Fails if the file ends before.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;
}

/// What a name in a folder stands for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EntryKind {
    Folder,
    File,
    Link,
    /// A pipe, a socket or a device.
    Special,
}

impl dyn DriveFile {
    /// The caller bounds `bytes`.
    pub(crate) fn read(&self, offset: u64, bytes: usize) -> Result<Vec<u8>, Error> {
        if offset.saturating_add(bytes as u64) > self.bytes() {
            return Err(Error::Damaged("the file ends early"));
        }
        let mut buffer = vec![0; bytes];
        self.read_at(offset, &mut buffer).map_err(|error| Error::Io(error.to_string()))?;
        Ok(buffer)
    }

    /// Fails if the file has more than `limit` bytes.
    pub fn read_whole(&self, limit: usize) -> Result<Vec<u8>, Error> {
        let bytes = usize::try_from(self.bytes()).ok().filter(|bytes| *bytes <= limit);
        self.read(0, bytes.ok_or(Error::TooLarge { what: "the length of the file", limit })?)
    }
}
