//! [`Reserve`]: space that a drive holds back, so that a full store still starts, and its deletions are applied and made durable.
//! [`ReservedDisk`] is the drive as those see it that may draw on it.
//!
//! Where files are overwritten in place, only states and manifests need it: the log has its own spares (`log/spares`), and a start needs
//! no space. With copy on write a spare holds no space for later writes, so the log and the start draw on the reserve too.

mod allocated;
mod written;

use crate::log::FOLDER;
use allocated::AllocatedReserve;
use runtime::disk::limit::HiddenLimit;
use runtime::disk::{Disk, DiskFile, Entry, Error, FileSystem, Lane, Open, Result, Space};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use written::WrittenReserve;

/// Begins the names of the reserve's files.
const NAME: &str = "room-for-states";
/// Ticks between two attempts to fill an allocated reserve.
const FILL_TICKS: u64 = 64;
/// Ticks between two looks at the free space beside a written reserve. Another program may fill a small pool within seconds.
const LOOK_TICKS: u64 = 3;

/// The reserve of one drive. Calls block on the drive, unless they only ask.
pub(crate) struct Reserve {
    disk: Arc<dyn Disk>,
    form: Form,
}

enum Form {
    Allocated(AllocatedReserve),
    Written(WrittenReserve),
}

impl Reserve {
    /// What the drive has of a reserve of `bytes_max`. The caller [keeps](Self::keep) it.
    pub(crate) fn found(disk: Arc<dyn Disk>, bytes_max: u64) -> Result<Arc<Reserve>> {
        let files = list_files(disk.as_ref())?;
        let form = match disk.file_system() {
            Some(kind) if kind.has_snapshots() => Form::Written(WrittenReserve::found(&files, bytes_max)),
            _ => Form::Allocated(AllocatedReserve::found(disk.as_ref(), &files, bytes_max)),
        };
        Ok(Arc::new(Reserve { disk, form }))
    }

    /// The drive, without what is kept.
    pub(crate) fn disk(&self) -> &dyn Disk {
        self.disk.as_ref()
    }

    /// Whether there is less of it than there should be.
    pub(crate) fn is_short(&self) -> bool {
        match &self.form {
            Form::Allocated(reserve) => reserve.is_short(),
            Form::Written(reserve) => reserve.is_short(),
        }
    }

    /// Whether it is to be [kept](Self::keep) at this tick of the driver.
    pub(crate) fn is_due(&self, ticks: u64) -> bool {
        match &self.form {
            Form::Allocated(reserve) => ticks.is_multiple_of(FILL_TICKS) && reserve.is_short(),
            Form::Written(_) => ticks.is_multiple_of(LOOK_TICKS),
        }
    }

    /// Bring it to its size, as far as the drive has room. One call at a time.
    pub(crate) fn keep(&self) -> Result<()> {
        match &self.form {
            Form::Allocated(reserve) => reserve.fill(self.disk()),
            Form::Written(reserve) => reserve.keep(self.disk()),
        }
    }

    /// Release a part of the reserve; false if nothing was left. Another caller may just have released the last part, which may be enough
    /// for both.
    fn give(&self) -> bool {
        match &self.form {
            Form::Allocated(reserve) => reserve.give(self.disk()),
            Form::Written(reserve) => reserve.give(self.disk()),
        }
    }
}

/// Gives up a file of the reserve on a drive whose log is not open yet, for the writes that come before. False if none is left, or the
/// drive does not let go of it. The log's driver restores the reserve when there is room. Blocks.
pub fn release_reserve(disk: &dyn Disk) -> bool {
    matches!(written::remove_newest(disk), Ok(Some(_)))
}

/// How long the space of a released file may take to return. No more is to be released meanwhile, or all would go in vain.
pub fn release_delay(disk: &dyn Disk) -> Duration {
    // ZFS frees blocks with its next transaction group, after 3 to 8 s, and no sync hurries that.
    if disk.file_system() == Some(FileSystem::Zfs) { Duration::from_secs(10) } else { Duration::ZERO }
}

/// The files of the reserve, oldest first.
fn list_files(disk: &dyn Disk) -> Result<Vec<Entry>> {
    let mut files = disk.list(FOLDER)?;
    files.retain(|file| file.name.starts_with(NAME));
    Ok(files)
}

/// Whether a state is in use. One that is being fetched gets no reserved space, because its size is unknown.
pub(crate) type InUse = Arc<AtomicBool>;

pub(crate) struct ReservedDisk {
    reserve: Arc<Reserve>,
    in_use: InUse,
}

impl ReservedDisk {
    /// The drive for states that are in use, and for what names them.
    pub(crate) fn for_states(reserve: Arc<Reserve>) -> Arc<dyn Disk> {
        Arc::new(ReservedDisk { reserve, in_use: Arc::new(AtomicBool::new(true)) })
    }

    /// The drive for the log.
    pub(crate) fn for_log(reserve: Arc<Reserve>) -> Arc<dyn Disk> {
        match reserve.form {
            Form::Allocated(_) => reserve.disk.clone(),
            Form::Written(_) => ReservedDisk::for_states(reserve),
        }
    }

    /// The drive for a state that is being fetched, and what to set when it comes to be in use.
    pub(crate) fn for_fetched(reserve: Arc<Reserve>) -> (Arc<dyn Disk>, InUse) {
        let in_use = InUse::default();
        (Arc::new(ReservedDisk { reserve, in_use: in_use.clone() }), in_use)
    }

    fn disk(&self) -> &dyn Disk {
        self.reserve.disk()
    }

