//! A client of the root group that caches what others change. Its watch pauses, lags and loses its connections meanwhile. Whatever it
//! missed, each lookup must come to agree with the root group's rows.

use crate::cluster::Cluster;
use crate::judge::Judge;
use crate::violation::Violation;
use consensus::rows::MemoryRows;
use control::commands::{Query, Reply};
use control::{AccessPart, BucketAccess, BucketState, Error};
use futures::FutureExt;
use jepsen_like::s3::{Client, Request};
use node_operator::operator::Operator;
use node_server::inspect;
use protocol::VolumeId;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::side::{self, Link, Machine};
use runtime::time::{self, Instant};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

const BUCKET: &str = "observed";
const ROUNDS_MAX: usize = 5;
/// The newest so many buckets and volumes are looked up.
const NEWEST: usize = 4;
const CALL: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(400);
/// Without faults a watch is given up after 13 s, and an entry is fetched again after 5 s.
const AGREES_WITHIN: Duration = Duration::from_secs(30);

/// What can be looked up.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Lookup {
    Map,
    Volume(VolumeId),
    Bucket(String),
    View(String),
    Identity(String),
    Caller(String),
}

/// Changes things from the machine that it runs on, and observes them from `own`, until the faults are `healed`.
pub(super) async fn work(
    cluster: Arc<Cluster>,
    judge: Arc<Judge>,
    own: Machine,
    healed: Arc<OnceLock<Instant>>,
    mut random: ChaCha12Rng,
) -> Vec<Violation> {
    let connect = || {
        let cluster = cluster.clone();
        own.spawn(async move { cluster.operator() })
    };
    let watch = |observer: &Operator| {
        let observer = observer.control().clone();
        own.spawn(async move { observer.watch().await })
    };
    let look = |observer: &Operator, lookup: &Lookup| own.spawn(look_up(observer.control().clone(), lookup.clone()));
    let mut observer = connect().await;
    let (operator, client) = (cluster.operator(), cluster.client(random.random_range(0..cluster.machines.len())).with_timeout(CALL));
    let mut watching = Some(watch(&observer));
    let _ = client.create_bucket(BUCKET).await;
    let key =
        operator.create_identity("observed", time::now() + CALL).await.map(|issued| issued.identity.access_key.clone()).unwrap_or_default();
    let mut lookups = vec![Lookup::Map, Lookup::Identity(key.clone()), Lookup::Caller(key.clone())];
    lookups.extend([Lookup::Bucket(BUCKET.into()), Lookup::View(BUCKET.into())]);
    for round in 1..=ROUNDS_MAX {
        let new: Vec<Lookup> = judge.with_root(newest).into_iter().filter(|new| !lookups.contains(new)).collect();
        lookups.extend(new);
        futures::future::join_all(lookups.iter().map(|lookup| look(&observer, lookup))).await;
        let trouble = random.random_range(0..7);
        match trouble {
            0 | 1 => watching = None,
            // Answers to queries race with pushed changes.
            2 => cluster.machines.iter().for_each(|node| side::set_link(node, &own, Link::calm(PAUSE / 40..PAUSE / 2))),
            3 => cluster.machines.iter().for_each(|node| side::block(node, &own)),
            // A client with empty caches gets its answers, and pushed changes overtake them before it acts.
            4 | 5 => {
                observer = connect().await;
                watching = Some(watch(&observer));
                let _ = look(&observer, &Lookup::Map).await;
                time::sleep(PAUSE).await;
            }
            _ => {}
        }
        let mut racing: Vec<_> = lookups.iter().filter(|_| trouble == 2).map(|lookup| look(&observer, lookup)).collect();
        if matches!(trouble, 4 | 5) {
            racing.extend(lookups.iter().map(|lookup| own.spawn(held_up(look_up(observer.control().clone(), lookup.clone())))));
        }
        change(&operator, &client, &key, round, &mut random).await;
        let is_last = round == ROUNDS_MAX || healed.get().is_some();
        if is_last {
            let _ = operator.remove_identity(&key, time::now() + CALL).await;
        }
        futures::future::join_all(racing).await;
        for node in &cluster.machines {
            side::clear_link(node, &own);
            if trouble == 3 {
                side::reset_connections(node, &own);
                side::unblock(node, &own);
            }
        }
        // Sometimes entries are left to expire by age.
        if watching.is_none() && (is_last || random.random_ratio(3, 4)) {
            watching = Some(watch(&observer));
        }
        let (mut open, begun) = (lookups.clone(), time::now());
        while !open.is_empty() {
            time::sleep(PAUSE).await;
            let said = futures::future::join_all(open.iter().map(|lookup| look(&observer, lookup))).await;
            let due: Vec<String> = judge.with_root(|root| open.iter().map(|lookup| truth(&cluster, root, lookup)).collect());
            let wrong: Vec<_> =
                open.into_iter().zip(said.into_iter().zip(due)).filter(|(_, (said, due))| said.as_ref() != Ok(due)).collect();
            if healed.get().is_some_and(|healed| time::now() >= begun.max(*healed) + AGREES_WITHIN) {
                let text =
                    |(lookup, (said, due))| format!("a client of the root group still looks up {lookup:?} as {said:?}, and it is {due}");
                return wrong.into_iter().map(|wrong| Violation::new("lookups-catch-up", text(wrong))).collect();
            }
            open = wrong.into_iter().map(|(lookup, _)| lookup).collect();
        }
        if is_last {
            break;
        }
        watching.get_or_insert_with(|| watch(&observer));
        for _ in 0..random.random_range(1..10) {
            time::sleep(if healed.get().is_some() { Duration::ZERO } else { PAUSE }).await;
        }
    }
    Vec::new()
}

