//! What comes to a driver from outside: messages, proposals, reads, and time.

use super::upkeep::StopCause;
use super::{Driver, TURN_BYTES_MAX};
use crate::history::Comparison;
use crate::input::Input;
use crate::log::Key;
use crate::replica::{Command, LogCondition, Replica};
use crate::wire::{Answer, Note};
use bytes::Bytes;
use protocol::{NodeId, ReplicaId};
use raft::eraftpb::{Message, MessageType};
use raft::{ProgressState, SnapshotStatus};
use runtime::rpc::Class;
use runtime::rpc::flow::Target;
use runtime::time::{self, Instant};
use std::time::Duration;

/// Inputs taken in one turn at most.
const INPUTS_MAX: usize = 256;
/// The longest that leadership is waited to be taken over at a shutdown.
const HANDOVER_WAIT: Duration = Duration::from_millis(1500);
/// Ticks between two questions of a replica whether it has left its group.
const OUTSIDE_TICKS: u64 = 16;
/// Ticks between two looks at which replicas need a checkpoint.
const RELIEF_TICKS: u64 = 10;
/// Silence after which a follower is taken to have given up on an offered snapshot.
const OFFER_SILENCE: Duration = Duration::from_secs(10);
/// Extra silence allowed to a follower that is fetching another snapshot: each new offer costs a read of the whole state.
const OFFER_PAUSE: Duration = Duration::from_secs(30);

impl Driver {
    pub(super) fn drain_inputs(&mut self, first: Input) {
        let mut bytes = self.take(first);
        for _ in 1..INPUTS_MAX {
            if bytes >= TURN_BYTES_MAX {
                break;
            }
            let Ok(input) = self.inbox.try_recv() else { break };
            bytes += self.take(input);
        }
    }

    fn take(&mut self, input: Input) -> usize {
        match input {
            Input::Message { key, from, message, queued } => {
                // What is taken of it is counted by its replica from now on.
                drop(queued);
                let bytes = message.entries.iter().map(|entry| entry.data.len()).sum();
                self.message(key, from, message);
                bytes
            }
            Input::Note { from, note } => {
                self.note(from, note);
                0
            }
            Input::Change { key, change, waiter } => {
                self.propose_change(key, change, waiter);
                0
            }
            Input::StartStaged { key, start, waiter } => {
                self.begin(key, start, waiter);
                0
            }
            Input::Learner { asked, waiter } => {
                self.report_learner(&asked, waiter);
                0
            }
            Input::Convert { child, replica, hash, waiter } => {
                self.convert(&child, replica, hash, waiter);
                0
            }
            Input::Campaign { key, waiter } => {
                self.campaign(key, waiter);
                0
            }
            Input::Remains { key, waiter } => {
                let _ = waiter.send(self.remains(key));
                0
            }
            Input::Create { key, waiter } => {
                self.create(key, waiter);
                0
            }
            Input::Remove { key, members, waiter } => {
                self.remove_proved(key, &members, waiter);
                0
            }
            Input::RemoveFormer { key, waiter } => {
                self.remove_former(key, waiter);
                0
            }
            Input::KeepFormer { key, waiter } => {
                self.keep_former(key, waiter);
                0
            }
            Input::RemoveDiverged { key, waiter } => {
                self.remove_diverged(key, waiter);
                0
            }
            Input::Propose { key, command, queued } => {
                drop(queued);
                let bytes = command.data.len();
                self.propose(key, command);
                bytes
            }
            Input::Read { key, query } => {
                match self.replicas.get_mut(&key) {
                    Some(replica) => {
                        replica.read(query);
                        self.dirty.insert(key);
                    }
                    None => {
                        let _ = query.waiter.send((Answer::NoReplica, Bytes::new()));
                    }
                }
                0
            }
            Input::Transfer { key, to } => {
                if let Some(replica) = self.replicas.get_mut(&key).filter(|replica| replica.leads())
                    && let Some(successor) = to.map_or_else(|| replica.successor(), |to| replica.can_succeed(to).then_some(to.0))
                {
                    replica.raw.transfer_leader(successor);
                    self.dirty.insert(key);
                }
                0
            }
            Input::Fetch { key, from, asked, waiter } => {
                if self.may_speak(key, asked.from, from) {
                    self.serve_fetch(key, &asked, waiter);
                }
                0
            }
            Input::Export { key, waiter } => {
                let replica = self.replicas.get(&key).filter(|replica| !replica.compaction.is_running);
                let _ = waiter.send(replica.and_then(|replica| self.shared.exports.reserve(self.drive, &self.disk, &replica.state)));
                0
            }
            Input::Tail { key, from, asked, waiter } => {
                if self.may_speak(key, asked.from, from) {
                    self.serve_tail(key, asked, waiter);
                }
                0
            }
            Input::ShutDown { done } => {
                self.hand_all_over();
                self.closing = Some((time::now() + HANDOVER_WAIT, done));
                0
            }
        }
    }

