//! What a replica takes, and when it waits.

use super::drive_lag::{LAG_MIN, PERIOD};
use super::handover::HANDOVER_PAUSE;
use super::slow_log::VOTE_TICKS_MAX;
use super::*;
use crate::log::tests::MemoryDisk;
use crate::members::{Change, MEMBERS_MAX};
use crate::place::GroupSpec;
use crate::rows::{Rows, RowsMut};
use crate::state::Meta;
use protocol::GroupId;
use runtime::disk::Disk;

struct Machine;

impl StateMachine for Machine {
    fn apply(&self, _: &mut RowsMut<'_>, _: &[u8]) -> Vec<u8> {
        Vec::new()
    }

    fn after_recovery(&self, _: &mut RowsMut<'_>) {}

    fn query(&self, _: &Rows<'_>, _: &[u8]) -> Vec<u8> {
        Vec::new()
    }
}

/// One of three voters, whose state hash was `marks` at those indexes.
fn voter(marks: &[(u64, u64)]) -> Replica {
    voter_in(marks, &Budget::new(128 << 20))
}

/// The same, in memory of this `budget`.
fn voter_in(marks: &[(u64, u64)], budget: &Arc<Budget>) -> Replica {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::default());
    let key = Key { group: GroupId(1), replica: ReplicaId(1) };
    let place = |id| ReplicaPlace { replica: ReplicaId(id), node: NodeId(id), drive: DriveId(id) };
    let members = Members::founding(&GroupSpec { group: key.group, voters: (1..=3).map(place).collect() });
    let meta = Meta { key, applied: 0, term: 0, members, state_hash: 0, marks: marks.to_vec() };
    let state = State::create(&disk, "raft/state", 1 << 20, 1024, meta).unwrap();
    let (hard, start, entries) = (Hard::default(), Start::default(), Vec::new());
    let opened = ReplicaParts { key, machine: Arc::new(Machine), state, file: 1, hard, start, entries };
    Replica::new(opened, &Settings::default(), budget).unwrap()
}

/// The leader of three voters whose followers do not answer.
pub(super) fn lonely_leader() -> Replica {
    let mut replica = voter(&[]);
    replica.raw.raft.become_candidate();
    replica.raw.raft.become_leader();
    replica
}

fn outcome(wait: &mut oneshot::Receiver<(Answer, Bytes)>) -> Option<Answer> {
    wait.try_recv().ok().map(|(answer, _)| answer)
}

/// What is answered to a change when commands of `bytes` were proposed until the group was busy.
fn change_under_load(bytes: usize) -> Option<Answer> {
    let mut replica = lonely_leader();
    let mut waits = Vec::new();
    loop {
        let (waiter, mut wait) = oneshot::channel();
        replica.propose(vec![1; bytes], waiter);
        match outcome(&mut wait) {
            None => waits.push(wait),
            Some(answer) => {
                assert_eq!(answer, Answer::Busy);
                break;
            }
        }
    }
    assert!(waits.len() > 10);
    let place = ReplicaPlace { replica: ReplicaId(4), node: NodeId(4), drive: DriveId(4) };
    let (waiter, mut wait) = oneshot::channel();
    replica.propose_change(Change::AddLearner(place), waiter);
    outcome(&mut wait)
}

#[test]
fn a_group_that_is_busy_with_commands_still_takes_a_change() {
    // By their number, and by their bytes.
    assert_eq!(change_under_load(1), None);
    assert_eq!(change_under_load(1 << 20), None);
}

