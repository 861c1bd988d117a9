//! Sends a partition in memory what no gateway lets through, from both sides of each limit. Then it overfills what the partition keeps only
//! so many of: queued events, and the results of completed uploads.

use super::partition::{MemoryPartition, create_upload, event_rules, kind, put, record};
use crate::{Verdict, demand, same};
use metadata::commands::{Command, Query};
use metadata::events::{Backlog, Event, Origin};
use metadata::rows::Share;
use metadata::{AppliedWrite, CompletedUpload, Error, Extra, Guard, Lock, NamedPart, Part, Preconditions, Terms};
use protocol::limits::BLOB_BYTES_MAX;
use protocol::{BlobId, BlobRef, Body, BucketId, Home, Record, UploadId, VolumeId, WriterId};
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::side;
use serde::de::DeserializeOwned;
use std::collections::VecDeque;

const BUCKET: BucketId = BucketId(1);
/// The small values of the limits `queued-events` and `completed-results`.
const EVENTS_MAX: usize = 5;
const RESULTS_KEPT: u128 = 3;

pub(crate) fn run(random: &mut ChaCha12Rng) -> Verdict {
    side::shrink_limits(["queued-events", "completed-results", "event-page"].map(str::to_owned).into());
    bounds(&mut opened(Share { index: 0, of: 1 })?)?;
    shares(random)?;
    events(&mut opened(Share { index: 0, of: 1 })?, random)?;
    results(&mut opened(Share { index: 0, of: 1 })?, random)
}

fn opened(share: Share) -> Result<MemoryPartition, String> {
    let mut partition = MemoryPartition::new();
    partition.must::<()>(&Command::OpenBucket { bucket: BUCKET, attempt: 1, share })?;
    Ok(partition)
}

fn part(upload: u128, number: u16, etag: &str) -> Command {
    let (etag, body) = (etag.to_owned(), record().body);
    let part = Part { number, bytes: 1, etag, checksum: None, modified_ms: 0, body, extra: Extra::default() };
    Command::PutPart { bucket: BUCKET, key: format!("key-{upload}"), upload: UploadId(upload), part }
}

fn complete(upload: u128, numbers: &[u16]) -> Command {
    let parts = numbers.iter().map(|number| NamedPart { number: *number, etag: record().etag, checksum: None }).collect();
    let (key, conditions) = (format!("key-{upload}"), Preconditions::default());
    Command::CompleteUpload { bucket: BUCKET, key, upload: UploadId(upload), parts, conditions, checksum: None, modified_ms: 0 }
}

/// A record of so many bytes in the largest blobs, which are numbered from `first`.
fn of_blobs(bytes: u64, first: u64) -> Record {
    let blob = |(counter, start): (u64, u64)| BlobRef {
        volume: VolumeId(1),
        blob: BlobId { writer: WriterId(1), counter },
        bytes: (bytes - start).min(BLOB_BYTES_MAX as u64) as u32,
        checksum: 0,
    };
    Record { bytes, body: Body::Blobs((first..).zip((0..bytes).step_by(BLOB_BYTES_MAX)).map(blob).collect()), ..record() }
}

/// The command is accepted if `is_sound`, and else refused as malformed.
fn judge<T: DeserializeOwned>(partition: &mut MemoryPartition, terms: &Terms, command: Command, is_sound: bool) -> Verdict {
    let what: String = format!("{command:?}").chars().take(300).collect();
    same(&what, kind(&partition.apply::<T>(terms, &command)).as_str(), if is_sound { "done" } else { "Malformed" })
}

fn bounds(partition: &mut MemoryPartition) -> Verdict {
    let (plain, etag) = (Terms::default(), record().etag);
    let tagged = |tags: &[(&str, &str)]| Record {
        tags: tags.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
        ..record()
    };
    let many = |count: u8| Record { tags: (0..count).map(|nth| (format!("{nth:02}"), String::new())).collect(), ..record() };
    let long = |bytes: usize| "k".repeat(bytes);
    for (key, record, is_sound) in [
        (long(1024), record(), true),
        (long(1025), record(), false),
        (long(0), record(), false),
        ("a\0b".to_owned(), record(), true),
        (long(1), Record { bytes: 2, ..record() }, false),
        (long(1), of_blobs(5 << 30, 1), true),
        (long(1), of_blobs((5 << 30) + 1, 1000), false),
        (long(1), many(10), true),
        (long(1), many(11), false),
        (long(1), tagged(&[("b", ""), ("a", "")]), false),
        (long(1), tagged(&[("a", "1"), ("a", "2")]), false),
        (long(1), tagged(&[("", "1")]), false),
        (long(1), tagged(&[(&long(128), &long(256))]), true),
        (long(1), tagged(&[(&long(129), "")]), false),
        (long(1), tagged(&[("a", &long(257))]), false),
    ] {
        judge::<AppliedWrite>(partition, &plain, put(BUCKET, &key, record), is_sound)?;
    }
    for is_first in [true, false] {
        judge::<()>(partition, &plain, create_upload(BUCKET, "key-1", UploadId(1)), is_first)?;
    }
    for (number, etag, is_sound) in
        [(0, &*etag, false), (1, &etag, true), (10_000, &etag, true), (10_001, &etag, false), (2, "0123", false)]
    {
        judge::<()>(partition, &plain, part(1, number, etag), is_sound)?;
    }
    let salted = Terms { extra: Extra { salt: Some([1; 16]), ..Extra::default() }, ..Terms::default() };
    judge::<()>(partition, &salted, part(1, 3, &etag), false)?;
    judge::<CompletedUpload>(partition, &plain, complete(1, &[]), false)?;
    for numbers in [[10_000, 1], [1, 1]] {
        same(
            "parts out of order",
            partition.apply::<CompletedUpload>(&plain, &complete(1, &numbers)).err(),
            Some(Error::InvalidPartOrder),
        )?;
    }
    // A term that its command cannot keep is not dropped.
    let abort = || Command::AbortUpload { bucket: BUCKET, key: "key-1".to_owned(), upload: UploadId(1) };
    let held = Extra { lock: Lock { retention: None, hold: Some(true) }, ..Extra::default() };
    judge::<()>(partition, &Terms { extra: held, ..Terms::default() }, abort(), false)?;
    judge::<()>(partition, &Terms { guard: Some(Guard::absent()), ..Terms::default() }, abort(), false)?;
    for count in [101, 100] {
        judge::<()>(partition, &plain, Command::SetEventRules { bucket: BUCKET, attempt: 1, rules: event_rules(count) }, count == 100)?;
    }
    Ok(())
}

