//! A replica's part in membership changes: proposing them, finishing an exchange of voters, and passing applied changes to Raft.
//!
//! Always holds: one change is under way at a time, and Raft's configuration equals the applied one.

use super::{Replica, Waiter};
use crate::members::{Change, MEMBERS_MAX, Members};
use crate::place::ReplicaPlace;
use crate::wire::Answer;
use bytes::Bytes;
use protocol::{NodeId, ReplicaId, wire};
use raft::eraftpb::{Entry, EntryType};
use raft::{Progress, ProgressState};
use runtime::sync::oneshot;

/// Committed entries that a learner may lack when it is made a voter.
const CAUGHT_UP_ENTRIES: u64 = 128;
/// Ticks in which a leader that will not stay a voter tries to hand leadership over.
const HANDOVER_TICKS: u64 = 30;

impl Replica {
    /// Propose a change of the members; the waiter is told what they are when it is applied.
    pub(crate) fn propose_change(&mut self, change: Change, waiter: Waiter) {
        let answer = |answer: Answer, waiter: Waiter| {
            let _ = waiter.send((answer, Bytes::new()));
        };
        if !self.leads() {
            return answer(Answer::NotLeader { leader: self.leader() }, waiter);
        }
        if self.raw.raft.lead_transferee.is_some() {
            return answer(Answer::Dropped, waiter);
        }
        // One change at a time: each is checked against the result of the previous one. A new leader first applies the log that it
        // inherited. Waiting commands are no reason to refuse: a leader must be able to finish an exchange under load.
        if self.raw.raft.has_pending_conf() {
            return answer(Answer::Behind, waiter);
        }
        let mut then = self.members.clone();
        match then.take(change) {
            Ok(true) => {}
            told => {
                let told = told.map(|_| &self.members);
                let _ = waiter.send((Answer::Reply, wire::encode(&told).into()));
                return;
            }
        }
        if let Change::Exchange { enters, .. } | Change::Enter(enters) = change
            && !self.may_enter(enters, &then)
        {
            return answer(Answer::Behind, waiter);
        }
        if matches!(change, Change::Dismiss { .. }) && !self.hears_a_majority(&then) {
            return answer(Answer::Behind, waiter);
        }
        // What Raft does with a proposal, but without protobuf in the entry: nothing in a log or on the wire is parsed as such.
        let index = self.raw.raft.raft_log.last_index() + 1;
        let mut entry = Entry::default();
        entry.set_entry_type(EntryType::EntryConfChangeV2);
        entry.data = change.encode().into();
        if !self.raw.raft.append_entry(&mut [entry]) {
            return answer(Answer::Busy, waiter);
        }
        self.raw.raft.pending_conf_index = index;
        self.raw.raft.bcast_append();
        self.proposals.insert(index, self.raw.raft.term, None, waiter, runtime::time::now());
    }

    /// Whether the learner has acknowledged most of the log to this leader, and a majority of the new voters is active.
    fn may_enter(&self, enters: ReplicaId, then: &Members) -> bool {
        let progress = self.raw.raft.prs();
        let committed = self.raw.raft.raft_log.committed;
        // Before a new learner has ever answered, Raft counts it as active, and in a short log as caught up.
        let answered = |one: &Progress| one.matched > 0 && one.state != ProgressState::Snapshot;
        let caught_up = progress.get(enters.0).is_some_and(|one| answered(one) && one.matched + CAUGHT_UP_ENTRIES >= committed);
        caught_up && self.hears(enters) && self.hears_a_majority(then)
    }

    fn hears(&self, replica: ReplicaId) -> bool {
        replica == self.key.replica || self.raw.raft.prs().get(replica.0).is_some_and(|one| one.recent_active)
    }

    fn hears_a_majority(&self, members: &Members) -> bool {
        members.voters.iter().filter(|voter| self.hears(voter.replica)).count() > members.voters.len() / 2
    }

    /// On each tick, the leader advances an unfinished exchange of voters, even one that another leader began. A leader that will not stay
    /// a voter first tries to hand leadership over.
    pub(crate) fn finish_exchange(&mut self) {
        let Some(step) = self.members.next_step().filter(|_| self.leads()) else {
            self.joint_ticks = 0;
            return;
        };
        if self.raw.raft.has_pending_conf() {
            return;
        }
        self.joint_ticks += 1;
        if !self.members.is_voter(self.key.replica) && self.joint_ticks < HANDOVER_TICKS {
            if self.raw.raft.lead_transferee.is_none()
                && let Some(successor) = self.successor()
            {
                self.raw.transfer_leader(successor);
            }
            return;
        }
        runtime::probe!("consensus-joint-configuration-left-by-its-leader");
        let (waiter, _) = oneshot::channel();
        self.propose_change(step, waiter);
    }

    /// Let Raft follow changes that were applied. True if this replica left its group for good.
    pub(crate) fn follow(&mut self, changes: Vec<(Change, Members)>) -> bool {
        for (change, members) in changes {
            if let Some(change) = change.to_raft() {
                self.raw.apply_conf_change(&change).expect("Raft takes every step that the members took");
            }
            let conf = self.raw.raft.prs().conf().to_conf_state();
            assert!(members.is_as(&conf), "{}: Raft is at {conf:?}, the state at {members:?}", self.key);
            self.members = members;
        }
        if self.leads() && !self.members.has_vote(self.key.replica) {
            // Raft leaves it to us.
            let term = self.raw.raft.term;
            self.raw.raft.become_follower(term, raft::INVALID_ID);
        }
        self.met.retain(|replica, _| *replica > self.members.last);
        self.members.is_gone(self.key.replica)
    }

    /// Whether it is neither voter nor learner in its own configuration: it is new, or it left.
    pub(crate) fn is_outside(&self) -> bool {
        !self.members.has_vote(self.key.replica) && !self.members.is_learner(self.key.replica)
    }

    /// Whether it may have left its group unawares, because no leader sends it entries. A voter would find out by standing for election; a
    /// learner never stands.
    pub(crate) fn may_have_left(&self) -> bool {
        let raft = &self.raw.raft;
        let silence = !self.leads() && raft.election_elapsed >= raft.election_timeout();
        self.is_outside() || (self.members.is_learner(self.key.replica) && silence)
    }

    /// Whether it is the only voter.
    pub(crate) fn votes_alone(&self) -> bool {
        let alone = |voters: &[ReplicaPlace]| voters.iter().all(|voter| voter.replica == self.key.replica);
        self.members.voters.len() == 1 && alone(&self.members.voters) && alone(&self.members.outgoing)
    }

    /// A message of `from` came from `node`. False if the configuration has `from` on another node. The node of an unknown sender is
    /// remembered: a lagging replica may not know its leader yet.
    pub(crate) fn meet(&mut self, from: ReplicaId, node: NodeId) -> bool {
        if let Some(known) = self.members.place(from) {
            return known.node == node;
        }
        if self.met.len() >= MEMBERS_MAX && !self.met.contains_key(&from) {
            self.met.pop_first();
        }
        self.met.insert(from, node);
        true
    }

    /// Where a replica of the group is.
    pub(crate) fn node_of(&self, replica: ReplicaId) -> Option<NodeId> {
        self.members.place(replica).map(|place| place.node).or_else(|| self.met.get(&replica).copied())
    }
}
