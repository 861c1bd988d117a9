//! The addresses of nodes, and the problems of connections that fail in one direction.

use super::judging::Finding;
use super::{ClusterView, Overview, Root};
use crate::cause::CauseKind;
use control::level::LEVEL_9;
use control::{LiveMap, MapNode, Reachability};
use node_local::report::{NodeReport, NodeSurvey, ReportAnswer};
use protocol::{ClusterMap, Node, NodeId};
use runtime::rpc::OLDER_PEER;
use std::collections::BTreeMap;

/// Counts the nodes whose release does not know `level` as silent. They answer a command that has not learnt the level yet, but the
/// other nodes refuse them, which would look like a firewall.
pub(super) fn discount_older_nodes(reach: &mut Reachability, answers: &mut BTreeMap<NodeId, ReportAnswer>, level: u32) {
    for (node, answer) in answers {
        let is_older = match &*answer {
            ReportAnswer::Said(report, _) => known_level(report) < level,
            ReportAnswer::Silent(why) => CauseKind::of_silence(why) == CauseKind::OlderRelease,
        };
        if is_older {
            *answer = ReportAnswer::Silent(OLDER_PEER.to_owned());
            reach.cut_off.remove(node);
            reach.broken_links.retain(|(from, to, _)| from != node && to != node);
        }
    }
}

/// The highest level that a node which has sent this `report` may know.
pub(super) fn known_level(report: &NodeReport) -> u32 {
    report.facts.known_level.unwrap_or(LEVEL_9)
}

/// See [`Root::unrecorded_addresses`]. A founder has no address in the map until a node joins, and then announces the one that it uses.
pub(super) fn unrecorded_addresses(map: &LiveMap, survey: &NodeSurvey) -> BTreeMap<NodeId, String> {
    let unrecorded = |node: &MapNode| {
        let agreed = survey.agreed_address(node.id).filter(|address| runtime::net::check_address(address).is_ok())?;
        (node.address.as_deref()? != agreed).then(|| (node.id, agreed.to_owned()))
    };
    map.members().filter_map(unrecorded).collect()
}

/// Counts the nodes whose connections fail one way as silent: they may answer here, but no quorum or volume can rely on them. Of the
/// unheard nodes, `reach` keeps those that did answer.
pub(super) fn discount_one_way_nodes(reach: &mut Reachability, answers: &mut BTreeMap<NodeId, ReportAnswer>) {
    reach.unheard.retain(|node| matches!(answers.get(node), Some(ReportAnswer::Said(..))));
    let one_way = reach.cut_off.keys().chain(&reach.unheard);
    answers.extend(one_way.map(|node| (*node, ReportAnswer::Silent("its connections fail in one direction".to_owned()))));
}

impl ClusterView {
    /// Where the nodes of `map` are dialled. `map` itself has no host names.
    pub fn addresses(&self, map: &ClusterMap) -> BTreeMap<NodeId, String> {
        let (mut dialled, live) = (self.rpc.peer_addresses(), self.control.known_map());
        let mapped = |node: &Node| live.as_ref()?.nodes.get(&node.id)?.address.clone();
        let address =
            |node: &Node| (node.id, dialled.remove(&node.id).or_else(|| mapped(node)).unwrap_or_else(|| node.address.to_string()));
        map.nodes.iter().map(address).collect()
    }
}

impl Overview {
    /// `node 3 (c1.example.com:7100, zone c)`
    pub(super) fn node_name(&self, node: NodeId) -> String {
        match self.addresses.get(&node).zip(self.map.node(node)) {
            Some((address, known)) => format!("node {node} ({address}, zone {})", known.zone),
            None => format!("node {node}"),
        }
    }

    /// A line for each node that runs, and counts as away because connections to it or from it fail.
    pub(super) fn one_way_nodes(&self) -> BTreeMap<NodeId, String> {
        let Ok(root) = &self.root else { return BTreeMap::new() };
        let inbound = root.reach.cut_off.iter().map(|(node, why)| {
            let (name, port) = (self.node_name(*node), self.port(*node));
            let advice = format!("allow inbound TCP to port {port} on its machine, and check its `[rpc] listen`");
            (*node, format!("{name} runs, but other nodes cannot connect to it ({why}), so it counts as away: {advice}"))
        });
        let outbound = root.reach.unheard.iter().filter_map(|node| {
            let leader = root.reach.leader?;
            let (name, to, port) = (self.node_name(*node), self.node_name(leader), self.port(leader));
            let advice = format!("allow outbound TCP from its machine to port {port} there");
            Some((*node, format!("{name} runs, but its heartbeats do not reach {to}, so it counts as away: {advice}")))
        });
        inbound.chain(outbound).collect()
    }

    /// Each node that cannot connect to another, although that one does not count as away.
    pub(super) fn broken_links(&self, root: &Root) -> Vec<Finding> {
        let finding = |(node, to, why): &(NodeId, NodeId, String)| {
            let advice = format!("allow outbound TCP from its machine to port {} there", self.port(*to));
            let (from, to) = (self.node_name(*node), self.node_name(*to));
            Finding::failed(*node, format!("{from} cannot connect to {to} ({why}), so its requests may fail: {advice}"))
        };
        root.reach.broken_links.iter().map(finding).collect()
    }

    fn port(&self, node: NodeId) -> &str {
        self.addresses.get(&node).and_then(|address| address.rsplit(':').next()).unwrap_or("7100")
    }
}