    fn with_room<T>(&self, work: impl Fn() -> Result<T>) -> Result<T> {
        with_room(&self.reserve, &self.in_use, work)
    }
}

/// Do `work`, again and again while it finds no room and there is some to be given. What it does may be done twice.
fn with_room<T>(reserve: &Reserve, in_use: &AtomicBool, work: impl Fn() -> Result<T>) -> Result<T> {
    let mut more = true;
    loop {
        match work() {
            Err(Error::Full { .. }) if more && in_use.load(Ordering::Relaxed) => more = reserve.give(),
            done => return done,
        }
    }
}

impl Disk for ReservedDisk {
    fn label(&self) -> &str {
        self.disk().label()
    }

    fn open(&self, name: &str, how: Open) -> Result<Arc<dyn DiskFile>> {
        let file = self.with_room(|| self.disk().open(name, how))?;
        Ok(Arc::new(ReservedFile { file, reserve: self.reserve.clone(), in_use: self.in_use.clone() }))
    }

    fn list(&self, folder: &str) -> Result<Vec<Entry>> {
        self.disk().list(folder)
    }

    fn create_folder(&self, folder: &str) -> Result<()> {
        self.with_room(|| self.disk().create_folder(folder))
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        self.with_room(|| self.disk().rename(from, to))
    }

    fn remove(&self, name: &str) -> Result<()> {
        self.with_room(|| self.disk().remove(name))
    }

    fn sync_dir(&self, folder: &str) -> Result<()> {
        self.disk().sync_dir(folder)
    }

    fn space(&self) -> Result<Space> {
        self.disk().space()
    }

    fn file_system(&self) -> Option<FileSystem> {
        self.disk().file_system()
    }

    fn device(&self) -> Option<u64> {
        self.disk().device()
    }

    fn limit(&self) -> Option<&HiddenLimit> {
        self.disk().limit()
    }

    fn watch(&self, name: &str) -> Result<()> {
        self.disk().watch(name)
    }

    fn verify(&self) -> Result<()> {
        self.disk().verify()
    }

    fn close(&self, reason: &str) {
        self.disk().close(reason);
    }

    fn closed(&self) -> Option<String> {
        self.disk().closed()
    }

    fn submit(&self, lane: Lane, job: Box<dyn FnOnce() + Send>) {
        self.disk().submit(lane, job);
    }
}

struct ReservedFile {
    file: Arc<dyn DiskFile>,
    reserve: Arc<Reserve>,
    in_use: InUse,
}

impl DiskFile for ReservedFile {
    fn read_at(&self, offset: u64, target: &mut [u8]) -> Result<()> {
        self.file.read_at(offset, target)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        with_room(&self.reserve, &self.in_use, || self.file.write_at(offset, bytes))
    }

    fn len(&self) -> Result<u64> {
        self.file.len()
    }

    fn allocated_bytes(&self) -> Option<u64> {
        self.file.allocated_bytes()
    }

    fn is_pinned(&self) -> bool {
        self.file.is_pinned()
    }

    fn set_len(&self, bytes: u64) -> Result<()> {
        with_room(&self.reserve, &self.in_use, || self.file.set_len(bytes))
    }

    /// Never again: a failed sync closes the drive, whatever it says.
    fn sync(&self) -> Result<()> {
        self.file.sync()
    }

    /// Without the reserve: one spare of the log would take all of it.
    fn allocate(&self, bytes: u64) -> Result<()> {
        self.file.allocate(bytes)
    }

    fn punch(&self, offset: u64, bytes: u64) -> Result<()> {
        self.file.punch(offset, bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::tests::MemoryDisk;

    const BYTES: u64 = 16 << 10;

    fn full() -> (Arc<MemoryDisk>, Arc<Reserve>) {
        let disk = Arc::new(MemoryDisk::default());
        let reserve = Reserve::found(disk.clone(), BYTES).unwrap();
        reserve.keep().unwrap();
        disk.set_left(0);
        (disk, reserve)
    }

    #[test]
    fn states_in_use_are_given_room_and_it_is_kept_again_when_there_is_some() {
        let (disk, reserve) = full();
        let state = ReservedDisk::for_states(reserve.clone()).open("raft/state", Open::New).unwrap();
        for page in 0..4 {
            state.write_at(page * 4096, &[1; 4096]).unwrap();
        }
        assert!(state.write_at(BYTES, &[1]).is_err(), "all of it was given");
        // Another start knows what is left.
        assert!(Reserve::found(disk.clone(), BYTES).unwrap().is_short());
        disk.set_left(BYTES);
        reserve.keep().unwrap();
        assert!(!reserve.is_short());
        state.write_at(BYTES, &[1]).unwrap();
    }

    #[test]
    fn a_state_that_is_fetched_is_given_room_when_it_comes_to_be_in_use() {
        let (_, reserve) = full();
        let (disk, in_use) = ReservedDisk::for_fetched(reserve);
        let state = disk.open("raft/state", Open::New).unwrap();
        assert!(matches!(state.write_at(0, &[1]), Err(Error::Full { .. })));
        in_use.store(true, Ordering::Relaxed);
        state.write_at(0, &[1]).unwrap();
    }

    #[test]
    fn who_comes_when_another_one_is_given_the_last_of_it_looks_once_more() {
        let (_, reserve) = full();
        while reserve.give() {}
        let tries = std::cell::Cell::new(0);
        let work = || {
            tries.set(tries.get() + 1);
            if tries.get() < 2 { Err(Error::Full { drive: "memory".into() }) } else { Ok(()) }
        };
        with_room(&reserve, &AtomicBool::new(true), work).unwrap();
    }
}
