//! Client calls for what follows a loss: [group recoveries](crate::rows::recoveries), forgotten volumes, and volumes beyond repair.

use super::Client;
use crate::Error;
use crate::commands::{Command, Query, Reply, unexpected};
use crate::level::LEVEL_4;
use crate::messages::leader::{LeaderReply, LeaderRequest};
use crate::policy::move_map::excess;
use crate::root_messages::{RootQuery, RootReply};
use crate::rows::recoveries::{ConfirmedRecoveries, RecoveryNumbers};
use protocol::{GroupId, Volume};
use runtime::time::Instant;

impl Client {
    /// The root group's revision that last changed a key, a policy or another right; 0 if none has since level 10. Linearizable.
    #[runtime::boxed]
    pub async fn rights_revision(&self, deadline: Instant) -> Result<u64, Error> {
        match self.root_query(RootQuery::RightsRevision, deadline).await? {
            (_, RootReply::RightsRevision(revision)) => Ok(revision),
            _ => Err(Error::Malformed("the root group has answered another question".into())),
        }
    }

    /// What operators have confirmed, linearizable.
    #[runtime::boxed]
    pub async fn confirmed_recoveries(&self, deadline: Instant) -> Result<ConfirmedRecoveries, Error> {
        match self.query(Query::Recoveries, deadline).await? {
            (_, Reply::Recoveries(confirmed)) => Ok(confirmed),
            (_, other) => Err(unexpected(&other)),
        }
    }

    /// Whether this node's own replicas [refuse writes](crate::root::pause). It asks nobody, so it is false on any other node.
    pub fn are_writes_paused(&self) -> bool {
        self.inner.groups.annex::<consensus::CommandScreen>().is_set()
    }

    /// Whether all of `recoveries` are confirmed. Asks nothing if there are none.
    #[runtime::boxed]
    pub async fn are_confirmed(&self, recoveries: RecoveryNumbers, deadline: Instant) -> Result<bool, Error> {
        Ok(recoveries.is_empty() || self.confirmed_recoveries(deadline).await?.unconfirmed(recoveries).is_empty())
    }

    /// The groups whose recovery is not confirmed, as far as the root leader has heard.
    #[runtime::boxed]
    pub async fn unconfirmed_recoveries(&self, deadline: Instant) -> Result<Vec<GroupId>, Error> {
        match self.inner.leader.ask(&LeaderRequest::UnconfirmedRecoveries, deadline).await? {
            LeaderReply::UnconfirmedRecoveries(groups) => Ok(groups),
            other => Err(Error::Malformed(format!("unexpected answer {other:?}"))),
        }
    }

    /// Accept for good what these recoveries have lost, and let audits delete so many `orphans`. Needs level 4. [`Error::Refused`] unless
    /// each number is the last that was recorded for its group.
    #[runtime::boxed]
    pub async fn confirm_recoveries(&self, numbers: RecoveryNumbers, orphans: u64, deadline: Instant) -> Result<(), Error> {
        // This command does not wait for the base level, because a recovery needs it.
        self.require_level_of(LEVEL_4, deadline).await?;
        self.command(Command::ConfirmRecoveries { numbers, orphans }, deadline).await.map(drop)
    }

    /// Enter a volume as its slot files show it, and seal it above their epoch. A known volume keeps its layout. Idempotent.
    #[runtime::boxed]
    pub async fn adopt_volume(&self, found: Volume, deadline: Instant) -> Result<(), Error> {
        let at_risk = excess(&*self.map(deadline).await?, found.scheme, &found.slots) > 0;
        self.command(Command::AdoptVolume(Volume { at_risk, ..found }), deadline).await.map(drop)
    }

    /// Tell the root leader that no object needs this sealed volume, so that a slot is rebuilt even from too few others. It holds for the
    /// volume's present epoch and for this leader only.
    #[runtime::boxed]
    pub async fn write_off(&self, volume: &Volume, deadline: Instant) -> Result<(), Error> {
        self.inner.leader.ask(&LeaderRequest::WriteOff { volume: volume.id, epoch: volume.epoch }, deadline).await.map(drop)
    }

    /// Whether the root leader answers that the volume was [written off](Self::write_off) at its present epoch.
    #[runtime::boxed]
    pub async fn is_written_off(&self, volume: &Volume, deadline: Instant) -> bool {
        let answer = self.inner.leader.ask(&LeaderRequest::WrittenOff { volume: volume.id }, deadline).await;
        matches!(answer, Ok(LeaderReply::WrittenOff(Some(epoch))) if epoch == volume.epoch)
    }
}
