//! What the rest of a node sees of its S3 gateway, and the count of the memory that requests hold.

use runtime::rpc::Rpc;
use runtime::sync::watch;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};

/// A running gateway.
#[derive(Clone)]
pub struct S3Endpoint {
    pub address: SocketAddr,
    pub(crate) memory: gateway::BodyMemory,
    pub reads: Arc<gateway::Reads>,
    pub health: Arc<gateway::Health>,
    pub stop: gateway::OrderlyStop,
    pub(crate) failed_writes: gateway::FailedWrites,
    pub figures: gateway::Figures,
    pub region: String,
    pub websites: Weak<gateway::WebsitePort>,
    pub console: Weak<gateway::admin::ConsoleEntry>,
    pub tls: Option<runtime::tls::Acceptor>,
}

/// `None` until it is known whether S3 can be served.
pub type Readiness = watch::Receiver<Option<Result<S3Endpoint, String>>>;

/// Bytes held for requests in progress, by memory budget. All are 0 on an idle node.
pub(crate) struct HeldBytes {
    /// Bodies of objects, at the gateway.
    pub bodies: usize,
    /// Requests of other nodes and its own.
    pub requests: usize,
    /// Appends and reads of drives.
    pub shards: usize,
    /// Commands, and entries of other nodes, that wait to be taken by a drive's replicas.
    pub inboxes: usize,
}

impl HeldBytes {
    pub(crate) fn now(ready: &Readiness, rpc: &Rpc, host: &consensus::Host, storage: &storage::Server) -> HeldBytes {
        let bodies = ready.borrow().iter().flatten().map(|served| served.memory.held_bytes()).sum();
        let inboxes = host.entries_held().queued;
        HeldBytes { bodies, requests: rpc.held_bytes(), shards: storage.held_bytes(), inboxes }
    }
}
