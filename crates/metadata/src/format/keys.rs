//! Keys of a partition's rows. Always holds: rows sort as S3 sorts, whatever the object keys contain.
//!
//! A family byte, then numbers in big endian, then (objects and uploads) the object key, escaped: a byte 0 becomes
//! `00 FF`, and `00 00` ends the key. So `a` < `a/b` < `a/b/c` and `a` < `a\0` < `a\u{1}`, as the bytes of the keys
//! do, and no key is a prefix of another one.

use protocol::{BlobId, BucketId, RankedId, Revision, UploadId, WriterId};
use std::ops::Range;

use crate::GarbageId;

/// The ranks and foreign ids of imported versions, by key and the hash of their id in the other store.
pub const ALIASES: u8 = b'a';
/// Rows of buckets: state, attempt, counts.
pub const BUCKETS: u8 = b'b';
/// Results of completed uploads, by upload.
pub const COMPLETED: u8 = b'c';
/// Completed uploads by revision, oldest first.
pub const COMPLETIONS: u8 = b'd';
/// Events that wait for delivery, by target and revision.
pub const EVENTS: u8 = b'e';
/// Event rules of buckets.
pub const EVENT_RULES: u8 = b'f';
/// The garbage queue, by revision.
pub const GARBAGE: u8 = b'g';
/// One row: the holds of backups.
pub const HOLDS: u8 = b'h';
/// What buckets demand of new versions: object lock and encryption.
pub const PROTECTIONS: u8 = b'k';
/// Lifecycles of buckets, and where the walks that carry them out are.
pub const LIFECYCLES: u8 = b'l';
/// Rows of ranked buckets.
pub const RANKINGS: u8 = b'm';
/// Where the null versions of keys are that are not their newest, by key.
pub const NULLS: u8 = b'n';
/// Object versions, by key, newest first.
pub const OBJECTS: u8 = b'o';
/// Parts, by upload and number.
pub const PARTS: u8 = b'p';
/// The row that counts events.
pub const BACKLOG: u8 = b'q';
/// The counters row.
pub const COUNTERS: u8 = b'r';
/// Numbers of the parts that a completed upload did not name, by upload.
pub const UNNAMED: u8 = b's';
/// The row of ages.
pub const AGES: u8 = b't';
/// One row: the last acceptance of the clocks that the ages have followed.
pub(crate) const ACCEPTANCE: u8 = b'A';
/// Uploads under way, by key and id.
pub const UPLOADS: u8 = b'u';
/// Restored versions, keyed as in [`OBJECTS`], with the end of each restore.
pub const RESTORES: u8 = b'v';
/// Floors of writers.
pub const FLOORS: u8 = b'w';
/// Every blob that a row of this partition references.
pub const BLOBS: u8 = b'x';
/// Usage rows of buckets.
pub const USAGE: u8 = b'y';
/// The bytes of the parts of each unfinished upload that a usage row counts.
pub const UPLOAD_BYTES: u8 = b'Y';
/// Weight rows of buckets.
pub const WEIGHTS: u8 = b'W';
/// What each unfinished upload adds to a weight row.
pub const UPLOAD_WEIGHTS: u8 = b'X';
/// One row: the last group recovery, and the last writer that the partition knew then.
pub const RECOVERY: u8 = b'R';
/// Up to three rows: where elections and the last recovery have moved the revision.
pub(crate) const JUMPS: u8 = b'K';
/// The partition's range and the state of its split; and a second row with counts of the divided bucket.
pub const RANGE: u8 = b'B';
/// Names and owners of buckets.
pub const NAMES: u8 = b'N';
/// One row, while a restore of the partition is not confirmed.
pub const RESTORE_MARK: u8 = b'U';
/// One row: how often a version has changed its class.
pub const TRANSITIONS: u8 = b'T';
/// The access tiers of versions, keyed as in [`OBJECTS`].
pub const TIERS: u8 = b'I';
/// What each bucket has in the cold tiers.
pub const COLD_AMOUNTS: u8 = b'C';
/// Replication rules of buckets.
pub const REPLICATION_RULES: u8 = b'F';
/// The replication links of each bucket.
pub const LINKS: u8 = b'L';
/// Links whose rows are still to be removed.
pub const DISCARDED_LINKS: u8 = b'D';
/// Pending replication tasks, by link and version.
pub const PENDING_TASKS: u8 = b'j';
/// The same by link and position, oldest first.
pub const PENDING_INDEX: u8 = b'z';
/// Failed replication tasks, by link and version.
pub const FAILED_TASKS: u8 = b'i';
/// The same by link and position, oldest failure first.
pub const FAILED_INDEX: u8 = b'Z';
/// How replication tasks ended, by link and version.
pub const OUTCOMES: u8 = b'J';
/// What else a link knows of a version, keyed in the same way.
pub const LINK_NOTES: u8 = b'Q';
/// Hashes of versions that a plain remote got and that were removed since, by link and slot.
pub const LINK_REMOVALS: u8 = b'V';
/// Versions and uploads that cannot be read, keyed as in their own family, whose byte follows.
pub const LOSSES: u8 = b'O';
/// The search for them; and a second row while no known event explains them.
pub const LOSS_SEARCH: u8 = b'S';
/// Readable versions and parts that lack shards, keyed as in [`LOSSES`] and then by part number.
pub const SHORT: u8 = b'H';
/// Pieces of inline bodies that fill a page of the database, by the revision of their version and their number.
pub const FULL_PIECES: u8 = b'}';
/// Shorter last pieces, keyed in the same way. No family may sort after it: redb packs leaves only at the end of a table.
pub const REMAINDERS: u8 = b'~';

