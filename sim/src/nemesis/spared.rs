//! [`SparedFaults`]: faults that do not strike for a while. The plan's budget counts on full groups, and cannot know when an operator's
//! procedure leaves a group on one drive. Leaving a strike out never exceeds the budget.

use super::World;
use jepsen_like::scenario::Fault;
use runtime::time::{now, sleep};
use std::time::Duration;

const LOOK: Duration = Duration::from_millis(200);

/// These can cost a replica what it has stored, or run a copy of it.
pub(super) const HARMS_A_REPLICA: &[Fault] = &[
    Fault::DriveGone,
    Fault::SyncError,
    Fault::SectorError,
    Fault::BitRot,
    Fault::LogRot,
    Fault::LogRuined,
    Fault::StateRot,
    Fault::LastBatchRot,
    Fault::MisdirectedRead,
    Fault::OldDriveCopy,
    Fault::DriveReplaced,
    Fault::DriveMountedTwice,
    Fault::DrivesSwapped,
    Fault::DriveDeclaredLost,
    Fault::NodeCloned,
];

/// They strike again when this is dropped.
pub(super) struct SparedFaults<'a> {
    world: &'a World,
    faults: Vec<Fault>,
}

impl<'a> SparedFaults<'a> {
    /// From now on.
    pub(super) fn from(world: &'a World, faults: &[Fault]) -> SparedFaults<'a> {
        faults.iter().for_each(|fault| *world.standing().spared.entry(*fault).or_default() += 1);
        SparedFaults { world, faults: faults.to_vec() }
    }

    /// The same, and returns when those that have struck already are healed.
    pub(super) async fn once_healed(world: &'a World, faults: &[Fault]) -> SparedFaults<'a> {
        let spared = SparedFaults::from(world, faults);
        let is_striking = || world.standing().striking.values().any(|fault| faults.contains(fault));
        while is_striking() {
            sleep(LOOK).await;
        }
        spared
    }
}

impl Drop for SparedFaults<'_> {
    fn drop(&mut self) {
        self.faults.iter().for_each(|fault| *self.world.standing().spared.entry(*fault).or_default() -= 1);
    }
}

impl World {
    /// Waits until each group has so many voters, or no fault is left to strike.
    pub(super) async fn await_voters(&self, count: usize) {
        while now() < self.faults_end && self.judge.voters_min() < count {
            sleep(LOOK).await;
        }
    }
}
