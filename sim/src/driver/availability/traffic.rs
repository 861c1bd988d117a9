//! [`Traffic`]: requests through a load balancer. Half write new objects, half read acknowledged ones.
//!
//! Always holds: requests begin at a fixed rate, whatever became of earlier ones. So an outage cannot hide by slowing the clients.
//! The balancer knows only what its health checks tell it, and repeats nothing.

use crate::cluster::Cluster;
use jepsen_like::s3::{Auth, Client, Content, Error, Request};
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::side::stream_for;
use runtime::task::{self, Task};
use runtime::time::{self, Instant};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

pub(super) const BUCKET: &str = "traffic";
/// One size is stored inline, the other in a blob.
const OBJECT_BYTES: [u64; 2] = [1 << 10, 32 << 10];
const ATTEMPTS: u32 = 3;
/// An attempt fails unless its whole answer has come by then.
const ATTEMPT_MAX: Duration = Duration::from_secs(10);
/// The longest pause before the second attempt. It is drawn, and doubles.
const BACKOFF: Duration = Duration::from_secs(1);
const SLOW: Duration = Duration::from_secs(1);
/// The interval of health checks, and their timeout.
const CHECK: Duration = Duration::from_secs(2);
/// Failed checks in a row that take a gateway out. One good check brings it back.
const FAILED_CHECKS_MAX: u32 = 2;

pub(super) struct Traffic {
    balancer: Arc<Balancer>,
    sending: Task<()>,
    _checks: Vec<Task<()>>,
}

struct Balancer {
    cluster: Arc<Cluster>,
    state: Mutex<State>,
}

struct State {
    random: ChaCha12Rng,
    /// By node; `None` while it is taken out.
    gateways: Vec<Option<Client>>,
    stored: Vec<u64>,
    requests: Vec<(Instant, Task<Result<RequestCounts, String>>)>,
}

/// What became of some requests.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct RequestCounts {
    pub requests: u64,
    /// At the first attempt, and at all attempts.
    pub failed: [u64; 2],
    slow: u64,
    slowest: Duration,
}

impl Traffic {
    /// Begins to send `rate` requests a second.
    pub(super) fn start(cluster: &Arc<Cluster>, seed: u64, rate: u32) -> Traffic {
        let (nodes, random) = (cluster.machines.len(), stream_for(seed, "traffic", 0, 0));
        let state = State { random, gateways: vec![None; nodes], stored: Vec::new(), requests: Vec::new() };
        let balancer = Arc::new(Balancer { cluster: cluster.clone(), state: Mutex::new(state) });
        let _checks = (0..nodes).map(|node| task::spawn(balancer.clone().check(node))).collect();
        Traffic { sending: task::spawn(balancer.clone().send(rate)), balancer, _checks }
    }

    /// Lets all requests end, and counts those that began in each period. Fails if a read returned wrong bytes or missed its object.
    pub(super) async fn count(self, periods: [Range<Instant>; 2]) -> Result<[RequestCounts; 2], String> {
        drop(self.sending);
        let requests = std::mem::take(&mut self.balancer.state().requests);
        let mut counts = [RequestCounts::default(); 2];
        for (begun, request) in requests {
            let one = request.await?;
            counts.iter_mut().zip(&periods).filter(|(_, period)| period.contains(&begun)).for_each(|(counts, _)| counts.add(one));
        }
        Ok(counts)
    }
}

impl Balancer {
    async fn check(self: Arc<Self>, node: usize) {
        let (request, mut failed) = (Request::new("GET", "/health/ready").auth(Auth::Anonymous).timeout(CHECK), 0);
        loop {
            let (next, client) = (time::now() + CHECK, self.cluster.client(node));
            failed = if client.call_whole(&request).await.is_ok() { 0 } else { failed + 1 };
            match failed {
                0 => _ = self.state().gateways[node].get_or_insert(client),
                FAILED_CHECKS_MAX => self.state().gateways[node] = None,
                _ => {}
            }
            time::sleep_until(next).await;
        }
    }

    async fn send(self: Arc<Self>, rate: u32) {
        let begun = time::now();
        for number in 0..=u64::MAX {
            time::sleep_until(begun + Duration::from_secs(number) / rate).await;
            let request = task::spawn(self.clone().request(number));
            self.state().requests.push((time::now(), request));
        }
    }

    async fn request(self: Arc<Self>, number: u64) -> Result<RequestCounts, String> {
        let read = {
            let State { random, stored, .. } = &mut *self.state();
            stored.choose(random).copied().filter(|_| number % 4 < 2)
        };
        let (object, is_read, begun, mut failures) = (read.unwrap_or(number), read.is_some(), time::now(), 0);
        while failures < ATTEMPTS {
            if failures > 0 {
                let pause = (BACKOFF * (1 << (failures - 1))).mul_f64(self.state().random.random());
                time::sleep(pause).await;
            }
            let outcome = time::timeout(ATTEMPT_MAX, self.attempt(object, is_read)).await;
            match outcome.unwrap_or_else(|_| Err(Error::Unknown("timed out".to_owned()))) {
                Ok(()) => break,
                Err(error @ (Error::Unsent(_) | Error::Unknown(_) | Error::Refused { status: 500.., .. })) => {
                    failures += 1;
                    tracing::info!(number, is_read, failures, %error, "an attempt failed");
                }
                Err(error) => return Err(format!("object {object}: {error}")),
            }
        }
        let (took, failed) = (time::since(begun), [failures > 0, failures == ATTEMPTS].map(u64::from));
        Ok(RequestCounts { requests: 1, failed, slow: u64::from(took > SLOW), slowest: took })
    }

    async fn attempt(&self, object: u64, is_read: bool) -> Result<(), Error> {
        let client = self.choose().ok_or_else(|| Error::Unsent("no gateway is ready".to_owned()))?;
        let (key, content) = (object.to_string(), Content::repeating(object, OBJECT_BYTES[object as usize % OBJECT_BYTES.len()]));
        if is_read {
            return client.get_stream(BUCKET, &key).await?.verify(content).await;
        }
        client.put(BUCKET, &key, content).await.map(|_| self.state().stored.push(object))
    }

    fn choose(&self) -> Option<Client> {
        let State { random, gateways, .. } = &mut *self.state();
        gateways.iter().flatten().collect::<Vec<_>>().choose(random).copied().cloned()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }
}

impl RequestCounts {
    pub(super) fn add(&mut self, other: RequestCounts) {
        self.requests += other.requests;
        self.failed = [0, 1].map(|way| self.failed[way] + other.failed[way]);
        self.slow += other.slow;
        self.slowest = self.slowest.max(other.slowest);
    }
}

/// As cells of the table.
impl std::fmt::Display for RequestCounts {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let percent = |count: u64| 100.0 * count as f64 / self.requests as f64;
        let [first, retried] = self.failed.map(|failed| percent(self.requests - failed));
        let (slow, slowest) = (percent(self.slow), self.slowest.as_secs_f64());
        write!(formatter, "{} | {first:.2} % | {retried:.2} % | {slow:.1} % | {slowest:.1} s", self.requests)
    }
}
