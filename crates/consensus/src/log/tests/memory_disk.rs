//! A drive in memory for tests of what blocks on one.

use runtime::disk::{self, Disk, DiskFile, Entry as FileEntry, Lane, Open, Space};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

/// A drive in memory. Names are durable at once, bytes when they are synced. Damage is done to its bytes by the tests.
#[derive(Default)]
pub(crate) struct MemoryDisk {
    pub(super) files: Mutex<BTreeMap<String, Content>>,
    /// Bytes as of the last sync, by file.
    durable: Durable,
    /// Syncs fail: the process is killed before them.
    killed: Arc<AtomicBool>,
    /// Bytes that files may yet grow by, if there is an end to them.
    pub(super) left: Arc<Mutex<Option<u64>>>,
    /// Bytes of the longest write.
    pub(super) longest_write: Arc<AtomicUsize>,
}

struct MemoryFile {
    content: Content,
    durable: Durable,
    killed: Arc<AtomicBool>,
    left: Arc<Mutex<Option<u64>>>,
    longest_write: Arc<AtomicUsize>,
}

type Content = Arc<Mutex<Vec<u8>>>;
/// Bytes as of the last sync, by file.
type Durable = Arc<Mutex<Vec<(Content, Vec<u8>)>>>;

impl MemoryDisk {
    pub(crate) fn bytes(&self, name: &str) -> Vec<u8> {
        self.files.lock().unwrap()[name].lock().unwrap().clone()
    }

    pub(crate) fn set(&self, name: &str, bytes: Vec<u8>) {
        *self.files.lock().unwrap()[name].lock().unwrap() = bytes;
    }

    /// From now on files may grow by so many bytes.
    pub(crate) fn set_left(&self, bytes: u64) {
        *self.left.lock().unwrap() = Some(bytes);
    }

    /// A drive with equal content.
    pub(super) fn copy(&self) -> Arc<MemoryDisk> {
        let files = self.files.lock().unwrap();
        let copied = files.iter().map(|(name, bytes)| (name.clone(), Arc::new(Mutex::new(bytes.lock().unwrap().clone()))));
        Arc::new(MemoryDisk { files: Mutex::new(copied.collect()), ..MemoryDisk::default() })
    }

    /// From now on the process dies before any sync.
    pub(super) fn kill(&self) {
        self.killed.store(true, Ordering::Relaxed);
    }

    /// The process starts again: the system still holds all that was written.
    pub(super) fn start_again(&self) {
        self.killed.store(false, Ordering::Relaxed);
    }

    /// Only what was synced is left.
    pub(super) fn cut_power(&self) {
        let durable = self.durable.lock().unwrap();
        for content in self.files.lock().unwrap().values() {
            let kept = durable.iter().find(|(file, _)| Arc::ptr_eq(file, content));
            let mut content = content.lock().unwrap();
            let length = content.len();
            *content = kept.map(|(_, bytes)| bytes.clone()).unwrap_or_default();
            content.resize(length, 0);
        }
    }

    pub(super) fn segments(&self) -> Vec<String> {
        self.files.lock().unwrap().keys().filter(|name| name.contains("log-")).cloned().collect()
    }
}

impl Disk for MemoryDisk {
    fn label(&self) -> &str {
        "memory"
    }

    fn open(&self, name: &str, how: Open) -> disk::Result<Arc<dyn DiskFile>> {
        let mut files = self.files.lock().unwrap();
        if how == Open::Existing && !files.contains_key(name) {
            return Err(disk::Error::NotFound { drive: "memory".into(), name: name.into() });
        }
        assert!(how != Open::New || !files.contains_key(name), "{name} exists");
        let content = files.entry(name.into()).or_default().clone();
        Ok(Arc::new(MemoryFile {
            content,
            durable: self.durable.clone(),
            killed: self.killed.clone(),
            left: self.left.clone(),
            longest_write: self.longest_write.clone(),
        }))
    }

    fn list(&self, folder: &str) -> disk::Result<Vec<FileEntry>> {
        let files = self.files.lock().unwrap();
        let inside = files.iter().filter_map(|(name, bytes)| {
            let name = name.strip_prefix(folder)?.strip_prefix('/')?.to_owned();
            Some(FileEntry { name, bytes: bytes.lock().unwrap().len() as u64 })
        });
        Ok(inside.collect())
    }

    fn create_folder(&self, _: &str) -> disk::Result<()> {
        Ok(())
    }

    fn rename(&self, from: &str, to: &str) -> disk::Result<()> {
        let mut files = self.files.lock().unwrap();
        let file = files.remove(from).expect("renamed files exist");
        assert!(files.insert(to.into(), file).is_none(), "{to} was there");
        Ok(())
    }

    fn remove(&self, name: &str) -> disk::Result<()> {
        let missing = || disk::Error::NotFound { drive: "memory".into(), name: name.into() };
        let removed = self.files.lock().unwrap().remove(name).ok_or_else(missing)?;
        if let Some(left) = &mut *self.left.lock().unwrap() {
            *left += removed.lock().unwrap().len() as u64;
        }
        Ok(())
    }

    fn sync_dir(&self, _: &str) -> disk::Result<()> {
        Ok(())
    }

    fn space(&self) -> disk::Result<Space> {
        Ok(Space { total: 1 << 30, free: self.left.lock().unwrap().unwrap_or(1 << 30) })
    }

    fn watch(&self, _: &str) -> disk::Result<()> {
        Ok(())
    }

    fn verify(&self) -> disk::Result<()> {
        Ok(())
    }

    fn close(&self, _: &str) {}

    fn closed(&self) -> Option<String> {
        None
    }

    fn submit(&self, _: Lane, job: Box<dyn FnOnce() + Send>) {
        job();
    }
}

impl DiskFile for MemoryFile {
    fn read_at(&self, offset: u64, target: &mut [u8]) -> disk::Result<()> {
        target.copy_from_slice(&self.content.lock().unwrap()[offset as usize..offset as usize + target.len()]);
        Ok(())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> disk::Result<()> {
        self.longest_write.fetch_max(bytes.len(), Ordering::Relaxed);
        let end = offset as usize + bytes.len();
        if self.len()? < end as u64 {
            self.set_len(end as u64)?;
        }
        self.content.lock().unwrap()[offset as usize..end].copy_from_slice(bytes);
        Ok(())
    }

    fn len(&self) -> disk::Result<u64> {
        Ok(self.content.lock().unwrap().len() as u64)
    }

    fn set_len(&self, bytes: u64) -> disk::Result<()> {
        let mut content = self.content.lock().unwrap();
        if let Some(left) = &mut *self.left.lock().unwrap() {
            let after = (*left + content.len() as u64).checked_sub(bytes);
            *left = after.ok_or_else(|| disk::Error::Full { drive: "memory".into() })?;
        }
        content.resize(bytes as usize, 0);
        Ok(())
    }

    fn sync(&self) -> disk::Result<()> {
        if self.killed.load(Ordering::Relaxed) {
            return Err(disk::Error::Closed { drive: "memory".into(), reason: "killed".into() });
        }
        let mut durable = self.durable.lock().unwrap();
        durable.retain(|(file, _)| !Arc::ptr_eq(file, &self.content));
        durable.push((self.content.clone(), self.content.lock().unwrap().clone()));
        Ok(())
    }

    fn allocate(&self, bytes: u64) -> disk::Result<()> {
        self.set_len(bytes)
    }

    fn punch(&self, _: u64, _: u64) -> disk::Result<()> {
        Ok(())
    }
}
