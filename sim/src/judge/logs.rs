//! The Raft logs on the raw drives: which replica holds which command durably.
//!
//! Only the bytes on the drives decide what is held. Nodes are trusted only for the commit index. That decides what the [`ShadowReplica`]
//! applies, never whether an acknowledgement was sound. Membership is read from the log too.

use super::drives::Drives;
use super::expiry::TimeReading;
use super::ranges;
use super::refoundings::{PlannedRecovery, RecoveredGroup, Refoundings, Restart};
use super::shadow::{ShadowReplica, ShadowWrite, Version};
use crate::violation::Violation;
use crate::{next, tap};
use consensus::group_recovery::RecoveryDecision;
use consensus::inspect::{LogView, LoggedEntry, ReplicaLog, decode_change};
use consensus::{Change, GroupSpec, Members, ReplicaPlace};
use protocol::{BlobId, BucketId, DriveId, GroupId, Home, ROOT, ReplicaId};
use runtime::disk::Disk;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The logs of all drives, read as far as they go.
pub(super) struct Logs {
    /// By group: its configurations, each with the index of the entry that made it; the founding one has 0.
    groups: BTreeMap<GroupId, Vec<(u64, Members)>>,
    /// Drives that have, or are about to have, a replica.
    homes_of_replicas: BTreeSet<DriveId>,
    views: BTreeMap<DriveId, LogView>,
    /// Also of children that own no key, and perhaps never will.
    shadows: BTreeMap<GroupId, ShadowReplica>,
    /// The root group, the founding partitions, and the children that were handed a range.
    owners: BTreeSet<GroupId>,
    /// Two partitions served the same key. It is told once.
    has_overlapped: bool,
    /// Groups of which an entry was cut before it was read: from then on nothing can be said of them. They are not taken up
    /// again from a checkpoint's rows: those do not tell which entry wrote them, so that the gap would excuse whatever was
    /// acknowledged in it. The run has failed by then, and the judge must look more often.
    out_of_sight: BTreeSet<GroupId>,
    /// By which home each blob was named.
    homes: BTreeMap<BlobId, Home>,
    /// The key that got each version id of level 8.
    keys_by_id: BTreeMap<(BucketId, protocol::RankedId), String>,
    refoundings: Refoundings,
    /// Groups for which a failover or a restore may start a replica on any drive.
    restarts: BTreeMap<GroupId, Restart>,
    /// Restored groups whose first rows were not seen yet.
    without_rows: BTreeSet<GroupId>,
    /// The root group's rows were replaced since this was last taken.
    is_root_restored: bool,
    /// The recovery numbers of the root group's failovers that have skipped the numbers of a pause.
    pub changes_of_sides: BTreeSet<u64>,
}

impl Logs {
    pub(super) fn new(groups: Vec<GroupSpec>) -> Logs {
        let shadows = groups.iter().map(|spec| (spec.group, ShadowReplica::new(spec.group, next::machine(spec.group)))).collect();
        let drives = groups.iter().flat_map(|spec| spec.voters.iter().map(|voter| voter.drive)).collect();
        Logs {
            owners: groups.iter().map(|spec| spec.group).collect(),
            has_overlapped: false,
            groups: groups.into_iter().map(|spec| (spec.group, vec![(0, Members::founding(&spec))])).collect(),
            homes_of_replicas: drives,
            views: BTreeMap::new(),
            shadows,
            out_of_sight: BTreeSet::new(),
            homes: BTreeMap::new(),
            keys_by_id: BTreeMap::new(),
            refoundings: Refoundings::default(),
            restarts: BTreeMap::new(),
            without_rows: BTreeSet::new(),
            is_root_restored: false,
            changes_of_sides: BTreeSet::new(),
        }
    }

