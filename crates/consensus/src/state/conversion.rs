//! What a split does to a state: a learner's rows become those of a child's first voter.

use super::{Error, Meta, State, write_meta};
use crate::StateMachine;
use crate::log::{Key, Start, kind_of};
use crate::members::Members;
use crate::rows::{ROWS, RowsMut, SESSIONS, StateHash};
use crate::wire;
use raft::eraftpb::Entry;

/// Where the log of a child begins. No log holds this entry, so every later replica needs a snapshot.
pub(crate) const CHILD_START: Start = Start { index: 1, term: 1 };

impl State {
    /// Durably make this the state of the first voter `key` among `members`. False, and nothing changes, unless the rows are frozen for
    /// that group with `hash`.
    ///
    /// The learners have applied different numbers of entries since the freeze. So nothing is kept that those can change: sessions,
    /// the rolling hash and its marks, and the version of commands.
    pub(crate) fn convert(&self, machine: &dyn StateMachine, key: Key, members: Members, hash: u64) -> Result<bool, Error> {
        let mut state_hash = StateHash(hash);
        let mut transaction = self.database.begin_write()?;
        // As a checkpoint.
        transaction.set_quick_repair(true);
        let version = {
            let mut rows = RowsMut::of_table(transaction.open_table(ROWS)?, &mut state_hash, self.meta().members.machine);
            machine.convert(&mut rows, key.group, hash)
        };
        let Some(version) = version else {
            transaction.abort()?;
            return Ok(false);
        };
        // Clients count their commands from 1 in each group, so the parent's replies would answer the child's commands.
        transaction.delete_table(SESSIONS)?;
        transaction.open_table(SESSIONS)?;
        let (Start { index, term }, members) = (CHILD_START, Members { machine: version, ..members });
        let meta = Meta { key, applied: index, term, members, state_hash: state_hash.0, marks: Vec::new() };
        write_meta(&transaction, &meta)?;
        transaction.commit()?;
        *self.meta.lock().expect("no holder panics") = meta;
        Ok(true)
    }

    /// Whether the rows are those of an inactive child, even if all of `entries` turn out to be committed. Changes nothing.
    pub(crate) fn stays_inactive(&self, machine: &dyn StateMachine, entries: &[Entry]) -> Result<bool, Error> {
        let mut state_hash = StateHash::default();
        let transaction = self.database.begin_write()?;
        let is_inactive = {
            let mut rows = RowsMut::of_table(transaction.open_table(ROWS)?, &mut state_hash, self.meta().members.machine);
            let commands = entries.iter().filter(|entry| kind_of(entry) == 0).filter_map(|entry| wire::decode_command(&entry.data));
            for (_, command) in commands {
                machine.apply(&mut rows, command);
            }
            machine.is_inactive(&rows)
        };
        transaction.abort()?;
        Ok(is_inactive)
    }
}
