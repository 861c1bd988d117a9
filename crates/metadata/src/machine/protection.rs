//! What a bucket demands of new versions: object lock with its default retention, and encryption.
//!
//! Always holds:
//! - **The partition's row decides.** Once it is set, no gateway writes an unlocked or plain version, whatever it has cached.
//! - **Lock is for good.** It needs versioning enabled, and keeps it so. Then no write replaces a version, and only a deletion by version
//!   id can meet a lock.

use consensus::RowsMut;
use protocol::{BucketId, Versioning};

use crate::error::malformed;
use crate::format::keys;
use crate::format::rows::{Read, write};
use crate::machine::bucket;
use crate::{Error, Extra, Lock, Protection, Retention, Time};

/// Set what later writes are judged by. A setting without lock leaves the lock as it is.
pub(crate) fn set(rows: &mut RowsMut<'_>, bucket: BucketId, attempt: u64, protection: Protection) -> Result<(), Error> {
    let row = bucket::settable(rows, bucket, attempt)?;
    if protection.lock.is_some() && row.versioning != Versioning::Enabled {
        return Err(Error::LockNeedsVersioning);
    }
    let protection = Protection { lock: protection.lock.or(of(rows, bucket)?.lock), ..protection };
    bucket::store(rows, bucket, &row);
    write(rows, &keys::protection(bucket), &protection);
    Ok(())
}

/// The bucket is gone.
pub(crate) fn forget(rows: &mut RowsMut<'_>, bucket: BucketId) {
    let key = keys::protection(bucket);
    if rows.get(&key).is_some() {
        rows.remove(&key);
    }
}

/// As the rows say.
pub(crate) fn of(rows: &impl Read, bucket: BucketId) -> Result<Protection, Error> {
    Ok(rows.row(&keys::protection(bucket))?.unwrap_or_default())
}

/// Fails unless the bucket may have this versioning.
pub(crate) fn check_versioning(rows: &impl Read, bucket: BucketId, versioning: Versioning) -> Result<(), Error> {
    if versioning != Versioning::Enabled && of(rows, bucket)?.lock.is_some() { Err(Error::LockNeedsVersioning) } else { Ok(()) }
}

/// Fails with [`Error::Locked`] if a version of the bucket may have lost its lock in a restore that is not confirmed.
pub(crate) fn check_removal(rows: &impl Read, bucket: BucketId) -> Result<(), Error> {
    if rows.bytes(&[keys::RESTORE_MARK]).is_some() && of(rows, bucket)?.lock.is_some() { Err(Error::Locked) } else { Ok(()) }
}

/// Fails unless a new version or upload may have these facts.
pub(crate) fn check_new(protection: &Protection, extra: &Extra) -> Result<(), Error> {
    check_acl(&extra.acl)?;
    if extra.lock != Lock::default() && protection.lock.is_none() {
        return Err(Error::LockNotEnabled);
    }
    if protection.must_encrypt && extra.encryption.is_none() {
        return Err(Error::MustEncrypt);
    }
    Ok(())
}

/// Fails unless an ACL keeps to its limit.
pub(crate) fn check_acl(acl: &access::Acl) -> Result<(), Error> {
    if acl.grants.as_ref().is_some_and(|grants| grants.len() > access::GRANTS_MAX) {
        return Err(malformed("an ACL has at most 100 grants"));
    }
    Ok(())
}

/// The facts of a version that is made at `time`: with the default retention, unless it brings its own.
pub(crate) fn with_default(protection: &Protection, mut extra: Extra, time: Option<Time>) -> Result<Extra, Error> {
    if let (None, Some(default)) = (extra.lock.retention, protection.lock.and_then(|lock| lock.default)) {
        extra.lock.retention = Some(Retention::by_default(default, time)?);
    }
    Ok(extra)
}