    /// Take in what became durable since the last call, when cluster time was `known_ms`. `committed` is how far the nodes say that
    /// a group is.
    pub(super) fn advance(&mut self, drives: &Drives, committed: &BTreeMap<GroupId, u64>, known_ms: u64) -> Vec<Violation> {
        let mut found = Vec::new();
        found.extend(self.homes_of_replicas.clone().into_iter().filter_map(|drive| self.advance_drive(drive, drives)));
        // Before a replica is made, the log of its group names its drive.
        for drive in self.drives_to_come() {
            self.homes_of_replicas.insert(drive);
            found.extend(self.advance_drive(drive, drives));
        }
        for planned in self.refoundings.decided(&self.views).into_iter().chain(self.restarted(drives)) {
            found.extend(self.found_anew(planned, known_ms));
        }
        let mut groups: VecDeque<GroupId> = self.groups.keys().copied().collect();
        while let Some(group) = groups.pop_front() {
            if !self.has_rows(group) {
                continue;
            }
            self.advance_shadow(group, committed.get(&group).copied().unwrap_or(0), known_ms);
            for (spec, child) in self.shadows.get_mut(&group).expect("one for each group").take_born() {
                groups.push_back(spec.group);
                found.extend(self.adopt(group, &spec, child));
            }
            let shadow = self.shadows.get_mut(&group).expect("one for each group");
            found.extend(shadow.take_broken());
            for ((bucket, id), key) in shadow.take_given() {
                if let Some(other) = self.keys_by_id.insert((bucket, id), key.clone()) {
                    let text = format!("{key} in group {group} got the version id {id}, which {other} of bucket {bucket} had");
                    found.push(Violation::new("version-ids-unique", text));
                }
            }
            for (blob, home) in shadow.take_named() {
                if let Some(other) = self.homes.insert(blob, home).filter(|other| *other != home) {
                    let (home, other) = (self.home_name(home), self.home_name(other));
                    let text = format!("blob {blob} is named by {home} in group {group}, and was by {other}: it has two homes");
                    found.push(Violation::new("blob-home", text));
                }
            }
            let next = self.shadows[&group].applied() + 1;
            let cut = |log: &ReplicaLog| log.start >= next && !log.entries.contains_key(&next);
            let members = self.members(group);
            if self.is_quorum(members, group, |log| log.is_some_and(cut)) && self.out_of_sight.insert(group) {
                let text = format!("the judge lost sight of group {group}: entry {next} was cut before it was read");
                found.push(Violation::new("judge-sees-all", text));
            }
            for view in self.views.values_mut() {
                view.forget(group, next - 1);
            }
        }
        self.owners = ranges::owners(self.shadows.values().map(|shadow| (shadow.group, shadow.ancestors.is_empty(), shadow.split())));
        if !self.has_overlapped && self.sees_all() {
            let present = self.shadows.values().filter(|shadow| shadow.group != ROOT && !self.is_lost(shadow.group));
            let overlap = ranges::overlap(&present.map(|shadow| (shadow.group, shadow.lineage(), shadow.split())).collect::<Vec<_>>());
            self.has_overlapped = overlap.is_some();
            found.extend(overlap);
        }
        found
    }

    /// Follow the log of a new child of `parent` too.
    fn adopt(&mut self, parent: GroupId, spec: &GroupSpec, mut child: ShadowReplica) -> Option<Violation> {
        if self.restarts.get(&parent) == Some(&Restart::Failover) {
            self.restarts.insert(spec.group, Restart::Failover);
        }
        let mut members = Members::founding(spec);
        members.machine = child.command_version();
        self.groups.insert(spec.group, vec![(0, members)]);
        let text = || format!("group {parent} was frozen for the child {}, and there has been a group with that id", spec.group);
        self.shadows.insert(spec.group, child).map(|_| Violation::new("id-never-twice", text()))
    }

    /// A home by the name of its key, for people.
    fn home_name(&self, home: Home) -> String {
        let key = self.partitions().find_map(|shadow| shadow.key_of(home));
        key.map_or_else(|| home.to_string(), |key| format!("{key} of bucket {}", home.bucket))
    }

