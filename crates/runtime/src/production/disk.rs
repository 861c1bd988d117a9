//! [`FolderDisk`]: a drive as a folder of real files.
//!
//! Invariants:
//! - All access stays below the opened folder. Names are resolved from its descriptor, and symbolic links are not followed.
//! - A lock file keeps other processes out while the drive or any of its files is open.
//! - A closed drive holds no descriptor once its running calls have returned, so it can be unmounted.
//! - A removed, replaced or unmounted folder closes the drive: [`Disk::verify`] compares the watched superblock with the file at its path.
//!   The superblock is held open, so its inode number cannot be reused.

mod advice;
mod backing;
mod blocked;
mod descriptors;
mod direct;
mod file;
mod late;
mod snapshots;
mod stamp;
mod threads;

pub(crate) use backing::backing_of;
pub(crate) use blocked::blocked_during;
pub(crate) use descriptors::files_left;
pub(crate) use late::{open_folder_within, unless_blocked};

use crate::disk::{Backing, Disk, DiskFile, Entry, Error, FOLDER_IS_GONE, FileSystem, Lane, Open, Result, Space, is_sound_name};
use descriptors::{DRIVES, DescriptorTable};
use file::FolderFile;
use rustix::fs::{Advice, AtFlags, Dir, FileType, Mode, OFlags};
use rustix::io::Errno;
use stamp::FileStamp;
use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use threads::Threads;

/// Held exclusively by the process that has the drive open.
const LOCK: &str = "lock";

static SYNCS: AtomicU64 = AtomicU64::new(0);

/// fdatasyncs and directory syncs of this process so far.
pub(crate) fn syncs() -> u64 {
    SYNCS.load(Ordering::Relaxed)
}

/// Open the folder at `path` as a drive. Fails if it is missing or another process has it open.
pub(crate) fn open_folder(path: &Path) -> Result<Arc<dyn Disk>> {
    Ok(Arc::new(FolderDisk::new(path, OFlags::RDWR)?))
}

/// The same, but its files cannot be written, and its lock is shared.
pub(crate) fn open_folder_to_read(path: &Path) -> Result<Arc<dyn Disk>> {
    Ok(Arc::new(FolderDisk::new(path, OFlags::RDONLY)?))
}

impl FolderDisk {
    fn new(path: &Path, access: OFlags) -> Result<FolderDisk> {
        FolderDisk::labelled(path.display().to_string(), path, access)
    }

    fn labelled(label: String, path: &Path, access: OFlags) -> Result<FolderDisk> {
        let failed = |name: &str, error: &io::Error| translate(&label, name, 0, error);
        // The working folder of the process may change; what the path means must not.
        let absolute = std::path::absolute(path).map_err(|error| failed("", &error))?;
        let folder = File::open(&absolute).map_err(|error| failed("", &error))?;
        let metadata = folder.metadata().map_err(|error| failed("", &error))?;
        if !metadata.is_dir() {
            return Err(Error::Closed { drive: label, reason: "is not a folder".to_string() });
        }
        let writes = access == OFlags::RDWR;
        let flags = OFlags::NOFOLLOW | OFlags::CLOEXEC | if writes { access | OFlags::CREATE } else { access };
        let lock = match rustix::fs::openat(&folder, LOCK, flags, FILE_MODE) {
            Err(Errno::NOENT) if !writes => None,
            opened => Some(File::from(opened.map_err(|error| failed(LOCK, &error.into()))?)),
        };
        match lock.as_ref().map_or(Ok(()), |lock| if writes { lock.try_lock() } else { lock.try_lock_shared() }) {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(Error::Closed { drive: label, reason: crate::disk::IN_USE.to_string() });
            }
            Err(TryLockError::Error(error)) => return Err(failed(LOCK, &error)),
        }
        let file_system = rustix::fs::fstatfs(&folder).map_or(FileSystem::Other, |found| file_system_of(found.f_type as u32));
        DRIVES.fetch_add(1, Ordering::Relaxed);
        let state = Arc::new(State {
            label,
            backing: backing::trace(Path::new("/"), &absolute, metadata.dev()),
            has_user_quotas: backing::has_user_quotas(&absolute),
            path: absolute,
            access,
            identity: (metadata.dev(), metadata.ino()),
            stamps: Mutex::default(),
            file_system,
            closed: AtomicBool::new(false),
            reason: Mutex::new(None),
            table: Mutex::new(DescriptorTable::new(Root { folder, watched: Mutex::default(), _lock: lock })),
            closing: Mutex::new(None),
            direct_buffers: direct::BufferPool::within(super::process::memory_limit_bytes()),
        });
        Ok(FolderDisk { state, threads: Lane::ALL.map(|lane| Threads::new(lane, super::process::cores())) })
    }
}

