//! Simulates earlier releases. Their state machines are those of this one, but know only the command versions of an older level.

use consensus::{Rows, RowsMut, StateMachine};
use protocol::{GroupId, ROOT};
use runtime::rpc::Method;
use std::sync::Arc;

/// Asks a node for the highest level that it knows. A node that does not answer it holds the cluster's level where it is.
pub const KNOWN_LEVEL: Method = Method(0x0304);

/// For the levels from 1 on: the command versions of the root group and of partitions.
const VERSIONS: [(u32, u32); 8] = [(3, 2), (4, 3), (5, 3), (6, 3), (7, 4), (8, 5), (9, 5), (10, 6)];

type MachineOf = fn(GroupId) -> Arc<dyn StateMachine>;

/// The machines of the release whose level is `level`, from 1 to 8.
pub fn machines(level: u32) -> MachineOf {
    let all: [MachineOf; 8] =
        [machine::<0>, machine::<1>, machine::<2>, machine::<3>, machine::<4>, machine::<5>, machine::<6>, machine::<7>];
    all[level as usize - 1]
}

fn machine<const NTH: usize>(group: GroupId) -> Arc<dyn StateMachine> {
    let (of_root, of_partitions) = VERSIONS[NTH];
    Arc::new(OlderMachine { present: node::inspect::machine(group), version: if group == ROOT { of_root } else { of_partitions } })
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

    fn query(&self, rows: &Rows<'_>, query: &[u8]) -> Vec<u8> {
        self.present.query(rows, query)
    }
}
