//! What a sweep found: for people at its end, and for machines as JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use clap::ValueEnum;
use jepsen_like::scenario::Fault;
use jepsen_like::swarm::FEATURES;
use serde::Serialize;

use super::Purpose;
use super::idle::{self, IdleScenario};
use crate::driver::drill::Drill;
use crate::driver::outcome::Outcome;
use crate::driver::reproduce::Origin;
use crate::exposure::{self, Exposure};
use crate::inventory;
use crate::nemesis::demands::{SECONDS_IMPAIRED, SECONDS_OWED};

/// Names on one line of a list.
const NAMES_PER_LINE: usize = 4;
/// Faults that are named for a feature which has not met them.
const UNMET_SHOWN: usize = 6;

/// One run and what came of it.
#[derive(Serialize)]
pub(super) struct Finding {
    pub purpose: Purpose,
    /// Its event hash is not that of the other run of the same seed.
    pub differs: bool,
    #[serde(flatten)]
    pub outcome: Outcome,
}

/// All of a sweep.
#[derive(Serialize)]
pub(super) struct Summary {
    origin: Origin,
    wall_seconds: f64,
    /// Scenarios of which a seed was run. Past failures and canaries do not count.
    scenarios_run: usize,
    /// Scenarios that were asked for; for a suite, those of `all`.
    scenarios_total: usize,
    drills_run: usize,
    drills_total: usize,
    failed: usize,
    compared: usize,
    differ: usize,
    /// Every canary was found by its check.
    canary_found: bool,
    /// The files with a nemesis that struck in none of their seeds.
    idle_scenarios: Vec<IdleScenario>,
    probes_never_reached: Vec<&'static str>,
    /// Simulated seconds under faults for each processor second, in all runs but those of the canaries.
    fault_seconds_per_second: f64,
    /// By feature: the faults that struck in no run that had it.
    never_met: BTreeMap<&'static str, Vec<&'static str>>,
    /// Seeds within the fault budget whose runs came to their end.
    within_budget: usize,
    /// By check that only some runs arm: how many of those did.
    armed: BTreeMap<String, usize>,
    /// The same beyond the budget.
    beyond_budget: usize,
    armed_beyond_budget: BTreeMap<String, usize>,
    runs: Vec<Finding>,
}

/// How many seeds ran to their end on this side of the fault budget, and how many of them armed each check.
fn count_armed(runs: &[Finding], is_beyond_budget: bool) -> (usize, BTreeMap<String, usize>) {
    let seeds = runs.iter().filter(|finding| finding.purpose == Purpose::Seed).map(|finding| &finding.outcome);
    let checks = seeds.clone().flat_map(|outcome| &outcome.armed).map(String::as_str).chain(crate::armed::CONDITIONAL.iter().copied());
    let counted = seeds.filter(|outcome| outcome.hash.is_some() && outcome.exposure.is_beyond_budget == is_beyond_budget);
    let count = |check: &str| (check.to_owned(), counted.clone().filter(|outcome| outcome.armed.contains(check)).count());
    (counted.clone().count(), checks.collect::<BTreeSet<_>>().into_iter().map(count).collect())
}

impl Summary {
    pub(super) fn of(runs: Vec<Finding>, scenarios: &[String], scenarios_total: usize, canary_found: bool, took: Duration) -> Summary {
        let judged = |finding: &&Finding| finding.purpose != Purpose::Canary;
        let reached: BTreeSet<&str> =
            runs.iter().filter(judged).flat_map(|finding| finding.outcome.probes.keys()).map(String::as_str).collect();
        let never = inventory::PROBES.iter().map(|(name, _)| *name).filter(|name| !reached.contains(name)).collect();
        let distinct = |purpose: Purpose| {
            runs.iter().filter(|finding| finding.purpose == purpose).map(|finding| &finding.outcome.scenario).collect::<BTreeSet<_>>().len()
        };
        let exposures: Vec<&Exposure> = runs.iter().filter(judged).map(|finding| &finding.outcome.exposure).collect();
        let processor_seconds: f64 = runs.iter().filter(judged).map(|finding| finding.outcome.processor_seconds).sum();
        let ((within_budget, armed), (beyond_budget, armed_beyond_budget)) = (count_armed(&runs, false), count_armed(&runs, true));
        let seeds: Vec<&Outcome> = runs.iter().filter(|finding| finding.purpose == Purpose::Seed).map(|finding| &finding.outcome).collect();
        Summary {
            idle_scenarios: scenarios.iter().filter_map(|name| IdleScenario::find(name, &seeds)).collect(),
            within_budget,
            armed,
            beyond_budget,
            armed_beyond_budget,
            fault_seconds_per_second: exposures.iter().map(|exposure| exposure.seconds).sum::<f64>() / processor_seconds.max(0.01),
            never_met: exposure::never_met(&exposures),
            origin: Origin::here().clone(),
            wall_seconds: took.as_secs_f64(),
            scenarios_run: distinct(Purpose::Seed),
            scenarios_total,
            drills_run: distinct(Purpose::Drill),
            drills_total: Drill::value_variants().len(),
            failed: runs.iter().filter(judged).filter(|finding| finding.outcome.failed()).count(),
            compared: runs.iter().filter(|finding| finding.purpose == Purpose::Again).count(),
            differ: runs.iter().filter(|finding| finding.differs).count(),
            canary_found,
            probes_never_reached: never,
            runs,
        }
    }

