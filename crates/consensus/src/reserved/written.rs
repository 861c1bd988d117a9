//! [`WrittenReserve`]: the reserve of a drive with copy on write, where even an overwrite needs new space.
//!
//! An allocated file is of no use there. ZFS allocates nothing, and stores zeros in no space. btrfs frees an extent only as a whole, and
//! at a quota it removes a file but refuses to shorten one. So this reserve consists of several files of random bytes, its *parts*, and
//! room is given by removing one. Nothing ever reads them.
//!
//! A snapshot keeps the blocks of all parts that are older than it, and a new reserve after each one would waste space. So the parts
//! are *renewed* whenever the free space has halved: new ones are written, and the old ones removed. That happens only a few times while a
//! pool fills up, and it costs no space unless a snapshot holds the old ones.
//!
//! Always holds: the newest part is given first, because a snapshot is the least likely to hold it.

use super::{NAME, list_files, release_delay};
use crate::log::FOLDER;
use runtime::disk::limit::HiddenLimit;
use runtime::disk::{Disk, DiskFile, Entry, Error, Open, Result};
use runtime::time::{Instant, now, since};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

const PARTS: u64 = 8;
/// Writing parts leaves the space of so many free. With less than one, a part is given, so this keeps parts from coming and going.
const SLACK_PARTS: u64 = 2;
/// How often the free space that halvings count from may rise. A renewal lowers the free space for a moment, so the drives of one pool
/// could otherwise set each other off for ever.
const RISE_EVERY: Duration = Duration::from_mins(10);
/// Between two parts that no write has asked for. A program that is still filling the pool would otherwise get all of them.
const UNASKED_EVERY: Duration = Duration::from_secs(10);
/// Exists for a moment, to find out whether there is room. The next trial removes one that a crash has left.
const TRIAL_FILE: &str = "room-trial";
/// After a trial that has failed. Each makes btrfs commit a transaction.
const TRIAL_PAUSE: Duration = Duration::from_secs(10);

pub(super) struct WrittenReserve {
    part_bytes: u64,
    /// Bytes of the files when they were last listed.
    bytes: AtomicU64,
    /// All parts were there and renewed at the last listing, and none was given since.
    is_whole: AtomicBool,
    /// No lock is held while the drive works.
    renewal: Mutex<Renewal>,
    last_given: Mutex<Option<Instant>>,
}

/// Decides which parts are due for renewal.
#[derive(Default)]
struct Renewal {
    /// The number of the next part.
    next: u64,
    /// Parts with lower numbers are to be replaced.
    renewed_from: u64,
    /// The free space that the next halving counts from, and when it could last rise.
    free_bytes: u64,
    risen: Option<Instant>,
    failed_trial: Option<Instant>,
}

impl WrittenReserve {
    /// The reserve that consists of `files`. The one file of an allocated reserve counts as a part that is due for renewal.
    pub(super) fn found(files: &[Entry], bytes_max: u64) -> WrittenReserve {
        let next = files.iter().filter_map(number_of).max().map_or(0, |last| last.saturating_add(1));
        WrittenReserve {
            part_bytes: bytes_max.div_ceil(PARTS).max(1),
            bytes: AtomicU64::new(bytes_of(files)),
            is_whole: AtomicBool::new(false),
            renewal: Mutex::new(Renewal { next, ..Renewal::default() }),
            last_given: Mutex::default(),
        }
    }