#[test]
fn raft_stands_still_while_a_snapshot_is_switched_to() {
    let offered = || {
        let mut replica = voter(&[]);
        let mut message = Message::default();
        message.set_msg_type(raft::eraftpb::MessageType::MsgSnapshot);
        (message.from, message.to, message.term) = (2, 1, 3);
        let metadata = message.mut_snapshot().mut_metadata();
        (metadata.index, metadata.term) = (9, 3);
        metadata.set_conf_state(replica.members.to_raft());
        replica.raw.step(message).unwrap();
        let ready = replica.raw.ready();
        assert!(!ready.snapshot().is_empty());
        let start = Start { index: 9, term: 3 };
        replica.raw.mut_store().reset(start);
        let number = ready.number();
        replica.raw.advance_append_async(ready);
        // Of what it had been durable nothing is in its log any more.
        assert_eq!(replica.status(DriveId(1)).persisted, None);
        (replica, SnapshotSwitch { number, start, hard: None, entries: Vec::new(), messages: Vec::new(), fetched: None })
    };
    let (mut replica, switching) = offered();
    replica.incoming.switching = Some(switching);
    let now = runtime::time::now();
    (0..100).for_each(|_| assert!(!replica.tick(now)));
    replica.incoming.switching = None;
    replica.waiting.push_back(PendingReady { number: 1, batch: 1, messages: Vec::new(), snapshot: Some(9) });
    (0..100).for_each(|_| assert!(!replica.tick(now)));
    assert_eq!(replica.raw.raft.state, StateRole::Follower);
    // That this is needed: if it fails, raft-rs has learned to bear it.
    let (mut replica, _) = offered();
    let ticks = std::panic::AssertUnwindSafe(|| (0..100).for_each(|_| _ = replica.raw.tick()));
    assert!(std::panic::catch_unwind(ticks).is_err());
}

/// A leader whose entries all others have, and its own drive not yet. That stands still.
fn outrun_leader() -> Replica {
    let mut replica = lonely_leader();
    replica.log_wait.condition = LogCondition::Stalled;
    let mut ready = replica.raw.ready();
    let entries = ready.take_entries();
    replica.raw.mut_store().append(&entries);
    replica.raw.advance_append_async(ready);
    for peer in [2, 3] {
        let mut message = Message::default();
        message.set_msg_type(raft::eraftpb::MessageType::MsgAppendResponse);
        (message.from, message.to, message.term, message.index) = (peer, 1, replica.raw.raft.term, entries.last().unwrap().index);
        replica.raw.step(message).unwrap();
    }
    replica
}

#[test]
fn a_leader_that_stops_hands_over_and_waits_only_for_voters_on_other_nodes() {
    for (nodes, successor) in [([1, 1, 1], None), ([1, 2, 1], Some(2)), ([1, 1, 2], Some(3))] {
        let mut replica = outrun_leader();
        for (voter, node) in replica.members.voters.iter_mut().zip(nodes) {
            voter.node = NodeId(node);
        }
        assert_eq!(replica.may_hand_over_to_another_node(), successor.is_some());
        replica.hand_over_to_another_node();
        assert_eq!(replica.raw.raft.lead_transferee, successor);
    }
}

#[test]
fn a_working_drive_is_not_left_in_the_first_period_of_any_term() {
    let mut replica = outrun_leader();
    replica.log_wait.condition = LogCondition::Working;
    let now = runtime::time::now();
    assert!(!replica.leave_slow_drive(now));
    replica.raw.raft.term += 1;
    assert_eq!([2, 3, 4].map(|halves| replica.leave_slow_drive(now + PERIOD * halves / 2)), [false, false, true]);
}

#[test]
fn a_slow_drive_is_left_once_in_a_while() {
    let mut replica = outrun_leader();
    let now = runtime::time::now();
    replica.tick(now);
    replica.tick(now + LAG_MIN);
    assert!(replica.raw.raft.lead_transferee.is_some());
    replica.raw.raft.lead_transferee = None;
    replica.tick(now + 2 * LAG_MIN);
    assert_eq!(replica.raw.raft.lead_transferee, None, "whoever it was given to may be as slow");
    replica.tick(now + LAG_MIN + HANDOVER_PAUSE);
    assert!(replica.raw.raft.lead_transferee.is_some());
}

#[test]
fn a_slow_drive_is_left_as_soon_as_somebody_is_there_to_lead() {
    let mut replica = outrun_leader();
    let heard = |replica: &mut Replica, lately: bool| {
        for peer in [2, 3] {
            replica.raw.raft.mut_prs().get_mut(peer).unwrap().recent_active = lately;
        }
    };
    let now = runtime::time::now();
    replica.tick(now);
    heard(&mut replica, false);
    replica.tick(now + LAG_MIN);
    assert_eq!(replica.raw.raft.lead_transferee, None, "nobody is heard of");
    heard(&mut replica, true);
    replica.tick(now + 2 * LAG_MIN);
    assert!(replica.raw.raft.lead_transferee.is_some(), "nothing was handed over yet, so there is nothing to pause after");
}

