//! A slow reader: it stops in the middle of an object, which is then deleted. The root leader must know how old the read is, although a
//! newer one began at the same gateway, and the read must end with all its bytes.

use super::{BUCKET, LOOK, STEP};
use crate::cluster::Cluster;
use crate::plan::Plan;
use crate::violation::Violation;
use jepsen_like::s3::{Client, Content, Error};
use runtime::side::Machine;
use runtime::time::{now, since, sleep};
use std::sync::Arc;
use std::time::Duration;

const KEY: &str = "read-slowly";
/// With larger blobs the object would be dear. With less memory the gateway may end a slow transfer.
const BLOB_BYTES_MAX: usize = 256 << 10;
const GATEWAY_BYTES_MIN: usize = 4 << 20;
/// Much more than gateway, connection and client hold of a body that is not read.
const OBJECT_BYTES: u64 = 2 << 20;
/// Between the starts of the two reads.
const APART: Duration = Duration::from_secs(5);
/// Every node has reported its reads by then.
const REPORTED: Duration = Duration::from_secs(3);
/// How much younger the leader may take a read to be: a report is on its way for a while.
const SLACK: Duration = Duration::from_secs(3);
/// Long enough for a collector that does not wait for reads.
const GRACE: Duration = Duration::from_secs(2);

/// Create the bucket of this phase.
pub(super) async fn create_bucket(client: Client) -> Result<(), String> {
    // The reply to an earlier try may have been lost.
    let is_owned = |error: Error| if error.code() == Some("BucketAlreadyOwnedByYou") { Ok(()) } else { Err(error) };
    again("the creation of a bucket", || async { client.create_bucket(BUCKET).await.or_else(is_owned) }).await
}

/// Write the object, where the knobs let it be read slowly.
pub(super) async fn write(cluster: &Cluster, machine: &Machine, gateway: usize, plan: &Plan) -> Option<Content> {
    if plan.knobs.blob_bytes > BLOB_BYTES_MAX || plan.knobs.gateway_bytes_max < GATEWAY_BYTES_MIN {
        return None;
    }
    let (client, content) = (cluster.client(gateway), Content::repeating(plan.seed, OBJECT_BYTES));
    machine.spawn(async move { client.put(BUCKET, KEY, content).await.ok().map(|_| content) }).await
}

pub(super) async fn read_slowly(cluster: &Arc<Cluster>, machine: &Machine, gateway: usize, object: Option<Content>) -> Vec<Violation> {
    let Some(content) = object else { return Vec::new() };
    let cluster = cluster.clone();
    let found = machine.spawn(async move { read(&cluster, gateway, content).await }).await;
    found.err().map(|text| Violation::new("read-outlasts-deletion", text)).into_iter().collect()
}

async fn read(cluster: &Cluster, gateway: usize, content: Content) -> Result<(), String> {
    let (client, operator) = (cluster.client(gateway), cluster.following_operator());
    let oldest = again("the first read", || client.get_stream(BUCKET, KEY)).await?;
    let begun = now();
    sleep(APART).await;
    let newer = again("the second read", || client.get_stream(BUCKET, KEY)).await?;
    again("the deletion", || client.delete(BUCKET, KEY)).await?;
    sleep(REPORTED).await;
    // A new leader knows nothing at first. The check of the queues judges one that never does.
    while since(begun) < STEP {
        let age = since(begun);
        if let Ok(Some(said)) = operator.control().reading(now() + STEP).await {
            if said + SLACK < age {
                return Err(format!("a read began {age:?} ago, and the root leader knows of none older than {said:?}"));
            }
            break;
        }
        sleep(LOOK).await;
    }
    drop(newer);
    sleep(GRACE).await;
    oldest.verify(content).await.map_err(|error| format!("a read that began before its object was deleted fails: {error}"))
}

/// Repeat a request while the cluster starts.
async fn again<T, F: Future<Output = Result<T, Error>>>(what: &str, request: impl Fn() -> F) -> Result<T, String> {
    let deadline = now() + STEP;
    loop {
        match request().await {
            Ok(reply) => return Ok(reply),
            Err(error) if now() >= deadline => return Err(format!("{what} fails: {error}")),
            Err(_) => sleep(LOOK / 2).await,
        }
    }
}
