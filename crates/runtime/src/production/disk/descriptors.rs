//! The file descriptors of one drive. Their number is bounded: the least recently used is closed, and opened again at its next use.
//!
//! Invariants:
//! - A changed file is synced before its descriptor is evicted. The kernel may forget the write error of a file that is not open.
//! - A descriptor is evicted only while no call uses it and its name leads to its file. A removed or replaced file stays open.
//! - A reopened file is the same inode, or the call fails.
//! - A drive evicts only its own descriptors, so one that hangs blocks no other. The table's lock is never held during I/O.

use super::{Root, State, lock};
use crate::disk::{Error, Reason, Result};
use rustix::fs::{AtFlags, OFlags};
use rustix::process::{Resource, getrlimit};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

/// Bounds of one drive's share of descriptors.
const SHARE_MIN: u64 = 4;
const SHARE_MAX: u64 = 1024;

/// Descriptors of files, and open drives, in this process.
static FILES: AtomicU64 = AtomicU64::new(0);
pub(super) static DRIVES: AtomicU64 = AtomicU64::new(0);

/// How many more files drives may open. A quarter of the limit is kept for connections.
pub(crate) fn files_left() -> u64 {
    let granted = getrlimit(Resource::Nofile).current;
    granted.map_or(u64::MAX, |granted| (granted / 4 * 3).saturating_sub(FILES.load(Ordering::Relaxed)))
}

/// Descriptors that one drive keeps. All drives share a quarter of the limit; S3 clients may take a half.
fn share() -> usize {
    let granted = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    (granted / 4 / DRIVES.load(Ordering::Relaxed).max(1)).clamp(SHARE_MIN, SHARE_MAX) as usize
}

/// What identifies a file while it has no descriptor.
pub(super) struct Handle {
    id: u64,
    /// With the time of creation, because the number of a removed inode is reused.
    inode: (u64, Option<SystemTime>),
    /// Held while the descriptor is looked up, opened or evicted.
    turn: Mutex<()>,
}

/// An open file. Holding it prevents its eviction.
pub(super) struct Descriptor {
    pub file: File,
    /// Set after each change, and cleared before each sync.
    pub is_dirty: AtomicBool,
    /// Read-ahead is switched off.
    pub reads_exactly: AtomicBool,
    /// The drive stays locked until the last call has returned.
    _root: Arc<Root>,
}

impl Drop for Descriptor {
    fn drop(&mut self) {
        FILES.fetch_sub(1, Ordering::Relaxed);
    }
}

/// All that a drive holds of the system. Empty once the drive is closed.
#[derive(Default)]
pub(super) struct DescriptorTable {
    pub root: Option<Arc<Root>>,
    /// Each handle with its current name, by id.
    handles: BTreeMap<u64, (Arc<Handle>, String)>,
    /// Each descriptor with its last use, by the id of its handle.
    open: BTreeMap<u64, (Arc<Descriptor>, u64)>,
    /// Gives ids, and the order of uses.
    clock: u64,
}

impl DescriptorTable {
    pub(super) fn new(root: Root) -> DescriptorTable {
        DescriptorTable { root: Some(Arc::new(root)), ..DescriptorTable::default() }
    }

    fn tick(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }

    fn touch(&mut self, id: u64) -> Option<Arc<Descriptor>> {
        let now = self.tick();
        let (descriptor, used) = self.open.get_mut(&id)?;
        *used = now;
        Some(descriptor.clone())
    }

    fn least_recently_used(&mut self) -> Option<(Arc<Handle>, String)> {
        let idle = self.open.iter().filter(|(_, (descriptor, _))| Arc::strong_count(descriptor) == 1);
        let id = *idle.min_by_key(|(_, (_, used))| *used)?.0;
        // If it cannot be evicted, the next search finds another.
        self.touch(id);
        self.handles.get(&id).cloned()
    }
}

fn inode_of(file: &File) -> io::Result<(u64, Option<SystemTime>)> {
    file.metadata().map(|metadata| (metadata.ino(), metadata.created().ok()))
}

