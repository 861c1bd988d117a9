//! Changes to a version that make no new one: its tags, ACL and lock.
//!
//! Always holds: one command both chooses the version and changes it, and keeps every fact that it does not name.

use access::Acl;
use consensus::RowsMut;
use protocol::{BucketId, Record, Version, VersionId};
use runtime::probe;

use crate::format::keys;
use crate::format::rows::{next_revision, write_with};
use crate::machine::replication::{self, VersionChange};
use crate::machine::usage::weight;
use crate::machine::{bucket, protection, tiers, versions};
use crate::{Error, Extra, LockChange, TaggedVersion, Terms};

/// Apply `change` to the key's current version, or to the one that is named.
pub(crate) fn version(
    rows: &mut RowsMut<'_>,
    bucket: BucketId,
    key: &str,
    version: Option<VersionId>,
    change: impl FnOnce(&mut Record, &mut Extra) -> Result<(), Error>,
) -> Result<TaggedVersion, Error> {
    let row = bucket::writable(rows, bucket, key)?;
    let (mut extra, mut record) = match (versions::chosen(rows, bucket, key, version)?, version) {
        (Some((extra, Version::Object(record))), _) => (extra, record),
        (Some((extra, Version::Marker(marker))), _) => {
            probe!("tags-of-a-delete-marker");
            let ranked = extra.ranked.filter(|_| !marker.null);
            return Err(ranked.map_or(Error::Marked(marker), |facts| Error::RankedMarked(marker, facts.id)));
        }
        (None, Some(_)) => return Err(Error::NoSuchVersion),
        (None, None) => return Err(Error::NoSuchKey),
    };
    let replicated = (extra.tags_rank(), extra.lock);
    let weighed = weight::of(key, &record.headers, &record.tags, &extra);
    change(&mut record, &mut extra)?;
    let revision = next_revision(rows)?;
    let version = Version::Object(record);
    let own = keys::version(bucket, key, extra.ranked_id(bucket, version.revision()));
    weight::change(rows, bucket, &own, weighed, weight::of_version(key, &version, &extra))?;
    write_with(rows, &own, &extra, &version);
    if replicated.1 != extra.lock {
        tiers::note_lock(rows, &own, extra.lock)?;
    }
    if replicated != (extra.tags_rank(), extra.lock) {
        replication::note(rows, bucket, &own, VersionChange::Amended { has_new_tags: replicated.0 != extra.tags_rank() })?;
    }
    Ok(TaggedVersion { revision, version: versions::shown(&row, &extra, &version) })
}

/// Replace owner and grants.
pub(crate) fn acl(rows: &mut RowsMut<'_>, bucket: BucketId, key: &str, id: Option<VersionId>, acl: Acl) -> Result<TaggedVersion, Error> {
    protection::check_acl(&acl)?;
    version(rows, bucket, key, id, |_, extra| {
        extra.acl = acl;
        Ok(())
    })
}

/// Change the retention or the legal hold.
pub(crate) fn lock(
    rows: &mut RowsMut<'_>,
    bucket: BucketId,
    key: &str,
    id: Option<VersionId>,
    change: LockChange,
    terms: &Terms,
) -> Result<TaggedVersion, Error> {
    bucket::writable(rows, bucket, key)?;
    protection::of(rows, bucket)?.lock.ok_or(Error::LockNotEnabled)?;
    version(rows, bucket, key, id, |_, extra| {
        extra.lock = extra.lock.changed(change, terms.time, terms.bypass)?;
        Ok(())
    })
}
