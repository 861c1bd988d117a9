//! The order of a sweep, place by place. First every scenario has one run. Then strict turns and turns towards rare states
//! alternate: one place goes to the next scenario in line, so that each keeps its share, the next to what is like a run that
//! reached probes which few others reach: another seed of its scenario, or its plan varied. Pure.
//!
//! The seeds of the swarm are [chosen](super::choice), and some of its turns go to [branches](super::branching) of its earlier runs.
//!
//! A *round* is one such run of a cluster and, if the order has drills, the drills that follow it. They do not affect the other turns.
//! Drills find bugs at the least cost, so each of the first rounds has all of them.
//!
//! No two plans share a seed: knobs and drawn requests follow from the seed alone, so they would share those too. The first seed also
//! shuffles the scenarios, so that short sweeps of different commits run different ones.
//!
//! Invariant: a place follows from the arguments and from how the runs of places long before it ended, never from how many run
//! at once or which of them ended first.

use std::collections::{BTreeMap, BTreeSet};

use clap::ValueEnum;
use jepsen_like::swarm;
use rand::RngExt;
use rand::seq::SliceRandom;
use runtime::side::stream_for;

use super::branching::Branching;
use super::choice::SeedChoice;
use super::drill_turns::{DrillTurns, FIRST_SEEDS};
use super::rarity::{Rarity, ReachedProbes};
use crate::driver::drill::Drill;
use crate::driver::processes::{self, Source};
use crate::driver::scenarios;
use crate::strike::{BLOWS, Branch};

/// A turn knows of all rounds but the last so many before it. More than that never run at once.
const LAG_MAX: u64 = 32;
/// The lag begins so short, and grows by one in every second round. So a short sweep is guided too, and a long one keeps processors busy.
const LAG_MIN: u64 = 8;
/// Of the turns towards rare states, one in so many is another seed; the others are varied plans.
const ANOTHER_SEED_EVERY: u32 = 3;
/// In each so many turns of the swarm, one passage of a waypoint gets all blows.
const BRANCH_EVERY: u64 = 16;
/// Drills in each of the later rounds. Most turns go to cheap ones.
const DRILLS_PER_ROUND: u64 = 4;

/// What is run at a place.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Turn {
    Seed {
        scenario: String,
        seed: u64,
        /// Its number among the seeds of its scenario, from 0.
        index: u64,
    },
    /// The plan of another run, varied under this seed.
    Varied { like: Source, scenario: String, seed: u64 },
    /// The plan of `trunk`, with a second strike.
    Branch { trunk: Source, scenario: String, branch: Branch },
    /// A seed of a drill.
    Drill { drill: Drill, seed: u64 },
}

impl Turn {
    /// The scenario whose promises are judged, or `drill NAME`.
    pub(crate) fn title(&self) -> String {
        match self {
            Turn::Seed { scenario, .. } | Turn::Varied { scenario, .. } | Turn::Branch { scenario, .. } => scenario.clone(),
            Turn::Drill { drill, .. } => processes::drill_title(*drill),
        }
    }
}

/// Scenarios, seeds and varied plans, in order.
pub(crate) struct Order {
    scenarios: Vec<Line>,
    /// First seeds of the ranges that take turns.
    firsts: Vec<u64>,
    rounds: u64,
    has_drills: bool,
    drills: DrillTurns,
    /// Later turns depend on what earlier runs reached.
    is_guided: bool,
    /// `None`: the swarm has consecutive seeds, or no turns.
    choice: Option<SeedChoice>,
    /// Places of branches that are under way. Nothing is made of a branch.
    branches: BTreeSet<u64>,
    /// The next place.
    next: u64,
    /// Strict turns that were handed out.
    turns: u64,
    /// What ended and no turn knows of yet, by place.
    ended: BTreeMap<u64, (Source, String, ReachedProbes)>,
    /// Places that turns know of.
    weighed: u64,
    rarity: Rarity,
}

/// A scenario, and how many of its seeds were handed out.
struct Line {
    scenario: String,
    seeds: u64,
    branching: Branching,
}

