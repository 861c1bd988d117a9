//! Event notifications in a partition: the rules of buckets, and the events that commands queue by them.
//!
//! Always holds: **No event without its change, and no change without its event.** One command makes both, by this partition's own row of
//! rules. A command that is refused or makes no revision queues nothing. Only a full queue loses an event, and counts it.
//!
//! A bucket with rules refuses a change that brings no [`Origin`]. So commands for other buckets carry none, and no gateway's cache decides
//! what an event says.

mod event;
pub(crate) mod queue;
mod rules;

pub use event::{Event, EventKind, Origin};
pub use queue::{Backlog, QueueSize};
pub use rules::{EventRule, EventRules, KeyEnd, RULES_MAX};

use consensus::RowsMut;
use protocol::{BucketId, Revision, VersionId, Versioning};

use crate::error::malformed;
use crate::format::command_versions::VERSION_3;
use crate::format::keys;
use crate::format::rows::{Read, write};
use crate::machine::{bucket, naming, versions};
use crate::{Error, ExpiredItem, ExpiryTarget};

/// What a command did to a key.
struct Change<'a> {
    bucket: BucketId,
    key: &'a str,
    kind: EventKind,
    version: Option<VersionId>,
    revision: Revision,
    /// The foreign id of a version that the command has removed.
    removed_as: Option<String>,
}

/// Set the rules that later commands obey. Events that are already queued stay.
pub(crate) fn set_rules(rows: &mut RowsMut<'_>, bucket: BucketId, attempt: u64, rules: &EventRules) -> Result<(), Error> {
    if rules.rules.len() > RULES_MAX {
        return Err(malformed("a bucket has at most 100 event rules"));
    }
    let row = bucket::settable(rows, bucket, attempt)?;
    bucket::store(rows, bucket, &row);
    if rules.rules.is_empty() {
        forget_rules(rows, bucket);
    } else {
        write(rows, &keys::event_rules(bucket), rules);
    }
    Ok(())
}

/// The bucket has no rules any more.
pub(crate) fn forget_rules(rows: &mut RowsMut<'_>, bucket: BucketId) {
    let key = keys::event_rules(bucket);
    if rows.get(&key).is_some() {
        rows.remove(&key);
    }
}

/// Run `command` on `key` and queue its event. `describe` gives the kind, and the version; `None` is the newest.
pub(crate) fn noting<T>(
    rows: &mut RowsMut<'_>,
    subject: (BucketId, &str, Option<&Origin>),
    command: impl FnOnce(&mut RowsMut<'_>) -> Result<T, Error>,
    describe: impl FnOnce(&T) -> (EventKind, Option<VersionId>),
) -> Result<T, Error> {
    noting_removal(rows, subject, None, command, describe)
}

/// [`noting`] for a command that may remove the version `doomed`.
pub(crate) fn noting_removal<T>(
    rows: &mut RowsMut<'_>,
    (bucket, key, origin): (BucketId, &str, Option<&Origin>),
    doomed: Option<VersionId>,
    command: impl FnOnce(&mut RowsMut<'_>) -> Result<T, Error>,
    describe: impl FnOnce(&T) -> (EventKind, Option<VersionId>),
) -> Result<T, Error> {
    let Some(rules) = rules_of(rows, bucket)? else { return command(rows) };
    let origin = origin.ok_or(Error::NeedsOrigin)?;
    let before = rows.counters()?.revision;
    let removed_as = doomed.map_or(Ok(None), |id| versions::foreign_of(rows, bucket, key, id))?;
    let done = command(rows)?;
    let revision = rows.counters()?.revision;
    if revision > before {
        let (kind, version) = describe(&done);
        note(rows, &rules, origin, Change { bucket, key, kind: origin.kind.unwrap_or(kind), version, revision, removed_as })?;
    }
    Ok(done)
}

/// Queue the event of what a lifecycle has just done, at `now_ms` of cluster time. `removed_as` is the foreign id of a removed version.
pub(crate) fn note_expired(
    rows: &mut RowsMut<'_>,
    rules: &EventRules,
    bucket: BucketId,
    item: &ExpiredItem,
    removed_as: Option<String>,
    now_ms: u64,
) -> Result<(), Error> {
    let (kind, version) = match item.what {
        ExpiryTarget::Current(_) if item.marker.is_some() => (EventKind::ExpiredBehindMarker, item.marker),
        ExpiryTarget::Current(_) => (EventKind::Expired, None),
        ExpiryTarget::Version(_, id) => (EventKind::Expired, Some(id)),
        ExpiryTarget::Transition(_, id, class) => (EventKind::Transitioned(class), Some(id)),
        ExpiryTarget::Upload(_) => return Ok(()),
    };
    let origin = Origin { time_ms: now_ms, ..Origin::default() };
    note(rows, rules, &origin, Change { bucket, key: &item.key, kind, version, revision: item.revision, removed_as })
}

/// The bucket's rules, if it has any.
pub(crate) fn rules_of(rows: &RowsMut<'_>, bucket: BucketId) -> Result<Option<EventRules>, Error> {
    if rows.version() < VERSION_3 { Ok(None) } else { rows.row(&keys::event_rules(bucket)) }
}

fn note(rows: &mut RowsMut<'_>, rules: &EventRules, origin: &Origin, change: Change<'_>) -> Result<(), Error> {
    let Change { bucket, key, kind, version, revision, removed_as } = change;
    let Some(rule) = rules.rules.iter().find(|rule| rule.matches(kind, key)) else { return Ok(()) };
    let found = if kind.is_removal() { None } else { versions::chosen(rows, bucket, key, version)? };
    let foreign_id = match (&found, version) {
        (Some((extra, _)), _) => naming::foreign(rows, bucket, key, extra)?,
        (None, Some(id)) if kind == EventKind::DeletedBehindMarker => versions::foreign_of(rows, bucket, key, id)?,
        (None, _) => removed_as,
    };
    let is_versioned = bucket::find(rows, bucket)?.is_some_and(|row| row.versioning != Versioning::Unversioned);
    let event = Event {
        revision,
        kind,
        rule: rule.id.clone(),
        bucket,
        bucket_name: rules.bucket_name.clone(),
        key: key.to_owned(),
        version: found.as_ref().map(|(extra, found)| extra.version_id(found)).or(version).filter(|_| is_versioned),
        object: found.and_then(|(_, found)| found.record()).map(|record| (record.bytes, record.etag)),
        origin: origin.clone(),
    };
    queue::push(rows, &rule.target, &event, &foreign_id)
}
