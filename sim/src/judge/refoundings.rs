//! Tracks group recoveries. A recovery takes effect when the new replica appears in the raw log of the survivor's drive. The group then
//! starts with the survivor's whole log, and former replicas no longer count. A failover does the same, and a restore starts
//! with the rows of a backup. Their commands choose the new replica themselves, so the judge has to find it.

use consensus::group_recovery::RecoveryDecision;
use consensus::inspect::{LogView, LoggedEntry, read_checkpoint};
use consensus::{Members, ReplicaPlace};
use protocol::{DriveId, GroupId, ReplicaId};
use runtime::disk::Disk;
use std::collections::BTreeMap;

/// How a group begins again from one replica.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Restart {
    Recovery,
    Failover,
    /// From a backup that has the entries of `source` up to `backed_up`. The source is the group or its ancestor.
    Restore {
        source: GroupId,
        backed_up: u64,
    },
}

/// A refounding that an operator is about to make.
#[derive(Clone)]
pub(super) struct PlannedRecovery {
    pub restart: Restart,
    /// The replica that is gone on from.
    pub from: ReplicaPlace,
    /// The membership after recovery: one voter.
    pub members: Members,
    /// The entry that stands for the decision, and that no log holds: the one after all that the survivor is whole to.
    pub index: u64,
    /// What the survivor's log has; it goes with the decision.
    pub entries: BTreeMap<u64, LoggedEntry>,
}

impl PlannedRecovery {
    fn new(plan: &RecoveryDecision, disk: &dyn Disk) -> Option<PlannedRecovery> {
        let mut view = LogView::default();
        view.advance(disk).ok()?;
        let entries = view.replica(plan.group, plan.from.replica)?.entries.clone();
        let members = plan.newest.recovered(plan.from.node, plan.from.drive, plan.at_s, plan.random)?;
        Some(PlannedRecovery { restart: Restart::Recovery, from: plan.from, members, index: plan.whole_to + 1, entries })
    }

    /// The replica on `drive` that a failover or restore has put in the place of the members `before`, if any.
    pub(super) fn find(restart: Restart, before: &Members, drive: DriveId, view: &LogView, disk: &dyn Disk) -> Option<PlannedRecovery> {
        let mut logs = view.replicas().iter().filter(|((group, _), _)| *group == before.group).rev();
        let (&(group, replica), log) = logs.next().filter(|((_, replica), log)| *replica > before.last && log.start > 0)?;
        let members = read_checkpoint(disk, drive, group, replica).ok()??.members;
        let place = *members.place(replica).filter(|_| members.recovery_number() > before.recovery_number())?;
        // The learners of splits have had higher ids on the same drive.
        let survivor = logs.find(|((_, former), _)| before.has_vote(*former)).filter(|_| restart == Restart::Failover);
        let from = ReplicaPlace { replica: survivor.map_or(replica, |((_, former), _)| *former), ..place };
        Some(PlannedRecovery {
            restart,
            from,
            members,
            index: log.start,
            entries: survivor.map(|(_, log)| log.entries.clone()).unwrap_or_default(),
        })
    }

    fn is_decided(&self, view: &LogView) -> bool {
        let stands = |log: &consensus::inspect::ReplicaLog| !log.removed && log.start >= self.index;
        view.replica(self.members.group, self.members.last).is_some_and(stands)
    }
}

/// A group that was recovered.
#[derive(Clone)]
pub(super) struct RecoveredGroup {
    /// The replica with which it was: those with lower ids are of before.
    pub first: ReplicaId,
    pub index: u64,
    /// The former voters, except the survivors: they must be told, and keep what they have.
    pub former: Vec<ReplicaPlace>,
}

/// What operators plan, and what came of it.
#[derive(Default)]
pub(super) struct Refoundings {
    planned: BTreeMap<GroupId, PlannedRecovery>,
    anew: BTreeMap<GroupId, RecoveredGroup>,
}

impl Refoundings {
    /// An operator begins; the survivor's drive holds `disk`. What was planned before and not decided by now never will be.
    pub(super) fn expect(&mut self, plan: &RecoveryDecision, disk: &dyn Disk) {
        self.planned.remove(&plan.group);
        self.planned.extend(PlannedRecovery::new(plan, disk).map(|planned| (plan.group, planned)));
    }

    /// What was decided since the last call, by what the drives' logs hold.
    pub(super) fn decided(&mut self, views: &BTreeMap<DriveId, LogView>) -> Vec<PlannedRecovery> {
        let is_decided =
            |_: &GroupId, planned: &mut PlannedRecovery| views.get(&planned.from.drive).is_some_and(|view| planned.is_decided(view));
        self.planned.extract_if(.., is_decided).map(|(_, planned)| planned).collect()
    }

    /// `planned` was decided; `before` belonged to the group until then.
    pub(super) fn done(&mut self, planned: &PlannedRecovery, before: &Members) {
        let (group, first, index) = (planned.members.group, planned.members.last, planned.index);
        let mut former: Vec<ReplicaPlace> = before.with_vote().filter(|place| place.replica != planned.from.replica).copied().collect();
        // Those of a restore are lost, and a failover removes them.
        former.retain(|_| planned.restart == Restart::Recovery);
        former.extend(self.anew.remove(&group).into_iter().flat_map(|earlier| earlier.former));
        self.anew.insert(group, RecoveredGroup { first, index, former });
    }

    /// How a group was recovered the last time, if it was.
    pub(super) fn of(&self, group: GroupId) -> Option<&RecoveredGroup> {
        self.anew.get(&group)
    }

    /// All groups that were recovered.
    pub(super) fn all(&self) -> &BTreeMap<GroupId, RecoveredGroup> {
        &self.anew
    }
}
