//! The checks of the metadata groups, and of what their recovery leaves to an operator.

use super::judging::{Finding, some};
use super::text::named;
use super::{Overview, Root};
use crate::check::Subject;
use crate::missed_restores::MissedRestore;
use control::Doubt;
use node_local::plural::count;
use node_local::report::{DriveReport, NodeReport, StoppedReplica};
use node_local::units::size;
use protocol::{DriveId, GroupId, NodeId, ROOT};
use std::collections::BTreeSet;

const CONFIRM: &str = "run `keepstone recover --finish`";
const RECOVER_LOG: &str = "Start all nodes and run `keepstone recover`. Do not wipe the drive";
const SEE_GROUPS: &str = "see `keepstone metadata-group status`";

impl Overview {
    pub(super) fn silent_root(&self) -> Vec<Finding> {
        let Err(why) = &self.root else { return Vec::new() };
        if self.older_command().is_some() {
            return vec![Finding::unknown(ROOT, "this command cannot ask the metadata groups")];
        }
        let advice = "bring back the nodes and drives listed below";
        vec![Finding::failed(ROOT, format!("the metadata has no majority online, so writes and many reads fail: {advice} ({why})"))]
    }

    pub(super) fn undecodable_rows(&self, _: &Root) -> Vec<Finding> {
        let effect = "so problems may be missing here: use the cluster's release, or report this bug";
        let line = |table| format!("a row of the root group's table {table} cannot be decoded, {effect}");
        let reported = self.facts().flat_map(|(_, facts)| facts.undecodable_tables.iter().flatten());
        let tables: BTreeSet<&String> = reported.chain(&self.undecodable).collect();
        tables.into_iter().map(|table| Finding::unknown(Subject::Cluster, line(table))).collect()
    }

    pub(super) fn silent_partitions(&self, _: &Root) -> Vec<Finding> {
        let effect = "so its objects cannot be read or written: bring back the nodes and drives listed here";
        self.silent.iter().map(|group| Finding::failed(*group, format!("metadata group {group} does not answer, {effect}"))).collect()
    }

    pub(super) fn lacking_groups(&self, root: &Root) -> Vec<Finding> {
        Finding::of_cluster((root.groups.lacking > 0).then(|| root.groups.describe("metadata group", "replica")))
    }

    /// While voters are missing, other checks say so, and the spread of the rest says nothing.
    pub(super) fn crowded_voters(&self, root: &Root) -> Vec<Finding> {
        if root.groups.lacking > 0 || root.short > 0 {
            return Vec::new();
        }
        let domain = root.layout.holds_a_quorum(root.growth.for_replicas.as_ref().unwrap_or(&self.map));
        let advice = format!("keep it online until the replicas have spread out; {SEE_GROUPS}");
        Finding::of_cluster(domain.map(|domain| format!("a metadata group would have no majority without {domain}: {advice}")))
    }

    pub(super) fn short_groups(&self, root: &Root) -> Vec<Finding> {
        let groups = count(root.short as u64, "metadata group");
        let advice = self.unfinished_upgrade(root).map_or_else(|| SEE_GROUPS.to_owned(), |cause| cause.to_string());
        Finding::of_cluster((root.short > 0).then(|| format!("too few voters in {groups}: {advice}")))
    }

    pub(super) fn moving_voters(&self, root: &Root) -> Vec<Finding> {
        Finding::of_cluster(root.voters_move.then_some("the voters of a metadata group are changing"))
    }

    /// Stopped metadata replicas on working drives. Replaced ones are left out if the root group answers.
    pub(super) fn stopped_replicas(&self) -> Vec<Finding> {
        let all = self.reports().flat_map(|(node, report, _)| report.stopped_replicas.iter().map(move |replica| (node, replica)));
        let missed = all.filter(|(_, replica)| self.root.as_ref().map_or(true, |root| root.stopped.contains(&replica.id())));
        let finding = |(node, StoppedReplica { group, replica, reason }): (NodeId, &StoppedReplica)| {
            let what = format!("replica {replica} of metadata group {group} (node {node}) is out of service: {reason}");
            let cause = self.older_release(node).or_else(|| self.unusable_replica(node, GroupId(*group), reason));
            let advice = cause.map_or("Keep all other drives and nodes online until it is back", |cause| cause.kind.remedy());
            Finding::failed(GroupId(*group), format!("{what}. {advice}"))
        };
        missed.map(finding).collect()
    }

