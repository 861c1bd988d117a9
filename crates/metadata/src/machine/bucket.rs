//! The state of a bucket in one partition: open, closed or removed.
//!
//! Always holds:
//! - **Closed by default.** A write is accepted only while the row of this incarnation says open. So a gateway with a stale cache cannot
//!   write into a deleted bucket.
//! - **Attempts only rise.** Within one attempt, closing comes before reopening, so a late close undoes nothing. Settings run under
//!   attempts too, and only an open bucket takes one. A removed incarnation never opens again.
//! - **Closing proves emptiness.** The closing command looks for a row itself. Its answer holds until the bucket is reopened.
//!
//! Removal is one command, because a closed, empty incarnation has no object or upload rows. Uncollected parts belong to the garbage queue,
//! and results of Complete age out. The tombstone stays: about 30 bytes for every bucket ever created.

use consensus::RowsMut;
use protocol::{BucketId, Versioning, key_hash};
use runtime::probe;

use crate::error::{malformed, stale};
use crate::format::keys;
use crate::format::rows::{BucketRow, BucketState, Read, Share, write};
use crate::machine::owned::OwnedRows;
use crate::{BucketUsage, Error};

/// Open for the keys of `share`, or reopen after a close of the same or an older attempt.
pub(crate) fn open(rows: &mut RowsMut<'_>, bucket: BucketId, attempt: u64, share: Share) -> Result<(), Error> {
    check_share(share)?;
    let row = match find(rows, bucket)? {
        None => BucketRow::new(BucketState::Open, attempt, share),
        Some(row) if row.state == BucketState::Removed => return stale(),
        Some(row) if attempt < row.attempt => return stale(),
        Some(row) => BucketRow { state: BucketState::Open, attempt, share, ..row },
    };
    write(rows, &keys::bucket(bucket), &row);
    Ok(())
}

/// Close; the emptiness that is returned holds until the bucket is reopened, as nothing is written to a closed one.
/// An incarnation that was never opened here gets a closed row: a delayed open of an older attempt must not open it.
pub(crate) fn close(rows: &mut RowsMut<'_>, bucket: BucketId, attempt: u64, share: Share) -> Result<bool, Error> {
    check_share(share)?;
    let row = match find(rows, bucket)? {
        None => BucketRow::new(BucketState::Closed, attempt, share),
        Some(row) if attempt < row.attempt => return stale(),
        Some(row) if row.state == BucketState::Removed => return Ok(true),
        // Reopened under this very attempt: the close is a late one.
        Some(row) if attempt == row.attempt && row.state == BucketState::Open => return stale(),
        Some(row) => BucketRow { state: BucketState::Closed, attempt, ..row },
    };
    write(rows, &keys::bucket(bucket), &row);
    // Until a restore is confirmed, another one may still bring objects back.
    Ok(is_empty(rows, bucket) && rows.bytes(&[keys::RESTORE_MARK]).is_none())
}

/// Remove a closed, empty bucket. Its row stays as a tombstone. Returns false if it was already removed.
pub(crate) fn remove(rows: &mut RowsMut<'_>, bucket: BucketId, attempt: u64) -> Result<bool, Error> {
    let Some(row) = find(rows, bucket)? else { return Err(Error::NotOpen) };
    match row.state {
        _ if attempt < row.attempt => stale(),
        BucketState::Removed => Ok(false),
        BucketState::Closed if attempt > row.attempt => Err(malformed("remove under an attempt that did not close")),
        BucketState::Closed if is_empty(rows, bucket) => {
            write(rows, &keys::bucket(bucket), &BucketRow { state: BucketState::Removed, ..row });
            Ok(true)
        }
        BucketState::Closed => Err(malformed("remove of a bucket that is not empty")),
        BucketState::Open => Err(malformed("remove of a bucket that is open")),
    }
}

/// Set the versioning that later writes are judged by. A closed bucket may be about to go: it takes no setting.
pub(crate) fn set_versioning(rows: &mut RowsMut<'_>, bucket: BucketId, attempt: u64, versioning: Versioning) -> Result<(), Error> {
    if versioning == Versioning::Unversioned {
        return Err(malformed("versioning cannot be unset"));
    }
    let row = settable(rows, bucket, attempt)?;
    write(rows, &keys::bucket(bucket), &BucketRow { versioning, ..row });
    Ok(())
}