#[test]
fn a_candidate_waits_for_the_sync_of_its_vote_and_as_long_for_those_of_the_voters() {
    for (sync_ticks, added_ticks) in [(0, 0), (7, 7), (100, VOTE_TICKS_MAX)] {
        let mut replica = voter(&[]);
        replica.raw.raft.become_candidate();
        replica.log_wait.voted_in = 1;
        replica.waiting.push_back(PendingReady { number: 1, batch: 1, messages: Vec::new(), snapshot: None });
        let timeout_ticks = replica.raw.raft.randomized_election_timeout();
        let now = runtime::time::now();
        let gives_up = |replica: &mut Replica| {
            replica.tick(now);
            replica.raw.raft.state != StateRole::Candidate
        };
        assert!(!(0..sync_ticks).any(|_| gives_up(&mut replica)), "its requests have not left yet");
        replica.waiting.clear();
        assert_eq!((1..100).find(|_| gives_up(&mut replica)), Some(timeout_ticks + added_ticks));
    }
}

#[test]
fn a_replica_tells_of_an_election_only_while_votes_are_synced_on_a_working_drive() {
    let tells = |replica: &mut Replica| {
        let (waiter, mut command) = oneshot::channel();
        replica.propose(vec![1], waiter);
        let (waiter, mut query) = oneshot::channel();
        replica.read(Query { query: Bytes::new(), since: runtime::time::now(), waiter });
        let (answer, body) = command.try_recv().unwrap();
        assert_eq!(answer, Answer::NotLeader { leader: None });
        assert_eq!(query.try_recv().unwrap(), (answer, body.clone()));
        body == b"electing"[..]
    };
    let mut replica = voter(&[]);
    let now = runtime::time::now();
    (0..50).for_each(|_| _ = replica.tick(now));
    assert!(!tells(&mut replica), "no voter answers its pre-votes");
    replica.raw.raft.become_candidate();
    replica.log_wait.voted_in = 1;
    replica.waiting.push_back(PendingReady { number: 1, batch: 1, messages: Vec::new(), snapshot: None });
    for condition in [LogCondition::Stalled, LogCondition::Full, LogCondition::Working] {
        replica.log_wait.condition = condition;
        replica.tick(now);
        assert_eq!(tells(&mut replica), condition == LogCondition::Working);
    }
    replica.waiting.clear();
    assert!(tells(&mut replica), "the voters sync now");
    (0..3).for_each(|_| _ = replica.tick(now));
    assert!(!tells(&mut replica), "they have had as long as it needed itself");
}

#[test]
fn nothing_is_taken_while_no_majority_agrees_on_a_state() {
    let mut replica = voter(&[(1024, 7)]);
    let told = |replica: &mut Replica, hashes: &[(u64, u64)]| {
        replica.agreement.heard.insert(1024, hashes.iter().map(|(from, hash)| (ReplicaId(*from), *hash)).collect());
        (replica.compare(), replica.agreement.disputed)
    };
    assert_eq!(told(&mut replica, &[(2, 7)]), (false, false));
    assert_eq!(told(&mut replica, &[(2, 8)]), (false, true));
    let (waiter, mut wait) = oneshot::channel();
    replica.propose(vec![1], waiter);
    assert_eq!(outcome(&mut wait), Some(Answer::Failed));
    let (waiter, mut wait) = oneshot::channel();
    replica.read(Query { query: Bytes::new(), since: runtime::time::now(), waiter });
    assert_eq!(outcome(&mut wait), Some(Answer::Failed));
    assert_eq!(told(&mut replica, &[(2, 8), (3, 7)]), (false, false), "the third one decides");
    assert!(told(&mut replica, &[(2, 8), (3, 8)]).0, "this one stops");
}