    /// An operator is about to recover a group from a replica on `disk`.
    pub(super) fn expect(&mut self, plan: &RecoveryDecision, disk: &dyn Disk) {
        self.refoundings.expect(plan, disk);
    }

    /// A command may start `group` again on any of `drives`.
    pub(super) fn expect_restart(&mut self, group: GroupId, restart: Restart, drives: &Drives) {
        self.restarts.insert(group, restart);
        self.homes_of_replicas.extend(drives.iter().map(|(drive, _)| drive));
    }

    /// Call it before the first look, if groups may be restored.
    pub(super) fn keep_entries(&mut self) {
        self.shadows.values_mut().for_each(ShadowReplica::keep_entries);
    }

    /// Whether the root group has gone back to a backup since the last call.
    pub(super) fn take_root_restored(&mut self) -> bool {
        std::mem::take(&mut self.is_root_restored)
    }

    /// The expected restarts that the drives show.
    fn restarted(&self, drives: &Drives) -> Vec<PlannedRecovery> {
        let find = |(group, restart): (&GroupId, &Restart)| {
            let on = |(drive, view): (&DriveId, &LogView)| {
                PlannedRecovery::find(*restart, self.members(*group), *drive, view, drives.durable(*drive).as_ref())
            };
            self.views.iter().find_map(on)
        };
        self.restarts.iter().filter_map(find).collect()
    }

    /// False from the loss of a group until the restored one has shown its rows.
    fn has_rows(&mut self, group: GroupId) -> bool {
        if self.without_rows.contains(&group)
            && let Some(rows) = tap::take(group)
        {
            let version = self.members(group).machine;
            self.shadows.get_mut(&group).expect("one for each group").restored(rows, version);
            self.without_rows.remove(&group);
            self.is_root_restored |= group == ROOT;
        }
        !self.is_lost(group)
    }

    /// Whether all replicas of a group were wiped, and the restored one has not shown its rows yet.
    pub(super) fn is_lost(&self, group: GroupId) -> bool {
        self.without_rows.contains(&group) || matches!(self.restarts.get(&group), Some(Restart::Restore { .. }))
    }

    /// A group is what it was decided to be: it goes on with all that the survivor's log had, committed or not.
    fn found_anew(&mut self, planned: PlannedRecovery, known_ms: u64) -> Option<Violation> {
        let group = planned.members.group;
        let mut next = self.shadows[&group].applied() + 1;
        while let Some(entry) = planned.entries.get(&next).filter(|_| next < planned.index) {
            self.shadows.get_mut(&group).expect("one for each group").apply(next, entry, known_ms);
            if let Some(change) = decode_change(&entry.data).filter(|_| entry.change) {
                self.follow(group, next, change);
            }
            next += 1;
        }
        let before = self.members(group).clone();
        self.refoundings.done(&planned, &before);
        let PlannedRecovery { restart, from, members, index, .. } = planned;
        let shadow = self.shadows.get_mut(&group).expect("one for each group");
        let configurations = self.groups.get_mut(&group).expect("one for each group");
        match restart {
            Restart::Recovery => shadow.refounded(index, members.recovery_number()),
            Restart::Failover => shadow.failed_over(index, &members, self.changes_of_sides.contains(&members.recovery_number())),
            Restart::Restore { source, backed_up } => {
                shadow.go_back(source, backed_up, index).iter().for_each(|blob| _ = self.homes.remove(blob));
                // Its indexes are given out again.
                configurations.iter_mut().for_each(|(at, _)| *at = 0);
                self.restarts.remove(&group);
                self.without_rows.insert(group);
                next = index;
            }
        }
        configurations.push((index, members));
        (next != index).then(|| {
            let text = format!("group {group} goes on from replica {} as of {}, and {} was committed", from.replica, index - 1, next - 1);
            Violation::new("refounded-whole", text)
        })
    }

