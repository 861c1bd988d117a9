//! `keepstone drive failover`: a restore that loses nothing. Each group that lacks one of its two voters goes on from the other, which has
//! acknowledged every committed entry. The rows need no amendment, and no operator has to confirm them.
//!
//! For each group, the node of that drive takes these durable steps: the [note](node_local::notes::failover_notes) `failovers` on the drive, the
//! recovery number in the state folder, the fence on all drives, and the start of the copy.
//!
//! Always holds:
//! - The survivor is stopped before it is copied, so the former group commits nothing that the new one lacks.
//! - A replica behind a fence is used only if its own drive's note explains that fence, or if writes have been paused ever
//!   since. Any other was left behind.
//! - The state folders show the fence while the newer drive is absent. If one cannot be asked, the operator must vouch for it.
//! - The command can be repeated from any interruption.

use super::lease::{self, Leases};
use super::plan::ClusterSurvey;
use super::{ANSWER_WAIT, PROBE_WAIT, RestoreRequest, RestoreRun};
use crate::messages::{MirrorMemory, MirrorStep, MirrorSurvey, Step};
use crate::recovery_number::{CHECKED_FAILOVER_WAIT_S, OPERATOR_WAIT_S};
use consensus::restore::Survivor;
use consensus::{Members, ReachedEntry, ReplicaPlace};
use keys::secret_keys::SecretKeys;
use node_health::overview::ClusterView;
use node_local::notes::failover_notes::{Failover, Failovers, due_confirmations};
use node_local::notes::map_note::MapNote;
use protocol::{DriveId, GroupId, NodeId, ReplicaId};
use runtime::time::{now, sleep, wall_ms};
use std::collections::BTreeMap;

const IN_DOUBT: &str = "so nothing shows that the store has not gone on from the other drive. If it has, a failover loses those writes. If \
                        you know that it has not, and never will, add --unchecked";

/// What is done for one group.
#[derive(Debug)]
pub(super) struct FailoverPlan {
    /// The new configuration, with one voter.
    pub members: Members,
    pub from: ReplicaId,
    pub failover: Failover,
    /// The drive certainly lacks committed commands.
    pub is_old_copy: bool,
}

/// What a failover may assume, and what the store serves afterwards.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum FailoverKind {
    /// As `Checked`, and writes are paused.
    ForReads,
    /// As `ForReads`, for groups that run already: they go on from this drive, which has committed more.
    ToNewer(DriveId),
    Checked,
    /// The operator vouches for what the state folders cannot show.
    Unchecked,
}

/// What the leased nodes have reported.
struct FailoverSurvey<'a> {
    cluster: &'a ClusterSurvey,
    mirrors: BTreeMap<NodeId, MirrorSurvey>,
    memories: Vec<MirrorMemory>,
    is_unchecked: bool,
}

/// See [`Operator::fail_over`](node_operator::operator::Operator::fail_over).
#[runtime::boxed]
pub async fn run(
    view: &ClusterView,
    keys: &SecretKeys,
    is_unchecked: bool,
    report: &mut (dyn FnMut(&str) + Send),
) -> Result<Vec<GroupId>, String> {
    let note = lease::find_nodes(&view.rpc).await?;
    run_on(view, note, if is_unchecked { FailoverKind::Unchecked } else { FailoverKind::Checked }, Some(keys), report).await
}

/// The same for a caller that knows the map. Only an unchecked failover needs the `keys`, to compare the metadata copies.
#[runtime::boxed]
pub async fn run_on(
    view: &ClusterView,
    note: MapNote,
    kind: FailoverKind,
    keys: Option<&SecretKeys>,
    report: &mut (dyn FnMut(&str) + Send),
) -> Result<Vec<GroupId>, String> {
    let leases = Leases::take(&view.rpc, &note.map).await?;
    let work = async { RestoreRun::begin(view, &leases, note, report).await?.fail_over(kind, keys).await };
    let outcome = runtime::select! {
        outcome = work => outcome,
        never = leases.keep() => match never {},
    };
    leases.release().await;
    outcome
}

