//! Reports the nodes that were absent from a restore, and came back with former replicas. No fence reaches such a node while it is cut
//! off, so its replicas may have formed a second majority and acknowledged writes that the restored groups lack.
//!
//! Always holds: such a node stores a row in the restored root group as soon as it can. The row outlives the node, and counts as a
//! problem until an operator has confirmed that very row.

use control::{Directory, Edit, MissedRestoreRow};
use node_local::map_follower::MapFollower;
use node_local::notes::fence_note::Fences;
use node_local::plural::count;
use protocol::{NodeId, ROOT};
use runtime::time::{Instant, now, poll_pause};
use std::time::Duration;

/// How often the fences are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The longest wait for a drive or the root group.
const WAIT: Duration = Duration::from_secs(10);

/// A node that came back with replicas from before a restore. Displayed as one sentence without a full stop.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MissedRestore {
    pub(crate) node: NodeId,
    pub(crate) fences: Fences,
}

impl MissedRestore {
    /// Those that no operator has confirmed.
    pub fn unconfirmed(directory: &Directory) -> Vec<MissedRestore> {
        let rows = directory.all::<MissedRestoreRow>().into_iter().filter(|(_, row)| !row.is_confirmed);
        rows.filter_map(|(name, row)| Some(MissedRestore { node: NodeId(name.parse().ok()?), fences: row.fences.clone() })).collect()
    }

    /// The node that came back.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Does nothing if the node has reported more since.
    pub fn confirm(&self, directory: &Directory, edit: &mut Edit) {
        let name = self.node.0.to_string();
        if directory.get::<MissedRestoreRow>(&name).is_some_and(|row| row.fences == self.fences) {
            edit.put(&name, &MissedRestoreRow { fences: self.fences.clone(), is_confirmed: true });
        }
    }

    async fn store(&self, follower: &MapFollower, root_fence: u64, deadline: Instant) -> Result<(), String> {
        // Peers refuse the own id of a node that was removed meanwhile.
        let rpc = follower.rpc.as_operator();
        let groups = consensus::Client::new(rpc.clone(), node_local::raft_groups::groups(&follower.founding));
        follower.groups.known(ROOT).iter().for_each(|known| groups.learn(ROOT, known));
        if groups.members(ROOT, deadline).await.map_err(|error| error.to_string())?.members.recovery_number() < root_fence {
            return Err("only the former root group answers".into());
        }
        let name = self.node.0.to_string();
        let put = |directory: &Directory, edit: &mut Edit| {
            let known = directory.get::<MissedRestoreRow>(&name).map(|row| row.fences.clone()).unwrap_or_default();
            let mut fences = known.clone();
            consensus::restore::merge_fences(&mut fences, self.fences.clone());
            if fences != known {
                edit.put(&name, &MissedRestoreRow { fences, is_confirmed: false });
            }
            Ok(())
        };
        control::Client::new(rpc, groups).edit(deadline, put).await.map_err(|error| error.to_string())
    }
}

impl std::fmt::Display for MissedRestore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let at = remote::format_time(self.fences.values().max().map_or(0, |number| number.saturating_mul(1000)));
        let (node, groups) = (self.node, count(self.fences.len() as u64, "metadata group"));
        write!(f, "node {node} missed the restore of {at}, and its former replicas of {groups} may have acknowledged writes that are lost")
    }
}

/// Stores this node's row whenever it learns of a restore that it took no part in. Never returns.
pub async fn report(follower: &MapFollower) {
    let mut reported = Fences::new();
    loop {
        poll_pause(POLL_INTERVAL).await;
        let Some((all, mut fences)) = follower.host.upgrade().map(|host| (host.fences(), host.fences_with_former_replicas())) else {
            continue;
        };
        // During a pause, no replica has acknowledged a write.
        if fences == reported || follower.control.are_writes_paused() {
            continue;
        }
        let seen = fences.clone();
        // A restore notes its number on every node that it has leased, before it raises a fence.
        let last = follower.last_restore.read(follower.drive_table.open().into_iter().map(|(_, disk)| disk).collect(), WAIT).await;
        fences.retain(|_, number| *number > last);
        let missed = MissedRestore { node: follower.rpc.node(), fences };
        if !missed.fences.is_empty()
            && let Err(error) = missed.store(follower, all.get(&ROOT).copied().unwrap_or(0), now() + WAIT).await
        {
            tracing::warn!(error, "{missed}; the root group cannot be told yet");
            continue;
        }
        reported = seen;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_the_row_stay_as_documented() {
        let row = MissedRestoreRow { fences: [(protocol::GroupId(3), 300)].into(), is_confirmed: true };
        assert_eq!(protocol::wire::encode(&row), [1, 1, 3, 0xac, 2, 1]);
    }
}
