//! Drives that were not compared with the others since their mount. Such a drive may be an old copy of itself, with valid files that lack
//! the latest shards. So nothing relies on it.

use super::judging::Finding;
use super::{ClusterView, Overview};
use node_local::plural::count;
use node_local::report::{self, Addenda, DriveComparison, NodeSurvey, ReportAnswer};
use protocol::{DriveId, NodeId};
use runtime::time::{Instant, now, sleep};
use std::time::Duration;

/// The longest wait for comparisons to end, and the pause between questions. Those of a small drive take a moment.
const COMPARISON_WAIT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(200);

/// The comparisons of the drives that may lack shards without knowing it.
pub(super) fn doubted(addenda: &Addenda) -> impl Iterator<Item = (NodeId, &DriveComparison)> {
    let all = addenda.iter().flat_map(|(node, addendum)| addendum.comparisons.iter().map(move |comparison| (*node, comparison)));
    all.filter(|(_, comparison)| comparison.is_doubted)
}

impl ClusterView {
    /// Asks the nodes with doubted drives again for a while, unless that cannot make the cluster well.
    pub(super) async fn await_comparisons(&self, survey: &mut NodeSurvey, deadline: Instant) {
        let end = now() + COMPARISON_WAIT.min(deadline.saturating_duration_since(now()) / 3);
        while now() < end && !survey.answers.values().any(|heard| matches!(heard, ReportAnswer::Silent(_))) {
            let mut awaited: Vec<NodeId> =
                doubted(&survey.addenda).filter(|(_, one)| one.obstacle.is_none()).map(|(node, _)| node).collect();
            awaited.dedup();
            if awaited.is_empty() {
                return;
            }
            sleep(PAUSE).await;
            survey.update(report::survey(&self.rpc, &awaited, deadline).await);
        }
    }
}

impl Overview {
    pub(super) fn uncompared(&self) -> Vec<Finding> {
        let is_heard = |node: &NodeId| matches!(self.nodes.get(node), Some(ReportAnswer::Said(..)));
        let finding = |(_, comparison): (NodeId, &DriveComparison)| {
            let (name, slots) = (self.name(DriveId(comparison.drive)), count(comparison.slots_left, "slot"));
            let obstacle = comparison.obstacle.as_ref().map(|why| format!(" (held up: {why})")).unwrap_or_default();
            let text = format!(
                "{name} has {slots} still to be compared with the other drives{obstacle}, and may lack shards: wait before you stop another node"
            );
            Finding::unknown(DriveId(comparison.drive), text)
        };
        doubted(&self.addenda).filter(|(node, _)| is_heard(node)).map(finding).collect()
    }
}
