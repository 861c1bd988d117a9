//! How many objects a cluster holds, and how much more fits.

use super::drive_checks::is_full;
use super::space::{BRIEF_BYTES_MIN, SpaceAccount, SpaceEvidence};
use super::{ClusterView, Overview};
use metadata::BucketRef;
use node_local::report::{DriveReport, NodeReport};
use protocol::limits::room_for_large_shards;
use protocol::{DriveId, Scheme};
use runtime::time::Instant;

/// Buckets that are fetched and counted at a time.
const BUCKET_PAGE: u32 = 1000;

/// All versions of all objects, inline ones included, without delete markers and unfinished uploads.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, serde::Serialize)]
pub(super) struct ObjectCount {
    pub count: u64,
    /// As clients see them.
    pub bytes: u64,
    pub all_counted: bool,
    /// The parts of unfinished uploads, which are not in `bytes`. The account of space shows them.
    #[serde(skip)]
    pub unfinished_bytes: u64,
}

impl ClusterView {
    /// Adds the number and size of all objects to `overview`, as far as they are counted by `deadline`, and the quotas that are
    /// nearly used up. This costs a query or two for each partition of each 1000 buckets.
    #[runtime::boxed]
    pub async fn count_objects(&self, overview: &mut Overview, deadline: Instant) {
        if overview.root.is_ok() && overview.silent.is_empty() {
            let mut sum = ObjectCount::default();
            let (counted, quotas) = futures::join!(self.add_objects(&mut sum, deadline), self.survey_quotas(deadline));
            sum.all_counted = counted.is_some();
            overview.quotas = quotas;
            overview.objects = Some(sum);
        }
    }

    async fn add_objects(&self, sum: &mut ObjectCount, deadline: Instant) -> Option<()> {
        let (walks, mut after) = (metadata::Walks::new(self.groups.clone()), String::new());
        loop {
            let page = self.control.list_buckets(&after, BUCKET_PAGE, deadline).await.ok()?;
            let Some(last) = page.last() else { return Some(()) };
            after.clone_from(&last.name);
            let buckets = Vec::from_iter(page.into_iter().map(|bucket| BucketRef { id: bucket.id, partitions: bucket.partitions }));
            for usage in walks.usage_of_buckets(&buckets, deadline).await {
                let metadata::usage::UsageCounts { versions, breakdown, .. } = usage.ok()?;
                sum.unfinished_bytes += breakdown.part_bytes;
                sum.count += versions.objects;
                sum.bytes += versions.bytes;
            }
        }
    }
}

impl Overview {
    /// The most bytes of large objects that the drives in use still take. `None` without the root group.
    pub(super) fn available_bytes(&self) -> Option<u64> {
        let root = self.root.as_ref().ok()?;
        let takes_shards = |drive| !root.declared_lost.contains(&drive) && !root.growth.without_shards.contains_key(&drive);
        let is_usable = |drive: &&DriveReport| drive.closed.is_none() && !is_full(drive) && takes_shards(DriveId(drive.drive));
        let of_node = |report: &NodeReport| -> Vec<u64> {
            let usable = || report.drives.iter().filter(is_usable).filter(|drive| !root.layout.other_media.contains(&DriveId(drive.drive)));
            let sharing = |drive: &DriveReport| usable().filter(|other| drive.device.is_some() && other.device == drive.device).count();
            usable().map(|drive| room_for_large_shards(drive.free_bytes, drive.total_bytes) / sharing(drive).max(1) as u64).collect()
        };
        let rooms = self.reports().flat_map(|(_, report, _)| of_node(report)).collect();
        Some(root.write_scheme().map_or(0, |scheme| fitting_bytes(scheme, rooms)))
    }

    /// What else takes space, and when it returns. `None` without the root group.
    pub(super) fn space_account(&self) -> Option<SpaceAccount> {
        let root = self.root.as_ref().ok()?;
        Some(SpaceAccount::new(&SpaceEvidence {
            garbage: self.garbage.as_ref()?,
            reports: self.reports().map(|(_, report, _)| report).collect(),
            backups: &root.backups,
            scheme: root.layout.class,
            has_absence: !self.away().is_empty() || root.leaving.values().any(|(volumes, _)| *volumes != Some(0)),
            bypassed_drive: root.layout.bypassed_drive(),
            unfinished_bytes: self.objects.map_or(0, |objects| objects.unfinished_bytes),
        }))
    }

    /// Whether deleted objects or orphans may be what fills `drive`. The whole account would cost too much for each of many drives.
    pub(super) fn has_dead_data(&self, drive: DriveId) -> bool {
        let facts = self.reported(drive).and_then(|(node, _)| self.report_of(node)).map(|report| &report.facts);
        let of_node = facts.into_iter().flat_map(|facts| [facts.returning_orphan_bytes, facts.kept_orphan_bytes, facts.vacuum_due_bytes]);
        let of_backups = self.root.as_ref().ok().and_then(|root| root.backups.held_bytes);
        of_node.chain([of_backups, self.garbage.as_ref().map(|garbage| garbage.bytes)]).flatten().any(|bytes| bytes >= BRIEF_BYTES_MIN)
    }

    /// The garbage queues, if all partitions have answered.
    pub(super) fn deleted(&self) -> Option<&repair::GarbageCount> {
        self.garbage.as_ref().filter(|garbage| garbage.silent.is_empty())
    }

    /// The size of the metadata's files on all open drives.
    pub(super) fn metadata_bytes(&self) -> u64 {
        self.reports().flat_map(|(_, report, _)| &report.drives).filter_map(|drive| drive.metadata_bytes).sum()
    }
}

/// Object bytes that fit on drives with these free bytes. A blob has at most one shard on each drive. So whatever the `j` roomiest drives
/// take, the others must hold all but `j` shards of each blob.
fn fitting_bytes(scheme: Scheme, mut rooms: Vec<u64>) -> u64 {
    rooms.sort_unstable_by(|a, b| b.cmp(a));
    let shard_bytes = (0..scheme.total()).map(|j| rooms.iter().skip(j).sum::<u64>() / (scheme.total() - j) as u64).min();
    shard_bytes.unwrap_or(0) * scheme.data() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    quickcheck::quickcheck! {
        fn as_much_fits_as_always_choosing_the_roomiest_drives_places(rooms: Vec<u8>) -> bool {
            let mut rooms: Vec<u64> = rooms.iter().take(rooms.len() % 7).copied().map(u64::from).collect();
            let (said, mut placed) = (fitting_bytes(Scheme::ReedSolomon { k: 2, m: 1 }, rooms.clone()), 0);
            while rooms.iter().filter(|room| **room > 0).count() >= 3 {
                rooms.sort_unstable();
                rooms.iter_mut().rev().take(3).for_each(|room| *room -= 1);
                placed += 2;
            }
            said == placed
        }
    }
}
