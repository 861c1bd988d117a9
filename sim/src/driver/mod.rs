//! The driver: the commands of `cargo sim`. They choose runs, start a process for each, and read and write files.
//!
//! Files, threads, processes and real clocks would make a run depend on the machine. So `cargo ci edges` allows them only in this folder.
//! The rest of the crate is the simulated world, with its faults and judges. These modules are private, so that it cannot call them.

mod availability;
mod bug_table;
mod bugs;
mod command;
mod defects;
mod diff;
pub mod drill;
mod durability;
mod explain;
mod heap;
mod leaks;
mod lists;
mod narrowed;
mod once;
mod outcome;
mod processes;
mod progress;
mod report;
mod reproduce;
mod scaling;
mod scenarios;
mod shrink;
mod study;
mod sweep;
mod which;

pub use command::{main, main_of_drills};
pub use scaling::{KeyPattern, Writers};
