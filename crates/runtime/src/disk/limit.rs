//! [`HiddenLimit`]: finds out that a drive is full although its file system shows free space.
//!
//! A btrfs quota, a user's quota, a lack of inodes and one full disk of a union all refuse writes without showing in `statvfs`. So a
//! drive that has refused a write has *reached its limit*, and is full until it passes a *test*: it creates and writes a new file of a
//! shard's size. Meanwhile [`Disk::space`] describes a drive that is as large as what the store has on it.
//!
//! A refusal comes too late to keep the [margin](takes_slots). So a drive that [may hide a quota](Disk::hides_quota) holds its margin
//! ahead of time in a [`Ballast`], which grows with the stored bytes. At the limit, that ballast is the drive's free space. Writes take
//! from it by the usual rules, and it grows back when there is room. Nobody has to know the quota, or what else counts against it.
//!
//! Always holds:
//! - A drive at its limit is full, and reports no more free bytes than its ballast holds.
//! - Shards take from the ballast only if they were admitted to a drive that was known to be full.
//! - No lock is held while the drive works. Nothing is synced but the ballast's new folder, because a failed sync closes the drive.

mod ballast;
mod limited_disk;

pub use limited_disk::wrap;

use super::{Disk, Error, Open, Result, Space};
use crate::time::{Instant, now};
use ballast::{Ballast, PIECE_BYTES, discard};
use protocol::limits::{BLOB_BYTES, SMALL_OBJECT_BYTES_MAX, is_short, takes_slots, takes_small_shard};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// It lies among the slots, because a union of disks chooses a disk by the folder. Every release removes such a name at its start.
const TEST_FILE: &str = "slots/room.slot.new";
const TEST_WRITE_BYTES: usize = 1 << 20;
/// The room that a test needs. It must not take the last bytes from the drive's other writers.
const TEST_ROOM_BYTES: u64 = BLOB_BYTES as u64 + PIECE_BYTES;
/// Between two searches for room, unless the store has freed some. Each that fails makes btrfs commit a transaction.
const SEARCH_EVERY: Duration = Duration::from_secs(5);
/// A drive with fewer free inodes is full. The rest is left to the metadata.
const INODES_MIN: u64 = 16;
/// A drive with less data is treated as if it had this much, so that its margin is of some use.
const STORED_BYTES_MIN: u64 = 32 << 20;
/// From this size on, a drive's margin no longer depends on its size.
const LARGE_DRIVE_BYTES: u64 = 16 << 30;

/// Why a drive is full although its file system shows free space.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LimitCause {
    Inodes,
    /// It has answered a write with `ENOSPC` or `EDQUOT`.
    Refusal,
}

/// The limit of a drive that [`wrap`] made.
pub struct HiddenLimit {
    /// The drive below the wrapper.
    disk: Arc<dyn Disk>,
    ballast: Ballast,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Set until a test passes.
    reached: Option<LimitCause>,
    /// The file system itself shows that the drive is full, so its own figures are reported.
    is_shown: bool,
    stored_bytes: u64,
    /// If false, some slots are not read yet, so `stored_bytes` may be far too low.
    is_counted: bool,
    /// What the ballast has released for shards beyond the bytes that they took.
    credit_bytes: u64,
    /// `None` if a search for room is due at once.
    next_search: Option<Instant>,
    /// Whether this process has looked for the limit. It looks at its start, and again when the slots are counted.
    has_searched: bool,
}

impl HiddenLimit {
    fn new(disk: Arc<dyn Disk>) -> HiddenLimit {
        HiddenLimit { ballast: Ballast::new(disk.clone()), disk, state: Mutex::default() }
    }

    /// Notices a lack of inodes, keeps the ballast at its size, and lifts a limit that has gone. The drive's owner calls this several
    /// times a second, one call at a time. Blocks.
    pub fn tend(&self, shown: Space) {
        if let Err(error) = self.try_tend(shown) {
            // Other checks look for other faults. They would skip a drive that seems to have no space.
            tracing::debug!(%error, "cannot look for the limit of a drive");
            self.state().reached = None;
        }
    }

    fn try_tend(&self, shown: Space) -> Result<()> {
        let lacks_inodes = self.disk.free_inodes().is_some_and(|inodes| inodes < INODES_MIN);
        if lacks_inodes {
            self.reach(LimitCause::Inodes, shown.free < TEST_ROOM_BYTES);
        }
        self.shrink_ballast(shown)?;
        if lacks_inodes {
            return Ok(());
        }
        if !self.is_reached() {
            self.look_ahead(shown)?;
        }
        if self.begin_search(shown) {
            self.search(shown)?;
        }
        Ok(())
    }

