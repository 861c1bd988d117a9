//! When a replica's state is measured and compacted. Pure.
//!
//! Measuring reads every row, so it needs a reason. Compacting stops the replica's applies and queries for a time that grows with its rows.
//! So a large state is compacted only if its drive is short of space; until then its own new rows reuse the free pages.

use runtime::time::Instant;

/// Fewer free bytes are left in a file.
pub(crate) const FREE_BYTES_MIN: u64 = 1 << 20;
/// A state with at most so many bytes in use is compacted in about a second.
pub(crate) const SMALL_BYTES_MAX: u64 = 64 << 20;
/// No state with more rows is small.
const SMALL_ROWS_MAX: u64 = SMALL_BYTES_MAX / 128;
/// The peak that is assumed at a start, so that a state which was emptied before it is measured.
const FIRST_PEAK_ROWS: u64 = 10_000;

/// What decides when the state is next compacted.
#[derive(Default)]
pub(crate) struct NextCompaction {
    pub look_at: Option<Instant>,
    pub history: SizeHistory,
    /// The bytes in use, and since when a compaction is due, if one is.
    pub due: Option<(u64, Instant)>,
    pub is_running: bool,
}

/// What happened to a state since it was last measured.
#[derive(Clone, Copy, Default)]
pub(crate) struct SizeHistory {
    peak_rows: Option<u64>,
    /// The applied index at the last measurement on a drive that was short of space.
    measured: Option<u64>,
}

impl SizeHistory {
    /// Note the present state. True if it is to be measured now.
    pub fn note(&mut self, rows: u64, applied: u64, is_drive_short: bool) -> bool {
        let peak = self.peak_rows.unwrap_or(FIRST_PEAK_ROWS).max(rows);
        let has_shrunk = rows * 4 < peak * 3 && rows <= SMALL_ROWS_MAX;
        let is_due = if is_drive_short { self.measured.replace(applied) != Some(applied) } else { has_shrunk };
        self.peak_rows = Some(if is_due { rows } else { peak });
        is_due
    }
}

/// Whether a file that takes `allocated` bytes for `used` bytes of rows is compacted.
pub(crate) fn is_worth_compacting(allocated: u64, used: u64, is_drive_short: bool) -> bool {
    allocated.saturating_sub(used) >= FREE_BYTES_MIN.max(used / 3) && (is_drive_short || used <= SMALL_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_is_measured_when_it_has_shrunk_or_has_changed_on_a_drive_that_is_short_of_space() {
        let mut history = SizeHistory::default();
        assert_eq!([5, 5, 1000, 800, 700, 700].map(|rows| history.note(rows, 1, false)), [true, false, false, false, true, false]);
        assert_eq!([1, 1, 2].map(|applied| history.note(700, applied, true)), [true, false, true]);
    }

    #[test]
    fn a_large_state_is_compacted_only_on_a_drive_that_is_short_of_space() {
        let worth = |allocated: u64, used: u64| [false, true].map(|is_short| is_worth_compacting(allocated << 20, used << 20, is_short));
        assert_eq!([worth(900, 1), worth(900, 400), worth(900, 800)], [[true, true], [false, true], [false, false]]);
    }
}
