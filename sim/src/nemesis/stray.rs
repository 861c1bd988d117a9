//! Tests metadata fences with stale commands, settlements and duplicates. `judge/rules.rs` checks the outcome in the logs.

use super::{FaultStrike, Stage, World};
use crate::judge::AcceptedCommand;
use bytes::Bytes;
use consensus::client::Session;
use jepsen_like::scenario::Fault;
use metadata::{BucketRef, Client, Preconditions};
use protocol::record::Headers;
use protocol::{BlobId, Body, BucketId, CommandId, GroupId, Home, Record, Revision, WriterId, key_hash};
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::time::{self, Instant};
use std::collections::BTreeMap;
use std::time::Duration;

/// A command that is not answered by then is given up.
const PATIENCE: Duration = Duration::from_secs(5);
/// Stray writes to each bucket in each partition.
const STRAYS: usize = 3;
/// Keys among which one is looked for that lies elsewhere.
const KEYS_MAX: usize = 100;
/// Commands that arrive again in each partition.
const DUPLICATES: usize = 4;

/// Strike: there is nothing to heal. The task at a waypoint goes on when all is answered.
pub(super) async fn carry_out(blow: &FaultStrike<'_>, random: &mut ChaCha12Rng) {
    let world = blow.world;
    let share: f64 = random.random();
    let running: Vec<usize> = (0..world.cluster.machines.len()).filter(|node| world.cluster.node(*node).is_some()).collect();
    let through = running.get((share * running.len() as f64) as usize).copied();
    let Some((through, node)) = through.and_then(|node| Some((node, world.cluster.node(node)?))) else {
        return world.note(blow.planned, Stage::Idle, "no node to go through".to_string());
    };
    // Of no gateway: the root group counts from 1, and no two faults of a plan have one number.
    let groups = node.host().client();
    let client = Client::new(groups.clone(), WriterId(u64::MAX - blow.planned.number));
    drop(node);
    let deadline = time::now() + PATIENCE;
    let (commands, what): (Vec<StrayBatch>, &str) = match blow.planned.fault {
        Fault::StrayCommands => (strays(world, &blow.struck.partitions, blow.planned.number), "stray commands"),
        Fault::OrphansSettled => (settlements(world), "settlements"),
        Fault::LateDuplicates => (duplicates(world, &blow.struck.partitions, random), "late duplicates"),
        other => unreachable!("{} is no fault of partitions", other.name()),
    };
    let count = commands.len();
    let sending = world.machine(through).spawn(async move {
        let mut accepted = 0;
        for command in commands {
            accepted += usize::from(command.send(&client, &groups, deadline).await);
        }
        accepted
    });
    // The machine may die meanwhile, and the task with it.
    let told = match time::timeout(PATIENCE * 2, sending).await {
        Ok(accepted) => format!("{accepted} of {count} {what} accepted through node {}", through + 1),
        Err(_) => format!("{what} through node {} did not end", through + 1),
    };
    world.note(blow.planned, Stage::Told, told);
}

/// What is sent to one partition.
enum StrayBatch {
    Put { to: GroupId, bucket: BucketId, key: String },
    Settle { to: GroupId, writer: WriterId, up_to: u64, asked: Vec<(Home, BlobId)> },
    Again { to: GroupId, session: Session, command: Bytes },
}

impl StrayBatch {
    /// Whether it was accepted, or had been: a command that its writer may still ask for again gets its first reply.
    async fn send(self, client: &Client, groups: &consensus::Client, deadline: Instant) -> bool {
        match self {
            StrayBatch::Put { to, bucket, key } => {
                let record = Record {
                    revision: Revision(0),
                    null: true,
                    bytes: 5,
                    etag: "stray".to_string(),
                    checksum: None,
                    headers: Headers::default(),
                    modified_ms: 0,
                    tags: Vec::new(),
                    body: Body::Inline(protocol::record::run::Bytes(bytes::Bytes::from_static(b"stray"))),
                };
                // Its list of partitions is not the bucket's: all keys go to the one.
                let bucket = BucketRef { id: bucket, partitions: [to].into() };
                client.put(&bucket, &key, record, Preconditions::default(), deadline).await.result.is_ok()
            }
            StrayBatch::Settle { to, writer, up_to, asked } => client.settle(to, writer, up_to, asked, deadline).await.is_ok(),
            StrayBatch::Again { to, session, command } => groups.propose(to, Some(session), command, deadline).await.is_ok(),
        }
    }
}

/// To each partition, writes that it must refuse.
fn strays(world: &World, partitions: &[GroupId], number: u64) -> Vec<StrayBatch> {
    let mut sent = Vec::new();
    let (buckets, lineages) = (world.judge.buckets(), world.judge.lineages());
    for (to, lineage) in partitions.iter().filter_map(|to| lineages.get_key_value(to)) {
        sent.push(StrayBatch::Put { to: *to, bucket: BucketId(u64::MAX - number), key: "never-opened".to_string() });
        for (bucket, of) in &buckets {
            let elsewhere = |key: &String| of.get((key_hash(*bucket, key) % of.len().max(1) as u64) as usize) != Some(lineage);
            let keys = (0..KEYS_MAX).map(|number| format!("stray-{number}")).filter(elsewhere).take(STRAYS);
            sent.extend(keys.map(|key| StrayBatch::Put { to: *to, bucket: *bucket, key }));
        }
    }
    sent
}

/// Some of the commands that each partition accepted lately.
fn duplicates(world: &World, partitions: &[GroupId], random: &mut ChaCha12Rng) -> Vec<StrayBatch> {
    let mut sent = Vec::new();
    for to in partitions {
        let accepted = world.judge.accepted(*to);
        sent.extend(accepted.sample(random, DUPLICATES).map(|AcceptedCommand { session, command }| {
            let id = CommandId { writer: WriterId(session.writer), counter: session.counter };
            let session = Session { id, lowest_unfinished: session.lowest_unfinished };
            StrayBatch::Again { to: *to, session, command: command.clone() }
        }));
    }
    sent
}

/// Each writer's blobs that no record names, to the partitions that would name them.
fn settlements(world: &World) -> Vec<StrayBatch> {
    let (buckets, lineages) = (world.judge.buckets(), world.judge.lineages());
    let mut asked: BTreeMap<(GroupId, WriterId), Vec<(Home, BlobId)>> = BTreeMap::new();
    for (home, blob) in world.judge.orphans() {
        let Some(of) = buckets.get(&home.bucket).filter(|of| !of.is_empty()) else { continue };
        let lineage = of[(home.key_hash % of.len() as u64) as usize];
        for (to, _) in lineages.iter().filter(|(_, own)| **own == lineage) {
            asked.entry((*to, blob.writer)).or_default().push((home, blob));
        }
    }
    let settle = |((to, writer), mut asked): ((GroupId, WriterId), Vec<(Home, BlobId)>)| {
        let up_to = asked.iter().map(|(_, blob)| blob.counter).max().unwrap_or(0);
        // A partition that has split only raises its floor: a home does not tell whose key it is.
        if lineages.values().filter(|own| **own == lineages[&to]).count() > 1 {
            asked.clear();
        }
        StrayBatch::Settle { to, writer, up_to, asked }
    };
    asked.into_iter().map(settle).collect()
}
