//! The root group, its leader and the partitions, as they answer from the [`Script`]. The numbers of variants are part of the
//! format on the wire, so they do not change.

use super::script::{Call, Script, State, WorksRequest};
use crate::methods::{COMMAND, QUERY};
use control::commands as root;
use control::commands::{Reply as RootReply, UnsealedVolumes};
use control::directory::ClusterStanding;
use control::messages::relocation::{Retirement, UsePage, UseSummary, VolumeUse};
use control::{Bootstrap, Bucket, BucketState, DriveRoom, Error, FillFailure, LastCopy, Plan, Work};
use metadata::commands as partition;
use metadata::{Cursor, ExpiryStep, Garbage, Lookahead, StoredPage};
use protocol::{
    BlobId, BucketId, ClusterId, ClusterMap, DriveId, GroupId, NodeId, ROOT, ReplicaId, Revision, Scheme, SlotIndex, Versioning, VolumeId,
    VolumeState, WriterId, wire,
};
use runtime::rpc::{Reply, Request};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Variants of the leader's replies.
const DONE: u8 = 0;
const WORKS: u8 = 5;
const LEFT: u8 = 7;
const READING: u8 = 8;
const LAST_COPIES: u8 = 9;

/// How `PartitionQuery::HasSkipped` begins.
const HAS_SKIPPED: [u8; 2] = [4, 6];

pub(super) const BUCKETS: u64 = 5;
/// Buckets are listed in pages of so many.
const BUCKET_PAGE: usize = 2;
/// The rows of a bucket with a lifecycle: in all, for one look ahead, and for one step.
pub(super) const ROWS: u8 = 24;
const LOOK_ROWS: u8 = 8;
const STEP_ROWS: u8 = 4;

/// Those without their fields do not come from repair.
#[derive(Deserialize)]
enum LeaderRequest {
    Volumes,
    Built,
    Slot,
    Unreachable,
    Health,
    Works(NodeId, Vec<(DriveId, VolumeId, SlotIndex)>, u64),
    Reading,
    Filled(VolumeId, u64),
    NotFilled(VolumeId, u64, FillFailure),
    ReplaceDrive,
    LeftOn(DriveId),
    Reopened,
    Room(Vec<DriveRoom>),
    LastCopies(Vec<LastCopy>),
    LastCopiesOf(VolumeId),
}

pub(super) fn bucket_name(id: BucketId) -> String {
    format!("name-{}", id.0)
}

/// The leader gives out only work that fills a slot on `home`.
pub(super) async fn serve_leader(script: &Script, home: DriveId, request: Request) -> Reply {
    fn told(reply: impl Serialize) -> Vec<u8> {
        wire::encode(&Ok::<_, ()>(reply))
    }
    let failed = |error: Error| wire::encode(&Err::<(), _>((1u8, error)));
    // Like an older leader, it knows no report for vacuum.
    let Ok(request) = wire::decode::<LeaderRequest>(&request.meta) else {
        return Reply { meta: failed(Error::Malformed("no such request".to_owned())).into(), body: Vec::new() };
    };
    let call = match request {
        LeaderRequest::Works(..) => Call::Works,
        LeaderRequest::Reading => Call::Reading,
        LeaderRequest::Filled(..) | LeaderRequest::NotFilled(..) => Call::Outcome,
        LeaderRequest::LeftOn(_) => Call::LeftOn,
        LeaderRequest::LastCopies(_) => Call::LastCopies,
        LeaderRequest::LastCopiesOf(_) => Call::LastCopiesOf,
        _ => Call::Other,
    };
    let is_admitted = script.admits(call, ROOT.0).await;
    let mut state = script.state();
    let ended = |ended: Result<(), Error>| ended.map_or_else(failed, |()| told(DONE));
    let meta = match request {
        LeaderRequest::Reading => told((READING, is_admitted.then_some(state.reading_ms))),
        _ if !is_admitted => failed(Error::Unavailable("no quorum".to_owned())),
        LeaderRequest::Works(node, damaged, reading_ms) => {
            state.report = Some(WorksRequest { node, damaged, reading_ms });
            let is_own = |Work { plan: Plan::Move { to, .. }, .. }: &Work| to.drive == home;
            told((WORKS, Vec::from_iter(state.works.iter().copied().filter(is_own))))
        }
        LeaderRequest::Filled(volume, attempt) => ended(end_work(&mut state, volume, attempt, Ok(()))),
        LeaderRequest::NotFilled(volume, attempt, failure) => ended(end_work(&mut state, volume, attempt, Err(failure))),
        LeaderRequest::LeftOn(drive) => told((LEFT, state.gone.contains(&drive).then_some(1u64))),
        LeaderRequest::Room(drives) => {
            state.room = drives;
            told(DONE)
        }
        LeaderRequest::LastCopies(slots) => {
            state.last_copies = slots;
            told(DONE)
        }
        LeaderRequest::LastCopiesOf(volume) if !state.is_older && state.volumes.contains_key(&volume) => told((LAST_COPIES, &state.copies)),
        _ => failed(Error::Malformed("no such request".to_owned())),
    };
    Reply { meta: meta.into(), body: Vec::new() }
}

