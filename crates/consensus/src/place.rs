//! Where replicas live: their nodes and drives, and the first voters of each group.

use protocol::{DriveId, GroupId, NodeId, ReplicaId};
use runtime::disk::Disk;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Where one replica lives.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ReplicaPlace {
    /// Unique in its group, above 0.
    pub replica: ReplicaId,
    pub node: NodeId,
    pub drive: DriveId,
}

/// A group and its first voters.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupSpec {
    pub group: GroupId,
    pub voters: Vec<ReplicaPlace>,
}

/// Whether a drive may be without its replicas.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bootstrap {
    /// This is the drive's first start: missing replicas are created. The caller passes it until a [`crate::Host`] has opened once
    /// for the drive, and records that durably.
    First,
    /// The drive has had its replicas. A missing one has lost its vote and is not created again: it could vote twice in one term.
    Again,
}

/// A drive for replicas to live on.
pub struct HostDrive {
    pub drive: DriveId,
    pub disk: Arc<dyn Disk>,
    pub bootstrap: Bootstrap,
}
