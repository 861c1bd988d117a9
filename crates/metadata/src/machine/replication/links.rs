//! The life of a link: rules make and discard it, operators and recoveries pause it.
//!
//! Always holds: a discarded link's rows mean nothing from that command on, as no later link has its id. They are swept in bounded steps.

use std::collections::BTreeMap;

use consensus::RowsMut;
use protocol::BucketId;

use super::messages::{BATCH_MAX, LinkUpdate};
use super::rows::{Link, LinkId, LinkRef, PauseCause, VersionPlace, first_keys, links_of, number_in, row_key, rules_of, store_links};
use super::rules::{LINKS_MAX, RULES_MAX, ReplicationRule, ReplicationRules};
use crate::Error;
use crate::error::{malformed, stale};
use crate::format::keys;
use crate::format::rows::{Read, next_revision, write};
use crate::machine::{bucket, ranks};

/// Most bytes of a stored problem or reason.
const TEXT_BYTES_MAX: usize = 512;

/// Set the rules that later writes obey. A link that stays keeps its tasks, and backfills anew only if its rules changed.
pub(crate) fn set_rules(rows: &mut RowsMut<'_>, bucket: BucketId, attempt: u64, rules: &ReplicationRules) -> Result<(), Error> {
    let remotes: BTreeMap<&str, &ReplicationRule> = rules.rules.iter().map(|rule| (rule.remote.as_str(), rule)).collect();
    if rules.rules.len() > RULES_MAX || remotes.len() > LINKS_MAX {
        return Err(malformed("a bucket has at most 100 replication rules, for at most 4 remotes"));
    }
    let row = bucket::settable(rows, bucket, attempt)?;
    if !remotes.is_empty() && ranks::of(rows, bucket)?.is_none() {
        return Err(malformed("only a ranked bucket can be replicated"));
    }
    bucket::store(rows, bucket, &row);
    if remotes.is_empty() {
        return forget(rows, bucket);
    }
    let (former_rules, mut former, mut links) = (rules_of(rows, bucket)?, links_of(rows, bucket)?, Vec::new());
    for (remote, &ReplicationRule { is_plain, .. }) in remotes {
        let kept = former.iter().position(|link| link.remote == remote && link.is_plain == is_plain);
        let mut link = match kept {
            Some(index) => former.remove(index),
            None => Link { id: LinkId(next_revision(rows)?.0), remote: remote.to_owned(), is_plain, ..Link::default() },
        };
        if !rules.enabled(remote).eq(former_rules.enabled(remote)) {
            let has_notes = link.has_notes(rows);
            link.backfill = rules.enabled(remote).any(|rule| rule.existing_objects || has_notes).then(VersionPlace::default);
        }
        links.push(link);
    }
    discard(rows, &former);
    write(rows, &row_key(keys::REPLICATION_RULES, bucket.0, &[]), rules);
    store_links(rows, bucket, &links);
    Ok(())
}

/// The bucket has no rules and no links any more.
pub(crate) fn forget(rows: &mut RowsMut<'_>, bucket: BucketId) -> Result<(), Error> {
    let links = links_of(rows, bucket)?;
    if !links.is_empty() {
        discard(rows, &links);
        rows.remove(&row_key(keys::LINKS, bucket.0, &[]));
        rows.remove(&row_key(keys::REPLICATION_RULES, bucket.0, &[]));
    }
    Ok(())
}

fn discard(rows: &mut RowsMut<'_>, links: &[Link]) {
    for link in links {
        write(rows, &row_key(keys::DISCARDED_LINKS, link.id.0, &[]), &());
    }
}

/// Remove a batch of each family of the first discarded link, or the link itself once it has no rows.
pub(crate) fn sweep(rows: &mut RowsMut<'_>) -> Result<(), Error> {
    let Some(discarded) = first_keys(rows, &keys::family(keys::DISCARDED_LINKS), 1).pop() else { return Ok(()) };
    let id = LinkId(number_in(&discarded)?);
    let families = [
        keys::PENDING_TASKS,
        keys::PENDING_INDEX,
        keys::FAILED_TASKS,
        keys::FAILED_INDEX,
        keys::OUTCOMES,
        keys::LINK_NOTES,
        keys::LINK_REMOVALS,
    ];
    let mut doomed =
        families.map(|family| first_keys(rows, &id.rows(family), runtime::shrinkable("replication-sweep", BATCH_MAX, 2))).concat();
    if doomed.is_empty() {
        doomed.push(discarded);
    }
    for row in doomed {
        rows.remove(&row);
    }
    Ok(())
}

pub(crate) fn set_paused(rows: &mut RowsMut<'_>, bucket: BucketId, remote: &str, is_paused: bool) -> Result<(), Error> {
    let id = named(rows, bucket, remote)?.id;
    edit(rows, LinkRef { bucket, id }, |_, link| {
        link.problem = None;
        if is_paused {
            link.paused.get_or_insert(PauseCause::Operator);
        } else {
            link.paused = None;
            link.retry_through = link.next_sequence();
        }
        Ok(())
    })
}

/// The rows may be older than what was sent. Their tasks would put old versions over new ones, or bring back what a remote has removed.
pub(crate) fn pause_after_recovery(rows: &mut RowsMut<'_>) -> Result<(), Error> {
    let mut left = keys::family(keys::LINKS);
    while let Some(row) = first_keys(rows, &left, 1).pop() {
        let bucket = BucketId(number_in(&row)?);
        let mut links = links_of(rows, bucket)?;
        links.iter_mut().for_each(|link| link.paused = Some(PauseCause::Recovery));
        links.iter_mut().filter(|link| link.is_plain).for_each(Link::begin_era);
        store_links(rows, bucket, &links);
        left.start = keys::successor(&row);
    }
    Ok(())
}

pub(crate) fn update(rows: &mut RowsMut<'_>, link: LinkRef, update: LinkUpdate) -> Result<(), Error> {
    edit(rows, link, |_, link| {
        match update {
            LinkUpdate::Problem(problem) => link.problem = problem.as_deref().map(shortened),
            LinkUpdate::SeenAt(now_ms) => link.seen = (link.sequence, now_ms),
        }
        Ok(())
    })
}

/// Apply `change` to a link and store it.
pub(super) fn edit<T>(
    rows: &mut RowsMut<'_>,
    LinkRef { bucket, id }: LinkRef,
    change: impl FnOnce(&mut RowsMut<'_>, &mut Link) -> Result<T, Error>,
) -> Result<T, Error> {
    let mut links = links_of(rows, bucket)?;
    let Some(link) = links.iter_mut().find(|link| link.id == id) else { return stale() };
    let done = change(rows, link)?;
    store_links(rows, bucket, &links);
    Ok(done)
}

pub(super) fn find(rows: &impl Read, LinkRef { bucket, id }: LinkRef) -> Result<Link, Error> {
    links_of(rows, bucket)?.into_iter().find(|link| link.id == id).ok_or(Error::StaleAttempt)
}

pub(super) fn named(rows: &impl Read, bucket: BucketId, remote: &str) -> Result<Link, Error> {
    let found = links_of(rows, bucket)?.into_iter().find(|link| link.remote == remote);
    found.ok_or_else(|| malformed("no replication rule of the bucket names this remote"))
}

pub(super) fn check_batch<T>(batch: &[T]) -> Result<(), Error> {
    if batch.len() > BATCH_MAX { Err(malformed("a batch has at most 256 versions")) } else { Ok(()) }
}

pub(super) fn shortened(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned()
}
