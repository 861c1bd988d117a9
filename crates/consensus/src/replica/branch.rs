//! A replica's part in keeping its group on one [branch](crate::history): it signs its terms, and screens leaders and candidates.
//!
//! Their messages carry the id of their last signature. Nearly always that shows the same branch, and costs no round trip. Otherwise the
//! replica holds the message back, and asks the sender to compare their logs.
//!
//! Always holds: a replica neither follows nor votes for a peer with a history that lacks its last committed entry.

use super::Replica;
use crate::election::Election;
use crate::history::{Comparison, History, LogPosition, Signature, UNSIGNED};
use crate::members::MEMBERS_MAX;
use crate::wire::Note;
use bytes::Bytes;
use protocol::ReplicaId;
use raft::Storage;
use raft::eraftpb::MessageType::{
    MsgAppend, MsgHeartbeat, MsgRequestPreVote, MsgRequestPreVoteResponse, MsgRequestVote, MsgRequestVoteResponse, MsgSnapshot,
};
use raft::eraftpb::{Entry, Message};
use std::collections::BTreeMap;

/// What waits for a peer's comparison.
pub(crate) enum HeldStep {
    Follow(Box<Message>),
    Vote(Box<Message>),
    /// The peer says that this replica has left the group.
    Leave,
}

#[derive(Default)]
pub(crate) struct Screening {
    /// The last term that this replica signed.
    signed_term: u64,
    /// The signature of the last leader that passed.
    pub passed_id: u64,
    /// For each peer that was asked: the signature that it showed, and its latest step.
    held: BTreeMap<ReplicaId, (u64, HeldStep)>,
    /// It has led or followed since it started.
    pub has_had_leader: bool,
    /// A candidate of another branch was logged.
    pub has_warned: bool,
}

impl Screening {
    pub(crate) fn release(&mut self, peer: ReplicaId, id: u64) -> Option<HeldStep> {
        self.held.get(&peer).filter(|(shown, _)| *shown == id)?;
        self.held.remove(&peer).map(|(_, step)| step)
    }
}

fn is_of_leader(message: &Message) -> bool {
    matches!(message.get_msg_type(), MsgAppend | MsgHeartbeat | MsgSnapshot)
}

fn is_of_candidate(message: &Message) -> bool {
    matches!(message.get_msg_type(), MsgRequestPreVote | MsgRequestVote)
}

fn is_vote(message: &Message) -> bool {
    matches!(message.get_msg_type(), MsgRequestPreVoteResponse | MsgRequestVoteResponse)
}

impl Replica {
    fn history(&self) -> &History {
        &self.raw.store().history
    }

    /// Whether it has a history, and hears no leader that would screen it.
    pub(crate) fn may_be_left_behind(&self) -> bool {
        self.history().last_id() != UNSIGNED && self.heard_leader().is_none()
    }

    /// The log may show that before the state does.
    pub(crate) fn keeps_history(&self) -> bool {
        self.history().last_id() != UNSIGNED || self.machine.keeps_history(self.members.machine)
    }

    /// A new leader signs the empty entry that Raft has appended, before it is stored or sent. So an election takes no further sync. If
    /// the history begins within its term, it appends an entry.
    pub(super) fn sign_term(&mut self) {
        let term = self.raw.raft.term;
        if !self.leads() || self.screening.signed_term == term || !self.keeps_history() {
            return;
        }
        let data = Bytes::from(Signature::encode(Election::new(runtime::time::wall_ms(), runtime::entropy::u64())));
        let is_first = |entry: &&mut Entry| entry.term == term && entry.data.is_empty();
        let raft = &mut self.raw.raft;
        if let Some(first) = raft.raft_log.unstable.entries.iter_mut().find(is_first) {
            first.data = data.clone();
            raft.raft_log.unstable.entries_size += data.len();
            raft.msgs.iter_mut().flat_map(|message| message.entries.iter_mut()).filter(is_first).for_each(|sent| sent.data = data.clone());
        } else if self.raw.propose(Vec::new(), data.to_vec()).is_err() {
            return;
        }
        self.screening.signed_term = term;
    }

    /// An only voter leads before its term is durable. After a crash it leads in that term again, so no learner may have its entries.
    pub(crate) fn may_repeat_its_term(&self) -> bool {
        self.leads() && self.votes_alone() && !self.raw.raft.commit_to_current_term()
    }

    /// Show the last signature in an outgoing message. An append that begins before it also shows the one that it follows. The answer
    /// to a candidate shows that of its commit index.
    pub(crate) fn show_signature(&self, message: &mut Message) {
        if is_vote(message) {
            message.priority = self.history().id_at(message.commit).cast_signed();
        } else if is_of_leader(message) || is_of_candidate(message) {
            let (last, followed) = (self.history().last_id(), self.history().id_at(message.index));
            message.priority = last.cast_signed();
            if message.get_msg_type() == MsgAppend && followed != last {
                message.context = Bytes::copy_from_slice(&followed.to_le_bytes());
            }
        }
    }

