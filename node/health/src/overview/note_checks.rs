//! What the nodes' notes `reached` show that the root group has no row of: groups that wait, and notes that are not compared yet.

use super::judging::Finding;
use super::{Overview, Root};
use protocol::{GroupId, ROOT};
use std::collections::BTreeSet;

impl Overview {
    pub(super) fn waiting_groups(&self) -> Vec<Finding> {
        // A group may have its quorum elsewhere. The stopped replicas are then replaced like any others.
        let is_silent = |group: &GroupId| self.root.is_err() || (*group != ROOT && self.silent.contains(group));
        let mut findings = Vec::new();
        for (node, facts) in self.facts() {
            let waiting = facts.waiting_groups.iter().flatten().filter(|(group, _)| is_silent(group));
            for advice in BTreeSet::from_iter(waiting.map(|(_, advice)| advice)) {
                let text = format!(
                    "the metadata on node {node} was set back, as by a snapshot, and is not served because {advice}. \
                     `keepstone recover` shows how to go on, or to accept the loss"
                );
                findings.push(Finding::failed(*node, text));
            }
        }
        findings
    }

    pub(super) fn uncompared_notes(&self, root: &Root) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (node, facts) in self.facts() {
            let is_unrecorded = root.doubts.is_empty() && facts.groups_gone_back.as_ref().is_some_and(|groups| !groups.is_empty());
            // No comparison ends while a partition is silent, which another check reports.
            let is_uncompared = facts.are_notes_compared == Some(false) && self.silent.is_empty();
            if is_unrecorded || is_uncompared {
                findings
                    .push(Finding::unknown(*node, format!("node {node} is still checking whether the metadata was set back: ask again")));
            }
        }
        findings
    }
}
