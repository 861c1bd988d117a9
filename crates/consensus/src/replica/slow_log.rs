//! A follower whose log is slow still answers heartbeats. Otherwise a long sync on a majority would hold up reads and depose the leader,
//! and no successor would be faster.
//!
//! Always holds: an answer leaves early only if its term is durable. It acknowledges no entry.

use super::Replica;
use raft::eraftpb::{Message, MessageType};
use runtime::rpc::flow::BACKLOG_MAX;
use runtime::time::Instant;
use std::time::Duration;

/// A follower on a drive that stands still falls silent after this. If a majority does, their leader steps down within 2 s more.
const STALLED_WAIT: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(crate) struct LogWait {
    /// The number of the latest ready with a new term or vote.
    pub voted_in: u64,
    /// The number of the oldest waiting ready, and when a tick first saw it as that.
    oldest: Option<(u64, Instant)>,
}

impl Replica {
    /// Take the answers to heartbeats that wait behind entries. Called at each tick; `is_stalled` says whether the drive stands still.
    pub(crate) fn take_heartbeat_answers(&mut self, now: Instant, is_stalled: impl Fn() -> bool) -> Vec<Message> {
        let Some(number) = self.waiting.front().map(|ready| ready.number) else { return Vec::new() };
        self.log_wait.oldest.take_if(|(oldest, _)| *oldest != number);
        let waited = now.saturating_duration_since(self.log_wait.oldest.get_or_insert((number, now)).1);
        let is_hung = waited >= BACKLOG_MAX || (waited >= STALLED_WAIT && is_stalled());
        if is_hung || number <= self.log_wait.voted_in || self.takes_snapshot() {
            return Vec::new();
        }
        let is_answer = |message: &mut Message| message.get_msg_type() == MessageType::MsgHeartbeatResponse;
        self.waiting.iter_mut().flat_map(|ready| ready.messages.extract_if(.., is_answer)).collect()
    }
}
