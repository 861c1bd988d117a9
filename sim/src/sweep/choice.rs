//! Chooses seeds of the swarm before they run. Drawing a scenario costs next to nothing beside running it, so many are drawn, and the one
//! with the least-tried pairs runs. Pure.
//!
//! A *trait* is a feature or a kind of fault. No table says which of them may meet: those that some drawn scenario has together may.

use std::collections::{BTreeMap, BTreeSet};

use jepsen_like::scenario::{Fault, Scenario};
use jepsen_like::swarm::{self, FEATURES};

/// Seeds that are drawn for each one that runs.
const DRAWN_PER_RUN: u64 = 250;
/// Of the seeds that were not chosen, so many of the best wait for a later turn.
const WAITING_MAX: usize = 4000;
/// One seed in so many runs as it was drawn. The choice prefers crowded mixes, and some bugs show only in plain ones.
const UNCHOSEN_EVERY: u64 = 10;
/// A feature that fewer than one run in so many had goes first. One that excludes most others would never win by its pairs.
const FEATURE_EVERY: u64 = 9;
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
}

impl Candidate {
    /// `None` if its scenario is unsound.
    fn draw(seed: u64) -> Option<Candidate> {
        let scenario = Scenario::parse(swarm::NAME, &swarm::scenario(seed)).ok()?;
        let features = FEATURES.iter().enumerate().filter(|(_, (_, has))| has(&scenario)).map(|(number, _)| number).collect();
        let faults: BTreeSet<usize> = scenario.nemeses.iter().map(|nemesis| FEATURES.len() + nemesis.fault as usize).collect();
        Some(Candidate { seed, features, faults: faults.into_iter().collect() })
    }

    fn traits(&self) -> impl Iterator<Item = usize> {
        self.features.iter().chain(&self.faults).copied()
    }
}

/// What a sweep has drawn, run and reached.
pub struct SeedChoice {
    /// Only seeds with this feature run.
    required: Option<usize>,
    drawn: u64,
    chosen: u64,
    waiting: Vec<Candidate>,
    /// By two traits: the runs that had both. A trait with itself: the runs that had it.
    tried: Vec<[u32; TRAITS]>,
    /// Pairs of features that a drawn seed has.
    possible: BTreeSet<(usize, usize)>,
    /// By probe: how many runs reached it, and the traits that they all had.
    probes: BTreeMap<String, (u32, Vec<usize>)>,
}

impl SeedChoice {
    pub fn new() -> SeedChoice {
        let tried = vec![[0; TRAITS]; TRAITS];
        SeedChoice { required: None, drawn: 0, chosen: 0, waiting: Vec::new(), tried, possible: BTreeSet::new(), probes: BTreeMap::new() }
    }

    /// Chooses only seeds with `feature`. Panics unless it is one of [`FEATURES`].
    pub fn require(&mut self, feature: &str) {
        self.required = Some(FEATURES.iter().position(|(name, _)| *name == feature).expect("the command line takes no other"));
    }

    /// The next seed to run, among those that `nth_seed` gives. None comes twice.
    pub fn next(&mut self, nth_seed: impl Fn(u64) -> u64) -> u64 {
        let enough = self.drawn + DRAWN_PER_RUN;
        while self.drawn < enough || self.waiting.is_empty() {
            let seed = nth_seed(self.drawn);
            self.drawn += 1;
            // Its run says what is wrong with it.
            let Some(candidate) = Candidate::draw(seed) else { return seed };
            if self.required.is_none_or(|feature| candidate.features.contains(&feature)) {
                self.possible.extend(pairs(&candidate.features));
                self.waiting.push(candidate);
            }
        }
        self.take()
    }

    fn take(&mut self) -> u64 {
        self.chosen += 1;
        if !self.chosen.is_multiple_of(UNCHOSEN_EVERY) {
            let (leads, mut waiting) = (self.leads(), std::mem::take(&mut self.waiting));
            // The bits of numbers that are not negative have the order of the numbers.
            waiting.sort_by_cached_key(|candidate| self.worth(candidate, &leads).to_bits());
            let mut lagging: Vec<usize> =
                (0..FEATURES.len()).filter(|one| u64::from(self.tried[*one][*one]) < self.chosen / FEATURE_EVERY).collect();
            lagging.sort_by_key(|one| self.tried[*one][*one]);
            if let Some(best) = lagging.iter().find_map(|one| waiting.iter().rposition(|candidate| candidate.features.contains(one))) {
                waiting[best..].rotate_left(1);
            }
            self.waiting = waiting.split_off(waiting.len().saturating_sub(WAITING_MAX));
        }
        let chosen = self.waiting.pop().expect("some were just drawn");
        for one in chosen.traits() {
            chosen.traits().for_each(|other| self.tried[one][other] += 1);
        }
        chosen.seed
    }

    /// The run of `seed` has reached these probes.
    pub fn reached<'a>(&mut self, seed: u64, probes: impl Iterator<Item = &'a str>) {
        let traits: Vec<usize> = Candidate::draw(seed).iter().flat_map(Candidate::traits).collect();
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
    pub fn coverage(&self) -> String {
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
    fn chosen_seeds_have_far_more_pairs_of_features_than_consecutive_ones() {
        let met = |seeds: &BTreeSet<u64>| {
            let candidates: Vec<Candidate> = seeds.iter().map(|seed| Candidate::draw(*seed).unwrap()).collect();
            candidates.iter().flat_map(|candidate| pairs(&candidate.features)).collect::<BTreeSet<_>>().len()
        };
        let mut choice = SeedChoice::new();
        let chosen: BTreeSet<u64> = (0..12).map(|_| choice.next(|nth| nth)).collect();
        assert_eq!(chosen.len(), 12);
        assert!(2 * met(&chosen) > 3 * met(&(0..12).collect()), "{}", choice.coverage());
    }

    #[test]
    fn every_chosen_seed_has_a_required_feature() {
        let mut choice = SeedChoice::new();
        choice.require("splits by load");
        assert!((0..UNCHOSEN_EVERY).all(|_| swarm::scenario(choice.next(|nth| nth)).contains("by_load = true")));
    }

    #[test]
    fn of_two_equally_new_seeds_the_one_runs_that_is_like_a_run_with_a_rare_probe() {
        let features = Candidate::draw(1).unwrap().features;
        let other = (0..).find(|feature| !features.contains(feature)).unwrap();
        let first = |runs: u32| {
            let mut choice = SeedChoice::new();
            choice.waiting =
                [(7, features[0]), (8, other)].map(|(seed, one)| Candidate { seed, features: vec![one], faults: vec![] }).into();
            (0..runs).for_each(|_| choice.reached(1, ["probe"].into_iter()));
            choice.take()
        };
        assert_eq!([0, 1, RARE_RUNS_MAX + 1].map(first), [8, 7, 8]);
    }
}
