//! The versions of one key: the current version, the null version, and how versions are added and removed.
//!
//! Always holds:
//! - The newest row of a key is its current version.
//! - **Versions go only by id.** A deletion by id removes exactly that version. Other writes and deletions remove only the null version,
//!   and only while versioning is not enabled.
//! - **One null version.** A key has at most one. If it is not the newest, the key's null row points to it, so it is found in one step.
//!   That row may stay when the version becomes the newest again, but never points to a missing version.
//! - An alias row and a foreign id come and go with their version.
//!
//! Versions are read as their rows hold them: an inline body lacks its [`pieces`].

use consensus::RowsMut;
use protocol::{Body, BucketId, ClassName, RankedId, Record, Revision, Version, VersionId, Versioning};
use runtime::probe;

use crate::error::malformed;
use crate::format::command_versions::VERSION_2;
use crate::format::keys;
use crate::format::rows::{BucketRow, GarbageContent, Read, decode, decode_with, write, write_with};
use crate::machine::ranks::CLOCKS_APART_MS_MAX;
use crate::machine::replication::{VersionChange, note as update_tasks};
use crate::machine::usage::weight::{self, WEIGHT_MIN};
use crate::machine::usage::{self, Sign};
use crate::machine::{garbage, loss_row, naming, pieces, ranks, tiers};
use crate::{Error, Extra, VersionSource};

/// The newest version of a key, a marker or not.
pub(crate) fn newest(rows: &impl Read, bucket: BucketId, key: &str) -> Result<Option<Version>, Error> {
    Ok(chosen(rows, bucket, key, None)?.map(|(_, version)| version))
}

/// The version of that name, or without a name the newest, with its extra facts.
pub(crate) fn chosen(rows: &impl Read, bucket: BucketId, key: &str, id: Option<VersionId>) -> Result<Option<(Extra, Version)>, Error> {
    match id {
        None => {
            let all = keys::versions(bucket, key);
            rows.first_in(&all.start, &all.end).map(|(row, value)| decode_with(&row, &value)).transpose()
        }
        Some(VersionId::Null) => null(rows, bucket, key, chosen(rows, bucket, key, None)?),
        Some(VersionId::Numbered(revision)) => with_id_or_alias(rows, bucket, key, RankedId::of_revision(bucket, revision)),
        Some(VersionId::Ranked(id)) => with_id_or_alias(rows, bucket, key, id),
        Some(VersionId::Alias(_)) if ranks::of(rows, bucket)?.is_none() => Err(Error::InvalidVersionId),
        Some(VersionId::Alias(name)) => with_alias(rows, bucket, key, name),
    }
}

/// Some stores have ids of the same form as ours.
fn with_id_or_alias(rows: &impl Read, bucket: BucketId, key: &str, id: RankedId) -> Result<Option<(Extra, Version)>, Error> {
    // Clients have one name only for a null version.
    match with_id(rows, bucket, key, id)?.filter(|(_, version)| !version.is_null()) {
        None => with_alias(rows, bucket, key, ranks::alias_of(&id.to_string())),
        found => Ok(found),
    }
}

fn with_alias(rows: &impl Read, bucket: BucketId, key: &str, name: u64) -> Result<Option<(Extra, Version)>, Error> {
    aliased(rows, bucket, key, name)?.map_or(Ok(None), |id| with_id(rows, bucket, key, id))
}

/// The version with this id, null or not.
pub(crate) fn with_id(rows: &impl Read, bucket: BucketId, key: &str, id: RankedId) -> Result<Option<(Extra, Version)>, Error> {
    let found = rows.row_with::<Version>(&keys::version(bucket, key, id))?;
    // The row key of an old id leaves out the name.
    Ok(found.filter(|(extra, version)| extra.ranked_id(bucket, version.revision()).name == id.name))
}

/// The null version that was sent under this keyed id, which it does not store.
pub(crate) fn null_sent_as(rows: &impl Read, bucket: BucketId, key: &str, id: RankedId) -> Result<Option<(Extra, Version)>, Error> {
    if !id.is_old() || naming::incarnation(key, id) != bucket {
        return Ok(None);
    }
    Ok(with_id(rows, bucket, key, RankedId { name: bucket.0, ..id })?.filter(|(_, version)| version.is_null()))
}

