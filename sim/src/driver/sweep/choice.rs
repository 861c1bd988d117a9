//! Chooses seeds of the swarm before they run. Drawing a scenario costs next to nothing beside running it, so many are drawn, and the one
//! with the least-tried pairs for its estimated cost runs. Costs are counted in events, not in seconds, so that a sweep repeats. Pure.
//!
//! A *trait* is a feature or a kind of fault. No table says which of them may meet: those that some drawn scenario has together may.

use std::collections::{BTreeMap, BTreeSet};

use jepsen_like::scenario::{Fault, Scenario};
use jepsen_like::swarm::{self, FEATURES};

/// Seeds that are drawn for each one that runs.
const DRAWN_PER_RUN: u64 = 250;
/// Of the seeds that were not chosen, so many of the best wait for a later turn.
const WAITING_MAX: usize = 4000;
/// One run in so many is a crowded mix of full size, whatever it costs. All others are [small](swarm::small_seed).
const CROWDED_EVERY: u64 = 10;
/// Seeds that are drawn for it. Among more, the most crowded one would cost as much as dozens of small mixes.
const DRAWN_PER_CROWDED_RUN: u64 = 8;
/// Only one turn in so many is open to any cluster; the others prefer a distributed one. By cost alone, most runs would have two drives.
const ANY_CLUSTER_EVERY: u64 = 3;
/// The first so many of [`FEATURES`] describe the cluster and the workload, which no mix is without.
const BASIC_FEATURES: usize = 12;
/// A small mix runs only if it has no more of the others.
const FEATURES_MAX: usize = 3;
/// Simulated seconds that a run takes before and after its faults.
const OVERHEAD_SECONDS: f64 = 100.0;
/// Events for each simulated second and each node or drive.
const EVENT_RATE: f64 = 200.0;
/// A feature that fewer than one run in so many had goes first. One that excludes most others would never win by its pairs.
const FEATURE_EVERY: u64 = 30;
/// A feature by itself counts as so many pairs.
const FEATURE_WEIGHT: f64 = 60.0;
/// A probe is rare while no more runs have reached it.
const RARE_RUNS_MAX: u32 = 4;
const TRAITS: usize = FEATURES.len() + Fault::ALL.len();

/// A drawn seed, with its traits by number. Those of the features come first.
#[derive(Clone)]
struct Candidate {
    seed: u64,
    features: Vec<usize>,
    faults: Vec<usize>,
    /// Its cost in events, by its size and length alone.
    base_cost: f64,
    /// It has erasure coding, and three nodes or more.
    is_distributed: bool,
}

impl Candidate {
    /// `None` if its scenario is unsound.
    fn draw(seed: u64) -> Option<Candidate> {
        let scenario = Scenario::parse(swarm::NAME, &swarm::scenario(seed)).ok()?;
        let features = FEATURES.iter().enumerate().filter(|(_, (_, has))| has(&scenario)).map(|(number, _)| number).collect();
        let faults: BTreeSet<usize> = scenario.nemeses.iter().map(|nemesis| FEATURES.len() + nemesis.fault as usize).collect();
        let size = scenario.cluster.nodes() * (1 + scenario.cluster.drives_per_node);
        let base_cost = EVENT_RATE * size as f64 * (scenario.until().as_secs_f64() + OVERHEAD_SECONDS);
        let is_distributed = scenario.cluster.nodes() >= 3 && scenario.cluster.scheme.data() > 1;
        Some(Candidate { seed, features, faults: faults.into_iter().collect(), base_cost, is_distributed })
    }

    fn is_crowded(&self) -> bool {
        self.features.iter().filter(|one| **one >= BASIC_FEATURES && FEATURES[**one].0 != "no spare drive").count() > FEATURES_MAX
    }

    fn traits(&self) -> impl Iterator<Item = usize> {
        self.features.iter().chain(&self.faults).copied()
    }
}

/// What a sweep has drawn, run and reached.
pub(super) struct SeedChoice {
    /// Only seeds with this feature run.
    required: Option<usize>,
    drawn: u64,
    chosen: u64,
    /// Small mixes only.
    waiting: Vec<Candidate>,
    /// By feature: how many times as costly it makes a run, as far as runs have shown.
    cost_factors: [f64; FEATURES.len()],
    /// By two traits: the runs that had both. A trait with itself: the runs that had it.
    tried: Vec<[u32; TRAITS]>,
    /// Pairs of features that a drawn seed has.
    possible: BTreeSet<(usize, usize)>,
    /// By probe: how many runs reached it, and the traits that they all had.
    probes: BTreeMap<String, (u32, Vec<usize>)>,
}

