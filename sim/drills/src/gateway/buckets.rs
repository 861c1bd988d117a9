//! Bucket changes that were left at each of their steps. The drill makes the first steps itself, as a gateway that then died.

use super::bench::{Bench, connect, pause, soon, text};
use crate::cluster::Store;
use crate::methods::COMMAND;
use crate::{Verdict, demand, same};
use control::{AccessPart, Bucket};
use futures::future::{join, join_all};
use jepsen_like::s3::Request;
use metadata::BucketRef;
use protocol::lifecycle::{DAY_MS, Expiration, Rule};
use protocol::{Lifecycle, Versioning};
use runtime::rpc::Leg;
use runtime::time;
use std::collections::BTreeMap;
use std::time::Duration;

const SUSPEND: &str = "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>";
/// Enough to reach both partitions.
const KEYS: [&str; 5] = ["a", "b", "c", "d", "e"];
/// Gateways of other trials may take a change over and then lose their calls, or end.
const RESOLVED_WITHIN: Duration = Duration::from_secs(200);

/// How far a change got.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ChangeStage {
    CreationBegun,
    CreationOpened,
    /// Another gateway was taking it back.
    CreationHalfRemoved,
    DeletionBegun,
    EmptyClosed,
    FullClosed,
    FullHalfReopened,
    EmptyHalfRemoved,
    VersioningBegun,
    LifecycleBegun,
    SpreadingBegun,
}

use ChangeStage::*;

const STAGES: [ChangeStage; 11] = [
    CreationBegun,
    CreationOpened,
    CreationHalfRemoved,
    DeletionBegun,
    EmptyClosed,
    FullClosed,
    FullHalfReopened,
    EmptyHalfRemoved,
    VersioningBegun,
    LifecycleBegun,
    SpreadingBegun,
];

/// A change is left alone for 30 s. Then a creation is taken back, as is a deletion that has removed nothing. All others are finished.
pub(super) async fn changes_end(bench: Bench, store: &Store) -> Verdict {
    let dead = connect(store.cluster.root_clients()(), bench.operator.secret_keys().clone()).await?;
    let begun = time::now();
    for stage in STAGES {
        reach(&bench, &dead, stage, &name(stage)).await.map_err(|error| format!("{stage:?} cannot be reached: {error}"))?;
    }
    let left = unfinished(&dead).await?;
    same("the number of unfinished changes", left.len(), STAGES.len())?;
    outlast_trouble(&bench, &dead).await?;
    time::sleep_until(begun + Duration::from_secs(29)).await;
    same("the attempts of changes that may still be under way", unfinished(&dead).await?, left)?;
    loop {
        pause(2_000).await;
        let left = unfinished(&dead).await?;
        if left.is_empty() {
            break;
        }
        demand(time::since(begun) < RESOLVED_WITHIN, || format!("{left:?} stay unfinished"))?;
    }
    for stage in STAGES {
        let (name, is_gone) = (name(stage), matches!(stage, CreationBegun | CreationOpened | CreationHalfRemoved | EmptyHalfRemoved));
        bench.expect(Request::bucket("HEAD", &name), if is_gone { "404" } else { "200" }).await?;
        bench.expect(Request::object("HEAD", &name, "kept"), if stage.has_an_object() { "200" } else { "404" }).await?;
        if is_gone {
            bench.expect(Request::bucket("PUT", &name), "200").await?;
        }
        for key in KEYS {
            let written = bench.expect(Request::object("PUT", &name, key), "200").await?;
            let has_version = !written.header("x-amz-version-id").is_empty();
            same(&format!("whether a write after {stage:?} has a version"), has_version, stage == VersioningBegun)?;
        }
    }
    let set = dead.control.bucket_lifecycle(&name(LifecycleBegun), soon()).await.map_err(text)?.set;
    same("the lifecycle that was finished", set, lifecycle())
}

/// At most 256 changes are under way, also if their clients have hung up. Each that ends makes room.
pub(super) async fn changes_crowd(bench: Bench) -> Verdict {
    let change = || Request::bucket("PUT", &bench.bucket).query("versioning", "").source(SUSPEND).timeout(Duration::from_secs(1));
    let _slow = bench.hold(COMMAND, 0..usize::MAX, 9_000);
    // All at once would overflow the queue of connections that wait to be accepted.
    let ask_after = async |ms: u64| {
        pause(ms).await;
        bench.ask(change()).await
    };
    let answers = join_all((0..258).map(ask_after).collect::<Vec<_>>()).await;
    same("the changes that are turned away", answers.iter().filter(|answer| answer.outcome == "503 SlowDown").count(), 2)?;
    pause(6_000).await;
    bench.expect(change(), "503 SlowDown").await?;
    pause(3_000).await;
    bench.expect(change(), "200").await.map(drop)
}

