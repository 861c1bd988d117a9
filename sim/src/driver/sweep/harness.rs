//! The suites as named tests, behind `cargo test -p sim`. The runs that only the full suite has are ignored tests.
//!
//! Always holds: a test needs no other test, and its name says what it runs, whatever the variables are.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, ValueEnum};
use libtest_mimic::Trial;

use super::failure;
use super::schedule::{NextRun, Purpose};
use super::suite::Suite;
use crate::canary::Canary;
use crate::driver::defects::Defects;
use crate::driver::processes::{self, Run, Source};
use crate::driver::scenarios;

/// The first seed of each scenario, of each drill and of the swarm.
const SEED: &str = "KEEPSTONE_SEED";
/// How many seeds each of them gets.
const SEEDS: &str = "KEEPSTONE_SEEDS";
/// All tests are in memory before the first one runs.
const SEEDS_MAX: u64 = 10_000;
/// The seed that runs twice. The suites have no other run of it.
const REPLAYED_SEED: u64 = 7;
/// Wall time of one run. A new seed of the swarm can take minutes.
const RUN_TIME_MAX: Duration = Duration::from_mins(30);

#[derive(Args)]
pub(crate) struct TestArguments {
    #[command(flatten)]
    libtest: libtest_mimic::Arguments,
    #[command(flatten)]
    defects: Defects,
}

