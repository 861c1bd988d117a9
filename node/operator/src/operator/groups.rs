//! The operator's commands for metadata groups: where their replicas are, and the replacement of those on a lost drive.

use super::Operator;
use consensus::client::GroupView;
use consensus::{Members, ReplicaPlace};
use control::partitions::ChildRow;
use control::{Error, Group, Replacement};
use node_health::partition_list::unlisted_children;
use node_local::report::{self, ReportAnswer};
use protocol::{ClusterMap, DriveId, GroupId, NodeId, ROOT, ReplicaId};
use runtime::time::{Instant, now, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

/// The pause between two queries for the progress of a replacement, and the longest wait for one.
const POLL_EVERY: Duration = Duration::from_secs(1);
const POLL_WAIT: Duration = Duration::from_secs(10);

/// A group as the root group and the group itself have it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupStatus {
    pub row: Group,
    /// `None` if none of its nodes answers.
    pub view: Option<GroupView>,
}

/// The groups of a cluster, and the drives that were lost.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterStatus {
    map: ClusterMap,
    /// Where each node is dialled, as `HOST:PORT`.
    addresses: BTreeMap<NodeId, String>,
    pub groups: Vec<GroupStatus>,
    pub lost: BTreeSet<DriveId>,
    hosts: ReplicaHosts,
    /// The children of splits that are not among `groups` yet.
    children: Vec<ChildRow>,
}

/// What the nodes report of their drives and replicas.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
struct ReplicaHosts {
    /// Open drives, and whether each has its Raft log.
    has_log: BTreeMap<DriveId, bool>,
    stopped: BTreeMap<(GroupId, ReplicaId), String>,
}

impl Operator {
    /// Where all replicas are.
    #[runtime::boxed]
    pub async fn status(&self, deadline: Instant) -> Result<ClusterStatus, Error> {
        let (rows, table) = self.learn_groups(deadline).await?;
        let children = unlisted_children(&rows, &table).into_iter().cloned().collect();
        let lost = self.control.lost_drives(deadline).await?.into_iter().collect();
        let views = rows.iter().map(|row| self.groups.members(row.group, deadline));
        let views = futures::future::join_all(views).await;
        let groups = rows.into_iter().zip(views).map(|(row, view)| GroupStatus { row, view: view.ok() }).collect();
        let map = self.control.live_map(deadline).await.map_or_else(|_| self.map.clone(), |live| live.in_service());
        let nodes: Vec<_> = map.nodes.iter().map(|node| node.id).collect();
        let mut hosts = ReplicaHosts::default();
        for answer in report::ask(&self.view.rpc, &nodes, deadline).await.into_values() {
            let ReportAnswer::Said(report, _) = answer else { continue };
            let open = report.drives.iter().filter(|drive| drive.closed.is_none());
            hosts.has_log.extend(open.map(|drive| (DriveId(drive.drive), !drive.without_replicas)));
            hosts.stopped.extend(report.stopped_replicas.into_iter().map(|stopped| (stopped.id(), stopped.reason)));
        }
        Ok(ClusterStatus { addresses: self.view.addresses(&map), map, groups, lost, hosts, children })
    }

    /// Declares a drive permanently lost, so that its replicas are replaced. Returns once that is durable.
    #[runtime::boxed]
    pub async fn lose_drive(&self, drive: DriveId, deadline: Instant) -> Result<(), Error> {
        self.control.lose_drive(drive, deadline).await
    }

    /// Waits until all replicas on the lost `drive` are replaced. `progress` gets the number left, at first and whenever it changes.
    /// [`Incomplete`](super::Error::Incomplete) after `deadline`, which the last query may overrun; the replacement goes on.
    /// `progress` also gets what holds the replacement up, if anything is known to.
    pub async fn follow_replacement(
        &self,
        drive: DriveId,
        mut progress: impl FnMut(usize, Option<&str>),
        deadline: Instant,
    ) -> Result<(), super::Error> {
        let mut reported = None;
        loop {
            // The root group may be changing its own members, so a failed query is retried.
            if let Ok(status) = self.status(now() + POLL_WAIT).await {
                let left = status.left_on(drive);
                let mut waiting = status.groups.iter().filter(|group| group.row.drives().any(|own| own == drive));
                let obstacle = waiting.find_map(|group| status.obstacle(group));
                if reported.replace((left, obstacle)) != Some((left, obstacle)) {
                    progress(left, obstacle);
                }
                if left == 0 {
                    return Ok(());
                }
            }
            if now() >= deadline {
                return Err(super::Error::Incomplete(format!(
                    "drive {drive} is declared lost, but some of its replicas are not replaced yet; see `keepstone metadata-group status`"
                )));
            }
            sleep(POLL_EVERY).await;
        }
    }
}

