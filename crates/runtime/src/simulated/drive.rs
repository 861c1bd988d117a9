//! [`SimDrive`]: a drive as the simulator sees it, with methods to inject faults and inspect content. It outlives processes.
//!
//! Invariants:
//! - A mount stops working when its process is killed. So destructors that run after the kill write nothing.
//! - Faults overlay the written bytes and never change them.
//! - Operations are served one at a time, so a busy drive is slow for all its users. The head of a hard disk has a queue of its own.

mod disk;
mod record;
mod space;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha12Rng;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, Instant};

use self::disk::{Mount, MountOwner, SimDisk};
use self::record::FaultRecord;
use super::content::{Cut, View};
use super::fault::{Fault, FaultMark};
use super::habits::{HabitState, Habits, Kind};
use super::hard_disk::HardDisk;
use super::platter::{Platter, is_within};
use crate::disk::{Disk, Entry, Error, Result};

/// Simulated time of operations, before bytes count and habits.
const READ_COST: Duration = Duration::from_micros(80);
const WRITE_COST: Duration = Duration::from_micros(10);
const SYNC_COST: Duration = Duration::from_micros(400);
const NAME_COST: Duration = Duration::from_micros(20);
/// Simulated time of a byte: one gigabyte each second.
const BYTE_NANOS: u64 = 1;
/// A slow drive's factor is divided by this for the work of a head, which is slow already.
const HEAD_SLOW_DIVISOR: u32 = 10;

/// A simulated drive; cheap to clone. The simulator holds it and hands [`SimDrive::mount`]s to its nodes.
#[derive(Clone)]
pub struct SimDrive {
    pub(super) body: Arc<Body>,
}

pub(super) struct Body {
    pub label: String,
    state: Mutex<State>,
    /// Power was lost, syncs are no longer stuck, or a mount has ended.
    pub changed: tokio::sync::Notify,
}

pub(super) struct State {
    pub platter: Platter,
    /// Mounts that work, by number.
    live: BTreeMap<u64, LiveMount>,
    last_mount: u64,
    pub gone: Option<String>,
    failed_for_good: bool,
    slow: u32,
    /// A folder, and the nanoseconds that a byte of its files takes.
    throttled: Option<(&'static str, u64)>,
    pub stuck: bool,
    /// A file cannot be changed if its path contains one of these.
    pub refuses_writes: Vec<&'static str>,
    /// Files of this folder cannot be opened.
    pub refuses_opens: Option<String>,
    /// What it reports in place of its real space.
    pub shown_space: Option<crate::disk::Space>,
    /// Its files say how many blocks they take.
    pub tells_allocation: bool,
    pub next: PendingFaults,
    /// Operations until power is lost, and what decides about the rest.
    cut_after: Option<(u64, ChaCha12Rng)>,
    was_cut: bool,
    /// None of a drive without habits.
    pub temper: Option<HabitState>,
    pub hard_disk: Option<HardDisk>,
    busy_until: Option<Instant>,
    /// The end of the last [delay](SimDrive::delay).
    delayed_until: Option<Instant>,
    record: FaultRecord,
    busy_time: Duration,
    operations: u64,
    syncs: u64,
}

/// A process that has the drive mounted.
struct LiveMount {
    machine: u64,
    mount: Weak<Mount>,
}

/// Faults that strike once, each with the folder in which it does ("" is the whole drive).
#[derive(Default)]
pub(super) struct PendingFaults {
    pub failing_sync: Option<(Fault, ChaCha12Rng)>,
    pub lost_write: Option<String>,
    pub misdirected_write: Option<(String, ChaCha12Rng)>,
    pub misdirected_read: Option<(String, ChaCha12Rng)>,
    pub failing_read: Option<String>,
}

fn branch(random: &mut ChaCha12Rng) -> ChaCha12Rng {
    ChaCha12Rng::from_seed(random.random())
}

impl SimDrive {
    /// An empty drive of `capacity` bytes.
    pub fn new(label: &str, capacity: u64) -> SimDrive {
        SimDrive::holding(label, Platter::new(capacity))
    }

