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
    /// What its clock shows, in milliseconds since 1970: one voice of many for cluster time, if it is a root voter's.
    pub clock_ms: u64,
    /// Replicas on it that nothing heals, so that others have to take their places; at most [`TO_BE_REPLACED_MAX`].
    pub to_be_replaced: Vec<(GroupId, ReplicaId)>,
    /// Groups of replicas that run on it that were founded anew, and their eras ([`consensus::Members::recovery_number`]); at most [`REFOUNDED_MAX`].
    pub refounded: Vec<(GroupId, u64)>,
}

/// Most groups of a node of which one heartbeat says that they were founded anew: as many as there can be.
pub const REFOUNDED_MAX: usize = 1025;

/// Most replicas of a node that one heartbeat names as to be replaced: the others follow when these are.
pub const TO_BE_REPLACED_MAX: usize = 256;

/// One drive of a heartbeat.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DriveHealth {
    pub drive: DriveId,
    /// Why it takes nothing, if it does not.
    pub closed: Option<String>,
    /// The log of its replicas is damaged, or what drives them has failed: none of those that it had runs, or may be counted on to run
    /// again, and none can be made. Its slots serve.
    pub without_replicas: bool,
    pub free_bytes: u64,
    pub total_bytes: u64,
}

/// Health as the root's leader sees it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Health {
    pub suspected_nodes: Vec<NodeId>,
    pub closed_drives: Vec<(DriveId, String)>,
    /// Cluster time stands, and nothing expires: the clocks of no majority of the root voters are heard and agree.
    pub cluster_time_held: bool,
    pub volumes_open: u64,
    pub volumes_sealed: u64,
    pub volumes_at_risk: u64,
}
