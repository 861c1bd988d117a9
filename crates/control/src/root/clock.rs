//! The acceptance of the clocks by an operator, and what makes a store wait for one.
//!
//! Always holds: **No acceptance jumps past a lock.** Cluster time goes back to the clocks, or forward to the floor at most.

use super::buckets::{access_row, settings};
use super::time::{self, ClockRow};
use super::{Counters, Verdict, clock_steps, invitations, recoveries, rule_levels, tables};
use crate::Error;
use crate::catch_up::{CatchUp, NotedReadings};
use crate::clock::{ClockAcceptance, ClockDoubt, ClockStatus};
use crate::directory::backups::{self, BackupCatalog};
use crate::root_messages::RootReply;
use consensus::{Rows, RowsMut};

/// Accept the gap between cluster time, which must still be `cluster_ms`, and clocks that show `clocks_ms`.
pub(super) fn accept(rows: &mut RowsMut<'_>, counters: &Counters, cluster_ms: u64, clocks_ms: u64) -> Result<Verdict<RootReply>, Error> {
    let status = time::judge(rows, clocks_ms, has_deadlines);
    let Some(next_ms) = status.after_acceptance_ms().filter(|_| status.cluster_ms == cluster_ms) else {
        return Err(Error::Refused("cluster time is no longer in the same doubt: run the command again".into()));
    };
    let goes_back = next_ms < cluster_ms;
    if goes_back {
        // Their ends may come from the same wrong clocks.
        invitations::end_all(rows);
        recoveries::set_back(rows, next_ms);
    }
    let keeping_ages_to = |kept_ms| Some(ClockAcceptance::new(counters.revision + 1, status.acceptance, kept_ms));
    let acceptance = match status.doubt {
        Some(ClockDoubt::Behind) => keeping_ages_to(0),
        _ if goes_back => keeping_ages_to(next_ms),
        // An accepted jump counts as downtime. Otherwise nothing would ever expire on a machine that is suspended each weekend.
        _ => status.acceptance,
    };
    clock_steps::release(rows);
    time::set(rows, next_ms, &ClockRow { clocks_ms: (clocks_ms > next_ms).then_some(clocks_ms), acceptance });
    Ok(Verdict::Changed(RootReply::Done))
}

pub(super) fn query(rows: &Rows<'_>, clocks_ms: Option<u64>) -> ClockStatus {
    let has_deadlines = || find_deadline(tables::find_in(rows, backups::NAME), |from, to, visit| rows.scan(from, to, visit));
    let level = tables::query_standing(rows).level;
    let status = time::status(|key| rows.get(key), clocks_ms);
    let measured = if level >= rule_levels::CLOCK_JUMPS { status } else { status.by_cluster_time() };
    let judged = measured.judged(time::jumped_from_ms(|key| rows.get(key)), || level >= rule_levels::CLOCK_ACCEPTANCE && has_deadlines());
    let reached_ms = status.reached_ms.min(clock_steps::reached_ms_max(|key| rows.get(key)).unwrap_or(u64::MAX));
    ClockStatus { doubt: judged.doubt, reached_ms, ..status }
}

pub(super) fn query_catch_up(rows: &Rows<'_>) -> CatchUp {
    CatchUp {
        status: time::status(|key| rows.get(key), None),
        has_jump: time::jumped_from_ms(|key| rows.get(key)).is_some(),
        standing: tables::query_standing(rows),
        noted: tables::find_in(rows, NotedReadings::NAME).unwrap_or_default(),
        highest_ms: tables::find_in::<NotedReadings>(rows, NotedReadings::HIGHEST).and_then(|highest| highest.0.last().copied()),
    }
}

/// Whether the store has a bucket with object lock, a lifecycle, or a backup with a hold. Below level 9 none counts, as
/// nothing can be accepted.
pub(super) fn has_deadlines(rows: &RowsMut<'_>) -> bool {
    tables::standing(rows).level >= rule_levels::CLOCK_ACCEPTANCE
        && find_deadline(tables::find(rows, backups::NAME), |from, to, visit| rows.scan(from, to, visit))
}

