//! What the nodes' notes `reached` show that the root group has no row of: groups that wait, and notes that are not compared yet.

use super::judging::Finding;
use super::{Overview, Root};
use control::feature;
use node_local::facts::NotedLosses;
use protocol::{GroupId, NodeId, ROOT};
use std::collections::{BTreeMap, BTreeSet};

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

    /// The losses that nodes have noted, if the cluster's level is too low to record them. For `keepstone recover` alone.
    pub fn outdated_notes(&self) -> BTreeMap<NodeId, NotedLosses> {
        let is_too_low = self.root.as_ref().is_ok_and(|root| root.standing.level < feature::DOUBTS);
        let compared = self.facts().filter(|(_, facts)| is_too_low && facts.are_notes_compared == Some(true));
        let noted = compared.filter_map(|(node, facts)| Some((*node, facts.noted_losses.clone()?)));
        noted.filter(|(_, losses)| !losses.entries.is_empty()).collect()
    }

    pub(super) fn uncompared_notes(&self, root: &Root) -> Vec<Finding> {
        let outdated = self.outdated_notes();
        let mut findings = Vec::new();
        for (node, facts) in self.facts() {
            let is_unrecorded = root.doubts.is_empty() && facts.groups_gone_back.as_ref().is_some_and(|groups| !groups.is_empty());
            // No comparison ends while a partition is silent, which another check reports.
            let is_uncompared = facts.are_notes_compared == Some(false) && self.silent.is_empty();
            if let Some(losses) = outdated.get(node) {
                let text = format!(
                    "the metadata was set back to level {}, and lacks changes that node {node} has seen up to {}. Deletions and backups \
                     wait: run `keepstone recover --finish`",
                    root.standing.level,
                    remote::format_time(losses.noted_ms / 1000 * 1000)
                );
                findings.push(Finding::failed(*node, text));
            } else if is_unrecorded && root.standing.level < feature::DOUBTS && facts.noted_losses.is_none() {
                let text = format!(
                    "the metadata was set back to level {}, and lacks changes that node {node} has seen. Deletions wait while that \
                     node runs: let the cluster's level rise, and run `keepstone recover`",
                    root.standing.level
                );
                findings.push(Finding::failed(*node, text));
            } else if is_unrecorded || is_uncompared {
                findings
                    .push(Finding::unknown(*node, format!("node {node} is still checking whether the metadata was set back: ask again")));
            }
        }
        findings
    }
}
