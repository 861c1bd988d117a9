//! A mounted drive and its slots.
//!
//! Invariants:
//! - A slot is in the map only when its file and its directory entry are durable.
//! - A slot serves nothing until it is recovered. Recovery runs on the first request, or in the background.

use crate::index;
use crate::partial::{self, PartialFiles};
use crate::slot::{Admission, Slot};
use crate::slot_file::{SlotFile, file_name};
use crate::slot_header::NEWER;
use crate::unread::UnreadSlot;
use crate::{Error, Refusal};
use crate::{START_AGAIN, horizon};
use protocol::layout::SlotAddress;
use protocol::limits::{takes_slots, takes_slots_for_small_objects};
use protocol::{BlobId, DeletionToken, Epoch, Generation, Scheme, SlotIndex, VolumeId};
use runtime::counter::Tally;
use runtime::disk::{self, Disk, Open};
use runtime::sync::Semaphore;
use runtime::time::{Instant, now, since, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Once, RwLock, RwLockReadGuard};
use std::time::Duration;

/// Most slots on one drive. A drive normally has about 200. Slots of small shards, and those filled below level 7, have at
/// most 3 GiB, so this limit allows 48 TiB of them.
pub const SLOTS_OF_DRIVE_MAX: usize = 16384;
/// Slots of a drive that are recovered at a time: its other threads serve those that are ready.
const RECOVERIES_MAX: usize = 2;
/// Interval between passes over the slots that could not be read.
const AGAIN: Duration = Duration::from_secs(1);

/// Suffix given to an unusable slot file when a rebuilt file replaces it.
const SET_ASIDE: &str = ".damaged";
/// Suffix of a slot file that is being filled.
pub(crate) const FILLING_SUFFIX: &str = ".target";

/// Most missing slots that are remembered.
const ABSENT_MAX: usize = 1024;

/// Recovery of all slots is logged if it takes this long.
const LONG: Duration = Duration::from_secs(5);

/// The slots of one drive.
pub struct Drive {
    disk: Arc<dyn Disk>,
    slots: RwLock<BTreeMap<SlotAddress, SlotState>>,
    pub(crate) admission: Arc<Admission>,
    recoveries: Arc<Semaphore>,
    /// The removal horizon: no slot is created for a volume up to this one. Locked while a slot is created or removed, because two callers
    /// may ask for the same slot.
    creating: Mutex<VolumeId>,
    /// Slots that other nodes asked for and that are missing. Some of them may be lost.
    absent: Mutex<BTreeSet<SlotAddress>>,
    /// Bytes reserved for slots that are being filled.
    pub(crate) promised: Tally,
    pub(crate) partial_files: Arc<PartialFiles>,
    /// A slot file could not be created or opened, and no [test](Drive::test_creation) has passed since.
    pub(crate) needs_creation_test: AtomicBool,
    pub(crate) pin_survey: Mutex<PinSurvey>,
    /// How many more files the drives of this process may open.
    files_left: fn() -> u64,
    /// Logs the shortage of file descriptors once.
    short: Once,
    /// Where the next call of `damaged_slots` continues.
    last_reported: Mutex<Option<SlotAddress>>,
}

#[derive(Clone)]
enum SlotState {
    /// Its file is there, and was not read to its end yet.
    Unread(Arc<UnreadSlot>),
    Open(Arc<Slot>),
    /// The file was read and cannot be used; it is left alone.
    Damaged(String),
    /// A newer build wrote the file. It is not damaged.
    Newer(String),
}

/// How far the [surveys for snapshots](Drive::look_for_snapshots) have come. They take the slots in turn.
#[derive(Default)]
pub(crate) struct PinSurvey {
    pub due: Option<Instant>,
    pub next_slot: usize,
    pub has_snapshots: bool,
}

/// How much a drive holds.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct DriveUsage {
    pub slots: u64,
    /// Of these, slots that were not read yet: what they hold is not counted.
    pub unread: u64,
    pub shards: u64,
    /// Of shards, without headers.
    pub bytes: u64,
    /// Damaged ranges found by recovery, and slot files that cannot be used.
    pub damage: u64,
}

