//! How the root group stores the [directory](crate::directory), and the row that says how the cluster stands.
//!
//! Always holds: every write of a named row sets [`ClusterStanding::edited`] to the revision of its command.

use super::{Counters, decode_row};
use crate::Error;
use crate::commands::Reply;
use crate::directory::{self, ClusterStanding, EncodedRow, Row, StoredRow};
use bytes::Bytes;
use consensus::{Rows, RowsMut};
use protocol::encryption::Fingerprint;
use protocol::wire;

const STANDING: &[u8] = b"level";
const PREFIX: &[u8] = b"named/";
/// After every key of [`PREFIX`].
const PREFIX_END: &[u8] = b"named0";
/// An answer takes no further row once it has this many bytes.
const PAGE_BYTES: usize = 512 << 10;

pub(super) fn standing(rows: &RowsMut<'_>) -> ClusterStanding {
    decode_row(rows.get(STANDING)).unwrap_or_default()
}

pub(super) fn query_standing(rows: &Rows<'_>) -> ClusterStanding {
    decode_row(rows.get(STANDING)).unwrap_or_default()
}

pub(super) fn set_standing(rows: &mut RowsMut<'_>, change: impl FnOnce(&mut ClusterStanding)) {
    let mut standing = standing(rows);
    change(&mut standing);
    rows.put(STANDING, &wire::encode(&standing));
}

pub(super) fn check_level(rows: &RowsMut<'_>) -> Result<(), Error> {
    if standing(rows).level < 2 { Err(Error::Refused("the cluster is not at level 2 yet".into())) } else { Ok(()) }
}

/// Write a row; `None` removes it.
pub(super) fn write(rows: &mut RowsMut<'_>, counters: &Counters, name: &str, value: Option<EncodedRow>) {
    let revision = counters.revision + 1;
    match value {
        Some(value) => rows.put(&key(name), &wire::encode(&StoredRow { revision, value })),
        None => rows.remove(&key(name)),
    }
    set_standing(rows, |standing| standing.edited = revision);
}

/// A row. Clients encode rows, so one that does not decode is absent, and stops no replica.
pub(super) fn find<R: Row>(rows: &RowsMut<'_>, name: &str) -> Option<R> {
    decode_named(rows.get(&key(&directory::key::<R>(name))))
}

/// [`find`] within a query.
pub(super) fn find_in<R: Row>(rows: &Rows<'_>, name: &str) -> Option<R> {
    decode_named(rows.get(&key(&directory::key::<R>(name))))
}

/// The fingerprint of the store secret, from a stopped replica whose rows `row` reads by key. `None` if it has recorded none.
pub fn fingerprint_in(row: impl FnOnce(&[u8]) -> Option<Vec<u8>>) -> Option<Fingerprint> {
    let stored = row(&key(&directory::key::<Fingerprint>(directory::FINGERPRINT)))?;
    wire::decode(&wire::decode::<StoredRow>(&stored).ok()?.value.0).ok()
}

fn decode_named<R: Row>(row: Option<Bytes>) -> Option<R> {
    wire::decode(&decode_row::<StoredRow>(row)?.value.0).ok()
}

/// The revision that wrote the row with this key of the directory.
pub(super) fn revision(rows: &RowsMut<'_>, name: &str) -> Option<u64> {
    decode_row::<StoredRow>(rows.get(&key(name))).map(|stored| stored.revision)
}

/// The standing and, unless it was last edited at `known`, the key and revision of every row.
pub(super) fn query_index(rows: &Rows<'_>, known: Option<u64>) -> Reply {
    let standing = query_standing(rows);
    let index = (known != Some(standing.edited)).then(|| {
        let mut index = Vec::new();
        rows.scan(PREFIX, PREFIX_END, &mut |key, value| {
            let stored: Option<StoredRow> = decode_row(Some(Bytes::copy_from_slice(value)));
            index.extend(stored.map(|stored| (String::from_utf8_lossy(&key[PREFIX.len()..]).into_owned(), stored.revision)));
            true
        });
        index
    });
    Reply::DirectoryIndex(standing, index)
}

/// The rows of the first of `keys`, as many as fill a page.
pub(super) fn query_rows(rows: &Rows<'_>, keys: &[String]) -> Reply {
    let (mut page, mut bytes) = (Vec::new(), 0);
    for name in keys {
        let row = rows.get(&key(name));
        bytes += row.as_ref().map_or(1, Bytes::len);
        page.push(decode_row(row));
        if bytes >= runtime::shrinkable("directory-page", PAGE_BYTES, 200) {
            break;
        }
    }
    Reply::DirectoryRows(page)
}

fn key(name: &str) -> Vec<u8> {
    [PREFIX, name.as_bytes()].concat()
}
