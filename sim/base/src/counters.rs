//! Checks that bookkeeping balances (I15): once the clients are done, every [counter](runtime::counter) of a held resource shows its true
//! value. A small leak harms no short run, so no other check would find it.
//!
//! Heartbeats, scrub and garbage collection go on at rest, and hold resources for a moment. So a counter passes as soon as it shows its
//! true value once, whatever the others show then. A leaked amount never lets it. A sound store passes after a few looks.

use crate::violation::Violation;
use crate::{armed, fail_fast};
use runtime::side::{self, Counter, CounterReading, Machine};
use runtime::time;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// Requests end by then, with or without an answer, and background work has paused. Only a failing run waits so long.
const WITHIN: Duration = Duration::from_mins(5);
/// Between two looks. It divides no period of the product, so the looks do not keep meeting the same heartbeat.
const PAUSE: Duration = Duration::from_millis(7);

static BALANCED: AtomicUsize = AtomicUsize::new(0);
static BLOCKED: AtomicUsize = AtomicUsize::new(0);
static FOUND: Mutex<Vec<Violation>> = Mutex::new(Vec::new());

/// A counter that has not shown its true value yet.
struct OpenCounter {
    counter: Counter,
    /// The reading that came nearest to it, of those taken while no drive worked for its process.
    nearest: Option<CounterReading>,
}

/// Judges the counters of all living processes, and adds what [`before_kill`] has found. Call it when no client works and no machine is
/// paused.
pub async fn judge() -> Vec<Violation> {
    let earlier = std::mem::take(&mut *found());
    if earlier.is_empty() { judge_those(side::counters()).await } else { earlier }
}

/// A drill has passed a trial, and is about to kill `machines`, whose counters go with them. The drill's last [`judge`] returns what
/// this finds.
pub async fn before_kill(machines: &[Machine]) {
    if !found().is_empty() {
        return;
    }
    let counters = Vec::from_iter(machines.iter().flat_map(Machine::counters));
    let violations = judge_those(counters).await;
    fail_fast::offer(&violations);
    found().extend(violations);
}

/// For the tally of this process's run, so that a check which looked at nothing shows.
pub fn tally() -> impl Iterator<Item = (String, usize)> {
    let blocked = Some(BLOCKED.load(Ordering::Relaxed)).filter(|count| *count > 0);
    let blocked = blocked.map(|count| ("counters behind a hung drive".to_owned(), count));
    std::iter::once(("counters balanced".to_owned(), BALANCED.load(Ordering::Relaxed))).chain(blocked)
}

fn found() -> MutexGuard<'static, Vec<Violation>> {
    FOUND.lock().expect("nothing panics under this lock")
}

async fn judge_those(counters: Vec<Counter>) -> Vec<Violation> {
    let mut open = Vec::from_iter(counters.into_iter().map(|counter| OpenCounter { counter, nearest: None }));
    let deadline = time::now() + WITHIN;
    loop {
        open.retain_mut(OpenCounter::stays_open);
        if open.is_empty() || time::now() >= deadline {
            break;
        }
        time::sleep(PAUSE).await;
    }
    // A job that hangs on a drive rightly keeps what it holds. A process with such a job does not rest, and proves no leak.
    BLOCKED.fetch_add(open.iter().filter(|open| open.nearest.is_none()).count(), Ordering::Relaxed);
    open.into_iter().filter_map(OpenCounter::into_violation).collect()
}

impl OpenCounter {
    /// Takes one look.
    fn stays_open(&mut self) -> bool {
        let Some(reading) = self.counter.read() else { return false };
        let error = |reading: &CounterReading| reading.value.abs_diff(reading.true_value);
        if error(&reading) == 0 {
            BALANCED.fetch_add(1, Ordering::Relaxed);
            armed::note("counters-balance");
            return false;
        }
        if !reading.has_drive_jobs && self.nearest.as_ref().is_none_or(|nearest| error(&reading) < error(nearest)) {
            self.nearest = Some(reading);
        }
        true
    }

    fn into_violation(self) -> Option<Violation> {
        let CounterReading { machine, value, true_value, .. } = self.nearest?;
        let name = self.counter.name;
        let seconds = WITHIN.as_secs();
        let text = format!("{machine} counts {value} {name}, and {true_value} is true; it came no nearer in {seconds} s of rest");
        Some(Violation::new("counters-balance", text))
    }
}
