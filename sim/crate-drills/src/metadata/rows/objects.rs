//! Writes, deletions, changes and reads of versions, under drawn conditions, guards and locks.

use super::draw::Draw;
use super::host::soon;
use super::model::{Model, Refusals, malformed, must};
use crate::metadata::partition::record;
use crate::{Verdict, same};
use metadata::events::EventKind;
use metadata::{AppliedWrite, Deletion, Error, Extra, FoundVersion, LockChange, LockMode, Preconditions, Retention, TaggedVersion, Terms};
use protocol::{Body, Marker, Record, Revision, Version, VersionId};

/// Why a retention cannot be ended or weakened.
fn binds(retention: Retention, terms: &Terms) -> Option<Error> {
    match terms.time {
        _ if terms.bypass && retention.mode == LockMode::Governance => None,
        None => Some(Error::NeedsTime),
        Some(time) => (time.cluster_ms < retention.until_ms).then_some(Error::Locked),
    }
}

impl Model {
    pub(super) async fn put(&mut self, key: &str) -> Verdict {
        let (mut terms, mut refusals) = self.terms(key, None, true);
        terms.extra = self.extra(&mut refusals);
        if let Some(origin) = &mut terms.origin {
            origin.kind = self.draw.one(&[None, None, Some(EventKind::Copied), Some(EventKind::Posted)]);
        }
        let (bytes, modified_ms, draw) =
            (self.draw.one(&[0, 9, 10, 11, 300, 4096, 8000, 65_520, 65_521, 131_071, 131_072]), self.clock(key), &mut self.draw);
        let record = Record {
            revision: Revision(7),
            null: draw.chance(0.5),
            bytes,
            etag: draw.etag(),
            checksum: draw.maybe(0.4, Draw::checksum),
            headers: draw.headers(),
            modified_ms,
            tags: draw.tags(),
            body: draw.body(bytes, terms.extra.encryption.is_some()),
        };
        let conditions = draw.conditions();
        self.put_as(key, record, conditions, terms, refusals).await
    }

    /// A write that every bucket takes.
    pub(super) async fn put_plainly(&mut self, key: &str) -> Verdict {
        let body = self.draw.body(1, true);
        self.put_body(key, 1, body, Refusals::new()).await
    }

    /// A write that only its encrypted `body` can get refused.
    pub(super) async fn put_body(&mut self, key: &str, bytes: u64, body: Body, refusals: Refusals) -> Verdict {
        let extra = Extra { encryption: Some(Box::new(self.draw.envelope())), ..Extra::default() };
        let record = Record { bytes, body, ..record() };
        self.put_as(key, record, Preconditions::default(), Terms { extra, ..self.plain_terms(self.draw.now_ms) }, refusals).await
    }

    /// With all that a command may need.
    pub(super) fn plain_terms(&self, now_ms: u64) -> Terms {
        Terms { time: Some(metadata::Time { cluster_ms: now_ms, clock_ms: now_ms }), origin: Some(Box::default()), ..Terms::default() }
    }

    async fn put_as(&mut self, key: &str, record: Record, conditions: Preconditions, terms: Terms, mut refusals: Refusals) -> Verdict {
        refusals.extend(self.bucket.unmet(key, &conditions));
        let extra = self.bucket.retained(terms.extra.clone(), &terms, &mut refusals);
        let outcome = self.client.with(terms.clone()).put(&self.bucket.at, key, record.clone(), conditions, soon()).await;
        let Some(applied) = self.judge("a write", key, outcome, &refusals)? else { return Ok(()) };
        self.commit_blobs(key, &record.body);
        let (revision, modified_ms) = (self.host.made(self.bucket.group(key))?, self.bucket.modified_ms(key, record.modified_ms));
        let version = Version::Object(Record { revision, null: self.bucket.makes_null(), modified_ms, ..record });
        let replaced = self.bucket.current(key).is_some();
        same("the answer to a write", applied, AppliedWrite { revision, replaced, version: self.bucket.shown(&version), marker: false })?;
        self.note(key, EventKind::Put, revision, &version, terms.origin.as_deref());
        self.bucket.add(key, version, extra, Vec::new());
        Ok(())
    }

