//! [`DrillTurns`]: which drill a sweep runs next. Each runs once first, then all run in proportion to their weights. Pure.

use clap::ValueEnum;

use crate::drill::Drill;

/// Each drill, and how many turns it has had.
pub struct DrillTurns(Vec<(Drill, u32)>);

impl DrillTurns {
    pub fn new() -> DrillTurns {
        DrillTurns(Drill::value_variants().iter().map(|drill| (*drill, 0)).collect())
    }

    /// The drill that is furthest behind its share, and the number of this turn among its own, from 0.
    pub fn next(&mut self) -> (Drill, u64) {
        let served = |(drill, turns): &(Drill, u32)| f64::from(*turns) / f64::from(drill.weight());
        let (drill, turns) = self.0.iter_mut().min_by(|one, other| served(one).total_cmp(&served(other))).expect("there are drills");
        *turns += 1;
        (*drill, u64::from(*turns - 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_drill_runs_once_and_then_as_often_as_it_weighs() {
        let (all, mut turns) = (Drill::value_variants(), DrillTurns::new());
        let run: Vec<Drill> = (0..all.iter().map(|drill| 3 * drill.weight()).sum::<u32>()).map(|_| turns.next().0).collect();
        assert_eq!(&run[..all.len()], all);
        for drill in all {
            assert_eq!(run.iter().filter(|other| *other == drill).count(), 3 * drill.weight() as usize, "{drill:?}");
        }
    }
}
