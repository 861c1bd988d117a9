//! Transitions, restores and overdue uploads, as `docs/s3/storage-classes.md` describes them.

use super::draw::Draw;
use super::expiry::selects;
use super::host::soon;
use super::model::{Model, StoredVersion, WEAKER, must};
use crate::{Verdict, same};
use metadata::events::{EventKind, Origin};
use metadata::{Cutoff, Error, TaggedVersion, keys};
use protocol::lifecycle::{DAY_MS, Transition, TransitionTime};
use protocol::{ClassName, GroupId, Revision, Version};

pub(super) fn transition(draw: &mut Draw) -> Transition {
    let (days, newer) = (draw.one(&[0, 1, 2]), draw.one(&[0, 0, 1, 2]));
    let times = [TransitionTime::Days(days), TransitionTime::At(draw.moment()), TransitionTime::Noncurrent { days, newer }];
    Transition { class: draw.one(&ClassName::ALL), due: draw.one(&times) }
}

impl Model {
    /// The class that the `nth` newest of a key's versions is due for.
    pub(super) fn next_class(&self, group: GroupId, key: &str, versions: &[StoredVersion], nth: usize) -> Option<ClassName> {
        let (stored, record, now_ms) = (&versions[nth], versions[nth].record()?, self.draw.now_ms);
        let is_due = |due| match due {
            TransitionTime::Days(days) => nth == 0 && self.is_old(group, record.revision, days),
            TransitionTime::At(at_ms) => nth == 0 && at_ms <= now_ms,
            TransitionTime::Noncurrent { days, newer } => {
                nth > 0
                    && versions[1..nth].iter().filter_map(StoredVersion::record).count() >= newer as usize
                    && self.is_old(group, versions[nth - 1].version.revision(), days)
            }
        };
        let rules = self.bucket.lifecycle.1.rules.iter().filter(|rule| rule.enabled && selects(&rule.filter, key, Some(record)));
        let rules = rules.filter(|rule| record.bytes >= 131_072 || rule.filter.larger_than.is_some() || rule.filter.smaller_than.is_some());
        let due = rules.flat_map(|rule| &rule.transitions).filter(|one| is_due(one.due)).map(|one| one.class);
        due.filter(|class| !stored.is_locked(now_ms) || !WEAKER.contains(class)).max().filter(|class| *class > stored.extra.class)
    }

    pub(super) async fn restore(&mut self, key: &str) -> Verdict {
        let (id, until_ms) = (self.version_id(key), self.draw.moment());
        let (terms, mut refusals) = self.terms(key, id, true);
        let found = self.bucket.find(key, id).cloned();
        refusals.extend(match found.as_ref().map(|found| (&found.version, found.extra.class)) {
            Some((Version::Object(_), ClassName::Glacier | ClassName::DeepArchive)) => None,
            Some((Version::Object(_), _)) => Some(Error::NotArchived),
            Some((Version::Marker(marker), _)) => Some(Error::Marked(*marker)),
            None => Some(if id.is_some() { Error::NoSuchVersion } else { Error::NoSuchKey }),
        });
        let outcome = self.client.with(terms.clone()).restore(&self.bucket.at, key, id, until_ms, soon()).await;
        let Some((answer, StoredVersion { version, extra, .. })) = self.judge("a restore", key, outcome, &refusals)?.zip(found) else {
            return Ok(());
        };
        let (revision, origin) = (self.host.made(self.bucket.group(key))?, terms.origin.as_deref());
        self.bucket.version_at(key, version.revision())?.extra.restored_until_ms = Some(until_ms);
        self.note(key, EventKind::RestoreBegun, Revision(revision.0 - 1), &version, origin);
        self.note(key, EventKind::Restored { class: extra.class, until_ms }, revision, &version, origin);
        let changed = TaggedVersion { revision, version: self.bucket.shown(&version) };
        same("the answer to a restore", answer, (changed, extra.restored_until_ms.is_some()))
    }

    /// End what is overdue in the bucket. The commands also name the rows that are not.
    pub(super) async fn end_overdue(&mut self, group: GroupId) -> Verdict {
        let cutoff = Cutoff { now_ms: self.draw.now_ms, upload_ms_max: self.draw.one(&[None, Some(DAY_MS), Some(7 * DAY_MS)]) };
        let (mut found, mut next) = (Vec::new(), Some(Vec::new()));
        while let Some(from) = next {
            let page = must("a search for overdue rows", self.walks.overdue(group, from, cutoff, soon()).await)?;
            found.extend(page.rows.into_iter().filter(|row| keys::bucket_in(row) == Some(self.bucket.at.id)));
            next = page.next;
        }
        let endable = self.endable_rows(group, cutoff);
        same("the overdue rows", found, endable.iter().filter(|(_, is_due)| *is_due).map(|(row, _)| row.clone()).collect::<Vec<_>>())?;
        for (row, is_due) in endable {
            let revision = Revision(self.host.revision(group).0 + u64::from(is_due));
            must(
                "ending an overdue row",
                self.walks.end_overdue(crate::deletion_token(), group, vec![row.clone(); 2], cutoff, soon()).await,
            )?;
            same("the revision after ending a row", self.host.revision(group), revision)?;
            if let Some(upload) = keys::upload_of(&row).filter(|_| is_due) {
                self.bucket.uploads.remove(&upload);
            } else if let Some((key, place)) = keys::version_of(&row).filter(|_| is_due) {
                let stored = self.bucket.version_at(&key, place)?;
                stored.extra.restored_until_ms = None;
                let (version, origin) = (stored.version.clone(), Origin { time_ms: cutoff.now_ms, ..Origin::default() });
                self.note(&key, EventKind::RestoreEnded, revision, &version, Some(&origin));
            }
        }
        Ok(())
    }

    /// The bucket's uploads and restores in a partition, and whether each is overdue. An upload is as old as its newest part.
    fn endable_rows(&self, group: GroupId, Cutoff { now_ms, upload_ms_max }: Cutoff) -> Vec<(Vec<u8>, bool)> {
        let (bucket, mut rows) = (&self.bucket, Vec::new());
        for ((key, id), begun) in bucket.uploads.iter().filter(|((key, _), _)| bucket.group(key) == group) {
            let mark = self.marks.get(&group).into_iter().flatten().find(|(marked, _)| *marked >= begun.last_revision);
            let is_old = mark.zip(upload_ms_max).is_some_and(|((_, made_ms), age_ms)| made_ms + age_ms <= now_ms);
            let mut rules = bucket.lifecycle.1.rules.iter().filter(|rule| rule.enabled && rule.abort_days.is_some());
            let is_covered = rules.any(|rule| key.starts_with(rule.filter.prefix.as_deref().unwrap_or_default()));
            rows.push((keys::upload(bucket.at.id, key, *id), is_old && !is_covered));
        }
        for (key, versions) in bucket.keys.iter().filter(|(key, _)| bucket.group(key) == group) {
            let restored = versions.iter().filter_map(|stored| Some((stored.version.revision(), stored.extra.restored_until_ms?)));
            rows.extend(restored.map(|(revision, until_ms)| (keys::restore(bucket.at.id, key, revision), until_ms <= now_ms)));
        }
        rows
    }
}
