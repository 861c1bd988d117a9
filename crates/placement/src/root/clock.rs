//! The acceptance of the clocks by an operator, and what makes a store wait for one.
//!
//! Always holds: **No acceptance jumps past a lock.** Cluster time goes back to the clocks, or forward to the floor at most.

use super::buckets::{access_row, settings};
use super::time::{self, ClockRow};
use super::{Counters, Verdict, invitations, recoveries, tables};
use crate::backups::{self, BackupCatalog};
use crate::clock::{ClockAcceptance, ClockStatus};
use crate::root_messages::RootReply;
use crate::{Error, feature};
use consensus::{Rows, RowsMut};

/// Accept the gap between cluster time, which must still be `cluster_ms`, and clocks that show `clocks_ms`.
pub(super) fn accept(rows: &mut RowsMut<'_>, counters: &Counters, cluster_ms: u64, clocks_ms: u64) -> Result<Verdict<RootReply>, Error> {
    let status = time::status(|key| rows.get(key), Some(clocks_ms)).judged(|| has_deadlines(rows));
    let Some(next_ms) = status.after_acceptance_ms().filter(|_| status.cluster_ms == cluster_ms) else {
        return Err(Error::Refused("cluster time is no longer in the same doubt: run the command again".into()));
    };
    let goes_back = next_ms < cluster_ms;
    if goes_back {
        // Their ends may come from the same wrong clocks.
        invitations::end_all(rows);
        recoveries::set_back(rows, next_ms);
    }
    let acceptance = ClockAcceptance::new(counters.revision + 1, status.acceptance, if goes_back { next_ms } else { 0 });
    time::set(rows, next_ms, &ClockRow { clocks_ms: (clocks_ms > next_ms).then_some(clocks_ms), acceptance: Some(acceptance) });
    Ok(Verdict::Changed(RootReply::Done))
}

pub(super) fn query(rows: &Rows<'_>, clocks_ms: Option<u64>) -> ClockStatus {
    let has_deadlines = || find_deadline(tables::find_in(rows, backups::NAME), |from, to, visit| rows.scan(from, to, visit));
    time::status(|key| rows.get(key), clocks_ms)
        .judged(|| tables::query_standing(rows).level >= feature::CLOCK_ACCEPTANCE && has_deadlines())
}

/// Whether the store has a bucket with object lock, a lifecycle, or a backup with a hold. Below level 9 none counts, as
/// nothing can be accepted.
pub(super) fn has_deadlines(rows: &RowsMut<'_>) -> bool {
    tables::standing(rows).level >= feature::CLOCK_ACCEPTANCE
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
    use crate::clock::{AHEAD_MS_MAX, BEHIND_MS_MAX, ClockDoubt, FLOOR_MS};
    use crate::commands::{Command, Query, Reply, VERSION_10, VERSION_11};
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

    #[test]
    fn the_bytes_stay_as_documented() {
        let acceptance = Some(ClockAcceptance::new(4, Some(ClockAcceptance::new(3, None, 0)), 5));
        assert_eq!(wire::encode(&ClockRow { clocks_ms: Some(300), acceptance }), [1, 1, 0xac, 2, 1, 4, 3, 5]);
        assert_eq!(RootCommand::AcceptClock { cluster_ms: 5, clocks_ms: 6 }.encode(), [1, 127, 1, 5, 6]);
    }
}
