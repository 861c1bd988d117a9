//! Decides from what each lost group is restored, on which drive, and whether at all. Pure.

use super::sources::{self, RowCopy};
use super::{AbsentPolicy, RestoreRequest, splits};
use crate::messages::NodeSurvey;
use crate::recovery_number::{self, OPERATOR_WAIT_S};
use crate::surviving_log::{LogSurvey, SurvivingLog};
use consensus::restore::Survivor;
use consensus::{Members, ReplicaPlace};
use control::partitions::ChildState;
use control::{MapDrive, Membership, PartitionTable};
use metadata::staging::SurvivingRange;
use node_health::cause::ReplicaNeed;
use node_local::notes::map_note::MapNote;
use node_local::report::ReportAnswer;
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
    pub table: PartitionTable,
    /// Of the survivors in the lineages that have begun a split.
    pub ranges: BTreeMap<(GroupId, DriveId, ReplicaId), SurvivingRange>,
    pub logs: LogSurvey,
    /// Of the stopped replicas.
    needs: BTreeMap<(GroupId, ReplicaId), ReplicaNeed>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RowSource {
    /// With its start, in milliseconds since 1970.
    Backup {
        started_ms: u64,
    },
    Survivor(ReplicaId),
    /// No rows, and a log that reaches back to the group's beginning.
    WholeLog,
    Empty,
}

#[derive(Clone, Debug)]
pub(super) struct GroupPlan {
    /// The new configuration, with one voter.
    pub members: Members,
    pub source: RowSource,
    /// Whose file or replica that is: the group's own, an ancestor's, or a child's.
    pub of: GroupId,
    /// What is replayed on the source. It lies on the drive of the new voter.
    pub log: Option<SurvivingLog>,
}

impl GroupPlan {
    pub(super) fn group(&self) -> GroupId {
        self.members.group
    }

    pub(super) fn node(&self) -> NodeId {
        self.members.voters[0].node
    }
}

