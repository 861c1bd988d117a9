//! `cargo ci invariant-bugs`: shows that the checks still find the planted bugs of `docs/invariants.md`.
//!
//! A hunt for all of them takes long. So each bug is first tried in the run that found it before, its `found_by`. A change of the
//! product can give that seed another course; only the bugs that then go unnoticed are hunted.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use crate::planted::catalogue::Bug;
use crate::planted::{PlantedTree, copy};
use crate::{invariants, parallel, workspace};

/// Runs within which the hunt must find a bug: enough for each scenario to have a turn.
const HUNT_RUNS_MAX: &str = "400";

pub fn run(arguments: &[String]) -> Result<ExitCode, String> {
    if let Some(unknown) = arguments.first() {
        return Err(format!("invariant-bugs takes no arguments, got \"{unknown}\""));
    }
    let planted = PlantedTree::read()?;
    let mut left = invariants::bugs(&planted.tree);
    let count = left.len();
    if count == 0 {
        return Err("docs/invariants.md names no planted bug".to_owned());
    }
    left.iter().try_for_each(|name| planted.require(name))?;
    planted.build_simulator()?;

    let mut runs = BTreeMap::<&str, Vec<&Bug>>::new();
    for bug in planted.bugs.iter().filter(|bug| left.contains(bug.name.as_str())) {
        if let Some(run) = &bug.found_by {
            runs.entry(run).or_default().push(bug);
        }
    }
    for found in parallel::map(runs.into_iter().collect(), parallel::processors(), |(run, bugs)| replay(run, &bugs)) {
        left = &left - &found?;
    }
    if !left.is_empty() {
        println!("hunting the rest; `cargo sim bugs --only NAME --record` renews a `found_by` in sim/bugs/");
        let only = left.iter().flat_map(|name| ["--only", name]);
        let hunted =
            workspace::run(copy::simulator().args(["bugs", "--scenario", "all", "--strict", "--seeds", HUNT_RUNS_MAX]).args(only))?;
        if !hunted.success() {
            return Ok(workspace::exit_code(hunted));
        }
    }
    println!("test result: ok. {count} passed; 0 failed");
    Ok(ExitCode::SUCCESS)
}

/// The names of those `bugs` that `run` finds: a check fails with the bug alone, and not without it.
fn replay<'a>(run: &str, bugs: &[&'a Bug]) -> Result<BTreeSet<&'a str>, String> {
    let without = failed_checks(run, &[])?;
    let mut found = BTreeSet::new();
    for Bug { name, check, .. } in bugs {
        let failed = &failed_checks(run, &["--bug", name])? - &without;
        match check.as_ref().filter(|check| failed.contains(*check)) {
            Some(check) => {
                println!("{name} found ({run}: {check})");
                found.insert(name.as_str());
            }
            None => println!("{name} no longer fails its check in `{run}`"),
        }
    }
    Ok(found)
}

fn failed_checks(run: &str, more: &[&str]) -> Result<BTreeSet<String>, String> {
    let output = copy::simulator().args(run.split_whitespace()).args(more).output().map_err(|error| format!("sim {run}: {error}"))?;
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text.lines().filter_map(|line| Some(line.strip_prefix("VIOLATION: ")?.split_once(':')?.0.to_owned())).collect())
}