    fn advance_drive(&mut self, drive: DriveId, drives: &Drives) -> Option<Violation> {
        // A log may name a new drive before the judge has read of it in the root group's. The judge then advances again.
        drives.get(drive)?;
        let disk = drives.returned(drive).unwrap_or_else(|| drives.durable(drive));
        let error = self.views.entry(drive).or_default().advance(disk.as_ref()).err()?;
        let text = format!("the log on {} cannot be followed: {error}", drives.label(drive));
        Some(Violation::new("log-can-be-followed", text))
    }

    /// Drives of replicas that are about to come, as entries say that are durable and were not applied by the shadows.
    fn drives_to_come(&self) -> BTreeSet<DriveId> {
        let mut drives = BTreeSet::new();
        for view in self.views.values() {
            for ((group, _), log) in view.replicas() {
                let Some(shadow) = self.shadows.get(group) else { continue };
                for (_, entry) in log.entries.range(shadow.applied() + 1..).filter(|(_, entry)| entry.change) {
                    if let Some(Change::AddLearner(place)) = decode_change(&entry.data) {
                        drives.insert(place.drive);
                    }
                }
            }
        }
        drives.difference(&self.homes_of_replicas).copied().collect()
    }

    /// Readings of cluster time that commands brought since the last call, each with its group.
    pub(super) fn take_readings(&mut self) -> Vec<(GroupId, TimeReading)> {
        let of = |shadow: &mut ShadowReplica| shadow.take_readings().into_iter().map(|reading| (shadow.group, reading)).collect::<Vec<_>>();
        self.shadows.values_mut().flat_map(of).collect()
    }

    /// Groups that cannot go on without the drives that are `away`, if each of them has in this moment a voter elsewhere that durably
    /// holds all that any of its replicas does: then nothing that was acknowledged is lost with them.
    pub(super) fn endangered(&self, away: &BTreeSet<DriveId>) -> Option<Vec<GroupId>> {
        let stuck = |voters: &[ReplicaPlace]| {
            let left = voters.iter().filter(|voter| !away.contains(&voter.drive)).count();
            !voters.is_empty() && left <= voters.len() / 2
        };
        let endangered = |group: &GroupId| stuck(&self.members(*group).voters) || stuck(&self.members(*group).outgoing);
        let groups: Vec<GroupId> = self.groups().filter(endangered).collect();
        groups.iter().all(|group| self.is_held_elsewhere(*group, away)).then_some(groups)
    }

    fn is_held_elsewhere(&self, group: GroupId, away: &BTreeSet<DriveId>) -> bool {
        let members = self.members(group);
        let end = |log: &ReplicaLog| log.entries.keys().next_back().map_or(log.start, |last| log.start.max(*last));
        let has_all = |own: &ReplicaLog| {
            self.logs(group).all(|other| end(other) <= end(own) && other.entries.iter().all(|(index, entry)| own.holds(*index, entry.term)))
        };
        let left = members.voters.iter().filter(|voter| !away.contains(&voter.drive));
        let mut left = left.filter_map(|voter| self.log(group, voter.replica, voter.drive)).filter(|log| !log.damaged);
        members.is_settled() && left.any(has_all)
    }

    /// Whether the voters on `drives` could forget their logs now: a majority of each group holds their last entries without them.
    /// If `siblings_run`, one other voter of the same node is enough: it sets the floor of the first election.
    pub(super) fn may_forget(&self, drives: &BTreeSet<DriveId>, siblings_run: bool) -> bool {
        self.groups().all(|group| {
            let (members, log) = (self.members(group), |voter: &ReplicaPlace| self.log(group, voter.replica, voter.drive));
            members.with_vote().filter(|voter| drives.contains(&voter.drive)).all(|struck| {
                let Some(own) = log(struck) else { return true };
                let has_last = |other: &ReplicaLog| match own.entries.last_key_value() {
                    Some((index, entry)) => other.holds(*index, entry.term),
                    None => other.start >= own.start || other.entries.contains_key(&own.start),
                };
                let holds = |voter: &ReplicaPlace| !drives.contains(&voter.drive) && log(voter).is_some_and(has_last);
                let holders = members.voters.iter().filter(|voter| holds(voter)).count();
                let sibling = members.voters.iter().any(|voter| voter.node == struck.node && holds(voter));
                holders > members.voters.len() / 2 || (siblings_run && sibling && members.is_settled())
            })
        })
    }