    /// Whether all is well: a scenario was run, nothing failed or differs, no nemesis is known to be idle, and the canaries were found.
    pub(super) fn passed(&self) -> bool {
        self.scenarios_run > 0
            && self.failed == 0
            && self.differ == 0
            && self.canary_found
            && !self.idle_scenarios.iter().any(IdleScenario::fails)
    }

    /// For people; the last line says it all.
    pub(super) fn print(&self) {
        self.print_scenarios();
        if !self.probes_never_reached.is_empty() {
            println!("{} of {} probes were never reached:", self.probes_never_reached.len(), inventory::PROBES.len());
            for names in self.probes_never_reached.chunks(NAMES_PER_LINE) {
                println!("    {}", names.join(" | "));
            }
        }
        self.print_exposure();
        self.print_armed();
        idle::print(&self.idle_scenarios);
        if self.scenarios_run == 0 {
            println!("no scenario was run: raise --wall or --seeds; past failures and canaries come first");
        }
        println!(
            "sweep {}: {} runs in {:.0} s, {} of {} scenarios, {} of {} drills, {} failed, {} of {} compared differ, canary {}",
            if self.passed() { "passed" } else { "FAILED" },
            self.runs.len(),
            self.wall_seconds,
            self.scenarios_run,
            self.scenarios_total,
            self.drills_run,
            self.drills_total,
            self.failed,
            self.differ,
            self.compared,
            if self.canary_found { "found" } else { "NOT FOUND" },
        );
    }

    /// For people: how many seeds reached each probe that has `text` in its name.
    pub(super) fn print_probes(&self, text: &str) {
        let seeds = || self.runs.iter().filter(|finding| finding.purpose == Purpose::Seed).map(|finding| &finding.outcome);
        // The sources do not declare the names of steps.
        let named = seeds().flat_map(|outcome| outcome.probes.keys().map(String::as_str));
        let names: BTreeSet<&str> = named.chain(inventory::PROBES.iter().map(|(name, _)| *name)).collect();
        for name in names.iter().filter(|name| name.contains(text)) {
            let reached = || seeds().filter(|outcome| outcome.probes.contains_key(*name));
            let times: u64 = reached().map(|outcome| outcome.probes[*name]).sum();
            let seconds = reached().fold(0.0, |sum, outcome| sum + outcome.processor_seconds);
            println!(
                "{name}: {times} times in {} of {} seeds, which took {seconds:.0} processor seconds",
                reached().count(),
                seeds().count()
            );
        }
    }

    fn print_exposure(&self) {
        let (unmet, pairs) = (self.never_met.values().map(Vec::len).sum::<usize>(), FEATURES.len() * Fault::ALL.len());
        println!("{unmet} of {pairs} pairs of a feature and a fault never met in a run; --json has them all");
        for (feature, faults) in &self.never_met {
            let more = if faults.len() > UNMET_SHOWN { format!(" and {} more", faults.len() - UNMET_SHOWN) } else { String::new() };
            println!("    {feature}: {}{more}", faults[..faults.len().min(UNMET_SHOWN)].join(", "));
        }
        let branches: Vec<&Finding> = self.runs.iter().filter(|finding| finding.purpose == Purpose::Branch).collect();
        if !branches.is_empty() {
            let struck = branches.iter().filter(|finding| finding.outcome.exposure.has_second_strike).count();
            println!("{struck} of {} branches struck at their waypoints", branches.len());
        }
        println!("{:.1} simulated seconds under faults for each processor second", self.fault_seconds_per_second);
    }

