//! Each kind of command and query meets a row that does not decode, as after a newer build wrote it.
//!
//! Always holds: the answer and the rows are as with the sound row, or the query fails, or the command stops the replica. To pass over the
//! row would hide an object, open a lock or call living blobs garbage.

use super::draw::Draw;
use super::edges::{BUCKET, SHARE, UPLOAD, blob, complete, opened, part};
use crate::metadata::partition::{MemoryPartition, create_upload, event_rules, put, record};
use crate::{Verdict, demand};
use bytes::Bytes;
use consensus::rows::MemoryRows;
use metadata::commands::{Command, Query, Reply, encode};
use metadata::{BucketLock, Cursor, Error, GarbageId, ListQuery, LockChange, Protection, Terms, UploadQuery, VersionQuery, keys};
use protocol::encryption::{Envelope, Form, MasterKey};
use protocol::lifecycle::{NoncurrentExpiration, Rule};
use protocol::{BucketId, Home, Lifecycle, Revision, UploadId, VersionId, Versioning, WriterId, wire};
use std::collections::BTreeMap;
use std::panic::{self, AssertUnwindSafe};

const CLOSED: BucketId = BucketId(2);
const BEGUN: UploadId = UploadId(2);

type AllRows = BTreeMap<Vec<u8>, Bytes>;

pub(super) fn run(draw: &mut Draw) -> Verdict {
    let (partition, current) = stocked(draw)?;
    let sound = all(&partition.rows);
    let (queries, commands) = (queries(&partition, current), commands(&partition)?);
    for _ in 0..3 {
        let (row, value) = draw.one(&Vec::from_iter(sound.clone()));
        let spoiled = if draw.chance(0.5) { [&[3], &value[1..]].concat() } else { [&value[..1], &vec![0xFF; value.len() - 1]].concat() };
        let mut rows = partition.rows.clone();
        rows.rows_mut().put(&row, &spoiled);
        let wrong = |what: String| format!("{what} passes over the row {}, which does not decode", row.escape_ascii());
        for query in &queries {
            let [expected, got] = [&partition.rows, &rows].map(|rows| partition.machine.query(&rows.rows(), &wire::encode(query)));
            let fails = matches!(wire::decode(&got), Ok(Reply::<()> { result: Err(Error::Unavailable(_)), .. }));
            demand(fails || got == expected, || wrong(format!("{query:?}")))?;
        }
        for command in &commands {
            let Some((reply, mut left)) = apply(&partition, &rows, command) else { continue };
            left.get_mut(&row).filter(|left| **left == spoiled).into_iter().for_each(|left| *left = value.clone());
            demand(Some((reply, left)) == apply(&partition, &partition.rows, command), || wrong(format!("{command:?}")))?;
        }
    }
    Ok(())
}

fn all(rows: &MemoryRows) -> AllRows {
    let mut all = BTreeMap::new();
    rows.rows().scan(&[0], &[255], &mut |row, value| all.insert(row.to_vec(), Bytes::copy_from_slice(value)).is_none());
    all
}

fn with_origin() -> Terms {
    Terms { origin: Some(Box::default()), ..Terms::default() }
}

/// The reply and the rows that the command leaves. `None` if it stops the replica: the judge does not hear of that panic.
fn apply(partition: &MemoryPartition, rows: &MemoryRows, command: &Command) -> Option<(Vec<u8>, AllRows)> {
    let (mut rows, hook) = (rows.clone(), panic::take_hook());
    panic::set_hook(Box::new(|_| {}));
    let reply = panic::catch_unwind(AssertUnwindSafe(|| partition.machine.apply(&mut rows.rows_mut(), &encode(&with_origin(), command))));
    panic::set_hook(hook);
    Some((reply.ok()?, all(&rows)))
}

/// The same part or Complete for the upload that stays under way.
fn of_begun(mut command: Command) -> Command {
    if let Command::PutPart { upload, .. } | Command::CompleteUpload { upload, .. } = &mut command {
        *upload = BEGUN;
    }
    command
}

