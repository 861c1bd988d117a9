//! Counts and samples the requests that a node's replicas of partitions serve.
//!
//! Followers measure too: an overloaded partition changes its leader often, and the next one must not begin anew.
//!
//! Always holds: no reply depends on a meter. A history has only windows in which the partition's range has stayed the same.

use super::load::{LoadHistory, LoadWindow, MeasuredLoad};
use consensus::{Election, Rows, RowsMut, StateMachine};
use control::PartitionTable;
use control::partitions::LoadLimits;
use metadata::split::{position_of_command, position_of_query};
use protocol::GroupId;
use runtime::time::{Instant, now, since};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

/// The meters of one node; cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct LoadMeters(Arc<Mutex<Vec<ReplicaMeter>>>);

struct ReplicaMeter {
    partition: GroupId,
    machine: Weak<MeteredMachine>,
    /// When the open window began.
    opened: Option<Instant>,
    /// What the history was measured under: the partition's last child, and the limits.
    measured_under: Option<(Option<GroupId>, LoadLimits)>,
    history: LoadHistory,
    verdict: Option<MeasuredLoad>,
}

struct MeteredMachine {
    machine: Arc<dyn StateMachine>,
    window: Mutex<LoadWindow>,
}

impl LoadMeters {
    /// The `machine` of one replica of `partition`, with a meter.
    pub(crate) fn attach(&self, partition: GroupId, machine: Arc<dyn StateMachine>) -> Arc<dyn StateMachine> {
        let metered = Arc::new(MeteredMachine { machine, window: Mutex::default() });
        let (machine, history) = (Arc::downgrade(&metered), LoadHistory::default());
        lock(&self.0).push(ReplicaMeter { partition, machine, opened: None, measured_under: None, history, verdict: None });
        metered
    }

    /// Closes the windows that are due, and returns the loads worth reporting. Of several replicas the busiest counts: it has the reads.
    pub(super) fn read(&self, table: &PartitionTable) -> BTreeMap<GroupId, MeasuredLoad> {
        let (mut meters, limits) = (lock(&self.0), LoadLimits::present());
        meters.retain_mut(|meter| meter.machine.upgrade().map(|machine| meter.advance(&machine, table, limits)).is_some());
        let mut verdicts: Vec<&MeasuredLoad> = meters.iter().filter_map(|meter| meter.verdict.as_ref()).collect();
        verdicts.sort_by_key(|(load, _)| load.per_minute);
        verdicts.into_iter().map(|verdict| (verdict.0.partition, verdict.clone())).collect()
    }
}

impl ReplicaMeter {
    fn advance(&mut self, machine: &MeteredMachine, table: &PartitionTable, limits: LoadLimits) {
        let is_splitting = table.open_split(self.partition).or(table.row(self.partition)).is_some_and(|row| row.state.is_open());
        let present = (!is_splitting).then(|| (table.last_active_child(self.partition), limits));
        let is_same = std::mem::replace(&mut self.measured_under, present) == present && !is_splitting;
        let lasted = self.opened.map(since).filter(|_| is_same);
        if lasted.is_some_and(|lasted| lasted < limits.window) {
            return;
        }
        let window = std::mem::take(&mut *lock(&machine.window));
        match lasted {
            Some(lasted) => self.history.push(window, lasted, &limits),
            None => self.history = LoadHistory::default(),
        }
        (self.opened, self.verdict) = (Some(now()), self.history.judge(self.partition, &limits));
    }
}

#[deny(clippy::missing_trait_methods, reason = "a default would hide the method of the inner machine")]
impl StateMachine for MeteredMachine {
    fn apply(&self, rows: &mut RowsMut<'_>, command: &[u8]) -> Vec<u8> {
        lock(&self.window).count(LoadLimits::WRITE_WEIGHT, || position_of_command(command));
        self.machine.apply(rows, command)
    }

    fn is_listing(&self, query: &[u8]) -> bool {
        self.machine.is_listing(query)
    }

    fn query(&self, rows: &Rows<'_>, query: &[u8]) -> Vec<u8> {
        lock(&self.window).count(1, || position_of_query(query));
        self.machine.query(rows, query)
    }

    fn version(&self) -> u32 {
        self.machine.version()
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

    fn is_routine(&self, command: &[u8]) -> bool {
        self.machine.is_routine(command)
    }

    fn note_election(&self, rows: &mut RowsMut<'_>, election: Election) {
        self.machine.note_election(rows, election);
    }

    fn keeps_history(&self, version: u32) -> bool {
        self.machine.keeps_history(version)
    }

    fn note_divergence(&self) {
        self.machine.note_divergence();
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("nothing panics under this lock")
}
