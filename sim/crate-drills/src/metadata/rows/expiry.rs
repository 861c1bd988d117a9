//! Marks of ages and lifecycle walks. Each step must remove exactly what `docs/internals/time-and-expiry.md` calls due among the rows that it passes.

use super::host::soon;
use super::model::{Model, StoredVersion, must};
use crate::{Verdict, demand, same};
use metadata::events::{EventKind, Origin};
use metadata::{Cursor, Error, ExpiredItem, ExpiryTarget, keys};
use protocol::lifecycle::{DAY_MS, Expiration, Filter, Rule};
use protocol::{GroupId, Record, Revision, VersionId};

/// Most rows that one step may look at.
const STEP_ROWS_MAX: usize = 256;

struct Row {
    at: Vec<u8>,
    key: String,
    what: ExpiryTarget,
    is_due: bool,
}

/// Markers and uploads have neither tags nor a size.
pub(super) fn selects(filter: &Filter, key: &str, object: Option<&Record>) -> bool {
    key.starts_with(filter.prefix.as_deref().unwrap_or_default())
        && filter.tags.iter().all(|tag| object.is_some_and(|object| object.tags.contains(tag)))
        && filter.larger_than.is_none_or(|bytes| object.is_some_and(|object| object.bytes > bytes))
        && filter.smaller_than.is_none_or(|bytes| object.is_some_and(|object| object.bytes < bytes))
}

impl Model {
    /// Mark the present revision. An earlier mark may arrive again afterwards.
    pub(super) async fn mark(&mut self, group: GroupId) -> Verdict {
        let (revision, now_ms) = (must("listing lifecycles", self.walks.lifecycles(group, None, soon()).await)?.1, self.draw.now_ms);
        same("the revision to mark", revision, self.host.revision(group))?;
        let marks = self.marks.entry(group).or_default();
        if marks.last().is_none_or(|(last, _)| *last < revision) {
            marks.push((revision, now_ms));
        }
        for (revision, at_ms) in [(revision, now_ms), self.draw.one(marks)] {
            must("a mark", self.walks.mark_age(group, revision, at_ms, soon()).await)?;
        }
        Ok(())
    }

    /// Whether so many days, and the rest of the last one, have passed since the first mark that covers `revision`.
    pub(super) fn is_old(&self, group: GroupId, revision: Revision, days: u32) -> bool {
        let mark = self.marks.get(&group).into_iter().flatten().find(|(marked, _)| *marked >= revision);
        mark.is_some_and(|(_, made_ms)| (made_ms + u64::from(days) * DAY_MS).next_multiple_of(DAY_MS) <= self.draw.now_ms)
    }

    fn is_due(&self, group: GroupId, rule: &Rule, versions: &[StoredVersion], nth: usize) -> bool {
        let (stored, now_ms) = (&versions[nth], self.draw.now_ms);
        let is_over = match rule.expiration {
            Some(Expiration::Days(days)) => self.is_old(group, stored.version.revision(), days),
            Some(Expiration::At(at_ms)) => at_ms <= now_ms,
            Some(Expiration::Markers(are_removed)) => are_removed && stored.record().is_none(),
            None => false,
        };
        if nth == 0 {
            return is_over && (stored.record().is_some() || versions.len() == 1);
        }
        !stored.is_locked(now_ms)
            && rule.noncurrent.is_some_and(|noncurrent| {
                let newer = versions[1..nth].iter().filter_map(StoredVersion::record).take(noncurrent.newer as usize).count();
                newer == noncurrent.newer as usize && self.is_old(group, versions[nth - 1].version.revision(), noncurrent.days)
            })
    }

    /// The bucket's rows in a partition from `from` on, in the order of a walk.
    fn rows(&self, group: GroupId, from: &[u8]) -> Vec<Row> {
        let (bucket, mut rows) = (&self.bucket, Vec::new());
        let rules = || bucket.lifecycle.1.rules.iter().filter(|rule| rule.enabled);
        for (key, versions) in bucket.keys.iter().filter(|(key, _)| bucket.group(key) == group) {
            for (nth, stored) in versions.iter().enumerate() {
                let (revision, object) = (stored.version.revision(), stored.record());
                let what = if nth == 0 && object.is_some() {
                    ExpiryTarget::Current(revision)
                } else {
                    ExpiryTarget::Version(revision, stored.version.id())
                };
                let is_due = rules().any(|rule| selects(&rule.filter, key, object) && self.is_due(group, rule, versions, nth));
                let (what, is_due) = match self.next_class(group, key, versions, nth) {
                    Some(class) if !is_due => (ExpiryTarget::Transition(revision, stored.version.id(), class), true),
                    _ => (what, is_due),
                };
                rows.push(Row { at: keys::object(bucket.at.id, key, revision), key: key.clone(), what, is_due });
            }
        }
        for ((key, id), begun) in bucket.uploads.iter().filter(|((key, _), _)| bucket.group(key) == group) {
            let is_due = rules().any(|rule| {
                selects(&rule.filter, key, None) && rule.abort_days.is_some_and(|days| self.is_old(group, begun.revision, days))
            });
            rows.push(Row { at: keys::upload(bucket.at.id, key, *id), key: key.clone(), what: ExpiryTarget::Upload(*id), is_due });
        }
        rows.retain(|row| row.at.as_slice() >= from);
        rows
    }

