//! The commands that a leader has taken, and their callers. Knows neither Raft nor a clock.
//!
//! A logged command cannot be refused any more: if it takes too long, its outcome is unknown. So the log gets a *window* of as many commands
//! as were applied lately. Further ones are *held* outside the log, and refused as busy if their turn does not come.
//!
//! Always holds:
//! - A caller gets a reply only if the applied entry has the index and the term of its proposal.
//! - The retry of a pending proposal joins it. It is neither logged again nor refused.

use super::Waiter;
use crate::wire::{self, Answer};
use bytes::Bytes;
use runtime::rpc::flow::{BACKLOG_MAX, COMMIT_RESERVE};
use runtime::time::Instant;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// Most commands of one group that wait for their outcome, held ones included; beyond it the group is busy.
const PROPOSALS_MAX: usize = 4096;
const HELD_BYTES_MAX: usize = 8 << 20;
/// The window of a group that was idle. It doubles with each round of commands.
const WINDOW_MIN: usize = 32;
/// "Lately" is between one and two periods of so many ticks.
const PERIOD_TICKS: u64 = 10;

/// A command's writer and counter.
type Number = (u64, u64);

/// An encoded command that is not logged yet.
pub(crate) struct Command {
    pub data: Vec<u8>,
    pub waiter: Waiter,
    arrived: Instant,
    /// How long its caller waits from then on.
    patience: Duration,
}

impl Command {
    pub(crate) fn new(data: Vec<u8>, waiter: Waiter, arrived: Instant, deadline: Instant) -> Command {
        // An older release sends deadlines of 1 s, and then retries.
        Command { data, waiter, arrived, patience: deadline.saturating_duration_since(arrived).max(COMMIT_RESERVE) }
    }

    fn refuse(self, answer: Answer) {
        let _ = self.waiter.send((answer, Bytes::new()));
    }
}

pub(super) fn number_of(data: &[u8]) -> Option<Number> {
    wire::decode_command(data)?.0.map(|session| (session.writer, session.counter))
}

struct Proposal {
    term: u64,
    number: Option<Number>,
    logged: Instant,
    waiter: Waiter,
    /// The latest retry. The caller of an earlier one learns that the outcome is unknown.
    retry: Option<Waiter>,
}

impl Proposal {
    fn answer(self, answer: Answer, reply: Bytes) {
        if let Some(retry) = self.retry {
            let _ = retry.send((answer.clone(), reply.clone()));
        }
        let _ = self.waiter.send((answer, reply));
    }
}

#[derive(Default)]
pub(crate) struct Proposals {
    by_index: BTreeMap<u64, Proposal>,
    indexes: BTreeMap<Number, u64>,
    held: VecDeque<Command>,
    held_bytes: usize,
    /// Proposals that were applied in the previous period, and in this one.
    applied: [usize; 2],
    ticks: u64,
}

impl Proposals {
    pub(super) fn is_full(&self) -> bool {
        self.by_index.len() + self.held.len() >= PROPOSALS_MAX
    }

    fn has_room(&self) -> bool {
        self.by_index.len() < WINDOW_MIN.max(self.applied[0] + self.applied[1])
    }

    /// Returns `command` if it is to be logged now. Otherwise it has joined its proposal, is held, or was refused.
    pub(crate) fn admit(&mut self, command: Command, now: Instant) -> Option<Command> {
        let number = number_of(&command.data);
        if let Some(index) = number.and_then(|number| self.indexes.get(&number)) {
            runtime::probe!("consensus-retry-joined");
            self.by_index.get_mut(index).expect("a number ends with its proposal").retry = Some(command.waiter);
            return None;
        }
        let is_late = self.by_index.values().next().is_some_and(|oldest| now > oldest.logged + BACKLOG_MAX.min(command.patience));
        // Commands without a session are the cluster's own few, such as the steps of a split. They do not queue behind clients.
        if !is_late && (number.is_none() || self.has_room()) {
            return Some(command);
        }
        if let Some(first) = self.held.iter_mut().find(|held| number_of(&held.data) == number) {
            // The retry takes the first try's place, whose caller learns that the outcome is unknown.
            (first.waiter, first.arrived, first.patience) = (command.waiter, command.arrived, command.patience);
        } else if is_late || self.is_full() || self.held_bytes + command.data.len() > HELD_BYTES_MAX {
            command.refuse(Answer::Busy);
        } else {
            runtime::probe!("consensus-command-held");
            self.held_bytes += command.data.len();
            self.held.push_back(command);
        }
        None
    }