impl ClusterStatus {
    /// Replicas on `drive` that are not replaced yet.
    pub fn left_on(&self, drive: DriveId) -> usize {
        let all = self.groups.iter().map(|status| &status.row.voters).chain(self.children.iter().map(|row| &row.learners));
        all.filter(|voters| voters.iter().any(|voter| voter.drive == drive)).count()
    }

    /// Why the group cannot get a voter on another drive now.
    fn obstacle(&self, GroupStatus { row, view }: &GroupStatus) -> Option<&'static str> {
        let is_free = |drive: &DriveId| !self.lost.contains(drive) && row.drives().all(|own| own != *drive);
        if view.as_ref().is_none_or(|view| view.leader.is_none()) {
            Some("a group has no leader: bring most of its voters back, or see `keepstone metadata-group recover --help`")
        } else if row.replacing.is_none() && !self.hosts.has_log.iter().any(|(drive, has_log)| *has_log && is_free(drive)) {
            Some("no drive is free for another replica: bring one back, or put in a new disk and run `keepstone drive replace FOLDER`")
        } else {
            None
        }
    }

    fn place(&self, place: &ReplicaPlace) -> String {
        format!("node {}, {}", place.node, self.drive(place.drive, false))
    }

    /// `drive 2 (/data/2 on node 2 at b1:7100, zone b)`
    fn drive(&self, id: DriveId, names_node: bool) -> String {
        let Some((node, drive)) = self.map.drive(id) else { return format!("drive {id}") };
        let on = if names_node { format!(" on node {}", node.id) } else { String::new() };
        let at = self.addresses.get(&node.id).filter(|_| self.map.nodes.len() > 1).map(|address| format!(" at {address}"));
        format!("drive {id} ({}{on}{}, zone {})", drive.label, at.unwrap_or_default(), node.zone)
    }
}

impl fmt::Display for ClusterStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for group @ GroupStatus { row, view } in &self.groups {
            let name = if row.group == ROOT { "root group".to_owned() } else { format!("partition {}", row.group) };
            let leader = view.as_ref().and_then(|view| view.leader);
            match (view, leader) {
                (None, _) => writeln!(f, "{name}: NONE OF ITS NODES ANSWERS")?,
                (Some(_), None) => writeln!(f, "{name}: NO LEADER IS KNOWN")?,
                (Some(_), Some(leader)) => writeln!(f, "{name}: replica {leader} leads")?,
            }
            for voter in &row.voters {
                write!(f, "  replica {} on {}", voter.replica, self.place(voter))?;
                if self.lost.contains(&voter.drive) {
                    write!(f, ": DRIVE LOST")?;
                } else if self.hosts.has_log.get(&voter.drive) == Some(&false) {
                    write!(f, ": OUT OF SERVICE, its drive has lost its Raft log")?;
                } else if let Some(reason) = self.hosts.stopped.get(&(row.group, voter.replica)) {
                    write!(f, ": OUT OF SERVICE, {reason}")?;
                }
                match row.replacing.filter(|replacing| replacing.leaves == Some(voter.replica)) {
                    Some(replacing) if replacing.is_dismissal() => writeln!(f, "; it leaves, because the group shrinks")?,
                    Some(replacing) => {
                        let enters = replacing.enters;
                        let how_far = view.as_ref().map_or("", |view| how_far(&view.members, enters.replica));
                        writeln!(f, "; replica {} on {} takes its place{how_far}", enters.replica, self.place(&enters))?;
                    }
                    None => writeln!(f)?,
                }
            }
            if row.doubtful {
                writeln!(f, "  may be out of date: the root group was recovered, and has not confirmed these members yet")?;
            }
            if row.is_short() {
                write!(f, "  TOO FEW: {} of {} voters", row.voters.len(), row.wanted)?;
                match row.replacing.filter(|replacing| replacing.leaves.is_none()) {
                    Some(Replacement { enters, .. }) => {
                        let how_far = view.as_ref().map_or("", |view| how_far(&view.members, enters.replica));
                        writeln!(f, "; replica {} on {} enters{how_far}", enters.replica, self.place(&enters))?;
                    }
                    None => writeln!(f, "{}", self.obstacle(group).map(|why| format!("; {why}")).unwrap_or_default())?,
                }
            }
            for former in &row.former {
                writeln!(
                    f,
                    "  former replica {} on {}: it was lost when the group was recovered, and has not been seen since",
                    former.replica,
                    self.place(former)
                )?;
            }
        }
        for row in &self.children {
            writeln!(f, "partition {}: is being split off partition {} ({})", row.child, row.parent, row.state)?;
            row.learners.iter().try_for_each(|place| writeln!(f, "  replica {} on {}", place.replica, self.place(place)))?;
        }
        for drive in &self.lost {
            let name = self.drive(*drive, true);
            match self.left_on(*drive) {
                0 => writeln!(f, "{name} was lost; none of its replicas is needed any more")?,
                count => writeln!(f, "{name} was lost; replicas left to replace: {count}")?,
            }
        }
        Ok(())
    }
}