fn end_work(state: &mut State, volume: VolumeId, attempt: u64, outcome: Result<(), FillFailure>) -> Result<(), Error> {
    let work = state.works.extract_if(.., |work| (work.volume, work.attempt) == (volume, attempt)).next().ok_or(Error::StaleAttempt)?;
    let (Plan::Move { slot, to, .. }, volume) = (work.plan, state.volumes.get_mut(&volume).expect("it has work"));
    if outcome.is_ok() {
        volume.slots[usize::from(slot.0)] = to;
        volume.epoch.0 += 1;
    }
    state.outcome = Some(outcome);
    Ok(())
}

/// Commands and queries of all groups.
pub(super) async fn serve_group(script: &Script, request: Request) -> Reply {
    if script.state().are_groups_silent {
        return std::future::pending().await;
    }
    let group = match request.method {
        QUERY => wire::decode::<(GroupId, ReplicaId)>(&request.meta).map(|(group, _)| group),
        COMMAND => wire::decode::<(GroupId, ReplicaId, Option<[u64; 3]>)>(&request.meta).map(|(group, ..)| group),
        _ => return Reply::default(),
    };
    let (group, body, sound) = (group.expect("its format is fixed"), &request.body, "both ends are of this build");
    let of_root = |result| wire::encode(&root::Answer { revision: script.state().revision, result });
    let answer = match (group == ROOT, request.method == QUERY) {
        // Like an older root group, it knows no query of level 9.
        (true, true) if wire::decode::<root::Query>(body).is_err() => of_root(Err(Error::Malformed("no such query".to_owned()))),
        (true, true) => of_root(query_root(script, wire::decode(body).expect(sound)).await),
        (true, false) => of_root(command_root(script, wire::decode(body).expect(sound)).await),
        (false, true) if body.starts_with(&HAS_SKIPPED) => reply(&script.state(), metadata::PartitionReply::HasSkipped(true)),
        (false, true) => query_partition(script, group, wire::decode(body).expect(sound)).await,
        (false, false) => command_partition(script, group, wire::decode(body).expect(sound)).await,
    };
    Reply { meta: wire::encode(&0u8).into(), body: vec![answer.into()] }
}

async fn query_root(script: &Script, query: root::Query) -> Result<RootReply, Error> {
    use root::Query;
    let call = match query {
        Query::Volume { .. } => Call::Volume,
        Query::Volumes { .. } => Call::Volumes,
        Query::VolumeAndWork { .. } => Call::VolumeAndWork,
        Query::Bootstrap => Call::Bootstrap,
        Query::LostDrives => Call::LostDrives,
        _ => Call::Other,
    };
    script.admits(call, ROOT.0).await.ok_or(Error::Busy)?;
    let state = script.state();
    let (all, one) = (state.volumes.values().cloned(), |id| state.volumes.get(&id).cloned().ok_or(Error::NoSuchVolume));
    let last_id = state.volumes.keys().chain(&state.removed).max().map_or(0, |last| last.0);
    let rows = || state.directory.iter().flatten();
    let standing = ClusterStanding { level: 2, edited: rows().count() as u64, unconfirmed: false };
    Ok(match query {
        Query::Volume { volume } => RootReply::Volume(one(volume)?),
        Query::VolumeAndWork { volume } => RootReply::VolumeAndWork(one(volume)?, state.work_on(volume)),
        Query::Volumes { after, max } => RootReply::Volumes(all.filter(|volume| volume.id > after).take(max as usize).collect()),
        Query::Unsealed => RootReply::Unsealed(UnsealedVolumes {
            volumes: all.filter(|volume| volume.state != VolumeState::Sealed).collect(),
            created: last_id,
            ..UnsealedVolumes::default()
        }),
        Query::Bootstrap => RootReply::Bootstrap(Some(Bootstrap {
            map: ClusterMap { cluster: ClusterId(1), version: 1, nodes: Vec::new() },
            partitions: state.partitions.clone().into(),
            scheme: Scheme::Replicas { n: 1 },
            best_effort: true,
            region: String::new(),
        })),
        Query::LostDrives => RootReply::Drives(state.lost.clone()),
        Query::NewDrives => RootReply::NewDrives(Vec::new()),
        Query::Recoveries => RootReply::Recoveries(state.confirmed.clone()),
        Query::Time => RootReply::Time { now_ms: state.time_ms },
        Query::Identities => RootReply::Identities(Vec::new()),
        Query::Standing if state.directory.is_some() => RootReply::Standing(standing),
        Query::DirectoryIndex { .. } if state.directory.is_some() => {
            RootReply::DirectoryIndex(standing, Some(rows().map(|(key, row)| (key.clone(), row.revision)).collect()))
        }
        Query::DirectoryRows { keys } => {
            RootReply::DirectoryRows(keys.iter().map(|key| state.directory.as_ref()?.get(key).cloned()).collect())
        }
        // Like an older root group, it leaves the map and the directory to be derived.
        Query::Map | Query::DirectoryIndex { .. } | Query::Standing => return Err(Error::Malformed("no such query".to_owned())),
        Query::VolumeUses { after, .. } => {
            let retired = VolumeUse { retired: Some(Retirement::Outdated), ..VolumeUse::default() };
            RootReply::VolumeUses(UsePage {
                summary: UseSummary { changed: state.removed.len() as u64, ..UseSummary::default() },
                created: last_id,
                uses: state.retired.iter().filter(|id| **id > after).map(|id| (*id, retired)).collect(),
            })
        }
        Query::RemovedVolumes { after } => {
            RootReply::RemovedVolumes(state.removed.iter().filter(|id| **id > after).map(|id| (*id, *id)).collect())
        }
        Query::Buckets { after, .. } => {
            RootReply::Buckets((1..=BUCKETS).map(bucket).filter(|bucket| bucket.name > after).take(BUCKET_PAGE).collect())
        }
        other => panic!("repair asks no {other:?}"),
    })
}