/// Of two partitions that share a bucket, exactly one takes a key, and only that one says whether a blob of that key is referenced.
fn shares(random: &mut ChaCha12Rng) -> Verdict {
    let mut both = [opened(Share { index: 0, of: 2 })?, opened(Share { index: 1, of: 2 })?];
    for counter in 1..=8 {
        let (key, writer, plain) = (format!("key-{}", random.random::<u32>()), WriterId(1), Terms::default());
        let settle = |writer, up_to| Command::Settle {
            writer,
            up_to,
            asked: vec![(Home::of(BUCKET, &key), BlobId { writer: WriterId(1), counter })],
        };
        let takes = both.each_mut().map(|one| one.apply::<AppliedWrite>(&plain, &put(BUCKET, &key, record())).is_ok());
        demand(takes[0] != takes[1], || format!("whether two partitions take {key}: {takes:?}"))?;
        same(
            "which of two settles a blob",
            both.each_mut().map(|one| one.apply::<Vec<BlobId>>(&plain, &settle(writer, counter)).is_ok()),
            takes,
        )?;
        for uncovered in [settle(writer, counter - 1), settle(WriterId(2), counter)] {
            judge::<Vec<BlobId>>(&mut both[usize::from(takes[1])], &plain, uncovered, false)?;
        }
    }
    Ok(())
}

/// A full queue drops new events and counts them. The oldest leave first, a page at a time, and make room.
fn events(partition: &mut MemoryPartition, random: &mut ChaCha12Rng) -> Verdict {
    partition.must::<()>(&Command::SetEventRules { bucket: BUCKET, attempt: 1, rules: event_rules(1) })?;
    let terms = Terms { origin: Some(Box::new(Origin::default())), ..Terms::default() };
    let (mut queued, mut dropped, mut removed) = (VecDeque::new(), 0, None);
    for _ in 0..60 {
        let page: Vec<Event> = partition.ask(&Query::Events { target: "target".to_owned() })?;
        let page: Vec<_> = page.iter().map(|event| event.revision).collect();
        same("the first page of a queue", &page, &queued.iter().copied().take(2).collect())?;
        if random.random_bool(0.7) {
            let applied: AppliedWrite = partition.apply(&terms, &put(BUCKET, "key", record())).map_err(|error| error.to_string())?;
            if queued.len() < EVENTS_MAX { queued.push_back(applied.revision) } else { dropped += 1 }
        } else if let Some(through) = page.get(random.random_range(0..3)).copied().or(removed) {
            partition.must::<()>(&Command::RemoveEvents { target: "target".to_owned(), through })?;
            queued.retain(|revision| *revision > through);
            removed = Some(through);
        }
        let backlog: Backlog = partition.ask(&Query::Backlog)?;
        let sizes: Vec<u64> = backlog.queues.values().map(|queue| queue.events).collect();
        same(
            "queues and dropped events",
            (sizes, backlog.dropped),
            (Vec::from_iter((!queued.is_empty()).then_some(queued.len() as u64)), dropped),
        )?;
    }
    Ok(())
}

/// A repeated Complete gets the first answer while that is among the newest results, or while its object is the newest version.
fn results(partition: &mut MemoryPartition, random: &mut ChaCha12Rng) -> Verdict {
    let (count, plain) = (RESULTS_KEPT + 4, Terms::default());
    let mut firsts = Vec::new();
    for upload in 1..=count {
        let key = format!("key-{upload}");
        partition.must::<()>(&create_upload(BUCKET, &key, UploadId(upload)))?;
        partition.must::<()>(&part(upload, 1, &record().etag))?;
        let first: CompletedUpload = partition.must(&complete(upload, &[1]))?;
        let is_replaced = random.random();
        if is_replaced {
            partition.must::<AppliedWrite>(&put(BUCKET, &key, record()))?;
        }
        firsts.push((upload, first, is_replaced));
    }
    for (upload, first, is_replaced) in firsts {
        let expected = if is_replaced && upload <= count - RESULTS_KEPT { Err(Error::NoSuchUpload) } else { Ok(first) };
        same(&format!("Complete number {upload} of {count}, repeated"), partition.apply(&plain, &complete(upload, &[1])), expected)?;
        same("with other parts", partition.apply::<CompletedUpload>(&plain, &complete(upload, &[2])), Err(Error::NoSuchUpload))?;
    }
    Ok(())
}
