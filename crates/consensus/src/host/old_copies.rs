//! Finding old copies of replicas that would elect themselves, such as a VM's snapshot from a time when the node held a group's only voter.
//!
//! No change of a configuration commits without a majority of its voters. So if that majority is on this node, and a peer knows a later
//! configuration than all of its logs, those logs have gone back in time or the group was recovered without them.
//!
//! A node that still holds most voters is left to its [floors](crate::floors). But an only voter asks for no vote, so it is stopped in that
//! case too, and another drive of its node is enough for the proof.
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

/// The latest configuration of each group that has a quorum among `logs`.
pub(super) fn local_quorums(logs: &[FoundLog]) -> BTreeMap<GroupId, &Members> {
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
