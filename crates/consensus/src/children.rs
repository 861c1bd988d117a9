//! The groups that splits have made or are making, as a host was told of them.
//!
//! Always holds: a child's phase only rises. A drive gets a replica of a child only after the caller has admitted that child there.

use crate::log::Key;
use crate::place::{GroupSpec, ReplicaPlace};
use protocol::{DriveId, GroupId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

/// How far a split has come. The order of the variants is a wire format.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum ChildPhase {
    /// The child has no replica. Its future voters are learners of the parent.
    Copying,
    /// The learners may be converted.
    Forking,
    Active,
    /// Its inactive replicas are deleted. Others stop for good, and keep their files.
    Abandoned,
}

/// A group that begins as a copy of another.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChildGroup {
    /// Its first voters. Each is first a learner of the parent, with the same id on the same drive.
    pub spec: GroupSpec,
    pub parent: GroupId,
    pub phase: ChildPhase,
}

impl ChildGroup {
    /// The keys of a first voter: as the parent's learner, and in the child.
    pub(crate) fn keys(&self, voter: &ReplicaPlace) -> [Key; 2] {
        [self.parent, self.spec.group].map(|group| Key { group, replica: voter.replica })
    }
}

/// The children that a host knows.
#[derive(Default)]
pub(crate) struct Children(Mutex<BTreeMap<GroupId, KnownChild>>);

struct KnownChild {
    child: ChildGroup,
    /// The phase that each drive has noted durably.
    admitted: BTreeMap<DriveId, ChildPhase>,
}

impl Children {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<GroupId, KnownChild>> {
        self.0.lock().expect("no holder panics")
    }

    /// Take in a child or its later phase, and admit it on the drive `noted_on`.
    pub(crate) fn learn(&self, child: ChildGroup, noted_on: Option<DriveId>) {
        let (mut all, phase) = (self.lock(), child.phase);
        let known = all.entry(child.spec.group).or_insert_with(|| KnownChild { child, admitted: BTreeMap::new() });
        known.child.phase = known.child.phase.max(phase);
        if let Some(drive) = noted_on {
            let admitted = known.admitted.entry(drive).or_insert(phase);
            *admitted = phase.max(*admitted);
        }
    }

    pub(crate) fn get(&self, group: GroupId) -> Option<ChildGroup> {
        self.lock().get(&group).map(|known| known.child.clone())
    }

    pub(crate) fn all(&self) -> Vec<ChildGroup> {
        self.lock().values().map(|known| known.child.clone()).collect()
    }

    /// `None` if `group` is no known child.
    pub(crate) fn phase(&self, group: GroupId) -> Option<ChildPhase> {
        self.lock().get(&group).map(|known| known.child.phase)
    }

    /// The phase in which `group` was admitted on `drive`.
    pub(crate) fn admitted(&self, group: GroupId, drive: DriveId) -> Option<ChildPhase> {
        self.lock().get(&group)?.admitted.get(&drive).copied()
    }

    /// The phase of the split for which `learner` was put on `drive`, if it was.
    pub(crate) fn phase_of_learner(&self, learner: Key, drive: DriveId) -> Option<ChildPhase> {
        let is_learner = |voter: &ReplicaPlace| voter.replica == learner.replica && voter.drive == drive;
        let all = self.lock();
        let mut of_parent = all.values().rev().map(|known| &known.child).filter(|child| child.parent == learner.group);
        of_parent.find(|child| child.spec.voters.iter().any(is_learner)).map(|child| child.phase)
    }

    /// Whether `learner` on `drive` may yet be converted.
    pub(crate) fn awaits(&self, learner: Key, drive: DriveId) -> bool {
        matches!(self.phase_of_learner(learner, drive), Some(ChildPhase::Copying | ChildPhase::Forking))
    }
}