/// Fails unless the backup is this cluster's.
pub(super) fn check_request(note: &MapNote, request: &RestoreRequest<'_>) -> Result<(), String> {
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
    /// Without the table.
    pub(super) fn new(note: MapNote, nodes: BTreeMap<NodeId, NodeSurvey>) -> ClusterSurvey {
        ClusterSurvey {
            note,
            nodes,
            table: PartitionTable::default(),
            ranges: BTreeMap::new(),
            logs: LogSurvey::default(),
            needs: BTreeMap::new(),
        }
    }

    /// Notes what stopped replicas wait for. Those of a node without a report count as able to run.
    pub(super) fn learn_needs(&mut self, answers: &BTreeMap<NodeId, ReportAnswer>) {
        for answer in answers.values() {
            let ReportAnswer::Said(report, _) = answer else { continue };
            self.needs.extend(report.stopped_replicas.iter().filter_map(|one| Some((one.id(), ReplicaNeed::decode(&one.reason)?))));
        }
    }

    /// Fails unless the named groups, and all that have a survivor, are founding ones or in the table.
    pub(super) fn check_groups(&self, request: &RestoreRequest<'_>) -> Result<(), String> {
        let is_unknown = |group: &GroupId| !self.is_founding(*group) && self.table.row(*group).is_none();
        if let Some(group) = request.empty.iter().copied().find(is_unknown) {
            return Err(format!("this cluster has no group {group}"));
        }
        match self.survivors().find(|one| is_unknown(&one.members.group)) {
            Some(Survivor { place, members: Members { group, .. }, .. }) => Err(format!(
                "drive {} has a replica of group {group}, but nothing tells which keys that group owns. Start the other nodes, or add a \
                 backup from after its split. To give its keys up, stop the nodes and move the files raft/g{group}-* off all drives",
                place.drive
            )),
            None => Ok(()),
        }
    }

    /// One plan for each of the `lost` groups, or why none is restored. `random` keeps the new replica ids apart from all others.
    pub(super) fn plan(&self, lost: &[Members], request: &RestoreRequest<'_>, now_ms: u64, random: u64) -> Result<Vec<GroupPlan>, String> {
        let (mut plans, copies) = (Vec::new(), self.copies(request));
        let (mut at_s, unchanged) = (0, |why: String| format!("nothing was changed: {why}"));
        for members in lost {
            self.check_absent(request.absent).map_err(unchanged)?;
            at_s = self.check_clock(members, request, now_ms, OPERATOR_WAIT_S).map_err(unchanged)?.max(at_s);
        }
        for members in lost {
            plans.push(self.plan_group(members, request, &copies, &plans, at_s, random).map_err(unchanged)?);
        }
        Ok(plans)
    }

    fn plan_group(
        &self,
        lost: &Members,
        request: &RestoreRequest<'_>,
        copies: &[RowCopy],
        others: &[GroupPlan],
        at_s: u64,
        random: u64,
    ) -> Result<GroupPlan, String> {
        let group = lost.group;
        self.check_no_quorum(lost)?;
        let is_usable = |copy: &&RowCopy| !copy.is_saved() || !(request.empty.contains(&group) || request.empty.contains(&copy.group));
        let usable: Vec<_> = copies.iter().filter(is_usable).collect();
        let (range, backed_up) = (splits::ownership(&self.table, group).range, request.backup.map(|backup| &backup.ranges().table));
        let of_child = sources::choose_of_child((&self.table, backed_up), group, &range, &usable);
        let best = of_child.or_else(|| sources::choose(&self.table, group, &range, &usable));
        let log = best.and_then(|best| best.log.clone());
        let on_drive = || log.as_ref().map_or_else(|| self.choose_drive(others), |log| Ok((log.place.node, log.place.drive)));
        let (source, (node, drive)) = match (best.map(|best| best.place), request.backup) {
            (Some(Some(place)), _) => (RowSource::Survivor(place.replica), (place.node, place.drive)),
            _ if best.is_some_and(|best| !best.is_saved()) => (RowSource::WholeLog, on_drive()?),
            (Some(None), Some(backup)) => (RowSource::Backup { started_ms: backup.manifest().started_ms }, on_drive()?),
            _ if self.may_be_empty(group, request) => (RowSource::Empty, self.choose_drive(others)?),
            (_, Some(_)) => {
                return Err(format!(
                    "neither the backup nor a replica has all keys of group {group}. Choose another backup with --id, or give up all \
                     its metadata with --empty={group}"
                ));
            }
            (_, None) => {
                return Err(format!(
                    "no replica of group {group} is left. Add --backup SOURCE or --copy, or give up all its metadata with --empty"
                ));
            }
        };
        let saved = usable.iter().find(|copy| copy.group == group && copy.place.is_none()).map_or(lost, |file| &file.members);
        // The source may predate the cluster's level, and the chosen node may have lost its notes of it. Amendments need level 6.
        let level = self.nodes.values().map(|node| node.level).fold(control::level::LEVEL_6, u32::max);
        let needed = control::level::command_version(group, level);
        let machine = best.map_or(0, |best| best.members.machine).max(lost.machine).max(saved.machine).max(needed);
        let newest = Members { last: lost.last.max(saved.last), machine, ..lost.clone() };
        let members = newest.recovered(node, drive, at_s, random).ok_or("ids or versions are exhausted")?;
        Ok(GroupPlan { members, source, of: best.map_or(group, |best| best.group), log })
    }

    /// The backup's files, the survivors that are not empty, and the logs that can be replayed.
    pub(super) fn copies(&self, request: &RestoreRequest<'_>) -> Vec<RowCopy> {
        let mut copies = Vec::new();
        for Survivor { place, members, whole_to } in
            self.survivors().filter(|one| (one.members.recovery_number(), one.whole_to) > (0, (0, 0)))
        {
            let range = self.ranges.get(&(members.group, place.drive, place.replica)).cloned().unwrap_or(SurvivingRange::WHOLE);
            copies.push(RowCopy {
                group: members.group,
                place: Some(*place),
                members: members.clone(),
                whole_to: *whole_to,
                range,
                log: None,
            });
        }
        let Some(backup) = request.backup else { return self.with_logs(copies) };
        for file in &backup.manifest().groups {
            let (head, range) = (&file.head, SurvivingRange::new(backup.ranges().complete(file.group), false));
            copies.push(RowCopy {
                group: file.group,
                place: None,
                members: head.members.clone(),
                whole_to: (head.term, head.applied),
                range,
                log: None,
            });
        }
        self.with_logs(copies)
    }

    /// A caller that names all founding groups, or an unreadable file of a metadata copy, cannot know the children.
    pub(super) fn may_be_empty(&self, group: GroupId, request: &RestoreRequest<'_>) -> bool {
        let named = request.empty.iter().filter(|group| self.is_founding(**group)).count();
        let unreadable = request.backup.map(|backup| backup.unreadable_groups()).unwrap_or_default();
        let was_in_named_file = self.table.ancestors(group).iter().any(|one| unreadable.contains(one) && request.empty.contains(one));
        request.empty.contains(&group) || was_in_named_file || (request.backup.is_none() && named > self.note.founding.partitions.len())
    }

    pub(super) fn check_no_quorum(&self, lost: &Members) -> Result<(), String> {
        if !self.may_elect(lost) {
            return Ok(());
        }
        Err(format!(
            "group {} does not answer, but most of its voters are there and may repair each other. Check `keepstone status` and the \
             network between the nodes. If it stays down, use `keepstone metadata-group recover` for it first",
            lost.group
        ))
    }

    /// The active children among `lost` whose parents run. They may have been silent only because they did not exist yet.
    pub(super) fn children_of_running(&self, intact: &[Members], lost: &[Members]) -> Vec<GroupId> {
        let has = |list: &[Members], group: GroupId| list.iter().any(|members| members.group == group);
        self.table.active().filter(|row| has(lost, row.child) && has(intact, row.parent)).map(|row| row.child).collect()
    }

    /// Fails if a `later` survey shows a new replica of one of the `children`. That child may be taking writes.
    pub(super) fn check_not_formed(&self, children: &[GroupId], later: &BTreeMap<NodeId, NodeSurvey>) -> Result<(), String> {
        let is_known = |new: &Survivor| self.survivors().any(|one| (one.members.group, one.place) == (new.members.group, new.place));
        let mut all = later.values().flat_map(|node| &node.survivors);
        match all.find(|one| children.contains(&one.members.group) && one.whole_to > (0, 0) && !is_known(one)) {
            Some(one) => Err(format!("group {} was split off meanwhile: repeat the command", one.members.group)),
            None => Ok(()),
        }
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

    pub(super) fn check_absent(&self, policy: AbsentPolicy) -> Result<(), String> {
        let Some(absent) = self.absent() else { return Ok(()) };
        let nodes: BTreeSet<_> = self.drives_in_use().map(|drive| drive.node).collect();
        let is_most = nodes.iter().filter(|node| self.nodes.contains_key(node)).count() > nodes.len() / 2;
        if policy == AbsentPolicy::Any || (policy == AbsentPolicy::Minority && is_most) {
            return Ok(());
        }
        let flag = if is_most { "--allow-absent" } else { "--allow-absent=most" };
        Err(format!("{absent}. Start their nodes and mount their disks. Only if they are gone for good, add {flag}"))
    }

    /// All ids restart from the time of the restore, which this returns in seconds. `wait_s`: see [`recovery_number::after`].
    pub(super) fn check_clock(&self, lost: &Members, request: &RestoreRequest<'_>, now_ms: u64, wait_s: u64) -> Result<u64, String> {
        let mut clocks: Vec<_> = self.nodes.values().map(|node| node.clock_ms).collect();
        clocks.sort_unstable();
        if clocks.get(clocks.len() / 2).is_some_and(|median| median.abs_diff(now_ms) > CLOCK_MS_MAX) {
            return Err("this machine's clock differs from the nodes' by over 15 minutes: synchronize them".into());
        }
        let mut past_s: Vec<_> = self.nodes.values().map(|node| node.last_restore).chain([lost.recovery_number()]).collect();
        past_s.extend(self.nodes.values().flat_map(|node| node.fences.values()));
        let manifest = request.backup.map(|backup| backup.manifest());
        past_s.extend(manifest.iter().flat_map(|manifest| &manifest.groups).map(|file| file.head.members.recovery_number()));
        let (past_s, started_s) = (past_s.into_iter().max().unwrap_or(0), manifest.map_or(0, |manifest| manifest.started_ms / 1000));
        // A clock before the backup is most likely slow, and may be before a restore that only absent drives know.
        recovery_number::after(past_s, now_ms / 1000, wait_s).filter(|_| started_s < now_ms / 1000).ok_or_else(|| {
            let behind_s = past_s.max(started_s) - now_ms / 1000;
            format!("this machine's clock is {behind_s} s behind the time of the backup, or of an earlier restore or failover, so new ids could \
                 repeat old ones. If this clock is wrong, set it. If it is right, a clock was fast then: wait that long, name an earlier \
                 backup, or move the objects to a new store with `keepstone export` and `keepstone import`")
        })
    }

    /// The plans and their losses, for the operator.
    pub(super) fn describe(&self, plans: &[GroupPlan], request: &RestoreRequest<'_>, now_ms: u64) -> Vec<String> {
        let line = |plan: &GroupPlan| {
            let (group, drive) = (plan.group(), plan.members.voters[0].drive);
            let from = match plan.source {
                _ if let Some(replay) = plan.describe_replay() => replay,
                RowSource::WholeLog => unreachable!("that source has a log"),
                RowSource::Backup { started_ms } if plan.of != group => {
                    format!("from the backup of its ancestor {}; changes after {} may be LOST", plan.of, remote::format_time(started_ms))
                }
                RowSource::Survivor(replica) if plan.of != group => {
                    let relative = if plan.of > group { "child" } else { "ancestor" };
                    format!(
                        "from replica {replica} of its {relative} {}; changes since their split, and any that it lacks, may be LOST",
                        plan.of
                    )
                }
                RowSource::Backup { started_ms } => {
                    format!("from the backup; changes after {} may be LOST", remote::format_time(started_ms))
                }
                RowSource::Survivor(replica) => {
                    format!("from its surviving replica {replica}, the newest one; its last changes may be LOST")
                }
                RowSource::Empty if group == ROOT => "EMPTY; all accounts, access keys and policies are LOST".into(),
                RowSource::Empty => "EMPTY; its share of the objects of each bucket is LOST".into(),
            };
            format!("group {group} has no quorum: restore it on drive {drive} of node {}, {from}", plan.node())
        };
        let mut lines: Vec<String> = plans.iter().map(line).collect();
        if !plans.is_empty() {
            lines.extend(plans.iter().filter_map(|plan| self.warn_of_later_restore(plan, request)));
            lines.extend(plans.iter().flat_map(|plan| self.warn_of_logs(plan)));
            lines.extend(
                self.absent().map(|absent| format!("WARNING: {absent}. If one returns, its node must reach the others when it starts")),
            );
            if plans.iter().any(|plan| plan.members.recovery_number() > now_ms / 1000) {
                lines.push(format!(
                    "WARNING: this machine's clock shows {}, which is before an earlier restore or failover. If it is slow, set it \
                     first: otherwise a drive that returns with a later restore may displace this one, and its writes are LOST",
                    remote::format_time(now_ms)
                ));
            }
            if let Some(unheld) = request.backup.map(|backup| backup.manifest()).filter(|manifest| manifest.hold_until_ms < now_ms)
                && !plans.iter().all(GroupPlan::replays_all)
            {
                let why = match unheld.is_copy() {
                    true => "if the store ran for two hours after this copy, was short of space, or has `reclaim_after_seconds` below 60,",
                    false => "the backup's hold has ended, so",
                };
                lines.push(format!("WARNING: {why} objects that were replaced since may have no data"));
            }
            if plans.iter().any(|plan| plan.group() == ROOT) {
                lines.push("the root key stays if a node remembers it. Otherwise the one in a node's credentials file replaces it".into());
            }
            lines.extend(
                plans
                    .iter()
                    .any(|plan| plan.group() == ROOT && !plan.replays_all())
                    .then(|| format!("WARNING: {}", crate::warnings::FORGETS_MOVE)),
            );
        }
        lines
    }

    fn warn_of_later_restore(&self, plan: &GroupPlan, request: &RestoreRequest<'_>) -> Option<String> {
        let group = plan.group();
        let source = match plan.source {
            RowSource::Backup { .. } => &request.backup?.manifest().groups.iter().find(|file| file.group == plan.of)?.head.members,
            RowSource::Survivor(id) => &self.survivors().find(|one| one.members.group == plan.of && one.place.replica == id)?.members,
            RowSource::WholeLog => &plan.log.as_ref()?.base.head.members,
            RowSource::Empty => return None,
        };
        let last = *self.nodes.values().filter_map(|node| node.fences.get(&group)).max()?;
        let at = remote::format_time(last * 1000);
        (plan.of != group || source.recovery_number() < last).then(|| {
            format!(
                "WARNING: the source of group {group} predates its restore or failover of {at}. Unless that was interrupted before the \
                 group started, its writes since then are LOST"
            )
        })
    }

    /// A warning for each replica of the `lost` groups that cannot be read.
    pub(super) fn describe_unreadable(&self, lost: &[Members]) -> Vec<String> {
        let mut lines = Vec::new();
        for (node, survey) in &self.nodes {
            for (group, what) in survey.unreadable.iter().filter(|(group, _)| lost.iter().any(|members| members.group == *group)) {
                let fate = if self.has_only_log(*group) { "has a damaged state" } else { "skips an unreadable copy that may be newer" };
                lines.push(format!("WARNING: group {group} {fate}: node {node}, {what}"));
            }
        }
        lines
    }

    /// Of each group that may have replicas that count, the root group first.
    pub(super) fn newest_members(&self) -> Vec<Members> {
        let first: Vec<_> = self.table.rows().map(|row| Members::founding(&row.spec())).collect();
        let known = self.nodes.values().flat_map(|node| &node.members).chain(self.survivors().map(|one| &one.members));
        let mut all: Vec<_> = known.chain(&first).collect();
        all.retain(|members| self.table.row(members.group).is_none_or(|row| matches!(row.state, ChildState::Forking | ChildState::Active)));
        all.sort_by_key(|members| (members.group, Reverse(members.version)));
        all.dedup_by_key(|members| members.group);
        all.into_iter().cloned().collect()
    }

    /// Whether the replicas that kept their votes are a quorum, and some state is left to heal them from.
    pub(super) fn may_elect(&self, members: &Members) -> bool {
        let votes =
            |voter: &&ReplicaPlace| self.nodes.get(&voter.node).is_some_and(|node| node.voting.contains(&(members.group, voter.replica)));
        let has_most = |voters: &[ReplicaPlace]| voters.iter().filter(votes).count() > voters.len() / 2;
        let has_state = self.survivors().any(|one| one.members.group == members.group && members.place(one.place.replica).is_some());
        let need = |place: &ReplicaPlace| {
            let is_readable = self.survivors().any(|one| one.members.group == members.group && one.place.replica == place.replica);
            self.needs.get(&(members.group, place.replica)).copied().or((!is_readable).then_some(ReplicaNeed::State))
        };
        let needs = Vec::from_iter(members.all().filter(votes).map(need));
        has_state && !ReplicaNeed::is_deadlock(&needs) && has_most(&members.voters) && (!members.is_joint() || has_most(&members.outgoing))
    }

    /// The founding partitions, and the active children.
    pub(super) fn partitions(&self) -> Vec<GroupId> {
        self.table.partitions(&self.note.founding.partitions)
    }

    /// False for a child whose split is open or abandoned.
    pub(super) fn is_serving(&self, group: GroupId) -> bool {
        self.table.row(group).is_none_or(|row| row.state == ChildState::Active)
    }

    /// Whether the restored `partition` must claim its range from the root group before it serves. An absent drive may be the only one
    /// that knows of a child, which must not take over keys that were written since.
    pub(super) fn needs_range(&self, partition: GroupId) -> bool {
        splits::may_have_split(&self.table, partition) || (!self.predates_splits() && self.absent().is_some())
    }

    /// Whether the store has not reached level 8, so that nothing can have split.
    pub(super) fn predates_splits(&self) -> bool {
        self.table.is_empty() && self.nodes.values().all(|node| node.level < control::level::LEVEL_8)
    }

    fn is_founding(&self, group: GroupId) -> bool {
        group == ROOT || self.note.founding.partitions.contains(&group)
    }

    pub(super) fn open_drives(&self) -> BTreeSet<DriveId> {
        self.nodes.values().flat_map(|node| node.drives.keys().copied()).collect()
    }

    fn absent(&self) -> Option<String> {
        let open = self.open_drives();
        let mut absent = self.drives_in_use().filter(|drive| !open.contains(&drive.id));
        let named: Vec<_> = absent.by_ref().take(NAMED_MAX).map(ToString::to_string).collect();
        let more = if absent.next().is_some() { " and more" } else { "" };
        (!named.is_empty()).then(|| format!("drives that do not answer may hold newer metadata: {}{more}", named.join(", ")))
    }

    pub(super) fn drives_in_use(&self) -> impl Iterator<Item = &MapDrive> {
        self.note.map.drives.values().filter(|drive| drive.state != Membership::Removed && !drive.lost)
    }

    pub(super) fn survivors(&self) -> impl Iterator<Item = &Survivor> {
        self.nodes.values().flat_map(|node| &node.survivors)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::restore::testing::{CHILD, PARENT, below, copy, row};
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
        let survey = ClusterSurvey::new(crate::tests::note(), [(NodeId(1), node)].into());
        Ok(survey.plan(&[members()], &RestoreRequest { empty: [ROOT].into(), ..RestoreRequest::default() }, NOW_MS, 7)?[0].source)
    }

    #[test]
    fn the_newest_survivor_is_taken_even_if_the_operator_says_empty() {
        assert_eq!(source(|node| node.survivors = vec![survivor(0, (0, 0))]), Ok(RowSource::Empty));
        assert_eq!(source(|node| node.survivors = vec![survivor(0, (3, 5)), survivor(1, (2, 9))]), Ok(RowSource::Survivor(ReplicaId(1))));
    }

    #[test]
    fn a_source_behind_a_fence_gets_a_warning_that_fits_a_failover_too() {
        let (survivors, fences) = (vec![survivor(0, (3, 5))], [(ROOT, NOW_MS / 1000 - 60)].into());
        let node = NodeSurvey { drives: [(DRIVE, 1)].into(), clock_ms: NOW_MS, survivors, fences, ..NodeSurvey::default() };
        let (survey, request) = (ClusterSurvey::new(crate::tests::note(), [(NodeId(1), node)].into()), RestoreRequest::default());
        let lines = survey.describe(&survey.plan(&[members()], &request, NOW_MS, 7).unwrap(), &request, NOW_MS);
        assert!(lines.iter().any(|line| line.contains("predates its restore or failover of")), "{lines:?}");
    }

    /// Only one replica of the parent is left of a lineage that has split.
    fn after_split(state: ChildState) -> ClusterSurvey {
        let RowCopy { place, members, whole_to, .. } = copy(PARENT, 9, below("m"));
        let survivors = vec![Survivor { place: place.unwrap(), members, whole_to }];
        let node = NodeSurvey { drives: [(DRIVE, 1)].into(), clock_ms: NOW_MS, survivors, ..NodeSurvey::default() };
        let mut survey = ClusterSurvey::new(crate::tests::note(), [(NodeId(1), node)].into());
        (survey.note.founding.partitions, survey.table) = ([PARENT].into(), [row(CHILD, PARENT, "m", state)].into_iter().collect());
        survey
    }

    #[test]
    fn a_child_without_a_replica_is_restored_from_its_unpruned_parent_or_else_refused_by_name() {
        let mut survey = after_split(ChildState::Active);
        let plan = |survey: &ClusterSurvey, empty: &[GroupId]| {
            let request = RestoreRequest { empty: empty.iter().copied().collect(), ..RestoreRequest::default() };
            let child = survey.plan(&survey.newest_members(), &request, NOW_MS, 7)?.remove(1);
            Ok::<_, String>((child.group(), child.source, child.of))
        };
        assert_eq!(plan(&survey, &[]), Ok((CHILD, RowSource::Survivor(ReplicaId(1)), PARENT)));
        survey.ranges.insert((PARENT, DRIVE, ReplicaId(1)), SurvivingRange::new(below("m"), false));
        assert!(plan(&survey, &[PARENT]).unwrap_err().contains("no replica of group 5 is left"));
        for empty in [&[CHILD][..], &[ROOT, PARENT]] {
            assert_eq!(plan(&survey, empty), Ok((CHILD, RowSource::Empty, CHILD)));
        }
    }

    #[test]
    fn a_child_that_its_running_parent_has_formed_since_the_survey_is_not_restored() {
        let survey = after_split(ChildState::Active);
        let all = survey.newest_members();
        assert_eq!(survey.children_of_running(&all[..1], &all[1..]), [CHILD]);
        assert!(survey.children_of_running(&[], &all).is_empty());
        assert_eq!(survey.check_not_formed(&[PARENT, CHILD], &survey.nodes), Ok(()));
        let mut later = after_split(ChildState::Active).nodes;
        later.values_mut().for_each(|node| node.survivors[0].members.group = CHILD);
        assert!(survey.check_not_formed(&[CHILD], &later).unwrap_err().contains("group 5 was split off meanwhile"));
    }

    #[test]
    fn an_abandoned_child_is_no_group_and_a_replica_without_a_range_stops_the_restore() {
        let mut survey = after_split(ChildState::Abandoned);
        assert_eq!(survey.newest_members().iter().map(|members| members.group).collect::<Vec<_>>(), [PARENT]);
        assert_eq!(survey.check_groups(&RestoreRequest::default()), Ok(()));
        survey.nodes.values_mut().for_each(|node| node.survivors[0].members.group = GroupId(6));
        assert!(survey.check_groups(&RestoreRequest::default()).unwrap_err().contains("replica of group 6"));
    }

    #[test]
    fn a_partition_awaits_its_range_only_if_it_may_have_split() {
        let mut survey = after_split(ChildState::Abandoned);
        survey.nodes.values_mut().for_each(|node| node.level = control::level::LEVEL_8);
        assert_eq!([PARENT, GroupId(2)].map(|group| survey.needs_range(group)), [true, false]);
        survey.table = PartitionTable::default();
        survey.nodes.values_mut().for_each(|node| node.drives.clear());
        assert!(survey.needs_range(PARENT));
        survey.nodes.values_mut().for_each(|node| node.level = control::level::LEVEL_7);
        assert!(!survey.needs_range(PARENT));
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

    #[test]
    fn voters_that_all_wait_for_a_state_elect_no_leader() {
        let voting = vec![(ROOT, ReplicaId(1)), (ROOT, ReplicaId(2))];
        let node = NodeSurvey { voting, survivors: vec![survivor(0, (1, 1)), survivor(1, (1, 1))], ..NodeSurvey::default() };
        let mut survey = ClusterSurvey::new(crate::tests::note(), [(NodeId(1), node)].into());
        for (replica, may_elect) in [(1, true), (2, false)] {
            survey.needs.insert((ROOT, ReplicaId(replica)), ReplicaNeed::State);
            assert_eq!(survey.may_elect(&members()), may_elect);
        }
    }

    #[test]
    fn a_restore_counts_past_one_of_clocks_that_were_ahead_and_the_later_of_two_wins() {
        const FUTURE_S: u64 = NOW_MS / 1000 + 300_000_000;
        let [unset, first, second] = [control::clock::FLOOR_MS - 1, NOW_MS, NOW_MS + 60_000].map(|clock_ms| {
            let node = NodeSurvey { drives: [(DRIVE, 1)].into(), clock_ms, last_restore: FUTURE_S, ..NodeSurvey::default() };
            let survey = ClusterSurvey::new(crate::tests::note(), [(NodeId(1), node)].into());
            let plans = survey.plan(&[members()], &RestoreRequest { empty: [ROOT].into(), ..RestoreRequest::default() }, clock_ms, 7);
            let plans = plans.ok()?;
            assert!(survey.describe(&plans, &RestoreRequest::default(), clock_ms).concat().contains("If it is slow, set it"));
            Some(plans[0].members.recovery_number())
        });
        assert!(unset.is_none() && Some(FUTURE_S + 86_400) < first && first < second);
    }
}
