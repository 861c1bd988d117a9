//! The commands that change the directory, with the rules that tie it to identities and buckets.
//!
//! Always holds at level 2: an identity and its owner come and go in one command, and the account of every bucket exists.

use super::{Counters, Verdict, buckets, identities, tables};
use crate::Error;
use crate::accounts::{Account, KeyOwner, User};
use crate::commands::Reply;
use crate::directory::{Encoded, KEY_BYTES_MAX, ROW_BYTES_MAX, Writes, key};
use crate::rows::SALT_BYTES;
use consensus::RowsMut;

/// Why `CreateIdentity` is refused at level 2.
pub(crate) const NEEDS_AN_OWNER: &str = "an identity needs an owner now: use the `keepstone` of the release that the nodes run";

/// Enter level 2. The identities that exist become roots of the first account, so that they may still do everything.
pub(super) fn enter_second_level(rows: &mut RowsMut<'_>, counters: &Counters) -> Verdict {
    if tables::check_level(rows).is_ok() {
        return Verdict::Unchanged(Reply::Done);
    }
    for access_key in identities::access_keys(rows) {
        tables::write(rows, counters, &key::<KeyOwner>(&access_key), Some(Encoded::of(&KeyOwner::FIRST_ROOT)));
    }
    tables::set_standing(rows, |standing| (standing.level, standing.edited) = (2, counters.revision + 1));
    Verdict::Changed(Reply::Done)
}

pub(super) fn confirm(rows: &mut RowsMut<'_>) -> Result<Verdict, Error> {
    tables::check_level(rows)?;
    if !tables::standing(rows).unconfirmed {
        return Ok(Verdict::Unchanged(Reply::Done));
    }
    tables::set_standing(rows, |standing| standing.unconfirmed = false);
    Ok(Verdict::Changed(Reply::Done))
}

pub(super) fn edit(rows: &mut RowsMut<'_>, counters: &Counters, writes: Writes) -> Result<Verdict, Error> {
    check(rows, &writes)?;
    Ok(write(rows, counters, writes, Reply::Done))
}

/// Create an identity together with the rows that say whose it is.
pub(super) fn issue_key(
    rows: &mut RowsMut<'_>,
    counters: &Counters,
    access_key: String,
    name: String,
    salt: [u8; SALT_BYTES],
    writes: Writes,
) -> Result<Verdict, Error> {
    check(rows, &writes)?;
    match identities::create(rows, access_key, name, salt)? {
        Verdict::Changed(reply) => Ok(write(rows, counters, writes, reply)),
        repeated @ Verdict::Unchanged(_) => Ok(repeated),
    }
}

/// Remove an identity, and its user if that has no other key.
pub(super) fn remove_key(rows: &mut RowsMut<'_>, counters: &Counters, access_key: &str) -> Result<Verdict, Error> {
    let verdict = identities::remove(rows, access_key)?;
    let Some(owner) = tables::find::<KeyOwner>(rows, access_key) else { return Ok(verdict) };
    tables::write(rows, counters, &key::<KeyOwner>(access_key), None);
    if let Some(user) = owner.user_row()
        && !identities::access_keys(rows).iter().any(|other| tables::find::<KeyOwner>(rows, other).as_ref() == Some(&owner))
    {
        tables::write(rows, counters, &key::<User>(&user), None);
    }
    Ok(verdict)
}

fn check(rows: &RowsMut<'_>, writes: &Writes) -> Result<(), Error> {
    tables::check_level(rows)?;
    if writes.seen != tables::standing(rows).edited {
        return Err(Error::StaleAttempt);
    }
    for (name, value) in &writes.rows {
        if name.len() > KEY_BYTES_MAX || value.as_ref().is_some_and(|value| value.0.len() > ROW_BYTES_MAX) {
            return Err(Error::Refused("a row of the directory has at most 128 KiB, and its name 512 bytes".into()));
        }
        let removed_account = name.strip_prefix(&key::<Account>("")).filter(|_| value.is_none());
        if let Some(bucket) = removed_account.and_then(|account| buckets::first_of(rows, account)) {
            return Err(Error::Refused(format!("the account owns the bucket {bucket}: delete its buckets first")));
        }
    }
    Ok(())
}

fn write(rows: &mut RowsMut<'_>, counters: &Counters, writes: Writes, reply: Reply) -> Verdict {
    for (name, value) in writes.rows {
        tables::write(rows, counters, &name, value);
    }
    Verdict::Changed(reply)
}
