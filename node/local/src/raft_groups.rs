//! The Raft groups of a cluster: where their replicas start out, and which state machine each runs.

use consensus::{GroupSpec, Members};
use control::{Bootstrap, Group};
use protocol::{GroupId, ROOT};
use std::sync::Arc;

/// All groups of a cluster, and where their replicas are placed at bootstrap.
pub fn groups(bootstrap: &Bootstrap) -> Vec<GroupSpec> {
    let mut groups = vec![ROOT];
    groups.extend(bootstrap.partitions.without_children());
    control::place_replicas(&bootstrap.map, &groups)
}

/// The state machine of each group.
pub fn machine(group: GroupId) -> Arc<dyn consensus::StateMachine> {
    if group == ROOT { Arc::new(control::Root) } else { Arc::new(metadata::Partition) }
}

/// Tells `groups` where to look for the group of `row`, unless it knows.
pub fn presume(groups: &consensus::Client, row: &Group) {
    if groups.known(row.group).is_ok_and(|known| is_news(row, &known)) {
        groups.learn(row.group, &presumed(row));
    }
}

/// A child's own configuration begins at version 0. A needless guess would outrank it, with a wrong command version and last id.
fn is_news(row: &Group, known: &Members) -> bool {
    row.era > known.recovery_number() || row.voters.iter().any(|voter| !known.voters.contains(voter))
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

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::ReplicaPlace;
    use protocol::{DriveId, NodeId, ReplicaId};

    #[test]
    fn a_row_replaces_a_configuration_only_if_it_knows_other_voters_or_a_later_recovery() {
        let voters = |replica| vec![ReplicaPlace { replica: ReplicaId(replica), node: NodeId(1), drive: DriveId(1) }];
        let (group, last) = (GroupId(5), ReplicaId(9));
        let known = Members::founding(&GroupSpec { group, voters: voters(1) });
        let row = Group { group, voters: voters(1), last, replacing: None, ended: 0, wanted: 1, era: 0, doubtful: false, former: vec![] };
        let rows = [Group { era: 7, ..row.clone() }, Group { voters: voters(2), ..row.clone() }, row];
        assert_eq!(rows.map(|row| is_news(&row, &known)), [true, true, false]);
    }
}
