//! `cargo ci chaos soak`: three nodes under a steady load for an hour, with one slow drive. The data that lives stays the same size, so
//! whatever keeps growing is a leak.

mod client;
mod levels;

use crate::cluster::{Cluster, Founder, Setup};
use crate::drives::{Condition, CutEffect};
use crate::error::{Result, at};
use crate::knobs::Knobs;
use crate::run::{GRACE, nodes, service};
use crate::{isolation, scenarios};
use client::{Latencies, SoakClient};
use futures::future::{join_all, try_join_all};
use jepsen_like::plan::{DriveAddress, Shape};
use jepsen_like::violation::Violation;
use levels::Sample;
use runtime::{task, time};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

const CLIENTS: usize = 6;
const SAMPLE_EVERY: Duration = Duration::from_secs(30);
/// In a shorter soak, caches and logs are still filling up.
const LEVELS_FROM_MINUTES: u64 = 30;
/// A sync then takes 20 ms.
const SLOW: Condition = Condition::Slow { factor: 50 };

/// Run three nodes under overwrites, versions and expiry, with a slow drive: memory, open files, space and p99 must level off
#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// How long clients work. Below 30 minutes, only their data is judged
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    minutes: u64,
    /// Draws the sizes and bytes of objects
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The keepstone to test. Default: the test build of this checkout
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// Exit with 0 if this machine cannot make the run, and say what it lacks
    #[arg(long)]
    or_skip: bool,
}

pub(crate) fn run(arguments: &Arguments) -> Result<ExitCode> {
    if isolation::is_skipped(arguments.or_skip)? {
        return Ok(ExitCode::SUCCESS);
    }
    let isolation = isolation::enter()?;
    runtime::process::raise_open_files()?;
    let binary = arguments.binary.clone().unwrap_or(std::env::current_exe()?.with_file_name("keepstone"));
    let logs = scenarios::root().join(format!("target/chaos/soak-{}-{:08x}", arguments.seed, runtime::entropy::u64() >> 32));
    std::fs::create_dir_all(&logs).map_err(at(&logs))?;
    println!("a soak of {} minutes; the logs are in {}", arguments.minutes, logs.display());
    let mut cluster = Cluster::bootstrap(Setup {
        binary: binary.canonicalize().map_err(at(&binary))?,
        scratch: isolation.scratch().join("soak"),
        logs,
        log_filter: "info".to_owned(),
        shape: Shape { zones: 3, nodes_per_zone: 1, drives_per_node: 2, scheme: "rs(4,2)".parse().expect("a scheme") },
        founders: (0..3).map(|node| Founder { node, drives: 2, rack: None }).collect(),
        knobs: Knobs::default(),
        seed: arguments.seed,
    })?;
    cluster.node_options = &["--lifecycle-every", "20"];
    let mut found = runtime::process::block_on(soak(&cluster, arguments))?;
    found.extend(nodes::crashes(&cluster, &[])?);
    found.iter().for_each(|violation| println!("VIOLATION: {violation}"));
    println!("test result: {}", if found.is_empty() { "ok. 1 passed; 0 failed" } else { "FAILED. 0 passed; 1 failed" });
    Ok(if found.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Clients are tasks on the executor's threads. This stays on the calling thread, so it may block.
async fn soak(cluster: &Cluster, arguments: &Arguments) -> Result<Vec<Violation>> {
    cluster.nodes().try_for_each(|node| cluster.start(node))?;
    let mut found = service::at_start(cluster, &client::BUCKETS.map(str::to_owned), GRACE).await;
    let (gateways, latencies) = (cluster.clients(), Latencies::default());
    if found.is_empty() {
        found.extend(client::configure(&gateways[0]).await.err());
    }
    if !found.is_empty() {
        return Ok(found);
    }
    cluster.drive(DriveAddress { node: 0, drive: 0 }).begin(SLOW);
    let (begun, lasts) = (time::now(), Duration::from_secs(60 * arguments.minutes));
    let start = |number| task::spawn(SoakClient::new(number, arguments.seed, gateways.clone(), latencies.clone()).work(begun + lasts));
    let mut working = std::pin::pin!(try_join_all((0..CLIENTS).map(start)));
    let mut samples = Vec::new();
    let clients = loop {
        match time::timeout(SAMPLE_EVERY, working.as_mut()).await {
            Ok(Ok(clients)) => break clients,
            Ok(Err(violation)) => return Ok(vec![violation]),
            Err(_) => {
                let Some(sample) = Sample::take(cluster, latencies.take()) else {
                    return Ok(vec![Violation::new("ends-by-itself", "a node has no process")]);
                };
                println!("{:>5} s: {sample}", time::since(begun).as_secs());
                samples.push(sample);
            }
        }
    };
    match arguments.minutes >= LEVELS_FROM_MINUTES {
        true => found.extend(levels::judge(&samples)),
        false => println!("not judged: levels-off (that takes {LEVELS_FROM_MINUTES} minutes)"),
    }
    println!("waiting for the last objects to expire");
    found.extend(client::await_expiry(&gateways[0]).await.err());
    println!("all nodes lose power, and everything is read back");
    cluster.cut_power(&Vec::from_iter(cluster.nodes()), CutEffect::Dropped)?;
    cluster.nodes().try_for_each(|node| cluster.start(node))?;
    found.extend(service::after("all power was lost", cluster, &BTreeSet::new(), GRACE).await);
    found.extend(join_all(clients.iter().map(SoakClient::read_back)).await.into_iter().filter_map(|read| read.err()));
    Ok(found)
}