#[test]
fn a_majority_at_a_later_mark_ends_a_dispute_and_the_trouble() {
    let mut replica = voter(&[(1024, 7), (2048, 9), (3072, 11)]);
    let mut told = |from, index, hash| {
        replica.note_hash(ReplicaId(from), index, hash);
        assert!(!replica.compare());
        (replica.agreement.disputed, replica.status(protocol::DriveId(1)).trouble.is_some())
    };
    assert_eq!(told(2, 1024, 8), (true, true));
    assert_eq!(told(3, 2048, 9), (false, false), "a replica with trouble runs none of a leader's services");
    assert_eq!(told(2, 3072, 12), (true, true), "an earlier majority says nothing of a later mark");
}

#[test]
fn a_newer_version_is_reported_to_each_new_leader_at_once_and_raised_once_the_limit_allows() {
    let mut replica = voter(&[]);
    replica.members.machine = 0;
    let reports = |replica: &mut Replica| [(); 2].map(|()| replica.agree_on_version(0).map(|leader| leader.replica.0));
    assert_eq!(reports(&mut replica), [None, None], "it has no leader");
    for (term, leader) in [(1, 2), (2, 3)] {
        replica.raw.raft.become_follower(term, leader);
        assert_eq!(reports(&mut replica), [Some(leader), None]);
    }
    replica.raw.raft.become_candidate();
    replica.raw.raft.become_leader();
    replica.raw.raft.pending_conf_index = 0;
    for (from, limit, is_raised) in [(2, 1, false), (3, 0, false), (3, 1, true)] {
        replica.note_known(ReplicaId(from), 1);
        replica.agree_on_version(limit);
        assert_eq!(replica.raw.raft.has_pending_conf(), is_raised);
    }
}

#[test]
fn a_leader_below_the_floor_logs_one_raise_in_each_term_and_takes_no_command_before_it() {
    let mut replica = voter(&[]);
    replica.members.machine = 0;
    for term in [1, 3] {
        replica.raw.raft.become_follower(term, 2);
        replica.raw.raft.become_candidate();
        // Raft elects only a replica whose log is durable.
        replica.raw.raft.raft_log.persisted = replica.raw.raft.raft_log.last_index();
        replica.raw.raft.become_leader();
        let last = replica.raw.raft.raft_log.last_index();
        replica.raw.raft.pending_conf_index = last;
        assert!(!replica.reach_version_floor(1), "the inherited log may hold a change");
        replica.raw.raft.pending_conf_index = 0;
        assert!(replica.reach_version_floor(1) && replica.reach_version_floor(1), "no member has reported its version");
        assert_eq!(replica.raw.raft.raft_log.last_index(), last + 1);
    }
}

#[test]
fn a_leader_yields_to_a_later_term_unless_a_recovery_lies_between_or_its_node_has_all_voters() {
    for (recovery_number, term, is_alone, yields) in [(0, 3, false, true), (0, 1, false, false), (1, 3, false, false), (0, 3, true, false)]
    {
        let mut replica = lonely_leader();
        replica.members.voters.iter_mut().filter(|_| is_alone).for_each(|voter| voter.node = NodeId(1));
        assert_eq!(replica.yield_to_term(recovery_number, term), yields);
        assert_eq!((replica.leads(), replica.raw.raft.term), (!yields, if yields { term } else { 1 }));
    }
}

#[test]
fn a_command_whose_caller_is_gone_is_not_taken() {
    let mut replica = lonely_leader();
    let last = replica.raw.raft.raft_log.last_index();
    let (waiter, wait) = oneshot::channel();
    drop(wait);
    replica.propose(vec![1], waiter);
    assert_eq!(replica.raw.raft.raft_log.last_index(), last);
}