    fn shrink_ballast(&self, shown: Space) -> Result<()> {
        self.ballast.load()?;
        // A file system that shows its own end needs no ballast, and needs the space.
        let is_needless = !self.disk.hides_quota() || (is_short(shown.free, shown.total) && self.cause().is_none());
        let is_counted = self.state().is_counted;
        let is_too_large = || is_counted && !self.is_within_margin(self.ballast.bytes());
        while (is_needless || is_too_large()) && self.ballast.release() {}
        Ok(())
    }

    /// For a drive that has not reached a limit, as far as this process knows.
    fn look_ahead(&self, shown: Space) -> Result<()> {
        if !self.may_grow_ballast(shown) {
            return Ok(());
        }
        if std::mem::replace(&mut self.state().has_searched, true) {
            return self.grow_ballast(shown);
        }
        // An earlier process may have reached the limit. The status should say so before an upload fails.
        self.require_test_room()?;
        // That room may be pieces which the ballast has released, and now takes back.
        self.grow_ballast(shown)?;
        self.require_test_room()
    }

    fn require_test_room(&self) -> Result<()> {
        if !self.is_reached() && !self.ballast.fits(TEST_ROOM_BYTES)? {
            self.reach(LimitCause::Refusal, false);
        }
        Ok(())
    }

    fn grow_ballast(&self, shown: Space) -> Result<()> {
        while !self.is_reached() && self.wants_piece(shown) {
            if !self.ballast.grow()? {
                self.reach(LimitCause::Refusal, false);
            }
        }
        Ok(())
    }

    /// Whether the drive is at its limit, and it is time to look whether that still holds.
    fn begin_search(&self, shown: Space) -> bool {
        let mut state = self.state();
        if state.reached.is_none() {
            return false;
        }
        state.is_shown |= shown.free < TEST_ROOM_BYTES;
        let is_due = match state.is_shown {
            true => takes_slots(shown.free, shown.total),
            false => state.next_search.is_none_or(|next| now() >= next),
        };
        if is_due {
            state.next_search = Some(now() + SEARCH_EVERY);
        }
        is_due
    }

    /// Takes the room that has appeared into the ballast, and lifts the limit if there is more.
    fn search(&self, shown: Space) -> Result<()> {
        // At least one piece stays free. At the very limit btrfs cannot even shorten a file, and the node's state folder may share it.
        while self.wants_piece(shown) && self.ballast.fits(self.room_to_grow(shown))? && self.ballast.grow()? {}
        let has_room = !self.wants_piece(shown) && self.passes_test()?;
        if !has_room && self.ballast.bytes() > 0 && !self.ballast.fits(PIECE_BYTES)? {
            self.ballast.release();
        }
        let mut state = self.state();
        if has_room && !state.is_shown {
            tracing::info!(drive = self.disk.label(), "the drive has room again");
        }
        state.reached = (!has_room).then_some(LimitCause::Refusal);
        state.is_shown = false;
        Ok(())
    }

    /// The room that must be free before the ballast grows. Of the drives that share a quota, those that refuse small objects come first.
    fn room_to_grow(&self, shown: Space) -> u64 {
        let Space { total, free } = self.usable_space(shown);
        if takes_small_shard(free, total, SMALL_OBJECT_BYTES_MAX) { TEST_ROOM_BYTES } else { 3 * PIECE_BYTES }
    }

    fn passes_test(&self) -> Result<bool> {
        // A write that fails takes all that is left first. Where there is a ballast, an allocation tells without that.
        if self.ballast.bytes() > 0 && !self.ballast.fits(TEST_ROOM_BYTES)? {
            return Ok(false);
        }
        let write = || {
            let file = self.disk.open(TEST_FILE, Open::OrNew)?;
            file.allocate(BLOB_BYTES as u64)?;
            let bytes = incompressible(TEST_WRITE_BYTES);
            (0..BLOB_BYTES).step_by(TEST_WRITE_BYTES).try_for_each(|offset| file.write_at(offset as u64, &bytes))
        };
        let written = write();
        has_fitted(written.and(discard(&*self.disk, TEST_FILE)))
    }