    /// Log a command that has arrived or was held, unless it has to wait or is refused.
    pub(super) fn propose(&mut self, key: Key, command: Command) {
        let (now, room) = (time::now(), self.room_of(key));
        let floor = self.shared.version_min(key.group);
        let Some(replica) = self.replicas.get_mut(&key) else {
            let _ = command.waiter.send((Answer::NoReplica, Bytes::new()));
            return;
        };
        let Some(Command { data, waiter, .. }) = replica.proposals.admit(command, now) else { return };
        if self.closing.is_some() {
            let _ = waiter.send((Answer::NotLeader { leader: None }, Bytes::new()));
        } else if replica.leads() && data.len() > room {
            // An accepted command could wait indefinitely. Another drive may have room.
            let _ = waiter.send((if replica.leave_full_drive(now) { Answer::Dropped } else { Answer::Busy }, Bytes::new()));
        } else if !replica.reach_version_floor(floor) {
            let _ = waiter.send((Answer::Behind, Bytes::new()));
        } else {
            replica.propose(data, waiter);
        }
        self.dirty.insert(key);
    }

    /// Send the answers to heartbeats that wait for a slow log. A log without room is not slow.
    fn answer_heartbeats(&mut self, now: time::Instant) {
        let waiting = self.replicas.values_mut().filter(|replica| !replica.waiting.is_empty() && !self.held.has(replica.key));
        let answers: Vec<_> = waiting.map(|replica| (replica.key, replica.take_heartbeat_answers(now))).collect();
        for (key, messages) in answers {
            self.send(key, messages);
        }
    }

    /// Let Raft see a message, unless it would trip over it.
    pub(super) fn message(&mut self, key: Key, from: NodeId, message: Message) {
        if message.to != key.replica.0 || !self.may_speak(key, ReplicaId(message.from), from) {
            if message.get_msg_type() == MessageType::MsgHeartbeat {
                self.ask_if_left_behind(key, ReplicaId(message.from), from);
            }
            return;
        }
        let room = self.room_of(key);
        let Some(replica) = self.replicas.get_mut(&key) else { return };
        let mut message = match replica.screen(message) {
            Ok(message) => message,
            Err(question) => return self.send_question(from, *question),
        };
        let log = &replica.raw.raft.raft_log;
        match message.get_msg_type() {
            MessageType::MsgHeartbeat if message.term >= replica.raw.raft.term && message.commit > log.last_index() => {
                // The leader counts entries as acknowledged by this replica which it does not have.
                let reason = format!("acknowledged entries up to {} are missing, the log ends at {}", message.commit, log.last_index());
                // The loss left no trace in the log, so votes may be lost as well: this is an older copy, or the drive lied.
                self.stop(key, &reason, StopCause::Damaged);
                return;
            }
            MessageType::MsgAppend => {
                replica.shorten_to(&mut message, room);
                replica.shorten(&mut message);
            }
            MessageType::MsgHeartbeatResponse => replica.note_confirmation(&message),
            MessageType::MsgRequestPreVote | MessageType::MsgRequestVote => {
                if let Some(ahead) = self.shared.floors.ahead_of(key.group, message.log_term, message.index) {
                    runtime::probe!("consensus-candidate-below-the-floor");
                    if ahead == key.replica {
                        replica.stand_instead();
                        self.dirty.insert(key);
                    }
                    return;
                }
            }
            // The voters of nodes that did not start know no floor.
            MessageType::MsgRequestPreVoteResponse | MessageType::MsgRequestVoteResponse
                if !message.reject && self.shared.floors.ahead_of(key.group, log.last_term(), log.last_index()).is_some() =>
            {
                return;
            }
            // It would stand for election, see `Replica::tick`.
            MessageType::MsgTimeoutNow if replica.takes_snapshot() => return,
            MessageType::MsgSnapshot => {
                self.fetch(key, message);
                return;
            }
            _ => {}
        }
        // Refusals are Raft's business: unknown peers, old terms.
        let _ = replica.raw.step(message);
        self.dirty.insert(key);
    }