    /// Groups that were recovered.
    pub(super) fn founded_anew(&self) -> &BTreeMap<GroupId, RecoveredGroup> {
        self.refoundings.all()
    }

    /// Whether something can be said of all groups.
    pub(super) fn sees_all(&self) -> bool {
        self.out_of_sight.is_empty()
    }

    /// The shadow of a group.
    pub(super) fn shadow(&self, group: GroupId) -> &ShadowReplica {
        &self.shadows[&group]
    }

    /// The shadow of the root group.
    pub(super) fn root(&self) -> &ShadowReplica {
        self.shadow(ROOT)
    }

    /// The shadows of the partitions that own keys.
    pub(super) fn partitions(&self) -> impl Iterator<Item = &ShadowReplica> {
        self.groups().filter(|group| *group != ROOT).map(|group| self.shadow(group))
    }

    /// All shadows, also of children that own no key.
    pub(super) fn shadows(&self) -> &BTreeMap<GroupId, ShadowReplica> {
        &self.shadows
    }

    /// The partition of `lineage` that owns a key.
    pub(super) fn owner(&self, lineage: GroupId, bucket: BucketId, key: &str) -> Option<GroupId> {
        self.partitions().find(|shadow| shadow.lineage() == lineage && shadow.owns(bucket, key)).map(|shadow| shadow.group)
    }

    /// Whether the entry `index` of `term` is held durably by the replicas that can have committed it: a majority of the voters, in a
    /// joint configuration of both. How many of how many there are, for people.
    pub(super) fn holders(&self, group: GroupId, index: u64, term: u64) -> (bool, usize, usize) {
        if self.refoundings.of(group).is_some_and(|anew| index < anew.index) {
            // It was made durable in a state before it was decided to go on from that.
            return (true, 1, 1);
        }
        let configurations = &self.groups[&group];
        // Its leader may have followed the last change before it later than it committed it, and a replica that was a voter then may have
        // left by now.
        let before = configurations.iter().rposition(|(at, _)| *at < index).unwrap_or(0);
        let holds = |log: Option<&ReplicaLog>| log.is_some_and(|log| log.holds(index, term));
        let held = configurations[before.saturating_sub(1)..].iter().any(|(_, members)| self.is_quorum(members, group, holds));
        let members = &configurations[before].1;
        let count = members.voters.iter().filter(|voter| holds(self.log(group, voter.replica, voter.drive))).count();
        (held, count, members.voters.len())
    }

