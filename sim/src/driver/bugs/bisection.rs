//! [`Bisection`]: decides which bugs are switched on in the next run at one place of a hunt, and what the runs have shown. Pure.
//!
//! The *search* runs all bugs that are still sought. If that fails, the bugs whose code was reached are the *suspects*, and they are halved
//! until one fails alone. But switching a bug off changes the timing of all that follows, so the half with the culprit may pass. Then each
//! suspect runs alone, each is removed in turn, and at last each runs alone under *nearby seeds*, which give the same case another timing.
//! Whenever fewer bugs fail the same check, their failure replaces the first. If they fail another check, both failures are followed up.
//!
//! Always holds:
//! - A bug is found by a run that reached the code of no other bug that was on, under a seed that passes without bugs.
//! - No failure is dropped. It stays open until one of its suspects has failed the same check alone at this place, or it is reported.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::driver::bug_table::Detection;
use crate::driver::outcome::Outcome;
use crate::driver::processes::INCONCLUSIVE;

/// The place's own seed, and the nearby ones.
const SEEDS: usize = 4;
/// More suspects than this are not tried one by one, and are removed in groups.
const FEW_SUSPECTS_MAX: usize = 16;
/// More suspects than this share the runs of a nearby seed.
const RUNS_PER_SEED_MAX: usize = 4;
/// After so many runs in a row that find no bug, the open failures are reported.
const FRUITLESS_RUNS_MAX: usize = 100;
/// After so many, they wait for the end of the search.
const PROMISING_RUNS_MAX: usize = 24;
/// The runs that an unpromising failure is expected to take. They are more than most halvings take, so that fresh failures go first.
const UNPROMISING_RUNS: u64 = 8;
const VIOLATION_CHARS_MAX: usize = 160;

pub(super) type Bugs = BTreeSet<String>;

/// What the whole hunt knows.
pub(super) struct HuntedBugs {
    /// The bugs that are neither found nor given up.
    pub sought: Bugs,
    /// The check that each bug names. It guides the halving, and decides nothing.
    pub checks: BTreeMap<String, String>,
}

/// One run at a place.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(super) struct Trial {
    /// How far its seed is from that of the place.
    pub nearby: usize,
    pub bugs: Bugs,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Failure {
    /// It has only the suspects: the other bugs have changed nothing.
    pub trial: Trial,
    /// Each failed check with the start of its first violation, in the order of the run.
    pub violations: Vec<(String, String)>,
    /// The checks that some of the suspects failed instead.
    pub other_checks: BTreeSet<String>,
}

/// Why no single bug is blamed for a failure.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Reason {
    WithoutBugs,
    /// The run without bugs fails another check, so this seed proves nothing about them.
    Hidden,
    /// It reached no bug, and passes without any.
    NotDeterministic,
    Vanished,
}

/// How the run without bugs ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Baseline {
    Passed { cost: u64, wall_ms: u64 },
    Failed,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Bisection {
    /// The bugs that this place finds, each with the [`Trial::nearby`] of its run.
    pub found: BTreeMap<String, (usize, Detection)>,
    /// The same for the bugs with which a run came to no end in time.
    pub hung: BTreeMap<String, usize>,
    /// The bugs that it does not find, each with whether it reaches their code.
    pub missed: BTreeMap<String, bool>,
    /// The bugs whose code a failed run has reached. Such a run neither finds nor misses them.
    pub reached_in_failures: Bugs,
    pub unexplained: Vec<(Reason, Failure)>,
    /// The open failures. They share no check, and each has some suspects of the one before it. The last is followed up first.
    pub failures: Vec<Failure>,
    /// Each bug that has failed alone, with each check that it failed.
    blamed: BTreeSet<(String, String)>,
    baselines: [Option<Baseline>; SEEDS],
    /// The runs since a failure was opened. Runs repeat exactly, so none is made twice.
    tried: BTreeSet<Trial>,
    fruitless_runs: usize,
}

impl Bisection {
    /// The run that the search makes here while no failure is open. `None` if every bug has had its turn.
    pub(super) fn search(&self, hunted: &HuntedBugs) -> Option<Trial> {
        let is_untried = |bug: &&String| self.is_sought(bug, hunted) && !self.missed.contains_key(*bug);
        let bugs: Bugs = hunted.sought.iter().filter(is_untried).cloned().collect();
        (!bugs.is_empty()).then_some(Trial { nearby: 0, bugs })
    }

