//! Tests of clocks and drives that each run a simulation. Tests that run none belong in `drives`, which says why.
#![cfg(madsim)]
#![allow(clippy::unwrap_used, reason = "tests")]

mod clocks;
mod drive_habits;
mod drive_jobs;
mod starvation;