/// More changes than a small ring keeps, in a drawn order. Their outcomes do not matter: the log tells them.
async fn change(operator: &Operator, client: &Client, key: &str, round: usize, random: &mut ChaCha12Rng) {
    let (first, deadline, is_even) = (random.random_range(0..4), time::now() + CALL, round.is_multiple_of(2));
    for step in first..first + 4 {
        match step % 4 {
            0 => _ = operator.rotate_identity(key, deadline).await,
            1 => _ = operator.set_identity_enabled(key, is_even, deadline).await,
            2 => {
                let status = if is_even { "Suspended" } else { "Enabled" };
                let body = format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>");
                let _ = client.call_whole(&Request::bucket("PUT", BUCKET).query("versioning", "").source(bytes::Bytes::from(body))).await;
            }
            _ => {
                let Ok(bucket) = operator.control().bucket(BUCKET, deadline).await else { continue };
                let part = AccessPart::Ownership(BucketAccess::default().ownership.filter(|_| is_even));
                let _ = operator.control().set_bucket_access(BUCKET, bucket.id, part, deadline).await;
            }
        }
    }
}

fn newest(root: &MemoryRows) -> Vec<Lookup> {
    let mut buckets = inspect::buckets(root);
    buckets.sort_by_key(|bucket| bucket.attempt);
    let buckets =
        buckets.into_iter().rev().take(NEWEST).flat_map(|bucket| [Lookup::Bucket(bucket.name.clone()), Lookup::View(bucket.name)]);
    buckets.chain(inspect::volumes(root).iter().rev().take(NEWEST).map(|volume| Lookup::Volume(volume.id))).collect()
}

/// Begin `future`, and leave it alone for a while, as a starved task would.
async fn held_up<F: Future>(future: F) -> F::Output {
    let mut future = std::pin::pin!(future);
    if let Some(output) = future.as_mut().now_or_never() {
        return output;
    }
    time::sleep(CALL / 2).await;
    future.await
}

async fn look_up(observer: control::Client, lookup: Lookup) -> Result<String, Error> {
    let deadline = time::now() + CALL;
    let said = match lookup {
        Lookup::Map => observer.map(deadline).await.map(|map| format!("{map:?}")),
        Lookup::Volume(volume) => observer.volume(volume, deadline).await.map(|volume| format!("{:?}", Some(volume))),
        Lookup::Bucket(name) => observer.bucket(&name, deadline).await.map(|bucket| format!("{:?}", Some(bucket))),
        Lookup::View(name) => {
            observer.bucket_view(&name, deadline).await.map(|view| format!("{:?}", (view.bucket, view.access, view.outdated)))
        }
        Lookup::Identity(key) => observer.identity(&key, deadline).await.map(|identity| format!("{identity:?}")),
        Lookup::Caller(key) => observer.caller(&key, deadline).await.map(|caller| caller.is_some().to_string()),
    };
    if matches!(said, Err(Error::NoSuchBucket | Error::NoSuchVolume)) { Ok("None".to_owned()) } else { said }
}

/// What [`look_up`] must return.
fn truth(cluster: &Cluster, root: &MemoryRows, lookup: &Lookup) -> String {
    let identity = |key: &str| inspect::identities(root).into_iter().find(|identity| identity.access_key == key);
    match lookup {
        Lookup::Map => {
            let Some(mut map) = inspect::live_map(root) else { return String::new() };
            for node in map.nodes.values_mut().filter(|node| node.address.is_none()) {
                node.address = cluster.bootstrap.map.node(node.id).map(|founder| founder.address.to_string());
            }
            format!("{:?}", map.for_shards())
        }
        Lookup::Volume(volume) => format!("{:?}", inspect::volume(root, *volume)),
        Lookup::Bucket(name) => format!("{:?}", inspect::bucket(root, name).filter(|bucket| bucket.state != BucketState::Creating)),
        Lookup::View(name) => match crate::root::ask(root, &Query::BucketAccess { name: name.clone() }) {
            Ok(Reply::BucketAccess(row)) => format!("{:?}", (row.0, row.1, false)),
            Ok(Reply::BucketWithReplication(mut row, _, replication)) => {
                row.1.replication = Some(*replication);
                format!("{:?}", (row.0, row.1, false))
            }
            _ => "None".to_owned(),
        },
        Lookup::Identity(key) => format!("{:?}", identity(key)),
        Lookup::Caller(key) => identity(key).is_some().to_string(),
    }
}
