//! The limit on what an audit deletes unasked. Failed uploads leave few orphan blobs. Many suggest that metadata was lost unnoticed, as
//! when all replicas of a partition return as old copies.
//!
//! The limit applies to the last look at each of a node's volumes, so to one round. Orphans that were deleted since still count: a
//! large loss must not pass in small steps.

use protocol::VolumeId;
use std::collections::{BTreeMap, BTreeSet};

/// Orphans are too many if they have more homes than this, and are more than one in this many of all blobs.
const HOMES_MAX: usize = 100;
const ONE_IN: u64 = 100;

/// What one look at a volume found.
#[derive(Default)]
pub(crate) struct VolumeTally {
    pub blobs: u64,
    orphans: u64,
    /// Bucket and key hash, of just enough orphans to exceed the limit.
    homes: BTreeSet<(u64, u64)>,
}

impl VolumeTally {
    pub fn add_orphan(&mut self, home: protocol::Home) {
        self.orphans += 1;
        if self.homes.len() <= HOMES_MAX {
            self.homes.insert((home.bucket.0, home.key_hash));
        }
    }
}

/// The last tally of each volume.
#[derive(Default)]
pub(crate) struct BulkLimit(pub BTreeMap<VolumeId, VolumeTally>);

impl BulkLimit {
    /// The number of orphans, if they exceed the limit by more than the `permitted` number.
    pub fn exceeded(&self, permitted: u64) -> Option<u64> {
        let (blobs, orphans) = self.0.values().fold((0, 0), |(blobs, orphans), tally| (blobs + tally.blobs, orphans + tally.orphans));
        let homes: BTreeSet<_> = self.0.values().flat_map(|tally| &tally.homes).collect();
        (homes.len() > HOMES_MAX && orphans.saturating_sub(permitted) > (blobs / ONE_IN).max(HOMES_MAX as u64)).then_some(orphans)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orphans_are_too_many_only_with_over_100_homes_and_over_a_hundredth_of_all_volumes() {
        for (blobs, orphans, homes, permitted, is_held) in [
            (200, 101, 101, 0, true),
            (200, 100, 100, 0, false),
            (9000, 9000, 100, 0, false),
            (20_000, 200, 200, 0, false),
            (20_000, 201, 201, 0, true),
            (900, 900, 900, 900, false),
            (900, 900, 900, 300, true),
        ] {
            let mut limit = BulkLimit([(VolumeId(99), VolumeTally { blobs, ..VolumeTally::default() })].into());
            for nth in 0..orphans {
                limit
                    .0
                    .entry(VolumeId(nth % 7))
                    .or_default()
                    .add_orphan(protocol::Home { bucket: protocol::BucketId(1), key_hash: nth % homes });
            }
            assert_eq!(limit.exceeded(permitted), is_held.then_some(orphans), "{blobs} {orphans} {homes} {permitted}");
        }
    }
}
