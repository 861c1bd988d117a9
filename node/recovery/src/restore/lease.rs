//! The command's side of the leases by which it has the nodes to itself.

use crate::messages::{CALL, LEASE, LeaseAction, LeaseCall, LeaseReply, MirrorStep, NOT_UNDERSTOOD, Step};
use bytes::Bytes;
use control::LiveMap;
use futures::future::join_all;
use node_local::discovery;
use node_local::notes::map_note::MapNote;
use protocol::{NodeId, wire};
use runtime::rpc::{self, Class, Rpc};
use runtime::time::{now, since, sleep};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The longest wait for one reply.
const WAIT: Duration = Duration::from_secs(5);
/// The pause before a call is repeated.
const PAUSE: Duration = Duration::from_millis(500);

/// The leases of all nodes that have answered.
pub(super) struct Leases {
    rpc: Rpc,
    holder: u64,
    nodes: Vec<NodeId>,
    steps: AtomicU64,
}

/// The newest map that any node has. Makes `rpc` know all its nodes.
pub async fn find_nodes(rpc: &Rpc) -> Result<MapNote, String> {
    let mut newest = None;
    while let Some(note) = discovery::fetch_newer(rpc, &rpc.known_peers(), newest.as_ref(), now() + WAIT).await {
        let known = rpc.known_peers();
        for node in note.map.members().filter(|node| !known.contains(&node.id)) {
            node.address.iter().for_each(|address| rpc.introduce_at(node.id, address));
        }
        newest = Some(note);
    }
    newest.ok_or_else(|| {
        "no node answers with the cluster's map. Start all nodes: they run without their metadata. Below level 5, use `keepstone metadata-group recover`".into()
    })
}

/// Whether a step failed because the node does not know it. Every release says so in the same words.
pub(super) fn is_not_understood(why: &str) -> bool {
    why.ends_with(NOT_UNDERSTOOD)
}

impl Leases {
    /// Leases each node of `map` that answers. Waits long enough for the lease of an interrupted command to end.
    #[runtime::boxed]
    pub(super) async fn take(rpc: &Rpc, map: &LiveMap) -> Result<Leases, String> {
        let (begun, all) = (now(), Vec::from_iter(map.members().map(|node| node.id)));
        loop {
            let mut leases = Leases { rpc: rpc.clone(), holder: runtime::entropy::u64(), nodes: all.clone(), steps: AtomicU64::new(0) };
            let mut obstacle = None;
            for (node, reply) in all.iter().zip(leases.call_all(LeaseAction::Take).await) {
                match reply {
                    Ok(LeaseReply::Done(_)) => {}
                    Ok(LeaseReply::Failed(why)) => obstacle = Some(format!("node {node}: {why}")),
                    Ok(_) => {
                        obstacle = Some(format!(
                            "another `keepstone metadata-group restore`, or a failover, is using node {node}: wait until it has ended"
                        ))
                    }
                    Err(error) if error.reason() == Some(rpc::Reason::NoService) => {
                        obstacle = Some(format!("node {node} is still starting, or must be upgraded to this release"));
                    }
                    Err(_) => leases.nodes.retain(|other| other != node),
                }
            }
            let Some(obstacle) = obstacle else { return Ok(leases) };
            leases.release().await;
            if since(begun) > LEASE + WAIT {
                return Err(format!("nothing was changed: {obstacle}"));
            }
            // Two commands that began together must not keep colliding.
            sleep(PAUSE + Duration::from_millis(runtime::entropy::u64() % 1000)).await;
        }
    }

    /// Renews the leases. The next step finds out if one was lost.
    pub(super) async fn keep(&self) -> std::convert::Infallible {
        loop {
            sleep(LEASE / 5).await;
            self.call_all(LeaseAction::Renew).await;
        }
    }

    pub(super) async fn release(&self) {
        self.call_all(LeaseAction::Release).await;
    }

    pub(super) async fn ask_all<T: DeserializeOwned>(&self, step: &Step) -> Result<BTreeMap<NodeId, T>, String> {
        let results = join_all(self.nodes.iter().map(|node| self.ask::<T>(*node, step))).await;
        self.nodes.iter().zip(results).map(|(node, result)| Ok((*node, result?))).collect()
    }

    /// The result of `step`. It waits as long as the node reports that the step runs.
    pub(super) async fn ask<T: DeserializeOwned>(&self, node: NodeId, step: &Step) -> Result<T, String> {
        self.ask_encoded(node, wire::encode(step)).await
    }

    /// As [`Self::ask_all`], for a step about mirrors.
    pub(super) async fn ask_mirrors<T: DeserializeOwned>(&self, step: &MirrorStep) -> Result<Vec<T>, String> {
        let results = join_all(self.nodes.iter().map(|node| self.ask_encoded::<T>(*node, step.encode()))).await;
        results.into_iter().collect()
    }

    pub(super) async fn ask_encoded<T: DeserializeOwned>(&self, node: NodeId, step: Vec<u8>) -> Result<T, String> {
        let (action, body) = (LeaseAction::Run(self.steps.fetch_add(1, Ordering::Relaxed) + 1), Bytes::from(step));
        let mut heard = now();
        loop {
            match self.call(node, action, vec![body.clone()]).await {
                Ok(LeaseReply::Done(result)) => return wire::decode(&result).map_err(|error| format!("node {node}: {error}")),
                Ok(LeaseReply::Running) => heard = now(),
                Ok(LeaseReply::NotHeld) => return Err(format!("node {node} has restarted, or another restore has taken over")),
                Ok(LeaseReply::Failed(why)) => return Err(format!("node {node}: {why}")),
                Err(error) if since(heard) > LEASE => return Err(error.to_string()),
                Err(_) => sleep(PAUSE).await,
            }
        }
    }

    async fn call_all(&self, action: LeaseAction) -> Vec<Result<LeaseReply, rpc::Error>> {
        join_all(self.nodes.iter().map(|node| self.call(*node, action, Vec::new()))).await
    }

    async fn call(&self, node: NodeId, action: LeaseAction, body: Vec<Bytes>) -> Result<LeaseReply, rpc::Error> {
        let (class, wait) = if body.is_empty() { (Class::Control, WAIT) } else { (Class::Bulk, 2 * WAIT) };
        let meta = wire::encode(&LeaseCall { holder: self.holder, action }).into();
        let reply = self.rpc.call(node, class, CALL, 0, meta, body, now() + wait).await?;
        Ok(wire::decode(&reply.body).unwrap_or_else(|_| LeaseReply::Failed(NOT_UNDERSTOOD.into())))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_released_refusal_of_an_unknown_step_is_recognized() {
        assert!(super::is_not_understood("node 2: it is stopping, or runs another release"));
    }
}