impl RestoreRun<'_> {
    async fn fail_over(&mut self, kind: FailoverKind, keys: Option<&SecretKeys>) -> Result<Vec<GroupId>, String> {
        let planned = self.plan_failovers(kind).await;
        let (intact, plans) = planned.map_err(|why| format!("nothing was changed: {why}"))?;
        let memories: Vec<MirrorMemory> = self.leases.ask_mirrors(&MirrorStep::Recall).await?;
        if kind == FailoverKind::Checked && memories.iter().any(|memory| memory.is_paused_in_doubt) {
            return Err(format!("nothing was changed: the state folder is new, or may lie on the disk of the remaining drive, {IN_DOUBT}"));
        }
        if let Some(keys) = keys {
            self.warn_of_unchecked(&plans, keys).await;
        }
        let done = self.carry_out_failovers(intact, &plans, kind).await;
        done.map_err(|why| format!("the failover is not complete; see `keepstone status`, and repeat the command: {why}"))?;
        Ok(plans.iter().rev().map(|plan| plan.members.group).collect())
    }

    /// The groups that need no failover, and a plan for each other one. Changes nothing.
    pub(super) async fn plan_failovers(&mut self, kind: FailoverKind) -> Result<(Vec<Members>, Vec<FailoverPlan>), String> {
        let mirrors = self.leases.ask_all(&Step::SurveyMirror).await?;
        let memories = self.leases.ask_mirrors(&MirrorStep::Recall).await?;
        let mut survey = FailoverSurvey { cluster: &self.survey, mirrors, memories, is_unchecked: kind == FailoverKind::Unchecked };
        let changing = if let FailoverKind::ToNewer(drive) = kind { survey.choose_side(drive)? } else { Vec::new() };
        // No probe decides this: a group whose drive hangs may still answer reads.
        let is_intact = |members: &Members| self.survey.may_elect(members) && !changing.contains(&members.group);
        let (intact, mut lost): (Vec<_>, Vec<_>) = self.survey.newest_members().into_iter().partition(is_intact);
        let (now_ms, random) = (wall_ms(), runtime::entropy::u64());
        // A child that was not made on this drive was never handed a key. Its parent's leader ends the split.
        let is_made = |group: GroupId| self.survey.nodes.values().flat_map(|node| &node.survivors).any(|one| one.members.group == group);
        lost.retain(|members| self.survey.is_serving(members.group) || is_made(members.group));
        // The root group goes last: S3 opens with it.
        let plans: Result<Vec<_>, _> = lost.iter().rev().map(|members| survey.plan(members, now_ms, random)).collect();
        Ok((intact, plans?))
    }

    async fn carry_out_failovers(&mut self, intact: Vec<Members>, plans: &[FailoverPlan], kind: FailoverKind) -> Result<(), String> {
        let pauses = matches!(kind, FailoverKind::ForReads | FailoverKind::ToNewer(_));
        intact.iter().for_each(|members| self.view.groups.learn(members.group, members));
        // An interrupted command may have started these.
        for members in intact.iter().filter(|members| members.recovery_number() > 0) {
            self.announce(members).await?;
        }
        let groups: Vec<GroupId> = intact.iter().chain(plans.iter().map(|plan| &plan.members)).map(|members| members.group).collect();
        if let Some(plan) = plans.first() {
            self.leases.ask_all::<()>(&Step::Prepare { number: plan.failover.number, intact }).await?;
        }
        for FailoverPlan { members, from, failover, .. } in plans {
            let ReplicaPlace { node, drive, .. } = members.voters[0];
            let name = self.survey.note.map.drives.get(&drive).map_or_else(|| format!("drive {drive}"), ToString::to_string);
            (self.report)(&format!("group {} goes on from {name}", members.group));
            let (from, failover) = (*from, failover.clone());
            if pauses {
                let step = MirrorStep::FailOverForReads { members: members.clone(), from, failover };
                self.leases.ask_encoded::<()>(node, step.encode()).await?;
            } else {
                self.leases.ask::<()>(node, &Step::FailOver { members: members.clone(), from, failover }).await?;
            }
            self.announce(members).await?;
        }
        // The child of an open split may be abandoned, and removed, as soon as the root group runs.
        for group in groups.into_iter().filter(|group| self.survey.is_serving(*group)) {
            self.view.groups.read(group, Default::default(), now() + ANSWER_WAIT).await.map_err(|error| error.to_string())?;
        }
        if plans.is_empty() {
            // Until a drive that hangs is noticed, its groups answer reads.
            self.view
                .control
                .open_writer(now() + ANSWER_WAIT)
                .await
                .map_err(|error| format!("the root group takes no write ({error}); a drive may hang"))?;
        }
        if !pauses && self.leases.ask_mirrors(&MirrorStep::Resume).await?.contains(&true) {
            (self.report)("the store no longer serves only reads, so the absent drive alone no longer suffices");
        }
        let serving = plans.iter().filter(|plan| self.survey.is_serving(plan.members.group));
        let failovers = serving.map(|plan| (plan.members.group, plan.failover.clone())).collect();
        self.until_confirmed(failovers).await;
        if plans.iter().any(|plan| plan.is_old_copy) {
            (self.report)("WARNING: the drive is an old copy, and the changes since it was made are LOST");
        }
        if plans.iter().any(|plan| !plan.failover.is_checked) {
            (self.report)(
                "WARNING: if the store had gone on from the other drive, those changes are LOST. Older data keeps its space, and \
                 lifecycles and replication wait, until `keepstone metadata-group confirm`",
            );
        } else if !plans.is_empty() {
            (self.report)("no metadata was lost");
        }
        Ok(())
    }

    /// Waits a while until the node has [confirmed](node_health::mirror) `failovers`. The status shows it if that takes longer.
    async fn until_confirmed(&mut self, failovers: Failovers) {
        let (control, end) = (&self.view.control, now() + ANSWER_WAIT);
        while now() < end && !control.confirmed_recoveries(end).await.is_ok_and(|done| due_confirmations(&failovers, &done).is_empty()) {
            sleep(PROBE_WAIT / 10).await;
        }
    }
}

