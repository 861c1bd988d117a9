//! The request by which `keepstone recover --finish` has a node remove [outdated notes](node_local::progress_watch::accept_losses).
//! Its body is the [`NotedLosses`] that the operator has accepted, and that of the reply a `Result<(), String>`.

use crate::messages::ACCEPT_LOSSES;
use node_local::facts::NotedLosses;
use node_local::map_follower::MapFollower;
use node_local::progress_watch::accept_losses;
use protocol::{NodeId, wire};
use runtime::rpc::{Class, Reply, Request, Rpc};
use runtime::time::Instant;
use std::sync::Weak;

/// Has `node` remove the notes that show these losses. The error is for the operator.
pub async fn remove(rpc: &Rpc, node: NodeId, accepted: &NotedLosses, deadline: Instant) -> Result<(), String> {
    // An older release takes any meta for a call about its lease. It answers an empty one with an empty reply.
    let reply = rpc.call(node, Class::Bulk, ACCEPT_LOSSES, 0, bytes::Bytes::new(), vec![wire::encode(accepted).into()], deadline).await;
    let reply = reply.map_err(|error| error.to_string())?;
    wire::decode::<Result<(), String>>(&reply.body).map_err(|_| crate::messages::NOT_UNDERSTOOD)?
}

pub(crate) async fn answer(follower: Weak<MapFollower>, request: Request) -> Reply {
    let (Some(follower), Ok(accepted)) = (follower.upgrade(), wire::decode::<NotedLosses>(&request.body)) else { return Reply::default() };
    Reply { body: vec![wire::encode(&accept_losses(&follower, &accepted).await).into()], ..Reply::default() }
}
