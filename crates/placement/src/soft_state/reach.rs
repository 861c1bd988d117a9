//! Whether other nodes can connect to a node. Its heartbeats do not show that: they travel on connections that it dials itself. Pure.
//!
//! A report or a failed connection only raises a doubt. Several diallers, the root leader among them, then dial the node.
//!
//! Always holds:
//! - A node is cut off only if no dialler reaches it, in several checks in a row. So a node that cannot dial out cuts off no other.
//! - Each time that a node is cut off again, it must pass twice as many checks to return.

use protocol::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Checks in a row that must fail. A loaded machine may miss one handshake or two.
const FAILED_CHECKS_MIN: u32 = 3;
/// A node that was cut off returns after two good checks. That number doubles at most this often.
const DOUBLINGS_MAX: u32 = 4;
/// After this long without being cut off, a node's earlier outages are forgotten.
const OUTAGES_REMEMBERED: Duration = Duration::from_mins(10);
/// Most nodes whose doubt of one node is kept.
const DOUBTERS_MAX: usize = 4;

/// What each dialler that answered found when it dialled one node.
pub(crate) type Findings = BTreeMap<NodeId, Result<(), String>>;

/// What is known of the connections to one node.
#[derive(Default)]
pub(crate) struct Reach {
    /// Nodes that reported it, or failed in the last check.
    doubters: BTreeSet<NodeId>,
    /// The diallers that failed in the last check: how often in a row, and why.
    failures: BTreeMap<NodeId, (u32, String)>,
    /// Checks in a row in which no dialler reached it, and in which one did.
    failed_checks: u32,
    good_checks: u32,
    /// For how long it has been cut off, and the error.
    cut_off: Option<(Duration, String)>,
    outages: u32,
    since_outage: Duration,
    since_check: Duration,
}

impl Reach {
    /// `from` could not reach the node. False if that says nothing about the node, because others reach it while `from` does not.
    pub(crate) fn doubt(&mut self, from: NodeId) -> bool {
        if self.doubters.len() < DOUBTERS_MAX {
            self.doubters.insert(from);
        }
        !(self.good_checks > 0 && self.failures.contains_key(&from))
    }

    /// Whether it needs a check.
    pub(crate) fn is_doubted(&self) -> bool {
        !self.doubters.is_empty() || self.cut_off.is_some()
    }

    pub(crate) fn doubters(&self) -> impl Iterator<Item = NodeId> {
        self.doubters.iter().copied()
    }

    pub(crate) fn since_check(&self) -> Duration {
        self.since_check
    }

    /// For how long it has been cut off, and why.
    pub(crate) fn cut_off(&self) -> Option<(Duration, &str)> {
        self.cut_off.as_ref().map(|(lasted, why)| (*lasted, why.as_str()))
    }

    /// The diallers that keep failing to reach it although it is not cut off, and why.
    pub(crate) fn broken_links(&self) -> impl Iterator<Item = (NodeId, &str)> {
        let lasting = self.failures.iter().filter(|(_, (checks, _))| *checks >= FAILED_CHECKS_MIN && self.cut_off.is_none());
        lasting.map(|(from, (_, why))| (*from, why.as_str()))
    }

    pub(crate) fn tick(&mut self, elapsed: Duration) {
        self.since_check = self.since_check.saturating_add(elapsed);
        self.since_outage = self.since_outage.saturating_add(elapsed);
        match &mut self.cut_off {
            Some((lasted, _)) => (*lasted, self.since_outage) = (lasted.saturating_add(elapsed), Duration::ZERO),
            None if self.since_outage >= OUTAGES_REMEMBERED => self.outages = 0,
            None => {}
        }
    }

