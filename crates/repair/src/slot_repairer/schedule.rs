//! When each slot of a drive is compared next, and which slots the present [pass](super::passes) still lacks.

use protocol::Epoch;
use protocol::layout::SlotAddress;
use runtime::time::{Backoff, Instant, now, since};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use storage::{Drive, Slot};

/// How often to check for slots that are due.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Slots that are chosen at a time.
const TURN: usize = 256;
/// The longest interval between two checks of a stray slot.
const STRAY_LOOK: Duration = Duration::from_secs(60);
/// On a drive that is being emptied: the longest interval between two checks of a slot, and how long a stray slot stays.
const SHEDDING_LOOK: Duration = Duration::from_secs(4);
/// First and longest backoff after an incomplete comparison.
const PAUSE_MIN: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_mins(10);
/// The same while a pass waits for the slot, and an operator perhaps for the pass.
const AWAITED_BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), PAUSE_MIN);

/// How often slots are compared.
#[derive(Clone, Copy, Debug)]
pub(super) struct ComparisonSchedule {
    /// Each slot is compared once in this time, and soon after its drive is mounted.
    pub round: Duration,
    /// A stray slot stays for at least this long after it was found.
    pub strays_stay: Duration,
}

/// The result of checking a slot.
pub(super) enum SlotFinding {
    /// It has every referenced blob that the others have.
    Whole,
    /// It has all that enough others have. The rest did not answer.
    Sufficient,
    /// It is still in the layout, and was compared recently.
    Placed,
    /// It is in the layout and needs a rebuild.
    Damaged,
    /// Its volume has this slot elsewhere.
    Stray,
    /// A stray slot that holds last copies, as of this epoch.
    Needed(Epoch),
    Gone,
    /// Its volume was removed, and another job deletes its file.
    Removed,
    /// The root group has lost its volume, and that loss awaits a confirmation. The volume may be adopted at any moment.
    Forgotten,
    /// The root group does not have its volume, and cannot adopt it. Its file stays for people to look at.
    Unknown,
}

pub(super) fn why_kept(seen: &Result<SlotFinding, String>) -> Option<&str> {
    match seen {
        Ok(SlotFinding::Removed | SlotFinding::Forgotten | SlotFinding::Unknown) => {
            Some("its volume was removed, or is unknown to the cluster")
        }
        Ok(SlotFinding::Needed(_)) => Some("objects cannot be read without it"),
        seen => seen.as_ref().err().map(String::as_str),
    }
}

/// When each slot of a drive is checked next.
#[derive(Default)]
pub(super) struct DriveSchedule {
    slots: BTreeMap<SlotAddress, NextCheck>,
    /// The last one that was looked at: those that fail must not keep others from their turn.
    last: Option<SlotAddress>,
    /// The slots that the present pass has finished.
    passed: BTreeSet<SlotAddress>,
    /// Until when a read that misses a shard brings no further comparison of its slot.
    missed: BTreeMap<SlotAddress, Instant>,
}

struct NextCheck {
    due: Instant,
    /// When the next full comparison is due. Earlier checks only confirm that the slot is in the layout.
    compared: Instant,
    failures: u32,
    stray_since: Option<Instant>,
}

impl DriveSchedule {
    /// The next slots whose turn has come.
    pub(super) fn due(&mut self, drive: &Drive) -> Vec<(SlotAddress, Option<Arc<Slot>>)> {
        let mut all = drive.read_slots();
        self.slots.retain(|at, _| all.binary_search_by_key(at, |(at, _)| *at).is_ok());
        self.passed.retain(|at| self.slots.contains_key(at));
        let behind = all.partition_point(|(at, _)| Some(*at) <= self.last);
        all.rotate_left(behind);
        all.retain(|(at, _)| self.slots.get(at).is_none_or(|next| next.due <= now()));
        all.truncate(runtime::shrinkable("comparison-turn", TURN, 16));
        all
    }

    /// No slot returns to a drive that is being emptied, and an operator waits for its files to go. Repeated failures still back off.
    pub(super) fn hasten(&mut self, schedule: ComparisonSchedule) -> ComparisonSchedule {
        self.slots.values_mut().for_each(|next| next.due = next.due.min(now() + SHEDDING_LOOK * next.failures.clamp(1, 8)));
        ComparisonSchedule { strays_stay: SHEDDING_LOOK, ..schedule }
    }

