//! Versions that another cluster or an import sends, under the id, time and ETag that they have there.
//!
//! Always holds:
//! - **Arrival order does not matter.** The id gives a version its place. A repeat only merges tags and lock.
//! - **Success means these bytes.** An id that names another ETag or size here is refused.
//! - **A replica destroys nothing.** Locks only tighten. An import replaces or removes only what an import wrote.
//! - A change of tags or lock creates no version, so it brings back none that was deleted.
//! - What another cluster's worker writes gets no replication task, so no version travels in a circle.

use consensus::RowsMut;
use protocol::{BucketId, Home, Marker, RankedId, Record, Revision, UploadId, Version, VersionId, Versioning};

use crate::error::malformed;
use crate::format::keys;
use crate::format::rows::{BucketRow, GarbageContent, Read, decode_with, next_revision, write, write_with};
use crate::machine::events::{self, EventKind};
use crate::machine::replication::{self, VersionChange};
use crate::machine::usage::weight;
use crate::machine::{blob, bucket, garbage, naming, object, pieces, protection, ranks, tags, upload, versions};
use crate::{
    AppliedWrite, CompletedUpload, Completion, Deletion, Error, Extra, Lock, RankFacts, Replica, TaggedVersion, Terms, VersionSource,
    blobs_of,
};

const ETAG_BYTES_MAX: usize = 128;

/// A command that brings a replica for one key.
pub(crate) struct ReplicaWrite<'a> {
    pub bucket: BucketId,
    pub key: &'a str,
    pub replica: &'a Replica,
    pub terms: &'a Terms,
    pub foreign_id: Option<&'a str>,
    /// From command version 6 on. A keyed id may arrive before that, and older replicas take its name for an incarnation.
    pub knows_keyed_ids: bool,
}

/// The row that a write will leave. Planning changes nothing, and makes every refusal but [`Error::NeedsOrigin`].
struct PlannedRow {
    extra: Extra,
    version: Version,
    effect: ReplicaEffect,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ReplicaEffect {
    Added,
    Amended,
    Unchanged,
}

impl ReplicaWrite<'_> {
    /// Store an object. The blobs of a repeat become garbage.
    pub(crate) fn put(&self, rows: &mut RowsMut<'_>, record: Record) -> Result<AppliedWrite, Error> {
        let row = self.admit(rows)?;
        object::check_body(&record.body, record.bytes, self.terms.extra.encryption.is_some())?;
        tags::check(&record.tags)?;
        protection::check_new(&protection::of(rows, self.bucket)?, &self.terms.extra)?;
        let (home, blobs) = (Home::of(self.bucket, self.key), blobs_of(&record.body).to_vec());
        blob::check_new(rows, &blobs)?;
        let mut planned = self.plan(rows, &row, self.terms.extra.clone(), self.object(record))?;

        let applied = self.commit(rows, row, &mut planned, EventKind::Put)?;
        blob::name(rows, home, &blobs);
        if planned.effect != ReplicaEffect::Added && !blobs.is_empty() {
            garbage::queue(rows, applied.revision, garbage::REPLACED, (self.bucket, self.key), GarbageContent::Blobs(blobs));
        }
        Ok(applied)
    }

    /// Make an object of an upload. The upload of a repeat is aborted.
    pub(crate) fn complete(&self, rows: &mut RowsMut<'_>, id: UploadId, completion: &Completion) -> Result<CompletedUpload, Error> {
        let row = self.admit(rows)?;
        let versioned = row.versioning != Versioning::Unversioned;
        let Some((extra, record, unnamed)) = upload::assemble(rows, self.bucket, self.key, id, completion)? else {
            return match self.find(rows)? {
                Some((extra, Version::Object(record))) if upload::has_made(id, &record) => {
                    Ok(CompletedUpload::new(record, versioned, &extra))
                }
                _ => Err(Error::NoSuchUpload),
            };
        };
        let mut planned = self.plan(rows, &row, extra, self.object(record))?;

        let applied = self.commit(rows, row, &mut planned, EventKind::Completed)?;
        if planned.effect == ReplicaEffect::Added {
            let mut row = bucket::readable(rows, self.bucket)?;
            upload::finish(rows, (self.bucket, self.key), &mut row, id, applied.revision, &unnamed)?;
            bucket::store(rows, self.bucket, &row);
        } else {
            upload::abort(rows, self.bucket, self.key, id)?;
        }
        let version = pieces::join(rows, &planned.extra, planned.version)?;
        Ok(CompletedUpload::new(version.record().expect("an object never repeats a marker"), versioned, &planned.extra))
    }

