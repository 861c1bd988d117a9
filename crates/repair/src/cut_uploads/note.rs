//! The note `audit` on each drive of a node. It holds the dates that a machine which is mostly switched off would otherwise forget.
//!
//! Always holds: a note that is lost, damaged or dated in the future only makes a wait begin again.

use crate::drive_notes::{keep_copies, read_copies};
use protocol::WriterId;
use runtime::disk::Disk;
use runtime::note::Note;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const NOTE: Note<AuditNote> = Note::framed("audit", AuditNote::merge);

/// All dates are in milliseconds since 1970. The order of fields is a disk format.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub(super) struct AuditNote {
    /// When all volumes of the node were last searched, or else when the note was first written. 0 before that.
    passed_ms: u64,
    writers: BTreeMap<WriterId, DatedRemains>,
}

/// The remains of one writer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct DatedRemains {
    found_ms: u64,
    blobs: u64,
}

impl AuditNote {
    pub(super) async fn read(disks: Vec<Arc<dyn Disk>>) -> AuditNote {
        NOTE.merge(read_copies(NOTE, disks).await).intact().unwrap_or_default()
    }

    pub(super) async fn keep(&self, disks: Vec<Arc<dyn Disk>>) {
        keep_copies(NOTE, disks, self.clone()).await;
    }

    /// Where two copies differ, a drive has missed a write. Then whatever makes the wait longer holds.
    fn merge(one: AuditNote, other: AuditNote) -> AuditNote {
        let in_both = |(writer, own): (WriterId, DatedRemains)| {
            let others = other.writers.get(&writer)?;
            Some((writer, DatedRemains { found_ms: own.found_ms.max(others.found_ms), blobs: own.blobs.min(others.blobs) }))
        };
        AuditNote { passed_ms: one.passed_ms.min(other.passed_ms), writers: one.writers.into_iter().filter_map(in_both).collect() }
    }

    pub(super) fn has_pass(&self) -> bool {
        self.passed_ms > 0
    }

    /// A date in the future counts as old too.
    pub(super) fn is_pass_older_than(&self, age: Duration, now_ms: u64) -> bool {
        Duration::from_millis(now_ms.abs_diff(self.passed_ms)) > age
    }

    pub(super) fn record_pass(&mut self, now_ms: u64) {
        self.passed_ms = now_ms;
    }

    pub(super) fn has_writers(&self) -> bool {
        !self.writers.is_empty()
    }

    /// Keeps only the writers that have `blobs` now. New ones get `date_ms`; without a date they stay out until a later call.
    pub(super) fn record_remains(&mut self, blobs: &BTreeMap<WriterId, u64>, date_ms: Option<u64>) {
        let dated = |(writer, blobs): (&WriterId, &u64)| {
            // A writer that has ended writes nothing. If it has more orphans than before, records were lost since, and those blobs
            // have not had their day.
            let known = self.writers.get(writer).filter(|known| *blobs <= known.blobs);
            let known_ms = known.map(|known| known.found_ms).filter(|found_ms| date_ms.is_none_or(|date_ms| *found_ms <= date_ms));
            Some((*writer, DatedRemains { found_ms: known_ms.or(date_ms)?, blobs: *blobs }))
        };
        self.writers = blobs.iter().filter_map(dated).collect();
    }

    /// Drops the dates that were set since the note was `earlier`, because the clock that gave them was wrong.
    pub(super) fn forget_dates_since(&mut self, earlier: &AuditNote) {
        self.writers.retain(|writer, dated| earlier.writers.get(writer).is_some_and(|before| before.found_ms == dated.found_ms));
    }

    /// The writers whose remains were found at least `wait` before `now_ms`.
    pub(super) fn expired_writers(&self, wait: Duration, now_ms: u64) -> BTreeSet<WriterId> {
        let has_expired = |dated: &DatedRemains| Duration::from_millis(now_ms.saturating_sub(dated.found_ms)) >= wait;
        self.writers.iter().filter(|(_, dated)| has_expired(dated)).map(|(writer, _)| *writer).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRITER: WriterId = WriterId(7);
    const WAIT: Duration = Duration::from_millis(100);

    /// The note after each of these counts of one writer's blobs was recorded, with its date.
    fn after(records: &[(u64, Option<u64>)]) -> AuditNote {
        let mut note = AuditNote::default();
        for (blobs, date_ms) in records {
            note.record_remains(&BTreeMap::from_iter((*blobs > 0).then_some((WRITER, *blobs))), *date_ms);
        }
        note
    }

    fn expires_at_ms(note: &AuditNote) -> Option<u64> {
        (0..1000).find(|now_ms| note.expired_writers(WAIT, *now_ms).contains(&WRITER))
    }

    #[test]
    fn the_wait_begins_again_unless_the_same_remains_were_dated_in_the_past() {
        for (records, expected) in [
            (&[(5, Some(200)), (5, Some(250)), (3, Some(290)), (3, None)][..], Some(300)),
            (&[(5, None)], None),
            (&[(5, None), (5, Some(250))], Some(350)),
            (&[(5, Some(200)), (6, Some(250))], Some(350)),
            (&[(5, Some(200)), (6, None)], None),
            (&[(5, Some(200)), (3, Some(210)), (5, Some(250))], Some(350)),
            (&[(5, Some(200)), (0, Some(210)), (5, Some(250))], Some(350)),
            (&[(5, Some(800)), (5, Some(250))], Some(350)),
        ] {
            assert_eq!(expires_at_ms(&after(records)), expected, "{records:?}");
        }
    }

    #[test]
    fn a_clock_that_steps_voids_only_the_dates_that_it_gave() {
        let at_start = after(&[(5, Some(200))]);
        for (date_ms, expected) in [(250, Some(300)), (100, None)] {
            let mut note = after(&[(5, Some(200)), (5, Some(date_ms))]);
            note.forget_dates_since(&at_start);
            assert_eq!(expires_at_ms(&note), expected);
        }
    }

    #[test]
    fn a_copy_that_missed_a_write_shortens_no_wait() {
        let stale = after(&[(5, Some(200))]);
        for (newer, expected) in [(after(&[(6, Some(250))]), Some(350)), (after(&[]), None)] {
            assert_eq!(expires_at_ms(&AuditNote::merge(stale.clone(), newer.clone())), expected);
            assert_eq!(expires_at_ms(&AuditNote::merge(newer, stale.clone())), expected);
        }
    }

    #[test]
    fn the_bytes_of_the_note_stay_as_documented() {
        let mut note = after(&[(5, Some(300))]);
        note.record_pass(9);
        assert_eq!(NOTE.encode(&note)[4..], [1, 9, 1, 7, 0xac, 2, 5]);
    }
}
