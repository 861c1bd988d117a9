//! Lists all unreadable objects at once, for an operator. It applies the proof of the background walk, without its pauses.
//!
//! Always holds: it changes nothing, holds one page in memory, and reports whatever it could not check.

use super::{BLOBS, BlobFindings, CheckDepth, Prover, VOLUMES_AT_ONCE};
use crate::inventory::{Inventory, REPLY_TIMEOUT};
use crate::references::is_unconfirmed;
use futures::StreamExt;
use futures::stream::iter;
use metadata::{StoredEntry, StoredPosition, Visit};
use protocol::{BlobRef, BucketId, DriveId, UploadId, VersionId, VolumeId};
use runtime::time::now;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Looks at a volume whose layout keeps changing.
const TRIES: usize = 3;

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// A version, or an unfinished upload, of which some bytes cannot be read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnreadableObject {
    pub bucket: BucketId,
    pub key: String,
    /// Exactly one of `version` and `upload` is set.
    pub version: Option<VersionId>,
    pub upload: Option<UploadId>,
    /// Stored bytes that the drives in use cannot give.
    pub lost_bytes: u64,
    /// Stored bytes that depend on silent drives, on stray slots, or on a volume or copy that `metadata-group confirm` may still find.
    pub away_bytes: u64,
    /// Drives that may hold the missing shards, including those declared lost.
    pub drives: BTreeSet<DriveId>,
}

/// One result of [`Inventory::list_losses`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LossFinding {
    Object(UnreadableObject),
    /// A partition or volume that could not be checked, and why. It may repeat.
    Unchecked(String),
}

impl Inventory {
    /// Gives each finding to `found` as soon as it is certain. Shards are read only in slots with known damage, and of blobs that some
    /// slot lacks or whose loss is recorded. Other rot is found only if a read or a scrub has met it.
    pub async fn list_losses(&self, found: impl FnMut(LossFinding)) {
        self.check_records(found, |_| {}).await;
    }

    /// As [`list_losses`](Self::list_losses). After each page, `checked` gets the number of versions and parts with blobs that it had.
    pub async fn check_records(&self, mut found: impl FnMut(LossFinding), mut checked: impl FnMut(u64)) {
        // Without the root group every later question would fail too, each after its own wait.
        if let Err(error) = self.control.standing(now() + REPLY_TIMEOUT).await {
            return found(LossFinding::Unchecked(format!("the root group: {error}")));
        }
        let silent = match self.silent_drives().await {
            Ok(silent) => silent,
            Err(error) => return found(LossFinding::Unchecked(format!("the drives: {error}"))),
        };
        // Any of them may have a stray slot with the missing shards.
        let mut found = |mut finding: LossFinding| {
            if let LossFinding::Object(object) = &mut finding
                && object.lost_bytes > 0
                && !silent.is_empty()
            {
                object.away_bytes += std::mem::take(&mut object.lost_bytes);
                object.drives.extend(&silent);
            }
            found(finding);
        };
        let prover = self.prover();
        let (mut cover, mut has_failed) = (prover.all.cover_in_turn(), false);
        while let Ok(Some(visit)) = cover.next_visit() {
            let mut last = None;
            let outcome = prover.list(&visit, &mut last, &mut found, &mut checked).await;
            last.into_iter().for_each(|(_, object)| found(LossFinding::Object(object)));
            if let Err(error) = outcome {
                has_failed = true;
                found(LossFinding::Unchecked(format!("partition {}: {error}", visit.partition)));
            }
        }
        if let Some(error) = cover.next_visit().err().filter(|_| !has_failed) {
            found(LossFinding::Unchecked(format!("the partitions: {error}")));
        }
    }

    pub(super) fn prover(&self) -> Prover {
        let Inventory { control, storage, walks, .. } = self.clone();
        Prover { control, storage, walks, all: self.partitions(), round: Duration::ZERO, losses: Arc::default() }
    }

    /// The drives that do not answer, and were not declared lost.
    async fn silent_drives(&self) -> Result<Vec<DriveId>, control::Error> {
        let (map, lost) = (self.control.map(now() + REPLY_TIMEOUT).await?, self.control.lost_drives(now() + REPLY_TIMEOUT).await?);
        let mut calls = Vec::new();
        for node in &map.nodes {
            for drive in &node.drives {
                let place = protocol::SlotPlace { node: node.id, drive: drive.id };
                if !lost.contains(&drive.id) {
                    calls.push(async move { self.storage.slots(place, None, now() + REPLY_TIMEOUT).await.is_err().then_some(place.drive) });
                }
            }
        }
        Ok(futures::future::join_all(calls).await.into_iter().flatten().collect())
    }
}

impl BlobFindings {
    fn misses(&self, named: &BlobRef) -> bool {
        self.lost.contains_key(&named.blob) || self.away.contains_key(&named.blob)
    }
}

