//! What an operator tells the judge of restores and failovers. The judge then finds the new replicas in the [logs](super::logs).

use super::refoundings::Restart;
use super::rollback::Rollback;
use super::shadow::ShadowReplica;
use super::{Judge, State};
use consensus::{Members, ReplicaPlace, ReplicaStatus};
use protocol::{DriveId, GroupId, ROOT, ReplicaId};
use runtime::time::{Instant, now};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The ids of a group that begins again are further than this from all before.
const IDS_APART: u64 = 1024;

impl Judge {
    /// No node runs, and the groups in `backed_up` are about to lose all replicas. Each will be restored as of that entry of its log.
    /// Their descendants are lost with them. `rollback` is there if clients lose writes. Returns all that are lost.
    /// Until the restore begins, a further call may correct the entries and the rollback.
    pub fn loses_groups(&self, backed_up: &BTreeMap<GroupId, u64>, rollback: Option<Rollback>) -> Vec<GroupId> {
        let mut state = self.advanced();
        let State { logs, claims, .. } = &mut *state;
        let restart = |shadow: &ShadowReplica| {
            let mut sources = shadow.ancestors.iter().chain([&shadow.group]).rev();
            let (&source, &backed_up) = sources.find_map(|source| backed_up.get_key_value(source))?;
            Some((shadow.group, Restart::Restore { source, backed_up }))
        };
        let lost: BTreeMap<GroupId, Restart> = logs.shadows().values().filter_map(restart).collect();
        for (&group, &restart) in &lost {
            let first = ReplicaId(logs.members(group).last.0 + IDS_APART);
            self.wiped.lock().expect("nothing panics under this lock").insert(group, first);
            claims.forget(group);
            logs.expect_restart(group, restart, &self.drives());
            crate::tap::open(group);
        }
        state.rollback = rollback;
        lost.into_keys().collect()
    }

    /// Groups are lost now, and will go back to a backup that was begun at `backed_up`.
    pub fn goes_back_to(&self, backed_up: Instant) {
        let mut state = self.advanced();
        state.undone = Some((backed_up..now(), state.time.reached_ms()));
    }

    /// Whether a restore may have taken back a request about an object that ran at that time. One of the root group alone takes none back.
    pub fn is_undone(&self, when: &Range<Instant>) -> bool {
        self.is_setting_undone(when) && self.state.lock().expect("nothing panics under this lock").rollback.is_some()
    }

    /// The same for a setting of a bucket, which the root group and the partitions both hold.
    pub fn is_setting_undone(&self, when: &Range<Instant>) -> bool {
        let state = self.state.lock().expect("nothing panics under this lock");
        state.undone.as_ref().is_some_and(|(undone, _)| when.start <= undone.end && undone.start <= when.end)
    }

    /// Whether a group waits for its restore.
    pub fn has_lost_a_group(&self) -> bool {
        let state = self.advanced();
        state.logs.groups().any(|group| state.logs.is_lost(group))
    }

    /// Whether what is left of a replica that was wiped reports this status.
    pub(super) fn is_wiped(&self, status: &ReplicaStatus) -> bool {
        self.wiped.lock().expect("nothing panics under this lock").get(&status.group).is_some_and(|first| status.replica < *first)
    }

    /// The last entry that each group has committed.
    pub fn committed(&self) -> BTreeMap<GroupId, u64> {
        let state = self.advanced();
        state.logs.groups().map(|group| (group, state.logs.shadow(group).applied())).collect()
    }

    /// The voters of the group that has the fewest. During an exchange, the smaller configuration counts.
    pub fn voters_min(&self) -> usize {
        let count = |members: &Members| members.voters.len().min(if members.is_joint() { members.outgoing.len() } else { usize::MAX });
        let state = self.advanced();
        state.logs.groups().map(|group| count(state.logs.members(group))).min().unwrap_or(0)
    }

    /// Whether no entry would depend on what the voters on `drives` have acknowledged, if they forgot it now.
    pub fn may_forget(&self, drives: &BTreeSet<DriveId>, siblings_run: bool) -> bool {
        self.advanced().logs.may_forget(drives, siblings_run)
    }

    /// Old copies take the places of `drives`.
    pub fn forgets(&self, drives: &BTreeSet<DriveId>, at_us: u64) {
        self.advanced().with_old_copies.extend(drives.iter().filter_map(|drive| Some(self.drives().get(*drive)?.node)));
        self.loses_logs(drives, at_us);
    }

    /// The voters on `drives` lose their logs. If an entry loses its majority by that, only the history judges the answers on their way.
    pub fn loses_logs(&self, drives: &BTreeSet<DriveId>, at_us: u64) {
        let mut state = self.advanced();
        if !state.logs.may_forget(drives, false) {
            state.forgot_us = Some(at_us);
        }
    }

    /// The two drives of one node that have all voters, if the store is such a mirror now.
    pub fn mirror(&self) -> Option<[DriveId; 2]> {
        let state = self.advanced();
        let [one, other] = state.logs.members(ROOT).voters[..] else { return None };
        let is_mirrored = |group| {
            !state.logs.members(group).is_joint() && state.logs.voters(group).collect::<BTreeSet<_>>() == [one.drive, other.drive].into()
        };
        (one.node == other.node && state.logs.groups().all(is_mirrored)).then_some([one.drive, other.drive])
    }

    /// Whether the drives that may hold metadata are all on one node. Only then is a failover automatic.
    pub fn is_one_node(&self) -> bool {
        node_server::inspect::live_map(self.advanced().logs.root().rows()).is_none_or(|map| {
            map.drives.values().filter(|drive| drive.takes_replicas()).map(|drive| drive.node).collect::<BTreeSet<_>>().len() == 1
        })
    }

    /// Whether some group has no majority without `drive`.
    pub fn depends_on(&self, drive: DriveId) -> bool {
        let needs = |voters: &[ReplicaPlace]| voters.len() <= 2 && voters.iter().any(|voter| voter.drive == drive);
        let state = self.advanced();
        state.logs.groups().map(|group| state.logs.members(group)).any(|members| needs(&members.voters) || needs(&members.outgoing))
    }

    pub fn has_voter_on(&self, drive: DriveId) -> bool {
        let state = self.advanced();
        state.logs.groups().any(|group| state.logs.voters(group).any(|own| own == drive))
    }
}
