//! A restored partition until an operator has confirmed its restore.
//!
//! Always holds until then:
//! - A bucket with object lock refuses deletions by version id, as locks may be lost. The rows say so, because gateways and the root
//!   group hear of a restore only later.
//! - No bucket counts as empty, so none is deleted: the operator may yet restore a better source.
//! - A bucket that was deleted since serves nothing, but its rows and blobs stay.

use consensus::RowsMut;
use protocol::{BucketId, Version};
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::error::stale;
use crate::format::keys;
use crate::format::rows::{BucketRow, BucketState, Read, decode_with, next_revision, unreadable, write};
use crate::machine::{bucket, catalog, events, lifecycle, protection, ranks, replication, upload, usage, versions};

pub use crate::error::RESTORE_UNCONFIRMED;

/// Versions that one command removes.
const PURGED_MAX: usize = 256;

/// The row of an unconfirmed restore. The order of fields is a disk format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RestoreMark {
    pub recovery_number: u64,
    /// When the backup began, in milliseconds since 1970, if the rows come from one.
    pub backup_ms: Option<u64>,
    /// Deleted buckets that may still have rows.
    pub deleted: Vec<BucketId>,
}

/// Store the mark in staged rows, and turn its buckets into tombstones.
pub(crate) fn begin(rows: &mut RowsMut<'_>, mut new: RestoreMark) -> Result<(), Error> {
    for &id in &new.deleted {
        set_state(rows, id, BucketState::Removed)?;
        lifecycle::forget(rows, id);
    }
    if let Some(earlier) = mark(rows)? {
        new.deleted.extend(earlier.deleted);
        new.backup_ms = earlier.backup_ms.or(new.backup_ms);
    }
    write(rows, &[keys::RESTORE_MARK], &new);
    Ok(())
}

pub(crate) fn mark(rows: &impl Read) -> Result<Option<RestoreMark>, Error> {
    rows.row(&[keys::RESTORE_MARK])
}

/// One step of confirming the restores up to `recovery_number`. True once nothing is left.
pub(crate) fn confirm(rows: &mut RowsMut<'_>, recovery_number: u64) -> Result<bool, Error> {
    let Some(mut mark) = mark(rows)? else { return Ok(true) };
    if mark.recovery_number > recovery_number {
        return stale();
    }
    let Some(id) = mark.deleted.pop() else {
        rows.remove(&[keys::RESTORE_MARK]);
        return Ok(true);
    };
    // The mark may be older than the range. Then the bucket was pruned here, and its owners purge it.
    if bucket::find(rows, id)?.is_none() {
        write(rows, &[keys::RESTORE_MARK], &mark);
        return Ok(false);
    }
    purge(rows, id)?;
    if bucket::is_empty(rows, id) {
        protection::forget(rows, id);
        usage::forget(rows, id);
        events::forget_rules(rows, id);
        ranks::forget(rows, id);
        catalog::forget(rows, id);
        replication::forget(rows, id)?;
        write(rows, &[keys::RESTORE_MARK], &mark);
    }
    Ok(false)
}

/// Queue some versions and uploads as garbage. Locks do not count: the bucket was empty when it was deleted.
fn purge(rows: &mut RowsMut<'_>, id: BucketId) -> Result<(), Error> {
    let attempt = set_state(rows, id, BucketState::Closed)?.attempt;
    upload::discard(rows, id, attempt, u32::MAX)?;
    let (mut row, all) = (set_state(rows, id, BucketState::Removed)?, keys::prefixed(keys::OBJECTS, id, ""));
    for _ in 0..runtime::shrinkable("purged-versions", PURGED_MAX, 2) {
        let Some((at, value)) = rows.last(&all.start, &all.end) else { break };
        let (key, _) = keys::split(&at).ok_or_else(|| unreadable(&at, "its key is no key"))?;
        let revision = next_revision(rows)?;
        versions::remove(rows, id, &key, &mut row, decode_with::<Version>(&at, &value)?, revision)?;
    }
    bucket::store(rows, id, &row);
    Ok(())
}

fn set_state(rows: &mut RowsMut<'_>, id: BucketId, state: BucketState) -> Result<BucketRow, Error> {
    let row = BucketRow { state, ..bucket::find(rows, id)?.ok_or(Error::NotOpen)? };
    bucket::store(rows, id, &row);
    Ok(row)
}
