//! The id of a version in a ranked bucket. It is the same in every cluster that holds the version, and so is the order of ids.

use crate::ids::{BucketId, Revision};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::fmt;

/// Set in every rank that comes from a time and in every hashed name; in no revision or incarnation.
const TOP_BIT: u64 = 1 << 63;
/// The low bits of a rank order the writes of one millisecond.
const COUNTER_BITS: u32 = 16;
/// In the year 4199. The ranks above it leave room for more writes than a partition can take.
const TIME_MS_MAX: u64 = 1 << 46;

/// Names a version and orders it among those of its key. The greater id is the newer version.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RankedId {
    pub rank: u64,
    /// Tells apart the versions of one rank. The smaller name is the newer version.
    pub name: u64,
}

impl RankedId {
    /// The id of a version that was written before its bucket was ranked.
    pub fn of_revision(bucket: BucketId, revision: Revision) -> RankedId {
        RankedId { rank: revision.0, name: bucket.0 }
    }

    /// The lowest rank of a write at `time_ms` since 1970. It is above every revision.
    pub fn rank_at(time_ms: u64) -> u64 {
        TOP_BIT + (time_ms.min(TIME_MS_MAX) << COUNTER_BITS)
    }

    /// A name that is no incarnation.
    pub fn name_of_hash(hash: u64) -> u64 {
        TOP_BIT | hash
    }

    /// The time of the rank in milliseconds since 1970; 0 if the rank is a revision.
    pub fn time_ms(self) -> u64 {
        self.rank.saturating_sub(TOP_BIT) >> COUNTER_BITS
    }

    /// Whether [`RankedId::of_revision`] made it, in this cluster or another.
    pub fn is_old(self) -> bool {
        self.rank < TOP_BIT && self.name < TOP_BIT
    }

    /// Reads what `Display` writes: name and rank in 32 lower-case hex digits. `None` for any other text.
    pub fn parse(text: &str) -> Option<RankedId> {
        if text.len() != 32 || !text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f')) {
            return None;
        }
        Some(RankedId { name: u64::from_str_radix(&text[..16], 16).ok()?, rank: u64::from_str_radix(&text[16..], 16).ok()? })
    }
}

impl Ord for RankedId {
    fn cmp(&self, other: &RankedId) -> Ordering {
        self.rank.cmp(&other.rank).then(other.name.cmp(&self.name))
    }
}

impl PartialOrd for RankedId {
    fn partial_cmp(&self, other: &RankedId) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for RankedId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:016x}", self.name, self.rank)
    }
}
