//! [`HardDisk`]: the time that a moving head adds to the operations of a simulated drive, and the page cache that saves it.
//!
//! Invariants:
//! - It holds page numbers and no bytes. So it changes how long an operation takes, and never its result.
//! - Each file is contiguous, and a full seek away from every other.
//! - The cache holds at most its size in clean pages, and as many dirty ones.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::{Duration, Instant};

use super::pages::PAGE_BYTES;

/// A seek, with the wait for the sector.
const SEEK: Duration = Duration::from_millis(8);
/// The seek to a run of dirty pages. It is shorter, because writes are sorted.
const RUN_SEEK: Duration = Duration::from_millis(4);
/// A page passes the head in this time: 150 MB/s.
const PAGE_NANOS: u64 = PAGE_BYTES * 1000 / 150;
/// A read that follows two cached pages counts as sequential, and fetches at least so many: 128 KiB, as on Linux.
const READ_AHEAD_PAGES: u64 = 32;
/// A sync lets other operations take their turn after about this time.
const TURN: Duration = Duration::from_millis(50);

/// A file's number, and a page of it.
type Page = (u64, u64);

pub(super) struct HardDisk {
    cache_pages: usize,
    /// Clean pages in two generations. When `recent` has half of the cache, it replaces `older`.
    recent: BTreeSet<Page>,
    older: BTreeSet<Page>,
    dirty: BTreeSet<Page>,
    /// The page that passes the head next.
    head: Page,
    /// The head has served all that is queued by this time.
    free_at: Option<Instant>,
    /// All work that was queued.
    work: Duration,
}

impl HardDisk {
    pub(super) fn new(cache_bytes: u64) -> HardDisk {
        let cache_pages = usize::try_from(cache_bytes / PAGE_BYTES).expect("64 bits");
        HardDisk {
            cache_pages,
            recent: BTreeSet::new(),
            older: BTreeSet::new(),
            dirty: BTreeSet::new(),
            head: (0, 0),
            free_at: None,
            work: Duration::ZERO,
        }
    }

    /// Empties the cache and the queue.
    pub(super) fn reboot(&mut self) {
        *self = HardDisk::new(self.cache_pages as u64 * PAGE_BYTES);
    }

    /// Queues `work` for the head; returns when it ends.
    pub(super) fn queue(&mut self, now: Instant, work: Duration) -> Instant {
        self.work += work;
        *self.free_at.insert(self.free_at.map_or(now, |at| at.max(now)) + work)
    }

    /// The work that the head has done by `now`.
    pub(super) fn busy_time(&self, now: Instant) -> Duration {
        self.work.saturating_sub(self.free_at.unwrap_or(now).saturating_duration_since(now))
    }

    /// The head's work for a read: zero if all of it is cached.
    pub(super) fn read(&mut self, file: u64, bytes: Range<u64>) -> Duration {
        let (mut wanted, mut work) = (pages(bytes), Duration::ZERO);
        if let Some(first) = wanted.clone().find(|page| !self.holds((file, *page))) {
            if first >= 2 && self.holds((file, first - 1)) && self.holds((file, first - 2)) {
                wanted.end = wanted.end.max(first + READ_AHEAD_PAGES);
            }
            // A short gap passes under the head sooner than a seek ends.
            let gap = first.checked_sub(self.head.1).filter(|_| self.head.0 == file);
            work = gap.map_or(SEEK, |gap| transfer(gap).min(SEEK)) + transfer(wanted.end - first);
            self.head = (file, wanted.end);
        }
        wanted.for_each(|page| self.keep((file, page)));
        work
    }

    /// The head's work for a write: zero, unless too many pages are dirty.
    pub(super) fn write(&mut self, file: u64, bytes: Range<u64>) -> Duration {
        self.dirty.extend(pages(bytes).map(|page| (file, page)));
        let mut work = Duration::ZERO;
        while self.dirty.len() > self.cache_pages
            && let Some((file, _)) = self.dirty.first()
        {
            work += self.write_back(*file, &mut (0..u64::MAX));
        }
        work
    }

