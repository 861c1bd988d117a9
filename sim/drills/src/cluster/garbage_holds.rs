//! The drill of what holds deleted space, with the default delay of collection. Successive seeds take the cases in turn.
//!
//! - A long read keeps the blobs of its own key, through faults and a split. Other keys are freed beside it, as the status says.
//! - Runs of under a minute free what was deleted before them, but only after a new metadata copy.
//! - While one node has not restarted, deleted objects keep their whole grace period.

use super::backup::{repeated, soon};
use super::shards::BLOB_BYTES;
use super::{BUCKET, DATA, PARITY, Store, on_own_machine, served};
use crate::{Verdict, demand, done};
use futures::future::try_join;
use jepsen_like::s3::{Content, Verifier};
use node_backup::COPY_FOLDER;
use protocol::{BlobId, GroupId, Scheme};
use rand_chacha::ChaCha12Rng;
use runtime::side::Machine;
use runtime::time::{now, sleep, sleep_until};
use sim::cluster::{Cluster, Outsider, Site};
use sim::first_buckets::create_buckets;
use sim::nemesis::transient::FaultWatch;
use sim::plan::{Knobs, Shape};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const READ_KEY: &str = "read-slowly";
const PART_BYTES: u64 = 8 << 20;
const PARTS: u16 = 3;
/// The reader takes this much in each [`PAUSE`], and so needs 20 minutes.
const ROUND_BYTES: usize = 100 << 10;
const PAUSE: Duration = Duration::from_secs(5);
/// After the faults: a grace period under a new leader, and two metadata copies.
const FREED_WITHIN: Duration = Duration::from_secs(400);
/// Less than the grace period.
const SHORT_RUN: Duration = Duration::from_secs(50);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Case {
    LongRead,
    ShortRuns,
    OneNodeRunsOn,
    LongReadAndSplit,
    ShortRunsOfOneNode,
}

const CASES: [Case; 5] = [Case::LongRead, Case::ShortRuns, Case::OneNodeRunsOn, Case::LongReadAndSplit, Case::ShortRunsOfOneNode];

pub(crate) async fn run(seed: u64, random: ChaCha12Rng) -> Verdict {
    on_own_machine("garbage-holds-drill", Outsider::StoreDrill, async move {
        let case = CASES[seed as usize % CASES.len()];
        let shape = match case {
            Case::ShortRunsOfOneNode => Shape { zones: 1, nodes_per_zone: 1, drives_per_node: 1, scheme: Scheme::Replicas { n: 1 } },
            _ => Shape { zones: 3, nodes_per_zone: 1, drives_per_node: 2, scheme: Scheme::ReedSolomon { k: DATA, m: PARITY } },
        };
        let knobs = Knobs { partitions: 2, blob_bytes: BLOB_BYTES, collect_after_ms: 60_000, ..Knobs::usual(&shape) };
        let mut store = Store { cluster: Cluster::start_at(Site::Drill, seed, &shape, &knobs), random };
        let verdict = go_through(&mut store, case).await;
        store.end(case, verdict).await
    })
    .await
}

async fn go_through(store: &mut Store, case: Case) -> Verdict {
    create_buckets(store.client(), vec![BUCKET.to_owned()], soon()).await?;
    store.await_level().await?;
    match case {
        Case::LongRead | Case::LongReadAndSplit => read_slowly(store, case == Case::LongReadAndSplit).await,
        Case::ShortRuns | Case::ShortRunsOfOneNode => run_briefly(store).await,
        Case::OneNodeRunsOn => restart_all_but_one(store).await,
    }
}

async fn read_slowly(store: &mut Store, splits: bool) -> Verdict {
    // A partition splits only between living keys.
    for number in 0..12 {
        store.put(&format!("kept-{number}"), 10).await?;
    }
    let client = store.cluster.client(0);
    let content = Content::repeating(1, u64::from(PARTS) * PART_BYTES);
    let upload = served("an upload", || client.create_upload(BUCKET, READ_KEY)).await?;
    let mut parts = Vec::new();
    for number in 1..=PARTS {
        let part = content.slice(u64::from(number - 1) * PART_BYTES, PART_BYTES);
        parts.push((number, served("a part", || client.upload_part(BUCKET, READ_KEY, &upload, number, part)).await?));
    }
    served("a completion", || client.complete_upload(BUCKET, READ_KEY, &upload, &parts)).await?;
    let read = store.blobs_since(&BTreeSet::new());
    let others = put_objects(store).await?;
    let patient = client.with_timeout(Duration::from_hours(1));
    let mut reply = served("a read", || patient.get_stream(BUCKET, READ_KEY)).await?;
    served("a deletion", || client.delete(BUCKET, READ_KEY)).await?;
    delete_objects(store).await?;

    let store = &*store;
    let may_hurry = AtomicBool::new(false);
    // Fails with `None` if a fault has cut the read, which leaves nothing to judge.
    let reading = async {
        let watch = FaultWatch::begin();
        let mut verifier = Verifier::new(content);
        let mut taken = 0;
        loop {
            match reply.next().await {
                Ok(Some(piece)) => {
                    verifier.feed(&piece).map_err(|wrong| Some(format!("the long read: {wrong:?}")))?;
                    taken += piece.len();
                }
                Ok(None) => return verifier.finish().map_err(|wrong| Some(format!("the long read: {wrong:?}"))),
                Err(_) if watch.has_met_faults() && left_of(store, &read) == read.len() => return Err(None),
                Err(error) => return Err(Some(format!("a read that began before its object was deleted fails: {error}"))),
            }
            while taken >= ROUND_BYTES && !may_hurry.load(Ordering::Relaxed) {
                taken -= ROUND_BYTES;
                sleep(PAUSE).await;
            }
        }
    };
    let judging = async {
        let verdict = judge_beside_the_read(store, &read, &others, splits).await;
        may_hurry.store(true, Ordering::Relaxed);
        verdict.map_err(Some)
    };
    if let Err(Some(text)) = try_join(reading, judging).await {
        return Err(text);
    }
    await_freed(store, &read, "after the read").await
}

