//! The messages that a leader under load leaves out. Raft is safe under any loss of messages, so only delays are at stake.
//!
//! - Only the first commit of a tick is announced at once. Later ones travel with the next entries, or with a read index.
//! - The first read of a tick asks all followers. Later ones ask the quorum that answered it first.
//!
//! Always holds: the next tick sends all that was left out and still matters. The heartbeats of a tick go to all followers.

use super::Replica;
use bytes::Bytes;
use protocol::ReplicaId;
use raft::eraftpb::{Message, MessageType};

/// What happened since the last tick.
#[derive(Default)]
pub(super) struct Fanout {
    /// The last commit index that was announced.
    announced: u64,
    defers_commits: bool,
    /// The context of the first read.
    first_read: Option<Bytes>,
    /// The followers that confirmed it, until they made a quorum.
    fastest: Vec<u64>,
}

impl Replica {
    /// Drop from a leader's `messages` the confirmations of reads that no quorum needs, and defer further commits after the first.
    pub(crate) fn limit_fanout(&mut self, messages: &mut Vec<Message>) {
        if !self.leads() {
            return;
        }
        let committed = self.raw.raft.raft_log.committed;
        if !self.fanout.defers_commits && committed > self.fanout.announced {
            (self.fanout.announced, self.fanout.defers_commits) = (committed, true);
            // Raft still announces a change of members at once.
            self.raw.skip_bcast_commit(true);
        }
        let is_read = |message: &Message| message.get_msg_type() == MessageType::MsgHeartbeat && !message.context.is_empty();
        let Some(read) = messages.iter().find(|message| is_read(message)) else { return };
        self.fanout.first_read.get_or_insert_with(|| read.context.clone());
        // A follower that is writing entries answers only after its sync, and another drive may be faster.
        let last = self.raw.raft.raft_log.last_index();
        let is_idle = |id: &u64| self.raw.raft.prs().get(*id).is_some_and(|progress| progress.matched == last);
        if self.fastest_make_quorum() && self.fanout.fastest.iter().all(is_idle) {
            messages.retain(|message| !is_read(message) || self.fanout.fastest.contains(&message.to));
        }
    }

    /// Note the sender of `message` if it is among the first to confirm the first read.
    pub(crate) fn note_confirmation(&mut self, message: &Message) {
        if self.fanout.first_read.as_ref() == Some(&message.context)
            && self.members.has_vote(ReplicaId(message.from))
            && !self.fanout.fastest.contains(&message.from)
            && !self.fastest_make_quorum()
        {
            self.fanout.fastest.push(message.from);
        }
    }

    /// Have Raft send what was left out, and start over.
    pub(crate) fn flush_fanout(&mut self) {
        let committed = self.raw.raft.raft_log.committed;
        // Only then can a follower have been left out. A closing driver flushes at every turn, so asking again after the answer of a
        // minority would never end.
        let has_limited_reads = self.fastest_make_quorum();
        let before = std::mem::replace(&mut self.fanout, Fanout { announced: committed, ..Fanout::default() });
        self.raw.skip_bcast_commit(false);
        if self.leads() && before.defers_commits && committed > before.announced {
            self.raw.raft.bcast_append();
        }
        if has_limited_reads && self.raw.raft.pending_read_count() > 0 {
            self.raw.ping();
        }
    }

