//! The work of one command or query is bounded, whatever the partition holds. Each case fills one beyond a bound, and goes through it
//! step by step. No step may exceed the bound, the first may not end far below it, and together they pass everything once.

use super::draw::Draw;
use super::edges::{BUCKET, SHARE, UPLOAD, blob, opened, part};
use crate::metadata::partition::{MemoryPartition, create_upload, put, record};
use crate::{Verdict, demand};
use metadata::commands::{Command, Page, Query};
use metadata::{
    AppliedWrite, BucketUsage, Cursor, EnvelopePage, ExpiryStep, Garbage, ListEntry, ListQuery, Lookahead, StoredPage, StoredPosition, keys,
};
use protocol::lifecycle::{Expiration, Rule};
use protocol::record::run;
use protocol::{BlobRef, Body, Lifecycle, Record, UploadId, Versioning, VolumeId};

const INLINE_BYTES: usize = 8 << 10;

pub(super) fn run(draw: &mut Draw) -> Verdict {
    let mut partition = opened()?;
    match draw.below(7) {
        0 | 1 => hidden_keys(&mut partition, draw.below(3)),
        2 => large_rows(&mut partition, draw),
        3..6 => blobs(&mut partition, draw.one(&[(600, 1), (100, 100)]), draw.chance(0.5)),
        _ => uploads(&mut partition),
    }
}

/// `step` returns how much it passed, and whether there is more.
fn in_steps(what: &str, all: usize, most: usize, mut step: impl FnMut() -> Result<(usize, bool), String>) -> Verdict {
    let (mut sizes, mut more) = (Vec::new(), true);
    while more && sizes.len() < 100 {
        let size;
        (size, more) = step()?;
        sizes.push(size);
    }
    let fits = !more && sizes[0] >= all.min(most / 2) && sizes.iter().all(|size| *size <= most) && sizes.iter().sum::<usize>() == all;
    demand(fits, || format!("{all} {what} take steps of {sizes:?}, and up to {most} are right"))
}

fn write(partition: &mut MemoryPartition, count: usize, command: impl Fn(usize) -> Command) -> Verdict {
    (0..count).try_for_each(|nth| partition.must::<AppliedWrite>(&command(nth)).map(drop))
}

/// A listing reads 2 MiB, and a seek counts as 8 KiB. It seeks past older versions, and past the rest of a common prefix.
fn hidden_keys(partition: &mut MemoryPartition, shape: usize) -> Verdict {
    let marker = |key| Command::Delete { bucket: BUCKET, key, version: None, conditions: Default::default(), modified_ms: 0 };
    let (what, rows, read, most) =
        [("rows of deleted keys", 2500, 2500, 2100), ("rows of folders", 900, 300, 257), ("rows of versions", 1200, 600, 514)][shape];
    write(partition, rows, |nth| match shape {
        0 => marker(format!("{nth:01000}")),
        1 => put(BUCKET, &format!("{}/{nth}", nth / 3), record()),
        _ => put(BUCKET, &format!("{}", nth / 4), record()),
    })?;
    let mut query = ListQuery { delimiter: Some("/".to_owned()), max: 1000, ..ListQuery::default() };
    in_steps(what, read, most, || {
        let page: Page<ListEntry> = partition.ask(&Query::List { bucket: BUCKET, query: query.clone() })?;
        let last = page.entries.last().map(|(ListEntry::Object { key: name, .. } | ListEntry::Prefix(name))| name.clone());
        (query.after, query.passed) = (last, page.passed);
        Ok((page.read as usize, page.truncated))
    })
}