/// Changes of a living gateway: they outlast their client and 7 s of lost commands, and clear away a creation that was half taken back.
async fn outlast_trouble(bench: &Bench, dead: &gateway::Cluster) -> Verdict {
    let bucket = |method| Request::bucket(method, "outlasting");
    reach(bench, dead, CreationHalfRemoved, "outlasting").await.map_err(text)?;
    bench.expect(bucket("PUT"), "200").await?;
    let lost = bench.lose(COMMAND, Leg::Request, 1);
    let healing = async move {
        pause(7_000).await;
        drop(lost);
    };
    join(bench.expect(bucket("DELETE"), "204"), healing).await.0?;
    bench.expect(bucket("HEAD"), "404").await?;
    let _slow = bench.hold(COMMAND, 1..usize::MAX, 1_000);
    bench.ask(bucket("PUT").timeout(Duration::from_millis(300))).await;
    pause(1_500).await;
    bench.expect(bucket("HEAD"), "200").await.map(drop)
}

async fn reach(
    bench: &Bench,
    dead: &gateway::Cluster,
    stage: ChangeStage,
    name: &str,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let gateway::Cluster { control, metadata, .. } = dead;
    let is_creation = matches!(stage, CreationBegun | CreationOpened | CreationHalfRemoved);
    if !is_creation {
        bench.elsewhere(Request::bucket("PUT", name)).await?;
    }
    if stage.has_an_object() {
        bench.elsewhere(Request::object("PUT", name, "kept")).await?;
    }
    let Bucket { id, partitions, attempt, .. } = match stage {
        _ if is_creation => control.begin_bucket(name, access::AccountId::FIRST, 0, Default::default(), soon()).await?,
        VersioningBegun => control.begin_set_versioning(name, Some(Versioning::Enabled), soon()).await?,
        LifecycleBegun => control.begin_set_lifecycle(name, Some(lifecycle()), soon()).await?.bucket,
        SpreadingBegun => {
            let id = control.bucket_now(name, soon()).await?.id;
            Bucket::clone(&control.set_bucket_access(name, id, AccessPart::Encryption(None), soon()).await?.bucket)
        }
        _ => control.begin_delete_bucket(name, soon()).await?,
    };
    let (half, all) = (BucketRef { id, partitions: [partitions.without_children()[0]].into() }, BucketRef { id, partitions });
    if matches!(stage, CreationOpened | CreationHalfRemoved) {
        metadata.open_bucket(&all, attempt, soon()).await?;
    }
    if matches!(stage, CreationHalfRemoved | EmptyClosed | FullClosed | FullHalfReopened | EmptyHalfRemoved) {
        let attempt = if is_creation { control.take_over_bucket(name, attempt, soon()).await?.attempt } else { attempt };
        metadata.close_bucket(&all, attempt, soon()).await?;
        match stage {
            FullHalfReopened => metadata.open_bucket(&half, attempt, soon()).await?,
            CreationHalfRemoved | EmptyHalfRemoved => metadata.remove_bucket(&half, attempt, soon()).await?,
            _ => {}
        }
    }
    Ok(())
}

impl ChangeStage {
    fn has_an_object(self) -> bool {
        matches!(self, DeletionBegun | FullClosed | FullHalfReopened | VersioningBegun)
    }
}

/// The attempts of this trial's unfinished changes, by bucket.
async fn unfinished(clients: &gateway::Cluster) -> Result<BTreeMap<String, u64>, String> {
    let all = clients.control.unfinished_buckets("", soon()).await.map_err(text)?;
    Ok(all.into_iter().filter(|bucket| bucket.name.starts_with("left-")).map(|bucket| (bucket.name, bucket.attempt)).collect())
}

fn name(stage: ChangeStage) -> String {
    format!("left-{stage:?}").to_lowercase()
}

fn lifecycle() -> Lifecycle {
    let rule = Rule { id: "all".to_owned(), enabled: true, expiration: Some(Expiration::Days(9)), ..Rule::default() };
    Lifecycle { day_ms: DAY_MS, rules: vec![rule] }
}