impl Order {
    /// `strict`: consecutive seeds in strict turns, and nothing else. So it is with a single scenario file.
    pub(crate) fn new(mut scenarios: Vec<String>, firsts: Vec<u64>, rounds: u64, strict: bool) -> Order {
        scenarios.shuffle(&mut stream_for(firsts.first().copied().unwrap_or(0), "sweep order", 0, 0));
        let is_guided = !strict && (scenarios.len() > 1 || scenarios.iter().any(|name| scenarios::is_swarm(name)));
        let choice = (!strict && scenarios.iter().any(|name| name == swarm::NAME)).then(SeedChoice::new);
        let scenarios: Vec<Line> =
            scenarios.into_iter().map(|scenario| Line { scenario, seeds: 0, branching: Branching::default() }).collect();
        let rounds = if scenarios.is_empty() || firsts.is_empty() { 0 } else { rounds };
        Order {
            scenarios,
            firsts,
            rounds,
            has_drills: false,
            drills: DrillTurns::new(),
            is_guided,
            choice,
            branches: BTreeSet::new(),
            next: 0,
            turns: 0,
            ended: BTreeMap::new(),
            weighed: 0,
            rarity: Rarity::default(),
        }
    }

    /// The same order with drills in each round.
    pub(crate) fn with_drills(self) -> Order {
        Order { has_drills: true, ..self }
    }

    /// The same order without all that depends on how runs end.
    pub(crate) fn unguided(self) -> Order {
        Order { is_guided: false, ..self }
    }

    /// The same order with only such seeds of the swarm as have `feature`, if one is given. Fails if it would run any others.
    pub(super) fn requiring(mut self, feature: Option<&str>) -> Result<Order, String> {
        if let Some(feature) = feature {
            let choice = self.choice.as_mut().filter(|_| self.scenarios.len() == 1);
            choice.ok_or("--with chooses seeds of the swarm alone: use `cargo sim swarm --with FEATURE`")?.require(feature);
        }
        Ok(self)
    }

    /// For people: what the chosen seeds of the swarm cover, if any are chosen.
    pub(crate) fn coverage(&self) -> Option<String> {
        self.choice.as_ref().map(SeedChoice::coverage)
    }

    /// How many runs it has, drills included.
    pub(crate) fn places(&self) -> u64 {
        self.first_place_of(self.rounds)
    }

    /// The round that `place` belongs to, from 0.
    pub(crate) fn round_of(&self, place: u64) -> u64 {
        match place.checked_sub(self.first_place_of(FIRST_SEEDS)) {
            Some(later) if self.has_drills => FIRST_SEEDS + later / (1 + DRILLS_PER_ROUND),
            _ => place / self.first_place_of(1),
        }
    }

    fn first_place_of(&self, round: u64) -> u64 {
        let first_drills = round.min(FIRST_SEEDS) * Drill::value_variants().len() as u64;
        let drills = round.saturating_sub(FIRST_SEEDS).saturating_mul(DRILLS_PER_ROUND).saturating_add(first_drills);
        if self.has_drills { round.saturating_add(drills) } else { round }
    }

    /// The number of a scenario among all of them.
    pub(crate) fn number_of(&self, scenario: &str) -> u64 {
        self.scenarios.iter().position(|line| line.scenario == scenario).unwrap_or(0) as u64
    }

    /// The next place and what is run there. None: all are handed out, or one that this depends on is still under way.
    pub(crate) fn next(&mut self) -> Option<(u64, Turn)> {
        let (place, round) = (self.next, self.round_of(self.next));
        if round >= self.rounds {
            return None;
        }
        let after_first = round.checked_sub(self.scenarios.len() as u64);
        let known_rounds = round.saturating_sub(LAG_MAX).max(round.saturating_sub(LAG_MIN) / 2);
        let turn = if place != self.first_place_of(round) {
            let (drill, index) = self.drills.next();
            Some(Turn::Drill { drill, seed: seed(&self.firsts, index) })
        } else if self.is_guided && !self.weigh_until(self.first_place_of(known_rounds)) {
            return None;
        } else if self.is_guided && self.scenarios.len() > 1 && after_first.is_some_and(|number| number % 2 == 1) {
            self.towards_rare_states(round)
        } else {
            None
        };
        self.next += 1;
        Some((place, turn.unwrap_or_else(|| self.strict_turn(place))))
    }

    /// How the run of a place ended. Every place must be told, or later ones are never handed out.
    pub(crate) fn ended(&mut self, place: u64, source: Source, scenario: &str, reached: ReachedProbes) {
        if self.is_guided {
            let reached = if self.branches.remove(&place) { ReachedProbes::default() } else { reached };
            self.ended.insert(place, (source, scenario.to_owned(), reached));
        }
    }

