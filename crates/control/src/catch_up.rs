//! How cluster time catches up after a stop or a suspension. Pure.
//!
//! One mark advances cluster time by five minutes at most, and the leader proposes one every ten seconds. That leaves time to correct a
//! wrong clock before it ends many locks. But a machine that runs for half an hour a day would never catch up, and its lag would grow until
//! it looked like one stop of over 30 days. So the leader *hurries*: it proposes marks without a pause, up to a *confirmed* reading of the
//! clocks. A reading is confirmed in one of two ways:
//!
//! - **By running.** The clocks have agreed for two minutes without being set, and the gap is at most a day. A time server may correct them
//!   later than that, so a gap of up to eight days counts only if the kernel reports its clock as synchronised.
//! - **By a later start.** While cluster time lags, the leader notes readings in the root group. A reading is confirmed once a leader has
//!   started or resumed at least an hour later by the clocks. It may be 30 days ahead of cluster time, so that limit applies to each stop.
//!
//! After an operator has accepted a gap, a later stop is measured from the accepted clocks. The leader hurries across that stop, and across
//! as much of the accepted gap again. Otherwise only running would close the gap, and a store that is mostly off would stay behind for years.
//!
//! A store whose runs are short stays one stop behind, so cluster time cannot date its new objects. [`CatchUp::time_ms_max`] does that.
//!
//! Always holds:
//! - The leader never hurries past what most clocks show now, nor across a stop of over 30 days.
//! - It neither hurries nor notes a reading while a jump is stored, and never hurries to a reading before the accepted clocks. A hurried
//!   mark carries an older reading, which the state machine would take for corrected clocks: it would forget the jump, or undo the acceptance.
//! - Hurried marks advance cluster time in whole steps, so the lifecycle walk never takes it for current.

use crate::clock::{AHEAD_MS_MAX, BEHIND_MS_MAX, ClockStatus, FLOOR_MS, STEP_MS_MAX};
use crate::commands::LEVEL_10;
use crate::directory::{ClusterStanding, EncodedRow, Row, key};
use protocol::lifecycle::DAY_MS;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The largest gap that two minutes of steady clocks confirm, and the same under a synchronised clock.
const STEADY_GAP_MS_MAX: u64 = DAY_MS;
const SYNCHRONISED_GAP_MS_MAX: u64 = 8 * DAY_MS;
/// A start confirms the readings that are at least this much older. So a restart right after a start with wrong clocks confirms nothing.
const LATER_START_MS_MIN: u64 = 3_600_000;
/// A reading is noted once it is this far ahead of cluster time and of the last noted one.
const NOTE_EVERY_MS: u64 = 15 * 60_000;
/// Several wait only if runs are under an hour apart, or too short to hurry in.
const READINGS_MAX: usize = 16;
/// Hurried marks that are proposed together, so that they share a few syncs of the log. They cover eight hours.
const MARKS_AT_ONCE: u64 = 96;

/// What the root group knows of the catching up, at one moment.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CatchUp {
    pub status: ClockStatus,
    pub(crate) has_jump: bool,
    pub standing: ClusterStanding,
    pub noted: NotedReadings,
    /// The highest reading that was noted while cluster time lagged. Unlike those in `noted`, it stays when the clocks go back.
    pub highest_ms: Option<u64>,
}

/// One batch of hurried marks. They all carry the same reading, so their order in the log does not matter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HurriedMarks {
    /// A whole number of steps from cluster time.
    pub reading_ms: u64,
    pub count: u64,
}

/// The readings that cluster time has yet to reach, oldest first: the last one of each run. It is a disk format.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct NotedReadings(pub Vec<u64>);

/// What the leader has seen of the clocks, in milliseconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WatchedClocks {
    /// The median on which most of them agree now.
    pub shown_ms: u64,
    /// When the leader's process started or last resumed. If the clocks were set since, it is by the earliest of their settings.
    pub woke_ms: u64,
    /// The present by that same setting, once the clocks have agreed for two minutes without being set.
    pub steady_ms: Option<u64>,
    /// The leader's kernel reports its clock as synchronised, and that clock agrees with the median.
    pub is_synchronised: bool,
}

