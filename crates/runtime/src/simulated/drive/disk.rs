//! A simulated drive as a node sees it: [`Disk`] and [`DiskFile`] on a [`SimDrive`].
//!
//! Invariants:
//! - Every operation of a node enters the event hash.
//! - An operation blocks only its own job, until the drive has served it.
//! - When a sync ends, everything written before it began is durable.

use rand::SeedableRng;
use rand_chacha::ChaCha12Rng;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::{SimDrive, State};
use crate::disk::{Disk, DiskFile, Entry, Error, FOLDER_IS_GONE, FileSystem, Lane, Open, Result, Space, is_sound_name};
use crate::side::content::View;
use crate::side::extents::CopyOnWrite;
use crate::side::fault::Fault;
use crate::side::habits::{HabitState, Kind};
use crate::side::hard_disk::HardDisk;
use crate::side::job::{self, Job};
use crate::side::platter::is_within;
use crate::side::steps::disk_step;

/// Waits below this are left to the operations that follow: each costs the simulator a timer.
const WAIT_MIN: Duration = Duration::from_micros(250);

type Work = Box<dyn FnOnce() + Send>;
type Outcome<T> = std::result::Result<T, Fault>;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum MountOwner {
    /// Of a process.
    Mounted(u64),
    /// Of the simulator, which looks and changes nothing.
    Looking(View),
}

pub(super) struct Mount {
    drive: SimDrive,
    life: MountOwner,
    closed: Mutex<Option<String>>,
    /// By lane.
    threads: Mutex<[Threads; Lane::ALL.len()]>,
}

/// The jobs of a mount's lane: as many as it has threads are under way, the others wait.
#[derive(Default)]
struct Threads {
    busy: usize,
    waiting: VecDeque<Work>,
}

struct Operation<'a> {
    kind: Kind,
    what: &'static str,
    name: &'a str,
    offset: u64,
    bytes: u64,
    content: &'a [u8],
}

impl<'a> Operation<'a> {
    fn new(kind: Kind, what: &'static str, name: &'a str) -> Operation<'a> {
        Operation { kind, what, name, offset: 0, bytes: 0, content: &[] }
    }

    fn at(self, offset: u64, bytes: u64) -> Operation<'a> {
        Operation { offset, bytes, ..self }
    }

    fn changes(&self) -> bool {
        matches!(self.kind, Kind::Write | Kind::Sync | Kind::Alter)
    }
}

impl Mount {
    pub(super) fn new(drive: &SimDrive, life: MountOwner) -> Arc<Mount> {
        Arc::new(Mount { drive: drive.clone(), life, closed: Mutex::default(), threads: Mutex::default() })
    }

    fn closed(&self) -> Option<String> {
        self.closed.lock().expect("nothing panics under this lock").clone()
    }

    fn close(&self, reason: &str) {
        self.closed.lock().expect("nothing panics under this lock").get_or_insert_with(|| reason.to_string());
    }

    fn refuse<T>(&self, reason: impl Into<String>) -> Result<T> {
        Err(Error::Closed { drive: self.drive.label().to_string(), reason: reason.into() })
    }

    fn error(&self, name: &str, fault: Fault) -> Error {
        self.drive.error(name, fault)
    }

    /// The view, if this mount belongs to the simulator.
    fn looks(&self) -> Option<View> {
        if let MountOwner::Looking(view) = self.life { Some(view) } else { None }
    }

    fn view(&self) -> View {
        self.looks().unwrap_or(View::Shown)
    }

    fn number(&self) -> u64 {
        if let MountOwner::Mounted(number) = self.life { number } else { 0 }
    }

    /// Whether operations of this mount reach the drive.
    fn check(&self, state: &State) -> Result<()> {
        let MountOwner::Mounted(number) = self.life else { return Ok(()) };
        if let Some(reason) = self.closed() {
            return self.refuse(reason);
        }
        if !state.is_live(number) {
            return self.refuse("its process has ended, or another drive is in its place");
        }
        state.gone.as_ref().map_or(Ok(()), |reason| self.refuse(reason.clone()))
    }

