//! A leader whose drive is slow or full hands leadership to another voter.

use super::Replica;
use protocol::ReplicaId;
use runtime::time::Instant;
use std::time::Duration;

/// A leader's drive may be this much later than those of a majority of the others: longer than a checkpoint holds up a sound one.
pub(super) const SLOW_DRIVE: Duration = Duration::from_millis(500);
/// Between two times that a replica hands leadership over because of its drive: the next one may be no better.
pub(super) const HANDOVER_PAUSE: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Handover {
    /// While its drive is behind those of a majority of the others: up to where they were then, and since when.
    outrun: Option<(u64, Instant)>,
    /// When, and in which term, it last handed leadership over because of that.
    last: Option<(Instant, u64)>,
}

impl Replica {
    /// A leader whose own drive has not synced for [`SLOW_DRIVE`] what a majority of the others has long synced hands leadership over: it
    /// answers nobody before its own drive has. Nothing is measured but the others' drives, so none leaves where all are slow.
    pub(super) fn leave_slow_drive(&mut self, now: Instant) -> bool {
        let (committed, persisted) = (self.raw.raft.raft_log.committed, self.raw.raft.raft_log.persisted);
        if !self.leads() || committed <= persisted {
            self.handover.outrun = None;
            return false;
        }
        let (index, since) = *self.handover.outrun.get_or_insert((committed, now));
        if index <= persisted || runtime::planted("stuck-drive-keeps-leading") {
            self.handover.outrun = Some((committed, now));
            return false;
        }
        let late = now.saturating_duration_since(since);
        // Also where nobody took it over: while it is handed over the group takes no command, and a slow leader is better than that.
        let lately = self.handover.last.is_some_and(|(at, _)| now.saturating_duration_since(at) < HANDOVER_PAUSE);
        if late < SLOW_DRIVE || lately || self.raw.raft.lead_transferee.is_some() {
            return false;
        }
        let Some(successor) = self.successor() else { return false };
        self.handover.last = Some((now, self.raw.raft.term));
        runtime::probe!("consensus-leader-left-its-slow-drive");
        tracing::warn!(replica = %self.key, late_ms = late.as_millis(), successor, "its drive is slower than those of the others; handing leadership over");
        self.raw.transfer_leader(successor);
        true
    }

    /// Whether it handed leadership over lately and leads again. Where no successor took it, it leads in the same term yet, and may try again: a
    /// leader without room takes no command anyway.
    fn came_back_lately(&self, now: Instant) -> bool {
        self.handover.last.is_some_and(|(at, term)| term < self.raw.raft.term && now.saturating_duration_since(at) < HANDOVER_PAUSE)
    }

    /// The log of its drive has no room for commands: a leader hands leadership over. False if there is nobody to take it, or if it came
    /// back lately: then the others' drives are no better.
    pub(crate) fn leave_full_drive(&mut self, now: Instant) -> bool {
        if self.raw.raft.lead_transferee.is_some() {
            return true;
        }
        let came_back = self.came_back_lately(now);
        let Some(successor) = self.successor().filter(|_| !came_back) else { return false };
        self.handover.last = Some((now, self.raw.raft.term));
        runtime::probe!("consensus-leader-left-its-full-drive");
        tracing::warn!(replica = %self.key, successor, "its drive has no room for the log; handing leadership over");
        self.raw.transfer_leader(successor);
        true
    }

    /// The voter who is to lead if this node goes: the one that has most of the log.
    pub(crate) fn successor(&self) -> Option<u64> {
        let may = |id: u64| id != self.key.replica.0 && self.members.is_voter(ReplicaId(id));
        let others = self.raw.raft.prs().iter().filter(|(id, progress)| may(**id) && progress.recent_active);
        others.max_by_key(|(id, progress)| (progress.matched, **id)).map(|(id, _)| *id)
    }
}
