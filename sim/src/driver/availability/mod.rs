//! Measures the share of requests that succeed through one incident at a time, and extrapolates it to a year.
//!
//! [`traffic`] says how a request counts, [`incident`] what happens to the cluster, and [`year`] has the arithmetic.

mod incident;
mod traffic;
mod year;

use crate::driver::processes::word;
use crate::driver::study::{self, Study};
use crate::plan::{Knobs, Shape};
use clap::{Args, ValueEnum, value_parser};
use incident::Incident;
use protocol::Scheme;
use runtime::time;
use std::process::ExitCode;
use std::time::Duration;
use traffic::{BUCKET, RequestCounts, Traffic};
use year::FailureRates;

/// Requests before the incident give every gateway its volumes and connections. They do not count.
const WARM_UP: Duration = Duration::from_secs(10);

#[derive(Args, Clone)]
pub(super) struct Arguments {
    /// Nodes in each of three zones
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = value_parser!(u8).range(1..=80))]
    nodes_per_zone: u8,
    /// Drives of a node
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = value_parser!(u8).range(1..=24))]
    drives: u8,
    /// It must survive the loss of a zone
    #[arg(long, default_value = "rs(4,2)")]
    scheme: Scheme,
    /// Runs of each incident; they strike the zones, nodes and drives in turn
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u64).range(1..=1000))]
    seeds: u64,
    /// Requests a second
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = value_parser!(u32).range(1..=500))]
    rate: u32,
    /// Simulated seconds for which failed hardware stays away; rebuilds begin within them
    #[arg(long, value_name = "SECONDS", default_value_t = 90, value_parser = value_parser!(u64).range(60..=7200))]
    seconds: u64,
    /// Measure only this incident, and leave out the year
    #[arg(long)]
    only: Option<Incident>,
    #[command(flatten)]
    rates: FailureRates,
    #[command(flatten)]
    study: Study,
}

/// Runs each incident under each seed, and prints a table and the year.
pub(super) fn run(arguments: &Arguments) -> Result<ExitCode, String> {
    let (nodes_per_zone, drives_per_node) = (arguments.nodes_per_zone.into(), arguments.drives.into());
    let shape @ Shape { scheme, .. } = Shape { zones: 3, nodes_per_zone, drives_per_node, scheme: arguments.scheme };
    if scheme.total() > shape.drives().len() || scheme.total().div_ceil(shape.zones) > scheme.parity() {
        return Err(format!("{scheme} does not survive the loss of a zone on {} drives; give another --scheme", shape.drives().len()));
    }
    if let Some((incident, seed)) = arguments.study.trial()? {
        return arguments.study.simulate(seed, trial(incident, seed, shape, arguments.rate, Duration::from_secs(arguments.seconds)));
    }
    println!(
        "| incident | requests | first attempt succeeds | with retries | over 1 s | slowest | first attempts that fail once settled |"
    );
    println!("|---|---|---|---|---|---|---|");
    let mut costs = [Vec::new(), Vec::new()];
    for incident in Incident::value_variants().iter().filter(|incident| arguments.only.is_none_or(|only| only == **incident)) {
        let (mut all, mut settled) = (RequestCounts::default(), RequestCounts::default());
        for seed in 1..=arguments.seeds {
            let counts: [RequestCounts; 2] = study::in_own_process(&(incident, seed))?;
            all.add(counts[0]);
            settled.add(counts[1]);
        }
        println!("| {} | {all} | {} of {} |", word(incident), settled.failed[0], settled.requests);
        for (way, costs) in costs.iter_mut().enumerate() {
            let seconds = all.failed[way] as f64 / f64::from(arguments.rate) / arguments.seeds as f64;
            let settled_share = settled.failed[way] as f64 / settled.requests.max(1) as f64;
            costs.push(year::IncidentCost { incident: *incident, seconds, settled_share });
        }
    }
    if arguments.only.is_none() {
        println!("\na year, first attempts: {}", arguments.rates.year(&shape, &costs[0]));
        println!("a year, with retries: {}", arguments.rates.year(&shape, &costs[1]));
    }
    Ok(ExitCode::SUCCESS)
}

/// The requests of the whole incident, and those that began while it was settled.
async fn trial(incident: Incident, seed: u64, shape: Shape, rate: u32, away: Duration) -> Result<[RequestCounts; 2], String> {
    // A zone has six times this delay.
    let knobs = Knobs { partitions: 4, rebuild_after_ms: away.as_millis() as u64 / 12, ..Knobs::usual(&shape) };
    let cluster = study::start_cluster(seed, &shape, &knobs, vec![BUCKET.to_owned()]).await?;
    let traffic = Traffic::start(&cluster, seed, rate);
    time::sleep(WARM_UP).await;
    let begun = time::now();
    let settled = incident.happen(&cluster, &shape, seed, away).await?;
    traffic.count([begun..time::now(), settled]).await
}
