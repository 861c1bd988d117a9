//! Slots that are silent or rotten, and the blobs that failed writes leave on them.

use super::bench::{Bench, FOR_EVER, content, pause, soon, within};
use crate::cluster::{Store, until};
use crate::methods::{COMMAND, QUERY};
use crate::{Verdict, demand, same};
use futures::FutureExt;
use futures::future::{join, ready, try_join};
use gateway::inspect::OrphanQueue;
use jepsen_like::s3::Tamper;
use protocol::limits::SHARD_BLOCK_BYTES;
use protocol::{BlobId, BlobRef, Body};
use rand::seq::IndexedRandom;
use runtime::rpc::Leg;
use runtime::side::{self, Fate, SimDrive};
use runtime::time;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::messages::{APPEND, CREATE_SLOT, DELETE, READ, REOPEN};

pub(super) const BLOB_BYTES: usize = 20_000;
/// Too little for shards, and enough for logs.
const FULL_BYTES: u64 = 8 << 20;
const UNAVAILABLE: &str = "503 ServiceUnavailable";

/// The gateway deletes the blobs that no record will reference, long before an audit would. It keeps those of a commit in doubt.
pub(super) async fn orphans(bench: Bench, store: &Store) -> Verdict {
    let three = |key| bench.put(key, 3 * BLOB_BYTES);
    let paced = |abort_after| Tamper { abort_after, pace: Some((10_000, Duration::from_millis(200))), ..Tamper::default() };
    bench.expect(three("kept"), "200").await?;
    bench.expect(three("kept").header("if-none-match", "*"), "412 PreconditionFailed").await?;
    bench.expect(three("missing").header("if-match", "\"0\""), "404 NoSuchKey").await?;
    bench.expect(three("digest").header("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg=="), "400 BadDigest").await?;
    bench.ask(three("broken").tamper(paced(Some(50_000)))).await;
    let upload = bench.expect(bench.object("POST", "part").query("uploads", ""), "200").await?.xml().text_of("UploadId").to_owned();
    let aborting = async {
        pause(500).await;
        bench.elsewhere(bench.object("DELETE", "part").query("uploadId", &upload)).await
    };
    let part = three("part").query("uploadId", &upload).query("partNumber", "1").tamper(paced(None));
    try_join(bench.expect(part, "404 NoSuchUpload"), aborting).await?;

    let silent = bench.hold(APPEND, 0..1, FOR_EVER);
    bench.ask(bench.put("hedged", BLOB_BYTES)).await.came_within("a write while one slot is silent", "200", 0..1_400)?;
    drop(silent);
    let lost = bench.lose(COMMAND, Leg::Reply, 0);
    bench.ask(three("in-doubt")).await.came_within("a write that is not answered", UNAVAILABLE, 0..5_300)?;
    drop(lost);
    pause(2_000).await;
    // Without its replies, the gateway may have failed to get a volume.
    let is_applied = exists(&bench, "in-doubt").await?;
    let referenced = if is_applied { 7 } else { 4 };
    until(|| {
        let blobs = store.blobs().iter().filter(|blob| blob.writer == bench.clients.writer).count();
        Ok((blobs != referenced).then(|| format!("{blobs} blobs are left, and records reference {referenced}")))
    })
    .await?;
    bench.holds("hedged", BLOB_BYTES).await?;
    bench.holds(if is_applied { "in-doubt" } else { "kept" }, 3 * BLOB_BYTES).await
}

