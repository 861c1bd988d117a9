//! What a replica publishes about itself.

use crate::members::Members;
use protocol::{DriveId, GroupId, ReplicaId};

/// State of one replica, for status pages and for the simulator's checks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicaStatus {
    pub group: GroupId,
    pub replica: ReplicaId,
    pub drive: DriveId,
    pub term: u64,
    pub leader: Option<ReplicaId>,
    pub applied: u64,
    pub committed: u64,
    /// Index and term of the last durable entry. `None` if the log is new, or a snapshot is about to replace it. A replica applies nothing
    /// before it is durable on its own drive, even as leader.
    pub persisted: Option<(u64, u64)>,
    /// The applied configuration of its group; `None` if the replica does not run.
    pub members: Option<Members>,
    /// Rolling hash over every row written, comparable between replicas at the same `applied` (I9).
    pub state_hash: u64,
    /// Why this replica does not run, or what is wrong with it.
    pub trouble: Option<String>,
    /// Nothing heals it: another replica has to take its place.
    pub to_be_replaced: bool,
    /// The replica is intact, but waits until its node runs a newer program.
    pub program_too_old: bool,
    /// What it had lost and got back from its group since its node started.
    pub healed: Option<String>,
}