    fn holding(label: &str, platter: Platter) -> SimDrive {
        let state = State {
            platter,
            live: BTreeMap::new(),
            last_mount: 0,
            gone: None,
            failed_for_good: false,
            slow: 1,
            throttled: None,
            stuck: false,
            refuses_writes: Vec::new(),
            refuses_opens: None,
            shown_space: None,
            tells_allocation: false,
            next: PendingFaults::default(),
            cut_after: None,
            was_cut: false,
            temper: None,
            hard_disk: None,
            busy_until: None,
            delayed_until: None,
            record: FaultRecord::default(),
            busy_time: Duration::ZERO,
            operations: 0,
            syncs: 0,
        };
        let body = Body { label: label.to_string(), state: Mutex::new(state), changed: tokio::sync::Notify::new() };
        SimDrive { body: Arc::new(body) }
    }

    /// The drive's name in messages.
    pub fn label(&self) -> &str {
        &self.body.label
    }

    /// What it is like from now on, drawn from `random`.
    pub fn set_habits(&self, habits: Habits, random: ChaCha12Rng) {
        self.state().temper = Some(HabitState::new(habits, random));
    }

    /// From now on it is a hard disk with an empty page cache of `cache_bytes`; with `None`, a drive without seeks.
    pub fn set_hard_disk(&self, cache_bytes: Option<u64>) {
        self.state().hard_disk = cache_bytes.map(HardDisk::new);
    }

    /// Empty the page cache of a hard disk, as a reboot does.
    pub fn empty_cache(&self) {
        self.state().hard_disk.iter_mut().for_each(HardDisk::reboot);
    }

    /// Open it for a process of the present machine. Handles of earlier mounts fail from now on.
    pub fn mount(&self) -> Arc<dyn Disk> {
        self.end_mounts(|_| true);
        self.mount_again()
    }

    /// Open it once more, beside the mounts that there are: one drive that two machines, or two processes, believe to be
    /// theirs. All of them write to the same platter, see each other's writes at once, and are synced together.
    pub fn mount_again(&self) -> Arc<dyn Disk> {
        let mut state = self.state();
        state.was_cut = false;
        state.last_mount += 1;
        let mount = Mount::new(self, MountOwner::Mounted(state.last_mount));
        let number = state.last_mount;
        state.live.insert(number, LiveMount { machine: super::machine_or_simulator(), mount: Arc::downgrade(&mount) });
        Arc::new(SimDisk { mount })
    }

    /// Look at what was written to it, synced or not, without cost, events or faults. Changes are refused.
    pub fn inspect(&self) -> Arc<dyn Disk> {
        Arc::new(SimDisk { mount: Mount::new(self, MountOwner::Looking(View::Truth)) })
    }

    /// Look at what would be left of it if everything unsynced, bytes and names, were dropped now: without cost, events or
    /// faults, and always as of the moment of each call. Changes are refused.
    pub fn durable(&self) -> Arc<dyn Disk> {
        Arc::new(SimDisk { mount: Mount::new(self, MountOwner::Looking(View::Durable)) })
    }

    /// The ranges that faults currently corrupt, by file. Bytes dropped by a power cut or a failed sync are not included, because they were
    /// never reported as durable.
    pub fn fault_marks(&self) -> Vec<FaultMark> {
        self.state().platter.fault_marks()
    }

    /// A drive that holds now what this one holds, faults of its bytes included: an old copy that may be brought back.
    pub fn copy(&self, label: &str) -> SimDrive {
        let mut platter = self.state().platter.clone();
        platter.close_everything();
        SimDrive::holding(label, platter)
    }

    /// What `copy` holds takes the place of what this drive holds, under the very same mount. Processes that have it mounted
    /// find another drive there.
    pub fn bring_back(&self, copy: &SimDrive) {
        self.end_mounts(|_| true);
        let mut platter = copy.state().platter.clone();
        platter.close_everything();
        // An operator gives a new disk the file system of the old one.
        if let (Some(kind), None) = (self.copy_on_write(), platter.copy_on_write()) {
            platter.set_copy_on_write(kind);
        }
        self.state().platter = platter;
        self.note_damage("");
        self.empty_cache();
    }

    /// An empty disk of `capacity` bytes takes the place of this one, even if that has failed for good. No armed fault strikes it.
    pub fn renew(&self, capacity: u64) {
        self.bring_back(&SimDrive::new(self.label(), capacity));
        self.disarm();
        self.state().failed_for_good = false;
        self.set_gone(None);
    }

