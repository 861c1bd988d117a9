//! [`Interceptor`]: lets a test watch, delay or fail the calls to a real or simulated drive. The product does not use it.

use super::{Disk, DiskFile, Entry, FileSystem, Lane, Open, Result, Space};
use std::ops::Range;
use std::sync::Arc;

/// A test's part in the calls to a drive. Methods run on the caller's thread and may block. By default they change nothing.
pub trait Interceptor: Send + Sync + 'static {
    /// Runs before each call that does I/O. An error is the call's result, and the drive does not see the call.
    fn before(&self, _call: Call<'_>) -> Result<()> {
        Ok(())
    }
    /// Runs when a file is open, before the caller gets it.
    fn after_open(&self, _name: &str, _how: Open) {}
    /// What [`Disk::space`] reports in place of `real`.
    fn space(&self, real: Space) -> Space {
        real
    }
}

/// A call that is about to reach a drive. Calls through its `disk` and `file` are not intercepted.
pub struct Call<'a> {
    pub kind: CallKind,
    /// The file or folder. An open file keeps the name that it was opened by.
    pub name: &'a str,
    /// The range within the file, or `0..0`. For [`DiskFile::set_len`], the empty range at the new end.
    pub bytes: Range<u64>,
    /// What [`DiskFile::write_at`] writes.
    pub payload: Option<&'a [u8]>,
    pub disk: &'a dyn Disk,
    /// Set for the methods of [`DiskFile`].
    pub file: Option<&'a dyn DiskFile>,
}

/// What a [`Call`] does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CallKind {
    /// Asks for names, a length or free space.
    Look,
    /// Opens a file that must exist.
    Open,
    /// Creates a file or folder, or finds that it exists.
    Create,
    /// Renames or removes.
    Name,
    Read,
    /// Writes, allocates or sets the length.
    Write,
    Punch,
    /// Syncs a file or folder.
    Sync,
    /// Drops pages from the cache.
    Forget,
}

/// `disk`, with `interceptor` in front of it and of the files that it opens.
pub fn wrap(disk: Arc<dyn Disk>, interceptor: Arc<dyn Interceptor>) -> Arc<dyn Disk> {
    Arc::new(InterceptedDisk { disk, interceptor })
}

#[derive(Clone)]
struct InterceptedDisk {
    disk: Arc<dyn Disk>,
    interceptor: Arc<dyn Interceptor>,
}

impl InterceptedDisk {
    /// The drive, if the interceptor lets the call pass.
    fn pass(&self, kind: CallKind, name: &str) -> Result<&dyn Disk> {
        self.interceptor.before(Call { kind, name, bytes: 0..0, payload: None, disk: &*self.disk, file: None })?;
        Ok(&*self.disk)
    }
}

impl Disk for InterceptedDisk {
    fn label(&self) -> &str {
        self.disk.label()
    }

    fn open(&self, name: &str, how: Open) -> Result<Arc<dyn DiskFile>> {
        let kind = if how == Open::Existing { CallKind::Open } else { CallKind::Create };
        let file = self.pass(kind, name)?.open(name, how)?;
        self.interceptor.after_open(name, how);
        Ok(Arc::new(InterceptedFile { file, name: name.to_owned(), drive: self.clone() }))
    }

    fn list(&self, folder: &str) -> Result<Vec<Entry>> {
        self.pass(CallKind::Look, folder)?.list(folder)
    }

    fn create_folder(&self, folder: &str) -> Result<()> {
        self.pass(CallKind::Create, folder)?.create_folder(folder)
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        self.pass(CallKind::Name, from)?.rename(from, to)
    }

    fn remove(&self, name: &str) -> Result<()> {
        self.pass(CallKind::Name, name)?.remove(name)
    }

    fn sync_dir(&self, folder: &str) -> Result<()> {
        self.pass(CallKind::Sync, folder)?.sync_dir(folder)
    }

    fn space(&self) -> Result<Space> {
        self.pass(CallKind::Look, "")?.space().map(|real| self.interceptor.space(real))
    }

    fn file_system(&self) -> Option<FileSystem> {
        self.disk.file_system()
    }

    fn watch(&self, name: &str) -> Result<()> {
        self.disk.watch(name)
    }

    fn verify(&self) -> Result<()> {
        self.disk.verify()
    }

    fn close(&self, reason: &str) {
        self.disk.close(reason);
    }

    fn closed(&self) -> Option<String> {
        self.disk.closed()
    }

    fn reopen(&self) -> Result<Arc<dyn Disk>> {
        Ok(wrap(self.disk.reopen()?, self.interceptor.clone()))
    }

    fn submit(&self, lane: Lane, job: Box<dyn FnOnce() + Send>) {
        self.disk.submit(lane, job);
    }
}

struct InterceptedFile {
    file: Arc<dyn DiskFile>,
    name: String,
    drive: InterceptedDisk,
}

impl InterceptedFile {
    /// The file, if the interceptor lets the call pass.
    fn pass(&self, kind: CallKind, bytes: Range<u64>, payload: Option<&[u8]>) -> Result<&dyn DiskFile> {
        self.drive.interceptor.before(Call { kind, name: &self.name, bytes, payload, disk: &*self.drive.disk, file: Some(&*self.file) })?;
        Ok(&*self.file)
    }
}

impl DiskFile for InterceptedFile {
    fn read_at(&self, offset: u64, target: &mut [u8]) -> Result<()> {
        self.pass(CallKind::Read, offset..offset + target.len() as u64, None)?.read_at(offset, target)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        self.pass(CallKind::Write, offset..offset + bytes.len() as u64, Some(bytes))?.write_at(offset, bytes)
    }

    fn write_uncached(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        self.pass(CallKind::Write, offset..offset + bytes.len() as u64, Some(bytes))?.write_uncached(offset, bytes)
    }

    fn len(&self) -> Result<u64> {
        self.pass(CallKind::Look, 0..0, None)?.len()
    }

    fn allocated_bytes(&self) -> Option<u64> {
        self.file.allocated_bytes()
    }

    fn is_pinned(&self) -> bool {
        self.file.is_pinned()
    }

    fn set_len(&self, bytes: u64) -> Result<()> {
        self.pass(CallKind::Write, bytes..bytes, None)?.set_len(bytes)
    }

    fn sync(&self) -> Result<()> {
        self.pass(CallKind::Sync, 0..0, None)?.sync()
    }

    fn allocate(&self, bytes: u64) -> Result<()> {
        self.pass(CallKind::Write, 0..bytes, None)?.allocate(bytes)
    }

    fn advise_extents(&self, bytes: u32) {
        self.file.advise_extents(bytes);
    }

    fn punch(&self, offset: u64, bytes: u64) -> Result<()> {
        self.pass(CallKind::Punch, offset..offset + bytes, None)?.punch(offset, bytes)
    }

    fn forget_cached(&self, range: Range<u64>) -> Result<()> {
        self.pass(CallKind::Forget, range.clone(), None)?.forget_cached(range)
    }
}
