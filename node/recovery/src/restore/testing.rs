//! A lineage for the tests of a restore's decisions.

use super::sources::RowCopy;
use consensus::{GroupSpec, Members, ReplicaPlace};
use control::partitions::{Border, ChildRow, ChildState};
use metadata::staging::SurvivingRange;
use metadata::{Position, Range};
use protocol::{BucketId, DriveId, GroupId, NodeId, ReplicaId};

pub(super) const PARENT: GroupId = GroupId(1);
pub(super) const CHILD: GroupId = GroupId(5);
const BUCKET: BucketId = BucketId(7);
const PLACE: ReplicaPlace = ReplicaPlace { replica: ReplicaId(1), node: NodeId(1), drive: DriveId(65_536) };

pub(super) fn below(key: &str) -> Range {
    Range::new(None, Some(Position::new(BUCKET, key)))
}

pub(super) fn above(key: &str) -> Range {
    Range::new(Some(Position::new(BUCKET, key)), None)
}

/// Of a split under the recovery number 0.
pub(super) fn row(child: GroupId, parent: GroupId, low: &str, state: ChildState) -> ChildRow {
    let mut row = ChildRow::new(child, parent, PARENT, Border::new(BUCKET, low), vec![PLACE], 0);
    row.state = state;
    row
}

/// A surviving replica with entries up to `index`.
pub(super) fn copy(group: GroupId, index: u64, complete: Range) -> RowCopy {
    let members = Members::founding(&GroupSpec { group, voters: vec![PLACE] });
    RowCopy { group, place: Some(PLACE), members, whole_to: (1, index), range: SurvivingRange::new(complete, false), log: None }
}
