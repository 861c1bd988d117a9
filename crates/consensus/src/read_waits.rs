//! How long applies wait for pages that no cache holds. On a hard disk those seeks limit a group's writes, and `status` advises SSDs.

use protocol::DriveId;
use redb::{BackendError, StorageBackend};
use runtime::time::{self, Instant};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A quicker read came from the kernel's cache or from an SSD, and does not count.
const SEEK_MIN: Duration = Duration::from_millis(2);
/// Waits are averaged over this time at least.
const WINDOW: Duration = Duration::from_secs(60);

/// Sums the slow reads of one state while it is on.
#[derive(Debug, Default)]
pub(crate) struct ReadTimer {
    is_on: AtomicBool,
    waited_us: AtomicU64,
}

impl ReadTimer {
    /// The result of `work`, and the time of the slow reads that began meanwhile. Those of queries count too: they share the disk's head.
    pub(crate) fn during<T>(&self, work: impl FnOnce() -> T) -> (T, Duration) {
        self.is_on.store(true, Ordering::Relaxed);
        let result = work();
        self.is_on.store(false, Ordering::Relaxed);
        (result, Duration::from_micros(self.waited_us.swap(0, Ordering::Relaxed)))
    }
}

/// A storage that reports its reads to a timer.
#[derive(Debug)]
pub(crate) struct TimedStorage<B> {
    pub inner: B,
    pub timer: Arc<ReadTimer>,
}

impl<B: StorageBackend> StorageBackend for TimedStorage<B> {
    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let begun = self.timer.is_on.load(Ordering::Relaxed).then(time::now);
        self.inner.read(offset, out)?;
        if let Some(took) = begun.map(time::since).filter(|took| *took >= SEEK_MIN) {
            self.timer.waited_us.fetch_add(took.as_micros() as u64, Ordering::Relaxed);
        }
        Ok(())
    }

    fn len(&self) -> Result<u64, BackendError> {
        self.inner.len()
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.inner.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.inner.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.inner.write(offset, data)
    }

    fn close(&self) -> Result<(), BackendError> {
        self.inner.close()
    }
}

/// The recent waits on each drive of a node.
#[derive(Default)]
pub(crate) struct ReadWaits(Mutex<BTreeMap<DriveId, WaitWindow>>);

struct WaitWindow {
    begun: Instant,
    waited: Duration,
    /// The waits of the window before, as a share of its length.
    last_percent: u64,
}

impl ReadWaits {
    pub(crate) fn note(&self, drive: DriveId, waited: Duration, now: Instant) {
        let mut windows = self.0.lock().expect("no holder panics");
        let window = windows.entry(drive).or_insert(WaitWindow { begun: now, waited: Duration::ZERO, last_percent: 0 });
        window.waited += waited;
        let length = now.saturating_duration_since(window.begun);
        if length >= WINDOW {
            // Several replicas may wait at once.
            let last_percent = (window.waited.as_millis() * 100 / length.as_millis()).min(100) as u64;
            *window = WaitWindow { begun: now, waited: Duration::ZERO, last_percent };
        }
    }

    /// See [`Host::read_wait_percents`](crate::Host::read_wait_percents).
    pub(crate) fn percents(&self, now: Instant) -> BTreeMap<DriveId, u64> {
        let windows = self.0.lock().expect("no holder panics");
        let recent = windows.iter().filter(|(_, window)| now < window.begun + WINDOW * 2);
        recent.map(|(drive, window)| (*drive, window.last_percent)).collect()
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    #[test]
    fn waits_show_after_a_whole_window_and_lapse_when_they_end() {
        let waits = ReadWaits::default();
        let begun = time::now();
        waits.note(DriveId(1), WINDOW / 4, begun);
        assert_eq!(waits.percents(begun)[&DriveId(1)], 0);
        waits.note(DriveId(1), WINDOW / 4, begun + WINDOW);
        assert_eq!(waits.percents(begun + WINDOW)[&DriveId(1)], 50);
        assert!(waits.percents(begun + WINDOW * 3).is_empty());
    }
}