impl Row for NotedReadings {
    const TABLE: &'static str = "clock-readings";
    const ROWS_MAX: usize = 2;
}

impl NotedReadings {
    /// The name of their row.
    pub const NAME: &str = "unreached";
    /// The name of the row whose only reading is [`CatchUp::highest_ms`].
    pub const HIGHEST: &str = "highest";

    /// The edit that stores these readings and the highest one. An empty row is removed.
    pub fn rows_with(&self, highest_ms: Option<u64>) -> BTreeMap<String, Option<EncodedRow>> {
        let row = |name: &str, readings: &NotedReadings| (key::<Self>(name), (!readings.0.is_empty()).then(|| EncodedRow::of(readings)));
        [row(Self::NAME, self), row(Self::HIGHEST, &NotedReadings(Vec::from_iter(highest_ms)))].into()
    }
}

impl CatchUp {
    /// The marks that the leader may propose at once.
    pub fn hurried_marks(&self, clocks: &WatchedClocks) -> Option<HurriedMarks> {
        let goal_ms = self.goal_ms(clocks)?;
        let gap_ms = goal_ms.saturating_sub(self.followed_ms());
        let marks = if self.status.accepted_ms.is_none() {
            HurriedMarks { reading_ms: goal_ms, count: gap_ms.div_ceil(STEP_MS_MAX).min(MARKS_AT_ONCE) }
        } else {
            // A mark advances both cluster time and the accepted clocks, until those have reached its reading. The second half of the
            // batch then advances cluster time alone.
            let steps_left = gap_ms / STEP_MS_MAX;
            let steps = steps_left.min(MARKS_AT_ONCE / 2);
            HurriedMarks { reading_ms: goal_ms - (steps_left - steps) * STEP_MS_MAX, count: 2 * steps }
        };
        (marks.count > 0).then_some(marks)
    }

    /// The readings that the row should hold now.
    pub fn readings(&self, clocks: &WatchedClocks) -> NotedReadings {
        let mut readings = Vec::from_iter(self.unreached(clocks));
        let newest_ms = readings.last().copied().unwrap_or(self.followed_ms());
        if self.is_trusted(clocks) && clocks.shown_ms.saturating_sub(newest_ms) >= NOTE_EVERY_MS {
            if newest_ms >= clocks.woke_ms || readings.len() >= READINGS_MAX {
                readings.pop();
            }
            readings.push(clocks.shown_ms);
        }
        NotedReadings(readings)
    }

    /// What [`CatchUp::highest_ms`] should be now.
    pub fn next_highest_ms(&self, clocks: &WatchedClocks) -> Option<u64> {
        let cluster_ms = self.status.cluster_ms;
        let is_current = clocks.shown_ms.abs_diff(cluster_ms) < STEP_MS_MAX;
        // A reading may come from fast clocks, and must not delay expiry for ever. If instead the clocks are over 30 days slow now, their
        // correction needs an acceptance, which voids all ages.
        let useful = cluster_ms.saturating_add(1)..=clocks.shown_ms.saturating_add(BEHIND_MS_MAX);
        let kept_ms = self.highest_ms.filter(|highest_ms| !is_current && useful.contains(highest_ms));
        let is_due = self.is_trusted(clocks) && clocks.shown_ms.saturating_sub(kept_ms.unwrap_or(cluster_ms)) >= NOTE_EVERY_MS;
        if is_due { Some(clocks.shown_ms) } else { kept_ms }
    }

    /// A time by which all earlier writes were made, if the clocks show `shown_ms` and are not in doubt.
    ///
    /// The clocks may be slow in this run, and have been right in the last one, whose writes cluster time has not reached yet. So the
    /// highest reading counts too, and a margin covers the time for which that run went on after it was noted.
    pub(crate) fn time_ms_max(&self, shown_ms: u64) -> Option<u64> {
        let known_ms = shown_ms.max(self.status.cluster_ms).max(self.highest_ms.unwrap_or(0));
        self.follows_clocks().then_some(known_ms.saturating_add(2 * NOTE_EVERY_MS))
    }