    /// Begin an operation, with all that belongs to it; returns when the drive will have served it.
    fn begin(&self, state: &mut State, operation: &Operation<'_>) -> Result<Option<Instant>> {
        self.check(state)?;
        if !operation.name.is_empty() && !is_sound_name(operation.name) {
            return Err(self.error(operation.name, Fault::Io { offset: 0, reason: "not a name that a drive may have" }));
        }
        let changes = operation.changes();
        if self.looks().is_some() {
            return if changes { self.refuse("it is only looked at") } else { Ok(None) };
        }
        self.note(operation);
        let served = state.charge(operation.kind, operation.name, operation.bytes);
        if changes && operation.kind != Kind::Sync && state.refuses_writes.iter().any(|part| operation.name.contains(part)) {
            return Err(self.error(operation.name, Fault::Io { offset: operation.offset, reason: "the drive refuses writes" }));
        }
        Ok(served)
    }

    /// Let the simulator strike before `operation`. The job may wait here, so the drive's state must not be locked.
    fn step(&self, operation: &Operation<'_>) {
        if operation.changes() && self.looks().is_none() {
            disk_step(operation.what, operation.name);
        }
    }

    /// Do one operation that is no sync.
    fn act<T>(&self, operation: Operation<'_>, work: impl FnOnce(&mut State) -> Outcome<T>) -> Result<T> {
        self.step(&operation);
        let (outcome, served, cut) = {
            let mut state = self.drive.state();
            let served = self.begin(&mut state, &operation)?;
            let cut = if self.looks().is_none() { state.loses_power_now() } else { None };
            // At a loss of power it is done, but not durable.
            (work(&mut state), served, cut)
        };
        if let Some(mut random) = cut {
            self.drive.cut_power(&mut random);
            return self.refuse("power was lost");
        }
        wait_until(served);
        outcome.map_err(|fault| self.error(operation.name, fault))
    }

    /// Do a sync: what `begin` saw is durable after `end`, which comes when the drive has served it, and not while it is stuck.
    fn sync<S>(
        &self,
        operation: Operation<'_>,
        begin: impl FnOnce(&mut State) -> Outcome<S>,
        write_back: impl FnOnce(),
        end: impl FnOnce(&mut State, S) -> Outcome<()>,
    ) -> Result<()> {
        self.step(&operation);
        let (begun, served, cut) = {
            let mut state = self.drive.state();
            let served = self.begin(&mut state, &operation)?;
            let cut = state.loses_power_now();
            (begin(&mut state).map_err(|fault| self.error(operation.name, fault))?, served, cut)
        };
        if let Some(mut random) = cut {
            // Of a sync nothing is certain then.
            self.drive.cut_power(&mut random);
            return self.refuse("power was lost");
        }
        write_back();
        wait_until(served);
        if self.is_stuck() {
            let drive = self.drive.clone();
            let number = self.number();
            let freed = async move {
                loop {
                    let notice = drive.body.changed.notified();
                    if !holds_up_syncs(&drive.state(), number) {
                        return;
                    }
                    notice.await;
                }
            };
            if !job::wait(freed) {
                // It would never come back, and neither would the thread that runs everything here.
                self.close("a sync outside of a job of the drive met a stuck drive");
            }
        }
        let mut state = self.drive.state();
        self.check(&state)?;
        end(&mut state, begun).map_err(|fault| self.error(operation.name, fault))
    }

    /// On a hard disk, wait for the `work` that an operation needs of the head. False if there was none.
    fn wait_for_head(&self, work: impl FnOnce(&mut HardDisk) -> Duration) -> bool {
        let mut state = self.drive.state();
        if state.hard_disk.is_none() || self.looks().is_some() || self.check(&state).is_err() {
            return false;
        }
        let served = state.charge_head(work);
        drop(state);
        wait_until(served);
        served.is_some()
    }

    fn is_stuck(&self) -> bool {
        holds_up_syncs(&self.drive.state(), self.number())
    }