    /// None, or an id that the key may have. A null version has no number.
    pub(super) fn version_id(&mut self, key: &str) -> Option<VersionId> {
        let stored = self.bucket.keys.get(key).into_iter().flatten().map(|stored| VersionId::Numbered(stored.version.revision()));
        let ids: Vec<VersionId> = stored.chain([VersionId::Null]).collect();
        self.draw.maybe(0.55, |draw| draw.one(&ids)).filter(|_| self.bucket.is_versioned())
    }

    /// Often let a command come at the very end of its version's retention, by cluster time or by the gateway's clock.
    fn near_end_of_retention(&mut self, key: &str, id: Option<VersionId>, terms: &mut Terms) {
        if let Some(retention) = self.bucket.find(key, id).and_then(|found| found.extra.lock.retention)
            && let Some(time) = terms.time.as_mut().filter(|_| self.draw.chance(0.5))
        {
            [time.cluster_ms, time.clock_ms] = [(); 2].map(|()| retention.until_ms - self.draw.one(&[0, 1]));
        }
    }

    pub(super) async fn delete(&mut self, key: &str) -> Verdict {
        let deletion = Deletion { version: self.version_id(key), conditions: self.draw.conditions(), modified_ms: self.clock(key) };
        let (mut terms, refusals) = self.terms(key, deletion.version, true);
        self.near_end_of_retention(key, deletion.version, &mut terms);
        self.delete_as(key, deletion, terms, refusals).await
    }

    pub(super) async fn delete_as(&mut self, key: &str, deletion: Deletion, terms: Terms, mut refusals: Refusals) -> Verdict {
        let (id, group) = (deletion.version, self.bucket.group(key));
        let (found, hides) = (self.bucket.find(key, id).cloned(), id.is_none() && self.bucket.is_versioned());
        if id.is_none() || found.is_some() {
            refusals.extend(self.bucket.unmet(key, &deletion.conditions));
        }
        if let Some(found) = found.as_ref().filter(|_| !hides) {
            refusals.extend((found.extra.lock.hold == Some(true)).then_some(Error::Locked));
            refusals.extend(found.extra.lock.retention.and_then(|retention| binds(retention, &terms)));
        }
        let outcome = self.client.with(terms.clone()).delete(&self.bucket.at, key, deletion.clone(), soon()).await;
        let Some(applied) = self.judge("a deletion", key, outcome, &refusals)? else { return Ok(()) };
        let expected = if hides {
            let (revision, replaced) = (self.host.made(group)?, self.bucket.current(key).is_some());
            let marker = self.hide(key, revision, deletion.modified_ms);
            self.note(key, EventKind::DeletedBehindMarker, revision, &marker, terms.origin.as_deref());
            AppliedWrite { revision, replaced, version: Some(marker.id()), marker: true }
        } else if let Some(found) = found {
            let revision = self.host.made(group)?;
            self.bucket.remove(key, found.version.id());
            self.note(key, EventKind::Deleted, revision, &found.version, terms.origin.as_deref());
            AppliedWrite { revision, replaced: true, version: id, marker: found.record().is_none() }
        } else {
            AppliedWrite { revision: self.host.revision(group), replaced: false, version: id, marker: false }
        };
        same("the answer to a deletion", applied, expected)
    }

    /// Add a delete marker.
    pub(super) fn hide(&mut self, key: &str, revision: Revision, clock_ms: u64) -> Version {
        let marker =
            Version::Marker(Marker { revision, null: self.bucket.makes_null(), modified_ms: self.bucket.modified_ms(key, clock_ms) });
        self.bucket.add(key, marker.clone(), Extra::default(), Vec::new());
        marker
    }

