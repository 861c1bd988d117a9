//! The driver: the commands of `cargo sim`. They choose runs, start a process for each, and read and write files.
//!
//! Files, threads, processes and real clocks would make a run depend on the machine. So `cargo ci edges` allows them only here and in
//! the driver of `sim-base`. The rest of the crate is the simulated world, with its faults and judges. These modules are private, so
//! that it cannot call them.

mod availability;
mod bug_table;
mod bugs;
mod command;
mod diff;
pub mod drill;
mod durability;
mod explain;
mod leaks;
mod lists;
mod narrowed;
mod once;
mod processes;
mod progress;
mod report;
mod scaling;
mod scenarios;
mod shrink;
mod study;
mod sweep;
mod which;

pub use command::{main, main_of_drills};
pub use scaling::{KeyPattern, Writers};
use sim_base::driver::{defects, heap, outcome, reproduce};
