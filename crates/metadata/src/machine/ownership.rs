//! Row `B`: the range that a partition owns, and how far its split has come. The order of fields and variants is a disk format.
//!
//! Always holds: a partition without the row owns its whole lineage, and serves it. Only a split or a restore writes the row.

use bytes::Bytes;
use consensus::{GroupSpec, ReplicaPlace, RowsMut};
use protocol::{GroupId, ROOT, Revision};
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::format::keys;
use crate::format::range::Extent;
use crate::format::range::{Position, Range};
use crate::format::rows::{Read, decode, write};

const KEY: &[u8] = &[keys::RANGE];

/// A child partition, as clients need to know it to reach it without the root group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Child {
    pub group: GroupId,
    /// Its first voters.
    pub voters: Vec<ReplicaPlace>,
}

/// The positions that a partition owns.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Ownership {
    pub range: Range,
    /// The owner of the positions just above `range`. `None` exactly if there are none.
    pub next: Option<Child>,
}

/// Row `B`. The default is that of a partition without the row.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SplitState {
    pub ownership: Ownership,
    /// The positions of which no row was pruned. It includes the owned range.
    pub complete: Range,
    pub phase: SplitPhase,
    /// It was recovered or restored, so it may have forgotten a split. It serves no key until its range is set.
    pub awaits_range: bool,
    /// The highest child whose split has ended. It and all lower ones are barred. The root group's id stands for none.
    pub last_child: GroupId,
    /// How that split ended. `None` if the rows no longer tell.
    pub outcome: Option<SplitOutcome>,
    /// Set while foreign rows may be left.
    pub pruning: Option<Pruning>,
}

/// What a partition serves.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SplitPhase {
    Serving,
    /// A parent: it answers queries, and its rows do not change. The positions above `at` are to go to `child`.
    Frozen {
        child: Child,
        at: Position,
        copy: FreezeStamp,
    },
    /// A child: it serves nothing. Once it is barred, only the partition table can activate it.
    Inactive {
        copy: FreezeStamp,
        is_barred: bool,
    },
}

/// Identifies the rows of a parent at its freeze.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FreezeStamp {
    /// The parent's state hash just before the freeze.
    pub hash: u64,
    /// The command version at which all voters of the child start, whatever the parent has been raised to since.
    pub command_version: u32,
}

/// How a split ended in the parent's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SplitOutcome {
    HandedOver,
    Abandoned,
}

/// How far the removal of foreign rows has come.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Pruning {
    /// No later revision has queued a foreign event or foreign garbage.
    pub(crate) through: Revision,
    pub(crate) stage: PruneStage,
}

/// In the order of pruning. A queue is not sorted by position, so its stage has the row at which to go on.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum PruneStage {
    Tasks,
    Events(Vec<u8>),
    Garbage(Vec<u8>),
    Keys,
    Buckets,
}

impl Child {
    pub fn new(group: GroupId, voters: Vec<ReplicaPlace>) -> Child {
        Child { group, voters }
    }

    pub(crate) fn spec(&self) -> GroupSpec {
        GroupSpec { group: self.group, voters: self.voters.clone() }
    }
}

impl Ownership {
    /// Of a partition that never split.
    pub const WHOLE: Ownership = Ownership { range: Range::WHOLE, next: None };

    pub fn new(range: Range, next: Option<Child>) -> Ownership {
        Ownership { range, next }
    }

    /// What an answer from these rows speaks for.
    pub fn extent(&self) -> Extent {
        Extent::new(self.range.clone(), self.next.as_ref().map(|next| next.group))
    }
}

impl Default for SplitState {
    fn default() -> SplitState {
        SplitState {
            ownership: Ownership::WHOLE,
            complete: Range::WHOLE,
            phase: SplitPhase::Serving,
            awaits_range: false,
            last_child: ROOT,
            outcome: None,
            pruning: None,
        }
    }
}

impl SplitState {
    /// The row among some of a partition's exported rows, if it is one of them.
    pub fn among(rows: &[(Bytes, Bytes)]) -> Result<Option<SplitState>, Error> {
        rows.iter().find(|(key, _)| key == KEY).map(|(key, value)| decode(key, value)).transpose()
    }

    pub(crate) fn find(rows: &impl Read) -> Result<Option<SplitState>, Error> {
        rows.row(KEY)
    }

    pub(crate) fn of(rows: &impl Read) -> Result<SplitState, Error> {
        Ok(SplitState::find(rows)?.unwrap_or_default())
    }

    /// The rows may lack commands, among them a handover or a bar.
    pub(crate) fn await_range(mut self, rows: &mut RowsMut<'_>) {
        self.awaits_range = true;
        if let SplitPhase::Inactive { is_barred, .. } = &mut self.phase {
            *is_barred = true;
        }
        self.store(rows);
    }

    pub(crate) fn store(&self, rows: &mut RowsMut<'_>) {
        write(rows, KEY, self);
    }
}
