//! Measures how throughput and the rebuild of a drive grow with the number of nodes, or of a node's disks. Only drives and
//! networks take time.
//!
//! Many nodes are a scale model: see [`hardware`]. Many disks are not: see [`wide`]. Each figure comes with the use of the drives, because
//! growth from a slow base proves little.

mod hardware;
mod objects;
mod rebuild;
mod requests;
mod splits;
mod victim;
mod wide;
mod writers;

pub use writers::{KeyPattern, Writers};

use crate::driver::study::{self, Study};
use clap::builder::RangedU64ValueParser;
use clap::{Args, ValueEnum};
use hardware::{Hardware, Measurement, ZONES};
use splits::{PutBurst, PutRate};
use std::process::ExitCode;
use wide::{RebuildRate, WideNodes};

/// Each node has an address in one /24 network.
const NODES_MAX: usize = 240;

#[derive(Args, Clone)]
pub(super) struct Arguments {
    /// Cluster sizes, multiples of three; the first is the base of the comparison
    #[arg(long, value_name = "N,..", value_delimiter = ',', default_value = "6,18,60", value_parser = parse_nodes)]
    nodes: Vec<usize>,
    /// Measure only this [default: `requests` and `rebuild`]
    #[arg(long)]
    only: Option<Part>,
    #[arg(long, default_value_t = 1)]
    seed: u64,
    #[command(flatten)]
    hardware: Hardware,
    #[command(flatten)]
    load: requests::Load,
    #[command(flatten)]
    drive: rebuild::DeadDrive,
    #[command(flatten)]
    burst: PutBurst,
    #[command(flatten)]
    study: Study,
    /// Hard disks of each node; the first is the base of the comparison [default: 6,24,60 for `wide`, 20 for `wide-rebuild`]
    #[arg(long, value_name = "N,..", value_delimiter = ',', value_parser = RangedU64ValueParser::<usize>::new().range(2..=100))]
    #[arg(help_heading = "Wide nodes")]
    disks: Option<Vec<usize>>,
    #[command(flatten)]
    wide: WideNodes,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum, serde::Serialize, serde::Deserialize)]
enum Part {
    /// PUTs and GETs at every gateway, as nodes are added
    Requests,
    /// A rebuild without clients, as nodes are added
    Rebuild,
    /// The PUT rate of one bucket after splits by load, as nodes are added
    Metadata,
    /// Large PUTs and GETs through one gateway, as disks are added
    Wide,
    /// A rebuild beside light clients, on nodes with many disks
    WideRebuild,
}

/// Measures each size, and prints a table.
pub(super) fn run(arguments: &Arguments) -> Result<ExitCode, String> {
    let Arguments { seed, hardware, load, drive, burst, wide, .. } = *arguments;
    match arguments.study.trial()? {
        Some((Part::Requests, nodes)) => return arguments.study.simulate(seed, load.measure(seed, hardware, nodes)),
        Some((Part::Rebuild, nodes)) => return arguments.study.simulate(seed, drive.measure(seed, hardware, nodes)),
        Some((Part::Metadata, nodes)) => return arguments.study.simulate(seed, burst.measure(seed, hardware, nodes)),
        Some((Part::Wide, disks)) => return arguments.study.simulate(seed, wide.measure_requests(seed, disks)),
        Some((Part::WideRebuild, disks)) => return arguments.study.simulate(seed, wide.measure_rebuild(seed, disks)),
        None => {}
    }
    let disks = arguments.disks.as_deref();
    match arguments.only {
        Some(Part::Wide) => print_throughput(&[Part::Wide], disks.unwrap_or(&[6, 24, 60])),
        Some(Part::WideRebuild) => print_rebuild_rates(disks.unwrap_or(&[20])),
        _ if disks.is_some() => Err("--disks is about wide nodes: add --only wide, or --only wide-rebuild".to_owned()),
        Some(Part::Metadata) => print_put_rates(&arguments.nodes),
        Some(part) => print_throughput(&[part], &arguments.nodes),
        None => print_throughput(&[Part::Requests, Part::Rebuild], &arguments.nodes),
    }
}

fn print_throughput(parts: &[Part], sizes: &[usize]) -> Result<ExitCode, String> {
    println!(
        "| what | nodes, drives | seconds | MiB/s | of linear | drives busy: mean, most | failed requests | leaders that left a slow drive |"
    );
    println!("|---|---|---|---|---|---|---|---|");
    for part in parts {
        let mut first: Option<Vec<Measurement>> = None;
        for size in sizes {
            let measurements: Vec<Measurement> = study::in_own_process(&(part, size))?;
            for (measurement, base) in measurements.iter().zip(first.get_or_insert_with(|| measurements.clone())) {
                println!("{}", row(measurement, base));
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn print_rebuild_rates(sizes: &[usize]) -> Result<ExitCode, String> {
    println!("{}", RebuildRate::HEADER);
    for disks in sizes {
        let rate: RebuildRate = study::in_own_process(&(Part::WideRebuild, disks))?;
        println!("{}", rate.row());
    }
    Ok(ExitCode::SUCCESS)
}

/// Fails after the table if the metadata was not the bottleneck in all its rows.
fn print_put_rates(sizes: &[usize]) -> Result<ExitCode, String> {
    println!("{}", PutRate::HEADER);
    let mut all: Vec<PutRate> = Vec::new();
    for nodes in sizes {
        let rate: PutRate = study::in_own_process(&(Part::Metadata, nodes))?;
        println!("{}", rate.row(all.first().unwrap_or(&rate)));
        all.push(rate);
    }
    if !all.iter().all(PutRate::is_bound_by_logs) {
        return Err("in some rows no drive was the bottleneck: lower --log-speed, or raise --puts-at-once or --puts".to_owned());
    }
    Ok(ExitCode::SUCCESS)
}

fn row(measurement: &Measurement, base: &Measurement) -> String {
    let Measurement { what, nodes, drives, seconds, mib_per_second, busy_mean, busy_most, failed, handovers } = measurement;
    let linear = base.mib_per_second * *drives as f64 / base.drives as f64;
    let [share, mean, most] = [mib_per_second / linear, *busy_mean, *busy_most].map(|share| format!("{:.0} %", 100.0 * share));
    format!("| {what} | {nodes}, {drives} | {seconds:.1} | {mib_per_second:.2} | {share} | {mean}, {most} | {failed} | {handovers} |")
}

fn parse_nodes(text: &str) -> Result<usize, String> {
    let fits = |nodes: &usize| (2 * ZONES..=NODES_MAX).contains(nodes) && nodes.is_multiple_of(ZONES);
    text.parse().ok().filter(fits).ok_or_else(|| format!("give a multiple of {ZONES} from {} to {NODES_MAX}", 2 * ZONES))
}
