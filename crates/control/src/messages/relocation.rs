//! Which blobs must move to other volumes, and what movers and the root leader tell each other about that.
//!
//! Always holds: a volume's class never changes, and a retired volume is sealed. A volume is removed only after it was retired.

use protocol::{ClassName, DriveId, GroupId, Scheme, Volume, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What a volume is for. A disk format; a volume without this row has the default.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct VolumeUse {
    pub class: ClassName,
    pub retired: Option<Retirement>,
}

/// Why a volume is not reopened, and is removed once it is empty. Variants are only appended.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Retirement {
    /// It is a stand-in with less parity than its class, or cannot keep the promise of its class.
    Weak,
    /// Its class has another scheme, or no volumes of its own any more.
    Outdated,
    /// It holds nothing. If a late blob arrives after all, the retirement ends.
    Empty,
}

/// How soon a blob must move. The more urgent is the lesser.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Urgency {
    Urgent,
    Normal,
}

impl VolumeUse {
    /// How soon all its blobs must leave, if they must.
    pub fn urgency(self) -> Option<Urgency> {
        match self.retired? {
            Retirement::Weak => Some(Urgency::Urgent),
            Retirement::Outdated => Some(Urgency::Normal),
            Retirement::Empty => None,
        }
    }
}

/// Tells a client whether what it has read of uses and removals still holds. A disk format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UseSummary {
    /// The root group's revision at the last change of a class, a retirement or a removal.
    pub changed: u64,
    /// Its revision at the last change of which blobs are due.
    pub generation: u64,
    /// Volumes with an [urgency](VolumeUse::urgency).
    pub emptying: u64,
}

impl UseSummary {
    /// Whether a mover has the same work under both.
    pub(crate) fn has_same_moves(&self, other: &UseSummary) -> bool {
        (self.generation, self.emptying > 0) == (other.generation, other.emptying > 0)
    }
}

/// One page of the uses that are not the default.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UsePage {
    pub summary: UseSummary,
    /// The last volume id that was given out.
    pub created: u64,
    pub uses: BTreeMap<VolumeId, VolumeUse>,
}

/// A snapshot of the classes and of all volumes' uses.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Relocation {
    /// Differs whenever other blobs may be due.
    pub generation: u64,
    pub(crate) all: UsePage,
    /// Of the classes that have volumes of their own.
    pub(crate) schemes: BTreeMap<ClassName, Scheme>,
}

impl Relocation {
    /// How soon a blob of `class` must leave `volume`, if it must. `None` for a volume that is newer than this snapshot.
    pub fn due(&self, volume: VolumeId, class: ClassName) -> Option<Urgency> {
        let used = (volume.0 <= self.all.created).then(|| self.use_of(volume))?;
        used.urgency().or((used.class != self.stored_as(class)).then_some(Urgency::Normal))
    }

    /// False if no blob can be due.
    pub fn may_have_work(&self) -> bool {
        self.has_retired() || self.schemes.len() > 1
    }

    /// Whether some volume waits for its blobs to leave.
    pub fn has_retired(&self) -> bool {
        self.all.summary.emptying > 0
    }

    /// Whether a blob may move to this volume, which the leader handed out for `class`: never to a stand-in or a volume at risk.
    pub fn is_target(&self, volume: &Volume, class: ClassName) -> bool {
        self.schemes.get(&self.stored_as(class)) == Some(&volume.scheme) && !volume.at_risk && self.due(volume.id, class).is_none()
    }

    /// The default for a volume that is unknown, or newer than this snapshot.
    pub fn use_of(&self, volume: VolumeId) -> VolumeUse {
        self.all.uses.get(&volume).copied().unwrap_or_default()
    }

    /// All retired volumes, in order.
    pub fn retired(&self) -> Vec<VolumeId> {
        self.all.uses.iter().filter(|(_, used)| used.retired.is_some()).map(|(id, _)| *id).collect()
    }

    /// The class whose volumes hold the objects of `class`: itself, or STANDARD.
    pub fn stored_as(&self, class: ClassName) -> ClassName {
        if self.schemes.contains_key(&class) { class } else { ClassName::Standard }
    }
}

/// The ids of the volumes that were removed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RemovedVolumes {
    /// [`UseSummary::changed`] before they were read.
    pub(crate) changed: u64,
    /// The first id of each range, by its last.
    pub(crate) ranges: BTreeMap<VolumeId, VolumeId>,
}

impl RemovedVolumes {
    /// False for a volume that exists, that never did, or that a recovered root group has forgotten.
    pub fn contains(&self, volume: VolumeId) -> bool {
        self.ranges.range(volume..).next().is_some_and(|(_, first)| *first <= volume)
    }

    /// The number of ranges of consecutive ids. The cost of fetching them grows with it.
    pub fn range_count(&self) -> usize {
        self.ranges.len()
    }
}

/// How far the mover of one partition is. Bytes are those of blobs, without parity.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct MoverReport {
    pub partition: GroupId,
    /// The [`Relocation::generation`] under which it last counted; `None` before its first count.
    pub generation: Option<u64>,
    pub pending_bytes: u64,
    /// The part of `pending_bytes` that is urgent.
    pub urgent_bytes: u64,
    /// Since its node began to lead the partition.
    pub moved_bytes: u64,
    /// Why some blobs stay, for operators.
    pub problem: Option<String>,
}

/// What movers may do for the next few seconds.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct MoverPermit {
    /// Drives with less than a tenth free.
    pub avoid: Vec<DriveId>,
    /// Why nothing may move into a class.
    pub(crate) closed: BTreeMap<ClassName, String>,
    /// Why only urgent blobs may move.
    pub(crate) deferred: Option<String>,
}

impl MoverPermit {
    pub fn new(avoid: Vec<DriveId>, closed: BTreeMap<ClassName, String>, deferred: Option<String>) -> MoverPermit {
        MoverPermit { avoid, closed, deferred }
    }

    /// Why moves wait. A deferral counts only if `has_deferrable` moves, because urgent ones go on.
    pub fn into_reasons_to_wait(self, has_deferrable: bool) -> impl Iterator<Item = String> {
        self.closed.into_values().chain(self.deferred.filter(|_| has_deferrable))
    }

    /// Lets only urgent blobs move, for the reason `why`.
    pub fn defer(&mut self, why: String) {
        self.deferred = Some(why);
    }

    /// Why such a blob must not move now.
    pub fn obstacle(&self, class: ClassName, urgency: Urgency) -> Option<&str> {
        self.closed.get(&class).or(self.deferred.as_ref().filter(|_| urgency == Urgency::Normal)).map(String::as_str)
    }
}

/// How far the movers of all partitions are. Bytes are those of objects, without parity.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Reencoding {
    /// False until every partition has counted under the present classes. There may be more to move until then.
    pub counted: bool,
    pub pending_bytes: u64,
    /// The part of `pending_bytes` that is less safe than its class, and moves first.
    pub urgent_bytes: u64,
    /// Over the last minute.
    pub bytes_per_second: u64,
    pub seconds_left: Option<u64>,
    /// Volumes that are being emptied, or wait for their deleted blobs to be reclaimed.
    pub retired_volumes: u64,
    /// Why blobs stay where they are.
    pub waiting: Vec<String>,
}

impl Reencoding {
    /// Whether no record is known to reference a blob that is due.
    pub fn is_done(&self) -> bool {
        self.counted && self.pending_bytes == 0
    }
}
