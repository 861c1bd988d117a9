//! The drill of a whole store. A small cluster of its own goes through one trial that no run could pass: it loses objects, or it has so few
//! seats, so little memory or so little time that it must turn clients away.

pub mod caches;
mod clients;
pub mod costs;
pub mod flaky;
pub mod gateway;
pub mod leader;
mod listing;
mod losses;
pub mod moves;
mod older;
pub mod repair;
mod root;
mod secret;
mod shards;
mod spool;
pub mod steps;
mod tls;

use super::{Verdict, demand};
use crate::cluster::{Cluster, Outsider, Site};
use crate::first_buckets::create_buckets;
use crate::plan::{Knobs, Shape};
use jepsen_like::s3::{Client, Content, Error};
use protocol::Scheme;
use rand::Rng;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha12Rng;
use runtime::side::{self, Habits, Machine};
use runtime::time;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::time::Duration;

const BUCKET: &str = "drill";
const DATA: u8 = 4;
const PARITY: u8 = 2;
/// The longest wait for what must happen by itself.
const PATIENCE: Duration = Duration::from_secs(120);
const LOOK_EVERY: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Trial {
    ObjectsAreLost,
    TargetRefuses,
    SeatsRunOut,
    ReadersStall,
    TransfersCrowd,
    ReaderHalfCloses,
    ListingsAreCut,
    ListingsAreSlow,
    SpoolsFail,
    SecretDiffers,
    RootIsAway,
    NodeIsOlder,
    GatewayServesTls,
}

/// Each trial, and how often it is drawn.
const WEIGHTS: [(Trial, u32); 13] = [
    (Trial::ObjectsAreLost, 4),
    (Trial::TargetRefuses, 2),
    (Trial::SeatsRunOut, 1),
    (Trial::ReadersStall, 1),
    (Trial::TransfersCrowd, 2),
    (Trial::ReaderHalfCloses, 1),
    (Trial::ListingsAreCut, 1),
    (Trial::ListingsAreSlow, 1),
    (Trial::SpoolsFail, 2),
    (Trial::SecretDiffers, 1),
    (Trial::RootIsAway, 1),
    (Trial::NodeIsOlder, 1),
    (Trial::GatewayServesTls, 1),
];

struct Store {
    cluster: Cluster,
    random: ChaCha12Rng,
}

pub async fn run(seed: u64, mut random: ChaCha12Rng) -> Verdict {
    let (trial, _) = *WEIGHTS.choose_weighted(&mut random, |(_, weight)| *weight).expect("there are some");
    on_own_machine("store-drill", Outsider::StoreDrill, async move {
        let mut store = Store::start(trial, seed, random);
        let verdict = store.go_through(trial).await;
        store.end(trial, verdict)
    })
    .await
}

/// Runs the clients of a trial on a machine that ends with them.
async fn on_own_machine(name: &str, place: Outsider, trial: impl Future<Output = Verdict> + Send + 'static) -> Verdict {
    let machine = Machine::start(name, place.address(), Vec::new(), std::future::pending::<()>);
    let verdict = machine.spawn(trial).await;
    machine.kill();
    verdict
}

impl Store {
    fn start(trial: Trial, seed: u64, random: ChaCha12Rng) -> Store {
        let (zones, drives_per_node) = match trial {
            Trial::SeatsRunOut
            | Trial::ReadersStall
            | Trial::TransfersCrowd
            | Trial::ReaderHalfCloses
            | Trial::ListingsAreCut
            | Trial::ListingsAreSlow => (1, 6),
            Trial::TargetRefuses | Trial::NodeIsOlder => (3, 4),
            Trial::ObjectsAreLost | Trial::SpoolsFail | Trial::SecretDiffers | Trial::RootIsAway | Trial::GatewayServesTls => (3, 2),
        };
        let shape = Shape { zones, nodes_per_zone: 1, drives_per_node, scheme: Scheme::ReedSolomon { k: DATA, m: PARITY } };
        let drawn = Knobs::draw_all(seed, &shape);
        let knobs = Knobs {
            partitions: drawn.partitions.min(2),
            // A stalled sync would get a blob written twice.
            drives: Habits::default(),
            blob_bytes: shards::BLOB_BYTES,
            gateway_bytes_max: match trial {
                Trial::ReadersStall | Trial::TransfersCrowd => clients::MEMORY_BYTES,
                _ => protocol::limits::GATEWAY_BYTES_MAX,
            },
            connections_max: if trial == Trial::SeatsRunOut { clients::SEATS } else { drawn.connections_max },
            rebuild_after_ms: 2_000,
            scrub_within_ms: 8_000,
            collect_after_ms: 500,
            audit_after_ms: 20_000,
            ..drawn
        };
        match trial {
            Trial::ListingsAreCut => side::shrink_limits(["listing-work", "listing-time"].map(str::to_owned).into()),
            Trial::ListingsAreSlow => side::shrink_limits(["listing-work".to_owned()].into()),
            Trial::RootIsAway => side::shrink_limits(BTreeSet::new()),
            Trial::SpoolsFail => side::shrink_limits(["spool-file".to_owned()].into()),
            _ => {}
        }
        let cluster = Cluster::start_at(Site::Drill, seed, &shape, &knobs);
        if trial == Trial::NodeIsOlder {
            cluster.machines[older::OLDER].set_unknown_methods(&older::LATER_METHODS);
        }
        Store { cluster, random }
    }

