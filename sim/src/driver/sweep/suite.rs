//! [`Suite`]: a sweep whose runs and seeds are fixed, so that one commit always gives the same result.

use clap::ValueEnum;
use rand::RngExt;
use runtime::side::stream_for;

use super::schedule::{NextRun, Purpose};
use crate::driver::drill::{Drill, HANDOVER_OPERATIONS, HANDOVER_VICTIMS, RISE_TRIALS, SMALL_LIFE_STORIES};
use crate::driver::processes::Source;
use crate::driver::{bug_table, scenarios};

const DRILL_SEED: u64 = 1;
const HANDOVER_SEEDS: u64 = HANDOVER_VICTIMS * HANDOVER_OPERATIONS;
/// The further trials of the drill `rise` in the quick suite: a zone is absent, and the power fails.
const QUICK_RISE_SEEDS: [u64; 2] = [2, 3];
/// The further trials of the drill `audit`: tiny rings, and no faults.
const AUDIT_SEEDS: [u64; 2] = [2, 3];
/// Under this seed, the drill `failover` upgrades a paused mirror.
const PAUSED_RISE_SEED: u64 = 2;

/// Which scenarios run. Both suites also run past failures, the canaries, some seeds of the swarm, each drill, the stories of
/// `small-life`, three trials of `rise`, the cheap runs that find planted bugs, and one seed a second time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(super) enum Suite {
    /// The scenarios in chaos-scenarios/quick.txt
    Quick,
    /// Every scenario of `all`, those in chaos-scenarios/large.txt, every trial of the rise to level 10, and a power cut at each operation of a split's handover
    Full,
}

impl Suite {
    /// Its runs after the past failures and the canaries. Fails if a list of runs is wrong.
    pub(super) fn runs(self, all: &[String]) -> Result<Vec<NextRun>, String> {
        let listed = self.listed_runs(all)?;
        let fixed = |source| NextRun::Fixed(if matches!(source, Source::Drill { .. }) { Purpose::Drill } else { Purpose::Seed }, source);
        let finders: Vec<NextRun> = bug_table::worthwhile_runs()?.into_iter().map(fixed).filter(|run| !listed.contains(run)).collect();
        Ok([listed, finders].concat())
    }

    fn listed_runs(self, all: &[String]) -> Result<Vec<NextRun>, String> {
        let quick = scenarios::quick()?;
        let others = all.iter().filter(|name| self == Suite::Full && !quick.contains(name));
        let seeds = quick.iter().chain(others).map(|name| NextRun::Fixed(Purpose::Seed, seeded(name)));
        let mix = |seed| NextRun::Fixed(Purpose::Seed, Source::Seed { scenario: jepsen_like::swarm::NAME.to_owned(), seed });
        let mixes = scenarios::swarm_seeds()?.into_iter().map(mix);
        let again = quick.first().map(|name| NextRun::Fixed(Purpose::Again, seeded(name)));
        let drills = Drill::value_variants().iter().map(|&drill| NextRun::Fixed(Purpose::Drill, Source::Drill { drill, seed: DRILL_SEED }));
        let cuts = (0..HANDOVER_SEEDS).filter(|seed| self == Suite::Full && *seed != DRILL_SEED);
        let cuts = cuts.map(|seed| NextRun::Fixed(Purpose::Drill, Source::Drill { drill: Drill::Handover, seed }));
        let stories = (1..=SMALL_LIFE_STORIES).filter(|seed| *seed != DRILL_SEED);
        let stories = stories.map(|seed| NextRun::Fixed(Purpose::Drill, Source::Drill { drill: Drill::SmallLife, seed }));
        let rises = self.further_rises().into_iter().map(|source| NextRun::Fixed(Purpose::Drill, source));
        let audits = AUDIT_SEEDS.map(|seed| NextRun::Fixed(Purpose::Drill, Source::Drill { drill: Drill::Audit, seed }));
        Ok(seeds.chain(mixes).chain(again).chain(drills).chain(stories).chain(rises).chain(audits).chain(cuts).collect())
    }

    /// The trials of the rise to the base level that [`DRILL_SEED`] does not choose.
    fn further_rises(self) -> Vec<Source> {
        let rise = |seed| Source::Drill { drill: Drill::Rise, seed };
        match self {
            Suite::Quick => QUICK_RISE_SEEDS.map(rise).into(),
            Suite::Full => {
                let paused = Source::Drill { drill: Drill::Failover, seed: PAUSED_RISE_SEED };
                (0..RISE_TRIALS).filter(|seed| *seed != DRILL_SEED).map(rise).chain([paused]).collect()
            }
        }
    }
}

/// The seed follows from the name alone: scenarios get different knobs, and a new scenario changes no other run.
fn seeded(scenario: &str) -> Source {
    Source::Seed { scenario: scenario.to_owned(), seed: stream_for(0, scenario, 0, 0).random_range(1..100_000) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_large_scenarios_are_neither_in_all_nor_in_the_quick_suite() {
        let others = [scenarios::chosen(&[scenarios::ALL.to_owned()]).unwrap(), scenarios::quick().unwrap()].concat();
        assert!(scenarios::large().unwrap().iter().all(|name| !others.contains(name)));
    }

    #[test]
    fn the_full_suite_has_every_scenario_once_and_all_runs_of_the_quick_one() {
        let all = scenarios::chosen(&[scenarios::ALL.to_owned()]).unwrap();
        let (quick, full) = (Suite::Quick.listed_runs(&all).unwrap(), Suite::Full.listed_runs(&all).unwrap());
        let count = |purpose| full.iter().filter(|run| run.purpose() == purpose).count();
        let seeds = all.len() + scenarios::swarm_seeds().unwrap().len();
        // The paused mirror makes up for the first seed of `rise`, which is counted among the variants.
        let drills =
            Drill::value_variants().len() + AUDIT_SEEDS.len() + (HANDOVER_SEEDS - 1 + SMALL_LIFE_STORIES - 1 + RISE_TRIALS) as usize;
        assert_eq!([Purpose::Seed, Purpose::Again, Purpose::Drill].map(count), [seeds, 1, drills]);
        assert!(quick.len() < full.len() && quick.iter().all(|run| full.contains(run)));
    }
}
