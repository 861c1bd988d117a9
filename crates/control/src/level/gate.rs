//! How far one node lets the level and the command versions rise.
//!
//! An older release cannot run a replica whose group has raised its command version. If each group rose once its own members were
//! upgraded, the way back would close unseen. So the root leader first finds that all nodes agree to a level, and then sends each a
//! *permit* for it. A node with a *hold* agrees to no level above that.
//!
//! Always holds: a node raises no group beyond the base, or the level that the cluster has reached, unless it has a recent permit.

use super::{BASE_LEVEL, LEVEL, LEVEL_2, LEVEL_9, command_version};
use protocol::GroupId;
use runtime::time::{Instant, now, since};
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// The environment variable from which the binary takes a node's hold.
pub const HOLD_VARIABLE: &str = "KEEPSTONE_HOLD_LEVEL";
/// The levels at which a node can hold the cluster.
pub const HOLD_LEVELS: RangeInclusive<u32> = LEVEL_9..=LEVEL;
/// The leader repeats a permit until the level has risen. It expires, so that a later hold stops the groups that have not risen yet.
const PERMIT_LIFETIME: Duration = Duration::from_secs(10);

/// Shared by a node's Raft host and its placement service. The default has no hold and no base.
#[derive(Clone, Debug, Default)]
pub struct LevelGate {
    hold: Option<u32>,
    has_base: bool,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// The highest level that needs no permit.
    settled: u32,
    /// The level of the last permit, and when it came.
    permit: Option<(u32, Instant)>,
    /// The root group has yet to store what the node states about the settings of the cluster.
    awaits_statement: bool,
}

impl LevelGate {
    /// For a node whose drives have `noted` a level, or 1 for none. A `hold` below [`HOLD_LEVELS`] counts as the lowest of them.
    pub fn new(noted: u32, hold: Option<u32>) -> LevelGate {
        let lowest = *HOLD_LEVELS.start();
        // Permits need a founded cluster, and founding a large one needs later commands. No node can object to these.
        let settled = if noted < LEVEL_2 { lowest } else { noted };
        LevelGate {
            hold: hold.map(|hold| hold.max(lowest)),
            has_base: false,
            state: Arc::new(Mutex::new(State { settled, ..State::default() })),
        }
    }

    /// The same gate for a node that rises to the [base level](BASE_LEVEL), which then needs no permit and yields to no hold.
    pub fn with_base(self) -> LevelGate {
        self.learn_level(BASE_LEVEL);
        LevelGate { has_base: true, ..self }
    }

    /// False only in tests that play an earlier release.
    pub fn has_base(&self) -> bool {
        self.has_base
    }

    /// The cluster has reached `level`. Groups that lag, such as restored ones and the children of splits, may follow.
    pub fn learn_level(&self, level: u32) {
        let mut state = self.state();
        state.settled = state.settled.max(level);
    }

    /// All nodes agree to `level`. This node's own hold still applies.
    pub fn permit(&self, level: u32) {
        self.state().permit = Some((level, now()));
    }

    /// The highest command version to which this node may raise `group` now. At [`LEVEL`], only the state machine limits it.
    pub fn version_limit(&self, group: GroupId) -> u32 {
        let level = self.allowed_level();
        if level < LEVEL { command_version(group, level) } else { u32::MAX }
    }

    /// The level whose command versions groups may take now.
    pub fn allowed_level(&self) -> u32 {
        let agreed = self.agreed_level();
        let state = self.state();
        let permit = state.permit.filter(|(level, at)| *level > state.settled && since(*at) < PERMIT_LIFETIME);
        permit.map_or(state.settled, |(level, _)| level.min(agreed))
    }

    /// Until [`note_statement`](Self::note_statement), the node does not agree to the level at which statements are settled.
    pub fn await_statement(&self) {
        self.state().awaits_statement = true;
    }

    /// The root group has stored the node's statement.
    pub fn note_statement(&self) {
        self.state().awaits_statement = false;
    }

    /// The highest level that this node agrees to.
    pub fn agreed_level(&self) -> u32 {
        let held = self.held_level();
        let state = self.state();
        if state.awaits_statement { held.min(state.settled.max(crate::feature::CLUSTER_SETTINGS - 1)) } else { held }
    }

    /// The highest level that its hold allows. A hold that comes too late must not keep a recovered root group below the others.
    pub fn held_level(&self) -> u32 {
        self.hold.map_or(LEVEL, |hold| hold.max(self.state().settled).min(LEVEL))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use protocol::ROOT;

    #[test]
    fn groups_rise_by_a_permit_that_no_hold_forbids_or_after_the_cluster() {
        runtime::process::block_on(async {
            let limits = |gate: &LevelGate| [ROOT, GroupId(1)].map(|group| gate.version_limit(group));
            assert_eq!(limits(&LevelGate::new(8, None)), [10, 6]);
            assert_eq!(limits(&LevelGate::new(8, None).with_base()), [12, 8]);
            for (noted, hold, permitted) in
                [(10, None, [u32::MAX; 2]), (10, Some(10), [12, 8]), (10, Some(9), [12, 8]), (1, Some(10), [12, 8])]
            {
                let gate = LevelGate::new(noted, hold).with_base();
                assert_eq!(limits(&gate), [12, 8]);
                gate.permit(LEVEL);
                assert_eq!(limits(&gate), permitted);
                gate.learn_level(LEVEL);
                assert_eq!((limits(&gate), gate.agreed_level()), ([u32::MAX; 2], LEVEL));
            }
        });
    }

    #[test]
    fn a_node_agrees_to_the_level_of_the_settings_only_after_its_statement() {
        let below = crate::feature::CLUSTER_SETTINGS - 1;
        let gate = LevelGate::new(below, None);
        gate.await_statement();
        assert_eq!((gate.agreed_level(), gate.held_level()), (below, LEVEL));
        gate.note_statement();
        assert_eq!(gate.agreed_level(), LEVEL);
    }
}
