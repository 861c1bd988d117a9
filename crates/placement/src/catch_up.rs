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
//! Always holds:
//! - The leader never hurries past what most clocks show now, nor across a gap of over 30 days.
//! - It neither hurries nor notes a reading while a jump is stored or an acceptance is being caught up with. A hurried mark carries an
//!   older reading, which the state machine would take for corrected clocks: it would forget the jump, or undo the acceptance.
//! - Hurried marks advance cluster time in whole steps, so the lifecycle walk never takes it for current.

use crate::clock::{AHEAD_MS_MAX, BEHIND_MS_MAX, ClockStatus, FLOOR_MS, STEP_MS_MAX};
use crate::directory::{ClusterStanding, Row};
use crate::feature;
use protocol::lifecycle::DAY_MS;
use serde::{Deserialize, Serialize};

/// The largest gap that two minutes of steady clocks confirm, and the same under a synchronised clock.
const STEADY_GAP_MS_MAX: u64 = DAY_MS;
const SYNCHRONISED_GAP_MS_MAX: u64 = 8 * DAY_MS;
/// A start confirms the readings that are at least this much older. So a restart right after a start with wrong clocks confirms nothing.
const LATER_START_MS_MIN: u64 = 3_600_000;
/// A reading is noted once it is this far ahead of cluster time and of the last noted one.
const NOTE_EVERY_MS: u64 = 15 * 60_000;
/// Several wait only if runs are under an hour apart, or too short to hurry in.
const READINGS_MAX: usize = 16;

/// What the root group knows of the catching up, at one moment.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CatchUp {
    pub(crate) status: ClockStatus,
    pub(crate) has_jump: bool,
    pub(crate) standing: ClusterStanding,
    pub(crate) noted: NotedReadings,
}

/// The readings that cluster time has yet to reach, oldest first: the last one of each run. It is a disk format.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct NotedReadings(pub Vec<u64>);

/// What the leader has seen of the clocks, in milliseconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct WatchedClocks {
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
    const ROWS_MAX: usize = 1;
}

impl NotedReadings {
    /// The name of the one row.
    pub const NAME: &str = "unreached";
}

impl CatchUp {
    /// The reading that hurried marks carry, if the leader may hurry. It is a whole number of steps from cluster time.
    pub(crate) fn goal_ms(&self, clocks: &WatchedClocks) -> Option<u64> {
        if !self.follows_clocks() {
            return None;
        }
        let ClockStatus { cluster_ms, reached_ms, .. } = self.status;
        let gap_ms_max = if clocks.is_synchronised { SYNCHRONISED_GAP_MS_MAX } else { STEADY_GAP_MS_MAX };
        let by_running = clocks.steady_ms.filter(|steady_ms| steady_ms.saturating_sub(reached_ms) <= gap_ms_max);
        let by_later_start = self.confirmed(clocks).filter(|noted_ms| noted_ms - reached_ms <= BEHIND_MS_MAX).max();
        // The state machine takes a reading before cluster time for clocks that went back.
        let ahead_ms = by_running.max(by_later_start)?.checked_sub(cluster_ms)?;
        let goal_ms = cluster_ms + ahead_ms / STEP_MS_MAX * STEP_MS_MAX;
        (goal_ms > reached_ms).then_some(goal_ms)
    }

    /// The readings that the row should hold now.
    pub(crate) fn readings(&self, clocks: &WatchedClocks) -> NotedReadings {
        let mut readings = Vec::from_iter(self.unreached(clocks));
        // The present stop is measured from the newest reading that the leader can hurry to, even if this run ends before it gets there.
        let hop = |from_ms: u64, noted_ms: u64| if noted_ms.saturating_sub(from_ms) <= BEHIND_MS_MAX { noted_ms } else { from_ms };
        let trusted_ms = self.confirmed(clocks).fold(self.status.reached_ms, hop);
        let is_trusted = self.follows_clocks() && clocks.shown_ms.saturating_sub(trusted_ms) <= BEHIND_MS_MAX;
        let newest_ms = readings.last().copied().unwrap_or(self.status.reached_ms);
        if is_trusted && clocks.shown_ms.saturating_sub(newest_ms) >= NOTE_EVERY_MS {
            if newest_ms >= clocks.woke_ms || readings.len() >= READINGS_MAX {
                readings.pop();
            }
            readings.push(clocks.shown_ms);
        }
        NotedReadings(readings)
    }

    /// Whether nothing is left to catch up with or to forget.
    pub(crate) fn is_over(&self, clocks: &WatchedClocks) -> bool {
        self.noted.0.is_empty() && clocks.shown_ms.saturating_sub(self.status.reached_ms) < STEP_MS_MAX
    }

    /// Below level 10 no jump is stored, so a restart would pass one off as downtime.
    fn follows_clocks(&self) -> bool {
        let has_rules = self.standing.level >= feature::CLOCK_JUMPS && self.status.reached_ms >= FLOOR_MS;
        has_rules && !self.has_jump && self.status.accepted_ms.is_none()
    }

    /// The noted readings that are still of use. Clocks that show less than a reading have refuted it.
    fn unreached(&self, clocks: &WatchedClocks) -> impl Iterator<Item = u64> {
        let useful = self.status.reached_ms.saturating_add(STEP_MS_MAX)..=clocks.shown_ms.saturating_add(AHEAD_MS_MAX);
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
    use crate::directory::{EncodedRow, Writes, key};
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
            let rows = [(key::<NotedReadings>(NotedReadings::NAME), Some(EncodedRow::of(&state.readings(clocks))))].into();
            self.0.apply(Command::Edit(Writes { seen: state.standing.edited, rows })).result.unwrap();
        }

        fn hurry(&mut self, clocks: &WatchedClocks) {
            self.note(clocks);
            while let Some(goal_ms) = self.state().goal_ms(clocks) {
                let before = self.state().status;
                self.mark(goal_ms);
                let after = self.state().status;
                assert!(after.reached_ms > before.reached_ms && goal_ms <= clocks.shown_ms);
                assert!([0, STEP_MS_MAX].contains(&(after.cluster_ms - before.cluster_ms)));
            }
            self.note(clocks);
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
        assert_eq!((old.goal_ms(&steady(NOW + DAY, true)), old.readings(&steady(NOW + DAY, true)).0), (None, vec![]));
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
        store.hurry(&steady(NOW + 4 * DAY, true));
        let state = store.state();
        assert_eq!((state.has_jump, state.status.reached_ms, state.status.accepted_ms), (false, NOW + STEP_MS_MAX, Some(NOW + 3 * DAY)));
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
