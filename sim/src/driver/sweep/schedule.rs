//! What a sweep runs: past failures, the canaries, then the runs of a suite or the places of its [`Order`], of which some are run again.

use std::collections::VecDeque;

use clap::ValueEnum;

use super::order::{Order, Turn};
use super::slice::Slice;
use crate::canary::Canary;
use crate::driver::processes::Source;

/// One in so many seeds is run a second time, in another process, and compared.
const COMPARE_EVERY: u64 = 10;

/// Why something is run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Purpose {
    /// A plan, or a seed of a drill, that failed once.
    PastFailure,
    /// Must fail.
    Canary,
    /// A seed of a scenario.
    Seed,
    /// A seed of a drill.
    Drill,
    /// The plan of a run that reached rare states, varied.
    Varied,
    /// The plan of a run, with a second strike at one of its waypoints.
    Branch,
    /// A seed that was run before: must end with the same event hash.
    Again,
}

/// What is to be run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum NextRun {
    /// A run outside the order.
    Fixed(Purpose, Source),
    Canary(Canary),
    /// A place of the order.
    Place(u64, Turn),
}

impl NextRun {
    pub(super) fn purpose(&self) -> Purpose {
        match self {
            NextRun::Fixed(purpose, _) => *purpose,
            NextRun::Canary(_) => Purpose::Canary,
            NextRun::Place(_, Turn::Seed { .. }) => Purpose::Seed,
            NextRun::Place(_, Turn::Varied { .. }) => Purpose::Varied,
            NextRun::Place(_, Turn::Branch { .. }) => Purpose::Branch,
            NextRun::Place(_, Turn::Drill { .. }) => Purpose::Drill,
        }
    }
}

/// What is yet to be run.
pub(super) struct Schedule {
    /// These come before the next place, even when the time is over.
    due: VecDeque<NextRun>,
    pub order: Order,
    slice: Slice,
}

impl Schedule {
    /// The `past` failures, the canaries, then `order`.
    pub(super) fn new(past: Vec<Source>, order: Order) -> Schedule {
        let past = past.into_iter().map(|source| NextRun::Fixed(Purpose::PastFailure, source));
        Schedule { due: past.chain(Canary::value_variants().iter().copied().map(NextRun::Canary)).collect(), order, slice: Slice::WHOLE }
    }

    /// The same with only the places of `slice`. A guided order would wait for the others, so it takes only the whole.
    pub(super) fn sliced(self, slice: Slice) -> Schedule {
        Schedule { slice, ..self }
    }

    /// The same with `runs` in place of an order.
    pub(super) fn fixed(past: Vec<Source>, runs: Vec<NextRun>) -> Schedule {
        let mut schedule = Schedule::new(past, Order::new(Vec::new(), Vec::new(), 0, true));
        schedule.due.extend(runs);
        schedule
    }

    /// About how many runs there will be in all. Ask before the first one.
    pub(super) fn total(&self) -> u64 {
        let places = self.order.places() / self.slice.count;
        places.saturating_add(places / COMPARE_EVERY).saturating_add(self.due.len() as u64)
    }

    /// The next run. When `over`, no more places are begun.
    pub(super) fn next(&mut self, over: bool) -> Option<NextRun> {
        if over || !self.due.is_empty() {
            return self.due.pop_front();
        }
        let (place, turn) = std::iter::from_fn(|| self.order.next()).find(|(place, turn)| self.slice.has(*place, turn))?;
        // Each scenario and drill starts at another offset, so that all are compared in time.
        let again = match turn.clone() {
            Turn::Seed { scenario, seed, index } => {
                (self.order.number_of(&scenario) + index).is_multiple_of(COMPARE_EVERY).then_some(Source::Seed { scenario, seed })
            }
            Turn::Drill { drill, seed } => {
                seed.wrapping_add(drill as u64).is_multiple_of(COMPARE_EVERY).then_some(Source::Drill { drill, seed })
            }
            Turn::Varied { .. } | Turn::Branch { .. } => None,
        };
        self.due.extend(again.map(|source| NextRun::Fixed(Purpose::Again, source)));
        Some(NextRun::Place(place, turn))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::sweep::rarity::ReachedProbes;

    fn schedule(scenarios: usize, firsts: &[u64], places: u64) -> Schedule {
        let scenarios = (0..scenarios).map(|number| format!("s{number}")).collect();
        Schedule::new(vec![Source::Plan("s0-1.json".into())], Order::new(scenarios, firsts.to_vec(), places, false))
    }

    fn all(mut schedule: Schedule) -> Vec<NextRun> {
        let mut all = Vec::new();
        while let Some(next) = schedule.next(false) {
            if let NextRun::Place(place, turn) = &next {
                schedule.order.ended(*place, Source::Plan("plan.json".into()), &turn.title(), ReachedProbes::default());
            }
            all.push(next);
        }
        all
    }

    #[test]
    fn past_failures_come_first_then_the_canaries_then_scenarios_in_turns() {
        let runs = all(schedule(2, &[5], 4));
        let purposes: Vec<Purpose> = runs.iter().map(NextRun::purpose).collect();
        assert_eq!(purposes[..5], [Purpose::PastFailure, Purpose::Canary, Purpose::Canary, Purpose::Seed, Purpose::Again]);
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
            assert!(
                runs.iter().any(|next| matches!(next, NextRun::Fixed(Purpose::Again, Source::Seed { scenario, .. }) if *scenario == name)),
                "{name}"
            );
        }
    }

    #[test]
    fn when_the_time_is_over_only_what_was_begun_is_compared() {
        let mut schedule = schedule(2, &[1], u64::MAX);
        for _ in 0..4 {
            schedule.next(false);
        }
        assert_eq!(schedule.next(true).map(|next| next.purpose()), Some(Purpose::Again));
        assert!(schedule.next(true).is_none());
    }
}