    /// Whether nothing is left to catch up with or to forget.
    pub fn is_over(&self, clocks: &WatchedClocks) -> bool {
        self.noted.0.is_empty() && self.highest_ms.is_none() && clocks.shown_ms.saturating_sub(self.status.reached_ms) < STEP_MS_MAX
    }

    /// The latest confirmed reading, rounded down to a whole number of steps from cluster time.
    fn goal_ms(&self, clocks: &WatchedClocks) -> Option<u64> {
        if !self.follows_clocks() {
            return None;
        }
        let followed_ms = self.followed_ms();
        let gap_ms_max = if clocks.is_synchronised { SYNCHRONISED_GAP_MS_MAX } else { STEADY_GAP_MS_MAX };
        let by_running = clocks.steady_ms.filter(|steady_ms| steady_ms.saturating_sub(followed_ms) <= gap_ms_max);
        let by_later_start = self.confirmed(clocks).filter(|noted_ms| noted_ms - followed_ms <= BEHIND_MS_MAX).max();
        // The state machine takes a reading before cluster time for clocks that went back.
        let ahead_ms = by_running.max(by_later_start)?.checked_sub(self.status.cluster_ms)?;
        Some(self.status.cluster_ms + ahead_ms / STEP_MS_MAX * STEP_MS_MAX)
    }

    /// Whether the present stop has lasted at most 30 days. It is measured from the newest reading that the leader can hurry to, even if
    /// this run ends before it gets there.
    fn is_trusted(&self, clocks: &WatchedClocks) -> bool {
        let hop = |from_ms: u64, noted_ms: u64| if noted_ms.saturating_sub(from_ms) <= BEHIND_MS_MAX { noted_ms } else { from_ms };
        let trusted_ms = self.confirmed(clocks).fold(self.followed_ms(), hop);
        self.follows_clocks() && clocks.shown_ms.saturating_sub(trusted_ms) <= BEHIND_MS_MAX
    }

    /// How far the state machine has followed the clocks. It measures a stop from here.
    fn followed_ms(&self) -> u64 {
        self.status.accepted_ms.unwrap_or(self.status.reached_ms)
    }

    /// Below level 10 no jump is stored, so a restart would pass one off as downtime.
    fn follows_clocks(&self) -> bool {
        self.standing.level >= LEVEL_10 && self.status.reached_ms >= FLOOR_MS && !self.has_jump
    }

    /// The noted readings that are still of use. Clocks that show less than a reading have refuted it.
    fn unreached(&self, clocks: &WatchedClocks) -> impl Iterator<Item = u64> {
        let useful = self.followed_ms().saturating_add(STEP_MS_MAX)..=clocks.shown_ms.saturating_add(AHEAD_MS_MAX);
        self.noted.0.iter().copied().filter(move |noted_ms| useful.contains(noted_ms))
    }