    fn note(&mut self, from: NodeId, note: Note) {
        let key = note.to();
        if let Note::Gone { from: by, members, .. } = &note {
            return self.told_gone(key, *by, from, members);
        }
        // Two branches may differ in their members, so these two pass even if the sender has left.
        if let Note::Compare { group, to, from: asker, id, recovery_number, position } = note {
            let Some(replica) = self.replicas.get_mut(&key) else { return };
            let Some(comparison) = replica.compare_with(id, recovery_number, &position) else { return };
            if comparison == Comparison::Lacks && replica.yield_to_term(recovery_number, position.term) {
                self.dirty.insert(key);
            }
            return self.send_note(from, Note::Compared { group, to: asker, from: to, id, comparison });
        }
        if let Note::Compared { from: peer, id, comparison, .. } = note {
            return self.compared(key, (peer, from), id, comparison);
        }
        if !self.may_speak(key, note.from(), from) {
            return;
        }
        let Some(replica) = self.replicas.get_mut(&key) else { return };
        match note {
            // If the sender had left, `may_speak` would have told it.
            Note::Gone { .. } | Note::AmIGone { .. } | Note::Compare { .. } | Note::Compared { .. } => {}
            Note::Knows { from, version, .. } => replica.note_known(from, version),
            Note::Hash { from, index, hash, .. } => {
                replica.note_hash(from, index, hash);
                self.compare(key);
            }
            Note::SnapshotBusy { from, .. } => {
                if let Some(at) = replica.offers.offered.get_mut(&from.0) {
                    *at = time::now() + OFFER_PAUSE;
                }
            }
            Note::SnapshotFailed { from, .. } => {
                replica.offers.offered.remove(&from.0);
                replica.raw.report_snapshot(from.0, SnapshotStatus::Failure);
                self.dirty.insert(key);
            }
        }
    }

    pub(super) fn compare(&mut self, key: Key) {
        const REASON: &str = "its state differs from that of a majority of its group";
        if !self.replicas.get_mut(&key).is_some_and(Replica::compare) {
            return;
        }
        if self.replicas[&key].keeps_history() {
            self.stop_diverged(key, REASON);
        } else {
            self.stop(key, REASON, StopCause::Damaged);
        }
    }

    pub(super) fn tick(&mut self) {
        self.assert_replicas_are_in_order();
        let now = time::now();
        self.ticks += 1;
        let (mut tell, mut at_rest) = (Vec::new(), Vec::new());
        let (tail, kept) = (self.tail_bytes(), self.kept_bytes(now));
        let is_stalled = self.shared.rpc.is_stalled(Target::drive(self.shared.node, Class::Control, self.drive));
        let condition = if is_stalled { LogCondition::Stalled } else { LogCondition::Working };
        for replica in self.replicas.values_mut() {
            replica.log_wait.condition = if self.held.has(replica.key) { LogCondition::Full } else { condition };
            replica.raw.mut_store().tail = replica.stays(tail, kept, now);
            replica.tick_reads();
            replica.finish_exchange();
            replica.reach_version_floor(self.shared.version_min(replica.key.group));
            if let Some(leader) = replica.agree_on_version(self.shared.version_max(replica.key.group)) {
                let (group, from, version) = (replica.key.group, replica.key.replica, replica.machine.version());
                tell.push((leader.node, Note::Knows { group, to: leader.replica, from, version }));
            }
            if let Some((index, hash)) = replica.tick_rest() {
                at_rest.push(replica.key);
                tell.extend(replica.hash_for_others(index, hash));
            }
            if replica.tick(now) {
                self.dirty.insert(replica.key);
            }
            let dead: Vec<u64> = replica
                .offers
                .offered
                .iter()
                .filter(|(peer, at)| {
                    let progress = replica.raw.raft.prs().get(**peer);
                    let waits = progress.is_some_and(|progress| progress.state == ProgressState::Snapshot);
                    let token = replica.raw.store().offer.as_ref().map(|offer| offer.token);
                    let idle = token.and_then(|token| self.shared.offers.idle(token)).unwrap_or(Duration::MAX);
                    let silent = replica.offers.silence_of(ReplicaId(**peer)).unwrap_or(Duration::MAX);
                    let silence = now.saturating_duration_since(**at).min(idle).min(silent);
                    !waits || silence > OFFER_SILENCE
                })
                .map(|(peer, _)| *peer)
                .collect();
            for peer in dead {
                replica.offers.offered.remove(&peer);
                replica.raw.report_snapshot(peer, SnapshotStatus::Failure);
                self.dirty.insert(replica.key);
            }
            if replica.has_needless_offer(self.shared.settings.snapshot_idle, now) {
                self.shared.offers.release_delivered(replica.key);
            }
            let gone = replica.raw.store().offer.as_ref().is_some_and(|offer| self.shared.offers.idle(offer.token).is_none());
            if gone {
                replica.raw.mut_store().offer = None;
            }
            if !replica.waiting.is_empty() || replica.raw.has_ready() {
                self.dirty.insert(replica.key);
            }
        }
        for (node, note) in tell {
            self.send_note(node, note);
        }
        self.answer_heartbeats(now);
        self.invite_waiting_leader();
        for key in at_rest {
            self.compare(key);
        }
        if self.ticks.is_multiple_of(OUTSIDE_TICKS) {
            self.ask_whether_gone();
            self.ask_whether_diverged();
            self.remove_former_learners();
        }
        self.end_abandoned();
        self.heal();
        if self.ticks.is_multiple_of(10) {
            self.shared.offers.expire(self.shared.settings.snapshot_idle);
            self.shared.exports.expire();
        }
        self.outbox.bytes_max = self.shared.outbox_bytes();
        self.keep_reserve();
        self.look_for_free_pages(now);
        // Drives take turns. The replicas of a group fill up together, and their checkpoints would all hold up the logs at once.
        if self.ticks % RELIEF_TICKS == self.drive.0 % RELIEF_TICKS * 3 % RELIEF_TICKS || self.shared.budget.is_short() {
            self.relieve(now);
        }
        self.schedule_tick(now);
    }