    /// The faults that wait for its next read, write or sync never strike.
    pub fn disarm(&self) {
        self.state().next = PendingFaults::default();
    }

    /// The two drives change places. Processes that have them mounted find another drive there.
    pub fn swap_contents(&self, other: &SimDrive) {
        assert!(!Arc::ptr_eq(&self.body, &other.body), "a drive cannot change places with itself");
        self.end_mounts(|_| true);
        other.end_mounts(|_| true);
        std::mem::swap(&mut self.state().platter, &mut other.state().platter);
        for drive in [self, other] {
            drive.empty_cache();
            drive.note_damage("");
        }
    }

    /// The processes that had it mounted are no more; what they wrote stays, synced or not.
    pub fn process_ended(&self) {
        self.end_mounts(|_| true);
    }

    /// As [`SimDrive::process_ended`], for the process of one machine, whose tasks are being killed.
    pub(super) fn process_ended_on(&self, machine: u64) {
        // A mount made by the simulator belongs to the machine that has the drive.
        let ended = self.end_mounts(|of| of == machine || of == 0);
        ended.iter().for_each(|mount| mount.abandon_jobs());
        self.forget_past_impairments();
    }

    fn end_mounts(&self, which: impl Fn(u64) -> bool) -> Vec<Arc<Mount>> {
        let mut ended = Vec::new();
        {
            let mut state = self.state();
            let numbers: Vec<u64> = state.live.iter().filter(|(_, live)| which(live.machine)).map(|(number, _)| *number).collect();
            for number in numbers {
                ended.extend(state.live.remove(&number));
                state.platter.close_all(number);
            }
        }
        self.body.changed.notify_waiters();
        ended.iter().filter_map(|live: &LiveMount| live.mount.upgrade()).collect()
    }

    /// Power is lost: each unsynced sector and each unsynced change of a folder is kept or dropped.
    pub fn cut_power(&self, random: &mut ChaCha12Rng) {
        self.cut_power_as(None, random);
    }

    /// As [`SimDrive::cut_power`], but `cut` says how much is kept.
    pub fn cut_power_as(&self, cut: Option<Cut>, random: &mut ChaCha12Rng) {
        {
            let mut state = self.state();
            state.cut_after = None;
            state.busy_until = None;
            state.write_back();
            state.platter.cut_power(cut, random);
        }
        self.empty_cache();
        self.end_mounts(|_| true);
    }

    /// Lose power in the middle of work: `operations` more are done, the next is done halfway, or not at all, and its
    /// caller and all later ones see a closed drive. The simulator learns by [`SimDrive::power_lost`] and kills the machine.
    pub fn cut_power_after(&self, operations: u64, random: &mut ChaCha12Rng) {
        self.state().cut_after = Some((operations, branch(random)));
    }

    /// Wait until [`SimDrive::cut_power_after`] has struck.
    pub async fn power_lost(&self) {
        loop {
            let notice = self.body.changed.notified();
            if self.state().was_cut {
                return;
            }
            notice.await;
        }
    }

    /// The drive is gone (pulled, or its folder deleted), or back: all operations fail meanwhile.
    pub fn set_gone(&self, reason: Option<&str>) {
        {
            let mut state = self.state();
            if !state.failed_for_good {
                state.gone = reason.map(str::to_string);
            }
        }
        if reason.is_some() {
            self.note_damage("");
        }
        self.body.changed.notify_waiters();
    }

    /// The drive fails for good: it is gone and will not be back, and nothing that it held can be read again.
    pub fn fail_for_good(&self, reason: &str) {
        self.set_gone(Some(reason));
        self.state().failed_for_good = true;
    }

    /// Whether it has failed for good.
    pub fn has_failed(&self) -> bool {
        self.state().failed_for_good
    }

    /// Why it is gone, if it is.
    pub fn gone(&self) -> Option<String> {
        self.state().gone.clone()
    }

    /// Operations take `factor` times as long, and the seeks and transfers of a hard disk a tenth of that factor; 1 is healthy.
    pub fn set_slow(&self, factor: u32) {
        self.impair(|state| state.slow = factor.max(1));
    }

    /// No operation that begins in the next `span` returns before its end, as on a disk that spins up or resets. A power cut ends that.
    pub fn delay(&self, span: Duration) {
        let until = super::clock::true_now().map(|now| now + span);
        self.impair(|state| {
            state.busy_until = state.busy_until.max(until);
            state.delayed_until = state.delayed_until.max(until);
        });
    }

