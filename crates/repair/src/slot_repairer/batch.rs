//! Rebuilds the shards of neighbouring blobs from one call to each source. A call for each small shard costs more than its bytes do.
//!
//! Always holds: a batch only saves calls. A shard that it lacks or that fails its checksum is read alone, and only that read can find
//! it damaged or deleted. No blob counts as a gap or as deleted while a slot is unasked about it.

use super::SlotRepairer;
use super::shard::{FetchedShards, RebuildOutcome, SHARD_WAIT, agreed, listed_shard_bytes};
use crate::sources::{Holder, ListedBlob, complete_holders};
use futures::future::join_all;
use futures::stream::{StreamExt, iter};
use protocol::layout::SlotAddress;
use protocol::{BlobId, DriveId, SlotIndex, SlotPlace, Volume};
use runtime::time::{now, since};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::messages::BATCH_BYTES_MAX;

/// The least that a batch asks of each source, and what a node begins with.
pub(super) const BATCH_BYTES_MIN: usize = 256 << 10;
/// The most that it asks of all sources together, unless it has a single blob.
const FETCHED_BYTES_MAX: usize = 16 << 20;
/// A batch should take less. On a slow link, clients' shards wait behind the batches of all fills.
const BATCH_TIME_MAX: Duration = Duration::from_secs(1);
/// Blobs of a batch that are rebuilt concurrently. More single reads would only wait for their turn at the sources.
const BLOBS_AT_ONCE: usize = 8;

impl SlotRepairer {
    /// The outcome for each of `blobs`, in their order. They must be at most [`storage::SOUGHT_MAX`].
    pub(super) async fn shards(&self, volume: &Volume, slot: SlotIndex, blobs: &mut [ListedBlob]) -> Vec<RebuildOutcome> {
        let mut outcomes = Vec::with_capacity(blobs.len());
        while outcomes.len() < blobs.len() {
            let batch_bytes = self.batch_bytes.load(Ordering::Relaxed);
            let rest = &mut blobs[outcomes.len()..];
            let count = first_batch(volume, rest, batch_bytes.min(FETCHED_BYTES_MAX / volume.scheme.data())).len();
            let batch = &mut rest[..count];
            let begun = now();
            let fetched = self.fetch_batch(volume, slot, batch).await;
            self.batch_bytes.store(next_batch_bytes(batch_bytes, since(begun)), Ordering::Relaxed);
            outcomes.extend(self.rebuild_batch(volume, slot, batch, &fetched).await);
        }
        outcomes
    }

    /// The outcome for each blob of `batch`. Those that their known holders cannot rebuild are tried again with all holders.
    async fn rebuild_batch(
        &self,
        volume: &Volume,
        slot: SlotIndex,
        batch: &mut [ListedBlob],
        fetched: &FetchedShards,
    ) -> Vec<RebuildOutcome> {
        let mut outcomes = self.rebuild_each(volume, slot, batch.iter().collect(), fetched).await;
        let mut undecided = Vec::new();
        let mut positions = Vec::new();
        for (nth, found) in batch.iter_mut().enumerate() {
            if is_undecided(found, &outcomes[nth]) {
                undecided.push(found);
                positions.push(nth);
            }
        }
        if undecided.is_empty() {
            return outcomes;
        }
        runtime::probe!("repair: a slot that was left out was asked after all");
        complete_holders(&self.storage, volume, &mut undecided).await;
        let retried = self.rebuild_each(volume, slot, positions.iter().map(|nth| &batch[*nth]).collect(), fetched).await;
        for (nth, outcome) in positions.into_iter().zip(retried) {
            // The slot that did not answer may have the shard that is missing.
            outcomes[nth] = if is_undecided(&batch[nth], &outcome) { RebuildOutcome::Later } else { outcome };
        }
        outcomes
    }

    async fn rebuild_each(
        &self,
        volume: &Volume,
        slot: SlotIndex,
        blobs: Vec<&ListedBlob>,
        fetched: &FetchedShards,
    ) -> Vec<RebuildOutcome> {
        let mut each = Vec::new();
        for found in blobs {
            each.push(self.shard(volume, slot, found, fetched));
        }
        iter(each).buffered(BLOBS_AT_ONCE).collect().await
    }

    async fn fetch_batch(&self, volume: &Volume, slot: SlotIndex, batch: &[ListedBlob]) -> FetchedShards {
        let mut fetched = FetchedShards::new();
        let mut wanted: BTreeMap<(SlotIndex, DriveId), (SlotPlace, Vec<BlobId>)> = BTreeMap::new();
        for found in batch {
            for holder in first_sources(volume, slot, found) {
                wanted.entry((holder.slot, holder.place.drive)).or_insert((holder.place, Vec::new())).1.push(found.blob);
            }
        }
        let mut calls = Vec::new();
        for ((source, drive), (place, blobs)) in wanted {
            let at = SlotAddress { volume: volume.id, generation: volume.generation, slot: source };
            let storage = self.storage.patient();
            calls.push(async move { (source, drive, storage.read_unverified_batch(place, at, blobs, now() + SHARD_WAIT).await) });
        }
        for (source, drive, shards) in join_all(calls).await {
            fetched.extend(shards.unwrap_or_default().into_iter().map(|(blob, bytes)| ((source, drive, blob), bytes)));
        }
        fetched
    }
}

/// Whether an unasked slot could change `outcome`. A computed shard has matched its writer's checksum, so nothing can change that one.
fn is_undecided(found: &ListedBlob, outcome: &RebuildOutcome) -> bool {
    !found.unasked.is_empty() && !matches!(outcome, RebuildOutcome::Computed(_))
}

/// The first of `blobs`, and further ones while their shards fit into `bytes_max`.
fn first_batch<'a>(volume: &Volume, blobs: &'a [ListedBlob], bytes_max: usize) -> &'a [ListedBlob] {
    let mut bytes = 0;
    let fitting = blobs.iter().take_while(|found| {
        bytes += listed_shard_bytes(volume, found);
        bytes <= bytes_max
    });
    &blobs[..fitting.count().max(1)]
}

/// The holders that [`SlotRepairer::shard`] reads if none fails.
fn first_sources<'a>(volume: &Volume, slot: SlotIndex, found: &'a ListedBlob) -> Vec<&'a Holder> {
    let Some((_, mut holders)) = agreed(found) else { return Vec::new() };
    if let Some(own) = holders.iter().find(|holder| holder.slot == slot) {
        return vec![*own];
    }
    holders.truncate(volume.scheme.data());
    holders
}

fn next_batch_bytes(bytes: usize, took: Duration) -> usize {
    if took > BATCH_TIME_MAX {
        (bytes / 2).max(BATCH_BYTES_MIN)
    } else if took < BATCH_TIME_MAX / 2 {
        (bytes * 2).min(BATCH_BYTES_MAX)
    } else {
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_settle_at_what_a_link_carries_in_a_second() {
        for first in [BATCH_BYTES_MIN, BATCH_BYTES_MAX] {
            let settled = [1e4, 1.5e6, 1e9].map(|bytes_per_s: f64| {
                (0..9).fold(first, |bytes, _| next_batch_bytes(bytes, Duration::from_secs_f64(bytes as f64 / bytes_per_s)))
            });
            assert_eq!(settled, [BATCH_BYTES_MIN, 1 << 20, BATCH_BYTES_MAX]);
        }
    }
}