impl Drive {
    /// List the slots of a mounted drive. No slot file is read yet.
    pub fn open(disk: Arc<dyn Disk>) -> Result<Drive, Error> {
        if let Some(risk) = disk.file_system().and_then(disk::FileSystem::risk) {
            tracing::warn!(drive = disk.label(), "unsupported file system: {risk}; use ext4, XFS, btrfs or ZFS for data that matters");
        }
        disk.create_folder("slots")?;
        let (mut slots, partial_files) = (BTreeMap::new(), PartialFiles::new(disk.clone()));
        for entry in disk.list("slots")? {
            if let Some((stem, suffix)) = entry.name.split_once(".slot.").filter(|(_, suffix)| suffix.ends_with(partial::SUFFIX))
                && let Some(at) = parse_file_name(&format!("{stem}.slot"))
            {
                partial_files.keep(at, suffix.to_owned(), entry.bytes);
            } else if entry.name.ends_with(".slot.new") || entry.name.ends_with(FILLING_SUFFIX) {
                // Its creation was never answered, or it was being filled.
                disk.remove(&format!("slots/{}", entry.name))?;
            } else if let Some(at) = parse_file_name(&entry.name) {
                slots.insert(at, SlotState::Unread(UnreadSlot::new()));
            } else if let Some(at) = entry.name.strip_suffix(SET_ASIDE).and_then(parse_file_name) {
                // Files are sorted by name, so a rebuilt slot file was entered before and wins.
                slots.entry(at).or_insert_with(|| SlotState::Damaged("its file was set aside, and is not rebuilt yet".to_owned()));
            } else if let Some(at) = index::slot_name(&entry.name).and_then(parse_file_name) {
                // Files are sorted by name, so an index follows its slot. An index without a slot, or an unfinished one, is useless.
                if !matches!(slots.get(&at), Some(SlotState::Unread(_))) || entry.name.ends_with(index::UNFINISHED) {
                    disk.remove(&format!("slots/{}", entry.name))?;
                }
            } else {
                tracing::warn!(drive = disk.label(), file = entry.name, "ignoring a file that is not a slot file");
            }
        }
        // A slot created before a mere restart of the process may not be durable yet.
        disk.sync_dir("slots")?;
        let recoveries = Arc::new(Semaphore::new(RECOVERIES_MAX));
        let horizon = horizon::read(&disk, slots.keys().copied())?;
        Ok(Drive {
            disk,
            slots: RwLock::new(slots),
            admission: Admission::new(),
            recoveries,
            creating: Mutex::new(horizon),
            absent: Mutex::default(),
            promised: Tally::new("bytes of a drive that are reserved for fills"),
            partial_files,
            needs_creation_test: AtomicBool::new(false),
            pin_survey: Mutex::default(),
            files_left: disk::files_left,
            short: Once::new(),
            last_reported: Mutex::default(),
        })
    }

    /// The same drive under another limit on open files. For the simulator, which has none of its own.
    pub fn with_files_left(self, files_left: fn() -> u64) -> Drive {
        Drive { files_left, ..self }
    }

    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// The slot at this address, if it is ready; [`Refusal::NotReady`] if its file was not read yet.
    pub fn slot(&self, at: SlotAddress) -> Result<Arc<Slot>, Refusal> {
        match self.known(at)? {
            SlotState::Open(slot) => Ok(slot),
            SlotState::Unread(_) => Err(Refusal::NotReady { detail: format!("{} was not read yet", file_name(at)) }),
            SlotState::Damaged(detail) | SlotState::Newer(detail) => Err(Refusal::Corrupt { detail }),
        }
    }

