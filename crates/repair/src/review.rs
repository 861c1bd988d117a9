//! Counts what would be deleted if an operator confirmed the losses. It deletes and fences nothing.
//!
//! It makes one change: volumes that the root group has forgotten are entered again, as their blobs could not be counted otherwise.
//! If no node has raised the doubt for such a volume yet, the review does.

use crate::inventory::{Inventory, REPLY_TIMEOUT, slots};
use control::rows::recoveries::RecoveryNumbers;
use control::{CountedOrphans, DivergedReplica, Doubt, MissedRestoreRow};
use futures::future::join_all;
use protocol::layout::{ShardAddress, SlotAddress};
use protocol::{BlobId, BucketId, DriveId, GroupId, Home, SlotPlace, Volume, VolumeId};
use runtime::time::now;
use std::collections::{BTreeMap, BTreeSet};

/// Most orphan blobs whose bucket and size are read. The others are only counted.
const MEASURED_MAX: u64 = 10_000;
/// Garbage entries or recorded losses per page.
const ENTRIES: u32 = 256;

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// All that one confirmation covers and gives up. Bytes are those of objects, without parity.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct LossReview {
    /// The recoveries that wait for it.
    pub unconfirmed: RecoveryNumbers,
    /// Deleted or replaced versions and uploads whose space is held for it.
    pub deleted: u64,
    /// A lower bound: of a very large upload only the first parts count.
    pub deleted_bytes: u64,
    /// Blobs that nothing references. Those of running uploads are among them, but are not deleted once they are committed.
    pub orphans: u64,
    /// Number and bytes of up to 10,000 of them, by bucket.
    pub orphans_by_bucket: BTreeMap<BucketId, (u64, u64)>,
    /// Buckets whose lifecycle rules resume.
    pub lifecycles: BTreeSet<BucketId>,
    /// Drives that could not be checked and are not declared lost.
    pub silent_drives: Vec<DriveId>,
    /// Volumes that the root group has forgotten, and of which too few slots were found. Their files stay.
    pub unadopted: Vec<VolumeId>,
    /// The doubts that stood before anything was counted.
    pub doubts: Vec<Doubt>,
    /// Which orphans were counted.
    pub counted_orphans: CountedOrphans,
    /// The open volumes that have some of them. Audits search only sealed ones.
    pub open_volumes: Vec<Volume>,
    /// How many forgotten volumes the review itself has entered again.
    pub adopted: u64,
    /// How many of the [deleted or replaced versions](Self::deleted) have the key of a lost object. They may be its last copies.
    pub former_contents: u64,
}

impl Inventory {
    /// Searches for forgotten volumes, and compares the lists of all slots with all partitions. Fails if a group does not answer.
    #[runtime::boxed]
    pub async fn review_losses(&self) -> Result<LossReview, Failure> {
        let directory = self.control.directory_now(now() + REPLY_TIMEOUT).await?;
        let mut doubts = Doubt::unconfirmed(&directory);
        let mut visited = BTreeSet::new();
        let (mut cover, mut lifecycles) = (self.partitions().cover_in_turn(), Vec::new());
        while let Some(visit) = cover.next_visit()? {
            let (partition, mut after) = (visit.partition, None);
            visited.insert(partition);
            while let (page, _) = visit.walks.lifecycles(partition, after, now() + REPLY_TIMEOUT).await?
                && let Some((last, _)) = page.last()
            {
                after = Some(*last);
                lifecycles.extend(page.iter().map(|(bucket, _)| (partition, *bucket)));
            }
        }
        let mut lost_keys = BTreeSet::new();
        for partition in &visited {
            self.add_lost_keys(*partition, &mut lost_keys).await?;
        }
        // After an answer of each group, and before the counts: a later recovery is not covered by them.
        let confirmed = self.control.confirmed_recoveries(now() + REPLY_TIMEOUT).await?;
        let unconfirmed = confirmed.unconfirmed(self.partitions().recoveries());
        let unsettled = self.find_forgotten_volumes().await?;
        if unsettled.adopted > 0 {
            // The search may have raised a doubt. This review covers it, because all counts are still to come.
            let present = Doubt::unconfirmed(&*self.control.directory_now(now() + REPLY_TIMEOUT).await?);
            doubts.retain(|doubt| doubt.group != protocol::ROOT);
            doubts.extend(present.into_iter().filter(|doubt| doubt.group == protocol::ROOT));
        }
        // Such evidence may hold back more partitions than it names, so all are counted.
        let has_evidence = !doubts.is_empty()
            || !DivergedReplica::unconfirmed(&directory).is_empty()
            || directory.all::<MissedRestoreRow>().iter().any(|(_, row)| !row.is_confirmed);
        visited.retain(|partition| has_evidence || unconfirmed.contains_key(partition));
        lifecycles.retain(|(partition, _)| visited.contains(partition) || unconfirmed.contains_key(&protocol::ROOT));
        let mut review = LossReview {
            unconfirmed,
            lifecycles: lifecycles.into_iter().map(|(_, bucket)| bucket).collect(),
            silent_drives: unsettled.silent,
            unadopted: unsettled.unadopted,
            doubts,
            adopted: unsettled.adopted,
            ..LossReview::default()
        };
        for partition in visited {
            self.count_garbage(partition, &lost_keys, &mut review).await?;
        }
        let (lost, mut silent) =
            (self.control.lost_drives(now() + REPLY_TIMEOUT).await?, BTreeSet::from_iter(review.silent_drives.clone()));
        for volume in self.fetch_volumes().await?.values() {
            let before = review.orphans;
            self.count_orphans(volume, &mut silent, &mut review).await?;
            if review.orphans > before && volume.state == protocol::VolumeState::Open {
                review.open_volumes.push(volume.clone());
            }
        }
        review.silent_drives = silent.into_iter().filter(|drive| !lost.contains(drive)).collect();
        Ok(review)
    }

