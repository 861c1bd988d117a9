//! The wrapper that gives each call to a drive, and to its files, to a [`CallTimer`].

pub use super::call_timer::{CallTimer, CallTimes, HUNG_AFTER};

use super::call_timer::{REVOKED, State, record_read, record_sync};
use super::limit::HiddenLimit;
use super::stall::{Pace, UnsyncedWrites};
use super::{Backing, Disk, DiskFile, Entry, FileSystem, Lane, Open, Result, Space};
use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// `disk` with a [timer](Disk::timer) for all calls to it and to the files that it opens.
pub fn wrap(disk: Arc<dyn Disk>) -> Arc<dyn Disk> {
    let timer = Arc::<CallTimer>::default();
    timer.state().label = disk.label().to_owned();
    Arc::new(TimedDisk { disk, timer })
}

struct TimedDisk {
    disk: Arc<dyn Disk>,
    timer: Arc<CallTimer>,
}

#[warn(clippy::missing_trait_methods, reason = "a default would hide the method of the wrapped drive")]
impl Disk for TimedDisk {
    fn label(&self) -> &str {
        self.disk.label()
    }

    fn open(&self, name: &str, how: Open) -> Result<Arc<dyn DiskFile>> {
        let file = self.timer.track(|| self.disk.open(name, how))?;
        Ok(Arc::new(TimedFile { file, timer: self.timer.clone(), unsynced: UnsyncedWrites::default() }))
    }

    fn list(&self, folder: &str) -> Result<Vec<Entry>> {
        self.timer.track(|| self.disk.list(folder))
    }

    fn create_folder(&self, folder: &str) -> Result<()> {
        self.timer.track(|| self.disk.create_folder(folder))
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        self.timer.track(|| self.disk.rename(from, to))
    }

    fn remove(&self, name: &str) -> Result<()> {
        self.timer.track(|| self.disk.remove(name))
    }

    fn sync_dir(&self, folder: &str) -> Result<()> {
        self.timer.track(|| self.disk.sync_dir(folder))
    }

    fn space(&self) -> Result<Space> {
        self.timer.track(|| self.disk.space())
    }

    fn free_inodes(&self) -> Option<u64> {
        self.timer.track(|| Ok(self.disk.free_inodes())).ok()?
    }

    fn hides_quota(&self) -> bool {
        self.disk.hides_quota()
    }

    fn limit(&self) -> Option<&HiddenLimit> {
        self.disk.limit()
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
        Some(&self.timer)
    }

    fn watch(&self, name: &str) -> Result<()> {
        self.timer.track(|| self.disk.watch(name))
    }

    fn verify(&self) -> Result<()> {
        self.timer.track(|| self.disk.verify())
    }

    fn close(&self, reason: &str) {
        // A revoked user takes its errors for those of the drive.
        if !self.timer.state().is_revoked {
            self.disk.close(reason);
        }
    }

    fn closed(&self) -> Option<String> {
        self.disk.closed().or_else(|| self.timer.state().is_revoked.then(|| REVOKED.to_owned()))
    }

    fn reopen(&self) -> Result<Arc<dyn Disk>> {
        self.disk.reopen()
    }

    fn submit(&self, lane: Lane, job: Box<dyn FnOnce() + Send>) {
        self.disk.submit(lane, job);
    }
}

struct TimedFile {
    file: Arc<dyn DiskFile>,
    unsynced: UnsyncedWrites,
    timer: Arc<CallTimer>,
}

#[warn(clippy::missing_trait_methods, reason = "a default would hide the method of the wrapped file")]
impl DiskFile for TimedFile {
    fn read_at(&self, offset: u64, target: &mut [u8]) -> Result<()> {
        self.timer.measure(self.timer.transfer_time(target.len()), || self.file.read_at(offset, target), record_read)
    }

    fn read_new(&self, offset: u64, bytes: usize) -> Result<Bytes> {
        self.timer.measure(self.timer.transfer_time(bytes), || self.file.read_new(offset, bytes), record_read)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        self.unsynced.note(offset, bytes.len());
        self.timer.track(|| self.file.write_at(offset, bytes))
    }

    fn write_uncached(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        self.unsynced.note(offset, bytes.len());
        let allowance = self.timer.transfer_time(bytes.len());
        self.timer.measure(allowance, || self.file.write_uncached(offset, bytes), |_, took| self.unsynced.note_time(took))
    }

    fn len(&self) -> Result<u64> {
        self.timer.track(|| self.file.len())
    }

    fn is_empty(&self) -> Result<bool> {
        self.timer.track(|| self.file.is_empty())
    }

    fn allocated_bytes(&self) -> Option<u64> {
        self.timer.track(|| Ok(self.file.allocated_bytes())).ok()?
    }

    /// It is not tracked: on most file systems it makes no call, and must not count as an answer of the drive.
    fn is_pinned(&self) -> bool {
        self.file.is_pinned()
    }

    fn set_len(&self, bytes: u64) -> Result<()> {
        self.timer.track(|| self.file.set_len(bytes))
    }

    fn sync(&self) -> Result<()> {
        let work = self.unsynced.take(self.timer.times().sync);
        let allowance = self.timer.state().pace.sync_time(work);
        let record = |state: &mut State, took: Duration| {
            record_sync(state, took);
            state.pace.learn(work, took);
            // This figure finds a slow drive, so the drive's own pace excuses nothing.
            state.idle_syncs.rotate_right(1);
            state.idle_syncs[0] = took.saturating_sub(Pace::default().sync_time(work)) / (1 + state.pending.count());
        };
        self.timer.measure(allowance, || self.file.sync(), record)
    }

    fn allocate(&self, bytes: u64) -> Result<()> {
        self.timer.track(|| self.file.allocate(bytes))
    }

    fn advise_extents(&self, bytes: u32) {
        self.file.advise_extents(bytes);
    }

    fn punch(&self, offset: u64, bytes: u64) -> Result<()> {
        self.timer.track(|| self.file.punch(offset, bytes))
    }

    fn forget_cached(&self, range: Range<u64>) -> Result<()> {
        self.timer.track(|| self.file.forget_cached(range))
    }
}
