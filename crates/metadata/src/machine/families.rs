//! What becomes of each family of rows when a partition's range narrows.

use protocol::BucketId;
use std::ops;

use crate::format::keys::*;
use crate::format::range::{Position, Range};

/// Which partition a row belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FamilyRule {
    /// The owner of the position with which the row's key begins.
    ByPosition,
    /// Each that owns a position of the bucket with which the row's key begins.
    ByBucket,
    /// The owner of the key in the row's key, in the bucket of its replication link.
    ByLinkedKey,
    /// The owner of the position in the row's value.
    ByEntry,
    /// It goes with the version, upload, task, link or garbage entry that it serves.
    Dependent,
    /// Parent and child both keep it.
    Kept,
}

use FamilyRule::*;

/// Every family. Those of one rule are pruned in this order: a version takes its tier with it, and no bucket is seeded without its row.
pub(crate) const RULES: &[(u8, FamilyRule)] = &[
    (LOSSES, ByPosition),
    (SHORT, ByPosition),
    (OBJECTS, ByPosition),
    (UPLOADS, ByPosition),
    (ALIASES, ByPosition),
    (NULLS, ByPosition),
    (RESTORES, ByPosition),
    (TIERS, ByPosition),
    (BUCKETS, ByBucket),
    (EVENT_RULES, ByBucket),
    (PROTECTIONS, ByBucket),
    (LIFECYCLES, ByBucket),
    (RANKINGS, ByBucket),
    (USAGE, ByBucket),
    (WEIGHTS, ByBucket),
    (NAMES, ByBucket),
    (COLD_AMOUNTS, ByBucket),
    (REPLICATION_RULES, ByBucket),
    (LINKS, ByBucket),
    (PENDING_TASKS, ByLinkedKey),
    (FAILED_TASKS, ByLinkedKey),
    (OUTCOMES, ByLinkedKey),
    (LINK_NOTES, ByLinkedKey),
    (EVENTS, ByEntry),
    (GARBAGE, ByEntry),
    (FULL_PIECES, Dependent),
    (REMAINDERS, Dependent),
    (PARTS, Dependent),
    (UNNAMED, Dependent),
    (BLOBS, Dependent),
    (UPLOAD_BYTES, Dependent),
    (UPLOAD_WEIGHTS, Dependent),
    (PENDING_INDEX, Dependent),
    (FAILED_INDEX, Dependent),
    (LINK_REMOVALS, Dependent),
    (DISCARDED_LINKS, Dependent),
    (BACKLOG, Dependent),
    (COMPLETED, Kept),
    (COMPLETIONS, Kept),
    (HOLDS, Kept),
    (COUNTERS, Kept),
    (AGES, Kept),
    (ACCEPTANCE, Kept),
    (JUMPS, Kept),
    (FLOORS, Kept),
    (RECOVERY, Kept),
    (RESTORE_MARK, Kept),
    (TRANSITIONS, Kept),
    (RANGE, Kept),
    (LOSS_SEARCH, Kept),
];

/// The families of `rule`.
pub(crate) fn of(rule: FamilyRule) -> impl Iterator<Item = u8> {
    RULES.iter().filter(move |(_, its)| *its == rule).map(|(family, _)| *family)
}

/// The intervals of foreign rows in the families that go [`ByPosition`].
pub(crate) fn foreign_keys(range: &Range) -> impl Iterator<Item = ops::Range<Vec<u8>>> {
    let behind = |family, at: &Position| after_key(family, at.bucket, &at.key);
    of(ByPosition)
        .flat_map(move |it| outside(it, range.low.as_ref().map(|low| behind(it, low)), range.high.as_ref().map(|high| behind(it, high))))
}

/// The same for the families that go [`ByBucket`].
pub(crate) fn foreign_buckets(range: &Range) -> impl Iterator<Item = ops::Range<Vec<u8>>> {
    of(ByBucket).flat_map(|family| {
        let rows_of = |bucket: BucketId| prefixed(family, bucket, "");
        let end = |high: &Position| if high.key.is_empty() { rows_of(high.bucket).start } else { rows_of(high.bucket).end };
        outside(family, range.low.as_ref().map(|low| rows_of(low.bucket).start), range.high.as_ref().map(end))
    })
}

/// The rows of a family before `start`, and from `end` on.
fn outside(of_family: u8, start: Option<Vec<u8>>, end: Option<Vec<u8>>) -> impl Iterator<Item = ops::Range<Vec<u8>>> {
    let all = family(of_family);
    [start.map(|start| all.start..start), end.map(|end| end..all.end)].into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_family_has_one_rule() {
        let declared = include_str!("../format/keys.rs").lines().filter(|line| line.contains("const ") && line.contains(": u8 ="));
        let mut declared: Vec<u8> = declared.map(|line| line.split_once("b'").expect("a family is a letter").1.as_bytes()[0]).collect();
        let mut ruled: Vec<u8> = RULES.iter().map(|(family, _)| *family).collect();
        declared.sort_unstable();
        ruled.sort_unstable();
        assert_eq!(ruled.escape_ascii().to_string(), declared.escape_ascii().to_string());
        assert_eq!(declared.last(), Some(&REMAINDERS));
    }
}
