//! What a partition knows of each bucket. A restore rebuilds the root group's buckets from it.
//!
//! Always holds: no command depends on a bucket's name or owner here, and their row goes with the bucket.

use consensus::RowsMut;
use protocol::{BucketId, Lifecycle, wire};
use serde::{Deserialize, Serialize};

use crate::error::malformed;
use crate::format::keys;
use crate::format::rows::{BucketRow, BucketState, LifecycleRow, Read, decode, unreadable, write};
use crate::machine::events::EventRules;
use crate::machine::{bucket, protection, ranks};
use crate::{BucketName, Error, Protection};

/// The longest name or owner, as in the root group.
const TEXT_BYTES_MAX: usize = 255;
/// A page ends with the entry that reaches this many bytes.
const PAGE_BYTES: usize = 64 << 10;

/// One incarnation of a bucket in one partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CatalogEntry {
    pub id: BucketId,
    pub row: BucketRow,
    /// `None` until the partition was told.
    pub name: Option<BucketName>,
    pub protection: Protection,
    pub lifecycle: Lifecycle,
    pub event_rules: Option<EventRules>,
    /// The seed of its version ids, if it is ranked.
    pub seed: Option<u64>,
}

impl CatalogEntry {
    /// Whether it is the tombstone of a deleted bucket.
    pub fn is_removed(&self) -> bool {
        self.row.state == BucketState::Removed
    }
}

pub(crate) fn check_name(name: &BucketName) -> Result<(), Error> {
    if name.name.is_empty() || name.name.len().max(name.owner.len()) > TEXT_BYTES_MAX {
        return Err(malformed("a bucket's name has 1 to 255 bytes, and its owner at most 255"));
    }
    Ok(())
}

pub(crate) fn set_name(rows: &mut RowsMut<'_>, bucket: BucketId, name: &BucketName) -> Result<(), Error> {
    check_name(name)?;
    bucket::readable(rows, bucket)?;
    write(rows, &keys::name(bucket), name);
    Ok(())
}

/// The bucket is gone.
pub(crate) fn forget(rows: &mut RowsMut<'_>, bucket: BucketId) {
    if rows.get(&keys::name(bucket)).is_some() {
        rows.remove(&keys::name(bucket));
    }
}

/// The buckets from `from` on; empty at the end.
pub(crate) fn page(rows: &impl Read, from: BucketId) -> Result<Vec<CatalogEntry>, Error> {
    let (mut at, end, mut page, mut bytes) = (keys::bucket(from), keys::family(keys::BUCKETS).end, Vec::new(), 0);
    while bytes < runtime::shrinkable("catalog-page", PAGE_BYTES, 1)
        && let Some((key, value)) = rows.first_in(&at, &end)
    {
        let id = BucketId(u64::from_be_bytes(*key.last_chunk().ok_or_else(|| unreadable(&key, "it names no bucket"))?));
        let entry = CatalogEntry {
            id,
            row: decode(&key, &value)?,
            name: rows.row(&keys::name(id))?,
            protection: protection::of(rows, id)?,
            lifecycle: rows.row::<LifecycleRow>(&keys::lifecycle(id))?.map(|row| row.lifecycle).unwrap_or_default(),
            event_rules: rows.row(&keys::event_rules(id))?,
            seed: ranks::of(rows, id)?.map(|row| row.seed),
        };
        (at, bytes) = (keys::next(&key), bytes + wire::encode(&entry).len());
        page.push(entry);
    }
    Ok(page)
}
