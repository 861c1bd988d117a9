//! Finding old copies of replicas that would elect themselves, such as a VM's snapshot from a time when the node held a group's only voter.
//!
//! No change of a configuration commits without a majority of its voters. So if that majority is on this node, and a peer knows a later
//! configuration than all of its logs, those logs have gone back in time or the group was recovered without them.
//!
//! Always holds: a replica is stopped only on that proof. A peer that is unknown or silent proves nothing.

use crate::Client;
use crate::log::Key;
use crate::members::Members;
use crate::place::ReplicaPlace;
use protocol::{GroupId, NodeId};
use runtime::time;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The longest that a start waits for the peers.
const ASK: Duration = Duration::from_secs(1);

/// Those of `replicas` that must not run. Each comes with the configuration at the end of its log.
pub(super) async fn find(client: &Client, node: NodeId, peers: &[NodeId], replicas: Vec<(Key, Members)>) -> BTreeSet<Key> {
    let keys: BTreeSet<Key> = replicas.iter().map(|(key, _)| *key).collect();
    let mut latest: BTreeMap<GroupId, Members> = BTreeMap::new();
    for (key, members) in replicas {
        if latest.get(&key.group).is_none_or(|known| known.version < members.version) {
            latest.insert(key.group, members);
        }
    }
    latest.retain(|&group, members| is_quorum(members, |voter| keys.contains(&Key { group, replica: voter.replica })));
    let deadline = time::now() + ASK;
    let ask = |(own, peer): (Members, NodeId)| async move {
        let told = client.members_by(own.group, peer, deadline).await?;
        // The peer may have only guessed a configuration from the root group's rows: its voters are right, but not its version.
        (told.version > own.version && !is_quorum(&told, |voter| voter.node == node)).then_some(own.group)
    };
    let questions: Vec<_> = latest.values().flat_map(|own| peers.iter().map(|peer| (own.clone(), *peer))).collect();
    let outdated: BTreeSet<GroupId> = futures::future::join_all(questions.into_iter().map(ask)).await.into_iter().flatten().collect();
    keys.into_iter().filter(|key| outdated.contains(&key.group)).collect()
}

/// Whether the voters that `counts` accepts can elect a leader without any other.
fn is_quorum(members: &Members, counts: impl Fn(&ReplicaPlace) -> bool) -> bool {
    let is_majority = |voters: &[ReplicaPlace]| 2 * voters.iter().filter(|voter| counts(voter)).count() > voters.len();
    is_majority(&members.voters) && (!members.is_joint() || is_majority(&members.outgoing))
}
