//! When a run passed which waypoints and [steps], so that another run can strike there. Looking waits for nothing and draws nothing.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use runtime::probe::WAYPOINTS;
use runtime::side;
use serde::{Deserialize, Serialize};

use crate::steps;

/// The number of the second strike among the faults of a plan. No nemesis has as many.
pub const SECOND_STRIKE: u64 = 999_999_999_999;
/// Passages that are kept of a waypoint: the earliest, because a branch repeats all that came before its strike.
const KEPT_MAX: usize = 6;

/// Simulated nanoseconds at which the workloads of this process began. The times of a plan count from there.
pub static BEGAN_NS: AtomicU64 = AtomicU64::new(0);

/// Code has reached a waypoint. Both numbers count from the start of the workloads.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Passage {
    /// From 1.
    pub nth: u64,
    /// The first look after it.
    pub by_us: u64,
}

/// By waypoint, in the order of their times.
pub type Passages = BTreeMap<String, Vec<Passage>>;

struct Watched {
    began_ns: u64,
    window: Duration,
    counts_before: BTreeMap<&'static str, u64>,
    /// The passages of each kind of step up to the last look.
    steps_seen: BTreeMap<&'static str, u64>,
    passages: Passages,
}

static WATCHED: Mutex<Option<Watched>> = Mutex::new(None);

fn watched() -> MutexGuard<'static, Option<Watched>> {
    WATCHED.lock().expect("nothing panics under this lock")
}

/// Faults begin now, and may strike for the time of `window`.
pub fn begin(window: Duration) {
    let counts_before = side::probes();
    *watched() =
        Some(Watched { began_ns: side::elapsed_ns(), window, counts_before, steps_seen: BTreeMap::new(), passages: Passages::new() });
}

/// No fault can strike any more.
pub fn end() {
    watched().iter_mut().for_each(|watched| watched.window = Duration::ZERO);
}

/// Keeps the last passage of each waypoint that was reached since the last look, and any one of each kind of step.
pub fn look() {
    let Some(watched) = &mut *watched() else { return };
    let by_us = (side::elapsed_ns() - watched.began_ns) / 1000;
    if Duration::from_micros(by_us) >= watched.window {
        return;
    }
    for (name, count) in side::probes() {
        let mut nth = count - watched.counts_before.get(name).unwrap_or(&0);
        if steps::is_step(name) {
            // Steps come in bursts, such as the writes of one file. The last of each burst would leave all others untried.
            let seen = watched.steps_seen.insert(name, nth).unwrap_or(0);
            nth = side::event_count().checked_rem(nth - seen).map_or(0, |any| nth - any);
        }
        if nth > 0 && (steps::is_step(name) || WAYPOINTS.contains(&name)) {
            let kept = watched.passages.entry(name.to_owned()).or_default();
            if kept.len() < KEPT_MAX && kept.last().is_none_or(|last| last.nth < nth) {
                kept.push(Passage { nth, by_us });
            }
        }
    }
}

/// Those of this process.
pub fn take() -> Passages {
    watched().take().map(|watched| watched.passages).unwrap_or_default()
}
