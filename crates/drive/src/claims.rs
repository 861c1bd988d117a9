//! Keeps clients' shards out of the drive's [margin](protocol::limits::takes_slots).
//!
//! The drive must do that itself, because gateways go on writing to the volumes that they know for half a minute. Its free space alone does
//! not tell enough: several slots write at once, and each would take the same last bytes. So a shard *claims* its bytes when it joins a
//! batch, and the claim ends once the file system counts them.
//!
//! Always holds: a shard is judged by the free space minus all claims that this figure may lack. Some bytes may count twice for a moment.

use protocol::limits::{SHARD_OVERHEAD_BYTES_MAX, SMALL_OBJECT_BYTES_MAX, takes_large_shard, takes_small_shard};
use runtime::disk::{self, Disk, Space};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The claims on one drive. Those of shards are two sums of bytes that only grow.
#[derive(Default)]
pub(crate) struct SpaceClaims {
    begun: AtomicU64,
    ended: AtomicU64,
    /// See [`Drive::note_unwritten_metadata`](crate::Drive::note_unwritten_metadata).
    pub unwritten_metadata_bytes: AtomicU64,
}

impl SpaceClaims {
    /// For a whole drive.
    pub(crate) fn registered() -> Arc<SpaceClaims> {
        let claims = Arc::<SpaceClaims>::default();
        runtime::counter::register("bytes of a drive that shards have claimed", &claims, |claims| {
            claims.begun.load(Ordering::SeqCst).abs_diff(claims.ended.load(Ordering::SeqCst)) as usize
        });
        claims
    }
}

/// The claims of one batch. They end when it is dropped.
pub(crate) struct BatchClaim {
    claims: Arc<SpaceClaims>,
    /// The drive's space when the batch began. One reading serves all its shards.
    pub space: Space,
    /// [`SpaceClaims::ended`] before that reading.
    ended_before: u64,
    bytes: u64,
}

impl BatchClaim {
    /// Blocks on the drive.
    pub(crate) fn begin(claims: &Arc<SpaceClaims>, disk: &dyn Disk) -> disk::Result<BatchClaim> {
        // In the other order, a claim that ends in between would be in neither figure.
        let ended_before = claims.ended.load(Ordering::SeqCst);
        Ok(BatchClaim { claims: claims.clone(), space: disk.space()?, ended_before, bytes: 0 })
    }

    /// Claims the space for a shard of a blob of `blob_bytes`. False if the drive has no room for it.
    pub(crate) fn add(&mut self, shard_bytes: usize, blob_bytes: u32) -> bool {
        let takes = if u64::from(blob_bytes) > SMALL_OBJECT_BYTES_MAX { takes_large_shard } else { takes_small_shard };
        let bytes = shard_bytes as u64 + SHARD_OVERHEAD_BYTES_MAX;
        let metadata_bytes = self.claims.unwritten_metadata_bytes.load(Ordering::Relaxed);
        let claim = |begun: u64| {
            let free = self.space.free.saturating_sub(begun - self.ended_before + metadata_bytes);
            takes(free, self.space.total, bytes).then_some(begun + bytes)
        };
        let is_claimed = self.claims.begun.try_update(Ordering::SeqCst, Ordering::SeqCst, claim).is_ok();
        self.bytes += if is_claimed { bytes } else { 0 };
        is_claimed
    }
}

impl Drop for BatchClaim {
    fn drop(&mut self) {
        self.claims.ended.fetch_add(self.bytes, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_that_write_at_once_share_the_room_that_each_of_them_sees() {
        // Beyond the reserve and 7/8 of the margin, 20 MiB are free.
        let space = Space { total: 1 << 40, free: (256 + 56 + 20) << 20 };
        let claims = Arc::<SpaceClaims>::default();
        let batch = || BatchClaim { claims: claims.clone(), space, ended_before: claims.ended.load(Ordering::SeqCst), bytes: 0 };
        let mut batches = [batch(), batch(), batch()];
        assert_eq!(batches.each_mut().map(|batch| batch.add(8 << 20, 8 << 20)), [true, true, false]);
        let [first, second, mut third] = batches;
        drop((first, second));
        assert!(!third.add(8 << 20, 8 << 20), "its reading of the space is older than those writes");
        assert!(third.add(4 << 20, 4 << 20));
        assert!(batch().add(8 << 20, 8 << 20));
        drop(third);
        claims.unwritten_metadata_bytes.store(16 << 20, Ordering::Relaxed);
        assert!(!batch().add(8 << 20, 8 << 20), "the metadata's next checkpoint needs that room");
    }
}
