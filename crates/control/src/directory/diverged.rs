//! The replicas that were [set aside](consensus::Host::diverged_replicas). Their groups lack what they committed, so a blob without a
//! reference may be all that is left of an acknowledged write. A metadata copy that is ahead of a group counts as such a replica.
//!
//! Always holds: a row outlives its replica and its node until an operator has confirmed it.

use super::{Directory, Edit, Row};
use consensus::ReplicaPlace;
use protocol::{DriveId, GroupId, NodeId, ReplicaId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Stands for the metadata copy of a drive. Raft gives no replica this id.
const COPY: ReplicaId = ReplicaId(0);

/// A row, named `GROUP/REPLICA/DRIVE`. The order of its fields is a disk format. Displayed as one sentence without a full stop.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DivergedReplica {
    pub group: GroupId,
    pub place: ReplicaPlace,
    /// Its node may delete it, and then removes the row.
    pub is_confirmed: bool,
}

impl Row for DivergedReplica {
    const TABLE: &'static str = "diverged-replica";
    const ROWS_MAX: usize = 100_000;
}

impl DivergedReplica {
    /// One that is not confirmed.
    pub fn new(group: GroupId, place: ReplicaPlace) -> DivergedReplica {
        DivergedReplica { group, place, is_confirmed: false }
    }

    /// The unconfirmed row of the metadata copy on `drive`, which has changes that `group` has lost.
    pub fn of_copy(group: GroupId, node: NodeId, drive: DriveId) -> DivergedReplica {
        DivergedReplica::new(group, ReplicaPlace { replica: COPY, node, drive })
    }

    /// Whether it stands for [a metadata copy](Self::of_copy).
    pub fn is_copy(&self) -> bool {
        self.place.replica == COPY
    }

    pub fn all(directory: &Directory) -> Vec<DivergedReplica> {
        directory.all::<DivergedReplica>().into_iter().map(|(_, row)| *row).collect()
    }

    pub fn unconfirmed(directory: &Directory) -> Vec<DivergedReplica> {
        DivergedReplica::all(directory).into_iter().filter(|row| !row.is_confirmed).collect()
    }

    /// The name of its row.
    pub fn name(&self) -> String {
        format!("{}/{}/{}", self.group.0, self.place.replica.0, self.place.drive.0)
    }

    /// Does nothing if it is confirmed already, or has no row.
    pub fn confirm(&self, directory: &Directory, edit: &mut Edit) {
        if directory.get::<DivergedReplica>(&self.name()).is_some_and(|row| !row.is_confirmed) {
            edit.put(&self.name(), &DivergedReplica { is_confirmed: true, ..*self });
        }
    }
}

impl fmt::Display for DivergedReplica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (group, ReplicaPlace { replica, node, drive }) = (self.group, self.place);
        if self.is_copy() {
            return write!(f, "the metadata copy on drive {drive} of node {node} has changes that metadata group {group} has lost");
        }
        write!(
            f,
            "replica {replica} of metadata group {group} (node {node}, drive {drive}) has diverged, and may hold writes that are lost"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_the_row_stay_as_documented() {
        let row = DivergedReplica::new(GroupId(3), ReplicaPlace { replica: ReplicaId(4), node: NodeId(5), drive: DriveId(300) });
        assert_eq!((row.name().as_str(), protocol::wire::encode(&row)), ("3/4/300", vec![1, 3, 4, 5, 0xac, 2, 0]));
    }
}
