//! `cargo ci chaos accidents`: an operator that knows nothing but `keepstone recover`, on small real stores.
//!
//! The rule under test: after an ordinary accident, the printed plans lead to a store that is well, and lose no more than they announce.
//! `draw.rs` chooses the accidents, `strike.rs` causes them, `rescue.rs` follows the plans, and `ledger.rs` judges the objects.

mod draw;
mod ledger;
mod plan;
mod rescue;
mod round_trip;
mod site;
mod strike;

use std::fs;
use std::ops::Range;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::sync::Mutex;
use std::time::Instant;

use super::failure::{Failure, violation};
use super::machines::Binaries;
use super::run_options::RunOptions;
use crate::error::{Result, at};
use crate::isolation;
use draw::{AccidentKind, Draw};
use ledger::Ledger;
use site::{Site, TRANSCRIPT};

/// Cause accidents in small real stores, do only what `keepstone recover` prints, and check that this ends well
#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// The seed of the first draw
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// How many consecutive seeds to run
    #[arg(long, default_value_t = 1)]
    draws: u64,
    /// How many draws run at a time. Each takes up to 1 GiB of memory
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..))]
    jobs: u16,
    #[command(flatten)]
    options: RunOptions,
}

/// The exit code is a failure after a violation. An error means that there is no verdict.
pub(crate) fn run(arguments: &Arguments) -> Result<ExitCode> {
    let seeds = arguments.seed..arguments.seed.saturating_add(arguments.draws);
    if arguments.options.print {
        seeds.for_each(|seed| println!("seed {seed}: {}", Draw::of(seed, arguments.options.released.is_some())));
        return Ok(ExitCode::SUCCESS);
    }
    if arguments.options.is_skipped()? {
        return Ok(ExitCode::SUCCESS);
    }
    let binaries = arguments.options.binaries()?;
    if arguments.draws == 1 { run_one(arguments, &binaries) } else { run_many(arguments, &binaries, seeds) }
}

/// Each draw is a process with namespaces of its own, so all use the same addresses.
fn run_many(arguments: &Arguments, binaries: &Binaries, seeds: Range<u64>) -> Result<ExitCode> {
    let program = std::env::current_exe()?;
    let seeds = Mutex::new(seeds);
    let next = || seeds.lock().expect("nothing panics under it").next();
    let run_seed = |seed: u64| {
        let mut command = Command::new(&program);
        command.args(["accidents", "--seed", &seed.to_string(), "--binary"]).arg(&binaries.tested).arg("--out").arg(&arguments.options.out);
        if let Some(released) = &binaries.released {
            command.arg("--released").arg(released);
        }
        (seed, command.status().ok().and_then(|status| status.code()))
    };
    let mut failed: Vec<(u64, Option<i32>)> = std::thread::scope(|scope| {
        let work = || Vec::from_iter(std::iter::from_fn(next).map(run_seed).filter(|(_, code)| *code != Some(0)));
        let workers = Vec::from_iter((0..arguments.jobs).map(|_| scope.spawn(work)));
        workers.into_iter().flat_map(|worker| worker.join().expect("starting a process does not panic")).collect()
    });
    failed.sort_unstable();
    let verdict = if failed.is_empty() { "ok" } else { "FAILED" };
    println!("test result: {verdict}. {} passed; {} failed", arguments.draws - failed.len() as u64, failed.len());
    if failed.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    println!("failed seeds: {:?}", Vec::from_iter(failed.iter().map(|(seed, _)| seed)));
    if failed.iter().any(|(_, code)| *code == Some(1)) { Ok(ExitCode::FAILURE) } else { Err("those draws have no verdict".into()) }
}

fn run_one(arguments: &Arguments, binaries: &Binaries) -> Result<ExitCode> {
    let isolation = isolation::enter().map_err(|error| format!("{error}; this machine lacks: {}", isolation::lacks().join(", ")))?;
    let seed = arguments.seed;
    let draw = Draw::of(seed, binaries.released.is_some());
    let logs = arguments.options.out.join(format!("accidents-{seed}-{}", runtime::time::wall_ms()));
    fs::create_dir_all(&logs).map_err(at(&logs))?;
    let begun = Instant::now();
    let mut site = Site::new(draw.shape, &isolation.scratch().join("store"), &logs, binaries)?;
    site.note(&format!("seed {seed}: {draw}"));
    let outcome = perform(&mut site, &draw, isolation.scratch(), &logs, binaries);
    let transcript = logs.join(TRANSCRIPT);
    // A panic explains whatever has followed it.
    match site.first_panic().map_or(outcome, |line| violation("no-panic", line)) {
        Ok(rounds) => {
            println!("seed {seed}: {draw}: passed in {} s; rounds: {rounds:?}", begun.elapsed().as_secs());
            Ok(ExitCode::SUCCESS)
        }
        Err(Failure::Violation { check, text }) => {
            site.note_failure(&format!("FAILED {check}: {text}"));
            let again = format!("cargo ci chaos accidents --seed {seed} {}", binaries.flags());
            println!("seed {seed}: {draw}: FAILED {check}: {text}\n  see {}\n  again: {again}", transcript.display());
            Ok(ExitCode::FAILURE)
        }
        Err(Failure::Instrument(error)) => {
            site.note_failure(&format!("no verdict: {error}"));
            Err(format!("seed {seed}: {draw}: {error}; see {}", transcript.display()).into())
        }
    }
}

/// Returns the rounds that each recovery took.
fn perform(site: &mut Site, draw: &Draw, scratch: &Path, logs: &Path, binaries: &Binaries) -> std::result::Result<Vec<usize>, Failure> {
    site.bootstrap(draw.episodes[0][0].kind == AccidentKind::MetadataLostMidUpgrade)?;
    let mut ledger = Ledger::create(site)?;
    let mut rounds = Vec::new();
    for episode in &draw.episodes {
        ledger.copy_metadata(site)?;
        ledger.write(site, 0)?;
        site.insist(0, "status")?;
        strike::cause(episode, site, &mut ledger)?;
        let rescued = rescue::follow_plans(site)?;
        ledger.check(site, &rescued.accepted)?;
        ledger.write(site, 0)?;
        rounds.push(rescued.rounds);
    }
    round_trip::check(site, Site::new(draw::StoreShape::Folders(1), &scratch.join("second"), logs, binaries)?, ledger.versions())?;
    Ok(rounds)
}