    /// The next run for the last open failure, and how many more should isolate a bug. After [`settle`](Self::settle), `None` means
    /// that no failure is open.
    pub(super) fn follow_up(&self, hunted: &HuntedBugs) -> Option<(Trial, u64)> {
        let failure = self.failures.last()?;
        let nearby = failure.trial.nearby;
        let suspects = &failure.trial.bugs;
        let (sought, settled): (Bugs, Bugs) = suspects.iter().cloned().partition(|bug| self.is_sought(bug, hunted));
        let halvings = u64::from(suspects.len().next_power_of_two().ilog2());
        // A bug that was found elsewhere is the likeliest culprit. If it is, the run without bugs is not needed.
        let halving = if settled.is_empty() { halvings + 1 } else { UNPROMISING_RUNS };
        if settled.is_empty() && self.baselines[nearby].is_none() {
            return Some((Trial { nearby, bugs: Bugs::new() }, halving));
        }
        let is_new =
            |trial: &Trial| !trial.bugs.is_empty() && !self.tried.contains(trial) && self.baselines[trial.nearby] != Some(Baseline::Failed);
        if let Some(half) = failure.halves(settled, hunted).into_iter().map(|bugs| Trial { nearby, bugs }).find(is_new) {
            return Some((half, halving));
        }
        if sought.is_empty() || failure.conclusive().is_none() {
            return None;
        }
        let few = sought.iter().filter(|_| sought.len() <= FEW_SUSPECTS_MAX);
        let one_by_one = few.map(|bug| Trial { nearby, bugs: Bugs::from([bug.clone()]) });
        let removals = groups(suspects, FEW_SUSPECTS_MAX).into_iter().map(|group| Trial { nearby, bugs: suspects - &group });
        let alone = (0..SEEDS).flat_map(|nearby| groups(&sought, RUNS_PER_SEED_MAX).into_iter().map(move |bugs| Trial { nearby, bugs }));
        let long_shot = one_by_one.chain(removals).chain(alone).find(is_new)?;
        Some((long_shot, UNPROMISING_RUNS))
    }

    /// Whether the open failures have had so many runs in vain that a new seed promises more.
    pub(super) fn is_stuck(&self) -> bool {
        self.fruitless_runs >= PROMISING_RUNS_MAX
    }

    /// Takes in how a run ended. The caller then calls [`settle`](Self::settle).
    pub(super) fn record(&mut self, trial: Trial, outcome: &Outcome, hunted: &HuntedBugs) {
        if trial.bugs.is_empty() {
            return self.record_baseline(&trial, outcome, hunted);
        }
        self.fruitless_runs += 1;
        if outcome.failed() {
            self.reached_in_failures.extend(trial.bugs.intersection(&outcome.places).cloned());
            let failure = Failure::of(&trial, outcome);
            if failure.trial.bugs.is_empty() {
                self.miss(trial.bugs.iter(), outcome);
            }
            self.open(failure);
        } else if trial.nearby == 0 {
            self.miss(trial.bugs.iter(), outcome);
        }
        self.tried.insert(trial);
    }

    fn open(&mut self, mut failure: Failure) {
        for replaced in self.failures.extract_if(.., |open| open.shares_a_check(&failure)).collect::<Vec<_>>() {
            failure.other_checks.extend(replaced.other_checks);
        }
        for open in &mut self.failures {
            open.other_checks.extend(failure.checks().cloned());
        }
        self.tried.insert(failure.trial.clone());
        self.failures.push(failure);
    }

    fn record_baseline(&mut self, trial: &Trial, outcome: &Outcome, hunted: &HuntedBugs) {
        let passed = Baseline::Passed { cost: outcome.cost(), wall_ms: (outcome.wall_seconds * 1000.0) as u64 };
        self.baselines[trial.nearby] = Some(if outcome.failed() { Baseline::Failed } else { passed });
        if trial.nearby == 0 {
            // With only a bug that it does not reach, the run would be the same, event by event.
            self.miss(hunted.sought.iter().filter(|bug| outcome.failed() || !outcome.places.contains(*bug)), outcome);
        }
        if outcome.failed() {
            let plain = Failure::of(trial, outcome);
            for failure in self.failures.extract_if(.., |open| open.trial.nearby == trial.nearby).collect::<Vec<_>>() {
                self.pass_over(&failure);
                self.unexplained.extend((!failure.shares_a_check(&plain)).then_some((Reason::Hidden, failure)));
            }
            self.unexplained.push((Reason::WithoutBugs, plain));
        }
    }

