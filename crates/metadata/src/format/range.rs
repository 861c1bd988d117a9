//! [`Range`]: the [`Position`]s that one partition of a lineage owns.
//!
//! A founding partition and its descendants form a *lineage*. The hash of a key chooses the lineage, and its position the partition. The
//! ranges of a lineage do not overlap, and together they hold every position.

use protocol::{BucketId, GroupId};
use serde::{Deserialize, Serialize};

/// The place of a key among the keys of all buckets: by bucket, then by the key's UTF-8 bytes. No object has the empty key, so that
/// position lies between two buckets.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Position {
    pub bucket: BucketId,
    pub key: String,
}

impl Position {
    pub fn new(bucket: BucketId, key: impl Into<String>) -> Position {
        Position { bucket, key: key.into() }
    }
}

/// The positions above `low`, up to and including `high`. `None` is no limit on that side. It is empty unless `low` is below `high`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Range {
    pub low: Option<Position>,
    pub high: Option<Position>,
}

impl Range {
    /// Every position: the range of a partition that never split.
    pub const WHOLE: Range = Range { low: None, high: None };

    pub fn new(low: Option<Position>, high: Option<Position>) -> Range {
        Range { low, high }
    }

    /// Every key of `bucket`, and no key of another.
    pub fn of_bucket(bucket: BucketId) -> Range {
        let high = bucket.0.checked_add(1).map(|next| Position::new(BucketId(next), ""));
        Range { low: Some(Position::new(bucket, "")), high }
    }

    pub fn contains(&self, bucket: BucketId, key: &str) -> bool {
        let is_above = |limit: &Position| (bucket, key) > (limit.bucket, limit.key.as_str());
        self.low.as_ref().is_none_or(is_above) && !self.high.as_ref().is_some_and(is_above)
    }

    pub fn is_empty(&self) -> bool {
        matches!((&self.low, &self.high), (Some(low), Some(high)) if low >= high)
    }

    /// The positions that lie in both. It may be empty.
    pub fn intersection(&self, other: &Range) -> Range {
        let high = [&self.high, &other.high].into_iter().flatten().min().cloned();
        Range { low: self.low.as_ref().max(other.low.as_ref()).cloned(), high }
    }

    /// Whether some position lies in both.
    pub fn overlaps(&self, other: &Range) -> bool {
        !self.intersection(other).is_empty()
    }

    /// Whether every position of `other`, which is not empty, lies in it.
    pub fn includes(&self, other: &Range) -> bool {
        self.intersection(other) == *other
    }

    /// Whether it holds some keys of `bucket`, but not all.
    pub fn divides(&self, bucket: BucketId) -> bool {
        [&self.low, &self.high].into_iter().flatten().any(|border| border.bucket == bucket && !border.key.is_empty())
    }

    /// The lower part, which keeps `at`, and the upper part. `None` if one of them would be empty.
    pub fn split_at(&self, at: &Position) -> Option<(Range, Range)> {
        let (lower, upper) = (Range::new(self.low.clone(), Some(at.clone())), Range::new(Some(at.clone()), self.high.clone()));
        (!lower.is_empty() && !upper.is_empty()).then_some((lower, upper))
    }
}

/// What a reply speaks for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Extent {
    /// Empty if the partition refuses to speak for any position now.
    pub range: Range,
    /// The partition whose range begins at the end of this one. `None` at the end of the lineage.
    pub next: Option<GroupId>,
}

impl Extent {
    /// Of a partition that never split.
    pub const WHOLE: Extent = Extent { range: Range::WHOLE, next: None };

    pub fn new(range: Range, next: Option<GroupId>) -> Extent {
        Extent { range, next }
    }
}