/// The row of a bucket that takes a setting under `attempt`, with that attempt in it.
pub(crate) fn settable(rows: &impl Read, bucket: BucketId, attempt: u64) -> Result<BucketRow, Error> {
    let Some(row) = find(rows, bucket)? else { return Err(Error::NotOpen) };
    match row.state {
        BucketState::Removed => Err(Error::NotOpen),
        _ if attempt < row.attempt => stale(),
        BucketState::Closed => Err(Error::Closed),
        BucketState::Open => Ok(BucketRow { attempt, ..row }),
    }
}

/// The row of a bucket that is closed under this very attempt; none if it is removed.
pub(crate) fn closed(rows: &impl Read, bucket: BucketId, attempt: u64) -> Result<Option<BucketRow>, Error> {
    let Some(row) = find(rows, bucket)? else { return Err(Error::NotOpen) };
    match row.state {
        _ if attempt < row.attempt => stale(),
        BucketState::Removed => Ok(None),
        BucketState::Closed if attempt == row.attempt => Ok(Some(row)),
        BucketState::Open if attempt == row.attempt => stale(),
        BucketState::Closed | BucketState::Open => Err(malformed("the bucket was not closed under this attempt")),
    }
}

/// The row of a bucket that takes a write to `key`.
pub(crate) fn writable(rows: &impl Read, bucket: BucketId, key: &str) -> Result<BucketRow, Error> {
    check_key(key)?;
    let row = find(rows, bucket)?.ok_or(Error::NotOpen)?;
    match row.state {
        BucketState::Removed => {
            probe!("write-to-a-removed-bucket");
            Err(Error::NotOpen)
        }
        BucketState::Closed => {
            probe!("write-to-a-closed-bucket");
            Err(Error::Closed)
        }
        // The writer's list of partitions is not ours: it refreshes.
        BucketState::Open if !row.share.holds(key_hash(bucket, key)) => Err(Error::NotOpen),
        BucketState::Open => Ok(row),
    }
}

/// The row of a bucket that can be read: also a closed one, which may reopen.
pub(crate) fn readable(rows: &impl Read, bucket: BucketId) -> Result<BucketRow, Error> {
    match find(rows, bucket)? {
        Some(row) if row.state != BucketState::Removed => Ok(row),
        _ => Err(Error::NotOpen),
    }
}

/// The row of an incarnation, whatever its state.
pub(crate) fn find(rows: &impl Read, bucket: BucketId) -> Result<Option<BucketRow>, Error> {
    rows.row(&keys::bucket(bucket))
}

/// State and counts.
pub(crate) fn usage(rows: &impl Read, bucket: BucketId) -> Result<Option<BucketUsage>, Error> {
    Ok(find(rows, bucket)?.map(|row| BucketUsage {
        open: row.state == BucketState::Open,
        removed: row.state == BucketState::Removed,
        attempt: row.attempt,
        versioning: row.versioning,
        objects: row.objects,
        bytes: row.bytes,
        uploads: row.uploads,
    }))
}

/// Write the row back with its new counts.
pub(crate) fn store(rows: &mut RowsMut<'_>, bucket: BucketId, row: &BucketRow) {
    write(rows, &keys::bucket(bucket), row);
}

/// Fails unless S3 knows such a key.
pub(crate) fn check_key(key: &str) -> Result<(), Error> {
    if key.is_empty() || key.len() > protocol::limits::KEY_BYTES_MAX {
        return Err(malformed("a key has 1 to 1024 bytes"));
    }
    Ok(())
}

impl BucketRow {
    fn new(state: BucketState, attempt: u64, share: Share) -> BucketRow {
        BucketRow { state, attempt, share, versioning: Versioning::Unversioned, objects: 0, bytes: 0, uploads: 0 }
    }
}

/// By the owned rows themselves, not by the counts.
pub(crate) fn is_empty(rows: &impl Read, bucket: BucketId) -> bool {
    let rows = OwnedRows::of(rows).expect("the range decodes, as every request reads it first");
    [keys::OBJECTS, keys::UPLOADS].into_iter().all(|family| {
        let range = keys::prefixed(family, bucket, "");
        rows.first_in(&range.start, &range.end).is_none()
    })
}

fn check_share(share: Share) -> Result<(), Error> {
    if share.index < share.of { Ok(()) } else { Err(malformed("the share's index lies beyond its count")) }
}
