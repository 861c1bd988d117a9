//! [`RealFolder`]: a drive in the file system.
//!
//! Always holds: no existing file is opened for writing, and no path leads outside the folder. Paths are resolved one name at a time from
//! its descriptor, and no link is followed. The folder itself may be a link, because the operator has named it.

use super::{DriveFile, DriveFolder, EntryKind, WritableFolder};
use rustix::fs::{AtFlags, Dir, FileType, Gid, Mode, OFlags, Uid, chownat, fstat, fsync, openat, renameat, statat, syncfs, unlinkat};
use rustix::io::Errno;
use std::fs::File;
use std::io::{self, Write};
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

    /// The open folder that holds `path`, and its name there.
    fn resolve_parent<'a>(&self, path: &'a str) -> Result<(OwnedFd, &'a str), Errno> {
        let (parent, name) = path.rsplit_once('/').unwrap_or(("", path));
        if matches!(name, "" | "." | "..") {
            return Err(Errno::INVAL);
        }
        Ok((self.resolve(parent, OFlags::DIRECTORY)?, name))
    }

    pub(crate) fn belongs_to_root(&self, path: &str) -> bool {
        self.resolve(path, OFlags::PATH).and_then(fstat).is_ok_and(|found| found.st_uid == 0)
    }

    /// Gives a folder or a plain file of root to `user`. A file with a second name stays as it is, because that name may lie anywhere.
    pub(crate) fn give(&self, path: &str, user: u32, group: u32) -> io::Result<()> {
        // It is judged and changed through one descriptor, so a rename in between cannot lead root to another file.
        let entry = self.resolve(path, OFlags::PATH)?;
        let found = fstat(&entry)?;
        let kind = FileType::from_raw_mode(found.st_mode);
        if found.st_uid == 0 && (kind == FileType::Directory || (kind == FileType::RegularFile && found.st_nlink == 1)) {
            let group = (found.st_gid == 0).then(|| Gid::from_raw(group));
            chownat(&entry, "", Some(Uid::from_raw(user)), group, AtFlags::EMPTY_PATH)?;
        }
        Ok(())
    }

    pub(crate) fn sync_file_system(&self) -> io::Result<()> {
        Ok(syncfs(self.resolve("", OFlags::DIRECTORY)?)?)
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

impl WritableFolder for RealFolder {
    fn replace(&self, path: &str, bytes: &[u8]) -> io::Result<()> {
        let (parent, name) = self.resolve_parent(path)?;
        let draft = format!("{name}.keepstone-draft");
        // A draft that a crash has left is not opened again: it may have become a link, or have a second name.
        match unlinkat(&parent, draft.as_str(), AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => {}
            Err(error) => return Err(error.into()),
        }
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let mut file = File::from(openat(&parent, draft.as_str(), flags, Mode::from_raw_mode(0o644))?);
        file.write_all(bytes)?;
        file.sync_all()?;
        Ok(renameat(&parent, draft.as_str(), &parent, name)?)
    }

    fn remove_file(&self, path: &str) -> io::Result<()> {
        let (parent, name) = self.resolve_parent(path)?;
        if FileType::from_raw_mode(statat(&parent, name, AtFlags::SYMLINK_NOFOLLOW)?.st_mode) != FileType::RegularFile {
            return Err(io::Error::other("it is no plain file"));
        }
        Ok(unlinkat(&parent, name, AtFlags::empty())?)
    }

    fn remove_empty_folder(&self, path: &str) -> io::Result<()> {
        let (parent, name) = self.resolve_parent(path)?;
        match unlinkat(&parent, name, AtFlags::REMOVEDIR) {
            // POSIX allows the first for a folder with entries. The second is a mount point, which must stay as well.
            Err(Errno::EXIST | Errno::BUSY) => Err(io::ErrorKind::DirectoryNotEmpty.into()),
            outcome => Ok(outcome?),
        }
    }

    fn sync(&self, path: &str) -> io::Result<()> {
        Ok(fsync(self.resolve(path, OFlags::DIRECTORY)?)?)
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
