//! The wrapper through which a [`HiddenLimit`] learns of refusals, and gives its ballast to the writes that must not fail.

use super::HiddenLimit;
use super::ballast::PIECE_BYTES;
use crate::disk::call_timer::CallTimer;
use crate::disk::{Backing, Disk, DiskFile, Entry, Error, FileSystem, Lane, Open, Result, Space};
use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;

/// Begins the names of the metadata's files. All their writes may take from the ballast.
const METADATA_PREFIX: &str = "raft/";
/// So may writes of up to this size to other files: headers, tombstones and notes.
const SMALL_WRITE_BYTES_MAX: usize = 64 << 10;

/// `disk` with a [limit](Disk::limit). Its owner must [tend](HiddenLimit::tend) that.
pub fn wrap(disk: Arc<dyn Disk>) -> Arc<dyn Disk> {
    Arc::new(LimitedDisk { limit: Arc::new(HiddenLimit::new(disk.clone())), disk })
}

impl HiddenLimit {
    /// Makes a `call` that needs space for `bytes`. While it finds none, and `may_take`, it is repeated with one more piece of the ballast.
    fn attempt<T>(&self, bytes: usize, may_take: bool, call: impl Fn() -> Result<T>) -> Result<T> {
        // More would not help: the drive is far over its quota, or frees late. One write must not cost the whole margin then.
        let mut pieces_left = if may_take { bytes as u64 / PIECE_BYTES + 2 } else { 0 };
        loop {
            let outcome = call();
            if !matches!(outcome, Err(Error::Full { .. })) {
                return outcome;
            }
            self.note_refusal(bytes as u64);
            if pieces_left == 0 || !self.ballast.release() {
                return outcome;
            }
            pieces_left -= 1;
            crate::probe!("drive: a write took from the ballast");
        }
    }

    /// For a change of names or lengths.
    fn change<T>(&self, call: impl Fn() -> Result<T>) -> Result<T> {
        self.attempt(0, true, call)
    }
}

struct LimitedDisk {
    disk: Arc<dyn Disk>,
    limit: Arc<HiddenLimit>,
}

#[warn(clippy::missing_trait_methods, reason = "a default would hide the method of the wrapped drive")]
impl Disk for LimitedDisk {
    fn label(&self) -> &str {
        self.disk.label()
    }

    fn open(&self, name: &str, how: Open) -> Result<Arc<dyn DiskFile>> {
        let file = self.limit.change(|| self.disk.open(name, how))?;
        Ok(Arc::new(LimitedFile { file, limit: self.limit.clone(), is_metadata: name.starts_with(METADATA_PREFIX) }))
    }

    fn list(&self, folder: &str) -> Result<Vec<Entry>> {
        self.disk.list(folder)
    }

    fn create_folder(&self, folder: &str) -> Result<()> {
        self.limit.change(|| self.disk.create_folder(folder))
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        self.limit.change(|| self.disk.rename(from, to))
    }

    fn remove(&self, name: &str) -> Result<()> {
        self.limit.change(|| self.disk.remove(name)).inspect(|()| self.limit.note_freed())
    }

    fn sync_dir(&self, folder: &str) -> Result<()> {
        self.disk.sync_dir(folder)
    }

    fn space(&self) -> Result<Space> {
        self.disk.space().map(|shown| self.limit.usable_space(shown))
    }

    fn free_inodes(&self) -> Option<u64> {
        self.disk.free_inodes()
    }

    fn hides_quota(&self) -> bool {
        self.disk.hides_quota()
    }

    fn file_system(&self) -> Option<FileSystem> {
        self.disk.file_system()
    }

    fn device(&self) -> Option<u64> {
        self.disk.device()
    }

    fn backing(&self) -> Option<&Backing> {
        self.disk.backing()
    }

    fn timer(&self) -> Option<&CallTimer> {
        self.disk.timer()
    }

    fn limit(&self) -> Option<&HiddenLimit> {
        Some(&self.limit)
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
        self.disk.reopen()
    }

    fn submit(&self, lane: Lane, job: Box<dyn FnOnce() + Send>) {
        self.disk.submit(lane, job);
    }
}

struct LimitedFile {
    file: Arc<dyn DiskFile>,
    limit: Arc<HiddenLimit>,
    is_metadata: bool,
}

impl LimitedFile {
    fn write(&self, bytes: usize, call: impl Fn() -> Result<()>) -> Result<()> {
        self.limit.attempt(bytes, self.is_metadata || bytes <= SMALL_WRITE_BYTES_MAX, call)
    }
}

#[warn(clippy::missing_trait_methods, reason = "a default would hide the method of the wrapped file")]
impl DiskFile for LimitedFile {
    fn read_at(&self, offset: u64, target: &mut [u8]) -> Result<()> {
        self.file.read_at(offset, target)
    }

    fn read_new(&self, offset: u64, bytes: usize) -> Result<Bytes> {
        self.file.read_new(offset, bytes)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        self.write(bytes.len(), || self.file.write_at(offset, bytes))
    }

    fn write_uncached(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        self.write(bytes.len(), || self.file.write_uncached(offset, bytes))
    }

    fn len(&self) -> Result<u64> {
        self.file.len()
    }

    fn is_empty(&self) -> Result<bool> {
        self.file.is_empty()
    }

    fn allocated_bytes(&self) -> Option<u64> {
        self.file.allocated_bytes()
    }

    fn is_pinned(&self) -> bool {
        self.file.is_pinned()
    }

    fn set_len(&self, bytes: u64) -> Result<()> {
        self.limit.change(|| self.file.set_len(bytes))
    }

    /// Never repeated: a failed sync has closed the drive.
    fn sync(&self) -> Result<()> {
        self.file.sync()
    }

    fn allocate(&self, bytes: u64) -> Result<()> {
        // A caller may ask for much, and do with less. Such a refusal does not show that the drive is full, and no ballast would help.
        if bytes > self.limit.ballast.bytes() {
            return self.file.allocate(bytes);
        }
        self.write(bytes as usize, || self.file.allocate(bytes))
    }

    fn advise_extents(&self, bytes: u32) {
        self.file.advise_extents(bytes);
    }

    fn punch(&self, offset: u64, bytes: u64) -> Result<()> {
        self.limit.change(|| self.file.punch(offset, bytes)).inspect(|()| self.limit.note_freed())
    }

    fn forget_cached(&self, range: Range<u64>) -> Result<()> {
        self.file.forget_cached(range)
    }
}
