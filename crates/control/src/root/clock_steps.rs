//! Keeps a step of the clocks from ending locks early.
//!
//! Clocks that are set some hours ahead while the store runs may be wrong. They may also be right: a virtual machine that its host has
//! paused sees the same. So cluster time follows them without an acceptance, but the step is *withheld* from the time that ends locks
//! until the store has run for a day. That leaves the operator a day to correct the clocks.
//!
//! While a step is withheld, the leader sends the reading of the clocks after each mark. The marks themselves cannot serve for that,
//! because a hurried one carries an older reading.
//!
//! Always holds: the row only lowers the [time that ends locks](crate::clock::ClockStatus::reached_ms) in the answer to a query. It raises
//! no doubt, and does not slow cluster time.

use super::time::{self, AGREE_MS, MARK_EVERY, STEP_MS_MAX, STEPS};
use super::{Verdict, decode_row};
use crate::clock::JUMP_MS_MAX;
use crate::root_messages::RootReply;
use bytes::Bytes;
use consensus::RowsMut;
use protocol::lifecycle::DAY_MS;
use protocol::wire;
use serde::{Deserialize, Serialize};

/// For how much running time a step is withheld.
const RUNNING_MS: u64 = DAY_MS;
/// Readings that are further apart have a stop or a step between them, which is no running time.
const READING_GAP_MS_MAX: u64 = 2 * MARK_EVERY.as_millis() as u64;
/// A further step joins the newest one, which then waits for longer. None is given up, because that would end locks early.
const STEPS_MAX: usize = 256;

/// The order of fields is a disk format.
#[derive(Default, Serialize, Deserialize)]
struct StepsRow {
    /// The last reading of the clocks.
    shown_ms: u64,
    /// Oldest first, and never empty in the stored row.
    steps: Vec<WithheldStep>,
}

/// The order of fields is a disk format.
#[derive(Serialize, Deserialize)]
struct WithheldStep {
    step_ms: u64,
    running_ms_left: u64,
}

impl StepsRow {
    fn withheld_ms(&self) -> u64 {
        self.steps.iter().map(|step| step.step_ms).sum()
    }

    fn follow(&mut self, shown_ms: u64) {
        let ran_ms = shown_ms.saturating_sub(self.shown_ms).min(READING_GAP_MS_MAX);
        // Clocks that go back undo the newest steps.
        let mut back_ms = Some(self.shown_ms.saturating_sub(shown_ms)).filter(|back_ms| *back_ms > AGREE_MS).unwrap_or(0);
        for step in self.steps.iter_mut().rev() {
            let undone_ms = back_ms.min(step.step_ms);
            back_ms -= undone_ms;
            step.step_ms -= undone_ms;
            step.running_ms_left = step.running_ms_left.saturating_sub(ran_ms);
        }
        self.steps.retain(|step| step.step_ms > AGREE_MS && step.running_ms_left > 0);
        self.shown_ms = shown_ms;
    }
}

/// Take in that the clocks show `shown_ms`, and would show `expected_ms` without the steps that the leader has not reported yet.
pub(super) fn note(rows: &mut RowsMut<'_>, expected_ms: u64, shown_ms: u64, is_confirmed: bool) -> Verdict<RootReply> {
    let stored: Option<StepsRow> = decode_row(rows.get(STEPS));
    let was_stored = stored.is_some();
    let mut row = stored.unwrap_or_default();
    let status = time::status(|key| rows.get(key), None);
    // Every voter sees a step, so a new leader may report one that is stored or long past.
    let known_ms = expected_ms.max(row.shown_ms).max(status.accepted_ms.unwrap_or(status.reached_ms));
    let step_ms = shown_ms.saturating_sub(known_ms);
    row.follow(shown_ms);
    // A jump stops cluster time, and that is enough unless cluster time already contains a withheld step.
    if status.cluster_ms > 0 && step_ms >= STEP_MS_MAX && (step_ms <= JUMP_MS_MAX || !row.steps.is_empty()) {
        let joined_ms: u64 = row.steps.drain(row.steps.len().min(STEPS_MAX - 1)..).map(|step| step.step_ms).sum();
        row.steps.push(WithheldStep { step_ms: joined_ms + step_ms, running_ms_left: RUNNING_MS });
    }
    if is_confirmed || row.steps.is_empty() {
        release(rows);
        return if was_stored { Verdict::Changed(RootReply::WithheldMs(0)) } else { Verdict::Unchanged(RootReply::WithheldMs(0)) };
    }
    rows.put(STEPS, &wire::encode(&row));
    Verdict::Changed(RootReply::WithheldMs(row.withheld_ms()))
}

/// The clocks are known to be right.
pub(super) fn release(rows: &mut RowsMut<'_>) {
    if rows.get(STEPS).is_some() {
        rows.remove(STEPS);
    }
}

/// The sum of the withheld steps.
pub(super) fn withheld_ms(get: impl Fn(&[u8]) -> Option<Bytes>) -> u64 {
    decode_row::<StepsRow>(get(STEPS)).map_or(0, |row| row.withheld_ms())
}

