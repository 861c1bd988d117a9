//! `cargo ci chaos`: the simulator's scenarios on real `keepstone` processes. `docs/testing/chaos.md` is the manual.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "nothing here is simulated: real clocks, threads and sockets")]

mod campaign;
mod clock;
mod cluster;
mod drives;
mod error;
mod gaps;
mod isolation;
mod judge;
mod knobs;
mod nemesis;
mod network;
mod operator;
mod run;
mod scenarios;
mod soak;
mod undecided;
mod wait;
mod watch;

use clap::{Parser, Subcommand};
use std::process::ExitCode;

/// Run scenarios on a cluster of real processes. Needs root
#[derive(Parser)]
#[command(bin_name = "cargo ci chaos", args_conflicts_with_subcommands = true)]
#[command(after_help = "Exit code: 0 all passed, 1 a check failed, 2 the run could not be made.")]
struct CommandLine {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    campaign: campaign::Arguments,
}

#[derive(Subcommand)]
enum Command {
    /// Name the scenarios that run on processes, and what is left out of each
    List,
    Judge(judge::Arguments),
    Operator(operator::Arguments),
    Accidents(operator::accidents::Arguments),
    Soak(soak::Arguments),
}

fn main() -> ExitCode {
    let line = CommandLine::parse();
    let ended = match &line.command {
        None => campaign::run(&line.campaign),
        Some(Command::List) => scenarios::list().map(|()| ExitCode::SUCCESS),
        Some(Command::Judge(arguments)) => judge::run(arguments).map_err(Into::into),
        Some(Command::Operator(arguments)) => operator::run(arguments),
        Some(Command::Accidents(arguments)) => operator::accidents::run(arguments),
        Some(Command::Soak(arguments)) => soak::run(arguments),
    };
    ended.unwrap_or_else(|error| {
        eprintln!("chaos: {error}");
        ExitCode::from(2)
    })
}
