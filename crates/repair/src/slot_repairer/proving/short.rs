//! Has the missing shards of readable blobs restored. A slot that never got a shard is rebuilt. One that has a tombstone for it is not,
//! so the blob gets a [short row](metadata::short), and the mover copies it.
//!
//! Always holds: a short blob leaves its row only once it is unreferenced, whole, or recorded as lost.

use super::{BlobFindings, CheckDepth, Prover, REPLY_TIMEOUT, REST};
use metadata::StoredEntry;
use metadata::short::ShortCommand;
use protocol::{BlobId, GroupId};
use runtime::probe;
use runtime::time::{now, since, sleep};
use std::collections::BTreeSet;
use std::time::Duration;

/// The shortest pause between two checks of a partition's short rows. Outdated rows can wait: the status leaves most of them out.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

type Failure = Box<dyn std::error::Error + Send + Sync>;

impl Prover {
    /// Act on the shards that `seen` misses. `living` must have been read after the slots answered. False if some blob must be checked
    /// again, because only the end of a rebuild will show whether it is short.
    pub(super) async fn settle_lacking(&self, partition: GroupId, living: &[StoredEntry], seen: &BlobFindings) -> Result<bool, String> {
        let named: BTreeSet<BlobId> = living.iter().flat_map(ids).collect();
        let mut unsettled = &seen.unsettled & &named;
        let mut short = BTreeSet::new();
        for (at, (place, blobs)) in &seen.lacking {
            let blobs = Vec::from_iter(blobs.iter().copied().filter(|blob| named.contains(blob)));
            if blobs.is_empty() {
                continue;
            }
            probe!("repair: a walk from records missed a shard");
            tracing::error!(slot = %at, blobs = blobs.len(), "a metadata scan found a slot that lacks referenced blobs: restoring them from the other slots");
            match self.storage.held(*place, *at, blobs.clone(), true, now() + REPLY_TIMEOUT).await {
                // The slot was told that it must have them, and still asks for no rebuild.
                Ok(held) if held.intact => short.extend(held.absent),
                _ => unsettled.extend(blobs),
            }
        }
        for stored in living {
            let blobs = &ids(stored) & &short;
            if !blobs.is_empty() {
                let record = ShortCommand::Record { at: stored.at.clone(), blobs };
                self.walks.change_short(partition, record, now() + REPLY_TIMEOUT).await.map_err(|error| error.to_string())?;
            }
        }
        Ok(unsettled.is_subset(&short))
    }

    /// Clear the short rows of `partition` that no longer hold, for ever.
    pub(super) async fn keep_short_rows(&self, partition: GroupId) {
        loop {
            sleep(CHECK_INTERVAL).await;
            let begun = now();
            if let Err(error) = self.clear_short_rows(partition).await {
                tracing::debug!(%partition, %error, "whether objects still lack shards is not known");
                continue;
            }
            sleep(since(begun) * REST).await;
        }
    }

    async fn clear_short_rows(&self, partition: GroupId) -> Result<(), Failure> {
        let clear = |at, blobs| self.walks.change_short(partition, ShortCommand::Clear { at, blobs }, now() + REPLY_TIMEOUT);
        let mut next = Some(Vec::new());
        while let Some(from) = next {
            let page = self.walks.short(partition, from, now() + REPLY_TIMEOUT).await?;
            for at in page.outdated {
                clear(at, BTreeSet::new()).await?;
            }
            let entries = Vec::from_iter(page.entries.into_iter().map(|(stored, _)| stored));
            let seen = self.look(&entries, CheckDepth::Exact).await?;
            for stored in entries {
                // A slot that has moved has left its tombstones behind.
                let mut settled = &ids(&stored) & &seen.whole;
                let lost = Vec::from_iter(ids(&stored).into_iter().filter(|blob| seen.lost.contains_key(blob)));
                if !lost.is_empty() && self.judge(&self.walks, partition, vec![stored.clone()], CheckDepth::Exact).await? {
                    settled.extend(lost);
                }
                if !settled.is_empty() {
                    clear(stored.at, settled).await?;
                }
            }
            next = page.next;
        }
        Ok(())
    }
}

fn ids(stored: &StoredEntry) -> BTreeSet<BlobId> {
    stored.blobs.iter().map(|named| named.blob).collect()
}