/// Lists or runs the tests. Fails if a variable or a file of `chaos-scenarios` is wrong.
pub(crate) fn run(TestArguments { libtest, defects }: TestArguments) -> Result<ExitCode, String> {
    let seeds = SeedChoice::parse(|name| Some(std::env::var_os(name)?.to_string_lossy().into_owned()))?;
    let mut suites = vec![Suite::Quick];
    // Otherwise hundreds of ignored tests would hide the others.
    suites.extend((libtest.ignored || libtest.include_ignored || libtest.filter.is_some()).then_some(Suite::Full));
    let (mut names, mut trials) = (BTreeSet::new(), Vec::new());
    for suite in suites {
        for test in tests(suite, seeds)?.into_iter().filter(|test| names.insert(test.name())) {
            let defects = defects.clone();
            trials.push(Trial::test(test.name(), move || Ok(test.run(defects)?)).with_ignored_flag(suite == Suite::Full));
        }
    }
    Ok(if libtest_mimic::run(&libtest, trials).has_failed() { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// What the variables say. Without both, the suite's own seeds run.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct SeedChoice {
    first: Option<u64>,
    count: Option<u64>,
}

impl SeedChoice {
    fn parse(variable: impl Fn(&str) -> Option<String>) -> Result<SeedChoice, String> {
        let number = |name, least, most| {
            let Some(text) = variable(name).filter(|text| !text.is_empty()) else { return Ok(None) };
            let number = text.trim().parse().ok().filter(|number| (least..=most).contains(number));
            number.map(Some).ok_or_else(|| format!("{name} is `{text}`; set it to a whole number from {least} to {most}"))
        };
        Ok(SeedChoice { first: number(SEED, 0, u64::MAX)?, count: number(SEEDS, 1, SEEDS_MAX)? })
    }

    /// The seeds that take the place of the suite's seed `fixed`.
    fn instead_of(self, fixed: u64) -> impl Iterator<Item = u64> {
        (0..self.count.unwrap_or(1)).map(move |offset| self.first.unwrap_or(fixed).wrapping_add(offset))
    }
}

enum SweepTest {
    Canary(Canary),
    /// With [`Purpose::Again`], it runs twice.
    Run(Purpose, Source),
}

fn tests(suite: Suite, seeds: SeedChoice) -> Result<Vec<SweepTest>, String> {
    let mut tests: Vec<SweepTest> = Canary::value_variants().iter().copied().map(SweepTest::Canary).collect();
    let all = [scenarios::large()?, scenarios::chosen(&[scenarios::ALL.to_owned()])?].concat();
    // A suite has several seeds of the swarm and of one drill. Chosen seeds replace them all.
    let mut seen = BTreeSet::new();
    let mut is_wanted = |title: String| seen.insert(title) || seeds == SeedChoice::default();
    for run in suite.runs(&all)? {
        let NextRun::Fixed(purpose, source) = run else { unreachable!("the runs of a suite are fixed") };
        let sources = match source {
            Source::Seed { scenario, .. } if purpose == Purpose::Again => {
                vec![Source::Seed { scenario, seed: seeds.first.unwrap_or(REPLAYED_SEED) }]
            }
            Source::Seed { scenario, seed } if is_wanted(scenario.clone()) => {
                seeds.instead_of(seed).map(|seed| Source::Seed { scenario: scenario.clone(), seed }).collect()
            }
            Source::Drill { drill, seed } if is_wanted(processes::drill_title(drill)) => {
                seeds.instead_of(seed).map(|seed| Source::Drill { drill, seed }).collect()
            }
            Source::Seed { .. } | Source::Drill { .. } => Vec::new(),
            Source::Plan(_) => vec![source],
        };
        tests.extend(sources.into_iter().map(|source| SweepTest::Run(purpose, source)));
    }
    let plans = scenarios::past_failures()?.into_iter().map(|(_, path)| Source::Plan(path));
    tests.extend(plans.chain(scenarios::past_drill_failures()?).map(|source| SweepTest::Run(Purpose::PastFailure, source)));
    Ok(tests)
}

impl SweepTest {
    fn name(&self) -> String {
        let (purpose, source) = match self {
            SweepTest::Canary(canary) => return format!("canary::{}", processes::word(canary)),
            SweepTest::Run(purpose, source) => (purpose, source),
        };
        let kind = match (purpose, source) {
            (Purpose::PastFailure, _) => "regression::",
            (Purpose::Again, _) => "replay::",
            (_, Source::Drill { .. }) => "drill::",
            (_, Source::Seed { scenario, .. }) if scenario == jepsen_like::swarm::NAME => "",
            _ => "scenario::",
        };
        match source {
            Source::Seed { scenario, seed } => format!("{kind}{scenario}::seed_{seed}"),
            Source::Drill { drill, seed } => format!("{kind}{}::seed_{seed}", processes::word(drill)),
            Source::Plan(path) => format!("{kind}{}", path.file_stem().unwrap_or_default().display()),
        }
    }

    fn run(self, defects: Defects) -> Result<(), String> {
        let (purpose, run) = match self {
            SweepTest::Canary(canary) => {
                let outcome = processes::run_one(&scenarios::canary_run(canary), RUN_TIME_MAX);
                return failure::missed_canary(canary, &outcome).map_or(Ok(()), Err);
            }
            SweepTest::Run(purpose, source) => (purpose, Run { source, defects }),
        };
        let pass = || {
            let outcome = processes::run_one(&run, RUN_TIME_MAX);
            if outcome.failed() { Err(failure::save_and_describe(purpose, &run, &outcome).join("\n")) } else { Ok(outcome) }
        };
        let first = pass()?;
        if purpose == Purpose::Again && pass()?.hash != first.hash {
            return Err(failure::not_deterministic(&run.source, &first));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(suite: Suite, seed: &str, seeds: &str, prefix: &str) -> Result<Vec<String>, String> {
        let choice = SeedChoice::parse(|name| Some(if name == SEED { seed } else { seeds }.to_owned()))?;
        Ok(tests(suite, choice)?.iter().filter_map(|test| Some(test.name().strip_prefix(prefix)?.to_owned())).collect())
    }

    #[test]
    fn each_run_of_a_suite_is_a_test_with_a_name_of_its_own() {
        assert!(names(Suite::Quick, "", "", "scenario::").unwrap().len() >= scenarios::quick().unwrap().len());
        assert!(names(Suite::Quick, "", "", "swarm::").unwrap().len() >= scenarios::swarm_seeds().unwrap().len());
        let all = names(Suite::Full, "", "", "").unwrap();
        assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), all.len());
    }

    #[test]
    fn each_change_gets_the_cheap_runs_that_find_planted_bugs() {
        let listed = scenarios::lines(&scenarios::folder().join("each-change.txt")).unwrap();
        let due =
            crate::driver::bug_table::worthwhile_runs().unwrap().into_iter().map(|source| SweepTest::Run(Purpose::Seed, source).name());
        let missing = Vec::from_iter(due.filter(|name| !listed.iter().any(|line| line == name || name.starts_with(&format!("{line}::")))));
        assert!(missing.is_empty(), "add to chaos-scenarios/each-change.txt: {missing:?}");
    }

    #[test]
    fn the_variables_replace_all_seeds_but_those_of_past_failures() {
        for prefix in ["scenario::smoke::", "swarm::", "drill::handover::"] {
            assert_eq!(names(Suite::Full, "40", "2", prefix).unwrap(), ["seed_40", "seed_41"]);
            assert_eq!(names(Suite::Full, "", "3", prefix).unwrap().len(), 3);
        }
        assert_eq!(names(Suite::Quick, "40", "2", "regression::"), names(Suite::Quick, "", "", "regression::"));
        for (seed, seeds) in [("x", ""), ("-1", ""), ("", "0"), ("", "10001")] {
            assert!(names(Suite::Quick, seed, seeds, "").is_err(), "{seed} {seeds}");
        }
    }
}
