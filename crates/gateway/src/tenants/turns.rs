//! Makes busy tenants queue in the gateway, where others can pass them, and not at the drives, where they cannot.
//!
//! Always holds: all busy tenants have the same [`ConcurrencyLimit`], however many connections they open. It applies only while several
//! tenants are active. A turn is delayed, but never refused.

use super::Payer;
use super::concurrency::{ConcurrencyLimit, UNITS_MIN, WorkKind, WorkSample};
use runtime::counter::{Holding, Registered, Tally, locked};
use runtime::sync::Notify;
use runtime::time::{self, Instant};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// A tenant counts as active for so long after its last request or blob.
const ACTIVE: Duration = Duration::from_secs(10);
/// After this long in line, work goes ahead anyway.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// The same for a blob. The memory limit bounds their line.
const BLOB_WAIT_MAX: Duration = Duration::from_secs(20);
/// An older turn no longer counts: it waits for something that has failed, and must not hold up the rest.
const TURN_MAX: Duration = Duration::from_secs(1);
/// Work counts one unit, and one more for so many bytes, up to [`UNITS_MIN`].
const UNIT_BYTES: usize = 256 << 10;
/// The tolerated slowdown beside a quiet tenant, and among busy ones, which care for throughput.
const SLOWDOWN_BESIDE_QUIET: f64 = 1.25;
const SLOWDOWN_AMONG_BUSY: f64 = 8.0;

/// What all tenants of a gateway share.
pub(super) struct Scheduler {
    requests: Tally,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The tenant that was active last, and when.
    last: Option<(Payer, Instant)>,
    /// When any other was.
    other: Option<Instant>,
    /// When one was that is not busy.
    quiet: Option<Instant>,
    limit: Option<ConcurrencyLimit>,
}

/// The turns of one tenant.
pub(super) struct Lane {
    /// Held by the first in line.
    line: runtime::sync::Mutex<()>,
    running: Registered<Mutex<RunningTurns>>,
    ended: Notify,
}

#[derive(Default)]
struct RunningTurns {
    /// Beginning and units, by number.
    turns: BTreeMap<u64, (Instant, usize)>,
    units: usize,
    last_number: u64,
}

/// Leave to do one piece of work. Ends when dropped.
pub(crate) struct Turn {
    scheduler: Arc<Scheduler>,
    lane: Arc<Lane>,
    number: u64,
    kind: WorkKind,
    begun: Instant,
    /// How long the limit held it back. That counts against no deadline.
    pub waited: Duration,
}

impl Default for Scheduler {
    fn default() -> Scheduler {
        Scheduler { requests: Tally::new("requests of all tenants"), state: Mutex::default() }
    }
}

impl Scheduler {
    /// The request counts until the result is dropped.
    pub(super) fn begin_request(&self, payer: Payer, is_busy: bool) -> Holding {
        self.state().note(payer, is_busy);
        self.requests.hold(1)
    }

    pub(super) fn note_quiet(&self, payer: Payer) {
        self.state().note(payer, false);
    }

    /// Under way, of all tenants.
    pub(super) fn requests(&self) -> usize {
        self.requests.get()
    }

    pub(super) fn is_contended(&self) -> bool {
        is_recent(self.state().other)
    }

    /// Turns are counted without contention too, so that a first probe waits until the backlog is gone.
    pub(super) async fn turn(self: &Arc<Self>, payer: Payer, lane: &Arc<Lane>, name: &'static str, bytes: usize) -> Turn {
        let (came, units) = (time::now(), (1 + bytes / UNIT_BYTES).min(UNITS_MIN));
        let deadline = came + if bytes > 0 { BLOB_WAIT_MAX } else { WAIT_MAX };
        self.state().note(payer, true);
        let (_first, mut was_limited) = match self.is_contended().then(|| lane.line.try_lock()) {
            Some(Err(_)) => (time::timeout_at(deadline, lane.line.lock()).await.ok(), true),
            free => (free.and_then(Result::ok), false),
        };
        while let Some(until) = self.units_max().and_then(|units_max| lane.running().full_until(units_max - units))
            && time::now() < deadline
        {
            was_limited = true;
            _ = time::timeout_at(until.min(deadline), lane.ended.notified()).await;
        }
        let (begun, kind) = (time::now(), (name, bytes.checked_ilog(4).unwrap_or(0)));
        let number = lane.running().add(begun, units);
        let waited = if was_limited { time::since(came) } else { Duration::ZERO };
        Turn { scheduler: self.clone(), lane: lane.clone(), number, kind, begun, waited }
    }

    /// `None` without contention.
    fn units_max(&self) -> Option<usize> {
        let mut state = self.state();
        if !is_recent(state.other) {
            state.limit = None;
            return None;
        }
        Some(state.limit.get_or_insert_with(|| ConcurrencyLimit::new(time::now())).units())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }
}

impl State {
    fn note(&mut self, payer: Payer, is_busy: bool) {
        let now = time::now();
        if let Some((_, at)) = self.last.replace((payer, now)).filter(|(last, _)| *last != payer) {
            self.other = Some(at);
        }
        if !is_busy {
            self.quiet = Some(now);
        }
    }
}

fn is_recent(at: Option<Instant>) -> bool {
    at.is_some_and(|at| time::since(at) < ACTIVE)
}

impl Default for Lane {
    fn default() -> Lane {
        let running = Registered::new("units of a tenant's turns", Mutex::new(RunningTurns::default()), |running| locked(running).units);
        Lane { line: runtime::sync::Mutex::default(), running, ended: Notify::new() }
    }
}

impl Lane {
    fn running(&self) -> MutexGuard<'_, RunningTurns> {
        self.running.lock().expect("nothing panics under this lock")
    }
}

impl RunningTurns {
    /// If more than `units_max` are running: when the oldest turn ceases to count.
    fn full_until(&mut self, units_max: usize) -> Option<Instant> {
        while self.units > units_max {
            let (&number, &(begun, _)) = self.turns.first_key_value()?;
            if time::since(begun) < TURN_MAX {
                return Some(begun + TURN_MAX);
            }
            self.remove(number);
        }
        None
    }

    fn add(&mut self, begun: Instant, units: usize) -> u64 {
        self.last_number += 1;
        self.units += units;
        self.turns.insert(self.last_number, (begun, units));
        self.last_number
    }

    fn remove(&mut self, number: u64) {
        self.units -= self.turns.remove(&number).map_or(0, |(_, units)| units);
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.lane.running().remove(self.number);
        let mut state = self.scheduler.state();
        let State { limit, quiet, .. } = &mut *state;
        if let Some(limit) = limit {
            let sample = WorkSample { kind: self.kind, begun: self.begun, ended: time::now(), was_limited: !self.waited.is_zero() };
            limit.learn(sample, if is_recent(*quiet) { SLOWDOWN_BESIDE_QUIET } else { SLOWDOWN_AMONG_BUSY });
        }
        drop(state);
        self.lane.ended.notify_one();
    }
}
