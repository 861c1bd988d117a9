//! What makes tasks: writes, changes of tags and locks, and the backfill.
//!
//! Always holds:
//! - **No loops.** Only a resync sends a replica, and what a worker writes makes no task.
//! - **Nothing comes back.** A change to a replica or to a completed version sends no body. So it cannot restore what the remote removed.
//! - **No old over new.** On a plain link only the current version gets a task that sends its body.

use consensus::RowsMut;
use protocol::{BucketId, Version};

use super::links::edit;
use super::messages::BATCH_MAX;
use super::rows::{ERA_SHIFT, Link, LinkRef, Outcome, PlacedVersion, Task, VersionPlace, first_keys, links_of, rules_of, store_links};
use super::rules::{ReplicationRule, ReplicationRules};
use crate::format::command_versions::VERSION_6;
use crate::format::keys;
use crate::format::rows::Read;
use crate::{Error, VersionSource};

/// What a command did to a version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum VersionChange {
    Added,
    /// A client or an import changed its tags or lock.
    Amended {
        has_new_tags: bool,
    },
    Removed,
}

/// Update the tasks of the version whose `row` was just written or removed. It refuses nothing.
pub(crate) fn note(rows: &mut RowsMut<'_>, bucket: BucketId, row: &[u8], change: VersionChange) -> Result<(), Error> {
    let mut links = links_of(rows, bucket)?;
    if links.is_empty() {
        return Ok(());
    }
    let place = VersionPlace::of(row);
    if change == VersionChange::Removed {
        for link in &mut links {
            link.remove(rows, &place)?;
            link.note_removal(rows, bucket, &place)?;
            if link.outcome(rows, &place)?.is_some() {
                rows.remove(&link.id.row(keys::OUTCOMES, &place));
            }
        }
    } else {
        let (rules, version) = (rules_of(rows, bucket)?, PlacedVersion::read(rows, bucket, place)?);
        for link in &mut links {
            if change == VersionChange::Added {
                note_added(rows, link, &rules, &version);
            } else {
                note_amended(rows, link, &rules, &version)?;
            }
            if matches!(change, VersionChange::Amended { has_new_tags: true }) {
                link.note_cause(rows, &version.place, |causes| &mut causes.tags)?;
            }
        }
    }
    store_links(rows, bucket, &links);
    Ok(())
}

fn note_added(rows: &mut RowsMut<'_>, link: &mut Link, rules: &ReplicationRules, version: &PlacedVersion) {
    if rule_for(link, rules, version, false).is_none() {
        return;
    }
    // A client's write is the current version and has the present time. An imported one need not.
    let is_imported = version.extra.source() == VersionSource::Import;
    if is_imported && !may_send_body(rows, link, version) {
        return link.set_outcome(rows, &version.place, &Outcome::Dropped);
    }
    let (change, (bytes, modified_ms)) = (link.next_sequence(), size_and_time(&version.version));
    let written_ms = (!is_imported).then_some(modified_ms);
    link.insert(rows, &version.place, &Task { sequence: change, change, body_since: Some(change), bytes, written_ms, ..Task::default() });
}

fn note_amended(rows: &mut RowsMut<'_>, link: &mut Link, rules: &ReplicationRules, version: &PlacedVersion) -> Result<(), Error> {
    let is_replica = version.extra.source() == VersionSource::Replication;
    let outcome = link.outcome(rows, &version.place)?;
    let is_at_remote = matches!(outcome, Some(Outcome::Completed(_))) || (is_replica && !link.is_plain);
    if (is_at_remote && sends_changes(link, rules, version)) || link.task(rows, &version.place)?.is_some() {
        return queue(rows, link, version, false);
    }
    if is_at_remote && (!is_replica || rules.rules.iter().any(|rule| rule.remote == link.remote && rule.replica_modifications)) {
        link.change_note(rows, &version.place, |note| note.has_missed_change = true)?;
    }
    let is_selected_by_tags = rule_for(link, rules, version, false).is_some_and(|rule| !rule.tags.is_empty());
    if outcome.is_none() && is_selected_by_tags && version.is_current(rows) {
        queue(rows, link, version, true)?;
    }
    Ok(())
}

/// Tags have no say here: the change may be the removal of the tag that selected the version.
fn sends_changes(link: &Link, rules: &ReplicationRules, version: &PlacedVersion) -> bool {
    let is_replica = version.extra.source() == VersionSource::Replication;
    rules.covering(&link.remote, &version.key).any(|rule| rule.replica_modifications || !is_replica)
}

