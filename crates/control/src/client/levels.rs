//! Client calls for the cluster's [level](crate::level).

use super::{Client, pause};
use crate::Error;
use crate::commands::{Command, Query, Reply, unexpected};
use crate::directory::ClusterStanding;
use crate::level::{BASE_LEVEL, HOLD_VARIABLE, LEVEL, Obstacle, UpgradeStatus, all_groups, fetch_held_level, obstacle};
use runtime::time::{Instant, now, sleep_until};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The pause between two checks of whether the level has risen.
const POLL_INTERVAL: Duration = Duration::from_millis(150);

impl Client {
    /// The highest level that this client has heard of. It never falls. Never asks the root.
    pub fn level(&self) -> u32 {
        self.inner.level.load(Ordering::SeqCst)
    }

    /// The cluster has reached `level`. From now on this node refuses the releases that do not know it.
    pub fn learn_level(&self, level: u32) {
        if level > self.level() {
            self.inner.leader.rpc().refuse_below(u8::try_from(level).unwrap_or(u8::MAX));
            self.inner.level.fetch_max(level, Ordering::SeqCst);
        }
    }

    /// From now on this client changes no setting and allows no deletion below the [base level](BASE_LEVEL). Every node and every
    /// command calls this, except in tests that play an earlier release.
    pub fn insist_on_base(&self) {
        self.inner.base_level.store(BASE_LEVEL, Ordering::SeqCst);
    }

    /// The level that this client [insists on](Self::insist_on_base), or else 1.
    pub fn base_level(&self) -> u32 {
        self.inner.base_level.load(Ordering::SeqCst)
    }

    /// Whether it has yet to hear of that level. Never asks the root.
    pub fn is_below_base(&self) -> bool {
        self.level() < self.base_level()
    }

    /// Wait until the cluster has reached `level`. [`Error::Refused`] at once if a node runs an older release or holds a lower level;
    /// [`Error::Unavailable`] if something else still stands in the way at `deadline`.
    #[runtime::boxed]
    pub async fn require_level_of(&self, level: u32, deadline: Instant) -> Result<(), Error> {
        while self.level() < level && self.standing(deadline).await?.level < level {
            let why = match self.obstacle_to(level, deadline).await? {
                Some(older @ Obstacle::Older(node)) => match fetch_held_level(self.inner.leader.rpc(), node, deadline).await {
                    Some(held) if held >= level => Obstacle::Unstated(node).to_string(),
                    Some(held) => {
                        let advice = format!("restart it without {HOLD_VARIABLE}");
                        return Err(Error::Refused(format!("node {node} holds level {held}, and this needs {level}: {advice}")));
                    }
                    None => return Err(Error::Refused(older.to_string())),
                },
                Some(other) => other.to_string(),
                None => "the cluster level is being raised: try again shortly".to_owned(),
            };
            sleep_until(deadline.min(now() + POLL_INTERVAL)).await;
            pause(deadline, Error::Unavailable(why)).await?;
        }
        Ok(())
    }

    /// What keeps the cluster below [`LEVEL`], as seen from here. Asks every node.
    #[runtime::boxed]
    pub async fn level_obstacle(&self, deadline: Instant) -> Result<Option<Obstacle>, Error> {
        self.obstacle_to(LEVEL, deadline).await
    }

    /// How the upgrade of a cluster at `level` stands. Asks every node and group. Fails if the root group does not answer.
    #[runtime::boxed]
    pub async fn upgrade_status(&self, level: u32, deadline: Instant) -> Result<UpgradeStatus, Error> {
        let map = self.live_map(deadline).await?.for_shards();
        let nodes = Vec::from_iter(map.nodes.iter().map(|node| node.id));
        let founding = self.founding(deadline).await?;
        let table = self.partition_table(deadline).await?;
        let groups = all_groups(&founding, &table);
        Ok(UpgradeStatus::fetch(self.inner.leader.rpc(), &self.inner.groups, &nodes, &groups, level, deadline).await)
    }

    async fn obstacle_to(&self, level: u32, deadline: Instant) -> Result<Option<Obstacle>, Error> {
        let cluster = crate::Bootstrap { map: self.live_map(deadline).await?.for_shards(), ..self.founding(deadline).await? };
        let table = self.partition_table(deadline).await?;
        Ok(obstacle(self.inner.leader.rpc(), &self.inner.groups, &cluster, &table, level, &[], deadline).await)
    }

    /// How the cluster stands now, linearizable.
    #[runtime::boxed]
    pub async fn standing(&self, deadline: Instant) -> Result<ClusterStanding, Error> {
        match self.query(Query::Standing, deadline).await? {
            (_, Reply::Standing(standing)) => Ok(self.learn(standing)),
            (_, other) => Err(unexpected(&other)),
        }
    }

    /// Declare that the permissions of a recovered root group are right. Idempotent.
    #[runtime::boxed]
    pub async fn confirm_permissions(&self, deadline: Instant) -> Result<(), Error> {
        self.command(Command::ConfirmPermissions, deadline).await.map(drop)
    }

    /// Note the level, and return the standing as it applies: before level 2 there were no permissions to lose.
    pub(super) fn learn(&self, standing: ClusterStanding) -> ClusterStanding {
        self.learn_level(standing.level);
        ClusterStanding { unconfirmed: standing.unconfirmed && self.level() >= 2, ..standing }
    }
}
