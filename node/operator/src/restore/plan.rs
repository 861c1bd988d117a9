//! Decides from what each lost group is restored, on which drive, and whether at all. Pure.

use super::{AbsentPolicy, RestoreRequest};
use consensus::restore::Survivor;
use consensus::{Members, ReplicaPlace};
use node_server::notes::map_note::MapNote;
use node_server::restore::messages::NodeSurvey;
use placement::{MapDrive, Membership};
use protocol::{DriveId, GroupId, NodeId, ROOT, ReplicaId};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The command's clock may differ by this much from the median of the nodes.
const CLOCK_MS_MAX: u64 = 15 * 60 * 1000;
/// Absent drives that a message names.
const NAMED_MAX: usize = 8;

/// What the leased nodes have reported.
pub(super) struct ClusterSurvey {
    pub note: MapNote,
    pub nodes: BTreeMap<NodeId, NodeSurvey>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RowSource {
    /// With its start, in milliseconds since 1970.
    Backup {
        started_ms: u64,
    },
    Survivor(ReplicaId),
    Empty,
}

#[derive(Clone, Debug)]
pub(super) struct GroupPlan {
    /// The new configuration, with one voter.
    pub members: Members,
    pub source: RowSource,
}

impl GroupPlan {
    pub fn group(&self) -> GroupId {
        self.members.group
    }

    pub fn node(&self) -> NodeId {
        self.members.voters[0].node
    }
}

/// Fails unless the backup and the named groups are this cluster's.
pub(super) fn check_request(note: &MapNote, request: &RestoreRequest<'_>) -> Result<(), String> {
    if let Some(group) = request.empty.iter().find(|group| **group != ROOT && !note.founding.partitions.contains(group)) {
        return Err(format!("nothing was changed: this cluster has no group {group}"));
    }
    let (own, Some(backup)) = (&note.map.head, request.backup) else { return Ok(()) };
    let other = &backup.manifest().map.head;
    if other.cluster != own.cluster {
        return Err(format!("nothing was changed: the backup is of cluster {}, and this is cluster {}", other.cluster, own.cluster));
    }
    if other.mark != own.mark {
        return Err("nothing was changed: the backup is of another cluster that was bootstrapped with the same id. A backup holds no \
                    shards, so it needs the drives that it was taken from. --id chooses another backup"
            .into());
    }
    Ok(())
}

impl ClusterSurvey {
    /// One plan for each of the `lost` groups, or why none is restored. `random` keeps the new replica ids apart from all others.
    pub fn plan(&self, lost: &[Members], request: &RestoreRequest<'_>, now_ms: u64, random: u64) -> Result<Vec<GroupPlan>, String> {
        let mut plans = Vec::new();
        for members in lost {
            let checked = self.check_absent(request.absent).and_then(|()| self.check_clock(members, request, now_ms));
            let plan = checked.and_then(|()| self.plan_group(members, request, &plans, now_ms / 1000, random));
            plans.push(plan.map_err(|why| format!("nothing was changed: {why}"))?);
        }
        Ok(plans)
    }

    fn plan_group(
        &self,
        lost: &Members,
        request: &RestoreRequest<'_>,
        others: &[GroupPlan],
        at_s: u64,
        random: u64,
    ) -> Result<GroupPlan, String> {
        let group = lost.group;
        if self.may_elect(lost) {
            return Err(format!(
                "group {group} does not answer, but most of its voters are there and may repair each other. Check `keepstone status` and \
                 the network between the nodes. If it stays down, use `keepstone metadata-group recover` for it first"
            ));
        }
        let manifest = request.backup.filter(|_| !request.empty.contains(&group)).map(|backup| backup.manifest());
        let head = manifest.and_then(|manifest| manifest.groups.iter().find(|file| file.group == group)).map(|file| &file.head);
        let rank = |one: &&Survivor| (one.members.recovery_number(), one.whole_to);
        let to_beat = head.map_or((0, (0, 0)), |head| (head.members.recovery_number(), (head.term, head.applied)));
        let best = self.survivors().filter(|one| one.members.group == group && rank(one) > to_beat).max_by_key(rank);
        let (source, (node, drive)) = match (best, head.and(manifest)) {
            (Some(best), _) => (RowSource::Survivor(best.place.replica), (best.place.node, best.place.drive)),
            (None, Some(manifest)) => (RowSource::Backup { started_ms: manifest.started_ms }, self.choose_drive(others)?),
            (None, None) if request.empty.contains(&group) => (RowSource::Empty, self.choose_drive(others)?),
            (None, None) => {
                return Err(format!("no replica of group {group} is left. Add --backup SOURCE, or give up all its metadata with --empty"));
            }
        };
        let saved = head.map_or(lost, |head| &head.members);
        let newest = Members { last: lost.last.max(saved.last), machine: lost.machine.max(saved.machine), ..lost.clone() };
        Ok(GroupPlan { members: newest.recovered(node, drive, at_s, random).ok_or("ids or versions are exhausted")?, source })
    }