    async fn add_lost_keys(&self, partition: GroupId, keys: &mut BTreeSet<Home>) -> Result<(), Failure> {
        let mut next = Some(Vec::new());
        while let Some(from) = next {
            let page = self.walks.losses(partition, from, ENTRIES, now() + REPLY_TIMEOUT).await?;
            keys.extend(page.entries.iter().map(|lost| Home::of(lost.bucket, &lost.key)));
            next = page.next;
        }
        Ok(())
    }

    async fn count_garbage(&self, partition: GroupId, lost_keys: &BTreeSet<Home>, review: &mut LossReview) -> Result<(), Failure> {
        let mut after = None;
        loop {
            let page =
                self.walks.garbage(partition, after, runtime::shrinkable("garbage-page", ENTRIES, 16), now() + REPLY_TIMEOUT).await?;
            let Some(last) = page.last() else { return Ok(()) };
            after = Some(last.id);
            review.former_contents += page.iter().filter(|entry| lost_keys.contains(&entry.home)).count() as u64;
            review.deleted += page.len() as u64;
            review.deleted_bytes += page.iter().flat_map(|entry| &entry.blobs).map(|blob| u64::from(blob.bytes)).sum::<u64>();
        }
    }

    async fn count_orphans(&self, volume: &Volume, silent: &mut BTreeSet<DriveId>, review: &mut LossReview) -> Result<(), Failure> {
        let mut after = None;
        while let Some(holders) = self.fetch_orphans(volume, &mut after, silent).await? {
            for (blob, (at, place)) in holders {
                review.orphans += 1;
                review.counted_orphans.add(blob);
                if review.orphans <= MEASURED_MAX
                    && let Ok(read) = self.storage.read(place, ShardAddress { at, blob }, 0, 1, now() + REPLY_TIMEOUT).await
                {
                    let (blobs, bytes) = review.orphans_by_bucket.entry(read.header.home.bucket).or_default();
                    (*blobs, *bytes) = (*blobs + 1, *bytes + u64::from(read.header.blob_bytes));
                }
            }
        }
        Ok(())
    }

    /// The orphans of the page behind `after`, which it advances, each with a slot that has it. `None` at the end. A drive that fails
    /// joins `silent`, and is not asked again.
    pub(crate) async fn fetch_orphans(
        &self,
        volume: &Volume,
        after: &mut Option<BlobId>,
        silent: &mut BTreeSet<DriveId>,
    ) -> Result<Option<BTreeMap<BlobId, (SlotAddress, SlotPlace)>>, Failure> {
        let asked: Vec<_> = slots(volume).filter(|(_, place)| !silent.contains(&place.drive)).collect();
        let pages = join_all(asked.iter().map(|(at, place)| self.storage.ids(*place, *at, *after, now() + REPLY_TIMEOUT))).await;
        // Up to the end of the shortest page all lists are complete.
        let through = pages.iter().flatten().filter_map(|page| page.last().copied()).min();
        let mut holders = BTreeMap::new();
        for ((at, place), page) in asked.into_iter().zip(pages) {
            match page {
                Ok(page) => holders.extend(page.into_iter().filter(|blob| Some(*blob) <= through).map(|blob| (blob, (at, place)))),
                Err(storage::Error::NotFound | storage::Error::Corrupt { .. }) => {}
                Err(_) => _ = silent.insert(place.drive),
            }
        }
        if through.is_none() {
            return Ok(None);
        }
        *after = through;
        let blobs: Vec<BlobId> = holders.keys().copied().collect();
        let named = self.partitions().references(&blobs, REPLY_TIMEOUT).await?;
        holders.retain(|blob, _| !named.contains(blob));
        Ok(Some(holders))
    }
}
