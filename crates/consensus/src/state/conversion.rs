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
        assert!(!self.queue.is_open(), "a conversion waits until the last checkpoint is flushed");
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
        *self.history() = Default::default();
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::tests::MemoryDisk;
    use crate::members::Change;
    use crate::wire::SessionStamp;
    use crate::{GroupSpec, ReplicaPlace, Rows};
    use protocol::{DriveId, GroupId, NodeId, ReplicaId};
    use raft::eraftpb::EntryType;
    use runtime::disk::Disk;
    use std::sync::Arc;

    const VOTER: Key = Key { group: GroupId(2), replica: ReplicaId(1) };
    const NAME: &str = "raft/state";

    /// Its first command freezes it at version 1. The command `activate` activates a child. Each reply is its command.
    struct Machine;

    impl StateMachine for Machine {
        fn version(&self) -> u32 {
            2
        }

        fn apply(&self, rows: &mut RowsMut<'_>, command: &[u8]) -> Vec<u8> {
            if rows.get(b"phase").is_none() || command == b"activate" {
                rows.put(b"phase", command);
            }
            command.to_vec()
        }

        fn after_recovery(&self, _: &mut RowsMut<'_>) {}

        fn convert(&self, rows: &mut RowsMut<'_>, _: GroupId, hash: u64) -> Option<u32> {
            rows.put(b"phase", b"inactive");
            (hash == 7).then_some(1)
        }

        fn is_inactive(&self, rows: &RowsMut<'_>) -> bool {
            rows.get(b"phase").is_some_and(|phase| phase == "inactive")
        }

        fn query(&self, _: &Rows<'_>, _: &[u8]) -> Vec<u8> {
            Vec::new()
        }
    }

    fn members(group: u64) -> Members {
        let place = ReplicaPlace { replica: VOTER.replica, node: NodeId(1), drive: DriveId(1) };
        Members::founding(&GroupSpec { group: GroupId(group), voters: vec![place] })
    }

    fn command(index: u64, counter: u64, command: &[u8]) -> Entry {
        let session = SessionStamp { writer: 1, counter, lowest_unfinished: 1 };
        Entry { index, term: 3, data: wire::encode_command(Some(session), command).into(), ..Entry::default() }
    }

    fn frozen() -> (Arc<dyn Disk>, State) {
        let (disk, key): (Arc<dyn Disk>, _) = (Arc::new(MemoryDisk::default()), Key { group: GroupId(1), ..VOTER });
        let meta = Meta { key, applied: 0, term: 0, members: members(1), state_hash: 0, marks: Vec::new() };
        let state = State::create(&disk, NAME, 1 << 20, 1, meta).unwrap();
        state.apply(&Machine, &[command(1, 1, b"freeze")]).unwrap();
        (disk, state)
    }

    fn contents(state: &State) -> (Meta, (u64, u64)) {
        (state.meta(), state.freeze().unwrap().digest().unwrap())
    }

    #[test]
    fn learners_become_equal_voters_whatever_they_have_applied_since_the_freeze() {
        let ((_, early), (disk, late)) = (frozen(), frozen());
        let raise =
            Entry { index: 2, entry_type: EntryType::EntryConfChangeV2, data: Change::Raise(2).encode().into(), ..Entry::default() };
        late.apply(&Machine, &[raise, command(3, 2, b"refused")]).unwrap();
        assert!([&early, &late].iter().all(|state| state.convert(&Machine, VOTER, members(2), 7).unwrap()));
        drop(late);
        let late = State::open(&disk, NAME, 1 << 20, 1, VOTER, 2).unwrap();
        assert_eq!(contents(&early), contents(&late));
        let Meta { applied, term, members, .. } = late.meta();
        assert_eq!((applied, term, members.machine), (1, 1, 1));
    }

    #[test]
    fn a_child_does_not_answer_with_its_parents_reply() {
        let (_, state) = frozen();
        assert!(state.convert(&Machine, VOTER, members(2), 7).unwrap());
        assert_eq!(state.apply(&Machine, &[command(2, 1, b"new")]).unwrap().answers[0].3, "new");
    }

    #[test]
    fn a_refused_conversion_and_a_look_at_entries_change_nothing() {
        let (_, state) = frozen();
        let before = contents(&state);
        assert!(!state.convert(&Machine, VOTER, members(2), 8).unwrap());
        assert_eq!(contents(&state), before);
        assert!(state.convert(&Machine, VOTER, members(2), 7).unwrap());
        let before = contents(&state);
        assert!(state.stays_inactive(&Machine, &[command(2, 1, b"refused")]).unwrap());
        assert!(!state.stays_inactive(&Machine, &[command(2, 1, b"activate")]).unwrap());
        assert_eq!(contents(&state), before);
    }
}