    /// The slot at this address. An unread slot is recovered now, ahead of background recovery. Once begun, recovery finishes even if the
    /// caller gives up. [`Refusal::NotReady`] if the file cannot be read at present.
    pub async fn recovered_slot(self: &Arc<Drive>, at: SlotAddress) -> Result<Arc<Slot>, Refusal> {
        let mut turn = None;
        loop {
            let SlotState::Unread(unread) = self.known(at)? else { return self.slot(at) };
            unread.is_due()?;
            self.may_open()?;
            // Check again with the turn held: the previous holder may have recovered the slot.
            let Some(turn) = turn.take() else {
                turn = Some(unread.turn().await);
                continue;
            };
            let room = self.recoveries.clone().acquire_owned().await.expect("never closed");
            let (drive, begun) = (self.clone(), now());
            let recover = move || {
                let _held = (turn, room);
                drive.recover(at, &unread, begun)
            };
            return disk::run_if_awaited(&self.disk, recover).await;
        }
    }

    /// Recover all slots one by one, and retry those that could not be read. Ends when every slot is ready or damaged, or the drive is
    /// closed.
    pub async fn recover_slots(self: Arc<Drive>) {
        let begun = now();
        let mut slots = 0;
        loop {
            // The newest volumes first: those that take blobs are among them.
            let unread: Vec<SlotAddress> =
                self.slots().iter().rev().filter(|(_, known)| matches!(known, SlotState::Unread(_))).map(|(at, _)| *at).collect();
            if unread.is_empty() {
                break;
            }
            slots = slots.max(unread.len());
            for at in unread {
                // Failures are logged by `recover`.
                if let Ok(slot) = self.recovered_slot(at).await {
                    slot.keep_index().await;
                }
                if self.disk.closed().is_some() {
                    return;
                }
                if self.may_open().is_err() {
                    break;
                }
            }
            if self.usage().unread > 0 {
                sleep(AGAIN).await;
            }
        }
        let took = since(begun);
        if took >= LONG {
            tracing::info!(drive = self.disk.label(), slots, ?took, "all slots were read");
        }
    }

    /// Check that a file descriptor can be spared for a slot. A node without descriptors could accept no connection.
    fn may_open(&self) -> Result<(), Refusal> {
        if (self.files_left)() > 0 {
            return Ok(());
        }
        let detail = format!("{}: too many open files; raise the limit (ulimit -n) and {START_AGAIN}", self.disk.label());
        self.short.call_once(|| tracing::error!("{detail}: until then some slots are not served"));
        Err(Refusal::NotReady { detail })
    }

    /// Recover a slot file and record its state.
    fn recover(&self, at: SlotAddress, unread: &UnreadSlot, begun: Instant) -> Result<Arc<Slot>, Refusal> {
        let known = match SlotFile::recover(&self.disk, at, unread.unreadable()) {
            Ok(file) => SlotState::Open(Slot::new(self.disk.clone(), file, self.admission.clone())),
            Err(Error::Disk(error @ disk::Error::Closed { .. })) => return Err(error.into()),
            Err(Error::Disk(error)) => {
                // Perhaps too many open files, or a loose cable. This does not mean that the data is damaged.
                runtime::probe!("slot not readable now");
                // Slot files are opened for writing too, so this is also how a read-only folder shows after a start.
                self.needs_creation_test.store(true, Ordering::Relaxed);
                if unread.tries() == 0 {
                    tracing::error!(slot = file_name(at), %error, "cannot read a slot; it is unavailable until a retry succeeds");
                }
                return Err(unread.fail(begun, &error));
            }
            Err(error @ (Error::Refused { .. } | Error::NewerFormat { .. })) => {
                tracing::error!(slot = file_name(at), %error, "cannot open a slot; its shards are unavailable");
                let reason = error.to_string();
                if matches!(error, Error::NewerFormat { .. }) { SlotState::Newer(reason) } else { SlotState::Damaged(reason) }
            }
        };
        self.slots.write().expect("nothing panics under this lock").insert(at, known);
        self.slot(at)
    }

    /// Create a slot; file and directory are durable when this returns. The same slot again succeeds.
    pub async fn create_slot(self: &Arc<Drive>, at: SlotAddress, epoch: Epoch, scheme: Scheme) -> Result<(), Refusal> {
        self.create_slot_if(takes_slots, at, epoch, scheme).await
    }

