//! [`Load`]: every gateway has the same number of clients. They write objects of one blob without a pause, and then read drawn ones.

use super::hardware::{BLOB_BYTES, Hardware, Measurement, Stopwatch};
use super::objects::{Objects, Verb};
use crate::cluster::Cluster;
use clap::{Args, value_parser};
use futures::future::{join, try_join_all};
use jepsen_like::s3::Client;
use runtime::time;
use std::time::Duration;

/// Just too large for the gateway to group them as small blobs, since they stand for whole ones.
const OBJECT_BYTES: u64 = BLOB_BYTES as u64 + 64;
/// Between two writes at a gateway during the warm-up.
const WARM_UP_PAUSE: Duration = Duration::from_secs(2);
/// Queues fill for so long before a measurement begins.
const RAMP: Duration = Duration::from_secs(2);

#[derive(Args, Clone, Copy)]
pub(super) struct Load {
    /// Requests at once at each gateway
    #[arg(long, value_name = "N", default_value_t = 6, value_parser = value_parser!(u64).range(1..=64))]
    pub clients: u64,
    /// Simulated seconds for which PUTs are measured, and then GETs
    #[arg(long, value_name = "SECONDS", default_value_t = 6, value_parser = value_parser!(u64).range(1..=600))]
    seconds: u64,
    /// Simulated seconds of few writes before that, in which the new cluster opens its volumes
    #[arg(long, value_name = "SECONDS", default_value_t = 40, value_parser = value_parser!(u64).range(..=600))]
    warm_up: u64,
}

impl Load {
    /// The throughput of PUT and of GET. Fails if a read returns wrong bytes or misses its object.
    pub(super) async fn measure(self, seed: u64, hardware: Hardware, nodes: usize) -> Result<Vec<Measurement>, String> {
        let buckets: Vec<String> = (0..nodes).map(|number| format!("bucket-{number}")).collect();
        let cluster = hardware.start(seed, nodes, buckets.clone()).await?;
        let objects = Objects::new(seed, buckets, OBJECT_BYTES);
        let clients: Vec<Client> = (0..nodes).map(|index| cluster.client(index)).collect();
        let (begun, apart) = (time::now(), WARM_UP_PAUSE / nodes as u32);
        for turn in 0..(Duration::from_secs(self.warm_up).as_nanos() / apart.as_nanos()) as u32 {
            time::sleep_until(begun + apart * turn).await;
            objects.request(&clients[turn as usize % nodes], Verb::Put).await?;
        }
        objects.forget();
        hardware.throttle(&cluster);
        let put = self.saturate(&cluster, &clients, &objects, Verb::Put).await?;
        Ok(vec![put, self.saturate(&cluster, &clients, &objects, Verb::Get).await?])
    }

    /// Counts the requests that end within the measured time.
    async fn saturate(self, cluster: &Cluster, clients: &[Client], objects: &Objects, verb: Verb) -> Result<Measurement, String> {
        let until = time::now() + RAMP + Duration::from_secs(self.seconds);
        let work = |number: usize| async move {
            while time::now() < until {
                objects.request(&clients[number % clients.len()], verb).await?;
            }
            Ok::<(), String>(())
        };
        let measuring = async {
            time::sleep(RAMP).await;
            objects.take_counts();
            let stopwatch = Stopwatch::start(cluster);
            time::sleep_until(until).await;
            let (served, failed) = objects.take_counts();
            stopwatch.stop(if matches!(verb, Verb::Put) { "PUT" } else { "GET" }, served * OBJECT_BYTES, failed)
        };
        let (worked, measurement) = join(try_join_all((0..clients.len() * self.clients as usize).map(work)), measuring).await;
        worked.map(|_| measurement)
    }
}
