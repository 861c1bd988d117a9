//! The cluster's level: what every node is known to enforce. `docs/internals/levels.md` lists what each level adds.
//!
//! Before code stores or sends what an older release would misread, it passes a [feature gate](crate::feature).
//!
//! Every store rises to the [base level](BASE_LEVEL) before it serves. `level/base.rs` says what code may assume because of that.
//!
//! Always holds: above the base, the level rises only when every node that was heard within [`AWAY`] knows it and [holds](LevelGate)
//! no lower one, and every group applies its commands.
//! From then on nodes refuse older releases, whose gateways would grant what the level denies.

mod base;
mod gate;
mod upgrade;

pub use base::{BASE_LEVEL, BaseObjection, base_version, fetch_base_objection, why_base_is_awaited};
pub use gate::{HOLD_LEVELS, HOLD_VARIABLE, LevelGate};
pub use upgrade::UpgradeStatus;

use crate::commands::{VERSION_3, VERSION_4, VERSION_5, VERSION_6, VERSION_7, VERSION_8, VERSION_9, VERSION_10, VERSION_11};
use crate::commands::{VERSION_12, VERSION_13};
use crate::messages::leader::{HELD_LEVEL, KNOWN_LEVEL, LeaderReply, PERMIT_LEVEL, Refusal};
use crate::{Bootstrap, PartitionTable};
use bytes::Bytes;
use futures::future::join_all;
use protocol::{GroupId, NodeId, ROOT, wire};
use runtime::rpc::{ANNOUNCED_LEVEL, Class, Rpc};
use runtime::time::{Instant, now};
use std::time::Duration;

pub use crate::commands::{LEVEL_2, LEVEL_3, LEVEL_4, LEVEL_5, LEVEL_6, LEVEL_7, LEVEL_8, LEVEL_9, LEVEL_10, LEVEL_11};

/// The highest level that this build knows. It is released and closed, so a change of a format or command needs level 12.
pub const LEVEL: u32 = ANNOUNCED_LEVEL as u32;
/// A node that the root leader has not heard for this long is not waited for.
pub const AWAY: Duration = Duration::from_hours(1);
/// The longest wait for the nodes, and again for the groups.
const ASK: Duration = Duration::from_secs(1);

/// Why the level does not rise. The more lasting reason is the lesser. A node that holds the level counts as older,
/// and [`UpgradeStatus`] tells the two apart.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, thiserror::Error)]
pub enum Obstacle {
    #[error("node {0} runs an older release")]
    Older(NodeId),
    #[error("node {0} does not answer, and may run an older release")]
    Silent(NodeId),
    /// Only [`UpgradeStatus`] tells this from [`Obstacle::Older`].
    #[error("the root group has not stored the settings of node {0} yet")]
    Unstated(NodeId),
    #[error("group {0} is waiting for all its replicas to confirm that they run this release")]
    Group(GroupId),
}

/// Ask all nodes and groups what stands in the way of `level`. The nodes in `away` need not answer.
pub async fn obstacle(
    rpc: &Rpc,
    groups: &consensus::Client,
    cluster: &Bootstrap,
    table: &PartitionTable,
    level: u32,
    away: &[NodeId],
    deadline: Instant,
) -> Option<Obstacle> {
    if let Some(obstacle) = of_nodes(rpc, cluster, level, away, deadline).await {
        return Some(obstacle);
    }
    let until = deadline.min(now() + ASK);
    let all = all_groups(cluster, table).into_iter();
    join_all(all.map(|group| of_group(groups, group, level, until))).await.into_iter().flatten().min()
}

/// The groups whose command versions count. A child that `table` lacks begins at the version of its parent, and has the same limit.
pub(crate) fn all_groups(cluster: &Bootstrap, table: &PartitionTable) -> Vec<GroupId> {
    table.partitions(&cluster.partitions).into_iter().chain([ROOT]).collect()
}