    /// The drive with the most free space for each group that it then has.
    fn choose_drive(&self, others: &[GroupPlan]) -> Result<(NodeId, DriveId), String> {
        let room = |drive: &MapDrive| {
            let groups = 1 + others.iter().filter(|plan| plan.members.voters[0].drive == drive.id).count() as u64;
            Some((Reverse(self.nodes.get(&drive.node)?.drives.get(&drive.id)? / groups), drive.node, drive.id))
        };
        let best = self.note.map.drives.values().filter(|drive| drive.takes_replicas() && !drive.lost).filter_map(room).min();
        best.map(|(_, node, drive)| (node, drive)).ok_or_else(|| "no drive that takes metadata answers: bring one back".into())
    }

    fn check_absent(&self, policy: AbsentPolicy) -> Result<(), String> {
        let Some(absent) = self.absent() else { return Ok(()) };
        let nodes: BTreeSet<_> = self.drives_in_use().map(|drive| drive.node).collect();
        let is_most = nodes.iter().filter(|node| self.nodes.contains_key(node)).count() > nodes.len() / 2;
        if policy == AbsentPolicy::Any || (policy == AbsentPolicy::Minority && is_most) {
            return Ok(());
        }
        let flag = if is_most { "--allow-absent" } else { "--allow-absent=most" };
        Err(format!("{absent}. Start their nodes and mount their disks. Only if they are gone for good, add {flag}"))
    }

    /// All ids restart from the time of the restore.
    pub fn check_clock(&self, lost: &Members, request: &RestoreRequest<'_>, now_ms: u64) -> Result<(), String> {
        let mut clocks: Vec<_> = self.nodes.values().map(|node| node.clock_ms).collect();
        clocks.sort_unstable();
        if clocks.get(clocks.len() / 2).is_some_and(|median| median.abs_diff(now_ms) > CLOCK_MS_MAX) {
            return Err("this machine's clock differs from the nodes' by over 15 minutes: synchronize them".into());
        }
        let mut past_s: Vec<_> = self.nodes.values().map(|node| node.last_restore).chain([lost.recovery_number()]).collect();
        past_s.extend(self.nodes.values().flat_map(|node| node.fences.values()));
        if let Some(manifest) = request.backup.map(|backup| backup.manifest()) {
            past_s.extend(manifest.groups.iter().map(|file| file.head.members.recovery_number()).chain([manifest.started_ms / 1000]));
        }
        match past_s.into_iter().max().and_then(|past_s| past_s.checked_sub(now_ms / 1000)) {
            Some(behind_s) => Err(format!("this machine's clock is {behind_s} s behind the backup or an earlier restore: set it, or wait")),
            None => Ok(()),
        }
    }

    /// The plans and their losses, for the operator.
    pub fn describe(&self, plans: &[GroupPlan], request: &RestoreRequest<'_>, now_ms: u64) -> Vec<String> {
        let line = |plan: &GroupPlan| {
            let (group, drive) = (plan.group(), plan.members.voters[0].drive);
            let from = match plan.source {
                RowSource::Backup { started_ms } => {
                    format!("from the backup; changes after {} may be LOST", remote::format_time(started_ms))
                }
                RowSource::Survivor(replica) => {
                    format!("from its surviving replica {replica}, the newest copy; its last changes may be LOST")
                }
                RowSource::Empty if group == ROOT => "EMPTY; all accounts, access keys and policies are LOST".into(),
                RowSource::Empty => "EMPTY; its share of the objects of each bucket is LOST".into(),
            };
            format!("group {group} has no quorum: restore it on drive {drive} of node {}, {from}", plan.node())
        };
        let mut lines: Vec<String> = plans.iter().map(line).collect();
        if !plans.is_empty() {
            lines.extend(plans.iter().filter_map(|plan| self.warn_of_later_restore(plan, request)));
            lines.extend(
                self.absent().map(|absent| format!("WARNING: {absent}. If one returns, its node must reach the others when it starts")),
            );
            let has_ended = request.backup.is_some_and(|backup| backup.manifest().hold_until_ms < now_ms);
            lines.extend(
                has_ended.then(|| "WARNING: the backup's hold has ended, so objects that were replaced since may have no data".into()),
            );
        }
        lines
    }

    fn warn_of_later_restore(&self, plan: &GroupPlan, request: &RestoreRequest<'_>) -> Option<String> {
        let group = plan.group();
        let source = match plan.source {
            RowSource::Backup { .. } => &request.backup?.manifest().groups.iter().find(|file| file.group == group)?.head.members,
            RowSource::Survivor(id) => &self.survivors().find(|one| one.members.group == group && one.place.replica == id)?.members,
            RowSource::Empty => return None,
        };
        let last = *self.nodes.values().filter_map(|node| node.fences.get(&group)).max()?;
        let at = remote::format_time(last * 1000);
        (source.recovery_number() < last).then(|| {
            format!("WARNING: the source of group {group} predates its restore of {at}: any writes that the restored group took are LOST")
        })
    }

