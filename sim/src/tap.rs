//! Shows the judge the rows with which a restored group begins. No log has them: a restore amends them before the first entry.
//!
//! The tap is opened when all replicas of a group are gone. So the next command of that group is the first that the restored one applies.

use consensus::rows::MemoryRows;
use consensus::{Election, Rows, RowsMut, StateMachine};
use protocol::GroupId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

/// The open taps, each with the rows once they were seen.
static TAPS: Mutex<BTreeMap<GroupId, Option<MemoryRows>>> = Mutex::new(BTreeMap::new());

/// The machine of a group as this release has it, with a tap.
pub(crate) fn machine(group: GroupId) -> Arc<dyn StateMachine> {
    Arc::new(TappedMachine { group, machine: node_local::raft_groups::machine(group) })
}

/// Call it while no replica of `group` runs.
pub(crate) fn open(group: GroupId) {
    taps().insert(group, None);
}

/// The rows before the first election or command since [`open`], if one was applied. That closes the tap.
pub(crate) fn take(group: GroupId) -> Option<MemoryRows> {
    let mut taps = taps();
    taps.get(&group)?.as_ref()?;
    taps.remove(&group).flatten()
}

fn taps() -> MutexGuard<'static, BTreeMap<GroupId, Option<MemoryRows>>> {
    TAPS.lock().expect("nothing panics under this lock")
}

struct TappedMachine {
    group: GroupId,
    machine: Arc<dyn StateMachine>,
}

impl TappedMachine {
    fn tap(&self, rows: &RowsMut<'_>) {
        let is_open = matches!(taps().get(&self.group), Some(None));
        if is_open {
            let mut copy = MemoryRows::default();
            rows.scan(&[], &[u8::MAX; 64], &mut |key, value| {
                copy.rows_mut().put(key, value);
                true
            });
            taps().insert(self.group, Some(copy));
        }
    }
}

impl StateMachine for TappedMachine {
    fn version(&self) -> u32 {
        self.machine.version()
    }

    fn note_election(&self, rows: &mut RowsMut<'_>, election: Election) {
        self.tap(rows);
        self.machine.note_election(rows, election);
    }

    fn keeps_history(&self, version: u32) -> bool {
        self.machine.keeps_history(version)
    }

    fn apply(&self, rows: &mut RowsMut<'_>, command: &[u8]) -> Vec<u8> {
        self.tap(rows);
        self.machine.apply(rows, command)
    }

    fn after_recovery(&self, rows: &mut RowsMut<'_>) {
        self.machine.after_recovery(rows);
    }

    fn note_recovery(&self, rows: &mut RowsMut<'_>, recovery_number: u64) {
        self.machine.note_recovery(rows, recovery_number);
    }

    fn convert(&self, rows: &mut RowsMut<'_>, child: GroupId, hash: u64) -> Option<u32> {
        self.machine.convert(rows, child, hash)
    }

    fn is_inactive(&self, rows: &RowsMut<'_>) -> bool {
        self.machine.is_inactive(rows)
    }

    fn is_listing(&self, query: &[u8]) -> bool {
        self.machine.is_listing(query)
    }

    fn query(&self, rows: &Rows<'_>, query: &[u8]) -> Vec<u8> {
        self.machine.query(rows, query)
    }
}
