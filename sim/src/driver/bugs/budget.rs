//! [`Budget`]: how much time a hunt gives to bisection. Pure.
//!
//! One large seed can take minutes for each half, and most bugs also fail some cheaper run. So bisection lives on a *credit* that the
//! search earns. A failure that the credit cannot pay for is set aside until it can, and a run that outlasts its grant is cut short.
//!
//! Always holds: what is granted from the credit keeps bisection at a sixth of all time. Only the halves of cheap failures get an advance,
//! which later ones repay. Without it, a bug that breaks every run would hide all others until enough useless runs had been made.

use serde::{Deserialize, Serialize};

use super::bisection::Prospect;

/// The search earns one second of credit in so many.
const SEARCH_PER_CREDIT: u64 = 5;
/// A failure is cheap while no run at its place has taken longer.
const CHEAP_MS_MAX: u64 = 3_000;
/// A run may take so many times as long as usual, and so much longer.
const SLOWDOWN_MAX: u64 = 4;
const SLACK_MS: u64 = 20_000;

/// The wall time of runs, added up over all processors.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct TimeSpent {
    pub search_ms: u64,
    /// All runs at a place that has an open failure, including the one without bugs and those that were cut short.
    pub bisection_ms: u64,
}

pub(super) struct Budget {
    pub spent: TimeSpent,
    /// The grants of the runs that are under way.
    pub granted_ms: u64,
}

impl Budget {
    /// The time limit for the next run of a bisection whose runs take `run_ms`. `None`: it must wait.
    pub(super) fn grant(&self, run_ms: u64, prospect: Prospect) -> Option<u64> {
        let credit_ms = (self.spent.search_ms / SEARCH_PER_CREDIT).saturating_sub(self.spent.bisection_ms + self.granted_ms);
        let limit_ms = credit_ms.min(slowest_ms(run_ms));
        if run_ms <= CHEAP_MS_MAX && matches!(prospect, Prospect::Halving { .. }) {
            return Some(limit_ms.max(SLOWDOWN_MAX * CHEAP_MS_MAX));
        }
        // Half a bisection finds nothing, so the credit must pay for all of it.
        (expected_ms(run_ms, prospect) <= credit_ms).then_some(limit_ms)
    }
}

/// What the rest of a bisection is likely to take.
pub(super) fn expected_ms(run_ms: u64, prospect: Prospect) -> u64 {
    run_ms.max(1) * prospect.runs()
}

/// Beyond this, a run that usually takes `usual_ms` is taken to hang.
pub(super) fn slowest_ms(usual_ms: u64) -> u64 {
    SLOWDOWN_MAX * usual_ms + SLACK_MS
}

impl TimeSpent {
    pub(super) fn add(&mut self, more: TimeSpent) {
        self.search_ms += more.search_ms;
        self.bisection_ms += more.bisection_ms;
    }
}

impl std::fmt::Display for TimeSpent {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let all_ms = self.search_ms + self.bisection_ms;
        let percent = 100.0 * self.bisection_ms as f64 / all_ms.max(1) as f64;
        write!(formatter, "bisection took {percent:.1} % of the time of all runs: {} s of {} s", self.bisection_ms / 1000, all_ms / 1000)
    }
}
