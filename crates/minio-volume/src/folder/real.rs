//! [`RealFolder`]: a drive in the file system.
//!
//! Always holds: everything is opened read-only, and no path leads outside the folder. Paths are resolved one name at a time from its
//! descriptor, and no link is followed. The folder itself may be a link, because the operator has named it.

use super::{DriveFile, DriveFolder, EntryKind};
use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, openat, statat};
use rustix::io::Errno;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// A folder of any owner, which may be mounted read-only.
pub struct RealFolder {
    path: PathBuf,
    root: Result<OwnedFd, Errno>,
}

struct RealFile {
    file: File,
    bytes: u64,
}

impl RealFolder {
    /// If the folder cannot be opened, each later call fails with that error, so the volume treats it as a missing drive.
    pub fn new(path: &Path) -> RealFolder {
        let root = rustix::fs::open(path, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty());
        RealFolder { path: path.to_owned(), root }
    }

    fn resolve(&self, path: &str, last_flags: OFlags) -> Result<OwnedFd, Errno> {
        let root = self.root.as_ref().map_err(|error| *error)?;
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        if path.is_empty() {
            return openat(root, ".", flags | last_flags, Mode::empty());
        }
        let mut reached = None;
        let mut names = path.split('/').peekable();
        while let Some(name) = names.next() {
            if matches!(name, "" | "." | "..") {
                return Err(Errno::INVAL);
            }
            let more = if names.peek().is_some() { OFlags::DIRECTORY } else { last_flags };
            reached = Some(openat(reached.as_ref().unwrap_or(root), name, flags | more, Mode::empty())?);
        }
        Ok(reached.expect("a split has a piece"))
    }
}

impl DriveFolder for RealFolder {
    fn name(&self) -> String {
        self.path.display().to_string()
    }

    fn list(&self, path: &str, visit: &mut dyn FnMut(&[u8], EntryKind)) -> io::Result<()> {
        let mut folder = Dir::new(self.resolve(path, OFlags::DIRECTORY)?)?;
        while let Some(entry) = folder.read() {
            let entry = entry?;
            let name = entry.file_name();
            if matches!(name.to_bytes(), b"." | b"..") {
                continue;
            }
            let file_type = match entry.file_type() {
                // Some file systems list no types. A name that has vanished must not make the whole folder look absent.
                FileType::Unknown => {
                    let found = statat(folder.fd()?, name, AtFlags::SYMLINK_NOFOLLOW).map_err(io::Error::other)?;
                    FileType::from_raw_mode(found.st_mode)
                }
                known => known,
            };
            let kind = match file_type {
                FileType::Directory => EntryKind::Folder,
                FileType::RegularFile => EntryKind::File,
                FileType::Symlink => EntryKind::Link,
                _ => EntryKind::Special,
            };
            visit(name.to_bytes(), kind);
        }
        Ok(())
    }

    fn open(&self, path: &str) -> io::Result<Box<dyn DriveFile>> {
        // Opening a named pipe would wait for its writer.
        let file = File::from(self.resolve(path, OFlags::NONBLOCK | OFlags::NOCTTY)?);
        let found = file.metadata()?;
        if found.is_dir() {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        if !found.is_file() {
            return Err(io::Error::other("it is no plain file"));
        }
        Ok(Box::new(RealFile { file, bytes: found.len() }))
    }
}

impl DriveFile for RealFile {
    fn bytes(&self) -> u64 {
        self.bytes
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(buffer, offset)
    }
}
