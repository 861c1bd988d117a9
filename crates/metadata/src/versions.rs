//! The versions of one key: the current version, the null version, and how versions are added and removed.
//!
//! Always holds:
//! - The newest row of a key is its current version.
//! - **Versions go only by id.** A deletion by id removes exactly that version. Other writes and deletions remove only the null version,
//!   and only while versioning is not enabled.
//! - **One null version.** A key has at most one. If it is not the newest, the key's null row points to it, so it is found in one step.
//!   That row may stay when the version becomes the newest again, but never points to a missing version.

use consensus::RowsMut;
use protocol::{Body, BucketId, ClassName, Home, Revision, Version, VersionId, Versioning};
use runtime::probe;

use crate::commands::VERSION_2;
use crate::rows::{BucketRow, GarbageContent, Read, decode_with, extra_of, write, write_with};
use crate::usage::{self, Sign};
use crate::{Error, Extra, garbage, keys};

/// A gateway refuses clients whose clock differs from its own by more than this.
const CLOCKS_APART_MS_MAX: u64 = 15 * 60 * 1000;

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
        Some(VersionId::Null) => match null(rows, bucket, key, newest(rows, bucket, key)?)? {
            Some(version) => rows.row_with(&keys::object(bucket, key, version.revision())),
            None => Ok(None),
        },
        Some(VersionId::Numbered(revision)) => {
            let found = rows.row_with::<Version>(&keys::object(bucket, key, revision))?;
            // A null version has one name only.
            Ok(found.filter(|(_, version)| !version.is_null()))
        }
    }
}

/// Where the version of that name stands among those of its key, if it is there.
pub(crate) fn place(rows: &impl Read, bucket: BucketId, key: &str, id: VersionId) -> Result<Option<Revision>, Error> {
    match id {
        VersionId::Numbered(revision) => Ok(Some(revision)),
        VersionId::Null => Ok(chosen(rows, bucket, key, Some(id))?.map(|(_, version)| version.revision())),
    }
}

/// The id that clients see for a version. `None` if versioning was never set.
pub(crate) fn shown(row: &BucketRow, version: &Version) -> Option<VersionId> {
    (row.versioning != Versioning::Unversioned).then(|| version.id())
}

/// The modification time of a version that follows `newest`. Gateway clocks differ, and clients detect changes by these times, so they do
/// not go backwards. The exception is a previous time so far ahead that it would freeze later ones for long.
pub(crate) fn time_behind(rows: &RowsMut<'_>, newest: Option<&Version>, modified_ms: u64) -> u64 {
    let before = match newest {
        _ if rows.version() < VERSION_2 => return modified_ms,
        None => return modified_ms,
        Some(Version::Object(record)) => record.modified_ms,
        Some(Version::Marker(marker)) => marker.modified_ms,
    };
    if before > modified_ms && before - modified_ms <= CLOCKS_APART_MS_MAX {
        probe!("time-of-a-version-held-back");
        return before;
    }
    modified_ms
}

/// Make `version` the newest of its key. One that is null takes the place of the null version before it; no other
/// version goes. `newest` is the newest before.
pub(crate) fn add(
    rows: &mut RowsMut<'_>,
    bucket: BucketId,
    key: &str,
    row: &mut BucketRow,
    newest: Option<Version>,
    version: &Version,
    extra: &Extra,
) -> Result<(), Error> {
    let revision = version.revision();
    if version.is_null() {
        if let Some(old) = null(rows, bucket, key, newest)? {
            remove(rows, bucket, key, row, old, revision)?;
        }
    } else if let Some(newest) = newest.filter(Version::is_null) {
        probe!("null-version-covered");
        write(rows, &keys::null(bucket, key), &newest.revision());
    }
    if let Version::Object(record) = version {
        row.objects += 1;
        row.bytes = row.bytes.saturating_add(record.bytes);
    }
    usage::count_version(rows, (bucket, key), row, version, extra.class, Sign::Plus)?;
    write_with(rows, &keys::object(bucket, key, revision), extra, version);
    Ok(())
}

/// Remove exactly this version, for the command of `revision`, and queue its blobs as garbage.
pub(crate) fn remove(
    rows: &mut RowsMut<'_>,
    bucket: BucketId,
    key: &str,
    row: &mut BucketRow,
    version: Version,
    revision: Revision,
) -> Result<(), Error> {
    let own = keys::object(bucket, key, version.revision());
    let class = extra_of(&own, &rows.get(&own).expect("the command has just read it"))?.class;
    rows.remove(&own);
    usage::count_version(rows, (bucket, key), row, &version, class, Sign::Minus)?;
    if row.versioning != Versioning::Unversioned && version.is_null() {
        rows.remove(&keys::null(bucket, key));
    }
    let Version::Object(record) = version else { return Ok(()) };
    let restore = keys::restore(bucket, key, record.revision);
    if rows.get(&restore).is_some() {
        rows.remove(&restore);
    }
    row.objects = row.objects.saturating_sub(1);
    row.bytes = row.bytes.saturating_sub(record.bytes);
    let condemned = match record.body {
        Body::Inline(_) => return Ok(()),
        Body::Blobs(blobs) if blobs.is_empty() => return Ok(()),
        Body::Blobs(blobs) => GarbageContent::Blobs(blobs),
        Body::Parts { upload, .. } => GarbageContent::Upload(upload),
    };
    garbage::queue(rows, revision, garbage::REPLACED, Home::of(bucket, key), condemned);
    Ok(())
}

/// Give the version at `revision`, which exists, another class. Its blobs stay where they are until the mover comes.
pub(crate) fn set_class(rows: &mut RowsMut<'_>, bucket: BucketId, key: &str, revision: Revision, class: ClassName) -> Result<(), Error> {
    let row = keys::object(bucket, key, revision);
    let (extra, version) = rows.row_with::<Version>(&row)?.expect("the command has just read it");
    crate::rebind::count_transition(rows)?;
    if let Version::Object(record) = &version {
        usage::count_transition(rows, bucket, &row, record.bytes, extra.class, class)?;
    }
    write_with(rows, &row, &Extra { class, ..extra }, &version);
    Ok(())
}

/// The null version, when `newest` is the newest one.
fn null(rows: &impl Read, bucket: BucketId, key: &str, newest: Option<Version>) -> Result<Option<Version>, Error> {
    match newest {
        Some(version) if !version.is_null() => {
            let Some(revision) = rows.row::<Revision>(&keys::null(bucket, key))? else { return Ok(None) };
            rows.row(&keys::object(bucket, key, revision))
        }
        newest => Ok(newest),
    }
}