/// By the magic numbers of statfs(2).
fn file_system_of(magic: u32) -> FileSystem {
    match magic {
        0xef53 => FileSystem::Ext4,
        0x5846_5342 => FileSystem::Xfs,
        0x9123_683e => FileSystem::Btrfs,
        0x2fc1_2fc1 => FileSystem::Zfs,
        0x0102_1994 => FileSystem::Tmpfs,
        0x794c_7630 => FileSystem::Overlay,
        _ => FileSystem::Other,
    }
}

const FILE_MODE: Mode = Mode::from_raw_mode(0o600);
const FOLDER_MODE: Mode = Mode::from_raw_mode(0o700);
const FOLDER_FLAGS: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

struct FolderDisk {
    state: Arc<State>,
    /// By lane.
    threads: [Arc<Threads>; Lane::ALL.len()],
}

struct State {
    label: String,
    path: PathBuf,
    /// How its files are opened: `RDWR` or `RDONLY`.
    access: OFlags,
    /// Device and inode of the folder when it was opened.
    identity: (u64, u64),
    /// Of the watched files. Unlike their descriptors, these outlast the closing of the drive.
    stamps: Mutex<BTreeMap<String, FileStamp>>,
    file_system: FileSystem,
    backing: Backing,
    has_user_quotas: bool,
    closed: AtomicBool,
    reason: Mutex<Option<String>>,
    table: Mutex<DescriptorTable>,
    /// The thread that closes the descriptors of a closed drive.
    closing: Mutex<Option<JoinHandle<()>>>,
    direct_buffers: direct::BufferPool,
}

impl Drop for State {
    fn drop(&mut self) {
        join_or_detach(lock(&self.closing).take());
    }
}

/// The descriptors that an open drive always holds.
struct Root {
    folder: File,
    /// Files whose path must keep showing the object that was opened: superblocks. Held open.
    watched: Mutex<BTreeMap<String, WatchedFile>>,
    /// Unlocked by the system when it is closed: with the last file of the drive, not before. A reader creates none.
    _lock: Option<File>,
}

