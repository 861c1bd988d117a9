//! What drawn commands do not reach in one partition: older command versions, late replicas, elections, large limits, and years of marks.

use super::draw::Draw;
use crate::metadata::partition::{MemoryPartition, create_upload, event_rules, kind, put, record};
use crate::{Verdict, demand, done, same};
use consensus::{Election, ReplicaPlace};
use metadata::commands::{Command, Query, Reply, encode};
use metadata::events::{Backlog, QueueSize};
use metadata::rows::{Ages, Share, decode_with};
use metadata::split::{self, Child, FreezeStamp, Median, SplitCommand};
use metadata::{
    AppliedWrite, CompletedUpload, Cursor, Error, Etags, ExpiryStep, FoundVersion, Lookahead, NamedPart, Part, Position, Preconditions,
    Replica, Rewrap, Terms, keys,
};
use protocol::lifecycle::{DAY_MS, Expiration, Rule};
use protocol::{
    BlobId, BlobRef, Body, BucketId, DriveId, GroupId, Home, Lifecycle, NodeId, RankedId, Record, ReplicaId, Revision, UploadId, Version,
    Versioning, VolumeId, WriterId, wire,
};
use runtime::side;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

pub(super) const BUCKET: BucketId = BucketId(1);
pub(super) const SHARE: Share = Share { index: 0, of: 1 };
pub(super) const UPLOAD: UploadId = UploadId(1);
const HOUR_MS: u64 = DAY_MS / 24;

pub(super) fn run(draw: &mut Draw) -> Verdict {
    side::shrink_limits(BTreeSet::new());
    older_versions(draw.one(&[1, 2]))?;
    late_replicas()?;
    same("the revision of a child's voter that was copied after an election", child_revision(true)?, child_revision(false)?)?;
    unsound(draw)?;
    room_for_events()?;
    match draw.below(6) {
        0 => largest_object(draw.one(&[1, 1, 2]), draw.one(&[0, 1, 1])),
        1 => ages(),
        2 => many_lifecycles(),
        3 => long_look(),
        4 => many_blobs(),
        _ => Ok(()),
    }
}

pub(super) fn opened() -> Result<MemoryPartition, String> {
    let mut partition = MemoryPartition::new();
    partition.must::<()>(&Command::OpenBucket { bucket: BUCKET, attempt: 1, share: SHARE })?;
    partition.must::<()>(&Command::SetVersioning { bucket: BUCKET, attempt: 1, versioning: Versioning::Enabled })?;
    Ok(partition)
}

pub(super) fn blob(counter: u64) -> BlobId {
    BlobId { writer: WriterId(1), counter }
}

/// A part of two blobs, which are larger than real ones.
pub(super) fn part(number: u16, bytes: u64) -> Command {
    let half =
        |nth: u64| BlobRef { volume: VolumeId(1), blob: blob(u64::from(number) * 2 + nth), bytes: ((bytes + nth) / 2) as u32, checksum: 0 };
    let body = Body::Blobs(vec![half(0), half(1)]);
    let part = Part { number, bytes, etag: record().etag, checksum: None, modified_ms: 0, body, extra: Default::default() };
    Command::PutPart { bucket: BUCKET, key: "key".to_owned(), upload: UPLOAD, part }
}

pub(super) fn complete(numbers: RangeInclusive<u16>) -> Command {
    let parts = numbers.map(|number| NamedPart { number, etag: record().etag, checksum: None }).collect();
    let (key, conditions) = ("key".to_owned(), Preconditions::default());
    Command::CompleteUpload { bucket: BUCKET, key, upload: UPLOAD, parts, conditions, checksum: None, modified_ms: 0 }
}

fn set_lifecycle(bucket: BucketId, day_ms: u64, rules: usize) -> Command {
    Command::SetLifecycle { bucket, attempt: 1, lifecycle: Lifecycle { day_ms, rules: vec![Rule::default(); rules] } }
}