    /// As [`create_slot`](Self::create_slot), but also on a full drive that still has [room for small objects](takes_slots).
    pub async fn create_slot_in_margin(self: &Arc<Drive>, at: SlotAddress, epoch: Epoch, scheme: Scheme) -> Result<(), Refusal> {
        self.create_slot_if(takes_slots_for_small_objects, at, epoch, scheme).await
    }

    /// `has_room` gets the free and the total bytes.
    async fn create_slot_if(
        self: &Arc<Drive>,
        has_room: fn(u64, u64) -> bool,
        at: SlotAddress,
        epoch: Epoch,
        scheme: Scheme,
    ) -> Result<(), Refusal> {
        match self.recovered_slot(at).await {
            Ok(slot) => return confirm(&slot, epoch, scheme),
            Err(Refusal::NotFound) => {}
            Err(refusal) => return Err(refusal),
        }
        let drive = self.clone();
        disk::run(&self.disk, move || {
            let horizon = drive.creating.lock().expect("nothing panics under this lock");
            match drive.slot(at) {
                Ok(slot) => confirm(&slot, epoch, scheme),
                Err(Refusal::NotFound) if at.volume <= *horizon => {
                    runtime::probe!("drive: a slot was asked for that was removed");
                    Err(Refusal::Invalid { detail: horizon::refusal(at, *horizon) })
                }
                Err(Refusal::NotFound) if drive.slots().len() >= SLOTS_OF_DRIVE_MAX => Err(Refusal::Full),
                Err(Refusal::NotFound) if !drive.takes_slots(has_room)? => {
                    runtime::probe!("slot refused on a drive that is nearly full");
                    Err(Refusal::Full)
                }
                Err(Refusal::NotFound) => drive.create(at, epoch, scheme).inspect_err(|refusal| {
                    drive.needs_creation_test.fetch_or(matches!(refusal, Refusal::NotReady { .. }), Ordering::Relaxed);
                }),
                Err(refusal) => Err(refusal),
            }
        })
        .await
    }

    fn create(&self, at: SlotAddress, epoch: Epoch, scheme: Scheme) -> Result<(), Refusal> {
        let known = match self.disk.open(&file_name(at), Open::Existing) {
            Err(disk::Error::NotFound { .. }) => {
                let file = SlotFile::create(&self.disk, at, epoch, scheme)?;
                SlotState::Open(Slot::new(self.disk.clone(), file, self.admission.clone()))
            }
            Err(error) => return Err(error.into()),
            // An earlier creation failed in its last step. Recover that file like any other; never overwrite it.
            Ok(_) => {
                self.disk.sync_dir("slots")?;
                SlotState::Unread(UnreadSlot::new())
            }
        };
        self.slots.write().expect("nothing panics under this lock").insert(at, known);
        self.slot(at).map(drop)
    }

    fn takes_slots(&self, has_room: fn(u64, u64) -> bool) -> Result<bool, Refusal> {
        let space = self.disk.space()?;
        Ok(has_room(space.free, space.total))
    }

    /// Install the file that was begun under `suffix` as the slot. `former` is the slot it replaces, if readable. An unusable file is set
    /// aside.
    pub(crate) fn replace_slot(
        &self,
        at: SlotAddress,
        file: SlotFile,
        suffix: &str,
        former: Option<&Slot>,
        given_up: &BTreeSet<BlobId>,
    ) -> Result<(), Refusal> {
        assert_eq!(file.address(), at, "a filled file replaces only the slot that it was begun for");
        assert!(file.fence_state().1, "a filled slot is sealed from its first byte");
        let _creating = self.creating.lock().expect("nothing panics under this lock");
        match former {
            Some(former) => former.hand_over_to(&file, suffix, given_up)?,
            // Another attempt has installed it since the caller looked.
            None if matches!(self.slots().get(&at), Some(SlotState::Open(_))) => return Err(Refusal::Busy),
            None if matches!(self.slots().get(&at), Some(SlotState::Newer(_))) => {
                return Err(Refusal::Invalid { detail: format!("{} is of a newer program: {NEWER}", file_name(at)) });
            }
            None if self.slots().len() >= SLOTS_OF_DRIVE_MAX && !self.slots().contains_key(&at) => return Err(Refusal::Full),
            None => {
                let name = file_name(at);
                match self.disk.rename(&name, &format!("{name}{SET_ASIDE}")) {
                    Ok(()) | Err(disk::Error::NotFound { .. }) => {}
                    Err(error) => return Err(error.into()),
                }
                file.rename_into_place(suffix)?;
            }
        }
        // A drive without a real file system does not say what its holes have freed already. A snapshot may keep even the holes.
        if let Some(former) = former.filter(|_| self.disk.file_system().is_some() && !self.has_snapshots()) {
            crate::metrics::RECLAIMED.add(former.space().allocated.saturating_sub(file.end()));
        }
        let slot = Slot::new(self.disk.clone(), file, self.admission.clone());
        self.slots.write().expect("nothing panics under this lock").insert(at, SlotState::Open(slot));
        Ok(())
    }

