//! Ranked buckets: their versions have the same ids and the same order in every cluster. See `docs/internals/replication.md`.
//!
//! Always holds:
//! - **A write outranks all versions of its key**, whatever the writer's clock says. It outranks removed ones too, which a remote may
//!   still have, unless their rank is over 15 minutes ahead of that clock.
//! - **A wrong clock affects only the keys that were written under it.** Below command version 6 it raises the ranks of all keys.
//! - **Expiry hides only what it saw.** Its marker lies directly above the expired version. Writes step by two, so one that another
//!   cluster made on top of that version stays current.
//! - A bucket stays ranked, and a version never gets another id. Ranking rewrites no row.

use consensus::RowsMut;
use md5::{Digest, Md5};
use protocol::{BucketId, RankedId, Revision, Version, Versioning};
use serde::{Deserialize, Serialize};

use crate::format::command_versions::VERSION_6;
use crate::format::keys;
use crate::format::rows::{BucketRow, Read, write};
use crate::machine::{bucket, naming};
use crate::{Error, Extra, RankFacts, VersionSource};

/// A gateway refuses clients whose clock differs from its own by more than this.
pub(crate) const CLOCKS_APART_MS_MAX: u64 = 15 * 60 * 1000;
/// The time since a key's last write counts modulo this, 49 days. So one write adds at most 131 s to a rank that is ahead.
const ELAPSED_MS_MODULUS: u64 = 1 << 32;

/// The row of a ranked bucket in one partition. A disk format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RankingRow {
    /// Random, so that two clusters give their versions different names.
    pub seed: u64,
    /// The highest rank of a removed version. Below command version 6: the highest that was given to a write, or received.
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
    let before = of(rows, bucket)?;
    let (seed, last) = before.map_or((seed, 0), |ranking| (ranking.seed, ranking.last));
    let ranking = RankingRow { seed, last, accepts, has_old_rows: has_old_rows(rows, bucket)? };
    bucket::store(rows, bucket, &row);
    write(rows, &keys::ranking(bucket), &ranking);
    if before.is_none() {
        naming::begin(rows, bucket);
    }
    Ok(())
}

/// The bucket is removed.
pub(crate) fn forget(rows: &mut RowsMut<'_>, bucket: BucketId) {
    for row in [keys::ranking(bucket), keys::naming(bucket)] {
        if rows.get(&row).is_some() {
            rows.remove(&row);
        }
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

/// Give a client's new version of `key` its id. `newest` is the key's newest version so far. `None` if its revision names it.
pub(crate) fn next(
    rows: &mut RowsMut<'_>,
    (bucket, key): (BucketId, &str),
    row: &BucketRow,
    newest: Option<&(Extra, Version)>,
    version: &Version,
    is_keyed: bool,
) -> Result<Option<Box<RankFacts>>, Error> {
    let Some(before) = ranking_of_write(rows, bucket, row)? else {
        return Ok(naming::unranked(bucket, key, version, VersionSource::Client, is_keyed));
    };
    let time_ms = version.modified_ms();
    let (rank, last) = if rows.version() < VERSION_6 {
        let rank = before.last.saturating_add(2).max(RankedId::rank_at(time_ms));
        (rank, rank)
    } else {
        // A rank that is far ahead is forgotten. Otherwise it would count again shortly before its time.
        let last = if before.last > RankedId::rank_at(time_ms.saturating_add(CLOCKS_APART_MS_MAX)) { 0 } else { before.last };
        let above_newest = newest.map_or(0, |newest| above(bucket, newest, time_ms));
        (above_newest.max(last.saturating_add(2)).max(RankedId::rank_at(time_ms)), last)
    };
    set_last(rows, bucket, before, last);
    let id = RankedId { rank, name: before.name(rows, key, version.revision()) };
    Ok(Some(Box::new(RankFacts::new(id, VersionSource::Client))))
}

/// The lowest rank of a write at `time_ms` on top of `version`. It grows with the time. So even on top of a rank that is ahead, the later
/// of two clusters' writes wins, and not the cluster that wrote more often.
fn above(bucket: BucketId, (extra, version): &(Extra, Version), time_ms: u64) -> u64 {
    let elapsed_ms = time_ms.wrapping_sub(version.modified_ms()) % ELAPSED_MS_MODULUS;
    extra.ranked_id(bucket, version.revision()).rank.saturating_add(2 * elapsed_ms.max(1))
}

/// Take note of a received version. Returns `id`, or `None` if revisions order the bucket.
pub(crate) fn receive(rows: &mut RowsMut<'_>, bucket: BucketId, row: &BucketRow, id: RankedId) -> Result<Option<RankedId>, Error> {
    let Some(before) = ranking_of_write(rows, bucket, row)? else { return Ok(None) };
    if rows.version() < VERSION_6 {
        set_last(rows, bucket, before, before.last.max(id.rank));
    }
    Ok(Some(id))
}

/// Let later writes outrank a version that is removed.
pub(crate) fn note_removal(rows: &mut RowsMut<'_>, bucket: BucketId, id: RankedId) -> Result<(), Error> {
    if rows.version() >= VERSION_6
        && !id.is_old()
        && let Some(before) = of(rows, bucket)?
    {
        set_last(rows, bucket, before, before.last.max(id.rank));
    }
    Ok(())
}

/// The id of the `marker` that a lifecycle puts on `covered`. `None` if its revision names it.
pub(crate) fn of_expiry(
    rows: &RowsMut<'_>,
    (bucket, key): (BucketId, &str),
    covered: RankedId,
    marker: &Version,
    is_keyed: bool,
) -> Result<Option<Box<RankFacts>>, Error> {
    let Some(ranking) = of(rows, bucket)? else { return Ok(naming::unranked(bucket, key, marker, VersionSource::Expiry, is_keyed)) };
    let id = RankedId { rank: covered.rank.saturating_add(1), name: ranking.name(rows, key, marker.revision()) };
    Ok(Some(Box::new(RankFacts::new(id, VersionSource::Expiry))))
}

/// The bucket's row, if a write needs a rank. One without versioning has one version per key, so its writes need none.
fn ranking_of_write(rows: &mut RowsMut<'_>, bucket: BucketId, row: &BucketRow) -> Result<Option<RankingRow>, Error> {
    let ranking = of(rows, bucket)?;
    if row.versioning != Versioning::Unversioned {
        return Ok(ranking);
    }
    if let Some(before) = ranking.filter(|before| !before.has_old_rows) {
        write(rows, &keys::ranking(bucket), &RankingRow { has_old_rows: true, ..before });
    }
    Ok(None)
}

fn set_last(rows: &mut RowsMut<'_>, bucket: BucketId, before: RankingRow, last: u64) {
    if last != before.last {
        write(rows, &keys::ranking(bucket), &RankingRow { last, ..before });
    }
}

impl RankingRow {
    /// All partitions of a bucket have the same seed and count the same revisions, so only the key tells their names apart.
    fn name(&self, rows: &RowsMut<'_>, key: &str, revision: Revision) -> u64 {
        let key = if rows.version() < VERSION_6 { "" } else { key };
        hashed_name(&[&self.seed.to_be_bytes()[..], &revision.0.to_be_bytes(), key.as_bytes()].concat())
    }
}

fn hashed_name(bytes: &[u8]) -> u64 {
    RankedId::name_of_hash(u64::from_be_bytes(*Md5::digest(bytes).first_chunk().expect("an MD5 has 16 bytes")))
}
