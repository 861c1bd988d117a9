//! Compares a starting node's replicas with the root group's rows. A drive may be an old copy, such as a VM's snapshot, and nothing on it
//! says so. It may lack a voter that was created since, or run a replica again that a group recovery had stopped for good.
//!
//! Always holds: the rows only raise a suspicion. Nothing is reported or stopped unless the group's own configuration agrees.

use consensus::{Host, ReplicaPlace, ReplicaStatus};
use control::Group;
use protocol::{DriveId, GroupId, NodeId, ReplicaId};
use runtime::sync::watch;
use runtime::time::{now, sleep};
use std::sync::Arc;
use std::time::Duration;

/// The pause between two rounds, and the longest wait for a group.
const PAUSE: Duration = Duration::from_secs(5);

/// Voters that their drives lack. Heartbeats report them, so that the root leader replaces them.
pub type MissingVoters = Vec<(GroupId, ReplicaId)>;

/// A replica of this node that differs from its group's row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Discrepancy {
    /// It votes, and its drive knows nothing of it.
    Missing(ReplicaPlace),
    /// It runs with a configuration from before this recovery number.
    Former(ReplicaPlace, u64),
}

/// Ends once the replicas agree with the rows. Drives are exchanged only while a node is stopped, so they then stay so.
pub async fn compare(node: NodeId, host: Arc<Host>, control: control::Client, missing: watch::Sender<MissingVoters>) {
    loop {
        if let Ok(rows) = control.groups(now() + PAUSE).await {
            // After the rows: each of their voters was created before they were read.
            let (replicas, mut found) = (host.status(), MissingVoters::new());
            let mut agree = rows.iter().all(|row| !row.doubtful);
            for row in &rows {
                for discrepancy in discrepancies(row, node, &replicas, |drive| host.has_log(drive)) {
                    agree = false;
                    found.extend(settle(&host.client(), row, discrepancy).await.map(|replica| (row.group, replica)));
                }
            }
            let before = missing.send_replace(found.clone());
            for (group, replica) in found.into_iter().filter(|voter| !before.contains(voter)) {
                tracing::error!(%group, %replica, "a voter is missing from its drive, which may be an old copy; it will be replaced");
            }
            if agree {
                return;
            }
        }
        sleep(PAUSE).await;
    }
}

/// A drive without an open log is left out: the root leader waits for it, or replaces all its voters.
fn discrepancies(row: &Group, node: NodeId, replicas: &[ReplicaStatus], has_log: impl Fn(DriveId) -> bool) -> Vec<Discrepancy> {
    let of_group = || replicas.iter().filter(|status| status.group == row.group);
    let here = row.voters.iter().filter(|voter| voter.node == node && has_log(voter.drive));
    let missing = here.filter(|voter| of_group().all(|status| status.replica != voter.replica));
    let former = of_group().filter_map(|status| {
        let own = status.members.as_ref()?.recovery_number();
        (own < row.era).then_some(Discrepancy::Former(ReplicaPlace { replica: status.replica, node, drive: status.drive }, row.era))
    });
    missing.copied().map(Discrepancy::Missing).chain(former).collect()
}

/// Asks the group. Stops a former replica, and returns a voter that is to be replaced. After a failure, the next round tries again.
async fn settle(groups: &consensus::Client, row: &Group, discrepancy: Discrepancy) -> Option<ReplicaId> {
    match discrepancy {
        Discrepancy::Missing(place) => {
            // Only the leader answers this idle step. Nodes may have learned a higher version from a replica that has diverged.
            let members = groups.change(row.group, consensus::Change::Release, now() + PAUSE).await.ok()?.ok()?;
            members.voters.contains(&place).then_some(place.replica)
        }
        Discrepancy::Former(place, era) => {
            let members = groups.members(row.group, now() + PAUSE).await.ok().filter(|view| view.leader.is_some())?.members;
            // The root leader stops those that the row still lists. A new learner has the founding configuration, and is not gone.
            if !row.former.contains(&place) && members.recovery_number() >= era && members.is_gone(place.replica) {
                let _ = groups.remove_replica(row.group, place, &members, now() + PAUSE).await;
            }
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft_groups::presumed;

    const NODE: NodeId = NodeId(1);

    fn place(replica: u64, node: u64, drive: u64) -> ReplicaPlace {
        ReplicaPlace { replica: ReplicaId(replica), node: NodeId(node), drive: DriveId(drive) }
    }

    fn row(era: u64, voters: &[ReplicaPlace]) -> Group {
        let (group, voters, last) = (GroupId(1), voters.to_vec(), ReplicaId(99));
        Group { group, voters, last, replacing: None, ended: 0, wanted: 3, era, doubtful: false, former: Vec::new() }
    }

    fn running(row: &Group, ReplicaPlace { replica, drive, .. }: ReplicaPlace) -> ReplicaStatus {
        ReplicaStatus {
            group: row.group,
            replica,
            drive,
            term: 1,
            leader: None,
            applied: 1,
            committed: 1,
            persisted: None,
            members: Some(presumed(row)),
            state_hash: 0,
            trouble: None,
            to_be_replaced: false,
            program_too_old: false,
            healed: None,
        }
    }

    #[test]
    fn a_voter_is_missing_only_if_an_open_drive_of_this_node_knows_nothing_of_it() {
        let [runs, stopped, missing, closed, elsewhere] = [place(1, 1, 1), place(2, 1, 2), place(3, 1, 3), place(4, 1, 4), place(5, 2, 5)];
        let row = row(0, &[runs, stopped, missing, closed, elsewhere]);
        let of_another_group = ReplicaStatus { group: GroupId(2), ..running(&row, missing) };
        let replicas = [running(&row, runs), ReplicaStatus { members: None, ..running(&row, stopped) }, of_another_group];
        assert_eq!(discrepancies(&row, NODE, &replicas, |drive| drive != closed.drive), [Discrepancy::Missing(missing)]);
    }

    #[test]
    fn a_replica_is_former_only_while_it_runs_as_before_a_recovery() {
        let [former, stopped, new] = [place(1, 1, 1), place(2, 1, 2), place(50, 1, 3)];
        let (before, after) = (row(0, &[former, stopped]), row(7, &[new]));
        let replicas = [running(&before, former), ReplicaStatus { members: None, ..running(&before, stopped) }, running(&after, new)];
        assert_eq!(discrepancies(&after, NODE, &replicas, |_| true), [Discrepancy::Former(former, 7)]);
    }
}
