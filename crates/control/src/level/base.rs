//! The *base* is level 10, with command version 12 in the root group and 8 in the partitions. A store of an earlier release rises to it
//! before it serves, and so does a new store.
//!
//! The ordinary rise waits for every node and group, for an hour if one is absent. That only protects older releases, and a node refuses
//! those from its start. So nobody is asked here. The leader of each group logs the base version ahead of its first command, and the root
//! leader enters the level ahead of its first decision. Both look again in every term, because a recovery or a snapshot can take a group
//! back. The rise needs only a quorum of the root group, which serving needs anyway.
//!
//! # What code may assume
//! - **Every `Rpc`** reaches only nodes of 0.4.0 or later, which know all messages and formats of the base.
//! - **A command that a leader of this release takes** is applied at the base version of its group, or a later one.
//! - **The root group has been at the base level** once any of these has happened:
//!   - `serve_s3` has begun, and with it the gateway and its jobs;
//!   - [`Client::trust`](crate::Client::trust) has allowed a deletion, an expiry, a move of blobs, a backup or replication;
//!   - a node has accepted work on a slot, or a root leader of this release has read its drives in the present term;
//!   - the client of a node or of a command has proposed something that does not [pass a pause](crate::root::pause::passes_pause).
//!
//! # What it may not assume
//! - **Everything else runs before the rise,** on rows and notes of any level: the start of a node, its other jobs, the replacement of
//!   replicas, all queries, `status`, `export`, `node adopt`, and every recovery, restore and failover. So does the replay of a log.
//! - **A leader that runs 0.4.0 or 0.5.0** raises its group only by the ordinary poll. Until then the group refuses later commands.
//! - **A root group that was set back** shows its old level from its election until its leader has entered the base again. The cached
//!   level of a client does not fall meanwhile.
//! - **The map** is seeded just after the level, and old rows are converted by their own jobs.
//!
//! So a state machine keeps all its tests of the version and the level, and a caller treats their refusals as errors that pass.

use super::{LEVEL_10, Obstacle, ask_node, command_version, fetch_hold};
use protocol::{GroupId, NodeId};
use runtime::rpc::{HandshakeReason, Rpc};
use runtime::time::{Instant, timeout_at};

/// The lowest level at which this release serves.
pub const BASE_LEVEL: u32 = LEVEL_10;

/// Why a running node would be harmed by a rise to the base.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BaseObjection {
    /// Its release does not know the base.
    Older,
    /// It holds a lower level, so its operator expects a way back.
    Holds,
}

/// The command version that `group` has at the base.
pub fn base_version(group: GroupId) -> u32 {
    command_version(group, BASE_LEVEL)
}

/// `None` also if `node` does not answer by `until`.
pub async fn fetch_base_objection(rpc: &Rpc, node: NodeId, until: Instant) -> Option<BaseObjection> {
    match ask_node(rpc, node, BASE_LEVEL, until).await {
        // A node of 0.4.0 or 0.5.0 announces level 10 in the handshake even if it holds level 9.
        Ok(Some(Obstacle::Older(_))) => Some(fetch_hold(rpc, node, until).await.map_or(BaseObjection::Older, |_| BaseObjection::Holds)),
        Err(error) if HandshakeReason::decode(&error.to_string()) == Some(HandshakeReason::OlderPeer) => Some(BaseObjection::Older),
        Err(_) => timeout_at(until, rpc.runs_first_release(node)).await.is_ok_and(|is_first| is_first).then_some(BaseObjection::Older),
        Ok(_) => None,
    }
}

/// Why a node serves no S3 while its store is at `level`, and what the operator can do about it.
pub fn why_base_is_awaited(level: u32) -> String {
    format!(
        "the store is at level {level}, and must first rise to level {BASE_LEVEL}. That needs a quorum of the root group. If other nodes \
         still run an earlier release, start them with this one too"
    )
}