    /// The pages that a sync of `file` has to look at.
    pub(super) fn dirty_span(&self, file: u64) -> Range<u64> {
        0..self.dirty.range((file, 0)..(file + 1, 0)).next_back().map_or(0, |(_, page)| page + 1)
    }

    /// One turn of a sync: writes dirty pages from the start of `span`, which shrinks. Zero if it had none.
    pub(super) fn write_back(&mut self, file: u64, span: &mut Range<u64>) -> Duration {
        let mut work = Duration::ZERO;
        while work < TURN
            && let Some(page) = self.dirty.range((file, span.start)..(file, span.end)).next().copied()
        {
            // Even an append waits for its sector to come round.
            let begins_run = work.is_zero() || page != self.head;
            work += transfer(1) + if begins_run { RUN_SEEK } else { Duration::ZERO };
            self.dirty.remove(&page);
            self.keep(page);
            span.start = page.1 + 1;
            self.head = (file, span.start);
        }
        work
    }

    /// The head's work for the sync of a folder: one write to the journal.
    pub(super) fn write_journal(&mut self) -> Duration {
        self.head = (0, 0);
        RUN_SEEK
    }

    /// Drops the clean pages of a range.
    pub(super) fn forget(&mut self, file: u64, bytes: Range<u64>) {
        let Range { start, end } = pages(bytes);
        for generation in [&mut self.recent, &mut self.older] {
            while let Some(page) = generation.range((file, start)..(file, end)).next().copied() {
                generation.remove(&page);
            }
        }
    }

    fn holds(&self, page: Page) -> bool {
        self.recent.contains(&page) || self.older.contains(&page) || self.dirty.contains(&page)
    }

    fn keep(&mut self, page: Page) {
        self.recent.insert(page);
        if self.recent.len() * 2 >= self.cache_pages {
            self.older = std::mem::take(&mut self.recent);
        }
    }
}

fn pages(bytes: Range<u64>) -> Range<u64> {
    if bytes.is_empty() { 0..0 } else { bytes.start / PAGE_BYTES..bytes.end.div_ceil(PAGE_BYTES) }
}

fn transfer(pages: u64) -> Duration {
    Duration::from_nanos(pages.saturating_mul(PAGE_NANOS))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(number: u64) -> Range<u64> {
        number * PAGE_BYTES..(number + 1) * PAGE_BYTES
    }

    #[test]
    fn a_read_seeks_unless_it_is_cached_or_just_ahead() {
        let mut disk = HardDisk::new(1 << 20);
        assert_eq!(disk.read(1, page(10)), SEEK + transfer(1));
        assert_eq!(disk.read(1, page(10)), Duration::ZERO);
        assert_eq!(disk.read(1, page(20)), transfer(10));
        assert_eq!(disk.read(1, page(15)), SEEK + transfer(1));
        assert_eq!(disk.read(2, page(16)), SEEK + transfer(1));
        assert_eq!(disk.read(2, page(17)), transfer(1));
        assert_eq!(disk.read(2, page(18)), transfer(READ_AHEAD_PAGES));
    }

    #[test]
    fn a_page_leaves_the_cache_by_a_reboot_by_request_and_by_pressure() {
        let ways: [fn(&mut HardDisk); 3] = [HardDisk::reboot, |disk| disk.forget(1, 0..u64::MAX), |disk| _ = disk.read(2, 0..1 << 20)];
        for evict in ways {
            let mut disk = HardDisk::new(1 << 20);
            disk.read(1, page(10));
            evict(&mut disk);
            assert_eq!(disk.read(1, page(10)), SEEK + transfer(1));
        }
    }

    #[test]
    fn a_sync_pays_for_each_dirty_run_and_a_write_only_for_an_overfull_cache() {
        let mut disk = HardDisk::new(1 << 20);
        assert!([7, 3, 4, 3].into_iter().all(|number| disk.write(1, page(number)).is_zero()));
        let mut span = disk.dirty_span(1);
        assert_eq!(disk.write_back(1, &mut span), RUN_SEEK * 2 + transfer(3));
        assert!(span.is_empty() && disk.dirty_span(1).is_empty() && disk.read(1, page(7)).is_zero());
        assert_eq!(disk.write(1, 0..2 << 20), RUN_SEEK + transfer(512));
    }
}
