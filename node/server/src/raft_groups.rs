//! The Raft groups of a cluster: where their replicas start out, and which state machine each runs.

use consensus::{GroupSpec, Members};
use placement::{Bootstrap, Group};
use protocol::{GroupId, ROOT};
use std::sync::Arc;

/// All groups of a cluster, and where their replicas are placed at bootstrap.
pub fn groups(bootstrap: &Bootstrap) -> Vec<GroupSpec> {
    let mut groups = vec![ROOT];
    groups.extend(&bootstrap.partitions);
    placement::place_replicas(&bootstrap.map, &groups)
}

/// The state machine of each group.
pub fn machine(group: GroupId) -> Arc<dyn consensus::StateMachine> {
    if group == ROOT { Arc::new(placement::Root) } else { Arc::new(metadata::Partition) }
}

/// A membership that only says where to look for a group. Any answer from the group supersedes it.
pub fn presumed(row: &Group) -> Members {
    let voters = row.voters.clone();
    Members {
        group: row.group,
        // A client that reaches a recovered group must know of the recovery, or it would trust all of its answers.
        version: (row.era * consensus::members::VERSIONS_PER_RECOVERY).max(1),
        voters,
        outgoing: Vec::new(),
        learners: Vec::new(),
        parting: Vec::new(),
        last: row.last,
        machine: 1,
    }
}
