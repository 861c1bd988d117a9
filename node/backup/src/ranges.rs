//! Which keys each file of a backup holds, once partitions have split. The order of fields is a disk format.
//!
//! Always holds: a file's range is the one in its own rows. A child that was born after its parent's export has no file, and needs none.

use control::PartitionTable;
use metadata::split::{SplitPhase, SplitState};
use metadata::{Extent, Range};
use protocol::{GroupId, ROOT, wire};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

use super::Manifest;

/// The end of a manifest. The default stands for a store that never began a split, and is not stored.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BackupRanges {
    /// As of the end of the backup.
    pub table: PartitionTable,
    /// The files that do not speak for a whole lineage.
    files: BTreeMap<GroupId, FileRange>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct FileRange {
    lineage: GroupId,
    owned: Range,
    complete: Range,
}

impl BackupRanges {
    /// The positions of which the file of `group` lacks no row. They may include those of its descendants.
    pub fn complete(&self, group: GroupId) -> Range {
        self.files.get(&group).map_or(Range::WHOLE, |file| file.complete.clone())
    }

    /// Whether the files of `group` in both backups have the same keys.
    pub(crate) fn agree_on(&self, other: &BackupRanges, group: GroupId) -> bool {
        self.files.get(&group) == other.files.get(&group)
    }

    /// Enters a file whose rows have `state`, and returns what it speaks for.
    pub(crate) fn enter(&mut self, group: GroupId, lineage: GroupId, state: SplitState) -> Extent {
        let extent = state.ownership.extent();
        if extent.range != Range::WHOLE {
            self.files.insert(group, FileRange { lineage, owned: extent.range.clone(), complete: state.complete });
        }
        extent
    }

    /// Whether each key of all lineages is owned by exactly one file.
    pub(crate) fn leave_no_gap(&self, manifest: &Manifest) -> bool {
        let mut lineages = BTreeMap::<GroupId, Vec<Range>>::new();
        for group in manifest.groups.iter().map(|file| file.group).filter(|group| *group != ROOT) {
            let (lineage, owned) = self.files.get(&group).map_or((group, Range::WHOLE), |file| (file.lineage, file.owned.clone()));
            lineages.entry(lineage).or_default().push(owned);
        }
        let is_whole = |mut ranges: Vec<Range>| {
            ranges.sort_by(|one, other| one.low.cmp(&other.low));
            let are_adjacent = ranges.array_windows().all(|[one, next]| one.high.is_some() && one.high == next.low);
            are_adjacent && ranges[0].low.is_none() && ranges[ranges.len() - 1].high.is_none()
        };
        lineages.len() == manifest.bootstrap.partitions.len() && lineages.into_values().all(is_whole)
    }

    /// The content of the manifest's file.
    pub(crate) fn encode_after(&self, manifest: &Manifest) -> Vec<u8> {
        if *self == BackupRanges::default() { wire::encode(manifest) } else { wire::encode(&(manifest, self)) }
    }

    /// The inverse of [`BackupRanges::encode_after`].
    pub(crate) fn decode_after(plain: &[u8]) -> Result<(Manifest, BackupRanges), wire::Error> {
        wire::decode(plain).map(|manifest| (manifest, BackupRanges::default())).or_else(|_| wire::decode(plain))
    }
}

/// Fails if rows with `state` speak for no key: their range may not be theirs.
pub(crate) fn check_serving(state: &SplitState) -> Result<(), &'static str> {
    match state.phase {
        SplitPhase::Inactive { .. } => Err("its split has not ended"),
        _ if state.awaits_range => Err("it was recovered, and awaits its range of keys"),
        _ => Ok(()),
    }
}