impl Drop for Root {
    fn drop(&mut self) {
        DRIVES.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A folder of a drive, which stays locked while this lives.
struct OpenFolder {
    file: File,
    _root: Arc<Root>,
}

impl AsFd for OpenFolder {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

struct WatchedFile {
    identity: (u64, u64),
    _file: File,
}

type Job = Box<dyn FnOnce() + Send>;

/// What these locks guard is valid between any two statements, so a panic under one spoils nothing.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

impl State {
    fn check(&self) -> Result<()> {
        if self.closed.load(Ordering::Acquire) {
            let reason = lock(&self.reason).clone().unwrap_or_default();
            return Err(Error::Closed { drive: self.label.clone(), reason });
        }
        Ok(())
    }

    fn close(&self, reason: &str) {
        let mut kept = lock(&self.reason);
        if kept.is_none() {
            *kept = Some(reason.to_string());
            self.closed.store(true, Ordering::Release);
            // Closing a file may block on a drive that hangs, and the caller may be an asynchronous task.
            let table = std::mem::take(&mut *lock(&self.table));
            *lock(&self.closing) = std::thread::Builder::new().name("drive-close".into()).spawn(move || drop(table)).ok();
        }
    }

    fn root(&self) -> Result<Arc<Root>> {
        let root = lock(&self.table).root.clone();
        self.check()?;
        Ok(root.expect("only a closed drive has none"))
    }

    fn failed(&self, name: &str, offset: u64, error: impl Into<io::Error>) -> Error {
        translate(&self.label, name, offset, &error.into())
    }

    fn sync_file(&self, name: &str, file: &File) -> Result<()> {
        // The drive closes first: this call has consumed the error, so another sync of the file would succeed.
        let outcome = self.synced(name, file.sync_data());
        if outcome.is_err() {
            // Linux keeps the pages that it could not write, marks them clean, and lets the next sync succeed. A recovery would read them
            // from the cache and take them for durable.
            let _ = rustix::fs::fadvise(file, 0, None, Advice::DontNeed);
        }
        outcome
    }

    /// After a failed sync the kernel may have dropped dirty pages: nothing of this drive may be believed again.
    fn synced(&self, name: &str, outcome: io::Result<()>) -> Result<()> {
        SYNCS.fetch_add(1, Ordering::Relaxed);
        outcome.map_err(|error| {
            self.close(&format!("sync of {name} failed: {error}"));
            self.failed(name, 0, error)
        })
    }

    /// The folder `folder`, "" being the drive itself. One component after another, as only the last would be kept from
    /// following a link.
    fn folder(&self, folder: &str) -> Result<OpenFolder> {
        let root = self.root()?;
        let failed = |error: Errno| self.failed(folder, 0, error);
        let mut opened = rustix::fs::openat(&root.folder, ".", FOLDER_FLAGS, Mode::empty()).map_err(failed)?;
        if !folder.is_empty() {
            self.check_name(folder)?;
            for part in folder.split('/') {
                opened = rustix::fs::openat(&opened, part, FOLDER_FLAGS, Mode::empty()).map_err(failed)?;
            }
        }
        Ok(OpenFolder { file: opened.into(), _root: root })
    }

    /// The folder that `name` lies in, and its name there.
    fn place<'a>(&self, name: &'a str) -> Result<(OpenFolder, &'a str)> {
        self.check_name(name)?;
        let (folder, last) = name.rsplit_once('/').unwrap_or(("", name));
        Ok((self.folder(folder)?, last))
    }

    fn check_name(&self, name: &str) -> Result<()> {
        if is_sound_name(name) {
            return Ok(());
        }
        Err(self.failed(name, 0, io::Error::new(io::ErrorKind::InvalidInput, "not a name that a drive may have")))
    }
}

fn translate(drive: &str, name: &str, offset: u64, error: &io::Error) -> Error {
    let (drive, name) = (drive.to_string(), name.to_string());
    match error.kind() {
        io::ErrorKind::NotFound => Error::NotFound { drive, name },
        io::ErrorKind::AlreadyExists => Error::Exists { drive, name },
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Error::Full { drive },
        // btrfs can answer EAGAIN when an overwrite finds no space.
        io::ErrorKind::WouldBlock => Error::Full { drive },
        _ => Error::Io { drive, name, offset, reason: error.to_string() },
    }
}

impl Disk for FolderDisk {
    fn label(&self) -> &str {
        &self.state.label
    }

    fn open(&self, name: &str, how: Open) -> Result<Arc<dyn DiskFile>> {
        self.state.check()?;
        let flags = match how {
            Open::Existing => OFlags::empty(),
            Open::New => OFlags::CREATE | OFlags::EXCL,
            Open::OrNew => OFlags::CREATE,
        };
        let handle = self.state.open_handle(name, flags)?;
        Ok(Arc::new(FolderFile { state: self.state.clone(), name: name.to_string(), handle }))
    }

    fn file_system(&self) -> Option<FileSystem> {
        Some(self.state.file_system)
    }

    fn list(&self, folder: &str) -> Result<Vec<Entry>> {
        self.state.check()?;
        let opened = match self.state.folder(folder) {
            Ok(opened) => opened,
            // A missing folder is empty, unless it is the drive itself.
            Err(Error::NotFound { .. }) if !folder.is_empty() => return Ok(Vec::new()),
            Err(error) => return Err(error),
        };
        let failed = |error: Errno| self.state.failed(folder, 0, error);
        let mut entries = Vec::new();
        for entry in Dir::read_from(&opened).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            let found = match rustix::fs::statat(&opened, entry.file_name(), AtFlags::SYMLINK_NOFOLLOW) {
                Ok(found) => found,
                Err(Errno::NOENT) => continue,
                Err(error) => return Err(failed(error)),
            };
            let name = entry.file_name().to_string_lossy().into_owned();
            let is_ours = FileType::from_raw_mode(found.st_mode) == FileType::RegularFile && !(folder.is_empty() && name == LOCK);
            if is_ours {
                entries.push(Entry { name, bytes: found.st_size as u64 });
            }
        }
        entries.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(entries)
    }

    fn create_folder(&self, folder: &str) -> Result<()> {
        self.state.check()?;
        let (parent, last) = self.state.place(folder)?;
        match rustix::fs::mkdirat(&parent, last, FOLDER_MODE) {
            // Sync an existing folder too: the process that created it may have been killed before its sync.
            Ok(()) | Err(Errno::EXIST) => {}
            Err(error) => return Err(self.state.failed(folder, 0, error)),
        }
        // Something else of that name is an error now rather than later.
        self.state.folder(folder)?;
        self.state.synced(folder, parent.file.sync_all())
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        self.state.check()?;
        let ((old_folder, old), (new_folder, new)) = (self.state.place(from)?, self.state.place(to)?);
        let _pinned = (self.state.pin(from), self.state.pin(to));
        rustix::fs::renameat(&old_folder, old, &new_folder, new).map_err(|error| self.state.failed(from, 0, error))?;
        self.state.note_renamed(from, to);
        Ok(())
    }

    fn remove(&self, name: &str) -> Result<()> {
        self.state.check()?;
        let (folder, last) = self.state.place(name)?;
        let _pinned = self.state.pin(name);
        rustix::fs::unlinkat(&folder, last, AtFlags::empty()).map_err(|error| self.state.failed(name, 0, error))
    }

    fn sync_dir(&self, folder: &str) -> Result<()> {
        self.state.check()?;
        let opened = self.state.folder(folder)?;
        self.state.synced(folder, opened.file.sync_all())
    }

    fn space(&self) -> Result<Space> {
        self.state.check()?;
        let space = rustix::fs::fstatvfs(&self.state.root()?.folder).map_err(|error| self.state.failed("", 0, error))?;
        Ok(Space { total: space.f_blocks * space.f_frsize, free: space.f_bavail * space.f_frsize })
    }

    fn free_inodes(&self) -> Option<u64> {
        // Others have no such limit, or may make the figure up. A wrong one would keep the drive full for good.
        if !matches!(self.state.file_system, FileSystem::Ext4 | FileSystem::Xfs | FileSystem::Tmpfs | FileSystem::Overlay) {
            return None;
        }
        let space = rustix::fs::fstatvfs(&self.state.root().ok()?.folder).ok()?;
        (space.f_files > 0).then_some(space.f_favail)
    }

    fn hides_quota(&self) -> bool {
        self.state.file_system.hides_quota() || self.state.has_user_quotas
    }

    fn device(&self) -> Option<u64> {
        Some(self.state.backing.space)
    }

    fn backing(&self) -> Option<&Backing> {
        Some(&self.state.backing)
    }

    fn watch(&self, name: &str) -> Result<()> {
        self.state.check()?;
        let (folder, last) = self.state.place(name)?;
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let file = rustix::fs::openat(&folder, last, flags, Mode::empty()).map_err(|error| self.state.failed(name, 0, error))?;
        let file = File::from(file);
        let metadata = file.metadata().map_err(|error| self.state.failed(name, 0, error))?;
        lock(&self.state.stamps).insert(name.to_string(), FileStamp::of(&metadata));
        lock(&self.state.root()?.watched).insert(name.to_string(), WatchedFile { identity: (metadata.dev(), metadata.ino()), _file: file });
        Ok(())
    }

    fn verify(&self) -> Result<()> {
        self.state.check()?;
        let identity = |metadata: std::fs::Metadata| (metadata.dev(), metadata.ino());
        // By the path, from the root of the file system: what an operator would see.
        let folder_is_ours = std::fs::metadata(&self.state.path).is_ok_and(|found| identity(found) == self.state.identity);
        let files_are_ours = lock(&self.state.root()?.watched).iter().all(|(name, watched)| {
            std::fs::symlink_metadata(self.state.path.join(name)).is_ok_and(|found| identity(found) == watched.identity)
        });
        if !folder_is_ours || !files_are_ours {
            self.state.close(FOLDER_IS_GONE);
        }
        self.state.check()
    }

    fn close(&self, reason: &str) {
        self.state.close(reason);
    }

    fn closed(&self) -> Option<String> {
        lock(&self.state.reason).clone()
    }

    fn reopen(&self) -> Result<Arc<dyn Disk>> {
        let State { label, access, identity, .. } = &*self.state;
        // Before the folder is opened, because that would leave a lock file on a bare mount point.
        let is_same = std::fs::metadata(&self.state.path).is_ok_and(|found| (found.dev(), found.ino()) == *identity);
        let stamps = lock(&self.state.stamps).clone();
        let was_gone = self.closed().is_some_and(|reason| reason.contains(FOLDER_IS_GONE));
        if !is_same || (was_gone && !stamp::are_unchanged(&self.state.path, &stamps)) {
            return Err(Error::Closed { drive: label.clone(), reason: FOLDER_IS_GONE.to_owned() });
        }
        Ok(Arc::new(FolderDisk::labelled(label.clone(), &self.state.path, *access)?))
    }

    fn submit(&self, lane: Lane, job: Job) {
        self.threads[lane as usize].submit(job);
    }
}

impl Drop for FolderDisk {
    fn drop(&mut self) {
        let running: Vec<_> = self.threads.iter().flat_map(|threads| threads.end()).collect();
        let this_thread = std::thread::current().id();
        // The last handle may be dropped by a job of the drive itself: that thread ends by itself.
        join_or_detach(running.into_iter().filter(|thread| thread.thread().id() != this_thread));
    }
}

/// Waits a while for `threads`, so that the folder can be opened again at once. The kernel may never end a thread on a hung drive.
/// Its call keeps the drive locked, because its write may still land.
fn join_or_detach(threads: impl IntoIterator<Item = JoinHandle<()>>) {
    let deadline = Instant::now() + crate::ticks::STALL_MAX;
    for thread in threads {
        while !thread.is_finished() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_micros(200));
        }
    }
}