const END: [u8; 2] = [0, 0];
/// Behind every row of a key, and before every row of the next one.
const AFTER_END: [u8; 2] = [0, 1];

/// The one row of the revision counter.
pub fn counters() -> Vec<u8> {
    vec![COUNTERS]
}

/// The row of a bucket's incarnation.
pub fn bucket(bucket: BucketId) -> Vec<u8> {
    numbered(BUCKETS, &bucket.0.to_be_bytes())
}

/// The name of a bucket's incarnation.
pub fn name(bucket: BucketId) -> Vec<u8> {
    numbered(NAMES, &bucket.0.to_be_bytes())
}

/// The usage row of a bucket's incarnation.
pub fn usage(bucket: BucketId) -> Vec<u8> {
    numbered(USAGE, &bucket.0.to_be_bytes())
}

/// The bytes of the parts of an unfinished upload.
pub fn upload_bytes(upload: UploadId) -> Vec<u8> {
    numbered(UPLOAD_BYTES, &upload.0.to_be_bytes())
}

/// The weight row of a bucket's incarnation.
pub fn weight(bucket: BucketId) -> Vec<u8> {
    numbered(WEIGHTS, &bucket.0.to_be_bytes())
}

/// What an unfinished upload adds to the weight row.
pub fn upload_weight(upload: UploadId) -> Vec<u8> {
    numbered(UPLOAD_WEIGHTS, &upload.0.to_be_bytes())
}

/// The protection of a bucket's incarnation.
pub fn protection(bucket: BucketId) -> Vec<u8> {
    numbered(PROTECTIONS, &bucket.0.to_be_bytes())
}

/// The lifecycle of a bucket's incarnation.
pub fn lifecycle(bucket: BucketId) -> Vec<u8> {
    numbered(LIFECYCLES, &bucket.0.to_be_bytes())
}

/// The bucket whose lifecycle this row is.
pub fn lifecycle_of(row: &[u8]) -> Option<BucketId> {
    row.strip_prefix(&[LIFECYCLES])?.try_into().ok().map(|number| BucketId(u64::from_be_bytes(number)))
}

/// The one row that says how old revisions are.
pub fn ages() -> Vec<u8> {
    vec![AGES]
}

/// A version without a rank: newer versions sort before older ones.
pub fn object(bucket: BucketId, key: &str, revision: Revision) -> Vec<u8> {
    let mut row = keyed(OBJECTS, bucket, key);
    row.extend(END);
    row.extend((!revision.0).to_be_bytes());
    row
}

