//! A leader on a slow or full drive, or on a node that stops, hands leadership to another voter.

use super::Replica;
use protocol::ReplicaId;
use runtime::rpc::flow::lag_after;
use runtime::time::Instant;
use std::time::Duration;

/// How far a leader's drive may lag behind a majority of the others. A checkpoint delays a healthy drive for less.
pub(super) const SLOW_DRIVE: Duration = Duration::from_millis(500);
/// Where the majority is slow too, it may lag by a multiple of their time, up to this.
const SLOW_DRIVE_MAX: Duration = Duration::from_secs(3);
/// The least time between two handovers because of the drive: the successor's drive may be no better.
pub(super) const HANDOVER_PAUSE: Duration = Duration::from_secs(10);
/// How far a chosen successor may lag behind the commit index.
const LAG_ENTRIES_MAX: u64 = 64;

#[derive(Default)]
pub(super) struct Handover {
    /// While its drive lags behind a majority: the commit index when the lag was noticed, the time, and the lag that is tolerated.
    outrun: Option<(u64, Instant, Duration)>,
    /// An entry that is timed until a majority has it, and the first and the latest tick at which none had.
    timed: Option<(u64, Instant, Instant)>,
    /// The time and the term of the last handover.
    last: Option<(Instant, u64)>,
}

impl Handover {
    /// Count a tick. Returns how long a majority has needed for a recent entry, at least.
    fn time_majority(&mut self, committed: u64, last: u64, now: Instant) -> Duration {
        let needed = self.timed.map_or(Duration::ZERO, |(_, first, latest)| latest.saturating_duration_since(first));
        self.timed = match self.timed {
            Some((index, first, _)) if committed < index && index <= last => Some((index, first, now)),
            _ => (committed < last).then_some((last, now, now)),
        };
        needed
    }
}

impl Replica {
    /// Hand leadership over if this drive has not synced, for [`SLOW_DRIVE`], entries that a majority of the others has. A leader cannot
    /// answer before its own drive has synced. The comparison is relative, so nothing happens if all drives are slow.
    pub(super) fn leave_slow_drive(&mut self, now: Instant) -> bool {
        let (committed, persisted) = (self.raw.raft.raft_log.committed, self.raw.raft.raft_log.persisted);
        let majority = self.handover.time_majority(committed, self.raw.raft.raft_log.last_index(), now);
        if !self.leads() || committed <= persisted {
            self.handover.outrun = None;
            return false;
        }
        let noticed = (committed, now, lag_after(majority, SLOW_DRIVE).min(SLOW_DRIVE_MAX));
        let (index, since, tolerated) = *self.handover.outrun.get_or_insert(noticed);
        if index <= persisted {
            self.handover.outrun = Some(noticed);
            return false;
        }
        let late = now.saturating_duration_since(since);
        // Pause after a failed handover too: the group takes no command during one, and a slow leader is better than that.
        let lately = self.handover.last.is_some_and(|(at, _)| now.saturating_duration_since(at) < HANDOVER_PAUSE);
        if late < tolerated || lately || self.raw.raft.lead_transferee.is_some() {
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
        let matched = |id: Option<u64>| Some(self.raw.raft.prs().get(id?)?.matched);
        let better = self.successor().filter(|id| matched(Some(*id)) > matched(self.raw.raft.lead_transferee));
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
        let may = |id: u64| id != self.key.replica.0 && self.members.is_voter(ReplicaId(id));
        let others = self.raw.raft.prs().iter().filter(|(id, progress)| may(**id) && progress.recent_active);
        others.max_by_key(|(id, progress)| (progress.matched, **id)).map(|(id, _)| *id)
    }
}
