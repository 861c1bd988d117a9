//! Reads links, queues and the state of single versions.
//!
//! Always holds: a version is COMPLETED only if it has no task, and every link that took it has its remote's acknowledgement.

use protocol::{BucketId, Version};

use super::changes::{is_for_backfill, rule_for};
use super::links::find;
use super::messages::{Assignment, BATCH_MAX, FailedTask, LinkPage, LinkStatus, QueuedTask, VersionState};
use super::rows::{
    Link, LinkId, LinkRef, Outcome, PlacedVersion, Queue, Task, VersionPlace, first_keys, links_of, number_in, row_key, rules_of,
};
use super::status::ReplicationStatus;
use crate::format::keys;
use crate::format::rows::{Read, TaskCauses, decode, unreadable};
use crate::{Error, Extra, VersionSource};

/// Whether the version in `row` has a pending or failed task, or awaits one from a backfill. Then no lifecycle may expire it.
pub(crate) fn has_task(rows: &impl Read, bucket: BucketId, row: &[u8]) -> Result<bool, Error> {
    for link in links_of(rows, bucket)? {
        if matches!(state(rows, bucket, &link, &VersionPlace::of(row))?, VersionState::Pending | VersionState::Failed) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// What clients are told about a version.
pub(crate) fn status_of(
    rows: &impl Read,
    bucket: BucketId,
    key: &str,
    extra: &Extra,
    version: &Version,
) -> Result<Option<ReplicationStatus>, Error> {
    if extra.source() == VersionSource::Replication {
        return Ok(Some(ReplicationStatus::Replica));
    }
    let mut status = None;
    for link in links_of(rows, bucket)? {
        let place = VersionPlace::of(&keys::version(bucket, key, extra.ranked_id(bucket, version.revision())));
        status = status.max(match state(rows, bucket, &link, &place)? {
            VersionState::Excluded | VersionState::Replica => None,
            VersionState::Pending => Some(ReplicationStatus::Pending),
            VersionState::Failed | VersionState::Dropped => Some(ReplicationStatus::Failed),
            VersionState::Completed { .. } => Some(ReplicationStatus::Completed),
        });
    }
    Ok(status)
}

pub(super) fn state(rows: &impl Read, bucket: BucketId, link: &Link, place: &VersionPlace) -> Result<VersionState, Error> {
    if let Some(task) = link.task(rows, place)? {
        return Ok(if task.failure.is_some() { VersionState::Failed } else { VersionState::Pending });
    }
    Ok(match link.outcome(rows, place)? {
        Some(Outcome::Completed(remote_version)) => VersionState::Completed { remote_version },
        Some(Outcome::Dropped) => VersionState::Dropped,
        None if awaits_backfill(rows, bucket, link, place)? => VersionState::Pending,
        None => VersionState::Excluded,
    })
}

fn awaits_backfill(rows: &impl Read, bucket: BucketId, link: &Link, place: &VersionPlace) -> Result<bool, Error> {
    Ok(link.backfill.as_ref().is_some_and(|next| next <= place)
        && is_for_backfill(rows, link, &rules_of(rows, bucket)?, &PlacedVersion::read(rows, bucket, place.clone())?))
}

pub(crate) fn link_page(rows: &impl Read, first: BucketId, last: BucketId) -> Result<LinkPage, Error> {
    let mut left = row_key(keys::LINKS, first.0, &[])..keys::next(&row_key(keys::LINKS, last.max(first).0, &[]));
    let mut page = LinkPage { has_discarded: !first_keys(rows, &keys::family(keys::DISCARDED_LINKS), 1).is_empty(), ..LinkPage::default() };
    while let Some(row) = first_keys(rows, &left, 1).pop() {
        let bucket = BucketId(number_in(&row)?);
        if page.links.len() >= page_max() {
            page.next = Some(bucket);
            break;
        }
        for link in links_of(rows, bucket)? {
            page.links.push(link_status(rows, bucket, link)?);
        }
        left.start = keys::next(&row);
    }
    Ok(page)
}

fn link_status(rows: &impl Read, bucket: BucketId, link: Link) -> Result<LinkStatus, Error> {
    let first = |queue| tasks(rows, link.id, queue, 0, 1).map(|mut found| found.pop().map(|(_, task)| task));
    let (pending, failed) = (first(Queue::Pending)?, first(Queue::Failed)?);
    let (seen_through, seen_ms) = link.seen;
    let is_disabled = rules_of(rows, bucket)?.enabled(&link.remote).next().is_none();
    Ok(LinkStatus {
        bucket,
        remote: link.remote,
        id: link.id,
        paused: link.paused,
        is_disabled,
        is_backfilling: link.backfill.is_some(),
        pending: link.pending,
        failed: link.failed,
        sent: link.sent,
        oldest_ms: pending.as_ref().and_then(|task| task.written_ms.or((task.sequence <= seen_through).then_some(seen_ms))),
        problem: link.problem,
        first_pending: pending.map(|task| task.sequence),
        first_failed: failed.and_then(|task| Some((task.sequence, task.failure?.0))),
        sequence: link.sequence,
        backfilled_through: link.backfilled_through,
        retry_through: link.retry_through,
    })
}

pub(crate) fn queued_tasks(rows: &impl Read, link: LinkRef, queue: Queue, after: u64) -> Result<Vec<QueuedTask>, Error> {
    let entry = |(place, task): (VersionPlace, Task)| {
        Ok(QueuedTask { sequence: task.sequence, key: place.key()?, failure: task.failure.map(|(at_ms, _)| (place, at_ms)) })
    };
    tasks(rows, find(rows, link)?.id, queue, after, page_max())?.into_iter().map(entry).collect()
}

pub(crate) fn failed_tasks(rows: &impl Read, link: LinkRef, after: u64) -> Result<Vec<FailedTask>, Error> {
    let entry = |(place, task): (VersionPlace, Task)| {
        let PlacedVersion { key, extra, version, .. } = PlacedVersion::read(rows, link.bucket, place)?;
        let (failed_ms, reason) = task.failure.unwrap_or_default();
        Ok(FailedTask { key, version: extra.version_id(&version), sequence: task.sequence, failed_ms, reason })
    };
    tasks(rows, find(rows, link)?.id, Queue::Failed, after, page_max())?.into_iter().map(entry).collect()
}

/// Up to `max` tasks of a queue behind the position `after`.
fn tasks(rows: &impl Read, link: LinkId, queue: Queue, after: u64, max: usize) -> Result<Vec<(VersionPlace, Task)>, Error> {
    let mut places = Vec::new();
    rows.visit(&keys::next(&link.index_row(queue, after)), &link.rows(queue.index()).end, &mut |key, value| {
        places.push(decode(key, value));
        places.len() < max
    });
    let with_task = |place: Result<VersionPlace, Error>| {
        let place = place?;
        let row = link.row(queue.tasks(), &place);
        Ok((place, rows.row(&row)?.ok_or_else(|| unreadable(&row, "an indexed replication task is missing"))?))
    };
    places.into_iter().map(with_task).collect()
}

fn page_max() -> usize {
    runtime::shrinkable("replication-page", BATCH_MAX, 3)
}

/// A key's next version is handed out only after the one before has completed or failed.
pub(crate) fn assignment(rows: &impl Read, link: LinkRef, key: &str, retry: Option<VersionPlace>) -> Result<Option<Assignment>, Error> {
    let (bucket, link) = (link.bucket, find(rows, link)?);
    let pending = link.id.rows_of_key(keys::PENDING_TASKS, key);
    let (found, has_next) = match retry {
        Some(place) => (rows.row(&link.id.row(keys::FAILED_TASKS, &place))?.map(|task| (place, task)), false),
        None => match rows.last_in(&pending.start, &pending.end) {
            Some((row, value)) => (Some((VersionPlace::of(&row), decode(&row, &value)?)), rows.first_in(&pending.start, &row).is_some()),
            None => (None, false),
        },
    };
    let Some((place, task)) = found.filter(|_| link.paused.is_none()) else { return Ok(None) };
    let remote_version = match link.outcome(rows, &place)? {
        Some(Outcome::Completed(id)) => id,
        Some(Outcome::Dropped) | None => None,
    };
    let is_superseded = is_superseded(rows, &link, &place)?;
    let placed = PlacedVersion::read(rows, bucket, place)?;
    let class = rule_for(&link, &rules_of(rows, bucket)?, &placed, true).and_then(|rule| rule.class.clone());
    let PlacedVersion { place, key, extra, version, .. } = placed;
    let extra = crate::machine::naming::completed(rows, bucket, &key, &version, extra)?;
    let version = crate::machine::pieces::join(rows, &extra, version)?;
    Ok(Some(Assignment { place, task, version, extra, class, remote_version, is_superseded, has_next }))
}

pub(crate) fn is_due(rows: &impl Read, link: LinkRef, place: &VersionPlace) -> Result<bool, Error> {
    let link = find(rows, link)?;
    let needs_body = link.task(rows, place)?.is_some_and(|task| task.body_since.is_some());
    Ok(needs_body && link.paused.is_none() && !is_superseded(rows, &link, place)?)
}

pub(crate) fn task_causes(rows: &impl Read, link: LinkRef, place: &VersionPlace) -> Result<TaskCauses, Error> {
    Ok(find(rows, link)?.task(rows, place)?.map(|task| task.causes).unwrap_or_default())
}

/// Whether a plain link is already past a newer version of the key.
fn is_superseded(rows: &impl Read, link: &Link, place: &VersionPlace) -> Result<bool, Error> {
    let newest = link.id.rows_of_key(keys::OUTCOMES, &place.key()?).start;
    Ok(link.is_plain && rows.first_in(&newest, &link.id.row(keys::OUTCOMES, place)).is_some())
}