/// Only a refusal by the partition lets blobs be deleted, and only once every partition has said that no record references them.
pub(super) async fn orphans_are_proved(mut bench: Bench) -> Verdict {
    use metadata::Error::*;
    bench.expect(bench.put("key", BLOB_BYTES), "200").await?;
    let Body::Blobs(blobs) = bench.record("key").await?.0.body else { return Err("the object has no blobs".to_owned()) };
    let (clients, BlobRef { volume, blob, .. }) = (bench.clients.clone(), blobs[0]);
    let (queue, _deleting, _) = bench.machine.spawn(async move { OrphanQueue::new(clients) }).await;
    let refusals = [NotOpen, Closed, Settled, Changed, NeedsOrigin, NeedsTime, TimeInDoubt, LockNotEnabled, MustEncrypt, OlderRelease];
    let mut cases = vec![(Ok(()), false), (Err(Unknown(String::new())), false), (Err(Malformed(String::new())), false)];
    cases.extend(refusals.sample(&mut bench.random, 4).map(|error| (Err(error.clone()), true)));
    // Any orphan of the write above goes first.
    pause(2_000).await;
    let (buried, counting) = bench.count(DELETE);
    // As a machine that was restored to an earlier state would.
    queue.add(volume, blob);
    for (counter, (outcome, is_deleted)) in (1_000..).zip(cases) {
        pause(1_500).await;
        same("the deletions of blobs that records may reference", buried.load(Ordering::Relaxed), 0)?;
        let written = queue.body();
        written.add(volume, BlobId { counter, ..blob });
        let outcome = written.send(ready(outcome), |outcome| outcome.as_ref().err()).await;
        drop(written);
        pause(2_000).await;
        same(&format!("whether blobs are deleted after {outcome:?}"), buried.swap(0, Ordering::Relaxed) > 0, is_deleted)?;
    }
    drop(counting);
    let lost = bench.lose(QUERY, Leg::Request, 0);
    queue.add(volume, blob);
    pause(13_000).await;
    drop(lost);
    bench.holds("key", BLOB_BYTES).await
}

/// Asks again while the answer is 503.
async fn exists(bench: &Bench, key: &str) -> Result<bool, String> {
    let deadline = soon();
    loop {
        match bench.ask(bench.object("HEAD", key)).await.outcome.as_str() {
            "200" => return Ok(true),
            "404" => return Ok(false),
            "503" if time::now() < deadline => pause(1_000).await,
            outcome => return Err(format!("HEAD of {key} is answered {outcome}")),
        }
    }
}

/// A lagging slot is passed over at once while the budget lasts, and then by one read a second. Slots that are all slow are waited for, up
/// to the ceiling.
pub(super) async fn silence(bench: Bench) -> Verdict {
    bench.expect(bench.put("key", 10_000), "200").await?;
    let begun = time::now();
    for number in 0..30 {
        let (_silent, most_ms) = (bench.hold(READ, 0..1, FOR_EVER), if number < 8 { 900 } else { 2_500 });
        let answer = bench.ask(bench.object("GET", "key")).await.came_within("a read while one slot is silent", "200", 0..most_ms)?;
        demand(answer.body == content(10_000).bytes(), || "a hedged read has wrong bytes".to_owned())?;
    }
    within("30 hedged reads", time::since(begun), 11_000..25_000)?;

    for (method, request, due_ms) in [(READ, bench.object("GET", "key"), 25_000), (APPEND, bench.put("never", 10_000), 20_000)] {
        let _endless = bench.hold(method, 0..usize::MAX, FOR_EVER);
        bench.ask(request).await.came_within("a request whose slots never finish", "503 SlowDown", due_ms..due_ms + 900)?;
    }
    bench.expect(bench.object("HEAD", "never"), "404").await?;
    let slow = bench.hold(APPEND, 0..usize::MAX, 9_000);
    bench.expect(bench.put("slow", 10_000), "200").await?;
    drop(slow);
    let _slow = bench.hold(READ, 0..usize::MAX, 9_000);
    bench.holds("slow", 10_000).await
}