fn bucket(id: u64) -> Bucket {
    Bucket {
        name: bucket_name(BucketId(id)),
        id: BucketId(id),
        owner: String::new(),
        created_ms: 0,
        state: BucketState::Live,
        attempt: 1,
        partitions: Default::default(),
        versioning: Versioning::Unversioned,
        setting: None,
    }
}

async fn command_root(script: &Script, command: root::Command) -> Result<RootReply, Error> {
    let (volume, epoch) = match command {
        root::Command::SealVolume { volume, epoch } => (volume, epoch),
        root::Command::RemoveVolume { volume, .. } => {
            let mut state = script.state();
            state.volumes.remove(&volume);
            state.retired.remove(&volume);
            state.removed.push(volume);
            state.removed.sort_unstable();
            return Ok(RootReply::Done);
        }
        root::Command::OpenWriter => return Ok(RootReply::Writer(WriterId(runtime::entropy::u64()))),
        other => panic!("repair sends no {other:?}"),
    };
    script.admits(Call::Seal, ROOT.0).await.ok_or(Error::NoSuchVolume)?;
    let mut state = script.state();
    let volume = state.volumes.get_mut(&volume).ok_or(Error::NoSuchVolume)?;
    if volume.epoch == epoch {
        (volume.state, volume.epoch.0) = (VolumeState::Sealed, epoch.0 + 1);
    }
    Ok(RootReply::Volume(volume.clone()))
}

fn reply<T: Serialize>(state: &State, result: T) -> Vec<u8> {
    wire::encode(&partition::Reply { revision: Revision(state.revision), result: Ok(result) })
}

fn refusal(state: &State, error: metadata::Error) -> Vec<u8> {
    wire::encode(&partition::Reply::<()> { revision: Revision(state.revision), result: Err(error) })
}

fn row(at: &[u8]) -> u8 {
    at.first().copied().unwrap_or(0)
}

