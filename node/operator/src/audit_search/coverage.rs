//! What a search of the audit stream could not see. Without this, an empty answer would pass for proof that nothing has happened.
//!
//! Always holds: a node with a gap in the asked period is named, however many gaps there are.

use gateway::audit::{AuditGap, AuditPage, AuditRing};
use gateway::gate::signing::format_iso;
use node_local::plural::count;
use protocol::NodeId;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The gaps of one node that are listed. One more entry stands for all others.
const NODE_GAPS_MAX: usize = 20;

/// Which records an answer lacks, and how far back the nodes that have answered reach.
#[derive(Serialize)]
pub struct AuditCoverage {
    pub gaps: Vec<MissingRecords>,
    pub reaches: Vec<NodeReach>,
}

/// One reason why an answer may lack records of a node.
#[derive(Serialize)]
pub struct MissingRecords {
    pub node: NodeId,
    pub kind: MissingKind,
    /// For people.
    pub text: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum MissingKind {
    /// The node did not send its records. It may be down, or run a release without the audit stream.
    Silent,
    /// The node has left the cluster. The map does not say when.
    Removed,
    /// The node did not record for a while.
    Unrecorded,
    /// A ring begins after the asked period does. It has dropped older records, or the node ran without it.
    Expired,
}

/// How far back the records of a node go.
#[derive(Serialize)]
pub struct NodeReach {
    pub node: NodeId,
    /// All rings that were asked reach back to this time. `None` if they have no records.
    pub since_ms: Option<u64>,
    /// For people.
    pub text: String,
}

/// What the pages of one search have said besides their records.
#[derive(Default)]
pub(super) struct PageEvidence(BTreeMap<NodeId, NodeEvidence>);

#[derive(Default)]
struct NodeEvidence {
    failure: Option<String>,
    gaps: BTreeSet<AuditGap>,
    has_more_gaps: bool,
    /// The start of each ring, and whether it has dropped older records.
    starts: BTreeMap<AuditRing, (Option<u64>, bool)>,
}

impl PageEvidence {
    pub(super) fn note_failure(&mut self, node: NodeId, reason: String) {
        self.0.entry(node).or_default().failure = Some(reason);
    }

    pub(super) fn note_page(&mut self, (node, ring): (NodeId, AuditRing), page: &AuditPage) {
        let seen = self.0.entry(node).or_default();
        seen.starts.insert(ring, (page.reaches_ms, page.has_wrapped));
        seen.gaps.extend(page.gaps.iter().copied());
        while seen.gaps.len() > NODE_GAPS_MAX {
            seen.gaps.pop_first();
            seen.has_more_gaps = true;
        }
    }

    /// Without `since_ms`, the asked period is whatever the rings still have.
    pub(super) fn coverage(&self, since_ms: Option<u64>, removed_nodes: &[NodeId]) -> AuditCoverage {
        let mut gaps: Vec<MissingRecords> = self.0.iter().flat_map(|(node, seen)| seen.missing(*node, since_ms)).collect();
        for &node in removed_nodes {
            let text = format!("node {node} was removed from the cluster, so its records are missing");
            gaps.push(MissingRecords { node, kind: MissingKind::Removed, text });
        }
        let answering = self.0.iter().filter(|(_, seen)| !seen.starts.is_empty());
        AuditCoverage { gaps, reaches: answering.map(|(node, seen)| seen.reach(*node)).collect() }
    }
}

impl NodeEvidence {
    fn missing(&self, node: NodeId, since_ms: Option<u64>) -> Vec<MissingRecords> {
        let mut found = Vec::new();
        if let Some(reason) = &self.failure {
            found.push((MissingKind::Silent, format!("the records of node {node} are missing: {reason}")));
        }
        for (ring, &(start_ms, has_wrapped)) in &self.starts {
            if has_wrapped && since_ms.is_some_and(|since_ms| start_ms.is_none_or(|start_ms| since_ms < start_ms)) {
                let before = start_ms.map(|start_ms| format!(" from before {}", format_iso(start_ms))).unwrap_or_default();
                found.push((MissingKind::Expired, format!("node {node} has no records of {}{before}", ring.name())));
            }
        }
        if self.has_more_gaps {
            found.push((MissingKind::Unrecorded, format!("node {node} has earlier gaps than the {NODE_GAPS_MAX} that are listed")));
        }
        for AuditGap { from_ms, until_ms, cause, dropped } in &self.gaps {
            let lost = if *dropped == 0 { "may lack records".to_owned() } else { format!("lacks {}", count(*dropped, "record")) };
            let text = format!("node {node} {lost} from {} to {}: {cause}", format_iso(*from_ms), format_iso(*until_ms));
            found.push((MissingKind::Unrecorded, text));
        }
        found.into_iter().map(|(kind, text)| MissingRecords { node, kind, text }).collect()
    }

    fn reach(&self, node: NodeId) -> NodeReach {
        let starts = Vec::from_iter(self.starts.iter().filter_map(|(ring, (start_ms, _))| Some((*ring, (*start_ms)?))));
        let since_ms = starts.iter().map(|(_, start_ms)| *start_ms).max();
        let has_wrapped = self.starts.values().any(|(_, has_wrapped)| *has_wrapped);
        let text = match since_ms {
            None => format!("node {node} has no records"),
            Some(since_ms) if !has_wrapped => format!("node {node} began to record at {}", format_iso(since_ms)),
            Some(_) => {
                let parts =
                    Vec::from_iter(starts.iter().map(|(ring, start_ms)| format!("{} since {}", ring.name(), format_iso(*start_ms))));
                format!("node {node} has {}", parts.join(", "))
            }
        };
        NodeReach { node, since_ms, text }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use gateway::audit::GapCause;

    const RING: (NodeId, AuditRing) = (NodeId(1), AuditRing::Deletions);

    fn kinds(page: &AuditPage, since_ms: Option<u64>, removed_nodes: &[NodeId]) -> Vec<MissingKind> {
        let mut evidence = PageEvidence::default();
        // A node may send a gap twice.
        evidence.note_page(RING, page);
        evidence.note_page(RING, page);
        evidence.coverage(since_ms, removed_nodes).gaps.iter().map(|gap| gap.kind).collect()
    }

    #[test]
    fn dropped_records_are_a_gap_only_if_the_period_begins_before_the_ring() {
        let wrapped = AuditPage { reaches_ms: Some(100), has_wrapped: true, ..AuditPage::default() };
        assert_eq!(kinds(&wrapped, Some(99), &[]), [MissingKind::Expired]);
        assert!(kinds(&wrapped, Some(100), &[]).is_empty() && kinds(&wrapped, None, &[]).is_empty());
        assert!(kinds(&AuditPage { has_wrapped: false, ..wrapped }, Some(99), &[]).is_empty());
    }

    #[test]
    fn gaps_are_listed_once_and_up_to_a_limit_and_so_is_a_removed_node() {
        let gap = |from_ms| AuditGap { from_ms, until_ms: from_ms + 1, cause: GapCause::Crash, dropped: 0 };
        let page = |gaps: u64| AuditPage { gaps: (0..gaps).map(gap).collect(), ..AuditPage::default() };
        assert_eq!(kinds(&page(1), None, &[NodeId(2)]), [MissingKind::Unrecorded, MissingKind::Removed]);
        assert_eq!(kinds(&page(1000), None, &[]).len(), NODE_GAPS_MAX + 1);
    }
}