    /// Store a delete marker. With `version`, remove that version if an import wrote it.
    pub(crate) fn delete(&self, rows: &mut RowsMut<'_>, version: Option<VersionId>) -> Result<AppliedWrite, Error> {
        let row = self.admit(rows)?;
        if version.is_none() && row.versioning != Versioning::Unversioned {
            let marker = Marker { revision: Revision(0), null: self.replica.is_null, modified_ms: self.replica.modified_ms };
            let mut planned = self.plan(rows, &row, Extra::default(), Version::Marker(marker))?;
            return self.commit(rows, row, &mut planned, EventKind::DeletedBehindMarker);
        }
        if !self.replica.is_import {
            return Err(malformed("replication removes no version"));
        }
        only_imported(versions::chosen(rows, self.bucket, self.key, version)?)?;
        object::delete(rows, self.bucket, self.key, &Deletion { version, ..Deletion::default() }, self.terms, VersionSource::Import, false)
    }

    /// Merge tags and lock into a version that exists.
    pub(crate) fn merge(&self, rows: &mut RowsMut<'_>, tags: Vec<(String, String)>, lock: Lock) -> Result<TaggedVersion, Error> {
        let row = self.admit(rows)?;
        tags::check(&tags)?;
        let Some((extra, Version::Object(record))) = self.find(rows)? else { return Err(Error::NoSuchVersion) };
        if self.replica.etag.as_ref().is_some_and(|etag| *etag != record.etag) {
            return Err(Error::ReplicaConflict);
        }
        if lock != Lock::default() && protection::of(rows, self.bucket)?.lock.is_none() {
            return Err(Error::LockNotEnabled);
        }
        let mut planned = self.merged(extra, record, tags, lock)?;
        let applied = self.store(rows, row, &mut planned)?;
        Ok(TaggedVersion { revision: applied.revision, version: applied.version })
    }

    /// The row of the bucket, if it takes this replica.
    fn admit(&self, rows: &impl Read) -> Result<BucketRow, Error> {
        let Replica { id, etag, tags_rank, is_import, is_null, has_alias, .. } = self.replica;
        let row = bucket::writable(rows, self.bucket, self.key)?;
        let fits = match row.versioning {
            Versioning::Enabled => true,
            Versioning::Suspended => *is_import,
            Versioning::Unversioned => *is_null,
        };
        if !fits || !ranks::accepts(rows, self.bucket)? {
            return Err(Error::NotAccepting);
        }
        if *is_null && !is_import {
            return Err(malformed("only an import writes a null version"));
        }
        if id.rank.max(*tags_rank) >= RankedId::rank_at(u64::MAX) {
            return Err(malformed("the replica's rank leaves no room for later writes"));
        }
        if self.foreign_id.is_some_and(|text| !has_alias || *is_null || ranks::alias_of(text) != id.name) {
            return Err(malformed("the foreign id is not that of the replica's alias"));
        }
        let is_etag = |etag: &str| (1..=ETAG_BYTES_MAX).contains(&etag.len()) && etag.bytes().all(|byte| matches!(byte, b' '..=b'~'));
        if !etag.as_deref().is_none_or(is_etag) {
            return Err(malformed("a replica's ETag has 1 to 128 printable ASCII characters"));
        }
        Ok(row)
    }