/// Any version: newer ones sort first. The row of an old id has no name, so it can be a prefix of the next row: see [`next`].
pub fn version(bucket: BucketId, key: &str, id: RankedId) -> Vec<u8> {
    let mut row = object(bucket, key, Revision(id.rank));
    if !id.is_old() {
        row.extend(id.name.to_be_bytes());
    }
    row
}

/// A piece of the inline body that was written at `revision`.
pub(crate) fn piece(family: u8, revision: Revision, number: u16) -> Vec<u8> {
    let mut row = numbered(family, &revision.0.to_be_bytes());
    row.extend(number.to_be_bytes());
    row
}

/// The restore of a version without a rank.
pub fn restore(bucket: BucketId, key: &str, revision: Revision) -> Vec<u8> {
    in_family(RESTORES, &object(bucket, key, revision))
}

/// The access tier of the version in `row`.
pub fn tier(row: &[u8]) -> Vec<u8> {
    in_family(TIERS, row)
}

/// What a bucket's incarnation has in the cold tiers.
pub fn cold_amounts(bucket: BucketId) -> Vec<u8> {
    numbered(COLD_AMOUNTS, &bucket.0.to_be_bytes())
}

/// The row of `family` that is keyed as `row` is.
pub(crate) fn in_family(family: u8, row: &[u8]) -> Vec<u8> {
    numbered(family, &row[1..])
}

/// The key and rank in a row of objects or restores. The rank is the local revision only if the bucket is not ranked.
pub fn version_of(row: &[u8]) -> Option<(String, Revision)> {
    let (key, inverted) = split(row)?;
    Some((key, Revision(!u64::from_be_bytes(*inverted.first_chunk()?))))
}

/// The row of a ranked bucket.
pub fn ranking(bucket: BucketId) -> Vec<u8> {
    numbered(RANKINGS, &bucket.0.to_be_bytes())
}

/// The rank of the imported version that has this name.
pub fn alias(bucket: BucketId, key: &str, name: u64) -> Vec<u8> {
    [&keyed(ALIASES, bucket, key)[..], &END, &name.to_be_bytes()].concat()
}

/// The id that the imported version with this name has in the other store.
pub(crate) fn foreign_id(bucket: BucketId, key: &str, name: u64) -> Vec<u8> {
    next(&alias(bucket, key, name))
}

/// The second row of a ranked bucket.
pub(crate) fn naming(bucket: BucketId) -> Vec<u8> {
    next(&ranking(bucket))
}

/// All versions of an object, newest first.
pub fn versions(bucket: BucketId, key: &str) -> Range<Vec<u8>> {
    let mut from = keyed(OBJECTS, bucket, key);
    from.extend(END);
    from..after_key(OBJECTS, bucket, key)
}

/// The place of a null version that is not the newest of its key.
pub fn null(bucket: BucketId, key: &str) -> Vec<u8> {
    let mut row = keyed(NULLS, bucket, key);
    row.extend(END);
    row
}

/// An upload under way.
pub fn upload(bucket: BucketId, key: &str, upload: UploadId) -> Vec<u8> {
    let mut row = keyed(UPLOADS, bucket, key);
    row.extend(END);
    row.extend(upload.0.to_be_bytes());
    row
}

/// Part `number` of an upload, under way or completed.
pub fn part(upload: UploadId, number: u16) -> Vec<u8> {
    let mut row = numbered(PARTS, &upload.0.to_be_bytes());
    row.extend(number.to_be_bytes());
    row
}

/// The parts of an upload with `number >= first`, in order.
pub fn parts(upload: UploadId, first: u16) -> Range<Vec<u8>> {
    part(upload, first)..successor(&numbered(PARTS, &upload.0.to_be_bytes()))
}

/// Numbers of the parts that a completed upload did not name.
pub fn unnamed(upload: UploadId) -> Vec<u8> {
    numbered(UNNAMED, &upload.0.to_be_bytes())
}

