//! The command line of the simulator.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};
use runtime::side;
use sim_base::driver::process::{DrillArguments, refuse};

use crate::driver::drill::DrillCode;
use crate::driver::leaks::{self, Leak};
use crate::driver::once::{self, Options};
use crate::driver::processes::Source;
use crate::driver::which::RunSelector;
use crate::driver::{availability, bugs, diff, durability, explain, lists, report, scaling, scenarios, shrink, sweep};
use crate::inventory;

/// Run Keepstone's own node code in a simulated cluster, under a seed.
#[derive(Parser)]
#[command(name = "cargo sim")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run one seed of a scenario; the last line on stdout is the event hash
    Run(Run),
    /// Replay a seed or a saved plan
    Replay(Replay),
    /// Run scenarios and drills under many seeds, one process each
    Sweep(sweep::Arguments),
    /// Run the quick suite as named tests, as `cargo test -p sim` does; KEEPSTONE_SEED and KEEPSTONE_SEEDS choose other seeds
    Test(sweep::harness::TestArguments),
    /// Sweep scenarios that the seed draws whole: cluster, features, an operator's steps and minutes of faults
    Swarm(Swarm),
    /// Take phases, faults and operations out of a failing plan while the same check still fails
    Shrink(shrink::Arguments),
    /// Show the first event in which two runs differ; --bug and --canary apply to the second run only
    Diff(diff::Arguments),
    /// Print the life of one key, blob or Raft group in a run
    Explain(explain::Arguments),
    /// Repeat a run with a power cut, a torn write or a delay at its rarest waypoints
    Strike(sweep::strike::Arguments),
    /// Draw a run as one HTML file
    Report(report::Arguments),
    /// Fail drives until volumes are lost, and compare the losses with a Markov model
    Durability(durability::Arguments),
    /// Measure throughput and rebuild time at several cluster sizes, with drives and networks as the bottleneck
    Scaling(scaling::Arguments),
    /// Measure the share of requests that succeed through restarts and failures, and extrapolate it to a year
    Availability(availability::Arguments),
    /// Prove that each planted bug is found
    Bugs(bugs::Arguments),
    /// Run one seed of a drill; the last line on stdout is the event hash
    Drill(DrillArguments),
    /// Let a known leak of nondeterminism into a run: its event hash must differ from process to process
    Leak {
        kind: Leak,
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// List the scenarios
    List,
    /// List the checks, and what each demands
    Checks(lists::Filter),
    /// List the drills, with their checks and their code
    Drills(lists::Filter),
    /// List what a scenario file may contain: knobs, workloads, faults, changes, chores and expectations
    Syntax(lists::Filter),
    /// List the probes and their source locations
    Probes,
}

#[derive(Args)]
struct Run {
    /// Name of a file below chaos-scenarios, without its folder and .toml; or a path that ends in .toml; or `swarm`
    scenario: String,
    #[arg(long)]
    seed: u64,
    /// Print the faults of the plan and stop
    #[arg(long)]
    plan: bool,
    /// Write the plan to FILE, as JSON, and stop
    #[arg(long, value_name = "FILE")]
    save_plan: Option<PathBuf>,
    #[command(flatten)]
    options: Options,
}

#[derive(Args)]
struct Swarm {
    /// Run only this seed, as `run swarm --seed N` does
    #[arg(long, conflicts_with_all = ["seeds", "from", "commit", "fresh", "strict", "unguided", "with", "count", "no_past", "wall", "jobs", "limit", "json"])]
    seed: Option<u64>,
    /// Print the scenario of --seed and stop; `run FILE.toml --seed N` replays it. Without --seed: the seeds that --unguided would run
    #[arg(long, conflicts_with_all = ["wall", "count", "json"])]
    print: bool,
    #[command(flatten)]
    extent: sweep::Extent,
}

#[derive(Args)]
struct Replay {
    #[command(flatten)]
    which: RunSelector,
    #[command(flatten)]
    options: Options,
}