/// What stands in the way of `level` among the nodes alone.
pub async fn of_nodes(rpc: &Rpc, cluster: &Bootstrap, level: u32, away: &[NodeId], deadline: Instant) -> Option<Obstacle> {
    let until = deadline.min(now() + ASK);
    let found = join_all(cluster.map.nodes.iter().map(|node| of_node(rpc, node.id, level, until))).await;
    let counts = |obstacle: &Obstacle| !matches!(obstacle, Obstacle::Silent(node) if away.contains(node));
    found.into_iter().flatten().filter(counts).min()
}

/// Send all nodes a [permit](LevelGate::permit). The caller repeats it, so failures do not matter.
pub async fn send_permits(rpc: &Rpc, cluster: &Bootstrap, level: u32) {
    let until = now() + ASK;
    let meta = Bytes::from(wire::encode(&level));
    join_all(cluster.map.nodes.iter().map(|node| rpc.call(node.id, Class::Control, PERMIT_LEVEL, 0, meta.clone(), Vec::new(), until)))
        .await;
}

/// The level below [`LEVEL`] that `node` holds, if it answers so.
pub(crate) async fn fetch_hold(rpc: &Rpc, node: NodeId, until: Instant) -> Option<u32> {
    fetch_held_level(rpc, node, until).await.filter(|held| *held < LEVEL)
}

/// The highest level that the hold of `node` allows. An earlier release answers only if it has a hold.
pub(crate) async fn fetch_held_level(rpc: &Rpc, node: NodeId, until: Instant) -> Option<u32> {
    let received = rpc.call(node, Class::Control, HELD_LEVEL, 0, Bytes::new(), Vec::new(), until).await.ok()?;
    match wire::decode::<Result<LeaderReply, Refusal>>(&received.meta) {
        Ok(Ok(LeaderReply::KnownLevel(held))) => Some(held),
        _ => None,
    }
}

async fn of_node(rpc: &Rpc, node: NodeId, level: u32, until: Instant) -> Option<Obstacle> {
    ask_node(rpc, node, level, until).await.unwrap_or(Some(Obstacle::Silent(node)))
}

/// Fails if `node` gives no reply.
async fn ask_node(rpc: &Rpc, node: NodeId, level: u32, until: Instant) -> Result<Option<Obstacle>, runtime::rpc::Error> {
    let received = rpc.call(node, Class::Control, KNOWN_LEVEL, 0, Bytes::new(), Vec::new(), until).await?;
    Ok(match wire::decode::<Result<LeaderReply, Refusal>>(&received.meta) {
        Ok(Ok(LeaderReply::KnownLevel(known))) if known >= level => None,
        // The node is stopping.
        Ok(Err(Refusal::NotLeader { .. })) => Some(Obstacle::Silent(node)),
        _ => Some(Obstacle::Older(node)),
    })
}

/// The command version that `level` needs of `group`. A release of that level knows no later one.
pub fn command_version(group: GroupId, level: u32) -> u32 {
    let (of_root, of_partitions) = match level {
        ..LEVEL_2 => (VERSION_3, 2),
        LEVEL_2 => (VERSION_4, 3),
        LEVEL_3 => (VERSION_5, 3),
        LEVEL_4 => (VERSION_6, 3),
        LEVEL_5 => (VERSION_7, 4),
        LEVEL_6 => (VERSION_8, 5),
        LEVEL_7 => (VERSION_9, 5),
        LEVEL_8 => (VERSION_10, 6),
        LEVEL_9 => (VERSION_11, 7),
        LEVEL_10 => (VERSION_12, 8),
        _ => (VERSION_13, 9),
    };
    if group == ROOT { of_root } else { of_partitions }
}

async fn of_group(groups: &consensus::Client, group: GroupId, level: u32, until: Instant) -> Option<Obstacle> {
    let needed = command_version(group, level);
    let is_raised = groups.known(group).is_ok_and(|members| members.machine >= needed)
        || groups.members(group, until).await.is_ok_and(|view| view.members.machine >= needed);
    (!is_raised).then_some(Obstacle::Group(group))
}