/// The result of a completed upload.
pub fn completed(upload: UploadId) -> Vec<u8> {
    numbered(COMPLETED, &upload.0.to_be_bytes())
}

/// The upload that was completed at `revision`.
pub fn completion(revision: Revision) -> Vec<u8> {
    numbered(COMPLETIONS, &revision.0.to_be_bytes())
}

/// An entry of the garbage queue.
pub fn garbage(id: GarbageId) -> Vec<u8> {
    let mut row = numbered(GARBAGE, &id.revision.0.to_be_bytes());
    row.push(id.ordinal);
    row
}

/// The garbage entry whose row this is.
pub fn garbage_of(row: &[u8]) -> Option<GarbageId> {
    let (revision, ordinal) = row.strip_prefix(&[GARBAGE])?.split_last_chunk::<1>()?;
    Some(GarbageId { revision: Revision(u64::from_be_bytes(revision.try_into().ok()?)), ordinal: ordinal[0] })
}

/// The event rules of a bucket's incarnation.
pub fn event_rules(bucket: BucketId) -> Vec<u8> {
    numbered(EVENT_RULES, &bucket.0.to_be_bytes())
}

/// The event of a revision. No target's name has a byte 0.
pub fn event(target: &str, revision: Revision) -> Vec<u8> {
    [&[EVENTS], target.as_bytes(), &[0], &revision.0.to_be_bytes()].concat()
}

/// The target in the row of an event.
pub(crate) fn target_of(row: &[u8]) -> Option<&str> {
    let (target, _) = row.strip_prefix(&[EVENTS])?.split_last_chunk::<9>()?;
    str::from_utf8(target).ok()
}

/// The events for `target` up to a revision, oldest first.
pub fn events(target: &str, through: Revision) -> Range<Vec<u8>> {
    event(target, Revision(0))..successor(&event(target, through))
}

/// The one row that counts events.
pub fn backlog() -> Vec<u8> {
    vec![BACKLOG]
}

/// The floor of a writer.
pub fn floor(writer: WriterId) -> Vec<u8> {
    numbered(FLOORS, &writer.0.to_be_bytes())
}

/// The index row of a blob that this partition references.
pub fn blob(blob: BlobId) -> Vec<u8> {
    let mut row = numbered(BLOBS, &blob.writer.0.to_be_bytes());
    row.extend(blob.counter.to_be_bytes());
    row
}

/// All rows of a family.
pub fn family(family: u8) -> Range<Vec<u8>> {
    vec![family]..vec![family + 1]
}

/// Rows of `family` (objects or uploads) in a bucket whose key starts with `prefix`.
pub fn prefixed(family: u8, bucket: BucketId, prefix: &str) -> Range<Vec<u8>> {
    let from = keyed(family, bucket, prefix);
    let to = successor(&from);
    from..to
}

/// Behind every row of `key` in `family`, and before every row of the next key.
pub fn after_key(family: u8, bucket: BucketId, key: &str) -> Vec<u8> {
    let mut row = keyed(family, bucket, key);
    row.extend(AFTER_END);
    row
}

/// The object key in a row of objects or uploads, and what follows it (inverted rank and name, or upload id).
/// `None` if it is no such row.
pub fn split(row: &[u8]) -> Option<(String, &[u8])> {
    let mut rest = row.get(9..)?;
    let mut key = Vec::with_capacity(rest.len());
    loop {
        let zero = rest.iter().position(|byte| *byte == 0)?;
        key.extend_from_slice(&rest[..zero]);
        match rest.get(zero + 1)? {
            0 => return Some((String::from_utf8(key).ok()?, &rest[zero + 2..])),
            0xFF => key.push(0),
            _ => return None,
        }
        rest = &rest[zero + 2..];
    }
}

/// The bucket of a row of objects or uploads.
pub fn bucket_in(row: &[u8]) -> Option<BucketId> {
    Some(BucketId(u64::from_be_bytes(row.get(1..9)?.try_into().ok()?)))
}

/// The key and id in a row of uploads.
pub fn upload_of(row: &[u8]) -> Option<(String, UploadId)> {
    let (key, id) = split(row).filter(|_| row[0] == UPLOADS)?;
    Some((key, UploadId(u128::from_be_bytes(id.try_into().ok()?))))
}

