//! The confirmation of group recoveries, and the counters of a recovered root group.
//!
//! Always holds: a confirmation covers only recoveries that the rows of their groups have recorded, and never a later one.

use super::{COUNTERS, SKIPPED, Verdict, counters, decode_row, groups, tables, time};
use crate::Error;
use crate::commands::Reply;
use crate::rows::recoveries::{ConfirmedRecoveries, RecoveryNumbers};
use consensus::group_recovery::recovered_counter;
use consensus::{Rows, RowsMut};
use protocol::wire;

const ROW: &[u8] = b"recoveries";
/// More commands than the root group applies in a millisecond. Of writers, buckets and volumes it creates fewer than one on average.
pub(super) const COMMANDS_PER_MS: u64 = 1 << 10;

pub(super) fn confirm(rows: &mut RowsMut<'_>, numbers: RecoveryNumbers, orphans: u64) -> Result<Verdict, Error> {
    for (group, number) in &numbers {
        if groups::find(rows, *group)?.era != *number {
            return Err(Error::Refused(format!(
                "the recovery of group {group} is not recorded yet, or is not its last: run the command again"
            )));
        }
    }
    let mut row: ConfirmedRecoveries = decode_row(rows.get(ROW)).unwrap_or_default();
    row.numbers.extend(numbers);
    (row.orphans, row.at_ms) = (orphans, time::now_ms(rows.get(time::row())));
    rows.put(ROW, &wire::encode(&row));
    Ok(Verdict::Changed(Reply::Done))
}

/// Cluster time goes back. The age of the confirmation is unknown then, so it lets audits delete no more orphans.
pub(super) fn set_back(rows: &mut RowsMut<'_>, to_ms: u64) {
    if let Some(mut row) = decode_row::<ConfirmedRecoveries>(rows.get(ROW)) {
        (row.orphans, row.at_ms) = (0, row.at_ms.min(to_ms));
        rows.put(ROW, &wire::encode(&row));
    }
}

pub(super) fn query(rows: &Rows<'_>) -> Reply {
    Reply::Recoveries(decode_row(rows.get(ROW)).unwrap_or_default())
}

/// Advance the counters by the time of the recovery.
pub(super) fn skip_by_time(rows: &mut RowsMut<'_>, recovery_number: u64) {
    let mut counters = counters(rows);
    for id in [&mut counters.writer, &mut counters.bucket, &mut counters.volume] {
        *id = recovered_counter(*id, SKIPPED, recovery_number, 1);
    }
    for number in [&mut counters.revision, &mut counters.attempt] {
        *number = recovered_counter(*number, SKIPPED, recovery_number, COMMANDS_PER_MS);
    }
    rows.put(COUNTERS, &wire::encode(&counters));
    // A change of a setting is stamped from this, and must outrank the lost changes that nodes bring back in their notes.
    tables::set_standing(rows, |standing| standing.edited = counters.revision);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::{Command, VERSION_5, VERSION_6};
    use crate::root::testing::Model;
    use consensus::{GroupSpec, Members, StateMachine};
    use protocol::{GroupId, ROOT};

    #[test]
    fn a_confirmation_covers_only_the_recorded_recovery_and_its_bytes_stay_as_documented() {
        let mut model = Model::founded(3, 2, 2);
        model.0.set_version(VERSION_6);
        let confirm = |number| Command::ConfirmRecoveries { numbers: [(ROOT, number)].into(), orphans: 300 };
        assert!(model.apply(confirm(7)).result.is_err());
        let voters = groups::find(&model.0.rows_mut(), ROOT).unwrap().voters;
        let survivor = voters[0];
        let members = Members::founding(&GroupSpec { group: ROOT, voters }).recovered(survivor.node, survivor.drive, 7, 0).unwrap();
        model.apply(Command::NoteMembers { members }).result.unwrap();
        assert!(model.apply(confirm(8)).result.is_err());
        model.apply(confirm(7)).result.unwrap();
        assert_eq!(model.0.rows().get(ROW).unwrap()[..], [1, 1, 0, 7, 0xac, 2, 0]);
        let Reply::Recoveries(confirmed) = query(&model.0.rows()) else { panic!() };
        assert!(confirmed.unconfirmed([(ROOT, 7), (GroupId(1), 0)]).is_empty());
        assert_eq!(confirmed.unconfirmed([(ROOT, 8), (GroupId(1), 7)]).len(), 2);
    }

    #[test]
    fn restored_counters_keep_following_the_time() {
        const RESTORED_MS: u64 = 1_800_000_000_000;
        let mut model = Model::founded(3, 2, 2);
        let rows = &mut model.0.rows_mut();
        let mut restored = counters(rows);
        (restored.writer, restored.attempt) = (RESTORED_MS, RESTORED_MS * COMMANDS_PER_MS);
        rows.put(COUNTERS, &wire::encode(&restored));
        crate::Root.after_recovery(rows);
        crate::Root.note_recovery(rows, RESTORED_MS / 1000 + 1);
        assert_eq!([counters(rows).writer, counters(rows).attempt / COMMANDS_PER_MS], [RESTORED_MS + 1000; 2]);
    }

    #[test]
    fn the_first_edit_after_a_recovery_ranks_above_the_lost_ones() {
        let mut model = Model::founded(3, 2, 2);
        let rows = &mut model.0.rows_mut();
        let last_lost = counters(rows).revision + SKIPPED;
        crate::Root.after_recovery(rows);
        crate::Root.note_recovery(rows, 1_800_000_000);
        assert!((last_lost..=counters(rows).revision).contains(&tables::standing(rows).edited));
    }

    #[test]
    fn two_recoveries_of_the_same_rows_give_different_ids() {
        let [first, second] = [1_800_000_000, 1_800_000_060].map(|number| {
            let mut model = Model::founded(3, 2, 2);
            crate::Root.note_recovery(&mut model.0.rows_mut(), number);
            let counters = counters(&model.0.rows_mut());
            [counters.writer, counters.bucket, counters.volume, counters.revision, counters.attempt]
        });
        assert!(first.iter().zip(second).all(|(first, second)| second >= first + 60_000));
    }

    #[test]
    fn from_version_6_on_a_replica_may_share_a_drive_with_the_one_that_it_replaces() {
        let mut model = Model::founded(3, 2, 2);
        let voters = groups::find(&model.0.rows_mut(), ROOT).unwrap().voters;
        for (version, on, is_taken) in [(VERSION_5, voters[0], false), (VERSION_6, voters[1], false), (VERSION_6, voters[0], true)] {
            model.0.set_version(version);
            let begin = Command::BeginReplace { group: ROOT, leaves: Some(voters[0].replica), node: on.node, drive: on.drive };
            assert_eq!(model.apply(begin).result.is_ok(), is_taken);
        }
    }
}
