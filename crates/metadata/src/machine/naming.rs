//! The ids that versions get from level 8 on: keyed ids, and the ids of other stores.
//!
//! Always holds:
//! - **A keyed id is unique in its bucket.** Its rank is a revision and its name a hash of its key. A key lies in one partition at a time,
//!   where revisions only rise. Nothing here depends on which partition that is.
//! - Only a command that asks for it makes such an id, because gateways below level 6 cannot read one.
//! - A version that clients or other clusters know under an id keeps it.

use consensus::RowsMut;
use md5::{Digest, Md5};
use protocol::{BucketId, RankedId, Revision, Version};
use serde::{Deserialize, Serialize};

use crate::error::malformed;
use crate::format::command_versions::VERSION_6;
use crate::format::keys;
use crate::format::rows::{Read, write};
use crate::{Error, Extra, RankFacts, VersionSource};

/// Set in the name of a keyed id, and in no incarnation.
const KEYED_BIT: u64 = 1 << 62;
/// Most versions that one query asks about.
pub(crate) const ASKED_MAX: usize = 256;

/// What a ranked bucket does beyond command version 5. A disk format.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct NamingRow {
    /// No null version was ever sent under the plain incarnation, so all go under keyed ids.
    has_keyed_nulls: bool,
}

/// The keyed id of the version that `revision` makes. It sorts as [`RankedId::of_revision`] does, and has the same row.
pub(crate) fn keyed(bucket: BucketId, key: &str, revision: Revision) -> RankedId {
    RankedId { rank: revision.0, name: bucket.0 ^ mask(key) }
}

/// The bucket, of any cluster, in which the version of `key` with this old id was written.
pub(crate) fn incarnation(key: &str, id: RankedId) -> BucketId {
    BucketId(if id.name & KEYED_BIT == 0 { id.name } else { id.name ^ mask(key) })
}

/// Not [`protocol::key_hash`]: a client can choose keys whose CRCs are equal.
fn mask(key: &str) -> u64 {
    KEYED_BIT | (u64::from_be_bytes(*Md5::digest(key).first_chunk().expect("an MD5 has 16 bytes")) >> 2)
}

/// The facts of a new version that gets no rank, if it needs any.
pub(crate) fn unranked(bucket: BucketId, key: &str, version: &Version, source: VersionSource, is_keyed: bool) -> Option<Box<RankFacts>> {
    (is_keyed && !version.is_null()).then(|| Box::new(RankFacts::new(keyed(bucket, key, version.revision()), source)))
}

/// The bucket is ranked for the first time, so it has sent nothing yet.
pub(crate) fn begin(rows: &mut RowsMut<'_>, bucket: BucketId) {
    if rows.version() >= VERSION_6 {
        write(rows, &keys::naming(bucket), &NamingRow { has_keyed_nulls: true });
    }
}

pub(crate) fn of(rows: &impl Read, bucket: BucketId) -> Result<NamingRow, Error> {
    Ok(rows.row(&keys::naming(bucket))?.unwrap_or_default())
}

impl NamingRow {
    /// The facts of a version as others are told them. A null version is an ordinary one at a remote, so it needs a unique id too. Storing
    /// that would enlarge the rows of all buckets without versioning.
    pub(crate) fn completed(self, bucket: BucketId, key: &str, (revision, is_null): (Revision, bool), mut extra: Extra) -> Extra {
        let facts = extra.rank_facts(bucket, revision);
        if self.has_keyed_nulls && is_null && facts.id == RankedId::of_revision(bucket, revision) {
            extra.ranked = Some(Box::new(RankFacts { id: keyed(bucket, key, revision), ..facts }));
        }
        extra
    }
}

/// [`NamingRow::completed`] for a single version.
pub(crate) fn completed(rows: &impl Read, bucket: BucketId, key: &str, version: &Version, extra: Extra) -> Result<Extra, Error> {
    if version.is_null() { Ok(of(rows, bucket)?.completed(bucket, key, (version.revision(), true), extra)) } else { Ok(extra) }
}

/// The foreign id that clients see for the version with these facts.
pub(crate) fn foreign(rows: &impl Read, bucket: BucketId, key: &str, extra: &Extra) -> Result<Option<String>, Error> {
    extra.ranked.as_ref().filter(|facts| facts.has_alias).map_or(Ok(None), |facts| rows.row(&keys::foreign_id(bucket, key, facts.id.name)))
}

/// The same for versions by key and own id.
pub(crate) fn foreign_ids(rows: &impl Read, bucket: BucketId, asked: &[(String, RankedId)]) -> Result<Vec<Option<String>>, Error> {
    if asked.len() > ASKED_MAX {
        return Err(malformed("a query names at most 256 versions"));
    }
    asked.iter().map(|(key, id)| rows.row(&keys::foreign_id(bucket, key, id.name))).collect()
}
