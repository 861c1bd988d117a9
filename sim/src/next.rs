//! Simulates the next release, for mixed-version clusters. Its state machines know one more command version, at which each change leaves a
//! trace of where it was applied.

use consensus::{Election, Rows, RowsMut, StateMachine};
use protocol::GroupId;
use std::sync::Arc;

/// How many commands changed rows at that version (8, little endian). A replica that applied one of them at another version
/// has other rows than the rest. Behind all rows of the machines.
const COUNT: &[u8] = b"\xff\xffapplied at the next version";

/// The machine of a group as the next program has it.
pub(crate) fn machine(group: GroupId) -> Arc<dyn StateMachine> {
    Arc::new(Next(node_local::raft_groups::machine(group)))
}

struct Next(Arc<dyn StateMachine>);

impl StateMachine for Next {
    fn version(&self) -> u32 {
        self.0.version() + 1
    }

    fn note_election(&self, rows: &mut RowsMut<'_>, election: Election) {
        self.0.note_election(rows, election);
    }

    fn keeps_history(&self, version: u32) -> bool {
        self.0.keeps_history(version)
    }

    fn apply(&self, rows: &mut RowsMut<'_>, command: &[u8]) -> Vec<u8> {
        let before = rows.state_hash();
        let reply = self.0.apply(rows, command);
        // The learners of a split apply different numbers of refused commands, and must keep equal rows.
        if rows.version() >= self.version() && rows.state_hash() != before {
            let count = rows.get(COUNT).and_then(|count| count.first_chunk().copied()).map_or(0, u64::from_le_bytes);
            rows.put(COUNT, &(count + 1).to_le_bytes());
        }
        reply
    }

    fn after_recovery(&self, rows: &mut RowsMut<'_>) {
        self.0.after_recovery(rows);
    }

    fn note_recovery(&self, rows: &mut RowsMut<'_>, recovery_number: u64) {
        self.0.note_recovery(rows, recovery_number);
    }

    fn convert(&self, rows: &mut RowsMut<'_>, child: GroupId, hash: u64) -> Option<u32> {
        self.0.convert(rows, child, hash)
    }

    fn is_inactive(&self, rows: &RowsMut<'_>) -> bool {
        self.0.is_inactive(rows)
    }

    fn is_listing(&self, query: &[u8]) -> bool {
        self.0.is_listing(query)
    }

    fn query(&self, rows: &Rows<'_>, query: &[u8]) -> Vec<u8> {
        self.0.query(rows, query)
    }
}
