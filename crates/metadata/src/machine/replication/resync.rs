//! Versions that an operator names: their states for `verify`, and new tasks for `resync`.

use consensus::RowsMut;
use protocol::{BucketId, VersionId};

use super::changes::{hides_sent_version, is_for_backfill, may_send_body, queue, rule_for};
use super::links::{check_batch, edit, named};
use super::messages::VersionState;
use super::notes::RemovedVersion;
use super::queries::state;
use super::rows::{LinkRef, Outcome, PlacedVersion, VersionPlace, rules_of};
use crate::format::keys;
use crate::format::rows::Read;
use crate::machine::versions;
use crate::{Error, VersionSource};

pub(crate) fn version_states(
    rows: &impl Read,
    bucket: BucketId,
    remote: &str,
    versions: &[(String, VersionId)],
) -> Result<Vec<VersionState>, Error> {
    check_batch(versions)?;
    let (link, rules) = (named(rows, bucket, remote)?, rules_of(rows, bucket)?);
    let state_of = |(key, id): &(String, VersionId)| {
        let Some(version) = chosen(rows, bucket, key, *id)? else { return Ok(VersionState::Excluded) };
        let is_replica = version.extra.source() == VersionSource::Replication && rule_for(&link, &rules, &version, true).is_some();
        let is_ahead = link.backfill.as_ref().is_some_and(|next| *next <= version.place);
        Ok(match state(rows, bucket, &link, &version.place)? {
            VersionState::Excluded | VersionState::Dropped if is_replica => VersionState::Replica,
            // The backfill passed it while it was covered, and the newer version was deleted since.
            VersionState::Excluded if link.is_plain && is_for_backfill(rows, &link, &rules, &version) => VersionState::Dropped,
            VersionState::Excluded if is_ahead && hides_sent_version(rows, &link, &rules, &version) => VersionState::Pending,
            state => state,
        })
    };
    versions.iter().map(state_of).collect()
}

/// Send the named versions, whatever became of them before. Returns how many have a task now.
pub(crate) fn enqueue(
    rows: &mut RowsMut<'_>,
    bucket: BucketId,
    remote: &str,
    versions: &[(String, VersionId)],
    with_replicas: bool,
) -> Result<u64, Error> {
    check_batch(versions)?;
    let (id, rules) = (named(rows, bucket, remote)?.id, rules_of(rows, bucket)?);
    edit(rows, LinkRef { bucket, id }, |rows, link| {
        let mut queued = 0;
        for (key, id) in versions {
            let Some(version) = chosen(rows, bucket, key, *id)? else { continue };
            if rule_for(link, &rules, &version, with_replicas).is_some() && may_send_body(rows, link, &version) {
                queue(rows, link, &version, true)?;
                link.note_cause(rows, &version.place, |causes| &mut causes.resync)?;
                queued += 1;
            }
        }
        Ok(queued)
    })
}

/// Send only the tags and locks of the named versions. Returns how many have a task now.
pub(crate) fn enqueue_changes(
    rows: &mut RowsMut<'_>,
    bucket: BucketId,
    remote: &str,
    versions: &[(String, VersionId)],
) -> Result<u64, Error> {
    check_batch(versions)?;
    let (id, rules) = (named(rows, bucket, remote)?.id, rules_of(rows, bucket)?);
    edit(rows, LinkRef { bucket, id }, |rows, link| {
        let mut queued = 0;
        for (key, id) in versions {
            let Some(version) = chosen(rows, bucket, key, *id)? else { continue };
            let has_address = !link.is_plain || matches!(link.outcome(rows, &version.place)?, Some(Outcome::Completed(_)));
            if has_address && version.tags().is_some() && rules.covers(remote, key) {
                queue(rows, link, &version, false)?;
                link.note_cause(rows, &version.place, |causes| &mut causes.resync)?;
                queued += 1;
            }
        }
        Ok(queued)
    })
}

pub(crate) fn removed_over(
    rows: &impl Read,
    bucket: BucketId,
    remote: &str,
    key: &str,
    id: VersionId,
) -> Result<Vec<RemovedVersion>, Error> {
    let Some(version) = chosen(rows, bucket, key, id)? else { return Ok(Vec::new()) };
    Ok(named(rows, bucket, remote)?.note(rows, &version.place)?.removed)
}

pub(crate) fn was_removed(rows: &impl Read, bucket: BucketId, remote: &str, key: &str, id: Option<&str>) -> Result<bool, Error> {
    named(rows, bucket, remote)?.was_removed(rows, key, id)
}

/// The version of that id, if it exists.
fn chosen(rows: &impl Read, bucket: BucketId, key: &str, id: VersionId) -> Result<Option<PlacedVersion>, Error> {
    Ok(versions::chosen(rows, bucket, key, Some(id))?.map(|(extra, version)| {
        let place = VersionPlace::of(&keys::version(bucket, key, extra.ranked_id(bucket, version.revision())));
        PlacedVersion { bucket, place, key: key.to_owned(), extra, version }
    }))
}
