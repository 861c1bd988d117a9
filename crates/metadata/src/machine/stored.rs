//! Lists a partition's objects and parts with their blobs, for the mover and for the walk that checks that all are readable.
//!
//! Always holds:
//! - It lists exactly the blobs that records and active uploads reference.
//! - **A copy onto itself hides no blob from a walk.** That copy moves blobs to a row that sorts earlier. So a page ends at a row that
//!   exists, and if that row is gone by the next page, the walk goes back to the first row of its key. It may then list an entry twice.
//!
//! The blob index would not do. It includes uncollected garbage, and has neither the volume of a blob nor the key under which to report a
//! loss.

use protocol::{BlobRef, Body, BucketId, ClassName, UploadId, Version, VersionId, Versioning};
use runtime::probe;

use crate::format::keys;
use crate::format::rows::{PartRow, Read, UploadRow, decode, extra_of, unreadable};
use crate::machine::listing::WORK_BYTES;
use crate::machine::{bucket, tiers, versions};
use crate::{ClassedPage, Error, StoredEntry, StoredPage, StoredPosition, blobs_of};

/// A page ends with the entry that reaches this many blobs.
const BLOBS_MAX: u32 = 4096;
/// What looking at a row costs, beside its bytes.
const ROW_BYTES: usize = 512;

/// Where the blobs of a row are.
enum BlobLocation {
    Here(Vec<BlobRef>),
    /// In the parts of an upload; of one that was completed only in those that it named.
    Parts(UploadId, Option<Vec<u16>>),
}

/// The entries from `from` on, until they have `blobs_max` blobs or enough was read.
pub(crate) fn list(rows: &impl Read, from: &StoredPosition, blobs_max: u32) -> Result<StoredPage, Error> {
    let ClassedPage { entries, next } = walk(rows, &[keys::OBJECTS, keys::UPLOADS], from, blobs_max)?;
    Ok(StoredPage { entries: entries.into_iter().map(|(entry, _)| entry).collect(), next })
}

/// The same with classes, and with uploads before objects.
pub(crate) fn list_classed(rows: &impl Read, from: &StoredPosition, blobs_max: u32) -> Result<ClassedPage, Error> {
    if from.row.first() == Some(&keys::OBJECTS) {
        return walk(rows, &[keys::OBJECTS], from, blobs_max);
    }
    let mut page = walk(rows, &[keys::UPLOADS], from, blobs_max)?;
    page.next.get_or_insert(StoredPosition { row: vec![keys::OBJECTS], part: 0 });
    Ok(page)
}

/// The same, where a version in a cold tier has the class of that tier.
pub(crate) fn list_tiered(rows: &impl Read, from: &StoredPosition, blobs_max: u32, weaker: &[ClassName]) -> Result<ClassedPage, Error> {
    let mut page = list_classed(rows, from, blobs_max)?;
    for (entry, class) in page.entries.iter_mut().filter(|(_, class)| *class == ClassName::IntelligentTiering) {
        *class = tiers::target_class(rows, &entry.at.row, weaker)?.unwrap_or(*class);
    }
    Ok(page)
}

fn walk(rows: &impl Read, families: &[u8], from: &StoredPosition, blobs_max: u32) -> Result<ClassedPage, Error> {
    let (mut entries, mut work) = (Vec::new(), 0);
    let mut room = blobs_max.clamp(1, BLOBS_MAX) as usize;
    for &family in families {
        let all = keys::family(family);
        let mut at = if from.row < all.start { StoredPosition { row: all.start, part: 0 } } else { resumed(rows, from) };
        while at.row < all.end
            && let Some((row, value)) = rows.first_in(&at.row, &all.end)
        {
            if *row != *at.row {
                at = StoredPosition { row: row.to_vec(), part: 0 };
            }
            if room == 0 || work >= WORK_BYTES {
                return Ok(ClassedPage { entries, next: Some(at) });
            }
            work += ROW_BYTES + row.len() + value.len();
            let named = keys::bucket_in(&row).zip(keys::split(&row));
            let (bucket, (key, _)) = named.ok_or_else(|| unreadable(&row, "its key is no key"))?;
            let class = extra_of(&row, &value)?.class;
            let mut enter = |part, blobs: Vec<BlobRef>| {
                room = room.saturating_sub(blobs.len());
                if !blobs.is_empty() {
                    entries.push((StoredEntry { at: StoredPosition { row: row.to_vec(), part }, bucket, key: key.clone(), blobs }, class));
                }
                room > 0
            };
            match held(family, &row, &value)? {
                BlobLocation::Here(blobs) => _ = enter(0, blobs),
                BlobLocation::Parts(upload, named) => {
                    if let Some(next) = parts(rows, upload, at.part, named.as_deref(), &mut work, &mut enter)? {
                        at.part = next;
                        return Ok(ClassedPage { entries, next: Some(at) });
                    }
                }
            }
            at = StoredPosition { row: keys::successor(&row), part: 0 };
        }
    }
    Ok(ClassedPage { entries, next: None })
}

/// Where a walk that paused at `from` goes on.
fn resumed(rows: &impl Read, from: &StoredPosition) -> StoredPosition {
    let Some((bucket, key)) = key_of_missing_version(rows, from) else { return from.clone() };
    probe!("walk-resumed-at-the-first-row-of-a-key");
    let all = keys::versions(bucket, &key);
    // Without versioning, the key's one row is a later write, or has the parts among which the walk paused. Going back to its first part
    // would hold the walk here for as long as a client repeats its copy. With versioning, the parts may be those of an older version.
    let is_unversioned = matches!(bucket::find(rows, bucket), Ok(Some(row)) if row.versioning == Versioning::Unversioned);
    match rows.first_in(&all.start, &all.end) {
        Some((row, _)) if is_unversioned => StoredPosition { row: row.to_vec(), part: from.part },
        _ => StoredPosition { row: all.start, part: 0 },
    }
}

