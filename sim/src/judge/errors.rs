//! [`ErrorWatch`]: an error in a node's log that no fault explains is a violation.
//!
//! The store has several guards against most mistakes. If a bug writes a wrong shard, a checksum catches it and repair replaces it, so no
//! client and no look at the drives sees anything. But the second guard logs an error when it acts.
//!
//! The rule never reads an error's words. The code that logs it, and the drive that it names, give its [`Scope`]. The simulated drives
//! know what faults have done to them. Once the store is well again, the faults that no longer show explain nothing more.
//!
//! Always holds: a line is judged in the moment in which it is logged, and judging adds no event to the run.

use crate::cluster::Cluster;
use crate::plan::{Plan, PlannedFault};
use crate::violation::Violation;
use jepsen_like::scenario::Fault;
use protocol::layout::SlotAddress;
use runtime::side::{self, Machine, SimDrive};
use sim_base::log::LoggedError;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};

/// Where the cause of an error must lie.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Scope {
    /// Nowhere. Tasks and RPC frames do not fail because hardware does.
    Program,
    /// On the drive that the line names, or else on one of its node's drives.
    OwnDrive,
    /// In damage to any drive. This code reads what other nodes store, and must bear their absence without an error.
    StoredBytes,
    /// Anywhere. This code watches nodes, clocks and settings.
    Cluster,
}

/// What could explain an error at the moment when it is logged.
#[derive(Clone, Copy, Default, Debug)]
struct Causes {
    /// A fault has touched the drives of [`Scope::OwnDrive`], or the line is about a slot that is expected to lack shards.
    own_drive: bool,
    /// Some drive is damaged.
    damage: bool,
    /// Any fault has struck since the store was last well.
    any_fault: bool,
    /// Metadata may have gone back. Intact drives then hold former replicas, and records may name deleted blobs.
    rollback: bool,
}

/// Judges the logs of one cluster's nodes.
pub struct ErrorWatch {
    cluster: Arc<Cluster>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    any_fault: bool,
    /// The plan edits configurations, and no operator undoes that.
    has_lasting_fault: bool,
    /// From this simulated time on, [`Causes::rollback`] holds.
    rollback_ns: Option<u64>,
    /// Slots that were rebuilt without some queued garbage.
    lacking_slots: BTreeSet<SlotAddress>,
    is_over: bool,
    /// Each message is reported once.
    reported: BTreeSet<String>,
    found: Vec<Violation>,
}

impl Scope {
    fn of(error: &LoggedError) -> Scope {
        match error.module.split("::").next().unwrap_or_default() {
            "runtime" => Scope::Program,
            _ if error.drive.is_some() => Scope::OwnDrive,
            "drive" | "storage" | "consensus" | "node_local" => Scope::OwnDrive,
            "gateway" | "metadata" | "repair" => Scope::StoredBytes,
            _ => Scope::Cluster,
        }
    }

    /// Says what is missing, unless `causes` explain an error of this scope.
    fn lacks(self, causes: Causes) -> Option<&'static str> {
        match self {
            Scope::Program => Some("no fault can cause that"),
            _ if causes.rollback => None,
            Scope::OwnDrive => (!causes.own_drive).then_some("no fault is known on its drives"),
            Scope::StoredBytes => (!causes.damage).then_some("no drive is damaged"),
            Scope::Cluster => (!causes.any_fault).then_some("no fault has struck since the store was new or well"),
        }
    }
}

impl ErrorWatch {
    /// It judges nothing until it [begins](ErrorWatch::begin).
    pub(super) fn new(cluster: Arc<Cluster>) -> ErrorWatch {
        ErrorWatch { cluster, state: Mutex::default() }
    }

    /// Judges all errors from now on. Call it once in a process, when the cluster of `plan` is founded.
    pub fn begin(self: &Arc<Self>, plan: &Plan) {
        *self.state() = State {
            any_fault: plan.knobs.founding_cut || plan.knobs.first_clock_days != 0,
            has_lasting_fault: plan.faults.iter().any(|planned| planned.fault == Fault::ConfigurationEdited),
            ..State::default()
        };
        let watch = Arc::downgrade(self);
        sim_base::log::listen_for_errors(Box::new(move |error| watch.upgrade().into_iter().for_each(|watch| watch.judge(error))));
    }

    /// The faults and chores of `plan` begin now.
    pub fn expect_faults_of(&self, plan: &Plan) {
        let chores = plan.knobs.chores(&plan.scenario().expect("checked when the plan was drawn or read"));
        let faults = plan.faults.iter().filter(|planned| planned.beyond || planned.fault == Fault::GroupsRecovered);
        let first = faults.map(PlannedFault::from).chain(chores.restore.map(|restore| restore.at)).chain(chores.failover_every).min();
        let mut state = self.state();
        state.any_fault = true;
        state.rollback_ns = first.map(|after| side::elapsed_ns() + u64::try_from(after.as_nanos()).expect("a run ends within centuries"));
    }

    /// Nodes or links are about to fail outside the plan.
    pub fn expect_fault(&self) {
        self.state().any_fault = true;
    }

    /// A restore or a failover is about to begin outside the plan.
    pub fn expect_rollback(&self) {
        self.state().rollback_ns = Some(side::elapsed_ns());
    }

    /// A rebuild leaves queued garbage out of this slot, because too few of its shards are within reach. If a drive returns with more,
    /// the comparison rightly finds that the slot lacks them, although its own drive is intact.
    pub(super) fn expect_lacking_slot(&self, at: SlotAddress) {
        self.state().lacking_slots.insert(at);
    }

