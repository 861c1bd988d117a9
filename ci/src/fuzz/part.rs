//! [`Part`]: one kind of run that a search can make, and how long its turns are.

use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);
/// Turns are long, because a sweep chooses its later runs by what its earlier ones have reached.
const TURN_MAX: Duration = Duration::from_hours(1);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Part {
    /// With the drills, which a sweep runs between the scenarios.
    Scenarios,
    Swarm,
    Chaos,
    Operator,
    Accidents,
    Soak,
}

impl Part {
    pub const ALL: [Part; 6] = [Part::Scenarios, Part::Swarm, Part::Chaos, Part::Operator, Part::Accidents, Part::Soak];

    pub fn name(self) -> &'static str {
        match self {
            Part::Scenarios => "scenarios",
            Part::Swarm => "swarm",
            Part::Chaos => "chaos",
            Part::Operator => "operator",
            Part::Accidents => "accidents",
            Part::Soak => "soak",
        }
    }

    /// The others run on real processes.
    pub fn is_simulated(self) -> bool {
        matches!(self, Part::Scenarios | Part::Swarm)
    }

    /// A shorter soak does not judge leaks, and a shorter sweep hardly gets past its canaries.
    pub fn turn_min(self) -> Duration {
        if self == Part::Soak { 30 * MINUTE } else { MINUTE }
    }

    /// The length of its next turn, if `parts_left` parts of this round share `time_left`. A part has its first turn even if the
    /// runs of the others have used up the time.
    pub fn turn(self, time_left: Duration, parts_left: usize, is_first: bool) -> Option<Duration> {
        let share = time_left.div_f64(parts_left as f64);
        (is_first || share >= self.turn_min()).then(|| share.clamp(self.turn_min(), TURN_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_share_the_time_and_each_has_one_turn_at_least() {
        assert_eq!(Part::Swarm.turn(60 * MINUTE, 5, true), Some(12 * MINUTE));
        assert_eq!(Part::Swarm.turn(600 * MINUTE, 2, false), Some(TURN_MAX));
        assert_eq!([true, false].map(|is_first| Part::Swarm.turn(Duration::ZERO, 1, is_first)), [Some(MINUTE), None]);
        assert_eq!([true, false].map(|is_first| Part::Soak.turn(29 * MINUTE, 1, is_first)), [Some(30 * MINUTE), None]);
    }
}
