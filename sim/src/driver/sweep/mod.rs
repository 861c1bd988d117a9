//! Scenarios and drills under many seeds, each run in a process of its own. A sweep fails if any run fails, if two runs of a seed differ,
//! if a canary is missed, if a nemesis never struck, or if it ran no scenario.

mod branching;
mod choice;
mod drill_turns;
mod failure;
pub(super) mod harness;
mod idle;
mod order;
mod rarity;
mod schedule;
mod slice;
pub(super) mod strike;
mod suite;
mod summary;
mod vary;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::builder::PossibleValuesParser;
use clap::{Args, ValueEnum};
use jepsen_like::swarm::FEATURES;

use crate::canary::Canary;
use crate::driver::defects::Defects;
use crate::driver::outcome::Outcome;
use crate::driver::processes::{self, Driver, Run, Source};
use crate::driver::progress::Progress;
use crate::driver::reproduce::{self, Origin};
use crate::driver::scenarios;
pub(super) use failure::save_and_describe;
pub(super) use order::Order;
pub(super) use rarity::ReachedProbes;
pub(super) use schedule::Purpose;
use schedule::{NextRun, Schedule};
use slice::Slice;
use suite::Suite;
use summary::{Finding, Summary};
pub(super) use vary::{save, source};

/// Failed runs that are shown in full; all are saved and named.
const SHOWN_MAX: usize = 5;
/// Runs per scenario where neither a number nor a time is given.
const SEEDS: u64 = 50;

#[derive(Args)]
pub(super) struct Arguments {
    /// Scenarios by name; `all` for every one, and the drills
    #[arg(required_unless_present = "suite")]
    scenarios: Vec<String>,
    /// Run a fixed suite: past failures, the canaries, and one seed of each drill and of the suite's scenarios
    #[arg(long, conflicts_with_all = ["scenarios", "seeds", "from", "commit", "fresh", "strict", "unguided", "with", "wall"])]
    suite: Option<Suite>,
    /// Run only the K-th of N slices of an --unguided sweep. Each scenario is in one slice, whatever the seeds
    #[arg(long, value_name = "K/N", value_parser = Slice::parse, requires = "unguided", conflicts_with_all = ["suite", "wall"])]
    slice: Option<Slice>,
    #[command(flatten)]
    extent: Extent,
}

impl Arguments {
    /// A sweep of the swarm.
    pub(super) fn of_the_swarm(extent: Extent) -> Arguments {
        Arguments { scenarios: vec![jepsen_like::swarm::NAME.to_owned()], suite: None, slice: None, extent }
    }
}

/// Which seeds a sweep runs, and how.
#[derive(Args)]
pub(super) struct Extent {
    /// Runs for each scenario, on average; default: 50, or as many as fit into --wall
    #[arg(long, value_name = "N")]
    seeds: Option<u64>,
    /// The first seed; default: 1, unless --commit or --fresh say otherwise
    #[arg(long, value_name = "SEED")]
    from: Option<u64>,
    /// Derive seeds from the commit; alternates with --from and --fresh
    #[arg(long)]
    commit: bool,
    /// Draw random seeds and print them; alternates with --from and --commit
    #[arg(long)]
    fresh: bool,
    /// Run consecutive seeds round-robin: choose none, vary no plan, and strike nowhere twice
    #[arg(long)]
    strict: bool,
    /// Choose the swarm's seeds, but let no run depend on what others reached: the same runs after a change of the product
    #[arg(long)]
    unguided: bool,
    /// Choose only seeds of the swarm that have this feature
    #[arg(long, value_name = "FEATURE", conflicts_with = "strict")]
    #[arg(value_parser = PossibleValuesParser::new(FEATURES.iter().map(|(name, _)| *name)))]
    with: Option<String>,
    /// Print how many seeds reached each probe that has TEXT in its name
    #[arg(long, value_name = "TEXT", value_parser = part_of_a_probe)]
    count: Option<String>,
    /// Leave out the past failures, which the suites also run
    #[arg(long)]
    no_past: bool,
    /// Start no run after this many seconds of wall time
    #[arg(long, value_name = "SECONDS")]
    wall: Option<u64>,
    /// Runs at once; default: one per processor
    #[arg(long, value_name = "N")]
    jobs: Option<usize>,
    /// Seconds of wall time that one run may take; default: 300, and 1800 with the full suite or the swarm
    #[arg(long, value_name = "SECONDS")]
    limit: Option<u64>,
    /// Write a summary to FILE, as JSON
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    #[command(flatten)]
    pub defects: Defects,
}

