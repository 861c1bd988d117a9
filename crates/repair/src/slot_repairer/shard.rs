//! Rebuilds one shard from the slots that hold its blob.
//!
//! Always holds (I7): a shard is returned only if it matches its writer's checksum.

use super::SlotRepairer;
use crate::sources::{Holder, ListedBlob};
use bytes::{Bytes, BytesMut};
use erasure::{Code, Stripes};
use futures::stream::{FuturesUnordered, StreamExt};
use protocol::layout::{ShardAddress, ShardHeader, SlotAddress};
use protocol::limits::SHARD_BLOCK_BYTES;
use protocol::{BlobId, DriveId, SlotIndex, Volume};
use runtime::task::yield_now;
use runtime::time::now;
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest wait for a shard from a drive that shows no progress.
pub(super) const SHARD_WAIT: Duration = Duration::from_secs(10);

/// A shard for the slot that is filled.
pub(super) type Shard = (BlobId, ShardHeader, Bytes);

/// Unverified shards that came in a batch, by their source and blob.
pub(super) type FetchedShards = BTreeMap<(SlotIndex, DriveId, BlobId), Bytes>;

/// The outcome for one blob.
pub(super) enum RebuildOutcome {
    /// From a file of the same slot.
    Copied(Shard),
    Computed(Shard),
    /// Too few slots have it, by their own answers.
    Gap,
    /// It was deleted since the slots listed it.
    Dead,
    /// Some slot did not answer, or not now.
    Later,
}

/// The outcome of reading a whole shard.
enum ShardRead {
    Intact(Bytes),
    /// It does not match its writer's checksum.
    Lost,
    /// A slot of the layout listed it, still has its file, and no longer has the shard.
    Dead,
    Later,
}

/// The outcome for a blob with too few readable shards. `listed` slots of the layout listed it, and `dead` of them no longer have it.
/// `is_later` says that some source could not be read now.
///
/// One slot's absence proves no deletion: its drive may have returned as an old copy. A deletion goes to all slots, so a retry sees it on
/// the others. If not, the work is abandoned, and the next attempt gets new lists.
fn without_enough_shards(listed: usize, dead: usize, parity: usize, is_later: bool) -> RebuildOutcome {
    match dead {
        0 if !is_later => RebuildOutcome::Gap,
        1.. if dead == listed || dead > parity => RebuildOutcome::Dead,
        _ => RebuildOutcome::Later,
    }
}