/// Whether the process or the system has no descriptor left.
fn is_shortage(error: &Error) -> bool {
    matches!(error, Error::Io { reason, .. } if Reason::decode(reason) == Some(Reason::NoDescriptors))
}

impl State {
    /// Open a file. The caller must [`release`](Self::release) the handle.
    pub(super) fn open_handle(&self, name: &str, flags: OFlags) -> Result<Arc<Handle>> {
        let file = self.open_file(name, flags)?;
        let inode = inode_of(&file).map_err(|error| self.failed(name, 0, error))?;
        let handle = Arc::new(Handle { id: lock(&self.table).tick(), inode, turn: Mutex::new(()) });
        lock(&self.table).handles.insert(handle.id, (handle.clone(), name.to_owned()));
        self.enter(&handle, file)?;
        Ok(handle)
    }

    pub(super) fn release(&self, handle: &Handle) {
        let descriptor = lock(&self.table).open.remove(&handle.id);
        lock(&self.table).handles.remove(&handle.id);
        drop(descriptor);
    }

    /// The descriptor of a file, opened again if it was evicted.
    pub(super) fn descriptor(&self, handle: &Handle) -> Result<Arc<Descriptor>> {
        let _turn = lock(&handle.turn);
        self.check()?;
        if let Some(descriptor) = lock(&self.table).touch(handle.id) {
            return Ok(descriptor);
        }
        let name = lock(&self.table).handles.get(&handle.id).map(|(_, name)| name.clone()).unwrap_or_default();
        match self.open_file(&name, OFlags::empty()) {
            Ok(file) if inode_of(&file).is_ok_and(|inode| inode == handle.inode) => self.enter(handle, file),
            Ok(_) | Err(Error::NotFound { .. }) => Err(self.failed(&name, 0, io::Error::other("another program removed or replaced it"))),
            // Callers would take an I/O error for damage. Like a lack of space, this changes nothing and passes.
            Err(error) if is_shortage(&error) => {
                tracing::warn!(%error, "cannot reopen a file, so a request fails; raise the limit of open files (`LimitNOFILE`)");
                Err(Error::Full { drive: self.label.clone() })
            }
            Err(error) => Err(error),
        }
    }

    /// A second descriptor of a file, with `O_DIRECT`, for one call. `None` if the file has lost its name, or the system refuses.
    pub(super) fn direct_descriptor(&self, handle: &Handle) -> Option<File> {
        let name = lock(&self.table).handles.get(&handle.id)?.1.clone();
        self.open_file(&name, OFlags::DIRECT).ok().filter(|file| inode_of(file).is_ok_and(|inode| inode == handle.inode))
    }

    /// Open all files that have this name, and keep them open for as long as the result lives. Must precede a change of the name.
    pub(super) fn pin(&self, name: &str) -> Vec<Arc<Descriptor>> {
        let handles: Vec<_> = lock(&self.table).handles.values().filter(|(_, its)| its == name).map(|(handle, _)| handle.clone()).collect();
        // A file that cannot be opened must still be replaceable.
        handles.iter().filter_map(|handle| self.descriptor(handle).ok()).collect()
    }

    pub(super) fn note_renamed(&self, from: &str, to: &str) {
        lock(&self.table).handles.values_mut().filter(|(_, name)| name == from).for_each(|(_, name)| to.clone_into(name));
    }

    fn open_file(&self, name: &str, flags: OFlags) -> Result<File> {
        let open = || {
            self.check()?;
            let (folder, last) = self.place(name)?;
            let flags = flags | self.access | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            rustix::fs::openat(&folder, last, flags, super::FILE_MODE).map(File::from).map_err(|error| self.failed(name, 0, error))
        };
        self.evict_down_to(share() - 1)?;
        match open() {
            Err(error) if is_shortage(&error) => self.evict_down_to(0).and_then(|()| open()),
            opened => opened,
        }
    }

