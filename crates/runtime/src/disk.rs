//! [`Disk`]: one drive as a folder of files. The Raft log, redb state and slots all use it, so every drive fault reaches all three.
//!
//! The interface is synchronous, as redb requires. [`run`] is the asynchronous wrapper. In production the work runs on the drive's threads.
//! In a simulation it runs as a coroutine that suspends where a thread would block.
//!
//! A file's bytes are durable after [`DiskFile::sync`]. A creation, rename or removal is durable after [`Disk::sync_dir`] of its folder. A
//! failed sync closes the drive, because the kernel may have dropped dirty pages. Every later call fails with [`Error::Closed`].

mod call_timer;
pub mod intercept;
pub mod limit;
pub mod read_only;
mod stall;
pub mod timed;

use bytes::Bytes;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use crate::ticks::{STALL_MAX, await_stall};

/// The threads of a drive that serve [`run_metadata`].
pub const METADATA_THREADS: usize = 3;

/// A pool of a drive's threads. Load on one lane cannot starve another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Lane {
    /// Everything but the log, queries and applies. These jobs may be many and slow.
    Work,
    /// The log's writes, one after another: every group of the drive waits for them.
    Log,
    /// Queries and applies, which must not wait behind shards. See [`run_metadata`].
    Metadata,
}

impl Lane {
    pub(crate) const ALL: [Lane; 3] = [Lane::Work, Lane::Log, Lane::Metadata];

    /// Its number of threads. `Work` has enough that a sync does not hold up reads, and gains more on a real SSD.
    pub(crate) fn threads(self) -> usize {
        match self {
            Lane::Work => 4,
            Lane::Log => 1,
            Lane::Metadata => METADATA_THREADS,
        }
    }
}

/// A drive failed or refuses.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    #[error("{drive}: {name} not found")]
    NotFound { drive: String, name: String },
    #[error("{drive}: {name} exists already")]
    Exists { drive: String, name: String },
    /// The drive was closed: a sync failed, its path shows another drive, or its process incarnation ended.
    #[error("{drive}: closed: {reason}")]
    Closed { drive: String, reason: String },
    #[error("{drive}: {NO_SPACE}")]
    Full { drive: String },
    /// The drive could not read or write these bytes (EIO); other bytes may be fine.
    #[error("{drive}: {name}: I/O error at byte {offset}: {reason}")]
    Io { drive: String, name: String, offset: u64, reason: String },
}

/// What the text of an [`Error`] means, where a caller acts on it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    /// See [`IN_USE`].
    InUse,
    PermissionDenied,
    ReadOnly,
    /// The process or the system has no file descriptor left.
    NoDescriptors,
    /// [`Error::Full`], or a sync that has failed for the same cause.
    NoSpace,
}

/// What [`Error::Full`] says.
const NO_SPACE: &str = "no space left";

impl Reason {
    /// That of a message which quotes an [`Error`]. The system's errors are known by their numbers, as their words vary.
    pub fn decode(message: &str) -> Option<Reason> {
        let number = || message.rsplit_once("(os error ")?.1.split_once(')')?.0.parse::<i32>().ok();
        if message.contains(IN_USE) {
            return Some(Reason::InUse);
        }
        if message.contains(NO_SPACE) {
            return Some(Reason::NoSpace);
        }
        match number()? {
            libc::ENOSPC | libc::EDQUOT | libc::EAGAIN => Some(Reason::NoSpace),
            libc::EACCES => Some(Reason::PermissionDenied),
            libc::EROFS => Some(Reason::ReadOnly),
            libc::EMFILE | libc::ENFILE => Some(Reason::NoDescriptors),
            _ => None,
        }
    }
}

pub type Result<T> = std::result::Result<T, Error>;

/// How [`Disk::open`] treats an existing or missing file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Open {
    /// Must exist; read and write.
    Existing,
    /// Must not exist; created empty.
    New,
    /// Created empty if missing.
    OrNew,
}

/// A directory entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// File name without its folder.
    pub name: String,
    pub bytes: u64,
}

/// Space of a drive, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Space {
    pub total: u64,
    pub free: u64,
}