fn part_of_a_probe(text: &str) -> Result<String, &'static str> {
    let is_known = crate::inventory::PROBES.iter().any(|(name, _)| name.contains(text));
    is_known.then(|| text.to_owned()).ok_or("no probe has that in its name; `cargo sim probes` lists them")
}

/// Run the sweep.
pub(super) fn run(arguments: &Arguments) -> Result<ExitCode, String> {
    let asked = if arguments.suite.is_some() { vec![scenarios::ALL.to_owned()] } else { arguments.scenarios.clone() };
    let is_full = arguments.suite == Some(Suite::Full);
    // The large ones come first, so that no processor waits for them at the end.
    let chosen = [if is_full { scenarios::large()? } else { Vec::new() }, scenarios::chosen(&asked)?].concat();
    let schedule = schedule(arguments, &chosen, asked.iter().any(|name| name == scenarios::ALL))?;
    let is_long = is_full || chosen.iter().any(|name| scenarios::is_swarm(name));
    let limit = arguments.extent.limit.unwrap_or(if is_long { 1800 } else { 300 });
    let mut sweep = Sweep {
        total: schedule.total(),
        schedule,
        scenarios: chosen,
        // Of this process alone: two may sweep at once.
        varied: reproduce::root().join("target/simulation/varied").join(std::process::id().to_string()),
        defects: arguments.extent.defects.clone(),
        wall: arguments.extent.wall.map(Duration::from_secs),
        findings: Vec::new(),
        hashes: BTreeMap::new(),
        canaries_found: 0,
        failed: 0,
        progress: Progress::new("sweep"),
    };
    processes::drive(&mut sweep, arguments.extent.jobs.unwrap_or_else(processes::jobs_here), Duration::from_secs(limit));
    sweep.progress.end();
    // Those that failed were saved elsewhere; what stays behind lies in target/ and is harmless.
    let _ = std::fs::remove_dir_all(&sweep.varied);
    let canary_found = sweep.canaries_found == Canary::value_variants().len();
    // A suite also runs the swarm.
    let scenarios_total = sweep.scenarios.len() + usize::from(arguments.suite.is_some());
    let summary = Summary::of(sweep.findings, &sweep.scenarios, scenarios_total, canary_found, sweep.progress.elapsed());
    sweep.schedule.order.coverage().iter().for_each(|line| println!("{line}"));
    arguments.extent.count.iter().for_each(|text| summary.print_probes(text));
    summary.print();
    if let Some(path) = &arguments.extent.json {
        summary.save(path)?;
    }
    Ok(if summary.passed() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn schedule(arguments: &Arguments, chosen: &[String], has_drills: bool) -> Result<Schedule, String> {
    let plans = scenarios::past_failures()?.into_iter().filter(|(scenario, _)| has_drills || chosen.contains(scenario));
    let mut past: Vec<Source> = plans.map(|(_, path)| Source::Plan(path)).collect();
    if has_drills {
        crate::driver::drill::program()?;
        past.extend(scenarios::past_drill_failures()?);
    }
    past.retain(|_| !arguments.extent.no_past);
    if let Some(suite) = arguments.suite {
        return Ok(Schedule::fixed(past, suite.runs(chosen)?));
    }
    let firsts = first_seeds(&arguments.extent)?;
    // Refuse what cannot be planned before starting processes for it.
    for name in chosen {
        scenarios::draw(name, firsts[0])?;
    }
    let each = arguments.extent.seeds.unwrap_or(if arguments.extent.wall.is_some() { u64::MAX } else { SEEDS });
    let order = Order::new(chosen.to_vec(), firsts, each.saturating_mul(chosen.len() as u64), arguments.extent.strict);
    let order = order.requiring(arguments.extent.with.as_deref())?;
    let order = if arguments.extent.unguided { order.unguided() } else { order };
    Ok(Schedule::new(past, if has_drills { order.with_drills() } else { order }).sliced(arguments.slice.unwrap_or(Slice::WHOLE)))
}

/// Prints the seeds of an unguided sweep of the swarm, each with its features, and runs none.
pub(super) fn print_choice(extent: &Extent) -> Result<ExitCode, String> {
    let names = vec![jepsen_like::swarm::NAME.to_owned()];
    let mut order = Order::new(names, first_seeds(extent)?, extent.seeds.unwrap_or(SEEDS), extent.strict)
        .unguided()
        .requiring(extent.with.as_deref())?;
    while let Some((_, order::Turn::Seed { scenario, seed, .. })) = order.next() {
        let scenario =
            jepsen_like::scenario::Scenario::parse(&scenario, &jepsen_like::swarm::scenario(seed)).map_err(|error| error.to_string())?;
        println!("{seed} # {}", Vec::from_iter(jepsen_like::swarm::features(&scenario)).join(", "));
    }
    order.coverage().iter().for_each(|line| println!("# {line}"));
    Ok(ExitCode::SUCCESS)
}

/// First seeds of the ranges that take turns.
fn first_seeds(arguments: &Extent) -> Result<Vec<u64>, String> {
    let mut firsts = Vec::new();
    firsts.extend(arguments.from);
    if arguments.commit {
        let origin = Origin::here();
        let seed = origin.seed().ok_or("--commit needs a checkout: git names no commit here")?;
        println!("seeds of commit {}: --from {seed}", origin.commit);
        firsts.push(seed);
    }
    if arguments.fresh {
        let seed = fresh_seed()?;
        println!("fresh seeds: --from {seed}");
        firsts.push(seed);
    }
    if firsts.is_empty() {
        firsts.push(1);
    }
    Ok(firsts)
}

/// A seed from the system's entropy: short enough to be typed.
fn fresh_seed() -> Result<u64, String> {
    let mut bytes = [0; 8];
    let mut file = std::fs::File::open("/dev/urandom").map_err(|error| format!("/dev/urandom: {error}"))?;
    std::io::Read::read_exact(&mut file, &mut bytes[..5]).map_err(|error| format!("/dev/urandom: {error}"))?;
    Ok(u64::from_le_bytes(bytes))
}

struct Sweep {
    schedule: Schedule,
    total: u64,
    scenarios: Vec<String>,
    /// Folder of the varied plans.
    varied: PathBuf,
    /// Switched on in all runs but those of the canaries.
    defects: Defects,
    wall: Option<Duration>,
    findings: Vec<Finding>,
    /// The event hash of the run that ended first, by scenario or drill and seed.
    hashes: BTreeMap<(String, u64), String>,
    canaries_found: usize,
    failed: usize,
    progress: Progress,
}

impl Sweep {
    /// Save the plan of a failed run, if it has one, and say what it found.
    fn failed(&mut self, purpose: Purpose, run: &Run, outcome: &Outcome) {
        self.failed += 1;
        let lines = failure::save_and_describe(purpose, run, outcome);
        // Only the last line tells how a varied plan or a branch is repeated.
        self.progress.say(&if self.failed <= SHOWN_MAX { lines.join("\n") } else { format!("{}\n{}", lines[0], lines[lines.len() - 1]) });
    }

    /// Whether an earlier run of this seed ended with another event hash.
    fn compare(&mut self, source: &Source, outcome: &Outcome) -> bool {
        // Runs that came to no end have said so themselves.
        let Outcome { scenario, seed, hash: Some(hash), .. } = outcome else { return false };
        if matches!(source, Source::Plan(_)) {
            return false;
        }
        let differs = self.hashes.entry((scenario.clone(), *seed)).or_insert_with(|| hash.clone()) != hash;
        if differs {
            self.progress.say(&failure::not_deterministic(source, outcome));
        }
        differs
    }
}

impl Driver for Sweep {
    type Tag = (NextRun, Run);

    fn next(&mut self) -> Option<(Self::Tag, Run)> {
        let over = self.wall.is_some_and(|wall| self.progress.elapsed() >= wall);
        let next = self.schedule.next(over)?;
        let run = match &next {
            NextRun::Fixed(_, source) => Run { source: source.clone(), defects: self.defects.clone() },
            NextRun::Canary(canary) => scenarios::canary_run(*canary),
            NextRun::Place(_, turn) => Run { source: source(turn, &self.scenarios, &self.varied), defects: self.defects.clone() },
        };
        Some(((next, run.clone()), run))
    }

    fn ended(&mut self, (next, run): Self::Tag, outcome: Outcome) {
        let purpose = next.purpose();
        match next {
            NextRun::Place(place, turn) => self.schedule.order.ended(place, run.source.clone(), &turn.title(), ReachedProbes::by(&outcome)),
            NextRun::Canary(canary) => match failure::missed_canary(canary, &outcome) {
                None => self.canaries_found += 1,
                Some(missed) => self.progress.say(&missed),
            },
            NextRun::Fixed(..) => {}
        }
        if outcome.failed() && !matches!(purpose, Purpose::Canary | Purpose::Again) {
            self.failed(purpose, &run, &outcome);
        }
        let differs = self.compare(&run.source, &outcome);
        self.findings.push(Finding { purpose, differs, outcome: Outcome { passages: Default::default(), ..outcome } });
        let done = self.findings.len() as f64 / self.total as f64;
        let done = self.wall.map_or(done, |wall| done.max(self.progress.elapsed().as_secs_f64() / wall.as_secs_f64()));
        self.progress.show(done, &format!("{} runs, {} failed", self.findings.len(), self.failed));
    }
}
