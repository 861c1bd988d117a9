//! What an overview says about a map that is changing: drives that wait or drain, and a promise that is not kept yet.

use super::judging::Finding;
use super::{Overview, Root};
use crate::check::Subject;
use control::level::Obstacle;
use control::{Group, LiveMap, Membership};
use node_local::plural::count;
use protocol::{ClusterMap, DriveId, NodeId};
use std::collections::BTreeMap;

#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Growth {
    /// What the drives that wait need.
    pub waiting_advice: Option<String>,
    /// Nodes with a new address that have not checked their volumes since.
    pub moved: Vec<NodeId>,
    /// Why a class cannot keep its promise.
    pub broken_promise: Option<String>,
    /// Not all volumes were checked since the map last changed.
    pub is_walking: bool,
    pub draining: u64,
    /// The number of voters that the groups are about to rise to.
    pub rises_to: Option<u8>,
    pub is_shrinking: bool,
    /// The drives that take no new shards, and their states.
    pub without_shards: BTreeMap<DriveId, Membership>,
    /// The drives that take replicas; `None` if all do.
    pub for_replicas: Option<ClusterMap>,
    /// Those that each group is to have.
    pub voters: u8,
}

impl Growth {
    pub(super) fn new(map: &LiveMap) -> Growth {
        let is_reshaped = map.head.reshaped > 0;
        Growth {
            waiting_advice: map.waiting_advice(),
            moved: map.members().filter(|node| node.unfenced.is_some()).map(|node| node.id).collect(),
            broken_promise: is_reshaped.then(|| map.check_promise()).and_then(Result::err),
            is_walking: map.head.walked < map.head.reshaped,
            draining: map.in_state(Membership::Draining).len() as u64,
            without_shards: map.drives.values().filter(|drive| !drive.takes_shards()).map(|drive| (drive.id, drive.state)).collect(),
            for_replicas: is_reshaped.then(|| map.for_replicas()),
            voters: map.head.voters,
            ..Growth::default()
        }
    }

    /// Notes whether the groups are about to change size. A rise that an upgrade holds up is left out: the upgrade waits for `status`.
    pub(super) fn with_groups(mut self, map: &LiveMap, groups: &[Group], obstacle: Option<Obstacle>) -> Growth {
        let is_upgrading = matches!(obstacle, Some(Obstacle::Older(_) | Obstacle::Silent(_)));
        self.rises_to = map.due_rise().filter(|_| !is_upgrading).map(|rise| rise.voters);
        self.is_shrinking = groups.iter().any(Group::is_oversized);
        self
    }
}

impl Overview {
    pub(super) fn waiting_drives(&self, root: &Root) -> Vec<Finding> {
        Finding::of_cluster(&root.growth.waiting_advice)
    }

    pub(super) fn moved_nodes(&self, root: &Root) -> Vec<Finding> {
        let text = "has a new address, and has not checked its volumes since: start it there, and wait";
        root.growth.moved.iter().map(|node| Finding::failed(*node, format!("node {node} {text}"))).collect()
    }

    pub(super) fn broken_promise(&self, root: &Root) -> Vec<Finding> {
        let why = root.growth.broken_promise.as_ref();
        Finding::of_cluster(why.map(|why| format!("a class cannot keep its promise: {why}. Add machines or drives")))
    }

    pub(super) fn unchecked_spread(&self, root: &Root) -> Vec<Finding> {
        let text = "the cluster has changed, and its volumes are still being checked for an even spread: wait";
        Vec::from_iter(root.growth.is_walking.then(|| Finding::unknown(Subject::Cluster, text)))
    }

    pub(super) fn draining_drives(&self, root: &Root) -> Vec<Finding> {
        let advice = "see `keepstone node list`, and finish with `remove` or `drain --cancel`";
        Finding::of_cluster((root.growth.draining > 0).then(|| format!("draining {}: {advice}", count(root.growth.draining, "drive"))))
    }

    pub(super) fn resized_groups(&self, root: &Root) -> Vec<Finding> {
        let Growth { voters, rises_to, is_shrinking, .. } = root.growth;
        let rise = rises_to.map(|new| {
            format!("the voting replicas of each metadata group rise from {voters} to {new} once the drives work and have room: wait")
        });
        let fall = || format!("metadata groups are shrinking to {}: keep all drives online, and wait", count(voters.into(), "voter"));
        Finding::of_cluster(rise.or_else(|| is_shrinking.then(fall)))
    }
}

/// The root leader counts a drive that its node has just released as closed, until it has seen the removal and the next heartbeat.
pub(super) fn is_removed(map: &LiveMap, drive: DriveId) -> bool {
    map.drives.get(&drive).is_some_and(|drive| drive.state == Membership::Removed)
}