    fn note(&self, operation: &Operation<'_>) {
        let checksum = |bytes: &[u8]| crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, bytes);
        let Operation { what, name, offset, bytes, content, .. } = operation;
        let numbers = [checksum(self.drive.label().as_bytes()), checksum(name.as_bytes()), *offset, *bytes, checksum(content)];
        let mut event = [0; 40];
        for (place, number) in event.as_chunks_mut::<8>().0.iter_mut().zip(numbers) {
            place.copy_from_slice(&number.to_le_bytes());
        }
        crate::side::note(what, &event);
    }

    /// Its tasks are being killed: jobs that have not begun never will.
    pub(super) fn abandon_jobs(&self) {
        let waiting = self.threads().each_mut().map(|threads| std::mem::take(&mut threads.waiting));
        if waiting.iter().any(|jobs| !jobs.is_empty()) {
            // A destructor may wait for a lock that a killed job holds, and only a job can wait. This one then never resumes.
            Job::new(Box::new(move || drop(waiting))).go_on();
        }
    }

    fn threads(&self) -> std::sync::MutexGuard<'_, [Threads; Lane::ALL.len()]> {
        self.threads.lock().expect("nothing panics under this lock")
    }

    fn submit(self: &Arc<Mount>, lane: Lane, job: Work) {
        if !crate::side::present::is_simulated() {
            // No time passes, so nothing waits.
            return job();
        }
        {
            let threads = &mut self.threads()[lane as usize];
            if threads.busy == lane.threads() {
                threads.waiting.push_back(job);
                return;
            }
            threads.busy += 1;
        }
        self.run(lane, job);
    }

    /// Work off `work` and what waits for its thread.
    fn run(self: &Arc<Mount>, lane: Lane, work: Work) {
        let mut next = Some(work);
        while let Some(work) = next {
            let mut job = Job::new(work);
            if let Some(wait) = job.go_on() {
                let mount = self.clone();
                // Ends with its machine: then the job never goes on, as a thread in a system call when its process is killed.
                madsim::task::spawn_local(async move {
                    let mut wait = wait;
                    loop {
                        wait.await;
                        match job.go_on() {
                            Some(longer) => wait = longer,
                            None => break,
                        }
                    }
                    if let Some(work) = mount.next_job(lane) {
                        mount.run(lane, work);
                    }
                });
                return;
            }
            next = self.next_job(lane);
        }
    }

    /// What a thread that has become free does next.
    fn next_job(&self, lane: Lane) -> Option<Work> {
        let threads = &mut self.threads()[lane as usize];
        let next = threads.waiting.pop_front();
        threads.busy -= usize::from(next.is_none());
        next
    }
}

/// Whether syncs of a mount do not come back. Those of a drive that is pulled, or of a process that has ended, fail.
fn holds_up_syncs(state: &State, mount: u64) -> bool {
    state.stuck && state.gone.is_none() && state.is_live(mount)
}

fn wait_until(served: Option<Instant>) {
    let (Some(served), Some(now)) = (served, crate::side::clock::true_now()) else { return };
    if served.saturating_duration_since(now) >= WAIT_MIN {
        job::wait(crate::side::clock::true_sleep_until(served));
    }
}

pub(super) struct SimDisk {
    pub mount: Arc<Mount>,
}

impl Disk for SimDisk {
    fn label(&self) -> &str {
        self.mount.drive.label()
    }

    fn open(&self, name: &str, how: Open) -> Result<Arc<dyn DiskFile>> {
        let mount = &self.mount;
        let file = match mount.looks() {
            // Without a handle: the simulator holds no file open between two looks.
            Some(view) => mount.act(Operation::new(Kind::Look, "disk open", name), |state| state.platter.find(name, view))?,
            None => {
                let open = |state: &mut State| match &state.refuses_opens {
                    Some(folder) if is_within(name, folder) => Err(Fault::Io { offset: 0, reason: "too many open files (os error 24)" }),
                    _ => state.platter.open(name, how, mount.number()),
                };
                mount.act(Operation::new(Kind::Alter, "disk open", name), open)?
            }
        };
        Ok(Arc::new(SimFile { mount: mount.clone(), name: name.to_string(), file }))
    }

    fn list(&self, folder: &str) -> Result<Vec<Entry>> {
        let view = self.mount.view();
        self.mount.act(Operation::new(Kind::Look, "disk list", folder), |state| Ok(state.platter.list(folder, view)))
    }

