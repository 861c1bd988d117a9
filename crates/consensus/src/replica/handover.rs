//! A leader on a slow or full drive, or on a node that stops, hands leadership to another voter.

use super::Replica;
use super::drive_lag::{DriveLag, LogIndexes};
use super::slow_log::LogCondition;
use crate::place::ReplicaPlace;
use protocol::ReplicaId;
use runtime::time::Instant;
use std::time::Duration;

/// The least time between two handovers because of the drive: the successor's drive may be no better.
pub(super) const HANDOVER_PAUSE: Duration = Duration::from_secs(10);
/// How far a chosen successor may lag behind the commit index.
const LAG_ENTRIES_MAX: u64 = 64;

#[derive(Default)]
pub(super) struct Handover {
    /// Only while it leads.
    lag: Option<DriveLag>,
    /// The time and the term of the last handover.
    last: Option<(Instant, u64)>,
}

impl Replica {
    /// Count a tick, and hand leadership over if this drive [lags](DriveLag) far behind a majority of the others.
    pub(super) fn leave_slow_drive(&mut self, now: Instant) -> bool {
        let (leads, term) = (self.leads(), self.raw.raft.term);
        self.handover.lag.take_if(|lag| !leads || lag.term != term);
        if !leads {
            return false;
        }
        let log = &self.raw.raft.raft_log;
        let indexes = LogIndexes { last: log.last_index(), committed: log.committed, persisted: log.persisted };
        let is_stalled = self.log_wait.condition != LogCondition::Working;
        let Some(late) = self.handover.lag.get_or_insert_with(|| DriveLag::new(term, now)).tick(indexes, is_stalled, now) else {
            return false;
        };
        // Pause after a failed handover too: the group takes no command during one, and a slow leader is better than that.
        let lately = self.handover.last.is_some_and(|(at, _)| now.saturating_duration_since(at) < HANDOVER_PAUSE);
        if lately || self.raw.raft.lead_transferee.is_some() {
            return false;
        }
        let Some(successor) = self.successor() else { return false };
        self.handover.last = Some((now, self.raw.raft.term));
        runtime::probe!("consensus-leader-left-its-slow-drive");
        tracing::warn!(replica = %self.key, late_ms = late.as_millis(), successor, "the leader's drive is slow; transferring leadership");
        self.raw.transfer_leader(successor);
        true
    }

    /// Whether it handed leadership over lately and leads again. Where no successor took it, it leads in the same term yet, and may try
    /// again: a leader without room takes no command anyway.
    fn came_back_lately(&self, now: Instant) -> bool {
        self.handover.last.is_some_and(|(at, term)| term < self.raw.raft.term && now.saturating_duration_since(at) < HANDOVER_PAUSE)
    }

    /// Hand leadership over because the log has no room for commands. False if there is no successor, or if leadership came back recently:
    /// then the other drives are no better.
    pub(crate) fn leave_full_drive(&mut self, now: Instant) -> bool {
        if self.raw.raft.lead_transferee.is_some() {
            return true;
        }
        let came_back = self.came_back_lately(now);
        let Some(successor) = self.successor().filter(|_| !came_back) else { return false };
        self.handover.last = Some((now, self.raw.raft.term));
        runtime::probe!("consensus-leader-left-its-full-drive");
        tracing::warn!(replica = %self.key, successor, "the leader's drive has no space for the log; transferring leadership");
        self.raw.transfer_leader(successor);
        true
    }

    /// Begin a handover to the best successor, unless one is under way to a voter with as long a log. Returns whether it began one.
    pub(crate) fn hand_over(&mut self) -> bool {
        self.hand_over_to(self.successor())
    }

    /// The same for a node that stops. Its other replicas are closing too, so they are no successors.
    pub(crate) fn hand_over_to_another_node(&mut self) -> bool {
        self.hand_over_to(self.successor_among(|voter| self.is_on_another_node(voter)))
    }

    /// Whether it leads, and a stop of its node should wait for a successor.
    pub(crate) fn may_hand_over_to_another_node(&self) -> bool {
        self.leads() && self.members.with_vote().any(|voter| self.is_on_another_node(voter))
    }

    fn is_on_another_node(&self, voter: &ReplicaPlace) -> bool {
        self.members.place(self.key.replica).is_none_or(|own| own.node != voter.node)
    }

    fn hand_over_to(&mut self, successor: Option<u64>) -> bool {
        let matched = |id: Option<u64>| Some(self.raw.raft.prs().get(id?)?.matched);
        let better = successor.filter(|id| matched(Some(*id)) > matched(self.raw.raft.lead_transferee));
        better.inspect(|id| self.raw.transfer_leader(*id)).is_some()
    }

    /// Whether `to` is a voter that can take over at once. The group takes no command while a successor catches up.
    pub(crate) fn can_succeed(&self, to: ReplicaId) -> bool {
        let is_close = |progress: &raft::Progress| {
            progress.state == raft::ProgressState::Replicate && progress.matched + LAG_ENTRIES_MAX >= self.raw.raft.raft_log.committed
        };
        self.members.is_voter(to) && self.raw.raft.prs().get(to.0).is_some_and(is_close)
    }

    /// The best next leader: the active voter with the longest log.
    pub(crate) fn successor(&self) -> Option<u64> {
        self.successor_among(|_| true)
    }

    fn successor_among(&self, is_eligible: impl Fn(&ReplicaPlace) -> bool) -> Option<u64> {
        let may = |id: u64| id != self.key.replica.0 && self.members.voters.iter().any(|voter| voter.replica.0 == id && is_eligible(voter));
        let others = self.raw.raft.prs().iter().filter(|(id, progress)| may(**id) && progress.recent_active);
        others.max_by_key(|(id, progress)| (progress.matched, **id)).map(|(id, _)| *id)
    }
}