    /// Return the message if Raft may see it now. Otherwise hold it back, and return the question for its sender.
    pub(crate) fn screen(&mut self, mut message: Message) -> Result<Message, Box<Note>> {
        let (id, own) = (std::mem::take(&mut message.priority).cast_unsigned(), self.history().last_id());
        let (log, from) = (&self.raw.raft.raft_log, ReplicaId(message.from));
        // Raft takes a commit index from the messages of an election if term and index match, even from another branch.
        let is_rival =
            if is_vote(&message) { id != self.history().id_at(message.commit) } else { id != own && message.log_term == log.last_term() };
        if id != UNSIGNED && own != UNSIGNED && is_rival {
            message.commit_term = 0;
        }
        let raft_refuses =
            message.term < self.raw.raft.term || (is_of_candidate(&message) && !log.is_up_to_date(message.index, message.log_term));
        if id == UNSIGNED || id == own || raft_refuses || is_vote(&message) || log.last_index() == 0 {
            return Ok(message);
        }
        if !is_of_leader(&message) {
            return Err(Box::new(self.hold(from, id, HeldStep::Vote(Box::new(message)))));
        }
        let continues = message.get_msg_type() == MsgAppend && message.index >= log.committed && message.context[..] == own.to_le_bytes();
        // Without signatures only the term shows that.
        let continues = continues && (own != UNSIGNED || log.match_term(message.index, message.log_term));
        if continues || id == self.screening.passed_id {
            self.screening.passed_id = id;
            return Ok(message);
        }
        // No budget counts them here. The leader sends them again.
        drop(message.take_entries());
        Err(Box::new(self.hold(from, id, HeldStep::Follow(Box::new(message)))))
    }

    /// Hold `step` back, and return the question for `peer`. If the question or its answer is lost, the peer repeats the step.
    pub(crate) fn hold(&mut self, peer: ReplicaId, id: u64, step: HeldStep) -> Note {
        runtime::probe!("consensus-histories-compared");
        if self.screening.held.len() >= MEMBERS_MAX {
            self.screening.held.pop_first();
        }
        self.screening.held.insert(peer, (id, step));
        self.question(peer, id)
    }

    /// `id` is the signature that `peer` has shown. Without one, only a leader answers that the logs have diverged.
    pub(crate) fn question(&self, peer: ReplicaId, id: u64) -> Note {
        let (recovery_number, position) = (self.members.recovery_number(), Box::new(self.position()));
        Note::Compare { group: self.key.group, to: peer, from: self.key.replica, id, recovery_number, position }
    }

    /// `None` if the question is about a signature that is no longer the last one here.
    pub(crate) fn compare_with(&self, id: u64, recovery_number: u64, peer: &LogPosition) -> Option<Comparison> {
        let (store, own) = (self.raw.store(), self.position());
        if id != UNSIGNED && id != store.history.last_id() {
            return None;
        }
        // This also finds branches that are older than the history.
        let has_other_entry = peer.index <= own.index && store.term(peer.index).is_ok_and(|term| term != peer.term);
        let comparison = if has_other_entry { Comparison::Diverged } else { store.history.compare(&own, store.last(), peer) };
        let speaks_for_group = self.leads() && own.term == self.raw.raft.term && (self.is_spread() || own.term >= peer.term);
        // Replicas from before a recovery are left to its own rules.
        let may_prove = recovery_number == self.members.recovery_number() && (id != UNSIGNED || speaks_for_group);
        Some(if comparison == Comparison::Diverged && !may_prove { Comparison::Lacks } else { comparison })
    }

    /// A leader steps down for a peer that has committed in a later `term`, and returns true. The next one can prove that the peer has
    /// diverged, even if the group is idle. Raft does the same, but not for a peer on whose branch this leader has left.
    pub(crate) fn yield_to_term(&mut self, recovery_number: u64, term: u64) -> bool {
        let yields = self.leads() && term > self.raw.raft.term && self.is_spread() && recovery_number == self.members.recovery_number();
        if yields {
            runtime::probe!("consensus-leader-yielded-to-a-question");
            self.raw.raft.become_follower(term, raft::INVALID_ID);
        }
        yields
    }

    /// Whether several nodes have voters. An old copy of a node that had all elects itself, so only its term can show that it is the group.
    fn is_spread(&self) -> bool {
        self.members.voters.array_windows().any(|[one, next]| one.node != next.node)
    }

    /// By the store alone: Raft's commit index may refer to entries that have not reached it.
    fn position(&self) -> LogPosition {
        let store = self.raw.store();
        let index = store.hard.commit.clamp(store.start.index, store.last());
        store.history.position(store.term(index).expect("the index is within the log"), index)
    }

    /// Itself if it leads, or the leader that it has just heard.
    pub(crate) fn heard_leader(&self) -> Option<ReplicaId> {
        self.leader().filter(|_| self.raw.raft.election_elapsed < self.raw.raft.election_timeout())
    }
}