    fn object(&self, record: Record) -> Version {
        let etag = self.replica.etag.clone().unwrap_or(record.etag);
        Version::Object(Record { null: self.replica.is_null, modified_ms: self.replica.modified_ms, etag, ..record })
    }

    /// The version that the replica names. A null version is found by the id under which it was sent, too.
    fn find(&self, rows: &impl Read) -> Result<Option<(Extra, Version)>, Error> {
        let ReplicaWrite { bucket, key, replica, .. } = *self;
        if replica.is_null {
            return only_imported(versions::chosen(rows, bucket, key, Some(VersionId::Null))?);
        }
        // A later pass of an import may compute another rank for the same version.
        let aliased = if replica.has_alias { versions::aliased(rows, bucket, key, replica.id.name)? } else { None };
        match versions::with_id(rows, bucket, key, aliased.unwrap_or(replica.id))? {
            None if self.knows_keyed_ids => versions::null_sent_as(rows, bucket, key, replica.id),
            found => Ok(found),
        }
    }

    fn plan(&self, rows: &impl Read, row: &BucketRow, extra: Extra, version: Version) -> Result<PlannedRow, Error> {
        let is_versioned = row.versioning != Versioning::Unversioned;
        let mut is_same_id = false;
        if let Some((held_extra, held)) = self.find(rows)? {
            is_same_id = held_extra.ranked_id(self.bucket, held.revision()) == self.replica.id;
            if content(&held) == content(&version) && (!self.replica.is_null || (is_versioned && is_same_id)) {
                return match (held, version) {
                    (Version::Object(held), Version::Object(sent)) => self.merged(held_extra, held, sent.tags, extra.lock),
                    (held, _) => Ok(PlannedRow { extra: held_extra, version: held, effect: ReplicaEffect::Unchanged }),
                };
            }
            if !self.replica.is_null {
                return Err(Error::ReplicaConflict);
            }
            held_extra.lock.check_removal(self.terms.time, false)?;
            protection::check_removal(rows, self.bucket)?;
        }
        if is_versioned && !is_same_id {
            self.check_place(rows)?;
        }
        let is_retained = !self.replica.is_import && matches!(version, Version::Object(_));
        let extra =
            if is_retained { protection::with_default(&protection::of(rows, self.bucket)?, extra, self.terms.time)? } else { extra };
        Ok(PlannedRow { extra, version, effect: ReplicaEffect::Added })
    }

    /// Fails unless the row of a new version is free, and its rank can be compared with the others of its key.
    fn check_place(&self, rows: &impl Read) -> Result<(), Error> {
        let ReplicaWrite { bucket, key, replica: &Replica { id, .. }, .. } = *self;
        if id.rank == 0 || (id.rank < RankedId::rank_at(0) && !id.is_old()) {
            return Err(malformed("no write has the replica's version id"));
        }
        if rows.bytes(&keys::version(bucket, key, id)).is_some() {
            return Err(Error::ReplicaConflict);
        }
        let all = keys::versions(bucket, key);
        if id.is_old()
            && let Some((row, value)) = rows.last_in(&all.start, &all.end)
        {
            let (extra, version) = decode_with::<Version>(&row, &value)?;
            let oldest = extra.ranked_id(bucket, version.revision());
            // The revisions of two buckets say nothing about which write came first.
            let incarnation = |id: RankedId| if self.knows_keyed_ids { naming::incarnation(key, id).0 } else { id.name };
            if oldest.is_old() && incarnation(oldest) != incarnation(id) {
                return Err(Error::ReplicaConflict);
            }
        }
        Ok(())
    }