    /// The root group, and the partitions that own keys.
    pub(super) fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.owners.iter().copied()
    }

    /// The same, each with its first voters.
    pub(super) fn first_voters(&self) -> Vec<GroupSpec> {
        self.groups().map(|group| GroupSpec { group, voters: self.groups[&group][0].1.voters.clone() }).collect()
    }

    /// The members of a group, as of what its shadow applied.
    pub(super) fn members(&self, group: GroupId) -> &Members {
        &self.groups[&group].last().expect("the founding one stays").1
    }

    /// Whether `replica` has never had a vote, and was added when its group already had its present command version.
    pub(super) fn is_learner_since_raise(&self, group: GroupId, replica: ReplicaId) -> bool {
        let Some(configurations) = self.groups.get(&group) else { return false };
        let mut with_it = configurations.iter().map(|(_, members)| members).filter(|members| members.place(replica).is_some());
        with_it.all(|members| !members.has_vote(replica) && members.machine == self.members(group).machine)
    }

    /// The configurations of a group that were in force when `from` had been applied, or after it, up to `to`.
    pub(super) fn configurations(&self, group: GroupId, from: u64, to: u64) -> impl Iterator<Item = &Members> {
        let all = &self.groups[&group];
        let first = all.iter().rposition(|(index, _)| *index <= from).unwrap_or(0);
        all[first..].iter().take_while(move |(index, _)| *index <= to).map(|(_, members)| members)
    }

    /// Whether a majority of the voters, in a joint configuration of both, have a log that `does`.
    fn is_quorum(&self, members: &Members, group: GroupId, does: impl Fn(Option<&ReplicaLog>) -> bool) -> bool {
        let most = |voters: &[ReplicaPlace]| {
            let count = voters.iter().filter(|voter| does(self.log(group, voter.replica, voter.drive))).count();
            voters.is_empty() || count > voters.len() / 2
        };
        most(&members.voters) && most(&members.outgoing)
    }

    /// What the log of `drive` holds of a replica.
    pub(super) fn log(&self, group: GroupId, replica: ReplicaId, drive: DriveId) -> Option<&ReplicaLog> {
        self.views.get(&drive)?.replica(group, replica)
    }

    /// Drives on which the voters of a group live.
    pub(super) fn voters(&self, group: GroupId) -> impl Iterator<Item = DriveId> {
        self.members(group).voters.iter().map(|voter| voter.drive)
    }

    /// The write of `key` that `is` picks, the newest first, with the group that applied it.
    pub(super) fn find(&self, key: &str, is: impl Fn(&ShadowWrite) -> bool) -> Option<(GroupId, &ShadowWrite)> {
        // A child may serve before its parent's log has shown that the handover is committed.
        let others = self.shadows.values().filter(|shadow| !self.owners.contains(&shadow.group) && !self.is_lost(shadow.group));
        let written = self.partitions().chain(others).find_map(|shadow| shadow.written(key).iter().rev().find(|written| is(written)))?;
        Some((written.group, written))
    }

    /// The copies that versions got since the last call.
    pub(super) fn take_rebound(&mut self) -> BTreeSet<BlobId> {
        self.shadows.values_mut().flat_map(ShadowReplica::take_rebound).collect()
    }

    /// The blobs of garbage without a key that splits have left to the audit.
    pub(super) fn left_to_the_audit(&self) -> BTreeSet<BlobId> {
        self.shadows.values().flat_map(|shadow| shadow.left_to_the_audit.iter().copied()).collect()
    }

    /// Whether a record has named `blob`.
    pub(super) fn has_home(&self, blob: BlobId) -> bool {
        self.homes.contains_key(&blob)
    }

    /// Every key's version at present, with its owner.
    pub(super) fn living(&self) -> impl Iterator<Item = (GroupId, &str, &ShadowWrite, &Version)> {
        self.partitions()
            .flat_map(|shadow| shadow.living().into_iter().map(|(key, written, version)| (shadow.group, key, written, version)))
    }

    /// What the drives hold of the replicas of a group, without those of before it was recovered.
    fn logs(&self, group: GroupId) -> impl Iterator<Item = &ReplicaLog> {
        let first = self.refoundings.of(group).map_or(ReplicaId(0), |anew| anew.first);
        let counts = move |(of, replica): &(GroupId, ReplicaId)| *of == group && *replica >= first;
        self.views.values().flat_map(move |view| view.replicas().iter().filter(move |(key, _)| counts(key)).map(|(_, log)| log))
    }

    /// Let the shadow of `group` apply what is committed.
    fn advance_shadow(&mut self, group: GroupId, said: u64, known_ms: u64) {
        let written = self.logs(group).map(|log| log.commit).max().unwrap_or(0);
        loop {
            let end = said.max(written).max(self.surely_committed(group));
            let mut entries = Vec::new();
            for index in self.shadows[&group].applied() + 1..=end {
                // Cut everywhere, or not durable anywhere yet.
                let Some(entry) = self.held_by_most(group, index) else { break };
                let changes = entry.change;
                entries.push((index, entry));
                if changes {
                    // What is committed after it shows by the new membership.
                    break;
                }
            }
            let shadow = self.shadows.get_mut(&group).expect("one for each group");
            entries.iter().for_each(|(index, entry)| shadow.apply(*index, entry, known_ms));
            let Some((index, entry)) = entries.last().filter(|(_, entry)| entry.change) else { return };
            if let Some(change) = decode_change(&entry.data) {
                self.follow(group, *index, change);
            }
        }
    }

    /// A membership change was committed.
    fn follow(&mut self, group: GroupId, index: u64, change: Change) {
        let mut members = self.members(group).clone();
        if members.take(change) == Ok(true) {
            self.groups.get_mut(&group).expect("one for each group").push((index, members));
        }
    }

    /// The last entry that a majority holds, and that no election can take back. No further than to the next change of membership: what
    /// follows may need other majorities.
    fn surely_committed(&self, group: GroupId) -> u64 {
        let (members, applied) = (self.members(group), self.shadows[&group].applied());
        let has_quorum = |index, term| self.is_quorum(members, group, |log| log.is_some_and(|log| log.holds(index, term)));
        let end = last_irrevocable(&Vec::from_iter(self.logs(group)), applied, has_quorum);
        let changes =
            self.logs(group).flat_map(|log| log.entries.range(applied + 1..).filter(|(_, entry)| entry.change).map(|(index, _)| *index));
        changes.min().map_or(end, |change| end.min(change))
    }

    /// The entry at a committed `index`. A quorum goes first: a deposed leader and the learners of a split may outnumber it.
    fn held_by_most(&self, group: GroupId, index: u64) -> Option<LoggedEntry> {
        let mut terms: BTreeMap<u64, (usize, &LoggedEntry)> = BTreeMap::new();
        for entry in self.logs(group).filter_map(|log| log.entries.get(&index)) {
            terms.entry(entry.term).or_insert((0, entry)).0 += 1;
        }
        let has_quorum = |term: u64| self.is_quorum(self.members(group), group, |log| log.is_some_and(|log| log.holds(index, term)));
        terms.into_iter().max_by_key(|(term, (count, _))| (has_quorum(*term), *count, *term)).map(|(_, (_, entry))| entry.clone())
    }
}

