//! Brings the groups to the size that the map allows. A rise is carried out by [`replacing`](super::replacing), as for any short group.
//!
//! Always holds: the leader never lowers the map's number of voters. It dismisses a voter only from a group that has more than that, and
//! only while all voters that are to stay run.

use super::RootLeader;
use super::following::StoredCluster;
use super::healing::STEP;
use consensus::ReplicaPlace;
use consensus::members::Change;
use control::commands::{Command, Query, Reply};
use control::level::LEVEL_8;
use control::messages::leader;
use control::{Error, Group, Membership, Replacement};
use protocol::ReplicaId;
use runtime::time::{now, sleep};
use std::time::Duration;

/// The pause while a group leaves its joint configuration.
const PAUSE: Duration = Duration::from_millis(100);

impl RootLeader {
    /// Raise the number of voters if the drives that work now allow it. True if it rose.
    pub(super) async fn raise_voters(&self, cluster: &StoredCluster) -> Result<bool, Error> {
        let Some(resizing) = cluster.live.due_rise().filter(|_| cluster.is_seeded()) else { return Ok(false) };
        let (mut working, unusable) = (cluster.live.clone(), self.with_unusable(|_, unusable| unusable.clone())?);
        working.drives.retain(|id, _| !unusable.contains(id));
        let voters = resizing.voters;
        if working.due_rise().is_none_or(|possible| possible.voters != voters) {
            return Ok(false);
        }
        // Replicas are replaced before the rise too, and a refusal of this command would end the pass.
        let (_, reply) = self.read(Query::Standing, now() + STEP).await?;
        if !matches!(reply, Reply::Standing(standing) if standing.level >= LEVEL_8) {
            return Ok(false);
        }
        match self.propose(Command::ResizeMap { version: cluster.live.head.version, resizing, edit: None }, now() + STEP).await {
            Ok(_) => tracing::info!(voters, "the drives allow more voters in each metadata group"),
            // The map has changed since it was read.
            Err(Error::StaleAttempt) => return Ok(false),
            Err(error) => return Err(error),
        }
        runtime::probe::waypoint("placement-voters-raised").await;
        self.state().slot_moves.has_new_replacement = true;
        Ok(true)
    }

    /// Whether some group has too many voters, and the map can be trusted in that: a recovered root group may have forgotten a rise.
    pub(super) async fn may_dismiss(&self, cluster: &StoredCluster, groups: &[Group]) -> Result<bool, Error> {
        if !groups.iter().any(Group::is_oversized) || cluster.live.due_rise().is_some() {
            return Ok(false);
        }
        let (_, reply) = self.read(Query::Standing, now() + STEP).await?;
        Ok(matches!(reply, Reply::Standing(standing) if standing.level >= LEVEL_8 && !standing.unconfirmed))
    }

    /// The voter that an oversized group can best do without now: one that does not run, or else one from its fullest domain.
    pub(super) fn surplus_voter(&self, cluster: &StoredCluster, row: &Group) -> Option<ReplicaId> {
        if row.replacing.is_some() || !self.can_shrink(cluster, row) {
            return None;
        }
        let crowding = |voter: &ReplicaPlace| cluster.domains.crowding(voter.drive, row.voters.iter().map(|other| other.drive));
        let stopped = self.stopped_voters(row);
        let rank = |voter: &&ReplicaPlace| {
            let must_go = !stays(cluster, voter);
            // One or two voters survive no domain, however they are spread.
            (stopped.contains(voter), must_go && row.wanted <= 2, crowding(voter), must_go)
        };
        row.voters.iter().max_by_key(rank).map(|voter| voter.replica)
    }

    fn can_shrink(&self, cluster: &StoredCluster, row: &Group) -> bool {
        // Only a map that forgot how the group grew has a voter on a drive that was never in use.
        let is_known = |voter: &ReplicaPlace| cluster.live.drives.get(&voter.drive).is_some_and(|drive| drive.state != Membership::Waiting);
        let is_due = row.is_oversized() && !row.doubtful && row.voters.iter().all(is_known);
        is_due && !self.stopped_voters(row).iter().any(|voter| stays(cluster, voter))
    }

    /// Carry out a recorded dismissal, or give it up if it is no longer safe or the group does not make it in time.
    pub(super) async fn dismiss(&self, row: &Group, replacing: Replacement) -> Result<(), Error> {
        let (group, leaves, ticket) = (row.group, replacing.enters.replica, row.last);
        let is_safe = self.can_shrink(&*self.cluster()?, row);
        runtime::probe::waypoint("placement-dismissal-recorded").await;
        if !is_safe || !matches!(self.groups.change(group, Change::Dismiss { leaves, ticket }, now() + STEP).await, Ok(Ok(_))) {
            // Once the ticket is barred, no late request can take effect.
            let barred = self.groups.change(group, Change::RemoveLearner(ticket), now() + STEP).await.map_err(leader::error_of)?;
            if barred.map_err(|why| Error::Unavailable(why.to_string()))?.is_voter(leaves) {
                self.propose(Command::AbandonReplace { group, attempt: replacing.attempt }, now() + STEP).await?;
                return Ok(());
            }
        }
        let deadline = now() + STEP;
        loop {
            let members = self.groups.members(group, deadline).await.map_err(leader::error_of)?.members;
            if members.is_gone(leaves) {
                runtime::probe::waypoint("placement-voter-dismissed").await;
                self.propose(Command::FinishReplace { group, attempt: replacing.attempt }, now() + STEP).await?;
                tracing::info!(%group, %leaves, voters = members.voters.len(), "dismissed a voter");
                // It may be gone with its drive.
                let _ = self.groups.remove_replica(group, replacing.enters, &members, now() + PAUSE * 10).await;
                return Ok(());
            }
            if now() + PAUSE >= deadline {
                return Err(Error::Unavailable(format!("group {group} has not released replica {leaves} yet")));
            }
            sleep(PAUSE).await;
        }
    }
}

fn stays(cluster: &StoredCluster, voter: &ReplicaPlace) -> bool {
    cluster.live.drives.get(&voter.drive).is_some_and(|drive| drive.takes_replicas())
}
