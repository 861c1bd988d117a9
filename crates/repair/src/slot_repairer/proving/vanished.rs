//! A live blob has *vanished* if more intact slots lack it than it has parity. All slots had it before its record was committed, so drives
//! and metadata are then of different times, as after a restore from snapshots. The garbage queue may hold the only readable contents of
//! its key. Therefore it raises a [`Doubt`], which stops the partition's deletions.
//!
//! Always holds:
//! - Only a proved loss raises the doubt, and only while nothing [explains](metadata::losses) it. So rot, lost drives,
//!   garbage and uploads in flight raise none.
//! - From the first sign of such a loss until its search has ended, deletions are deferred.

use super::{BlobFindings, CheckDepth, Prover, REPLY_TIMEOUT};
use crate::loss_survey::fetch_cause;
use control::{DivergedReplica, Doubt};
use metadata::{StoredEntry, StoredPosition, Visit};
use protocol::GroupId;
use runtime::time::{now, poll_pause};
use std::time::Duration;

/// The pause between two looks at a suspicion.
const PAUSE: Duration = Duration::from_secs(2);

type Failure = Box<dyn std::error::Error + Send + Sync>;

impl Prover {
    /// Raise the doubt if `seen` shows that a blob of `stored` has vanished without an explanation. Returns whether it did.
    pub(super) async fn raise_doubt(&self, partition: GroupId, stored: &StoredEntry, seen: &BlobFindings) -> Result<bool, Failure> {
        let Some(is_certain) = stored.blobs.iter().filter_map(|named| seen.vanished.get(&named.blob).copied()).max() else {
            return Ok(false);
        };
        // Asked after the slots: a rebuild gives its explanation before its slot counts.
        if !self.are_losses_unexplained(partition, &stored.at).await? {
            return Ok(false);
        }
        if is_certain {
            self.control.raise_doubt(Doubt::missing_shards(partition), now() + REPLY_TIMEOUT).await?;
        } else {
            self.losses.await_verdict(&self.control);
        }
        Ok(is_certain)
    }

    /// Judge a recorded loss again if it may yet raise the doubt. Its slots may have been damaged when it was found.
    pub(super) async fn judge_again(&self, partition: GroupId, stored: StoredEntry) -> Result<(), Failure> {
        if self.are_losses_unexplained(partition, &stored.at).await? {
            let seen = self.look(std::slice::from_ref(&stored), CheckDepth::Exact).await?;
            if seen.vanished.values().any(|is_certain| *is_certain) {
                self.judge(&self.walks, partition, vec![stored], CheckDepth::Exact).await?;
            } else if !seen.vanished.is_empty() {
                self.losses.await_verdict(&self.control);
            }
        }
        Ok(())
    }

    async fn are_losses_unexplained(&self, partition: GroupId, at: &StoredPosition) -> Result<bool, Failure> {
        let cause = fetch_cause(&self.control, &self.walks, now() + REPLY_TIMEOUT).await?;
        Ok(self.walks.are_losses_unexplained(partition, at.clone(), cause, now() + REPLY_TIMEOUT).await?)
    }

    /// End this node's suspicions once their searches have, and request a search whenever a group is found to have gone back. For ever.
    pub(super) async fn follow_suspicions(&self, led: &(dyn Fn() -> Vec<GroupId> + Sync)) {
        let mut known_rows = 0;
        loop {
            poll_pause(PAUSE).await;
            self.losses.expire_deferrals();
            if let Some(served) = self.losses.suspicion()
                && self.have_searches_ended().await.unwrap_or(false)
            {
                self.losses.end_suspicion(served);
            }
            let Some(directory) = self.control.last_directory() else { continue };
            let gone_back = Doubt::unconfirmed(&directory).iter().filter(|doubt| doubt.observer().is_some()).count();
            let rows = gone_back + DivergedReplica::unconfirmed(&directory).len();
            if rows > std::mem::replace(&mut known_rows, rows) && !led().is_empty() {
                self.losses.seek();
            }
        }
    }

    async fn have_searches_ended(&self) -> Result<bool, Failure> {
        let cause = fetch_cause(&self.control, &self.walks, now() + REPLY_TIMEOUT).await?;
        let ask = |visit: Visit| async move { visit.walks.losses(visit.partition, Vec::new(), 0, now() + REPLY_TIMEOUT).await };
        Ok(!self.all.try_cover(ask).await?.iter().any(|page| page.owes_search(cause)))
    }
}
