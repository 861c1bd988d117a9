//! How an upgrade stands: what keeps the level where it is, and whether the earlier release can still run.
//!
//! Always holds: going back is called possible only after every group has shown its command version.

use super::{ASK, LEVEL, Obstacle, command_version, fetch_held_level, of_node};
use futures::future::{join, join_all};
use protocol::{GroupId, NodeId};
use runtime::rpc::Rpc;
use runtime::time::{Instant, now};

/// What the nodes and groups of a cluster below [`LEVEL`] say.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct UpgradeStatus {
    /// The nodes that hold the present level.
    pub holders: Vec<NodeId>,
    /// What else keeps the level from rising.
    pub obstacle: Option<Obstacle>,
    /// Whether a release of the present level can run every group, and no rise has begun. `None` if a group does not answer.
    pub can_go_back: Option<bool>,
}

impl UpgradeStatus {
    /// Asks all `nodes` and `groups` of a cluster that is at `level`.
    pub(crate) async fn fetch(
        rpc: &Rpc,
        client: &consensus::Client,
        nodes: &[NodeId],
        groups: &[GroupId],
        level: u32,
        deadline: Instant,
    ) -> UpgradeStatus {
        let until = deadline.min(now() + ASK);
        let ask_node =
            |node: NodeId| async move { (node, join(of_node(rpc, node, LEVEL, until), fetch_held_level(rpc, node, until)).await) };
        let ask_group = |group: GroupId| async move { (group, fetch_version(client, group, until).await) };
        let of_nodes = join_all(nodes.iter().copied().map(ask_node));
        let of_groups = join_all(groups.iter().copied().map(ask_group));
        let (answers, versions) = join(of_nodes, of_groups).await;

        let mut holders = Vec::new();
        let mut obstacles = Vec::new();
        for (node, (obstacle, hold)) in answers {
            match hold {
                Some(hold) if hold < LEVEL => holders.extend((hold <= level).then_some(node)),
                Some(_) if obstacle == Some(Obstacle::Older(node)) => obstacles.push(Obstacle::Unstated(node)),
                _ => obstacles.extend(obstacle),
            }
        }
        // If no node objects, the root leader is sending permits.
        let is_rising = holders.is_empty() && obstacles.is_empty();
        if is_rising {
            let lagging = versions.iter().filter(|(group, version)| *version < Some(command_version(*group, level + 1)));
            obstacles.extend(lagging.map(|(group, _)| Obstacle::Group(*group)));
        }
        let has_risen = versions.iter().any(|(group, version)| *version > Some(command_version(*group, level)));
        let all_answer = versions.iter().all(|(_, version)| version.is_some());
        let can_go_back = if is_rising || has_risen { Some(false) } else { all_answer.then_some(true) };
        UpgradeStatus { holders, obstacle: obstacles.into_iter().min(), can_go_back }
    }
}

/// The command version of `group`. `None` if it has no leader: the replicas that answer may have missed a raise.
async fn fetch_version(client: &consensus::Client, group: GroupId, until: Instant) -> Option<u32> {
    let view = client.members(group, until).await.ok().filter(|view| view.leader.is_some())?;
    // The view may be that of a follower that lags. The client has kept the highest version of all answers.
    Some(client.known(group).ok()?.machine.max(view.members.machine))
}
