//! The checks of the nodes' state folders. A node of a release that does not report on its folder passes them.

use super::Overview;
use super::judging::Finding;
use node_local::report::NodeReport;
use protocol::{DriveId, NodeId};
use std::path::Path;

impl Overview {
    pub(super) fn unwritable_state(&self, node: NodeId, report: &NodeReport) -> Option<Finding> {
        let state = report.facts.state_folder.as_ref()?;
        let (path, failure) = state.path.as_ref().zip(state.failure.as_ref())?;
        let effect = if self.is_mirror() { "the mirror may not fail over" } else { "it cannot show that the drives were set back" };
        Some(Finding::failed(node, format!("the state folder {path} of node {node} takes no writes, so {effect}: {failure}")))
    }

    pub(super) fn missing_state(&self, node: NodeId, report: &NodeReport) -> Option<Finding> {
        let state = report.facts.state_folder.as_ref()?;
        let effect = match self.is_mirror() {
            true => "reads do not resume by themselves when a drive of the mirror fails, and the failover then needs --unchecked",
            false => "it knows no added drives, and may not notice that its drives were set back",
        };
        let advice = "Its log says why. Give it a folder that it can write to, and restart it";
        state.path.is_none().then(|| Finding::failed(node, format!("node {node} runs without a state folder, so {effect}. {advice}")))
    }

    /// Whether the state folder of `node` lies in the same folder as `drive`, as with `keepstone server`. The two then fail together.
    pub(super) fn is_state_beside(&self, node: NodeId, drive: DriveId) -> bool {
        let state = self.report_of(node).and_then(|report| report.facts.state_folder.as_ref()?.path.as_ref());
        let Some((state, (owner, drive))) = state.zip(self.map.drive(drive)) else { return false };
        owner.id == node && Path::new(state).parent() == Path::new(&drive.label).parent()
    }

    fn is_mirror(&self) -> bool {
        self.root.as_ref().is_ok_and(|root| root.growth.voters == 2) || !self.mirror_troubles().is_empty()
    }
}
