//! The simulator's [`Plan`]: the faults and steps that `jepsen_like::plan` draws, with the [`Knobs`] of a simulated world.

mod knobs;

pub use jepsen_like::plan::{Aim, DriveAddress, Moment, PlannedFault, Shape, budget, node_names, sides, zone_name};
pub use jepsen_like::scenario::Phase;
pub use knobs::{DRIVE_BYTES, Knobs, LOAD_LIMIT};
pub use sim_base::inventory::SPLIT_LIMIT;

use jepsen_like::plan::WorldKnobs;
use jepsen_like::scenario::{Fault, Scenario, Timing};

/// What a simulated run is made of.
pub type Plan = jepsen_like::plan::Plan<Knobs>;

/// [`Plan::draw`], without the knobs that would spoil what the scenario measures. Loads run under a node's default settings.
pub fn draw(name: &str, text: &str, seed: u64) -> Result<Plan, jepsen_like::plan::Error> {
    let mut plan = Plan::draw(name, text, seed)?;
    let timing = timing(&plan);
    if !timing.loads.is_empty() {
        plan.knobs = Knobs::fit(Knobs::usual(&plan.shape), seed, &plan.scenario()?);
    }
    if timing.latency_max.is_some() {
        plan.knobs.starved_ms = 0;
    }
    Ok(plan)
}

/// The slow hardware, the loads and the latency bound of `plan`.
pub fn timing(plan: &Plan) -> Timing {
    Timing::parse(&plan.scenario, &plan.text).expect("checked when the plan was drawn or read")
}

/// Whether groups begin again from one replica in a run of `plan`: by a recovery, a restore or a failover.
pub fn restarts_groups(plan: &Plan) -> bool {
    plan.faults.iter().any(|planned| planned.fault == Fault::GroupsRecovered)
        || plan.scenario().is_ok_and(|scenario| plan.knobs.chores(&scenario).restarts_groups())
}

/// Whether the drives may still be full after the faults of `plan`: they are small, and no client deletes what has filled them.
pub fn may_stay_full(plan: &Plan) -> bool {
    plan.knobs.drive_bytes < DRIVE_BYTES && plan.scenario().is_ok_and(|scenario| scenario.chores.fill_at.is_none())
}

impl WorldKnobs for Knobs {
    fn of_seed(seed: u64, shape: &Shape, scenario: &Scenario) -> Knobs {
        Knobs::draw(seed, shape, scenario)
    }

    fn clients_percent(&self) -> usize {
        self.clients_percent
    }

    fn unsound(&self, shape: &Shape) -> Option<&'static str> {
        (self.clocks.len() != shape.nodes()).then_some("it does not have a clock for each node")
    }
}

#[cfg(test)]
mod tests;