impl SlotRepairer {
    /// This slot's shard of a blob: copied if a source has it, otherwise computed from any k others.
    pub(super) async fn shard(&self, volume: &Volume, slot: SlotIndex, found: &ListedBlob, fetched: &FetchedShards) -> RebuildOutcome {
        let Some((header, holders)) = agreed(found) else { return RebuildOutcome::Gap };
        if header.scheme != volume.scheme && holders.iter().any(|holder| !holder.is_former) {
            // The root group was set back, and has reused the volume's id. This file has refused all shards of the present volume.
            return RebuildOutcome::Gap;
        }
        let (mut is_later, mut dead) = (false, 0);
        for holder in holders.iter().filter(|holder| holder.slot == slot) {
            match self.read(volume, found.blob, holder, fetched).await {
                ShardRead::Intact(bytes) => {
                    runtime::probe!("repair: a shard was copied");
                    return RebuildOutcome::Copied((found.blob, header.clone(), bytes));
                }
                ShardRead::Later => is_later = true,
                ShardRead::Lost => {}
                ShardRead::Dead => dead += 1,
            }
        }
        let code = code_of(volume);
        let mut shards: Vec<Option<Bytes>> = vec![None; volume.slots.len()];
        let mut waiting = holders.iter().filter(|holder| holder.slot != slot).map(|holder| (*holder).clone());
        let mut reads = FuturesUnordered::new();
        let read = |holder: Holder| async move { (holder.slot, self.read(volume, found.blob, &holder, fetched).await) };
        reads.extend(waiting.by_ref().take(code.data).map(read));
        while let Some((from, outcome)) = reads.next().await {
            match outcome {
                ShardRead::Intact(bytes) => {
                    // A stray slot and a slot of the layout may supply the same shard.
                    if shards[usize::from(from.0)].replace(bytes).is_some() {
                        reads.extend(waiting.next().map(read));
                    }
                }
                outcome => {
                    is_later |= matches!(outcome, ShardRead::Later);
                    dead += usize::from(matches!(outcome, ShardRead::Dead));
                    reads.extend(waiting.next().map(read));
                }
            }
        }
        let rebuilt = erasure::rebuild_one(code, header.blob_bytes as usize, &shards, usize::from(slot.0));
        // A large blob takes milliseconds: other tasks run before the next one.
        yield_now().await;
        let Ok(bytes) = rebuilt else {
            // `NotFound` counts as a deletion only if fewer than k shards remain. Otherwise the blob is rebuilt, and a deletion in progress
            // reaches this slot before it completes.
            let listed = holders.iter().filter(|holder| !holder.is_former).count();
            return match without_enough_shards(listed, dead, code.parity, is_later) {
                // That is slow, and needless if an unasked slot has an intact shard.
                RebuildOutcome::Gap if holders.len() >= code.data && found.unasked.is_empty() => {
                    // Free what was read: a chunk's memory is bounded by its blobs.
                    shards.fill(None);
                    self.salvage(volume, slot, found.blob, header, &holders).await
                }
                outcome => outcome,
            };
        };
        verified(volume, slot, (found.blob, header.clone(), bytes))
    }

    /// Take a whole shard from `fetched` or else read it, and verify its writer's checksum.
    async fn read(&self, volume: &Volume, blob: BlobId, holder: &Holder, fetched: &FetchedShards) -> ShardRead {
        let Holder { slot, place, header, .. } = holder;
        if let Some(bytes) = fetched.get(&(*slot, place.drive, blob))
            && is_intact(holder, bytes)
        {
            return ShardRead::Intact(bytes.clone());
        }
        let address = address(volume, blob, holder);
        let blocks = u32::try_from(shard_bytes(volume, header).div_ceil(SHARD_BLOCK_BYTES)).expect("a blob has at most 32 MiB");
        let read = self.storage.patient().read_to_repair(*place, address, 0, blocks, now() + SHARD_WAIT).await;
        match read {
            Ok(read) if read.header == *header && is_intact(holder, &read.bytes) => ShardRead::Intact(read.bytes),
            // A drive that lost the whole file gives the same answer. A stray slot gets no tombstones.
            Err(storage::Error::NotFound) if !holder.is_former => {
                let has_file = self.storage.digest(*place, address.at, now() + SHARD_WAIT).await.is_ok();
                if has_file { ShardRead::Dead } else { ShardRead::Later }
            }
            Ok(_) | Err(storage::Error::Corrupt { .. }) => ShardRead::Lost,
            Err(_) => ShardRead::Later,
        }
    }

