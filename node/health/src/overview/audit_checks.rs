//! The check of the audit stream. A gap cannot be mended, so the warning ends by itself. A node of a release without the stream passes.

use super::Overview;
use super::judging::Finding;
use node_local::report::NodeReport;
use node_local::units::lasting;
use protocol::NodeId;
use std::time::Duration;

/// How long the warning lasts after a gap has ended.
const WARNING_TIME: Duration = Duration::from_hours(1);

impl Overview {
    pub(super) fn audit_gap(&self, node: NodeId, report: &NodeReport) -> Option<Finding> {
        let gap_ms = report.facts.audit_gap_ms.filter(|gap_ms| *gap_ms > 0)?;
        // Both times are by the node's own clock.
        let age = Duration::from_millis(report.clock_ms.saturating_sub(gap_ms));
        let advice = format!("`keepstone audit --node {node} --since 1h` says when and why");
        let text = format!("the audit stream of node {node} had a gap {} ago, so records may be missing: {advice}", lasting(age));
        (age < WARNING_TIME).then(|| Finding::failed(node, text))
    }
}
