//! Tests the simulator: each planted bug must be found by a sweep of the swarm, in its normal order, within a limit of runs.
//!
//! A run finds a bug if it fails with that bug alone, and passes without it.

mod bisection;
mod hunt;
mod learned;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;

use crate::driver::processes::Source;
use crate::driver::sweep::Order;
use crate::driver::{bug_table, processes, reproduce, scenarios};
use crate::inventory;
use hunt::Hunt;
use learned::{LessonFile, Origin};

/// Where hunts keep what they learned, below the root.
const FOLDER: &str = "target/simulation/hunt";

#[derive(Args)]
pub(super) struct Arguments {
    /// Runs of scenarios within which each bug must be found, in the order of a sweep; drills come first, and run between them
    #[arg(long, default_value_t = 1000, value_name = "MAX")]
    seeds: u64,
    /// Just this bug; may be repeated
    #[arg(long, value_name = "NAME", value_parser = inventory::planted_bug)]
    only: Vec<String>,
    /// The scenarios that take turns; `all` for the scenario files
    #[arg(long, value_name = "SCENARIO", default_values_t = [jepsen_like::swarm::NAME.to_owned()])]
    scenario: Vec<String>,
    /// The first seed
    #[arg(long, default_value_t = 1, value_name = "SEED")]
    from: u64,
    /// Scenarios in strict turns, as `sweep --strict`
    #[arg(long)]
    strict: bool,
    /// Hunt only in the runs of FILE, in its order; each line reads like a `found_by`
    #[arg(long, value_name = "FILE", conflicts_with_all = ["seeds", "scenario", "from", "strict"])]
    runs: Option<PathBuf>,
    /// Ignore which check each bug names; by default the bugs of a failed check are tried first
    #[arg(long, conflicts_with = "record")]
    blind: bool,
    /// Write the run that found each bug, and its cost, into sim/bugs/
    #[arg(long)]
    record: bool,
    /// Seek each bug in every run, also once it is found, and write all pairs of a bug and a run that finds it to FILE
    #[arg(long, value_name = "FILE")]
    finders: Option<PathBuf>,
    /// Start no run after this many seconds of wall time; the next hunt resumes there
    #[arg(long, value_name = "SECONDS")]
    wall: Option<u64>,
    /// Forget what earlier hunts learned
    #[arg(long)]
    forget: bool,
    /// Runs at once; default: one per processor
    #[arg(long, value_name = "N")]
    jobs: Option<usize>,
    /// Seconds of wall time that one run may take
    #[arg(long, default_value_t = 1800, value_name = "SECONDS")]
    limit: u64,
    /// List the planted bugs and their source locations
    #[arg(long)]
    list: bool,
}

/// Look for each bug; success if all are found.
pub(super) fn run(arguments: &Arguments) -> Result<ExitCode, String> {
    let mut wanted = inventory::planted_bugs()?;
    if arguments.list {
        for (name, place) in inventory::PLANTED {
            println!("{name:40} {place}");
        }
        return Ok(ExitCode::SUCCESS);
    }
    let chosen = scenarios::chosen(&arguments.scenario)?;
    wanted.retain(|name| arguments.only.is_empty() || arguments.only.iter().any(|only| only == name));

    let listed = arguments.runs.as_deref().map(scenarios::lines).transpose()?.unwrap_or_default();
    let listed = listed.iter().map(|line| Source::parse(line)).collect::<Result<Vec<_>, _>>()?;

    let folder = reproduce::root().join(FOLDER);
    // An ordinary hunt leaves open whether a run finds a bug that another has found before, so the two kinds share no lessons.
    let lessons = folder.join(if arguments.finders.is_some() { "finders.jsonl" } else { "learned.jsonl" });
    let (learned, lost) = LessonFile::open(&lessons, &Origin::here()?, arguments.forget)?;
    let varied = folder.join(if arguments.finders.is_some() { "varied-finders" } else { "varied" });
    if lost && !arguments.forget {
        println!("the program or a scenario has changed since the last hunt: this one starts over");
    }
    if learned.runs() > 0 {
        println!("{} seeds and plans of earlier hunts are known", learned.runs());
    } else {
        // Remove obsolete plans, if any.
        let _ = std::fs::remove_dir_all(&varied);
    }
    let order = match arguments.runs {
        Some(_) => Order::new(Vec::new(), Vec::new(), 0, true),
        None => Order::new(chosen.clone(), vec![arguments.from], arguments.seeds, arguments.strict).with_drills(),
    };
    let wall = arguments.wall.map(Duration::from_secs);
    let mut hunt = Hunt::new(&wanted, order, chosen, varied, learned, wall);
    hunt.listed = (0_u64..).zip(listed).collect();
    hunt.seeks_all_finders = arguments.finders.is_some();
    if !arguments.blind {
        hunt.hunted.checks = bug_table::checks()?;
    }
    processes::drive(&mut hunt, arguments.jobs.unwrap_or_else(processes::jobs_here), Duration::from_secs(arguments.limit));
    hunt.progress.end();
    hunt.reports().iter().for_each(|report| println!("{report}"));
    hunt.verdicts().iter().for_each(|verdict| println!("{verdict}"));
    if arguments.record {
        hunt.record()?;
    }
    if let Some(path) = &arguments.finders {
        std::fs::write(path, hunt.finders()).map_err(|error| format!("{}: {error}", path.display()))?;
    }
    println!("{}", hunt.spent);
    let (found, bugs) = hunt.found();
    println!("{found} of {bugs} planted bugs found");
    Ok(if found == bugs { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
