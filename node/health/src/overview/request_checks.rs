//! The checks of what clients get. They know no causes, and so also find the faults that no other check looks for.
//!
//! Always holds: they decide nothing else. If they made a node unready or forbade its stop, a fault that all nodes share would take
//! all of them out of a load balancer, or block the restarts that may end it.

use super::Overview;
use super::judging::Finding;
use gateway::FailingRequests;
use node_local::units::lasting;
use protocol::NodeId;
use std::time::Duration;

impl Overview {
    pub(super) fn failing_requests(&self) -> Vec<Finding> {
        let recent = self.failure_streaks().filter(|(_, streak)| streak.is_recent);
        recent.map(|(node, streak)| self.streak_finding(node, streak, "Fix the other problems first, then see the node's log")).collect()
    }

    /// Nothing shows that the cause has ended: the clients may only have given up.
    pub(super) fn unresumed_requests(&self) -> Vec<Finding> {
        let former = self.failure_streaks().filter(|(_, streak)| !streak.is_recent);
        former.map(|(node, streak)| self.streak_finding(node, streak, "Send such a request to that node: a success ends this")).collect()
    }

    /// Whether some gateway cannot read objects now.
    pub(super) fn do_reads_fail(&self) -> bool {
        self.failure_streaks().any(|(_, streak)| streak.is_recent && streak.are_reads)
    }

    fn failure_streaks(&self) -> impl Iterator<Item = (NodeId, &FailingRequests)> {
        self.facts().flat_map(|(node, facts)| facts.failing_requests.iter().flatten().map(move |streak| (*node, streak)))
    }

    fn streak_finding(&self, node: NodeId, streak: &FailingRequests, advice: &str) -> Finding {
        let FailingRequests { kind, failures, .. } = streak;
        let lasted = lasting(Duration::from_secs(streak.lasted_s));
        let quiet = lasting(Duration::from_secs(streak.quiet_s));
        let cause = streak.cause.trim_end_matches('.');
        let name = self.node_name(node);
        let text = format!("{failures} {kind} in a row have failed on {name} over {lasted}, the last {quiet} ago: {cause}. {advice}");
        Finding::failed(node, text)
    }
}
