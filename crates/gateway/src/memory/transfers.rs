//! Transfers that hold memory while their clients set the pace, and which of them must release it for waiting requests.
//!
//! Always holds: while no request waits, a client may be as slow as [`crate::http::Limits`] allow. When one waits, the slowest transfers
//! first release what they can spare, and continue. Only if that is not enough are transfers ended, slowest first. None as fast as
//! [`PACE_LEAST`] is ended.

use super::share::Share;
use runtime::sync::Notify;
use runtime::time::{self, Instant};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

/// Below this many bytes a second a transfer can be ended for others.
pub(crate) const PACE_LEAST: u64 = 64 << 10;
/// Below this many bytes a second a transfer is asked for memory that it can do without.
pub(crate) const PACE_EASY: u64 = 1 << 20;
/// A pace is judged over at least so long before a transfer ends for it.
pub(crate) const PERIOD: Duration = Duration::from_secs(1);
/// Shortest interval between two calls for memory of one share, across all waiting requests.
const RELIEF_EVERY: Duration = Duration::from_millis(40);

/// A transfer in progress, as seen by requests that wait for memory.
pub(crate) trait Transfer: Send + Sync {
    fn share(&self) -> Share;

    /// Recent bytes per second while the client set the pace. `None` if not known yet.
    fn pace(&self) -> Option<u64>;

    /// The same over at least [`PERIOD`].
    fn steady_pace(&self) -> Option<u64>;

    /// Bytes that it was asked for and has not given back yet.
    fn owed(&self) -> usize;

    /// Release spare memory, now or soon. Returns the number of bytes.
    fn give_back(&self) -> usize;

    /// End the transfer. Returns the number of bytes that this releases.
    fn end(&self) -> usize;
}

/// All transfers of a gateway.
#[derive(Default)]
pub(crate) struct Transfers(Mutex<List>);

#[derive(Default)]
struct List {
    transfers: Vec<Weak<dyn Transfer>>,
    /// When memory of each share was last called for.
    asked: BTreeMap<Share, Instant>,
}

impl Transfers {
    pub(crate) fn enter(&self, transfer: Weak<dyn Transfer>) {
        let mut list = self.lock();
        // Drop finished transfers, rarely enough to be cheap.
        if list.transfers.len() == list.transfers.capacity() {
            list.transfers.retain(|transfer| transfer.strong_count() > 0);
        }
        list.transfers.push(transfer);
    }

