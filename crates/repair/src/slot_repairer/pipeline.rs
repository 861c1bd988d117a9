//! Brings the shards of a fill into its file, a [chunk](super::chunk_budget) at a time. One chunk is fetched while the one before is
//! written, so that the sources and the target work at once.
//!
//! Always holds: after [`Pipeline::flush`], each blob that was pushed is in the file, among the [`MissingBlobs`], or was returned for a retry.

use super::SlotRepairer;
use super::chunk_budget::ChunkPermit;
use super::fill_error::{FillError, refused};
use super::shard::{RebuildOutcome, Shard, agreed, listed_shard_bytes};
use crate::sources::{ListedBlob, Sources};
use futures::future::try_join;
use protocol::{BlobId, DriveId, SlotIndex, Volume};
use std::collections::BTreeSet;
use storage::Filling;

/// Limits of a chunk: its blobs, and the bytes of their new shards. The sources read as many bytes ahead.
const CHUNK_BLOBS: usize = 512;
const CHUNK_BYTES: usize = 8 << 20;

/// Blobs that the new slot does not get, and how it compares with the current one.
#[derive(Default)]
pub(super) struct MissingBlobs {
    pub gaps: BTreeSet<BlobId>,
    pub dead: BTreeSet<BlobId>,
    /// The slot's current file lists one of the gaps. Some blocks of that shard may be readable.
    pub is_gap_listed: bool,
    /// The new slot has a shard that the current file lacks.
    pub has_gained: bool,
    /// It has one that may be damaged or absent there.
    pub has_mended: bool,
}

/// The chunks of one fill.
pub(super) struct Pipeline<'a> {
    repairer: &'a SlotRepairer,
    volume: &'a Volume,
    slot: SlotIndex,
    target: DriveId,
    unwritten: Option<RebuiltChunk>,
}

struct RebuiltChunk {
    shards: Vec<Shard>,
    _permit: ChunkPermit,
}