    /// A warning for each replica of the `lost` groups that cannot be read.
    pub fn describe_unreadable(&self, lost: &[Members]) -> Vec<String> {
        let mut lines = Vec::new();
        for (node, survey) in &self.nodes {
            for (group, what) in survey.unreadable.iter().filter(|(group, _)| lost.iter().any(|members| members.group == *group)) {
                lines.push(format!("WARNING: group {group} skips an unreadable copy that may be newer: node {node}, {what}"));
            }
        }
        lines
    }

    /// Of each group, the root group first.
    pub fn newest_members(&self) -> Vec<Members> {
        let mut all: Vec<_> = self.nodes.values().flat_map(|node| &node.members).chain(self.survivors().map(|one| &one.members)).collect();
        all.sort_by_key(|members| (members.group, Reverse(members.version)));
        all.dedup_by_key(|members| members.group);
        all.into_iter().cloned().collect()
    }

    /// Whether the replicas that kept their votes are a quorum, and some state is left to heal them from.
    pub fn may_elect(&self, members: &Members) -> bool {
        let votes =
            |voter: &&ReplicaPlace| self.nodes.get(&voter.node).is_some_and(|node| node.voting.contains(&(members.group, voter.replica)));
        let has_most = |voters: &[ReplicaPlace]| voters.iter().filter(votes).count() > voters.len() / 2;
        let has_state = self.survivors().any(|one| one.members.group == members.group && members.place(one.place.replica).is_some());
        has_state && has_most(&members.voters) && (!members.is_joint() || has_most(&members.outgoing))
    }

    pub fn open_drives(&self) -> BTreeSet<DriveId> {
        self.nodes.values().flat_map(|node| node.drives.keys().copied()).collect()
    }

    fn absent(&self) -> Option<String> {
        let open = self.open_drives();
        let mut absent = self.drives_in_use().filter(|drive| !open.contains(&drive.id));
        let named: Vec<_> = absent.by_ref().take(NAMED_MAX).map(ToString::to_string).collect();
        let more = if absent.next().is_some() { " and more" } else { "" };
        (!named.is_empty()).then(|| format!("drives that do not answer may hold newer metadata: {}{more}", named.join(", ")))
    }

    fn drives_in_use(&self) -> impl Iterator<Item = &MapDrive> {
        self.note.map.drives.values().filter(|drive| drive.state != Membership::Removed && !drive.lost)
    }

    fn survivors(&self) -> impl Iterator<Item = &Survivor> {
        self.nodes.values().flat_map(|node| &node.survivors)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::GroupSpec;

    const NOW_MS: u64 = 1_800_000_000_000;
    const DRIVE: DriveId = DriveId(65_536);

    fn members() -> Members {
        let voters = (1..=3).map(|replica| ReplicaPlace { replica: ReplicaId(replica), node: NodeId(1), drive: DRIVE }).collect();
        Members::founding(&GroupSpec { group: ROOT, voters })
    }

    fn survivor(at: usize, whole_to: (u64, u64)) -> Survivor {
        Survivor { place: members().voters[at], members: members(), whole_to }
    }

    fn source(change: impl FnOnce(&mut NodeSurvey)) -> Result<RowSource, String> {
        let mut node = NodeSurvey { drives: [(DRIVE, 1)].into(), clock_ms: NOW_MS, ..NodeSurvey::default() };
        change(&mut node);
        let survey = ClusterSurvey { note: crate::tests::note(), nodes: [(NodeId(1), node)].into() };
        Ok(survey.plan(&[members()], &RestoreRequest { empty: [ROOT].into(), ..RestoreRequest::default() }, NOW_MS, 7)?[0].source)
    }

    #[test]
    fn the_newest_survivor_is_taken_even_if_the_operator_says_empty() {
        assert_eq!(source(|node| node.survivors = vec![survivor(0, (0, 0))]), Ok(RowSource::Empty));
        assert_eq!(source(|node| node.survivors = vec![survivor(0, (3, 5)), survivor(1, (2, 9))]), Ok(RowSource::Survivor(ReplicaId(1))));
    }

    #[test]
    fn a_possible_quorum_an_absent_drive_or_a_wrong_clock_stops_the_restore() {
        let refuses = |change: fn(&mut NodeSurvey), why: &str| assert!(source(change).unwrap_err().contains(why), "{why}");
        const MOST: [(GroupId, ReplicaId); 2] = [(ROOT, ReplicaId(1)), (ROOT, ReplicaId(3))];
        refuses(|node| (node.voting, node.survivors) = (MOST.into(), vec![survivor(0, (1, 1))]), "most of its voters");
        assert_eq!(source(|node| node.voting = MOST.into()), Ok(RowSource::Empty), "votes without a state heal nothing");
        refuses(|node| node.drives.clear(), "--allow-absent");
        refuses(|node| node.last_restore = NOW_MS / 1000, "an earlier restore");
        refuses(|node| node.clock_ms = 0, "synchronize");
    }
}