/// What the clocks would show without the withheld steps, if there are any.
pub(super) fn reached_ms_max(get: impl Fn(&[u8]) -> Option<Bytes>) -> Option<u64> {
    decode_row::<StepsRow>(get(STEPS)).map(|row| row.shown_ms.saturating_sub(row.withheld_ms()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::ClockStatus;
    use crate::commands::{Command, VERSION_13};
    use crate::root::testing::Model;
    use crate::root_messages::{RootCommand, RootQuery};
    use protocol::ReplicaId;

    const NOW: u64 = 1_800_000_000_000;
    const HOUR: u64 = DAY_MS / 24;

    /// A root group, and the clocks that its leader reads.
    struct Store {
        model: Model,
        shown_ms: u64,
    }

    impl Store {
        fn start() -> Store {
            let mut store = Store { model: Model::at_second_level(), shown_ms: NOW };
            store.model.0.set_version(VERSION_13);
            store.model.apply_root(RootCommand::EnterEleventhLevel).1.unwrap();
            store.mark();
            store
        }

        fn mark(&mut self) {
            self.model.apply(Command::MarkTime { clocks: vec![(ReplicaId(1), Some(self.shown_ms))] }).result.unwrap();
        }

        fn report(&mut self, step_ms: u64, is_confirmed: bool) {
            let command = RootCommand::NoteClockStep { expected_ms: self.shown_ms - step_ms, shown_ms: self.shown_ms, is_confirmed };
            self.model.apply_root(command).1.unwrap();
        }

        fn step(&mut self, step_ms: u64) {
            self.shown_ms += step_ms;
            self.report(step_ms, false);
        }

        fn run(&mut self, hours: u64) {
            for _ in 0..hours * HOUR / READING_GAP_MS_MAX {
                self.shown_ms += READING_GAP_MS_MAX;
                self.mark();
                self.report(0, false);
            }
        }

        /// By how many whole hours cluster time, and the time that ends locks, are behind the clocks.
        fn lags(&self) -> [u64; 2] {
            let Ok(RootReply::Clock(status)) = self.model.query_root(RootQuery::Clock { clocks_ms: Some(self.shown_ms) }).1 else {
                panic!()
            };
            let ClockStatus { cluster_ms, reached_ms, .. } = status;
            [cluster_ms, reached_ms].map(|time_ms| self.shown_ms.saturating_sub(time_ms) / HOUR)
        }
    }

    #[test]
    fn a_step_is_withheld_once_and_for_a_day_in_which_stops_do_not_count() {
        let mut store = Store::start();
        store.step(23 * HOUR);
        store.report(23 * HOUR, false);
        store.run(2);
        assert_eq!(store.lags(), [0, 23]);
        store.shown_ms += 3 * DAY_MS;
        store.run(21);
        assert_eq!(store.lags(), [0, 23]);
        store.run(1);
        store.report(23 * HOUR, false);
        assert_eq!(store.lags(), [0, 0]);
    }

    #[test]
    fn a_time_service_or_a_correction_ends_the_wait() {
        let mut store = Store::start();
        store.step(5 * HOUR);
        store.run(1);
        store.report(0, true);
        assert_eq!(store.lags(), [0, 0]);
        store.step(5 * HOUR);
        store.shown_ms -= 5 * HOUR;
        store.run(1);
        assert_eq!(store.lags(), [0, 0]);
    }

    #[test]
    fn neither_a_jump_nor_any_number_of_steps_releases_an_earlier_step() {
        let mut store = Store::start();
        store.step(23 * HOUR);
        store.run(2);
        store.step(48 * HOUR);
        assert_eq!(store.lags(), [48, 71]);

        let mut store = Store::start();
        (0..300).for_each(|_| store.step(HOUR));
        store.run(12);
        // Cluster time is still catching up, at its limited speed.
        assert_eq!(store.lags(), [132, 300]);
        store.run(12);
        assert_eq!(store.lags(), [0, 0]);
    }

    #[test]
    fn the_lag_of_a_machine_that_is_paused_every_night_stops_growing() {
        for (paused_hours, withheld_nights_max) in [(12, 1), (22, 11)] {
            let mut store = Store::start();
            for night in 1..=14_u64 {
                store.step(paused_hours * HOUR);
                store.run(24 - paused_hours);
                assert_eq!(store.lags(), [0, paused_hours * night.min(withheld_nights_max)]);
            }
        }
    }

    #[test]
    fn the_bytes_stay_as_documented() {
        let row = StepsRow { shown_ms: 300, steps: vec![WithheldStep { step_ms: 4, running_ms_left: 5 }] };
        assert_eq!(wire::encode(&row), [1, 0xac, 2, 1, 4, 5]);
        assert_eq!(RootCommand::EnterEleventhLevel.encode(), [1, 127, 7]);
        assert_eq!(RootCommand::NoteClockStep { expected_ms: 5, shown_ms: 6, is_confirmed: true }.encode(), [1, 127, 8, 5, 6, 1]);
    }
}