#[test]
fn nobody_but_members_fills_memory_with_what_is_said() {
    let mut replica = voter(&[(16, 7)]);
    for stranger in 1000..1100 {
        replica.note_known(ReplicaId(stranger), 2);
        replica.note_hash(ReplicaId(stranger), 16, 8);
    }
    assert!(replica.versions.knows.is_empty() && replica.agreement.heard[&16].len() == MEMBERS_MAX);
    assert!(!replica.compare() && !replica.agreement.disputed && !replica.agreement.diverged, "and what strangers say is in nobody's way");
    // Members are heard all the same.
    replica.note_known(ReplicaId(2), 2);
    replica.note_hash(ReplicaId(2), 16, 7);
    assert_eq!((replica.versions.knows.len(), replica.agreement.heard[&16][&ReplicaId(2)]), (1, 7));
    // Nor do they with marks without end.
    for index in 17..100 {
        replica.note_hash(ReplicaId(2), index, 7);
        assert!(!replica.compare());
    }
    assert!(replica.agreement.heard.len() <= 16);
    // A replica that left is forgotten.
    replica.members.voters.retain(|voter| voter.replica != ReplicaId(2));
    replica.note_known(ReplicaId(3), 2);
    assert_eq!(replica.versions.knows.keys().copied().collect::<Vec<_>>(), [ReplicaId(3)]);
}

#[test]
fn a_replica_at_rest_says_its_hash_a_few_times_and_compares_it() {
    let mut replica = voter(&[]);
    let said = |replica: &mut Replica, ticks: u32| (0..ticks).filter_map(|_| replica.tick_rest()).count();
    assert_eq!(said(&mut replica, 1000), 0, "nothing was applied yet");
    replica.state.apply(&Machine, &[entry(1, 1, 0)]).unwrap();
    replica.applied = 1;
    assert_eq!(said(&mut replica, 63), 0);
    assert_eq!(replica.tick_rest(), Some((1, replica.state.meta().state_hash)));
    assert_eq!((said(&mut replica, 63), said(&mut replica, 1), said(&mut replica, 5000)), (0, 1, 3));
    let hash = replica.state.meta().state_hash;
    replica.note_hash(ReplicaId(2), 1, hash);
    assert!(!replica.compare());
    // What was said of this rest counts until the next one, that of indexes without hash does not.
    replica.state.apply(&Machine, &[entry(2, 1, 0), entry(3, 1, 0)]).unwrap();
    replica.applied = 3;
    replica.note_hash(ReplicaId(2), 2, 9);
    assert!(!replica.compare() && !replica.agreement.diverged);
    assert_eq!(replica.agreement.heard.keys().copied().collect::<Vec<_>>(), [1]);
    // A majority has another state.
    assert_eq!(said(&mut replica, 64), 1);
    replica.note_hash(ReplicaId(2), 3, 9);
    assert!(!replica.compare() && replica.agreement.disputed, "one each");
    replica.note_hash(ReplicaId(3), 3, 9);
    assert!(replica.compare());
}

/// A follower of replica 2, which leads in term 3, with entries of `bytes` each behind nothing, of these terms.
fn follower(budget: &Arc<Budget>, terms: &[u64], bytes: usize) -> Replica {
    let mut replica = voter_in(&[], budget);
    let entries: Vec<Entry> = (1..).zip(terms).map(|(index, term)| entry(index, *term, bytes)).collect();
    let mut append = Message::default();
    append.set_msg_type(raft::eraftpb::MessageType::MsgAppend);
    (append.from, append.to, append.term) = (2, 1, 3);
    append.set_entries(entries.into());
    replica.raw.step(append).unwrap();
    while replica.raw.has_ready() {
        let mut ready = replica.raw.ready();
        replica.raw.mut_store().append(&ready.take_entries());
        replica.raw.advance_append_async(ready);
    }
    replica
}

fn entry(index: u64, term: u64, bytes: usize) -> Entry {
    Entry { index, term, data: vec![1; bytes].into(), ..Entry::default() }
}

/// `count` entries of `bytes` each from `first` on, as their leader sends them.
fn append_of(first: u64, count: u64, bytes: usize) -> Message {
    let mut append = Message::default();
    append.set_msg_type(raft::eraftpb::MessageType::MsgAppend);
    (append.from, append.to, append.term, append.index) = (2, 1, 3, first - 1);
    append.set_entries((first..first + count).map(|index| entry(index, 3, bytes)).collect::<Vec<_>>().into());
    append
}

