//! Fetches what [the rule for deletions](crate::trust) reads.

use super::{Client, or_stale, refresh_deadline};
use crate::trust::{Basis, Distrust, Purpose, Trust, judge};
use crate::{DivergedReplica, Doubt, Error, feature};
use protocol::GroupId;
use runtime::time::Instant;

impl Client {
    /// Whether the metadata can be trusted for `purpose` now. Call it after the answers that it is to vouch for, and right before acting.
    #[runtime::boxed]
    pub async fn trust(&self, purpose: Purpose, basis: Basis, deadline: Instant) -> Result<Trust, Distrust> {
        // Before the directory is read: a node stores its doubt first, and ends its deferral second.
        if purpose.is_deferrable() && (self.defers_deletions() || self.reading(deadline).await?.is_none()) {
            return Err(Distrust::Deferred);
        }
        let directory = match purpose {
            Purpose::References | Purpose::Reencoding => self.directory(deadline).await?,
            // These go on without the root group, which cannot store a new doubt then either.
            Purpose::FailedWrites(_) | Purpose::Replication(_) | Purpose::LockedVersion => {
                let last = self.last_directory();
                or_stale(self.directory(refresh_deadline(last.is_some(), deadline)).await, last)?
            }
            _ => self.directory_now(deadline).await?,
        };
        let mut unconfirmed = basis;
        if !unconfirmed.recoveries.is_empty() {
            unconfirmed.recoveries = self.confirmed_recoveries(deadline).await?.unconfirmed(unconfirmed.recoveries);
        }
        let mut ancestors = Vec::new();
        if let Some(partition) = purpose.partition()
            && directory.level() >= feature::PARTITION_SPLITS
            && !(Doubt::unconfirmed(&directory).is_empty() && DivergedReplica::unconfirmed(&directory).is_empty())
        {
            ancestors = self.fetch_ancestors(partition, deadline).await?;
        }
        judge(purpose, &unconfirmed, &directory, &ancestors)
    }

    /// Whether this node asks all others to wait. A paused mirror may yet go on from its absent drive, which lacks the latest deletions.
    pub(super) fn defers_deletions(&self) -> bool {
        self.are_writes_paused() || !self.deferrals().is_empty()
    }

    async fn fetch_ancestors(&self, partition: GroupId, deadline: Instant) -> Result<Vec<GroupId>, Error> {
        let table = self.partition_table(deadline).await?;
        let parent = |child: &GroupId| table.row(*child).map(|row| row.parent);
        Ok(std::iter::successors(parent(&partition), parent).take(table.rows().count()).collect())
    }
}