    pub(super) fn is_short(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) < PARTS * self.part_bytes
    }

    /// Writes the parts that are missing or due for renewal, as far as there is room. One call at a time.
    pub(super) fn keep(&self, disk: &dyn Disk) -> Result<()> {
        let free = disk.space()?.free;
        // Snapshots take from the pool. A hidden quota does not count them, and reaching one is no reason to renew.
        let pool_free = disk.limit().map(HiddenLimit::shown_space).transpose()?.map_or(free, |shown| shown.free);
        if self.renewal().has_halved(pool_free, self.is_short()) {
            self.is_whole.store(false, Ordering::Relaxed);
        }
        // Tombstones, notes and the state folder cannot ask for room. Without it no deleted space would return.
        if free < self.part_bytes && self.bytes.load(Ordering::Relaxed) > 0 {
            self.give_after(disk, UNASKED_EVERY);
        }
        let affordable = (free / self.part_bytes).saturating_sub(SLACK_PARTS);
        if affordable == 0 || is_at_hidden_limit(disk) || (self.is_short() && !self.has_room_to_refill(disk, affordable)?) {
            return Ok(());
        }
        // Set before the listing, so that a part which is given meanwhile is not overlooked.
        if self.is_whole.swap(true, Ordering::Relaxed) {
            return Ok(());
        }
        let outcome = self.renew(disk, affordable);
        self.is_whole.fetch_and(matches!(outcome, Ok(true)), Ordering::Relaxed);
        match outcome {
            Ok(_) | Err(Error::Full { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Whether the given parts fit with their slack, as far as they are `affordable`. The free space may not show a quota. A start would
    /// then take back the very room that was released for it, and fail each time.
    fn has_room_to_refill(&self, disk: &dyn Disk, affordable: u64) -> Result<bool> {
        if self.renewal().failed_trial.is_some_and(|at| since(at) < TRIAL_PAUSE) {
            return Ok(false);
        }
        let missing = PARTS.saturating_sub(self.bytes.load(Ordering::Relaxed) / self.part_bytes);
        let bytes = (missing.min(affordable) + SLACK_PARTS) * self.part_bytes;
        // ZFS allocates nothing, but it checks the space.
        let trial = disk.open(&format!("{FOLDER}/{TRIAL_FILE}"), Open::OrNew).and_then(|file| file.allocate(bytes));
        let has_room = match trial.and(remove(disk, TRIAL_FILE)) {
            Ok(()) => !is_at_hidden_limit(disk),
            Err(Error::Full { .. }) => false,
            Err(error) => return Err(error),
        };
        disk.sync_dir(FOLDER)?;
        self.renewal().failed_trial = (!has_room).then(now);
        Ok(has_room)
    }

    /// Writes at most `affordable` parts, and removes the old ones that they replace. Returns whether none is left to write.
    fn renew(&self, disk: &dyn Disk, affordable: u64) -> Result<bool> {
        let renewed_from = self.renewal().renewed_from;
        let is_current = |file: &Entry| file.bytes == self.part_bytes && number_of(file).is_some_and(|number| number >= renewed_from);
        let missing = PARTS.saturating_sub(list_files(disk)?.into_iter().filter(is_current).count() as u64);
        let mut written = Vec::new();
        for _ in 0..missing.min(affordable) {
            match self.write_part(disk) {
                Err(Error::Full { .. }) => break,
                part => written.push(part?),
            }
        }
        // Only now: a write claims its space at once, whereas a sync waits behind the program that is filling the pool.
        written.iter().try_for_each(|part| part.sync())?;
        let is_complete = written.len() as u64 == missing;
        drop(written);

        let files = list_files(disk)?;
        let mut bytes = bytes_of(&files);
        for old in files.iter().filter(|file| !is_current(file)) {
            if bytes - old.bytes >= PARTS * self.part_bytes {
                remove(disk, &old.name)?;
                bytes -= old.bytes;
            }
        }
        self.bytes.store(bytes, Ordering::Relaxed);
        disk.sync_dir(FOLDER)?;
        Ok(is_complete)
    }

    /// The caller syncs it.
    fn write_part(&self, disk: &dyn Disk) -> Result<Arc<dyn DiskFile>> {
        let name = format!("{NAME}-{:016x}", self.renewal().take_number());
        // Each part has bytes of its own, or a file system that deduplicates would store only one.
        let mut noise = vec![0; self.part_bytes as usize];
        runtime::entropy::fill(&mut noise);
        let file = disk.open(&format!("{FOLDER}/{name}"), Open::OrNew)?;
        if let Err(error) = file.write_at(0, &noise) {
            drop(file);
            remove(disk, &name)?;
            disk.sync_dir(FOLDER)?;
            return Err(error);
        }
        Ok(file)
    }

    /// Release a part; false if nothing was left, or if the space of the last one may be yet to come.
    pub(super) fn give(&self, disk: &dyn Disk) -> bool {
        self.give_after(disk, release_delay(disk))
    }

    /// Gives nothing unless the last part was given at least `pause` ago.
    fn give_after(&self, disk: &dyn Disk, pause: Duration) -> bool {
        {
            let mut last_given = self.last_given.lock().expect("nothing panics under this lock");
            if last_given.is_some_and(|at| since(at) < pause) {
                return false;
            }
            *last_given = Some(now());
        }
        let outcome = remove_newest(disk);
        self.is_whole.store(false, Ordering::Relaxed);
        let Ok(left_bytes) = outcome else { return false };
        self.bytes.store(left_bytes.unwrap_or(0), Ordering::Relaxed);
        left_bytes.is_some()
    }

    fn renewal(&self) -> MutexGuard<'_, Renewal> {
        self.renewal.lock().expect("nothing panics under this lock")
    }
}

impl Renewal {
    /// Notes the `free` bytes. If they have halved, all present parts become due.
    fn has_halved(&mut self, free: u64, is_short: bool) -> bool {
        // A drive whose reserve is short was full, and may have been given much room since.
        if is_short || self.risen.is_none_or(|at| since(at) >= RISE_EVERY) {
            self.free_bytes = self.free_bytes.max(free);
            self.risen = Some(now());
        }
        let has_halved = free < self.free_bytes / 2;
        if has_halved {
            self.free_bytes = free;
            self.renewed_from = self.next;
        }
        has_halved
    }

    fn take_number(&mut self) -> u64 {
        let number = self.next;
        self.next = number.wrapping_add(1);
        number
    }
}

/// Removes the newest file of a reserve. Returns the bytes of the others, or `None` if there was no file.
pub(super) fn remove_newest(disk: &dyn Disk) -> Result<Option<u64>> {
    let mut files = list_files(disk)?;
    let Some(newest) = files.pop() else { return Ok(None) };
    remove(disk, &newest.name)?;
    // File systems reuse blocks only after their release is durable.
    disk.sync_dir(FOLDER)?;
    runtime::probe!("consensus-reserve-file-removed");
    Ok(Some(bytes_of(&files)))
}

/// What is free on such a drive is its margin, which new parts would take from small objects.
fn is_at_hidden_limit(disk: &dyn Disk) -> bool {
    disk.limit().is_some_and(|limit| limit.cause().is_some())
}

/// Another caller may just have removed the file.
fn remove(disk: &dyn Disk, name: &str) -> Result<()> {
    match disk.remove(&format!("{FOLDER}/{name}")) {
        Err(Error::NotFound { .. }) => Ok(()),
        removed => removed,
    }
}

fn number_of(file: &Entry) -> Option<u64> {
    u64::from_str_radix(file.name.strip_prefix(NAME)?.strip_prefix('-')?, 16).ok()
}

fn bytes_of(files: &[Entry]) -> u64 {
    files.iter().map(|file| file.bytes).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::tests::MemoryDisk;

    const PART_BYTES: u64 = 4096;

    fn numbers(disk: &MemoryDisk) -> Vec<Option<u64>> {
        list_files(disk).unwrap().iter().map(number_of).collect()
    }

    #[test]
    fn parts_replace_an_allocated_file_and_are_renewed_only_when_the_free_space_has_halved() {
        let disk = MemoryDisk::default();
        disk.open(&format!("{FOLDER}/{NAME}"), Open::New).unwrap().set_len(PARTS * PART_BYTES).unwrap();
        let reserve = WrittenReserve::found(&list_files(&disk).unwrap(), PARTS * PART_BYTES);
        for (free_parts, first) in [(1000, 0), (500, 0), (499, 8), (1000, 8), (499, 8), (200, 16)] {
            disk.set_left(free_parts * PART_BYTES);
            reserve.keep(&disk).unwrap();
            assert_eq!(numbers(&disk), Vec::from_iter((first..first + PARTS).map(Some)), "with room for {free_parts} parts");
        }
    }

    #[test]
    fn a_full_drive_gets_one_part_unasked_and_returns_it_only_when_there_is_more_room() {
        let disk = MemoryDisk::default();
        let reserve = WrittenReserve::found(&[], PARTS * PART_BYTES);
        reserve.keep(&disk).unwrap();
        for (free_parts, parts) in [(0, 7), (0, 7), (1, 7), (2, 7), (100, 8)] {
            disk.set_left(free_parts * PART_BYTES);
            reserve.keep(&disk).unwrap();
            assert_eq!((numbers(&disk).len(), reserve.is_short()), (parts, parts < 8), "with room for {free_parts} parts");
        }
    }
}