fn find_deadline(catalog: Option<BackupCatalog>, scan: impl Fn(&[u8], &[u8], &mut dyn FnMut(&[u8], &[u8]) -> bool)) -> bool {
    let any = |prefix: &[u8], counts: fn(&[u8]) -> bool| {
        let mut is_found = false;
        scan(prefix, &[prefix, &[0xff]].concat(), &mut |_, value| {
            is_found = counts(value);
            !is_found
        });
        is_found
    };
    catalog.is_some_and(|catalog| catalog.entries.values().any(|entry| entry.held_until_ms.is_some()))
        || any(settings::LIFECYCLE, |_| true)
        || any(access_row::PREFIX, access_row::has_lock)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::{AHEAD_MS_MAX, BEHIND_MS_MAX, FLOOR_MS, JUMP_MS_MAX};
    use crate::commands::{Command, Query, Reply, VERSION_10, VERSION_11, VERSION_12};
    use crate::directory::{EncodedRow, key};
    use crate::root::testing::Model;
    use crate::root::time::STEP_MS_MAX;
    use crate::root_messages::{RootCommand, RootQuery};
    use crate::{BucketAccess, Invitation};
    use protocol::{ReplicaId, wire};

    const NOW: u64 = 1_800_000_000_000;
    const YEAR: u64 = 365 * protocol::lifecycle::DAY_MS;

    /// A store that an older release has left at `cluster_ms`.
    fn store(cluster_ms: u64, fill: fn(&mut RowsMut<'_>)) -> Model {
        let mut model = Model::at_second_level();
        assert_eq!(mark(&mut model, cluster_ms), cluster_ms);
        model.0.set_version(VERSION_11);
        model.apply_root(RootCommand::EnterNinthLevel).1.unwrap();
        fill(&mut model.0.rows_mut());
        model
    }

    fn lock(rows: &mut RowsMut<'_>) {
        rows.put(b"bucket-access/vault", &wire::encode(&BucketAccess { lock: Some(Vec::new()), ..BucketAccess::default() }));
    }

    fn hold(rows: &mut RowsMut<'_>) {
        let mut catalog = BackupCatalog::default();
        catalog.begin(1, "", false, 1..2).unwrap();
        tables::write(rows, &Counters::default(), &key::<BackupCatalog>(backups::NAME), Some(EncodedRow(wire::encode(&catalog))));
    }

    fn mark(model: &mut Model, shown: u64) -> u64 {
        model.apply(Command::MarkTime { clocks: vec![(ReplicaId(1), Some(shown))] }).result.unwrap();
        status(model, shown).cluster_ms
    }

    fn status(model: &Model, shown: u64) -> ClockStatus {
        let Ok(RootReply::Clock(status)) = model.query_root(RootQuery::Clock { clocks_ms: Some(shown) }).1 else { panic!() };
        status
    }

    fn accepts(model: &mut Model, cluster_ms: u64, clocks_ms: u64) -> bool {
        model.apply_root(RootCommand::AcceptClock { cluster_ms, clocks_ms }).1.is_ok()
    }

    #[test]
    fn a_gap_of_over_a_month_stops_only_a_store_with_deadlines_and_only_from_version_11() {
        let far = NOW + BEHIND_MS_MAX + 1;
        for fill in [lock, hold, |rows: &mut RowsMut<'_>| rows.put(b"bucket-lifecycle/logs", &[])] {
            let mut model = store(NOW, fill);
            assert_eq!((mark(&mut model, far), status(&model, far).doubt), (NOW, Some(ClockDoubt::Behind)));
            assert_eq!(mark(&mut model, far - 1), NOW + STEP_MS_MAX);
            model.0.set_version(VERSION_10);
            assert_eq!(mark(&mut model, far + YEAR), NOW + 2 * STEP_MS_MAX);
        }
        let mut plain = store(NOW, |rows| rows.put(b"bucket-access/plain", &wire::encode(&BucketAccess::default())));
        assert_eq!((mark(&mut plain, far + YEAR), status(&plain, far + YEAR).doubt), (NOW + STEP_MS_MAX, None));
        assert!(!accepts(&mut plain, NOW + STEP_MS_MAX, far + YEAR));
        let forgotten = [(); 3].map(|()| {
            mark(&mut plain, far + 2 * STEP_MS_MAX);
            status(&plain, far).acceptance.map(|acceptance| (acceptance.number, acceptance.kept_ms_max(0)))
        });
        assert!(matches!(forgotten, [None, Some((number, 0)), Some((same, _))] if number == same), "its ages are forgotten once");
    }

    #[test]
    fn clocks_before_the_floor_move_nothing_and_cannot_be_accepted() {
        for cluster_ms in [0, 5, NOW] {
            let mut model = store(cluster_ms, lock);
            assert_eq!((mark(&mut model, FLOOR_MS - 1), status(&model, FLOOR_MS - 1).doubt), (cluster_ms, Some(ClockDoubt::BeforeFloor)));
            assert!(!accepts(&mut model, cluster_ms, FLOOR_MS - 1));
        }
        assert_eq!(mark(&mut store(0, lock), NOW), NOW);
    }

    #[test]
    fn an_acceptance_jumps_to_the_floor_at_most_and_covers_only_its_own_gap() {
        for (from, to) in [(5, FLOOR_MS), (NOW - YEAR, NOW - YEAR)] {
            let mut model = store(from, lock);
            assert!(!accepts(&mut model, from + 1, NOW) && accepts(&mut model, from, NOW) && !accepts(&mut model, to, NOW));
            assert_eq!((mark(&mut model, NOW + 9), status(&model, NOW).accepted_ms), (to + STEP_MS_MAX, Some(NOW + 9)));
            assert_eq!(mark(&mut model, NOW + YEAR), to + STEP_MS_MAX);
            // The accepted clocks were wrong, and are corrected.
            assert_eq!((mark(&mut model, to + STEP_MS_MAX), status(&model, NOW).accepted_ms), (to + STEP_MS_MAX, None));
            assert_eq!(status(&model, NOW).doubt, Some(ClockDoubt::Behind));
        }
    }

    #[test]
    fn a_store_that_is_ahead_honours_invitations_and_goes_back_with_its_confirmation() {
        let mut model = store(NOW + YEAR, |rows| {
            rows.put(&[&b"invite/"[..], &[7; 32]].concat(), &wire::encode(&Invitation { zone: None, expires_ms: NOW + 9, uses: 1 }));
        });
        let is_invited = |model: &Model| matches!(model.query(Query::Invitation { hash: [7; 32] }).result, Ok(Reply::Invitation(Some(_))));
        model.apply(Command::ConfirmRecoveries { numbers: Default::default(), orphans: 1 }).result.unwrap();
        let ahead = mark(&mut model, NOW + YEAR + 50);
        assert_eq!([0, 1].map(|more| status(&model, ahead - AHEAD_MS_MAX - more).doubt), [None, Some(ClockDoubt::Ahead)]);
        assert_eq!([NOW + 9, NOW].map(|shown| (mark(&mut model, shown), is_invited(&model))), [(ahead, false), (ahead, true)]);
        assert_eq!(status(&model, NOW).reached_ms, NOW);
        assert!(accepts(&mut model, ahead, NOW) && !is_invited(&model));
        assert!(matches!(model.query(Query::Recoveries).result, Ok(Reply::Recoveries(row)) if (row.orphans, row.at_ms) == (0, NOW)));
        assert_eq!(mark(&mut model, NOW + 1), NOW + 1);

        let first = status(&model, NOW).acceptance.unwrap();
        assert!(accepts(&mut model, NOW + 1, NOW - YEAR));
        let second = status(&model, NOW).acceptance.unwrap();
        assert_eq!([first.kept_ms_max(0), second.kept_ms_max(first.number), second.kept_ms_max(0)], [NOW, NOW - YEAR, 0]);
    }

    fn store_of_level_10(cluster_ms: u64, fill: fn(&mut RowsMut<'_>)) -> Model {
        let mut model = store(cluster_ms, fill);
        model.0.set_version(VERSION_12);
        model.apply_root(RootCommand::EnterTenthLevel).1.unwrap();
        model
    }

    #[test]
    fn the_time_that_ends_locks_rises_by_one_step_at_most_under_any_clocks() {
        fn holds(has_lock: bool, events: Vec<(u8, u8, bool)>) -> bool {
            let mut model = store_of_level_10(NOW + 2 * YEAR, if has_lock { lock } else { |_| {} });
            events.into_iter().all(|(era, minutes, is_acceptance)| {
                let eras = [0, NOW, NOW + 2 * JUMP_MS_MAX, NOW + YEAR, NOW + 2 * YEAR - 2 * STEP_MS_MAX, NOW + 3 * YEAR];
                let shown = eras[usize::from(era) % eras.len()] + u64::from(minutes % 30) * 60_000;
                let before = status(&model, shown);
                if is_acceptance && minutes > 200 {
                    accepts(&mut model, before.cluster_ms, shown);
                } else {
                    mark(&mut model, shown);
                }
                status(&model, shown).reached_ms <= before.reached_ms + STEP_MS_MAX
            })
        }
        quickcheck::quickcheck(holds as fn(bool, Vec<(u8, u8, bool)>) -> bool);
    }

    #[test]
    fn a_wrong_first_clock_that_returns_is_doubted_and_a_short_lapse_is_caught_up() {
        let mut model = store_of_level_10(NOW + YEAR, lock);
        for shown in [NOW + YEAR - 2 * STEP_MS_MAX, NOW + YEAR, NOW + YEAR] {
            mark(&mut model, shown);
        }
        assert_eq!(status(&model, NOW + YEAR).reached_ms, NOW + YEAR);
        for (shown, doubt) in [(NOW, ClockDoubt::Ahead), (NOW + YEAR / 2, ClockDoubt::Ahead), (NOW + YEAR, ClockDoubt::Behind)] {
            mark(&mut model, shown);
            assert_eq!((status(&model, shown).reached_ms, status(&model, shown).doubt), (NOW, Some(doubt)));
        }
        assert!(accepts(&mut model, NOW + YEAR, NOW + YEAR));
        assert_eq!(mark(&mut model, NOW + YEAR), NOW + STEP_MS_MAX);
    }

    #[test]
    fn a_jump_stops_a_store_with_deadlines_until_it_is_undone_or_accepted() {
        let far = NOW + 20 * JUMP_MS_MAX;
        let jumped = |fill| {
            let mut model = store_of_level_10(NOW, fill);
            model.apply_root(RootCommand::NoteClockJump { from_ms: NOW }).1.unwrap();
            model
        };
        assert_eq!(mark(&mut jumped(|_| {}), far), NOW + STEP_MS_MAX);
        let mut undone = jumped(lock);
        assert_eq!((mark(&mut undone, far), status(&undone, far).doubt), (NOW, Some(ClockDoubt::Jumped)));
        assert_eq!([NOW + 1, far].map(|shown| mark(&mut undone, shown)), [NOW + 1, NOW + 1 + STEP_MS_MAX]);
        let mut accepted = jumped(lock);
        assert!(accepts(&mut accepted, NOW, far));
        assert_eq!((mark(&mut accepted, far), status(&accepted, far).acceptance), (NOW + STEP_MS_MAX, None));
    }

    #[test]
    fn the_bytes_stay_as_documented() {
        let acceptance = Some(ClockAcceptance::new(4, Some(ClockAcceptance::new(3, None, 0)), 5));
        assert_eq!(wire::encode(&ClockRow { clocks_ms: Some(300), acceptance }), [1, 1, 0xac, 2, 1, 4, 3, 5]);
        assert_eq!(RootCommand::AcceptClock { cluster_ms: 5, clocks_ms: 6 }.encode(), [1, 127, 1, 5, 6]);
        assert_eq!(RootCommand::NoteClockJump { from_ms: 5 }.encode(), [1, 127, 4, 5]);
    }
}
