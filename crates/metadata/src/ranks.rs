//! Ranked buckets: their versions have the same ids and the same order in every cluster. See `docs/internals/replication.md`.
//!
//! Always holds:
//! - **A write outranks all that its partition has seen**, whatever the writer's clock says.
//! - **Expiry hides only what it saw.** Its marker lies directly above the expired version. Writes step by two, so one that another
//!   cluster made on top of that version stays current.
//! - A bucket stays ranked, and a version never gets another id. Ranking rewrites no row.

use consensus::RowsMut;
use md5::{Digest, Md5};
use protocol::{BucketId, RankedId, Revision, Version, Versioning};
use serde::{Deserialize, Serialize};

use crate::rows::{BucketRow, Read, write};
use crate::{Error, RankFacts, VersionSource, bucket, keys};

/// The row of a ranked bucket in one partition. A disk format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RankingRow {
    /// Random, so that two clusters give their versions different names.
    pub seed: u64,
    /// The highest rank that was given to a write, or received.
    pub last: u64,
    /// Whether replicas and imports may be written.
    pub accepts: bool,
    /// Whether this partition has ordered versions of the bucket by its own revisions.
    pub has_old_rows: bool,
}

/// The name of an imported version whose id in the other store was `foreign_id`, and the number in [`protocol::VersionId::Alias`].
pub fn alias_of(foreign_id: &str) -> u64 {
    hashed_name(foreign_id.as_bytes())
}

/// Make the bucket ranked. One that already is keeps its seed.
pub(crate) fn set(rows: &mut RowsMut<'_>, bucket: BucketId, attempt: u64, seed: u64, accepts: bool) -> Result<(), Error> {
    let row = bucket::settable(rows, bucket, attempt)?;
    let (seed, last) = of(rows, bucket)?.map_or((seed, 0), |ranking| (ranking.seed, ranking.last));
    let ranking = RankingRow { seed, last, accepts, has_old_rows: has_old_rows(rows, bucket)? };
    bucket::store(rows, bucket, &row);
    write(rows, &keys::ranking(bucket), &ranking);
    Ok(())
}

/// The bucket is removed.
pub(crate) fn forget(rows: &mut RowsMut<'_>, bucket: BucketId) {
    if rows.get(&keys::ranking(bucket)).is_some() {
        rows.remove(&keys::ranking(bucket));
    }
}

/// `None` if the bucket is not ranked.
pub(crate) fn of(rows: &impl Read, bucket: BucketId) -> Result<Option<RankingRow>, Error> {
    rows.row(&keys::ranking(bucket))
}

/// Whether replicas and imports may be written.
pub(crate) fn accepts(rows: &impl Read, bucket: BucketId) -> Result<bool, Error> {
    Ok(of(rows, bucket)?.is_some_and(|ranking| ranking.accepts))
}

/// Whether the bucket may hold versions that this partition's revisions order.
pub(crate) fn has_old_rows(rows: &impl Read, bucket: BucketId) -> Result<bool, Error> {
    bucket::readable(rows, bucket)?;
    let all = keys::prefixed(keys::OBJECTS, bucket, "");
    Ok(of(rows, bucket)?.is_none_or(|ranking| ranking.has_old_rows) && rows.first_in(&all.start, &all.end).is_some())
}

/// Give a client's new version its id. `None` if revisions order the bucket.
pub(crate) fn next(rows: &mut RowsMut<'_>, bucket: BucketId, row: &BucketRow, version: &Version) -> Result<Option<Box<RankFacts>>, Error> {
    let id = give(rows, bucket, row, |ranking| RankedId {
        rank: ranking.last.saturating_add(2).max(RankedId::rank_at(version.modified_ms())),
        name: ranking.name(version.revision()),
    })?;
    Ok(id.map(|id| Box::new(RankFacts::new(id, VersionSource::Client))))
}

/// Let later writes outrank a received version. Returns `id`, or `None` if revisions order the bucket.
pub(crate) fn receive(rows: &mut RowsMut<'_>, bucket: BucketId, row: &BucketRow, id: RankedId) -> Result<Option<RankedId>, Error> {
    give(rows, bucket, row, |_| id)
}

/// The id of the marker that a lifecycle puts on `covered` at `revision`. `None` if the bucket is not ranked.
pub(crate) fn of_expiry(
    rows: &impl Read,
    bucket: BucketId,
    covered: RankedId,
    revision: Revision,
) -> Result<Option<Box<RankFacts>>, Error> {
    let id = of(rows, bucket)?.map(|ranking| RankedId { rank: covered.rank.saturating_add(1), name: ranking.name(revision) });
    Ok(id.map(|id| Box::new(RankFacts::new(id, VersionSource::Expiry))))
}

/// A bucket without versioning has one version per key, so its writes need no rank.
fn give(
    rows: &mut RowsMut<'_>,
    bucket: BucketId,
    row: &BucketRow,
    choose: impl FnOnce(&RankingRow) -> RankedId,
) -> Result<Option<RankedId>, Error> {
    let Some(before) = of(rows, bucket)? else { return Ok(None) };
    let id = (row.versioning != Versioning::Unversioned).then(|| choose(&before));
    let after = match id {
        Some(id) => RankingRow { last: before.last.max(id.rank), ..before },
        None => RankingRow { has_old_rows: true, ..before },
    };
    if after != before {
        write(rows, &keys::ranking(bucket), &after);
    }
    Ok(id)
}

impl RankingRow {
    fn name(&self, revision: Revision) -> u64 {
        hashed_name([self.seed.to_be_bytes(), revision.0.to_be_bytes()].as_flattened())
    }
}

fn hashed_name(bytes: &[u8]) -> u64 {
    RankedId::name_of_hash(u64::from_be_bytes(*Md5::digest(bytes).first_chunk().expect("an MD5 has 16 bytes")))
}
