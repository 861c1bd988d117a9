//! A full scrub reads all of a drive now, as fast as clients allow. Damage on the drive starts one, and so does the operator.
//!
//! Always holds:
//! - A scrub is pending before repair hears of the damage that caused it. So the drive never looks sound in between.
//! - It ends only when every slot was read or is known to be damaged. A restart continues it.
//! - A slot that stays damaged starts one scrub for each start of the node, not one after another. Only memory knows which slots are
//!   damaged, so the note asks for that scrub until they are whole.

use crate::Pace;
use crate::scrub_note::{ScrubCause, ScrubNote};
use drive::{Drive, Refusal, Sweep};
use protocol::DriveId;
use protocol::layout::SlotAddress;
use runtime::time::{poll_pause, wall_ms};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Between two looks for work, and before unreadable slots are tried again.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The end of a periodic round is saved only if the saved one is this much older. A nearly empty drive ends many rounds.
const SAVE_END_MS: u64 = 3_600_000;

/// The full scrub of one drive. It travels as JSON, so fields may be added.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ScrubStatus {
    pub running: bool,
    /// It runs, and damage was found on the drive: what it has not read yet may be damaged too.
    pub after_damage: bool,
    /// What the running or last one has read, and about how much it has to read. Both begin again at a restart.
    pub read_bytes: u64,
    pub total_bytes: u64,
    /// Slots that it found damaged. They may be rebuilt by now.
    pub damaged_slots: u64,
    /// Why it cannot read the slots that are left. It keeps trying.
    pub obstacle: Option<String>,
    /// When a full scrub or a periodic round last ended, in milliseconds since 1970 by the node's clock.
    pub ended_ms: Option<u64>,
}

/// The full scrubs of a node's drives.
#[derive(Default)]
pub struct FullScrubs(Mutex<BTreeMap<DriveId, State>>);

#[derive(Default)]
struct State {
    status: ScrubStatus,
    /// Slots that are known to be damaged, until they are whole or gone.
    damaged: BTreeSet<SlotAddress>,
    /// The slots that the running scrub has not finished; `None` until it has listed them.
    left: Option<BTreeSet<SlotAddress>>,
    /// Damage appeared where the running scrub had found none, so another must follow.
    again: bool,
}

impl FullScrubs {
    /// Starts a scrub of the drive, unless one runs.
    pub fn request(&self, id: DriveId) {
        self.with(id, |state| state.begin(ScrubCause::Request));
    }

    /// The same because something on the drive is damaged.
    pub fn suspect(&self, id: DriveId) {
        self.with(id, |state| state.begin(ScrubCause::Damage));
    }

    /// The running or last scrub of the drive.
    pub fn status(&self, id: DriveId) -> ScrubStatus {
        self.with(id, |state| state.status.clone())
    }

    /// The slots of the drive that were found damaged and still are. Reads nothing.
    pub fn damaged(&self, id: DriveId, drive: &Drive) -> Vec<SlotAddress> {
        self.with(id, |state| {
            state.damaged.retain(|at| is_damaged(drive, *at));
            state.damaged.iter().copied().collect()
        })
    }

    /// Starts a scrub if one of these slots was not known to be damaged.
    pub fn note_damaged(&self, id: DriveId, drive: &Drive, slots: &[SlotAddress]) {
        self.with(id, |state| {
            slots.iter().for_each(|at| state.note_damaged(*at));
            state.damaged.retain(|at| is_damaged(drive, *at));
        });
    }

    /// A periodic round has read the drive's last slot.
    pub(crate) fn note_round_ended(&self, id: DriveId) {
        self.with(id, |state| state.status.ended_ms = Some(wall_ms()));
    }

