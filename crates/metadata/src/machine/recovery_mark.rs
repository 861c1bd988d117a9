//! What a group recovery leaves in a partition: revisions of its own, and a mark that tells later blobs from earlier ones.
//!
//! Always holds: no blob of a writer above the mark was referenced when the partition was recovered. Only the commands of a split read the
//! mark, so replicas of older releases just carry its row.

use crate::Error;
use crate::format::command_versions::VERSION_8;
use crate::format::keys;
use crate::format::rows::{Read, SKIPPED, write};
use crate::machine::ownership::SplitState;
use consensus::RowsMut;
use consensus::group_recovery::{recovered_counter, time_ms};
use protocol::{Revision, Version, WriterId};

/// More revisions than a partition gives out in a millisecond.
pub(crate) const REVISIONS_PER_MS: u64 = 1 << 10;
/// The revision at which the last recovery continued.
const RECOVERED_AT: &[u8] = &[keys::JUMPS, 2];

pub(crate) fn note(rows: &mut RowsMut<'_>, recovery_number: u64) -> Result<(), Error> {
    let revision = recovered_counter(rows.counters()?.revision.0, SKIPPED, recovery_number, REVISIONS_PER_MS);
    continue_at(rows, Revision(revision))?;
    let index = keys::family(keys::BLOBS);
    let writer_in = |row: &[u8]| u64::from_be_bytes(*row[1..].first_chunk().expect("keys of the blob index begin with the writer"));
    let last = rows.last(&index.start, &index.end).map_or(0, |(row, _)| writer_in(&row));
    write(rows, &[keys::RECOVERY], &(recovery_number, WriterId(last)));
    if let Some(state) = SplitState::find(rows)? {
        state.await_range(rows);
    }
    Ok(())
}

/// Set the revision of recovered rows.
pub(crate) fn continue_at(rows: &mut RowsMut<'_>, revision: Revision) -> Result<(), Error> {
    let mut counters = rows.counters()?;
    counters.revision = revision;
    write(rows, &keys::counters(), &counters);
    if rows.version() >= VERSION_8 {
        write(rows, RECOVERED_AT, &revision);
    }
    Ok(())
}

/// Exactly the versions above this revision were written after the last recovery. `None` if there was none from command version 8 on.
pub(crate) fn recovered_at(rows: &impl Read) -> Result<Option<Revision>, Error> {
    rows.row(RECOVERED_AT)
}

/// Whether `version` was written before its partition's recovery of this number. Its revision shows that whatever the writer's clock
/// said, except between two recoveries without a restore. There its time decides.
///
/// It reads revisions as times, which holds only for recoveries below level 10. [`Walks::predates_recovery`](crate::Walks::predates_recovery)
/// covers all.
pub fn predates_recovery(version: &Version, recovery_number: u64) -> bool {
    let revision_ms = version.revision().0 / REVISIONS_PER_MS;
    let follows_time = time_ms(revision_ms / 1000) > 0;
    let recovered_ms = recovery_number.saturating_mul(1000);
    let modified_ms = match version {
        Version::Object(record) => record.modified_ms,
        Version::Marker(marker) => marker.modified_ms,
    };
    if follows_time { revision_ms < recovered_ms } else { revision_ms < time_ms(recovery_number) || modified_ms < recovered_ms }
}

/// The recovery number and the writer of the mark, if there is one.
pub(crate) fn mark(rows: &impl Read) -> Result<Option<(u64, WriterId)>, Error> {
    rows.row(&[keys::RECOVERY])
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::rows::MemoryRows;
    use protocol::BlobId;

    #[test]
    fn the_mark_has_the_last_writer_and_its_bytes_stay_as_documented() {
        let mut rows = MemoryRows::default();
        [300, 7].into_iter().for_each(|writer| rows.rows_mut().put(&keys::blob(BlobId { writer: WriterId(writer), counter: 1 }), &[]));
        note(&mut rows.rows_mut(), 5).unwrap();
        assert_eq!(mark(&rows.rows()), Ok(Some((5, WriterId(300)))));
        assert_eq!(rows.rows().get(b"R").unwrap()[..], [1, 5, 0xac, 2]);
    }

    #[test]
    fn a_version_from_a_clock_that_ran_ahead_still_predates_the_recovery() {
        const NUMBER: u64 = 1_800_000_000;
        let restored_at = |number: u64| number * 1000 * REVISIONS_PER_MS + 1;
        let mut recovered = MemoryRows::default();
        note(&mut recovered.rows_mut(), NUMBER).unwrap();
        let revisions = [5, restored_at(NUMBER - 1), restored_at(NUMBER), recovered.rows().counters().unwrap().revision.0 + 1];
        let marker =
            |revision| Version::Marker(protocol::Marker { revision: protocol::Revision(revision), null: false, modified_ms: u64::MAX });
        assert_eq!(revisions.map(|revision| predates_recovery(&marker(revision), NUMBER)), [true, true, false, false]);
    }

    #[test]
    fn a_restore_stores_its_revision_even_behind_the_fastest_clock() {
        let mut rows = MemoryRows::default();
        rows.set_version(VERSION_8);
        crate::machine::jumps::note_election(&mut rows.rows_mut(), consensus::Election::new(u64::MAX, 0)).unwrap();
        let before = crate::format::rows::next_revision(&mut rows.rows_mut()).unwrap();
        crate::machine::staging::restart_revisions(&mut rows.rows_mut(), 1_800_000_000).unwrap();
        let after = crate::format::rows::next_revision(&mut rows.rows_mut()).unwrap();
        assert!((before..after).contains(&recovered_at(&rows.rows()).unwrap().unwrap()));
        continue_at(&mut rows.rows_mut(), Revision(300)).unwrap();
        assert_eq!(rows.rows().get(b"K\x02").unwrap()[..], [1, 0xac, 2]);
    }

    #[test]
    fn two_recoveries_of_the_same_rows_give_different_revisions() {
        let [first, second] = [1_800_000_000, 1_800_000_001].map(|number| {
            let mut rows = MemoryRows::default();
            note(&mut rows.rows_mut(), number).unwrap();
            rows.rows().counters().unwrap().revision.0
        });
        assert!(second > first + 1_000_000);
    }
}