impl FailoverSurvey<'_> {
    /// Leaves the claimants on `drive` as their groups' only sources, and returns the groups that must still change sides. All do, also
    /// those that seem to have committed no more: a commit index is written lazily.
    fn choose_side(&mut self, drive: DriveId) -> Result<Vec<GroupId>, String> {
        let is_claimant = |one: &Survivor| {
            let claim = self.memories.iter().find_map(|memory| memory.claims.get(&one.members.group));
            one.place.drive == drive && claim == Some(&one.members.recovery_number())
        };
        let complete = self.mirrors.values().flat_map(|mirror| &mirror.complete);
        let groups = Vec::from_iter(complete.filter(|one| is_claimant(one)).map(|one| one.members.group));
        let mut claimed = self.memories.iter().flat_map(|memory| memory.claims.keys());
        if let Some(group) = claimed.find(|group| !groups.contains(group)) {
            return Err(format!("drive {drive} is the newer one, but is not sure to hold all of group {group}"));
        }
        for mirror in self.mirrors.values_mut() {
            mirror.complete.retain(|one| is_claimant(one) || !groups.contains(&one.members.group));
        }
        // An interrupted attempt has moved the others. A second failover would follow an unconfirmed one, and so need an operator.
        let claims = self.memories.iter().flat_map(|memory| &memory.claims);
        Ok(claims.filter(|(group, claim)| **claim < self.fence(**group)).map(|(group, _)| *group).collect())
    }

    /// Pure. `lost` is the newest known configuration of a group without a quorum. `random` keeps the new replica's id apart from others.
    fn plan(&self, lost: &Members, now_ms: u64, random: u64) -> Result<FailoverPlan, String> {
        let group = lost.group;
        let complete = self.mirrors.values().flat_map(|mirror| &mirror.complete).filter(|one| one.members.group == group);
        let claim = self.memories.iter().find_map(|memory| memory.claims.get(&group).copied());
        let is_current = |one: &Survivor| {
            let number = one.members.recovery_number();
            let is_unfenced = number >= self.fence(group) || self.was_interrupted(group, one.place, number);
            (number >= lost.recovery_number() && is_unfenced) || claim.is_some_and(|claim| number >= claim)
        };
        let source = complete.max_by_key(|one| (is_current(one), one.whole_to)).ok_or_else(|| {
            format!(
                "no drive that answers is sure to hold all of group {group}; that takes an intact one of two voters. Bring drives and \
                 nodes back, and free space on full drives. If they are gone for good, `keepstone metadata-group restore` is the last resort, and may lose writes"
            )
        })?;
        let (place, source_number, fence) = (source.place, source.members.recovery_number(), self.fence(group));
        if !is_current(source) {
            let is_damaged = self.mirrors.get(&place.node).is_some_and(|mirror| !mirror.failovers.contains_key(&place.drive));
            if is_damaged && source_number >= lost.recovery_number() {
                return Err(format!(
                    "the file `failovers` of drive {} is damaged, so nothing shows whether group {group} went on from it or from the other \
                     drive. Bring that back, and restart its node. If the store stays stopped, `keepstone metadata-group restore` is the \
                     last resort, and may lose writes",
                    place.drive
                ));
            }
            let at = remote::format_time(fence.max(lost.recovery_number()) * 1000);
            return Err(format!(
                "drive {} was left behind: group {group} went on without its replica at {at}, so it lacks all writes since. Bring the \
                 other drive back, and restart its node. Only if that is gone for good, `keepstone metadata-group restore --allow-absent` gives \
                 those writes up",
                place.drive
            ));
        }
        let mut reached = self.memories.iter().filter_map(|memory| memory.progress.get(&group));
        let is_old_copy = reached.any(|reached| ReachedEntry::new(source_number, source.whole_to.1) < *reached);
        if is_old_copy && !self.is_unchecked {
            return Err(format!(
                "drive {} is older than the state folder remembers, as a snapshot would be: it lacks writes of group {group}. Bring the \
                 other drive back. To give those writes up, add --unchecked",
                place.drive
            ));
        }
        let doubt = self.doubt(source);
        if let Some(doubt) = doubt.as_ref().filter(|_| !self.is_unchecked) {
            return Err(format!("{doubt}, {IN_DOUBT}"));
        }
        let is_checked = doubt.is_none() && !is_old_copy;
        let wait_s = if is_checked { CHECKED_FAILOVER_WAIT_S } else { OPERATOR_WAIT_S };
        let at_s = self.cluster.check_clock(lost, &RestoreRequest::default(), now_ms, wait_s)?;
        let newest =
            Members { last: lost.last.max(source.members.last), machine: lost.machine.max(source.members.machine), ..lost.clone() };
        let members = newest.recovered(place.node, place.drive, at_s, random).ok_or("ids or versions are exhausted")?;
        let former = source.members.with_vote().map(|voter| voter.replica).collect();
        // The failovers since the claim have lost nothing, whether or not they were confirmed.
        let source_number = claim.unwrap_or(source_number);
        let failover = Failover { number: members.recovery_number(), source_number, former_fence: fence, former, is_checked };
        Ok(FailoverPlan { members, from: place.replica, failover, is_old_copy })
    }

    /// Why the state folders may have missed a failover from the other drive.
    fn doubt(&self, source: &Survivor) -> Option<String> {
        source.members.with_vote().find_map(|ReplicaPlace { node, drive, .. }| {
            let why = match self.mirrors.get(node).map(|mirror| &mirror.recoveries) {
                None => "does not answer",
                Some(None) => "has no record in its state folder",
                // That drive's own fences were read.
                Some(Some(_)) if self.cluster.open_drives().contains(drive) => return None,
                Some(Some(seen)) if seen.companions.contains(&source.place.drive) && !seen.companions.contains(drive) => {
                    "has its state folder on the disk of the remaining drive, or cannot rule that out"
                }
                Some(Some(_)) => return None,
            };
            Some(format!("node {node} {why}"))
        })
    }

    /// The highest recovery number of `group` that a drive or a state folder shows.
    fn fence(&self, group: GroupId) -> u64 {
        let remembered = self.mirrors.values().filter_map(|mirror| mirror.recoveries.as_ref()).map(|seen| &seen.numbers);
        let all = self.cluster.nodes.values().map(|node| &node.fences).chain(remembered);
        all.filter_map(|fences| fences.get(&group).copied()).max().unwrap_or(0)
    }

    /// Whether the fence is that of a failover from this very replica, whose copy never started.
    fn was_interrupted(&self, group: GroupId, place: ReplicaPlace, source_number: u64) -> bool {
        let noted = self.mirrors.get(&place.node).and_then(|mirror| mirror.failovers.get(&place.drive)?.get(&group));
        // The copy may have run, and been damaged since.
        let may_have_started = self.cluster.nodes.values().flat_map(|node| &node.unreadable).any(|(unreadable, _)| *unreadable == group);
        !may_have_started && noted.is_some_and(|failover| failover.source_number == source_number && failover.explains(self.fence(group)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::NodeSurvey;
    use consensus::GroupSpec;
    use node_local::notes::failover_notes::SeenRecoveries;
    use protocol::ROOT;

    const NOW_MS: u64 = 1_800_000_000_000;
    const FENCE: u64 = NOW_MS / 1000 - 60;
    const NODE: NodeId = NodeId(1);

    /// Drive 1 of a mirror is there. The other is on `other_node`.
    fn plan(other_node: u64, is_unchecked: bool, change: impl FnOnce(&mut NodeSurvey, &mut MirrorSurvey)) -> Result<FailoverPlan, String> {
        plan_with(MirrorMemory::default(), other_node, is_unchecked, change)
    }

    fn plan_with(
        memory: MirrorMemory,
        other_node: u64,
        is_unchecked: bool,
        change: impl FnOnce(&mut NodeSurvey, &mut MirrorSurvey),
    ) -> Result<FailoverPlan, String> {
        let place = |id, node| ReplicaPlace { replica: ReplicaId(id), node, drive: DriveId(id) };
        let members = Members::founding(&GroupSpec { group: ROOT, voters: vec![place(1, NODE), place(2, NodeId(other_node))] });
        let complete = vec![Survivor { place: members.voters[0], members: members.clone(), whole_to: (1, 9) }];
        let mut mirror =
            MirrorSurvey { complete, failovers: [(DriveId(1), Failovers::new())].into(), recoveries: Some(SeenRecoveries::default()) };
        let mut node = NodeSurvey { clock_ms: NOW_MS, ..NodeSurvey::default() };
        change(&mut node, &mut mirror);
        let cluster = ClusterSurvey::new(crate::tests::note(), [(NODE, node)].into());
        FailoverSurvey { cluster: &cluster, mirrors: [(NODE, mirror)].into(), memories: vec![memory], is_unchecked }
            .plan(&members, NOW_MS, 7)
    }

    fn refuses(outcome: Result<FailoverPlan, String>, why: &str) {
        assert!(outcome.as_ref().is_err_and(|text| text.contains(why)), "{outcome:?}");
    }

    fn seen(number: u64, companions: &[u64]) -> Option<SeenRecoveries> {
        Some(SeenRecoveries { numbers: [(ROOT, number)].into(), companions: companions.iter().copied().map(DriveId).collect() })
    }

    fn interrupt(mirror: &mut MirrorSurvey, drive: u64, number: u64, former_fence: u64) {
        mirror.recoveries = seen(FENCE, &[]);
        let failover = Failover { number, source_number: 0, former_fence, former: Vec::new(), is_checked: true };
        mirror.failovers.insert(DriveId(drive), [(ROOT, failover)].into());
    }

    #[test]
    fn a_replica_behind_a_fence_goes_on_only_after_its_own_interrupted_failover() {
        refuses(plan(1, true, |_, mirror| mirror.recoveries = seen(FENCE, &[])), "left behind");
        refuses(plan(1, true, |node, _| node.fences = [(ROOT, FENCE)].into()), "left behind");
        refuses(plan(1, true, |_, mirror| interrupt(mirror, 2, FENCE, 0)), "left behind");
        refuses(plan(1, true, |_, mirror| interrupt(mirror, 1, FENCE + 1, 0)), "left behind");
        for (number, former_fence) in [(FENCE, 0), (FENCE + 1, FENCE)] {
            assert_eq!(plan(1, false, |_, mirror| interrupt(mirror, 1, number, former_fence)).unwrap().failover.former_fence, FENCE);
        }
        let with_a_damaged_note = |_: &mut NodeSurvey, mirror: &mut MirrorSurvey| {
            interrupt(mirror, 1, FENCE, 0);
            mirror.failovers.clear();
        };
        refuses(plan(1, true, with_a_damaged_note), "`failovers` of drive 1 is damaged");
        assert!(plan(1, false, |_, mirror| mirror.failovers.clear()).is_ok(), "without a fence there is nothing to explain");
        let beside_a_longer_log = |_: &mut NodeSurvey, mirror: &mut MirrorSurvey| {
            interrupt(mirror, 1, FENCE, 0);
            let members = mirror.complete[0].members.clone();
            mirror.complete.push(Survivor { place: members.voters[1], members, whole_to: (1, 10) });
        };
        assert_eq!(plan(1, false, beside_a_longer_log).unwrap().from, ReplicaId(1));
        let with_a_damaged_copy = |node: &mut NodeSurvey, mirror: &mut MirrorSurvey| {
            interrupt(mirror, 1, FENCE, 0);
            node.unreadable.push((ROOT, String::new()));
        };
        refuses(plan(1, true, with_a_damaged_copy), "left behind");
    }

    #[test]
    fn a_group_changes_to_the_newer_drive_only_once() {
        let place = ReplicaPlace { replica: ReplicaId(1), node: NODE, drive: DriveId(1) };
        let former = Members::founding(&GroupSpec { group: ROOT, voters: vec![place] });
        let moved = former.clone().recovered(NODE, place.drive, FENCE, 7).unwrap();
        let fence = moved.recovery_number();
        let cluster = ClusterSurvey::new(crate::tests::note(), [(NODE, NodeSurvey::default())].into());
        for (members, changing) in [(former, vec![ROOT]), (moved, Vec::new())] {
            let memories = vec![MirrorMemory { claims: [(ROOT, members.recovery_number())].into(), ..MirrorMemory::default() }];
            let complete = vec![Survivor { place: members.voters[0], members, whole_to: (1, 9) }];
            let mirror = MirrorSurvey { complete, failovers: BTreeMap::new(), recoveries: seen(fence, &[]) };
            let mut survey = FailoverSurvey { cluster: &cluster, mirrors: [(NODE, mirror)].into(), memories, is_unchecked: false };
            assert_eq!(survey.choose_side(place.drive), Ok(changing));
        }
    }

    #[test]
    fn only_a_checked_failover_goes_on_while_the_clock_is_behind_the_last_one() {
        const LAST: u64 = NOW_MS / 1000 + 300;
        assert!(plan(1, false, |node, _| node.last_restore = LAST).unwrap().failover.number > LAST + 86_400);
        refuses(plan(2, true, |node, _| node.last_restore = LAST), "300 s behind");
    }

    #[test]
    fn a_claim_outweighs_a_fence_but_an_old_copy_needs_the_flag() {
        let plan = |claim, index, is_unchecked| {
            let mut memory = MirrorMemory::default();
            (memory.claims, memory.progress) = ([(ROOT, claim)].into(), [(ROOT, ReachedEntry::new(0, index))].into());
            plan_with(memory, 1, is_unchecked, |_, mirror| mirror.recoveries = seen(FENCE, &[]))
        };
        assert!(plan(0, 9, false).unwrap().failover.is_checked);
        refuses(plan(1, 9, true), "left behind");
        refuses(plan(0, 10, false), "older than the state folder remembers");
        assert!(!plan(0, 10, true).unwrap().failover.is_checked);
    }

    #[test]
    fn what_no_state_folder_can_tell_needs_the_flag_and_no_flag_takes_an_incomplete_replica() {
        refuses(plan(1, false, |_, mirror| mirror.recoveries = None), "--unchecked");
        refuses(plan(2, false, |_, _| {}), "node 2 does not answer");
        refuses(plan(1, false, |_, mirror| mirror.recoveries = seen(0, &[1])), "on the disk of the remaining drive");
        for companions in [&[2][..], &[1, 2]] {
            assert!(plan(1, true, |_, mirror| mirror.recoveries = seen(0, companions)).unwrap().failover.is_checked);
        }
        assert!(!plan(2, true, |_, mirror| mirror.recoveries = None).unwrap().failover.is_checked);
        refuses(plan(1, true, |_, mirror| mirror.complete.clear()), "group restore");
    }
}
