//! Large PUTs and then cold GETs through one gateway, with one request under way for each disk.

use super::{BUCKET, WARM_UP_BUCKET, WideNodes, start};
use crate::cluster::Cluster;
use crate::driver::scaling::hardware::{Measurement, Stopwatch};
use crate::driver::scaling::objects::{Objects, Verb};
use futures::TryStreamExt;
use futures::stream::FuturesUnordered;
use jepsen_like::s3::Client;
use protocol::limits::BLOB_BYTES;
use runtime::time;
use std::time::Duration;

const SERVERS: u8 = 1;
const GBIT: u64 = 100;
/// A gateway opens further volumes for blobs of this size as it does for whole ones, and they are cheap to simulate.
const WARM_UP_BYTES: u64 = 256 << 10;
/// PUTs of the warm-up for each measured one.
const WARM_UP_FACTOR: usize = 8;
/// A new store keeps to four volumes until its root leader has read the stored map, which it does every two seconds.
const MAP_WAIT: Duration = Duration::from_secs(5);

impl WideNodes {
    /// The throughput of PUT and of GET, with so many `disks` in each node. Fails if a read returns wrong bytes or misses its object.
    pub(crate) async fn measure_requests(self, seed: u64, disks: usize) -> Result<Vec<Measurement>, String> {
        let shape = self.shape(SERVERS, disks);
        let cluster = start(seed, shape, 0).await?;
        time::sleep(MAP_WAIT).await;
        let clients: Vec<Client> = (0..shape.nodes() * disks).map(|_| cluster.client(0)).collect();
        let measured = usize::from(self.rounds) * clients.len();
        self.slow_down(&cluster, GBIT);
        let warm_up = Objects::new(seed, vec![WARM_UP_BUCKET.to_owned()], WARM_UP_BYTES);
        saturate(&cluster, &clients, &warm_up, Verb::Put, WARM_UP_FACTOR * measured).await?;

        let objects = Objects::new(seed, vec![BUCKET.to_owned()], BLOB_BYTES as u64);
        let put = saturate(&cluster, &clients, &objects, Verb::Put, measured + 2 * clients.len()).await?;
        // Empties the caches.
        self.slow_down(&cluster, GBIT);
        let get = saturate(&cluster, &clients, &objects, Verb::GetOnce, objects.stored_count()).await?;
        Ok(vec![put, get])
    }
}

/// Sends `count` requests, as many at once as there are `clients`. The first and the last round to end count only if they fail,
/// because the queues fill and drain meanwhile.
async fn saturate(cluster: &Cluster, clients: &[Client], objects: &Objects, verb: Verb, count: usize) -> Result<Measurement, String> {
    let mut running = FuturesUnordered::new();
    let mut stopwatch = Stopwatch::start(cluster);
    let mut failed_early = 0;
    for number in 0..count {
        if number >= clients.len() {
            running.try_next().await?;
        }
        if number + 1 == 2 * clients.len() {
            failed_early = objects.take_counts().1;
            stopwatch = Stopwatch::start(cluster);
        }
        running.push(objects.request(&clients[number % clients.len()], verb));
    }
    let (served, failed) = objects.take_counts();
    let mut measurement = stopwatch.stop(if matches!(verb, Verb::Put) { "PUT" } else { "GET" }, served * objects.object_bytes, failed);
    while running.try_next().await?.is_some() {}
    measurement.failed += failed_early + objects.take_counts().1;
    Ok(measurement)
}