    /// Walk to the end of the bucket, at times from a drawn row on.
    pub(super) async fn expire(&mut self, group: GroupId) -> Verdict {
        let (id, now_ms, (attempt, lifecycle)) = (self.bucket.at.id, self.draw.now_ms, &self.bucket.lifecycle);
        let (listed, _) = must("listing lifecycles", self.walks.lifecycles(group, None, soon()).await)?;
        let cursor = listed.into_iter().find(|(bucket, _)| *bucket == id).map(|(_, cursor)| cursor);
        let start = (!lifecycle.rules.is_empty()).then_some((*attempt, true));
        same(
            "the attempt of a walk, and whether it is at its start",
            cursor.as_ref().map(|cursor| (cursor.attempt, cursor.at.is_empty())),
            start,
        )?;
        let Some(mut cursor) = cursor else {
            return self.is_stale(group, "without a lifecycle", Cursor::default(), Vec::new(), now_ms).await;
        };
        self.is_stale(group, "of an earlier lifecycle", Cursor { attempt: cursor.attempt - 1, ..cursor.clone() }, Vec::new(), now_ms)
            .await?;
        if let Some((_, marked_ms)) = self.marks.get(&group).and_then(|marks| marks.last()) {
            self.is_stale(group, "from before the last mark", cursor.clone(), Vec::new(), marked_ms - 1).await?;
        }
        let (walk, mut rows) = (cursor.walk, self.rows(group, &[]));
        let mut at = if !rows.is_empty() && self.draw.chance(0.3) { rows.swap_remove(self.draw.below(rows.len())).at } else { Vec::new() };
        for _ in 0..50 {
            let rows = self.rows(group, &at);
            let ahead = must("looking ahead", self.walks.ahead(group, id, at.clone(), now_ms, soon()).await)?;
            let first = rows.iter().find(|row| row.is_due).filter(|row| ahead.end || row.at <= ahead.at);
            same(&format!("the first row that is due at {now_ms}"), ahead.due.then_some(&ahead.at), first.map(|row| &row.at))?;
            if self.draw.chance(0.7) {
                at = ahead.at;
            }
            let step = must(
                "a step of a walk",
                self.walks.expire(crate::deletion_token(), group, id, cursor.clone(), at.clone(), now_ms, soon()).await,
            )?;
            let has_ended = step.cursor.walk == walk + 1;
            let passed: Vec<&Row> = rows.iter().filter(|row| row.at >= at && (has_ended || row.at < step.cursor.at)).collect();
            let due: Vec<_> = passed.iter().filter(|row| row.is_due).map(|row| (&row.key, row.what)).collect();
            let gone: Vec<_> = step.gone.iter().map(|item| (&item.key, item.what)).collect();
            let is_right = due.len() == gone.len() && due.iter().all(|row| gone.contains(row));
            demand(is_right, || format!("at {now_ms} a step removes {gone:?}, and {due:?} is due under {:?}", self.bucket.lifecycle.1))?;
            demand(passed.len() <= STEP_ROWS_MAX, || format!("one step passes {} rows", passed.len()))?;
            let last = step.gone.last().map(|_| self.host.made(group)).transpose()?;
            let rises =
                step.gone.is_sorted_by(|one, next| one.revision < next.revision) && step.gone.last().map(|item| item.revision) == last;
            demand(rises, || format!("the revisions of {:?} do not rise to {last:?}", step.gone))?;
            step.gone.iter().try_for_each(|item| self.take_expired(item))?;

            self.is_stale(group, "that is repeated", cursor, at, now_ms).await?;
            (at, cursor) = (step.cursor.at.clone(), step.cursor);
            self.is_stale(group, "from before the last one", cursor.clone(), at.clone(), now_ms - 1).await?;
            if has_ended {
                return Ok(());
            }
            self.is_stale(group, "that goes back", cursor.clone(), Vec::new(), now_ms).await?;
        }
        Err("a walk does not end".to_owned())
    }

    async fn is_stale(&self, group: GroupId, which: &str, from: Cursor, at: Vec<u8>, now_ms: u64) -> Verdict {
        same(
            &format!("a step {which}"),
            self.walks.expire(crate::deletion_token(), group, self.bucket.at.id, from, at, now_ms, soon()).await,
            Err(Error::StaleAttempt),
        )
    }

    /// An expiry acts as a deletion or an abort would.
    fn take_expired(&mut self, ExpiredItem { key, what, revision, marker }: &ExpiredItem) -> Verdict {
        let origin = Origin { time_ms: self.draw.now_ms, ..Origin::default() };
        let removed = match *what {
            ExpiryTarget::Current(_) if self.bucket.is_versioned() => {
                let made = self.hide(key, *revision, origin.time_ms);
                self.note(key, EventKind::ExpiredBehindMarker, *revision, &made, Some(&origin));
                return same("the marker of an expiry", *marker, Some(made.id()));
            }
            ExpiryTarget::Current(_) => Some(VersionId::Null),
            ExpiryTarget::Version(_, id) => Some(id),
            ExpiryTarget::Upload(id) => self.bucket.uploads.remove(&(key.clone(), id)).and(None),
            ExpiryTarget::Transition(place, _, class) => {
                let stored = self.bucket.version_at(key, place)?;
                stored.extra.class = class;
                let version = stored.version.clone();
                self.note(key, EventKind::Transitioned(class), *revision, &version, Some(&origin));
                None
            }
        };
        if let Some(id) = removed {
            let stored = self.bucket.find(key, Some(id)).cloned().ok_or_else(|| format!("version {id} of {key:?} expires twice"))?;
            self.bucket.remove(key, id);
            self.note(key, EventKind::Expired, *revision, &stored.version, Some(&origin));
        }
        same("the marker of an expiry", *marker, None)
    }
}