    fn create_folder(&self, folder: &str) -> Result<()> {
        self.mount.act(Operation::new(Kind::Alter, "disk create folder", folder), |state| state.platter.create_folder(folder))
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        if !is_sound_name(to) {
            return Err(self.mount.error(to, Fault::Io { offset: 0, reason: "not a name that a drive may have" }));
        }
        let operation = Operation { content: to.as_bytes(), ..Operation::new(Kind::Alter, "disk rename", from) };
        self.mount.act(operation, |state| state.platter.rename(from, to))
    }

    fn remove(&self, name: &str) -> Result<()> {
        self.mount.act(Operation::new(Kind::Alter, "disk remove", name), |state| state.platter.remove(name))
    }

    fn sync_dir(&self, folder: &str) -> Result<()> {
        let begin = |state: &mut State| state.platter.begin_sync_dir(folder);
        let end = |state: &mut State, last| {
            state.platter.end_sync_dir(folder, last);
            Ok(())
        };
        let write_back = || _ = self.mount.wait_for_head(HardDisk::write_journal);
        self.mount.sync(Operation::new(Kind::Sync, "disk sync folder", folder), begin, write_back, end)
    }

    fn space(&self) -> Result<Space> {
        let (total, free) = self.mount.act(Operation::new(Kind::Look, "disk space", ""), |state| Ok(state.platter.space()))?;
        Ok(self.mount.drive.state().shown_space.unwrap_or(Space { total, free }))
    }

    fn file_system(&self) -> Option<FileSystem> {
        self.mount.drive.state().platter.copy_on_write().map(|kind| match kind {
            CopyOnWrite::Btrfs => FileSystem::Btrfs,
            CopyOnWrite::Zfs => FileSystem::Zfs,
        })
    }

    fn watch(&self, name: &str) -> Result<()> {
        let view = self.mount.view();
        self.mount.act(Operation::new(Kind::Look, "disk watch", name), |state| state.platter.find(name, view).map(|_| ()))
    }

    fn verify(&self) -> Result<()> {
        let found = self.mount.check(&self.mount.drive.state());
        if let Err(Error::Closed { reason, .. }) = &found {
            // As with a real folder: what is once found gone stays closed for this process.
            self.mount.close(reason);
        }
        found
    }

    fn close(&self, reason: &str) {
        self.mount.close(reason);
    }

    fn closed(&self) -> Option<String> {
        self.mount.closed()
    }

    fn reopen(&self) -> Result<Arc<dyn Disk>> {
        let drive = &self.mount.drive;
        let number = self.mount.number();
        {
            let mut state = drive.state();
            // The simulator is about to kill the process.
            if state.was_cut {
                return self.mount.refuse("power was lost");
            }
            if state.gone.as_deref() == Some(FOLDER_IS_GONE) {
                return self.mount.refuse(FOLDER_IS_GONE);
            }
            if state.live.remove(&number).is_some() {
                state.platter.close_all(number);
            }
        }
        drive.body.changed.notify_waiters();
        Ok(drive.mount_again())
    }

    fn submit(&self, lane: Lane, job: Work) {
        self.mount.submit(lane, job);
    }
}

struct SimFile {
    mount: Arc<Mount>,
    name: String,
    file: u64,
}

impl SimFile {
    fn operation(&self, kind: Kind, what: &'static str) -> Operation<'_> {
        Operation::new(kind, what, &self.name)
    }
}

impl DiskFile for SimFile {
    fn read_at(&self, offset: u64, target: &mut [u8]) -> Result<()> {
        let (view, file) = (self.mount.view(), self.file);
        self.mount.wait_for_head(|disk| disk.read(file, offset..offset.saturating_add(target.len() as u64)));
        let operation = self.operation(Kind::Read, "disk read").at(offset, target.len() as u64);
        self.mount.act(operation, |state| {
            let is_here = |folder: &mut String| view == View::Shown && is_within(&self.name, folder);
            if state.next.failing_read.take_if(is_here).is_some() {
                return Err(Fault::Io { offset, reason: "the drive failed for a moment" });
            }
            let next = &mut state.next.misdirected_read;
            if view == View::Shown
                && let Some((folder, mut random)) = next.take_if(|(folder, _)| is_within(&self.name, folder))
                && let Some((other, at)) = state.platter.other_place(file, offset, target.len() as u64, &folder, &mut random)
            {
                return state.platter.read(other, at, target, view);
            }
            state.platter.read(file, offset, target, view)
        })
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        let file = self.file;
        self.mount.wait_for_head(|disk| disk.write(file, offset..offset.saturating_add(bytes.len() as u64)));
        let operation = Operation { content: bytes, ..self.operation(Kind::Write, "disk write").at(offset, bytes.len() as u64) };
        self.mount.act(operation, |state| {
            let State { platter, next, temper, .. } = state;
            if next.lost_write.take_if(|folder| is_within(&self.name, folder)).is_some() {
                return platter.lose_write(file, offset, bytes);
            }
            match next.misdirected_write.take_if(|(folder, _)| is_within(&self.name, folder)) {
                Some((folder, mut random)) => platter.misdirect_write(file, offset, bytes, &folder, &mut random)?,
                None => platter.write(file, offset, bytes)?,
            }
            if let Some(random) = temper.as_mut().and_then(HabitState::writes_at_once) {
                platter.write_back_file(file, random);
            }
            Ok(())
        })
    }