    fn fastest_make_quorum(&self) -> bool {
        self.raw.raft.prs().has_quorum(&self.fanout.fastest.iter().copied().chain([self.key.replica.0]).collect())
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
pub(super) mod tests {
    use super::*;
    use crate::replica::Query;
    use crate::replica::tests::lonely_leader;
    use runtime::sync::oneshot;
    use runtime::time::now;

    /// What a driver would send, on a drive that syncs at once.
    pub(crate) fn turn(leader: &mut Replica) -> Vec<Message> {
        let mut messages = Vec::new();
        while leader.poll_ready() {
            let mut ready = leader.raw.ready();
            messages.extend(ready.take_messages());
            for state in ready.take_read_states() {
                leader.reads.confirm(&state.request_ctx, state.index);
            }
            leader.raw.mut_store().append(&ready.take_entries());
            let number = ready.number();
            leader.raw.advance_append_async(ready);
            leader.raw.on_persist_ready(number);
        }
        leader.limit_fanout(&mut messages);
        messages
    }

    pub(crate) fn response(leader: &Replica, msg_type: MessageType, from: u64) -> Message {
        Message { msg_type, from, to: 1, term: leader.raw.raft.term, index: leader.raw.raft.raft_log.last_index(), ..Message::default() }
    }

    /// Append a command that these followers acknowledge. Returns what the leader sends afterwards.
    pub(crate) fn commit(leader: &mut Replica, followers: &[u64]) -> Vec<Message> {
        let (waiter, _caller) = oneshot::channel();
        leader.propose(vec![1], waiter);
        turn(leader);
        for from in followers {
            let message = response(leader, MessageType::MsgAppendResponse, *from);
            leader.raw.step(message).unwrap();
        }
        turn(leader)
    }

    fn read(leader: &mut Replica) -> Vec<Message> {
        let (waiter, _caller) = oneshot::channel();
        leader.read(Query { query: Bytes::new(), since: now(), waiter });
        turn(leader)
    }

    fn confirm(leader: &mut Replica, from: u64, asked: &Message) {
        let message = Message { context: asked.context.clone(), ..response(leader, MessageType::MsgHeartbeatResponse, from) };
        leader.note_confirmation(&message);
        leader.raw.step(message).unwrap();
    }

    pub(crate) fn settled_leader() -> Replica {
        let mut leader = lonely_leader();
        commit(&mut leader, &[2, 3]);
        leader.flush_fanout();
        leader
    }

    #[test]
    fn the_first_commit_of_a_tick_is_announced_at_once_and_the_last_by_the_next_tick() {
        let mut leader = settled_leader();
        assert_eq!([(); 3].map(|()| commit(&mut leader, &[2, 3]).len()), [2, 0, 0]);
        leader.tick(now());
        let announced: Vec<u64> = turn(&mut leader).iter().map(|message| message.commit).collect();
        assert_eq!(announced, [leader.raw.raft.raft_log.last_index(); 2]);
        leader.tick(now());
        assert!(turn(&mut leader).is_empty());
    }

    #[test]
    fn reads_ask_the_fastest_quorum_and_all_again_if_it_is_silent_or_writing() {
        let mut leader = settled_leader();
        let recipients = |messages: Vec<Message>| messages.iter().map(|message| message.to).collect::<Vec<_>>();
        let first = read(&mut leader);
        confirm(&mut leader, 3, &first[0]);
        confirm(&mut leader, 2, &first[0]);
        assert_eq!(recipients(read(&mut leader)), [3]);
        assert_eq!(leader.reads.take_answerable(u64::MAX).len(), 1);
        leader.tick(now());
        let again = turn(&mut leader);
        assert_eq!((first.len(), again.len()), (2, 2));
        confirm(&mut leader, 2, &again[0]);
        assert_eq!(recipients(read(&mut leader)), [2]);
        assert_eq!(leader.reads.take_answerable(u64::MAX).len(), 1);
        commit(&mut leader, &[3]);
        assert_eq!(read(&mut leader).len(), 2);
    }

    #[test]
    fn a_read_that_only_a_minority_confirms_is_not_repeated_by_a_flush() {
        let mut leader = settled_leader();
        leader.raw.apply_conf_change(&raft::eraftpb::ConfChange { node_id: 4, ..Default::default() }).unwrap();
        turn(&mut leader);
        let asked = read(&mut leader);
        confirm(&mut leader, 2, &asked[0]);
        leader.flush_fanout();
        assert_eq!(leader.raw.raft.pending_read_count(), 1);
        assert!(turn(&mut leader).is_empty());
    }

    #[test]
    fn a_query_behind_the_limit_of_read_indexes_is_issued_by_the_turn_that_confirms_them() {
        let mut leader = settled_leader();
        let asked: Vec<Message> = std::iter::from_fn(|| read(&mut leader).pop()).collect();
        let (waiter, _caller) = oneshot::channel();
        leader.read(Query { query: Bytes::new(), since: now(), waiter });
        confirm(&mut leader, 2, asked.last().unwrap());
        assert!(!turn(&mut leader).is_empty());
    }
}
