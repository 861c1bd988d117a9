//! [`LateDisk`]: a drive whose folder is still being opened.
//!
//! Opening a folder may hang like any later call, and no system call can be cancelled. So it runs on a thread of its own, and the
//! drive's calls wait for that thread. To its user the drive then hangs in its first call, which needs no further handling.

use super::{Job, open_folder};
use crate::disk::{Backing, Disk, DiskFile, Entry, FileSystem, Lane, Open, Result, Space};
use std::path::Path;
use std::sync::{Arc, OnceLock, mpsc};
use std::time::Duration;

struct LateDisk {
    label: String,
    outcome: OnceLock<Result<Arc<dyn Disk>>>,
    /// Why it was closed, if that came before the outcome.
    closed_early: OnceLock<String>,
}

pub(crate) fn unless_blocked<T: Send + 'static>(wait: Duration, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let (sender, receiver) = mpsc::sync_channel(1);
    std::thread::spawn(move || _ = sender.send(work()));
    receiver.recv_timeout(wait).ok()
}

pub(crate) fn open_folder_within(path: &Path, wait: Duration) -> Result<Arc<dyn Disk>> {
    let late = Arc::new(LateDisk { label: path.display().to_string(), outcome: OnceLock::new(), closed_early: OnceLock::new() });
    let opener = late.clone();
    let path = path.to_owned();
    unless_blocked(wait, move || _ = opener.outcome.set(open_folder(&path)));
    match late.outcome.get().cloned() {
        Some(outcome) => outcome,
        None => Ok(late),
    }
}

impl LateDisk {
    fn opened(&self) -> Option<&Arc<dyn Disk>> {
        self.outcome.get()?.as_ref().ok()
    }

    fn wait(&self) -> Result<&Arc<dyn Disk>> {
        let disk = self.outcome.wait().as_ref().map_err(Clone::clone)?;
        if let Some(reason) = self.closed_early.get() {
            disk.close(reason);
        }
        Ok(disk)
    }
}

impl Disk for LateDisk {
    fn label(&self) -> &str {
        &self.label
    }

    fn open(&self, name: &str, how: Open) -> Result<Arc<dyn DiskFile>> {
        self.wait()?.open(name, how)
    }

    fn list(&self, folder: &str) -> Result<Vec<Entry>> {
        self.wait()?.list(folder)
    }

    fn create_folder(&self, folder: &str) -> Result<()> {
        self.wait()?.create_folder(folder)
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        self.wait()?.rename(from, to)
    }

    fn remove(&self, name: &str) -> Result<()> {
        self.wait()?.remove(name)
    }

    fn sync_dir(&self, folder: &str) -> Result<()> {
        self.wait()?.sync_dir(folder)
    }

    fn space(&self) -> Result<Space> {
        self.wait()?.space()
    }

    fn free_inodes(&self) -> Option<u64> {
        self.opened()?.free_inodes()
    }

    fn hides_quota(&self) -> bool {
        self.opened().is_some_and(|disk| disk.hides_quota())
    }

    fn watch(&self, name: &str) -> Result<()> {
        self.wait()?.watch(name)
    }

    fn verify(&self) -> Result<()> {
        self.wait()?.verify()
    }

    fn file_system(&self) -> Option<FileSystem> {
        self.opened()?.file_system()
    }

    fn device(&self) -> Option<u64> {
        self.opened()?.device()
    }

    fn backing(&self) -> Option<&Backing> {
        self.opened()?.backing()
    }

    fn close(&self, reason: &str) {
        match self.opened() {
            Some(disk) => disk.close(reason),
            None => _ = self.closed_early.set(reason.to_owned()),
        }
    }

    fn closed(&self) -> Option<String> {
        self.closed_early.get().cloned().or_else(|| self.opened()?.closed())
    }

    fn reopen(&self) -> Result<Arc<dyn Disk>> {
        self.wait()?.reopen()
    }

    fn submit(&self, lane: Lane, job: Job) {
        match self.opened() {
            Some(disk) => disk.submit(lane, job),
            // Such jobs are few: a drive gets no load before it is mounted.
            None => drop(std::thread::spawn(job)),
        }
    }
}