/// How many of `count` entries of `bytes` each from `first` on the follower takes.
fn taken(replica: &mut Replica, first: u64, count: u64, bytes: usize) -> usize {
    let mut append = append_of(first, count, bytes);
    replica.shorten(&mut append);
    let kept = append.entries.len();
    replica.raw.mut_store().nothing_comes();
    kept
}

/// A node's memory, and the share that leaves nothing of it to others.
fn full_node() -> (Arc<Budget>, crate::budget::Share) {
    let budget = Budget::new(8 << 20);
    let mut share = budget.share();
    share.set(8 << 20);
    (budget, share)
}

#[test]
fn a_leader_on_a_full_node_takes_its_minimum_and_more_when_there_is_room() {
    let (budget, others) = full_node();
    let mut replica = voter_in(&[], &budget);
    replica.raw.raft.become_candidate();
    replica.raw.raft.become_leader();
    let mut waits = Vec::new();
    let mut busy = |replica: &mut Replica| {
        let (waiter, mut wait) = oneshot::channel();
        replica.propose(vec![1; 8 << 10], waiter);
        let answer = outcome(&mut wait);
        waits.push(wait);
        answer == Some(Answer::Busy)
    };
    let count = (1..).find(|_| busy(&mut replica)).unwrap();
    assert!((7..=8).contains(&count), "64 KiB are there for each, {count} were taken");
    drop(others);
    assert!(!busy(&mut replica));
    assert_eq!(budget.held().entries, replica.raw.store().held(), "counted before Raft says what it wants done");
}

#[test]
fn a_follower_on_a_full_node_takes_what_finds_room_and_never_nothing_for_ever() {
    let (budget, others) = full_node();
    let mut empty = follower(&budget, &[], 0);
    assert_eq!(taken(&mut empty, 1, 20, 8 << 10), 7);
    assert_eq!(taken(&mut empty, 1, 3, 1 << 20), 1, "one, however large it is, if it holds nothing");
    // It holds more than its minimum, all of this leader's term, so the leader can commit it.
    let mut holding = follower(&budget, &[3; 10], 8 << 10);
    assert_eq!(taken(&mut holding, 11, 5, 1), 0);
    assert_eq!(taken(&mut holding, 6, 10, 1), 5, "what it has takes no room, and has to be answered");
    drop(others);
    assert_eq!(taken(&mut holding, 11, 5, 1), 5);
    // Entries of an earlier leader commit only when one of this leader follows them.
    let (budget, _others) = full_node();
    let mut inherited = follower(&budget, &[1; 10], 8 << 10);
    assert_eq!(taken(&mut inherited, 11, 20, 8 << 10), 20);
}

#[test]
fn a_follower_on_a_full_drive_takes_what_its_log_has_room_for_and_new_leaders_in_any_case() {
    let mut replica = follower(&Budget::new(128 << 20), &[3; 4], 8 << 10);
    let mut taken = |first, count, bytes, room| {
        let mut append = append_of(first, count, bytes);
        replica.shorten_to(&mut append, room);
        append.entries.len()
    };
    assert_eq!(taken(5, 9, 1000, usize::MAX), 9);
    assert_eq!(taken(5, 9, 1000, 4000), 3);
    assert_eq!(taken(3, 9, 1000, 0), 2, "what it has takes no room");
    assert_eq!(taken(5, 1, 0, 0), 1);
}

#[test]
fn a_leader_on_a_full_drive_hands_over_unless_that_did_not_help() {
    let now = runtime::time::now();
    let mut replica = lonely_leader();
    assert!(!replica.leave_full_drive(now), "nobody is heard of");
    replica.raw.raft.mut_prs().get_mut(2).unwrap().recent_active = true;
    assert!(replica.leave_full_drive(now));
    assert!(replica.leave_full_drive(now), "it is under way");
    replica.raw.raft.abort_leader_transfer();
    assert!(replica.leave_full_drive(now + HANDOVER_PAUSE / 2), "nobody took it over");
    replica.raw.raft.abort_leader_transfer();
    // It leads again: the others' drives are no better.
    replica.raw.raft.term += 1;
    assert!(!replica.leave_full_drive(now + HANDOVER_PAUSE));
    assert!(replica.leave_full_drive(now + 2 * HANDOVER_PAUSE));
}