fn how_far(members: &Members, enters: ReplicaId) -> &'static str {
    if members.is_learner(enters) {
        " when it has caught up"
    } else if members.is_voter(enters) && members.is_settled() {
        ", and votes already"
    } else if members.is_voter(enters) {
        " at this moment"
    } else {
        ", and has not joined yet"
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use control::partitions::Border;
    use node_local::raft_groups::presumed;
    use protocol::{BucketId, ClusterId, Drive, DriveState, GroupId, Node};
    use std::net::SocketAddr;

    #[test]
    fn the_status_says_what_is_lost_and_how_far_its_replacement_is() {
        let node = |id: u64| Node {
            id: NodeId(id),
            zone: format!("z{id}"),
            rack: String::new(),
            address: SocketAddr::from(([127, 0, 0, 1], 7000)),
            drives: vec![Drive { id: DriveId(id), state: DriveState::In, weight: 100, label: format!("/data/{id}") }],
        };
        let map = ClusterMap { cluster: ClusterId(1), version: 1, nodes: (1..=4).map(node).collect() };
        let place = |id: u64| ReplicaPlace { replica: ReplicaId(id), node: NodeId(id), drive: DriveId(id) };
        let replacing = Some(Replacement { attempt: 1, leaves: Some(ReplicaId(2)), enters: place(4) });
        let row = Group {
            group: GroupId(3),
            voters: (1..=3).map(place).collect(),
            last: ReplicaId(4),
            replacing,
            ended: 0,
            wanted: 3,
            era: 0,
            doubtful: false,
            former: Vec::new(),
        };
        let members = Members { learners: vec![place(4)], ..presumed(&row) };
        let view = Some(GroupView { members, leader: Some(ReplicaId(1)) });
        let lost = BTreeSet::from([DriveId(2)]);
        let addresses = (1..=4).map(|id| (NodeId(id), format!("n{id}:7100"))).collect();
        let (hosts, children) = Default::default();
        let mut status = ClusterStatus { map, addresses, groups: vec![GroupStatus { row, view }], lost, hosts, children };
        assert_eq!(
            status.to_string(),
            "partition 3: replica 1 leads
  replica 1 on node 1, drive 1 (/data/1 at n1:7100, zone z1)
  replica 2 on node 2, drive 2 (/data/2 at n2:7100, zone z2): DRIVE LOST; replica 4 on node 4, drive 4 (/data/4 at n4:7100, zone z4) takes its place when it has caught up
  replica 3 on node 3, drive 3 (/data/3 at n3:7100, zone z3)
drive 2 (/data/2 on node 2 at n2:7100, zone z2) was lost; replicas left to replace: 1
"
        );
        assert_eq!(status.left_on(DriveId(1)), 1);
        assert_eq!(status.left_on(DriveId(4)), 0);

        status.children.push(ChildRow::new(GroupId(5), GroupId(3), GroupId(3), Border::new(BucketId(1), "m"), vec![place(4)], 0));
        assert!(status.to_string().contains("partition 5: is being split off partition 3 (copying)\n  replica 4 on node 4"), "{status}");
        assert_eq!(status.left_on(DriveId(4)), 1);
    }
}
