//! The drills of a whole cluster, and [`Store`]: the small cluster that a drill founds for itself.

pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod bad_block;
pub(crate) mod clock;
pub(crate) mod copy;
pub(crate) mod costs;
pub(crate) mod disaster;
pub(crate) mod flaky;
pub(crate) mod frozen;
pub(crate) mod full_disk;
pub(crate) mod garbage_holds;
pub(crate) mod handover;
pub(crate) mod hidden_quota;
mod hung_drive;
pub(crate) mod load;
pub(crate) mod minio_admin;
pub(crate) mod minio_files;
pub(crate) mod mirror;
pub(crate) mod moves;
pub(crate) mod no_space;
pub(crate) mod pinned;
pub(crate) mod rise;
pub(crate) mod rollback;
pub(crate) mod settings;
pub(crate) mod shapes;
mod shards;
pub(crate) mod small_life;
pub(crate) mod snapshots;
pub(crate) mod steps;
pub(crate) mod store;
pub(crate) mod tables;
pub(crate) mod transit;
pub(crate) mod unwritable;

pub(crate) use crate_drills::{end_machines, on_own_machine};

use super::{Verdict, demand};
use jepsen_like::deadline::ProgressDeadline;
use jepsen_like::s3::{Client, Content, Error};
use protocol::Scheme;
use rand::RngExt;
use rand_chacha::ChaCha12Rng;
use runtime::time;
use sim::cluster::Cluster;
use sim::nemesis::transient::{FaultWatch, TransientFaults};
use std::fmt::{Debug, Display};
use std::time::Duration;

pub(crate) const BUCKET: &str = "drill";
pub(crate) const DATA: u8 = 4;
pub(crate) const PARITY: u8 = 2;
/// The longest wait for what must happen by itself.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);
const LOOK_EVERY: Duration = Duration::from_millis(500);

pub(crate) struct Store {
    pub cluster: Cluster,
    pub random: ChaCha12Rng,
}

impl Store {
    /// Judges the counters of all nodes, kills the nodes, and names the trial in its verdict.
    pub(crate) async fn end(&self, trial: impl Debug, verdict: Verdict) -> Verdict {
        end_machines(&self.cluster.machines, verdict).await.map_err(|text| format!("{trial:?}: {text}"))
    }

    pub(crate) fn scheme(&self) -> Scheme {
        self.cluster.bootstrap.scheme
    }

    /// The transient faults that the seed has drawn, for one command or one disaster.
    pub(crate) fn faults(&self) -> TransientFaults {
        TransientFaults::drawn(&self.cluster)
    }

    /// Runs an operator's command under [`Store::faults`]. It may fail only while they last, so a failure that is returned is its own.
    pub(crate) async fn command<T, E, F: Future<Output = Result<T, E>>>(&self, run: impl Fn() -> F) -> Result<T, E> {
        self.faults().command(run).await
    }

    /// The same for a command that is [repeated](backup::repeated) until it succeeds, such as one for nodes that are still starting.
    pub(crate) async fn insist<T, E: Display, F: Future<Output = Result<T, E>>>(
        &self,
        what: &str,
        run: impl Fn() -> F,
    ) -> Result<T, String> {
        let faults = self.faults();
        backup::repeated(what, || faults.command(&run)).await
    }

    /// A client of a drawn gateway, with connections of its own.
    fn client(&mut self) -> Client {
        self.cluster.client(self.random.random_range(0..self.cluster.machines.len()))
    }

    /// Stores an object of `bytes` drawn bytes.
    pub(crate) async fn put(&mut self, key: &str, bytes: usize) -> Result<Content, String> {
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
    pub(crate) async fn await_level(&self) -> Verdict {
        self.cluster
            .operator()
            .control()
            .require_level_of(control::level::LEVEL, time::now() + PATIENCE)
            .await
            .map_err(|error| error.to_string())
    }
}

/// Repeats a request for as long as it may succeed later, as SDKs do. Only transient faults excuse another error of the server, or silence.
async fn answered<T, F: Future<Output = Result<T, Error>>>(request: impl Fn() -> F) -> Result<T, Error> {
    let mut deadline = time::now() + PATIENCE;
    loop {
        let watch = FaultWatch::begin();
        match request().await {
            Err(Error::Unsent(_) | Error::Unknown(_) | Error::Refused { status: 500.., .. }) if watch.has_met_faults() => {
                deadline = time::now() + PATIENCE;
                time::sleep(LOOK_EVERY).await;
            }
            Err(Error::Unsent(_) | Error::Refused { status: 503, .. }) if time::now() < deadline => time::sleep(LOOK_EVERY).await,
            outcome => return outcome,
        }
    }
}

/// [`answered`], and with success.
pub(crate) async fn served<T, F: Future<Output = Result<T, Error>>>(what: &str, request: impl Fn() -> F) -> Result<T, String> {
    answered(request).await.map_err(|error| format!("{what} is not served: {error}"))
}

/// Waits until `lacks` names nothing.
pub(crate) async fn until(lacks: impl Fn() -> Result<Option<String>, String>) -> Verdict {
    until_within(PATIENCE, lacks).await
}

/// [`until`], for work that the product may put off for longer than [`PATIENCE`].
async fn until_within(limit: Duration, lacks: impl Fn() -> Result<Option<String>, String>) -> Verdict {
    let deadline = time::now() + limit;
    while let Some(what) = lacks()? {
        demand(time::now() < deadline, || format!("after {limit:?}, {what}"))?;
        time::sleep(LOOK_EVERY).await;
    }
    Ok(())
}

/// Waits for space, repair or a drain, until `left` lists no more work. It waits beyond [`PATIENCE`] while that list shrinks.
pub(crate) async fn until_done(left: impl Fn() -> Result<Vec<String>, String>) -> Verdict {
    let mut deadline = ProgressDeadline::new(time::now() + PATIENCE);
    loop {
        let left = left()?;
        let Some(example) = left.first() else { return Ok(()) };
        if deadline.has_passed_with(left.len(), time::now()) {
            return Err(format!("{example}, and {deadline} ({} left)", left.len()));
        }
        time::sleep(LOOK_EVERY).await;
    }
}
