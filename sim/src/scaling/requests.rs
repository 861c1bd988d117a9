//! [`Load`]: every gateway has the same number of clients. They write objects of one blob without a pause, and then read drawn ones.

use super::hardware::{BLOB_BYTES, Hardware, Measurement, Stopwatch};
use crate::cluster::Cluster;
use clap::{Args, value_parser};
use futures::future::{join, try_join_all};
use jepsen_like::s3::{Client, Content, Error};
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::side::stream_for;
use runtime::time;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// Just too large for the gateway to group them as small blobs, since they stand for whole ones.
const OBJECT_BYTES: u64 = BLOB_BYTES as u64 + 64;
/// Between two writes at a gateway during the warm-up.
const WARM_UP_PAUSE: Duration = Duration::from_secs(2);
/// Queues fill for so long before a measurement begins.
const RAMP: Duration = Duration::from_secs(2);

#[derive(Args, Clone, Copy)]
pub struct Load {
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

#[derive(Clone, Copy)]
enum Verb {
    Put,
    Get,
}

/// What the clients share. Objects are numbered, and go to the buckets in turn.
struct Objects {
    buckets: Vec<String>,
    state: Mutex<State>,
}

struct State {
    random: ChaCha12Rng,
    last: u64,
    stored: Vec<u64>,
    served: u64,
    failed: u64,
}

impl Load {
    /// The throughput of PUT and of GET. Fails if a read returns wrong bytes or misses its object.
    pub async fn measure(self, seed: u64, hardware: Hardware, nodes: usize) -> Result<Vec<Measurement>, String> {
        let buckets: Vec<String> = (0..nodes).map(|number| format!("bucket-{number}")).collect();
        let cluster = hardware.start(seed, nodes, buckets.clone()).await?;
        let state = State { random: stream_for(seed, "reads", 0, 0), last: 0, stored: Vec::new(), served: 0, failed: 0 };
        let objects = Objects { buckets, state: Mutex::new(state) };
        let clients: Vec<Client> = (0..nodes).map(|index| cluster.client(index)).collect();
        let (begun, apart) = (time::now(), WARM_UP_PAUSE / nodes as u32);
        for turn in 0..(Duration::from_secs(self.warm_up).as_nanos() / apart.as_nanos()) as u32 {
            time::sleep_until(begun + apart * turn).await;
            objects.request(&clients[turn as usize % nodes], Verb::Put).await?;
        }
        objects.state().stored.clear();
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

impl Objects {
    async fn request(&self, client: &Client, verb: Verb) -> Result<(), String> {
        let number = self.choose(verb).ok_or("no PUT succeeded; try faster hardware or fewer --clients")?;
        let (bucket, key) = (&self.buckets[number as usize % self.buckets.len()], number.to_string());
        let content = Content::repeating(number, OBJECT_BYTES);
        let outcome = match verb {
            Verb::Put => client.put(bucket, &key, content).await.map(|_| self.state().stored.push(number)),
            Verb::Get => async { client.get_stream(bucket, &key).await?.verify(content).await }.await,
        };
        match outcome {
            Ok(()) => self.state().served += 1,
            Err(Error::Unsent(_) | Error::Unknown(_) | Error::Refused { status: 500.., .. }) => self.state().failed += 1,
            Err(error) => return Err(format!("{bucket}/{key}: {error}")),
        }
        Ok(())
    }

    fn choose(&self, verb: Verb) -> Option<u64> {
        let State { random, last, stored, .. } = &mut *self.state();
        match verb {
            Verb::Put => {
                *last += 1;
                Some(*last)
            }
            Verb::Get => stored.choose(random).copied(),
        }
    }

    /// The requests that were served and that failed since the last call.
    fn take_counts(&self) -> (u64, u64) {
        let State { served, failed, .. } = &mut *self.state();
        (std::mem::take(served), std::mem::take(failed))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }
}
