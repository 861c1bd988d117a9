//! Inline bodies, in rows apart from their records. Listings and walks then read no bodies, and the rows fit the database's pages.
//!
//! redb rounds a leaf up to a power of two, so a row of just over 4 KiB takes 8. A body is therefore cut into pieces that each fill one
//! page, a remainder that shares a page with others, and an end that stays in the record. What the record's body lacks of its stated
//! length is in pieces. Records from before command version 7 lack nothing.
//!
//! Always holds:
//! - **Pieces come and go with their version**, in one command. They are keyed by its revision, which is unique and never changes. So a
//!   command that amends a record writes it back as it read it, and touches no piece.
//! - **Replies hold whole bodies.** Each record passes [`join`] before it leaves the partition. A missing piece is an error.

use consensus::RowsMut;
use protocol::encryption::encrypted_bytes;
use protocol::record::run;
use protocol::{Body, Record, Revision, Version};
use runtime::probe;
use std::borrow::Cow;
use std::ops::Range;

use crate::format::command_versions::VERSION_7;
use crate::format::keys;
use crate::format::rows::{Read, unreadable};
use crate::{Error, Extra};

// All these sizes are a disk format. If redb's layout changes, they cost space but stay correct.
const PAGE_BYTES: usize = 4096;
/// A page without the header of a leaf.
const LEAF_BYTES: usize = PAGE_BYTES - 4;
/// What a piece takes of its leaf besides its bytes: two offsets, its key, and the checksum of `consensus`.
const OVERHEAD_BYTES: usize = 8 + 11 + 4;
const FULL_BYTES: usize = LEAF_BYTES - OVERHEAD_BYTES;
/// The largest remainder of which two share a page.
const HALF_BYTES: usize = LEAF_BYTES / 2 - OVERHEAD_BYTES;
/// The longest end. It saves a read of the object one seek, and costs each listing its bytes.
const END_BYTES_MAX: usize = 256;

/// Store the pieces of a new version. Returns the version as its row holds it.
pub(crate) fn store<'a>(rows: &mut RowsMut<'_>, version: &'a Version) -> Cow<'a, Version> {
    let Version::Object(record @ Record { body: Body::Inline(run::Bytes(body)), .. }) = version else { return Cow::Borrowed(version) };
    let cut = cut_of(body.len());
    if cut == 0 || rows.version() < VERSION_7 {
        return Cow::Borrowed(version);
    }
    probe!("inline-body-stored-in-pieces");
    for (key, range) in layout(record.revision, cut) {
        rows.put(&key, &body[range]);
    }
    Cow::Owned(Version::Object(Record { body: Body::Inline(run::Bytes(body.slice(cut..))), ..record.clone() }))
}

/// A version as its row holds it, with its whole body.
pub(crate) fn join(rows: &impl Read, extra: &Extra, mut version: Version) -> Result<Version, Error> {
    let cut = bytes_of(extra, &version);
    if cut > 0
        && let Version::Object(Record { revision, body: Body::Inline(run::Bytes(body)), .. }) = &mut version
    {
        let mut whole = Vec::with_capacity((cut + body.len()).min(protocol::limits::COMMAND_BYTES_MAX));
        for (key, range) in layout(*revision, cut) {
            let piece = rows.bytes(&key).filter(|piece| piece.len() == range.len());
            whole.extend_from_slice(&piece.ok_or_else(|| unreadable(&key, "a piece of an inline body is missing or has another length"))?);
        }
        whole.extend_from_slice(body);
        *body = whole.into();
    }
    Ok(version)
}

/// Remove the pieces of a version as its row held it. Returns their number.
pub(crate) fn remove(rows: &mut RowsMut<'_>, extra: &Extra, version: &Version) -> usize {
    let pieces = layout(version.revision(), bytes_of(extra, version));
    let count = pieces.len();
    pieces.for_each(|(key, _)| rows.remove(&key));
    count
}

/// The bytes in the pieces of a version as its row holds it.
pub(crate) fn bytes_of(extra: &Extra, version: &Version) -> usize {
    let Version::Object(Record { bytes, body: Body::Inline(end), .. }) = version else { return 0 };
    let whole = if extra.encryption.is_some() { encrypted_bytes(*bytes) } else { *bytes };
    (whole as usize).saturating_sub(end.0.len())
}

/// About the bytes that an inline body of `body_bytes` takes in one replica's database, besides its record, among others of its size.
pub fn inline_footprint_bytes(body_bytes: usize) -> usize {
    let cut = cut_of(body_bytes);
    let of_remainder = match cut % FULL_BYTES {
        0 => 0,
        remainder => PAGE_BYTES / (LEAF_BYTES / (remainder + OVERHEAD_BYTES)),
    };
    // Records arrive in any order, which leaves their pages two thirds full.
    cut / FULL_BYTES * PAGE_BYTES + of_remainder + (body_bytes - cut) * 3 / 2
}

/// Where the end of a body begins. It takes what just exceeds whole pages, or half a page more.
fn cut_of(body_bytes: usize) -> usize {
    let rest = body_bytes % FULL_BYTES;
    let excess = rest.checked_sub(HALF_BYTES).unwrap_or(rest);
    if excess <= END_BYTES_MAX { body_bytes - excess } else { body_bytes }
}

/// The rows of the first `cut` bytes of a body, in order, and the bytes that each holds.
fn layout(revision: Revision, cut: usize) -> impl ExactSizeIterator<Item = (Vec<u8>, Range<usize>)> {
    (0..cut).step_by(FULL_BYTES).enumerate().map(move |(number, start)| {
        let range = start..cut.min(start + FULL_BYTES);
        let family = if range.len() == FULL_BYTES { keys::FULL_PIECES } else { keys::REMAINDERS };
        (keys::piece(family, revision, u16::try_from(number).expect("a body fits one command")), range)
    })
}
