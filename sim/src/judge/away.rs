//! Checks that the voters of one node that stays away are replaced without an operator, where nothing else is wrong.

use super::Judge;
use crate::plan::{DRIVE_BYTES, Plan};
use crate::violation::Violation;
use jepsen_like::scenario::Fault;
use protocol::ROOT;
use runtime::time;
use std::sync::Arc;
use std::time::Duration;

/// A silent node keeps its voters for a minute. The exchanges take the rest.
const REPLACED_AFTER: Duration = Duration::from_secs(60);
const REPLACED_WITHIN: Duration = Duration::from_secs(100);
/// With more nodes, the loss of one is no large outage, and five voters find drives elsewhere.
const NODES_MIN: usize = 6;

impl Judge {
    /// Call it as the faults of `plan` begin.
    pub async fn away_voters_are_replaced(self: Arc<Judge>, plan: Plan) -> Vec<Violation> {
        let [planned] = &plan.faults[..] else { return Vec::new() };
        let is_soon = Duration::from_millis(plan.knobs.rebuild_after_ms) < REPLACED_AFTER;
        let has_room = plan.shape.nodes() >= NODES_MIN && plan.shape.drives_per_node > 1 && plan.knobs.drive_bytes >= DRIVE_BYTES;
        if !matches!(planned.fault, Fault::Kill | Fault::KillSilently)
            || planned.lasts() <= REPLACED_WITHIN
            || !is_soon
            || !has_room
            || self.cluster.has_changes
        {
            return Vec::new();
        }
        let dead = || (0..plan.shape.nodes()).filter(|node| self.cluster.machines[*node].is_dead()).collect::<Vec<_>>();
        let term = || self.status().iter().filter(|one| one.group == ROOT).map(|one| one.term).max();
        let kept = |node: usize| {
            let (state, drives) = (self.advanced(), self.drives());
            let voters = state.logs.groups().flat_map(|group| state.logs.voters(group));
            voters.filter(|drive| drives.get(*drive).is_some_and(|place| place.machine == node)).count()
        };
        time::sleep(planned.from() + Duration::from_secs(5)).await;
        let [node] = dead()[..] else { return Vec::new() };
        let (first, before) = (term(), kept(node));
        time::sleep(REPLACED_AFTER - Duration::from_secs(10)).await;
        let early = kept(node);
        time::sleep(REPLACED_WITHIN - REPLACED_AFTER + Duration::from_secs(5)).await;
        // A new leader of the root group begins the minute again.
        let text = match kept(node) {
            _ if early < before => format!("node {} loses voters before it was away for a minute", node + 1),
            late @ 1.. if term() == first && dead() == [node] => {
                format!("node {} has {late} voters after {REPLACED_WITHIN:?} away", node + 1)
            }
            _ => return Vec::new(),
        };
        vec![Violation::new("away-voters-replaced", text)]
    }
}