/// What a folder is stored on. Its numbers and names compare only within one machine, and only until that restarts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Backing {
    /// Folders with the same number share their free space, as subvolumes do. Two partitions share only a disk.
    pub space: u64,
    /// The kernel's names of the disks below it. Never empty.
    pub disks: BTreeSet<String>,
    /// If false, one of `disks` is a pool, a device or a file system whose own disks the kernel does not show.
    pub is_complete: bool,
}

impl Backing {
    /// `None` if `path` does not exist, and in a simulation. Blocks.
    pub fn of(path: &std::path::Path) -> Option<Backing> {
        crate::side::backing_of(path)
    }

    /// Whether the two are known to have a disk in common.
    pub fn shares_a_disk(&self, other: &Backing) -> bool {
        !self.disks.is_disjoint(&other.disks)
    }
}

/// The type of a drive's file system.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileSystem {
    /// Also ext2 and ext3, which the system does not tell apart from it.
    Ext4,
    Xfs,
    Btrfs,
    Zfs,
    Tmpfs,
    Overlay,
    Other,
}

impl FileSystem {
    /// Whether it may have a quota of which neither its free space nor the options of its mount tell.
    pub fn hides_quota(self) -> bool {
        matches!(self, FileSystem::Btrfs | FileSystem::Other)
    }

    /// What can go wrong on it, for operators. `None` if it is supported.
    pub fn risk(self) -> Option<&'static str> {
        match self {
            FileSystem::Ext4 | FileSystem::Xfs | FileSystem::Btrfs | FileSystem::Zfs => None,
            FileSystem::Tmpfs => Some("tmpfs loses all data when the machine stops"),
            FileSystem::Overlay => Some("overlayfs usually loses all data when its container is removed"),
            FileSystem::Other => Some("it may not honour syncs, reserve space or free deleted space"),
        }
    }

    /// Whether a file on it can be [pinned](DiskFile::is_pinned).
    pub fn has_snapshots(self) -> bool {
        matches!(self, FileSystem::Btrfs | FileSystem::Zfs)
    }
}

/// Whether `name` is one that a file or folder of a drive may have. Names are made by us, so this guards against our own
/// mistakes, and against names that were read from a damaged file; none of them can leave the folder of its drive.
pub fn is_sound_name(name: &str) -> bool {
    let is_sound_part = |part: &str| {
        let allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-');
        !part.is_empty() && part.len() <= 128 && !part.starts_with('.') && part.bytes().all(allowed)
    };
    // `lock` is the drive's own.
    name != "lock" && name.split('/').count() <= 3 && name.split('/').all(is_sound_part)
}

/// One drive. Names are relative, `/`-separated, at most two folders deep, of `[a-z0-9._-]`.
pub trait Disk: Send + Sync + 'static {
    /// The drive's name in messages: its path.
    fn label(&self) -> &str;
    /// Open a file for reading and writing.
    fn open(&self, name: &str, how: Open) -> Result<Arc<dyn DiskFile>>;
    /// Files of `folder` ("" is the root), sorted by name. A missing folder is empty.
    fn list(&self, folder: &str) -> Result<Vec<Entry>>;
    /// Create a folder if it is missing, durably.
    fn create_folder(&self, folder: &str) -> Result<()>;
    /// Rename, replacing the target.
    fn rename(&self, from: &str, to: &str) -> Result<()>;
    /// Remove a file.
    fn remove(&self, name: &str) -> Result<()>;
    /// Make creations, renames and removals in `folder` ("" is the root) durable.
    fn sync_dir(&self, folder: &str) -> Result<()>;
    /// Capacity and free bytes. A drive with a [`limit`](Self::limit) tells what can be used of them.
    fn space(&self) -> Result<Space>;
    /// How many more files it can have, if its file system is known to count them. Blocks.
    fn free_inodes(&self) -> Option<u64> {
        None
    }
    /// Whether it may have a quota that its file system does not show. Does no I/O.
    fn hides_quota(&self) -> bool {
        self.file_system().is_some_and(FileSystem::hides_quota)
    }
    /// The type of its file system; `None` if it has no real one. Does no I/O.
    fn file_system(&self) -> Option<FileSystem> {
        None
    }
    /// The number of its file system or pool, if it has a real one. Drives of one machine with the same number share their space.
    fn device(&self) -> Option<u64> {
        None
    }
    /// What it was stored on when it was opened, if it is a real folder. Does no I/O.
    fn backing(&self) -> Option<&Backing> {
        None
    }
    /// The timer of its calls, if [`timed::wrap`] made it.
    fn timer(&self) -> Option<&timed::CallTimer> {
        None
    }
    /// What is known of a limit that its file system does not show, if [`limit::wrap`] made it.
    fn limit(&self) -> Option<&limit::HiddenLimit> {
        None
    }
    /// Remember which file system object `name` (a superblock) is, for [`verify`](Self::verify).
    fn watch(&self, name: &str) -> Result<()>;
    /// Close the drive if its path shows another folder or another watched file than those that are open, or none.
    /// Cheap; called every second.
    fn verify(&self) -> Result<()>;
    /// Close the drive: every later call on it or its files fails with [`Error::Closed`]. Idempotent.
    fn close(&self, reason: &str);
    /// Why the drive is closed, if it is.
    fn closed(&self) -> Option<String>;
    /// Open the folder of this closed drive again, as a new process would, and without a timer or a limit. The caller must recover all of
    /// it from its files. Fails with [`IN_USE`] until all calls to this one have returned, and if its path shows another folder. After
    /// [`FOLDER_IS_GONE`], it also fails unless the [watched](Disk::watch) files are back, and were not changed. Blocks.
    fn reopen(&self) -> Result<Arc<dyn Disk>> {
        Err(Error::Closed { drive: self.label().to_owned(), reason: "it cannot be opened again".to_owned() })
    }
    /// Run `job` on the next free thread of this lane, where it may block.
    fn submit(&self, lane: Lane, job: Box<dyn FnOnce() + Send>);
}