/// `at`, or if its version is gone, the same part of the key's null version. A copy onto itself may have moved the blobs there.
pub(crate) fn followed(rows: &impl Read, at: &StoredPosition) -> Result<StoredPosition, Error> {
    let Some((bucket, key)) = key_of_missing_version(rows, at) else { return Ok(at.clone()) };
    let Some((extra, version)) = versions::chosen(rows, bucket, &key, Some(VersionId::Null))? else { return Ok(at.clone()) };
    Ok(StoredPosition { row: keys::version(bucket, &key, extra.ranked_id(bucket, version.revision())), part: at.part })
}

fn key_of_missing_version(rows: &impl Read, at: &StoredPosition) -> Option<(BucketId, String)> {
    let named = keys::bucket_in(&at.row).zip(keys::split(&at.row).map(|(key, _)| key));
    named.filter(|_| at.row.first() == Some(&keys::OBJECTS) && rows.bytes(&at.row).is_none())
}

fn held(family: u8, row: &[u8], value: &[u8]) -> Result<BlobLocation, Error> {
    if family == keys::UPLOADS {
        return Ok(BlobLocation::Parts(decode::<UploadRow>(row, value)?.upload.id, None));
    }
    Ok(match decode::<Version>(row, value)?.record().map(|record| record.body) {
        Some(Body::Blobs(blobs)) => BlobLocation::Here(blobs),
        Some(Body::Parts { upload, parts }) => BlobLocation::Parts(upload, Some(parts.iter().map(|part| part.number).collect())),
        Some(Body::Inline(_)) | None => BlobLocation::Here(Vec::new()),
    })
}

/// Give the parts from `first` on to `enter`, until that or the work says enough: then where to go on.
fn parts(
    rows: &impl Read,
    upload: UploadId,
    first: u16,
    named: Option<&[u16]>,
    work: &mut usize,
    enter: &mut impl FnMut(u16, Vec<BlobRef>) -> bool,
) -> Result<Option<u16>, Error> {
    let range = keys::parts(upload, first);
    let (mut is_full, mut next, mut failed) = (false, None, None);
    rows.visit(&range.start, &range.end, &mut |key, value| {
        match decode::<PartRow>(key, value) {
            Ok(PartRow { part, .. }) if is_full => next = Some(part.number),
            Ok(PartRow { part, .. }) => {
                *work += key.len() + value.len();
                if named.is_none_or(|named| named.binary_search(&part.number).is_ok()) {
                    is_full = !enter(part.number, blobs_of(&part.body).to_vec());
                }
                is_full |= *work >= WORK_BYTES;
            }
            Err(error) => failed = Some(error),
        }
        next.is_none() && failed.is_none()
    });
    failed.map_or(Ok(next), Err)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::commands::{Command, Query};
    use crate::tests::{BUCKET, Machine, blob, inline, named, part, record};

    fn page(machine: &Machine, from: StoredPosition, blobs_max: u32) -> StoredPage {
        machine.ask(&Query::Stored { from, blobs_max }).unwrap()
    }

    #[test]
    fn a_walk_finds_all_that_keys_have_and_nothing_that_was_given_up() {
        let mut machine = Machine::open();
        machine.put("inline", record("a", inline("bytes"))).unwrap();
        machine.put("gone", record("b", Body::Blobs(vec![blob(1, 10)]))).unwrap();
        machine.delete("gone").unwrap();
        machine.put("kept", record("c", Body::Blobs(vec![blob(2, 10)]))).unwrap();
        machine.create_upload("whole", 1).unwrap();
        for number in 1..=3 {
            machine.put_part("whole", 1, part(number, u64::from(number), &[blob(10 + u64::from(number), 5 << 20)])).unwrap();
        }
        machine.complete("whole", 1, vec![named(1, 1), named(3, 3)]).unwrap();
        machine.create_upload("under way", 2).unwrap();
        machine.put_part("under way", 2, part(7, 7, &[blob(20, 10)])).unwrap();
        machine.create_upload("aborted", 3).unwrap();
        machine.put_part("aborted", 3, part(1, 8, &[blob(21, 10)])).unwrap();
        let abort = Command::AbortUpload { bucket: BUCKET, key: "aborted".into(), upload: UploadId(3) };
        machine.apply::<()>(&abort).unwrap();

        let all = page(&machine, StoredPosition::default(), u32::MAX);
        let found: Vec<(&str, u16, u64)> =
            all.entries.iter().map(|stored| (stored.key.as_str(), stored.at.part, stored.blobs[0].blob.counter)).collect();
        assert_eq!(found, [("kept", 0, 2), ("whole", 1, 11), ("whole", 3, 13), ("under way", 7, 20)]);
        assert_eq!(all.next, None);

        let (mut one_by_one, mut at) = (Vec::new(), Some(StoredPosition::default()));
        while let Some(from) = at {
            let page = page(&machine, from, 1);
            assert!(page.entries.len() <= 1);
            one_by_one.extend(page.entries);
            at = page.next;
        }
        assert_eq!(one_by_one, all.entries);
        for stored in all.entries {
            assert_eq!(page(&machine, stored.at.clone(), 1).entries, [stored], "it is found again by where it stands");
        }
    }
}