    /// This slot's shard of a blob with too few intact shards. Rot spoils single blocks, so each stripe may still have k intact ones.
    async fn salvage(&self, volume: &Volume, slot: SlotIndex, blob: BlobId, header: &ShardHeader, holders: &[&Holder]) -> RebuildOutcome {
        let (code, blob_bytes) = (code_of(volume), header.blob_bytes as usize);
        let mut shard = BytesMut::with_capacity(shard_bytes(volume, header));
        // Holders that failed other than by rot are not asked again: each stripe would wait for them.
        let mut failed = vec![false; holders.len()];
        for first in 0..Stripes::all(code, blob_bytes).count {
            let mut blocks = vec![None; code.total()];
            for (holder, failed) in holders.iter().zip(&mut failed) {
                if *failed || blocks.iter().flatten().count() == code.data {
                    continue;
                }
                let address = address(volume, blob, holder);
                match self.storage.patient().read_to_repair(holder.place, address, first, 1, now() + SHARD_WAIT).await {
                    Ok(read) if read.header == *header => blocks[usize::from(holder.slot.0)] = Some(read.bytes),
                    Ok(_) | Err(storage::Error::Corrupt { .. }) => {}
                    Err(_) => *failed = true,
                }
            }
            let stripe_bytes = Stripes { first, count: 1 }.in_blob(code, blob_bytes).len();
            let own = blocks[usize::from(slot.0)].take();
            match own.map_or_else(|| erasure::rebuild_one(code, stripe_bytes, &blocks, usize::from(slot.0)), Ok) {
                Ok(block) => shard.extend_from_slice(&block),
                Err(_) if failed.contains(&true) => return RebuildOutcome::Later,
                Err(_) => return RebuildOutcome::Gap,
            }
        }
        runtime::probe!("repair: a shard was computed stripe by stripe");
        verified(volume, slot, (blob, header.clone(), shard.freeze()))
    }
}

/// Whether `bytes` match the writer's checksum for the shard that `holder` has listed.
fn is_intact(holder: &Holder, bytes: &[u8]) -> bool {
    holder.header.shard_checksums.get(usize::from(holder.slot.0)) == Some(&erasure::checksum(bytes))
}

/// A computed shard counts only if it matches its writer's checksum.
fn verified(volume: &Volume, slot: SlotIndex, shard: Shard) -> RebuildOutcome {
    let (blob, header, bytes) = &shard;
    if erasure::checksum(bytes) != header.shard_checksums[usize::from(slot.0)] {
        tracing::error!(volume = %volume.id, ?blob, "a rebuilt shard does not match its original checksum; it is discarded");
        return RebuildOutcome::Gap;
    }
    RebuildOutcome::Computed(shard)
}

fn address(volume: &Volume, blob: BlobId, holder: &Holder) -> ShardAddress {
    ShardAddress { at: SlotAddress { volume: volume.id, generation: volume.generation, slot: holder.slot }, blob }
}

fn code_of(volume: &Volume) -> Code {
    Code { data: volume.scheme.data(), parity: volume.scheme.parity() }
}

pub(super) fn shard_bytes(volume: &Volume, header: &ShardHeader) -> usize {
    erasure::shard_bytes(code_of(volume), header.blob_bytes as usize)
}

/// The bytes of each shard of a blob, by its first holder.
pub(super) fn listed_shard_bytes(volume: &Volume, found: &ListedBlob) -> usize {
    found.holders.first().map_or(0, |holder| shard_bytes(volume, &holder.header))
}

/// The header on which most holders agree, and those holders. `None` if there are no holders.
pub(super) fn agreed(found: &ListedBlob) -> Option<(&ShardHeader, Vec<&Holder>)> {
    let with = |header: &ShardHeader| found.holders.iter().filter(|holder| holder.header == *header).collect::<Vec<_>>();
    let most = found.holders.iter().map(|holder| &holder.header).max_by_key(|header| with(header).len())?;
    Some((most, with(most)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blob_that_few_slots_lack_does_not_count_as_deleted() {
        for is_later in [false, true] {
            for dead in [1, 2] {
                assert!(matches!(without_enough_shards(5, dead, 2, is_later), RebuildOutcome::Later));
            }
            assert!(matches!(without_enough_shards(5, 3, 2, is_later), RebuildOutcome::Dead));
            assert!(matches!(without_enough_shards(2, 2, 2, is_later), RebuildOutcome::Dead));
        }
        // Only stray slots list it.
        assert!(matches!(without_enough_shards(0, 0, 2, true), RebuildOutcome::Later));
        assert!(matches!(without_enough_shards(0, 0, 2, false), RebuildOutcome::Gap));
    }
}
