//! Finds the [causes](crate::cause) in an overview.

use super::judging::Finding;
use super::{Overview, Root, reach};
use crate::cause::{Cause, CauseKind, ReplicaNeed};
use control::level::Obstacle;
use node_local::report::ReportAnswer;
use protocol::{DriveId, GroupId, NodeId};

impl Overview {
    /// All causes that the nodes and the root group show. A check may also fail without one, as during a rebuild.
    pub fn diagnosis(&self) -> Vec<Cause> {
        if let Some(cause) = self.older_command() {
            return vec![cause];
        }
        let away = self.away();
        let one_way = self.one_way_nodes();
        let mut causes = Vec::new();
        for node in self.map.nodes.iter().map(|node| node.id) {
            let name = self.node_name(node);
            if let Some(cause) = self.older_release(node) {
                causes.push(cause);
            } else if one_way.contains_key(&node) {
                causes.push(Cause::on(node, CauseKind::NodeCutOff, format!("{name} runs, but its connections fail in one direction")));
            } else if away.contains(&node) && !self.has_answered(node) {
                causes
                    .push(Cause::on(node, CauseKind::NodeSilent, format!("{name} does not answer")).at(self.addresses.get(&node).cloned()));
            }
        }
        causes.extend(self.closed().iter().filter_map(|(drive, why)| self.offline_drive(*drive, why)));
        for (node, report, _) in self.reports() {
            causes.extend(report.stopped_replicas.iter().filter_map(|one| self.unusable_replica(node, GroupId(one.group), &one.reason)));
        }
        if let Ok(root) = &self.root {
            causes.extend(self.unfinished_upgrade(root));
            causes.extend(root.unrecorded_addresses.iter().map(|(node, address)| unrecorded_address(*node, address)));
            causes.extend(lost_writes(root));
        }
        causes
    }

    /// Set if the nodes refuse this program, which then knows nothing of the store.
    pub(super) fn older_command(&self) -> Option<Cause> {
        let is_refused = self.nodes.keys().any(|node| self.silence_of(*node) == Some(CauseKind::OlderCommand));
        let text = "the nodes run a newer release than this command, and refuse it. The store may be well";
        (is_refused && self.root.is_err() && self.reports().next().is_none()).then(|| Cause::new(CauseKind::OlderCommand, text))
    }

    /// Set if the other nodes refuse the release of `node`, or its own replicas do.
    pub(super) fn older_release(&self, node: NodeId) -> Option<Cause> {
        let is_older = match self.nodes.get(&node)? {
            ReportAnswer::Said(report, _) => {
                report.stopped_replicas.iter().any(|one| ReplicaNeed::decode(&one.reason) == Some(ReplicaNeed::NewerRelease))
            }
            _ => self.silence_of(node) == Some(CauseKind::OlderRelease),
        };
        is_older.then(|| self.older_release_cause(node))
    }

    /// A cause for each node that has reported, and whose release does not know `level`. For a caller that has learnt the cluster's level
    /// without the root group.
    pub fn releases_below(&self, level: u32) -> Vec<Cause> {
        let older = self.reports().filter(|(_, report, _)| reach::known_level(report) < level);
        older.map(|(node, ..)| self.older_release_cause(node)).collect()
    }

    fn older_release_cause(&self, node: NodeId) -> Cause {
        let text = format!("{} runs an older release than the store needs, so it does not count", self.node_name(node));
        Cause::on(node, CauseKind::OlderRelease, text)
    }

    fn silence_of(&self, node: NodeId) -> Option<CauseKind> {
        let ReportAnswer::Silent(why) = self.nodes.get(&node)? else { return None };
        Some(CauseKind::of_silence(why))
    }

    /// `None` if its node is silent: the root leader's reason may then be outdated.
    fn offline_drive(&self, drive: DriveId, why: &str) -> Option<Cause> {
        let reported = self.reported(drive).map(|(node, report)| (node, &report.label)).filter(|(_, label)| !label.is_empty());
        let (node, folder) = reported.or_else(|| self.map.drive(drive).map(|(node, known)| (node.id, &known.label)))?;
        let text = format!("{} is offline: {why}", self.name(drive));
        self.has_answered(node).then(|| Cause::on(node, CauseKind::of_drive(why), text).in_folder(folder, Some(drive)))
    }

    /// Set if no replica that answers can repair the one of `group` that has stopped on `node` for this `reason`.
    pub(super) fn unusable_replica(&self, node: NodeId, group: GroupId, reason: &str) -> Option<Cause> {
        ReplicaNeed::decode(reason).filter(|_| self.root.is_err() || self.silent.contains(&group))?;
        let mut needs = Vec::new();
        for (_, report, _) in self.reports() {
            let need_of = |replica| ReplicaNeed::decode(&report.stopped_replicas.iter().find(|one| one.id() == (group, replica))?.reason);
            needs.extend(report.applied.iter().filter(|(of, ..)| *of == group).map(|(_, replica, _)| need_of(*replica)));
        }
        // The rest tells how far its repair has come.
        let damage = reason.split("; ").next()?;
        let text =
            format!("a replica of metadata group {group} on node {node} cannot open ({damage}), and none that answers can repair it");
        ReplicaNeed::is_deadlock(&needs).then(|| Cause { group: Some(group), ..Cause::on(node, CauseKind::ReplicaUnusable, text) })
    }

    /// Set if groups lack voters, and some have a command version that an older node cannot join.
    pub(super) fn unfinished_upgrade(&self, root: &Root) -> Option<Cause> {
        let Obstacle::Older(node) = root.obstacle? else { return None };
        let has_risen = root.upgrade.as_ref()?.can_go_back == Some(false);
        let text = format!("{} runs an older release, and cannot join metadata groups that use the new one", self.node_name(node));
        (has_risen && root.short > 0).then(|| Cause::on(node, CauseKind::UpgradeUnfinished, text))
    }

    pub(super) fn unrecorded_addresses(&self, root: &Root) -> Vec<Finding> {
        root.unrecorded_addresses
            .iter()
            .map(|(node, address)| Finding::failed(*node, unrecorded_address(*node, address).to_string()))
            .collect()
    }
}

fn unrecorded_address(node: NodeId, address: &str) -> Cause {
    let text = format!("only `[rpc] peers` has the address {address} of node {node}, so a machine that joins would dial the former one");
    Cause::on(node, CauseKind::AddressUnrecorded, text).at(Some(address.to_owned()))
}

fn lost_writes(root: &Root) -> Vec<Cause> {
    let of_group = |group, text: String| Cause { group: Some(group), ..Cause::new(CauseKind::LostWrites, text) };
    let doubts = root.doubts.iter().map(|doubt| of_group(doubt.group, doubt.to_string()));
    let diverged = root.diverged.iter().filter(|row| !row.is_confirmed && !row.is_copy()).map(|row| of_group(row.group, row.to_string()));
    let missed = root.missed_restores.iter().map(|missed| Cause::on(missed.node, CauseKind::LostWrites, missed.to_string()));
    doubts.chain(diverged).chain(missed).collect()
}