async fn judge_beside_the_read(store: &Store, read: &[BlobId], others: &[BlobId], splits: bool) -> Verdict {
    let operator = store.cluster.following_operator();
    for partition in [GroupId(1), GroupId(2)].into_iter().filter(|_| splits) {
        repeated("a split", || operator.split_partition(partition, |_| (), soon())).await?;
    }
    // The reader's own node is spared, or the read would seldom last.
    store.faults().confined_to(1).during(sleep(SHORT_RUN)).await;
    await_freed(store, others, "beside a long read of another key").await?;
    // The key's own partition may be later.
    sleep(2 * SHORT_RUN).await;
    demand(left_of(store, read) == read.len(), || "blobs are deleted while they are being read".to_owned())?;
    put_and_delete(store, "deleted-later").await?;
    repeated("the status", || async {
        let status = operator.overview(now() + PAUSE).await.to_string();
        let is_told_apart = status.contains("returning: 2.0 MiB of deleted objects") && status.contains("until a read ends");
        demand(is_told_apart, || status.clone())
    })
    .await
}

async fn run_briefly(store: &mut Store) -> Verdict {
    let blobs = put_objects(store).await?;
    let operator = store.cluster.following_operator();
    repeated("a copy", || operator.copy_metadata(|_| ())).await?;
    let set_refused = |store: &Store, folders: &[&'static str]| {
        store.cluster.machines.iter().flat_map(Machine::drives).for_each(|drive| drive.set_refuses_writes(folders));
    };
    set_refused(store, &[COPY_FOLDER]);
    delete_objects(store).await?;
    restart(store, None);
    store.faults().during(sleep(SHORT_RUN)).await;
    restart(store, None);
    sleep(SHORT_RUN).await;
    demand(left_of(store, &blobs) == blobs.len(), || "a short run deletes blobs that the metadata copy references".to_owned())?;
    set_refused(store, &[]);
    // The first run may find what the faults have left, and compare or repair for longer.
    for _ in 0..2 {
        restart(store, None);
        sleep(SHORT_RUN).await;
    }
    demand(left_of(store, &blobs) == 0, || "two short runs free no deleted space".to_owned())
}

/// Each node is spared once, so that those which restart also lead the partitions.
async fn restart_all_but_one(store: &mut Store) -> Verdict {
    done("turning copies off", store.cluster.following_operator().set_metadata_copy(false).await)?;
    for spared in 0..store.cluster.machines.len() {
        // By then every node has had a round of copies, or would have one as soon as it leads.
        sleep(2 * SHORT_RUN).await;
        let blobs = put_objects(store).await?;
        let begun = now();
        delete_objects(store).await?;
        restart(store, Some(spared));
        sleep_until(begun + SHORT_RUN + PAUSE).await;
        demand(left_of(store, &blobs) == blobs.len(), || format!("the grace period is skipped, although machine {spared} has run on"))?;
    }
    Ok(())
}

fn keys() -> impl Iterator<Item = String> {
    (0..6).map(|number| format!("deleted-{number}"))
}

/// Returns their blobs.
async fn put_objects(store: &mut Store) -> Result<Vec<BlobId>, String> {
    let before = store.blobs();
    for key in keys() {
        store.put(&key, 70_000).await?;
    }
    let blobs = store.blobs_since(&before);
    demand(!blobs.is_empty(), || "no object has a blob".to_owned()).map(|()| blobs)
}

async fn delete_objects(store: &Store) -> Verdict {
    let client = store.cluster.client(0);
    for key in keys() {
        served("a deletion", || client.delete(BUCKET, &key)).await?;
    }
    Ok(())
}

/// Leaves 2 MiB of garbage.
async fn put_and_delete(store: &Store, key: &str) -> Verdict {
    let client = store.cluster.client(0);
    served(key, || client.put(BUCKET, key, Content::repeating(2, 2 << 20))).await?;
    served(key, || client.delete(BUCKET, key)).await.map(drop)
}

fn restart(store: &mut Store, spared: Option<usize>) {
    for index in (0..store.cluster.machines.len()).filter(|index| Some(*index) != spared) {
        store.cluster.cut_power(index, &mut store.random);
        store.cluster.machines[index].restart();
    }
}

/// How many of `blobs` have a living shard.
fn left_of(store: &Store, blobs: &[BlobId]) -> usize {
    let living = store.blobs();
    blobs.iter().filter(|blob| living.contains(*blob)).count()
}

/// It looks seldom, because each look reads all slots.
async fn await_freed(store: &Store, blobs: &[BlobId], when: &str) -> Verdict {
    let deadline = now() + FREED_WITHIN;
    while left_of(store, blobs) > 0 {
        demand(now() < deadline, || format!("deleted blobs stay for over {FREED_WITHIN:?} {when}"))?;
        sleep(4 * PAUSE).await;
    }
    Ok(())
}
