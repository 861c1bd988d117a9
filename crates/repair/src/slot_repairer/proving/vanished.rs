//! A live blob has *vanished* if more intact slots lack it than it has parity. All slots had it before its record was committed, so drives
//! and metadata are then of different times, as after a restore from snapshots. The garbage queue may hold the only readable contents of
//! its key. Therefore it raises a [`Doubt`], which stops the partition's deletions. Needs level 10.
//!
//! Always holds:
//! - Only a proved loss raises the doubt, and only while nothing [explains](metadata::losses) the partition's losses. So rot, lost drives,
//!   garbage and uploads in flight raise none.
//! - From the first sign of such a loss until its search has ended, deletions are deferred.

use super::{BLOBS, BlobFindings, CheckDepth, Prover, REPLY_TIMEOUT, REST};
use crate::loss_survey::{fetch_cause, uses_short_rows};
use metadata::{StoredEntry, StoredPosition, Visit};
use placement::{DivergedReplica, Doubt};
use protocol::GroupId;
use runtime::time::{now, since, sleep, timeout};
use std::time::Duration;

/// The pause between two looks at a suspicion, and before a page is checked again.
const PAUSE: Duration = Duration::from_secs(2);
/// The longest check of a partition after a start. Of a large one, that is only a sample.
const FIRST_LOOK_MAX: Duration = Duration::from_secs(30);

type Failure = Box<dyn std::error::Error + Send + Sync>;

impl Prover {
    /// Raise the doubt if `seen` shows that a blob of `stored` has vanished without an explanation. Returns whether it did.
    pub(super) async fn raise_doubt(&self, partition: GroupId, stored: &StoredEntry, seen: &BlobFindings) -> Result<bool, Failure> {
        let Some(is_certain) = stored.blobs.iter().filter_map(|named| seen.vanished.get(&named.blob).copied()).max() else {
            return Ok(false);
        };
        // Asked after the slots: a rebuild gives its explanation before its slot counts.
        if !self.are_losses_unexplained(partition).await? {
            return Ok(false);
        }
        if is_certain {
            self.placement.raise_doubt(Doubt::missing_shards(partition), now() + REPLY_TIMEOUT).await?;
        } else {
            self.losses.await_verdict(&self.placement);
        }
        Ok(is_certain)
    }

    /// Judge a recorded loss again if it may yet raise the doubt. Its slots may have been damaged when it was found.
    pub(super) async fn judge_again(&self, partition: GroupId, stored: StoredEntry) -> Result<(), Failure> {
        if self.are_losses_unexplained(partition).await? {
            let seen = self.look(std::slice::from_ref(&stored), CheckDepth::Exact).await?;
            if seen.vanished.values().any(|is_certain| *is_certain) {
                self.judge(&self.walks, partition, vec![stored], CheckDepth::Exact).await?;
            } else if !seen.vanished.is_empty() {
                self.losses.await_verdict(&self.placement);
            }
        }
        Ok(())
    }

    async fn are_losses_unexplained(&self, partition: GroupId) -> Result<bool, Failure> {
        if !uses_short_rows(&self.placement) {
            return Ok(false);
        }
        let cause = fetch_cause(&self.placement, &self.walks, now() + REPLY_TIMEOUT).await?;
        Ok(self.walks.are_losses_unexplained(partition, cause, now() + REPLY_TIMEOUT).await?)
    }

    /// Check the records of a partition that this process leads for the first time. If all slots are older than the metadata, they agree,
    /// and no comparison shows it.
    pub(super) async fn take_first_look(&self, partition: GroupId) {
        let _deferral = self.placement.defer_deletions();
        let look = async {
            let mut next = Some(StoredPosition::default());
            while let Some(at) = next.clone() {
                match self.look_for_vanished(partition, at).await.ok() {
                    Some(rest) => next = rest,
                    None => sleep(PAUSE).await,
                }
            }
        };
        let _ = timeout(FIRST_LOOK_MAX, look).await;
    }

    /// Returns where to go on, unless that was the last page or a search takes over.
    async fn look_for_vanished(&self, partition: GroupId, at: StoredPosition) -> Result<Option<StoredPosition>, Failure> {
        let begun = now();
        let page = self.walks.stored(partition, at, BLOBS, now() + REPLY_TIMEOUT).await?;
        let seen = self.look(&page.entries, CheckDepth::Quick).await?;
        let has_vanished = |stored: &StoredEntry| stored.blobs.iter().any(|named| seen.vanished.contains_key(&named.blob));
        for stored in page.entries {
            if has_vanished(&stored) && has_vanished(&Self::still_referenced(&self.walks, partition, stored).await?) {
                if self.are_losses_unexplained(partition).await? {
                    self.losses.suspect(&self.placement);
                }
                return Ok(None);
            }
        }
        if seen.is_partial {
            return Err("some slots do not answer".into());
        }
        if page.next.is_some() {
            sleep(since(begun) * REST).await;
        }
        Ok(page.next)
    }

    /// End this node's suspicions once their searches have, and request a search whenever a group is found to have gone back. For ever.
    pub(super) async fn follow_suspicions(&self, led: &(dyn Fn() -> Vec<GroupId> + Sync)) {
        let mut known_rows = 0;
        loop {
            sleep(PAUSE).await;
            self.losses.expire_deferrals();
            if let Some(served) = self.losses.suspicion()
                && self.have_searches_ended().await.unwrap_or(false)
            {
                self.losses.end_suspicion(served);
            }
            let Some(directory) = self.placement.last_directory().filter(|_| uses_short_rows(&self.placement)) else { continue };
            let gone_back = Doubt::unconfirmed(&directory).iter().filter(|doubt| doubt.witness().is_some()).count();
            let rows = gone_back + DivergedReplica::unconfirmed(&directory).len();
            if rows > std::mem::replace(&mut known_rows, rows) && !led().is_empty() {
                self.losses.seek();
            }
        }
    }

    async fn have_searches_ended(&self) -> Result<bool, Failure> {
        let cause = fetch_cause(&self.placement, &self.walks, now() + REPLY_TIMEOUT).await?;
        let ask = |visit: Visit| async move { visit.walks.losses(visit.partition, Vec::new(), 0, now() + REPLY_TIMEOUT).await };
        Ok(!self.all.try_cover(ask).await?.iter().any(|page| page.owes_search(cause)))
    }
}