    /// All slots whose files were read, in order, without those of a newer program; `None` for a file that cannot be used.
    pub fn read_slots(&self) -> Vec<(SlotAddress, Option<Arc<Slot>>)> {
        let read = |(at, known): (&SlotAddress, &SlotState)| match known {
            SlotState::Open(slot) => Some((*at, Some(slot.clone()))),
            SlotState::Damaged(_) => Some((*at, None)),
            SlotState::Unread(_) | SlotState::Newer(_) => None,
        };
        self.slots().iter().filter_map(read).collect()
    }

    /// Remove a stray slot, with its index and any file that was set aside. `judged` comes from [`read_slots`](Self::read_slots): if the
    /// slot was rebuilt since, it stays. Afterwards no slot is created for a volume up to `horizon`, so all these volumes must be fully
    /// built or abandoned.
    pub async fn remove_slot(
        self: &Arc<Drive>,
        _token: DeletionToken,
        at: SlotAddress,
        judged: Option<Arc<Slot>>,
        horizon: VolumeId,
    ) -> Result<(), Refusal> {
        let drive = self.clone();
        disk::run(&self.disk, move || {
            let mut noted = drive.creating.lock().expect("nothing panics under this lock");
            let is_same = match (drive.slots().get(&at), &judged) {
                (Some(SlotState::Open(present)), Some(judged)) => Arc::ptr_eq(present, judged),
                (Some(SlotState::Damaged(_)), None) => true,
                _ => false,
            };
            if !is_same || at.volume > horizon {
                return Err(Refusal::Invalid { detail: format!("{} is in use again", file_name(at)) });
            }
            if *noted < horizon {
                horizon::write(&drive.disk, horizon)?;
                *noted = horizon;
            }
            drive.slots.write().expect("nothing panics under this lock").remove(&at);
            drive.remove_files(&["", SET_ASIDE, index::SUFFIX].map(|suffix| format!("{}{suffix}", file_name(at))))
        })
        .await
    }

    /// Remove the file that was set aside when this slot was rebuilt, if there is one.
    pub async fn remove_set_aside(self: &Arc<Drive>, at: SlotAddress) -> Result<(), Refusal> {
        let drive = self.clone();
        disk::run(&self.disk, move || drive.remove_files(&[format!("{}{SET_ASIDE}", file_name(at))])).await
    }

