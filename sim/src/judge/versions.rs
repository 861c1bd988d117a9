//! Finds and names versions in the same way, whether their bucket is ranked or not.

use consensus::rows::MemoryRows;
use metadata::commands::Command;
use metadata::keys;
use metadata::replication::{ReplicationCommand, TaskResult};
use metadata::rows::decode;
use protocol::{BucketId, RankedId, Revision, Version, VersionId};

/// The row key and the version that `revision` made of `key`, if it is there.
pub(super) fn made_by(rows: &MemoryRows, bucket: BucketId, key: &str, revision: Revision) -> Option<(Vec<u8>, Version)> {
    let (all, mut found) = (keys::versions(bucket, key), None);
    rows.rows().scan(&all.start, &all.end, &mut |row, value| {
        found = decode::<Version>(row, value).ok().filter(|version| version.revision() == revision).map(|version| (row.to_vec(), version));
        found.is_none()
    });
    found
}

/// The row keys of the versions that a worker gives up by `command`, because a plain remote has left too many tries in doubt.
pub(super) fn given_up_by(command: &Command) -> Vec<Vec<u8>> {
    let Command::Replication(ReplicationCommand::Report { link, reports }) = command else { return Vec::new() };
    let is_in_doubt = |result: &TaskResult| matches!(result, TaskResult::Failed { reason, .. } if reason.contains("has confirmed none"));
    reports.iter().filter(|report| is_in_doubt(&report.result)).map(|report| report.place.object_row(link.bucket)).collect()
}

/// One form for the two that the id of a version from before the ranking has. No id means the null version.
pub(super) fn canonical(bucket: BucketId, id: Option<VersionId>) -> VersionId {
    match id {
        Some(VersionId::Numbered(revision)) => VersionId::Ranked(RankedId::of_revision(bucket, revision)),
        other => other.unwrap_or(VersionId::Null),
    }
}
