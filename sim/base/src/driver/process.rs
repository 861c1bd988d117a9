//! What a process does around its one run, be that a plan or a drill: it applies the options before, and prints the outcome afterwards.
#![allow(clippy::disallowed_methods, reason = "around the simulation, not in it: the real clock")]

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use clap::Args;
use runtime::side;

use crate::driver::defects::Defects;
use crate::driver::drill::{Drill, DrillCode};
use crate::driver::heap;
use crate::driver::outcome::Outcome;
use crate::driver::source::{Run, Source, drill_title};
use crate::subject::Subject;
use crate::violation::Violation;
use crate::{armed, counters, fail_fast, panics, passages, violation};

/// Simulated time for a drill, and for a plan beyond its workloads. A run that needs more is taken to hang.
pub const TIME_MAX: Duration = Duration::from_hours(3);
/// The same for the drill `small-life`, whose machine runs for hours.
const LIFE_TIME_MAX: Duration = Duration::from_hours(24);

/// Whether the run of this process has started a whole cluster.
pub static HAS_CLUSTER: AtomicBool = AtomicBool::new(false);

/// What is to be seen of a run.
#[derive(Args, Clone, Debug, Default)]
pub struct Options {
    /// Write every event to FILE, or to stdout if it is `-`: number, simulated nanoseconds, machine, kind, length,
    /// checksum, hash so far, and what can be read of it
    #[arg(long, value_name = "FILE")]
    pub events: Option<PathBuf>,
    #[command(flatten)]
    pub defects: Defects,
    /// Log of all nodes to stderr: error, warn, info, debug, or `crate=level` pairs
    #[arg(long, value_name = "FILTER")]
    pub log: Option<String>,
    /// Print the outcome as one line of JSON, and nothing else
    #[arg(long)]
    pub json: bool,
    /// Write what nodes, groups, faults and clients did over time to FILE, as JSON
    #[arg(long, value_name = "FILE")]
    pub timeline: Option<PathBuf>,
    /// End the run at its first violation, or at the first of CHECK
    #[arg(long, value_name = "CHECK", num_args = 0..=1, require_equals = true, conflicts_with = "timeline")]
    #[arg(default_missing_value = fail_fast::ANY_CHECK)]
    pub fail_fast: Option<String>,
}

impl Options {
    fn prints_events(&self) -> bool {
        self.events.as_ref().is_some_and(|path| path.as_os_str() == "-")
    }

    /// Whether stdout is for people.
    pub fn prints_text(&self) -> bool {
        !self.json && !self.prints_events()
    }
}

/// The arguments of `cargo sim drill`.
#[derive(Args)]
pub struct DrillArguments {
    pub drill: Drill,
    #[arg(long)]
    pub seed: u64,
    #[command(flatten)]
    pub options: Options,
}

/// Runs a drill of `code`, and prints the outcome; success if nothing was found. An error means that an option is wrong. The caller
/// starts the log, and can write the timeline in `ended`.
pub fn drill(
    code: DrillCode,
    arguments: &DrillArguments,
    ended: impl FnOnce(&[Violation]) -> Result<(), String>,
) -> Result<ExitCode, String> {
    let DrillArguments { drill, seed, ref options } = *arguments;
    let started = Instant::now();
    prepare(options)?;
    let check = options.fail_fast.clone();
    let time_max = if drill == Drill::SmallLife { LIFE_TIME_MAX } else { TIME_MAX };
    let (violations, took) = side::run(side::Settings { time_max, ..side::Settings::new(seed) }, move || async move {
        heap::begin();
        let mut violations = fail_fast::until_violation(check, code(drill, seed)).await.unwrap_or_else(|first| first);
        // A drill that has failed may have left its store in the middle of a fault.
        if violations.is_empty() {
            violations = counters::judge().await;
        }
        (violations, Duration::from_nanos(side::elapsed_ns()))
    });
    ended(&violations)?;
    let found = Outcome { scenario: drill_title(drill), seed, violations, simulated_seconds: took.as_secs_f64(), ..Outcome::default() };
    conclude(Source::Drill { drill, seed }, found, &[], started, options)
}

