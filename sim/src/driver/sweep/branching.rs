//! Chooses the waypoints at which a sweep [strikes again](crate::strike): rare, seldom struck and cheap to reach ones first. Pure.

use std::collections::BTreeMap;

use crate::driver::processes::Source;
use crate::strike::Branch;
use crate::strike::passages::{Passage, Passages};

#[derive(Default)]
pub(super) struct Branching {
    waypoints: BTreeMap<String, Waypoint>,
    /// The other blows at the passage that was chosen last.
    due: Vec<(Source, Branch)>,
}

#[derive(Default)]
struct Waypoint {
    /// Runs that have passed it.
    runs: usize,
    /// Passages that were struck.
    struck: usize,
    /// The latest of those runs, with its passages that were not struck yet.
    trunk: Option<(Source, Vec<Passage>)>,
    /// Of that run, in events.
    cost: u64,
}

impl Branching {
    /// A run of the swarm has passed.
    pub(super) fn offer(&mut self, trunk: &Source, cost: u64, passages: Passages) {
        for (name, passages) in passages {
            let waypoint = self.waypoints.entry(name).or_default();
            waypoint.runs += 1;
            waypoint.cost = cost;
            waypoint.trunk = Some((trunk.clone(), passages));
        }
    }

    /// The next branch, with its trunk. `None` if no passage is left.
    pub(super) fn next(&mut self) -> Option<(Source, Branch)> {
        if self.due.is_empty() {
            let open = self.waypoints.iter_mut().filter(|(_, one)| one.trunk.as_ref().is_some_and(|(_, passages)| !passages.is_empty()));
            let (name, waypoint) = open.min_by_key(|(_, one)| one.cost.saturating_mul((one.runs * (1 + one.struck).pow(3)) as u64))?;
            let (trunk, passages) = waypoint.trunk.as_mut()?;
            let passage = passages.remove(waypoint.struck % passages.len());
            waypoint.struck += 1;
            self.due.extend(Branch::all_at(name, passage).map(|branch| (trunk.clone(), branch)));
        }
        self.due.pop()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::strike::BLOWS;

    #[test]
    fn the_rarest_waypoint_is_struck_first_and_no_passage_twice() {
        let (mut branching, trunk) = (Branching::default(), Source::Plan("trunk".into()));
        let passed = |name: &str, count| (name.to_owned(), (1..=count).map(|nth| Passage { nth, by_us: 0 }).collect());
        branching.offer(&trunk, 1, [passed("common", 1), passed("rare", 2)].into());
        branching.offer(&trunk, 1, [passed("common", 1)].into());
        let all = std::iter::from_fn(|| branching.next()).map(|(_, branch)| format!("{} {}", branch.waypoint, branch.passage.nth));
        assert_eq!(all.collect::<Vec<_>>(), ["rare 1", "common 1", "rare 2"].map(|one| [one; BLOWS.len()]).concat());
    }
}