    /// Carries out the scrubs of one drive, until it closes.
    pub async fn run(&self, id: DriveId, drive: &Drive, pace: &Arc<Pace>) {
        let mut saved = ScrubNote::read(drive.disk()).await;
        let mut from_volume = self.with(id, |state| state.resume(saved));
        while drive.disk().closed().is_none() {
            self.save(id, drive, from_volume, &mut saved).await;
            if self.status(id).running && self.list(id, drive, from_volume) {
                from_volume = 0;
                self.read_slots(id, drive, pace, &mut saved).await;
                self.save(id, drive, from_volume, &mut saved).await;
            }
            poll_pause(POLL_INTERVAL).await;
        }
    }

    /// Lists the slots for a scrub that has no list yet. False while the drive still opens slots after its start.
    fn list(&self, id: DriveId, drive: &Drive, from_volume: u64) -> bool {
        if self.with(id, |state| state.left.is_some()) {
            return true;
        }
        // In this order, a slot that opens meanwhile is in one of the lists.
        let (unread, unopenable) = (drive.usage().unread, drive.unopenable_slots(usize::MAX));
        if unread > unopenable.len() as u64 {
            return false;
        }
        let open = drive.read_slots().into_iter().map(|(at, slot)| (at, slot.map_or(0, |slot| slot.usage().1)));
        let all = unopenable.into_iter().map(|(at, _)| (at, 0)).chain(open);
        let bytes: BTreeMap<SlotAddress, u64> = all.filter(|(at, _)| at.volume.0 >= from_volume).collect();
        self.with(id, |state| {
            state.status.total_bytes = bytes.values().sum();
            state.left = Some(bytes.into_keys().collect());
        });
        true
    }

    /// Tries each slot that is left once, and ends the scrub if all could be read.
    async fn read_slots(&self, id: DriveId, drive: &Drive, pace: &Arc<Pace>, saved: &mut ScrubNote) {
        let mut obstacle = None;
        for at in self.with(id, |state| state.left.clone().unwrap_or_default()) {
            match self.read_slot(id, drive, pace, at).await {
                Ok(()) | Err(Refusal::NotFound) => self.with(id, |state| state.pass(at, is_damaged(drive, at))),
                Err(Refusal::Corrupt { .. }) if is_damaged(drive, at) => self.with(id, |state| state.pass(at, true)),
                Err(refusal) => obstacle = Some(refusal.to_string()),
            }
            self.save(id, drive, 0, saved).await;
        }
        self.with(id, |state| {
            state.status.obstacle = obstacle;
            if state.status.obstacle.is_none() {
                state.end(wall_ms());
            }
        });
    }

    async fn read_slot(&self, id: DriveId, drive: &Drive, pace: &Arc<Pace>, at: SlotAddress) -> Result<(), Refusal> {
        let mut sweep = Sweep::default();
        loop {
            let (_turn, bytes) = pace.turn_on(id).await;
            // Looked up for each step, because a rebuild may replace the file.
            let step = drive.slot(at)?.scrub_on(&mut sweep, bytes).await?;
            self.with(id, |State { status, .. }| status.read_bytes = status.total_bytes.min(status.read_bytes + step.bytes));
            if step.next.is_none() {
                return Ok(());
            }
        }
    }

    /// Writes the note if it differs from `saved`. After a failure the next call tries again.
    async fn save(&self, id: DriveId, drive: &Drive, from_volume: u64, saved: &mut ScrubNote) {
        let note = self.with(id, |state| state.note(from_volume));
        let is_due = note.pending != saved.pending || note.ended_ms.abs_diff(saved.ended_ms) >= SAVE_END_MS;
        if is_due && note.write(drive.disk()).await.is_ok() {
            *saved = note;
        }
    }

    fn with<T>(&self, id: DriveId, work: impl FnOnce(&mut State) -> T) -> T {
        work(self.0.lock().expect("nothing panics under this lock").entry(id).or_default())
    }
}

fn is_damaged(drive: &Drive, at: SlotAddress) -> bool {
    match drive.slot(at) {
        Ok(slot) => !slot.digest().intact,
        Err(refusal) => matches!(refusal, Refusal::Corrupt { .. }),
    }
}

