//! Election floors: for a few seconds after its start, a node helps elect only a log that is as up to date as the best that it knows of.
//!
//! Raft asks a majority, and relies on one of them to remember each committed entry. A drive that returns as an old copy of itself has
//! forgotten, and nothing on it says so. But drives are exchanged only while their node is stopped, and other voters have those entries.
//! So a starting node notes where the voters' logs end, on its own drives and at each peer that answers. The latest end is the floor.
//!
//! Always holds: a floor only withholds votes, which Raft bears like lost messages. It is never stored, and no start waits for it.
//! It lapses after [`ELECTIONS`] election timeouts, because the voter that set it may have failed since.

use crate::log::Key;
use crate::status::ReplicaStatus;
use crate::wire::LOG_ENDS;
use bytes::Bytes;
use protocol::wire::decode;
use protocol::{GroupId, NodeId, ReplicaId};
use runtime::rpc::{Class, Rpc};
use runtime::time::{self, Instant};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// How long floors hold, in shortest election timeouts.
const ELECTIONS: usize = 5;

/// The last entry of a voter. Ends are ordered as in an election, and equal logs by their replicas. The fields are a wire format.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct LogEnd {
    pub term: u64,
    pub index: u64,
    pub replica: ReplicaId,
}

impl LogEnd {
    /// `None` unless the replica runs and can be elected.
    pub(crate) fn of(status: &ReplicaStatus) -> Option<(GroupId, LogEnd)> {
        let (index, term) = status.persisted?;
        status.members.as_ref()?.has_vote(status.replica).then_some((status.group, LogEnd { term, index, replica: status.replica }))
    }
}

/// The floor of each group.
#[derive(Default)]
pub(crate) struct Floors(Mutex<BTreeMap<GroupId, LogEnd>>);

impl Floors {
    pub(crate) fn raise(&self, ends: impl IntoIterator<Item = (GroupId, LogEnd)>) {
        let mut floors = self.0.lock().expect("no holder panics");
        for (group, end) in ends {
            let floor = floors.entry(group).or_insert(end);
            *floor = end.max(*floor);
        }
    }

    /// The voter that has set the floor, if a log that ends at `term` and `index` is below it.
    pub(crate) fn ahead_of(&self, group: GroupId, term: u64, index: u64) -> Option<ReplicaId> {
        let floor = *self.0.lock().expect("no holder panics").get(&group)?;
        ((term, index) < (floor.term, floor.index)).then_some(floor.replica)
    }

    /// Whether this voter has set its group's floor. Of several with equal logs, only one has.
    pub(crate) fn is_set_by(&self, key: Key) -> bool {
        self.0.lock().expect("no holder panics").get(&key.group).is_some_and(|floor| floor.replica == key.replica)
    }

    /// Raise the floors to the logs of all known peers, and let them lapse in the end.
    pub(crate) async fn hold(self: Arc<Self>, rpc: Rpc, tick: Duration, election_ticks: usize) {
        let until = time::now() + tick * u32::try_from(ELECTIONS * election_ticks).unwrap_or(u32::MAX);
        let mut asking = Vec::new();
        for peer in rpc.known_peers() {
            asking.push(self.raise_to_peer(&rpc, peer, tick, until));
        }
        futures::future::join_all(asking).await;
        time::sleep_until(until).await;
        self.0.lock().expect("no holder panics").clear();
    }

    async fn raise_to_peer(&self, rpc: &Rpc, peer: NodeId, pause: Duration, until: Instant) {
        self.raise(fetch_log_ends(rpc, peer, pause, until).await.unwrap_or_default());
    }
}

/// Where the logs of the voters on `peer` end. The peer may be starting too, so it is asked until it answers.
pub(crate) async fn fetch_log_ends(rpc: &Rpc, peer: NodeId, pause: Duration, until: Instant) -> Option<Vec<(GroupId, LogEnd)>> {
    while time::now() < until {
        if let Ok(received) = rpc.call(peer, Class::Control, LOG_ENDS, 0, Bytes::new(), Vec::new(), until).await {
            // An older release does not know the method, and sends no body.
            return Some(decode(&received.body).unwrap_or_default());
        }
        time::sleep(pause).await;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_floor_is_the_latest_end_and_equal_logs_pass_it() {
        let (floors, group) = (Floors::default(), GroupId(1));
        let ends = [(2, 9, 1), (3, 5, 2), (3, 5, 4), (3, 4, 5)];
        floors.raise(ends.map(|(term, index, replica)| (group, LogEnd { term, index, replica: ReplicaId(replica) })));
        let ahead = [(2, 9), (3, 4), (3, 5), (4, 1)].map(|(term, index)| floors.ahead_of(group, term, index));
        assert_eq!(ahead, [Some(ReplicaId(4)), Some(ReplicaId(4)), None, None]);
        assert_eq!(floors.ahead_of(GroupId(2), 0, 0), None);
    }

    #[test]
    fn the_reply_has_these_bytes() {
        let ends = vec![(GroupId(7), LogEnd { term: 2, index: 300, replica: ReplicaId(4) })];
        assert_eq!(protocol::wire::encode(&ends), [1, 1, 7, 2, 0xac, 0x02, 4]);
    }
}
