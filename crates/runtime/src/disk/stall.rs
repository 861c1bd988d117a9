//! [`PendingCalls`]: tells a drive that stands still from one that is busy.
//!
//! Always holds: only a sync that ends proves that a drive works. Other calls may be served by the page cache, or by a disk that reads
//! but no longer writes. So they only slow the count down, and every hang shows in bounded time.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::ticks::{STALLED_AFTER, TICK};

/// What a hard disk needs to reach a run of written bytes.
const SEEK: Duration = Duration::from_millis(8);
/// What it needs for a byte on its inner tracks: 100 MB/s.
const BYTE_NANOS: u64 = 10;
/// The most that a drive's own pace explains: 1 MB/s.
const BYTE_NANOS_MAX: u64 = 1000;
/// A smaller sync shows the drive's latency, not its pace.
const PACED_BYTES_MIN: u64 = 1 << 20;
/// The most time that calls get for their bytes and seeks.
const ALLOWANCE_MAX: Duration = Duration::from_secs(15);

/// The calls to a drive that have not returned, the oldest first. At most one for each thread.
#[derive(Default)]
pub(super) struct PendingCalls {
    calls: Vec<PendingCall>,
    last_id: u64,
}

#[derive(Default)]
struct PendingCall {
    id: u64,
    age_s: u64,
    /// Since it began, or since a sync ended.
    ticks: u32,
    /// The part of that time in which the drive served other calls; at most three quarters.
    excused: Duration,
    /// How long its bytes and seeks may keep the whole drive busy.
    allowance: Duration,
}

impl PendingCall {
    /// The first tick may come at once, so it does not count.
    fn waited(&self) -> Duration {
        TICK * self.ticks.saturating_sub(1)
    }
}

impl PendingCalls {
    /// Returns the id for [`end`](Self::end).
    pub(super) fn begin(&mut self, allowance: Duration) -> u64 {
        // A checkpoint must not hide a stall that began before it.
        let allowance = if allowance.is_zero() || self.stall() < STALLED_AFTER { allowance } else { Duration::ZERO };
        self.last_id += 1;
        self.calls.push(PendingCall { id: self.last_id, allowance, ..PendingCall::default() });
        self.last_id
    }

    pub(super) fn end(&mut self, id: u64, took: Duration) {
        self.calls.retain(|call| call.id != id);
        for call in self.calls.iter_mut().filter(|call| call.ticks > 1) {
            call.excused = (call.excused + took).min(call.waited() * 3 / 4);
        }
    }

    /// A sync has succeeded.
    pub(super) fn note_progress(&mut self) {
        self.calls.iter_mut().for_each(|call| (call.ticks, call.excused) = (0, Duration::ZERO));
    }

    pub(super) fn count_tick(&mut self) {
        self.calls.iter_mut().for_each(|call| call.ticks = call.ticks.saturating_add(1));
    }

    pub(super) fn count_second(&mut self) {
        self.calls.iter_mut().for_each(|call| call.age_s += 1);
    }

    pub(super) fn count(&self) -> u32 {
        self.calls.len() as u32
    }

    pub(super) fn oldest_s(&self) -> u64 {
        self.calls.first().map_or(0, |call| call.age_s)
    }

    /// The longest wait of a call that the drive's other work does not explain, to the nearest tick.
    pub(super) fn stall(&self) -> Duration {
        let allowances: Duration = self.calls.iter().map(|call| call.allowance).sum();
        let longest = self.calls.iter().map(|call| call.waited() - call.excused).max();
        let unexplained = longest.unwrap_or_default().saturating_sub(allowances.min(ALLOWANCE_MAX));
        TICK * unexplained.div_duration_f64(TICK).round() as u32
    }
}

/// The time that a drive needs for a byte. The default is that of a hard disk, and no drive is expected to be faster.
///
/// A throttled volume needs over a second for a few shards. If that counted as a stall, gateways would write those blobs again elsewhere,
/// and so stall the next drives.
#[derive(Default)]
pub(super) struct Pace {
    /// Of the latest large syncs, the newest first.
    byte_nanos: [u64; 3],
}

impl Pace {
    /// The sync of `work` has succeeded after `took`.
    pub(super) fn learn(&mut self, work: SyncWork, took: Duration) {
        if work.bytes >= PACED_BYTES_MIN {
            self.byte_nanos.rotate_right(1);
            self.byte_nanos[0] = (work.writing + took).saturating_sub(work.seeking).as_nanos() as u64 / work.bytes;
        }
    }

    /// How long the drive may take to read or write so many bytes in a row.
    pub(super) fn transfer_time(&self, bytes: u64) -> Duration {
        // The median: one sync may have hung, or have found its bytes flushed by another.
        let mut sorted = self.byte_nanos;
        sorted.sort_unstable();
        Duration::from_nanos(bytes.saturating_mul(sorted[1].clamp(BYTE_NANOS, BYTE_NANOS_MAX)))
    }

