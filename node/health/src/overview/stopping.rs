//! Whether nodes may be stopped now without stopping reads or writes, and whether failing drives may be closed without stopping reads.
//!
//! Always holds: what is unknown counts against stopping. The answer reserves nothing.

use super::judging::{Finding, some};
use super::table::CHECKS;
use super::{Overview, Root, comparisons, strictest};
use crate::check::Subject;
use node_local::plural::count;
use node_local::report::ReportAnswer;
use protocol::{ClusterMap, DriveId, DriveState, GroupId, NodeId, ReplicaId, Scheme};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Log entries by which the state of a voter that counts may trail the others.
/// Reports are not simultaneous, so under load none are level.
const LAG_MAX: u64 = 1000;

/// What is left while the nodes are stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StopMargin {
    /// Further drives that every volume can lose. `None` if there are no volumes.
    pub spare_drives: Option<u64>,
    /// Further voters that every metadata group can lose.
    pub spare_voters: u64,
    /// The scheme of objects that are written meanwhile.
    pub scheme: Scheme,
}

impl fmt::Display for StopMargin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(spare) = self.spare_drives {
            write!(f, "volumes keep {}, ", count(spare, "spare drive"))?;
        }
        write!(f, "metadata groups keep {}, and new objects are stored as {}", count(self.spare_voters, "spare replica"), self.scheme)
    }
}

impl Overview {
    /// What is left without `nodes` and all that is away or damaged, or the reasons not to stop them, for people.
    pub fn ok_to_stop(&self, nodes: &[NodeId]) -> Result<StopMargin, Vec<String>> {
        let root =
            self.root.as_ref().map_err(|why| vec![format!("the metadata has no majority online: see `keepstone status` ({why})")])?;
        let mut reasons = self.lagging(root, nodes);
        reasons.extend(self.objections(nodes));
        reasons.extend(self.disconnected(root, nodes));
        let (mut stopped, mut absent) = (BTreeSet::new(), Vec::new());
        for node in nodes.iter().chain(&self.away()) {
            absent.push(*node);
            match self.map.node(*node) {
                Some(node) => stopped.extend(node.drives.iter().map(|drive| drive.id)),
                None => return Err(vec![format!("node {node} is not in the cluster")]),
            }
        }
        let unreliable = unreliable_drives(&self.map, &self.nodes, &absent);
        let drives = match &root.layout.counted {
            Some(counted) if counted.without == unreliable => counted.spare,
            Some(_) => return Err(vec!["the volumes were counted for the stop of other nodes: ask again about these".to_owned()]),
            None => root.layout.volumes.spare_without(&unreliable),
        };
        let voters = root.layout.groups.spare_without(&stopped).unwrap_or(-1);
        if drives.is_some_and(i64::is_negative) {
            reasons
                .push("some objects could not be read: too few of their shards are on other drives that are known to be sound".to_owned());
            let uncompared = self.uncompared().into_iter().filter(|finding| self.stays(finding, nodes));
            reasons.extend(some(uncompared.map(|finding| finding.text).collect(), "such drive"));
        }
        if voters < 0 {
            reasons.push("a metadata group would have no majority, so its objects could not be read or written".to_owned());
        }
        // Only a node that stays can lead, and choose the scheme.
        let mut layout = root.layout.clone();
        layout.stand_ins = strictest(self.nodes.iter().filter(|(node, _)| !nodes.contains(node)).map(|(_, heard)| heard));
        reasons.extend(layout.unwritable_classes(&stopped).iter().map(|(class, why)| format!("writes to {class} could be refused: {why}")));
        match layout.scheme_without(&stopped) {
            Ok(scheme) if reasons.is_empty() => {
                return Ok(StopMargin { spare_drives: drives.map(i64::unsigned_abs), spare_voters: voters.unsigned_abs(), scheme });
            }
            Ok(_) => {}
            Err(why) => reasons.push(format!("writes could be refused: {why}")),
        }
        reasons.extend(some(
            self.away().into_iter().filter(|node| !nodes.contains(node)).map(|node| format!("{} is away", self.node_name(node))).collect(),
            "such node",
        ));
        Err(reasons)
    }

    /// Whether all objects and metadata stay available without the failing `drives`, and without all others that fail or are away.
    pub(crate) fn reads_survive_closing(&self, drives: &BTreeSet<DriveId>) -> bool {
        let Ok(root) = &self.root else { return false };
        let away = Vec::from_iter(self.away());
        let unreliable = unreliable_drives(&self.map, &self.nodes, &away);
        let spare_drives = match &root.layout.counted {
            Some(counted) if counted.without == unreliable => counted.spare,
            Some(_) => return false,
            None => root.layout.volumes.spare_without(&unreliable),
        };
        let mut gone = BTreeSet::from_iter(self.open_drives().filter(|drive| drive.is_failing()).map(|drive| DriveId(drive.drive)));
        let are_counted_as_gone = drives.is_subset(&gone) && drives.is_subset(&unreliable);
        gone.extend(away.iter().filter_map(|node| self.map.node(*node)).flat_map(|node| &node.drives).map(|drive| drive.id));
        // A voter that is being replaced may have left already.
        let has_majorities = root.layout.groups.spare_without(&gone).is_some_and(|spare| spare >= i64::from(root.voters_move));
        // Such objects need more slots than their volumes do.
        let may_lack_shards = !self.silent.is_empty() || !self.short_objects().is_empty();
        are_counted_as_gone && !root.uncounted && spare_drives.is_none_or(|spare| spare >= 0) && has_majorities && !may_lack_shards
    }

