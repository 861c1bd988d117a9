//! Client calls about drains and balance.

use super::Client;
use crate::Error;
use crate::messages::leader::{INVENTORY_SERVICE, LeaderReply, LeaderRequest};
use crate::messages::movement::{Inventory, Movement};
use futures::future::BoxFuture;
use protocol::{NodeId, wire};
use runtime::rpc::Reply;
use runtime::time::Instant;
use std::sync::Arc;
use std::time::Duration;

impl Client {
    /// What each drive holds, and how far drains and balance are.
    #[runtime::boxed]
    pub async fn movement(&self, deadline: Instant) -> Result<Movement, Error> {
        match self.inner.leader.ask(&LeaderRequest::Movement, deadline).await? {
            LeaderReply::Movement(movement) => Ok(movement),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// How long no root voter has heard `node`, counted from the leader's election at most. Zero for an unknown node.
    #[runtime::boxed]
    pub async fn silence(&self, node: NodeId, deadline: Instant) -> Result<Duration, Error> {
        match self.inner.leader.ask(&LeaderRequest::Silence { node }, deadline).await? {
            LeaderReply::Silence(silence) => Ok(silence),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// Answer the root leader's requests for this node's files with `take`. Panics if it is called twice on a node.
    pub fn serve_inventory(&self, take: impl Fn() -> BoxFuture<'static, Inventory> + Send + Sync + 'static) {
        let serve = move |_| -> BoxFuture<'static, Reply> {
            let taking = take();
            Box::pin(async move { Reply { meta: wire::encode(&taking.await).into(), body: Vec::new() } })
        };
        self.inner.leader.rpc().register(INVENTORY_SERVICE, Arc::new(serve));
    }
}
