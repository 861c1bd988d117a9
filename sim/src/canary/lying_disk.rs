//! [`LyingDisk`]: a drive that confirms syncs of slot files without doing them. The judge is not told, and so excuses nothing.

use std::ops::Range;
use std::sync::Arc;

use runtime::disk::{Disk, DiskFile, Entry, Lane, Open, Result, Space};

/// Passes all other calls on to the disk inside.
pub(crate) struct LyingDisk(pub Arc<dyn Disk>);

struct UnsyncedFile(Arc<dyn DiskFile>);

impl Disk for LyingDisk {
    fn open(&self, name: &str, how: Open) -> Result<Arc<dyn DiskFile>> {
        let file = self.0.open(name, how)?;
        Ok(if name.starts_with("slots/") { Arc::new(UnsyncedFile(file)) } else { file })
    }

    fn label(&self) -> &str {
        self.0.label()
    }

    fn list(&self, folder: &str) -> Result<Vec<Entry>> {
        self.0.list(folder)
    }

    fn create_folder(&self, folder: &str) -> Result<()> {
        self.0.create_folder(folder)
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, name: &str) -> Result<()> {
        self.0.remove(name)
    }

    fn sync_dir(&self, folder: &str) -> Result<()> {
        self.0.sync_dir(folder)
    }

    fn space(&self) -> Result<Space> {
        self.0.space()
    }

    fn watch(&self, name: &str) -> Result<()> {
        self.0.watch(name)
    }

    fn verify(&self) -> Result<()> {
        self.0.verify()
    }

    fn close(&self, reason: &str) {
        self.0.close(reason);
    }

    fn closed(&self) -> Option<String> {
        self.0.closed()
    }

    fn submit(&self, lane: Lane, job: Box<dyn FnOnce() + Send>) {
        self.0.submit(lane, job);
    }
}

impl DiskFile for UnsyncedFile {
    fn sync(&self) -> Result<()> {
        Ok(())
    }

    fn read_at(&self, offset: u64, target: &mut [u8]) -> Result<()> {
        self.0.read_at(offset, target)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        self.0.write_at(offset, bytes)
    }

    fn len(&self) -> Result<u64> {
        self.0.len()
    }

    fn set_len(&self, bytes: u64) -> Result<()> {
        self.0.set_len(bytes)
    }

    fn allocate(&self, bytes: u64) -> Result<()> {
        self.0.allocate(bytes)
    }

    fn punch(&self, offset: u64, bytes: u64) -> Result<()> {
        self.0.punch(offset, bytes)
    }

    fn forget_cached(&self, range: Range<u64>) -> Result<()> {
        self.0.forget_cached(range)
    }
}
