//! Keeps the blobs of one direction within what links and drives carry. Excess waits in the gateway, where refusing it wastes nothing.
//!
//! A blob first joins the *backlog*, then gets its memory, and is then *in flight*.
//!
//! Always holds:
//! - A new request waits while the backlog would take [`BACKLOG_MAX`] at the measured rate. Further blobs of a request join it at once, so
//!   work that has begun can finish.
//! - A blob waits while the bytes in flight fill the *window*. One blob always fits.
//! - Both lines are first come, first served. Small blobs have their own.

use runtime::counter::{Registered, locked};
use runtime::rpc::flow::BACKLOG_MAX;
use runtime::sync::Notify;
use runtime::time::{Instant, now, timeout_at};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// The window has about the bytes that were finished in this time.
const RECENT: Duration = Duration::from_secs(2);
/// The least windows, unless they take longer than [`WINDOW_TIME_MAX`].
const LARGE_WINDOW_BYTES: usize = 16 << 20;
const SMALL_WINDOW_BYTES: usize = 4 << 20;
const WINDOW_TIME_MAX: Duration = Duration::from_secs(5);
const SMALL_BYTES_MAX: usize = 256 << 10;
/// A shorter blob counts as this long: it costs the same seeks and syncs.
const WEIGHT_BYTES_MIN: usize = 64 << 10;

/// The lanes of one direction.
pub(super) struct Throttle {
    small: Lane,
    large: Lane,
}

struct Lane {
    load: Registered<Mutex<Load>>,
    /// By [`Stage`].
    lines: [Line; 2],
}

#[derive(Default)]
struct Line {
    first: runtime::sync::Mutex<()>,
    released: Notify,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Backlog,
    Flight,
}

struct Load {
    least_window_bytes: f64,
    /// By [`Stage`].
    bytes: [usize; 2],
    waiting: [usize; 2],
    /// When the last blob ended, or the first of those in flight began.
    busy_since: Instant,
    finished: Option<FinishedWork>,
}

/// Sums that fade with age. Their ratio is the rate while there was work, so idle time does not lower it.
#[derive(Clone, Copy)]
struct FinishedWork {
    at: Instant,
    bytes: f64,
    busy_s: f64,
}

/// Bytes in the backlog or in flight, until this is dropped.
pub(super) struct Ticket<'a> {
    lane: &'a Lane,
    stage: Stage,
    bytes: usize,
}

struct Waiter<'a>(&'a Lane, Stage);

impl Default for Throttle {
    fn default() -> Throttle {
        let lane = |bytes| {
            let load = Registered::new("bytes in a throttle", Mutex::new(Load::new(bytes, now())), |load| locked(load).bytes.iter().sum());
            let load = load.and_recounted("blobs that wait for a throttle", |load| (locked(load).waiting.iter().sum(), 0));
            Lane { load, lines: Default::default() }
        };
        Throttle { small: lane(SMALL_WINDOW_BYTES), large: lane(LARGE_WINDOW_BYTES) }
    }
}

impl Throttle {
    /// Join the backlog with the first blob of a request. `None` if it has no room by `deadline`.
    pub(super) async fn admit(&self, bytes: usize, deadline: Instant) -> Option<Ticket<'_>> {
        self.lane(bytes).enter(Stage::Backlog, bytes, deadline).await
    }

    /// Join the backlog whether or not it has room.
    pub(super) fn admit_at_once(&self, bytes: usize) -> Ticket<'_> {
        let lane = self.lane(bytes);
        lane.ticket(&mut lane.load(), Stage::Backlog, bytes)
    }

    /// Put a blob in flight. `None` if the window has no room by `deadline`.
    pub(super) async fn launch(&self, bytes: usize, deadline: Instant) -> Option<Ticket<'_>> {
        self.lane(bytes).enter(Stage::Flight, bytes, deadline).await
    }

    /// Whether a blob of `bytes` could be launched now.
    pub(super) fn has_room(&self, bytes: usize) -> bool {
        self.lane(bytes).load().is_open(Stage::Flight)
    }

    /// Whether new requests wait for a backlog.
    pub(super) fn is_crowded(&self) -> bool {
        [&self.small, &self.large].iter().any(|lane| lane.load().waiting[Stage::Backlog as usize] > 0)
    }

    fn lane(&self, bytes: usize) -> &Lane {
        if bytes <= SMALL_BYTES_MAX { &self.small } else { &self.large }
    }
}

impl Lane {
    async fn enter(&self, stage: Stage, bytes: usize, deadline: Instant) -> Option<Ticket<'_>> {
        let _waiter = {
            let mut load = self.load();
            if load.is_open(stage) {
                return Some(self.ticket(&mut load, stage, bytes));
            }
            load.waiting[stage as usize] += 1;
            Waiter(self, stage)
        };
        runtime::probe!("blob-throttled");
        let line = &self.lines[stage as usize];
        let in_turn = async {
            let _first = line.first.lock().await;
            while !self.load().has_room(stage, now()) {
                line.released.notified().await;
            }
            self.ticket(&mut self.load(), stage, bytes)
        };
        // Boxed, to keep the future of every request small.
        Box::pin(timeout_at(deadline, in_turn)).await.ok()
    }

    fn ticket(&self, load: &mut Load, stage: Stage, bytes: usize) -> Ticket<'_> {
        if stage == Stage::Flight && load.bytes[stage as usize] == 0 {
            load.busy_since = now();
        }
        let bytes = bytes.max(WEIGHT_BYTES_MIN);
        load.bytes[stage as usize] += bytes;
        Ticket { lane: self, stage, bytes }
    }

    fn load(&self) -> MutexGuard<'_, Load> {
        self.load.lock().expect("nothing panics under this lock")
    }
}