    fn len(&self) -> Result<u64> {
        let view = self.mount.view();
        self.mount.act(self.operation(Kind::Look, "disk length"), |state| Ok(state.platter.length(self.file, view)))
    }

    fn set_len(&self, bytes: u64) -> Result<()> {
        let operation = self.operation(Kind::Alter, "disk set length").at(bytes, 0);
        self.mount.act(operation, |state| {
            state.platter.set_length(self.file, bytes);
            Ok(())
        })
    }

    fn sync(&self) -> Result<()> {
        let file = self.file;
        let begin = |state: &mut State| Ok((state.platter.begin_sync(file), state.next.failing_sync.take()));
        let mut span = None;
        let mut turn = |disk: &mut HardDisk| {
            let span = span.get_or_insert_with(|| disk.dirty_span(file));
            disk.write_back(file, span)
        };
        let write_back = || while self.mount.wait_for_head(&mut turn) {};
        let outcome =
            self.mount.sync(self.operation(Kind::Sync, "disk sync"), begin, write_back, |state, (syncing, failing)| match failing {
                None if state.platter.lacks_room_to_sync(file) => {
                    state.platter.fail_sync(file, &mut ChaCha12Rng::seed_from_u64(state.operations));
                    Err(Fault::Full)
                }
                None => state.platter.end_sync(file, syncing),
                Some((fault, mut random)) => {
                    state.platter.fail_sync(file, &mut random);
                    Err(fault)
                }
            });
        match &outcome {
            Err(Error::Io { reason, .. }) => self.mount.close(&format!("sync of {} failed: {reason}", self.name)),
            Err(Error::Full { .. }) => self.mount.close(&format!("sync of {} failed: No space left on device (os error 28)", self.name)),
            _ => {}
        }
        outcome
    }

    fn forget_cached(&self, range: std::ops::Range<u64>) -> Result<()> {
        if let (None, Some(disk)) = (self.mount.looks(), &mut self.mount.drive.state().hard_disk) {
            disk.forget(self.file, range);
        }
        Ok(())
    }

    fn allocate(&self, bytes: u64) -> Result<()> {
        let operation = self.operation(Kind::Alter, "disk allocate").at(0, bytes);
        self.mount.act(operation, |state| state.platter.allocate(self.file, bytes))
    }

    fn allocated_bytes(&self) -> Option<u64> {
        let state = self.mount.drive.state();
        state.tells_allocation.then(|| state.platter.allocated_bytes(self.file))?
    }

    fn is_pinned(&self) -> bool {
        self.mount.drive.state().platter.is_pinned(self.file)
    }

    fn punch(&self, offset: u64, bytes: u64) -> Result<()> {
        let operation = self.operation(Kind::Alter, "disk punch").at(offset, bytes);
        self.mount.act(operation, |state| {
            state.platter.punch(self.file, offset, bytes);
            Ok(())
        })
    }
}

impl Drop for SimFile {
    fn drop(&mut self) {
        let MountOwner::Mounted(number) = self.mount.life else { return };
        let mut state = self.mount.drive.state();
        // Handles of a mount that is no more were closed with it.
        if state.is_live(number) {
            state.platter.close(self.file, number);
        }
    }
}