    /// The oldest held command, if the window has room for it.
    pub(crate) fn release(&mut self) -> Option<Command> {
        let command = if self.has_room() { self.held.pop_front() } else { None }?;
        self.held_bytes -= command.data.len();
        Some(command)
    }

    /// Count a tick, and refuse the commands that were held for half of their time. The log may need the other half.
    pub(super) fn tick(&mut self, now: Instant) {
        self.ticks += 1;
        if self.ticks.is_multiple_of(PERIOD_TICKS) {
            self.applied = [self.applied[1], 0];
        }
        for command in std::mem::take(&mut self.held) {
            if command.waiter.is_closed() || now >= command.arrived + BACKLOG_MAX.min(command.patience / 2) {
                self.held_bytes -= command.data.len();
                command.refuse(Answer::Busy);
            } else {
                self.held.push_back(command);
            }
        }
    }

    pub(super) fn insert(&mut self, index: u64, term: u64, number: Option<Number>, waiter: Waiter, now: Instant) {
        self.take(index);
        self.indexes.extend(number.map(|number| (number, index)));
        self.by_index.insert(index, Proposal { term, number, logged: now, waiter, retry: None });
    }

    fn take(&mut self, index: u64) -> Option<Proposal> {
        let proposal = self.by_index.remove(&index)?;
        if let Some(number) = proposal.number {
            self.indexes.remove(&number);
        }
        Some(proposal)
    }

    /// This replica no longer leads: its proposals may be committed by the next leader, or not.
    pub(crate) fn forget(&mut self) {
        let Proposals { by_index, held, .. } = std::mem::take(self);
        by_index.into_values().for_each(|proposal| proposal.answer(Answer::Unknown, Bytes::new()));
        held.into_iter().for_each(|command| command.refuse(Answer::Dropped));
    }

    /// Answer all proposals up to index `applied`.
    pub(crate) fn answer_applied(&mut self, answers: Vec<(u64, u64, Answer, Bytes)>, applied: u64) {
        for (index, term, answer, reply) in answers {
            if let Some(proposal) = self.take(index) {
                // Another term's entry at its index: the proposal itself can never be committed.
                let (answer, reply) = if proposal.term == term { (answer, reply) } else { (Answer::Dropped, Bytes::new()) };
                proposal.answer(answer, reply);
                self.applied[1] += 1;
            }
        }
        while let Some((&index, _)) = self.by_index.range(..=applied).next() {
            self.take(index).expect("it was just found").answer(Answer::Dropped, Bytes::new());
        }
    }
}