/// The last index after `applied` whose entry has a quorum, or 0. A log that lacks the entry and ends in a later term could still win an
/// election. A later term alone says nothing: a leader may commit, hand over and stop before any other replica has learned of the commit.
fn last_irrevocable(logs: &[&ReplicaLog], applied: u64, has_quorum: impl Fn(u64, u64) -> bool) -> u64 {
    let is_safe = |index: u64, term: u64| {
        let is_rival =
            |log: &&ReplicaLog| log.entries.last_key_value().is_some_and(|(_, last)| last.term > term) && !log.holds(index, term);
        has_quorum(index, term) && !logs.iter().any(is_rival)
    };
    let ends = logs.iter().filter_map(|log| log.entries.range(applied + 1..).rfind(|(index, entry)| is_safe(**index, entry.term)));
    ends.map(|(index, _)| *index).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_election_hides_no_entry_that_it_cannot_take_back() {
        let end = |terms: [&[u64]; 3]| {
            let entry = |term: &u64| LoggedEntry { term: *term, change: false, data: bytes::Bytes::new() };
            let logs =
                terms.map(|terms| ReplicaLog { term: 3, entries: (1..).zip(terms.iter().map(entry)).collect(), ..ReplicaLog::default() });
            last_irrevocable(&logs.each_ref(), 0, |index, term| logs.iter().filter(|log| log.holds(index, term)).count() >= 2)
        };
        assert_eq!(end([&[1, 1], &[1, 1], &[1]]), 2);
        assert_eq!(end([&[1, 1], &[1, 1, 3], &[1]]), 2);
        assert_eq!(end([&[1, 1], &[1], &[1]]), 1);
        assert_eq!(end([&[1, 1], &[1, 1], &[1, 2]]), 1);
    }
}
