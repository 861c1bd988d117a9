//! [`DrillTurns`]: which drill a sweep runs next. All run under a few seeds first. Then they share the events by their weights. Pure.

use clap::ValueEnum;

use crate::driver::drill::Drill;

/// Every drill runs under so many seeds before costs count.
pub(super) const FIRST_SEEDS: u64 = 3;
/// The cost in events of a drill that has not been counted yet. It enters the mean as one run.
const ASSUMED_COST: u64 = 300_000;

pub(super) struct DrillTurns(Vec<Account>);

struct Account {
    drill: Drill,
    turns: u64,
    counted_runs: u64,
    counted_cost: u64,
}

impl DrillTurns {
    pub(super) fn new() -> DrillTurns {
        let account = |drill: &Drill| Account { drill: *drill, turns: 0, counted_runs: 1, counted_cost: ASSUMED_COST };
        DrillTurns(Drill::value_variants().iter().map(account).collect())
    }

    /// The drill that is furthest behind its share, and the number of this turn among its own, from 0.
    pub(super) fn next(&mut self) -> (Drill, u64) {
        let served = |one: &Account| one.turns * (one.counted_cost / one.counted_runs) / u64::from(one.drill.weight());
        let account = self.0.iter_mut().min_by_key(|one| (one.turns.min(FIRST_SEEDS), served(one))).expect("there are drills");
        account.turns += 1;
        (account.drill, account.turns - 1)
    }

    /// A run of `drill` has cost so many events.
    pub(super) fn count(&mut self, drill: Drill, cost: u64) {
        let account = self.0.iter_mut().find(|one| one.drill == drill).expect("each drill has an account");
        account.counted_runs += 1;
        account.counted_cost += cost;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_costly_drill_has_its_first_seeds_and_then_waits() {
        let mut turns = DrillTurns::new();
        turns.count(Drill::Slot, 1000 * ASSUMED_COST);
        let first_turns = FIRST_SEEDS as usize * Drill::value_variants().len();
        assert!((0..first_turns).all(|_| turns.next().1 < FIRST_SEEDS));
        assert!((0..1000).all(|_| turns.next().0 != Drill::Slot));
    }
}