/// The id of the imported version that has this name.
pub(crate) fn aliased(rows: &impl Read, bucket: BucketId, key: &str, name: u64) -> Result<Option<RankedId>, Error> {
    Ok(rows.row(&keys::alias(bucket, key, name))?.map(|rank| RankedId { rank, name }))
}

/// The foreign id of the version that `id` names, if there is one.
pub(crate) fn foreign_of(rows: &impl Read, bucket: BucketId, key: &str, id: VersionId) -> Result<Option<String>, Error> {
    match chosen(rows, bucket, key, Some(id)) {
        Ok(Some((extra, _))) => naming::foreign(rows, bucket, key, &extra),
        Ok(None) | Err(Error::InvalidVersionId) => Ok(None),
        Err(error) => Err(error),
    }
}

/// The rank of the version of that name. `None` if the name does not tell it and the version is missing.
pub(crate) fn place(rows: &impl Read, bucket: BucketId, key: &str, id: VersionId) -> Result<Option<Revision>, Error> {
    if let VersionId::Numbered(revision) = id {
        return Ok(Some(revision));
    }
    Ok(chosen(rows, bucket, key, Some(id))?.map(|(extra, version)| Revision(extra.ranked_id(bucket, version.revision()).rank)))
}

/// How requests name the version in `row`, if it is there.
pub(crate) fn id_at(rows: &impl Read, row: &[u8]) -> Result<Option<VersionId>, Error> {
    if !row.starts_with(&[keys::OBJECTS]) {
        return Err(malformed("only rows of objects have version ids"));
    }
    Ok(rows.row_with(row)?.map(|(extra, version)| extra.version_id(&version)))
}

/// The id that clients see for a version. `None` if versioning was never set.
pub(crate) fn shown(row: &BucketRow, extra: &Extra, version: &Version) -> Option<VersionId> {
    (row.versioning != Versioning::Unversioned).then(|| extra.version_id(version))
}

/// The modification time of a version that follows `newest`. Gateway clocks differ, and clients detect changes by these times, so they do
/// not go backwards. The exception is a previous time so far ahead that it would freeze later ones for long.
pub(crate) fn time_behind(rows: &RowsMut<'_>, newest: Option<&Version>, modified_ms: u64) -> u64 {
    let before = match newest {
        _ if rows.version() < VERSION_2 => return modified_ms,
        None => return modified_ms,
        Some(version) => version.modified_ms(),
    };
    if before > modified_ms && before - modified_ms <= CLOCKS_APART_MS_MAX {
        probe!("time-of-a-version-held-back");
        return before;
    }
    modified_ms
}

/// Add `version`; only a replica may be older than others. One that is null takes the place of the null version before it; no other
/// version goes. `newest` is the newest before.
pub(crate) fn add(
    rows: &mut RowsMut<'_>,
    bucket: BucketId,
    key: &str,
    row: &mut BucketRow,
    newest: Option<(Extra, Version)>,
    version: &Version,
    extra: &Extra,
) -> Result<(), Error> {
    let revision = version.revision();
    let id = extra.ranked_id(bucket, revision);
    if version.is_null() {
        if let Some(old) = null(rows, bucket, key, newest)? {
            remove(rows, bucket, key, row, old, revision)?;
        }
        if extra.source() == VersionSource::Import && row.versioning != Versioning::Unversioned {
            point_to_null(rows, bucket, key, id);
        }
    } else if let Some((facts, newest)) = newest.filter(|(_, newest)| newest.is_null()) {
        probe!("null-version-covered");
        point_to_null(rows, bucket, key, facts.ranked_id(bucket, newest.revision()));
    }
    if extra.has_alias() {
        write(rows, &keys::alias(bucket, key, id.name), &id.rank);
    }
    if let Version::Object(record) = version {
        row.objects += 1;
        row.bytes = row.bytes.saturating_add(record.bytes);
    }
    usage::count_version(rows, (bucket, key), row, version, extra, Sign::Plus)?;
    let own = keys::version(bucket, key, id);
    weight::change(rows, bucket, &own, WEIGHT_MIN, weight::of_version(key, version, extra))?;
    let stored = pieces::store(rows, version);
    write_with(rows, &own, extra, &*stored);
    match extra.source() {
        VersionSource::Client | VersionSource::Import => update_tasks(rows, bucket, &own, VersionChange::Added),
        VersionSource::Expiry | VersionSource::Replication => Ok(()),
    }
}