    fn print_armed(&self) {
        let share = |part: usize, all| (100 * part).checked_div(all).map_or("-".to_owned(), |percent| format!("{percent} %"));
        println!("checks armed in the {} seeds within the fault budget, and in the {} beyond it:", self.within_budget, self.beyond_budget);
        for ((check, within), beyond) in self.armed.iter().zip(self.armed_beyond_budget.values()) {
            println!("    {check:32} {:>5} {:>5}", share(*within, self.within_budget), share(*beyond, self.beyond_budget));
        }
        let seeds = || self.runs.iter().filter(|finding| finding.purpose == Purpose::Seed);
        let sum = |name: &str| seeds().filter_map(|finding| finding.outcome.tally.get(name)).sum::<usize>();
        let impaired = sum(SECONDS_IMPAIRED);
        println!(
            "service was owed in {} of the {impaired} seconds in which attended seeds were impaired",
            share(sum(SECONDS_OWED), impaired)
        );
    }

    fn print_scenarios(&self) {
        let mut scenarios: BTreeMap<&str, (usize, usize, f64, f64, u64)> = BTreeMap::new();
        for finding in self.runs.iter().filter(|finding| finding.purpose != Purpose::Canary) {
            let outcome = &finding.outcome;
            let (runs, failed, wall, simulated, peak) = scenarios.entry(&outcome.scenario).or_default();
            *runs += 1;
            *failed += usize::from(outcome.failed());
            *wall += outcome.wall_seconds;
            *simulated += outcome.simulated_seconds;
            *peak = (*peak).max(outcome.peak_bytes);
        }
        let width = scenarios.keys().map(|name| name.len()).max().unwrap_or(0);
        for (name, (runs, failed, wall, simulated, peak)) in scenarios {
            let each = wall / runs as f64;
            println!(
                "{name:width$}  {runs:>4} runs, {failed:>3} failed, {each:>5.1} s each, {:>5.0} simulated seconds a second, {:>4} MiB",
                simulated / wall,
                peak >> 20
            );
        }
    }

    /// For machines.
    pub(super) fn save(&self, path: &Path) -> Result<(), String> {
        let json = serde_json::to_string_pretty(self).map_err(|error| error.to_string())?;
        std::fs::write(path, json + "\n").map_err(|error| format!("{}: {error}", path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn armed_checks_are_counted_among_the_seeds_on_each_side_of_the_budget() {
        let run = |purpose, is_beyond_budget, check: &str| {
            let (exposure, armed) = (Exposure { is_beyond_budget, ..Exposure::default() }, [check.to_owned()].into());
            Finding { purpose, differs: false, outcome: Outcome { hash: Some(String::new()), exposure, armed, ..Outcome::default() } }
        };
        let (seeds, armed) =
            count_armed(&[run(Purpose::Seed, false, "a"), run(Purpose::Again, false, "a"), run(Purpose::Seed, true, "b")], false);
        assert_eq!((seeds, armed["a"], armed["b"], armed[crate::armed::CONDITIONAL[0]]), (1, 1, 0, 0));
    }

    #[test]
    fn a_long_sweep_fails_if_a_nemesis_struck_only_in_varied_plans() {
        let passed = |purpose_of_the_strike| {
            let run = |purpose, idle_nemeses| {
                let exposure = Exposure { idle_nemeses, ..Exposure::default() };
                let outcome = Outcome { scenario: "rot".to_owned(), hash: Some(String::new()), exposure, ..Outcome::default() };
                Finding { purpose, differs: false, outcome }
            };
            let idle = (0..50).map(|_| run(Purpose::Seed, BTreeMap::from([(1, Fault::BitRot)])));
            let runs = idle.chain([run(purpose_of_the_strike, BTreeMap::new())]).collect();
            Summary::of(runs, &["rot".to_owned()], 1, true, Duration::ZERO).passed()
        };
        assert!(passed(Purpose::Seed));
        assert!(!passed(Purpose::Varied));
    }

    #[test]
    fn a_sweep_passes_only_with_a_scenario_and_its_canaries() {
        let passed = |purposes: &[Purpose], canary_found| {
            let outcome = Outcome { hash: Some(String::new()), ..Outcome::default() };
            let runs = purposes.iter().map(|&purpose| Finding { purpose, differs: false, outcome: outcome.clone() }).collect();
            Summary::of(runs, &[], 1, canary_found, Duration::ZERO).passed()
        };
        assert!(passed(&[Purpose::Seed], true));
        assert!(!passed(&[Purpose::Seed], false));
        assert!(!passed(&[Purpose::PastFailure, Purpose::Canary, Purpose::Drill], true));
    }
}
