//! Multipart uploads: create, put parts, complete, abort.
//!
//! Always holds:
//! - Each part has its own row, and Complete moves none. It writes one record that references the upload and lists (number, bytes) pairs.
//!   Replacing that version queues one garbage entry, which also references the upload.
//! - A completed upload has a result row, so a repeated Complete gets the same answer.
//!
//! The rows of parts that Complete left out look like the others. A separate row holds their numbers until they are collected, so that
//! readers can skip them.
//!
//! The only digest computed here is the ETag, an MD5 of MD5s. The gateway computes the object's checksum.

use consensus::RowsMut;
use md5::{Digest, Md5};
use protocol::limits::{OBJECT_BYTES_MAX, PART_BYTES_MIN, PART_NUMBER_MAX};
use protocol::record::PartRef;
use protocol::{Body, BucketId, Checksum, ChecksumKind, Home, Record, Revision, UploadId, Version, Versioning};
use runtime::probe;

use crate::error::malformed;
use crate::format::command_versions::VERSION_2;
use crate::format::commands::Page;
use crate::format::keys;
use crate::format::rows::{
    BucketRow, CompletedRow, GarbageContent, PartHead, PartRow, REPLY_BYTES, Read, UploadRow, decode, decode_head, decode_with,
    next_revision, unreadable, write, write_with,
};
use crate::machine::owned::OwnedRows;
use crate::machine::usage::weight::{self, WEIGHT_MIN};
use crate::machine::{blob, bucket, garbage, loss_row, object, protection, ranks, tags, usage, versions};
use crate::{CompletedUpload, Completion, Error, Extra, NamedPart, Part, Time, Upload, blobs_of};

/// Results of completed uploads that a partition keeps; the oldest, by revision, goes first.
pub(crate) const RESULTS_KEPT: u32 = 1000;
/// The largest object before version 2 of the commands.
const FIRST_BYTES_MAX: u64 = 5 << 40;
/// Most uploads that one command discards.
const DISCARDED_MAX: u32 = 256;

/// Begin an upload.
pub(crate) fn create(rows: &mut RowsMut<'_>, bucket: BucketId, upload: Upload) -> Result<(), Error> {
    let mut row = bucket::writable(rows, bucket, &upload.key)?;
    tags::check(&upload.tags)?;
    protection::check_new(&protection::of(rows, bucket)?, &upload.extra)?;
    let key = keys::upload(bucket, &upload.key, upload.id);
    let parts = keys::parts(upload.id, 0);
    let known =
        rows.get(&key).is_some() || rows.get(&keys::completed(upload.id)).is_some() || rows.first(&parts.start, &parts.end).is_some();
    if known {
        return Err(malformed("an upload with this id was begun before"));
    }
    let revision = next_revision(rows)?;
    row.uploads += 1;
    weight::begin_upload(rows, bucket, &upload)?;
    let begun = UploadRow { revision, upload };
    write_with(rows, &key, &begun.upload.extra, &begun);
    bucket::store(rows, bucket, &row);
    Ok(())
}

/// Commit a part; one with the same number is replaced.
pub(crate) fn put_part(rows: &mut RowsMut<'_>, bucket: BucketId, key: &str, upload: UploadId, part: Part) -> Result<(), Error> {
    bucket::writable(rows, bucket, key)?;
    let is_encrypted = find(rows, bucket, key, upload)?.extra.encryption.is_some();
    if part.extra.salt.is_some() != is_encrypted {
        return Err(malformed("a part is encrypted exactly if its upload is"));
    }
    if part.number == 0 || part.number > PART_NUMBER_MAX {
        return Err(malformed("a part has a number from 1 to 10,000"));
    }
    if binary_md5(&part.etag).is_none() {
        return Err(malformed("a part's ETag is an MD5 in hex"));
    }
    object::check_body(&part.body, part.bytes, is_encrypted)?;
    blob::check_new(rows, blobs_of(&part.body))?;

    let revision = next_revision(rows)?;
    let home = Home::of(bucket, key);
    let part_key = keys::part(upload, part.number);
    let old = rows.row::<PartRow>(&part_key)?;
    usage::count_part(rows, bucket, key, upload, old.as_ref().map_or(0, |old| old.part.bytes), part.bytes)?;
    weight::add_to_upload(rows, bucket, key, upload, if old.is_some() { 0 } else { WEIGHT_MIN })?;
    if let Some(old) = old {
        probe!("part-uploaded-again");
        loss_row::forget_part(rows, &keys::upload(bucket, key, upload), part.number)?;
        if let Body::Blobs(blobs) = old.part.body
            && !blobs.is_empty()
        {
            garbage::queue(rows, revision, garbage::REPLACED, (bucket, key), GarbageContent::Blobs(blobs));
        }
    }
    blob::name(rows, home, blobs_of(&part.body));
    let row = PartRow { revision, part };
    write_with(rows, &part_key, &row.part.extra, &row);
    Ok(())
}