    /// Each driver has its own schedule of ticks, because voters that time out at the same moment split the vote. While no election is
    /// near, a tick runs up to half a period off that schedule, so that an idle node wakes once for all its drives.
    fn schedule_tick(&mut self, begun: Instant) {
        let settings = &self.shared.settings;
        let ended = time::now();
        self.next_tick = tick_after(self.next_tick, begun, ended, settings.tick);
        let is_led = |replica: &Replica| {
            // The leader's ticks move too, so a heartbeat may come a tick late.
            replica.leads() || (replica.leader().is_some() && replica.raw.raft.election_elapsed <= settings.heartbeat_ticks + 1)
        };
        self.wakes_at =
            if self.replicas.values().all(is_led) { aligned_tick(self.next_tick, begun, ended, settings.tick) } else { self.next_tick };
    }
}

/// When the next tick is due, after one that was `due` and ran from `begun` until `ended`.
///
/// Ticks missed in a pause are skipped: replaying them would depose healthy leaders. And ticks go before all other work, so slow ones, as
/// of thousands of replicas, must leave time for that.
fn tick_after(due: Instant, begun: Instant, ended: Instant, period: Duration) -> Instant {
    (due + period).max(rest_end(begun, ended, period))
}

/// When the tick that is due at `next` runs if it may join other work. That moment can be earlier, but never cuts the rest short.
fn aligned_tick(next: Instant, begun: Instant, ended: Instant, period: Duration) -> Instant {
    time::common_moment(next, period).max(rest_end(begun, ended, period))
}

/// Until when other work has the driver, after a tick that ran from `begun` until `ended`.
fn rest_end(begun: Instant, ended: Instant, period: Duration) -> Instant {
    ended + ended.saturating_duration_since(begun).min(period)
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    #[test]
    fn ticks_keep_their_period_skip_a_pause_and_leave_time_for_other_work() {
        let due = time::now();
        let at = |millis: u64| due + Duration::from_millis(millis);
        let next = |(begun, ended)| tick_after(due, at(begun), at(ended), Duration::from_millis(100));
        assert_eq!([(5, 6), (900, 900), (0, 80), (0, 300)].map(next), [100, 900, 160, 400].map(at));
    }

    #[test]
    fn a_tick_that_joins_other_work_still_leaves_time_after_a_slow_one() {
        let (first, period, took) = (time::now() + Duration::from_secs(60), Duration::from_millis(100), Duration::from_millis(60));
        for begun in (0..100).map(|millis| first + Duration::from_millis(millis)) {
            let ended = begun + took;
            assert!(aligned_tick(tick_after(begun, begun, ended, period), begun, ended, period) >= ended + took);
        }
    }
}