    fn lagging(&self, root: &Root, nodes: &[NodeId]) -> Vec<String> {
        let staying = || self.reports().filter(|(node, ..)| !nodes.contains(node)).map(|(node, report, _)| (node, report));
        let is_voter = |(group, replica, _): &&(GroupId, ReplicaId, u64)| root.running.contains(&(*group, *replica));
        let mut newest: BTreeMap<GroupId, u64> = BTreeMap::new();
        for &(group, _, index) in self.reports().flat_map(|(_, report, _)| &report.applied).filter(is_voter) {
            newest.entry(group).and_modify(|newest| *newest = index.max(*newest)).or_insert(index);
        }
        let lagging = staying()
            .filter(|(_, report)| report.applied.iter().filter(is_voter).any(|(group, _, index)| newest[group] - index > LAG_MAX))
            .map(|(node, _)| format!("a metadata replica on {} is still catching up: ask again", self.node_name(node)));
        some(lagging.collect(), "such node")
    }

    /// The counts of spare drives and voters assume that all nodes which stay reach each other. Two of three that do not are no majority.
    /// A broken link forbids no stop of its own ends, so that the operator can still mend it.
    fn disconnected(&self, root: &Root, nodes: &[NodeId]) -> Vec<String> {
        let staying = root.reach.broken_links.iter().filter(|(from, to, _)| !nodes.contains(from) && !nodes.contains(to));
        let line = |(from, to, _): &(NodeId, NodeId, String)| {
            format!("{} cannot connect to {}, and both would stay: see `keepstone status`", self.node_name(*from), self.node_name(*to))
        };
        some(staying.map(line).collect(), "such link")
    }

    /// What the checks that forbid stopping have found. A node or drive without a report has no findings, and is not relied on.
    fn objections(&self, nodes: &[NodeId]) -> Vec<String> {
        let mut reasons = Vec::new();
        for (words, judged) in CHECKS.iter().filter_map(|check| Some((check.against_stopping?, check.run(self)))) {
            let line = |finding: &Finding| match finding.subject {
                Subject::Node(node) => format!("{} {words}", self.node_name(node)),
                Subject::Drive(drive) => format!("{} {words}", self.name(drive)),
                _ => words.to_owned(),
            };
            let mut lines: Vec<String> = judged.findings.iter().filter(|finding| self.stays(finding, nodes)).map(line).collect();
            lines.dedup();
            reasons.extend(judged.shortened(lines));
        }
        reasons
    }

    /// Whether the subject of `finding` goes on running while `nodes` are stopped.
    fn stays(&self, finding: &Finding, nodes: &[NodeId]) -> bool {
        match finding.subject {
            Subject::Node(node) => !nodes.contains(&node),
            Subject::Drive(drive) => self.reported(drive).is_none_or(|(node, _)| !nodes.contains(&node)),
            _ => true,
        }
    }
}

/// The drives that no volume may rely on without the nodes `absent`. A report lists only some of a drive's bad slots, so none of its slots
/// is relied on. Nor is a drive without a report, one that is still to be compared with the others, or a failing one, which may
/// be closed at any moment.
pub(super) fn unreliable_drives(map: &ClusterMap, answers: &BTreeMap<NodeId, ReportAnswer>, absent: &[NodeId]) -> BTreeSet<DriveId> {
    let mut unreliable: BTreeSet<DriveId> = comparisons::doubted(answers).map(|(_, comparison)| DriveId(comparison.drive)).collect();
    for node in &map.nodes {
        let reported = match answers.get(&node.id) {
            Some(ReportAnswer::Said(report, _)) => &report.drives[..],
            _ => &[],
        };
        let is_sound = |id: DriveId| {
            reported.iter().any(|drive| drive.drive == id.0 && drive.unread == 0 && !drive.may_hide_damage() && !drive.is_failing())
        };
        let in_service = node.drives.iter().filter(|drive| drive.state == DriveState::In).map(|drive| drive.id);
        // A lost drive that was removed from the map may still serve its slots.
        let all = in_service.chain(reported.iter().map(|drive| DriveId(drive.drive)));
        unreliable.extend(all.filter(|id| absent.contains(&node.id) || !is_sound(*id)));
    }
    unreliable
}
