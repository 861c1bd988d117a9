//! Checks the durability model. Simulated clusters lose drives so often that volumes are lost. The count is compared with a Markov chain's
//! prediction (see [`chain`] for the formula and assumptions). Failures are independent, as in the model. Rebuild times are measured in the
//! same runs.

mod chain;
mod life;
mod tally;

use crate::driver::{heap, processes};
use crate::judge;
use clap::Args;
use life::Life;
use runtime::side;
use std::process::ExitCode;
use std::time::Duration;
use tally::LifeTotals;

#[derive(Args, Clone)]
pub(super) struct Arguments {
    /// Number of clusters to simulate, one process each
    #[arg(long, value_name = "N", default_value_t = 4)]
    seeds: u64,
    /// The first seed
    #[arg(long, value_name = "SEED", default_value_t = 1)]
    from: u64,
    /// Simulated seconds per cluster
    #[arg(long, value_name = "SECONDS", default_value_t = 3600)]
    seconds: u64,
    /// Seconds after which a drive fails, on average
    #[arg(long, value_name = "SECONDS", default_value_t = 400)]
    drive_lasts: u64,
    /// Volumes of each cluster at its beginning
    #[arg(long, value_name = "N", default_value_t = 40)]
    volumes: usize,
    /// Run the first seed alone, in this process, and print what was seen as JSON
    #[arg(long)]
    json: bool,
    /// With --json: log of all nodes to stderr, as of `run`
    #[arg(long, value_name = "FILTER", requires = "json")]
    log: Option<String>,
}

/// Run the clusters, and print what is measured beside what is expected.
pub(super) fn run(arguments: &Arguments) -> Result<ExitCode, String> {
    if arguments.json {
        let seen = one(arguments)?;
        println!("{}", serde_json::to_string(&seen).map_err(|error| error.to_string())?);
        return Ok(ExitCode::SUCCESS);
    }
    let mut all = LifeTotals::default();
    for seed in arguments.from..arguments.from + arguments.seeds {
        let seen = elsewhere(arguments, seed)?;
        println!("seed {seed}: {seen}");
        all.add(&seen);
    }
    println!("all: {all}");
    print!("{}", all.compared(arguments.drive_lasts as f64));
    Ok(ExitCode::SUCCESS)
}

/// One life in this process.
fn one(arguments: &Arguments) -> Result<LifeTotals, String> {
    crate::log::start(arguments.log.as_deref())?;
    judge::watch_panics();
    let life = Life {
        seed: arguments.from,
        volumes: arguments.volumes,
        drive_lasts: Duration::from_secs(arguments.drive_lasts),
        lasts: Duration::from_secs(arguments.seconds),
    };
    let usual = side::Settings::new(arguments.from);
    let settings = side::Settings { time_max: usual.time_max + life.lasts, ..usual };
    side::run(settings, move || {
        heap::begin();
        life.live()
    })
}

/// One life in a process of its own.
fn elsewhere(arguments: &Arguments, seed: u64) -> Result<LifeTotals, String> {
    let Arguments { seconds, drive_lasts, volumes, .. } = arguments;
    let words = format!("durability --json --from {seed} --seconds {seconds} --drive-lasts {drive_lasts} --volumes {volumes}");
    let words: Vec<String> = words.split(' ').map(str::to_owned).collect();
    let output = processes::start(&words).and_then(std::process::Child::wait_with_output).map_err(|error| error.to_string())?;
    let printed = String::from_utf8_lossy(&output.stdout);
    let seen = printed.lines().last().and_then(|line| serde_json::from_str(line).ok());
    seen.ok_or_else(|| format!("seed {seed} did not finish: {}", String::from_utf8_lossy(&output.stderr).trim()))
}
