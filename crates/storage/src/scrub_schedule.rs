//! Decides by the calendar whether the scrub of a drive may pause.
//!
//! A round is *overdue* once the last scrub of the drive ended more than a round's length ago. Two cases have no such date, and a note on
//! the drive covers them. A drive that was never scrubbed counts from the day on which the scrub first saw it. A drive with a slot that
//! cannot be read never completes a round, and would be read at full speed for ever. So it counts from its last round without pauses.
//!
//! Always holds: a wrong date costs at most one round without pauses. A date in the future counts as long ago, so it delays nothing.

use crate::Server;
use crate::scrub_note::ScrubNote;
use drive::Drive;
use protocol::DriveId;
use runtime::disk;
use runtime::jobs::OverdueWork;
use runtime::note::{self, Note};
use runtime::time::wall_ms;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const NOTE: Note<ScrubDates> = Note::framed("scrub-dates", note::first);
/// A date may be this far ahead before it counts as being in the future. Clocks are often set back a little.
const AHEAD_MS_MAX: u64 = 3_600_000;
/// The status warns of a drive that has had no complete scrub for this many rounds. A machine that is mostly off needs up to two.
const LATE_ROUNDS: u64 = 3;

/// In milliseconds since 1970, by the node's clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct ScrubDates {
    first_seen_ms: u64,
    /// When an overdue round last reached the end of the drive, but had skipped a slot. 0 for never.
    incomplete_ms: u64,
}

/// The schedule of one drive.
pub(crate) struct ScrubSchedule<'a> {
    id: DriveId,
    drive: &'a Drive,
    round_ms: u64,
    server: &'a Server,
    dates: ScrubDates,
    /// When the last scrub before this process ended. The full scrubs know that too, but only once their own job has started.
    earlier_end_ms: u64,
    late: Option<OverdueWork>,
}

impl<'a> ScrubSchedule<'a> {
    /// If the note is missing or damaged, the drive counts as first seen now.
    pub(crate) async fn read(id: DriveId, drive: &'a Drive, round: Duration, server: &'a Server) -> ScrubSchedule<'a> {
        let stored = NOTE.read(drive.disk()).await.intact();
        let dates = stored.unwrap_or(ScrubDates { first_seen_ms: wall_ms(), incomplete_ms: 0 });
        let earlier_end_ms = ScrubNote::read(drive.disk()).await.ended_ms;
        let round_ms = u64::try_from(round.as_millis()).unwrap_or(u64::MAX);
        let schedule = ScrubSchedule { id, drive, round_ms, server, dates, earlier_end_ms, late: None };
        if stored.is_none() && earlier_end_ms == 0 {
            schedule.write().await;
        }
        schedule
    }

    /// Whether the scrub must go on without pauses.
    pub(crate) fn is_overdue(&self) -> bool {
        self.dates.is_overdue(self.ended_ms(), self.round_ms, wall_ms())
    }

    /// Tells the node's status whether the drive has had no complete scrub for [`LATE_ROUNDS`].
    pub(crate) fn report_lateness(&mut self) {
        let age_ms = wall_ms().saturating_sub(self.ended_ms().unwrap_or(self.dates.first_seen_ms));
        if age_ms / LATE_ROUNDS <= self.round_ms || self.drive.usage().shards == 0 {
            self.late = None;
        } else if self.late.is_none() {
            let reason =
                format!("drive {} has had no complete scrub for {LATE_ROUNDS} times `scrub_days`, so rot may go unnoticed", self.id);
            self.late = Some(self.server.jobs.job("scrub").note_overdue(&reason));
        }
    }

    /// The scrub has read the drive's last slot. The round `is_complete` if it has skipped none.
    pub(crate) async fn end_round(&mut self, is_complete: bool) {
        if is_complete {
            self.server.full_scrubs().note_round_ended(self.id);
        } else if self.is_overdue() {
            self.dates.incomplete_ms = wall_ms();
            self.write().await;
        }
    }

    fn ended_ms(&self) -> Option<u64> {
        self.server.full_scrubs().status(self.id).ended_ms.or(Some(self.earlier_end_ms).filter(|ms| *ms > 0))
    }

    /// A failure is ignored: the dates still hold for this process, and the next one tries again.
    async fn write(&self) {
        let disk = self.drive.disk().clone();
        let dates = self.dates;
        let _: disk::Result<()> =
            disk::run(self.drive.disk(), move || disk.verify().and_then(|()| NOTE.keep_blocking(&disk, &dates))).await;
    }
}

impl ScrubDates {
    /// `ended_ms` is the end of the last complete scrub.
    fn is_overdue(self, ended_ms: Option<u64>, round_ms: u64, now_ms: u64) -> bool {
        let is_recent = |date_ms: u64| date_ms <= now_ms.saturating_add(AHEAD_MS_MAX) && now_ms.saturating_sub(date_ms) <= round_ms;
        !is_recent(ended_ms.unwrap_or(self.first_seen_ms)) && !is_recent(self.incomplete_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 86_400_000;

    #[test]
    fn a_round_is_overdue_by_the_last_end_or_else_by_the_first_day() {
        // In days: first seen, last incomplete round, last end. Today is day 100.
        for (first_seen, incomplete, ended, is_overdue) in [
            (86, 0, None, false),
            (85, 0, None, true),
            (1, 0, Some(86), false),
            (100, 0, Some(85), true),
            (1, 86, Some(2), false),
            (1, 85, Some(2), true),
            (101, 0, None, true),
            (1, 101, Some(101), true),
        ] {
            let dates = ScrubDates { first_seen_ms: first_seen * DAY_MS, incomplete_ms: incomplete * DAY_MS };
            let found = dates.is_overdue(ended.map(|day: u64| day * DAY_MS), 14 * DAY_MS, 100 * DAY_MS);
            assert_eq!(found, is_overdue, "{first_seen} {incomplete} {ended:?}");
        }
    }

    #[test]
    fn the_note_keeps_its_bytes() {
        assert_eq!(NOTE.encode(&ScrubDates { first_seen_ms: 300, incomplete_ms: 5 })[4..], [1, 0xac, 0x02, 5]);
    }
}