/// A write goes to another volume if one slot fails it in any way. It gets 507 if too few drives have room, while reads and deletions go on.
pub(super) async fn refusals(mut bench: Bench, store: &Store) -> Verdict {
    let drives = store.cluster.machines[0].drives();
    store.seal_all().await?;
    let building = side::intercept(&bench.machine, |method, _| match method {
        CREATE_SLOT | REOPEN => Fate::Held(pause(1_500).boxed()),
        _ => Fate::Passes,
    });
    bench.ask(bench.put("inline", 1)).await.came_within("an inline write while no volume is open", "200", 0..1_100)?;
    drop(building);
    let failures = ["a busy node", "a lost shard", "a lost reply", "a silent new slot", "sealed volumes"];
    for failure in failures.sample(&mut bench.random, 3).copied().collect::<Vec<_>>() {
        bench.expect(bench.put("before", BLOB_BYTES), "200").await?;
        let (method, leg, mut fate) = match failure {
            "a busy node" => (APPEND, Leg::Request, Some(Fate::Busy)),
            "a lost shard" => (APPEND, Leg::Request, Some(Fate::Lost)),
            "a lost reply" => (APPEND, Leg::Reply, Some(Fate::Lost)),
            _ => (REOPEN, Leg::Request, (failure == "a silent new slot").then(|| Fate::Held(pause(FOR_EVER).boxed()))),
        };
        if method == REOPEN {
            store.seal_all().await?;
        }
        let failing = side::intercept(&bench.machine, move |called, at| {
            let called = if called == CREATE_SLOT { REOPEN } else { called };
            fate.take_if(|_| (called, at) == (method, leg)).unwrap_or(Fate::Passes)
        });
        bench.expect(bench.put(failure, BLOB_BYTES), "200").await?;
        drop(failing);
        bench.holds(failure, BLOB_BYTES).await?;
        // No drive is suspected any more.
        pause(11_000).await;
    }
    let full: Vec<&SimDrive> = drives.sample(&mut bench.random, drives.len() - store.scheme().total() + 1).collect();
    for (count, drive) in (1..).zip(&full) {
        drive.set_free(Some(FULL_BYTES));
        if count < full.len() {
            bench.expect(bench.put("beside", BLOB_BYTES), "200").await?;
        }
    }
    bench.ask(bench.put("never", BLOB_BYTES)).await;
    pause(3_000).await;
    for bytes in [BLOB_BYTES, 1] {
        let message = bench.expect(bench.put("never", bytes), "507 InsufficientStorage").await?.text();
        demand(full.iter().all(|drive| message.contains(drive.label())), || format!("{message} does not name the full drives"))?;
    }
    bench.holds("beside", BLOB_BYTES).await?;
    bench.expect(bench.object("DELETE", "beside"), "204").await?;
    full.iter().for_each(|drive| drive.set_free(None));
    let deadline = soon();
    while bench.ask(bench.put("after", BLOB_BYTES)).await.outcome != "200" {
        demand(time::now() < deadline, || "no write is served although there is room again".to_owned())?;
        pause(1_000).await;
    }
    Ok(())
}

/// An object is called damaged only if the shards that are out of reach would not be enough.
pub(super) async fn rot(bench: Bench, store: &mut Store) -> Verdict {
    let bytes = store.scheme().data() * SHARD_BLOCK_BYTES;
    for (key, rotten, outcomes) in [("bruised", 2, ["200", "503 SlowDown"]), ("lost", 3, ["500 InternalError"; 2])] {
        let before = store.blobs();
        bench.expect(bench.put(key, bytes), "200").await?;
        let blob = *store.blobs_since(&before).last().ok_or("a write has left no blob")?;
        store.spoil(blob, &vec![0; rotten]);
        let silent = bench.hold(READ, 0..usize::from(rotten == 2), FOR_EVER);
        let (read, copy) = join(bench.ask(bench.object("GET", key)), bench.ask(bench.copy(key, "copy"))).await;
        drop(silent);
        for outcome in [&read.outcome, &copy.outcome] {
            demand(outcomes.contains(&outcome.as_str()), || format!("an object with {rotten} rotten shards is answered {outcome}"))?;
        }
        demand(read.outcome != "200" || read.body == content(bytes).bytes(), || format!("{key} has wrong bytes"))?;
        if copy.outcome == "200" {
            bench.holds("copy", bytes).await?;
        }
    }
    Ok(())
}
