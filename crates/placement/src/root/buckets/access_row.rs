//! The row with a bucket's [`BucketAccess`]. A bucket without one has the default.
//!
//! Always holds: the row is written by the command that begins the bucket, and goes with it. Object lock implies enabled versioning, and
//! `BucketOwnerEnforced` an ACL without grants to others.

use crate::accounts::Account;
use crate::bucket_access::{AccessPart, BucketAccess, refusals};
use crate::commands::Reply;
use crate::root::{Counters, Verdict, buckets, decode_row, tables};
use crate::{Bucket, BucketState, Error};
use access::AccountId;
use consensus::{Rows, RowsMut};
use protocol::{BucketId, Versioning, wire};

const PREFIX: &[u8] = b"bucket-access/";
/// Longest encoded part, and longest row of a new bucket.
const PART_BYTES_MAX: usize = (65 << 10) + 16;

/// Begin or go on with the creation of a bucket that has `settings` from its first moment.
pub(crate) fn begin(
    rows: &mut RowsMut<'_>,
    counters: &mut Counters,
    name: String,
    owner: AccountId,
    created_ms: u64,
    settings: &BucketAccess,
) -> Result<Verdict, Error> {
    tables::check_level(rows)?;
    if owner != AccountId::FIRST && tables::find::<Account>(rows, &owner.to_string()).is_none() {
        return Err(Error::Refused("the account does not exist".into()));
    }
    check_length(&wire::encode(settings))?;
    check_acl(settings, owner)?;
    buckets::begin_create(rows, counters, name, owner.to_string(), created_ms, settings)
}

/// Whether a creation may go on with the unfinished one of `creating`, whose lock and encryption partitions may have already.
pub(super) fn check_takeover(rows: &RowsMut<'_>, creating: &Bucket, owner: &str, settings: &BucketAccess) -> Result<(), Error> {
    if tables::check_level(rows).is_ok() && AccountId::of_bucket_owner(&creating.owner) != AccountId::of_bucket_owner(owner) {
        return Err(Error::BucketExists { owner: creating.owner.clone() });
    }
    let begun = find(rows, &creating.name);
    if (&begun.lock, &begun.encryption, &begun.notification) != (&settings.lock, &settings.encryption, &settings.notification) {
        return Err(Error::Refused("the bucket is being created with other settings".into()));
    }
    Ok(())
}

/// Replace one part, so that two settings at once lose nothing. A part that partitions keep takes a new attempt.
pub(crate) fn set(rows: &mut RowsMut<'_>, counters: &mut Counters, name: &str, id: BucketId, part: AccessPart) -> Result<Verdict, Error> {
    tables::check_level(rows)?;
    let mut bucket = buckets::of_incarnation(rows, name, id)?;
    buckets::settings::check_live(Some(bucket.state))?;
    check_length(&wire::encode(&part))?;
    let is_versioned = bucket.versioning == Versioning::Enabled && bucket.setting != Some(Versioning::Suspended);
    if matches!(part, AccessPart::Lock(_)) && !is_versioned {
        return Err(Error::Refused(refusals::LOCK_NEEDS_VERSIONING.into()));
    }
    let (mut settings, is_spread) = (find(rows, name), part.is_spread());
    settings.set(part);
    check_acl(&settings, AccountId::of_bucket_owner(&bucket.owner))?;
    if is_spread {
        counters.attempt += 1;
        (bucket.attempt, settings.spreading) = (counters.attempt, true);
        buckets::store(rows, &bucket);
    }
    store(rows, name, &settings);
    Ok(Verdict::Changed(Reply::BucketAccess(Box::new((bucket, settings, tables::standing(rows))))))
}

/// Every partition has the parts that it keeps, for the current attempt only.
pub(crate) fn finish_spreading(rows: &mut RowsMut<'_>, name: &str, attempt: u64) -> Result<Verdict, Error> {
    if buckets::of_attempt(rows, name, attempt)?.state != BucketState::Live {
        return Err(Error::StaleAttempt);
    }
    let settings = find(rows, name);
    if !settings.spreading {
        return Ok(Verdict::Unchanged(Reply::Done));
    }
    store(rows, name, &BucketAccess { spreading: false, ..settings });
    Ok(Verdict::Changed(Reply::Done))
}

/// A bucket that exists, with its settings.
pub(crate) fn query(rows: &Rows<'_>, name: &str) -> Result<Reply, Error> {
    let bucket = buckets::find(rows, name).filter(|bucket| bucket.state != BucketState::Creating).ok_or(Error::NoSuchBucket)?;
    Ok(Reply::BucketAccess(Box::new((bucket, find_in(rows, name), tables::query_standing(rows)))))
}

pub(super) fn find(rows: &RowsMut<'_>, name: &str) -> BucketAccess {
    decode_row(rows.get(&key(name))).unwrap_or_default()
}

/// [`find`] within a query.
pub(super) fn find_in(rows: &Rows<'_>, name: &str) -> BucketAccess {
    decode_row(rows.get(&key(name))).unwrap_or_default()
}

/// The default takes no row. So below level 2 this writes nothing, as replicas of older releases do.
pub(super) fn store(rows: &mut RowsMut<'_>, name: &str, settings: &BucketAccess) {
    if *settings != BucketAccess::default() {
        rows.put(&key(name), &wire::encode(settings));
    } else if rows.get(&key(name)).is_some() {
        rows.remove(&key(name));
    }
}

fn check_acl(settings: &BucketAccess, owner: AccountId) -> Result<(), Error> {
    if settings.ownership_in_force().acls_count() || settings.acl.grants_only_to(owner) {
        return Ok(());
    }
    Err(Error::Refused(refusals::ACLS_DISABLED.into()))
}

fn check_length(encoded: &[u8]) -> Result<(), Error> {
    if encoded.len() > PART_BYTES_MAX { Err(Error::Malformed("a setting of a bucket has at most 65 KiB".into())) } else { Ok(()) }
}

fn key(name: &str) -> Vec<u8> {
    [PREFIX, name.as_bytes()].concat()
}
