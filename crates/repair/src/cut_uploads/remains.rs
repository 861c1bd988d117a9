//! [`Remains`]: what a complete pass has found of ended writers, and which of it is due. Pure.

use crate::bulk_limit::{BulkLimit, FoundOrphan, VolumeTally};
use control::CountedOrphans;
use protocol::{BlobId, DriveId, Volume, VolumeId, WriterId};
use std::collections::{BTreeMap, BTreeSet};

/// Blobs, each with the size of its shards.
type SizedBlobs = Vec<(BlobId, u64)>;

/// What the search of one volume has found.
pub(super) struct VolumeFindings {
    pub volume: Volume,
    /// The number of all its blobs.
    pub blobs: u64,
    pub orphans: Vec<FoundOrphan>,
}

pub(super) struct Remains {
    volumes: BTreeMap<VolumeId, VolumeRemains>,
    /// The tallies of the whole pass. What is deleted afterwards still counts in them.
    limit: BulkLimit,
}

struct VolumeRemains {
    drives: Vec<DriveId>,
    blobs: SizedBlobs,
}

impl Remains {
    pub(super) fn new(found: Vec<VolumeFindings>, counted: &CountedOrphans) -> Remains {
        let mut limit = BulkLimit::default();
        let mut volumes = BTreeMap::new();
        for VolumeFindings { volume, blobs, orphans } in found {
            limit.0.insert(volume.id, VolumeTally::of(blobs, &orphans, counted));
            if !orphans.is_empty() {
                let drives = volume.slots.iter().map(|place| place.drive).collect();
                volumes
                    .insert(volume.id, VolumeRemains { drives, blobs: orphans.iter().map(|orphan| (orphan.blob, orphan.bytes)).collect() });
            }
        }
        Remains { volumes, limit }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.volumes.is_empty()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.volumes.values().flat_map(|volume| &volume.blobs).map(|(_, bytes)| bytes).sum()
    }

    pub(super) fn blobs_by_writer(&self) -> BTreeMap<WriterId, u64> {
        let mut counts = BTreeMap::new();
        for (blob, _) in self.volumes.values().flat_map(|volume| &volume.blobs) {
            *counts.entry(blob.writer).or_default() += 1;
        }
        counts
    }

    /// Whether they are too many or too large to delete unasked, beyond those that a confirmation has `counted`.
    pub(super) fn is_over_limit(&self, counted: &CountedOrphans) -> bool {
        !self.is_empty() && self.limit.exceeded(counted, 0).is_some()
    }

    /// The blobs that meet the conditions 3 and 4, by volume. `expired` are the writers whose day is over.
    pub(super) fn due(
        &self,
        full_drives: &BTreeSet<DriveId>,
        counted: &CountedOrphans,
        expired: &BTreeSet<WriterId>,
    ) -> Vec<(VolumeId, SizedBlobs)> {
        if self.is_over_limit(counted) {
            return Vec::new();
        }
        let due_in = |(id, volume): (&VolumeId, &VolumeRemains)| {
            let is_space_needed = volume.drives.iter().any(|drive| full_drives.contains(drive));
            let is_due = |blob: BlobId| is_space_needed || counted.covers(blob) || expired.contains(&blob.writer);
            (*id, volume.blobs.iter().copied().filter(|(blob, _)| is_due(*blob)).collect::<SizedBlobs>())
        };
        self.volumes.iter().map(due_in).filter(|(_, blobs)| !blobs.is_empty()).collect()
    }

    /// These blobs are deleted, or have turned out to be referenced.
    pub(super) fn forget(&mut self, id: VolumeId, blobs: &[(BlobId, u64)]) {
        let settled: BTreeSet<BlobId> = blobs.iter().map(|(blob, _)| *blob).collect();
        if let Some(volume) = self.volumes.get_mut(&id) {
            volume.blobs.retain(|(blob, _)| !settled.contains(blob));
        }
        self.volumes.retain(|_, volume| !volume.blobs.is_empty());
    }
}
