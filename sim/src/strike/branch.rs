//! A [`Branch`]: the plan of another run, its *trunk*, with a second strike at a waypoint that the trunk has passed. Pure.
//!
//! Always holds: up to that waypoint a branch has the events of its trunk. One more task or timer would change the order of all tasks,
//! so the branch keeps every fault and step, and the nemesis awaits the second strike with neither.

use std::time::Duration;

use jepsen_like::scenario::Fault;
use rand::RngExt;
use runtime::side::stream_for;

use super::passages::Passage;
use crate::plan::{Aim, Moment, Phase, Plan, PlannedFault};
use sim_base::passages::SECOND_STRIKE;
use sim_base::steps;

/// For so long after the strike, clients and other faults go on.
const AFTERMATH_US: u64 = 15_000_000;
/// The longest hold of a job. Other jobs need some rounds to overtake it.
const HOLD_US: std::ops::Range<u64> = 15_000_000..40_000_000;
/// These phases follow the faults. The waits for repair and space stay: a strike may leave an orphan, or a work that never ends.
const SKIPPED: [Phase; 2] = [Phase::Tidiness, Phase::Calm];
/// The fault budget keeps a loss of all power away from these.
const NEED_PEERS: [Fault; 3] = [Fault::LastBatchRot, Fault::GroupsRecovered, Fault::DriveMountedTwice];

/// What happens at the waypoint.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Blow {
    PowerCut,
    /// Power fails during one of the node's next operations on a drive.
    TornWrite,
    /// Only the task at the waypoint stands still, so all others overtake it. At the call of a job, it waits for the other jobs.
    Delay,
    /// On all machines, if the budget allows it.
    Blackout,
}

pub(crate) const BLOWS: [Blow; 4] = [Blow::PowerCut, Blow::TornWrite, Blow::Delay, Blow::Blackout];

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Branch {
    pub waypoint: String,
    pub passage: Passage,
    pub blow: Blow,
}

impl Branch {
    /// One for each blow.
    pub(crate) fn all_at(waypoint: &str, passage: Passage) -> [Branch; BLOWS.len()] {
        BLOWS.map(|blow| Branch { waypoint: waypoint.to_owned(), passage, blow })
    }

    /// Its plan. `trunk` must have no second strike.
    pub(crate) fn plan(&self, mut trunk: Plan) -> Plan {
        let Passage { nth, by_us } = self.passage;
        let mut random = stream_for(trunk.seed, &self.waypoint, nth, self.blow as u64);
        let needs_peers = trunk.faults.iter().any(|planned| NEED_PEERS.contains(&planned.fault));
        let (fault, aim) = match self.blow {
            Blow::Blackout if !needs_peers => (Fault::PowerCut, Aim::Nodes((0..trunk.shape.nodes()).collect())),
            Blow::PowerCut | Blow::Blackout => (Fault::PowerCut, Aim::NodeThere),
            Blow::TornWrite => (Fault::PowerCutMidWrite, Aim::NodeThere),
            Blow::Delay => (Fault::Pause, Aim::Nodes(Vec::new())),
        };
        let holds_a_job = self.blow == Blow::Delay && steps::is_job_call(&self.waypoint);
        let lasts_us = if holds_a_job { HOLD_US } else { 200_000..4_000_000 };
        let strike = PlannedFault {
            number: SECOND_STRIKE,
            when: Moment::Reached { waypoint: self.waypoint.clone(), nth, from_us: 0, until_us: by_us + AFTERMATH_US },
            lasts_us: random.random_range(lasts_us),
            fault,
            aim,
            side: None,
            copied_us: None,
            beyond: false,
            draw: random.random(),
        };
        trunk.faults.insert(0, strike);
        trunk.knobs.skipped_phases.extend(SKIPPED);
        trunk
    }
}

/// If `plan` is that of a branch: the time from which no fault strikes and no step of a client begins.
pub(crate) fn early_end(plan: &Plan) -> Option<Duration> {
    plan.faults.iter().find(|planned| planned.number == SECOND_STRIKE).map(PlannedFault::until)
}
