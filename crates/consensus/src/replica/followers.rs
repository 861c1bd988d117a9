//! Which voters follow a leader. One that runs may still be cut off, far behind, or unable to take entries.
//!
//! Always holds: a voter follows only if it has answered lately, and has acknowledged a recent commit index to this leader.

use super::Replica;
use protocol::ReplicaId;
use std::collections::BTreeMap;

/// "Lately" and "recent" are between one and two periods of this many election timeouts.
const PERIOD_ELECTIONS: usize = 2;

#[derive(Default)]
pub(super) struct FollowerWatch {
    ticks: usize,
    /// The commit index at the start of the previous period, and of this one.
    committed: [u64; 2],
    /// The tick at which each peer was last seen to be active.
    active: BTreeMap<u64, usize>,
}

impl Replica {
    /// Count a tick, before Raft does: that may clear its marks of active peers.
    pub(super) fn watch_followers(&mut self) {
        let (watch, raft) = (&mut self.followers, &self.raw.raft);
        let period = PERIOD_ELECTIONS * raft.election_timeout();
        watch.ticks += 1;
        let now = watch.ticks;
        watch.active.extend(raft.prs().iter().filter(|(_, progress)| progress.recent_active).map(|(id, _)| (*id, now)));
        if now.is_multiple_of(period) {
            watch.committed = [watch.committed[1], raft.raft_log.committed];
            watch.active.retain(|_, at| *at + period > now);
        }
    }

    /// The voters that do not follow. `None` unless this replica leads.
    pub(crate) fn lagging_voters(&self) -> Option<Vec<ReplicaId>> {
        let (watch, raft) = (&self.followers, &self.raw.raft);
        // A voter of another branch without a history acknowledges its own commit index, even beyond this log.
        let recent = watch.committed[0].max(1)..=raft.raft_log.last_index();
        let follows = |id: u64| {
            raft.prs().get(id).is_some_and(|peer| recent.contains(&peer.matched) && (peer.recent_active || watch.active.contains_key(&id)))
        };
        let others = self.members.with_vote().map(|voter| voter.replica).filter(|voter| *voter != self.key.replica);
        self.leads().then(|| others.filter(|voter| !follows(voter.0)).collect())
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use crate::replica::fanout::tests::{commit, response, settled_leader};
    use raft::eraftpb::MessageType;

    #[test]
    fn a_voter_that_lacks_one_entry_for_long_or_is_silent_does_not_follow() {
        for (acknowledging, answering, lags) in [(&[2, 3][..], &[2, 3][..], false), (&[2], &[2, 3], true), (&[2, 3], &[2], true)] {
            let mut leader = settled_leader();
            commit(&mut leader, acknowledging);
            assert_eq!(leader.lagging_voters(), Some(Vec::new()));
            for _ in 0..50 {
                for from in answering {
                    let answer = response(&leader, MessageType::MsgHeartbeatResponse, *from);
                    leader.raw.step(answer).unwrap();
                }
                leader.tick(runtime::time::now());
            }
            assert_eq!(leader.lagging_voters(), Some(Vec::from_iter(lags.then_some(ReplicaId(3)))));
        }
    }
}
