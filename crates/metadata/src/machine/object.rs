//! Puts, deletes and gets an object's versions in a partition's rows.
//!
//! Gateways take no lock on a key, so only the order of the partition's log can decide between concurrent writers. Each write is therefore
//! one command, which checks its conditions and changes the rows. A refusal rolls nothing back, so the checks come before the first change.
//!
//! A *version* is an object's record or a *delete marker*, which hides older versions. Unless versioning is enabled, a write makes the
//! key's *null version* and replaces the former one. A version's `Extra` holds what its record has no field for, such as lock and
//! encryption.
//!
//! Always holds:
//! - **Conditions are atomic.** The command that they guard evaluates them, on the current object. A delete marker counts as no object.
//!   This includes a deletion by version id, but deleting a missing version succeeds unconditionally.
//! - A refused command changes nothing. A command queues what it removes as garbage.
//! - The bucket's row in this partition decides whether a write adds or replaces a version. The writer's cache has no say.
//! - If versioning was never set, a key has at most one version, the null version.

use consensus::RowsMut;
use protocol::{Body, BucketId, Home, Marker, Record, Version, VersionId, Versioning};
use runtime::probe;

use crate::error::malformed;
use crate::format::command_versions::VERSION_2;
use crate::format::rows::{BucketRow, Read, next_revision};
use crate::machine::{blob, bucket, naming, pieces, protection, ranks, tags, versions};
use crate::{AppliedWrite, Deletion, Error, Etags, Extra, FoundVersion, Preconditions, Terms, VersionSource, blobs_of};

/// Commit `record` as the key's newest version.
///
/// Fails if the bucket takes no writes, the record is malformed, a condition does not hold, or a blob may no longer be referenced.
pub(crate) fn put(
    rows: &mut RowsMut<'_>,
    bucket: BucketId,
    key: &str,
    record: Record,
    conditions: &Preconditions,
    terms: Terms,
    is_keyed: bool,
) -> Result<AppliedWrite, Error> {
    let mut row = bucket::writable(rows, bucket, key)?;
    check_body(&record.body, record.bytes, terms.extra.encryption.is_some())?;
    tags::check(&record.tags)?;
    let protection = protection::of(rows, bucket)?;
    protection::check_new(&protection, &terms.extra)?;
    let (newest_extra, newest) = versions::chosen(rows, bucket, key, None)?.unzip();
    check_preconditions(conditions, newest.as_ref().and_then(object))?;
    // The audit may have fenced this writer and deleted its blobs as orphans. A record must not reference them then.
    blob::check_new(rows, blobs_of(&record.body))?;
    let extra = protection::with_default(&protection, terms.extra, terms.time)?;

    // The checks have passed, and the rows change from here on. The revision orders this write, whatever the clock of its gateway says.
    let revision = next_revision(rows)?;
    let replaced = newest.as_ref().and_then(object).is_some();
    // Record the references in the same command, so that the audit never sees the blobs of a record as unreferenced.
    blob::name(rows, Home::of(bucket, key), blobs_of(&record.body));
    let modified_ms = versions::time_behind(rows, newest.as_ref(), record.modified_ms);
    let version = Version::Object(Record { revision, null: is_null(&row), modified_ms, ..record });
    let newest = newest_extra.zip(newest);
    let extra = Extra { ranked: ranks::next(rows, (bucket, key), &row, newest.as_ref(), &version, is_keyed)?, ..extra };
    versions::add(rows, bucket, key, &mut row, newest, &version, &extra)?;
    bucket::store(rows, bucket, &row);
    Ok(AppliedWrite { revision, replaced, version: versions::shown(&row, &extra, &version), marker: false })
}