/// Why [`open_folder`] refuses a folder that is a drive of a running process.
pub const IN_USE: &str = "another process has it open";

/// Why [`Disk::verify`] closes a drive whose path no longer shows it.
pub const FOLDER_IS_GONE: &str = "its folder was removed, replaced or unmounted";

/// Open the folder at `path` as a drive. Fails if it is missing or another process has it open. Production only.
pub fn open_folder(path: &std::path::Path) -> Result<Arc<dyn Disk>> {
    crate::side::open_folder(path)
}

/// As [`open_folder`], but blocks for at most `wait`. After that it returns a drive whose calls wait for the folder, and fail if that
/// cannot be opened.
pub fn open_folder_within(path: &std::path::Path, wait: Duration) -> Result<Arc<dyn Disk>> {
    crate::side::open_folder_within(path, wait)
}

/// Runs `work` on a thread of its own, and blocks for at most `wait`. `None` if it has not returned by then; it goes on all the same.
/// For a look at folders that are not open as drives, and may hang.
pub fn unless_blocked<T: Send + 'static>(wait: Duration, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    crate::side::unless_blocked(wait, work)
}

/// Runs `work` within a drive's job, and returns for how long I/O held it up: zero if its thread never slept, and otherwise its time
/// without the waits for a processor. Costs several system calls, so it is for samples.
pub fn blocked_during<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    crate::side::blocked_during(work)
}

/// Syncs of files and directories by this process so far; 0 in a simulation.
pub fn syncs() -> u64 {
    crate::side::syncs()
}

/// How many more files the drives may open while leaving enough descriptors for connections. Unlimited in a simulation.
pub fn files_left() -> u64 {
    crate::side::files_left()
}