    /// Closes the failures that need no further run. Call it also after a bug was found elsewhere.
    pub(super) fn settle(&mut self, hunted: &HuntedBugs) {
        while let Some(failure) = self.failures.last().cloned() {
            let suspects = &failure.trial.bugs;
            let baseline = self.baselines[failure.trial.nearby];
            let is_explained = self.blamed.iter().any(|(bug, check)| suspects.contains(bug) && failure.checks().any(|own| own == check));
            match (suspects.first(), suspects.len(), baseline) {
                _ if is_explained => {}
                (None, _, Some(_)) => self.unexplained.push((Reason::NotDeterministic, failure)),
                (Some(bug), 1, Some(Baseline::Passed { cost, .. })) => self.convict(bug, &failure, cost, hunted),
                (Some(bug), 1, _) if !self.is_sought(bug, hunted) => self.blame(bug, &failure),
                (_, 0 | 1, None) => return,
                _ if self.fruitless_runs < FRUITLESS_RUNS_MAX && self.follow_up(hunted).is_some() => return,
                _ => {
                    self.pass_over(&failure);
                    self.unexplained.push((Reason::Vanished, failure));
                }
            }
            self.failures.pop();
        }
        self.tried.clear();
        self.fruitless_runs = 0;
    }

    /// `bug` has failed alone, under a seed that passes without it at this `cost`.
    fn convict(&mut self, bug: &str, failure: &Failure, cost: u64, hunted: &HuntedBugs) {
        let of_own_check = failure.violations.iter().find(|(check, _)| hunted.checks.get(bug) == Some(check));
        if let Some((check, text)) = of_own_check.or(failure.conclusive()).cloned() {
            self.found.entry(bug.to_owned()).or_insert((failure.trial.nearby, Detection { cost, check, text }));
        } else if self.is_sought(bug, hunted) {
            self.hung.insert(bug.to_owned(), failure.trial.nearby);
        }
        self.blame(bug, failure);
    }

    fn blame(&mut self, bug: &str, failure: &Failure) {
        self.blamed.extend(failure.checks().map(|check| (bug.to_owned(), check.clone())));
        self.fruitless_runs = 0;
    }

    /// Keeps the search from running into the same failure again.
    fn pass_over(&mut self, failure: &Failure) {
        self.missed.extend(failure.trial.bugs.iter().map(|bug| (bug.clone(), true)));
    }

    fn miss<'a>(&mut self, bugs: impl Iterator<Item = &'a String>, outcome: &Outcome) {
        bugs.for_each(|bug| *self.missed.entry(bug.clone()).or_default() |= outcome.places.contains(bug));
    }

    fn is_sought(&self, bug: &str, hunted: &HuntedBugs) -> bool {
        hunted.sought.contains(bug) && !self.found.contains_key(bug) && !self.hung.contains_key(bug)
    }

    /// The wall time of the run without bugs, once that has passed.
    pub(super) fn usual_ms(&self) -> Option<u64> {
        match self.baselines[0]? {
            Baseline::Passed { wall_ms, .. } => Some(wall_ms),
            Baseline::Failed => None,
        }
    }
}

impl Failure {
    fn of(trial: &Trial, outcome: &Outcome) -> Failure {
        // A run that crashed does not say which bugs it has reached.
        let bugs = trial.bugs.iter().filter(|bug| outcome.hash.is_none() || outcome.places.contains(*bug)).cloned().collect();
        let mut left = outcome.checks();
        let firsts = outcome.violations.iter().filter(|one| left.remove(&one.check));
        let mut violations: Vec<(String, String)> =
            firsts.map(|one| (one.check.clone(), one.text.replace('\n', " ").chars().take(VIOLATION_CHARS_MAX).collect())).collect();
        violations.extend(left.into_iter().map(|check| (check, String::new())));
        Failure { trial: Trial { nearby: trial.nearby, bugs }, violations, other_checks: BTreeSet::new() }
    }

    pub(super) fn checks(&self) -> impl Iterator<Item = &String> {
        self.violations.iter().map(|(check, _)| check)
    }

    fn shares_a_check(&self, other: &Failure) -> bool {
        self.checks().any(|check| other.checks().any(|own| own == check))
    }

    /// The first violation that says something about the code that ran.
    fn conclusive(&self) -> Option<&(String, String)> {
        self.violations.iter().find(|(check, _)| !INCONCLUSIVE.contains(&check.as_str()))
    }

    /// The likelier part comes first: the `settled` suspects, or else those that name a failed check.
    fn halves(&self, settled: Bugs, hunted: &HuntedBugs) -> [Bugs; 2] {
        let suspects = &self.trial.bugs;
        let hinted = suspects.iter().filter(|bug| self.checks().any(|check| hunted.checks.get(*bug) == Some(check))).cloned().collect();
        let likely = [settled, hinted].into_iter().find(|part| (1..suspects.len()).contains(&part.len()));
        let first = likely.unwrap_or_else(|| suspects.iter().take(suspects.len() / 2).cloned().collect());
        let second = suspects - &first;
        [first, second]
    }
}

/// `bugs` one by one, or in `count_max` groups at most.
fn groups(bugs: &Bugs, count_max: usize) -> Vec<Bugs> {
    let all = Vec::from_iter(bugs.iter().cloned());
    all.chunks(all.len().div_ceil(count_max).max(1)).map(|group| group.iter().cloned().collect()).collect()
}