impl SeedChoice {
    pub(super) fn new() -> SeedChoice {
        let tried = vec![[0; TRAITS]; TRAITS];
        SeedChoice {
            required: None,
            drawn: 0,
            chosen: 0,
            waiting: Vec::new(),
            cost_factors: [1.0; FEATURES.len()],
            tried,
            possible: BTreeSet::new(),
            probes: BTreeMap::new(),
        }
    }

    /// Chooses only seeds with `feature`. Panics unless it is one of [`FEATURES`].
    pub(super) fn require(&mut self, feature: &str) {
        self.required = Some(FEATURES.iter().position(|(name, _)| *name == feature).expect("the command line takes no other"));
    }

    /// The next seed to run, among those that `nth_seed` gives. None comes twice.
    pub(super) fn next(&mut self, nth_seed: impl Fn(u64) -> u64) -> u64 {
        self.chosen += 1;
        let is_crowded = self.chosen.is_multiple_of(CROWDED_EVERY);
        let mut candidates = Vec::new();
        let enough = self.drawn + if is_crowded { DRAWN_PER_CROWDED_RUN } else { DRAWN_PER_RUN };
        while self.drawn < enough || candidates.is_empty() {
            let seed = if is_crowded { nth_seed(self.drawn) } else { swarm::small_seed(nth_seed(self.drawn)) };
            self.drawn += 1;
            // Its run says what is wrong with it.
            let Some(candidate) = Candidate::draw(seed) else { return seed };
            if self.required.is_none_or(|feature| candidate.features.contains(&feature)) {
                self.possible.extend(pairs(&candidate.features));
                candidates.extend((is_crowded || !candidate.is_crowded()).then_some(candidate));
            }
        }
        let chosen = if is_crowded {
            let leads = self.leads();
            candidates.into_iter().max_by_key(|candidate| self.worth(candidate, &leads).to_bits()).expect("some were just drawn")
        } else {
            self.take_small(candidates)
        };
        for one in chosen.traits() {
            chosen.traits().for_each(|other| self.tried[one][other] += 1);
        }
        chosen.seed
    }

    /// The best of `candidates` and of those that wait. The others wait on.
    fn take_small(&mut self, mut candidates: Vec<Candidate>) -> Candidate {
        let leads = self.leads();
        candidates.append(&mut self.waiting);
        // The bits of numbers that are not negative have the order of the numbers.
        candidates.sort_by_cached_key(|candidate| (self.worth(candidate, &leads) / self.cost(candidate)).to_bits());
        let mut lagging: Vec<usize> =
            (0..FEATURES.len()).filter(|one| u64::from(self.tried[*one][*one]) < self.chosen / FEATURE_EVERY).collect();
        lagging.sort_by_key(|one| self.tried[*one][*one]);
        let best = lagging.iter().find_map(|one| candidates.iter().rposition(|candidate| candidate.features.contains(one)));
        let suits = |candidate: &Candidate| candidate.is_distributed || self.chosen.is_multiple_of(ANY_CLUSTER_EVERY);
        let best = best.or_else(|| candidates.iter().rposition(suits));
        let chosen = candidates.remove(best.unwrap_or(candidates.len() - 1));
        self.waiting = candidates.split_off(candidates.len().saturating_sub(WAITING_MAX));
        chosen
    }

    /// An estimate, in events.
    fn cost(&self, candidate: &Candidate) -> f64 {
        candidate.base_cost * candidate.features.iter().map(|one| self.cost_factors[*one]).product::<f64>()
    }

