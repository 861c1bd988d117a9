//! Drives that were not compared with the others since their mount. Such a drive may be an old copy of itself, with valid files that lack
//! the latest shards. So nothing relies on it.

use super::judging::Finding;
use super::{ClusterView, Overview};
use node_local::plural::count;
use node_local::report::{self, DriveComparison, NodeSurvey, ReportAnswer};
use protocol::{DriveId, NodeId};
use runtime::time::{Instant, now, sleep};
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest wait for comparisons to end, and the pause between questions. Those of a small drive take a moment.
const COMPARISON_WAIT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(200);

/// The comparisons of the drives that may lack shards without knowing it.
pub(super) fn doubted(answers: &BTreeMap<NodeId, ReportAnswer>) -> impl Iterator<Item = (NodeId, &DriveComparison)> {
    let reports = answers.iter().filter_map(|(node, answer)| Some((*node, answer.report()?)));
    let all = reports.flat_map(|(node, report)| report.comparisons.iter().map(move |comparison| (node, comparison)));
    all.filter(|(_, comparison)| comparison.is_doubted)
}

impl ClusterView {
    /// Asks the nodes with doubted drives again for a while, unless that cannot make the cluster well.
    pub(super) async fn await_comparisons(&self, survey: &mut NodeSurvey, deadline: Instant) {
        let end = now() + COMPARISON_WAIT.min(deadline.saturating_duration_since(now()) / 3);
        while now() < end && !survey.answers.values().any(|heard| matches!(heard, ReportAnswer::Silent(_))) {
            let mut awaited: Vec<NodeId> =
                doubted(&survey.answers).filter(|(_, one)| one.obstacle.is_none()).map(|(node, _)| node).collect();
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
        let finding = |(_, comparison): (NodeId, &DriveComparison)| {
            let (name, slots) = (self.name(DriveId(comparison.drive)), count(comparison.slots_left, "slot"));
            let obstacle = comparison.obstacle.as_ref().map(|why| format!(" (held up: {why})")).unwrap_or_default();
            let text = format!(
                "{name} has {slots} still to be compared with the other drives{obstacle}, and may lack shards: wait before you stop another node"
            );
            Finding::unknown(DriveId(comparison.drive), text)
        };
        doubted(&self.nodes).map(finding).collect()
    }
}