/// Make the parts that are named the key's version.
pub(crate) fn complete(
    rows: &mut RowsMut<'_>,
    bucket: BucketId,
    key: &str,
    upload: UploadId,
    completion: Completion,
    time: Option<Time>,
    is_keyed: bool,
) -> Result<CompletedUpload, Error> {
    let mut row = bucket::writable(rows, bucket, key)?;
    let Some((extra, record, unnamed)) = assemble(rows, bucket, key, upload, &completion)? else {
        return repeated(rows, bucket, key, upload, &completion.parts);
    };
    let (newest_extra, newest) = versions::chosen(rows, bucket, key, None)?.unzip();
    object::check_preconditions(&completion.conditions, newest.as_ref().and_then(object::object))?;
    let extra = protection::with_default(&protection::of(rows, bucket)?, extra, time)?;

    let revision = next_revision(rows)?;
    let modified_ms = versions::time_behind(rows, newest.as_ref(), record.modified_ms);
    let record = Record { revision, null: object::is_null(&row), modified_ms, ..record };
    let version = Version::Object(record.clone());
    let newest = newest_extra.zip(newest);
    let extra = Extra { ranked: ranks::next(rows, (bucket, key), &row, newest.as_ref(), &version, is_keyed)?, ..extra };
    finish(rows, (bucket, key), &mut row, upload, revision, &unnamed)?;
    versions::add(rows, bucket, key, &mut row, newest, &version, &extra)?;
    bucket::store(rows, bucket, &row);
    let result = CompletedRow { bucket, key: key.to_string(), record, versioned: row.versioning != Versioning::Unversioned };
    let kept = Extra { ranked: extra.ranked, ..Extra::default() };
    keep_result(rows, revision, upload, &kept, &result)?;
    Ok(CompletedUpload::new(result.record, result.versioned, &kept))
}

/// The version that `completion` would make, still without a revision, and the numbers of the parts that it leaves out. `None` if the
/// upload is not under way.
pub(crate) fn assemble(
    rows: &RowsMut<'_>,
    bucket: BucketId,
    key: &str,
    upload: UploadId,
    completion: &Completion,
) -> Result<Option<(Extra, Record, Vec<u16>)>, Error> {
    check_order(&completion.parts)?;
    let begun = match find(rows, bucket, key, upload) {
        Err(Error::NoSuchUpload) => return Ok(None),
        found => found?,
    };
    check_checksum(&begun, completion.checksum.as_ref())?;
    let (parts, unnamed) = choose(rows, upload, &completion.parts)?;
    let bytes = parts.iter().map(|part| part.bytes).sum();
    if rows.version() < VERSION_2 && bytes > FIRST_BYTES_MAX {
        return Err(malformed("larger than 5 TiB"));
    }
    if bytes > OBJECT_BYTES_MAX {
        return Err(malformed("larger than 48.8 TiB"));
    }
    let record = Record {
        revision: Revision(0),
        null: false,
        bytes,
        etag: composite_etag(&completion.parts)?,
        checksum: completion.checksum.clone(),
        headers: begun.headers,
        modified_ms: completion.modified_ms,
        tags: begun.tags,
        body: Body::Parts { upload, parts },
    };
    Ok(Some((Extra { initiator: None, ..begun.extra }, record, unnamed)))
}

