//! Restores of archived versions. A restore copies no bytes: it lets gateways serve the version until a command ends it.
//!
//! Always holds: a version has a row in [`keys::RESTORES`] exactly if its extra facts name a restore, and both have the same end.

use consensus::RowsMut;
use protocol::{BucketId, ClassName, RankedId, Version, VersionId};

use crate::format::keys;
use crate::format::rows::{Read, next_revision, unreadable, write, write_with};
use crate::machine::amend;
use crate::machine::events::{self, EventKind, Origin};
use crate::{Error, Extra, TaggedVersion};

/// Restore the key's current version, or the one that is named, or give its restore a new end. Also returns whether it had one.
pub(crate) fn begin(
    rows: &mut RowsMut<'_>,
    (bucket, key, origin): (BucketId, &str, Option<&Origin>),
    id: Option<VersionId>,
    until_ms: u64,
) -> Result<(TaggedVersion, bool), Error> {
    let (mut place, mut class, mut was_restored) = (RankedId::default(), ClassName::Standard, false);
    let set = |rows: &mut RowsMut<'_>| {
        amend::version(rows, bucket, key, id, |record, extra| {
            place = extra.ranked_id(bucket, record.revision);
            (class, was_restored) = (extra.class, extra.restored_until_ms.replace(until_ms).is_some());
            class.is_archive().ok_or(Error::NotArchived)
        })
    };
    let changed = events::noting(rows, (bucket, key, origin), set, |_| (EventKind::RestoreBegun, id))?;
    write(rows, &keys::in_family(keys::RESTORES, &keys::version(bucket, key, place)), &until_ms);
    // Each event needs a revision of its own.
    let revision = events::noting(rows, (bucket, key, origin), next_revision, |_| (EventKind::Restored { class, until_ms }, id))?;
    Ok((TaggedVersion { revision, ..changed }, was_restored))
}

/// End the restore in the row `restore`, at `now_ms` of cluster time.
pub(crate) fn end(rows: &mut RowsMut<'_>, bucket: BucketId, key: &str, restore: &[u8], now_ms: u64) -> Result<(), Error> {
    let row = keys::in_family(keys::OBJECTS, restore);
    let (extra, version) = rows.row_with::<Version>(&row)?.ok_or_else(|| unreadable(&row, "a restored version is missing"))?;
    let id = extra.version_id(&version);
    write_with(rows, &row, &Extra { restored_until_ms: None, ..extra }, &version);
    rows.remove(restore);
    let origin = Origin { time_ms: now_ms, ..Origin::default() };
    events::noting(rows, (bucket, key, Some(&origin)), next_revision, |_| (EventKind::RestoreEnded, Some(id))).map(drop)
}
