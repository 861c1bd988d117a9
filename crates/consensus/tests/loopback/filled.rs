//! A drive that others fill up: while it is full nothing on it grows, and what is given back is gone.

use runtime::disk::{Disk, DiskFile, Entry, Error, Lane, Open, Result, Space};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub struct FilledDisk {
    pub disk: Arc<dyn Disk>,
    pub full: Arc<AtomicBool>,
}

struct FilledFile {
    file: Arc<dyn DiskFile>,
    full: Arc<AtomicBool>,
    label: String,
}

impl FilledFile {
    fn grow_to(&self, bytes: u64) -> Result<()> {
        if self.full.load(Ordering::Relaxed) && bytes > self.file.len()? {
            return Err(Error::Full { drive: self.label.clone() });
        }
        Ok(())
    }
}

impl Disk for FilledDisk {
    fn label(&self) -> &str {
        self.disk.label()
    }
    fn open(&self, name: &str, how: Open) -> Result<Arc<dyn DiskFile>> {
        let file = self.disk.open(name, how)?;
        Ok(Arc::new(FilledFile { file, full: self.full.clone(), label: self.label().to_owned() }))
    }
    fn list(&self, folder: &str) -> Result<Vec<Entry>> {
        self.disk.list(folder)
    }
    fn create_folder(&self, folder: &str) -> Result<()> {
        self.disk.create_folder(folder)
    }
    fn rename(&self, from: &str, to: &str) -> Result<()> {
        self.disk.rename(from, to)
    }
    fn remove(&self, name: &str) -> Result<()> {
        self.disk.remove(name)
    }
    fn sync_dir(&self, folder: &str) -> Result<()> {
        self.disk.sync_dir(folder)
    }
    fn space(&self) -> Result<Space> {
        let space = self.disk.space()?;
        Ok(if self.full.load(Ordering::Relaxed) { Space { free: 0, ..space } } else { space })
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
    fn submit(&self, lane: Lane, job: Box<dyn FnOnce() + Send>) {
        self.disk.submit(lane, job);
    }
}

impl DiskFile for FilledFile {
    fn read_at(&self, offset: u64, target: &mut [u8]) -> Result<()> {
        self.file.read_at(offset, target)
    }
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        self.grow_to(offset + bytes.len() as u64)?;
        self.file.write_at(offset, bytes)
    }
    fn len(&self) -> Result<u64> {
        self.file.len()
    }
    fn set_len(&self, bytes: u64) -> Result<()> {
        self.grow_to(bytes)?;
        self.file.set_len(bytes)
    }
    fn sync(&self) -> Result<()> {
        self.file.sync()
    }
    fn allocate(&self, bytes: u64) -> Result<()> {
        self.grow_to(bytes)?;
        self.file.allocate(bytes)
    }
    fn punch(&self, offset: u64, bytes: u64) -> Result<()> {
        self.file.punch(offset, bytes)
    }
}
