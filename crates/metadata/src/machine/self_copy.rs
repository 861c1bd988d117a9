//! Copies an object onto itself without touching its blobs. S3 has no other way to change the metadata of an object.
//!
//! A blob has one home, which is a bucket and a key, and one row references it. Such a copy replaces the key's null version, so the new
//! row can take over the blobs or parts of the old one, and both rules still hold. The new row has a new revision, and so sorts before
//! the old one: see [`stored`](super::stored) for what that means to a walk.
//!
//! Always holds:
//! - **The body changes rows in one command.** It is never queued as garbage, and the blob index stays as it is.
//! - **The body comes from the stored row.** So the copy undoes no `Rebind` that came after the gateway's read.
//! - If new blobs would differ from the kept ones in any way, the command is refused with [`Error::Changed`].

use consensus::RowsMut;
use protocol::{Body, BucketId, Record, Version};
use runtime::probe;

use crate::format::keys;
use crate::format::rows::{Read, next_revision};
use crate::machine::{bucket, loss_row, object, protection, ranks, short, tags, tiers, versions};
use crate::{AppliedWrite, Error, Extra, SelfCopy, VersionSource};

impl SelfCopy {
    /// Whether a version with the facts `new` can take over the body of `source`, as far as the two versions decide that.
    ///
    /// A copy draws its own key, which cannot open the old blobs, and a copy is also how an exposed key is replaced. The ETag of a version
    /// from another store need not be an MD5, but a client's version promises one.
    pub fn can_keep_body(source: &Record, old: &Extra, new: &Extra) -> bool {
        source.null
            && !matches!(source.body, Body::Inline(_))
            && old.encryption.is_none()
            && new.encryption.is_none()
            && old.class == new.class
            && old.source() == VersionSource::Client
    }
}

/// Fails as [`object::put`] does, or with [`Error::Changed`] if the gateway must copy the bytes.
pub(crate) fn apply(
    rows: &mut RowsMut<'_>,
    (bucket, key): (BucketId, &str),
    copy: SelfCopy,
    extra: Extra,
    is_keyed: bool,
) -> Result<AppliedWrite, Error> {
    let mut row = bucket::writable(rows, bucket, key)?;
    tags::check(&copy.tags)?;
    protection::check_new(&protection::of(rows, bucket)?, &extra)?;
    let old = versions::chosen(rows, bucket, key, None)?.ok_or(Error::Changed)?;
    let (old_extra, old_version) = &old;
    let source = object::object(old_version).filter(|record| record.revision == copy.source).ok_or(Error::Changed)?;
    let old_row = keys::version(bucket, key, old_extra.ranked_id(bucket, source.revision));
    // With versioning enabled the source stays, and two rows would share its blobs. Object lock needs that versioning, so neither a
    // lock nor a default retention can concern what follows.
    if !object::is_null(&row) || !SelfCopy::can_keep_body(source, old_extra, &extra) || needs_new_blobs(rows, &old_row)? {
        probe!("copy-onto-itself-refused");
        return Err(Error::Changed);
    }
    object::check_preconditions(&copy.conditions, Some(source))?;

    // The checks have passed, and the rows change from here on.
    probe!("copy-onto-itself-kept-its-body");
    if matches!(source.body, Body::Parts { .. }) {
        probe!("copy-onto-itself-kept-its-parts");
    }
    let revision = next_revision(rows)?;
    let modified_ms = versions::time_behind(rows, Some(old_version), copy.modified_ms);
    let version = Version::Object(Record { revision, modified_ms, headers: copy.headers, tags: copy.tags, ..source.clone() });
    let extra = Extra { ranked: ranks::next(rows, (bucket, key), &row, Some(&old), &version, is_keyed)?, ..extra };
    versions::unlink(rows, bucket, key, &mut row, old)?;
    // The null version is gone, so there is nothing that the new one could replace.
    versions::add(rows, bucket, key, &mut row, None, &version, &extra)?;
    bucket::store(rows, bucket, &row);
    Ok(AppliedWrite { revision, replaced: true, version: versions::shown(&row, &extra, &version), marker: false })
}

/// Whether the blobs of the version in `row` are lost, lack shards or lie in a cold tier. The rows that say so go with the version. After
/// a restore that is not confirmed, any blob may be missing.
fn needs_new_blobs(rows: &impl Read, row: &[u8]) -> Result<bool, Error> {
    Ok(rows.bytes(&loss_row::key(row)).is_some()
        || short::has_row(rows, row)
        || rows.bytes(&[keys::RESTORE_MARK]).is_some()
        || tiers::cold_class(rows, row)?.is_some())
}