    fn confirmed(&self, clocks: &WatchedClocks) -> impl Iterator<Item = u64> {
        let latest_ms = clocks.woke_ms.min(clocks.shown_ms).saturating_sub(LATER_START_MS_MIN);
        self.unreached(clocks).filter(move |noted_ms| *noted_ms <= latest_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BucketAccess;
    use crate::clock::ClockDoubt;
    use crate::commands::{Command, VERSION_11, VERSION_12};
    use crate::directory::Writes;
    use crate::root::testing::Model;
    use crate::root_messages::{RootCommand, RootQuery, RootReply};
    use protocol::{ReplicaId, wire};

    const NOW: u64 = 1_800_000_000_000;
    const MINUTE: u64 = 60_000;
    const HOUR: u64 = 60 * MINUTE;
    const DAY: u64 = DAY_MS;

    /// The real state machine of a store with a lock bucket, under a leader that follows the rules of this file.
    struct Store(Model);

    impl Store {
        fn of_level_9() -> Store {
            let mut store = Store(Model::at_second_level());
            store.mark(NOW);
            store.0.0.set_version(VERSION_11);
            store.0.apply_root(RootCommand::EnterNinthLevel).1.unwrap();
            let access = BucketAccess { lock: Some(Vec::new()), ..BucketAccess::default() };
            store.0.0.rows_mut().put(b"bucket-access/vault", &wire::encode(&access));
            store
        }

        fn new() -> Store {
            let mut store = Store::of_level_9();
            store.0.0.set_version(VERSION_12);
            store.0.apply_root(RootCommand::EnterTenthLevel).1.unwrap();
            store
        }

        fn mark(&mut self, shown_ms: u64) {
            self.0.apply(Command::MarkTime { clocks: vec![(ReplicaId(1), Some(shown_ms))] }).result.unwrap();
        }

        fn state(&self) -> CatchUp {
            let Ok(RootReply::CatchUp(state)) = self.0.query_root(RootQuery::CatchUp).1 else { panic!() };
            state
        }

        fn reached_ms(&self) -> u64 {
            self.state().status.reached_ms
        }

        fn doubt(&self, shown_ms: u64) -> Option<ClockDoubt> {
            let Ok(RootReply::Clock(status)) = self.0.query_root(RootQuery::Clock { clocks_ms: Some(shown_ms) }).1 else { panic!() };
            status.doubt
        }

        fn note(&mut self, clocks: &WatchedClocks) {
            let state = self.state();
            let rows = state.readings(clocks).rows_with(state.next_highest_ms(clocks));
            self.0.apply(Command::Edit(Writes { seen: state.standing.edited, rows })).result.unwrap();
        }

        fn hurry(&mut self, clocks: &WatchedClocks) {
            self.note(clocks);
            while let Some(HurriedMarks { reading_ms, count }) = self.state().hurried_marks(clocks) {
                let first = self.state();
                assert!(first.followed_ms() < reading_ms && reading_ms <= clocks.shown_ms);
                for _ in 0..count {
                    let before_ms = self.state().status.cluster_ms;
                    self.mark(reading_ms);
                    assert!([0, STEP_MS_MAX].contains(&(self.state().status.cluster_ms - before_ms)));
                }
                assert!(self.reached_ms() > first.status.reached_ms);
            }
            self.note(clocks);
        }

        /// A store whose operator has accepted a stop of `days`.
        fn accepted_after(days: u64) -> Store {
            let mut store = Store::new();
            store.0.apply_root(RootCommand::AcceptClock { cluster_ms: NOW, clocks_ms: NOW + days * DAY }).1.unwrap();
            store
        }

        /// A run that ends before its first ordinary mark.
        fn run_briefly(&mut self, shown_ms: u64) {
            self.hurry(&started(shown_ms));
        }
    }

    fn started(shown_ms: u64) -> WatchedClocks {
        WatchedClocks { shown_ms, woke_ms: shown_ms, steady_ms: None, is_synchronised: false }
    }

    fn steady(shown_ms: u64, is_synchronised: bool) -> WatchedClocks {
        WatchedClocks { shown_ms, woke_ms: shown_ms - 2 * MINUTE, steady_ms: Some(shown_ms), is_synchronised }
    }

    #[test]
    fn running_confirms_a_day_or_eight_under_a_synchronised_clock_and_only_at_level_10() {
        for (gap_ms, is_synchronised, gained_ms) in
            [(DAY, false, DAY), (DAY + 1, false, 0), (8 * DAY - 1, true, 8 * DAY - STEP_MS_MAX), (8 * DAY + 1, true, 0)]
        {
            let mut store = Store::new();
            store.hurry(&steady(NOW + gap_ms, is_synchronised));
            assert_eq!(store.reached_ms(), NOW + gained_ms);
        }
        let old = Store::of_level_9().state();
        assert_eq!((old.hurried_marks(&steady(NOW + DAY, true)), old.readings(&steady(NOW + DAY, true)).0), (None, vec![]));
    }

    #[test]
    fn the_limit_of_30_days_applies_to_each_stop() {
        let mut store = Store::new();
        for run in 1..=3 {
            store.run_briefly(NOW + run * 30 * DAY);
            assert_eq!((store.reached_ms(), store.doubt(NOW + run * 30 * DAY)), (NOW + (run - 1) * 30 * DAY, None));
        }
        for late_ms in [NOW + 120 * DAY + 1, NOW + 121 * DAY] {
            store.run_briefly(late_ms);
            assert_eq!((store.reached_ms(), store.doubt(late_ms)), (NOW + 90 * DAY, Some(ClockDoubt::Behind)));
        }
    }

    #[test]
    fn runs_that_are_minutes_apart_or_too_short_to_hurry_add_up_to_no_long_stop() {
        let mut store = Store::new();
        for run in 1..=100 {
            store.run_briefly(NOW + run * 20 * MINUTE);
        }
        assert_eq!(store.reached_ms(), NOW + 97 * 20 * MINUTE);
        let mut store = Store::new();
        (1..=2).for_each(|run| store.note(&started(NOW + run * 20 * DAY)));
        store.run_briefly(NOW + 60 * DAY);
        assert_eq!((store.reached_ms(), store.doubt(NOW + 60 * DAY)), (NOW + 40 * DAY, None));
    }

    #[test]
    fn a_start_with_fast_clocks_is_confirmed_neither_by_a_quick_restart_nor_after_their_correction() {
        let (mut store, wrong_ms) = (Store::new(), NOW + 20 * DAY);
        store.run_briefly(wrong_ms);
        store.hurry(&WatchedClocks { woke_ms: wrong_ms + HOUR - 1, ..steady(wrong_ms + 5 * HOUR, true) });
        store.run_briefly(NOW + MINUTE);
        store.run_briefly(wrong_ms + DAY);
        assert_eq!(store.reached_ms(), NOW);
    }

    #[test]
    fn a_jump_followed_by_restarts_ends_no_lock() {
        fn holds(days: u8, runs: Vec<(u16, bool)>) -> bool {
            let mut store = Store::new();
            // A reading from before the jump waits. A mark that carried it would remove the jump's row.
            store.run_briefly(NOW + 5 * HOUR);
            store.0.apply_root(RootCommand::NoteClockJump { from_ms: NOW + 5 * HOUR }).1.unwrap();
            let mut shown_ms = NOW + (2 + u64::from(days % 40)) * DAY;
            runs.into_iter().all(|(minutes, is_synchronised)| {
                shown_ms += u64::from(minutes % 2000) * MINUTE;
                store.hurry(&steady(shown_ms, is_synchronised));
                store.mark(shown_ms);
                store.reached_ms() == NOW && store.state().has_jump
            })
        }
        quickcheck::quickcheck(holds as fn(u8, Vec<(u16, bool)>) -> bool);
    }

    #[test]
    fn an_accepted_gap_is_not_hurried_across() {
        let mut store = Store::new();
        store.run_briefly(NOW + 5 * HOUR);
        store.0.apply_root(RootCommand::NoteClockJump { from_ms: NOW + 5 * HOUR }).1.unwrap();
        store.0.apply_root(RootCommand::AcceptClock { cluster_ms: NOW, clocks_ms: NOW + 3 * DAY }).1.unwrap();
        store.mark(NOW + 3 * DAY);
        store.hurry(&steady(NOW + 3 * DAY + 2 * MINUTE, true));
        let state = store.state();
        assert_eq!((state.has_jump, state.status.reached_ms, state.status.accepted_ms), (false, NOW + STEP_MS_MAX, Some(NOW + 3 * DAY)));
    }

    #[test]
    fn each_later_stop_closes_as_much_of_an_accepted_gap_as_it_has_lasted() {
        let mut daily = Store::accepted_after(31);
        for day in 1..=33 {
            let shown_ms = NOW + (31 + day) * DAY;
            daily.hurry(&steady(shown_ms, false));
            assert_eq!((daily.reached_ms(), daily.doubt(shown_ms)), (shown_ms.min(NOW + 2 * day * DAY), None));
        }
        assert!(daily.state().is_over(&steady(NOW + 64 * DAY, false)));

        // These runs confirm nothing themselves, so the store stays one stop behind.
        let mut rare = Store::accepted_after(31);
        for (day, reached_day) in [(51, 0), (71, 40), (91, 71), (111, 91)] {
            rare.run_briefly(NOW + day * DAY);
            assert_eq!((rare.reached_ms(), rare.doubt(NOW + day * DAY)), (NOW + reached_day * DAY, None));
        }
    }

    #[test]
    fn wrongly_accepted_clocks_gain_only_by_running_and_by_twice_the_later_stops() {
        fn holds(runs: Vec<(u16, u8, bool)>) -> bool {
            let mut store = Store::accepted_after(3650);
            let mut stopped_ms = 0;
            let mut marked_ms = 0;
            runs.into_iter().take(6).all(|(minutes, marks, is_synchronised)| {
                stopped_ms += u64::from(minutes % 2000) * MINUTE;
                let shown_ms = NOW + 3650 * DAY + stopped_ms;
                store.hurry(&steady(shown_ms, is_synchronised));
                for _ in 0..marks % 4 {
                    store.mark(shown_ms);
                    marked_ms += STEP_MS_MAX;
                }
                store.reached_ms() <= NOW + 2 * stopped_ms + marked_ms && store.doubt(shown_ms).is_none()
            })
        }
        quickcheck::QuickCheck::new().tests(20).quickcheck(holds as fn(Vec<(u16, u8, bool)>) -> bool);
    }

    #[test]
    fn a_second_stop_of_over_30_days_needs_its_own_acceptance() {
        let mut store = Store::accepted_after(31);
        for late_ms in [NOW + 61 * DAY + 1, NOW + 62 * DAY] {
            store.hurry(&steady(late_ms, true));
            assert_eq!((store.reached_ms(), store.doubt(late_ms)), (NOW, Some(ClockDoubt::Behind)));
        }
    }

    #[test]
    fn slow_clocks_do_not_date_the_writes_of_an_earlier_run() {
        for (mut store, right_ms) in [(Store::new(), NOW + 9 * DAY), (Store::accepted_after(40), NOW + 40 * DAY)] {
            // The run goes on for almost 15 minutes after its reading was noted.
            let ended_ms = right_ms + NOTE_EVERY_MS - 1;
            store.run_briefly(right_ms);
            store.note(&started(ended_ms));
            let slow_ms = right_ms - 2 * DAY;
            store.mark(slow_ms);
            store.run_briefly(slow_ms);
            assert_eq!(store.doubt(slow_ms), None);
            assert!(store.state().time_ms_max(slow_ms).is_some_and(|time_ms| (ended_ms..ended_ms + HOUR).contains(&time_ms)));
        }
        assert_eq!(Store::of_level_9().state().time_ms_max(NOW + DAY), None);
    }

    #[test]
    fn a_fast_reading_delays_dates_by_30_days_at_most_and_only_until_cluster_time_is_current() {
        for (mut store, fast_ms, right_ms) in
            [(Store::accepted_after(3650), NOW + 3650 * DAY, NOW + 9 * DAY), (Store::new(), NOW + 20 * DAY, NOW + MINUTE)]
        {
            store.note(&started(fast_ms));
            assert!(store.state().time_ms_max(right_ms) > Some(fast_ms));
            store.note(&started(right_ms));
            assert_eq!(store.state().time_ms_max(right_ms), Some(right_ms + 30 * MINUTE));
        }
    }

    #[test]
    fn the_time_that_ends_locks_catches_up_too_after_the_clocks_were_slow() {
        let mut store = Store::new();
        store.mark(NOW - 2 * HOUR - 7);
        store.hurry(&steady(NOW - HOUR, true));
        assert_eq!(store.reached_ms(), NOW - 2 * HOUR - 7);
        store.hurry(&steady(NOW + HOUR, false));
        assert_eq!(store.reached_ms(), NOW + HOUR);
        assert!(store.state().is_over(&steady(NOW + HOUR, false)));
    }

    #[test]
    fn the_bytes_stay_as_documented() {
        assert_eq!(wire::encode(&NotedReadings(vec![5, 300])), [1, 2, 5, 0xac, 2]);
        assert_eq!(RootQuery::CatchUp.encode(), [1, 127, 4]);
    }
}