    pub(super) fn lost_log(&self, drive: &DriveReport) -> Option<Finding> {
        let name = drive.without_replicas.then(|| self.name(DriveId(drive.drive)))?;
        let advice = match &self.root {
            Ok(root) if root.groups.lacking == 0 && root.short == 0 => return None,
            _ if !self.mirror_troubles().is_empty() => RECOVER_LOG,
            Ok(_) if self.silent.is_empty() => {
                "They are replaced within minutes, once any recovery is confirmed. If not, swap the disk and run `keepstone recover` on its machine"
            }
            _ => RECOVER_LOG,
        };
        Some(Finding::failed(drive, format!("{name} has lost its Raft log, so its metadata replicas are out of service. {advice}")))
    }

    pub(super) fn unconfirmed_recoveries(&self, root: &Root) -> Vec<Finding> {
        let groups = (!root.recovered.is_empty()).then(|| count(root.recovered.len() as u64, "metadata group"));
        let effect = "so deleted data keeps its space and lifecycle rules are paused";
        Finding::of_cluster(groups.map(|groups| format!("the recovery of {groups} is not confirmed, {effect}: {CONFIRM}")))
    }

    pub(super) fn held_orphans(&self, node: NodeId, report: &NodeReport) -> Option<Finding> {
        let blobs = (report.held_orphans > 0).then(|| count(report.held_orphans, "blob"))?;
        let effect = "so metadata may be lost, and it deletes none";
        Some(Finding::failed(node, format!("node {node} found {blobs} that no object references, {effect}: {CONFIRM}")))
    }

    pub(super) fn large_orphans(&self) -> Vec<Finding> {
        let kept = self.facts().filter_map(|(node, facts)| Some((*node, facts.kept_orphan_bytes.filter(|bytes| *bytes > 0)?)));
        let cause = "that no object references, from failed uploads or lost metadata";
        // This is only a warning, and `recover` has no step for a store that is well.
        let advice = "run `keepstone metadata-group confirm`";
        kept.map(|(node, bytes)| Finding::failed(node, format!("node {node} keeps {} {cause}: {advice}", size(bytes)))).collect()
    }

    /// One finding for each kind of evidence. A rollback takes all groups back, and several nodes may have seen that.
    pub(super) fn doubts(&self, root: &Root) -> Vec<Finding> {
        let (gone_back, lacking): (Vec<&Doubt>, Vec<&Doubt>) = root.doubts.iter().partition(|doubt| doubt.observer().is_some());
        let observers = BTreeSet::from_iter(gone_back.iter().filter_map(|doubt| doubt.observer()));
        let have = if observers.len() == 1 { "has" } else { "have" };
        let lacks = format!("have gone back to an earlier state: they lack changes that {} {have} seen", named(&observers));
        let went_back = describe_doubts(&gone_back, &lacks).map(|cause| {
            format!(
                "{cause}. Acknowledged writes may be lost, so older data keeps its space, and lifecycle rules, backups and replication wait"
            )
        });
        let missing = describe_doubts(&lacking, "list objects whose shards are missing from intact drives").map(|cause| {
            format!("{cause}. Their former contents may still be there, so deleted data keeps its space, and lifecycle rules wait there")
        });
        Finding::of_cluster(went_back.into_iter().chain(missing).map(|text| format!("{text}: run `keepstone recover`")))
    }

    pub(super) fn missed_restores(&self, root: &Root) -> Vec<Finding> {
        let advice = "see `keepstone lost-objects list` and `keepstone lost-objects salvage`";
        let finding = |missed: &MissedRestore| Finding::failed(missed.node, format!("{missed}: {advice}, then {CONFIRM}"));
        root.missed_restores.iter().map(finding).collect()
    }

    pub(super) fn unconfirmed_permissions(&self, root: &Root) -> Vec<Finding> {
        Finding::of_cluster(root.standing.unconfirmed.then_some(
            "the root group was recovered, has lost a change of rights or has taken over a backup's settings, so only the root key \
             works: run `keepstone recover --finish`",
        ))
    }

    pub(super) fn shared_session_names(&self, root: &Root) -> Vec<Finding> {
        Finding::of_cluster(root.session_names.iter().filter_map(|(name, rule)| rule.warning(name)))
    }
}

/// One sentence for `doubts` of one kind, if there are any. `plural` is what it says of several groups.
fn describe_doubts(doubts: &[&Doubt], plural: &str) -> Option<String> {
    let groups = BTreeSet::from_iter(doubts.iter().map(|doubt| doubt.group));
    if groups.len() <= 1 {
        return doubts.first().map(ToString::to_string);
    }
    let listed = some(groups.iter().map(ToString::to_string).collect(), "group").join(", ");
    Some(format!("metadata groups {listed} {plural}"))
}
