//! Follows the root group's log: compares each command with the [model](crate::root), and keeps the replies to the simulator's own
//! proposals.

use super::Judge;
use crate::root::RootModel;
use crate::violation::Violation;
use bytes::Bytes;
use consensus::inspect::Session;
use consensus::rows::MemoryRows;
use control::commands::Command;
use protocol::wire;
use std::collections::BTreeMap;

/// The simulator's own proposals have writers from here on, or such attempts if they have no session.
pub const PROPOSER: u64 = 1 << 60;

/// Writer and counter of a proposal; without a session, 0 and its attempt.
pub type ProposalName = (u64, u64);

#[derive(Default)]
pub(super) struct RootLog {
    pub model: RootModel,
    proposals: BTreeMap<ProposalName, Vec<Bytes>>,
}

impl RootLog {
    /// `command` was applied, gave `reply`, and left `rows`.
    pub(super) fn judge(&mut self, session: Option<Session>, command: &[u8], reply: &[u8], rows: &mut MemoryRows) -> Option<Violation> {
        let name = match (session, wire::decode(command)) {
            (Some(session), _) if session.writer >= PROPOSER => Some((session.writer, session.counter)),
            (None, Ok(Command::FinishCreateBucket { attempt, .. })) => Some((0, attempt)),
            _ => None,
        };
        if let Some(name) = name {
            self.proposals.entry(name).or_default().push(Bytes::copy_from_slice(reply));
        }
        let version = rows.rows_mut().version();
        self.model.judge(command, version, reply, rows)
    }
}

impl Judge {
    /// A reply for each time that a proposal was applied; `None` if the log could not be followed.
    pub fn applied_proposals(&self) -> Option<BTreeMap<ProposalName, Vec<Bytes>>> {
        let state = self.advanced();
        state.logs.sees_all().then(|| state.logs.root().root_log.proposals.clone())
    }

    /// Look at the root group's rows as they are now.
    pub fn with_root<T>(&self, look: impl FnOnce(&MemoryRows) -> T) -> T {
        look(self.advanced().logs.root().rows())
    }
}