    pub(super) fn is_to_be_compared(&self, at: SlotAddress) -> bool {
        self.slots.get(&at).is_none_or(|next| next.compared <= now())
    }

    pub(super) fn has_failed(&self, at: SlotAddress) -> bool {
        self.slots.get(&at).is_some_and(|next| next.failures > 0)
    }

    pub(super) fn stray_for(&self, at: SlotAddress) -> Duration {
        self.slots.get(&at).and_then(|next| next.stray_since).map_or(Duration::ZERO, since)
    }

    /// All slots are due for a full comparison.
    pub(super) fn begin_pass(&mut self) {
        self.passed.clear();
        self.slots.values_mut().for_each(|next| (next.due, next.compared, next.failures) = (now(), now(), 0));
    }

    pub(super) fn is_passed(&self, at: SlotAddress) -> bool {
        self.passed.contains(&at)
    }

    /// The number of the drive's open slots that the present pass lacks.
    pub(super) fn left(&self, drive: &Drive) -> u64 {
        drive.read_slots().iter().filter(|(at, _)| !self.is_passed(*at)).count() as u64
    }

    /// A read has missed a shard in this slot. Many such reads bring one comparison every [`PAUSE_MIN`].
    pub(super) fn note_missed(&mut self, at: SlotAddress) {
        self.missed.retain(|_, until| now() < *until);
        if let Some(next) = self.slots.get_mut(&at) {
            let due = self.missed.get(&at).copied().unwrap_or_else(now);
            self.missed.entry(at).or_insert(due + PAUSE_MIN);
            (next.due, next.compared) = (next.due.min(due), next.compared.min(due));
        }
    }

    /// `is_placed` is false if the slot is known not to be in the layout. No volume relies on it then.
    pub(super) fn note(&mut self, at: SlotAddress, seen: &Result<SlotFinding, String>, is_placed: bool, schedule: ComparisonSchedule) {
        self.last = Some(at);
        let has_just_passed = (seen.is_ok() || !is_placed) && self.passed.insert(at);
        let former = self.slots.get(&at);
        let stray_since = former.and_then(|next| next.stray_since);
        let failures = former.filter(|_| !has_just_passed).map_or(0, |next| next.failures);
        let again = if self.is_passed(at) { Backoff::new(PAUSE_MIN, PAUSE_MAX) } else { AWAITED_BACKOFF }.nth_pause(failures);
        let compared = former.map_or(now(), |next| next.compared);
        let soon = now() + schedule.strays_stay.max(POLL_INTERVAL);
        let next = match seen {
            Ok(SlotFinding::Gone) => {
                self.slots.remove(&at);
                return;
            }
            Ok(SlotFinding::Whole | SlotFinding::Removed | SlotFinding::Unknown) => {
                NextCheck { due: soon, compared: now() + schedule.round, failures: 0, stray_since: None }
            }
            Ok(SlotFinding::Placed) => NextCheck { due: soon, compared, failures: 0, stray_since: None },
            Ok(SlotFinding::Forgotten) => NextCheck { due: soon.min(now() + STRAY_LOOK), compared: now(), failures: 0, stray_since: None },
            // More drives may be lost at any moment.
            Ok(SlotFinding::Stray) => {
                NextCheck { due: soon.min(now() + STRAY_LOOK), compared: now(), failures: 0, stray_since: stray_since.or(Some(now())) }
            }
            Ok(SlotFinding::Needed(_)) => {
                NextCheck { due: now() + PAUSE_MIN, compared: now(), failures: 0, stray_since: stray_since.or(Some(now())) }
            }
            Ok(SlotFinding::Damaged) => NextCheck { due: now() + again, compared: now(), failures: failures + 1, stray_since: None },
            Ok(SlotFinding::Sufficient) | Err(_) => NextCheck { due: now() + again, compared: now(), failures: failures + 1, stray_since },
        };
        self.slots.insert(at, next);
    }
}
