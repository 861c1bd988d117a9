//! The root leader raises the cluster's [level](control::level) as soon as nothing stands in the way. Nothing stands in the way of the
//! [base level](BASE_LEVEL).

use super::{RootLeader, WORK};
use control::commands::{Command, Query, Reply, unexpected};
use control::level::{AWAY, BASE_LEVEL, LEVEL, LEVEL_5, LEVEL_9, LEVEL_10, obstacle, of_nodes, send_permits};
use control::root_messages::RootCommand;
use control::{Bootstrap, Error, PartitionTable};
use protocol::NodeId;
use runtime::rpc::Rpc;
use runtime::time::{Instant, now, poll_pause, sleep};
use std::sync::Arc;
use std::time::Duration;

/// The pause between two tries grows from the first to the second: a new cluster is ready in moments, an upgrade may take days.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// How long the leader waits for the groups after the first permit, and how often it asks them.
const GROUPS_WAIT: Duration = Duration::from_secs(1);
const GROUPS_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Runs as long as the service: a group recovery can take the level back.
pub(super) async fn raise_level(root_leader: Arc<RootLeader>, rpc: Rpc) {
    let (mut pause, mut reached_in) = (PAUSE_MIN, None);
    loop {
        runtime::select! {
            () = root_leader.base_entered.notified() => {}
            () = poll_pause(pause) => {}
        }
        pause = (pause + pause / 16).min(PAUSE_MAX);
        let Some(term) = root_leader.term().filter(|term| Some(*term) != reached_in) else { continue };
        let raised = root_leader.try_to_raise(&rpc).await;
        // A cluster that is held below the highest level needs its map too.
        match raised.and(root_leader.seed_map(&rpc).await) {
            Ok(()) => reached_in = Some(term),
            Err(error) => tracing::debug!(%error, "the cluster's level is not raised yet"),
        }
    }
}

impl RootLeader {
    /// Enter the base level if the root group is below it. Call it in each term before any decision, once the cluster is founded.
    pub(super) async fn enter_base(&self, deadline: Instant) -> Result<(), Error> {
        if !self.level_gate.has_base() {
            return Ok(());
        }
        let former = match self.read(Query::Standing, deadline).await? {
            (_, Reply::Standing(standing)) if standing.level >= BASE_LEVEL => return Ok(()),
            (_, Reply::Standing(standing)) => standing.level,
            (_, other) => return Err(unexpected(&other)),
        };
        // The version floor puts this command behind the raise that it needs.
        self.propose_root(RootCommand::EnterTenthLevel, deadline).await?;
        tracing::info!(level = BASE_LEVEL, former, "raised the cluster's level: older releases are refused from now on");
        self.base_entered.notify_one();
        Ok(())
    }

    /// Store the map, and index the volumes that are older.
    async fn seed_map(&self, rpc: &Rpc) -> Result<(), Error> {
        if !matches!(self.read(Query::Standing, now() + WORK).await?, (_, Reply::Standing(standing)) if standing.level >= LEVEL_5) {
            return Ok(());
        }
        // A recovered root group may have forgotten the mark that the nodes have.
        let drawn = || u128::from(runtime::entropy::u64()) << 64 | u128::from(runtime::entropy::u64());
        loop {
            let command = match self.read(Query::Map, now() + WORK).await? {
                (_, Reply::Map(map)) if map.head.indexed => return Ok(()),
                (_, Reply::Map(map)) if map.head.mark.is_some() => Command::IndexVolumes,
                (_, Reply::Map(_)) => Command::SeedMap { mark: rpc.founding_mark().unwrap_or_else(drawn) },
                (_, other) => return Err(unexpected(&other)),
            };
            self.propose(command, now() + WORK).await?;
        }
    }

    async fn enter(&self, level: u32) -> Result<(), Error> {
        let command = match level {
            ..LEVEL_9 => return Err(Error::Unavailable("some group has not raised its command version yet".into())),
            LEVEL_9 => RootCommand::EnterNinthLevel,
            LEVEL_10 => RootCommand::EnterTenthLevel,
            _ => RootCommand::EnterEleventhLevel,
        };
        self.propose_root(command, now() + WORK).await.map(drop)
    }

    /// Let the groups take the command versions of the highest level above `present` that all nodes agree to.
    async fn permit_versions(&self, cluster: &Bootstrap, table: &PartitionTable, present: u32, away: &[NodeId]) {
        let mut agreed = present;
        while agreed < LEVEL && of_nodes(&self.rpc, cluster, agreed + 1, away, now() + WORK).await.is_none() {
            agreed += 1;
        }
        if agreed == present {
            return;
        }
        let is_first = self.level_gate.allowed_level() < agreed;
        send_permits(&self.rpc, cluster, agreed).await;
        // The groups follow within a tick. Without this wait, a new cluster would first enter the level below.
        let until = now() + GROUPS_WAIT;
        while is_first && now() < until && obstacle(&self.rpc, &self.groups, cluster, table, agreed, away, now() + WORK).await.is_some() {
            sleep(GROUPS_POLL_INTERVAL).await;
        }
    }

    async fn try_to_raise(&self, rpc: &Rpc) -> Result<(), Error> {
        let present = match self.read(Query::Standing, now() + WORK).await? {
            (_, Reply::Standing(standing)) if standing.level >= LEVEL => return Ok(()),
            (_, Reply::Standing(standing)) => standing.level,
            (_, other) => return Err(unexpected(&other)),
        };
        if self.level_gate.has_base() && present < BASE_LEVEL {
            return Err(Error::Unavailable("the base level is not entered yet".into()));
        }
        // Silence that was counted in an earlier term must be forgotten first.
        self.lead();
        let founded = self.state().founded.clone().ok_or_else(|| Error::Unavailable("the cluster is not founded yet".into()))?;
        let nodes = founded.bootstrap.map.nodes.iter().map(|node| node.id);
        let away: Vec<_> = nodes.filter(|node| self.state().liveness.silence(*node) >= AWAY).collect();
        let table = self.read_table(now() + WORK).await?.table;
        self.permit_versions(&founded.bootstrap, &table, present, &away).await;
        // Straight to the highest level that is possible, so that a new cluster is not seen at one in between.
        let (mut level, mut found) = (present, None);
        while level < LEVEL && found.is_none() {
            found = obstacle(rpc, &self.groups, &founded.bootstrap, &table, level + 1, &away, now() + WORK).await;
            level += u32::from(found.is_none());
        }
        if level > present {
            self.enter(level).await?;
            tracing::info!(level, "raised the cluster's level: older releases are refused from now on");
        }
        found.map_or(Ok(()), |obstacle| Err(Error::Refused(obstacle.to_string())))
    }
}