/// Another cluster's write arrives after the expiry of the version below it, and then again with older tags. Neither hides anything.
fn late_replicas() -> Verdict {
    let mut partition = opened()?;
    partition.must::<()>(&Command::SetRanked { bucket: BUCKET, attempt: 1, seed: 1, accepts: true })?;
    partition.must::<AppliedWrite>(&put(BUCKET, "key", Record { modified_ms: 5, ..record() }))?;
    // Later writes outrank a removed version. The marker must not.
    let version = partition.must::<AppliedWrite>(&put(BUCKET, "removed", Record { modified_ms: 100, ..record() }))?.version;
    let conditions = Preconditions::default();
    partition.must::<AppliedWrite>(&Command::Delete {
        bucket: BUCKET,
        key: "removed".to_owned(),
        version,
        conditions,
        modified_ms: 100,
    })?;
    let rules = vec![Rule { enabled: true, expiration: Some(Expiration::At(5)), ..Rule::default() }];
    partition.must::<()>(&Command::SetLifecycle { bucket: BUCKET, attempt: 1, lifecycle: Lifecycle { day_ms: 1, rules } })?;
    let from = Cursor { attempt: 1, ..Cursor::default() };
    let step: ExpiryStep = partition.must(&Command::Expire { bucket: BUCKET, from, at: Vec::new(), now_ms: 200 })?;
    same("the versions that expire", step.gone.len(), 1)?;

    let id = RankedId { rank: RankedId::rank_at(50), name: RankedId::name_of_hash(7) };
    let tags = |tagged_ms: u64| vec![("tagged".to_owned(), tagged_ms.to_string())];
    for tagged_ms in [70, 60] {
        let replica = Replica { id, modified_ms: 50, tags_rank: RankedId::rank_at(tagged_ms), ..Replica::default() };
        let terms = Terms { replica: Some(Box::new(replica)), origin: Some(Box::default()), ..Terms::default() };
        done("a replica", partition.apply::<AppliedWrite>(&terms, &put(BUCKET, "key", Record { tags: tags(tagged_ms), ..record() })))?;
    }
    // The newest version comes first.
    let versions = keys::versions(BUCKET, "key");
    let mut newest = None;
    partition.rows.rows().scan(&versions.start, &versions.end, &mut |row, value| {
        newest = decode_with::<Version>(row, value).ok();
        false
    });
    same("the tags of a late replica", newest.and_then(|(_, version)| version.record()).map(|record| record.tags), Some(tags(70)))
}

/// A child's voters are copies from different moments of the freeze. With different revisions, they would name one write differently.
fn child_revision(has_election: bool) -> Result<Revision, String> {
    let mut partition = opened()?;
    let child = Child::new(GroupId(9), vec![ReplicaPlace { replica: ReplicaId(1), node: NodeId(1), drive: DriveId(1) }]);
    let median = Box::new(Median::uncounted(Position::new(BUCKET, "m")));
    let hash = partition.must::<FreezeStamp>(&Command::Split(SplitCommand::Freeze { child, median, recovery_number: 0 }))?.hash;
    if has_election {
        partition.machine.note_election(&mut partition.rows.rows_mut(), Election::new(0, 0));
    }
    done("the conversion", split::convert(&mut partition.rows.rows_mut(), GroupId(9), hash))?;
    partition.must::<()>(&Command::Split(SplitCommand::Activate { hash }))?;
    Ok(partition.revision)
}

/// A group must act as the release of its command version did: one of its replicas may still run that.
fn older_versions(version: u32) -> Verdict {
    let (mut partition, key) = (opened()?, "key".to_owned());
    partition.rows.set_version(version);
    let first: AppliedWrite = partition.must(&put(BUCKET, &key, Record { etag: "first".to_owned(), modified_ms: 9, ..record() }))?;
    partition.must::<AppliedWrite>(&put(BUCKET, &key, Record { modified_ms: 8, ..record() }))?;
    let found: FoundVersion = partition.ask(&Query::Get { bucket: BUCKET, key: key.clone(), version: None })?;
    let conditions = Preconditions { if_match: Some(Etags::Of(vec!["first".to_owned()])), if_none_match: None };
    let delete = Command::Delete { bucket: BUCKET, key, version: first.version, conditions, modified_ms: 0 };
    let got = (found.version.and_then(Version::record).map(|record| record.modified_ms), partition.must::<AppliedWrite>(&delete).is_ok());
    same(
        &format!("at version {version}, a time that goes back and a condition on an older version"),
        got,
        if version == 1 { (Some(8), true) } else { (Some(9), false) },
    )
}

/// 5 TiB at version 1, and more from then on.
fn largest_object(version: u32, beyond: u64) -> Verdict {
    let mut partition = opened()?;
    partition.rows.set_version(version);
    partition.must::<()>(&create_upload(BUCKET, "key", UPLOAD))?;
    (1..=1025).try_for_each(|number| partition.must::<()>(&part(number, if number == 1025 { beyond } else { 5 << 30 })))?;
    let bytes = partition.apply::<CompletedUpload>(&Terms::default(), &complete(1..=1025)).ok().map(|completed| completed.record.bytes);
    same(&format!("a large object at version {version}"), bytes, (version > 1 || beyond == 0).then_some((5 << 40) + beyond))
}