    /// Change tags, ACL or lock. All else of the version must stay.
    pub(super) async fn amend(&mut self, key: &str) -> Verdict {
        let (id, has_lock) = (self.version_id(key), self.bucket.protection.lock.is_some());
        let event = if self.draw.chance(if has_lock { 0.7 } else { 0.1 }) {
            None
        } else {
            Some(self.draw.one(&[EventKind::TagsPut, EventKind::TagsPut, EventKind::TagsDeleted, EventKind::AclPut]))
        };
        let (mut terms, mut refusals) = self.terms(key, id, event.is_some());
        self.near_end_of_retention(key, id, &mut terms);
        if let Some(origin) = &mut terms.origin {
            origin.kind = event.filter(|kind| *kind == EventKind::TagsDeleted);
        }
        let (mut record, mut extra) = (record(), Extra::default());
        match self.bucket.find(key, id).map(|found| (&found.version, &found.extra)) {
            Some((Version::Object(found), facts)) => (record, extra) = (found.clone(), facts.clone()),
            Some((Version::Marker(marker), _)) => refusals.push(Error::Marked(*marker)),
            None => refusals.push(if id.is_some() { Error::NoSuchVersion } else { Error::NoSuchKey }),
        }
        let (client, at, draw) = (self.client.with(terms.clone()), &self.bucket.at, &mut self.draw);
        let outcome = match event {
            Some(EventKind::AclPut) => {
                extra.acl = draw.acl();
                refusals.extend(extra.acl.grants.as_ref().filter(|grants| grants.len() > 100).map(|_| malformed()));
                client.set_acl(at, key, id, extra.acl.clone(), soon()).await
            }
            Some(kind) => {
                record.tags = if kind == EventKind::TagsPut { draw.tags() } else { Vec::new() };
                client.set_tags(at, key, id, record.tags.clone(), soon()).await
            }
            None => {
                refusals.extend((!has_lock).then_some(Error::LockNotEnabled));
                let change = if draw.chance(0.3) {
                    LockChange::Hold(*extra.lock.hold.insert(draw.chance(0.4)))
                } else {
                    let mut new = draw.maybe(0.8, Draw::retention);
                    if let Some(old) = extra.lock.retention {
                        if let Some(new) = new.as_mut().filter(|_| draw.chance(0.6)) {
                            new.until_ms = old.until_ms.saturating_add_signed(draw.one(&[-1, 0, 1]));
                        }
                        let weakens = new.is_none_or(|new| new.mode != old.mode || new.until_ms < old.until_ms);
                        refusals.extend(binds(old, &terms).filter(|_| weakens));
                    }
                    extra.lock.retention = new;
                    LockChange::Retention(new)
                };
                client.set_lock(at, key, id, change, soon()).await
            }
        };
        let Some(answer) = self.judge(&format!("a change ({event:?}, {id:?})"), key, outcome, &refusals)? else { return Ok(()) };
        let (revision, version) = (self.host.made(self.bucket.group(key))?, Version::Object(record));
        same("the answer to a change", answer, TaggedVersion { revision, version: self.bucket.shown(&version) })?;
        if let Some(kind) = event {
            self.note(key, kind, revision, &version, terms.origin.as_deref());
        }
        let stored = self.bucket.keys.get_mut(key).into_iter().flatten().find(|stored| stored.version.id() == version.id());
        let stored = stored.expect("it was found above");
        (stored.version, stored.extra) = (version, extra);
        Ok(())
    }

    pub(super) async fn read(&mut self, key: &str) -> Verdict {
        let id = self.version_id(key);
        self.read_version(key, id).await
    }

    pub(super) async fn read_version(&mut self, key: &str, id: Option<VersionId>) -> Verdict {
        let (at, stored, what) = (&self.bucket.at, self.bucket.find(key, id), format!("a read of {key:?}, version {id:?}"));
        let (version, extra) = stored.map(|stored| (stored.version.clone(), stored.extra.clone())).unzip();
        let expected = FoundVersion { version, extra: extra.unwrap_or_default(), versioned: self.bucket.is_versioned() };
        same(&what, self.client.get_seen(at, key, id, soon()).await, Ok((expected, self.host.revision(self.bucket.group(key)))))?;
        // A listing can go on behind a numbered version that is gone.
        match id {
            Some(VersionId::Numbered(revision)) => {
                same(&what, self.client.place(at, key, VersionId::Numbered(revision), soon()).await, Ok(Some(revision)))?
            }
            Some(id) => same(&what, self.client.place(at, key, id, soon()).await, Ok(stored.map(|stored| stored.version.revision())))?,
            None => {}
        }
        if let Some(stored) = stored
            && let Some(Record { body: Body::Parts { upload, .. }, .. }) = stored.record()
        {
            for (first, max) in [(1, 10_000), (self.draw.one(&[1, 2, 3, 256, 10_000]), self.draw.one(&[1, 2, 20]))] {
                let parts = must(&what, self.client.completed_parts(at, key, *upload, first, max, soon()).await)?;
                same(
                    "completed parts",
                    parts,
                    stored.parts.iter().filter(|part| part.number >= first).take(max as usize).cloned().collect(),
                )?;
            }
        }
        Ok(())
    }
}
