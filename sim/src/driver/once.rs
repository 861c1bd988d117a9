//! One run in this process: what `run` and `replay` do, and what the processes of a sweep are.
#![allow(clippy::disallowed_methods, reason = "around the simulation, not in it: the real clock")]

use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use jepsen_like::timeline::Timeline;
use runtime::side;
pub(super) use sim_base::driver::process::Options;
use sim_base::driver::process::{self, DrillArguments, TIME_MAX, conclude, prepare};

use crate::driver::drill::DrillCode;
use crate::driver::outcome::Outcome;
use crate::driver::processes::{Source, drill_title};
use crate::driver::{drill, heap, which};
use crate::fail_fast;
use crate::plan::Plan;
use crate::run::{self, Report};
use crate::timeline::Watch;

/// Run `source` and print the outcome; success if nothing was found. An error means that a file or an option is wrong.
pub(super) fn run(source: Source, options: &Options) -> Result<ExitCode, String> {
    if matches!(source, Source::Drill { .. }) {
        return Err(drill::hand_over());
    }
    let (started, plan) = (Instant::now(), which::plan(&source)?);
    let (scenario, seed) = (plan.scenario.clone(), plan.seed);
    let Report { tally, violations, deeds, exposure, took } = run_plan(plan, options)?;
    let idle: Vec<String> = deeds.idle().map(|deed| format!("at {:.3} s: {}", deed.at.as_secs_f64(), deed.what)).collect();
    let found = Outcome { scenario, seed, violations, tally, exposure, simulated_seconds: took.as_secs_f64(), ..Outcome::default() };
    conclude(source, found, &idle, started, options)
}

/// Run `plan` without printing its outcome.
pub(super) fn run_plan(plan: Plan, options: &Options) -> Result<Report, String> {
    let scenario = plan.scenario().map_err(|error| error.to_string())?;
    if options.prints_text() {
        println!("scenario {} seed {}: {}", plan.scenario, plan.seed, scenario.claim);
        print_faults(&plan);
    }
    crate::log::start(options.log.as_deref())?;
    prepare(options)?;
    side::shrink_limits(plan.knobs.small_limits.clone());
    let watch = if options.timeline.is_some() { Watch::on() } else { Watch::off() };
    let (watched, settings) = (watch.clone(), side::Settings { time_max: TIME_MAX + scenario.until(), ..side::Settings::new(plan.seed) });
    let check = options.fail_fast.clone();
    let report = side::run(settings, move || async move {
        heap::begin();
        let ended = fail_fast::until_violation(check, run::run(plan, watched)).await;
        ended.unwrap_or_else(|violations| Report { violations, took: Duration::from_nanos(side::elapsed_ns()), ..Report::default() })
    });
    if let (Some(path), Some(timeline)) = (&options.timeline, watch.take(&report.violations)) {
        save(&timeline, path)?;
    }
    Ok(report)
}

/// Runs a drill of `code`, and prints the outcome.
pub(super) fn run_drill(code: DrillCode, arguments: &DrillArguments) -> Result<ExitCode, String> {
    let DrillArguments { drill, seed, ref options } = *arguments;
    crate::log::start(options.log.as_deref())?;
    let watch = if options.timeline.is_some() { Watch::of_drill() } else { Watch::off() };
    process::drill(code, arguments, |violations| {
        let (Some(path), Some(seen)) = (&options.timeline, watch.take(violations)) else { return Ok(()) };
        if seen.lanes.is_empty() {
            return Err("this drill started no whole cluster, so it has no timeline; run it with --log or --events".to_owned());
        }
        let claim = drill.to_possible_value().and_then(|value| value.get_help().map(ToString::to_string)).unwrap_or_default();
        save(&Timeline { scenario: drill_title(drill), seed, claim, ..seen }, path)
    })
}

fn save(timeline: &Timeline, path: &Path) -> Result<(), String> {
    let json = serde_json::to_string(timeline).map_err(|error| error.to_string())?;
    std::fs::write(path, json).map_err(|error| format!("{}: {error}", path.display()))
}

/// The faults of a plan, one a line, those that it leaves out, and the phases that it skips.
pub(super) fn print_faults(plan: &Plan) {
    for fault in &plan.faults {
        println!("  {fault}");
    }
    for fault in plan.left_out() {
        println!("  {fault}");
    }
    if !plan.knobs.skipped_phases.is_empty() {
        println!("  skipped phases: {}", serde_json::json!(plan.knobs.skipped_phases));
    }
}
