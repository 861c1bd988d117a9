//! Chooses the nodes whose [reach](crate::soft_state::reach) is checked, and their diallers.

use super::{CONFIRMED_AFTER, Liveness};
use crate::soft_state::reach::Findings;
use control::Reachability;
use protocol::NodeId;
use protocol::limits::SUSPECT_AFTER;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// Diallers besides the leader and the nodes that doubt.
const NEUTRAL_DIALLERS: usize = 2;
/// Most broken links that are listed.
const LINKS_MAX: usize = 256;

impl Liveness {
    /// Most nodes that are checked at a time.
    pub(crate) const CHECKED_MAX: usize = 32;

    /// The gateway of `from` could not reach `node`. That counts as [`unreachable`](Self::unreachable), unless `from` is at fault.
    pub(crate) fn reported(&mut self, from: NodeId, node: NodeId) {
        let is_member = self.nodes.contains_key(&from);
        if self.nodes.get_mut(&node).is_some_and(|seen| !is_member || seen.reach.doubt(from)) {
            self.unreachable(node);
        }
    }

    /// The nodes to check now, each with its diallers. `is_linked` says whether the `leader`'s last connection to a node worked, or `None`
    /// if it has no address for it yet. A node without drives is not checked: no request needs it.
    pub(crate) fn begin_checks(&mut self, leader: NodeId, is_linked: impl Fn(NodeId) -> Option<bool>) -> Vec<(NodeId, BTreeSet<NodeId>)> {
        let checkable = self.nodes.iter().filter(|(_, seen)| seen.is_checkable && !seen.drives.is_empty());
        let due = checkable.filter(|(node, seen)| is_linked(**node).is_some_and(|is_linked| !is_linked || seen.reach.is_doubted()));
        let mut due: Vec<NodeId> = due.map(|(node, _)| *node).collect();
        if due.is_empty() {
            return Vec::new();
        }
        due.sort_by_key(|node| Reverse(self.nodes[node].reach.since_check()));
        due.truncate(Liveness::CHECKED_MAX);
        let running = self.nodes.iter().filter(|(node, seen)| **node != leader && seen.heard && seen.silence < CONFIRMED_AFTER);
        let mut neutral: Vec<NodeId> = running.map(|(node, _)| *node).collect();
        neutral.sort_by_key(|node| self.nodes[node].reach.is_doubted());
        let with_diallers = |node: NodeId| {
            let seen = self.nodes.get_mut(&node).expect("it was listed above");
            seen.is_checkable = false;
            let neutral = neutral.iter().copied().filter(|other| *other != node).take(NEUTRAL_DIALLERS);
            (node, neutral.chain(seen.reach.doubters()).chain([leader]).filter(|other| *other != node).collect())
        };
        due.into_iter().map(with_diallers).collect()
    }

    /// Takes the outcome of a check for which `asked` diallers were asked. Returns the error if the node is cut off by it.
    pub(crate) fn checked(&mut self, node: NodeId, asked: usize, findings: &Findings) -> Option<String> {
        let reach = &mut self.nodes.get_mut(&node)?.reach;
        let was_cut_off = reach.cut_off().is_some();
        reach.checked(asked, findings);
        reach.cut_off().filter(|_| !was_cut_off).map(|(_, why)| why.to_owned())
    }

    /// What the checks have found. A node that has just stopped is left out.
    pub(crate) fn reachability(&self, leader: NodeId) -> Reachability {
        let running = || self.nodes.iter().filter(|(_, seen)| seen.silence < 2 * CONFIRMED_AFTER);
        let links = running().flat_map(|(to, seen)| seen.reach.broken_links().map(|(from, why)| (from, *to, why.to_owned())));
        Reachability {
            leader: Some(leader),
            cut_off: running().filter_map(|(node, seen)| Some((*node, seen.reach.cut_off()?.1.to_owned()))).collect(),
            unheard: self.nodes.iter().filter(|(_, seen)| seen.silence >= SUSPECT_AFTER).map(|(node, _)| *node).collect(),
            broken_links: links.take(LINKS_MAX).collect(),
        }
    }
}