    fn enter(&self, handle: &Handle, file: File) -> Result<Arc<Descriptor>> {
        let descriptor =
            Arc::new(Descriptor { file, is_dirty: AtomicBool::new(false), reads_exactly: AtomicBool::new(false), _root: self.root()? });
        FILES.fetch_add(1, Ordering::Relaxed);
        let mut table = lock(&self.table);
        // The drive may have been closed meanwhile, or the handle released.
        if table.root.is_some() && table.handles.contains_key(&handle.id) {
            let now = table.tick();
            table.open.insert(handle.id, (descriptor.clone(), now));
        }
        Ok(descriptor)
    }

    /// Close idle descriptors until at most `count` are open, as far as that is possible.
    fn evict_down_to(&self, count: usize) -> Result<()> {
        let open = || lock(&self.table).open.len();
        for _ in (0..open()).take_while(|_| open() > count) {
            let Some((handle, name)) = lock(&self.table).least_recently_used() else { break };
            // Held through the sync. If that fails, the file's next user must find the drive closed: its own sync would succeed.
            let Ok(_turn) = handle.turn.try_lock() else { continue };
            let Some(descriptor) = lock(&self.table).touch(handle.id) else { continue };
            if Arc::strong_count(&descriptor) > 2 || !self.leads_to(&name, &handle) {
                continue;
            }
            // Pairs with the release of the last user's reference, which follows its mark.
            std::sync::atomic::fence(Ordering::Acquire);
            if descriptor.is_dirty.load(Ordering::SeqCst) {
                self.sync_file(&name, &descriptor.file).or_else(|_| self.check())?;
            }
            lock(&self.table).open.remove(&handle.id);
        }
        Ok(())
    }

    /// Needs no descriptor, so it works when none is left.
    fn leads_to(&self, name: &str, handle: &Handle) -> bool {
        let found = self.root().ok().and_then(|root| rustix::fs::statat(&root.folder, name, AtFlags::SYMLINK_NOFOLLOW).ok());
        found.is_some_and(|found| found.st_ino == handle.inode.0)
    }
}

#[cfg(test)]
mod tests {
    use super::super::FolderDisk;
    use super::*;
    use crate::disk::{Disk, Open};

    #[test]
    fn evicted_files_keep_their_content_through_renames_and_removals() {
        let folder = tempfile::tempdir().unwrap();
        let disk = FolderDisk::new(folder.path(), OFlags::RDWR).unwrap();
        let files = ["a", "b", "c", "d"].map(|name| (name, disk.open(name, Open::New).unwrap()));
        files.iter().for_each(|(name, file)| file.write_at(0, name.as_bytes()).unwrap());
        let left_open = || disk.state.evict_down_to(0).map(|()| lock(&disk.state.table).open.len()).unwrap();
        assert_eq!(left_open(), 0);
        disk.rename("a", "b").unwrap();
        disk.remove("c").unwrap();
        assert_eq!(left_open(), 2, "those without a name");
        std::fs::write(folder.path().join("foreign"), "x").unwrap();
        std::fs::rename(folder.path().join("foreign"), folder.path().join("d")).unwrap();
        files[..3].iter().for_each(|(name, file)| assert_eq!(file.read_new(0, 1).unwrap(), name.as_bytes()));
        assert!(matches!(files[3].1.read_new(0, 1), Err(Error::Io { .. })));
    }

    #[test]
    fn a_sync_that_fails_at_an_eviction_closes_the_drive() {
        let folder = tempfile::tempdir().unwrap();
        let disk = FolderDisk::new(folder.path(), OFlags::RDWR).unwrap();
        // A pipe refuses every write at an offset, and every sync.
        rustix::fs::mkfifoat(rustix::fs::CWD, folder.path().join("pipe"), super::super::FILE_MODE).unwrap();
        let file = disk.open("pipe", Open::Existing).unwrap();
        disk.state.evict_down_to(0).expect("an unchanged file needs no sync");
        file.write_at(0, b"x").unwrap_err();
        disk.state.evict_down_to(0).unwrap_err();
        assert!(matches!(file.sync(), Err(Error::Closed { .. })));
    }
}