fn unsound(draw: &mut Draw) -> Verdict {
    let mut partition = opened()?;
    partition.must::<()>(&set_lifecycle(BUCKET, 1, 1))?;
    partition.must::<()>(&create_upload(BUCKET, "key", UPLOAD))?;
    partition.must::<()>(&part(1, 2))?;
    partition.must::<CompletedUpload>(&complete(1..=1))?;
    let (key, wide) = ("key".to_owned(), vec![("\u{10ffff}".repeat(65), String::new())]);
    let rewrap = Rewrap { row: Vec::new(), old: Default::default(), new: draw.envelope() };
    let (from, elsewhere) = (Cursor { attempt: 1, ..Cursor::default() }, keys::object(BucketId(2), "key", Revision(1)));
    let (headers, checksum, created_ms) = Default::default();
    let commands = [
        Command::OpenBucket { bucket: BucketId(2), attempt: 1, share: Share { index: 2, of: 2 } },
        Command::CloseBucket { bucket: BucketId(2), attempt: 1, share: Share { index: 2, of: 2 } },
        create_upload(BUCKET, "another key", UPLOAD),
        Command::CreateUpload { bucket: BUCKET, key: key.clone(), upload: UploadId(2), headers, tags: wide.clone(), checksum, created_ms },
        Command::SetTags { bucket: BUCKET, key, version: None, tags: wide },
        put(BUCKET, "key", Record { bytes: 0, body: Body::Parts { upload: UPLOAD, parts: Vec::new() }, ..record() }),
        Command::MarkAge { revision: Revision(partition.revision.0 + 1), now_ms: 1 },
        Command::Expire { bucket: BUCKET, from, at: elsewhere, now_ms: 1 },
        Command::Rewrap { changes: vec![rewrap; 65] },
        set_lifecycle(BUCKET, 0, 1),
        set_lifecycle(BUCKET, 1, 1001),
    ];
    for (nth, command) in commands.iter().enumerate() {
        same(&format!("unsound command {nth}"), kind(&partition.apply::<()>(&Terms::default(), command)).as_str(), "Malformed")?;
    }
    partition.must::<()>(&set_lifecycle(BUCKET, 1, 1000))?;
    // What a newer release may send: another format, or more fields.
    let sound = encode(&Terms::default(), &set_lifecycle(BUCKET, 1, 0));
    for bytes in [Vec::new(), [&[3], &sound[1..]].concat(), [&sound[..], &[0]].concat(), vec![1, 99]] {
        let applied = partition.machine.apply(&mut partition.rows.rows_mut(), &bytes);
        let replies = [applied, partition.machine.query(&partition.rows.rows(), &bytes)];
        let is_refused = |reply: &Vec<u8>| matches!(wire::decode(reply), Ok(Reply::<()> { result: Err(Error::Malformed(_)), .. }));
        demand(replies.iter().all(is_refused), || format!("{bytes:?} is not refused as malformed"))?;
    }
    Ok(())
}

/// A queue holds 100,000 events or 64 MiB, and down to 1 MiB beside long ones. The row of the backlog stands for what waits.
fn room_for_events() -> Verdict {
    const MIB: u64 = 1 << 20;
    for (events, bytes, bytes_of_other, has_room) in [
        (99_999, 1, 0, true),
        (100_000, 1, 0, false),
        (1, 64 * MIB - 1, 0, true),
        (1, 64 * MIB, 0, false),
        (1, 32 * MIB, 64 * MIB, false),
        (1, MIB - 1, 128 * MIB, true),
        (1, MIB, 128 * MIB, false),
    ] {
        let mut partition = opened()?;
        partition.must::<()>(&Command::SetEventRules { bucket: BUCKET, attempt: 1, rules: event_rules(1) })?;
        let other = QueueSize { events: 1, bytes: bytes_of_other };
        let queues = BTreeMap::from([("target".to_owned(), QueueSize { events, bytes }), ("other".to_owned(), other)]);
        partition.rows.rows_mut().put(&keys::backlog(), &wire::encode(&Backlog { queues, dropped: 0 }));
        let written =
            partition.apply::<AppliedWrite>(&Terms { origin: Some(Box::default()), ..Terms::default() }, &put(BUCKET, "key", record()));
        let dropped = partition.ask::<Backlog>(&Query::Backlog)?.dropped;
        let what = format!("a write, and events dropped, with {events} events of {bytes} bytes beside {bytes_of_other}");
        same(&what, (written.is_ok(), dropped), (true, u64::from(!has_room)))?;
    }
    Ok(())
}

