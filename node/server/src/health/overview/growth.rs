//! What an overview says about a map that is changing: drives that wait or drain, and a promise that is not kept yet.

use crate::plural::count;
use placement::level::Obstacle;
use placement::{Group, LiveMap, Membership};
use protocol::{ClusterMap, DriveId};
use std::collections::BTreeMap;

#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Growth {
    pub troubles: Vec<String>,
    /// The drives that take no new shards, and their states.
    pub without_shards: BTreeMap<DriveId, Membership>,
    /// The drives that take replicas; `None` if all do.
    pub for_replicas: Option<ClusterMap>,
    /// Those that each group is to have.
    pub voters: u8,
}

impl Growth {
    pub fn new(map: &LiveMap) -> Growth {
        let mut troubles: Vec<String> = map.waiting_advice().into_iter().collect();
        troubles.extend(
            map.members()
                .filter(|node| node.unfenced.is_some())
                .map(|node| format!("node {} has a new address, and has not checked its volumes since: start it there, and wait", node.id)),
        );
        let without_shards = map.drives.values().filter(|drive| !drive.takes_shards()).map(|drive| (drive.id, drive.state)).collect();
        if map.head.reshaped == 0 {
            return Growth { troubles, without_shards, for_replicas: None, voters: map.head.voters };
        }
        troubles.extend(map.check_promise().err().map(|why| format!("a class cannot keep its promise: {why}. Add machines or drives")));
        if map.head.walked < map.head.reshaped {
            troubles.push("the cluster has changed, and its volumes are still being checked for an even spread: wait".to_owned());
        }
        let draining = map.in_state(Membership::Draining).len() as u64;
        if draining > 0 {
            let drives = count(draining, "drive");
            troubles.push(format!("draining {drives}: see `keepstone node list`, and finish with `remove` or `drain --cancel`"));
        }
        Growth { troubles, without_shards, for_replicas: Some(map.for_replicas()), voters: map.head.voters }
    }

    /// Adds the trouble of groups whose size is about to change. A rise that an upgrade holds up is none: the upgrade waits for `status`.
    pub fn with_groups(mut self, map: &LiveMap, groups: &[Group], obstacle: Option<Obstacle>) -> Growth {
        let is_upgrading = matches!(obstacle, Some(Obstacle::Older(_) | Obstacle::Silent(_)));
        if let Some(rise) = map.due_rise().filter(|_| !is_upgrading) {
            let (old, new) = (self.voters, rise.voters);
            self.troubles.push(format!(
                "the voting replicas of each metadata group rise from {old} to {new} once the drives work and have room: wait"
            ));
        } else if groups.iter().any(Group::is_oversized) {
            let voters = count(self.voters.into(), "voter");
            self.troubles.push(format!("metadata groups are shrinking to {voters}: keep all drives online, and wait"));
        }
        self
    }
}

/// The root leader counts a drive that its node has just released as closed, until it has seen the removal and the next heartbeat.
pub(super) fn is_removed(map: &LiveMap, drive: DriveId) -> bool {
    map.drives.get(&drive).is_some_and(|drive| drive.state == Membership::Removed)
}