/// Without a version id: hide the key behind a marker, or where versioning was never set delete its one version. With
/// one: remove exactly that version, unless it is locked.
pub(crate) fn delete(
    rows: &mut RowsMut<'_>,
    bucket: BucketId,
    key: &str,
    deletion: &Deletion,
    terms: &Terms,
    source: VersionSource,
    is_keyed: bool,
) -> Result<AppliedWrite, Error> {
    let mut row = bucket::writable(rows, bucket, key)?;
    let (extra, found) = versions::chosen(rows, bucket, key, deletion.version)?.unzip();
    // Below command version 2 the conditions applied to the named version. Old log entries must replay with that result.
    if deletion.version.is_none() || rows.version() < VERSION_2 {
        check_preconditions(&deletion.conditions, found.as_ref().and_then(object))?;
    } else if found.is_some() {
        // A missing version skips the check: an earlier try may have removed it and changed the current version.
        check_preconditions(&deletion.conditions, versions::newest(rows, bucket, key)?.as_ref().and_then(object))?;
    }
    if deletion.version.is_none() && row.versioning != Versioning::Unversioned {
        let revision = next_revision(rows)?;
        let replaced = found.as_ref().and_then(object).is_some();
        let modified_ms = versions::time_behind(rows, found.as_ref(), deletion.modified_ms);
        let marker = Version::Marker(Marker { revision, null: is_null(&row), modified_ms });
        let newest = extra.zip(found);
        let ranked = match (&newest, source) {
            (Some((extra, covered)), VersionSource::Expiry) => {
                ranks::of_expiry(rows, (bucket, key), extra.ranked_id(bucket, covered.revision()), &marker, is_keyed)?
            }
            _ => ranks::next(rows, (bucket, key), &row, newest.as_ref(), &marker, is_keyed)?,
        };
        let extra = Extra { ranked, ..Extra::default() };
        versions::add(rows, bucket, key, &mut row, newest, &marker, &extra)?;
        bucket::store(rows, bucket, &row);
        return Ok(AppliedWrite { revision, replaced, version: Some(extra.version_id(&marker)), marker: true });
    }
    // As in S3, deleting what does not exist succeeds.
    let Some((extra, old)) = extra.zip(found) else {
        return Ok(AppliedWrite { revision: rows.counters()?.revision, replaced: false, version: deletion.version, marker: false });
    };
    // Object lock forbids only the removal of a version, so it does not stop the marker above.
    extra.lock.check_removal(terms.time, terms.bypass)?;
    protection::check_removal(rows, bucket)?;
    let revision = next_revision(rows)?;
    let marker = object(&old).is_none();
    let version = deletion.version.map(|_| extra.version_id(&old));
    versions::remove(rows, bucket, key, &mut row, (extra, old), revision)?;
    bucket::store(rows, bucket, &row);
    Ok(AppliedWrite { revision, replaced: true, version, marker })
}

/// The key's current version, or the one that is named.
pub(crate) fn get(rows: &impl Read, bucket: BucketId, key: &str, version: Option<VersionId>) -> Result<FoundVersion, Error> {
    let row = bucket::readable(rows, bucket)?;
    let (extra, version) = versions::chosen(rows, bucket, key, version)?.unzip();
    let mut extra = extra.unwrap_or_default();
    let versioned = row.versioning != Versioning::Unversioned;
    if let Some(version) = version.as_ref().filter(|_| versioned) {
        extra = naming::completed(rows, bucket, key, version, extra)?;
        extra.replication_status = crate::machine::replication::status_of(rows, bucket, key, &extra, version)?;
    }
    let version = version.map(|version| pieces::join(rows, &extra, version)).transpose()?;
    Ok(FoundVersion { version, extra, versioned })
}

/// Whether a write makes a null version.
pub(crate) fn is_null(row: &BucketRow) -> bool {
    row.versioning != Versioning::Enabled
}

/// What conditions are judged on: a marker is no object.
pub(crate) fn object(version: &Version) -> Option<&Record> {
    match version {
        Version::Object(record) => Some(record),
        Version::Marker(_) => None,
    }
}

/// Check `If-Match`, then `If-None-Match`, against the current object. Fails with [`Error::Precondition`], or as in S3 with
/// [`Error::NoSuchKey`] if `If-Match` finds no object.
pub(crate) fn check_preconditions(conditions: &Preconditions, current: Option<&Record>) -> Result<(), Error> {
    let matches_etag = |etags: &Etags, record: &Record| match etags {
        Etags::Any => true,
        Etags::Of(etags) => etags.contains(&record.etag),
    };
    match (&conditions.if_match, current) {
        (Some(_), None) => return Err(Error::NoSuchKey),
        (Some(etags), Some(record)) if !matches_etag(etags, record) => {
            probe!("if-match-failed");
            return Err(Error::Precondition);
        }
        _ => {}
    }
    match (&conditions.if_none_match, current) {
        (Some(etags), Some(record)) if matches_etag(etags, record) => {
            probe!("if-none-match-failed");
            Err(Error::Precondition)
        }
        _ => Ok(()),
    }
}

/// Check that `body` is inline or blobs, and holds `bytes` of plain text, at most 5 GiB. Otherwise [`Error::Malformed`].
pub(crate) fn check_body(body: &Body, bytes: u64, is_encrypted: bool) -> Result<(), Error> {
    let stored_bytes = match body {
        Body::Inline(inline) => inline.0.len() as u64,
        Body::Blobs(blobs) => blobs.iter().map(|blob| u64::from(blob.bytes)).sum(),
        Body::Parts { .. } => return Err(malformed("parts become a version by completing their upload")),
    };
    let expected_bytes = if is_encrypted { protocol::encryption::encrypted_bytes(bytes) } else { bytes };
    if stored_bytes != expected_bytes {
        return Err(malformed("the body has another length than its record says"));
    }
    if bytes > protocol::limits::PUT_BYTES_MAX {
        return Err(malformed("larger than 5 GiB"));
    }
    Ok(())
}
