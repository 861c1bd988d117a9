//! Estimates the free pages of a state's file between two measurements.
//!
//! Deleted rows leave free pages, and only a compaction returns those to the file system. A write that a full drive has refused should
//! wait for that. But measuring reads every row, so it happens only every few seconds at best. Meanwhile the applies count what they remove.
//!
//! Always holds: on a drive that is short of space, every estimate is replaced by a measurement, because each apply is a reason for one.

/// Fewer free bytes are left in a file.
const FREE_BYTES_MIN: u64 = 1 << 20;
/// A state with at most so many bytes in use is compacted in about a second.
pub(crate) const SMALL_BYTES_MAX: u64 = 64 << 20;
/// A row takes up to about this multiple of its size, because pages are half empty after a split.
pub(super) const PAGE_BYTES_PER_ROW_BYTE: u64 = 2;

pub(crate) fn free_bytes_min() -> u64 {
    runtime::shrinkable("compaction-gain", FREE_BYTES_MIN, 32 << 10)
}

/// Whether a file that takes `allocated` bytes for `used` bytes of rows is compacted.
pub(crate) fn is_worth_compacting(allocated: u64, used: u64, is_drive_short: bool) -> bool {
    allocated.saturating_sub(used) >= free_bytes_min().max(used / 3) && (is_drive_short || used <= SMALL_BYTES_MAX)
}

/// The free pages of the metadata's files on one drive.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct FreePageBytes {
    /// In files that will probably be compacted if the drive is short of space.
    pub returning: u64,
    /// In files that have too few of them for that.
    pub kept: u64,
}

/// What is known about one file.
#[derive(Clone, Copy, Default)]
pub(crate) struct FreePages {
    /// As of the last measurement or compaction.
    allocated_bytes: u64,
    free_bytes: u64,
    /// The bytes of rows that were removed since then, less what later rows have taken again.
    removed_bytes: u64,
}

impl FreePages {
    /// Notes an apply that has made the rows larger by `growth_bytes`, or smaller if that is negative.
    pub(crate) fn note_apply(&mut self, growth_bytes: i64) {
        self.removed_bytes = self.removed_bytes.saturating_add_signed(growth_bytes.saturating_neg());
    }

    /// Notes a measurement. `before` is this record from just before it began: applies go on meanwhile.
    pub(crate) fn note_measurement(&mut self, before: FreePages, allocated_bytes: u64, used_bytes: u64) {
        let removed_bytes = self.removed_bytes.saturating_sub(before.removed_bytes);
        *self = FreePages { allocated_bytes, free_bytes: allocated_bytes.saturating_sub(used_bytes), removed_bytes };
    }

    /// Adds this file to the sums of its drive. In doubt its pages count as returning: a needless wait is better than a needless refusal.
    pub(crate) fn add_to(&self, sums: &mut FreePageBytes) {
        let free_bytes_max = self.free_bytes + self.removed_bytes * PAGE_BYTES_PER_ROW_BYTE;
        let allocated_bytes = self.allocated_bytes.max(free_bytes_max);
        let is_returning = is_worth_compacting(allocated_bytes, allocated_bytes - free_bytes_max, true);
        let sum = if is_returning { &mut sums.returning } else { &mut sums.kept };
        *sum += self.free_bytes + self.removed_bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_state_is_compacted_only_on_a_drive_that_is_short_of_space() {
        let worth = |allocated: u64, used: u64| [false, true].map(|is_short| is_worth_compacting(allocated << 20, used << 20, is_short));
        assert_eq!([worth(900, 1), worth(900, 400), worth(900, 800)], [[true, true], [false, true], [false, false]]);
    }

    const MIB: u64 = 1 << 20;

    /// The MiB that are returning, and those that are kept.
    fn sums(pages: &FreePages) -> (u64, u64) {
        let mut sums = FreePageBytes::default();
        pages.add_to(&mut sums);
        (sums.returning / MIB, sums.kept / MIB)
    }

    #[test]
    fn removed_rows_count_at_once_and_until_a_measurement_has_seen_them() {
        let mut pages = FreePages::default();
        pages.note_measurement(pages, 100 * MIB, 99 * MIB);
        pages.note_apply(-(4 << 20));
        assert_eq!(sums(&pages), (0, 5));
        pages.note_apply(-(16 << 20));
        assert_eq!(sums(&pages), (21, 0), "their pages may be a quarter of the file");

        let before = pages;
        pages.note_apply(-(1 << 20));
        pages.note_measurement(before, 100 * MIB, 90 * MIB);
        assert_eq!(sums(&pages), (0, 11), "the measurement has missed the last apply");
    }

    #[test]
    fn new_rows_take_the_pages_of_removed_ones_and_earlier_rows_do_not() {
        let mut pages = FreePages::default();
        [50 << 20, -(20 << 20)].into_iter().for_each(|growth_bytes| pages.note_apply(growth_bytes));
        assert_eq!(sums(&pages), (20, 0));
        pages.note_apply(30 << 20);
        assert_eq!(sums(&pages), (0, 0));
    }
}
