//! [`Ledger`]: the client of one group, which remembers each outcome and checks every read against them.

use super::list::{self, Load};
use consensus::Client;
use consensus::client::{Error, Session};
use protocol::{CommandId, GroupId, WriterId};
use runtime::time::{self, Instant};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

pub(super) struct Ledger {
    pub group: GroupId,
    client: Client,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Numbers from 1 up to this one were proposed.
    proposed: u64,
    /// Numbers of which the client said that they are not applied, and never will be.
    not_done: BTreeSet<u64>,
    /// The list as far as replies and reads have shown it: numbers by position, and positions by number.
    known: BTreeMap<u64, u64>,
    positions: BTreeMap<u64, u64>,
    last_acknowledged: Option<Instant>,
    /// The first contradiction.
    wrong: Option<String>,
}

impl Ledger {
    pub(super) fn new(group: GroupId, client: Client) -> Ledger {
        Ledger { group, client, state: Mutex::default() }
    }

    /// A number that was never proposed.
    fn fresh(&self) -> u64 {
        let mut state = self.state();
        state.proposed += 1;
        state.proposed
    }

    /// Appends a fresh number. A writer has one command under way at a time.
    pub(super) async fn append(&self, writer: Option<u64>, load: Load, wait: Duration) -> Result<u64, Error> {
        let number = self.fresh();
        let session =
            writer.map(|writer| Session { id: CommandId { writer: WriterId(writer), counter: number }, lowest_unfinished: number });
        let outcome = self.send(session, number, load, wait).await;
        if matches!(outcome, Err(Error::Unavailable { .. } | Error::Busy { .. } | Error::TooOld { .. })) {
            let mut state = self.state();
            state.not_done.insert(number);
            if state.positions.contains_key(&number) {
                state.contradict(format!("{number} is in the list, and its proposer was told {outcome:?}"));
            }
        }
        outcome
    }

    /// Proposes `number`, and returns its position.
    async fn send(&self, session: Option<Session>, number: u64, load: Load, wait: Duration) -> Result<u64, Error> {
        let reply = self.client.propose(self.group, session, list::append(number, load), time::now() + wait).await?;
        let position = list::numbers(&reply).next().unwrap_or(u64::MAX);
        let mut state = self.state();
        state.learn(position, number);
        state.last_acknowledged = Some(time::now());
        Ok(position)
    }

    /// Reads the list without its first `skipped` numbers, or all but its end if that is `None`.
    pub(super) async fn read(&self, skipped: Option<u64>, wait: Duration) -> Result<(), Error> {
        let length = self.state().known.last_key_value().map_or(0, |(position, _)| position + 1);
        let first = skipped.unwrap_or(length.saturating_sub(1));
        let deadline = time::now() + wait;
        let reply = self.client.read(self.group, list::from(first), deadline).await.inspect_err(|error| {
            // Another replica may answer, unless the group sheds load or its replicas differ.
            let is_final = matches!(error, Error::Busy { .. }) || error.to_string().contains("different states");
            if time::now() < deadline && !is_final {
                self.state().contradict(format!("a read is given up before its deadline: {error}"));
            }
        })?;
        let (mut state, mut end) = (self.state(), first);
        for number in list::numbers(&reply) {
            state.learn(end, number);
            end += 1;
        }
        if end < length {
            state.contradict(format!("a read shows {end} numbers, and {length} were known before it began"));
        }
        Ok(())
    }

    pub(super) fn has_acknowledged_since(&self, since: Instant) -> bool {
        self.state().last_acknowledged.is_some_and(|at| at > since)
    }

    /// The first contradiction so far.
    pub(super) fn verdict(&self) -> Result<(), String> {
        self.state().wrong.as_ref().map_or(Ok(()), |text| Err(format!("group {}: {text}", self.group)))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }
}

impl State {
    fn learn(&mut self, position: u64, number: u64) {
        let (there, first) = (*self.known.entry(position).or_insert(number), *self.positions.entry(number).or_insert(position));
        if there != number {
            self.contradict(format!("position {position} held {there}, and now holds {number}"));
        } else if first != position {
            self.contradict(format!("{number} was applied twice: at {first} and at {position}"));
        } else if number > self.proposed || self.not_done.contains(&number) {
            self.contradict(format!("{number} is in the list, and was never proposed or called not done"));
        }
    }

    fn contradict(&mut self, text: String) {
        self.wrong.get_or_insert(text);
    }
}