/// Remove exactly this version, for the command of `revision`, and queue its blobs as garbage.
pub(crate) fn remove(
    rows: &mut RowsMut<'_>,
    bucket: BucketId,
    key: &str,
    row: &mut BucketRow,
    old: (Extra, Version),
    revision: Revision,
) -> Result<(), Error> {
    let Some(record) = unlink(rows, bucket, key, row, old)? else { return Ok(()) };
    let condemned = match record.body {
        Body::Inline(_) => return Ok(()),
        Body::Blobs(blobs) if blobs.is_empty() => return Ok(()),
        Body::Blobs(blobs) => GarbageContent::Blobs(blobs),
        Body::Parts { upload, .. } => {
            crate::machine::hold::count(rows, record.bytes);
            GarbageContent::Upload(upload)
        }
    };
    garbage::queue(rows, revision, garbage::REPLACED, (bucket, key), condemned);
    Ok(())
}

/// Remove exactly this version, and return its record. The caller must queue its blobs and parts, or give them to another version.
pub(crate) fn unlink(
    rows: &mut RowsMut<'_>,
    bucket: BucketId,
    key: &str,
    row: &mut BucketRow,
    (extra, version): (Extra, Version),
) -> Result<Option<Record>, Error> {
    let id = extra.ranked_id(bucket, version.revision());
    let own = keys::version(bucket, key, id);
    rows.remove(&own);
    pieces::remove(rows, &extra, &version);
    loss_row::forget(rows, &own);
    usage::count_version(rows, (bucket, key), row, &version, &extra, Sign::Minus)?;
    weight::change(rows, bucket, &own, weight::of_version(key, &version, &extra), WEIGHT_MIN)?;
    update_tasks(rows, bucket, &own, VersionChange::Removed)?;
    if extra.has_alias() {
        rows.remove(&keys::alias(bucket, key, id.name));
        let foreign_id = keys::foreign_id(bucket, key, id.name);
        if rows.get(&foreign_id).is_some() {
            rows.remove(&foreign_id);
        }
    }
    ranks::note_removal(rows, bucket, id)?;
    if row.versioning != Versioning::Unversioned && version.is_null() {
        rows.remove(&keys::null(bucket, key));
    }
    let Version::Object(record) = version else { return Ok(None) };
    tiers::forget(rows, &own, extra.class, record.bytes)?;
    let restore = keys::in_family(keys::RESTORES, &own);
    if rows.get(&restore).is_some() {
        rows.remove(&restore);
    }
    row.objects = row.objects.saturating_sub(1);
    row.bytes = row.bytes.saturating_sub(record.bytes);
    Ok(Some(record))
}

/// Give the version `id`, which exists, another class. Its blobs stay where they are until the mover comes.
pub(crate) fn set_class(rows: &mut RowsMut<'_>, bucket: BucketId, key: &str, id: RankedId, class: ClassName) -> Result<(), Error> {
    let row = keys::version(bucket, key, id);
    let (extra, version) = rows.row_with::<Version>(&row)?.expect("the command has just read it");
    crate::machine::transitions::count_one(rows)?;
    if let Version::Object(record) = &version {
        usage::count_transition(rows, bucket, &row, record.bytes, extra.class, class)?;
        tiers::forget(rows, &row, extra.class, record.bytes)?;
    }
    write_with(rows, &row, &Extra { class, ..extra }, &version);
    Ok(())
}

/// The null version, when `newest` is the newest one.
fn null(rows: &impl Read, bucket: BucketId, key: &str, newest: Option<(Extra, Version)>) -> Result<Option<(Extra, Version)>, Error> {
    match newest {
        Some((_, version)) if !version.is_null() => {
            let pointer = keys::null(bucket, key);
            let Some(value) = rows.bytes(&pointer) else { return Ok(None) };
            let id =
                decode(&pointer, &value).map(|revision| RankedId::of_revision(bucket, revision)).or_else(|_| decode(&pointer, &value))?;
            rows.row_with(&keys::version(bucket, key, id))
        }
        newest => Ok(newest),
    }
}

/// As in the version's row key, an old id goes without its name.
fn point_to_null(rows: &mut RowsMut<'_>, bucket: BucketId, key: &str, id: RankedId) {
    if id.is_old() { write(rows, &keys::null(bucket, key), &id.rank) } else { write(rows, &keys::null(bucket, key), &id) }
}