    /// The store is whole and calls itself well. So only the faults that still show can explain a later error.
    pub(super) fn forget_past_faults(&self) {
        self.cluster.machines.iter().flat_map(Machine::drives).for_each(SimDrive::forget_mended_damage);
        let mut state = self.state();
        state.any_fault = state.has_lasting_fault;
    }

    /// Stops judging, and returns the errors that no fault explained.
    pub fn end(&self) -> Vec<Violation> {
        let mut state = self.state();
        state.is_over = true;
        std::mem::take(&mut state.found)
    }

    /// It runs inside the code that logs, which may be the judge's own copy of a state machine. So it must not take the judge's lock.
    fn judge(&self, error: &LoggedError) {
        if self.state().is_over {
            return;
        }
        // Operators, clones and a second cluster have machines of their own.
        let Some(node) = self.cluster.machines.iter().position(Machine::runs_caller) else { return };
        // The tasks of a killed process still run their destructors. In production nothing would be logged.
        if self.cluster.machines[node].is_dead() {
            return;
        }
        let Some(lack) = Scope::of(error).lacks(self.causes(node, error)) else { return };
        let mut state = self.state();
        if state.reported.insert(error.message.clone()) {
            let violation = Violation::new("errors-explained", format!("node {} logs an error, and {lack}: {error}", node + 1));
            crate::fail_fast::offer(std::slice::from_ref(&violation));
            state.found.push(violation);
        }
    }

    fn causes(&self, node: usize, error: &LoggedError) -> Causes {
        let all = || self.cluster.machines.iter().flat_map(Machine::drives);
        let own = match all().find(|drive| Some(drive.label()) == error.drive.as_deref()) {
            Some(named) => vec![named.clone()],
            None => self.cluster.machines[node].drives().iter().cloned().chain(self.cluster.state_folder(node)).collect(),
        };
        let is_touched = own.iter().any(|drive| drive.was_impaired() || is_damaged(drive) || self.cluster.is_filled(drive));
        // A replica stops if its group uses commands that its program does not know.
        let is_behind = self.cluster.runs_older_program(node);
        let damage = all().any(is_damaged);
        let state = self.state();
        Causes {
            own_drive: is_touched || is_behind || state.lacking_slots.iter().any(|at| is_from_comparison_of(error, *at)),
            damage,
            any_fault: state.any_fault,
            rollback: state.rollback_ns.is_some_and(|from| side::elapsed_ns() >= from),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }
}

fn is_from_comparison_of(error: &LoggedError, at: SlotAddress) -> bool {
    error.module == "repair::slot_repairer::comparing" && error.fields.contains(&format!(" slot={at} blobs="))
}

/// An index is only a cache, so its damage explains nothing.
fn is_damaged(drive: &SimDrive) -> bool {
    drive.damaged_paths().iter().any(|path| !path.ends_with(".index"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_explained(module: &'static str, drive: Option<&str>, causes: Causes) -> bool {
        let error = LoggedError { module, drive: drive.map(str::to_owned), message: String::new(), fields: String::new() };
        Scope::of(&error).lacks(causes).is_none()
    }

    #[test]
    fn a_fault_explains_only_the_errors_of_code_that_it_reaches() {
        let outage = Causes { any_fault: true, ..Causes::default() };
        let damage_elsewhere = Causes { damage: true, ..outage };
        let slow_drive = Causes { own_drive: true, ..outage };
        let restore = Causes { rollback: true, ..outage };
        let by_cause =
            |module, drive| [Causes::default(), outage, damage_elsewhere, slow_drive, restore].map(|one| is_explained(module, drive, one));
        assert_eq!(by_cause("placement::service::timekeeping", None), [false, true, true, true, true]);
        assert_eq!(by_cause("gateway::blobs::read", None), [false, false, true, false, true]);
        assert_eq!(by_cause("consensus::replica::marks", None), [false, false, false, true, true]);
        assert_eq!(by_cause("repair::slot_repairer::comparing", Some("node 1 drive 1")), [false, false, false, true, true]);
        assert_eq!(by_cause("runtime::jobs", None), [false; 5]);
    }

    #[test]
    fn garbage_that_a_rebuild_left_out_explains_only_missing_shards_of_that_slot() {
        use protocol::{Generation, SlotIndex, VolumeId};
        let at = |volume, slot| SlotAddress { volume: VolumeId(volume), generation: Generation(0), slot: SlotIndex(slot) };
        let is_excused =
            |module, fields| is_from_comparison_of(&LoggedError { module, drive: None, message: String::new(), fields }, at(7, 0));
        let comparing = "repair::slot_repairer::comparing";
        assert!(is_excused(comparing, format!(" slot={} blobs=1", at(7, 0))));
        assert!(!is_excused(comparing, format!(" slot={} blobs=1", at(7, 1))));
        assert!(!is_excused(comparing, format!(" slot={} blobs=1", at(70, 0))));
        assert!(!is_excused(comparing, format!(" slot={}", at(7, 0))), "the whole file is missing");
        assert!(!is_excused("drive::slot_file", format!(" slot={} blobs=1", at(7, 0))));
    }

    #[test]
    fn damage_counts_until_it_is_mended_and_forgotten() {
        let drive = SimDrive::new("node 1 drive 1", 1 << 20);
        drive.note_damage("slots/1-0-0.index");
        assert!(!is_damaged(&drive));
        drive.set_gone(Some("it was pulled"));
        drive.forget_mended_damage();
        drive.set_gone(None);
        assert!(is_damaged(&drive));
        drive.forget_mended_damage();
        assert!(!is_damaged(&drive));
    }
}