    /// Take what ended at the places before `until` into account, in their order; false if one is still under way.
    fn weigh_until(&mut self, until: u64) -> bool {
        while self.weighed < until {
            let Some((source, scenario, mut reached)) = self.ended.remove(&self.weighed) else { return false };
            self.weighed += 1;
            if let Source::Drill { drill, .. } = source {
                reached.cost.into_iter().for_each(|cost| self.drills.count(drill, cost));
                continue;
            }
            if let (Some(choice), Source::Seed { seed, .. }, swarm::NAME) = (&mut self.choice, &source, scenario.as_str()) {
                choice.reached(*seed, reached.cost, reached.names());
            }
            // A scenario file may promise more than a further fault leaves.
            if let Some(line) = self.scenarios.iter_mut().find(|line| line.scenario == scenario && scenarios::is_swarm(&scenario)) {
                line.branching.offer(&source, reached.cost.unwrap_or(1), std::mem::take(&mut reached.passages));
            }
            self.rarity.weigh(source, scenario, reached);
        }
        true
    }

    fn strict_turn(&mut self, place: u64) -> Turn {
        let lines = self.scenarios.len() as u64;
        let (line, own_turns) = ((self.turns % lines) as usize, self.turns / lines);
        self.turns += 1;
        let Line { scenario, branching, .. } = &mut self.scenarios[line];
        if own_turns % BRANCH_EVERY >= BRANCH_EVERY - BLOWS.len() as u64
            && let Some((trunk, branch)) = branching.next()
        {
            self.branches.insert(place);
            return Turn::Branch { trunk, scenario: scenario.clone(), branch };
        }
        self.seed_of(line)
    }

    fn seed_of(&mut self, line: usize) -> Turn {
        let lines = self.scenarios.len() as u64;
        let Line { scenario, seeds, .. } = &mut self.scenarios[line];
        let index = *seeds;
        *seeds += 1;
        let nth_seed = |nth: u64| seed(&self.firsts, nth * lines + line as u64);
        let seed = match &mut self.choice {
            Some(choice) if scenario == swarm::NAME => choice.next(nth_seed),
            _ => nth_seed(index),
        };
        Turn::Seed { scenario: scenario.clone(), seed, index }
    }

    fn towards_rare_states(&mut self, round: u64) -> Option<Turn> {
        let mut random = stream_for(self.firsts[0], "sweep turn", 0, round);
        let (like, scenario) = self.rarity.pick(random.random())?;
        if random.random_range(0..ANOTHER_SEED_EVERY) == 0 {
            let line = self.scenarios.iter().position(|line| line.scenario == scenario)?;
            return Some(self.seed_of(line));
        }
        // Short enough to be typed.
        Some(Turn::Varied { like, scenario, seed: random.random_range(0..1 << 32) })
    }
}