/// Remove an upload that becomes a version at `revision`, and queue its `unnamed` parts. The caller stores `row`.
pub(crate) fn finish(
    rows: &mut RowsMut<'_>,
    (bucket, key): (BucketId, &str),
    row: &mut BucketRow,
    upload: UploadId,
    revision: Revision,
    unnamed: &[u16],
) -> Result<(), Error> {
    rows.remove(&keys::upload(bucket, key, upload));
    row.uploads = row.uploads.saturating_sub(1);
    loss_row::complete(rows, &keys::upload(bucket, key, upload))?;
    if !unnamed.is_empty() {
        probe!("completed-without-some-parts");
        write(rows, &keys::unnamed(upload), &unnamed);
        crate::machine::hold::count_parts(rows, upload, unnamed)?;
        garbage::queue(rows, revision, garbage::UNNAMED, (bucket, key), GarbageContent::Unnamed(upload));
    }
    usage::end_upload(rows, bucket, key, upload)
}

/// Whether `record` consists of the parts of `upload`.
pub(crate) fn has_made(upload: UploadId, record: &Record) -> bool {
    matches!(record.body, Body::Parts { upload: made_by, .. } if made_by == upload)
}

/// Give an upload up.
pub(crate) fn abort(rows: &mut RowsMut<'_>, bucket: BucketId, key: &str, upload: UploadId) -> Result<(), Error> {
    let mut row = bucket::writable(rows, bucket, key)?;
    find(rows, bucket, key, upload)?;
    give_up(rows, bucket, key, upload, &mut row)?;
    bucket::store(rows, bucket, &row);
    Ok(())
}

/// Give up uploads of a bucket that is about to go, at most `max` of them; whether none is left.
pub(crate) fn discard(rows: &mut RowsMut<'_>, bucket: BucketId, attempt: u64, max: u32) -> Result<bool, Error> {
    let Some(mut row) = bucket::closed(rows, bucket, attempt)? else { return Ok(true) };
    // A deletion first asks every partition to discard nothing.
    if max == 0 && rows.bytes(&[keys::RESTORE_MARK]).is_some() {
        return Err(Error::Malformed(crate::error::RESTORE_UNCONFIRMED.into()));
    }
    let max = max.min(runtime::shrinkable("discarded-uploads", DISCARDED_MAX, 1)) as usize;
    let mut doomed = Vec::new();
    let mut left = false;
    let mut failed = None;
    let all = keys::prefixed(keys::UPLOADS, bucket, "");
    OwnedRows::of(rows)?.visit(&all.start, &all.end, &mut |key, _| {
        left = doomed.len() >= max;
        match keys::upload_of(key) {
            Some(_) if left => {}
            Some(upload) => doomed.push(upload),
            None => failed = Some(unreadable(key, "its key is no key")),
        }
        !left && failed.is_none()
    });
    if let Some(error) = failed {
        return Err(error);
    }
    if !doomed.is_empty() {
        probe!("uploads-discarded-with-their-bucket");
        for (key, upload) in doomed {
            give_up(rows, bucket, &key, upload, &mut row)?;
        }
        bucket::store(rows, bucket, &row);
    }
    Ok(!left)
}

/// Remove an upload that is under way, and queue its parts.
fn give_up(rows: &mut RowsMut<'_>, bucket: BucketId, key: &str, upload: UploadId, row: &mut BucketRow) -> Result<(), Error> {
    let revision = next_revision(rows)?;
    rows.remove(&keys::upload(bucket, key, upload));
    row.uploads = row.uploads.saturating_sub(1);
    loss_row::forget(rows, &keys::upload(bucket, key, upload));
    let part_bytes = rows.row(&keys::upload_bytes(upload))?;
    crate::machine::hold::count(rows, part_bytes.unwrap_or(0));
    usage::end_upload(rows, bucket, key, upload)?;
    let parts = keys::parts(upload, 0);
    if rows.first(&parts.start, &parts.end).is_some() {
        garbage::queue(rows, revision, garbage::REPLACED, (bucket, key), GarbageContent::Upload(upload));
    }
    Ok(())
}

/// The upload, if it is under way.
pub(crate) fn get(rows: &impl Read, bucket: BucketId, key: &str, upload: UploadId) -> Result<Upload, Error> {
    bucket::readable(rows, bucket)?;
    find(rows, bucket, key, upload)
}

/// Parts of an upload under way with `number > after`.
pub(crate) fn list_parts(
    rows: &impl Read,
    bucket: BucketId,
    key: &str,
    upload: UploadId,
    after: u16,
    max: u32,
) -> Result<(Upload, Page<Part>), Error> {
    let begun = get(rows, bucket, key, upload)?;
    let page = match after.checked_add(1) {
        Some(first) => page(rows, upload, first, max, &[])?,
        None => Page { entries: Vec::new(), truncated: false, passed: None, read: 0 },
    };
    Ok((begun, page))
}