    /// Files in `folder` ("" is the whole drive) are read and written at this speed, rounded to whole nanoseconds a byte. Panics at zero.
    pub fn set_bandwidth(&self, folder: &'static str, bytes_per_second: u64) {
        self.impair(|state| state.throttled = Some((folder, 1_000_000_000u64.div_ceil(bytes_per_second))));
    }

    /// Syncs that begin or are under way do not come back, and make nothing durable, until this is undone. Each holds one of
    /// the drive's few threads, so that soon nothing of the drive answers.
    pub fn set_stuck(&self, stuck: bool) {
        self.impair(|state| state.stuck = stuck);
        self.body.changed.notify_waiters();
    }

    /// Changing a file fails with EIO if its path contains one of `parts`. `""` is in every path. All other changes work.
    pub fn set_refuses_writes(&self, parts: &[&'static str]) {
        self.state().refuses_writes = parts.to_vec();
        if !parts.is_empty() {
            self.note_damage("");
        }
    }

    /// From now on its files say how many blocks they take, as on ext4. By default they do not, so that holes count as used space, and
    /// slots are vacuumed far more often.
    pub fn tell_allocation(&self) {
        self.state().tells_allocation = true;
    }

    /// Files in `folder` cannot be opened, as if too many were open; `None` lifts that.
    pub fn set_refuses_opens(&self, folder: Option<&str>) {
        self.impair(|state| state.refuses_opens = folder.map(str::to_string));
    }

    /// The next read in `folder` ("" is the whole drive) fails with EIO, once.
    pub fn fail_next_read(&self, folder: &str) {
        self.impair(|state| state.next.failing_read = Some(folder.to_string()));
    }

    /// The next sync of a file fails, and drops some of what it should have made durable.
    pub fn fail_next_sync(&self, random: &mut ChaCha12Rng) {
        self.state().next.failing_sync = Some((Fault::Io { offset: 0, reason: "sync failed" }, branch(random)));
        self.note_damage("");
    }

    /// The same for lack of space, whatever is free.
    pub fn fail_next_sync_for_space(&self, random: &mut ChaCha12Rng) {
        self.state().next.failing_sync = Some((Fault::Full, branch(random)));
        self.note_damage("");
    }

    /// The next write in `folder` ("" is the whole drive) is reported as done, and synced, but the old bytes stay.
    pub fn lose_next_write(&self, folder: &str) {
        self.state().next.lost_write = Some(folder.to_string());
        self.note_damage(folder);
    }

    /// The next write in `folder` ("" is the whole drive) is reported as done but lands in another place of that folder. Both
    /// places are wrong then; where there is no other place, the write is lost.
    pub fn misdirect_next_write(&self, folder: &str, random: &mut ChaCha12Rng) {
        self.state().next.misdirected_write = Some((folder.to_string(), branch(random)));
        self.note_damage(folder);
    }

    /// The next read in `folder` ("" is the whole drive) gives the bytes of another place of that folder, once.
    pub fn misdirect_next_read(&self, folder: &str, random: &mut ChaCha12Rng) {
        self.state().next.misdirected_read = Some((folder.to_string(), branch(random)));
        self.note_damage(folder);
    }

    /// Whether a fault that was to strike once has not struck yet.
    pub fn awaits_fault(&self) -> bool {
        let state = self.state();
        let PendingFaults { failing_sync, lost_write, misdirected_write, misdirected_read, failing_read } = &state.next;
        let of_writes = failing_sync.is_some() || lost_write.is_some() || misdirected_write.is_some();
        of_writes || misdirected_read.is_some() || failing_read.is_some()
    }

    /// Flip a bit in each of `bytes` bytes of file `name` as they are shown, until they are written again.
    pub fn rot(&self, name: &str, offset: u64, bytes: u64, random: &mut ChaCha12Rng) -> Result<()> {
        self.note_damage(name);
        self.state().platter.rot(name, offset, bytes, random).map_err(|fault| self.error(name, fault))
    }

    /// Make the sectors of this range of file `name` unreadable (EIO), until they are written again.
    pub fn damage(&self, name: &str, offset: u64, bytes: u64) -> Result<()> {
        self.note_damage(name);
        self.state().platter.damage(name, offset, bytes).map_err(|fault| self.error(name, fault))
    }

    /// All files with their folders, sorted by name.
    pub fn files(&self) -> Vec<Entry> {
        self.state().platter.entries()
    }

    /// The files of which a power cut could take the name, or bytes that were written.
    pub fn unsynced(&self) -> Vec<String> {
        self.state().platter.unsynced()
    }

    /// Operations so far.
    pub fn operations(&self) -> u64 {
        self.state().operations
    }

    /// The time for which it has served operations so far, without the work of a head.
    pub fn busy_time(&self) -> Duration {
        let state = self.state();
        let queued = state.busy_until.zip(super::clock::true_now()).map(|(until, now)| until.saturating_duration_since(now));
        state.busy_time.saturating_sub(queued.unwrap_or_default())
    }

    /// The time for which its head has worked since the cache was emptied. `None` unless it is a hard disk in a running simulation.
    pub fn head_time(&self) -> Option<Duration> {
        let now = super::clock::true_now()?;
        self.state().hard_disk.as_ref().map(|disk| disk.busy_time(now))
    }

    /// Syncs of files and folders so far.
    pub fn syncs(&self) -> u64 {
        self.state().syncs
    }

    /// Processes that have it mounted.
    pub fn mounts(&self) -> usize {
        self.state().live.len()
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.body.state.lock().expect("nothing panics under this lock but a broken simulation")
    }

    pub(super) fn error(&self, name: &str, fault: Fault) -> Error {
        let (drive, name) = (self.label().to_string(), name.to_string());
        match fault {
            Fault::NotFound => Error::NotFound { drive, name },
            Fault::Exists => Error::Exists { drive, name },
            Fault::Full => Error::Full { drive },
            Fault::Io { offset, reason } => Error::Io { drive, name, offset, reason: reason.to_string() },
        }
    }
}

impl State {
    pub(super) fn is_live(&self, mount: u64) -> bool {
        self.live.contains_key(&mount)
    }

