//! Checks that no volume is removed while a version or an unfinished upload has a blob in it.

use super::logs::Logs;
use super::usage::scan;
use crate::root::ask;
use crate::violation::Violation;
use consensus::rows::MemoryRows;
use control::commands::{Query, Reply};
use metadata::keys;
use metadata::rows::{PartRow, UploadRow};
use protocol::{Body, VolumeId};
use std::collections::BTreeSet;

/// The volumes that the root group has removed, rather than never known.
pub(super) fn removed(root: &MemoryRows) -> BTreeSet<VolumeId> {
    let Ok(Reply::RemovedVolumes(ranges)) = ask(root, &Query::RemovedVolumes { after: VolumeId(0) }) else { return BTreeSet::new() };
    ranges.into_iter().flat_map(|(first, last)| first.0..=last.0).map(VolumeId).collect()
}

/// The volumes in which a version or an unfinished upload has a blob.
pub(super) fn referenced(logs: &Logs) -> BTreeSet<VolumeId> {
    let mut found: BTreeSet<VolumeId> = logs.living().flat_map(|(.., version)| &version.blobs).map(|blob| blob.volume).collect();
    for shadow in logs.partitions() {
        let uploads = scan::<UploadRow>(shadow.rows(), keys::family(keys::UPLOADS));
        for (.., begun) in
            uploads.filter(|(row, _, begun)| keys::bucket_in(row).is_some_and(|bucket| shadow.owns(bucket, &begun.upload.key)))
        {
            for (.., row) in scan::<PartRow>(shadow.rows(), keys::parts(begun.upload.id, 0)) {
                if let Body::Blobs(blobs) = &row.part.body {
                    found.extend(blobs.iter().map(|blob| blob.volume));
                }
            }
        }
    }
    found
}

/// Judges the removals that are not in `seen`, and adds them to it.
pub(super) fn judge(logs: &Logs, seen: &mut BTreeSet<VolumeId>) -> Vec<Violation> {
    let mut new = removed(logs.root().rows());
    new.retain(|volume| seen.insert(*volume));
    if new.is_empty() {
        return Vec::new();
    }
    let text = |volume: &VolumeId| format!("I1: volume {volume} was removed, and a version or an upload has a blob in it");
    new.intersection(&referenced(logs)).map(|volume| Violation::new("removed-while-referenced", text(volume))).collect()
}
