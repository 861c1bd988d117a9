//! Raising the version at which a group applies its commands, after the programs of its members were upgraded.
//!
//! Always holds:
//! - A leader logs no command before the log has raised the version to the [floor](crate::HostMemory::version_floor) of its host.
//! - It proposes a version above the floor only if every member has recently reported it, except members that have long been away.
//!   That version never exceeds the [limit](crate::HostMemory::version_limit) of its host.

use super::Replica;
use crate::members::Change;
use crate::place::ReplicaPlace;
use protocol::ReplicaId;
use runtime::sync::oneshot;
use std::collections::BTreeMap;

/// Ticks between two reports of a follower to the same leader.
const VERSION_TICKS: u64 = 16;

/// What a leader knows about the programs of the other members.
pub(super) struct VersionPoll {
    /// The newest version that each peer's program knows, and the tick at which the peer reported it.
    pub knows: BTreeMap<ReplicaId, (u32, u64)>,
    /// The tick at which each peer was last active, or was first looked at.
    active: BTreeMap<ReplicaId, u64>,
    /// A replica that was not heard for so long has no say in the version of commands.
    away_ticks: u64,
    ticks: u64,
    /// The term of this replica's last report.
    told_in: u64,
    /// The term in which this replica has logged the raise to the floor.
    raised_in: Option<u64>,
}

impl VersionPoll {
    pub(super) fn new(away_ticks: u64) -> VersionPoll {
        VersionPoll { knows: BTreeMap::new(), active: BTreeMap::new(), away_ticks, ticks: 0, told_in: 0, raised_in: None }
    }
}

impl Replica {
    /// The program of another replica knows commands up to `version`.
    pub(crate) fn note_known(&mut self, from: ReplicaId, version: u32) {
        // Keep only present members, so that peers cannot fill memory.
        self.versions.knows.insert(from, (version, self.versions.ticks));
        self.versions.knows.retain(|replica, _| self.members.place(*replica).is_some());
    }

    /// A leader below `floor` logs a raise to it, without asking the members. False while it cannot, as behind another change or an
    /// inherited log. It must then take no command.
    ///
    /// Commands need not wait until the raise is applied: they follow it in the log, so they are applied after it or never.
    pub(crate) fn reach_version_floor(&mut self, floor: u32) -> bool {
        let term = self.raw.raft.term;
        if self.members.machine >= floor || !self.leads() || self.versions.raised_in == Some(term) {
            return true;
        }
        let last = self.raw.raft.raft_log.last_index();
        let (waiter, _) = oneshot::channel();
        self.propose_change(Change::Raise(floor), waiter);
        let is_logged = self.raw.raft.raft_log.last_index() > last;
        if is_logged {
            runtime::probe!("consensus-version-floor-logged");
            self.versions.raised_in = Some(term);
        }
        is_logged
    }

    /// Count a tick. A leader raises the version once the members know a newer one. A follower that knows a newer one reports it
    /// to each new leader at once, and then periodically: then the leader to report to is returned.
    ///
    /// Neither waits, because a member that dies before it has reported holds the whole group back until it counts as away.
    /// `limit` binds only the leader: with the reports at hand, it can raise the version as soon as the limit rises.
    pub(crate) fn agree_on_version(&mut self, limit: u32) -> Option<ReplicaPlace> {
        self.versions.ticks += 1;
        let own = self.machine.version();
        if own <= self.members.machine {
            return None;
        }
        if !self.leads() {
            self.versions.knows.clear();
            self.versions.active.clear();
            let leader = self.leader().and_then(|leader| self.members.place(leader)).copied()?;
            let is_new = std::mem::replace(&mut self.versions.told_in, self.raw.raft.term) != self.raw.raft.term;
            return (is_new || self.versions.ticks.is_multiple_of(VERSION_TICKS)).then_some(leader);
        }
        let lately = |replica: ReplicaId| {
            let (version, at) = self.versions.knows.get(&replica)?;
            (at + 4 * VERSION_TICKS >= self.versions.ticks).then_some(*version)
        };
        let others = self.others();
        let progress = self.raw.raft.prs();
        for ReplicaPlace { replica, .. } in &others {
            if progress.get(replica.0).is_some_and(|one| one.recent_active) || !self.versions.active.contains_key(replica) {
                self.versions.active.insert(*replica, self.versions.ticks);
            }
        }
        let is_away = |place: &&ReplicaPlace| {
            self.versions.active.get(&place.replica).is_some_and(|at| at + self.versions.away_ticks <= self.versions.ticks)
        };
        let asked = others.iter().filter(|place| !is_away(place));
        let known = asked.into_iter().try_fold(own.min(limit), |least, place| Some(least.min(lately(place.replica)?)));
        if let Some(version) = known.filter(|version| *version > self.members.machine)
            && !self.raw.raft.has_pending_conf()
        {
            runtime::probe!("consensus-machine-version-raised");
            let (waiter, _) = oneshot::channel();
            self.propose_change(Change::Raise(version), waiter);
        }
        None
    }
}