    /// Waiting requests need `wanted` more bytes of `share` than are free.
    pub(crate) fn relieve(&self, share: Share, wanted: usize) {
        let present: Vec<Arc<dyn Transfer>> = {
            let mut list = self.lock();
            if list.asked.get(&share).is_some_and(|asked| time::since(*asked) < RELIEF_EVERY) {
                return;
            }
            list.asked.insert(share, time::now());
            list.transfers.retain(|transfer| transfer.strong_count() > 0);
            list.transfers.iter().filter_map(Weak::upgrade).filter(|transfer| share.gains_from(transfer.share())).collect()
        };
        let mut expected: usize = present.iter().map(|transfer| transfer.owed()).sum();
        let mut slow: Vec<(u64, Arc<dyn Transfer>)> = present
            .into_iter()
            .filter(|transfer| transfer.owed() == 0)
            .filter_map(|transfer| transfer.pace().filter(|pace| *pace < PACE_EASY).map(|pace| (pace, transfer)))
            .collect();
        slow.sort_by_key(|(pace, _)| *pace);
        let owed_before = expected;
        for (_, transfer) in &slow {
            if expected >= wanted {
                return;
            }
            expected += transfer.give_back();
        }
        // End nothing while others still give back. If that is not enough, the waiting request calls again.
        if expected > owed_before {
            return;
        }
        for (_, transfer) in &slow {
            if expected >= wanted {
                return;
            }
            if transfer.owed() == 0 && transfer.steady_pace().is_some_and(|pace| pace < PACE_LEAST) {
                runtime::probe!("slow-transfer-ended");
                expected += transfer.end();
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, List> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

/// Throughput while the client sets the pace: over the last whole period, or the current one if that is faster.
#[derive(Debug)]
pub(crate) struct Pace {
    period: Duration,
    /// Since when the client decides, if it does.
    since: Option<Instant>,
    /// How long it decided before that in the present period.
    before: Duration,
    bytes: u64,
    last: Option<u64>,
}

impl Pace {
    /// The client does not decide yet.
    pub(crate) fn over(period: Duration) -> Pace {
        Pace { period, since: None, before: Duration::ZERO, bytes: 0, last: None }
    }

    /// From now on the client decides.
    pub(crate) fn resume(&mut self) {
        self.since.get_or_insert_with(time::now);
    }

    /// What comes now is not up to the client.
    pub(crate) fn pause(&mut self) {
        self.turn();
        self.before = self.judged();
        self.since = None;
    }

    pub(crate) fn progress(&mut self, bytes: usize) {
        self.turn();
        self.bytes += bytes as u64;
    }

    pub(crate) fn judge(&mut self) -> Option<u64> {
        self.turn();
        self.last.map(|last| last.max(self.bytes * 1000 / self.period.as_millis() as u64))
    }

    fn judged(&self) -> Duration {
        self.before + self.since.map_or(Duration::ZERO, time::since)
    }

    fn turn(&mut self) {
        let elapsed = self.judged();
        if elapsed >= self.period {
            self.last = Some(self.bytes * 1000 / elapsed.as_millis().max(1) as u64);
            (self.before, self.bytes) = (Duration::ZERO, 0);
            self.since = self.since.map(|_| time::now());
        }
    }
}

/// The pace at which a request's body arrives, counted before anything of it is decoded: a signed chunk may be long on its way.
#[derive(Debug)]
pub(crate) struct Arrival(Mutex<Pace>);

impl Default for Arrival {
    fn default() -> Arrival {
        Arrival(Mutex::new(Pace::over(PERIOD)))
    }
}

impl Arrival {
    /// `bytes` have come.
    pub(crate) fn progress(&self, bytes: usize) {
        self.lock().progress(bytes);
    }

    /// Await a delay that is not the client's, while an [`Upload`] is being filled.
    pub(crate) async fn excuse(&self, delay: impl Future<Output = ()>) {
        self.lock().pause();
        delay.await;
        self.lock().resume();
    }

    fn lock(&self) -> MutexGuard<'_, Pace> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

/// Memory that an upload is filling.
pub(crate) struct Upload {
    share: Share,
    /// All that is held for it.
    bytes: usize,
    /// It can go on with a blob that ends where it is.
    can_stop: AtomicBool,
    /// Nothing more is to come: what is held goes back without its client.
    is_filled: AtomicBool,
    arrival: Arc<Arrival>,
    owed: AtomicUsize,
    asked: Notify,
}

impl Upload {
    /// From now on the client decides how long `bytes` are held.
    pub(crate) fn new(share: Share, bytes: usize, arrival: Arc<Arrival>) -> Upload {
        arrival.lock().resume();
        Upload {
            share,
            bytes,
            can_stop: AtomicBool::new(false),
            is_filled: AtomicBool::new(false),
            arrival,
            owed: AtomicUsize::new(0),
            asked: Notify::new(),
        }
    }

    /// From now on it could stop, or not.
    pub(crate) fn set_can_stop(&self, can_stop: bool) {
        self.can_stop.store(can_stop, Ordering::Relaxed);
    }

    /// The blob is full and now holds `bytes`. If the memory was called for, it counts as owed until this is dropped.
    pub(crate) fn filled(&self, bytes: usize) {
        if !self.is_filled.swap(true, Ordering::Relaxed) {
            self.arrival.lock().pause();
        }
        self.owed.fetch_min(bytes, Ordering::Relaxed);
    }

    /// Ready when the memory is wanted elsewhere.
    pub(crate) async fn asked(&self) {
        self.asked.notified().await;
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        self.filled(0);
    }
}

impl Transfer for Upload {
    fn share(&self) -> Share {
        self.share
    }

    fn pace(&self) -> Option<u64> {
        if self.is_filled.load(Ordering::Relaxed) { None } else { self.arrival.lock().judge() }
    }

    fn steady_pace(&self) -> Option<u64> {
        self.pace()
    }

    fn owed(&self) -> usize {
        self.owed.load(Ordering::Relaxed)
    }

    fn give_back(&self) -> usize {
        if self.can_stop.load(Ordering::Relaxed) { self.end() } else { 0 }
    }

    fn end(&self) -> usize {
        self.owed.store(self.bytes, Ordering::Relaxed);
        self.asked.notify_one();
        self.bytes
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use runtime::process::block_on;

    fn enter(transfers: &Transfers, share: Share, can_stop: bool) -> Arc<Upload> {
        let upload = Arc::new(Upload::new(share, 100, Arc::default()));
        upload.set_can_stop(can_stop);
        let entered: Arc<dyn Transfer> = upload.clone();
        transfers.enter(Arc::downgrade(&entered));
        upload
    }

    #[test]
    fn the_slowest_give_way_and_only_as_many_as_are_needed() {
        block_on(async {
            let transfers = Transfers::default();
            let uploads: Vec<_> = (0..4).map(|_| enter(&transfers, Share::Large, false)).collect();
            let other = enter(&transfers, Share::Small, false);
            transfers.relieve(Share::Large, 100);
            assert!(uploads.iter().all(|upload| upload.owed() == 0), "judged before a pace can be told");
            time::sleep(PERIOD).await;
            uploads[0].arrival.progress(500 << 10);
            uploads[1].arrival.progress(1 << 10);
            uploads[3].arrival.progress(2 << 10);
            transfers.relieve(Share::Large, 150);
            let owed: Vec<usize> = uploads.iter().map(|upload| upload.owed()).collect();
            assert_eq!(owed, [0, 100, 100, 0]);
            time::sleep(RELIEF_EVERY).await;
            transfers.relieve(Share::Large, 1000);
            let owed: Vec<usize> = uploads.iter().map(|upload| upload.owed()).collect();
            assert_eq!(owed, [0, 100, 100, 100], "one that is fast enough is never ended");
            assert_eq!(other.owed(), 0);
        });
    }

    #[test]
    fn nobody_is_ended_while_others_can_do_with_less() {
        block_on(async {
            let transfers = Transfers::default();
            let silent = enter(&transfers, Share::Large, false);
            let slow = enter(&transfers, Share::Large, true);
            time::sleep(PERIOD).await;
            slow.arrival.progress(100 << 10);
            transfers.relieve(Share::Large, 100);
            assert_eq!((silent.owed(), slow.owed()), (0, 100));
        });
    }

    #[test]
    fn a_client_that_thinks_and_then_sends_is_not_slow() {
        block_on(async {
            let mut pace = Pace::over(PERIOD);
            pace.resume();
            time::sleep(PERIOD).await;
            pace.progress(PACE_EASY as usize);
            assert_eq!(pace.judge(), Some(PACE_EASY));
        });
    }

    #[test]
    fn a_stall_is_forgotten_also_where_each_step_is_short() {
        block_on(async {
            let period = Duration::from_millis(100);
            let mut pace = Pace::over(period);
            pace.resume();
            time::sleep(2 * period).await;
            assert_eq!(pace.judge(), Some(0));
            for _ in 0..4 {
                pace.resume();
                time::sleep(period * 2 / 5).await;
                pace.progress(100 << 10);
                pace.pause();
                // Nothing is there that the client could take.
                time::sleep(period).await;
            }
            assert!(pace.judge().is_some_and(|pace| pace > PACE_EASY), "{pace:?}");
        });
    }

    #[test]
    fn those_who_wait_for_one_share_do_not_keep_others_from_asking() {
        block_on(async {
            let transfers = Transfers::default();
            let large = enter(&transfers, Share::Large, false);
            time::sleep(PERIOD).await;
            transfers.relieve(Share::Small, 100);
            transfers.relieve(Share::Large, 100);
            assert_eq!(large.owed(), 100);
        });
    }

    #[test]
    fn what_is_owed_counts_until_it_is_back() {
        block_on(async {
            let transfers = Transfers::default();
            let [first, second] = [0; 2].map(|_| enter(&transfers, Share::Large, true));
            time::sleep(PERIOD).await;
            transfers.relieve(Share::Large, 100);
            let owing = |uploads: &[&Upload]| uploads.iter().filter(|upload| upload.owed() > 0).count();
            assert_eq!(owing(&[&first, &second]), 1);
            let (asked, other) = if first.owed() > 0 { (first, second) } else { (second, first) };
            // Its blob ended where it was, and is on its way to the drives.
            asked.filled(90);
            time::sleep(RELIEF_EVERY).await;
            transfers.relieve(Share::Large, 90);
            assert_eq!((asked.owed(), other.owed()), (90, 0));
            drop(asked);
            time::sleep(RELIEF_EVERY).await;
            transfers.relieve(Share::Large, 90);
            assert_eq!(other.owed(), 100);
        });
    }
}
