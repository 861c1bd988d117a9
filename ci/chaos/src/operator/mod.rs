//! `cargo ci chaos operator`: the operator as a source of faults, on real processes.
//!
//! The rule under attack: no command and no edited file loses acknowledged data without saying so first. This operator believes what
//! Keepstone says. After a refusal it follows the manual, and after a success it goes on to the next drive. So any loss breaks the rule.

pub(crate) mod accidents;
mod clients;
mod draw;
mod edit;
mod failure;
mod identity;
mod machines;
mod named;
mod perform;
mod run_options;
mod sequence;

use std::fs;
use std::process::ExitCode;

use runtime::process::block_on;
use runtime::time;

use crate::error::{Result, at};
use crate::isolation;
use failure::Failure;
use machines::{Binaries, Machines};
use perform::Operator;
use run_options::RunOptions;
use sequence::Sequence;

/// Edit files, replace drives and change binaries in a real cluster, and check that nothing acknowledged is lost
#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// A named sequence, or the path of a saved one. Default: drawn from the seed
    sequence: Option<String>,
    /// Draws the sequence. Default: random
    #[arg(long, conflicts_with = "sequence")]
    seed: Option<u64>,
    #[command(flatten)]
    options: RunOptions,
}

/// Runs one sequence. The exit code is a failure after a violation. An error means that there is no verdict.
pub(crate) fn run(arguments: &Arguments) -> Result<ExitCode> {
    if arguments.options.print {
        print!("{}", choose(arguments)?.1.to_lines());
        return Ok(ExitCode::SUCCESS);
    }
    if arguments.options.is_skipped()? {
        return Ok(ExitCode::SUCCESS);
    }
    let isolation = isolation::enter().map_err(|error| format!("{error}; this machine lacks: {}", isolation::lacks().join(", ")))?;
    let (name, sequence) = choose(arguments)?;
    let binaries = binaries(arguments, &sequence)?;
    let folder = arguments.options.out.join(format!("operator-{name}-{}", time::wall_ms()));
    let saved = folder.join("sequence.jsonl");
    fs::create_dir_all(&folder).and_then(|()| fs::write(&saved, sequence.to_lines())).map_err(at(&saved))?;
    println!("{name}: {} steps; sequence, history and logs are in {}", sequence.steps.len(), folder.display());
    let again = format!("cargo ci chaos operator {} {}", saved.display(), binaries.flags());
    let machines = Machines::new(isolation.scratch(), &folder, binaries)?;
    let (outcome, history) = block_on(Operator::perform_all(machines, &sequence));
    let path = folder.join("history.jsonl");
    fs::write(&path, history.to_lines()).map_err(at(&path))?;
    match outcome {
        Ok(()) => {
            let writes = history.operations.iter().filter(|operation| operation.is_acknowledged()).count();
            println!("{name}: passed; {} requests, {writes} acknowledged changes", history.operations.len());
            println!("test result: ok. 1 passed; 0 failed");
            Ok(ExitCode::SUCCESS)
        }
        Err(Failure::Violation { check, text }) => {
            println!("{name}: FAILED {check}: {text}\nagain: {again}");
            println!("test result: FAILED. 0 passed; 1 failed");
            Ok(ExitCode::FAILURE)
        }
        Err(Failure::Instrument(error)) => Err(error),
    }
}

/// The sequence that was asked for, and a name for its run.
fn choose(arguments: &Arguments) -> Result<(String, Sequence)> {
    let Some(name) = &arguments.sequence else {
        let seed = arguments.seed.unwrap_or_else(|| runtime::entropy::u64() >> 32);
        return Ok((format!("seed-{seed}"), draw::sequence(seed, arguments.options.released.is_some())));
    };
    if let Some(sequence) = named::find(name) {
        return Ok((name.clone(), sequence));
    }
    let text =
        fs::read_to_string(name).map_err(|error| format!("{name}: {error}; the named sequences are {}", named::names().join(", ")))?;
    Ok(("replay".to_owned(), Sequence::from_lines(&text).map_err(|reason| format!("{name}: {reason}"))?))
}

fn binaries(arguments: &Arguments, sequence: &Sequence) -> Result<Binaries> {
    match (sequence.uses_release(), &arguments.options.released) {
        (true, None) => return Err("this sequence installs an earlier release: pass its binary with --released".into()),
        (false, Some(_)) => return Err("this sequence has no use for --released; to run it on that binary, use --binary".into()),
        _ => {}
    }
    arguments.options.binaries()
}
