//! Checks that gateways serve: an object is put and read back through each.

use crate::cluster::Cluster;
use futures::future::join_all;
use jepsen_like::plan::DriveAddress;
use jepsen_like::s3::{Client, Content, Error};
use jepsen_like::violation::Violation;
use protocol::limits::INLINE_BYTES_MAX;
use runtime::time;
use std::collections::BTreeSet;
use std::time::Duration;

/// Apart from the workloads' buckets, so that no listing shows these keys.
const BUCKET: &str = "fresh";
/// Between two tries.
const PAUSE: Duration = Duration::from_millis(250);

/// Wait until all gateways of a new cluster serve, and create `buckets`.
pub(crate) async fn at_start(cluster: &Cluster, buckets: &[String], within: Duration) -> Vec<Violation> {
    let text =
        |(node, reason)| format!("node {} of a cluster without faults does not serve within {} s: {reason}", node + 1, within.as_secs());
    failing(cluster, buckets, within)
        .await
        .into_iter()
        .map(|failed: (usize, String)| Violation::new("serves-at-start", text(failed)))
        .collect()
}

/// Wait until all gateways serve after `event`. A node may have ended only if all its drives are `damaged`.
pub(crate) async fn after(event: &str, cluster: &Cluster, damaged: &BTreeSet<DriveAddress>, within: Duration) -> Vec<Violation> {
    let mut found = Vec::new();
    for (node, reason) in failing(cluster, &[], within).await {
        if cluster.is_running(node) || cluster.setup.shape.drives_of(node).any(|place| !damaged.contains(&place)) {
            let text = format!("the gateway of node {} does not serve in time after {event}: {reason}", node + 1);
            found.push(Violation::new("serves-after-faults", text));
        }
    }
    found
}

/// The nodes that do not serve in time, each with its last failure.
async fn failing(cluster: &Cluster, buckets: &[String], within: Duration) -> Vec<(usize, String)> {
    let deadline = time::now() + within;
    let members = cluster.clients().into_iter().enumerate().filter(|(node, _)| cluster.node_id(*node).is_some());
    let tries = members.map(|(node, client)| async move {
        loop {
            let error = put_and_get(node, &client, buckets).await.err()?;
            if !cluster.is_running(node) {
                return Some((node, "it has ended; see its log".to_owned()));
            }
            if time::now() >= deadline {
                return Some((node, error.to_string()));
            }
            time::sleep(PAUSE).await;
        }
    });
    join_all(tries).await.into_iter().flatten().collect()
}

async fn put_and_get(node: usize, client: &Client, buckets: &[String]) -> Result<(), Error> {
    for bucket in buckets.iter().map(String::as_str).chain([BUCKET]) {
        match client.create_bucket(bucket).await {
            Err(error) if error.code() != Some("BucketAlreadyOwnedByYou") => return Err(error),
            _ => {}
        }
    }
    // Too large to lie inline, so that volumes take part.
    let (key, content) = (format!("gateway-{node}"), Content::new(node as u64, INLINE_BYTES_MAX as u64 * 4));
    client.put(BUCKET, &key, content).await?;
    client.get_stream(BUCKET, &key).await?.verify(content).await
}
