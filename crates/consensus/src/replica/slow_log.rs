//! A follower whose log is slow still answers heartbeats. Otherwise a long sync on a majority would hold up reads and depose the leader,
//! and no successor would be faster. An election also gets more time on slow logs, because it needs two syncs in a row.
//! Meanwhile the voters tell their clients that the election is under way, so that these do not take it for an outage.
//!
//! Always holds: an answer leaves early only if its term is durable. It acknowledges no entry.

use super::Replica;
use crate::wire::{Answer, ELECTING};
use bytes::Bytes;
use raft::StateRole;
use raft::eraftpb::{Message, MessageType};
use runtime::rpc::flow::BACKLOG_MAX;
use runtime::time::Instant;
use std::time::Duration;

/// A follower on a drive that stands still falls silent after this. If a majority does, their leader steps down within 2 s more.
const STALLED_WAIT: Duration = Duration::from_secs(3);
/// The most ticks that a candidate adds to its timeout. Its own drive may have hung, which says nothing about those of the voters.
pub(super) const VOTE_TICKS_MAX: usize = 20;

/// Whether the log of a replica gets on.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum LogCondition {
    /// However slowly.
    #[default]
    Working,
    /// Its drive stands still.
    Stalled,
    /// Its records wait for room.
    Full,
}

#[derive(Default)]
pub(crate) struct LogWait {
    /// The driver sets it before each tick.
    pub condition: LogCondition,
    /// The number of the latest ready with a new term or vote.
    pub voted_in: u64,
    /// The number of the oldest waiting ready, and when a tick first saw it as that.
    oldest: Option<(u64, Instant)>,
    /// The ticks that its own vote took to become durable, less those that it has since waited for other votes.
    vote_ticks: usize,
}

impl Replica {
    /// Count a tick. True if the election timeout must not advance, because votes are being synced.
    ///
    /// A candidate's requests leave only when its own vote is durable. If it timed out before, they would depose the leader for an
    /// election whose answers it ignores. The voters then sync too, so it allows them as long as it needed itself.
    pub(super) fn tick_vote_wait(&mut self) -> bool {
        let is_syncing = self.waiting.front().is_some_and(|ready| ready.number <= self.log_wait.voted_in);
        if is_syncing && self.leader().is_none() {
            self.log_wait.vote_ticks = VOTE_TICKS_MAX.min(self.log_wait.vote_ticks + 1);
            return true;
        }
        let waits = self.raw.raft.state == StateRole::Candidate && self.log_wait.vote_ticks > 0;
        self.log_wait.vote_ticks = if waits { self.log_wait.vote_ticks - 1 } else { 0 };
        waits
    }

    /// The answer to a request that needs a leader. It says [`ELECTING`] while this replica waits for votes to be synced.
    ///
    /// A minority that is cut off fails its pre-votes, and so syncs no vote. Its clients still learn of the outage in time.
    pub(super) fn redirect(&self) -> (Answer, Bytes) {
        let leader = self.leader();
        // No ticks are counted during a switch to a snapshot.
        let waits_for_votes = self.log_wait.vote_ticks > 0 && !self.takes_snapshot();
        let is_electing = leader.is_none() && waits_for_votes && self.log_wait.condition == LogCondition::Working;
        (Answer::NotLeader { leader }, if is_electing { Bytes::from_static(ELECTING) } else { Bytes::new() })
    }

    /// Take the answers to heartbeats that wait behind entries. Called at each tick.
    pub(crate) fn take_heartbeat_answers(&mut self, now: Instant) -> Vec<Message> {
        let Some(number) = self.waiting.front().map(|ready| ready.number) else { return Vec::new() };
        self.log_wait.oldest.take_if(|(oldest, _)| *oldest != number);
        let waited = now.saturating_duration_since(self.log_wait.oldest.get_or_insert((number, now)).1);
        let is_hung = waited >= BACKLOG_MAX || (waited >= STALLED_WAIT && self.log_wait.condition == LogCondition::Stalled);
        if is_hung || number <= self.log_wait.voted_in || self.takes_snapshot() {
            return Vec::new();
        }
        let is_answer = |message: &mut Message| message.get_msg_type() == MessageType::MsgHeartbeatResponse;
        self.waiting.iter_mut().flat_map(|ready| ready.messages.extract_if(.., is_answer)).collect()
    }
}