// A simulation build has no clock outside a simulation.
#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use runtime::rpc::flow::WORK_MAX;
    use runtime::sync::oneshot;
    use runtime::time::now;

    type Caller = oneshot::Receiver<(Answer, Bytes)>;

    /// Logs an admitted command in term 5, with its counter as its index.
    fn log(proposals: &mut Proposals, command: Command, at: Instant) {
        if let Some(command) = proposals.admit(command, at) {
            let number = number_of(&command.data);
            proposals.insert(number.unwrap().1, 5, number, command.waiter, at);
        }
    }

    fn send(proposals: &mut Proposals, counter: u64, at: Instant) -> Caller {
        let (waiter, caller) = oneshot::channel();
        let data = wire::encode_command(Some(wire::SessionStamp { writer: 1, counter, lowest_unfinished: 1 }), b"");
        log(proposals, Command::new(data, waiter, at, at + WORK_MAX), at);
        caller
    }

    fn apply(proposals: &mut Proposals, index: u64) {
        proposals.answer_applied(vec![(index, 5, Answer::Reply, Bytes::new())], index);
    }

    fn answer(mut caller: Caller) -> Answer {
        caller.try_recv().unwrap().0
    }

    #[test]
    fn only_the_proposed_entry_is_acknowledged() {
        let (mut proposals, start) = (Proposals::default(), now());
        let callers = [1, 2, 3, 4].map(|counter| send(&mut proposals, counter, start));
        // A later leader wrote an empty entry at 2 and a command at 3. Entry 4 is not applied yet.
        proposals.answer_applied(vec![(1, 5, Answer::Reply, Bytes::new()), (3, 6, Answer::Reply, Bytes::new())], 3);
        assert_eq!(proposals.indexes.len(), 1);
        proposals.forget();
        assert_eq!(callers.map(answer), [Answer::Reply, Answer::Dropped, Answer::Dropped, Answer::Unknown]);
    }

    #[test]
    fn an_old_backlog_refuses_new_commands_but_no_retry() {
        let (mut proposals, start) = (Proposals::default(), now());
        let callers = [(1, 0), (2, 10), (3, 11), (1, 11)]
            .map(|(counter, seconds)| send(&mut proposals, counter, start + Duration::from_secs(seconds)));
        (1..=2).for_each(|index| apply(&mut proposals, index));
        assert_eq!(callers.map(answer), [Answer::Reply, Answer::Reply, Answer::Busy, Answer::Reply]);
    }

    #[test]
    fn a_held_command_is_certainly_not_applied_when_its_leader_steps_down() {
        let (mut proposals, start) = (Proposals::default(), now());
        let callers: Vec<_> = (0..=WINDOW_MIN as u64).map(|counter| send(&mut proposals, counter, start)).collect();
        proposals.forget();
        assert_eq!(Vec::from_iter(callers.into_iter().map(answer))[WINDOW_MIN - 1..], [Answer::Unknown, Answer::Dropped]);
    }

    #[test]
    fn the_retry_of_a_held_command_takes_its_place() {
        let (mut proposals, start, last) = (Proposals::default(), now(), WINDOW_MIN as u64);
        let _callers: Vec<_> = (0..=last).map(|counter| send(&mut proposals, counter, start)).collect();
        let retry = send(&mut proposals, last, start);
        apply(&mut proposals, 0);
        let released = proposals.release().unwrap();
        log(&mut proposals, released, start);
        apply(&mut proposals, last);
        assert_eq!((answer(retry), proposals.held.len()), (Answer::Reply, 0));
    }

    mod slow {
        use super::*;

        #[test]
        fn under_ten_times_the_load_the_log_never_idles_and_every_caller_has_an_answer_in_time() {
            for per_tick in [1, 10] {
                let (mut proposals, start, mut callers) = (Proposals::default(), now(), VecDeque::new());
                for tick in 0..600 {
                    let at = start + Duration::from_millis(100 * tick);
                    callers.extend((0..10 * per_tick).map(|nth| (at + WORK_MAX, send(&mut proposals, tick * 100 + nth, at))));
                    proposals.tick(at);
                    for _ in 0..per_tick {
                        let oldest = *proposals.by_index.keys().next().expect("the log has work");
                        apply(&mut proposals, oldest);
                    }
                    while let Some(command) = proposals.release() {
                        log(&mut proposals, command, at);
                    }
                    while let Some((_, caller)) = callers.pop_front_if(|(deadline, _)| *deadline <= at) {
                        assert!(matches!(answer(caller), Answer::Reply | Answer::Busy));
                    }
                }
                assert!(proposals.by_index.len() as u64 >= PERIOD_TICKS * per_tick, "the window follows the rate");
            }
        }
    }
}