impl State {
    fn begin(&mut self, cause: ScrubCause) {
        if !self.status.running {
            self.status = ScrubStatus { running: true, ended_ms: self.status.ended_ms, ..ScrubStatus::default() };
        }
        self.status.after_damage |= cause == ScrubCause::Damage;
    }

    /// Takes over the note of an earlier process, and returns the volume at which its scrub goes on.
    fn resume(&mut self, note: ScrubNote) -> u64 {
        self.status.ended_ms = self.status.ended_ms.or(Some(note.ended_ms).filter(|ms| *ms > 0));
        let Some((cause, from_volume)) = note.pending else { return 0 };
        self.begin(cause);
        from_volume
    }

    fn note_damaged(&mut self, at: SlotAddress) {
        if self.damaged.insert(at) {
            self.again |= self.left.as_ref().is_some_and(|left| !left.contains(&at));
            self.begin(ScrubCause::Damage);
        }
    }

    /// The running scrub has finished a slot.
    fn pass(&mut self, at: SlotAddress, is_damaged: bool) {
        if is_damaged {
            self.note_damaged(at);
            self.status.damaged_slots += 1;
        }
        self.left.as_mut().expect("a scrub lists its slots first").remove(&at);
    }

    fn end(&mut self, now_ms: u64) {
        self.left = None;
        self.status = ScrubStatus { running: false, after_damage: false, ended_ms: Some(now_ms), ..self.status.clone() };
        if std::mem::take(&mut self.again) {
            self.begin(ScrubCause::Damage);
        }
    }

    /// `from_volume` applies until the slots are listed.
    fn note(&self, from_volume: u64) -> ScrubNote {
        let cause = if self.status.after_damage { ScrubCause::Damage } else { ScrubCause::Request };
        let next = self.left.as_ref().map_or(from_volume, |left| left.first().filter(|_| !self.again).map_or(0, |at| at.volume.0));
        let pending = match (self.status.running, self.damaged.first()) {
            (false, None) => None,
            (false, Some(_)) => Some((ScrubCause::Damage, 0)),
            (true, None) => Some((cause, next)),
            (true, Some(damaged)) => Some((ScrubCause::Damage, next.min(damaged.volume.0))),
        };
        ScrubNote { ended_ms: self.status.ended_ms.unwrap_or(0), pending }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::{Generation, SlotIndex, VolumeId};

    fn at(volume: u64) -> SlotAddress {
        SlotAddress { volume: VolumeId(volume), generation: Generation(0), slot: SlotIndex(0) }
    }

    /// A scrub after damage in slot 1, which has passed the first two of three slots.
    fn under_way() -> State {
        let mut state = State::default();
        state.note_damaged(at(1));
        state.left = Some([1, 2, 3].map(at).into());
        state.pass(at(1), true);
        state.pass(at(2), false);
        state
    }

    #[test]
    fn only_damage_where_a_scrub_found_none_starts_another() {
        for (volume, starts_another) in [(1, false), (2, true), (3, false)] {
            let mut state = under_way();
            state.note_damaged(at(volume));
            state.pass(at(3), true);
            state.end(5);
            state.note_damaged(at(3));
            assert_eq!(state.status.running, starts_another, "{volume}");
        }
    }

    #[test]
    fn a_restart_continues_a_scrub_and_knows_its_cause() {
        let (mut repaired, mut restarted) = (under_way(), State::default());
        repaired.damaged.clear();
        assert_eq!(restarted.resume(repaired.note(0)), 3);
        assert!(restarted.status.running && restarted.status.after_damage);
    }

    #[test]
    fn a_restart_reads_again_what_is_still_damaged() {
        let mut state = under_way();
        assert_eq!(state.note(0).pending, Some((ScrubCause::Damage, 1)));
        state.pass(at(3), false);
        state.end(5);
        assert_eq!(state.note(0).pending, Some((ScrubCause::Damage, 0)));
        state.damaged.clear();
        assert_eq!(state.note(0).pending, None);
    }
}
