//! Which probes runs reached, how rare each of them is, and which runs are worth another one like them. Pure.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};

use crate::driver::outcome::Outcome;
use crate::driver::processes::Source;
use crate::strike::passages::Passages;

/// Runs that others may be like: the latest ones.
const WORTHY_MAX: usize = 256;

/// Where a run came: probes, each with the power of two that says how often. Nothing if the run failed: what is like it would
/// fail again and show nothing new.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ReachedProbes {
    levels: BTreeMap<String, u32>,
    pub passages: Passages,
    /// What it took to come there: [`Outcome::cost`].
    pub cost: Option<u64>,
}

impl ReachedProbes {
    pub(crate) fn by(outcome: &Outcome) -> ReachedProbes {
        if outcome.failed() {
            return ReachedProbes::default();
        }
        let probes = outcome.probes.iter().map(|(probe, count)| (probe.as_str(), *count));
        ReachedProbes { passages: outcome.passages.clone(), cost: Some(outcome.cost()), ..ReachedProbes::of(probes) }
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.levels.keys().map(String::as_str)
    }

    pub(crate) fn of<'a>(probes: impl IntoIterator<Item = (&'a str, u64)>) -> ReachedProbes {
        let levels = probes.into_iter().map(|(probe, count)| (probe.to_owned(), u64::BITS - count.leading_zeros())).collect();
        ReachedProbes { levels, passages: Passages::new(), cost: None }
    }
}

/// All that the runs of a sweep reached.
#[derive(Default)]
pub(super) struct Rarity {
    /// Probes, and how many runs reached them.
    runs: BTreeMap<String, u64>,
    /// How often a run reached a probe, as powers of two.
    levels: BTreeSet<(String, u32)>,
    worthy: VecDeque<NovelRun>,
}

/// A run that reached what none before it had.
struct NovelRun {
    source: Source,
    scenario: String,
    probes: Vec<String>,
    /// How often it was picked.
    picked: u32,
}

impl Rarity {
    /// Take a run into account, and keep it if it reached something new.
    pub(super) fn weigh(&mut self, source: Source, scenario: String, reached: ReachedProbes) {
        let mut new = false;
        for (probe, level) in &reached.levels {
            *self.runs.entry(probe.clone()).or_default() += 1;
            new |= self.levels.insert((probe.clone(), *level));
        }
        if new {
            self.worthy.push_back(NovelRun { source, scenario, probes: reached.levels.into_keys().collect(), picked: 0 });
            if self.worthy.len() > WORTHY_MAX {
                self.worthy.pop_front();
            }
        }
    }

    /// A run and its scenario: the rarer what it reached, and the less often it was picked, the likelier. `draw` is from 0 to 1.
    pub(super) fn pick(&mut self, draw: f64) -> Option<(Source, String)> {
        let weights: Vec<f64> = self.worthy.iter().map(|worthy| self.weight(worthy)).collect();
        let mut left = draw * weights.iter().sum::<f64>();
        let place = weights.iter().position(|weight| {
            left -= weight;
            left < 0.0
        });
        let worthy = self.worthy.get_mut(place.unwrap_or(0))?;
        worthy.picked += 1;
        Some((worthy.source.clone(), worthy.scenario.clone()))
    }

    /// What one run alone reached weighs as much as four things that two runs reached.
    fn weight(&self, worthy: &NovelRun) -> f64 {
        let rare: f64 = worthy.probes.iter().map(|probe| 1.0 / (self.runs[probe] as f64).powi(2)).sum();
        rare / f64::from(1 + worthy.picked)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(seed: u64) -> Source {
        Source::Seed { scenario: "a".to_owned(), seed }
    }

    fn weighed(runs: &[&[(&str, u64)]]) -> Rarity {
        let mut rarity = Rarity::default();
        for (seed, probes) in runs.iter().enumerate() {
            rarity.weigh(source(seed as u64), "a".to_owned(), ReachedProbes::of(probes.iter().copied()));
        }
        rarity
    }

    #[test]
    fn a_run_is_kept_if_it_reached_a_probe_or_a_power_of_two_for_the_first_time() {
        let rarity = weighed(&[&[("x", 4)], &[("x", 7)], &[("x", 8)], &[("x", 5), ("y", 1)], &[]]);
        let kept: Vec<&Source> = rarity.worthy.iter().map(|worthy| &worthy.source).collect();
        assert_eq!(kept, [&source(0), &source(2), &source(3)]);
    }

    #[test]
    fn what_is_rare_is_picked_most_but_not_for_ever() {
        let mut rarity = weighed(&[&[("x", 1)], &[("x", 2)], &[("x", 4)], &[("x", 8), ("rare", 1)]]);
        let picked: Vec<Source> = (0..20).filter_map(|_| rarity.pick(0.5)).map(|(source, _)| source).collect();
        assert_eq!(picked[0], source(3));
        assert!(picked.contains(&source(1)) || picked.contains(&source(2)), "{picked:?}");
        assert!(Rarity::default().pick(0.5).is_none());
    }

    #[test]
    fn a_run_that_failed_reached_nothing() {
        let probes = [("x".to_owned(), 3)].into();
        assert_eq!(ReachedProbes::by(&Outcome { probes, ..Outcome::default() }), ReachedProbes::default());
    }
}
