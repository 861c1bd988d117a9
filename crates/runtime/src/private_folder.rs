//! [`PrivateFolder`]: a real folder for files whose names strangers have chosen. Only for commands; every call blocks.
//!
//! Always holds: no path leads outside it. Paths are resolved one component at a time from its descriptor, and no link is followed.

mod reader;

pub use reader::{FileReader, FolderReader};

use rustix::fs::{Advice, AtFlags, FileType, Mode, OFlags, mkdirat, openat, renameat, statat, unlinkat};
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, Permissions, TryLockError};
use std::io::{self, BufRead, BufReader, ErrorKind, IoSlice, Read, Write};
use std::num::NonZeroU64;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, UNIX_EPOCH};

const NAME_BYTES_MAX: usize = 255;
/// The device gets a file in steps of this size, so that a sync finds little left to do.
const WRITEBACK_BYTES: u64 = 4 << 20;
/// How file systems refuse a name, or a folder in the place of a file.
const UNFIT: [Errno; 7] = [Errno::NOTDIR, Errno::LOOP, Errno::NAMETOOLONG, Errno::INVAL, Errno::ILSEQ, Errno::MLINK, Errno::NOENT];
/// The types of ext4, XFS, Btrfs, F2FS, tmpfs and overlayfs. Elsewhere `syncfs` may do nothing: Linux does not pass it to FUSE servers.
const SYNCED_AS_A_WHOLE: [u32; 6] = [0xef53, 0x5846_5342, 0x9123_683e, 0xf2f5_2010, 0x0102_1994, 0x794c_7630];
const OWNER_PROBE: &str = ".owner-probe";

/// A locked folder that only this user can enter. Paths in it are relative, and separated by `/`.
pub struct PrivateFolder {
    root: File,
    path: PathBuf,
    /// Each file and folder needs a sync of its own.
    syncs_each: bool,
    /// With `syncs_each`, the folders below the root that may have new names.
    unsynced: Mutex<BTreeSet<String>>,
}

/// A file that is written from its start.
pub struct NewFile {
    file: File,
    bytes: u64,
    written_back: u64,
    needs_own_sync: bool,
}

