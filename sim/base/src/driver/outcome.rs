//! The outcome of a run, passed to the parent process as one JSON line on stdout.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::exposure::Exposure;
use crate::passages::Passages;
use crate::subject::Subject;
use crate::violation::Violation;

/// The judge's looks and the timers of one simulated second take about as long as so many events.
const EVENTS_PER_SECOND: u64 = 500;
/// Stands for the work that makes no event, which is all that some drills do.
const EVENTS_PER_RUN: u64 = 50_000;

/// What a run found, and what it took.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Outcome {
    /// The name of the scenario, or `drill NAME`.
    pub scenario: String,
    pub seed: u64,
    /// The event hash, if the run came to its end.
    pub hash: Option<String>,
    /// Broken promises, panics, and why it did not come to its end, if so.
    pub violations: Vec<Violation>,
    /// Operations by what became of them.
    pub tally: BTreeMap<String, usize>,
    pub events: u64,
    pub simulated_seconds: f64,
    /// Simulated nanoseconds at which the workloads began; 0 without any.
    #[serde(default)]
    pub began_ns: u64,
    pub wall_seconds: f64,
    /// 0 where the system does not tell.
    #[serde(default)]
    pub processor_seconds: f64,
    #[serde(default)]
    pub exposure: Exposure,
    /// Most memory that its process had resident.
    #[serde(default)]
    pub peak_bytes: u64,
    /// Rare states that were reached, and how often.
    pub probes: BTreeMap<String, u64>,
    /// Planted bugs whose places were reached, switched on or not.
    #[serde(default)]
    pub places: BTreeSet<String>,
    /// Of the checks that only some runs arm, those that this one did.
    #[serde(default)]
    pub armed: BTreeSet<String>,
    /// Where a second strike could be aimed.
    #[serde(default, skip_serializing_if = "Passages::is_empty")]
    pub passages: Passages,
    /// It started a whole cluster and came to its end, so `report` can draw it.
    #[serde(default)]
    pub has_timeline: bool,
    /// The first key or blob that its violations name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<Subject>,
}

impl Outcome {
    /// Whether anything was wrong.
    pub fn failed(&self) -> bool {
        !self.violations.is_empty() || self.hash.is_none()
    }

    /// What the run took, in events. Unlike processor time, it is the same on every machine.
    pub fn cost(&self) -> u64 {
        EVENTS_PER_RUN + self.events + EVENTS_PER_SECOND * self.simulated_seconds as u64
    }

    /// A line for each violation. Its time counts from the start of the workloads, as those of a plan do.
    pub fn violation_lines(&self) -> impl Iterator<Item = String> {
        self.violations.iter().map(|violation| match violation.found_ns {
            Some(ns) => format!("{violation} (found at {:.3} s)", (ns as f64 - self.began_ns as f64) / 1e9),
            None if self.hash.is_some() => format!("{violation} (found in the final checks)"),
            None => violation.to_string(),
        })
    }

    /// Names of the checks that failed.
    pub fn checks(&self) -> BTreeSet<String> {
        let mut checks: BTreeSet<String> = self.violations.iter().map(|violation| violation.check.clone()).collect();
        if self.hash.is_none() && checks.is_empty() {
            checks.insert("no-event-hash".to_owned());
        }
        checks
    }
}