/// The `index`-th seed of a sweep.
fn seed(firsts: &[u64], index: u64) -> u64 {
    let ranges = firsts.len() as u64;
    firsts[(index % ranges) as usize].wrapping_add(index / ranges)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(scenarios: usize, places: u64) -> Order {
        Order::new((0..scenarios).map(|number| format!("s{number}")).collect(), vec![1], places, false)
    }

    /// The scenario `s0` reaches what no other does; every run reaches something common.
    fn reached(turn: &Turn) -> ReachedProbes {
        let rare = (turn.title() == "s0").then_some(("rare", 1));
        let mut reached = ReachedProbes::of(rare.into_iter().chain([("common", 9)]));
        reached.passages.insert("common".to_owned(), vec![crate::strike::passages::Passage { nth: 1, by_us: 0 }]);
        reached
    }

    fn source(turn: &Turn) -> Source {
        match turn {
            Turn::Seed { scenario, seed, .. } => Source::Seed { scenario: scenario.clone(), seed: *seed },
            Turn::Varied { seed, .. } => Source::Plan(format!("{seed}.json").into()),
            Turn::Branch { .. } => Source::Plan("branch.json".into()),
            Turn::Drill { drill, seed } => Source::Drill { drill: *drill, seed: *seed },
        }
    }

    /// All turns, with `jobs` under way at once of which the last one begun ends first.
    fn all(mut order: Order, jobs: usize) -> Vec<Turn> {
        let (mut turns, mut under_way) = (Vec::new(), Vec::new());
        loop {
            while under_way.len() < jobs
                && let Some((place, turn)) = order.next()
            {
                turns.push(turn.clone());
                under_way.push((place, turn));
            }
            let Some((place, turn)) = under_way.pop() else { return turns };
            order.ended(place, source(&turn), &turn.title(), reached(&turn));
        }
    }

    #[test]
    fn every_scenario_has_a_run_before_any_has_two() {
        let turns = all(order(9, 9), 1);
        assert_eq!(turns.iter().map(Turn::title).collect::<BTreeSet<_>>().len(), 9);
    }

    #[test]
    fn no_two_runs_share_a_seed() {
        let seed_of = |turn: &Turn| match turn {
            Turn::Seed { seed, .. } | Turn::Varied { seed, .. } | Turn::Drill { seed, .. } => *seed,
            Turn::Branch { .. } => panic!("only the swarm has branches"),
        };
        assert_eq!(all(order(9, 200), 1).iter().map(seed_of).collect::<BTreeSet<_>>().len(), 200);
    }

    #[test]
    fn short_sweeps_from_different_seeds_come_to_every_scenario() {
        let short = |first| all(Order::new((0..9).map(|number| format!("s{number}")).collect(), vec![first], 3, false), 1);
        let turns: Vec<Turn> = (0..40).flat_map(short).collect();
        assert_eq!(turns.iter().map(Turn::title).collect::<BTreeSet<_>>().len(), 9);
    }

    #[test]
    fn the_order_is_the_same_however_many_run_at_once() {
        let one = all(order(5, 300), 1);
        assert_eq!(one.len(), 300);
        for jobs in [2, 7, 40] {
            assert_eq!(all(order(5, 300), jobs), one, "{jobs} at once");
        }
    }

    #[test]
    fn what_reaches_rare_states_has_more_turns_and_everything_else_keeps_its_share() {
        let turns = all(order(10, 400), 2);
        let of = |name: &str| turns.iter().filter(|turn| turn.title() == name).count();
        assert!(of("s0") > 100, "{}", of("s0"));
        for number in 1..10 {
            assert!(of(&format!("s{number}")) >= 20, "s{number}");
        }
        assert!(turns.iter().any(|turn| matches!(turn, Turn::Varied { .. })));
        // No seed twice.
        let seeds: Vec<Source> = turns.iter().filter(|turn| matches!(turn, Turn::Seed { .. })).map(source).collect();
        assert_eq!(seeds.iter().map(Source::arguments).collect::<BTreeSet<_>>().len(), seeds.len());
    }

    #[test]
    fn drills_follow_each_run_and_change_no_other_turn() {
        let turns = all(order(5, 100).with_drills(), 7);
        let (drills, others): (Vec<Turn>, Vec<Turn>) = turns.into_iter().partition(|turn| matches!(turn, Turn::Drill { .. }));
        assert_eq!(others, all(order(5, 100), 1));
        assert_eq!(
            drills.iter().map(|turn| source(turn).arguments()).collect::<BTreeSet<_>>().len() as u64,
            3 * Drill::value_variants().len() as u64 + 97 * DRILLS_PER_ROUND
        );
    }

    #[test]
    fn a_single_scenario_has_its_seeds_in_turn() {
        let seeds: Vec<Source> = all(order(1, 50), 3).iter().map(source).collect();
        assert_eq!(seeds, (1..=50).map(|seed| Source::Seed { scenario: "s0".to_owned(), seed }).collect::<Vec<_>>());
    }

    #[test]
    fn the_swarm_has_branches_of_its_seeds_unless_it_is_unguided() {
        let order = || Order::new(vec!["swarm-splits".to_owned()], vec![1], 160, false);
        let turns = all(order(), 1);
        assert_eq!(all(order(), 40), turns);
        assert_eq!(turns.iter().filter(|turn| matches!(turn, Turn::Branch { trunk: Source::Seed { .. }, .. })).count(), 40);
        assert!(all(order().unguided(), 1).iter().all(|turn| matches!(turn, Turn::Seed { .. })));
    }

    #[test]
    fn ranges_of_seeds_take_turns() {
        assert_eq!((0..5).map(|index| seed(&[100, 7], index)).collect::<Vec<_>>(), [100, 7, 101, 8, 102]);
    }
}