    /// The run of `seed` has reached these probes, at a `cost` in events. That is `None` if it failed.
    pub(super) fn reached<'a>(&mut self, seed: u64, cost: Option<u64>, probes: impl Iterator<Item = &'a str>) {
        let Some(candidate) = Candidate::draw(seed) else { return };
        if let Some(cost) = cost {
            // Its features share half of the estimate's error: the faults and knobs of one run may explain the rest.
            let correction = (cost as f64 / self.cost(&candidate)).powf(0.5 / candidate.features.len() as f64);
            candidate.features.iter().for_each(|one| self.cost_factors[*one] *= correction);
        }
        let traits: Vec<usize> = candidate.traits().collect();
        for probe in probes {
            let (runs, common) = self.probes.entry(probe.to_owned()).or_insert_with(|| (0, traits.clone()));
            *runs += 1;
            common.retain(|one| traits.contains(one));
        }
    }

    /// By trait: its share of the credit for the rare probes. All shares are 1 together, or 0 without such probes.
    fn leads(&self) -> [f64; TRAITS] {
        let mut leads = [0.0; TRAITS];
        for (runs, common) in self.probes.values().filter(|(runs, _)| *runs <= RARE_RUNS_MAX) {
            // A trait that many runs had without reaching the probe does not lead there.
            common.iter().for_each(|one| leads[*one] += f64::from(*runs) / f64::from(self.tried[*one][*one].max(1)) / common.len() as f64);
        }
        let sum = leads.iter().sum::<f64>().max(f64::MIN_POSITIVE);
        leads.map(|lead| lead / sum)
    }

    /// Pairs with a fault count by their mean over the faults: more kinds of fault do not strike more often.
    fn worth(&self, candidate: &Candidate, leads: &[f64; TRAITS]) -> f64 {
        let novelty = |one: usize, other: usize, power| f64::from(1 + self.tried[one][other]).powi(power).recip();
        let Candidate { features, faults, .. } = candidate;
        let (mut of_features, mut of_faults, kinds) = (0.0, 0.0, faults.len().max(1) as f64);
        for feature in features {
            of_features += FEATURE_WEIGHT * novelty(*feature, *feature, 2);
            faults.iter().for_each(|fault| of_faults += novelty(*feature, *fault, 2) / kinds);
        }
        pairs(features).for_each(|(one, other)| of_features += novelty(one, other, 5));
        pairs(faults).for_each(|(one, other)| of_faults += novelty(one, other, 2) / (kinds * kinds));
        (of_features + of_faults) * (1.0 + candidate.traits().map(|one| leads[one]).sum::<f64>())
    }

    /// For people: how far the chosen seeds cover the features.
    pub(super) fn coverage(&self) -> String {
        let rarest = (0..FEATURES.len()).min_by_key(|one| self.tried[*one][*one]).expect("there are features");
        let met = self.possible.iter().filter(|(one, other)| self.tried[*one][*other] > 0).count();
        format!(
            "{} of {} drawn seeds were chosen; the rarest feature, {}, is in {}; they have {met} of the {} pairs of features that were drawn",
            self.chosen,
            self.drawn,
            FEATURES[rarest].0,
            self.tried[rarest][rarest],
            self.possible.len()
        )
    }
}

fn pairs(traits: &[usize]) -> impl Iterator<Item = (usize, usize)> {
    traits.iter().enumerate().flat_map(|(place, one)| traits[..place].iter().map(move |other| (*other, *one)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fifty_seeds_have_every_feature_and_nine_in_ten_are_small() {
        assert_eq!(FEATURES[BASIC_FEATURES].0, "lifecycles");
        let mut choice = SeedChoice::new();
        let chosen: BTreeSet<u64> = (0..50).map(|_| choice.next(|nth| nth + 1)).collect();
        assert_eq!(chosen.iter().filter(|seed| **seed == swarm::small_seed(**seed)).count(), 45);
        assert!((0..FEATURES.len()).all(|one| choice.tried[one][one] > 0), "{}", choice.coverage());
    }

    #[test]
    fn every_chosen_seed_has_a_required_feature() {
        let mut choice = SeedChoice::new();
        choice.require("splits by load");
        assert!((0..CROWDED_EVERY).all(|_| swarm::scenario(choice.next(|nth| nth)).contains("by_load = true")));
    }

    #[test]
    fn of_two_equally_new_seeds_the_one_runs_that_is_like_a_cheap_run_or_one_with_a_rare_probe() {
        let features = Candidate::draw(1).unwrap().features;
        let other = (0..).find(|feature| !features.contains(feature)).unwrap();
        let first = |runs: u32, cost| {
            let mut choice = SeedChoice::new();
            (0..runs).for_each(|_| choice.reached(1, cost, ["probe"].into_iter()));
            let candidate = |seed, one| Candidate { seed, features: vec![one], faults: vec![], base_cost: 1.0, is_distributed: false };
            choice.take_small(vec![candidate(7, features[0]), candidate(8, other)]).seed
        };
        assert_eq!([0, 1, RARE_RUNS_MAX + 1].map(|runs| first(runs, None)), [8, 7, 8]);
        assert_eq!([1, u64::MAX].map(|cost| first(RARE_RUNS_MAX + 1, Some(cost))), [7, 8]);
    }
}
