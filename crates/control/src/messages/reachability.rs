//! [`Reachability`]: the root leader's answer to which nodes can connect to each other.

use protocol::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The connections between nodes that fail in one direction, as the root leader knows them.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Reachability {
    /// The root leader. `None` if its release does not check connections.
    pub leader: Option<NodeId>,
    /// Nodes that send heartbeats, but to which no other node can connect, with the error. They count as away.
    pub cut_off: BTreeMap<NodeId, String>,
    /// Nodes whose heartbeats have not reached the leader for 15 s.
    pub unheard: BTreeSet<NodeId>,
    /// From which node to which connections fail, and the error. Those to a node that is cut off are left out.
    pub broken_links: Vec<(NodeId, NodeId, String)>,
}
