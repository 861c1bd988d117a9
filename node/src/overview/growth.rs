//! What an overview says about a map that is changing: drives that wait or drain, and a promise that is not kept yet.

use crate::plural::count;
use placement::{LiveMap, Membership};
use protocol::{ClusterMap, DriveId};
use std::collections::BTreeMap;

#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Growth {
    pub troubles: Vec<String>,
    /// The drives that take no new shards, and their states.
    pub without_shards: BTreeMap<DriveId, Membership>,
    /// The drives that take replicas; `None` if all do.
    pub for_replicas: Option<ClusterMap>,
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
            return Growth { troubles, without_shards, ..Growth::default() };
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
        Growth { troubles, without_shards, for_replicas: Some(map.for_replicas()) }
    }
}