    /// Precedes each write of `bytes` of shards that were admitted by the reading `space`. Blocks.
    pub fn prepare_for_shards(&self, space: Space, bytes: u64) -> Result<()> {
        if !self.disk.hides_quota() {
            return Ok(());
        }
        self.state().stored_bytes += bytes;
        // Here, because a fast client can fill a small quota between two calls of `tend`. The write meets any fault again.
        let _ = self.grow_ballast(space);
        if self.cause().is_none() {
            return Ok(());
        }
        if takes_slots(space.free, space.total) {
            // They were admitted before the limit was known. They would take all that is released for other writes.
            let mut state = self.state();
            state.stored_bytes = state.stored_bytes.saturating_sub(bytes);
            return Err(Error::Full { drive: self.disk.label().to_owned() });
        }
        self.release_for(bytes);
        Ok(())
    }

    fn release_for(&self, bytes: u64) {
        let mut released = std::mem::take(&mut self.state().credit_bytes);
        while released < bytes && self.ballast.release() {
            released += PIECE_BYTES;
        }
        self.state().credit_bytes += released.saturating_sub(bytes);
    }

    /// What the store's files take of the drive. Unless `is_counted`, this is only a lower bound.
    pub fn note_stored(&self, bytes: u64, is_counted: bool) {
        let mut state = self.state();
        state.stored_bytes = if is_counted { bytes } else { state.stored_bytes.max(bytes) };
        if is_counted && !state.is_counted {
            // Only now is it known how large the ballast must be, and so how much room is left beside it.
            state.has_searched = false;
        }
        state.is_counted = is_counted;
    }

    /// Why the drive is full, unless it is not, or its file system shows that. Does no I/O.
    pub fn cause(&self) -> Option<LimitCause> {
        let state = self.state();
        state.reached.filter(|_| !state.is_shown)
    }

    /// The figures of the file system, without the limit. Blocks.
    pub fn shown_space(&self) -> Result<Space> {
        self.disk.space()
    }

    /// What can be used of a drive whose file system shows `shown`. Does no I/O.
    pub fn usable_space(&self, shown: Space) -> Space {
        let free = match self.cause() {
            None => return shown,
            Some(LimitCause::Inodes) => 0,
            Some(LimitCause::Refusal) => self.ballast.bytes(),
        };
        let mut total = self.stored_bytes() + free;
        // After a start the slots are not counted yet. The ballast then tells how large the drive must be.
        while takes_slots(free, total) && total < LARGE_DRIVE_BYTES {
            total += total / 16;
        }
        Space { total, free }
    }

    /// The drive has found no space for `bytes`. Blocks.
    fn note_refusal(&self, bytes: u64) {
        let Ok(shown) = self.disk.space() else { return };
        self.reach(LimitCause::Refusal, shown.free < bytes.max(TEST_ROOM_BYTES));
    }

    fn reach(&self, cause: LimitCause, is_shown: bool) {
        let is_news = !is_shown && self.cause().is_none();
        if is_news {
            crate::probe!("drive: a hidden limit was reached");
            tracing::warn!(drive = self.disk.label(), ?cause, "the drive is full although its file system shows free space");
        }
        let mut state = self.state();
        // A lack of inodes explains the refusals that follow from it.
        state.reached = state.reached.filter(|known| *known == LimitCause::Inodes).or(Some(cause));
        state.is_shown = is_shown;
        state.next_search = None;
    }

    /// The store has freed space. A write may be waiting for it.
    fn note_freed(&self) {
        self.state().next_search = None;
    }

    fn is_reached(&self) -> bool {
        self.state().reached.is_some()
    }

    fn wants_piece(&self, shown: Space) -> bool {
        self.may_grow_ballast(shown) && self.is_within_margin(self.ballast.bytes() + PIECE_BYTES)
    }

    /// It is dropped from a drive that is short. So that it does not come and go, it grows only with twice that free space.
    fn may_grow_ballast(&self, shown: Space) -> bool {
        self.disk.hides_quota() && !is_short(shown.free / 2, shown.total)
    }

    /// Whether a drive would be full that had the stored bytes, and `free` more.
    fn is_within_margin(&self, free: u64) -> bool {
        !takes_slots(free, self.stored_bytes() + free)
    }

    fn stored_bytes(&self) -> u64 {
        self.state().stored_bytes.max(STORED_BYTES_MIN)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }
}

/// Turns a lack of space into an answer.
fn has_fitted(outcome: Result<()>) -> Result<bool> {
    match outcome {
        Ok(()) => Ok(true),
        Err(Error::Full { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

/// A file system that compresses stores zeros in no space at all.
fn incompressible(bytes: usize) -> Vec<u8> {
    let mut noise = vec![0; bytes];
    let mut word = 1u64;
    for chunk in noise.as_chunks_mut::<8>().0 {
        word = word.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29).wrapping_add(1);
        *chunk = word.to_le_bytes();
    }
    noise
}
