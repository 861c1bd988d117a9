//! A drive whose existing slot files block on opening until a gate is opened, as if each took very long to read.

use runtime::disk::{Disk, DiskFile, Entry, Lane, Open, Result, Space, open_folder};
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};

#[derive(Clone, Default)]
pub struct Gate(Arc<(Mutex<bool>, Condvar)>);

impl Gate {
    pub fn open(&self) {
        *self.0.0.lock().unwrap() = true;
        self.0.1.notify_all();
    }

    fn pass(&self) {
        let closed = self.0.0.lock().unwrap();
        drop(self.0.1.wait_while(closed, |open| !*open).unwrap());
    }
}

struct Gated {
    disk: Arc<dyn Disk>,
    gate: Gate,
}

/// The drive in `folder`, as soon as its previous user has released it.
#[allow(clippy::disallowed_methods, reason = "it waits for a real lock of a real folder")]
pub fn open_gated(folder: &Path, gate: &Gate) -> Arc<dyn Disk> {
    let begun = Instant::now();
    loop {
        match open_folder(folder) {
            Ok(disk) => return Arc::new(Gated { disk, gate: gate.clone() }),
            Err(error) => assert!(begun.elapsed() < Duration::from_secs(30), "{error}"),
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

impl Disk for Gated {
    fn label(&self) -> &str {
        self.disk.label()
    }

    fn open(&self, name: &str, how: Open) -> Result<Arc<dyn DiskFile>> {
        let opened = self.disk.open(name, how)?;
        if name.starts_with("slots/") && how == Open::Existing {
            self.gate.pass();
        }
        Ok(opened)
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
        self.disk.space()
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
