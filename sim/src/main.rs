#![doc = include_str!("../README.md")]

#[cfg(madsim)]
mod bugs;
#[cfg(madsim)]
mod callers;
#[cfg(madsim)]
mod calm;
#[cfg(madsim)]
mod cluster;
#[cfg(madsim)]
mod command;
#[cfg(madsim)]
mod companions;
#[cfg(madsim)]
mod confirmation;
#[cfg(madsim)]
mod diff;
#[cfg(madsim)]
mod drills;
#[cfg(madsim)]
mod durability;
#[cfg(madsim)]
mod first_buckets;
#[cfg(madsim)]
mod guarded;
#[cfg(madsim)]
mod heap;
#[cfg(madsim)]
mod identities;
#[cfg(madsim)]
mod inventory;
#[cfg(madsim)]
mod judge;
#[cfg(madsim)]
mod late;
#[cfg(madsim)]
mod leaks;
#[cfg(madsim)]
mod lifecycle;
#[cfg(madsim)]
mod log;
#[cfg(madsim)]
mod nemesis;
#[cfg(madsim)]
mod next;
#[cfg(madsim)]
mod once;
#[cfg(madsim)]
mod outcome;
#[cfg(madsim)]
mod plan;
#[cfg(madsim)]
mod processes;
#[cfg(madsim)]
mod progress;
#[cfg(madsim)]
mod protection;
#[cfg(madsim)]
mod receiver;
#[cfg(madsim)]
mod report;
#[cfg(madsim)]
mod reproduce;
#[cfg(madsim)]
mod rights;
#[cfg(madsim)]
mod root;
#[cfg(madsim)]
mod run;
#[cfg(madsim)]
mod said;
#[cfg(madsim)]
mod scenarios;
#[cfg(madsim)]
mod shrink;
#[cfg(madsim)]
mod sweep;
#[cfg(madsim)]
mod timeline;
#[cfg(madsim)]
mod which;

#[cfg(madsim)]
use jepsen_like::violation;

#[cfg(madsim)]
fn main() -> std::process::ExitCode {
    runtime::side::pin_address_space();
    command::main()
}

#[cfg(not(madsim))]
fn main() -> std::process::ExitCode {
    eprintln!("sim: built for production; run it as `cargo sim ...`");
    std::process::ExitCode::from(2)
}