impl Prover {
    /// `last` is the latest object with its row. It is held back, because more of its parts may follow.
    async fn list(
        &self,
        visit: &Visit,
        last: &mut Option<(Vec<u8>, UnreadableObject)>,
        found: &mut impl FnMut(LossFinding),
        checked: &mut impl FnMut(u64),
    ) -> Result<(), Failure> {
        let (partition, mut next) = (visit.partition, Some(StoredPosition::default()));
        let recorded = self.recorded_rows(visit).await?;
        while let Some(at) = next {
            let page = visit.walks.stored(partition, at, runtime::shrinkable("record-page", BLOBS, 16), now() + REPLY_TIMEOUT).await?;
            let mut seen = self.check_page(&page.entries, CheckDepth::ReadingIncomplete, found).await?;
            let is_unexplained =
                |stored: &&StoredEntry| recorded.contains(&stored.at.row) && !stored.blobs.iter().any(|named| seen.misses(named));
            let doubted: Vec<StoredEntry> = page.entries.iter().filter(is_unexplained).cloned().collect();
            if !doubted.is_empty() {
                seen.take(self.check_page(&doubted, CheckDepth::Reading, found).await?);
            }
            if !seen.lost.is_empty() && is_unconfirmed(&self.control, &self.walks, partition).await? {
                // The partition may have forgotten that they moved.
                seen.away.append(&mut seen.lost);
            }
            checked(page.entries.len() as u64);
            for stored in page.entries {
                let is_missed = |named: &BlobRef| seen.misses(named);
                if !stored.blobs.iter().any(is_missed) {
                    continue;
                }
                let stored = Self::still_referenced(&visit.walks, partition, stored).await?;
                if !stored.blobs.iter().any(is_missed) {
                    continue;
                }
                if let Some((_, object)) = last.take_if(|(row, _)| *row != stored.at.row) {
                    found(LossFinding::Object(object));
                }
                let version = self.walks.version_of(partition, &stored, now() + REPLY_TIMEOUT).await?;
                let upload = metadata::keys::upload_of(&stored.at.row).filter(|_| version.is_none()).map(|(_, upload)| upload);
                let StoredEntry { at, bucket, key, blobs } = stored;
                let new = UnreadableObject { bucket, key, version, upload, lost_bytes: 0, away_bytes: 0, drives: BTreeSet::new() };
                let (_, object) = last.get_or_insert((at.row, new));
                for (missed, bytes) in [(&seen.lost, &mut object.lost_bytes), (&seen.away, &mut object.away_bytes)] {
                    for (named, drives) in blobs.iter().filter_map(|named| Some((named, missed.get(&named.blob)?))) {
                        *bytes += u64::from(named.bytes);
                        object.drives.extend(drives);
                    }
                }
            }
            next = page.next;
        }
        Ok(())
    }

    /// The versions and uploads that the partition has recorded as lost.
    async fn recorded_rows(&self, visit: &Visit) -> Result<BTreeSet<Vec<u8>>, Failure> {
        let recorded = crate::loss_survey::fetch_recorded_losses(&visit.walks, visit.partition, || now() + REPLY_TIMEOUT).await?;
        Ok(recorded.into_iter().map(|loss| loss.at.row).collect())
    }

    pub(super) async fn check_page(
        &self,
        entries: &[StoredEntry],
        care: CheckDepth,
        found: &mut impl FnMut(LossFinding),
    ) -> Result<BlobFindings, Failure> {
        let mut volumes: BTreeMap<VolumeId, Vec<BlobRef>> = BTreeMap::new();
        entries.iter().flat_map(|stored| &stored.blobs).for_each(|named| volumes.entry(named.volume).or_default().push(*named));
        let (gone, mut all) = (self.control.lost_drives(now() + REPLY_TIMEOUT).await?, BlobFindings::default());
        let checks = iter(volumes).map(async |(id, blobs)| (id, self.check_volume(id, &blobs, &gone, care).await));
        for (id, seen) in checks.buffered(VOLUMES_AT_ONCE).collect::<Vec<_>>().await {
            match seen {
                Ok(seen) => all.take(seen),
                Err(error) => found(LossFinding::Unchecked(format!("volume {id}: {error}"))),
            }
        }
        Ok(all)
    }

    async fn check_volume(&self, id: VolumeId, blobs: &[BlobRef], gone: &[DriveId], care: CheckDepth) -> Result<BlobFindings, Failure> {
        let mut seen = BlobFindings::default();
        for _ in 0..TRIES {
            let volume = match self.control.volume_and_work(id, now() + REPLY_TIMEOUT).await {
                Err(control::Error::NoSuchVolume) => {
                    let is_final = self.control.are_confirmed(self.walks.recoveries(&[]), now() + REPLY_TIMEOUT).await?;
                    let missed = if is_final { &mut seen.lost } else { &mut seen.away };
                    missed.extend(blobs.iter().map(|named| (named.blob, BTreeSet::new())));
                    return Ok(seen);
                }
                answer => answer?.0,
            };
            for blobs in blobs.chunks(runtime::shrinkable("lookup-batch", storage::SOUGHT_MAX, 5)) {
                self.ask(&volume, blobs, gone, care, &mut seen).await?;
            }
            if self.control.volume_and_work(id, now() + REPLY_TIMEOUT).await?.0.epoch == volume.epoch {
                return Ok(seen);
            }
            seen = BlobFindings::default();
        }
        Err("its layout keeps changing".into())
    }
}