impl PrivateFolder {
    /// Creates the folder if it is missing. An existing one must be this user's, and be empty or have the file `marker`, which this creates.
    pub fn open(path: &Path, marker: &str) -> io::Result<PrivateFolder> {
        DirBuilder::new().recursive(true).mode(0o700).create(path)?;
        let folder = PrivateFolder::at(path)?;
        folder.root.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => io::Error::other("another command is using it"),
            TryLockError::Error(error) => error,
        })?;
        if folder.bytes_of(marker).is_none() && !fs::read_dir(path)?.all(|entry| entry.is_ok_and(|entry| entry.file_name() == "lost+found"))
        {
            return Err(io::Error::other("it is not empty: name a new folder"));
        }
        if !folder.is_own()? {
            return Err(io::Error::other("it belongs to another user: name a new folder"));
        }
        // A file system without modes refuses or ignores this.
        let _ = folder.root.set_permissions(Permissions::from_mode(0o700));
        if folder.root.metadata()?.mode() & 0o077 != 0 {
            return Err(io::Error::other("its file system lets other users in: mount it with umask=077, or choose another"));
        }
        folder.open_file(marker, OFlags::WRONLY | OFlags::CREATE)?;
        if folder.syncs_each {
            // These may be new too. One that this user cannot read or sync is not.
            for above in fs::canonicalize(path)?.ancestors().skip(1) {
                let _ = File::open(above).and_then(|above| above.sync_all());
            }
        }
        Ok(folder)
    }

    fn at(path: &Path) -> io::Result<PrivateFolder> {
        let root = File::from(rustix::fs::open(path, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?);
        let syncs_each = !rustix::fs::fstatfs(&root).is_ok_and(|found| SYNCED_AS_A_WHOLE.contains(&(found.f_type as u32)));
        Ok(PrivateFolder { root, path: path.to_owned(), syncs_each, unsynced: Mutex::default() })
    }

    /// Whether it has the owner that this user's files get there. A mount with `uid=` or `root_squash` gives them another one.
    fn is_own(&self) -> io::Result<bool> {
        let owner = self.root.metadata()?.uid();
        if owner == rustix::process::geteuid().as_raw() {
            return Ok(true);
        }
        let Ok(probed) = self.create(OWNER_PROBE).map(|probe| probe.file.metadata()) else { return Ok(false) };
        unlinkat(&self.root, OWNER_PROBE, AtFlags::empty())?;
        Ok(probed?.uid() == owner)
    }

    /// Fails if the file exists. Creates the folders above it.
    pub fn create(&self, path: &str) -> io::Result<NewFile> {
        let file = self.open_file(path, OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL)?;
        Ok(NewFile { file, bytes: 0, written_back: 0, needs_own_sync: self.syncs_each })
    }

    /// Creates a folder if it is missing.
    pub fn create_folder(&self, path: &str) -> io::Result<()> {
        Ok(self.parent_of(&format!("{path}/file"), true).map(drop)?)
    }

    /// Opens a file for reading.
    pub fn read(&self, path: &str) -> io::Result<impl BufRead + use<>> {
        Ok(BufReader::with_capacity(64 << 10, self.open_file(path, OFlags::RDONLY)?))
    }

    /// The length of the plain file at `path`, if there is one.
    pub fn bytes_of(&self, path: &str) -> Option<u64> {
        let (parent, name) = self.parent_of(path, false).ok()?;
        let found = statat(&parent, name, AtFlags::SYMLINK_NOFOLLOW).ok()?;
        (FileType::from_raw_mode(found.st_mode) == FileType::RegularFile).then_some(found.st_size as u64)
    }

    /// Moves the file `draft` to `path`, or removes it if a file with the same bytes is there. False, and the draft stays, if anything else
    /// is in the way or no file can have that path.
    pub fn place(&self, draft: &str, path: &str) -> io::Result<bool> {
        let (from, old) = self.parent_of(draft, false)?;
        let moved = self.parent_of(path, true).and_then(|(to, new)| match statat(&to, new, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(_) => Err(Errno::EXIST),
            Err(Errno::NOENT) => renameat(&from, old, &to, new),
            Err(error) => Err(error),
        });
        match moved {
            Ok(()) => Ok(true),
            Err(Errno::EXIST) if self.are_equal(draft, path)? => self.remove(draft).map(|()| true),
            Err(error) if error == Errno::EXIST || UNFIT.contains(&error) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Moves the file `draft` to `path`, over any file that is there.
    pub fn replace(&self, draft: &str, path: &str) -> io::Result<()> {
        let ((from, old), (to, new)) = (self.parent_of(draft, false)?, self.parent_of(path, true)?);
        Ok(renameat(from, old, to, new)?)
    }

    /// Removes a file, or a folder with all that is in it, if it exists.
    pub fn remove(&self, path: &str) -> io::Result<()> {
        match self.parent_of(path, false).and_then(|(parent, name)| unlinkat(parent, name, AtFlags::empty())) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(Errno::ISDIR) => fs::remove_dir_all(self.path.join(path)),
            Err(error) => Err(error.into()),
        }
    }

    /// Makes all names durable, and the files that were [flushed](NewFile::flush) or closed. Where it can, it only syncs the whole file
    /// system, which is far quicker than a sync of each small file.
    pub fn sync(&self) -> io::Result<()> {
        let folders = std::mem::take(&mut *self.unsynced());
        for folder in folders {
            match self.parent_of(&format!("{folder}/file"), false) {
                Ok((folder, _)) => sync_folder(&folder)?,
                // It was removed since.
                Err(Errno::NOENT) => {}
                Err(error) => return Err(error.into()),
            }
        }
        if self.syncs_each {
            sync_folder(&self.root)?;
        }
        Ok(rustix::fs::syncfs(&self.root)?)
    }

    fn unsynced(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.unsynced.lock().expect("nothing panics under this lock")
    }

    fn open_file(&self, path: &str, flags: OFlags) -> io::Result<File> {
        let (parent, name) = self.parent_of(path, flags.contains(OFlags::CREATE))?;
        Ok(openat(parent, name, flags | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::from_raw_mode(0o600))?.into())
    }

    /// The folder that `path` lies in, and its name there.
    fn parent_of<'a>(&self, path: &'a str, creates: bool) -> Result<(File, &'a str), Errno> {
        if path.split('/').any(|name| matches!(name, "" | "." | "..") || name.len() > NAME_BYTES_MAX || name.contains('\0')) {
            return Err(Errno::INVAL);
        }
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let enter = |parent: &File, name: &str| match openat(parent, name, flags, Mode::empty()) {
            Err(Errno::NOENT) if creates => mkdirat(parent, name, Mode::RWXU).and_then(|()| openat(parent, name, flags, Mode::empty())),
            opened => opened,
        };
        let ((folders, name), mut parent) = (path.rsplit_once('/').unwrap_or((".", path)), None);
        for folder in folders.split('/') {
            parent = Some(File::from(enter(parent.as_ref().unwrap_or(&self.root), folder)?));
        }
        if creates && self.syncs_each {
            self.unsynced().extend(path.match_indices('/').map(|(end, _)| path[..end].to_owned()));
        }
        Ok((parent.expect("a split has a piece"), name))
    }

    fn are_equal(&self, one: &str, other: &str) -> io::Result<bool> {
        if self.bytes_of(one) != self.bytes_of(other) {
            return Ok(false);
        }
        let (mut one, mut other, mut piece) = (self.read(one)?, self.read(other)?, Vec::new());
        loop {
            let expected = one.fill_buf()?;
            piece.resize(expected.len(), 0);
            other.read_exact(&mut piece)?;
            if piece.is_empty() || piece != expected {
                return Ok(piece.is_empty());
            }
            one.consume(piece.len());
        }
    }
}

