//! Checks that an idle node has released all memory reservations. Leaked ones would eventually block every request.

use crate::cluster::Cluster;
use crate::violation::Violation;
use node_server::endpoint::HeldBytes;
use runtime::time;
use std::collections::BTreeMap;
use std::time::Duration;

/// Requests end by then, with or without an answer.
const WITHIN: Duration = Duration::from_secs(120);
/// Between two looks. Heartbeats and the messages of groups come and go all the time, and hold little for a short time.
const PAUSE: Duration = Duration::from_millis(7);
/// What the standing question of a node for changes holds at the root group's leader.
const WATCH_BYTES: usize = 1024;

/// The clients are gone: whether each node has given back all at some moment from now on.
pub async fn judge(cluster: &Cluster) -> Vec<Violation> {
    let mut least: BTreeMap<usize, HeldBytes> = BTreeMap::new();
    let deadline = time::now() + WITHIN;
    // The simulator's own watchers may have left their last questions behind.
    let standing = (cluster.machines.len() + 4) * WATCH_BYTES;
    loop {
        for index in (0..cluster.machines.len()).filter(|index| !cluster.machines[*index].is_dead()) {
            let Some(held) = cluster.node(index).map(|node| node.held()) else { continue };
            let known = least.entry(index).or_insert(held);
            *known = HeldBytes {
                bodies: known.bodies.min(held.bodies),
                requests: known.requests.min(held.requests.saturating_sub(standing)),
                shards: known.shards.min(held.shards),
                inboxes: known.inboxes.min(held.inboxes),
            };
        }
        let kept = || least.iter().filter(|(_, held)| **held != HeldBytes::default());
        if kept().next().is_none() {
            return Vec::new();
        }
        if time::now() >= deadline {
            let text = |(index, held): (&usize, &HeldBytes)| {
                let HeldBytes { bodies, requests, shards, inboxes } = held;
                let kept = format!("{bodies} bytes of bodies, {requests} of requests, {shards} of shards, {inboxes} in inboxes");
                format!("no request is running, but node {} keeps memory: {kept}", index + 1)
            };
            return kept().map(|kept| Violation::new("memory-given-back", text(kept))).collect();
        }
        time::sleep(PAUSE).await;
    }
}
