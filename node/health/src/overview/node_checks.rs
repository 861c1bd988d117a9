//! The checks of nodes: whether they answer, and how they are configured.

use super::Overview;
use super::judging::{Finding, some};
use super::text::named;
use crate::check::Subject;
use control::level::{BASE_LEVEL, why_base_is_awaited};
use control::policy::stand_in::StandIns;
use node_local::report::{NodeReport, ReportAnswer};
use protocol::NodeId;
use std::collections::BTreeMap;

impl Overview {
    pub(super) fn unapplied_declarations(&self) -> Vec<Finding> {
        let lines = self.facts().flat_map(|(node, facts)| facts.unapplied.iter().flatten().map(move |line| (*node, line)));
        lines.map(|(node, line)| Finding::failed(node, format!("declared, but not applied: {line}"))).collect()
    }

    pub(super) fn minio_gaps(&self) -> Vec<Finding> {
        self.facts().filter_map(|(node, facts)| Some(Finding::failed(*node, facts.minio.as_ref()?.gap.clone()?))).collect()
    }

    pub(super) fn minio_files(&self) -> Vec<Finding> {
        self.facts().filter_map(|(node, facts)| Some(Finding::failed(*node, facts.minio.as_ref()?.files.clone()?))).collect()
    }

    /// Whether the node has answered at all, even if only that it is starting.
    pub fn has_answered(&self, node: NodeId) -> bool {
        self.unreported.contains_key(&node) || !matches!(self.nodes.get(&node), Some(ReportAnswer::Silent(_)) | None)
    }

    /// A zone of which no node answers is one finding.
    pub(super) fn silent_nodes(&self) -> Vec<Finding> {
        if let Some(cause) = self.older_command() {
            return vec![Finding::unknown(Subject::Cluster, cause.to_string())];
        }
        let mut silent = self.away();
        let mut explained = self.one_way_nodes();
        explained.extend(silent.iter().filter_map(|node| Some((*node, self.older_release(*node)?.to_string()))));
        silent.retain(|node| !explained.contains_key(node) && !self.unreported.contains_key(node));
        let mut zones: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
        self.map.nodes.iter().for_each(|node| zones.entry(&node.zone).or_default().push(node.id));
        let mut findings = Vec::new();
        for (zone, nodes) in zones {
            if nodes.len() > 1 && nodes.iter().all(|node| silent.contains(node)) {
                let named = |node: &NodeId| Some(format!("node {node} at {}", self.addresses.get(node)?));
                let named = some(nodes.iter().filter_map(named).collect(), "node").join(", ");
                let advice = "start them, or check their machines and the network";
                let text = format!("zone {zone}: none of its {} nodes answers ({named}): {advice}", nodes.len());
                findings.push(Finding::failed(Subject::Zone(zone.to_owned()), text));
            } else {
                let advice = "start it, or check its machine and the network";
                let finding = |node: NodeId| Finding::failed(node, format!("{} does not answer: {advice}", self.node_name(node)));
                findings.extend(nodes.into_iter().filter(|node| silent.contains(node)).map(finding));
            }
        }
        findings.extend(explained.into_iter().map(|(node, text)| Finding::failed(node, text)));
        findings
    }

    pub(super) fn unreported_nodes(&self) -> Vec<Finding> {
        let effect = "so its drives count as away: run the command again, then see its log";
        let members = self.unreported.iter().filter(|(node, _)| self.map.node(**node).is_some());
        members.map(|(node, why)| Finding::unknown(*node, format!("{} {why}, {effect}", self.node_name(*node)))).collect()
    }

    pub(super) fn wrong_store_secret(&self, node: NodeId, report: &NodeReport) -> Option<Finding> {
        if let Some(complaint) = &report.wrong_store_secret {
            return Some(Finding::failed(node, format!("{}: {complaint}", self.node_name(node))));
        }
        // The node compares its secret only after the rise.
        let text = match self.root.as_ref().ok().map(|root| root.standing.level).filter(|level| *level < BASE_LEVEL) {
            Some(level) => format!("serves no S3 yet: {}", why_base_is_awaited(level)),
            None => "has not compared its store secret with the root group yet, so it serves no S3: wait, then see its log".to_owned(),
        };
        (!report.facts.is_secret_compared?).then(|| Finding::unknown(node, format!("{} {text}", self.node_name(node))))
    }

    pub(super) fn differing_single_copy(&self) -> Vec<Finding> {
        let with = |value| self.facts().find(|(_, facts)| facts.allows_single_copy == Some(value)).map(|(node, _)| node);
        let effect = "so writes during an outage depend on which node leads: see `keepstone settings`";
        Finding::of_cluster(
            with(true).zip(with(false)).map(|(on, off)| format!("node {on} has `single_copy_writes` and node {off} has not, {effect}")),
        )
    }

    pub(super) fn differing_stand_ins(&self) -> Vec<Finding> {
        let allowing = |stand_ins| self.reports().find(|(_, report, _)| report.stand_ins == Some(stand_ins)).map(|(node, ..)| node);
        let effect = "so either value may apply: see `keepstone settings`";
        let pair = allowing(StandIns::FullParity).zip(allowing(StandIns::Any));
        Finding::of_cluster(pair.map(|(strict, lenient)| format!("`stand_ins` differs between nodes {strict} and {lenient}, {effect}")))
    }

    pub(super) fn look_alikes(&self) -> Vec<Finding> {
        Finding::of_cluster(node_local::look_alikes::warning(&self.map))
    }

    pub(super) fn ignored_settings(&self) -> Vec<Finding> {
        let ignored = self.not_in_force.iter().map(|(what, nodes)| format!("ignored in the configuration of {}: {what}", named(nodes)));
        let differing = self.root.iter().flat_map(|root| {
            self.facts().filter_map(move |(node, facts)| {
                let why = super::setting_checks::difference(&root.settings, *node, facts)?;
                Some(format!("{} may answer differently from the cluster: {why}", self.node_name(*node)))
            })
        });
        Finding::of_cluster(ignored.chain(differing))
    }

    pub(super) fn callers_troubles(&self) -> Vec<Finding> {
        Finding::of_cluster(&self.added_troubles)
    }
}