    fn remove_files(&self, names: &[String]) -> Result<(), Refusal> {
        let mut removed = false;
        for name in names {
            match self.disk.remove(name) {
                Ok(()) => removed = true,
                Err(disk::Error::NotFound { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        if removed { Ok(self.disk.sync_dir("slots")?) } else { Ok(()) }
    }

    /// Remember that a node which knows the volume's layout asked for a slot that is not here.
    pub fn note_absent(&self, at: SlotAddress) {
        let mut absent = self.absent.lock().expect("nothing panics under this lock");
        if absent.len() < ABSENT_MAX {
            absent.insert(at);
        }
    }

    /// The missing slots that were asked for since the last call.
    pub fn take_absent(&self) -> BTreeSet<SlotAddress> {
        std::mem::take(&mut *self.absent.lock().expect("nothing panics under this lock"))
    }

    /// Mark a slot whose file should be here but is missing. It counts as damaged until it is rebuilt.
    pub fn miss_slot(&self, at: SlotAddress) {
        let mut slots = self.slots.write().expect("nothing panics under this lock");
        slots.entry(at).or_insert_with(|| SlotState::Damaged(crate::FILE_IS_GONE.to_owned()));
    }

    /// At most `max` slots that are known to have lost data and need a rebuild. The next call continues after the last one returned, so
    /// slots that cannot be rebuilt do not hide the others.
    pub async fn damaged_slots(&self, max: usize) -> Vec<SlotAddress> {
        let last_reported = *self.last_reported.lock().expect("nothing panics under this lock");
        let mut all: Vec<(SlotAddress, SlotState)> = self.slots().iter().map(|(at, known)| (*at, known.clone())).collect();
        let behind = all.partition_point(|(at, _)| Some(*at) <= last_reported);
        all.rotate_left(behind);
        let mut damaged = Vec::new();
        for (at, known) in all {
            let is_damaged = match known {
                SlotState::Unread(_) | SlotState::Newer(_) => false,
                SlotState::Open(slot) => slot.may_be_damaged() && slot.is_damaged().await,
                SlotState::Damaged(_) => true,
            };
            damaged.extend(is_damaged.then_some(at));
            if damaged.len() >= max || self.disk.closed().is_some() {
                break;
            }
        }
        *self.last_reported.lock().expect("nothing panics under this lock") = damaged.last().copied();
        damaged
    }

    /// Slots that are less than half full, not stray and not known to be damaged, with their used bytes. At most `max` per scheme, the
    /// emptiest first. `None` while any slot is unread.
    pub fn roomy_slots(&self, max: usize) -> Option<Vec<(SlotAddress, Scheme, u64)>> {
        let mut roomy: BTreeMap<Scheme, Vec<(u64, SlotAddress)>> = BTreeMap::new();
        for (at, known) in self.slots().iter() {
            match known {
                SlotState::Unread(_) => return None,
                SlotState::Open(slot) if slot.is_roomy() && !slot.may_be_damaged() && !slot.is_stray() => {
                    roomy.entry(slot.scheme()).or_default().push((slot.used_bytes(), *at));
                }
                SlotState::Open(_) | SlotState::Damaged(_) | SlotState::Newer(_) => {}
            }
        }
        let emptiest = roomy.into_iter().flat_map(|(scheme, mut slots)| {
            slots.sort_unstable();
            slots.truncate(max);
            slots.into_iter().map(move |(used, at)| (at, scheme, used))
        });
        Some(emptiest.collect())
    }

    /// The next readable slot after `after`, wrapping around at the end. `None` if there is none.
    pub fn slot_behind(&self, after: Option<SlotAddress>) -> Option<Arc<Slot>> {
        let slots = self.slots();
        let open = |(_, known): (&SlotAddress, &SlotState)| match known {
            SlotState::Open(slot) => Some(slot.clone()),
            SlotState::Unread(_) | SlotState::Damaged(_) | SlotState::Newer(_) => None,
        };
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        slots.range((from, Bound::Unbounded)).find_map(open).or_else(|| slots.iter().find_map(open))
    }

    /// The metadata's files will take so many of the free bytes, for rows that are still in memory. Clients' shards leave that space alone.
    pub fn note_unwritten_metadata(&self, bytes: u64) {
        self.admission.claims.unwritten_metadata_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Bytes of the admission budget held by running appends and reads, rounded to 4 KiB.
    pub fn held_bytes(&self) -> usize {
        self.admission.held_bytes()
    }

    pub fn usage(&self) -> DriveUsage {
        let mut usage = DriveUsage::default();
        for known in self.slots().values() {
            usage.slots += 1;
            match known {
                SlotState::Unread(_) => usage.unread += 1,
                SlotState::Open(slot) => {
                    let (shards, bytes) = slot.usage();
                    usage.shards += shards;
                    usage.bytes += bytes;
                    usage.damage += slot.damage().count;
                }
                SlotState::Damaged(_) | SlotState::Newer(_) => usage.damage += 1,
            }
        }
        usage
    }

    /// What the files of the slots that were read take of the drive, deleted shards included. Does no I/O.
    pub fn allocated_bytes(&self) -> u64 {
        self.slots().values().map(|known| if let SlotState::Open(slot) = known { slot.space().allocated } else { 0 }).sum()
    }

    /// Shard bytes without headers, for each scheme that a readable slot has.
    pub fn bytes_by_scheme(&self) -> Vec<(Scheme, u64)> {
        let mut sums: Vec<(Scheme, u64)> = Vec::new();
        for known in self.slots().values() {
            let SlotState::Open(slot) = known else { continue };
            let (_, bytes) = slot.usage();
            match sums.iter_mut().find(|(scheme, _)| *scheme == slot.scheme()) {
                Some((_, sum)) => *sum += bytes,
                None => sums.push((slot.scheme(), bytes)),
            }
        }
        sums
    }

    /// Up to `max` slots whose files could not be opened or read at the last try, or for which no descriptor is left, each with the reason.
    pub fn unopenable_slots(&self, max: usize) -> Vec<(SlotAddress, String)> {
        let shortage = (self.short.is_completed() && (self.files_left)() == 0).then_some("too many open files (ulimit -n)");
        let failure = |known: &SlotState| match known {
            SlotState::Unread(unread) => unread.failure().or(shortage.map(str::to_owned)),
            _ => None,
        };
        self.slots().iter().filter_map(|(at, known)| Some((*at, failure(known)?))).take(max).collect()
    }

    fn known(&self, at: SlotAddress) -> Result<SlotState, Refusal> {
        if let Some(reason) = self.disk.closed() {
            return Err(Refusal::Closed { detail: format!("{}: {reason}", self.disk.label()) });
        }
        self.slots().get(&at).cloned().ok_or(Refusal::NotFound)
    }

    fn slots(&self) -> RwLockReadGuard<'_, BTreeMap<SlotAddress, SlotState>> {
        self.slots.read().expect("nothing panics under this lock")
    }
}

/// Whether the slot that is there is the one asked for.
fn confirm(slot: &Slot, epoch: Epoch, scheme: Scheme) -> Result<(), Refusal> {
    let (present, sealed) = slot.fence_state();
    if slot.scheme() != scheme {
        return Err(Refusal::Invalid { detail: format!("the slot is there already, under {}", slot.scheme()) });
    }
    if present > epoch {
        return Err(Refusal::StaleEpoch { slot: present });
    }
    if sealed {
        return Err(Refusal::Sealed { slot: present });
    }
    if present < epoch {
        return Err(Refusal::Invalid { detail: format!("the slot is there already, at epoch {present}") });
    }
    Ok(())
}

/// The address in `<volume>-<generation>-<slot>.slot`, all in hex digits of fixed width.
pub(crate) fn parse_file_name(name: &str) -> Option<SlotAddress> {
    let stem = name.strip_suffix(".slot")?;
    let mut parts = stem.split('-');
    let mut number = || u64::from_str_radix(parts.next()?, 16).ok();
    let volume = VolumeId(number()?);
    let generation = Generation(u32::try_from(number()?).ok()?);
    let slot = SlotIndex(u8::try_from(number()?).ok()?);
    let at = SlotAddress { volume, generation, slot };
    // Accept only the canonical spelling.
    (file_name(at).strip_prefix("slots/") == Some(name)).then_some(at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_give_their_address_back_and_others_give_none() {
        let at = SlotAddress { volume: VolumeId(0xabc), generation: Generation(3), slot: SlotIndex(31) };
        assert_eq!(file_name(at), "slots/0000000000000abc-00000003-1f.slot");
        assert_eq!(parse_file_name("0000000000000abc-00000003-1f.slot"), Some(at));
        for other in ["", ".slot", "abc-3-1f.slot", "0000000000000ABC-00000003-1f.slot", "0000000000000abc-00000003-1f-0.slot"] {
            assert_eq!(parse_file_name(other), None, "{other}");
        }
    }
}
