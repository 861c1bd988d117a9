//! The shards of a drill's objects, as they lie on the drives.

use super::{DATA, Store, until_done};
use crate::{Verdict, same};
use drive::inspect::SlotView;
use jepsen_like::s3::Content;
use protocol::limits::SHARD_BLOCK_BYTES;
use protocol::{BlobId, Home, SlotIndex, VolumeId};
use rand::RngExt;
use rand::seq::{IteratorRandom, SliceRandom};
use runtime::disk::Open;
use runtime::side::{Machine, SimDrive};
use sim::judge::slots;
use std::collections::BTreeSet;
use std::ops::Range;

/// Each shard has two blocks.
pub(super) const BLOB_BYTES: usize = 2 * DATA as usize * SHARD_BLOCK_BYTES;

/// A shard as it lies on a drive.
#[derive(Clone)]
pub(crate) struct Shard {
    pub drive: SimDrive,
    pub file: String,
    pub volume: VolumeId,
    pub blob: BlobId,
    /// The bucket and key that it was written for.
    pub home: Home,
    pub slot: SlotIndex,
    pub bytes: Range<u64>,
}

impl Shard {
    pub(crate) fn is_intact(&self) -> bool {
        !self
            .drive
            .fault_marks()
            .iter()
            .any(|mark| mark.file == self.file && mark.bytes.start < self.bytes.end && self.bytes.start < mark.bytes.end)
    }
}

/// An object, and its blobs in their order.
pub(crate) struct Stored {
    pub key: String,
    pub content: Content,
    pub blobs: Vec<BlobId>,
}

impl Store {
    /// Stores an object of so many blobs.
    pub(crate) async fn store(&mut self, key: &str, count: usize) -> Result<Stored, String> {
        let before = self.blobs();
        let content = self.put(key, count * BLOB_BYTES).await?;
        let blobs = self.blobs_since(&before);
        same(&format!("the number of new blobs of {key}"), blobs.len(), count)?;
        Ok(Stored { key: key.to_owned(), content, blobs })
    }

    /// The blobs that have a living shard.
    pub(crate) fn blobs(&self) -> BTreeSet<BlobId> {
        self.shards().iter().map(|shard| shard.blob).collect()
    }

    /// The whole blobs that are not among those from `before`. An attempt that met a full slot leaves one with too few shards.
    pub(crate) fn blobs_since(&self, before: &BTreeSet<BlobId>) -> Vec<BlobId> {
        let shards = self.shards();
        let new: BTreeSet<BlobId> = shards.iter().map(|shard| shard.blob).filter(|blob| !before.contains(blob)).collect();
        new.into_iter().filter(|blob| intact_slots(&shards, *blob) == self.scheme().total()).collect()
    }

    /// Spoils one drawn shard of `blob` for each of `blocks`, in that block.
    pub(crate) fn spoil(&mut self, blob: BlobId, blocks: &[u64]) {
        let mut shards: Vec<Shard> = self.shards().into_iter().filter(|shard| shard.blob == blob).collect();
        shards.shuffle(&mut self.random);
        for (shard, block) in shards.iter().zip(blocks) {
            // Far from the ends of the block: a sector that cannot be read must lie within it.
            let offset = shard.bytes.start + block * SHARD_BLOCK_BYTES as u64 + self.random.random_range(4096..60_000);
            let spoiled = match self.random.random() {
                true => shard.drive.rot(&shard.file, offset, 1, &mut self.random),
                false => shard.drive.damage(&shard.file, offset, 1),
            };
            spoiled.expect("the file was just read");
        }
    }

    /// Flips a bit in a drawn shard of `blob`, however short that is.
    pub(crate) fn rot(&mut self, blob: BlobId) {
        if let Some(shard) = self.shards().into_iter().filter(|shard| shard.blob == blob).choose(&mut self.random) {
            let offset = self.random.random_range(shard.bytes);
            shard.drive.rot(&shard.file, offset, 1, &mut self.random).expect("the file was just read");
        }
    }

    pub(crate) async fn await_whole(&self, objects: &[&Stored]) -> Verdict {
        self.await_rebuilt(&objects.iter().flat_map(|object| object.blobs.iter().copied()).collect()).await
    }

    /// Waits until each of `blobs` has all its shards intact.
    pub(crate) async fn await_rebuilt(&self, blobs: &BTreeSet<BlobId>) -> Verdict {
        until_done(|| {
            let shards = self.shards();
            let short = blobs.iter().filter(|blob| intact_slots(&shards, **blob) < self.scheme().total());
            Ok(short.map(|blob| format!("blob {}/{} still lacks shards", blob.writer.0, blob.counter)).collect())
        })
        .await
    }

    pub(crate) async fn await_gone(&self, object: &Stored) -> Verdict {
        let left = || self.shards().into_iter().filter(|shard| object.blobs.contains(&shard.blob));
        until_done(|| Ok(left().map(|shard| format!("{} still has a shard of {}", shard.drive.label(), object.key)).collect())).await
    }

    /// The blobs of which `drive` has shards.
    pub(crate) fn blobs_on(&self, drive: &SimDrive) -> BTreeSet<BlobId> {
        self.shards().iter().filter(|shard| shard.drive.label() == drive.label()).map(|shard| shard.blob).collect()
    }

    /// The living shards on all drives that work.
    pub(crate) fn shards(&self) -> Vec<Shard> {
        let mut shards = Vec::new();
        for drive in self.cluster.machines.iter().flat_map(Machine::drives).filter(|drive| !drive.has_failed()) {
            let disk = drive.inspect();
            for at in slots::files(disk.as_ref()).unwrap_or_default() {
                let name = drive::file_name(at);
                let Ok(file) = disk.open(&name, Open::Existing) else { continue };
                let Ok(Ok(view)) = SlotView::open(&*file) else { continue };
                let Ok(scan) = slots::scan(&*file, &view) else { continue };
                let shard = |blob, home, bytes| Shard {
                    drive: drive.clone(),
                    file: name.clone(),
                    volume: at.volume,
                    blob,
                    home,
                    slot: at.slot,
                    bytes,
                };
                shards.extend(scan.living().map(|found| shard(found.address.blob, found.header.home, found.bytes.clone())));
            }
        }
        shards
    }
}

/// How many of its slots have an intact shard of `blob`.
pub(super) fn intact_slots(shards: &[Shard], blob: BlobId) -> usize {
    shards.iter().filter(|shard| shard.blob == blob && shard.is_intact()).map(|shard| shard.slot).collect::<BTreeSet<_>>().len()
}