/// The last 512 marks are kept, and one for each day before them, up to 8192. No revision ever looks older than it is.
fn ages() -> Verdict {
    let mut partition = opened()?;
    partition.machine.after_recovery(&mut partition.rows.rows_mut());
    let kept = |partition: &MemoryPartition| partition.rows.rows().get(&keys::ages()).and_then(|row| wire::decode::<Ages>(&row).ok());
    let made_ms = |nth: u64| nth * HOUR_MS + if nth > 30 { 9 * DAY_MS } else { 0 };
    (1..=640).try_for_each(|nth| partition.must::<()>(&Command::MarkAge { revision: Revision(nth), now_ms: made_ms(nth) }))?;
    let marks = kept(&partition).unwrap_or_default().marks;
    demand(marks.len() < 512 + 12, || format!("{} marks are kept of 640 hours", marks.len()))?;
    for nth in 1..=640 {
        let counted_ms = marks.iter().find(|(revision, _)| revision.0 >= nth).map_or(0, |(_, at_ms)| *at_ms);
        let latest_ms = made_ms(nth) + if nth > 640 - 512 { 0 } else { DAY_MS };
        demand((made_ms(nth)..=latest_ms).contains(&counted_ms), || format!("a revision of {} ms counts from {counted_ms}", made_ms(nth)))?;
    }
    let daily = |first: u64, last: u64| Ages { marks: (first..=last).map(|nth| (Revision(nth), nth * DAY_MS)).collect() };
    partition.rows.rows_mut().put(&keys::ages(), &wire::encode(&daily(1, 8191)));
    (8192..=8194).try_for_each(|nth| partition.must::<()>(&Command::MarkAge { revision: Revision(nth), now_ms: nth * DAY_MS }))?;
    demand(kept(&partition) == Some(daily(3, 8194)), || "the marks that are kept of 8194 days are not the last 8192".to_owned())
}

fn many_lifecycles() -> Verdict {
    let (mut partition, buckets, mut listed) = (MemoryPartition::new(), Vec::from_iter((190..330).map(BucketId)), Vec::new());
    for bucket in buckets.iter().copied() {
        partition.must::<()>(&Command::OpenBucket { bucket, attempt: 1, share: SHARE })?;
        partition.must::<()>(&set_lifecycle(bucket, 1, 1))?;
    }
    for _ in 0..5 {
        let page: Vec<(BucketId, Cursor)> = partition.ask(&Query::Lifecycles { after: listed.last().copied() })?;
        demand(page.len() < buckets.len(), || "one page has all lifecycles".to_owned())?;
        listed.extend(page.into_iter().map(|(bucket, _)| bucket));
    }
    same("the buckets with a lifecycle", listed, buckets)
}

/// A look over more rows than one query reads goes on where it ended, and finds the one that is due behind them.
fn long_look() -> Verdict {
    let mut partition = opened()?;
    let rule = Rule { enabled: true, abort_days: Some(1), ..Rule::default() };
    partition.must::<()>(&Command::SetLifecycle { bucket: BUCKET, attempt: 1, lifecycle: Lifecycle { day_ms: 1, rules: vec![rule] } })?;
    partition.must::<()>(&create_upload(BUCKET, "key", UPLOAD))?;
    partition.must::<()>(&Command::MarkAge { revision: partition.revision, now_ms: 1 })?;
    (0..5000).try_for_each(|nth| partition.must::<AppliedWrite>(&put(BUCKET, &nth.to_string(), record())).map(drop))?;
    let first: Lookahead = partition.ask(&Query::Ahead { bucket: BUCKET, at: Vec::new(), now_ms: 9 })?;
    let second: Lookahead = partition.ask(&Query::Ahead { bucket: BUCKET, at: first.at, now_ms: 9 })?;
    let got = (first.due || first.end, second.due, second.at, first.read + second.read);
    same("two looks over 5001 rows", got, (false, true, keys::upload(BUCKET, "key", UPLOAD), 5001))
}

/// A question or a settlement takes 10,000 blobs, and names those that a part has.
fn many_blobs() -> Verdict {
    let mut partition = opened()?;
    partition.must::<()>(&create_upload(BUCKET, "key", UPLOAD))?;
    partition.must::<()>(&part(1, 2))?;
    for count in [10_001, 10_000] {
        let (asked, home): (Vec<BlobId>, _) = ((1..=count).map(blob).collect(), Home::of(BUCKET, "key"));
        let settle = Command::Settle { writer: WriterId(1), up_to: count, asked: asked.iter().map(|blob| (home, *blob)).collect() };
        let got: [Option<Vec<BlobId>>; 2] = [partition.ask(&Query::Named { asked }).ok(), partition.apply(&Terms::default(), &settle).ok()];
        let expected = (count == 10_000).then(|| vec![blob(2), blob(3)]);
        same(&format!("a question and a settlement of {count} blobs"), got, [expected.clone(), expected])?;
    }
    let home = Home::of(BucketId(2), "key");
    let settle = Command::Settle { writer: WriterId(1), up_to: 9, asked: vec![(Home::of(BUCKET, "key"), blob(2)), (home, blob(9))] };
    same("a settlement in a bucket that is unknown", partition.apply::<Vec<BlobId>>(&Terms::default(), &settle), Err(Error::NotOpen))
}