/// The parts that make a completed upload. They stay as long as the garbage queue needs them: a reader that began
/// before its object was deleted can go on.
pub(crate) fn completed_parts(rows: &impl Read, upload: UploadId, first: u16, max: u32) -> Result<Page<Part>, Error> {
    page(rows, upload, first, max, &garbage::unnamed(rows, upload)?)
}

fn page(rows: &impl Read, upload: UploadId, first: u16, max: u32, without: &[u16]) -> Result<Page<Part>, Error> {
    let mut page = Page { entries: Vec::new(), truncated: false, passed: None, read: 0 };
    let mut bytes = 0;
    let mut failed = None;
    let range = keys::parts(upload, first);
    rows.visit(&range.start, &range.end, &mut |key, value| {
        page.read += 1;
        let full = page.entries.len() >= max as usize || (bytes >= REPLY_BYTES && !page.entries.is_empty());
        match decode_with::<PartRow>(key, value) {
            Ok((_, row)) if without.binary_search(&row.part.number).is_ok() => true,
            Ok(_) if full => {
                page.truncated = true;
                false
            }
            Ok((extra, row)) => {
                bytes += value.len();
                page.entries.push(Part { extra, ..row.part });
                true
            }
            Err(error) => {
                failed = Some(error);
                false
            }
        }
    });
    failed.map_or(Ok(page), Err)
}

fn find(rows: &impl Read, bucket: BucketId, key: &str, upload: UploadId) -> Result<Upload, Error> {
    let row = rows.row_with::<UploadRow>(&keys::upload(bucket, key, upload))?;
    row.map(|(extra, row)| Upload { extra, ..row.upload }).ok_or(Error::NoSuchUpload)
}

fn check_order(parts: &[NamedPart]) -> Result<(), Error> {
    if parts.is_empty() {
        return Err(malformed("an upload is completed with at least one part"));
    }
    if !parts.is_sorted_by(|left, right| left.number < right.number) {
        return Err(Error::InvalidPartOrder);
    }
    Ok(())
}

/// The kind that the upload was begun with, and as many bytes as that kind has. The state machine does not compute
/// checksums: a gateway that gives a composite one names each part's checksum, which [`choose`] compares.
fn check_checksum(upload: &Upload, checksum: Option<&Checksum>) -> Result<(), Error> {
    let Some(checksum) = checksum else { return Ok(()) };
    let bytes = match checksum.kind {
        ChecksumKind::Crc32 | ChecksumKind::Crc32C => 4,
        ChecksumKind::Crc64Nvme => 8,
        ChecksumKind::Sha1 => 20,
        ChecksumKind::Sha256 => 32,
    };
    if checksum.value.len() != bytes {
        return Err(malformed("the checksum has another length than its kind"));
    }
    if upload.checksum.is_some_and(|(kind, _)| kind != checksum.kind) {
        return Err(malformed("the checksum is of another kind than the upload's"));
    }
    Ok(())
}

/// Compare the parts with what is named, in one pass over at most 10,000 rows; return them, and the others' numbers.
fn choose(rows: &impl Read, upload: UploadId, named: &[NamedPart]) -> Result<(Vec<PartRef>, Vec<u16>), Error> {
    let mut chosen = Vec::with_capacity(named.len().min(usize::from(PART_NUMBER_MAX)));
    let mut unnamed = Vec::new();
    let mut wanted = named.iter().peekable();
    let mut failed = None;
    let range = keys::parts(upload, 0);
    rows.visit(&range.start, &range.end, &mut |key, value| {
        let head: PartHead<'_> = match decode_head(key, value) {
            Ok(head) => head,
            Err(error) => {
                failed = Some(error);
                return false;
            }
        };
        match wanted.next_if(|part| part.number <= head.number) {
            None => unnamed.push(head.number),
            Some(part) if part.number == head.number && agrees(part, &head) => {
                chosen.push(PartRef { number: head.number, bytes: head.bytes });
            }
            Some(part) => failed = Some(Error::InvalidPart { number: part.number }),
        }
        failed.is_none()
    });
    if let Some(error) = failed {
        return Err(error);
    }
    if let Some(part) = wanted.next() {
        return Err(Error::InvalidPart { number: part.number });
    }
    let all_but_last = &chosen[..chosen.len().saturating_sub(1)];
    let bytes_min = runtime::shrinkable("part-bytes", PART_BYTES_MIN, 160 << 10);
    if let Some(small) = all_but_last.iter().find(|part| part.bytes < bytes_min) {
        return Err(Error::EntityTooSmall { number: small.number });
    }
    Ok((chosen, unnamed))
}