/// An open file of a drive. Positioned, so that readers and a writer do not disturb each other.
pub trait DiskFile: Send + Sync + 'static {
    /// Fill `target` from `offset`; reading past the end is an [`Error::Io`].
    fn read_at(&self, offset: u64, target: &mut [u8]) -> Result<()>;
    /// As [`read_at`](Self::read_at), into a new buffer of `bytes`. A real drive need not zero that first.
    fn read_new(&self, offset: u64, bytes: usize) -> Result<Bytes> {
        let mut target = vec![0; bytes];
        self.read_at(offset, &mut target)?;
        Ok(target.into())
    }
    /// Write all of `bytes` at `offset`, extending the file (holes read as zero).
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<()>;
    /// As [`write_at`](Self::write_at), for many bytes that are not read soon. A real drive writes them past the page cache, which takes
    /// less processor time but waits for the device. They still need a [`sync`](Self::sync).
    fn write_uncached(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        self.write_at(offset, bytes)
    }
    /// Length in bytes.
    fn len(&self) -> Result<u64>;
    /// Bytes of the blocks that the file occupies, so without its holes. `None` if the drive does not say.
    /// ZFS counts them after compression and some seconds late, so there the figure tells nothing about holes.
    fn allocated_bytes(&self) -> Option<u64> {
        None
    }
    /// Whether a snapshot of the file system is known to refer to blocks of the file. Those stay in use when the file gives them up.
    fn is_pinned(&self) -> bool {
        false
    }
    /// Cut or extend (with zeros). A power cut before the next sync leaves the old length or this one, none between: file systems
    /// (ext4, XFS) log the length as one change of the inode. A file that grows by being written to may be left on the way.
    fn set_len(&self, bytes: u64) -> Result<()>;
    /// Make all that was written and the length durable (fdatasync).
    fn sync(&self) -> Result<()>;
    /// Reserve blocks for `bytes` from the start without changing what reads return; extends the length.
    fn allocate(&self, bytes: u64) -> Result<()>;
    /// Ask that this empty file grow in contiguous pieces of `bytes`, a power of two. It may then occupy up to that much behind its end,
    /// until [`set_len`](Self::set_len). Only XFS needs and follows this advice.
    fn advise_extents(&self, _bytes: u32) {}
    /// Give the range back to the file system; it reads as zero afterwards.
    fn punch(&self, offset: u64, bytes: u64) -> Result<()>;
    /// Drop the synced pages of `range` from the cache, and perhaps some around it, so that its next reads come from the drive. Does nothing
    /// without a cache.
    fn forget_cached(&self, _range: Range<u64>) -> Result<()> {
        Ok(())
    }
    /// Whether the file has no bytes.
    fn is_empty(&self) -> Result<bool> {
        Ok(self.len()? == 0)
    }
}

/// Run `work` on `disk` and wait for its result.
pub async fn run<T, F>(disk: &Arc<dyn Disk>, work: F) -> T
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    run_in(disk, Lane::Work, work).await
}

/// As [`run`], but the work is dropped if the caller has given up when its turn comes. Otherwise a drive that was slow for a while would
/// spend its time on abandoned requests and never reach current ones.
pub async fn run_if_awaited<T, F>(disk: &Arc<dyn Disk>, work: F) -> T
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    run_job(|job| disk.submit(Lane::Work, job), IfAbandoned::Skip, work).await
}

/// Run `work` on a thread of this lane, and wait for its result.
pub async fn run_in<T, F>(disk: &Arc<dyn Disk>, lane: Lane, work: F) -> T
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    run_job(|job| disk.submit(lane, job), IfAbandoned::Run, work).await
}

/// As [`run`], on threads that never wait behind shards. For queries and applies; `work` should not sync.
pub async fn run_metadata<T, F>(disk: &Arc<dyn Disk>, work: F) -> T
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    run_in(disk, Lane::Metadata, work).await
}

/// What becomes of a job whose caller has given up before its turn.
#[derive(PartialEq)]
enum IfAbandoned {
    Run,
    Skip,
}

fn run_job<T, F>(submit: impl FnOnce(Box<dyn FnOnce() + Send>), if_abandoned: IfAbandoned, work: F) -> impl Future<Output = T>
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    let (sender, receiver) = tokio::sync::oneshot::channel();
    submit(Box::new(move || {
        if if_abandoned == IfAbandoned::Skip && sender.is_closed() {
            crate::probe!("drive-job-that-nobody-awaits-left-out");
            return;
        }
        let _ = sender.send(work());
    }));
    async { receiver.await.expect("a drive runs every job that it accepted, or panics") }
}

/// The output of `work`, or `None` once `disk` has stood still for [`STALL_MAX`]. Jobs that `work` has submitted may still run.
/// Only a drive that is [watched](crate::rpc::Rpc::watch_drive) ever stands still.
pub async fn unless_stalled<F: Future>(disk: &Arc<dyn Disk>, work: F) -> Option<F::Output> {
    crate::select! {
        output = work => Some(output),
        () = await_stall(STALL_MAX, |_| stall(disk)) => None,
    }
}

/// For how long `disk` has stood still.
pub(crate) fn stall(disk: &Arc<dyn Disk>) -> Duration {
    disk.timer().map_or(Duration::ZERO, timed::CallTimer::stall)
}