/// A partition with rows of every family, and a later generation of the key that one version is under.
fn stocked(draw: &mut Draw) -> Result<(MemoryPartition, MasterKey), String> {
    let (mut partition, bucket, master) = (opened()?, BUCKET, draw.master());
    let versioning = |versioning| Command::SetVersioning { bucket, attempt: 1, versioning };
    let noncurrent = Some(NoncurrentExpiration { days: 1, newer: 1 });
    let lifecycle = Lifecycle { day_ms: 1, rules: vec![Rule { enabled: true, noncurrent, abort_days: Some(1), ..Rule::default() }] };
    let mut encrypted = with_origin();
    encrypted.extra.encryption = Some(Box::new(Envelope { form: Form::S3 { master: master.clone() }, ..draw.envelope() }));
    let empty = protocol::Record { bytes: 0, body: draw.body(0, true), ..record() };
    let commands = [
        versioning(Versioning::Suspended),
        put(bucket, "key", record()),
        versioning(Versioning::Enabled),
        Command::SetProtection { bucket, attempt: 1, protection: Protection { lock: Some(BucketLock::default()), must_encrypt: false } },
        Command::SetEventRules { bucket, attempt: 1, rules: event_rules(1) },
        Command::SetLifecycle { bucket, attempt: 1, lifecycle },
        put(bucket, "key", empty),
        create_upload(bucket, "key", UPLOAD),
        part(1, 2),
        part(2, 2),
        complete(1..=1),
        create_upload(bucket, "key", BEGUN),
        of_begun(part(4, 2)),
        of_begun(part(5, 2)),
        Command::Settle { writer: WriterId(1), up_to: 20, asked: Vec::new() },
        Command::MarkAge { revision: Revision(9), now_ms: 1 },
        Command::OpenBucket { bucket: CLOSED, attempt: 1, share: SHARE },
        create_upload(CLOSED, "key", UploadId(3)),
        Command::CloseBucket { bucket: CLOSED, attempt: 2, share: SHARE },
    ];
    for command in commands {
        let terms = if matches!(&command, Command::Put { record, .. } if record.bytes == 0) { &encrypted } else { &with_origin() };
        let reply = partition.machine.apply(&mut partition.rows.rows_mut(), &encode(terms, &command));
        let is_refused = matches!(wire::decode(&reply), Ok(Reply::<()> { result: Err(_), .. }));
        demand(!is_refused, || format!("{command:?} is refused"))?;
    }
    Ok((partition, MasterKey { wrapped: Default::default(), ..master }))
}

fn queries(partition: &MemoryPartition, current: MasterKey) -> Vec<Query> {
    let (bucket, key, versions) = (BUCKET, || "key".to_owned(), keys::versions(BUCKET, "key"));
    let oldest = partition.rows.rows().last(&versions.start, &versions.end).map(|(row, _)| row.to_vec());
    vec![
        Query::Get { bucket, key: key(), version: None },
        Query::Get { bucket, key: key(), version: Some(VersionId::Null) },
        Query::Place { bucket, key: key(), version: VersionId::Null },
        Query::List { bucket, query: ListQuery { max: 9, ..Default::default() } },
        Query::ListVersions { bucket, query: VersionQuery { max: 9, ..Default::default() } },
        Query::ListUploads { bucket, query: UploadQuery { max: 9, ..Default::default() } },
        Query::Upload { bucket, key: key(), upload: BEGUN },
        Query::ListParts { bucket, key: key(), upload: BEGUN, after: 0, max: 9 },
        Query::CompletedParts { upload: UPLOAD, first_number: 1, max: 9 },
        Query::Garbage { after: None, max: 9 },
        Query::Usage { bucket },
        Query::UsageCounts { buckets: vec![bucket] },
        Query::UnseededUsage { from: bucket },
        Query::Lifecycles { after: None },
        Query::Ahead { bucket, at: Vec::new(), now_ms: 1 },
        Query::Ahead { bucket, at: oldest.unwrap_or_default(), now_ms: 9 },
        Query::Stored { from: Default::default(), blobs_max: 99 },
        Query::Classed { from: Default::default(), blobs_max: 99 },
        Query::Backlog,
        Query::Events { target: "target".to_owned() },
        Query::FormerEnvelopes { current: current.clone(), from: Vec::new() },
        Query::FormerEnvelopes { current, from: vec![keys::OBJECTS] },
    ]
}

fn commands(partition: &MemoryPartition) -> Result<Vec<Command>, String> {
    let (bucket, key, null) = (BUCKET, || "key".to_owned(), Some(VersionId::Null));
    let garbage: Vec<metadata::Garbage> = partition.ask(&Query::Garbage { after: None, max: 1 })?;
    let entry: GarbageId = garbage.first().ok_or("a part that was left out is no garbage")?.id;
    let delete = |version| Command::Delete { bucket, key: key(), version, conditions: Default::default(), modified_ms: 0 };
    Ok(vec![
        put(bucket, "key", record()),
        delete(None),
        delete(null),
        Command::SetTags { bucket, key: key(), version: null, tags: Vec::new() },
        Command::SetLock { bucket, key: key(), version: None, change: LockChange::Hold(true) },
        create_upload(bucket, "key", UploadId(4)),
        of_begun(part(6, 2)),
        of_begun(part(11, 2)),
        complete(1..=1),
        of_begun(complete(4..=4)),
        Command::AbortUpload { bucket, key: key(), upload: BEGUN },
        Command::Settle { writer: WriterId(1), up_to: 9, asked: vec![(Home::of(bucket, "key"), blob(2))] },
        Command::Collect { entry, through: 2 },
        Command::SeedUsage { from: bucket, rows_max: 9 },
        Command::MarkAge { revision: Revision(2), now_ms: 2 },
        Command::Expire { bucket, from: Cursor { attempt: 1, ..Cursor::default() }, at: Vec::new(), now_ms: 9 },
        Command::RemoveEvents { target: "target".to_owned(), through: Revision(99) },
        Command::SetVersioning { bucket, attempt: 2, versioning: Versioning::Suspended },
        Command::SetProtection { bucket, attempt: 2, protection: Protection::default() },
        Command::OpenBucket { bucket: CLOSED, attempt: 1, share: SHARE },
        Command::CloseBucket { bucket, attempt: 2, share: SHARE },
        Command::DiscardUploads { bucket: CLOSED, attempt: 2, max: 9 },
    ])
}
