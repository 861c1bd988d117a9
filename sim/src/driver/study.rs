//! What the commands that measure share: a process for each trial, and a cluster that serves.

use crate::cluster::{Cluster, Outsider, Site};
use crate::driver::heap;
use crate::first_buckets::create_buckets;
use crate::plan::{Knobs, Shape};
use crate::run::START_MAX;
use crate::{judge, log};
use clap::Args;
use runtime::side::{self, Machine};
use runtime::time;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::process::{Command, ExitCode, Stdio};
use std::sync::Arc;
use std::time::Duration;

/// Simulated time after which a trial is taken to hang.
const TIME_MAX: Duration = Duration::from_hours(24);

/// The options of every study.
#[derive(Args, Clone)]
pub(super) struct Study {
    /// Log of all nodes to stderr, as of `run`
    #[arg(long, value_name = "FILTER")]
    log: Option<String>,
    /// Run this one trial, given as JSON, and print its result as JSON
    #[arg(long, hide = true)]
    trial: Option<String>,
}

impl Study {
    /// The trial for which [`in_own_process`] has started this process, if it has.
    pub(super) fn trial<T: DeserializeOwned>(&self) -> Result<Option<T>, String> {
        self.trial.as_deref().map(serde_json::from_str).transpose().map_err(text)
    }

    /// Runs `trial` on the clients' machine of a new simulation, and prints its result. A panic in any node is an error.
    pub(super) fn simulate<R: Serialize + Send + 'static>(
        &self,
        seed: u64,
        trial: impl Future<Output = Result<R, String>> + Send + 'static,
    ) -> Result<ExitCode, String> {
        log::start(self.log.as_deref())?;
        judge::watch_panics();
        let latency = Duration::from_micros(200)..Duration::from_millis(1);
        let result = side::run(side::Settings { seed, latency, time_max: TIME_MAX }, move || async move {
            heap::begin();
            Machine::start("clients", Outsider::Clients.address(), Vec::new(), std::future::pending::<()>).spawn(trial).await
        });
        if let Some(panic) = judge::take_panics().first() {
            return Err(panic.to_string());
        }
        println!("{}", serde_json::to_string(&result?).map_err(text)?);
        Ok(ExitCode::SUCCESS)
    }
}

/// Repeats this command line for one trial, and returns its result.
pub(super) fn in_own_process<R: DeserializeOwned>(trial: &impl Serialize) -> Result<R, String> {
    let trial = serde_json::to_string(trial).map_err(text)?;
    let mut command = Command::new("/proc/self/exe");
    let output = command.args(std::env::args_os().skip(1)).args(["--trial", &trial]).stderr(Stdio::inherit()).output().map_err(text)?;
    let result = String::from_utf8_lossy(&output.stdout).lines().last().and_then(|line| serde_json::from_str(line).ok());
    result.ok_or_else(|| format!("the trial {trial} failed with {}", output.status))
}

/// Starts a cluster, and waits until it has `buckets` and the highest level.
pub(super) async fn start_cluster(seed: u64, shape: &Shape, knobs: &Knobs, buckets: Vec<String>) -> Result<Arc<Cluster>, String> {
    let (cluster, deadline) = (Cluster::start_at(Site::Run, seed, shape, knobs), time::now() + START_MAX);
    create_buckets(cluster.client(0), buckets, deadline).await?;
    cluster.operator().control().require_level_of(control::level::LEVEL, deadline).await.map_err(text)?;
    Ok(Arc::new(cluster))
}

/// An error as the message with which a study ends.
pub(super) fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}