impl<'a> Pipeline<'a> {
    pub(super) fn new(repairer: &'a SlotRepairer, volume: &'a Volume, slot: SlotIndex, target: DriveId) -> Pipeline<'a> {
        Pipeline { repairer, volume, slot, target, unwritten: None }
    }

    /// Rebuild the shards of `chunk`, and write those of the chunk before. Returns the blobs to retry later.
    pub(super) async fn push(
        &mut self,
        mut chunk: Vec<ListedBlob>,
        filling: &mut Filling,
        missing: &mut MissingBlobs,
    ) -> Result<Vec<ListedBlob>, FillError> {
        chunk.retain(|found| {
            let is_reused = agreed(found).is_some_and(|(header, _)| filling.reuse(found.blob, header));
            missing.has_gained |= is_reused && !self.is_listed(found);
            missing.has_mended |= is_reused;
            !is_reused
        });
        if chunk.is_empty() {
            return self.flush(filling).await.map(|()| Vec::new());
        }
        let former = self.unwritten.take();
        let rebuilding = self.rebuild(chunk, missing);
        let ((), (rebuilt, later)) = try_join(self.write(former, filling), async { Ok::<_, FillError>(rebuilding.await) }).await?;
        self.unwritten = Some(rebuilt);
        Ok(later)
    }

    /// Write the last chunk.
    pub(super) async fn flush(&mut self, filling: &mut Filling) -> Result<(), FillError> {
        let last = self.unwritten.take();
        self.write(last, filling).await
    }

    /// Push any number of blobs, and flush.
    pub(super) async fn write_all(
        &mut self,
        blobs: Vec<ListedBlob>,
        filling: &mut Filling,
        missing: &mut MissingBlobs,
    ) -> Result<Vec<ListedBlob>, FillError> {
        let mut later = Vec::new();
        for chunk in chunks(blobs, self.volume) {
            later.extend(self.push(chunk, filling, missing).await?);
        }
        self.flush(filling).await?;
        Ok(later)
    }

    /// Also returns the blobs to retry later.
    async fn rebuild(&self, mut chunk: Vec<ListedBlob>, missing: &mut MissingBlobs) -> (RebuiltChunk, Vec<ListedBlob>) {
        let permit = self.repairer.chunks.acquire(self.target).await;
        let outcomes = self.repairer.shards(self.volume, self.slot, &mut chunk).await;
        assert_eq!(outcomes.len(), chunk.len(), "a blob without an outcome would be left out of the slot unnoticed");
        let mut shards = Vec::with_capacity(chunk.len());
        let mut later = Vec::new();
        for (found, outcome) in chunk.into_iter().zip(outcomes) {
            let is_listed = self.is_listed(&found);
            missing.has_mended |= matches!(outcome, RebuildOutcome::Computed(_));
            match outcome {
                RebuildOutcome::Copied(shard) | RebuildOutcome::Computed(shard) => {
                    shards.push(shard);
                    missing.has_gained |= !is_listed;
                }
                RebuildOutcome::Gap => {
                    missing.gaps.insert(found.blob);
                    missing.is_gap_listed |= is_listed;
                }
                RebuildOutcome::Dead => _ = missing.dead.insert(found.blob),
                RebuildOutcome::Later => later.push(found),
            }
        }
        (RebuiltChunk { shards, _permit: permit }, later)
    }

    /// Gives up the chunk's permit as it ends: the next chunk may be waiting for that.
    async fn write(&self, chunk: Option<RebuiltChunk>, filling: &mut Filling) -> Result<(), FillError> {
        let Some(RebuiltChunk { mut shards, _permit }) = chunk else { return Ok(()) };
        while !shards.is_empty() {
            let (_turn, wanted) = self.repairer.server.fill_turn(self.target).await;
            let mut count = 0;
            let mut bytes = 0;
            while count < shards.len() && bytes < wanted {
                bytes += shards[count].2.len();
                count += 1;
            }
            filling.add_unsynced(shards.drain(..count).collect()).await.map_err(refused)?;
            self.repairer.note_filled(self.volume.id, filling, bytes);
        }
        Ok(())
    }

    /// Whether the slot's current file lists the blob.
    fn is_listed(&self, found: &ListedBlob) -> bool {
        found.holders.iter().any(|holder| holder.slot == self.slot && !holder.is_former)
    }
}

/// The same blobs in runs of a bounded size.
fn chunks(all: Vec<ListedBlob>, volume: &Volume) -> Vec<Vec<ListedBlob>> {
    let (mut chunks, mut bytes) = (vec![Vec::new()], 0);
    for found in all {
        let last = chunks.last_mut().expect("there is one from the start");
        if is_full(last, bytes, volume) {
            bytes = 0;
            chunks.push(Vec::new());
        }
        bytes += blob_bytes(volume, &found);
        chunks.last_mut().expect("there is one from the start").push(found);
    }
    chunks
}

/// Whether a chunk whose blobs have so many bytes takes no more.
fn is_full(chunk: &[ListedBlob], bytes: usize, volume: &Volume) -> bool {
    chunk.len() >= runtime::shrinkable("rebuild-chunk", CHUNK_BLOBS, 8)
        || bytes >= runtime::shrinkable("chunk-bytes", CHUNK_BYTES * volume.scheme.data(), 256 << 10)
}

fn blob_bytes(volume: &Volume, found: &ListedBlob) -> usize {
    listed_shard_bytes(volume, found) * volume.scheme.data()
}

/// Some blobs that follow one another; none at the end.
pub(super) async fn next_chunk(sources: &mut Sources, volume: &Volume) -> Vec<ListedBlob> {
    let (mut chunk, mut bytes) = (Vec::new(), 0);
    while !is_full(&chunk, bytes, volume) {
        let Some(found) = sources.next().await else { break };
        bytes += blob_bytes(volume, &found);
        chunk.push(found);
    }
    chunk
}
