//! Objects: put, delete, get, and their conditions.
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

use crate::command_versions::VERSION_2;
use crate::error::malformed;
use crate::rows::{BucketRow, Read, next_revision};
use crate::{
    AppliedWrite, Deletion, Error, Etags, Extra, FoundVersion, Preconditions, Terms, VersionSource, blob, blobs_of, bucket, naming, pieces,
    protection, ranks, tags, versions,
};

/// Commit `record` as the key's newest version.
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
    blob::check_new(rows, blobs_of(&record.body))?;
    let extra = protection::with_default(&protection, terms.extra, terms.time)?;

    let revision = next_revision(rows)?;
    let replaced = newest.as_ref().and_then(object).is_some();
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
    let Some((extra, old)) = extra.zip(found) else {
        return Ok(AppliedWrite { revision: rows.counters()?.revision, replaced: false, version: deletion.version, marker: false });
    };
    extra.lock.check_removal(terms.time, terms.bypass)?;
    protection::check_removal(rows, bucket)?;
    let revision = next_revision(rows)?;
    let (marker, version) = (object(&old).is_none(), deletion.version.map(|_| extra.version_id(&old)));
    versions::remove(rows, bucket, key, &mut row, (extra, old), revision)?;
    bucket::store(rows, bucket, &row);
    Ok(AppliedWrite { revision, replaced: true, version, marker })
}

/// The key's current version, or the one that is named.
pub(crate) fn get(rows: &impl Read, bucket: BucketId, key: &str, version: Option<VersionId>) -> Result<FoundVersion, Error> {
    let row = bucket::readable(rows, bucket)?;
    let (extra, version) = versions::chosen(rows, bucket, key, version)?.unzip();
    let (mut extra, versioned) = (extra.unwrap_or_default(), row.versioning != Versioning::Unversioned);
    if let Some(version) = version.as_ref().filter(|_| versioned) {
        extra = naming::completed(rows, bucket, key, version, extra)?;
        extra.replication_status = crate::replication::status_of(rows, bucket, key, &extra, version)?;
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

/// Whether the conditions hold for the current version.
pub(crate) fn check_preconditions(conditions: &Preconditions, current: Option<&Record>) -> Result<(), Error> {
    let names = |etags: &Etags, record: &Record| match etags {
        Etags::Any => true,
        Etags::Of(etags) => etags.contains(&record.etag),
    };
    match (&conditions.if_match, current) {
        (Some(_), None) => return Err(Error::NoSuchKey),
        (Some(etags), Some(record)) if !names(etags, record) => {
            probe!("if-match-failed");
            return Err(Error::Precondition);
        }
        _ => {}
    }
    match (&conditions.if_none_match, current) {
        (Some(etags), Some(record)) if names(etags, record) => {
            probe!("if-none-match-failed");
            Err(Error::Precondition)
        }
        _ => Ok(()),
    }
}

/// A body that an uploader may bring: inline or blobs, that hold `bytes` of plain text together.
pub(crate) fn check_body(body: &Body, bytes: u64, is_encrypted: bool) -> Result<(), Error> {
    let held = match body {
        Body::Inline(inline) => inline.0.len() as u64,
        Body::Blobs(blobs) => blobs.iter().map(|blob| u64::from(blob.bytes)).sum(),
        Body::Parts { .. } => return Err(malformed("parts become a version by completing their upload")),
    };
    let expected = if is_encrypted { protocol::encryption::encrypted_bytes(bytes) } else { bytes };
    if held != expected {
        return Err(malformed("the body has another length than its record says"));
    }
    if bytes > protocol::limits::PUT_BYTES_MAX {
        return Err(malformed("larger than 5 GiB"));
    }
    Ok(())
}
