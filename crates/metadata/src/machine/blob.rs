//! The blob index and the writers' floors: which blobs this partition references, and which it never will.
//!
//! Always holds:
//! - **One home per blob.** A blob has an index row from the command that first references it until it is collected. A second command with
//!   the same blob is refused, even if the blob is already garbage. So a blob is referenced by one row and queued as garbage once.
//! - **Settled stays unreferenced.** A blob at or below its writer's floor that has no row never gets one. Complete brings no new blobs, so
//!   floors do not affect it.
//!
//! The index exists because `Settle` must look blobs up in bounded time. Records are found by key, and shards carry only a hash of the key.

use consensus::RowsMut;
use protocol::{BlobId, BlobRef, Home, WriterId};
use runtime::probe;
use std::collections::BTreeSet;

use crate::Error;
use crate::error::malformed;
use crate::format::keys;
use crate::format::rows::{Read, write};
use crate::machine::bucket::find;

/// Most blobs in one question.
pub(crate) const ASKED_MAX: usize = 10_000;

/// Fails unless all these blobs are new and a command may reference them.
pub(crate) fn check_new(rows: &impl Read, blobs: &[BlobRef]) -> Result<(), Error> {
    let mut seen = BTreeSet::new();
    let mut floor: Option<(WriterId, u64)> = None;
    for blob in blobs.iter().map(|named| named.blob) {
        if !seen.insert(blob) {
            return Err(malformed("a blob is named twice"));
        }
        let limit = match floor {
            Some((writer, limit)) if writer == blob.writer => limit,
            _ => floor_of(rows, blob.writer)?,
        };
        floor = Some((blob.writer, limit));
        if blob.counter <= limit {
            probe!("commit-of-a-settled-blob");
            return Err(Error::Settled);
        }
        if rows.bytes(&keys::blob(blob)).is_some() {
            return Err(malformed("a blob already has a home"));
        }
    }
    Ok(())
}

/// Enter blobs that were checked.
pub(crate) fn name(rows: &mut RowsMut<'_>, home: Home, blobs: &[BlobRef]) {
    for named in blobs {
        write(rows, &keys::blob(named.blob), &home);
    }
}

/// Forget blobs that were collected.
pub(crate) fn forget(rows: &mut RowsMut<'_>, blobs: &[BlobRef]) {
    for named in blobs {
        rows.remove(&keys::blob(named.blob));
    }
}

/// Raise the writer's floor to `up_to`, and return which of `asked` are referenced. The others never will be. Refused as a whole if any
/// home is elsewhere: "unreferenced" from the wrong partition would get live blobs deleted.
pub(crate) fn settle(rows: &mut RowsMut<'_>, writer: WriterId, up_to: u64, asked: &[(Home, BlobId)]) -> Result<Vec<BlobId>, Error> {
    if asked.len() > ASKED_MAX {
        return Err(malformed("more than 10,000 blobs in one settlement"));
    }
    let mut bucket = None;
    for (home, blob) in asked {
        if blob.writer != writer || blob.counter > up_to {
            return Err(malformed("a blob that this settlement does not cover"));
        }
        let row = match bucket.take() {
            Some((id, row)) if id == home.bucket => row,
            _ => find(rows, home.bucket)?.ok_or(Error::NotOpen)?,
        };
        if !row.share.holds(home.key_hash) {
            return Err(Error::NotOpen);
        }
        bucket = Some((home.bucket, row));
    }
    let floor = floor_of(rows, writer)?;
    if floor < up_to {
        write(rows, &keys::floor(writer), &up_to);
    }
    Ok(asked.iter().map(|(_, blob)| *blob).filter(|blob| is_named(rows, *blob)).collect())
}

/// Which of `asked` are referenced now.
pub(crate) fn named(rows: &impl Read, asked: &[BlobId]) -> Result<Vec<BlobId>, Error> {
    if asked.len() > ASKED_MAX {
        return Err(malformed("more than 10,000 blobs in one question"));
    }
    Ok(asked.iter().copied().filter(|blob| is_named(rows, *blob)).collect())
}

fn is_named(rows: &impl Read, blob: BlobId) -> bool {
    rows.bytes(&keys::blob(blob)).is_some()
}

fn floor_of(rows: &impl Read, writer: WriterId) -> Result<u64, Error> {
    Ok(rows.row(&keys::floor(writer))?.unwrap_or_default())
}