fn agrees(named: &NamedPart, head: &PartHead<'_>) -> bool {
    let checksums_agree = match (&named.checksum, &head.checksum) {
        (None, _) => true,
        (Some(_), None) => false,
        (Some(named), Some(head)) => named.kind == head.kind && named.value == head.value,
    };
    named.etag == head.etag && checksums_agree
}

/// The answer to a Complete whose upload is not under way: that of the first one, if it named the same parts.
fn repeated(rows: &impl Read, bucket: BucketId, key: &str, upload: UploadId, named: &[NamedPart]) -> Result<CompletedUpload, Error> {
    let Some((extra, row)) = result_of(rows, bucket, key, upload)? else { return Err(Error::NoSuchUpload) };
    let same_parts = match &row.record.body {
        Body::Parts { parts, .. } => parts.iter().map(|part| part.number).eq(named.iter().map(|part| part.number)),
        Body::Inline(_) | Body::Blobs(_) => false,
    };
    if row.bucket != bucket || row.key != key || !same_parts || composite_etag(named).ok().as_ref() != Some(&row.record.etag) {
        return Err(Error::NoSuchUpload);
    }
    probe!("complete-repeated");
    Ok(CompletedUpload::new(row.record, row.versioned, &extra))
}

/// The result of completing `upload`: from its result row or, if that has aged out, from its object while that is the newest version.
fn result_of(rows: &impl Read, bucket: BucketId, key: &str, upload: UploadId) -> Result<Option<(Extra, CompletedRow)>, Error> {
    if let Some(kept) = rows.row_with(&keys::completed(upload))? {
        return Ok(Some(kept));
    }
    let Some((extra, Version::Object(record))) = versions::chosen(rows, bucket, key, None)? else { return Ok(None) };
    if !has_made(upload, &record) {
        return Ok(None);
    }
    probe!("complete-repeated-long-after");
    let versioned = bucket::readable(rows, bucket)?.versioning != Versioning::Unversioned;
    Ok(Some((extra, CompletedRow { bucket, key: key.to_string(), record, versioned })))
}

/// Keep a result, and drop the oldest beyond [`RESULTS_KEPT`]: by revision, as clocks do not order anything here.
fn keep_result(rows: &mut RowsMut<'_>, revision: Revision, upload: UploadId, extra: &Extra, result: &CompletedRow) -> Result<(), Error> {
    write_with(rows, &keys::completed(upload), extra, result);
    write(rows, &keys::completion(revision), &upload);
    let mut counters = rows.counters()?;
    counters.completed += 1;
    let all = keys::family(keys::COMPLETIONS);
    while counters.completed > runtime::shrinkable("completed-results", RESULTS_KEPT, 3)
        && let Some((key, value)) = rows.first(&all.start, &all.end)
    {
        rows.remove(&keys::completed(decode(&key, &value)?));
        rows.remove(&key);
        counters.completed -= 1;
    }
    write(rows, &keys::counters(), &counters);
    Ok(())
}

/// MD5 of the parts' binary MD5s, and their count.
fn composite_etag(parts: &[NamedPart]) -> Result<String, Error> {
    let mut digest = Md5::new();
    for part in parts {
        digest.update(binary_md5(&part.etag).ok_or(Error::InvalidPart { number: part.number })?);
    }
    let hex: String = digest.finalize().iter().map(|byte| format!("{byte:02x}")).collect();
    Ok(format!("{hex}-{}", parts.len()))
}

fn binary_md5(hex: &str) -> Option<[u8; 16]> {
    let digits = hex.as_bytes().as_chunks::<2>();
    let ([..], []) = digits else { return None };
    let nibble = |digit: u8| char::from(digit).to_digit(16).and_then(|nibble| u8::try_from(nibble).ok());
    let mut binary = [0; 16];
    if digits.0.len() != binary.len() {
        return None;
    }
    for (byte, [high, low]) in binary.iter_mut().zip(digits.0) {
        *byte = nibble(*high)? << 4 | nibble(*low)?;
    }
    Some(binary)
}
