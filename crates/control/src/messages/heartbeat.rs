//! What nodes report in heartbeats, and the summary that the root leader makes of them. None of it is stored.

use protocol::{DriveId, GroupId, NodeId, ReplicaId};
use serde::{Deserialize, Serialize};

/// What a node tells the root's leader with each heartbeat.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Heartbeat {
    pub node: NodeId,
    /// Random per process start.
    pub incarnation: u64,
    pub drives: Vec<DriveHealth>,
    /// The node's clock in milliseconds since 1970. On a root voter it is an input to cluster time.
    pub clock_ms: u64,
    /// Its replicas that cannot be repaired and must be replaced; at most [`TO_BE_REPLACED_MAX`].
    pub to_be_replaced: Vec<(GroupId, ReplicaId)>,
    /// Recovered groups with a running replica here, and their recovery numbers ([`consensus::Members::recovery_number`]); at most [`REFOUNDED_MAX`].
    pub refounded: Vec<(GroupId, u64)>,
}

/// Most recovered groups in one heartbeat: all the groups that a cluster can have.
pub const REFOUNDED_MAX: usize = 1025;

/// Most replicas that one heartbeat lists for replacement. The others follow once these are replaced.
pub const TO_BE_REPLACED_MAX: usize = 256;

/// One drive of a heartbeat.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DriveHealth {
    pub drive: DriveId,
    /// Why the drive is closed, if it is.
    pub closed: Option<String>,
    /// The drive's Raft log is damaged or its driver has failed. Its replicas are down, perhaps for good, and no new one can be created.
    /// Its slots still serve.
    pub without_replicas: bool,
    pub free_bytes: u64,
    pub total_bytes: u64,
}

/// Health as the root's leader sees it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Health {
    pub suspected_nodes: Vec<NodeId>,
    pub closed_drives: Vec<(DriveId, String)>,
    /// Cluster time has stopped and nothing expires, because no majority of the root voters reports clocks that agree.
    pub cluster_time_held: bool,
    pub volumes_open: u64,
    pub volumes_sealed: u64,
    pub volumes_at_risk: u64,
}
