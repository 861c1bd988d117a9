//! What nodes, drives, groups, volumes, faults and clients did over time: what a report draws.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::history::History;
use crate::plan::{Aim, DriveAddress, Plan, PlannedFault, Shape};

/// All of it. Times are microseconds since the clients began.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Timeline {
    pub scenario: String,
    pub seed: u64,
    pub claim: String,
    pub until_us: u64,
    pub lanes: Vec<Lane>,
    pub faults: Vec<Bar>,
    /// What the nemesis really did.
    pub deeds: Vec<TimelineFault>,
    /// What the simulator did to machines, drives, links and clocks: time, kind, what.
    pub marks: Vec<(u64, String, String)>,
    /// As the history has them.
    pub operations: Vec<serde_json::Value>,
    /// All of them.
    pub violations: Vec<TimelineViolation>,
}

/// A broken promise.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TimelineViolation {
    /// `None`: when all was over.
    pub at_us: Option<u64>,
    pub check: String,
    pub text: String,
}

/// What one thing was over time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Lane {
    pub kind: Kind,
    pub name: String,
    /// What it is part of: the zone of a node, the node of a drive.
    pub of: String,
    /// From, until, state; without gaps.
    pub spans: Vec<(u64, u64, String)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// The part of the run that is under way.
    Phase,
    Node,
    Drive,
    /// Which node leads, in which term.
    Group,
    /// How many volumes have all slots within reach, how many lack some, how many cannot be read.
    Volumes,
}

/// Something that the nemesis did.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TimelineFault {
    pub at_us: u64,
    /// Index into [`Timeline::faults`].
    pub fault: usize,
    pub stage: Stage,
    pub what: String,
}

/// A fault of the plan.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Bar {
    pub from_us: u64,
    pub until_us: u64,
    pub fault: String,
    /// As people read it.
    pub text: String,
    /// Names of the lanes that it strikes, as far as the plan knows.
    pub lanes: Vec<String>,
}

/// What the nemesis did, for the timeline of a run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FaultEvent {
    /// Number of the fault in the plan.
    pub number: u64,
    /// After the start of the workloads.
    pub at: Duration,
    pub stage: Stage,
    pub what: String,
}

/// How far a fault has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    /// It found nothing to strike: it is over.
    Idle,
    /// It strikes now.
    Struck,
    /// What became of it meanwhile.
    Told,
    /// What it struck is healed.
    Healed,
}

impl Timeline {
    /// A lane is in `state` from now until it is said otherwise.
    pub fn note(&mut self, us: u64, kind: Kind, name: &str, of: &str, state: String) {
        let next = self.lanes.len();
        let index = self.lanes.iter().position(|lane| lane.name == name).unwrap_or(next);
        if index == next {
            self.lanes.push(Lane { kind, name: name.to_owned(), of: of.to_owned(), spans: Vec::new() });
        }
        let spans = &mut self.lanes[index].spans;
        match spans.last_mut() {
            Some((_, until, same)) if *same == state => *until = us,
            last => {
                if let Some((_, until, _)) = last {
                    *until = us;
                }
                spans.push((us, us, state));
            }
        }
    }

    /// Take in what was planned, and what the nemesis and the clients did.
    pub fn finish<Knobs>(&mut self, plan: &Plan<Knobs>, claim: &str, deeds: &[FaultEvent], history: &History) {
        (self.scenario, self.seed, self.claim) = (plan.scenario.clone(), plan.seed, claim.to_owned());
        self.faults = plan.faults.iter().map(|fault| bar(fault, &plan.shape)).collect();
        let fault = |deed: &FaultEvent| plan.faults.iter().position(|fault| fault.number == deed.number);
        let done = |deed: &FaultEvent| {
            Some(TimelineFault { at_us: micros(deed.at), fault: fault(deed)?, stage: deed.stage, what: deed.what.clone() })
        };
        self.deeds = deeds.iter().filter_map(done).collect();
        self.operations = history.operations.iter().filter_map(|operation| serde_json::to_value(operation).ok()).collect();
    }
}

fn bar(fault: &PlannedFault, shape: &Shape) -> Bar {
    let lanes = match &fault.aim {
        Aim::Nodes(nodes) => nodes.iter().map(|node| format!("node-{}", node + 1)).collect(),
        Aim::Groups(_) => Vec::new(),
        Aim::RootLeader => vec!["root group".to_owned()],
        other => other.places(shape).unwrap_or_default().iter().map(DriveAddress::to_string).collect(),
    };
    let (from_us, until_us) = (micros(fault.from()), micros(fault.until()));
    Bar { from_us, until_us, fault: fault.fault.name().to_owned(), text: fault.to_string(), lanes }
}

fn micros(time: Duration) -> u64 {
    time.as_micros() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_lasts_until_another_one_is_seen() {
        let mut timeline = Timeline::default();
        for (us, state) in [(0, "up"), (100, "up"), (200, "down"), (300, "up")] {
            timeline.note(us, Kind::Node, "node-1", "zone-1", state.to_owned());
        }
        let spans: Vec<(u64, u64, &str)> =
            timeline.lanes[0].spans.iter().map(|(from, until, state)| (*from, *until, state.as_str())).collect();
        assert_eq!(spans, [(0, 200, "up"), (200, 300, "down"), (300, 300, "up")]);
    }
}
