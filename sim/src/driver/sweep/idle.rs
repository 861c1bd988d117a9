//! [`IdleScenario`]: a scenario file with a nemesis that struck in no seed of a sweep. Its runs have passed without testing its claim.
//!
//! A seed may leave a nemesis out, or miss its waypoint, so a few seeds prove nothing. Only [`SEEDS_MIN`] of them fail the sweep.

use std::collections::BTreeMap;

use jepsen_like::scenario::Fault;
use serde::Serialize;

use crate::driver::outcome::Outcome;
use crate::driver::scenarios;

/// As many as a sweep of one file has by default. A nemesis that strikes in one seed of five misses them all in one sweep of 70,000.
const SEEDS_MIN: usize = super::SEEDS as usize;
/// The name under which a sweep reports it.
const CHECK: &str = "nemesis-never-struck";

#[derive(Serialize, PartialEq, Eq, Debug)]
pub(super) struct IdleScenario {
    /// As the command line has it.
    scenario: String,
    /// Its seeds that passed.
    seeds: usize,
    /// The nemeses that struck in none of them, by their places in the file, from 1.
    nemeses: BTreeMap<usize, Fault>,
}

impl IdleScenario {
    /// Judges the scenario `name` by its runs among `seeds`. The swarm has other nemeses in each seed, and is not judged.
    pub(super) fn find(name: &str, seeds: &[&Outcome]) -> Option<IdleScenario> {
        let title = scenarios::title(name);
        // A run that failed may have ended before its faults.
        let own: Vec<&Outcome> = seeds.iter().copied().filter(|outcome| outcome.scenario == title && !outcome.failed()).collect();
        let mut nemeses = own.first()?.exposure.idle_nemeses.clone();
        nemeses.retain(|place, _| own.iter().all(|outcome| outcome.exposure.idle_nemeses.contains_key(place)));
        (!nemeses.is_empty() && !scenarios::is_swarm(name)).then(|| IdleScenario { scenario: name.to_owned(), seeds: own.len(), nemeses })
    }

    /// Whether it had enough seeds to fail the sweep.
    pub(super) fn fails(&self) -> bool {
        self.seeds >= SEEDS_MIN
    }

    /// In the form of a failed run, which `cargo ci fuzz` reads.
    fn describe(&self) -> String {
        let IdleScenario { scenario, seeds, nemeses } = self;
        let names: Vec<String> = nemeses.iter().map(|(place, fault)| format!("nemesis {place} ({})", fault.name())).collect();
        let text = format!("{} struck in none of {seeds} seeds, so the claim was not tested", names.join(", "));
        format!("FAILED {scenario}: {CHECK}\n    {CHECK}: {text}\n    again: cargo sim sweep {scenario} --seeds {seeds}")
    }
}

/// For people: each scenario that fails the sweep, and how many had too few seeds to tell.
pub(super) fn print(idle: &[IdleScenario]) {
    let (failing, undecided): (Vec<&IdleScenario>, Vec<&IdleScenario>) = idle.iter().partition(|scenario| scenario.fails());
    failing.iter().for_each(|scenario| println!("{}", scenario.describe()));
    if !undecided.is_empty() {
        println!("{} scenarios have a nemesis that never struck, in fewer than {SEEDS_MIN} seeds; --json has them all", undecided.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exposure::Exposure;

    fn passed(scenario: &str, idle: &[usize]) -> Outcome {
        let exposure = Exposure { idle_nemeses: idle.iter().map(|place| (*place, Fault::BitRot)).collect(), ..Exposure::default() };
        Outcome { scenario: scenario.to_owned(), hash: Some(String::new()), exposure, ..Outcome::default() }
    }

    #[test]
    fn a_nemesis_fails_a_sweep_only_if_enough_seeds_of_its_own_file_all_lack_it() {
        let (both, second, other) = (passed("rot", &[1, 2]), passed("rot", &[2]), passed("other", &[]));
        let unfinished = Outcome { hash: None, ..passed("rot", &[]) };
        let mut seeds = [vec![&both; SEEDS_MIN - 1], vec![&other, &unfinished]].concat();
        assert!(!IdleScenario::find("rot", &seeds).unwrap().fails());

        seeds.push(&second);
        let idle = IdleScenario::find("elsewhere/rot.toml", &seeds).unwrap();
        assert!(idle.fails() && idle.describe().contains(": nemesis 2 (bit-rot) struck in none of 50 seeds"), "{idle:?}");

        let first = passed("rot", &[1]);
        seeds.push(&first);
        assert_eq!(IdleScenario::find("rot", &seeds), None);
    }

    #[test]
    fn the_swarm_is_not_judged() {
        let seed = passed(jepsen_like::swarm::NAME, &[1]);
        assert_eq!(IdleScenario::find(jepsen_like::swarm::NAME, &[&seed; SEEDS_MIN]), None);
    }
}
