//! What operators ask single nodes: live requests, traffic, a link to the console, a line in the audit log. None of it needs a quorum.

use super::Operator;
use crate::admin_rpc::{AdminQuestion, S3Port};
use control::Bootstrap;
use futures::future::join_all;
use gateway::admin::{TraceFilter, TracePage, Traffic};
use keys::admin_token::AdminScope;
use keys::secret_keys::SecretKeys;
use node_health::overview::ClusterView;
use protocol::NodeId;
use runtime::rpc::OPERATOR_ID_MIN;
use runtime::time::Instant;
use std::collections::{BTreeMap, BTreeSet};

impl Operator {
    /// An operator within a node, which shares that node's connections and caches.
    pub fn of_node(view: ClusterView, founded: Bootstrap, secret_keys: SecretKeys) -> Operator {
        let (map, groups, control) = (view.map.clone(), view.groups.clone(), view.control.clone());
        Operator { map, groups, control, secret_keys, founded, view, _following: None }
    }

    /// The nodes whose addresses are known at present.
    pub fn known_nodes(&self) -> BTreeSet<NodeId> {
        self.view.rpc.known_peers().into_iter().chain([self.view.rpc.node()]).filter(|node| node.0 < OPERATOR_ID_MIN).collect()
    }

    /// See [`gateway::admin::Trace::read`]. The error says why `node` gave no answer.
    #[runtime::boxed]
    pub async fn trace(&self, node: NodeId, cursor: Option<u64>, filter: &TraceFilter, deadline: Instant) -> Result<TracePage, String> {
        AdminQuestion::Trace { cursor, filter: filter.clone() }.ask(&self.view.rpc, node, deadline).await
    }

    /// The traffic of the last hour by the end of each step, in milliseconds since 1970, and the nodes that are missing from it.
    pub async fn traffic(&self, deadline: Instant) -> (BTreeMap<u64, Traffic>, Vec<NodeId>) {
        let (nodes, question) = (Vec::from_iter(self.known_nodes()), AdminQuestion::Traffic);
        let asked: Vec<_> = nodes.iter().map(|node| question.ask::<BTreeMap<u64, Traffic>>(&self.view.rpc, *node, deadline)).collect();
        let (mut sums, mut silent) = (BTreeMap::<u64, Traffic>::new(), Vec::new());
        for (answer, node) in join_all(asked).await.into_iter().zip(nodes) {
            match answer {
                Ok(steps) => steps.iter().for_each(|(end_ms, step)| sums.entry(*end_ms).or_default().add(step)),
                Err(_) => silent.push(node),
            }
        }
        (sums, silent)
    }

    /// A link that logs `author` in to the console of `node` for an hour; `None` if its admin port is off.
    #[runtime::boxed]
    pub async fn console_link(&self, node: NodeId, scope: AdminScope, author: &str, deadline: Instant) -> Result<Option<String>, String> {
        AdminQuestion::Console { scope, author: author.to_owned() }.ask(&self.view.rpc, node, deadline).await
    }

    /// Where `node` serves S3, or why that is not known.
    pub(crate) async fn s3_port(&self, node: NodeId, deadline: Instant) -> Result<S3Port, String> {
        let port: Option<S3Port> = AdminQuestion::S3Port.ask(&self.view.rpc, node, deadline).await?;
        port.ok_or_else(|| format!("node {node} does not serve S3 yet"))
    }

    /// Has `node` write a line of the audit log. The error says why it gave no answer.
    #[runtime::boxed]
    pub async fn log_change(&self, node: NodeId, author: &str, change: &str, outcome: &str, deadline: Instant) -> Result<(), String> {
        let line = AdminQuestion::Audit { author: author.to_owned(), change: change.to_owned(), outcome: outcome.to_owned() };
        line.ask(&self.view.rpc, node, deadline).await
    }
}
