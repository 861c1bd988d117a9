//! The limit on what an audit deletes unasked. Failed uploads leave few orphan blobs. Many suggest that metadata was lost unnoticed, as
//! when all replicas of a partition return as old copies.
//!
//! The limit applies to the last look at each of a node's volumes, so to one round. Orphans that were deleted since still count: a
//! large loss must not pass in small steps.

use control::CountedOrphans;
use protocol::{BlobId, VolumeId};
use std::collections::{BTreeMap, BTreeSet};

/// Orphans are too many if they have more homes than this, and are more than one in this many of all blobs.
const HOMES_MAX: usize = 100;
const ONE_IN: u64 = 100;
/// Orphans are too large if their shards have more bytes than this. A few keys can hold most of a store.
const BYTES_MAX: u64 = 10 << 30;

/// Why an audit keeps its orphans.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Excess {
    /// Their number, which suggests lost metadata.
    Blobs(u64),
    /// Their size. A gateway that died amid large uploads explains that too, so nothing else stops.
    Bytes(u64),
}

/// A blob that no partition references.
pub(crate) struct FoundOrphan {
    pub blob: BlobId,
    /// The size of its shards.
    pub bytes: u64,
    pub home: protocol::Home,
}

/// What one look at a volume found.
#[derive(Default)]
pub(crate) struct VolumeTally {
    blobs: u64,
    orphans: u64,
    /// The orphans that no confirmation had counted at the time, with their shard bytes. A later one may.
    uncounted: Vec<(BlobId, u64)>,
    /// How many the confirmation of that time had counted. The next one does not count again what was deleted since.
    counted_in_all: u64,
    /// Bucket and key hash, of just enough orphans to exceed the limit.
    homes: BTreeSet<(u64, u64)>,
}

impl VolumeTally {
    /// The tally of a volume that has so many `blobs`, with these `orphans` among them.
    pub(crate) fn of(blobs: u64, orphans: &[FoundOrphan], counted: &CountedOrphans) -> VolumeTally {
        let mut tally = VolumeTally { blobs, ..VolumeTally::default() };
        orphans.iter().for_each(|orphan| tally.add_orphan(orphan.blob, orphan.bytes, orphan.home, counted));
        tally
    }

    fn add_orphan(&mut self, blob: BlobId, bytes: u64, home: protocol::Home, counted: &CountedOrphans) {
        self.orphans += 1;
        self.counted_in_all = counted.blobs();
        if !counted.covers(blob) {
            self.uncounted.push((blob, bytes));
        }
        if self.homes.len() <= HOMES_MAX {
            self.homes.insert((home.bucket.0, home.key_hash));
        }
    }
}

/// The last tally of each volume.
#[derive(Default)]
pub(crate) struct BulkLimit(pub BTreeMap<VolumeId, VolumeTally>);

impl BulkLimit {
    /// The limit that the orphans exceed, beyond those that are `counted` and a `permitted` number of others.
    pub(crate) fn exceeded(&self, counted: &CountedOrphans, permitted: u64) -> Option<Excess> {
        let (blobs, orphans) = self.0.values().fold((0, 0), |(blobs, orphans), tally| (blobs + tally.blobs, orphans + tally.orphans));
        let homes: BTreeSet<_> = self.0.values().flat_map(|tally| &tally.homes).collect();
        let uncounted = self.0.values().flat_map(|tally| &tally.uncounted).filter(|(blob, _)| !counted.covers(*blob));
        let bytes: u64 = uncounted.clone().map(|(_, bytes)| bytes).sum();
        let others = uncounted.count() as u64;
        let given_up_max = self.0.values().map(|tally| tally.counted_in_all).fold(counted.blobs(), u64::max);
        let unexplained = others.max(orphans.saturating_sub(given_up_max)).saturating_sub(permitted);
        if homes.len() > HOMES_MAX && unexplained > (blobs / ONE_IN).max(HOMES_MAX as u64) {
            return Some(Excess::Blobs(orphans));
        }
        (unexplained > 0 && bytes > BYTES_MAX).then_some(Excess::Bytes(bytes))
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
            let none = CountedOrphans::default();
            for nth in 0..orphans {
                limit.0.entry(VolumeId(nth % 7)).or_default().add_orphan(blob(nth), 1, home(nth % homes), &none);
            }
            let expected = is_held.then_some(Excess::Blobs(orphans));
            assert_eq!(limit.exceeded(&none, permitted), expected, "{blobs} {orphans} {homes} {permitted}");
        }
    }

    #[test]
    fn a_confirmation_covers_only_the_orphans_that_it_counted_however_many_or_large() {
        for (orphans, bytes, confirmed, step, expected) in [
            (500, 1, 0..500, 1, None),
            (500, 1, 500..1000, 1, Some(Excess::Blobs(500))),
            (500, 1, 0..500, 499, Some(Excess::Blobs(500))),
            (10, 1 << 30, 0..0, 1, None),
            (11, 1 << 30, 0..0, 1, Some(Excess::Bytes(11 << 30))),
            (11, 1 << 30, 0..11, 1, None),
        ] {
            let mut tally = VolumeTally::default();
            let mut counted = CountedOrphans::default();
            (0..orphans).for_each(|nth| tally.add_orphan(blob(nth), bytes, home(nth), &counted));
            confirmed.step_by(step).for_each(|nth| counted.add(blob(nth)));
            assert_eq!(BulkLimit([(VolumeId(1), tally)].into()).exceeded(&counted, 0), expected, "{orphans} {counted:?}");
        }
    }

    fn blob(counter: u64) -> BlobId {
        BlobId { writer: protocol::WriterId(1), counter }
    }

    fn home(key_hash: u64) -> protocol::Home {
        protocol::Home { bucket: protocol::BucketId(1), key_hash }
    }
}