async fn query_partition(script: &Script, group: GroupId, query: partition::Query) -> Vec<u8> {
    use partition::Query;
    let call = match query {
        Query::Named { .. } => Call::Named,
        Query::Garbage { .. } => Call::Garbage,
        Query::Stored { .. } => Call::Stored,
        Query::Lifecycles { .. } => Call::Lifecycles,
        Query::Ahead { .. } => Call::Walk,
        _ => Call::Other,
    };
    let is_admitted = script.admits(call, group.0).await;
    let state = script.state();
    let records = state.records.iter().filter(|((of, _), _)| *of == group).map(|(_, entry)| entry);
    match query {
        _ if !is_admitted => refusal(&state, metadata::Error::Busy),
        Query::Named { mut asked } => {
            let queued = state.queue.iter().filter(|(of, _)| *of == group).flat_map(|(_, step)| &step.blobs);
            let named: BTreeSet<BlobId> = records.flat_map(|entry| &entry.blobs).chain(queued).map(|named| named.blob).collect();
            asked.retain(|blob| named.contains(blob));
            reply(&state, asked)
        }
        Query::Stored { from, blobs_max } => {
            let (mut left, mut entries, mut blobs) = (records.filter(|entry| entry.at >= from), Vec::new(), 0);
            while blobs < blobs_max.max(1) as usize
                && let Some(entry) = left.next()
            {
                blobs += entry.blobs.len();
                entries.push(entry.clone());
            }
            reply(&state, StoredPage { entries, next: left.next().map(|entry| entry.at.clone()) })
        }
        Query::Garbage { after, max } => {
            let steps = state.queue.iter().filter(|(of, step)| *of == group && Some(step.id) > after);
            let mut steps: Vec<&Garbage> = steps.map(|(_, step)| step).collect();
            steps.dedup_by_key(|step| step.id);
            steps.truncate(max as usize);
            reply(&state, steps)
        }
        Query::Lifecycles { after } => {
            let page = state.lifecycles.iter().filter(|((of, bucket), _)| *of == group && Some(*bucket) > after).take(BUCKET_PAGE);
            reply(&state, page.map(|((_, bucket), lifecycle)| (bucket, &lifecycle.cursor)).collect::<Vec<_>>())
        }
        Query::Ahead { bucket, at, .. } => {
            let limit = ROWS.min(row(&at) + LOOK_ROWS);
            let due = state.lifecycles[&(group, bucket)].due.range(row(&at)..limit).next().copied();
            reply(&state, Lookahead { at: vec![due.unwrap_or(limit)], due: due.is_some(), end: due.is_none() && limit == ROWS, read: 0 })
        }
        other => panic!("repair asks no {other:?}"),
    }
}

async fn command_partition(script: &Script, group: GroupId, command: partition::Command) -> Vec<u8> {
    use partition::Command;
    let call = match command {
        Command::Settle { .. } => Call::Settle,
        Command::Collect { .. } => Call::Collect,
        Command::MarkAge { .. } => Call::MarkAge,
        Command::Expire { .. } => Call::Walk,
        _ => Call::Other,
    };
    let is_admitted = script.admits(call, group.0).await;
    let state = &mut *script.state();
    match command {
        _ if !is_admitted => refusal(state, metadata::Error::Busy),
        Command::Settle { writer, up_to, .. } => {
            let floor = state.floors.entry((group, writer)).or_default();
            *floor = up_to.max(*floor);
            reply(state, Vec::<BlobId>::new())
        }
        Command::Collect { entry, through } => {
            let is_done = |(of, step): &mut (GroupId, Garbage)| *of == group && step.id == entry && step.through <= through;
            let blobs: Vec<_> = state.queue.extract_if(.., is_done).flat_map(|(_, step)| step.blobs).collect();
            if let Some(left) =
                blobs.iter().find(|named| !state.is_buried(named.volume, named.blob) || state.work_on(named.volume).is_some())
            {
                state.wrong.push(format!("blob {} leaves the queue, and a slot may keep it", left.blob));
            }
            reply(state, !state.queue.iter().any(|(of, step)| *of == group && step.id == entry))
        }
        Command::MarkAge { revision, now_ms } => {
            state.marks.push((group, revision, now_ms));
            reply(state, ())
        }
        Command::Expire { bucket, from, at, now_ms } => {
            if now_ms == 0 || now_ms > state.time_ms {
                state.wrong.push(format!("rows expire as of {now_ms}, and cluster time is {}", state.time_ms));
            }
            let lifecycle = state.lifecycles.get_mut(&(group, bucket)).expect("it was listed");
            if lifecycle.is_closed {
                return refusal(state, if bucket.0.is_multiple_of(2) { metadata::Error::Closed } else { metadata::Error::NotOpen });
            } else if from != lifecycle.cursor || at < from.at {
                state.wrong.push(format!("the only walker is at {from:?}, and its cursor is not"));
                return refusal(state, metadata::Error::StaleAttempt);
            }
            let rows = row(&at)..row(&at) + STEP_ROWS;
            lifecycle.due.retain(|due| !rows.contains(due));
            let (walk, at) = if rows.end >= ROWS { (from.walk + 1, Vec::new()) } else { (from.walk, vec![rows.end]) };
            lifecycle.cursor = Cursor { walk, at, ..from };
            let cursor = lifecycle.cursor.clone();
            reply(state, ExpiryStep { gone: Vec::new(), cursor })
        }
        other => panic!("repair sends no {other:?}"),
    }
}