    fn merged(&self, held: Extra, mut record: Record, tags: Vec<(String, String)>, lock: Lock) -> Result<PlannedRow, Error> {
        let (lock, tags_rank) = (held.lock.merged(lock, self.terms.time)?, self.replica.tags_rank);
        let has_newer_tags = (tags_rank, &tags) > (held.tags_rank(), &record.tags);
        let effect = if has_newer_tags || lock != held.lock { ReplicaEffect::Amended } else { ReplicaEffect::Unchanged };
        let mut extra = Extra { lock, ..held };
        if has_newer_tags {
            extra.set_tags_rank(self.bucket, record.revision, tags_rank);
            record.tags = tags;
        }
        Ok(PlannedRow { extra, version: Version::Object(record), effect })
    }

    /// Store the row. A new version from another cluster has an event, as in S3.
    fn commit(&self, rows: &mut RowsMut<'_>, row: BucketRow, planned: &mut PlannedRow, kind: EventKind) -> Result<AppliedWrite, Error> {
        if self.replica.is_import || planned.effect != ReplicaEffect::Added {
            return self.store(rows, row, planned);
        }
        let subject = (self.bucket, self.key, self.terms.origin.as_deref());
        events::noting(rows, subject, |rows| self.store(rows, row, planned), |applied| (kind, applied.version))
    }

    fn store(&self, rows: &mut RowsMut<'_>, mut row: BucketRow, planned: &mut PlannedRow) -> Result<AppliedWrite, Error> {
        let (ReplicaWrite { bucket, key, replica, .. }, PlannedRow { extra, version, effect }) = (self, planned);
        let (bucket, revision) = (*bucket, next_revision(rows)?);
        let newest = versions::chosen(rows, bucket, key, None)?;
        let replaced = matches!(newest, Some((_, Version::Object(_))));
        match effect {
            ReplicaEffect::Added => {
                let (Version::Object(Record { revision: own, .. }) | Version::Marker(Marker { revision: own, .. })) = version;
                *own = revision;
                extra.ranked = Some(Box::new(RankFacts {
                    id: ranks::receive(rows, bucket, &row, replica.id)?.unwrap_or(RankedId::of_revision(bucket, revision)),
                    source: if replica.is_import { VersionSource::Import } else { VersionSource::Replication },
                    has_alias: replica.has_alias && !replica.is_null,
                    tags_rank: replica.tags_rank,
                }));
                versions::add(rows, bucket, key, &mut row, newest, version, extra)?;
                if let Some(foreign_id) = self.foreign_id {
                    write(rows, &keys::foreign_id(bucket, key, replica.id.name), &foreign_id);
                }
                bucket::store(rows, bucket, &row);
            }
            ReplicaEffect::Amended => {
                let own = keys::version(bucket, key, extra.ranked_id(bucket, version.revision()));
                let (held_extra, held) = rows.row_with::<Version>(&own)?.expect("the plan has just read it");
                weight::change(rows, bucket, &own, weight::of_version(key, &held, &held_extra), weight::of_version(key, version, extra))?;
                write_with(rows, &own, extra, version);
                if held_extra.lock != extra.lock {
                    crate::machine::tiers::note_lock(rows, &own, extra.lock)?;
                }
                if replica.is_import {
                    replication::note(
                        rows,
                        bucket,
                        &own,
                        VersionChange::Amended { has_new_tags: held_extra.tags_rank() != extra.tags_rank() },
                    )?;
                }
            }
            ReplicaEffect::Unchanged => {}
        }
        Ok(AppliedWrite { revision, replaced, version: versions::shown(&row, extra, version), marker: content(version).is_none() })
    }
}

/// Size and ETag; `None` for a marker.
fn content(version: &Version) -> Option<(u64, &str)> {
    object::object(version).map(|record| (record.bytes, record.etag.as_str()))
}

fn only_imported(found: Option<(Extra, Version)>) -> Result<Option<(Extra, Version)>, Error> {
    if found.as_ref().is_some_and(|(extra, _)| extra.source() != VersionSource::Import) { Err(Error::ReplicaConflict) } else { Ok(found) }
}