/// A look ahead reads 8 MiB, a step of expiry 1 MiB, and a walk over blobs 2 MiB even where it finds none. Before command version 7,
/// records hold their bodies. Since then only the expiry reads those.
fn large_rows(partition: &mut MemoryPartition, draw: &mut Draw) -> Verdict {
    const ROWS: usize = 1100;
    let has_pieces = draw.chance(0.5);
    if !has_pieces {
        partition.rows.set_version(6);
    }
    let body = Body::Inline(run::Bytes(vec![0; INLINE_BYTES].into()));
    write(partition, ROWS, |nth| put(BUCKET, &format!("{nth:04}"), Record { bytes: INLINE_BYTES as u64, body: body.clone(), ..record() }))?;
    let page: StoredPage = partition.ask(&Query::Stored { from: StoredPosition::default(), blobs_max: 1000 })?;
    let ends_early = page.next.map(|next| next.row < keys::versions(BUCKET, "0300").start);
    demand(ends_early == (!has_pieces).then_some(true), || "a walk over blobs reads too much".to_owned())?;
    // That over envelopes ends after 1024 rows.
    let page: EnvelopePage = partition.ask(&Query::FormerEnvelopes { current: draw.master(), from: vec![keys::OBJECTS] })?;
    demand(page.next.is_some(), || format!("a walk over envelopes reads {ROWS} rows at once"))?;
    let rules = vec![Rule { enabled: true, expiration: Some(Expiration::At(5)), ..Rule::default() }];
    partition.must::<()>(&Command::SetLifecycle { bucket: BUCKET, attempt: 1, lifecycle: Lifecycle { day_ms: 1, rules } })?;
    let (mut at, mut from) = (Vec::new(), Cursor { attempt: 1, ..Cursor::default() });
    in_steps("large rows in a look ahead", ROWS, if has_pieces { 4096 } else { 1024 }, || {
        let ahead: Lookahead = partition.ask(&Query::Ahead { bucket: BUCKET, at: at.clone(), now_ms: 1 })?;
        at = ahead.at;
        Ok((ahead.read as usize, !ahead.end))
    })?;
    in_steps("large rows that expire", ROWS, 128, || {
        let step: ExpiryStep = partition.must(&Command::Expire { bucket: BUCKET, from: from.clone(), at: from.at.clone(), now_ms: 9 })?;
        from = step.cursor;
        Ok((step.gone.len(), from.walk == 0))
    })
}

/// A page or a step ends with the row that reaches 4096 blobs. One of garbage also ends with 256 entries or parts.
fn blobs(partition: &mut MemoryPartition, (rows, each): (usize, usize), are_parts: bool) -> Verdict {
    let one = |counter| BlobRef { volume: VolumeId(1), blob: blob(counter as u64 + 1), bytes: 1, checksum: 0 };
    let (bytes, body) = (each as u64, |nth: usize| Body::Blobs((nth * each..(nth + 1) * each).map(one).collect()));
    partition.must::<()>(&Command::SetVersioning { bucket: BUCKET, attempt: 1, versioning: Versioning::Suspended })?;
    partition.must::<()>(&create_upload(BUCKET, "key", UPLOAD))?;
    for nth in 0..rows {
        match part(nth as u16 + 1, 0) {
            Command::PutPart { bucket, key, upload, part } if are_parts => {
                partition.must::<()>(&Command::PutPart { bucket, key, upload, part: metadata::Part { bytes, body: body(nth), ..part } })?
            }
            _ => _ = partition.must::<AppliedWrite>(&put(BUCKET, &nth.to_string(), Record { bytes, body: body(nth), ..record() }))?,
        }
    }
    let mut from = StoredPosition::default();
    in_steps("stored blobs", rows * each, 4095 + each, || {
        let page: StoredPage = partition.ask(&Query::Stored { from: from.clone(), blobs_max: u32::MAX })?;
        from = page.next.clone().unwrap_or_default();
        Ok((page.entries.iter().map(|entry| entry.blobs.len()).sum(), page.next.is_some()))
    })?;
    partition.must::<()>(&Command::AbortUpload { bucket: BUCKET, key: "key".to_owned(), upload: UPLOAD })?;
    write(partition, if are_parts { 0 } else { rows }, |nth| put(BUCKET, &nth.to_string(), record()))?;
    in_steps("blobs of garbage", rows * each, (256 * each).min(4095 + each), || {
        let page: Vec<Garbage> = partition.ask(&Query::Garbage { after: None, max: u32::MAX })?;
        page.iter().try_for_each(|step| partition.must::<bool>(&Command::Collect { entry: step.id, through: step.through }).map(drop))?;
        Ok((page.iter().map(|step| step.blobs.len()).sum(), !page.is_empty()))
    })
}

fn uploads(partition: &mut MemoryPartition) -> Verdict {
    let mut left = 600;
    (1..=left).try_for_each(|id| partition.must::<()>(&create_upload(BUCKET, "key", UploadId(id.into()))))?;
    partition.must::<bool>(&Command::CloseBucket { bucket: BUCKET, attempt: 2, share: SHARE })?;
    // A discard of none only asks: another partition may still refuse the command.
    partition.must::<bool>(&Command::DiscardUploads { bucket: BUCKET, attempt: 2, max: 0 })?;
    let count = |partition: &MemoryPartition| partition.ask::<Option<BucketUsage>>(&Query::Usage { bucket: BUCKET });
    demand(count(partition)?.is_some_and(|usage| usage.uploads == left), || "a discard of no uploads takes some".to_owned())?;
    in_steps("discarded uploads", 600, 256, || {
        let is_done: bool = partition.must(&Command::DiscardUploads { bucket: BUCKET, attempt: 2, max: u32::MAX })?;
        let before = std::mem::replace(&mut left, count(partition)?.map_or(0, |usage| usage.uploads));
        Ok((before.abs_diff(left) as usize, !is_done))
    })
}