impl NewFile {
    /// Adds `pieces` at the end.
    pub fn append(&mut self, pieces: &[impl AsRef<[u8]>]) -> io::Result<()> {
        let mut slices: Vec<_> = pieces.iter().map(|piece| IoSlice::new(piece.as_ref())).filter(|slice| !slice.is_empty()).collect();
        let mut left = &mut slices[..];
        while !left.is_empty() {
            match self.file.write_vectored(left) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(bytes) => {
                    IoSlice::advance_slices(&mut left, bytes);
                    self.bytes += bytes as u64;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        if self.bytes - self.written_back >= WRITEBACK_BYTES {
            // This advice starts the writeback, and does not wait for it.
            let _ = rustix::fs::fadvise(&self.file, self.written_back, NonZeroU64::new(self.bytes - self.written_back), Advice::DontNeed);
            self.written_back = self.bytes;
        }
        Ok(())
    }

    /// Lets the next [`PrivateFolder::sync`] cover what was appended. A network file system may report a failed write only here.
    pub fn flush(&self) -> io::Result<()> {
        if self.needs_own_sync { self.file.sync_all() } else { Ok(()) }
    }

    /// Flushes and closes it with this time of modification, in milliseconds since 1970, if its file system takes that.
    pub fn finish(self, modified_ms: u64) -> io::Result<()> {
        let _ = self.file.set_modified(UNIX_EPOCH + Duration::from_millis(modified_ms));
        self.flush()
    }

    /// As [`finish`](Self::finish), but a failed write goes unnoticed.
    pub fn close(self, modified_ms: u64) {
        let _ = self.finish(modified_ms);
    }
}

fn sync_folder(folder: &File) -> io::Result<()> {
    match rustix::fs::fsync(folder) {
        // Some network file systems have no such call.
        Ok(()) | Err(Errno::INVAL | Errno::NOTSUP) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_file_system_gets_a_sync_of_each_file_and_folder() {
        assert!(PrivateFolder::at(Path::new("/proc")).unwrap().syncs_each);
        let outside = tempfile::tempdir().unwrap();
        let folder = PrivateFolder { syncs_each: true, ..PrivateFolder::open(outside.path(), "marker").unwrap() };
        assert!(folder.create("work/draft").unwrap().needs_own_sync);
        assert!(folder.place("work/draft", "a/b/c").unwrap());
        assert_eq!(Vec::from_iter(folder.unsynced().clone()), ["a", "a/b", "work"]);
        folder.remove("work").unwrap();
        folder.sync().unwrap();
        assert!(folder.unsynced().is_empty());
    }

    #[test]
    fn nothing_is_overwritten_and_no_path_leads_outside() {
        let outside = tempfile::tempdir().unwrap();
        let path = outside.path().join("out");
        let folder = PrivateFolder::open(&path, "marker").unwrap();
        assert!(PrivateFolder::open(&path, "marker").is_err() && PrivateFolder::open(outside.path(), "marker").is_err());
        std::os::unix::fs::symlink(outside.path(), path.join("link")).unwrap();
        let place = |text: &str, path: &str| {
            folder.remove("draft").and_then(|()| folder.create("draft")?.append(&[text])).unwrap();
            folder.place("draft", path).unwrap()
        };
        assert!(place("one", "a/b") && place("one", "a/b"));
        let (absolute, long) = (outside.path().join("x").display().to_string(), "x".repeat(256));
        for unfit in ["a/b", "a", "a/b/c", "../x", "a/../../x", "./x", "a//x", "x/", "", "x\0", "link", "link/x", &absolute, &long] {
            assert!(!place("two", unfit), "{unfit:?}");
        }
        assert_eq!((fs::read_to_string(path.join("a/b")).unwrap().as_str(), fs::read_dir(outside.path()).unwrap().count()), ("one", 1));
        assert_eq!(["", "a", "a/b"].map(|name| fs::metadata(path.join(name)).unwrap().mode() & 0o777), [0o700, 0o700, 0o600]);
    }
}