impl Load {
    fn new(least_window_bytes: usize, now: Instant) -> Load {
        Load { least_window_bytes: least_window_bytes as f64, bytes: [0; 2], waiting: [0; 2], busy_since: now, finished: None }
    }

    fn is_open(&self, stage: Stage) -> bool {
        self.waiting[stage as usize] == 0 && self.has_room(stage, now())
    }

    fn has_room(&self, stage: Stage, now: Instant) -> bool {
        let bytes = self.bytes[stage as usize];
        bytes == 0 || (bytes as f64) < self.bytes_max(stage, now)
    }

    fn bytes_max(&self, stage: Stage, now: Instant) -> f64 {
        let bytes_per_s = self.finished.map_or(self.least_window_bytes / RECENT.as_secs_f64(), |work| work.bytes / work.busy_s);
        match stage {
            // A single slow blob must not turn requests away.
            Stage::Backlog => (bytes_per_s * BACKLOG_MAX.as_secs_f64()).max(self.least_window_bytes),
            Stage::Flight => self.recent(now).bytes.max(self.least_window_bytes).min(bytes_per_s * WINDOW_TIME_MAX.as_secs_f64()),
        }
    }

    fn recent(&self, now: Instant) -> FinishedWork {
        let Some(work) = self.finished else { return FinishedWork { at: now, bytes: 0.0, busy_s: 0.0 } };
        // Close to an exponential, and the same on every platform.
        let age = now.saturating_duration_since(work.at).div_duration_f64(RECENT);
        let fading = 1.0 + age + age * age / 2.0;
        FinishedWork { at: now, bytes: work.bytes / fading, busy_s: work.busy_s / fading }
    }

    fn finish(&mut self, bytes: usize, now: Instant) {
        let busy = now.saturating_duration_since(std::mem::replace(&mut self.busy_since, now)).max(Duration::from_micros(1));
        let recent = self.recent(now);
        self.finished = Some(FinishedWork { at: now, bytes: recent.bytes + bytes as f64, busy_s: recent.busy_s + busy.as_secs_f64() });
    }
}

impl Ticket<'_> {
    /// The blob in flight has arrived.
    pub(super) fn finish(self) {
        self.lane.load().finish(self.bytes, now());
    }

    /// The blob in flight ran out of time although its slots worked. That lowers the rate.
    pub(super) fn expire(self) {
        self.lane.load().finish(0, now());
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        let mut load = self.lane.load();
        load.bytes[self.stage as usize] -= self.bytes;
        if self.stage == Stage::Flight {
            // The time of a blob that failed says nothing about the rate.
            load.busy_since = now();
        }
        let waiting = load.waiting;
        drop(load);
        // A new rate changes the room of both stages.
        self.lane.lines.iter().zip(waiting).filter(|(_, waiting)| *waiting > 0).for_each(|(line, _)| line.released.notify_one());
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.load().waiting[self.1 as usize] -= 1;
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use futures::{FutureExt, poll};
    use std::pin::pin;

    const MIB: usize = 1 << 20;

    #[test]
    fn the_limits_follow_the_rate_and_only_the_window_shrinks_while_idle() {
        let mut at = now();
        let mut load = Load::new(LARGE_WINDOW_BYTES, at);
        let mib = |load: &Load, at| [Stage::Flight, Stage::Backlog].map(|stage| (load.bytes_max(stage, at) / MIB as f64).round() as u32);
        assert_eq!(mib(&load, at), [16, 80]);
        for (mib_per_s, limits) in [(1, [5, 16]), (4, [16, 40]), (100, [201, 1_000])] {
            for _ in 0..60 * mib_per_s {
                at += Duration::from_secs(1) / mib_per_s;
                load.finish(MIB, at);
            }
            assert_eq!(mib(&load, at), limits, "at {mib_per_s} MiB/s");
        }
        assert_eq!(mib(&load, at + Duration::from_secs(20)), [16, 1_000]);
    }

    #[test]
    fn a_full_window_holds_back_large_blobs_in_order() {
        runtime::process::block_on(async {
            let (throttle, later) = (Throttle::default(), now() + Duration::from_mins(10));
            let all = throttle.launch(32 * MIB, later).await.unwrap();
            assert!(throttle.launch(MIB, now()).await.is_none());
            let mut first = pin!(throttle.launch(MIB, later));
            assert!(poll!(&mut first).is_pending());
            assert!(throttle.launch(SMALL_BYTES_MAX, later).now_or_never().is_some());
            drop(all);
            assert!(throttle.launch(MIB, later).now_or_never().is_none(), "it overtook the first");
            assert!(first.await.is_some() && throttle.has_room(MIB));
        });
    }

    #[test]
    fn a_full_backlog_holds_back_only_new_requests() {
        runtime::process::block_on(async {
            let throttle = Throttle::default();
            let mut begun: Vec<_> = (0..11).map(|_| throttle.admit_at_once(8 * MIB)).collect();
            let mut new = pin!(throttle.admit(MIB, now() + Duration::from_mins(10)));
            for _ in 0..2 {
                assert!(poll!(&mut new).is_pending() && throttle.is_crowded());
                begun.pop();
            }
            assert!(new.await.is_some() && !throttle.is_crowded());
        });
    }
}
