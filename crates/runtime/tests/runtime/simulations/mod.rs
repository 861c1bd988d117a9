//! Tests of clocks and drives that each run a simulation.
//!
//! Each needs its own process. The tests of `drives` take the process-wide lock on the table of pages, and a simulation assumes that one of
//! its own jobs holds any contended lock, so it would hang or abort.
#![cfg(madsim)]
#![allow(clippy::unwrap_used, reason = "tests")]

mod clocks;
mod counters;
mod drive_habits;
mod drive_jobs;
mod hidden_limit;
mod starvation;
