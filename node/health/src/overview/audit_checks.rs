//! The checks of the audit stream. A gap cannot be mended, so its warning ends by itself. A node of a release without the stream passes.

use super::Overview;
use super::judging::Finding;
use node_local::report::NodeReport;
use node_local::units::lasting;
use protocol::NodeId;
use std::time::Duration;

/// How long the warning lasts after a gap has ended.
const WARNING_TIME: Duration = Duration::from_hours(1);
/// A receiver may be away for so long, as for a restart.
const OUTAGE_S: u64 = 60;

impl Overview {
    pub(super) fn failing_audit_webhook(&self, node: NodeId, report: &NodeReport) -> Option<Finding> {
        let (name, failing_s) = report.facts.failing_audit_webhooks.as_ref()?.iter().max_by_key(|(_, failing_s)| **failing_s)?;
        let time = lasting(Duration::from_secs(*failing_s));
        let advice = "its log says why. Mend the receiver before the node drops the records that wait";
        let text = format!("node {node} has failed to post to the audit webhook {name} for {time}: {advice}");
        (*failing_s >= OUTAGE_S).then(|| Finding::failed(node, text))
    }

    pub(super) fn audit_gap(&self, node: NodeId, report: &NodeReport) -> Option<Finding> {
        let gap_ms = report.facts.audit_gap_ms.filter(|gap_ms| *gap_ms > 0)?;
        // Both times are by the node's own clock.
        let age = Duration::from_millis(report.clock_ms.saturating_sub(gap_ms));
        let advice = format!("`keepstone audit --node {node} --since 1h` says when and why");
        let text = format!("the audit stream of node {node} had a gap {} ago, so records may be missing: {advice}", lasting(age));
        (age < WARNING_TIME).then(|| Finding::failed(node, text))
    }
}
