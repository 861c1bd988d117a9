//! The root group, its leader and the partitions, as they answer from the [`Script`].

use super::script::{Call, Script, State, WorksRequest};
use crate::methods::{COMMAND, QUERY};
use control::clock::ClockStatus;
use control::commands as root;
use control::commands::{Reply as RootReply, UnsealedVolumes};
use control::directory::ClusterStanding;
use control::level::BASE_LEVEL;
use control::messages::garbage_holds::{GarbageHolds, ReadAges};
use control::messages::leader::{LeaderReply, LeaderRequest};
use control::messages::relocation::{Retirement, UsePage, UseSummary, VolumeUse};
use control::root_messages::{self, RootAnswer, RootQuery};
use control::{Bootstrap, Bucket, BucketState, Error, FillFailure, LiveMap, Plan, Work};
use metadata::commands as partition;
use metadata::queued::QueuedPage;
use metadata::short::{ShortCommand, ShortPage};
use metadata::tiers::DueTiers;
use metadata::{ClassedPage, Cursor, ExpiryStep, Garbage, Lookahead, OverduePage, StoredPage, StoredPosition};
use metadata::{PartitionCommand, PartitionQuery, PartitionReply};
use protocol::{
    BlobId, BucketId, ClassName, ClusterId, ClusterMap, DriveId, GroupId, ROOT, ReplicaId, Revision, Scheme, Versioning, VolumeId,
    VolumeState, WriterId, wire,
};
use runtime::rpc::{Reply, Request};
use runtime::time::wall_ms;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::time::Duration;

/// The format version of a [`PartitionQuery`] and of a [`PartitionCommand`].
const PARTITION_FORMAT_VERSION: u8 = 4;
const SAME_BUILD: &str = "both ends are of this build";

pub(super) const BUCKETS: u64 = 5;
/// Buckets are listed in pages of so many.
const BUCKET_PAGE: usize = 2;
/// The rows of a bucket with a lifecycle: in all, for one look ahead, and for one step.
pub(super) const ROWS: u8 = 24;
const LOOK_ROWS: u8 = 8;
const STEP_ROWS: u8 = 4;

pub(super) fn bucket_name(id: BucketId) -> String {
    format!("name-{}", id.0)
}

