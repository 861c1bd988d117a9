//! [`Exposure`]: which features a run had, which faults struck it, and for how long.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jepsen_like::plan::{PlannedFault, nemesis_of};
use jepsen_like::scenario::{Fault, Scenario};
use jepsen_like::swarm;
use jepsen_like::timeline::{FaultEvent, Stage};
use serde::{Deserialize, Serialize};

use crate::passages::SECOND_STRIKE;

/// A cluster has recovered from most faults in this time. A longer pause between faults does not count as time under faults.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Empty for a drill.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Exposure {
    pub features: BTreeSet<String>,
    /// Those that found something to strike.
    pub faults: BTreeSet<Fault>,
    /// Simulated seconds from the first strike to the last healing, without long pauses.
    pub seconds: f64,
    #[serde(default)]
    pub is_beyond_budget: bool,
    /// It is a branch, and has struck at its waypoint.
    #[serde(default)]
    pub has_second_strike: bool,
    /// The nemeses that struck nothing, by their places in the file, from 1.
    #[serde(default)]
    pub idle_nemeses: BTreeMap<usize, Fault>,
}

impl Exposure {
    pub fn of(scenario: &Scenario, planned: &[PlannedFault], deeds: &[FaultEvent]) -> Exposure {
        let mut spans: BTreeMap<u64, (Duration, Duration)> = BTreeMap::new();
        for deed in deeds.iter().filter(|deed| deed.stage != Stage::Idle) {
            spans.entry(deed.number).or_insert((deed.at, deed.at)).1 = deed.at;
        }
        Exposure {
            features: swarm::features(scenario).into_iter().map(str::to_owned).collect(),
            faults: planned.iter().filter(|planned| spans.contains_key(&planned.number)).map(|planned| planned.fault).collect(),
            is_beyond_budget: scenario.beyond_budget(),
            idle_nemeses: idle_nemeses(scenario, deeds),
            has_second_strike: spans.contains_key(&SECOND_STRIKE),
            seconds: covered(spans.into_values().collect()).as_secs_f64(),
        }
    }
}

fn idle_nemeses(scenario: &Scenario, deeds: &[FaultEvent]) -> BTreeMap<usize, Fault> {
    let numbers = |stage: Stage| deeds.iter().filter(|deed| deed.stage == stage).map(|deed| deed.number).collect::<BTreeSet<u64>>();
    // Some faults learn only after they have begun that they cannot strike.
    let struck = &numbers(Stage::Struck) - &numbers(Stage::Idle);
    let active: BTreeSet<usize> = struck.into_iter().filter_map(|number| nemesis_of(scenario, number)).collect();
    let idle = scenario.nemeses.iter().enumerate().filter(|(index, _)| !active.contains(index));
    idle.map(|(index, nemesis)| (index + 1, nemesis.fault)).collect()
}

/// By feature: the faults that struck in no run that had it. Features that have met all are left out.
pub fn never_met(runs: &[&Exposure]) -> BTreeMap<&'static str, Vec<&'static str>> {
    let unmet = |feature: &str| {
        let met: BTreeSet<&Fault> = runs.iter().filter(|run| run.features.contains(feature)).flat_map(|run| &run.faults).collect();
        Fault::ALL.iter().filter(|fault| !met.contains(fault)).map(|fault| fault.name()).collect::<Vec<_>>()
    };
    swarm::FEATURES.iter().map(|(feature, _)| (*feature, unmet(feature))).filter(|(_, faults)| !faults.is_empty()).collect()
}

fn covered(mut spans: Vec<(Duration, Duration)>) -> Duration {
    spans.sort_unstable();
    let (mut sum, mut reached) = (Duration::ZERO, spans.first().map_or(Duration::ZERO, |span| span.0));
    for (from, until) in spans {
        sum += until.saturating_sub(if from > reached + PAUSE_MAX { from } else { reached });
        reached = reached.max(until);
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nemesis_is_idle_unless_one_of_its_faults_has_struck_to_the_end() {
        let head = "# Claim: none.\ninvariants = []\nruns_on = [\"sim\"]\n\
            cluster = { zones = 3, nodes_per_zone = 1, drives_per_node = 1, scheme = \"replicas(3)\" }\n";
        let table = "[[nemesis]]\nat = \"1s\"\nfault = \"kill\"\ntarget = \"one node\"\n";
        let scenario = Scenario::parse("test", &format!("{head}{}", table.repeat(3))).unwrap();
        let deed = |(number, stage)| FaultEvent { number, at: Duration::ZERO, stage, what: String::new() };
        let deeds = [(0, Stage::Idle), (1, Stage::Struck), (1_000_000, Stage::Struck), (1_000_000, Stage::Idle)].map(deed);
        assert_eq!(idle_nemeses(&scenario, &deeds), BTreeMap::from([(2, Fault::Kill), (3, Fault::Kill)]));
    }

    #[test]
    fn overlaps_count_once_and_long_pauses_not_at_all() {
        let spans = [(60, 62), (5, 20), (6, 8), (25, 25)].map(|(from, until)| (Duration::from_secs(from), Duration::from_secs(until)));
        assert_eq!(covered(spans.to_vec()), Duration::from_secs(22));
    }

    #[test]
    fn a_feature_and_a_fault_meet_only_in_the_same_run() {
        let run = |feature: &str, fault| Exposure { features: [feature.to_owned()].into(), faults: [fault].into(), ..Exposure::default() };
        let unmet = never_met(&[&run("drain", Fault::Kill), &run("backups", Fault::Ring)]);
        assert!(!unmet["drain"].contains(&"kill") && unmet["drain"].contains(&"ring") && unmet["quotas"].len() == Fault::ALL.len());
    }
}
