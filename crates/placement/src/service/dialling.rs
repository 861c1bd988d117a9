//! Carries out the checks of [reach](crate::soft_state::reach): the root leader asks some nodes, the *diallers*, to dial others.

use super::RootLeader;
use crate::soft_state::liveness::Liveness;
use crate::soft_state::reach::Findings;
use bytes::Bytes;
use control::messages::leader::{DIAL, KNOWN_LEVEL, LeaderReply};
use futures::future::join_all;
use protocol::limits::HEARTBEAT;
use protocol::{NodeId, wire};
use runtime::jobs::{Job, JobPace};
use runtime::rpc::{self, Class, Rpc};
use runtime::time::now;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The longest that a dialler dials: more than a connection attempt takes, and less than the leader waits.
const DIAL_WAIT: Duration = Duration::from_millis(1500);
/// Most characters of an error that are passed on.
const REASON_CHARS_MAX: usize = 200;

/// Checks the nodes that are in doubt, while leading.
pub(super) async fn check_doubted_nodes(root_leader: Arc<RootLeader>, job: Job) {
    let round = async move |(): &mut ()| {
        if root_leader.lead().is_some() {
            root_leader.check_reach().await;
        }
        Ok(())
    };
    job.repeat(JobPace::every(HEARTBEAT), round).await;
}

impl RootLeader {
    async fn check_reach(&self) {
        let known: BTreeSet<NodeId> = self.rpc.known_peers().into_iter().chain([self.rpc.node()]).collect();
        let checks = self.state().liveness.begin_checks(self.rpc.node(), |node| known.contains(&node).then(|| self.rpc.is_reachable(node)));
        let mut lists: BTreeMap<NodeId, Vec<NodeId>> = BTreeMap::new();
        for (node, diallers) in &checks {
            diallers.iter().for_each(|dialler| lists.entry(*dialler).or_default().push(*node));
        }
        let answers = join_all(lists.iter().map(|(dialler, nodes)| self.ask_node(*dialler, DIAL, wire::encode(nodes)))).await;
        let mut findings: BTreeMap<NodeId, Findings> = BTreeMap::new();
        for (dialler, answer) in lists.keys().zip(answers) {
            if let Some(LeaderReply::Dialled(found)) = answer {
                found.into_iter().for_each(|(node, found)| _ = findings.entry(node).or_default().insert(*dialler, found));
            }
        }
        for (node, diallers) in checks {
            if let Some(why) = self.state().liveness.checked(node, diallers.len(), &findings.remove(&node).unwrap_or_default()) {
                tracing::warn!(%node, why, "no node can connect to a node that runs, so it counts as away: open its RPC port");
            }
        }
    }
}

/// Whether a new connection to each of `nodes` can be opened. An old one may outlive a change of the firewall.
pub(super) async fn dial(rpc: &Rpc, mut nodes: Vec<NodeId>) -> Vec<(NodeId, Result<(), String>)> {
    nodes.truncate(Liveness::CHECKED_MAX);
    let (fresh, deadline) = (&rpc.as_operator(), now() + DIAL_WAIT);
    let dial = |node: NodeId| async move {
        let call = |rpc: &Rpc, class| {
            let rpc = rpc.clone();
            async move { rpc.call(node, class, KNOWN_LEVEL, 0, Bytes::new(), Vec::new(), deadline).await }
        };
        match call(fresh, Class::Control).await {
            // A slow or busy node, or one without this service, has accepted the connection.
            Err(rpc::Error::Unreachable { reason, .. }) if rpc::Reason::decode(&reason) != Some(rpc::Reason::NoService) => {
                return (node, Err(reason.chars().take(REASON_CHARS_MAX).collect()));
            }
            // A link remembers its last failure until it is used again.
            _ if !rpc.is_reachable(node) => _ = futures::join!(call(rpc, Class::Control), call(rpc, Class::Bulk)),
            _ => {}
        }
        (node, Ok(()))
    };
    join_all(nodes.into_iter().map(dial)).await
}