/// The leader gives out only work that fills a slot on `home`.
pub(super) async fn serve_leader(script: &Script, home: DriveId, request: Request) -> Reply {
    let told = |reply: LeaderReply| wire::encode(&Ok::<_, ()>(reply));
    let failed = |error: Error| wire::encode(&Err::<(), _>((1u8, error)));
    let Ok(request) = wire::decode::<LeaderRequest>(&request.meta) else {
        return Reply { meta: failed(Error::Malformed("no such request".to_owned())).into(), body: Vec::new() };
    };
    let call = match request {
        LeaderRequest::Works { .. } => Call::Works,
        LeaderRequest::Reading | LeaderRequest::GarbageHolds => Call::Reading,
        LeaderRequest::Filled { .. } | LeaderRequest::NotFilled { .. } => Call::Outcome,
        LeaderRequest::LeftOn { .. } => Call::LeftOn,
        LeaderRequest::LastCopies { .. } => Call::LastCopies,
        LeaderRequest::LastCopiesOf { .. } => Call::LastCopiesOf,
        _ => Call::Other,
    };
    let is_admitted = script.admits(call, ROOT.0).await;
    let mut state = script.state();
    let ended = |ended: Result<(), Error>| ended.map_or_else(failed, |()| told(LeaderReply::Done));
    let meta = match request {
        LeaderRequest::Reading => told(LeaderReply::Reading(is_admitted.then_some(state.reading_ms))),
        LeaderRequest::GarbageHolds => {
            let reads = ReadAges { unnamed: Duration::from_millis(state.reading_ms), ..ReadAges::default() };
            told(LeaderReply::GarbageHolds(GarbageHolds { is_deferred: !is_admitted, reads, ..GarbageHolds::default() }))
        }
        _ if !is_admitted => failed(Error::Unavailable("no quorum".to_owned())),
        LeaderRequest::Works { node, damaged, reading_ms } => {
            state.report = Some(WorksRequest { node, damaged, reading_ms });
            let is_own = |Work { plan: Plan::Move { to, .. }, .. }: &Work| to.drive == home;
            told(LeaderReply::Works(state.works.iter().copied().filter(is_own).collect()))
        }
        LeaderRequest::Filled { volume, attempt } => ended(end_work(&mut state, volume, attempt, Ok(()))),
        LeaderRequest::NotFilled { volume, attempt, refusal } => ended(end_work(&mut state, volume, attempt, Err(refusal))),
        LeaderRequest::LeftOn { drive } => told(LeaderReply::Left(state.gone.contains(&drive).then_some(1))),
        LeaderRequest::Room { drives } => {
            state.room = drives;
            told(LeaderReply::Done)
        }
        LeaderRequest::LastCopies { slots } => {
            state.last_copies = slots;
            told(LeaderReply::Done)
        }
        LeaderRequest::LastCopiesOf { .. } => told(LeaderReply::LastCopies(state.copies.clone())),
        LeaderRequest::WrittenOff { .. } => told(LeaderReply::WrittenOff(None)),
        LeaderRequest::AgreedClock => told(LeaderReply::MajorityClock(wall_ms())),
        LeaderRequest::Waste { .. } | LeaderRequest::Reads(_) => told(LeaderReply::Done),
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
    let group = group.expect("its format is fixed");
    let body = &request.body;
    let of_root = |result| wire::encode(&root::Answer { revision: script.state().revision, result });
    let is_of_whole_partition = body.first() == Some(&PARTITION_FORMAT_VERSION);
    let answer = match (group == ROOT, request.method == QUERY) {
        (true, true) if RootQuery::decode(body).is_some() => wire::encode(&clock_status(&script.state())),
        (true, true) => of_root(query_root(script, wire::decode(body).expect(SAME_BUILD)).await),
        (true, false) => of_root(command_root(script, wire::decode(body).expect(SAME_BUILD)).await),
        (false, true) if is_of_whole_partition => query_whole_partition(script, group, decode_partition_message(body)).await,
        (false, false) if is_of_whole_partition => command_whole_partition(script, group, decode_partition_message(body)).await,
        (false, true) => query_partition(script, group, wire::decode(body).expect(SAME_BUILD)).await,
        (false, false) => command_partition(script, group, partition::decode(body).expect(SAME_BUILD).1).await,
    };
    Reply { meta: wire::encode(&0u8).into(), body: vec![answer.into()] }
}

fn decode_partition_message<T: DeserializeOwned>(body: &[u8]) -> T {
    wire::decode(&[&[wire::FORMAT_VERSION][..], &body[1..]].concat()).expect(SAME_BUILD)
}

/// The answer to the only [`RootQuery`] that repair asks here. It shows no clocks, so cluster time alone can date a row.
fn clock_status(state: &State) -> RootAnswer {
    let mut status = ClockStatus::default();
    (status.cluster_ms, status.reached_ms) = (state.time_ms, state.time_ms);
    (state.revision, Ok(root_messages::RootReply::Clock(status)))
}

async fn query_root(script: &Script, query: root::Query) -> Result<RootReply, Error> {
    use root::Query;
    let call = match query {
        Query::Volume { .. } => Call::Volume,
        Query::Volumes { .. } | Query::VolumesOn { .. } => Call::Volumes,
        Query::VolumeAndWork { .. } => Call::VolumeAndWork,
        Query::Bootstrap => Call::Bootstrap,
        Query::LostDrives => Call::LostDrives,
        _ => Call::Other,
    };
    script.admits(call, ROOT.0).await.ok_or(Error::Busy)?;
    let state = script.state();
    let (all, one) = (state.volumes.values().cloned(), |id| state.volumes.get(&id).cloned().ok_or(Error::NoSuchVolume));
    let last_id = state.volumes.keys().chain(&state.removed).max().map_or(0, |last| last.0);
    let level = BASE_LEVEL - u32::from(state.is_below_base);
    let standing = ClusterStanding { level, edited: state.directory.len() as u64, unconfirmed: false };
    let bootstrap = Bootstrap {
        map: ClusterMap { cluster: ClusterId(1), version: 1, nodes: Vec::new() },
        partitions: state.partitions.clone().into(),
        scheme: Scheme::Replicas { n: 1 },
        best_effort: true,
        region: String::new(),
    };
    Ok(match query {
        Query::Volume { volume } => RootReply::Volume(one(volume)?),
        Query::VolumeAndWork { volume } => RootReply::VolumeAndWork(one(volume)?, state.work_on(volume)),
        Query::Volumes { after, max } => RootReply::Volumes(all.filter(|volume| volume.id > after).take(max as usize).collect()),
        Query::VolumesOn { drive, after, max } => {
            let on_drive = all.filter(|volume| volume.id > after && volume.slots.iter().any(|place| place.drive == drive));
            RootReply::Volumes(on_drive.take(max as usize).collect())
        }
        Query::Unsealed => RootReply::Unsealed(UnsealedVolumes {
            volumes: all.filter(|volume| volume.state != VolumeState::Sealed).collect(),
            created: last_id,
            ..UnsealedVolumes::default()
        }),
        Query::Bootstrap => RootReply::Bootstrap(Some(bootstrap)),
        Query::Map | Query::MapSince { .. } => RootReply::Map(Box::new(LiveMap::founded(&bootstrap, &[], &state.lost))),
        Query::Partitions { .. } => RootReply::Partitions(Default::default()),
        Query::LostDrives => RootReply::Drives(state.lost.clone()),
        Query::NewDrives => RootReply::NewDrives(Vec::new()),
        Query::Recoveries => RootReply::Recoveries(state.confirmed.clone()),
        Query::Time => RootReply::Time { now_ms: state.time_ms },
        Query::Standing => RootReply::Standing(standing),
        Query::DirectoryIndex { .. } => {
            RootReply::DirectoryIndex(standing, Some(state.directory.iter().map(|(key, row)| (key.clone(), row.revision)).collect()))
        }
        Query::DirectoryRows { keys } => RootReply::DirectoryRows(keys.iter().map(|key| state.directory.get(key).cloned()).collect()),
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
        Query::Stored { .. } | Query::Classed { .. } => Call::Stored,
        Query::Lifecycles { .. } => Call::Lifecycles,
        Query::LifecycleAhead { .. } => Call::Walk,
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
        Query::Stored { from, blobs_max } => reply(&state, stored_page(&state, group, &from, blobs_max)),
        Query::Classed { from, blobs_max } => {
            let StoredPage { entries, next } = stored_page(&state, group, &from, blobs_max);
            reply(&state, ClassedPage { entries: entries.into_iter().map(|entry| (entry, ClassName::Standard)).collect(), next })
        }
        Query::Overdue { .. } => reply(&state, OverduePage { rows: Vec::new(), next: None }),
        Query::TiersDue { .. } => reply(&state, DueTiers { rows: Vec::new(), next: None }),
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
        Query::LifecycleAhead { bucket, at, .. } => {
            let limit = ROWS.min(row(&at) + LOOK_ROWS);
            let due = state.lifecycles[&(group, bucket)].due.range(row(&at)..limit).next().copied();
            reply(&state, Lookahead { at: vec![due.unwrap_or(limit)], due: due.is_some(), end: due.is_none() && limit == ROWS, read: 0 })
        }
        other => panic!("repair asks no {other:?}"),
    }
}

fn stored_page(state: &State, group: GroupId, from: &StoredPosition, blobs_max: u32) -> StoredPage {
    let mut left = state.records.iter().filter(|((of, at), _)| *of == group && at >= from).map(|(_, entry)| entry);
    let mut entries = Vec::new();
    let mut blobs = 0;
    while blobs < blobs_max.max(1) as usize
        && let Some(entry) = left.next()
    {
        blobs += entry.blobs.len();
        entries.push(entry.clone());
    }
    StoredPage { entries, next: left.next().map(|entry| entry.at.clone()) }
}

async fn query_whole_partition(script: &Script, group: GroupId, query: PartitionQuery) -> Vec<u8> {
    let call = if matches!(query, PartitionQuery::Losses { .. }) { Call::Losses } else { Call::Other };
    let is_admitted = script.admits(call, group.0).await;
    let state = &mut *script.state();
    match query {
        _ if !is_admitted => refusal(state, metadata::Error::Busy),
        PartitionQuery::Losses { max, .. } => {
            let rows = state.losses.entry(group).or_default();
            // A loss goes with its object.
            rows.lost.retain(|_, loss| state.records.contains_key(&(group, loss.at.clone())));
            let page = rows.page(max);
            reply(state, page)
        }
        PartitionQuery::Queued { .. } => {
            let steps = state.queue.iter().filter(|(of, _)| *of == group);
            let blobs = steps.flat_map(|(_, step)| step.blobs.iter().map(|blob| (step.home, *blob))).collect();
            reply(state, PartitionReply::Queued(QueuedPage { blobs, next: None }))
        }
        // The drills of whole stores show how short rows are cleared, and which losses raise a doubt.
        PartitionQuery::Short { .. } => reply(state, PartitionReply::Short(ShortPage::default())),
        PartitionQuery::Unexplained { .. } => reply(state, PartitionReply::Unexplained(false)),
        PartitionQuery::HasSkipped(_) => reply(state, PartitionReply::HasSkipped(true)),
        other => panic!("repair asks no {other:?}"),
    }
}

async fn command_whole_partition(script: &Script, group: GroupId, command: PartitionCommand) -> Vec<u8> {
    let is_admitted = script.admits(Call::Losses, group.0).await;
    let state = &mut *script.state();
    let rows = state.losses.entry(group).or_default();
    let result = match command {
        _ if !is_admitted => return refusal(state, metadata::Error::Busy),
        PartitionCommand::Loss(command) => {
            PartitionReply::Changed(rows.apply(command, |at| state.records.get(&(group, at.clone())).cloned()))
        }
        PartitionCommand::Short(ShortCommand::Record { blobs, .. }) => {
            rows.short.extend(blobs);
            PartitionReply::Done
        }
        other => panic!("repair sends no {other:?}"),
    };
    reply(state, result)
}

async fn command_partition(script: &Script, group: GroupId, command: partition::Command) -> Vec<u8> {
    use partition::Command;
    let call = match command {
        Command::Settle { .. } => Call::Settle,
        Command::Collect { .. } => Call::Collect,
        Command::MarkAge { .. } => Call::MarkAge,
        Command::LifecycleStep { .. } => Call::Walk,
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
        Command::LifecycleStep { bucket, from, at, now_ms, .. } => {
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