    async fn go_through(&mut self, trial: Trial) -> Verdict {
        create_buckets(self.cluster.client(0), vec![BUCKET.to_owned()], time::now() + PATIENCE).await?;
        match trial {
            Trial::ObjectsAreLost => self.objects_are_lost().await,
            Trial::TargetRefuses => self.target_refuses().await,
            Trial::SeatsRunOut => self.seats_run_out().await,
            Trial::ReadersStall => self.readers_stall().await,
            Trial::TransfersCrowd => self.transfers_crowd().await,
            Trial::ListingsAreCut => self.listings_are_cut().await,
            Trial::ListingsAreSlow => self.listings_are_slow().await,
            Trial::ReaderHalfCloses => self.reader_half_closes().await,
            Trial::SpoolsFail => self.spools_fail().await,
            Trial::SecretDiffers => self.secret_differs().await,
            Trial::RootIsAway => self.root_is_away().await,
            Trial::NodeIsOlder => self.node_is_older().await,
            Trial::GatewayServesTls => self.gateway_serves_tls().await,
        }
    }

    /// Kills all nodes, and names the trial in its verdict.
    fn end(&self, trial: impl Debug, verdict: Verdict) -> Verdict {
        self.cluster.machines.iter().for_each(Machine::kill);
        verdict.map_err(|text| format!("{trial:?}: {text}"))
    }

    fn scheme(&self) -> Scheme {
        self.cluster.bootstrap.scheme
    }

    /// A client of a drawn gateway, with connections of its own.
    fn client(&mut self) -> Client {
        self.cluster.client(self.random.random_range(0..self.cluster.machines.len()))
    }

    /// Stores an object of `bytes` drawn bytes.
    async fn put(&mut self, key: &str, bytes: usize) -> Result<Content, String> {
        let (client, content) = (self.client(), Content::repeating(self.random.random(), bytes as u64));
        served(key, || client.put(BUCKET, key, content)).await.map(|_| content)
    }

    /// Demands that an object reads back whole.
    async fn reads_as(&mut self, key: &str, content: Content) -> Verdict {
        let client = self.client();
        let reply = served(key, || client.get_stream(BUCKET, key)).await?;
        reply.verify(content).await.map_err(|error| format!("{key} does not read back: {error}"))
    }

    /// Waits until the groups run the newest commands, which accounts, logs and encryption need.
    async fn await_level(&self) -> Verdict {
        self.cluster.operator().placement().require_level(time::now() + PATIENCE).await.map_err(|error| error.to_string())
    }
}

/// Repeats a request for as long as it may succeed later, as SDKs do.
async fn answered<T, F: Future<Output = Result<T, Error>>>(request: impl Fn() -> F) -> Result<T, Error> {
    let deadline = time::now() + PATIENCE;
    loop {
        match request().await {
            Err(Error::Unsent(_) | Error::Refused { status: 503, .. }) if time::now() < deadline => time::sleep(LOOK_EVERY).await,
            outcome => return outcome,
        }
    }
}

/// [`answered`], and with success.
async fn served<T, F: Future<Output = Result<T, Error>>>(what: &str, request: impl Fn() -> F) -> Result<T, String> {
    answered(request).await.map_err(|error| format!("{what} is not served: {error}"))
}

/// Waits until `lacks` names nothing.
async fn until(lacks: impl Fn() -> Result<Option<String>, String>) -> Verdict {
    let deadline = time::now() + PATIENCE;
    while let Some(what) = lacks()? {
        demand(time::now() < deadline, || format!("after {PATIENCE:?}, {what}"))?;
        time::sleep(LOOK_EVERY).await;
    }
    Ok(())
}