/// Switch on the defects and the record of events, and keep panics.
pub fn prepare(options: &Options) -> Result<(), String> {
    options.defects.switch_on();
    if options.prints_events() {
        side::record_events(Box::new(std::io::BufWriter::with_capacity(1 << 16, std::io::stdout())));
    } else if let Some(path) = &options.events {
        let file = std::fs::File::create(path).map_err(|error| format!("{}: {error}", path.display()))?;
        side::record_events(Box::new(std::io::BufWriter::with_capacity(1 << 16, file)));
    }
    panics::watch_panics();
    Ok(())
}

/// Adds what this process has measured to what its run has `found`, and prints it. `idle` names the faults that found nothing to strike.
pub fn conclude(source: Source, mut found: Outcome, idle: &[String], started: Instant, options: &Options) -> Result<ExitCode, String> {
    let wall_seconds = started.elapsed().as_secs_f64();
    side::end_record();
    found.tally.extend(counters::tally());

    let outcome = Outcome {
        hash: Some(format!("{:016x}", side::event_hash())),
        subject: Subject::of(&found.violations),
        has_timeline: HAS_CLUSTER.load(Ordering::Relaxed),
        armed: armed::all(),
        passages: passages::take(),
        violations: violation::abridged(found.violations),
        events: side::event_count(),
        began_ns: passages::BEGAN_NS.load(Ordering::Relaxed),
        wall_seconds,
        processor_seconds: processor_seconds(),
        peak_bytes: peak_bytes(),
        places: side::places_of_bugs().into_iter().map(str::to_owned).collect(),
        probes: side::probes().into_iter().map(|(name, count)| (name.to_owned(), count)).collect(),
        ..found
    };
    if options.json {
        println!("{}", serde_json::to_string(&outcome).map_err(|error| error.to_string())?);
    } else if options.prints_text() {
        print(&outcome, idle, &Run { source, defects: options.defects.clone() }, options.fail_fast.as_deref());
    }
    Ok(if outcome.failed() { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// Says why a command cannot be carried out, and returns the exit code for that.
pub fn refuse(reason: String) -> ExitCode {
    eprintln!("sim: {reason}");
    ExitCode::from(2)
}

/// Most memory that this process ever had resident; 0 where the system does not tell.
fn peak_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok()).unwrap_or(0) * 1024
}

/// The processor time of this process so far; 0 where the system does not tell.
fn processor_seconds() -> f64 {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // After the program's name, the 12th and 13th fields are its time in user and kernel mode, in hundredths of a second.
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    fields.skip(11).take(2).filter_map(|ticks| ticks.parse::<f64>().ok()).sum::<f64>() / 100.0
}

fn print(outcome: &Outcome, idle: &[String], run: &Run, fail_fast: Option<&str>) {
    let tally: Vec<String> = outcome.tally.iter().map(|(name, count)| format!("{count} {name}")).collect();
    println!(
        "{:.1} simulated seconds in {:.2} s ({:.0} a second), {} events, at most {} MiB{}{}",
        outcome.simulated_seconds,
        outcome.wall_seconds,
        outcome.simulated_seconds / outcome.wall_seconds,
        outcome.events,
        outcome.peak_bytes >> 20,
        if tally.is_empty() { "" } else { "; " },
        tally.join(", ")
    );
    for idle in idle {
        println!("a fault found nothing to strike, {idle}");
    }
    for violation in outcome.violation_lines() {
        println!("VIOLATION: {violation}");
    }
    if outcome.failed() {
        run.hints(outcome, fail_fast).iter().for_each(|line| println!("{line}"));
    }
    println!("event hash: {}", outcome.hash.as_deref().unwrap_or("none"));
}