/// Parse the command line and do what it says.
pub fn main() -> ExitCode {
    let outcome = match Cli::parse().command {
        Command::Run(arguments) => run(&arguments),
        Command::Replay(arguments) => replay(&arguments),
        Command::Sweep(arguments) => sweep::run(&arguments),
        Command::Test(arguments) => sweep::harness::run(arguments),
        Command::Swarm(arguments) => swarm(arguments),
        Command::Shrink(arguments) => shrink::run(&arguments),
        Command::Diff(arguments) => diff::run(&arguments),
        Command::Explain(arguments) => explain::run(arguments),
        Command::Strike(arguments) => sweep::strike::run(&arguments),
        Command::Report(arguments) => report::run(&arguments),
        Command::Durability(arguments) => durability::run(&arguments),
        Command::Scaling(arguments) => scaling::run(&arguments),
        Command::Availability(arguments) => availability::run(&arguments),
        Command::Bugs(arguments) => bugs::run(&arguments),
        Command::Drill(DrillArguments { drill, seed, options }) => once::run(Source::Drill { drill, seed }, &options),
        Command::Leak { kind, seed } => {
            side::run(side::Settings::new(seed), move || async move { leaks::spill(kind) });
            println!("event hash: {:016x}", side::event_hash());
            Ok(ExitCode::SUCCESS)
        }
        Command::List => lists::scenarios(),
        Command::Checks(filter) => lists::print("checks", &filter),
        Command::Drills(filter) => lists::print("drills", &filter),
        Command::Syntax(filter) => lists::print("syntax", &filter),
        Command::Probes => {
            for (name, place) in inventory::PROBES {
                println!("{name:56} {place}");
            }
            Ok(ExitCode::SUCCESS)
        }
    };
    outcome.unwrap_or_else(refuse)
}

/// The same in the program that has the `code` of the drills. It takes only the commands that run one drill.
pub fn main_of_drills(code: DrillCode) -> ExitCode {
    let asked = match Cli::parse().command {
        Command::Drill(DrillArguments { drill, seed, options }) => Some((Source::Drill { drill, seed }, options)),
        Command::Replay(Replay { which, options }) => which.one().ok().map(|source| (source, options)),
        _ => None,
    };
    let Some((Source::Drill { drill, seed }, options)) = asked else {
        return refuse("this program runs one drill; use `cargo sim` for everything else".to_owned());
    };
    once::run_drill(code, &DrillArguments { drill, seed, options }).unwrap_or_else(refuse)
}

fn run(arguments: &Run) -> Result<ExitCode, String> {
    let plan = scenarios::draw(&arguments.scenario, arguments.seed)?;
    if let Some(path) = &arguments.save_plan {
        plan.save(path).map_err(|error| format!("{}: {error}", path.display()))?;
        return Ok(ExitCode::SUCCESS);
    }
    if arguments.plan {
        if plan.faults.is_empty() {
            println!("  this seed plans no faults");
        }
        once::print_faults(&plan);
        return Ok(ExitCode::SUCCESS);
    }
    let source = Source::Seed { scenario: arguments.scenario.clone(), seed: arguments.seed };
    once::run(source, &arguments.options)
}

fn swarm(arguments: Swarm) -> Result<ExitCode, String> {
    let Some(seed) = arguments.seed else {
        return if arguments.print {
            sweep::print_choice(&arguments.extent)
        } else {
            sweep::run(&sweep::Arguments::of_the_swarm(arguments.extent))
        };
    };
    if arguments.print {
        print!("{}", jepsen_like::swarm::scenario(seed));
        return Ok(ExitCode::SUCCESS);
    }
    let options = Options { defects: arguments.extent.defects, ..Options::default() };
    once::run(Source::Seed { scenario: jepsen_like::swarm::NAME.to_owned(), seed }, &options)
}

fn replay(arguments: &Replay) -> Result<ExitCode, String> {
    once::run(arguments.which.one()?, &arguments.options)
}