    /// Takes the outcome of a check for which `asked` diallers were asked.
    pub(crate) fn checked(&mut self, asked: usize, findings: &Findings) {
        let checks = |from: &NodeId| self.failures.get(from).map_or(1, |(checks, _)| checks.saturating_add(1));
        self.failures = findings.iter().filter_map(|(from, found)| Some((*from, (checks(from), found.clone().err()?)))).collect();
        self.doubters = self.failures.keys().copied().take(DOUBTERS_MAX).collect();
        self.since_check = Duration::ZERO;
        if findings.values().any(Result::is_ok) {
            (self.failed_checks, self.good_checks) = (0, self.good_checks.saturating_add(1));
            if self.good_checks >= 2 << self.outages.saturating_sub(1).min(DOUBLINGS_MAX) {
                self.cut_off = None;
            }
        } else if let Some((_, why)) = self.failures.values().next()
            // A leader that reaches no dialler either may itself be at fault.
            && findings.len() >= asked.min(2)
        {
            (self.failed_checks, self.good_checks) = (self.failed_checks.saturating_add(1), 0);
            if self.failed_checks >= FAILED_CHECKS_MIN && self.cut_off.is_none() {
                runtime::probe!("placement: a node sends heartbeats and cannot be reached");
                (self.cut_off, self.outages) = (Some((Duration::ZERO, why.clone())), self.outages.saturating_add(1));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks by diallers 1, 2 and so on, of which those answer that `reached` lists.
    fn check(reach: &mut Reach, times: u32, asked: usize, reached: &[bool]) {
        let found = |reached: &bool| if *reached { Ok(()) } else { Err("refused".to_owned()) };
        let findings = (1..).map(NodeId).zip(reached.iter().map(found)).collect();
        (0..times).for_each(|_| reach.checked(asked, &findings));
    }

    #[test]
    fn a_node_is_cut_off_if_no_dialler_reaches_it_three_times_in_a_row() {
        let mut reach = Reach::default();
        check(&mut reach, 2, 2, &[false, false]);
        check(&mut reach, 1, 2, &[true, true]);
        assert!(!reach.is_doubted());
        check(&mut reach, 2, 2, &[false, false]);
        assert_eq!(reach.cut_off(), None);
        check(&mut reach, 1, 2, &[false, false]);
        assert_eq!((reach.cut_off(), reach.broken_links().count()), (Some((Duration::ZERO, "refused")), 0));
    }

    #[test]
    fn a_node_that_cannot_dial_out_is_named_and_no_longer_believed() {
        let mut reach = Reach::default();
        assert!(reach.doubt(NodeId(2)));
        check(&mut reach, 100, 2, &[true, false]);
        assert_eq!((reach.cut_off(), Vec::from_iter(reach.broken_links())), (None, vec![(NodeId(2), "refused")]));
        assert!(!reach.doubt(NodeId(2)) && reach.doubt(NodeId(3)));
        check(&mut reach, 1, 2, &[true, true]);
        assert!(reach.broken_links().next().is_none() && reach.doubt(NodeId(2)));
    }

    #[test]
    fn the_leader_decides_alone_only_if_there_is_no_other_dialler() {
        let mut reach = Reach::default();
        check(&mut reach, 100, 3, &[false]);
        assert_eq!((reach.cut_off(), reach.broken_links().count()), (None, 1));
        check(&mut reach, 3, 1, &[false]);
        assert!(reach.cut_off().is_some());
    }

    #[test]
    fn a_node_that_flaps_takes_longer_to_return_until_it_has_been_well_for_long() {
        let mut reach = Reach::default();
        let outage = |reach: &mut Reach| {
            check(reach, 3, 2, &[false, false]);
            reach.tick(Duration::from_secs(1));
            (1..).find(|_| {
                check(reach, 1, 2, &[true, true]);
                reach.cut_off().is_none()
            })
        };
        assert_eq!([(); 6].map(|()| outage(&mut reach).unwrap()), [2, 4, 8, 16, 32, 32]);
        reach.tick(OUTAGES_REMEMBERED);
        assert_eq!(outage(&mut reach), Some(2));
    }
}