/// The smallest row key that sorts after `row`.
pub fn next(row: &[u8]) -> Vec<u8> {
    [row, &[0]].concat()
}

/// The smallest row key that sorts after everything that starts with `start`.
pub fn successor(start: &[u8]) -> Vec<u8> {
    let mut end = start.to_vec();
    while end.pop_if(|byte| *byte == 0xFF).is_some() {}
    *end.last_mut().expect("starts with a family byte, none of which is FF") += 1;
    end
}

fn numbered(family: u8, number: &[u8]) -> Vec<u8> {
    let mut row = Vec::with_capacity(1 + number.len() + 8);
    row.push(family);
    row.extend_from_slice(number);
    row
}

fn keyed(family: u8, bucket: BucketId, key: &str) -> Vec<u8> {
    let mut row = Vec::with_capacity(1 + 8 + key.len() + 18);
    row.push(family);
    row.extend(bucket.0.to_be_bytes());
    for byte in key.bytes() {
        row.push(byte);
        if byte == 0 {
            row.push(0xFF);
        }
    }
    row
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUCKET: BucketId = BucketId(7);

    #[test]
    fn rows_sort_as_the_bytes_of_their_keys() {
        fn sorted(left: String, right: String) -> bool {
            let row = |key: &str| object(BUCKET, key, Revision(1));
            row(&left).cmp(&row(&right)) == left.as_bytes().cmp(right.as_bytes())
        }
        quickcheck::quickcheck(sorted as fn(String, String) -> bool);
        let keys = ["", "\0", "\0\0", "\0a", "\u{1}", "a", "a\0", "a\0b", "a\u{1}", "a/b", "a/b/c", "a0", "é", "\u{ffff}", "\u{10ffff}"];
        for left in keys {
            for right in keys {
                assert!(sorted(left.into(), right.into()), "{left:?} {right:?}");
            }
        }
    }

    #[test]
    fn newer_versions_sort_before_older_ones_inside_their_key() {
        assert!(object(BUCKET, "a", Revision(2)) < object(BUCKET, "a", Revision(1)));
        assert!(object(BUCKET, "a", Revision(1)) < object(BUCKET, "a\0", Revision(2)));
        let versions = versions(BUCKET, "a");
        assert!(versions.contains(&object(BUCKET, "a", Revision(u64::MAX))) && versions.contains(&object(BUCKET, "a", Revision(0))));
        assert!(!versions.contains(&object(BUCKET, "a\0", Revision(u64::MAX))));
    }

    #[test]
    fn a_row_gives_its_key_back() {
        fn back(key: String, revision: u64) -> bool {
            let row = object(BUCKET, &key, Revision(revision));
            split(&row) == Some((key, &(!revision).to_be_bytes()[..]))
        }
        quickcheck::quickcheck(back as fn(String, u64) -> bool);
        assert!(back("a\0\0b\0".into(), 0));
    }

    #[test]
    fn a_prefix_range_holds_exactly_the_keys_with_that_prefix() {
        fn holds(prefix: String, key: String, join: bool) -> bool {
            let key = if join { format!("{prefix}{key}") } else { key };
            prefixed(OBJECTS, BUCKET, &prefix).contains(&object(BUCKET, &key, Revision(1))) == key.starts_with(&prefix)
        }
        quickcheck::quickcheck(holds as fn(String, String, bool) -> bool);
        for (prefix, key) in [("a\0", "a"), ("a\0", "a\0b"), ("a\0", "a\u{1}"), ("\0", "\0\0"), ("\u{10ffff}", "\u{10ffff}\u{10ffff}")] {
            assert!(holds(prefix.into(), key.into(), false), "{prefix:?} {key:?}");
        }
    }

    #[test]
    fn the_successor_of_all_ones_is_in_the_next_family() {
        assert_eq!(prefixed(OBJECTS, BucketId(u64::MAX), "").end, [OBJECTS + 1]);
    }
}