/// Give tasks to the next existing versions that the link has never dealt with, and to those whose last change it has missed.
pub(crate) fn backfill(rows: &mut RowsMut<'_>, link: LinkRef, rows_max: u32) -> Result<(), Error> {
    let (bucket, rules) = (link.bucket, rules_of(rows, link.bucket)?);
    edit(rows, link, |rows, link| {
        let Some(from) = &link.backfill else { return Ok(()) };
        let mut left = from.object_row(bucket)..keys::prefixed(keys::OBJECTS, bucket, "").end;
        for row in first_keys(rows, &left, (rows_max as usize).clamp(1, BATCH_MAX)) {
            let version = PlacedVersion::read(rows, bucket, VersionPlace::of(&row))?;
            let is_wanted = is_for_backfill(rows, link, &rules, &version)
                || (rows.version() >= VERSION_6 && hides_sent_version(rows, link, &rules, &version));
            if is_wanted && link.task(rows, &version.place)?.is_none() && link.outcome(rows, &version.place)?.is_none() {
                queue(rows, link, &version, true)?;
            }
            if link.note(rows, &version.place)?.has_missed_change && sends_changes(link, &rules, &version) {
                link.change_note(rows, &version.place, |note| note.has_missed_change = false)?;
                queue(rows, link, &version, false)?;
            }
            left.start = keys::next(&row);
        }
        link.backfill = first_keys(rows, &left, 1).pop().map(|row| VersionPlace::of(&row));
        link.backfilled_through = link.sequence;
        // Like the tasks that came back with a recovery, those of a backfill do not know what the remote has got since.
        if link.backfill.is_none() && link.sequence >> ERA_SHIFT > 0 && rows.version() >= VERSION_6 {
            link.begin_era();
        }
        Ok(())
    })
}

/// Whether it is a current marker that the rules backfill, over a version that this link has dealt with.
pub(super) fn hides_sent_version(rows: &impl Read, link: &Link, rules: &ReplicationRules, version: &PlacedVersion) -> bool {
    version.tags().is_none()
        && rule_for(link, rules, version, false).is_some_and(|rule| rule.existing_objects)
        && version.is_current(rows)
        && !first_keys(rows, &link.id.rows_of_key(keys::OUTCOMES, &version.key), 1).is_empty()
}

/// A plain remote gets no old marker but for [`hides_sent_version`]: what it would hide there did not come from this link.
pub(super) fn is_for_backfill(rows: &impl Read, link: &Link, rules: &ReplicationRules, version: &PlacedVersion) -> bool {
    rule_for(link, rules, version, false).is_some_and(|rule| rule.existing_objects)
        && may_send_body(rows, link, version)
        && (version.tags().is_some() || !link.is_plain)
}

/// The rule that sends the version. None sends a lifecycle's marker: each side has its own lifecycle.
pub(super) fn rule_for<'a>(
    link: &Link,
    rules: &'a ReplicationRules,
    version: &PlacedVersion,
    with_replicas: bool,
) -> Option<&'a ReplicationRule> {
    match version.extra.source() {
        VersionSource::Expiry => None,
        VersionSource::Replication if !with_replicas => None,
        _ => rules.matching(&link.remote, &version.key, version.tags()),
    }
}

pub(super) fn may_send_body(rows: &impl Read, link: &Link, version: &PlacedVersion) -> bool {
    !link.is_plain || version.is_current(rows)
}

/// Give the version a pending task with a new change. One that is pending keeps its position.
pub(super) fn queue(rows: &mut RowsMut<'_>, link: &mut Link, version: &PlacedVersion, with_body: bool) -> Result<(), Error> {
    let change = link.next_sequence();
    let mut task = match link.remove(rows, &version.place)? {
        Some(pending @ Task { failure: None, .. }) => Task { change, ..pending },
        Some(failed) => {
            // It no longer counts as failed, so a wait that began before must not take it for a later write.
            link.backfilled_through = change;
            Task { sequence: change, change, failure: None, written_ms: None, ..failed }
        }
        None => Task { sequence: change, change, ..Task::default() },
    };
    if with_body {
        task.body_since.get_or_insert(change);
        task.bytes = size_and_time(&version.version).0;
    }
    link.insert(rows, &version.place, &task);
    Ok(())
}

fn size_and_time(version: &Version) -> (u64, u64) {
    match version {
        Version::Object(record) => (record.bytes, record.modified_ms),
        Version::Marker(marker) => (0, marker.modified_ms),
    }
}
