//! When a replica's state is measured and compacted. Pure.
//!
//! Measuring reads every row, so it needs a reason. Compacting stops the replica's applies and queries for a time that grows with its rows.
//! So a large or busy state is compacted only if its drive is short of space; until then its own new rows reuse the free pages.

use crate::state::free_pages::{SMALL_BYTES_MAX, free_bytes_min};
use runtime::time::Instant;
use std::time::Duration;

/// No state with more rows is small.
const SMALL_ROWS_MAX: u64 = SMALL_BYTES_MAX / 128;
/// The peak that is assumed at a start, so that a state which was emptied before it is measured.
const FIRST_PEAK_ROWS: u64 = 10_000;
/// In a replica's *load*, an entry counts as so many reads.
pub(crate) const ENTRY_LOAD: u64 = 4;
/// A state with at most this load between two looks is quiet.
const QUIET_LOAD_MAX: u64 = 50 * ENTRY_LOAD;
/// A compaction that can wait first watches the load for this long, which is half the time between two looks.
const WATCH: Duration = Duration::from_secs(5);

/// What decides when the state is next compacted.
#[derive(Default)]
pub(crate) struct NextCompaction {
    pub look_at: Option<Instant>,
    pub rested_at: Option<Instant>,
    pub history: SizeHistory,
    /// The bytes in use, and since when a compaction is due, if one is.
    pub due: Option<(u64, Instant)>,
    /// Set if the compaction that is due can wait.
    watch: Option<LoadWatch>,
    pub is_running: bool,
}

struct LoadWatch {
    /// When the present period began, and the replica's load until then.
    since: Instant,
    load: u64,
    has_been_quiet: bool,
}

impl NextCompaction {
    /// A measurement has found a compaction worthwhile. `load` is that of the replica since its start.
    pub(crate) fn note_due(&mut self, used: u64, is_drive_short: bool, load: u64, now: Instant) {
        self.due = Some((used, self.due.map_or(now, |(_, since)| since)));
        self.watch = (!is_drive_short).then_some(LoadWatch { since: now, load, has_been_quiet: false });
    }

    /// Call it at each tick while a compaction is due. One that can wait is called off if the replica is busy.
    pub(crate) fn note_load(&mut self, load: u64, now: Instant) {
        let Some(watch) = &mut self.watch else { return };
        if load.saturating_sub(watch.load) > QUIET_LOAD_MAX / 2 {
            (self.due, self.watch, self.history.is_put_off) = (None, None, true);
        } else if now >= watch.since + runtime::shrinkable("compaction-gain", WATCH, Duration::ZERO) {
            *watch = LoadWatch { since: now, load, has_been_quiet: true };
        }
    }

    /// The bytes in use, if the load lets a compaction begin. A replica that `is_behind` its log may only seem quiet.
    pub(crate) fn ready(&self, is_behind: bool) -> Option<u64> {
        let (used, _) = self.due?;
        self.watch.as_ref().is_none_or(|watch| watch.has_been_quiet && !is_behind).then_some(used)
    }
}

/// What a look at a state learns without reading its rows.
#[derive(Clone, Copy)]
pub(crate) struct StateSize {
    pub rows: u64,
    pub allocated_bytes: u64,
    pub applied: u64,
    pub load: u64,
}

/// What happened to a state since it was last measured.
#[derive(Clone, Copy, Default)]
pub(crate) struct SizeHistory {
    peak_rows: Option<u64>,
    /// The load up to the last look.
    load: u64,
    /// A compaction was called off. The state is measured again once it is quiet: new rows may have taken the free pages.
    is_put_off: bool,
    /// The least that the file has taken.
    least_bytes: u64,
    /// The applied index at the last measurement on a drive that was short of space.
    measured: Option<u64>,
}

impl SizeHistory {
    /// Note the present size. True if the state is to be measured now.
    ///
    /// Until it `has_rested` from the last measurement, only deletions are a reason: they have cost more than measuring what is left.
    pub(crate) fn note(
        &mut self,
        StateSize { rows, allocated_bytes, applied, load }: StateSize,
        is_drive_short: bool,
        has_rested: bool,
    ) -> bool {
        let (peak, least) = (self.peak_rows.unwrap_or(FIRST_PEAK_ROWS).max(rows), self.least_bytes.min(allocated_bytes));
        let has_shrunk = rows * 4 < peak * 3 && rows <= SMALL_ROWS_MAX;
        // Rows may have come and gone between two looks. A busy state would use the free pages again at once.
        let may_have_room = (self.is_put_off || allocated_bytes - least >= free_bytes_min().max(least / 3)) && rows <= SMALL_ROWS_MAX;
        let is_quiet = load.saturating_sub(self.load) <= QUIET_LOAD_MAX;
        let is_pressed = has_rested && is_drive_short && self.measured.replace(applied) != Some(applied);
        let is_due = has_shrunk || is_pressed || (has_rested && may_have_room && is_quiet);
        (self.peak_rows, self.least_bytes) = if is_due { (Some(rows), allocated_bytes) } else { (Some(peak), least) };
        (self.load, self.is_put_off) = (load, self.is_put_off && !is_due);
        is_due
    }

    /// Note the size of the file after a compaction.
    pub(crate) fn note_compacted(&mut self, allocated_bytes: u64) {
        self.least_bytes = allocated_bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size(rows: u64, mebibytes: u64, applied: u64) -> StateSize {
        StateSize { rows, allocated_bytes: mebibytes << 20, applied, load: applied * ENTRY_LOAD }
    }

    #[test]
    fn a_state_is_measured_when_it_has_shrunk_or_has_changed_on_a_drive_that_is_short_of_space() {
        let mut history = SizeHistory::default();
        assert_eq!(
            [5, 5, 1000, 800, 700, 700].map(|rows| history.note(size(rows, 0, 1), false, false)),
            [true, false, false, false, true, false]
        );
        assert_eq!([1, 1, 2].map(|applied| history.note(size(700, 0, applied), true, true)), [true, false, true]);
        assert_eq!([700, 5].map(|rows| history.note(size(rows, 0, 3), true, false)), [false, true], "only deletions end its rest");
    }

    #[test]
    fn a_state_that_was_filled_and_emptied_between_two_looks_is_measured_once_it_is_quiet() {
        let mut history = SizeHistory::default();
        assert!(history.note(size(5, 40, 1), false, true));
        history.note_compacted(1 << 20);
        assert_eq!([5000, 5001, 5002].map(|applied| history.note(size(5, 40, applied), false, true)), [false, true, false]);
    }

    #[test]
    #[cfg(not(madsim))]
    fn only_a_drive_that_is_short_of_space_has_a_busy_or_lagging_state_compacted() {
        let ready = |is_drive_short: bool, load: u64, is_behind: bool| {
            let (mut next, now) = (NextCompaction::default(), runtime::time::now());
            next.note_due(1, is_drive_short, 0, now);
            next.note_load(load, now + WATCH);
            next.ready(is_behind).is_some()
        };
        assert!(ready(false, 0, false) && ready(true, QUIET_LOAD_MAX, true));
        assert!(!ready(false, QUIET_LOAD_MAX, false) && !ready(false, 0, true));
    }
}
