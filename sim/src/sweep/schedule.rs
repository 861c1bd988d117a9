//! What a sweep runs: past failures, the canary, then the places of its [`Order`], of which some are run again.

use std::collections::VecDeque;
use std::path::PathBuf;

use super::order::{Order, Turn};

/// One in so many seeds is run a second time, in another process, and compared.
const COMPARE_EVERY: u64 = 10;
/// The bug that every sweep plants and must find, and where.
pub const CANARY: (&str, &str) = ("smoke", "list-drops-key-at-page-border");
/// Seeds within which it must be found.
const CANARY_SEEDS: u64 = 3;

/// Why something is run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Purpose {
    /// A plan that failed once.
    PastFailure,
    /// Must fail.
    Canary,
    Seed,
    /// The plan of a run that reached rare states, varied.
    Varied,
    /// A seed that was run before: must end with the same event hash.
    Again,
}

/// What is to be run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NextRun {
    PastFailure(PathBuf),
    Canary {
        seed: u64,
    },
    /// A place of the order.
    Place(u64, Turn),
    Again {
        scenario: String,
        seed: u64,
    },
}

impl NextRun {
    pub fn purpose(&self) -> Purpose {
        match self {
            NextRun::PastFailure(_) => Purpose::PastFailure,
            NextRun::Canary { .. } => Purpose::Canary,
            NextRun::Place(_, Turn::Seed { .. }) => Purpose::Seed,
            NextRun::Place(_, Turn::Varied { .. }) => Purpose::Varied,
            NextRun::Again { .. } => Purpose::Again,
        }
    }
}

/// What is yet to be run.
pub struct Schedule {
    past: VecDeque<PathBuf>,
    pub order: Order,
    again: VecDeque<(String, u64)>,
    canary_first: u64,
    canary_seed: u64,
    canary_waiting: bool,
}

impl Schedule {
    /// `seed` is the first one that the canary is run under.
    pub fn new(order: Order, seed: u64, past: Vec<PathBuf>) -> Schedule {
        Schedule { past: past.into(), order, again: VecDeque::new(), canary_first: seed, canary_seed: seed, canary_waiting: true }
    }

    /// How many runs there will be in all, as far as is known now.
    pub fn total(&self) -> u64 {
        let places = self.order.places();
        places.saturating_add(places / COMPARE_EVERY).saturating_add(self.past.len() as u64).saturating_add(1)
    }

    /// The next run. When `over`, no more places are begun.
    pub fn next(&mut self, over: bool) -> Option<NextRun> {
        if let Some(path) = self.past.pop_front() {
            return Some(NextRun::PastFailure(path));
        }
        if std::mem::take(&mut self.canary_waiting) {
            return Some(NextRun::Canary { seed: self.canary_seed });
        }
        if let Some((scenario, seed)) = self.again.pop_front() {
            return Some(NextRun::Again { scenario, seed });
        }
        if over {
            return None;
        }
        let (place, turn) = self.order.next()?;
        // Another scenario's turn each time that all have had theirs.
        if let Turn::Seed { scenario, seed, index } = &turn
            && (self.order.number_of(scenario) + index).is_multiple_of(COMPARE_EVERY)
        {
            self.again.push_back((scenario.clone(), *seed));
        }
        Some(NextRun::Place(place, turn))
    }

    /// The canary's run passed: whether it is tried under another seed.
    pub fn canary_passed(&mut self) -> bool {
        self.canary_seed = self.canary_seed.wrapping_add(1);
        self.canary_waiting = self.canary_seed.wrapping_sub(self.canary_first) < CANARY_SEEDS;
        self.canary_waiting
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::processes::Source;
    use crate::sweep::rarity::ReachedProbes;

    fn schedule(scenarios: usize, firsts: &[u64], places: u64) -> Schedule {
        let scenarios = (0..scenarios).map(|number| format!("s{number}")).collect();
        Schedule::new(Order::new(scenarios, firsts.to_vec(), places, false), firsts[0], vec!["s0-1.json".into()])
    }

    fn all(mut schedule: Schedule) -> Vec<NextRun> {
        let mut all = Vec::new();
        while let Some(next) = schedule.next(false) {
            if let NextRun::Place(place, turn) = &next {
                schedule.order.ended(*place, Source::Plan("plan.json".into()), turn.scenario(), ReachedProbes::default());
            }
            all.push(next);
        }
        all
    }

    #[test]
    fn past_failures_come_first_then_the_canary_then_scenarios_in_turns() {
        let runs = all(schedule(2, &[5], 4));
        let purposes: Vec<Purpose> = runs.iter().map(NextRun::purpose).collect();
        assert_eq!(purposes[..4], [Purpose::PastFailure, Purpose::Canary, Purpose::Seed, Purpose::Again]);
        let seeds: Vec<(&str, u64)> = runs
            .iter()
            .filter_map(|next| match next {
                NextRun::Place(_, Turn::Seed { scenario, seed, .. }) => Some((scenario.as_str(), *seed)),
                _ => None,
            })
            .collect();
        let (first, second) = (seeds[0].0, seeds[1].0);
        assert_ne!(first, second);
        assert_eq!(seeds, [(first, 5), (second, 6), (first, 7), (second, 8)]);
    }

    #[test]
    fn every_scenario_is_compared_in_time() {
        let runs = all(schedule(25, &[1], 250));
        for name in (0..25).map(|number| format!("s{number}")) {
            assert!(runs.iter().any(|next| matches!(next, NextRun::Again { scenario, .. } if *scenario == name)), "{name}");
        }
    }

    #[test]
    fn when_the_time_is_over_only_what_was_begun_is_compared() {
        let mut schedule = schedule(2, &[1], u64::MAX);
        for _ in 0..3 {
            schedule.next(false);
        }
        assert_eq!(schedule.next(true).map(|next| next.purpose()), Some(Purpose::Again));
        assert!(schedule.next(true).is_none());
    }

    #[test]
    fn a_canary_that_passes_is_tried_thrice() {
        let mut schedule = schedule(1, &[u64::MAX], 1);
        assert!(schedule.canary_passed() && schedule.canary_passed());
        assert!(!schedule.canary_passed());
    }
}
