//! `cargo sim strike`: a sweep of the [second strikes](crate::strike) of one run.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;

use super::{Purpose, save, save_and_describe};
use crate::driver::defects::Defects;
use crate::driver::outcome::Outcome;
use crate::driver::processes::{self, Driver, Run, Source};
use crate::driver::reproduce;
use crate::driver::which::{self, RunSelector};
use crate::strike::{Branch, early_end};

#[derive(Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    which: RunSelector,
    /// Strike only at waypoints whose names begin with PREFIX
    #[arg(long, value_name = "PREFIX")]
    at: Option<String>,
    /// How many passages are struck, each in four ways; those of the least reached waypoints come first
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    passages: u16,
    /// Runs at once; default: one per processor
    #[arg(long, value_name = "N")]
    jobs: Option<usize>,
    /// Seconds of wall time that one run may take
    #[arg(long, default_value_t = 1800, value_name = "SECONDS")]
    limit: u64,
    #[command(flatten)]
    defects: Defects,
}

/// Makes the run, and then its branches. Success if each branch struck and passed.
pub(crate) fn run(arguments: &Arguments) -> Result<ExitCode, String> {
    let (source, limit) = (arguments.which.one()?, Duration::from_secs(arguments.limit));
    let plan = which::plan(&source)?;
    if early_end(&plan).is_some() {
        return Err("this plan has a second strike already; name the run that it was made of".to_owned());
    }
    let trunk = Run { source, defects: arguments.defects.clone() };
    println!("looking for waypoints: {}", trunk.command());
    let outcome = processes::run_one(&trunk, limit);
    if outcome.failed() {
        println!("{}", save_and_describe(Purpose::Seed, &trunk, &outcome).join("\n"));
        return Ok(ExitCode::FAILURE);
    }
    let wanted = outcome.passages.iter().filter(|(name, _)| name.starts_with(arguments.at.as_deref().unwrap_or_default()));
    let mut passages: Vec<_> = wanted.flat_map(|(name, all)| all.iter().enumerate().map(move |(rank, one)| (rank, name, *one))).collect();
    if passages.is_empty() {
        let reached: Vec<&str> = outcome.passages.keys().map(String::as_str).collect();
        return Err(format!("the run reaches no such waypoint before its last fault ends, only these: {}", reached.join(", ")));
    }
    passages.sort_by_key(|(rank, name, _)| (*rank, outcome.probes.get(*name)));
    let (folder, mut runs) = (reproduce::root().join("target/simulation/branches"), Vec::new());
    for branch in passages.into_iter().take(arguments.passages.into()).flat_map(|(_, name, passage)| Branch::all_at(name, passage)) {
        let source = Source::Plan(save(&branch.plan(plan.clone()), &folder)?);
        runs.push((branch, Run { source, ..trunk.clone() }));
    }
    let (total, mut branches) = (runs.len(), BranchRuns { waiting: runs.into_iter(), passed: 0 });
    processes::drive(&mut branches, arguments.jobs.unwrap_or_else(processes::jobs_here), limit);
    println!("{} of {total} branches struck and passed", branches.passed);
    Ok(if branches.passed == total { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

struct BranchRuns {
    waiting: std::vec::IntoIter<(Branch, Run)>,
    passed: usize,
}

impl Driver for BranchRuns {
    type Tag = (Branch, Run);

    fn next(&mut self) -> Option<(Self::Tag, Run)> {
        self.waiting.next().map(|(branch, run)| ((branch, run.clone()), run))
    }

    fn ended(&mut self, (Branch { waypoint, passage, blow }, run): Self::Tag, outcome: Outcome) {
        let verdict = if outcome.failed() {
            save_and_describe(Purpose::Branch, &run, &outcome).join("\n")
        } else if outcome.exposure.has_second_strike {
            self.passed += 1;
            format!("passed in {:.1} s: {}", outcome.processor_seconds, run.command())
        } else {
            format!("DID NOT STRIKE: {}", run.command())
        };
        println!("{blow:?} at {waypoint} no. {}: {verdict}", passage.nth);
    }
}
