//! Finding old copies of replicas that would elect themselves, such as a VM's snapshot from a time when the node held a group's only voter.
//!
//! No change of a configuration commits without a majority of its voters. So if that majority is on this node, and a peer knows a later
//! configuration than all of its logs, those logs have gone back in time or the group was recovered without them.
//!
//! A node that still holds most voters is left to its [floors](crate::floors). But an only voter asks for no vote, so it is stopped in that
//! case too, and another drive of its node is enough for the proof.
//!
//! Every quorum has each committed entry. So a quorum on this node has also gone back if all its logs end before an index that the node
//! has noted as committed.
//!
//! Always holds: a replica is stopped only on such a proof. A peer that is unknown or silent proves nothing.

use crate::Client;
use crate::log::Key;
use crate::members::Members;
use crate::opening::FoundLog;
use crate::place::ReplicaPlace;
use protocol::{GroupId, NodeId};
use runtime::time;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The longest that a start waits for the peers.
const ASK: Duration = Duration::from_secs(1);

/// The replicas that must not run.
pub(super) async fn find(client: &Client, node: NodeId, peers: &[NodeId], logs: &[FoundLog]) -> BTreeSet<Key> {
    let latest = local_quorums(logs);
    let (deadline, mut questions) = (time::now() + ASK, Vec::new());
    for group in latest.keys() {
        for peer in peers {
            questions.push(client.members_by(*group, *peer, deadline));
        }
    }
    let told: Vec<Members> = futures::future::join_all(questions).await.into_iter().flatten().collect();
    // A peer may have only guessed a configuration from the root group's rows: its voters are right, but not its version.
    let has_moved = |told: &&Members| {
        latest.get(&told.group).is_some_and(|own| told.version > own.version) && !is_quorum(told, |voter| voter.node == node)
    };
    let moved: BTreeSet<GroupId> = told.iter().filter(has_moved).map(|told| told.group).collect();
    let mut by_group: BTreeMap<GroupId, Vec<&Members>> = BTreeMap::new();
    for members in told.iter().chain(logs.iter().map(|log| &log.committed)) {
        by_group.entry(members.group).or_default().push(members);
    }
    let committed = |group: GroupId| by_group.get(&group).into_iter().flatten();
    let is_outgrown = |log: &FoundLog| {
        is_quorum(&log.last, |voter| voter.replica == log.key.replica)
            && committed(log.last.group).any(|known| has_other_voters_since(known, &log.last))
    };
    logs.iter().filter(|log| moved.contains(&log.key.group) || is_outgrown(log)).map(|log| log.key).collect()
}

/// The groups that could elect a leader among `logs`, although none of those reaches the group's `progress`: a recovery number and a
/// committed index. Each comes with the recovery number of its logs.
pub(super) fn find_set_back(logs: &[FoundLog], progress: &BTreeMap<GroupId, (u64, u64)>) -> BTreeMap<GroupId, u64> {
    let mut groups = local_quorums(logs);
    groups.retain(|group, _| progress.contains_key(group));
    for log in logs {
        // The end counts, not the commit index: that is not synced, so a crash takes it back.
        let end = (log.last.recovery_number(), log.end.index);
        if progress.get(&log.key.group).is_some_and(|committed| end >= *committed) {
            groups.remove(&log.key.group);
        }
    }
    groups.into_iter().map(|(group, members)| (group, members.recovery_number())).collect()
}

/// The latest configuration of each group that has a quorum among `logs`.
fn local_quorums(logs: &[FoundLog]) -> BTreeMap<GroupId, &Members> {
    let keys: BTreeSet<Key> = logs.iter().map(|log| log.key).collect();
    let mut latest: BTreeMap<GroupId, &Members> = BTreeMap::new();
    for log in logs {
        if latest.get(&log.key.group).is_none_or(|known| known.version < log.last.version) {
            latest.insert(log.key.group, &log.last);
        }
    }
    latest.retain(|&group, members| is_quorum(members, |voter| keys.contains(&Key { group, replica: voter.replica })));
    latest
}

/// Whether `known` follows `own` with other voters. The replicas from before a recovery are left to their fence.
fn has_other_voters_since(known: &Members, own: &Members) -> bool {
    known.recovery_number() == own.recovery_number() && known.version > own.version && known.voters != own.voters
}

/// Whether the voters that `counts` accepts can elect a leader without any other.
fn is_quorum(members: &Members, counts: impl Fn(&ReplicaPlace) -> bool) -> bool {
    let is_majority = |voters: &[ReplicaPlace]| 2 * voters.iter().filter(|voter| counts(voter)).count() > voters.len();
    is_majority(&members.voters) && (!members.is_joint() || is_majority(&members.outgoing))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::GroupSpec;
    use crate::floors::LogEnd;
    use protocol::{DriveId, ROOT, ReplicaId};

    #[test]
    fn a_group_is_set_back_only_if_all_logs_of_a_quorum_end_before_the_noted_index() {
        let voters = (1..=2).map(|id| ReplicaPlace { replica: ReplicaId(id), node: NodeId(1), drive: DriveId(id) }).collect();
        let members = Members::founding(&GroupSpec { group: ROOT, voters });
        let log = |(index, replica): (u64, ReplicaId)| FoundLog {
            key: Key { group: ROOT, replica },
            end: LogEnd { term: 1, index, replica },
            committed: members.clone(),
            last: members.clone(),
        };
        let is_set_back = |ends: &[u64], noted: (u64, u64)| {
            let logs: Vec<FoundLog> = ends.iter().copied().zip((1..).map(ReplicaId)).map(log).collect();
            find_set_back(&logs, &[(ROOT, noted)].into()).contains_key(&ROOT)
        };
        assert!(is_set_back(&[7, 8], (0, 9)));
        assert!(is_set_back(&[9, 9], (5, 1)), "the group was recovered since");
        assert!(!is_set_back(&[7, 9], (0, 9)));
        assert!(!is_set_back(&[7], (0, 9)), "the other voter may have the entries");
    }
}
