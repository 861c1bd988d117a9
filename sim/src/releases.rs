//! Simulates earlier releases. Their state machines are those of this one, but know only the command versions of an older level.
//! A level that can be held needs none: its nodes run this code with a hold. No earlier release has a
//! [base level](control::level::BASE_LEVEL), so such a node serves at any level, and raises it only by the ordinary poll.

use consensus::{Rows, RowsMut, StateMachine};
use control::level::command_version;
use protocol::GroupId;
use runtime::rpc::Method;
use std::sync::Arc;

/// Asks a node for the highest level that it knows. A node that does not answer it holds the cluster's level where it is.
pub(crate) const KNOWN_LEVEL: Method = Method(0x0304);

type MachineOf = fn(GroupId) -> Arc<dyn StateMachine>;

/// The machines of the release whose level is `level`, from 1 to 8.
pub(crate) fn machines(level: u32) -> MachineOf {
    let all: [MachineOf; 8] =
        [machine::<1>, machine::<2>, machine::<3>, machine::<4>, machine::<5>, machine::<6>, machine::<7>, machine::<8>];
    all[level as usize - 1]
}

fn machine<const LEVEL: u32>(group: GroupId) -> Arc<dyn StateMachine> {
    Arc::new(OlderMachine { present: node_local::raft_groups::machine(group), version: command_version(group, LEVEL) })
}

struct OlderMachine {
    present: Arc<dyn StateMachine>,
    version: u32,
}

impl StateMachine for OlderMachine {
    fn version(&self) -> u32 {
        self.version
    }

    fn apply(&self, rows: &mut RowsMut<'_>, command: &[u8]) -> Vec<u8> {
        assert!(rows.version() <= self.version, "a release of version {} is to apply a command at {}", self.version, rows.version());
        self.present.apply(rows, command)
    }

    fn after_recovery(&self, rows: &mut RowsMut<'_>) {
        self.present.after_recovery(rows);
    }

    fn note_recovery(&self, rows: &mut RowsMut<'_>, recovery_number: u64) {
        self.present.note_recovery(rows, recovery_number);
    }

    fn convert(&self, rows: &mut RowsMut<'_>, child: GroupId, hash: u64) -> Option<u32> {
        self.present.convert(rows, child, hash)
    }

    fn is_inactive(&self, rows: &RowsMut<'_>) -> bool {
        self.present.is_inactive(rows)
    }

    fn is_listing(&self, query: &[u8]) -> bool {
        self.present.is_listing(query)
    }

    fn query(&self, rows: &Rows<'_>, query: &[u8]) -> Vec<u8> {
        self.present.query(rows, query)
    }
}