    /// How long the sync of `work` may take.
    pub(super) fn sync_time(&self, work: SyncWork) -> Duration {
        work.seeking + self.transfer_time(work.bytes)
    }
}

/// What one sync makes durable.
#[derive(Clone, Copy)]
pub(super) struct SyncWork {
    bytes: u64,
    /// What its seeks may take.
    seeking: Duration,
    /// What its uncached writes have taken. A drive without a write cache spends its time there.
    writing: Duration,
}

/// What was written to a file since its last sync began.
#[derive(Default)]
pub(super) struct UnsyncedWrites {
    end: AtomicU64,
    runs: AtomicU64,
    bytes: AtomicU64,
    writing_nanos: AtomicU64,
}

impl UnsyncedWrites {
    pub(super) fn note(&self, offset: u64, bytes: usize) {
        if self.end.swap(offset.saturating_add(bytes as u64), Ordering::Relaxed) != offset {
            self.runs.fetch_add(1, Ordering::Relaxed);
        }
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// An uncached write has succeeded after `took`.
    pub(super) fn note_time(&self, took: Duration) {
        self.writing_nanos.fetch_add(took.as_nanos() as u64, Ordering::Relaxed);
    }

    /// Forgets them, as their sync begins. No drive needs longer for a seek than for its usual sync.
    pub(super) fn take(&self, usual_sync: Option<Duration>) -> SyncWork {
        let runs = u32::try_from(self.runs.swap(0, Ordering::Relaxed)).unwrap_or(u32::MAX);
        SyncWork {
            bytes: self.bytes.swap(0, Ordering::Relaxed),
            seeking: usual_sync.map_or(SEEK, |usual| usual.min(SEEK)) * runs,
            writing: Duration::from_nanos(self.writing_nanos.swap(0, Ordering::Relaxed)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// When a call that never ends makes its drive stalled, in rounded seconds, if `beside` happens at each tick.
    fn stalled_at(allowance: Duration, beside: impl Fn(&mut PendingCalls)) -> Option<u32> {
        let mut calls = PendingCalls::default();
        calls.begin(allowance);
        let ticks = (0..400).find(|_| {
            calls.count_tick();
            beside(&mut calls);
            calls.stall() >= STALLED_AFTER
        })?;
        calls.begin(ALLOWANCE_MAX);
        assert!(calls.stall() >= STALLED_AFTER, "a later checkpoint hides nothing");
        Some((ticks + 2) / 4)
    }

    #[test]
    fn only_syncs_prove_progress_and_cached_reads_excuse_next_to_nothing() {
        let read = |took| {
            move |calls: &mut PendingCalls| {
                let id = calls.begin(Duration::ZERO);
                calls.end(id, took);
            }
        };
        assert_eq!(stalled_at(Duration::ZERO, read(Duration::from_micros(100))), Some(1));
        assert_eq!(stalled_at(Duration::ZERO, read(TICK)), Some(4));
        assert_eq!(stalled_at(Duration::ZERO, PendingCalls::note_progress), None);
    }

    #[test]
    fn a_sync_gets_time_for_its_seeks_up_to_a_limit() {
        let writes = UnsyncedWrites::default();
        let allowance = |pages: u64, stride: u64, usual_sync_us| {
            (0..pages).for_each(|page| writes.note(page * stride, 4096));
            stalled_at(Pace::default().sync_time(writes.take(Some(Duration::from_micros(usual_sync_us)))), |_| {})
        };
        assert_eq!(allowance(1000, 8192, 30_000), Some(9), "a checkpoint on a hard disk");
        assert_eq!(allowance(9000, 8192, 30_000), Some(16));
        assert_eq!(allowance(1000, 4096, 30_000), Some(1), "appends");
        assert_eq!(allowance(1000, 8192, 200), Some(1), "an SSD");
    }

    #[test]
    fn a_steadily_slow_drive_gets_time_for_its_bytes() {
        // Each earlier sync has its bytes, and the seconds of its write and of itself.
        let after = |syncs: &[(usize, u64, u64)]| {
            let mut pace = Pace::default();
            let writes = UnsyncedWrites::default();
            for &(bytes, write_s, sync_s) in syncs {
                writes.note(0, bytes);
                writes.note_time(Duration::from_secs(write_s));
                pace.learn(writes.take(None), Duration::from_secs(sync_s));
            }
            stalled_at(pace.transfer_time(4_000_000), |_| {})
        };
        assert_eq!(after(&[(2_000_000, 0, 1), (2_000_000, 1, 0)]), Some(3));
        assert_eq!(after(&[(2_000_000, 0, 60)]), Some(1), "one hang");
        assert_eq!(after(&[(2_000_000, 0, 60); 3]), Some(5), "the slowest pace");
        assert_eq!(after(&[(4096, 0, 1); 3]), Some(1), "latency");
    }
}