    /// Queue an operation; returns when the drive will have served it. `None` outside of a simulation, where time stands.
    pub(super) fn charge(&mut self, kind: Kind, name: &str, bytes: u64) -> Option<Instant> {
        self.operations += 1;
        self.syncs += u64::from(kind == Kind::Sync);
        let now = super::clock::true_now()?;
        let byte_nanos = self.throttled.filter(|(folder, _)| is_within(name, folder)).map_or(BYTE_NANOS, |(_, nanos)| nanos);
        let cost = match kind {
            Kind::Read => READ_COST + Duration::from_nanos(bytes * byte_nanos),
            Kind::Write => WRITE_COST + Duration::from_nanos(bytes * byte_nanos),
            Kind::Sync => SYNC_COST,
            Kind::Look | Kind::Alter => NAME_COST,
        };
        self.write_back();
        let cost = cost * self.slow;
        let cost = self.temper.as_mut().map_or(cost, |temper| temper.time_of(kind, cost, now));
        let served = self.busy_until.map_or(now, |until| until.max(now)) + cost;
        self.busy_until = Some(served);
        self.busy_time += cost;
        Some(served)
    }

    /// Queue `work` for the head of a hard disk; returns when it ends. `None` if there is none.
    pub(super) fn charge_head(&mut self, work: impl FnOnce(&mut HardDisk) -> Duration) -> Option<Instant> {
        let (disk, now) = (self.hard_disk.as_mut()?, super::clock::true_now()?);
        let work = work(disk) * self.slow.div_ceil(HEAD_SLOW_DIVISOR);
        (!work.is_zero()).then(|| disk.queue(now, work))
    }

    /// Let the system write what was not synced, if it is time.
    fn write_back(&mut self) {
        let State { platter, temper: Some(temper), .. } = self else { return };
        if let Some(random) = super::clock::true_now().and_then(|now| temper.writes_back(now)) {
            platter.write_back(random);
        }
    }

    /// What decides about the unsynced rest, if power is lost at this operation.
    pub(super) fn loses_power_now(&mut self) -> Option<ChaCha12Rng> {
        match &mut self.cut_after {
            Some((left, _)) if *left > 0 => {
                *left -= 1;
                None
            }
            cut => {
                let (_, random) = cut.take()?;
                self.record.was_impaired = true;
                self.was_cut = true;
                Some(random)
            }
        }
    }
}
